//! The layers of the settings, from the strongest to the weakest: which value wins, which cluster is meant,
//! and which credentials belong to it.
//!
//! Certificates and users of the config file belong to the endpoints of the config file.
//! A context that the user names comes as a whole. If the environment contradicts it, etcdtop refuses.

use std::collections::BTreeMap;
use std::path::PathBuf;

use itertools::Itertools;
use url::Url;

use super::error::ConfigError;
use super::file::{ConfigFile, default_path};
use super::origin::{Origin, Sourced};
use super::parsers::parse_switch;
use super::setting_table::{SETTINGS, Setting};
use crate::host::HostFiles;
use crate::model::Endpoint;
use crate::model::Part;
use crate::model::endpoint::Transport;
use crate::model::text::printable;

/// Settings that select a cluster. In one layer, discovery wins over endpoints, as in etcdctl.
const CLUSTER_SELECTORS: [&str; 2] = ["discovery_srv", "endpoints"];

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

    /// Returns whether a flag or a variable names the endpoints.
    pub(super) fn has_endpoints(&self) -> bool {
        Layers::new(self, None).find("endpoints").is_some()
    }
}

/// Says how the endpoints in use relate to the config file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ContextMatch {
    /// The endpoints come from the config file, or the config file has none.
    Configured,
    /// `--endpoints` was typed beside `--context`.
    /// The server must have a certificate from the CA of the context, otherwise it is another cluster.
    Tunnel,
    /// The endpoints are of another cluster.
    /// The certificates and the user of the config file do not belong to it.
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
    pub(super) host_candidates: Vec<Part>,
}

impl<'a> Layers<'a> {
    pub(super) const fn new(inputs: &'a Inputs<'a>, file: Option<&'a ConfigFile>) -> Self {
        let target = ContextMatch::Configured;
        Self { inputs, file, context: None, target, host: BTreeMap::new(), host_candidates: Vec::new() }
    }

    /// Returns the value of the strongest layer: flag, `ETCDTOP_*`, `ETCDCTL_*`, context, file, this host.
    /// For a named context, its own cluster settings win over the environment, which can only add the
    /// password.
    pub(super) fn find(&self, name: &'static str) -> Option<Sourced<String>> {
        let setting = Setting::named(name)?;
        if setting.is_of_cluster && self.target == ContextMatch::None {
            // The advice on files depends on the kind too.
            return if name == "installation" { self.find_flag(name) } else { None };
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
        if let Some(in_context) = context.and_then(|values| values.get(name)) {
            let allows_clear_text =
                name == "insecure_transport" && parse_switch(&in_context.value) == Ok(true);
            // One context cannot allow a password in clear text for another cluster.
            let is_ignored = allows_clear_text && self.target == ContextMatch::Other;
            if !is_ignored {
                return Some(in_context.clone());
            }
        }
        file.top.get(name).cloned()
    }

    /// Returns whether `--context` or `ETCDTOP_CONTEXT` named the context. `current_context` does not count.
    pub(super) fn is_context_named(&self) -> bool {
        self.context.as_ref().is_some_and(|context| !matches!(context.origin, Origin::File { .. }))
    }

    /// Chooses the context from `--context`, `ETCDTOP_CONTEXT` or the config file.
    pub(super) fn choose_context(&mut self) -> Result<(), ConfigError> {
        let origin = Origin::Flag("--context".into());
        let flag = self.inputs.context.clone().map(|value| Sourced { value, origin });
        let current = self.file.and_then(|file| file.current_context.clone());
        self.context = flag.or(self.inputs.variable("ETCDTOP_CONTEXT")).or(current);
        let Some(Sourced { value: name, .. }) = &self.context else { return Ok(()) };
        let Some(file) = self.file else {
            return Err(ConfigError::Invalid(format!(
                "no context \"{0}\": there is no config file at {1}. Create it with a table [contexts.{0}] \
                 and the endpoints of the cluster in it, or use --endpoints instead of --context",
                printable(name),
                default_path(self.inputs.env).unwrap_or_default().display()
            )));
        };
        if file.contexts.contains_key(name) {
            return Ok(());
        }
        let known = file.contexts.keys().join(", ");
        let known = if known.is_empty() { "none; add a table [contexts.NAME]" } else { &known };
        let path = file.path.display();
        Err(ConfigError::Invalid(format!("no context \"{}\" in {path}: it has {known}", printable(name))))
    }

    /// Returns whether `user` differs from the user of the config file.
    /// Then its password file does not apply.
    pub(super) fn is_other_user(&self, user: &str) -> bool {
        self.find_in_file("user")
            .is_some_and(|in_file| in_file.value.split(':').next() != user.split(':').next())
    }

    /// Returns whether a credential from this origin belongs to the Prometheus at `url`.
    /// It belongs to the server that is named in the same place, or else in a weaker one.
    pub(super) fn is_for_prometheus(&self, credential: &Origin, url: &Url) -> bool {
        let in_file = self.find_in_file("prometheus");
        let server = match credential {
            Origin::Env(_) => self.inputs.variable("ETCDTOP_PROMETHEUS").or(in_file),
            Origin::Context { .. } => in_file,
            Origin::File { .. } => self.file.and_then(|file| file.top.get("prometheus")).cloned().or(in_file),
            _ => return true,
        };
        server.is_none_or(|server| {
            Url::parse(&server.value).is_ok_and(|parsed| parsed.origin() == url.origin())
        })
    }

    /// Returns the variables that contradict the context, unless a flag wins over them.
    pub(super) fn contradictions(&self) -> Vec<Origin> {
        let settings = SETTINGS.iter().filter(|s| s.is_of_cluster && !self.inputs.flags.contains_key(s.name));
        settings
            .flat_map(|s| self.find_variables(s).filter(|variable| self.contradicts(s.name, variable)))
            .map(|variable| variable.origin)
            .collect()
    }

    fn contradicts(&self, setting: &'static str, variable: &Sourced<String>) -> bool {
        // The environment can add a missing password, but only with an `ETCDTOP_` variable.
        // `ETCDCTL_PASSWORD` belongs to the cluster of `ETCDCTL_ENDPOINTS`.
        if matches!(setting, "password" | "password_file") && self.lacks_password() {
            let is_etcdtop_variable =
                matches!(&variable.origin, Origin::Env(name) if name.starts_with("ETCDTOP_"));
            return !is_etcdtop_variable;
        }
        let Some(in_file) = self.find_in_file(setting) else {
            let is_default =
                setting == "insecure_skip_tls_verify" && parse_switch(&variable.value) == Ok(false);
            return !is_default;
        };
        if setting == "endpoints" {
            return !is_among(&variable.value, &in_file.value);
        }
        in_file.value != variable.value
    }

    /// Returns whether a flag names the user, or the config file has a user without a password.
    fn lacks_password(&self) -> bool {
        if self.inputs.flags.contains_key("user") {
            return true;
        }
        let Some(user) = self.find_in_file("user") else { return false };
        !user.value.contains(':') && self.find_in_file("password_file").is_none()
    }

    /// Returns whether the credentials at the top of the file may be used with endpoints that no context was
    /// chosen for. If the file has contexts, the credentials belong to their clusters.
    fn may_share_credentials(&self, endpoints: &str) -> bool {
        let Some(file) = self.file else { return true };
        if file.contexts.is_empty() {
            return true;
        }
        let mut of_contexts = file.contexts.values().filter_map(|values| values.get("endpoints"));
        of_contexts.any(|of_context| is_among(endpoints, &of_context.value))
    }

    fn has_credentials_in_file(&self) -> bool {
        SETTINGS
            .iter()
            .filter(|s| s.is_of_cluster && !CLUSTER_SELECTORS.contains(&s.name) && s.name != "installation")
            .any(|s| self.find_in_file(s.name).is_some())
    }

    /// Compares the cluster of the flags and variables with that of the config file, and sets `target`.
    /// It stays as it is if they name no cluster, or the configured one. Other endpoints are a tunnel if
    /// `--context` was typed, and otherwise another cluster.
    ///
    /// Returns a warning if the config file has credentials that are not used. `None` only means no warning.
    pub(super) fn choose_target(&mut self) -> Result<Option<String>, ConfigError> {
        let context = self.context.as_ref().map(|name| format!("context {}", printable(&name.value)));
        if let Some(context) = &context
            && self.is_context_named()
        {
            refuse(context, &self.contradictions())?;
        }
        let in_file = strongest(|name| self.find_in_file(name));
        let given = strongest(|name| {
            let setting = Setting::named(name)?;
            self.find_flag(name).or_else(|| self.find_variables(setting).next())
        });
        let Some(given) = given else {
            return match context {
                // Otherwise etcdtop would use the etcd of this host instead of that cluster.
                Some(context) if in_file.is_none() => Err(ConfigError::Invalid(format!(
                    "{context} has no cluster: add endpoints or discovery_srv to it"
                ))),
                _ => Ok(None),
            };
        };
        if self.is_configured_cluster(&given, in_file.as_ref()) {
            return Ok(None);
        }
        Ok(self.use_other_endpoints(&given.text.origin, context.as_deref()))
    }

    /// Sets `target` for endpoints that are not the configured ones. Returns the warning, if there is one.
    fn use_other_endpoints(&mut self, origin: &Origin, context: Option<&str>) -> Option<String> {
        if self.is_context_from_flag() {
            self.target = ContextMatch::Tunnel;
            return None;
        }
        // First, because `ContextMatch::Other` hides these credentials.
        let has_credentials = self.has_credentials_in_file();
        self.target = ContextMatch::Other;
        if !has_credentials {
            return None;
        }
        Some(unused_credentials_warning(origin, context))
    }

    /// Returns whether the config file applies to `given`, the cluster of the flags and variables.
    fn is_configured_cluster(&self, given: &ClusterSelector, in_file: Option<&ClusterSelector>) -> bool {
        match in_file {
            Some(in_file) => in_file.includes(given),
            None => self.context.is_none() && self.may_share_credentials(&given.text.value),
        }
    }

    const fn is_context_from_flag(&self) -> bool {
        matches!(self.context, Some(Sourced { origin: Origin::Flag(_), .. }))
    }
}

fn unused_credentials_warning(origin: &Origin, context: Option<&str>) -> String {
    let owner = context.unwrap_or("the config file");
    let tunnel = match context {
        Some(_) => "; for a tunnel to that cluster, use --context and --endpoints together",
        None => "",
    };
    format!(
        "{origin} selects other endpoints than {owner}, so the certificates and the user of \
         {owner} are not used{tunnel}"
    )
}

/// One of [`CLUSTER_SELECTORS`], with its value.
struct ClusterSelector {
    setting: &'static str,
    text: Sourced<String>,
}

impl ClusterSelector {
    /// Returns whether `other` has the same value, or only endpoints of this list.
    fn includes(&self, other: &Self) -> bool {
        if self.setting != other.setting {
            return false;
        }
        if self.text.value == other.text.value {
            return true;
        }
        self.setting == "endpoints" && is_among(&other.text.value, &self.text.value)
    }
}

fn strongest(find: impl Fn(&'static str) -> Option<Sourced<String>>) -> Option<ClusterSelector> {
    let found = CLUSTER_SELECTORS
        .into_iter()
        .filter_map(|setting| Some(ClusterSelector { setting, text: find(setting)? }));
    found.min_by_key(|selector| selector.text.origin.rank())
}

/// Returns whether `configured` contains every endpoint of `given`. One endpoint is enough to reach a cluster.
/// A plain endpoint does not match a configured one with TLS.
fn is_among(given: &str, configured: &str) -> bool {
    let Ok(given) = Endpoint::parse_list(given) else { return false };
    let Ok(configured) = Endpoint::parse_list(configured) else { return false };
    !given.is_empty()
        && given.iter().all(|endpoint| configured.iter().any(|known| is_same_endpoint(endpoint, known)))
}

fn is_same_endpoint(given: &Endpoint, configured: &Endpoint) -> bool {
    configured.same_address(given)
        && (given.transport() != Transport::Plain || configured.transport() == Transport::Plain)
}

/// Refuses variables that contradict the context, and prints the command that works.
pub(super) fn refuse(context: &str, variables: &[Origin]) -> Result<(), ConfigError> {
    if variables.is_empty() {
        return Ok(());
    }
    Err(ConfigError::Invalid(format!(
        "{context} and the environment contradict each other ({}): a context has its own endpoints, \
         certificates and user. Nothing was done. To use {context}: env -u {} etcdtop ...",
        variables.iter().join(", "),
        variables.iter().join(" -u ")
    )))
}
