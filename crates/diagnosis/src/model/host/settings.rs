//! What a member was told, and the facts of its host that contradict it.

pub mod place;
pub mod table;

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::files::FileReport;
use crate::model::endpoint::Address;
use crate::model::{ClusterId, Endpoint, UntrustedText};

/// The peer URL of an etcd without settings.
pub const DEFAULT_PEER_URL: &str = "http://localhost:2380";

/// The settings of one member that the rules compare with its state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberSettings {
    /// By the name of the flag, without etcd's defaults.
    pub values: BTreeMap<&'static str, UntrustedText>,
    pub ignored: Vec<(IgnoreReason, &'static str)>,
    /// The id that the cluster gets if this member starts it alone.
    pub lone_cluster_id: Option<ClusterId>,
    /// The addresses in the network of the member. Empty if they are unknown.
    pub addresses: Vec<IpAddr>,
}

/// Why etcd does not use a setting that the user has written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum IgnoreReason {
    /// A flag or a variable beside a config file.
    ConfigFile,
    /// A config file has it outside of its section, or under the name of the flag.
    WrongPlace,
    /// A config file cannot have it.
    NoKey,
    Misspelled,
}

/// A problem of the file that a TLS setting names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TlsProblem {
    MissingFile,
    /// The key is not that of the certificate.
    OtherKey,
    MissingHost(UntrustedText),
    MissingServerUsage,
    MissingClientUsage,
    /// The CA file lacks the issuer of this certificate.
    MissingIssuer(UntrustedText),
    /// `--peer-cert-allowed-cn` lacks the common name of the certificate.
    ForbiddenName,
}

/// The results of the comparisons that need the files or the DNS of the host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SettingsReport {
    /// Those of the process, or the stored ones if its settings cannot be read.
    pub settings: MemberSettings,
    /// The stored settings that the process does not have.
    pub pending: Vec<&'static str>,
    pub files: FileReport,
    /// Each problem has the name of its setting.
    pub tls_problems: Vec<(&'static str, TlsProblem)>,
    /// The addresses of the host in its peer URL. Empty for an unknown name, and `None` without an answer.
    pub peer_addresses: Option<Vec<IpAddr>>,
    pub api_server: Option<ApiServerReport>,
}

/// A URL in `--etcd-servers` at which the API server of this host cannot use the etcd of this host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiServerReport {
    /// Where the API server has its flags.
    pub source: UntrustedText,
    pub url: Endpoint,
    pub listeners: Vec<Endpoint>,
    pub problem: ApiServerProblem,
    /// Whether another of its URLs may work.
    pub has_other_url: bool,
}

/// Why the API server gets no connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ApiServerProblem {
    NoListener,
    OtherScheme,
    NoCertificate,
    /// The name is that of a flag of the API server or of etcd.
    File(&'static str, TlsProblem),
}

impl MemberSettings {
    /// Returns a setting by the name of its flag. The text is not safe to print.
    pub fn get(&self, name: &str) -> Option<&str> {
        debug_assert!(table::compared_names().any(|known| known == name), "{name}");
        self.values.get(name).map(UntrustedText::raw)
    }

    /// Returns the valid URLs of a setting.
    pub fn urls(&self, name: &str) -> Vec<Endpoint> {
        let urls = self.get(name).into_iter().flat_map(|urls| urls.split(','));
        urls.filter_map(|url| Endpoint::parse(url.trim()).ok()).collect()
    }

    /// Returns whether the URL has an IP address that the host is known to lack.
    pub(crate) fn lacks_address_of(&self, url: &Endpoint) -> bool {
        url.host().parse().is_ok_and(|address| self.lacks_address(address))
    }

    /// Returns false for loopback and `0.0.0.0`, and if the addresses are unknown.
    pub(crate) fn lacks_address(&self, address: IpAddr) -> bool {
        let is_everywhere = address.is_loopback() || address.is_unspecified();
        !is_everywhere && !self.addresses.is_empty() && !self.addresses.contains(&address)
    }
}

/// Returns whether a boolean flag of Go is on.
pub fn is_true(value: &str) -> bool {
    ["1", "t", "true"].contains(&&*value.to_lowercase())
}

/// Returns whether a listener gets the connections to `url`, whatever their scheme is.
///
/// etcd listens only at IP addresses and at `localhost`.
/// So for a name in the URL, any address but loopback counts.
pub fn covers(listener: &Endpoint, url: &Endpoint) -> bool {
    let (Address::Tcp { port, .. }, Address::Tcp { port: wanted, .. }) = (listener.address(), url.address())
    else {
        return listener.same_address(url);
    };
    let is_name = url.host().parse::<IpAddr>().is_err();
    port == wanted
        && (["0.0.0.0", "::", url.host()].contains(&listener.host())
            || is_name && listener.is_loopback() == url.is_loopback())
}
