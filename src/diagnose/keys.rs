//! Rules about the keys of a cluster. They use a watch or a snapshot only if the user has started one.

use std::time::Duration;

use jiff::Timestamp;

use super::FlapPolicy::{DelayShowAndHide, Immediate};
use super::{Chart, DiagnosisInput, FindingCollector, Rule, RuleId};
use crate::model::keys::{KeyGroup, KeySizes, WriteReport, share};
use crate::model::next_step::{Action, Means, NextStep};
use crate::model::units::{age, percent, thousands, time_between};
use crate::model::{Bytes, Severity};

pub(super) const RULES: &[Rule] = &[
    Rule {
        id: RuleId::ManyEvents,
        meaning: "Many events mean that something fails again and again. The API server keeps them for an hour \
            (--event-ttl). Large clusters store them in a separate etcd (--etcd-servers-overrides).",
        flap_policy: Immediate,
        chart: Chart::KeysScreen,
        find: many_events,
    },
    Rule {
        id: RuleId::LargeResource,
        meaning: "For a list without pages, etcd and the API server hold all objects in memory, several times. A few such \
            lists at the same time can use all memory of a host. etcd cannot send a response above 2 GiB.",
        flap_policy: Immediate,
        chart: Chart::KeysScreen,
        find: large_resource,
    },
    Rule {
        id: RuleId::LeasesWithoutKeys,
        meaning: "A client grants leases and does not revoke them. Each one needs memory, and a Raft proposal when it \
            expires. These are not the Lease objects of Kubernetes.",
        flap_policy: Immediate,
        chart: Chart::KeysScreen,
        find: leases_without_keys,
    },
    Rule {
        id: RuleId::ManyWrites,
        meaning: "A Kubernetes node renews its lease every 10 s, so this rate is normal with about a thousand nodes. In a \
            smaller cluster, one client may be in a hot loop.",
        flap_policy: DelayShowAndHide,
        chart: Chart::KeysScreen,
        find: many_writes,
    },
];

/// Below this number of writes a second, a large share does no harm.
const MIN_RATE: f64 = 20.0;
const MAX_EVENT_SHARE: f64 = 0.4;

pub(super) fn current_writes<'a>(input: &DiagnosisInput<'a>) -> Option<&'a WriteReport> {
    input.writes.filter(|writes| time_between(writes.at, input.view.at) <= WriteReport::MAX_AGE)
}

pub(super) fn current_sizes<'a>(input: &DiagnosisInput<'a>) -> Option<&'a KeySizes> {
    input.key_sizes.filter(|sizes| time_between(sizes.at, input.view.at) <= Duration::from_secs(15 * 60))
}

/// Returns the age of a measurement, such as ` (3 min ago)`. The user may have deleted keys since then.
pub(super) fn measured(input: &DiagnosisInput<'_>, at: Timestamp) -> String {
    let old = time_between(at, input.view.at);
    if old < Duration::from_secs(60) { String::new() } else { format!(" ({} ago)", age(old)) }
}

pub(super) fn is_resource(group: &KeyGroup, name: &str) -> bool {
    group.resource().is_some_and(|resource| resource == name)
}

/// Returns a text such as `72% of the writes (310/s)`, unless the share or the rate is too low.
pub(super) fn describe_share(report: &WriteReport, writes: u64, min_share: f64) -> Option<String> {
    let part = share(writes, report.total.writes());
    let bound = if report.missed > 0 { "at least " } else { "" };
    (part > min_share && report.rate(writes) >= MIN_RATE)
        .then(|| format!("{} of the writes ({bound}{}/s)", percent(part), report.format_rate(writes)))
}

fn many_events(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    let of_writes = current_writes(input).and_then(|report| {
        let (_, counts) = report.groups.iter().find(|(group, _)| is_resource(group, "events"))?;
        describe_share(report, counts.writes(), MAX_EVENT_SHARE)
    });
    let of_data = current_sizes(input).and_then(|sizes| {
        let size = sizes.groups.iter().find(|(group, _)| is_resource(group, "events"))?.1.all();
        let part = size.share_of(sizes.total.all());
        (part > MAX_EVENT_SHARE && size >= Bytes(10 << 20))
            .then(|| format!("{} of the data: {size}{}", percent(part), measured(input, sizes.at)))
    });
    let parts: Vec<_> = of_writes.into_iter().chain(of_data).collect();
    if !parts.is_empty() {
        let line = format!("events are {}", parts.join(" and "));
        found.add(
            Severity::Note,
            None,
            line,
            NextStep::parse("find what fails $ kubectl events -n NAMESPACE"),
        );
    }
}

fn large_resource(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    let Some(sizes) = current_sizes(input) else { return };
    let large = sizes.groups.iter().filter(|(_, size)| size.live > Bytes(100 << 20));
    for (resource, size) in large.filter_map(|(group, size)| Some((group.resource()?, size.live))) {
        let severity = if size > Bytes(1 << 30) { Severity::Warning } else { Severity::Note };
        let ago = measured(input, sizes.at);
        let line = format!("listing all {resource} costs the API server at least {size}{ago}");
        found.add(severity, None, line, "list them by namespace, and delete unused ones").key.subject =
            Some(resource);
    }
}

fn leases_without_keys(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    let Some(sizes) = current_sizes(input).filter(|sizes| sizes.leases_without_keys >= 1_000) else { return };
    let count = thousands(sizes.leases_without_keys);
    let line = format!("{count} etcd leases have no key{}", measured(input, sizes.at));
    let next = NextStep::new("list the leases", Means::Etcdctl("lease list".into()))
        .then("fix the client that grants them");
    found.add(Severity::Note, None, line, next);
}

fn many_writes(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    if current_writes(input).is_none()
        && input.history.span() >= Duration::from_secs(60)
        && let Some(rate) = input.history.revision_rate().filter(|rate| *rate > 150.0)
    {
        let line = format!("{:.0} writes a second", (rate / 10.0).round() * 10.0);
        found.add(Severity::Note, None, line, NextStep::with_action("see who writes", Action::ShowWriters));
    }
}
