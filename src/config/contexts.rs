//! All contexts of the config file, each with its own settings.

use std::path::PathBuf;

use super::error::ConfigError;
use super::layers::{Inputs, Layers, refuse};
use super::load::{config_path, read_file, resolve, resolve_without_cluster};
use super::origin::{Origin, Sourced};
use super::setting_table::SETTINGS;
use super::settings::Settings;

/// One table `[contexts.NAME]` of the config file.
#[derive(Debug)]
pub struct FleetContext {
    pub name: String,
    /// An error in one context does not affect the others.
    pub settings: Result<Settings, ConfigError>,
}

/// The settings of `--all-contexts`.
#[derive(Debug)]
pub struct FleetContexts {
    pub file: PathBuf,
    /// Settings for all contexts: theme, keys, output, log and the Prometheus of the fleet.
    /// They contain nothing about a cluster.
    pub common: Settings,
    /// The contexts are sorted by name. With Prometheus there may be none.
    pub each: Vec<FleetContext>,
}

/// Refuses flags and variables that belong to one cluster, because each context has its own.
pub fn reject_cluster_flags(inputs: &Inputs<'_>) -> Result<(), ConfigError> {
    let flag = SETTINGS.iter().find(|s| s.is_of_cluster && inputs.flags.contains_key(s.name));
    if let Some(flag) = flag {
        let flag = flag.name.replace('_', "-");
        return Err(ConfigError::Invalid(format!(
            "--all-contexts and --{flag}: each context has its own endpoints, certificates and user; \
             remove one of the two flags. Settings for all contexts can be at the top of the config file"
        )));
    }
    refuse("--all-contexts", &Layers::new(inputs, None).contradictions())
}

/// Returns the settings of every context. `current_context` does not matter.
pub fn load_contexts(inputs: &Inputs<'_>) -> Result<FleetContexts, ConfigError> {
    reject_cluster_flags(inputs)?;
    let path = config_path(inputs.config.as_deref(), inputs.env);
    let file = read_file(inputs)?;
    let common = resolve_without_cluster(Layers::new(inputs, file.as_ref()))?;
    let mut each = Vec::new();
    for name in file.iter().flat_map(|file| file.contexts.keys()) {
        let mut layers = Layers::new(inputs, file.as_ref());
        layers.context = Some(Sourced { value: name.clone(), origin: Origin::Flag("--all-contexts".into()) });
        each.push(FleetContext { name: name.clone(), settings: resolve(layers) });
    }
    if !each.is_empty() || common.prometheus.is_some() {
        return Ok(FleetContexts { common, file: path.unwrap_or_default(), each });
    }
    let advice = "a table [contexts.NAME] for each cluster, or use --prometheus URL";
    let reason = match (path, file) {
        (Some(path), Some(_)) => format!("the config file {} has no context; add {advice}", path.display()),
        (Some(path), None) => {
            format!("there is no config file at {}; write one with {advice}", path.display())
        }
        (None, _) => {
            let reason = "there is no directory for a config file: neither XDG_CONFIG_HOME nor HOME is set";
            format!("{reason}; use --config FILE")
        }
    };
    Err(ConfigError::Invalid(format!("--all-contexts: {reason}")))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::config::{Flags, HostFiles};

    fn contexts(
        toml: &str,
        flags: &[(&'static str, &str)],
        env: &[(&str, &str)],
    ) -> Result<FleetContexts, String> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("c.toml");
        std::fs::write(&path, toml).unwrap();
        let env: BTreeMap<_, _> = env.iter().map(|(n, v)| ((*n).to_owned(), (*v).to_owned())).collect();
        load_contexts(&Inputs {
            flags: flags.iter().map(|(n, v)| (*n, (*v).to_owned())).collect(),
            context: None,
            config: Some(path),
            env: &|name| env.get(name).cloned(),
            host: HostFiles::tree("/nonexistent", "h"),
        })
        .map_err(|e| e.to_string())
    }

    const TWO: &str = "current_context = \"gone\"\ntheme = \"light\"\ncommand_timeout = \"9s\"\n\
        [contexts.b]\nendpoints = [\"b:1\"]\ntheme = \"mono\"\n\
        [contexts.a]\nendpoints = [\"a:1\", \"a:2\"]\ncacert = \"/no/such\"\n";

    #[test]
    fn each_context_has_the_same_settings_as_with_context_flag() {
        let found = contexts(TWO, &[("dial_timeout", "7s")], &[("ETCDTOP_KEEPALIVE_TIMEOUT", "3s")]).unwrap();
        let names: Vec<_> = found.each.iter().map(|c| c.name.as_str()).collect();
        assert_eq!(names, ["a", "b"]);
        // One that cannot be used takes no other along.
        let a = found.each[0].settings.as_ref().unwrap_err().to_string();
        assert!(a.contains("/no/such") && a.contains("context a, line"), "{a}");
        let b = found.each[1].settings.as_ref().unwrap();
        assert_eq!((b.selector().as_str(), b.command_timeout.value.as_secs()), ("b", 9));
        assert_eq!((b.dial_timeout.value.as_secs(), b.keepalive_timeout.value.as_secs()), (7, 3));
        // The theme of one context does not apply to all.
        assert_eq!(found.common.theme.value, crate::config::ThemeName::Light);
    }

    #[test]
    fn cluster_flag_with_all_contexts_is_an_error() {
        for (flags, env, named) in [
            (&[("endpoints", "x:1")][..], &[][..], "--endpoints"),
            (&[("discovery_srv", "x")], &[], "--discovery-srv"),
            (&[("cacert", "/ca.crt")], &[], "--cacert"),
            (&[], &[("ETCDCTL_ENDPOINTS", "x:1")], "env -u ETCDCTL_ENDPOINTS"),
            (&[], &[("ETCDCTL_CACERT", "/ca.crt")], "env -u ETCDCTL_CACERT"),
        ] {
            let error = contexts(TWO, flags, env).unwrap_err();
            assert!(error.contains("--all-contexts") && error.contains(named), "{error}");
        }
    }

    #[test]
    fn missing_contexts_error_names_the_config_file() {
        let error = contexts("theme = \"dark\"\n", &[], &[]).unwrap_err();
        assert!(error.contains("/c.toml") && error.contains("[contexts.NAME]"), "{error}");
        let nowhere = load_contexts(&Inputs {
            flags: Flags::new(),
            context: None,
            config: None,
            env: &|name| (name == "XDG_CONFIG_HOME").then(|| "/nonexistent".to_owned()),
            host: HostFiles::tree("/nonexistent", "h"),
        });
        let error = nowhere.unwrap_err().to_string();
        assert!(error.contains("/nonexistent/etcdtop/config.toml"), "{error}");
    }
}
