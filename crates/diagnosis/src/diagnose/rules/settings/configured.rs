//! The members on this host whose settings are known.

use crate::advice::next_step::NextStep;
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::MemberKey;
use crate::diagnose::rules::rule::FindingCollector;
use crate::model::endpoint::parse_urls;
use crate::model::host::settings::{DEFAULT_PEER_URL, MemberSettings, SettingsReport, covers};
use crate::model::{Bytes, ClusterEvidence, Endpoint, MemberView, Sentence, Severity};

/// A member that runs on this host.
pub struct ConfiguredMember<'a> {
    pub row: &'a MemberView,
    pub settings: &'a MemberSettings,
    /// `None` unless the files of this host belong to it.
    pub report: Option<&'a SettingsReport>,
    /// Whether the settings were read from the running process.
    pub is_from_process: bool,
}

/// Returns no members if a distribution writes their settings.
pub fn configured_members<'a>(input: &RuleInput<'a>) -> Vec<ConfiguredMember<'a>> {
    let evidence = input.evidence;
    if evidence.installation().kind.is_managed() {
        return Vec::new();
    }
    evidence.members.iter().filter_map(|row| with_settings(evidence, row)).collect()
}

fn with_settings<'a>(evidence: &'a ClusterEvidence, row: &'a MemberView) -> Option<ConfiguredMember<'a>> {
    let etcd = evidence.local_etcd_of(row);
    let report =
        etcd.filter(|etcd| etcd.has_process() || row.state.is_responding()).map(|etcd| &etcd.settings);
    let of_process = evidence.known_host(row).and_then(|host| host.settings.as_deref());
    let settings = of_process.or(report.map(|r| &r.settings))?;
    Some(ConfiguredMember { row, settings, report, is_from_process: of_process.is_some() })
}

pub fn is_served(url: &Endpoint, listeners: &[Endpoint]) -> bool {
    listeners.iter().any(|listener| covers(listener, url) && listener.transport() == url.transport())
}

impl ConfiguredMember<'_> {
    pub fn quota(&self) -> Option<Bytes> {
        self.settings.get("quota-backend-bytes")?.parse().ok().filter(|bytes| *bytes > 0).map(Bytes)
    }

    /// Adds a finding about some settings.
    pub fn add(
        &self,
        found: &mut FindingCollector,
        severity: Severity,
        names: &[&str],
        line: impl Into<Sentence>,
        next: NextStep,
    ) {
        let f = found.add(severity, self.row.id, line, next);
        f.members = vec![MemberKey::of(self.row)];
        f.key.subject = names.first().map(ToString::to_string);
        f.settings = names.iter().map(ToString::to_string).collect();
        f.extend_evidence(names.iter().map(|name| match self.settings.values.get(name) {
            Some(value) => format!("--{name} is {value}"),
            None => format!("setting: --{name}"),
        }));
    }

    /// A member publishes these three settings at each start. They show a change of its config file.
    pub(crate) fn unpublished_settings(&self) -> impl Iterator<Item = &'static str> {
        let listed = parse_urls(&self.row.client_urls);
        let advertised = self.settings.urls("advertise-client-urls");
        let has_unlisted = advertised.iter().any(|url| !url.is_default_client_url() && !listed.contains(url));
        let differences = [
            ("name", self.settings.get("name").is_some_and(|name| name != self.row.name.raw())),
            ("advertise-client-urls", has_unlisted),
            ("quota-backend-bytes", self.quota().zip(self.row.quota().bytes()).is_some_and(|(a, b)| a != b)),
        ];
        let can_differ = !listed.is_empty() && self.settings.get("config-file").is_some();
        differences.into_iter().filter(move |(_, differs)| *differs && can_differ).map(|(name, _)| name)
    }

    /// Returns the peer URLs of the settings if the member list has none of them.
    /// The result is empty otherwise.
    pub(crate) fn unlisted_peer_urls(&self) -> Vec<Endpoint> {
        let listed = parse_urls(&self.row.peer_urls);
        let mut urls = self.settings.urls("initial-advertise-peer-urls");
        // etcd can replace its default with the address of the host.
        urls.retain(|url| url.raw() != DEFAULT_PEER_URL && !["0.0.0.0", "::"].contains(&url.host()));
        // A loopback URL in the member list would cut off the other hosts.
        urls.retain(|url| !url.is_loopback() || listed.iter().all(Endpoint::is_loopback));
        if listed.is_empty() || urls.iter().any(|url| listed.contains(url)) { Vec::new() } else { urls }
    }
}
