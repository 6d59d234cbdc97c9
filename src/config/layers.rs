//! The layers of the settings, from the strongest to the weakest, and how one value is chosen.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::file::ConfigFile;
use super::origin::{Origin, Sourced};
use super::setting_table::Setting;
use super::values::parse_switch;
use crate::host::HostFiles;

/// Each flag has its value as text, under the name of its setting.
pub type Flags = BTreeMap<&'static str, String>;

/// The sources of the settings. `context` and `config` are the values of `--context` and `--config`.
pub struct Inputs<'a> {
    pub flags: Flags,
    pub context: Option<String>,
    pub config: Option<PathBuf>,
    pub env: &'a dyn Fn(&str) -> Option<String>,
    pub host: HostFiles,
}

impl Inputs<'_> {
    /// An empty variable counts as not set.
    pub(super) fn variable(&self, name: &str) -> Option<Sourced<String>> {
        let value = (self.env)(name).filter(|text| !text.is_empty())?;
        Some(Sourced { value, origin: Origin::Env(name.to_owned()) })
    }
}

/// Says how the endpoints in use relate to the config file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ContextMatch {
    /// The endpoints come from the config file, or the config file has none.
    Configured,
    /// `--endpoints` was typed beside `--context`. The server must have a certificate from the CA of the context,
    /// otherwise it is another cluster.
    Tunnel,
    /// The endpoints are of another cluster. The certificates and the user of the config file do not belong to it.
    Other,
    /// The command uses no cluster.
    None,
}

pub(super) struct Layers<'a> {
    pub(super) inputs: &'a Inputs<'a>,
    pub(super) file: Option<&'a ConfigFile>,
    pub(super) context: Option<Sourced<String>>,
    pub(super) target: ContextMatch,
    pub(super) host: BTreeMap<&'static str, Sourced<String>>,
    pub(super) host_candidates: Vec<String>,
}

impl<'a> Layers<'a> {
    pub(super) const fn new(inputs: &'a Inputs<'a>, file: Option<&'a ConfigFile>) -> Self {
        let target = ContextMatch::Configured;
        Self { inputs, file, context: None, target, host: BTreeMap::new(), host_candidates: Vec::new() }
    }

    /// Returns the value of the strongest layer: flag, `ETCDTOP_*`, `ETCDCTL_*`, context, file, this host. For a named
    /// context, its own cluster settings win over the environment, which can only add the password.
    pub(super) fn find(&self, name: &'static str) -> Option<Sourced<String>> {
        let setting = Setting::named(name)?;
        if setting.is_of_cluster && self.target == ContextMatch::None {
            // The advice on files depends on the kind too.
            return self.find_flag(name).filter(|_| name == "installation");
        }
        let variable = self.find_variables(setting).next();
        let file = self.find_in_file(name);
        let rest = if setting.is_of_cluster && self.is_context_named() {
            file.or(variable)
        } else {
            variable.or(file)
        };
        self.find_flag(name).or(rest).or_else(|| self.host.get(name).cloned())
    }

    pub(super) fn find_flag(&self, name: &str) -> Option<Sourced<String>> {
        let value = self.inputs.flags.get(name)?.clone();
        Some(Sourced { value, origin: Origin::Flag(format!("--{}", name.replace('_', "-"))) })
    }

    /// Returns the variables of a setting, the strongest first.
    pub(super) fn find_variables(&self, setting: &'static Setting) -> impl Iterator<Item = Sourced<String>> {
        let prefixes: &[&str] = if setting.etcdctl { &["ETCDTOP_", "ETCDCTL_"] } else { &["ETCDTOP_"] };
        let name = setting.name.to_uppercase();
        prefixes.iter().filter_map(move |prefix| self.inputs.variable(&format!("{prefix}{name}")))
    }

    /// Looks in the context, and then at the top of the file.
    pub(super) fn find_in_file(&self, name: &'static str) -> Option<Sourced<String>> {
        if self.target == ContextMatch::Other && Setting::named(name)?.is_of_cluster {
            return None;
        }
        let file = self.file?;
        let context = self.context.as_ref().and_then(|context| file.contexts.get(&context.value));
        let mut own = context.and_then(|values| values.get(name));
        // One context cannot allow a password in clear text for another cluster.
        if self.target == ContextMatch::Other && name == "insecure_transport" {
            own.take_if(|own| parse_switch(&own.value) == Ok(true));
        }
        own.or(file.top.get(name)).cloned()
    }

    /// Returns whether `--context` or `ETCDTOP_CONTEXT` named the context. `current_context` does not count.
    pub(super) fn is_context_named(&self) -> bool {
        self.context.as_ref().is_some_and(|context| !matches!(context.origin, Origin::File { .. }))
    }
}
