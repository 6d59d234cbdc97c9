//! Gives each finding the value and the file of the settings that it is about.

use itertools::Itertools;

use crate::diagnose::evidence::Evidence;
use crate::diagnose::finding::{Finding, MemberKey};
use crate::model::host::cores;
use crate::model::host::settings::place::{CPU_LIMIT, FILE_LIMIT, LIMITS, MEMORY_LIMIT};
use crate::model::units::thousands;
use crate::model::{ClusterEvidence, MemberView, Part, sentence};

pub(super) fn add_settings(input: &Evidence<'_>, finding: &mut Finding) {
    if !finding.life.is_lasting() {
        return;
    }
    let view = input.view;
    let names = setting_names(input, finding);
    // A signal has only the share of a limit, and a log has no value at all.
    if finding.has_own_times()
        && let Some(m) = finding.members.first().and_then(|key| key.find(view))
    {
        for name in &names {
            let limit = limit_in_effect(view, m, name);
            finding.observations.extend(limit.map(|limit| sentence!("the {name} of {} is {limit}", m)));
        }
    }
    let Some((etcd, m)) = view.local_row() else { return };
    if !finding.members.is_empty() && !finding.members.contains(&MemberKey::of(m)) {
        return;
    }
    let files = &etcd.settings.files;
    for place in names.iter().flat_map(|name| files.places.iter().filter(move |place| place.name == *name)) {
        finding.observations.push(sentence!("{} has {place}", m));
        if LIMITS.contains(&place.name.as_str()) && !finding.needs_clients() {
            finding.top_load.push(place.to_string());
        }
    }
    if names.iter().any(|name| name == MEMORY_LIMIT) {
        finding
            .observations
            .extend(etcd.storage.db_size.map(|size| sentence!("the db size of {} is {size}", m)));
    }
    finding.next = std::mem::take(&mut finding.next).map_parts(|part| match &part {
        Part::Flag(name) => {
            files.place_of(name).map_or(part.clone(), |p| Part::Words(p.spelling.to_string()))
        }
        _ => part,
    });
}

/// Returns the settings that the rule, the signal, the cause and the steps of a finding name.
fn setting_names(input: &Evidence<'_>, finding: &Finding) -> Vec<String> {
    let mut signals = Vec::from_iter(input.signal_of(finding));
    if finding.is_unavailability() {
        let stalls = finding.rows(input.view).into_iter().filter_map(|m| input.stall_of(m));
        signals.extend(stalls.map(|reading| reading.signal));
    }
    let mut names = finding.cause.map(|cause| cause.row().settings.clone()).unwrap_or_default();
    let of_signals = signals.iter().flat_map(|signal| signal.settings);
    names.extend(finding.rule().settings.iter().chain(of_signals).map(ToString::to_string));
    names.extend(finding.settings.iter().cloned());
    names.extend(finding.next.flags().map(str::to_owned));
    names.into_iter().unique().collect()
}

/// Returns the limit that the kernel applies. A file can have another value until the next start.
fn limit_in_effect(view: &ClusterEvidence, m: &MemberView, name: &str) -> Option<String> {
    match name {
        MEMORY_LIMIT => Some(view.known_host(m)?.memory_limit.ok()??.to_string()),
        CPU_LIMIT => Some(cores(view.known_host(m)?.cpu_limit.ok()??)),
        FILE_LIMIT => Some(thousands(m.metrics.as_ref()?.max_fds?)),
        _ => None,
    }
}
