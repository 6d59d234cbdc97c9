//! The rule about values that keep growing, within a run and between runs.

use std::cmp::Reverse;
use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use super::FlapPolicy::DelayShowAndHide;
use super::{Chart, DiagnosisInput, FindingCollector, Rule, RuleId};
use crate::model::Severity;
use crate::model::next_step::NextStep;
use crate::model::totals::{ProcessTotals, Quantity, TimedValue};
use crate::model::units::{age, bytes, thousands, time_between};

pub(super) const RULES: &[Rule] = &[Rule {
    id: RuleId::Growth,
    meaning: "A client that opens watches, leases or connections and never closes them makes etcd slower, until \
        its memory is full. More work has the same signs, so a leak is only a guess.",
    flap_policy: DelayShowAndHide,
    chart: Chart::MemberScreen,
    find: growth,
}];

const MIN_WARNING_SPAN: Duration = Duration::from_secs(3_600);
/// Traffic is averaged over at least this time.
const RATE_SPAN: Duration = Duration::from_secs(300);

struct GrowthRow {
    quantity: Quantity,
    noun: &'static str,
    format: fn(u64) -> String,
    /// Smallest increase.
    note: u64,
    warning: Option<u64>,
    min_span: Duration,
    /// See [`NextStep::parse`].
    next: &'static str,
}

/// These values belong to the whole process, which can be more than etcd.
const OF_PROCESS: [Quantity; 3] = [Quantity::OpenFiles, Quantity::Goroutines, Quantity::Memory];

/// These values are the same on all members. The others move with the clients.
const OF_CLUSTER: [Quantity; 3] = [Quantity::Leases, Quantity::Keys, Quantity::InUse];

/// A cause comes before its effects. The first row that applies gives the next step.
const GROWING: &[GrowthRow] = &[
    GrowthRow {
        quantity: Quantity::Watchers,
        noun: "watchers",
        format: thousands,
        note: 1_000,
        warning: Some(50_000),
        min_span: Duration::from_secs(30),
        next: "check whether the growth goes on: a client may never cancel its watches; if so, restart one client at a time until the number falls",
    },
    GrowthRow {
        quantity: Quantity::PendingEvents,
        noun: "unsent events",
        format: thousands,
        note: 10_000,
        warning: None,
        min_span: Duration::from_secs(30),
        next: "find the client that does not read its events, by its large Send-Q $ ss -tn",
    },
    GrowthRow {
        quantity: Quantity::Leases,
        noun: "new leases",
        format: thousands,
        note: 1_000,
        warning: Some(100_000),
        min_span: Duration::from_secs(30),
        next: "a client may never revoke its leases: let it reuse one lease, or use a shorter TTL",
    },
    GrowthRow {
        quantity: Quantity::Keys,
        noun: "keys",
        format: thousands,
        note: 20_000,
        warning: None,
        min_span: Duration::from_secs(600),
        next: "see which keys there are, and whether their client ever deletes them $ etcdtop keys",
    },
    GrowthRow {
        quantity: Quantity::InUse,
        noun: "the db in use",
        format: bytes,
        note: 256 << 20,
        warning: None,
        min_span: Duration::from_secs(2 * 3_600),
        next: "see which keys there are $ etcdtop keys; if they are not more, check that compactions run",
    },
    GrowthRow {
        quantity: Quantity::OpenFiles,
        noun: "open files",
        format: thousands,
        note: 500,
        warning: Some(10_000),
        min_span: Duration::from_secs(30),
        next: "on that host, look for a client that never closes its connections $ ss -tn",
    },
    GrowthRow {
        quantity: Quantity::Goroutines,
        noun: "goroutines",
        format: thousands,
        note: 5_000,
        warning: Some(100_000),
        min_span: Duration::from_secs(30),
        next: "requests or streams pile up: look for a client that never closes its streams",
    },
    GrowthRow {
        quantity: Quantity::SentBytes,
        noun: "traffic to clients",
        format: bytes_per_second,
        note: 5 << 20,
        warning: None,
        min_span: Duration::from_secs(300),
        next: "on that host, find the client that reads so much, by its bytes_sent $ ss -tni",
    },
    GrowthRow {
        quantity: Quantity::Memory,
        noun: "memory",
        format: bytes,
        note: 512 << 20,
        warning: None,
        min_span: Duration::from_secs(600),
        next: "look for slow watchers and large ranges; with large values, lower --snapshot-count",
    },
];

fn bytes_per_second(rate: u64) -> String {
    format!("{}/s", bytes(rate))
}

/// Returns the readings, or for the traffic the rates between them.
fn levels(totals: &ProcessTotals, quantity: Quantity) -> Vec<TimedValue> {
    if quantity != Quantity::SentBytes {
        return totals.values(quantity).collect();
    }
    let counts =
        totals.counts(quantity).rev().dedup_by(|later, count| time_between(count.at, later.at) < RATE_SPAN);
    let rate = |(to, from): (TimedValue, TimedValue)| TimedValue {
        at: to.at,
        value: to.value.saturating_sub(from.value) / time_between(from.at, to.at).as_secs().max(1),
    };
    counts.tuple_windows().map(rate).sorted_by_key(|rate| rate.at).collect()
}

/// Returns whether each third of the time has a good part of the increase. One step, as when clients come from a member that
/// restarts, is not steady. Between two readings, the value is taken to change evenly.
#[allow(clippy::cast_precision_loss)] // shares
fn is_steady(levels: &[TimedValue]) -> bool {
    let [first, .., last] = levels else { return false };
    let value_after = |thirds: u32| {
        let time = time_between(first.at, last.at) * thirds / 3;
        let (a, b) = levels.iter().tuple_windows().find(|(_, b)| time_between(first.at, b.at) >= time)?;
        let share =
            time.saturating_sub(time_between(first.at, a.at)).div_duration_f64(time_between(a.at, b.at));
        Some(a.value as f64 + (b.value as f64 - a.value as f64) * share)
    };
    let min_increase = last.value.saturating_sub(first.value) as f64 / 8.0;
    (0..=3).filter_map(value_after).tuple_windows().all(|(a, b)| b - a >= min_increase)
}

/// Returns whether clients may have come from other members: one has restarted, or they have lost half of the increase.
fn has_moved(input: &DiagnosisInput<'_>, quantity: Quantity, since: Timestamp, increase: u64) -> bool {
    let all = || input.view.members.iter().filter_map(|m| input.totals(m));
    let loss = |totals| {
        let levels = levels(totals, quantity);
        let before = levels.iter().min_by_key(|level| level.at.duration_since(since).abs())?;
        before.value.checked_sub(levels.last()?.value)
    };
    !OF_CLUSTER.contains(&quantity)
        && (all().any(|totals| totals.started_at > since)
            || all().filter_map(loss).fold(0, u64::saturating_add) >= increase / 2)
}

/// Returns the severity, the increase, and a text such as `watchers grew from 200 to 9,000 in 2 h`.
fn judge(
    input: &DiagnosisInput<'_>,
    totals: &ProcessTotals,
    row: &GrowthRow,
) -> Option<(Severity, u64, String)> {
    totals.values(row.quantity).next_back().filter(|now| now.value >= row.note)?;
    let levels = levels(totals, row.quantity);
    // A value that was higher before goes up and down, as with compactions or the time of the day.
    let now =
        levels.last().filter(|now| levels.iter().all(|level| level.value - level.value / 20 <= now.value))?;
    let has_grown = |from: &TimedValue| {
        now.value.saturating_sub(from.value) >= row.note.max(from.value / 2)
            && time_between(from.at, now.at) >= row.min_span
    };
    let rising =
        (0..levels.len()).map(|i| &levels[i..]).find(|rest| has_grown(&rest[0]) && is_steady(rest))?;
    let from = rising[0];
    let (increase, span) = (now.value - from.value, time_between(from.at, now.at));
    let is_observed = rising.iter().tuple_windows().all(|(a, b)| time_between(a.at, b.at) < span / 2);
    if !is_observed && has_moved(input, row.quantity, from.at, increase) {
        return None;
    }
    let is_leak = is_observed && span >= MIN_WARNING_SPAN && row.warning.is_some_and(|min| increase >= min);
    let [from, to] = [from.value, now.value].map(row.format);
    let text = format!("{} grew from {from} to {to} in {}", row.noun, age(span));
    Some((if is_leak { Severity::Warning } else { Severity::Note }, increase, text))
}

/// Adds one finding for the cluster, because one leak lets several values grow, often on all members.
fn growth(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    let is_embedded = input.view.installation().row().embedded_in.is_some();
    let rows = GROWING.iter().filter(|row| !(is_embedded && OF_PROCESS.contains(&row.quantity)));
    let mut all = Vec::new();
    for ((rank, row), m) in rows.enumerate().cartesian_product(&input.view.members) {
        if let Some((severity, increase, text)) = input.totals(m).and_then(|totals| judge(input, totals, row))
        {
            all.push(((Reverse(severity), rank, Reverse(increase)), row, format!("{}: {text}", m.label())));
        }
    }
    all.sort_by_key(|(order, ..)| *order);
    let mut all = all.into_iter();
    let Some(((Reverse(severity), ..), row, line)) = all.next() else { return };
    let f = found.add(severity, None, line, NextStep::parse(row.next));
    f.evidence.extend(all.map(|(.., line)| line));
    f.evidence.push(format!("note from an increase by half, and by {}", (row.format)(row.note)));
}
