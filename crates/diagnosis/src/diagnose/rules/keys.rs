//! Rules about keys and their writers. They use a watch or a snapshot only if the user has started one.
//!
//! Each of these is a note:
//! - A writer, or else a resource, has more than half of the writes (at least 20/s) or of the bytes (at least
//!   100 KiB/s). The leases of the kubelet are expected there, and so are events and leases without a writer.
//! - Writers overwrite each other in a key. This fight replaces the note about such a writer.
//! - During NOSPACE, a writer has written more than half of the kept bytes.
//! - Events are more than 40% of the writes or of the data.
//! - A resource has more than 100 MiB. Above 1 GiB it is a warning.
//! - 1,000 or more leases have no key.
//!
//! Example: an operator makes 300 of 400 writes/s. The note names it, and says to stop it if it is in a loop.
//! The kubelet would be named alone only above 80%, and never be stopped.

use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use super::rule::{FindingCollector, Past, Rule};
use super::space::quota::describe_free_pages;
use super::top_writer::{MAX_LABEL, PAST, PRESENT, TopWriter, is_resource};
use crate::advice::change::{Change, harmless};
use crate::advice::next_step::{Means, NextStep};
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::measurement::{Measurement, Unit};
use crate::diagnose::finding::{Pane, RuleId};
use crate::model::keys::{KeyGroup, Summable, WriteCounts, WriteReport, share};
use crate::model::text::shortened;
use crate::model::units::{age, percent, thousands, time_between};
use crate::model::{Bytes, Part, Severity, sentence};

pub const RULES: &[Rule] = &[
    Rule {
        id: RuleId::DominantWriter,
        label: "many writes",
        meaning: "A controller in a hot loop writes the same objects again and again. etcd keeps each \
            write until the next compaction, so the db grows quickly. etcdtop names a writer only if the \
            write itself shows it in managedFields.",
        past: Past::Sentence("a few writers made many of the writes"),
        pane: Pane::Keys,
        find: writers,
        ..Rule::DEFAULT
    },
    Rule {
        id: RuleId::KeyUsage,
        label: "many keys",
        meaning: "An unpaginated list holds all its objects in memory, several times. Many events mean \
            that something fails repeatedly. Each lease needs memory, and a proposal when it expires.",
        past: Past::Sentence("there were many events or unused leases"),
        pane: Pane::Keys,
        find: key_usage,
        ..Rule::DEFAULT
    },
];

/// The limit is in bytes a second.
/// Ten minutes of it, which the API server keeps, are 3% of the default quota.
const MIN_BYTE_RATE: f64 = 100.0 * 1024.0;
const MAX_FIGHTS: usize = 3;

/// Returns the keys over which writers fight, the most written first.
fn fights(report: &WriteReport) -> impl Iterator<Item = &(KeyGroup, WriteCounts)> {
    report.groups.iter().filter(|(group, counts)| !group.is_prefix && !counts.rivals().is_empty())
}

fn describe_fight(key: &KeyGroup, counts: &WriteCounts) -> String {
    let names = counts.rivals().iter().join(" and ");
    format!("{names} overwrite each other in {}", shortened(&key.label(), MAX_LABEL))
}

/// Writers can also take turns on purpose, for example with a lock.
fn end_fight() -> NextStep {
    Change::new("configure one of the writers to ignore these fields").only_if("unless this is intended")
}

fn writers(input: &RuleInput<'_>, found: &mut FindingCollector) {
    filled_by_writer(input, found);
    dominant_writer(input, found);
    writers_fight(input, found);
}

fn writers_fight(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let Some(report) = input.current_writes() else { return };
    let fights = fights(report).unique_by(|(_, counts)| counts.rivals());
    for (key, counts) in fights.take(MAX_FIGHTS) {
        let line =
            format!("{} ({} writes/s)", describe_fight(key, counts), report.format_rate(counts.writes()));
        found.add(Severity::Note, None, line, end_fight()).key.subject =
            Some(counts.rivals().iter().join(" "));
    }
}

/// Returns the largest fight of a culprit, if fights explain at least a quarter of what it writes.
/// To stop only one side would be wrong advice. But a small fight must not hide a loop on other keys.
fn fight_of<'a>(report: &'a WriteReport, culprit: &TopWriter<'_>) -> Option<&'a (KeyGroup, WriteCounts)> {
    let own = fights(report).filter(|(key, counts)| culprit.takes_part_in_fight(key, counts)).collect_vec();
    let weight = own.iter().map(|(_, counts)| counts.weight()).fold(0, u64::saturating_add);
    if weight >= culprit.counts.weight() / 4 { own.first().copied() } else { None }
}

fn dominant_writer(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let Some(report) = input.current_writes() else { return };
    let mut tops = Vec::new();
    tops.extend(top_by_count(report));
    tops.extend(top_by_bytes(report));
    tops.dedup_by(|(a, _), (b, _)| a.resource == b.resource && a.name() == b.name());
    for (position, (top, part)) in tops.iter().enumerate() {
        if top.is_expected() || fight_of(report, top).is_some() {
            continue;
        }
        let next = top.next_step("stop it");
        let finding = found.add(Severity::Note, None, top.describe(part, PRESENT), next);
        if position > 0 {
            finding.key.subject = Some("bytes".into());
        }
    }
}

/// Returns the top writer, with its share of the writes in words.
fn top_by_count(report: &WriteReport) -> Option<(TopWriter<'_>, String)> {
    let top = TopWriter::find(report, WriteCounts::writes)?;
    let part = describe_share(report, top.counts.writes(), 0.5)?;
    Some((top, part))
}

/// Returns the top writer, with its share of the bytes in words.
fn top_by_bytes(report: &WriteReport) -> Option<(TopWriter<'_>, String)> {
    let top = TopWriter::find(report, |counts| counts.bytes.0)?;
    // One large write is not a loop.
    let is_loop = top.counts.writes() > 1 && report.rate(top.counts.bytes.0) >= MIN_BYTE_RATE;
    if !is_loop {
        return None;
    }
    let percent = percent(share(top.counts.bytes.0, report.total.bytes.0));
    let part =
        format!("{percent} of the bytes ({}{}/s)", report.rate_qualifier(), report.byte_rate(top.counts));
    Some((top, part))
}

fn filled_by_writer(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let kept = input.sources.kept_writes.or_else(|| input.current_sizes()?.kept_writes.as_ref());
    if !input.evidence.has_no_space() || describe_free_pages(input).is_some() {
        return;
    }
    let Some(report) = kept else { return };
    let Some(culprit) = TopWriter::find(report, |counts| counts.bytes.0) else { return };
    let size = culprit.counts.bytes;
    let part = percent(size.share_of(report.total.bytes));
    let part = format!("{part} of the kept bytes ({size}){}", measured(input, report.at));
    let mut line = culprit.describe(&part, PAST);
    let mut next = culprit.next_step("stop it before you disarm the alarm");
    if let Some((key, counts)) = fight_of(report, &culprit) {
        line += &format!("; {}", describe_fight(key, counts));
        next = end_fight();
    }
    found.add(Severity::Note, None, line, next).key.subject = Some("kept revisions".into());
}

const MAX_EVENT_SHARE: f64 = 0.4;
const MIN_EVENT_SIZE: Bytes = Bytes(10 << 20);
const RESOURCE_NOTE: Bytes = Bytes(100 << 20);
const RESOURCE_WARNING: Bytes = Bytes(1 << 30);
const MIN_UNUSED_LEASES: u64 = 1_000;

fn key_usage(input: &RuleInput<'_>, found: &mut FindingCollector) {
    many_events(input, found);
    large_resource(input, found);
    leases_without_keys(input, found);
}

fn many_events(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let mut parts = Vec::new();
    parts.extend(describe_event_writes(input));
    parts.extend(describe_event_data(input));
    if parts.is_empty() {
        return;
    }
    let line = format!("events are {}", parts.join(" and "));
    let next = harmless!("find the source of the events").by_shell("kubectl events --all-namespaces");
    found.add(Severity::Note, None, line, next);
}

fn describe_event_writes(input: &RuleInput<'_>) -> Option<String> {
    let report = input.current_writes()?;
    let (_, counts) = report.groups.iter().find(|(group, _)| is_resource(group, "events"))?;
    describe_share(report, counts.writes(), MAX_EVENT_SHARE)
}

fn describe_event_data(input: &RuleInput<'_>) -> Option<String> {
    let sizes = input.current_sizes()?;
    let (_, events) = sizes.groups.iter().find(|(group, _)| is_resource(group, "events"))?;
    let size = events.all();
    let part = size.share_of(sizes.total.all());
    if part > MAX_EVENT_SHARE && size >= MIN_EVENT_SIZE {
        return Some(format!("{} of the data: {size}{}", percent(part), measured(input, sizes.at)));
    }
    None
}

fn large_resource(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let Some(sizes) = input.current_sizes() else { return };
    let large = sizes.groups.iter().filter(|(_, size)| size.live > RESOURCE_NOTE);
    for (resource, size) in large.filter_map(|(group, size)| Some((group.resource()?, size.live))) {
        let severity = if size > RESOURCE_WARNING { Severity::Warning } else { Severity::Note };
        let ago = measured(input, sizes.at);
        let line = sentence!("listing all {resource} costs the API server at least {}{}", Part::VALUE, ago);
        let next = harmless!("list these objects by namespace")
            .then(Change::new("delete them").only_if("if some are unused"));
        let f = found.add(severity, None, line, next);
        let limit = if severity == Severity::Warning { RESOURCE_WARNING } else { RESOURCE_NOTE };
        f.measurement = Some(Measurement::from_count(size.0, limit.0, Unit::Bytes));
        f.past_statement = sentence!("all {resource} had up to {}", Part::VALUE);
        f.key.subject = Some(resource);
    }
}

fn leases_without_keys(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let Some(sizes) = input.current_sizes().filter(|sizes| sizes.leases_without_keys >= MIN_UNUSED_LEASES)
    else {
        return;
    };
    let count = thousands(sizes.leases_without_keys);
    let line = format!("{count} etcd leases have no key{}", measured(input, sizes.at));
    let next = harmless!("list the leases")
        .by(Means::Etcdctl("lease list".into()))
        .then(Change::new("fix the client that grants them").only_if("if their number stays high"));
    let f = found.add(Severity::Note, None, line, next);
    f.measurement = Some(Measurement::from_count(sizes.leases_without_keys, MIN_UNUSED_LEASES, Unit::Number));
    f.key.subject = Some("etcd leases".into());
}

/// Below this number of writes a second, a large share does no harm.
const MIN_RATE: f64 = 20.0;

/// Returns the age of a measurement, such as ` (3 min ago)`. The user may have deleted keys since then.
fn measured(input: &RuleInput<'_>, at: Timestamp) -> String {
    let old = time_between(at, input.evidence.at);
    if old < Duration::from_secs(60) { String::new() } else { format!(" ({} ago)", age(old)) }
}

/// Returns a text such as `72% of the writes (310/s)`, unless the share or the rate is too low.
fn describe_share(report: &WriteReport, writes: u64, min_share: f64) -> Option<String> {
    let part = share(writes, report.total.writes());
    let bound = report.rate_qualifier();
    if part > min_share && report.rate(writes) >= MIN_RATE {
        return Some(format!("{} of the writes ({bound}{}/s)", percent(part), report.format_rate(writes)));
    }
    None
}
