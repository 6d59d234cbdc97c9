//! Rules that compare what a member was told with what it is.
//! `model/host/settings/table.rs` lists the comparisons.

mod api_server;
pub mod configured;
pub mod identity;
pub mod proxy;
pub mod tls;
pub(crate) mod unsafe_settings;
pub mod urls;

use itertools::Itertools;

use self::configured::{ConfiguredMember, configured_members};
use super::rule::{FindingCollector, Past, Rule};
use crate::advice::change::{Change, harmless};
use crate::advice::guide::ROLLING_RESTART;
use crate::advice::reconfigure::restart;
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::{Finding, Hazard, MemberKey, Onset, RuleId};
use crate::model::host::settings::IgnoreReason;
use crate::model::host::settings::table::{FileKey, file_key};
use crate::model::{MemberView, Severity, sentence};

pub const RULES: &[Rule] = &[
    Rule {
        id: RuleId::StartedAlone,
        label: "started alone",
        meaning: "etcd reads --initial-cluster only if it has no data. A package that starts etcd before \
            it is configured, or a restore without flags, leaves a cluster of one member on each host. \
            They have the same ids and different keys. etcd cannot merge them: `etcdtop snapshot diff` \
            shows the keys that you must copy.",
        past: Past::OfMembers("ran as a cluster of one member"),
        find: identity::started_alone,
        settings: &["initial-cluster"],
        explains: |_, effect, _| {
            matches!(effect.key.rule, RuleId::PeerUrlDiffers | RuleId::SeparateCluster | RuleId::VoterCount)
        },
        hazard: Some((Hazard::Split, Severity::Critical)),
        ..Rule::DEFAULT
    },
    Rule {
        id: RuleId::PeerUrlDiffers,
        label: "bad peer URL",
        meaning: "etcd reads --initial-advertise-peer-urls only if it has no data. The other members use \
            the URL in the member list. A member with a wrong one can seem healthy, but it gets no \
            snapshot, and new members cannot reach it.",
        past: Past::OfMembers("had another peer URL than the member list"),
        find: identity::peer_url_differs,
        settings: &["initial-advertise-peer-urls"],
        hazard: Some((Hazard::UnsafeSetting, Severity::Warning)),
        ..Rule::DEFAULT
    },
    Rule {
        id: RuleId::UrlUnusable,
        label: "unusable URL",
        meaning: "Peers and many clients connect to the URLs in the member list. Open connections hide a \
            wrong URL until they break. Behind NAT or a proxy, a note can be normal.",
        past: Past::OfMembers("had an unusable URL"),
        onset: Onset::Delayed,
        find: urls::unusable,
        has_restart_that_can_wait: |f, _| f.can_wait,
        ..Rule::DEFAULT
    },
    Rule {
        id: RuleId::TlsSetting,
        label: "bad TLS flag",
        meaning: "etcd checks a certificate only for a new connection, so a cluster can work until the \
            next restart. etcdtop assumes that all members trust the same CAs.",
        past: Past::OfMembers("had a wrong TLS setting"),
        onset: Onset::Delayed,
        find: tls::problems,
        is_about_setup: true,
        has_restart_that_can_wait: |f, _| f.can_wait,
        ..Rule::DEFAULT
    },
    Rule {
        id: RuleId::ApiServerSetting,
        label: "bad setting",
        meaning: "Kubernetes is down although etcd is healthy, at the latest after the next start of the \
            API server. etcdtop compares only those URLs in --etcd-servers that have an address of this \
            host.",
        past: Past::Sentence("the settings of the API server did not fit etcd"),
        onset: Onset::Delayed,
        find: api_server::cannot_connect,
        is_about_setup: true,
        ..Rule::DEFAULT
    },
    Rule {
        id: RuleId::SettingUnused,
        label: "flag unused",
        meaning: "etcd reads its settings only at its start. With --config-file it ignores all other flags \
            and variables. It reports no unknown key in that file.",
        past: Past::OfMembers("had settings that were not in effect"),
        onset: Onset::Delayed,
        find: unused,
        has_restart_that_can_wait: is_about_other_members,
        ..Rule::DEFAULT
    },
    Rule {
        id: RuleId::SettingUnfit,
        label: "bad setting",
        meaning: "With a quota above the size of the disk, etcd exits before it raises NOSPACE. \
            --initial-cluster cannot list two members with one name.",
        past: Past::OfMembers("had a quota or a name that did not fit"),
        onset: Onset::Delayed,
        find: unfit,
        is_about_setup: true,
        has_restart_that_can_wait: is_about_other_members,
        ..Rule::DEFAULT
    },
];

fn is_about_other_members(finding: &Finding, failed: &[&MemberView]) -> bool {
    !failed.iter().any(|m| finding.members.contains(&MemberKey::of(m)))
}

/// Returns a text such as `--name and 2 more`.
fn describe_flags(names: &[&str]) -> String {
    match names {
        [first, _, ..] => format!("--{first} and {} more", names.len() - 1),
        _ => format!("--{}", names.concat()),
    }
}

fn describe_key(name: &'static str) -> String {
    let FileKey::InSection { section, key } = file_key(name) else {
        return format!("{name} at the top level");
    };
    // etcd does not start with a single value for these.
    let form = if key.starts_with("allowed-") { " as a list" } else { "" };
    format!("{key}{form} under {section}")
}

fn unused(input: &RuleInput<'_>, found: &mut FindingCollector) {
    for m in configured_members(input) {
        for group in m.settings.ignored.chunk_by(|a, b| a.0 == b.0) {
            let names = group.iter().map(|(_, name)| *name).collect_vec();
            let (reason, next) = match group[0].0 {
                IgnoreReason::ConfigFile => (
                    "it has a config file",
                    Change::new(
                        "move the settings that you need into that file, but keep its data directory",
                    )
                    .then(restart())
                    .measured(),
                ),
                IgnoreReason::WrongPlace => (
                    "wrong place in its config file",
                    Change::new(format!(
                        "write {}, but keep its data directory",
                        names.iter().copied().map(describe_key).join("; ")
                    ))
                    .then(restart())
                    .measured(),
                ),
                IgnoreReason::NoKey => (
                    "a config file has no key for it",
                    Change::new("replace the config file with flags, but keep its data directory")
                        .then(restart())
                        .only_if("if you need this setting"),
                ),
                IgnoreReason::Misspelled => (
                    "the name seems misspelled",
                    Change::new("correct the name in its settings, but keep its data directory")
                        .then(restart())
                        .only_if("if you meant this setting"),
                ),
            };
            let line = sentence!("{} ignores {}: {reason}", m.row, describe_flags(&names));
            m.add(found, Severity::Note, &names, line, next);
        }
        // A member that restarts without a quorum answers no client.
        if m.row.state.is_healthy() {
            pending(&m, found);
        }
    }
    found.join_common(input.evidence);
}

fn pending(m: &ConfiguredMember<'_>, found: &mut FindingCollector) {
    let stored = m.report.iter().flat_map(|report| &report.pending).copied();
    let names = m
        .unpublished_settings()
        .chain(stored)
        .filter(|name| *name != "force-new-cluster")
        .unique()
        .collect_vec();

    if let Some(directory) = names.iter().find(|name| name.ends_with("-dir")) {
        let line = sentence!("{} gets another --{directory} at its next start", m.row);
        let next = harmless!("save a snapshot")
            .then(harmless!("check that the new directory has the data that you want"))
            .then(Change::new("undo the change").only_if("if it does not"));
        m.add(found, Severity::Warning, &names, line, next);
    } else if names.contains(&"listen-peer-urls")
        && !m.settings.values.keys().any(|name| name.ends_with("-urls"))
    {
        let next = Change::new("restart it")
            .by(ROLLING_RESTART)
            .measured()
            .then(harmless!("diagnose again").by_etcdtop("diagnose"));
        let line = sentence!("{} has started before it was configured, and runs without its settings", m.row);
        m.add(found, Severity::Warning, &names, line, next);
    } else if !names.is_empty() {
        let line = sentence!("{} of {} changed after its start", describe_flags(&names), m.row);
        let next = Change::new("restart it while all members are healthy, or undo the change")
            .by(ROLLING_RESTART)
            .measured();
        m.add(found, Severity::Note, &names, line, next);
    }
}

fn unfit(input: &RuleInput<'_>, found: &mut FindingCollector) {
    for m in configured_members(input) {
        if let Some((quota, disk)) =
            m.quota().zip(input.evidence.data_disk(m.row)).filter(|(quota, disk)| *quota > disk.size)
        {
            let line = sentence!(
                "the quota of {} ({quota}) is larger than its disk ({})",
                m.row,
                disk.size.to_string()
            );
            let next =
                input.evidence.quota_advice(Change::new("enlarge the disk, or lower the quota").measured());
            m.add(found, Severity::Note, &["quota-backend-bytes"], line, next);
        }
        if !m.row.name.is_empty()
            && input.evidence.members.iter().filter(|other| other.name == m.row.name).count() > 1
        {
            let next = Change::new(
                "give each member its own name, and restart one at a time, but keep their data directories",
            )
            .by(ROLLING_RESTART)
            .measured();
            let line = format!("several members have the name {}", m.row.name);
            m.add(found, Severity::Note, &["name"], line, next);
        }
    }
    found.join_common(input.evidence);
}
