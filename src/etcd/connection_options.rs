//! How to connect to a cluster: certificates, user, timeouts.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use crate::config::{ConfigError, Origin, Secret, Settings, Sourced};
use crate::host::lab::current_lab;
use crate::model::Endpoint;
use crate::model::LongMessage;
use crate::model::endpoint::Transport;
use crate::model::host::pods::KubeContext;
use crate::model::member::NO_PASSWORD;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credentials {
    pub name: String,
    pub password: Secret,
}

/// Paths of the PEM files. A client certificate needs both `cert` and `key`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsFiles {
    /// `--cacert` sets this. Without it, the roots of the system are trusted.
    pub cacert: Option<PathBuf>,
    pub cert: Option<PathBuf>,
    pub key: Option<PathBuf>,
    /// A path in this map is not read from the disk. See [`Settings::memory_files`].
    pub in_memory: BTreeMap<PathBuf, Secret>,
}

/// Options of a [`Dialer`](super::Dialer). The default has no TLS and no user.
#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools)] // independent settings
pub struct ConnectionOptions {
    pub tls: TlsFiles,
    /// With `--insecure-skip-tls-verify`, any server certificate is accepted.
    pub insecure_skip_verify: bool,
    /// With `--insecure-transport=false`, nothing is sent without TLS.
    pub require_tls: bool,
    /// Server certificates must contain this name instead of the endpoint's host. Tunnels need that.
    pub server_name: Option<String>,
    pub user: Option<Credentials>,
    /// The password may go over plain http to other hosts.
    pub is_clear_text_allowed: bool,
    /// Time limit for one attempt to connect, from DNS to TLS.
    pub dial_timeout: Duration,
    pub command_timeout: Duration,
    /// Keep-alive pings are sent at this interval, which is at least [`MIN_KEEPALIVE`].
    pub keepalive_time: Duration,
    pub keepalive_timeout: Duration,
    /// URL of `/metrics`, if it is not the client URL. A host of `*` stands for the member's own host.
    pub metrics_url: Option<String>,
    /// kubectl reaches the endpoints of pods through this context.
    pub kubernetes: Option<KubeContext>,
    /// The user has not named the endpoints.
    /// Without TLS, a server on this host must then run as root or as the user of etcd.
    pub is_port_guessed: bool,
}

/// etcd disconnects clients that ping more often than its `--grpc-keepalive-min-time` (5 s; a test shows it
/// for 3.4 and 3.7). grpc-go clients such as etcdctl never ping more often than this.
pub const MIN_KEEPALIVE: Duration = Duration::from_secs(10);

impl Default for ConnectionOptions {
    fn default() -> Self {
        Self {
            tls: TlsFiles::default(),
            insecure_skip_verify: false,
            require_tls: false,
            server_name: None,
            user: None,
            is_clear_text_allowed: false,
            dial_timeout: Duration::from_secs(2),
            command_timeout: Duration::from_secs(5),
            keepalive_time: MIN_KEEPALIVE,
            keepalive_timeout: Duration::from_secs(6),
            metrics_url: None,
            kubernetes: None,
            is_port_guessed: false,
        }
    }
}

const GUESSED_ENDPOINT: &str = "the password was not sent, because no endpoint was given or found, and any \
    user can listen on the default port. If ss -ltp shows your etcd there, use --endpoints 127.0.0.1:2379";

const NO_ENDPOINT_IN_LAB: &str = "ETCDCTL_ENDPOINTS is not set, and a lab has no default endpoint, because \
    that could be a real cluster. To set it again, run: coach";

const ENDPOINT_OF_CALLER: &str = "a process of the caller of sudo has named the endpoint, and must not get \
    this password. If it is your etcd, use a --password-file that you own";

impl ConnectionOptions {
    /// Fails if the settings have a user without a password, or if an endpoint must not get the password.
    pub(crate) fn from_settings(settings: &Settings) -> Result<Self, ConfigError> {
        // With several clusters, a prompt would not say which password is meant.
        Self::with_prompt(settings, |user| {
            Err(ConfigError::Invalid(format!(
                "user {} has no password: it is from {}; set password_file in the context (etcdtop does \
                 not ask with --all-contexts)",
                user.value, user.origin
            )))
        })
    }

    /// Works like [`Self::from_settings`], but `prompt` asks for a password that the settings do not have.
    pub(crate) fn with_prompt<E: From<ConfigError>>(
        settings: &Settings,
        prompt: impl FnOnce(&Sourced<String>) -> Result<String, E>,
    ) -> Result<Self, E> {
        if current_lab().is_some() && !settings.is_cluster_named() {
            return Err(ConfigError::Invalid(NO_ENDPOINT_IN_LAB.into()).into());
        }
        if !settings.host_candidates.is_empty() {
            let first_line = "this host runs more than one etcd. Choose one with --endpoints:".into();
            let lines = settings.host_candidates.clone();
            return Err(ConfigError::SeveralEtcds(LongMessage { first_line, lines }).into());
        }
        let mut options = Self {
            tls: TlsFiles {
                cacert: settings.cacert.as_ref().map(|path| path.value.clone()),
                cert: settings.cert.as_ref().map(|path| path.value.clone()),
                key: settings.key.as_ref().map(|path| path.value.clone()),
                in_memory: settings.memory_files.clone(),
            },
            insecure_skip_verify: settings.insecure_skip_tls_verify.value,
            require_tls: !settings.insecure_transport.value,
            server_name: settings.server_name.as_ref().map(|s| s.value.clone()),
            user: None,
            is_clear_text_allowed: settings.is_clear_text_allowed(),
            dial_timeout: settings.dial_timeout.value,
            command_timeout: settings.command_timeout.value,
            keepalive_time: settings.keepalive_time.value,
            keepalive_timeout: settings.keepalive_timeout.value,
            metrics_url: settings.metrics_url.as_ref().map(|m| m.value.clone()),
            kubernetes: settings.pods.as_ref().map(|pods| pods.context.clone()),
            is_port_guessed: settings.is_for_this_host(),
        };
        let Some(user) = &settings.user else { return Ok(options) };
        if let Some(endpoint) = settings.endpoints.value.iter().find(|e| !options.can_send_password(e)) {
            return Err(ConfigError::Invalid(format!("endpoint {endpoint}: {NO_PASSWORD}")).into());
        }
        let is_verified = options.has_tls() && !options.insecure_skip_verify;
        if *settings.target_origin() == Origin::Default && !is_verified {
            return Err(ConfigError::Invalid(GUESSED_ENDPOINT.into()).into());
        }
        let password = match &settings.password {
            Some(password) => password.value.clone(),
            None => Secret::new(prompt(user)?),
        };
        if settings.is_chosen_by_caller && password.hidden_from().is_some() {
            return Err(ConfigError::Invalid(ENDPOINT_OF_CALLER.into()).into());
        }
        options.user = Some(Credentials { name: user.value.clone(), password });
        Ok(options)
    }

    /// The scheme of the endpoint decides. Without a scheme, [`Self::has_tls`] decides.
    pub(crate) const fn uses_tls(&self, endpoint: &Endpoint) -> bool {
        match endpoint.transport() {
            Transport::Tls => true,
            Transport::Plain => false,
            Transport::Unspecified => self.has_tls(),
        }
    }

    /// Returns whether the password is safe on its way to `endpoint`, or the user has accepted the risk.
    pub(super) fn can_send_password(&self, endpoint: &Endpoint) -> bool {
        // A forwarded connection has the TLS of the API server and of the kubelet, and ends on the loopback
        // address of the pod.
        self.uses_tls(endpoint) || endpoint.is_loopback() || endpoint.is_pod() || self.is_clear_text_allowed
    }

    /// Returns whether any TLS setting exists.
    /// Then an endpoint without a scheme means `https`, as in etcdctl.
    pub(crate) const fn has_tls(&self) -> bool {
        self.tls.cacert.is_some()
            || self.tls.cert.is_some()
            || self.insecure_skip_verify
            || self.require_tls
            || self.server_name.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{HostFiles, Inputs, load};

    #[test]
    fn refusal_of_plain_http_does_not_show_a_password() {
        let flags =
            [("endpoints", "https://m2:2379,m1:2379"), ("user", "root:s3cret"), ("password", "other")];
        let flags = flags.map(|(name, value)| (name, value.to_owned())).into();
        let host = HostFiles::tree("/nonexistent", "h");
        let settings = load(&Inputs { flags, context: None, config: None, env: &|_| None, host }).unwrap();
        let error = ConnectionOptions::from_settings(&settings).unwrap_err().to_string();
        assert!(error.contains("plain http") && !error.contains("s3cret"), "{error}");
    }
}
