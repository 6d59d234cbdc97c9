//! The one rule about all signals.

use itertools::Itertools;

use super::rule::{FindingCollector, Past, Rule};
use crate::advice::next_step::{Action, NextStep};
use crate::diagnose::evidence::Evidence;
use crate::diagnose::finding::statement::{Part, statement};
use crate::diagnose::finding::{Finding, FlapPolicy, Layer, MemberKey, Pane, RuleId};
use crate::diagnose::signals::{Reading, Subject};
use crate::model::{ClusterView, MemberView, Severity};

pub const RULES: &[Rule] = &[Rule {
    id: RuleId::UnusualSignal,
    meaning: "A signal is above its limit, or far above that of the other members or of an earlier time.",
    past: Past::Sentence("a signal was unusual"),
    flap_policy: FlapPolicy::DelayShowAndHide,
    pane: Pane::Signals,
    find: unusual_signals,
}];

const MAX_CALLS: usize = 3;

/// All members share one finding for each signal, and for each method.
fn unusual_signals(input: &Evidence<'_>, found: &mut FindingCollector) {
    for readings in input.signals.chunk_by(|a, b| a.signal.name == b.signal.name) {
        let unusual = readings.iter().filter(|r| r.severity.is_some());
        let by_method = unusual.sorted_by_key(|r| method_of(r)).collect_vec();
        for group in by_method.chunk_by(|a, b| method_of(a) == method_of(b)) {
            // The line has only the worst value, so a member with 14 ms must not stand beside one with a
            // stall.
            let mut worst = group.iter().copied().max_set_by_key(|r| (r.severity, !r.is_over));
            worst.sort_by(|a, b| b.now.total_cmp(&a.now));
            add(input, &worst, found);
        }
    }
}

fn method_of(reading: &Reading) -> Option<&str> {
    if let Subject::Method(method) = &reading.subject { Some(&method.0) } else { None }
}

fn peer_of(reading: &Reading) -> Option<MemberKey> {
    if let Subject::Peer(id) = reading.subject { Some(MemberKey::Id(id)) } else { None }
}

/// `readings` have the same signal and severity, and the highest is first.
fn add(input: &Evidence<'_>, readings: &[&Reading], found: &mut FindingCollector) -> Option<()> {
    let view = input.view;
    let worst = readings.first()?;
    let (signal, severity) = (worst.signal, worst.severity?);
    let mut members = readings.iter().map(|r| r.member.clone()).unique().collect_vec();
    let mut peers = readings.iter().filter_map(|r| peer_of(r)).unique().collect_vec();
    let mut text = worst.describe(view);
    // The trouble is at the one member that all unusual links have in common.
    let mut ends = members.iter().chain(&peers).unique().cloned().collect_vec();
    // Only the links of the leader carry data.
    // If one of them breaks, its others work, so the trouble is at the other end.
    ends.sort_by_key(|key| signal.is_of_link() && Some(key) == view.leader.map(MemberKey::Id).as_ref());
    if let Some(common) = ends.iter().find(|key| is_common_end(readings, key))
        && !peers.is_empty()
    {
        peers = ends.iter().filter(|key| *key != common).cloned().collect();
        members = vec![common.clone()];
        text = worst.describe_with(view, &peers.iter().map(|key| label(view, key)).sorted().join(", "));
    }
    let first = members[0].find(view)?;
    let is_slow_leader = severity > Severity::Note
        && signal.layer == Layer::Disk
        && first.id == view.leader
        && view.voter_count() > 1;
    let role = if is_slow_leader { ", the leader" } else { "" };
    let line = if signal.is_of_cluster() {
        statement![text]
    } else {
        statement![
            first,
            role,
            ": ",
            text,
            Part::others(members[1..].iter().filter_map(|key| key.find(view)))
        ]
    };
    // Below its warning, a signal is only worth knowing. Without one, its note is the highest that it gets.
    let is_high =
        severity > Severity::Note || signal.limits.warning.is_infinite() && worst.comparison.is_none();
    let next = match faster_voter(input) {
        Some(other) if is_slow_leader => {
            let text = format!("move the leader to {}: its disk is faster", other.label());
            NextStep::with_action(text, Action::MoveLeader(other.argument())).then(worst.next_step(view))
        }
        _ if is_high || worst.comparison.is_some() => worst.next_step(view),
        _ => worst.next_step(view).after("do nothing unless it gets worse or comes back"),
    };
    let is_of_one_member = members.len() == 1 && !signal.is_of_cluster() && severity > Severity::Note;
    let f = found.add(severity, if is_of_one_member { first.id } else { None }, line, next);
    f.key.subject = Some([Some(signal.name), method_of(worst)].into_iter().flatten().join(" "));
    (f.members, f.peers, f.meaning, f.pane) = (members, peers, signal.meaning, signal.pane);
    (f.cause, f.layer, f.is_over) = (signal.cause, Some(signal.layer), worst.is_over);
    f.since = readings.iter().filter_map(|r| r.since).min();
    // A value that is only worth a note proves no cause of a problem.
    let explains_up_to = if severity > Severity::Note { Severity::Critical } else { Severity::Note };
    f.explains_up_to = (is_high && signal.can_delay && !worst.is_over).then_some(explains_up_to);
    f.evidence =
        readings.iter().map(|r| format!("{}: {}", label(view, &r.member), r.describe(view))).collect();
    f.evidence.push(format!("{}: {}", signal.source, signal.describe_limits()));
    if is_high && matches!(signal.layer, Layer::Cpu | Layer::Load) {
        add_busiest_calls(input, f);
    }
    Some(())
}

fn is_common_end(readings: &[&Reading], key: &MemberKey) -> bool {
    readings.iter().all(|r| r.member == *key || peer_of(r).as_ref() == Some(key))
}

fn label(view: &ClusterView, key: &MemberKey) -> String {
    key.find(view).map(MemberView::label).unwrap_or_default()
}

fn add_busiest_calls(input: &Evidence<'_>, finding: &mut Finding) {
    let calls = input
        .signals
        .iter()
        .filter(|r| r.signal.name == "calls" && r.member == finding.members[0] && r.now >= 1.0);
    let busiest = calls
        .k_largest_by(MAX_CALLS, |a, b| a.now.total_cmp(&b.now))
        .map(|r| r.describe(input.view))
        .join(", ");
    if !busiest.is_empty() {
        finding.observations.push(format!("busiest calls: {busiest}"));
    }
}

/// A move of the leader to another slow disk would cost an election and not help.
fn faster_voter<'a>(input: &Evidence<'a>) -> Option<&'a MemberView> {
    let measured = input.view.voters().filter(|m| m.state.is_healthy()).filter_map(|m| {
        let own =
            input.signals.iter().filter(|r| r.signal.layer == Layer::Disk && r.member == MemberKey::of(m));
        Some((own.map(|r| r.severity).max()?, m))
    });
    let (severity, fastest) = measured.min_by_key(|(severity, _)| *severity)?;
    (severity <= Some(Severity::Note)).then_some(fastest)
}
