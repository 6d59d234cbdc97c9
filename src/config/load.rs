//! Reads the config file, and then every setting from its strongest layer.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use itertools::Itertools;
use url::Url;

use super::checks::{check_transport, check_tunnel, choose_password, world_readable};
use super::error::{ConfigError, ValueError};
use super::file::{ConfigFile, default_path};
use super::layers::{ContextMatch, Inputs, Layers};
use super::origin::{Origin, Sourced};
use super::parsers::{
    parse_choice, parse_duration, parse_endpoints, parse_installation, parse_interval,
    parse_metrics_interval, parse_positive_duration, parse_switch, parse_text,
};
use super::prometheus::{
    DEFAULT_CLUSTER_LABELS, PrometheusSettings, parse_labels, parse_selector, parse_url,
};
use super::settings::{Secret, SettingRow, Settings};
use crate::host::ClientAccess;
use crate::model::Endpoint;
use crate::model::endpoint::{Transport, without_secrets};
use crate::model::text::printable;
use crate::os::{PathRule, files, is_own_user, mounts};

const CLEAR_TEXT_WARNING: &str = "the password goes over plain http, so others on the network can read it. \
    Use https://, or accept this with --insecure-transport";
/// A wrong value of these settings in a variable or in the config file must not stop a job.
const DISPLAY_SETTINGS: &[&str] =
    &["theme", "color", "ascii", "mouse", "notifications", "interval", "metrics_interval"];

/// Loads the settings of one cluster.
/// Fails if a value or a file is unusable, or if two sources contradict each other.
pub fn load(inputs: &Inputs<'_>) -> Result<Settings, ConfigError> {
    let file = read_file(inputs)?;
    let mut layers = Layers::new(inputs, file.as_ref());
    layers.choose_context()?;
    let contexts = file.iter().flat_map(|file| file.contexts.keys()).map(|name| printable(name)).join(", ");
    let mut settings = resolve(layers)?;
    // Endpoints of a flag or a variable are a choice, too.
    let is_chosen = matches!(settings.target_origin(), Origin::Flag(_) | Origin::Env(_));
    if !contexts.is_empty() && settings.context.is_none() && !is_chosen {
        settings.warnings.push(format!(
            "no context is selected, so this is the cluster at {}; --context NAME selects one of {contexts}",
            settings.selector()
        ));
    }
    Ok(settings)
}

/// Loads the settings of a command that uses no cluster. Certificates, users and passwords are not read.
pub fn load_without_cluster(inputs: &Inputs<'_>) -> Result<Settings, ConfigError> {
    let file = read_file(inputs)?;
    let mut layers = Layers::new(inputs, file.as_ref());
    layers.choose_context()?;
    resolve_without_cluster(layers)
}

/// Returns the endpoints of `--endpoints` or of the context, without reading a certificate.
/// The result is `None` if neither is used, and empty if the context has no endpoints.
pub fn named_endpoints(inputs: &Inputs<'_>) -> Result<Option<Vec<Endpoint>>, ConfigError> {
    let file = read_file(inputs)?;
    let mut layers = Layers::new(inputs, file.as_ref());
    layers.choose_context()?;
    let text = match layers.find_flag("endpoints") {
        Some(flag) => flag.value,
        None if layers.context.is_none() => return Ok(None),
        None => layers.find_in_file("endpoints").map_or_default(|text| text.value),
    };
    Endpoint::parse_list(&text).map(Some).map_err(|error| ConfigError::Invalid(error.to_string()))
}

/// Returns the name and the endpoints of the context that was named, or of the current one unless other
/// endpoints win over it. It reads no certificate.
pub fn context_in_effect(inputs: &Inputs<'_>) -> Result<Option<(String, Vec<Endpoint>)>, ConfigError> {
    let file = read_file(inputs)?;
    let mut layers = Layers::new(inputs, file.as_ref());
    layers.choose_context()?;
    let Some(context) = layers.context.clone() else { return Ok(None) };
    if !layers.is_context_named() {
        layers.choose_target()?;
    }
    if layers.target == ContextMatch::Other {
        return Ok(None);
    }
    let lists = [layers.find_in_file("endpoints"), layers.find_flag("endpoints")].into_iter().flatten();
    let endpoints = lists.flat_map(|list| Endpoint::parse_list(&list.value).unwrap_or_default());
    Ok(Some((context.value, endpoints.collect())))
}

/// Returns [`Settings::twin_contexts`] of a context, without its settings for a connection.
pub fn twins_of(inputs: &Inputs<'_>, context: &str) -> Result<Vec<String>, ConfigError> {
    let twins = read_file(inputs)?.and_then(|mut file| file.twins.remove(context));
    Ok(twins.as_deref().unwrap_or_default().to_vec())
}

/// Loads the settings of `kubectl etcdtop`. The kubeconfig selects the cluster, so only flags can add
/// certificates or a user. The caller adds the endpoints with [`Settings::use_pods`].
pub fn load_for_pods(inputs: &Inputs<'_>) -> Result<Settings, ConfigError> {
    let file = read_file(inputs)?;
    let mut layers = Layers::new(inputs, file.as_ref());
    layers.target = ContextMatch::Other;
    let mut variables = layers.contradictions();
    variables.extend(inputs.variable("ETCDTOP_CONTEXT").map(|variable| variable.origin));
    if !variables.is_empty() {
        return Err(ConfigError::Invalid(format!(
            "kubectl etcdtop takes the cluster from the kubeconfig, but these variables may belong to \
             another cluster: {}. Run: env -u {} kubectl etcdtop ...",
            variables.iter().join(", "),
            variables.iter().join(" -u ")
        )));
    }
    // The current context of the config file may be the same cluster, so its `read_only` still applies.
    layers.choose_context()?;
    let settings = SettingsReader { layers, rows: Vec::new(), warnings: Vec::new() }.read_all()?;
    Ok(Settings { context: None, ..settings })
}

/// Returns the config file of `--config` or `ETCDTOP_CONFIG`. `named` is the value of the flag.
pub fn named_file(named: Option<&Path>, env: &dyn Fn(&str) -> Option<String>) -> Option<PathBuf> {
    let in_env = env("ETCDTOP_CONFIG").filter(|p| !p.is_empty()).map(PathBuf::from);
    named.map(Path::to_owned).or(in_env)
}

/// Returns the path of the config file. `named` is the value of `--config`.
pub fn config_path(named: Option<&Path>, env: &dyn Fn(&str) -> Option<String>) -> Option<PathBuf> {
    named_file(named, env).or_else(|| default_path(env))
}

/// The default file does not have to exist. `HOME` can also be that of another user, whose file is private.
fn can_ignore_default_file(inputs: &Inputs<'_>, path: &Path, error: ErrorKind) -> bool {
    if matches!(error, ErrorKind::NotFound | ErrorKind::NotADirectory) {
        return true;
    }
    if path.metadata().is_ok_and(|file| !is_own_user(file.uid())) {
        return true;
    }
    let is_chosen = (inputs.env)("XDG_CONFIG_HOME").is_some() && path.exists();
    error == ErrorKind::PermissionDenied && !is_chosen && !has_own_home(inputs)
}

fn has_own_home(inputs: &Inputs<'_>) -> bool {
    let Some(home) = (inputs.env)("HOME") else { return false };
    let home = Path::new(&home);
    mounts::is_responding(home)
        && home.metadata().is_ok_and(|home| home.uid() == rustix::process::geteuid().as_raw())
}

/// Returns `None` if there is no config file.
pub(super) fn read_file(inputs: &Inputs<'_>) -> Result<Option<ConfigFile>, ConfigError> {
    let named = inputs.config.as_deref();
    let Some(path) = config_path(named, inputs.env) else { return Ok(None) };
    let is_default = named_file(named, inputs.env).is_none();
    if is_default && let Err(hung) = mounts::check(&path) {
        // The file may select another cluster than the default, and it may forbid changes.
        if inputs.has_endpoints() && inputs.context.is_none() && inputs.variable("ETCDTOP_CONTEXT").is_none()
        {
            return Ok(Some(ConfigFile::unread(path)));
        }
        return Err(ConfigError::Invalid(format!(
            "config file {}: {hung}; to run without that file, use --config /dev/null",
            path.display()
        )));
    }
    let text = PathRule::Named.check_existing(&path).and_then(|()| files::read_input_to_string(&path));
    let error = match text {
        Ok(text) => return ConfigFile::parse(&path, &text).map(Some),
        Err(error) => error,
    };
    if is_default && can_ignore_default_file(inputs, &path, error.kind()) {
        return Ok(None);
    }
    let remedy = match error.kind() {
        ErrorKind::NotFound => "use a file that exists, or remove --config",
        ErrorKind::PermissionDenied => "make it readable for this user",
        ErrorKind::InvalidData => "it must be UTF-8 text",
        _ => "use another file with --config",
    };
    Err(ConfigError::Invalid(format!("config file {}: {error}; {remedy}", path.display())))
}

/// If no layer names endpoints, the files of this host are searched.
pub(super) fn resolve(mut layers: Layers<'_>) -> Result<Settings, ConfigError> {
    let mut warnings: Vec<_> = layers.choose_target()?.into_iter().collect();
    let mut is_chosen_by_caller = false;
    if layers.find("endpoints").is_none() && layers.find("discovery_srv").is_none() {
        let found = ClientAccess::find(&layers.inputs.host);
        let origin = Origin::Host { what: found.label, path: found.path };
        warnings.extend(found.warnings);
        layers.host_candidates = found.candidates;
        is_chosen_by_caller = found.is_chosen_by_caller;
        for (name, value) in found.values {
            layers.host.insert(name, Sourced { value, origin: origin.clone() });
        }
    }
    let settings = SettingsReader { layers, rows: Vec::new(), warnings }.read_all()?;
    Ok(Settings { is_chosen_by_caller, ..settings })
}

pub(super) fn resolve_without_cluster(mut layers: Layers<'_>) -> Result<Settings, ConfigError> {
    layers.target = ContextMatch::None;
    SettingsReader { layers, rows: Vec::new(), warnings: Vec::new() }.read_all()
}

struct SettingsReader<'a> {
    layers: Layers<'a>,
    rows: Vec<SettingRow>,
    warnings: Vec<String>,
}

impl SettingsReader<'_> {
    fn parse<T>(
        &mut self,
        setting: &'static str,
        Sourced { value: text, origin }: Sourced<String>,
        parse: impl Fn(&str) -> Result<T, ValueError>,
    ) -> Result<Sourced<T>, ConfigError> {
        let value = parse(&text).map_err(|reason| {
            // In a selector, `?` and `@` belong to a regular expression.
            let text = if setting == "prometheus_selector" { text.clone() } else { without_secrets(&text) };
            ConfigError::Invalid(format!("{setting} \"{}\" ({origin}): {reason}", printable(&text)))
        })?;
        self.rows.push(SettingRow { setting, value: Some(text), origin: origin.clone() });
        Ok(Sourced { value, origin })
    }

    fn optional<T>(
        &mut self,
        setting: &'static str,
        parse: impl Fn(&str) -> Result<T, ValueError>,
    ) -> Result<Option<Sourced<T>>, ConfigError> {
        if let Some(found) = self.layers.find(setting) {
            return self.parse(setting, found, parse).map(Some);
        }
        self.rows.push(SettingRow { setting, value: None, origin: Origin::Default });
        Ok(None)
    }

    fn value<T>(
        &mut self,
        setting: &'static str,
        default: &str,
        parse: impl Fn(&str) -> Result<T, ValueError>,
    ) -> Result<Sourced<T>, ConfigError> {
        let default = Sourced { value: default.to_owned(), origin: Origin::Default };
        match self.parse(setting, self.layers.find(setting).unwrap_or(default.clone()), &parse) {
            Err(error) if DISPLAY_SETTINGS.contains(&setting) && self.layers.find_flag(setting).is_none() => {
                self.warnings.push(format!("{error}; the default is used"));
                self.parse(setting, default, parse)
            }
            parsed => parsed,
        }
    }

    /// Changes a row of `config show`, if the program uses another value than the one in the settings.
    fn set_row(&mut self, setting: &str, value: &str, origin: &Origin) {
        if let Some(row) = self.rows.iter_mut().find(|r| r.setting == setting) {
            row.value = Some(value.to_owned());
            row.origin = origin.clone();
        }
    }

    /// A relative path in the config file starts at that file's directory.
    fn path(&mut self, setting: &'static str) -> Result<Option<Sourced<PathBuf>>, ConfigError> {
        let Some(found) = self.optional(setting, parse_text)? else { return Ok(None) };
        let path = PathBuf::from(found.value);
        let home = (self.layers.inputs.env)("HOME");
        let file = if found.origin.is_config_file() { self.layers.file } else { None };
        let value = match (path.strip_prefix("~"), home, file.and_then(|file| file.path.parent())) {
            (Ok(below), Some(home), _) => Path::new(&home).join(below),
            (_, _, Some(directory)) => directory.join(path),
            _ => path,
        };
        Ok(Some(Sourced { value, origin: found.origin }))
    }

    fn existing_file(&mut self, setting: &'static str) -> Result<Option<Sourced<PathBuf>>, ConfigError> {
        let Some(file) = self.path(setting)? else { return Ok(None) };
        let Err(error) = files::open_input(&file.value) else { return Ok(Some(file)) };
        let reason = match error.kind() {
            ErrorKind::NotFound => "no such file".to_owned(),
            ErrorKind::PermissionDenied => {
                "permission denied: run as its owner or root, or copy it".to_owned()
            }
            _ => error.to_string(),
        };
        Err(ConfigError::file(setting, &file, reason))
    }

    /// Reads a safety switch, such as read-only. If the config file has the value `safe`, only a flag can
    /// change it. A variable of the environment cannot.
    fn protection(
        &mut self,
        setting: &'static str,
        default: &str,
        safe: bool,
    ) -> Result<Sourced<bool>, ConfigError> {
        let found = self.value(setting, default, parse_switch)?;
        if found.value == safe || !matches!(found.origin, Origin::Env(_)) {
            return Ok(found);
        }
        match self.layers.find_in_file(setting) {
            Some(Sourced { value: text, origin }) if parse_switch(&text) == Ok(safe) => {
                self.set_row(setting, &text, &origin);
                Ok(Sourced { value: safe, origin })
            }
            _ => Ok(found),
        }
    }

    /// A locale without UTF-8 gets ASCII. No locale at all gets UTF-8.
    fn ascii(&mut self) -> Result<Sourced<bool>, ConfigError> {
        let ascii = self.value("ascii", "false", parse_switch)?;
        match ["LC_ALL", "LC_CTYPE", "LANG"].into_iter().find_map(|name| self.layers.inputs.variable(name)) {
            Some(Sourced { value: locale, origin })
                if ascii.origin == Origin::Default && !is_utf8(&locale) =>
            {
                self.set_row("ascii", "true", &origin);
                Ok(Sourced { value: true, origin })
            }
            _ => Ok(ascii),
        }
    }

    /// As in etcdctl, discovery wins over endpoints, but not over endpoints from a stronger layer.
    fn endpoints(&mut self, discovery: Option<&Origin>) -> Result<Sourced<Vec<Endpoint>>, ConfigError> {
        let is_discovery_stronger = discovery.is_some_and(|discovery| {
            self.layers.find("endpoints").is_none_or(|endpoints| discovery.rank() <= endpoints.origin.rank())
        });
        if is_discovery_stronger {
            self.rows.push(SettingRow { setting: "endpoints", value: None, origin: Origin::Default });
            return Ok(Sourced { value: Vec::new(), origin: Origin::Default });
        }
        let mut endpoints = self.value("endpoints", "127.0.0.1:2379", parse_endpoints)?;
        // `host:port` gets the password of the config file, so it must also get its https.
        let in_file =
            self.layers.find_in_file("endpoints").and_then(|text| Endpoint::parse_list(&text.value).ok());
        for own in in_file.iter().flatten().filter(|own| own.transport() == Transport::Tls) {
            for given in &mut endpoints.value {
                if given.same_address(own) && given.transport() != Transport::Plain {
                    given.clone_from(own);
                }
            }
        }
        Ok(endpoints)
    }

    fn prometheus(&mut self) -> Result<Option<PrometheusSettings>, ConfigError> {
        let url = self.optional("prometheus", parse_url)?;
        let selector = self.optional("prometheus_selector", parse_selector)?;
        let cluster_labels =
            self.value("prometheus_cluster_labels", DEFAULT_CLUSTER_LABELS, parse_labels)?.value;
        let tenant = self.optional("prometheus_tenant", parse_text)?;
        let token_file = self.path("prometheus_token_file")?;
        let user = self.optional("prometheus_user", parse_text)?;
        let password_file = self.path("prometheus_password_file")?;
        let cacert = self.path("prometheus_cacert")?;
        let cert = self.path("prometheus_cert")?;
        let key = self.path("prometheus_key")?;
        let Some(Sourced { value: Some(url), origin }) = url else { return Ok(None) };
        for (given, needed, text) in [
            (cert.is_some(), key.is_some(), "--prometheus-cert needs --prometheus-key"),
            (key.is_some(), cert.is_some(), "--prometheus-key needs --prometheus-cert"),
            (user.is_some(), password_file.is_some(), "--prometheus-user needs --prometheus-password-file"),
            (password_file.is_some(), user.is_some(), "--prometheus-password-file needs --prometheus-user"),
        ] {
            if given && !needed {
                return Err(ConfigError::Invalid(format!("{text}: set both, or none")));
            }
        }
        let mut texts = [tenant, user];
        let mut files = [token_file, password_file, cacert, cert, key];
        let foreign = self.remove_foreign(&mut texts, &url) + self.remove_foreign(&mut files, &url);
        let [tenant, user] = texts.map(|text| Some(text?.value));
        let [token_file, password_file, cacert, cert, key] = files.map(|file| Some(file?.value));
        if foreign > 0 && !matches!(origin, Origin::Context { .. }) {
            self.warnings.push(format!(
                "{origin} names another Prometheus, so the configured credentials are not sent to it"
            ));
        }
        self.warnings.extend(
            [&token_file, &password_file, &key].into_iter().flatten().filter_map(|file| world_readable(file)),
        );
        Ok(Some(PrometheusSettings {
            url: Sourced { value: url, origin },
            selector,
            cluster_labels,
            tenant,
            token_file,
            user,
            password_file,
            cacert,
            cert,
            key,
        }))
    }

    /// Removes the credentials that belong to another Prometheus than `url`, and returns their number.
    fn remove_foreign<T>(&self, credentials: &mut [Option<Sourced<T>>], url: &Url) -> usize {
        let mut count = 0;
        for credential in credentials {
            if credential.as_ref().is_some_and(|given| !self.layers.is_for_prometheus(&given.origin, url)) {
                *credential = None;
                count += 1;
            }
        }
        count
    }

    fn read_all(mut self) -> Result<Settings, ConfigError> {
        self.warn_about_unread_file();
        let discovery_srv = self.optional("discovery_srv", parse_text)?;
        let endpoints = self.endpoints(discovery_srv.as_ref().map(|d| &d.origin))?;
        let cacert = self.existing_file("cacert")?;
        let cert = self.existing_file("cert")?;
        let key = self.existing_file("key")?;
        let mut user = self.optional("user", parse_text)?;
        let password = self.optional("password", |text| Ok(text.to_owned()))?;
        let password =
            password.map(|p| Sourced { value: Secret::from_setting(&p.value, &p.origin), origin: p.origin });
        let is_other_user = user.as_ref().is_some_and(|user| self.layers.is_other_user(&user.value));
        let password_file = self
            .existing_file("password_file")?
            .filter(|file| !(is_other_user && file.origin.is_config_file()));
        // `ETCDTOP_PASSWORD` belongs to the user of the context, which is not used for these endpoints.
        let is_for_context = self.layers.target == ContextMatch::Other && user.is_none();
        let password = password.filter(|p| !(is_for_context && matches!(p.origin, Origin::Env(_))));
        let password = choose_password(user.as_mut(), password, password_file.as_ref())?;
        for file in [&key, &password_file].into_iter().flatten() {
            self.warnings.extend(world_readable(&file.value));
        }
        let needs_prometheus = self.layers.target == ContextMatch::None
            || self.layers.inputs.flags.keys().any(|flag| flag.starts_with("prometheus"));
        let file = self.layers.file;
        let mut settings = Settings {
            context: self.layers.context.clone(),
            config_file: file.map(|f| f.path.clone()),
            endpoints,
            host_candidates: self.layers.host_candidates.clone(),
            is_chosen_by_caller: false,
            pods: None,
            plugin_flags: Vec::new(),
            memory_files: BTreeMap::new(),
            discovery_srv,
            discovery_srv_name: self.optional("discovery_srv_name", parse_text)?,
            cacert,
            cert,
            key,
            server_name: self.optional("server_name", parse_text)?,
            insecure_transport: self.protection("insecure_transport", "true", false)?,
            insecure_skip_tls_verify: self.value("insecure_skip_tls_verify", "false", parse_switch)?,
            user,
            password,
            password_file,
            dial_timeout: self.value("dial_timeout", "2s", parse_positive_duration)?,
            command_timeout: self.value("command_timeout", "5s", parse_positive_duration)?,
            keepalive_time: self.value("keepalive_time", "10s", parse_duration)?,
            keepalive_timeout: self.value("keepalive_timeout", "6s", parse_positive_duration)?,
            installation: self.optional("installation", parse_installation)?,
            metrics_url: self.optional("metrics_url", |text| {
                let parsed = Endpoint::parse(&text.replace('*', "localhost"));
                parsed.map(|_| text.to_owned()).map_err(ValueError::MetricsUrl)
            })?,
            metrics_interval: self.value("metrics_interval", "5s", parse_metrics_interval)?,
            prometheus: match self.prometheus() {
                Err(error) if !needs_prometheus => {
                    self.warnings.push(format!("Prometheus is not used: {error}"));
                    None
                }
                read => read?,
            },
            read_only: self.protection("read_only", "false", true)?,
            interval: self.value("interval", "1s", parse_interval)?,
            theme: self.value("theme", "auto", parse_choice)?,
            color: self.value("color", "auto", parse_choice)?,
            ascii: self.ascii()?,
            mouse: self.value("mouse", "false", parse_switch)?,
            notifications: self.value("notifications", "true", parse_switch)?,
            log_file: self.path("log_file")?,
            snapshot_dir: self.path("snapshot_dir")?,
            max_snapshot_age: self.optional("max_snapshot_age", parse_positive_duration)?,
            skip_v2_keys: self.value("skip_v2_keys", "false", parse_switch)?,
            temp_dir: self.path("temp_dir")?,
            on_hangup: self.value("on_hangup", "step", parse_choice)?,
            test_key_prefix: self.value("test_key_prefix", "etcdtop/", parse_text)?,
            output: self.optional("output", |text| {
                // etcdctl calls its plain output `simple`.
                parse_choice(if text == "simple" { "table" } else { text })
            })?,
            keys: file.map_or_default(|f| f.keys.clone()),
            has_contexts: file.is_some_and(|f| !f.contexts.is_empty()),
            twin_contexts: [].into(),
            warnings: std::mem::take(&mut self.warnings),
            rows: Vec::new(),
        };
        if let Some(twins) = settings.context_name().and_then(|name| file?.twins.get(name)) {
            settings.twin_contexts = twins.clone();
        }
        check_transport(&settings)?;
        let is_accepted = settings.insecure_transport.origin != Origin::Default;
        if settings.user.is_some() && settings.is_clear_text_allowed() && !is_accepted {
            settings.warnings.push(CLEAR_TEXT_WARNING.into());
        }
        if self.layers.target == ContextMatch::Tunnel {
            check_tunnel(&settings)?;
        }
        self.hide_password(&settings);
        settings.rows = self.rows;
        Ok(settings)
    }

    fn warn_about_unread_file(&mut self) {
        if let Some(ConfigFile { is_unread: true, path, .. }) = self.layers.file {
            self.warnings
                .push(format!("{} cannot be read, so it counts as read_only = true", path.display()));
        }
        if let (None, Some(path)) = (self.layers.file, default_path(self.layers.inputs.env))
            && mounts::is_responding(&path)
            && path.try_exists().unwrap_or_else(|e| e.kind() == ErrorKind::PermissionDenied)
        {
            self.warnings
                .push(format!("{} is ignored, because its path belongs to another user", path.display()));
        }
    }

    fn hide_password(&mut self, settings: &Settings) {
        // A password that is not used is hidden too.
        let password = settings.password.as_ref().map(|password| password.origin.clone());
        if let Some(origin) = password.or_else(|| Some(self.layers.find("password")?.origin)) {
            self.set_row("password", "***", &origin);
        }
        if let Some(Sourced { value, origin }) = &settings.user {
            self.set_row("user", value, origin);
        }
        for row in self.rows.iter_mut().filter(|row| matches!(row.setting, "user" | "prometheus_user")) {
            // The text after a colon is probably a password.
            if let Some((name, _)) = row.value.as_ref().and_then(|user| user.split_once(':')) {
                row.value = Some(format!("{name}:***"));
            }
        }
    }
}

fn is_utf8(locale: &str) -> bool {
    locale.to_lowercase().replace('-', "").contains("utf8")
}

#[cfg(test)]
mod tests;
