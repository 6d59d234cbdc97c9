//! Gives a lasting finding the values and the files of the settings that it is about.
//!
//! Those are the settings that its rule, its signal, its cause or its steps name. Only the member of this host has
//! known files, so a finding about other members gets at most the limits in effect.
//!
//! Example: the member of this host is throttled. The finding gets `m1 has CPUQuota=10% in FILE`.
//! That setting is a limit, so it also follows the line of the finding.

use itertools::Itertools;

use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::reports::SettingsReport;
use crate::diagnose::finding::{Finding, MemberKey};
use crate::model::host::cores;
use crate::model::host::local_etcd::LocalEtcd;
use crate::model::host::settings::place::{CPU_LIMIT, FILE_LIMIT, IO_LIMIT, LIMITS, MEMORY_LIMIT};
use crate::model::units::thousands;
use crate::model::{ClusterEvidence, MemberView, Part, sentence};

pub(super) fn find_settings(input: &RuleInput<'_>, finding: &Finding) -> SettingsReport {
    let mut report = SettingsReport::default();
    let evidence = input.evidence;
    let names = setting_names(input, finding);
    // A signal has only the share of a limit, and a log has no value at all.
    if (finding.has_own_times() || finding.is_unavailability())
        && let Some(m) = finding.members.first().and_then(|key| key.find(evidence))
    {
        for name in &names {
            if let Some(limit) = limit_in_effect(evidence, m, name) {
                report.observations.push(sentence!("the {name} of {} is {limit}", m));
            }
        }
    }
    let Some((etcd, m)) = local_member_of(evidence, finding) else { return report };
    for name in &names {
        for place in etcd.settings.files.places.iter().filter(|place| place.name == *name) {
            report.observations.push(sentence!("{} has {place}", m));
            // The line of a load names its client, and has no room for a limit.
            if LIMITS.contains(&name.as_str()) && !finding.needs_clients() {
                report.limits.push(place.clone());
            }
        }
    }
    if names.iter().any(|name| name == MEMORY_LIMIT)
        && let Some(size) = etcd.storage.db_size
    {
        report.observations.push(sentence!("the db size of {} is {size}", m));
    }
    report
}

/// Writes each flag in the steps as the user has written it, such as `ETCD_QUOTA_BACKEND_BYTES`.
pub(super) fn respell_flags(evidence: &ClusterEvidence, finding: &mut Finding) {
    if !finding.life.is_lasting() {
        return;
    }
    let Some((etcd, _)) = local_member_of(evidence, finding) else { return };
    finding.next = std::mem::take(&mut finding.next).map_parts(|part| {
        if let Part::Flag(name) = &part
            && let Some(place) = etcd.settings.files.place_of(name)
        {
            return Part::Words(place.spelling.to_string());
        }
        part
    });
}

/// Returns the member of this host, if the finding is about it or about the whole cluster.
fn local_member_of<'a>(
    evidence: &'a ClusterEvidence,
    finding: &Finding,
) -> Option<(&'a LocalEtcd, &'a MemberView)> {
    let (etcd, m) = evidence.local_row()?;
    if !finding.members.is_empty() && !finding.members.contains(&MemberKey::of(m)) {
        return None;
    }
    Some((etcd, m))
}

/// Returns the settings that the rule, the signal, the cause and the steps of a finding name.
fn setting_names(input: &RuleInput<'_>, finding: &Finding) -> Vec<String> {
    let mut signals = Vec::from_iter(input.signal_of(finding));
    if finding.is_unavailability() {
        let stalls = finding.rows(input.evidence).into_iter().filter_map(|m| input.stall_of(m));
        signals.extend(stalls.map(|reading| reading.signal));
    }
    let mut names = finding.cause.map_or_default(|cause| cause.row().settings.clone());
    let of_signals = signals.iter().flat_map(|signal| signal.settings);
    names.extend(finding.rule().settings.iter().chain(of_signals).map(ToString::to_string));
    names.extend(finding.settings.iter().cloned());
    names.extend(finding.next.flags().map(str::to_owned));
    names.into_iter().unique().collect()
}

/// Returns the limit that the kernel applies. A file can have another value until the next start.
fn limit_in_effect(evidence: &ClusterEvidence, m: &MemberView, name: &str) -> Option<String> {
    match name {
        MEMORY_LIMIT => evidence.known_host(m)?.describe_memory_limits(),
        IO_LIMIT => evidence.known_host(m)?.describe_io_limit(),
        CPU_LIMIT => Some(cores(evidence.known_host(m)?.cpu_limit.ok()??)),
        FILE_LIMIT => Some(thousands(m.metrics.as_ref()?.max_fds?)),
        _ => None,
    }
}
