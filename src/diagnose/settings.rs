//! Rules that compare what a member was told with what it is. `model/settings/table.rs` lists the comparisons.

mod api_server;
mod identity;
mod limits;
pub(super) mod managed;
mod tls;
pub(super) mod urls;

use std::time::Duration;

use itertools::Itertools;

use super::FlapPolicy::{DelayShow, Immediate};
use super::finding::MemberKey;
use super::start_advice::DIAGNOSE_AGAIN;
use super::{Chart, DiagnosisInput, FindingCollector, Rule, RuleId};
use crate::model::local_etcd::LocalEtcd;
use crate::model::next_step::NextStep;
use crate::model::settings::{IgnoreReason, MemberSettings, SettingsReport, covers};
use crate::model::units::latency;
use crate::model::{Bytes, ClusterView, Endpoint, MemberView, Severity, UntrustedText};

pub(super) const RULES: &[Rule] = &[
    Rule {
        id: RuleId::StartedAlone,
        meaning: "etcd reads --initial-cluster only if it has no data. A package that starts etcd before it is configured, \
            or a restore without flags, leaves a cluster of one member on each host. They have the same ids and different \
            keys. etcd cannot merge them: `etcdtop snapshot diff` shows the keys that you must copy.",
        flap_policy: Immediate,
        chart: Chart::None,
        find: identity::started_alone,
    },
    Rule {
        id: RuleId::PeerUrlDiffers,
        meaning: "etcd reads --initial-advertise-peer-urls only if it has no data. The other members use the URL in the \
            member list. A member with a wrong one can seem healthy, but it gets no snapshot, and new members cannot reach it.",
        flap_policy: Immediate,
        chart: Chart::None,
        find: identity::peer_url_differs,
    },
    Rule {
        id: RuleId::UrlUnusable,
        meaning: "Peers and many clients connect to the URLs in the member list. Open connections hide a wrong URL until \
            they break. Behind NAT or a proxy, a note can be normal.",
        flap_policy: DelayShow,
        chart: Chart::None,
        find: urls::unusable,
    },
    Rule {
        id: RuleId::TlsSetting,
        meaning: "etcd checks a certificate only for a new connection, so a cluster can work until the next restart. \
            etcdtop assumes that all members trust the same authorities.",
        flap_policy: DelayShow,
        chart: Chart::None,
        find: tls::problems,
    },
    Rule {
        id: RuleId::ApiServerSetting,
        meaning: "Kubernetes is down although etcd is healthy, at the latest after the next start of the API server. \
            etcdtop compares only those URLs in --etcd-servers that have an address of this host.",
        flap_policy: DelayShow,
        chart: Chart::None,
        find: api_server::cannot_connect,
    },
    Rule {
        id: RuleId::SettingUnused,
        meaning: "etcd reads its settings only at its start. With --config-file it ignores all other flags and variables. \
            It reports no unknown key in that file.",
        flap_policy: DelayShow,
        chart: Chart::None,
        find: unused,
    },
    Rule {
        id: RuleId::SettingUnfit,
        meaning: "Short timers cause elections on a slow network. With a quota above the size of the disk, etcd exits \
            before it raises NOSPACE. --initial-cluster cannot list two members with one name.",
        flap_policy: DelayShow,
        chart: Chart::None,
        find: unfit,
    },
    limits::RULE,
];

/// A member that runs on this host.
struct ConfiguredMember<'a> {
    row: &'a MemberView,
    settings: &'a MemberSettings,
    /// `None` unless the files of this host belong to it.
    report: Option<&'a SettingsReport>,
}

/// Returns no members if a distribution writes their settings.
fn configured_members<'a>(input: &DiagnosisInput<'a>) -> impl Iterator<Item = ConfiguredMember<'a>> {
    let view = input.view;
    let configured = view.members.iter().filter_map(move |row| {
        let is_own = |etcd: &&_| view.row_of(etcd).is_some_and(|own| std::ptr::eq(own, row));
        let etcd = view.local_etcd.as_deref().filter(is_own);
        let report =
            etcd.filter(|etcd| etcd.has_process || row.state.is_responding()).map(|etcd| &etcd.settings);
        let of_process = row.known_host().and_then(|host| host.settings.as_deref());
        Some(ConfiguredMember { row, settings: of_process.or(report.map(|r| &r.settings))?, report })
    });
    configured.filter(move |_| !view.installation().kind.is_managed())
}

/// Returns the words after the name of the member, and the next step, if the settings show why it is not healthy.
pub(super) fn describe_cause(view: &ClusterView, etcd: &LocalEtcd) -> Option<(String, NextStep)> {
    let pending = &etcd.settings.pending;
    let listeners = etcd.settings.settings.urls("listen-client-urls");
    let serves_stored_url = etcd.client_url.as_ref().is_some_and(|url| is_served(url, &listeners));
    // etcdtop has connected to the stored URL. With another directory, a restart could start an empty cluster.
    if pending.contains(&"listen-client-urls") && !serves_stored_url {
        let mut next = NextStep::parse(DIAGNOSE_AGAIN).after("restart it");
        if pending.iter().any(|name| name.ends_with("-dir")) {
            next = next.after("check that its new directory has the data that you want");
        }
        let is_reached = view.row_of(etcd)?.state.is_responding();
        return (!is_reached).then(|| ("still runs with its former settings, at another URL".into(), next));
    }
    identity::describe_new_address(view, etcd).or_else(|| tls::describe_peer_problem(view, etcd))
}

fn is_served(url: &Endpoint, listeners: &[Endpoint]) -> bool {
    listeners.iter().any(|listener| covers(listener, url) && listener.transport() == url.transport())
}

fn parse_urls(urls: &[UntrustedText]) -> Vec<Endpoint> {
    urls.iter().filter_map(|url| Endpoint::parse(url.raw()).ok()).collect()
}

/// Returns a text such as `--name and 2 more`.
fn describe_flags(names: &[&str]) -> String {
    match names {
        [first, _, ..] => format!("--{first} and {} more", names.len() - 1),
        _ => format!("--{}", names.concat()),
    }
}

impl ConfiguredMember<'_> {
    fn quota(&self) -> Option<Bytes> {
        self.settings.get("quota-backend-bytes")?.parse().ok().filter(|bytes| *bytes > 0).map(Bytes)
    }

    /// Adds a finding about some settings.
    fn add(
        &self,
        found: &mut FindingCollector,
        severity: Severity,
        names: &[&str],
        line: String,
        next: &str,
    ) {
        let f = found.add(severity, self.row.id, line, NextStep::parse(next));
        f.members = vec![MemberKey::of(self.row)];
        f.key.subject = names.first().map(ToString::to_string);
        f.evidence.extend(names.iter().map(|name| match self.settings.values.get(name) {
            Some(value) => format!("--{name} is {value}"),
            None => format!("setting: --{name}"),
        }));
    }

    /// A member publishes these three settings at each start. They show a change of its config file.
    fn unpublished_settings(&self) -> impl Iterator<Item = &'static str> {
        let listed = parse_urls(&self.row.client_urls);
        let is_unlisted = |url: &Endpoint| !url.is_default_client_url() && !listed.contains(url);
        let differences = [
            ("name", self.settings.get("name").is_some_and(|name| name != self.row.name.raw())),
            ("advertise-client-urls", self.settings.urls("advertise-client-urls").iter().any(is_unlisted)),
            ("quota-backend-bytes", self.quota().zip(self.row.quota().bytes()).is_some_and(|(a, b)| a != b)),
        ];
        let can_differ = !listed.is_empty() && self.settings.get("config-file").is_some();
        differences.into_iter().filter(move |(_, differs)| *differs && can_differ).map(|(name, _)| name)
    }
}

fn unused(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    for m in configured_members(input) {
        for group in m.settings.ignored.chunk_by(|a, b| a.0 == b.0) {
            let (reason, next) = match group[0].0 {
                IgnoreReason::ConfigFile => (
                    "it has a config file",
                    "move the settings that you need into that file, but keep its data directory",
                ),
                IgnoreReason::OutsideSection => (
                    "wrong place in its config file",
                    "move it under client-transport-security or peer-transport-security, without the prefix peer-",
                ),
                IgnoreReason::Misspelled => (
                    "the name seems misspelled",
                    "correct the name in its settings, but keep its data directory",
                ),
            };
            let names = group.iter().map(|(_, name)| *name).collect_vec();
            let line = format!("{} ignores {}: {reason}", m.row.label(), describe_flags(&names));
            m.add(found, Severity::Note, &names, line, next);
        }
        // A member that restarts without a quorum answers no client.
        if m.row.state.is_healthy() {
            pending(&m, found);
        }
    }
}

fn pending(m: &ConfiguredMember<'_>, found: &mut FindingCollector) {
    let stored = m.report.iter().flat_map(|report| &report.pending).copied();
    let names = m
        .unpublished_settings()
        .chain(stored)
        .filter(|name| *name != "force-new-cluster")
        .unique()
        .collect_vec();
    let name = m.row.label();
    if let Some(directory) = names.iter().find(|name| name.ends_with("-dir")) {
        let line = format!("{name} gets another --{directory} at its next start");
        let next = "save a snapshot; then undo the change, or check that the new directory has the data that you want";
        m.add(found, Severity::Warning, &names, line, next);
    } else if names.contains(&"listen-peer-urls")
        && !m.settings.values.keys().any(|name| name.ends_with("-urls"))
    {
        let line = format!("{name} has started before it was configured, and runs without its settings");
        m.add(found, Severity::Warning, &names, line, "restart it; diagnose again $ etcdtop diagnose");
    } else if !names.is_empty() {
        let line = format!("{} of {name} changed after its start", describe_flags(&names));
        m.add(
            found,
            Severity::Note,
            &names,
            line,
            "restart it while all members are healthy, or undo the change",
        );
    }
}

fn unfit(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    for m in configured_members(input) {
        let name = m.row.label();
        if let Some((quota, disk)) =
            m.quota().zip(m.row.data_disk()).filter(|(quota, disk)| *quota > disk.size)
        {
            let line = format!("the quota of {name} ({quota}) is larger than its disk ({})", disk.size);
            m.add(
                found,
                Severity::Note,
                &["quota-backend-bytes"],
                line,
                "enlarge the disk, or lower the quota",
            );
        }
        if !m.row.name.is_empty()
            && input.view.members.iter().filter(|other| other.name == m.row.name).count() > 1
        {
            let next =
                "give each member its own name, and restart one at a time, but keep their data directories";
            m.add(
                found,
                Severity::Note,
                &["name"],
                format!("several members have the name {}", m.row.name),
                next,
            );
        }
        short_timers(input, &m, found);
    }
}

fn short_timers(input: &DiagnosisInput<'_>, m: &ConfiguredMember<'_>, found: &mut FindingCollector) {
    /// Two probers each take a sample every 30 s.
    const MIN_SAMPLES: u64 = 6;
    let spreads = input
        .view
        .responding()
        .filter_map(|peer| input.fresh(m.row)?.rtt_to(peer.id?)?.spread(Duration::ZERO));
    let Some(rtt) = spreads.filter(|spread| spread.count >= MIN_SAMPLES).map(|spread| spread.p50).max()
    else {
        return;
    };
    let timer = |name, default| {
        Duration::from_millis(m.settings.get(name).and_then(|ms| ms.parse().ok()).unwrap_or(default))
    };
    let (heartbeat, election) = (timer("heartbeat-interval", 100), timer("election-timeout", 1000));
    if election / 10 < rtt || heartbeat < rtt / 2 {
        let line =
            format!("the Raft timers of {} are too short for round trips of {}", m.row.label(), latency(rtt));
        // etcd accepts an election timeout of at most 50 s.
        let interval = rtt.as_millis().next_multiple_of(100).clamp(100, 5000);
        let timeout = election.as_millis().max(10 * interval);
        let next = format!(
            "if the network stays so, set --heartbeat-interval={interval} and --election-timeout={timeout} on all members"
        );
        m.add(found, Severity::Note, &["election-timeout", "heartbeat-interval"], line, &next);
    }
}
