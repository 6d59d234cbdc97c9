//! The one rule about all signals.
//! `readings/judge.rs` decides whether a value is unusual, and how severe that is.
//!
//! - A warning or a critical value is a finding. A note is one only if its signal has no warning limit, and
//!   has its own step, or if only a doubt about its time keeps it from being a warning.
//! - All members share one finding for each signal and method.
//!   It names only the members with the highest severity.
//!   Problems that have ended share another one.
//! - For bad links, the finding names the member that all of them have in common. One link alone does not
//!   show which of its ends has the problem, so the finding names the link.
//! - If the worst slow disk is that of the leader, and a healthy voter has a disk that is measured as good,
//!   the first step moves the leader. After single stalls, that step has a condition.
//!
//! Example: fsync is critical on m1, and a warning on m2.
//! There is one finding, which is critical and names only m1.

use std::collections::BTreeMap;

use itertools::Itertools;

use super::local::restarts::add_last_errors;
use super::rule::{FindingCollector, Past, Rule};
use crate::advice::change::{Change, harmless};
use crate::advice::next_step::{Action, NextStep};
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::life::LifeStage;
use crate::diagnose::finding::measurement::Measurement;
use crate::diagnose::finding::{Finding, FindingKind, Layer, MemberKey, Onset, Pane, RuleId};
use crate::diagnose::log::JudgedLog;
use crate::diagnose::readings::{Judgement, Reading, SignalProblem};
use crate::diagnose::signals::{Signal, Subject, names};
use crate::model::{
    ClusterView, MemberGroup, MemberView, NamedMember, Order, Ordered, Part, Sentence, Severity, sentence,
};

pub const RULES: &[Rule] = &[Rule {
    id: RuleId::UnusualSignal,
    label: "unusual value",
    meaning: "A signal is above its limit, or far above that of the other members or of an earlier time.",
    past: Past::Sentence("a signal was unusual"),
    onset: Onset::Delayed,
    pane: Pane::Signals,
    find: unusual_signals,
    kind: FindingKind::Signal,
    is_symptom: |f, _| f.layer >= Some(Layer::Raft),
    is_hidden,
    is_measured,
    ..Rule::DEFAULT
}];

const MAX_CALLS: usize = 3;

fn unusual_signals(input: &RuleInput<'_>, found: &mut FindingCollector) {
    for readings in input.signals.chunk_by(|a, b| a.signal.name == b.signal.name) {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for reading in readings {
            if let Some(problem) = &reading.problem
                && needs_action(reading, problem)
            {
                let has_ended = problem.life.stage == LifeStage::Ended;
                groups.entry((has_ended, method_of(reading))).or_default().push((reading, problem));
            }
        }
        for group in groups.into_values() {
            // The line has only the worst value, so a member with 14 ms must not stand beside one with a
            // stall.
            let mut worst = group
                .into_iter()
                .max_set_by_key(|(_, problem)| (problem.severity, problem.life.is_lasting()));
            worst.order_by(|(a, _), (b, _)| b.stated_number().total_cmp(&a.stated_number()));
            add(input, &worst, found);
        }
    }
}

/// Below its warning, a value is only a mark on the Members screen.
/// Without a warning, a note is the highest that a signal gets.
fn needs_action(reading: &Reading, problem: &SignalProblem) -> bool {
    let signal = reading.signal;
    let has_own_step = (signal.next)().action() != Some(&Action::ShowSignals);
    problem.severity > Severity::Note
        || reading.is_in_doubt()
        || signal.limits.warning.is_infinite() && has_own_step
}

fn method_of(reading: &Reading) -> Option<&str> {
    Some(&reading.method()?.0)
}

fn peer_of(reading: &Reading) -> Option<MemberKey> {
    if let Subject::Peer(id) = reading.subject { Some(MemberKey::Id(id)) } else { None }
}

/// The members that a finding names.
struct Blame {
    /// The worst is first.
    members: Vec<MemberKey>,
    peers: Vec<MemberKey>,
    /// The peers or the method in the sentence.
    subject: Sentence,
    /// Whether the subject names the members.
    is_link: bool,
}

impl Blame {
    /// The readings have the same signal, and the highest is first.
    fn new(input: &RuleInput<'_>, readings: &[&Reading]) -> Self {
        let worst = readings[0];
        if peer_of(worst).is_some() {
            return Self::from_links(input.evidence, &with_other_high_links(input, readings));
        }
        let members = readings.iter().map(|r| r.member.clone()).unique().collect_vec();
        Self {
            members,
            peers: Vec::new(),
            subject: method_of(worst).unwrap_or_default().into(),
            is_link: false,
        }
    }

    fn from_links(view: &ClusterView, links: &[&Reading]) -> Self {
        let signal = links[0].signal;
        let members = links.iter().map(|r| r.member.clone()).unique().collect_vec();
        let peers = links.iter().filter_map(|r| peer_of(r)).unique().collect_vec();
        let mut ends = members.iter().chain(&peers).unique().cloned().collect_vec();
        if signal.is_of_link() {
            // Only the links of the leader carry data. If one of them breaks, its others work.
            ends.order_by_key(|key| Some(key) == view.leader.map(MemberKey::Id).as_ref());
        } else if ends.len() == 2 {
            let names = view.members.iter().filter(|m| ends.contains(&MemberKey::of(m))).map(NamedMember::of);
            let subject = sentence!("between {}", Sentence::join(names, " and "));
            return Self { members: ends, peers, subject, is_link: true };
        }
        let Some(common) = ends.iter().position(|key| is_common_end(links, key)) else {
            return Self { members, peers, subject: "to a peer".into(), is_link: false };
        };
        let members = vec![ends.remove(common)];
        let others = Part::members(view.members.iter().filter(|m| ends.contains(&MemberKey::of(m))));
        // A connection has both directions. A message has one.
        let direction = if signal.is_of_link() { "to" } else { "to or from" };
        Self { members, peers: ends, subject: sentence!("{direction} {}", others), is_link: false }
    }

    /// Returns `None` for a signal of the whole cluster, and for a link.
    fn place(&self, view: &ClusterView, signal: &Signal) -> Option<MemberGroup> {
        if signal.is_of_cluster() || self.is_link {
            return None;
        }
        Some(MemberGroup::new(
            view,
            self.members.iter().filter_map(|key| key.find(view)).map(NamedMember::of),
        ))
    }
}

/// The members measure their links at different times. So the first link with a warning is not the only slow one.
fn with_other_high_links<'a>(input: &RuleInput<'a>, links: &[&'a Reading]) -> Vec<&'a Reading> {
    let signal = links[0].signal;
    let mut all = links.to_vec();
    if !signal.is_of_link() && links[0].severity().is_some() {
        all.extend(input.signals.iter().filter(|r| {
            r.signal.name == signal.name
                && r.judgement == Judgement::Done
                && r.current().is_some_and(|now| now.number > signal.limits.warning)
        }));
    }
    all
}

/// The readings of `group` have the same signal and severity, and the highest is first.
fn add(input: &RuleInput<'_>, group: &[(&Reading, &SignalProblem)], found: &mut FindingCollector) {
    let evidence = input.evidence;
    let Some(&(worst, problem)) = group.first() else { return };
    let signal = worst.signal;
    let severity = problem.severity;
    let is_problem = severity > Severity::Note;
    let readings = group.iter().map(|(reading, _)| *reading).collect_vec();
    let blame = Blame::new(input, &readings);
    let Some(first) = blame.members[0].find(evidence) else { return };

    let mut line = worst.statement(evidence, &blame.subject, blame.place(evidence, signal));
    let mut next = worst.next_step(evidence);
    if worst.is_in_doubt() {
        next = harmless!("watch whether it comes back").by_etcdtop("diagnose --for 60s");
    }
    let is_slow_disk = is_problem && signal.layer == Layer::Disk && signal.can_delay;
    if is_slow_disk && first.id == evidence.leader && evidence.voter_count() > 1 {
        if blame.members.len() == 1 {
            line = line.with_detail("; ", "it is the leader");
        }
        if let Some(other) = faster_voter(input) {
            next = move_leader(signal, other).then(next);
        }
    }
    let is_of_one_member = is_problem && blame.members.len() == 1 && !signal.is_of_cluster();
    let f = found.add(severity, if is_of_one_member { first.id } else { None }, line, next);
    f.key.subject = Some(match method_of(worst) {
        Some(method) => format!("{} {method}", signal.name),
        None => signal.name.to_owned(),
    });
    f.signal = Some((signal.name, method_of(worst).map(str::to_owned)));
    f.members = blame.members;
    f.peers = blame.peers;
    f.meaning = signal.meaning;
    f.pane = signal.pane;
    f.cause = signal.cause;
    f.layer = Some(signal.layer);
    // Memory stays high for hours after large writes. It is a warning when it gets near its limit.
    f.can_wait = severity == Severity::Note && signal.layer == Layer::Memory;
    let limit = if worst.is_compared() { None } else { Some(signal.limits.of(severity)) };
    f.measurement = Some(Measurement::new(worst.stated_number(), limit, signal.unit));
    add_past(input, group, f);
    f.explains_up_to = max_explained_severity(worst, severity);
    if signal.name == names::STARTS
        && let Some(log) = JudgedLog::from_member(input, first)
    {
        add_last_errors(&log, f);
    }
    if readings.len() > 1 {
        f.evidence = readings.iter().map(|r| r.describe_with_member(evidence)).collect();
    }
    f.add_evidence(format!("{}: {}", signal.source, signal.describe_limits()));
    if is_slow_disk && let Some(count) = count_slow_followers(input) {
        f.add_effect_of_slow_followers(evidence, count);
    }
    if is_high(worst, severity) && matches!(signal.layer, Layer::Cpu | Layer::Load) {
        add_busiest_calls(input, f);
    }
}

/// Returns `None` unless only followers have a slow disk.
fn count_slow_followers(input: &RuleInput<'_>) -> Option<usize> {
    let is_slow =
        |m: &&MemberView| disk_readings(input, m).iter().any(|r| r.severity() > Some(Severity::Note));
    let slow = input.evidence.voters().filter(|m| m.state.is_healthy()).filter(is_slow).collect_vec();
    let leader = input.evidence.leader?;
    if slow.is_empty() || slow.iter().any(|m| m.id == Some(leader)) {
        return None;
    }
    Some(slow.len())
}

/// Returns false for a note about a value that is only higher than other values.
fn is_high(reading: &Reading, severity: Severity) -> bool {
    severity > Severity::Note || !reading.is_compared()
}

fn max_explained_severity(reading: &Reading, severity: Severity) -> Option<Severity> {
    if !reading.signal.can_delay || !is_high(reading, severity) {
        return None;
    }
    // A value that is only worth a note proves no cause of a problem.
    Some(if severity > Severity::Note { Severity::Critical } else { Severity::Note })
}

/// Adds the times and the peak. The member with the highest peak may not be the worst one now.
fn add_past(input: &RuleInput<'_>, group: &[(&Reading, &SignalProblem)], finding: &mut Finding) {
    let peaks = group.iter().filter_map(|(reading, problem)| Some((*reading, problem.peak?)));
    let (readings, peaks): (Vec<_>, Vec<_>) =
        peaks.ordered_by(|a, b| b.1.number.total_cmp(&a.1.number)).unzip();
    let Some((highest, peak)) = readings.first().zip(peaks.first()) else { return };
    let blame = Blame::new(input, &readings);
    finding.past_statement = highest.past_statement(*peak, &blame.subject);
    if let Some(place) = blame.place(input.evidence, highest.signal) {
        finding.past_statement.push(Part::Place(place));
    }
    if let Some(measurement) = &mut finding.measurement {
        measurement.peak = peak.number;
    }
    if let Some((_, latest)) = group.iter().max_by_key(|(_, problem)| problem.life.last_at()) {
        finding.life = latest.life.clone();
    }
}

fn is_common_end(readings: &[&Reading], key: &MemberKey) -> bool {
    readings.iter().all(|r| r.member == *key || peer_of(r).as_ref() == Some(key))
}

fn add_busiest_calls(input: &RuleInput<'_>, finding: &mut Finding) {
    let calls = input
        .signals
        .iter()
        .filter(|r| r.signal.name == names::CALLS && r.member == finding.members[0] && r.number() >= 1.0);
    let busiest = calls
        .k_largest_by(MAX_CALLS, |a, b| a.number().total_cmp(&b.number()))
        .map(|r| r.describe(input.evidence))
        .join(", ");
    if !busiest.is_empty() {
        finding.observations.push(sentence!("busiest calls: {busiest}"));
    }
}

fn move_leader(signal: &Signal, to: &MemberView) -> NextStep {
    let action = Action::MoveLeader(to.argument());
    // A pause of the whole host, or of its storage, can happen only once.
    if signal.is_slowest_call() {
        return Change::new(sentence!("move the leader to {}", to))
            .by_action(action)
            .only_if("if the stalls go on");
    }
    Change::new(sentence!("move the leader to {}: its disk is faster", to)).by_action(action).measured()
}

/// A move of the leader to another slow disk would cost an election and not help.
fn faster_voter<'a>(input: &RuleInput<'a>) -> Option<&'a MemberView> {
    let others = input.evidence.voters().filter(|m| m.state.is_healthy() && m.id != input.evidence.leader);
    let good = others.filter(|m| has_good_disk(&disk_readings(input, m)));
    good.min_by_key(|m| disk_readings(input, m).into_iter().filter_map(Reading::severity).max())
}

fn disk_readings<'a>(input: &RuleInput<'a>, m: &MemberView) -> Vec<&'a Reading> {
    input.signals.iter().filter(|r| r.signal.layer == Layer::Disk && r.member == MemberKey::of(m)).collect()
}

fn has_good_disk(readings: &[&Reading]) -> bool {
    let is_measured = readings.iter().any(|r| r.signal.name == names::FSYNC && r.now.is_some());
    // Planned work and few samples hide the severity of a high value.
    let is_slow = readings.iter().any(|r| r.signal.is_latency() && r.number() > r.signal.limits.warning);
    is_measured && !is_slow && readings.iter().all(|r| r.severity() <= Some(Severity::Note))
}

/// Returns the readings that can show the end of a finding.
fn own_readings<'a>(finding: &Finding, input: &RuleInput<'a>) -> Vec<&'a Reading> {
    let Some((name, subject)) = &finding.signal else { return Vec::new() };
    let ends = finding.members.iter().chain(&finding.peers).collect_vec();
    let readings = input.signals.iter().filter(|reading| {
        let is_same_subject = match &reading.subject {
            Subject::Peer(id) => ends.contains(&&MemberKey::Id(*id)),
            _ => reading.subject_label(input.evidence) == *subject,
        };
        reading.signal.name == *name && is_same_subject
    });
    let mut own = readings.filter(|r| r.signal.is_of_cluster() || ends.contains(&&r.member)).collect_vec();
    // One member is enough to measure the cluster.
    if own.iter().any(|r| r.signal.is_of_cluster() && r.judgement != Judgement::Unknown) {
        own.retain(|r| r.judgement != Judgement::Unknown);
    }
    own
}

fn is_hidden(finding: &Finding, input: &RuleInput<'_>) -> bool {
    let own = own_readings(finding, input);
    own.iter().any(|r| r.judgement == Judgement::Excused)
        || is_measured(finding, input) && own.iter().any(|r| is_still_high(r, finding.severity))
}

/// Another member is worse, or the value has too few samples now.
fn is_still_high(reading: &Reading, severity: Severity) -> bool {
    if reading.is_since_start {
        return false;
    }
    let least = severity.min(Severity::Warning);
    if reading.problem.as_ref().is_some_and(|problem| problem.life.is_lasting() && problem.severity >= least)
    {
        return true;
    }
    let signal = reading.signal;
    let needs_samples = signal.is_latency() || signal.is_ratio();
    if !needs_samples || matches!(reading.subject, Subject::Peer(_)) {
        return false;
    }
    signal.limits.severity(reading.number()) >= Some(least)
}

fn is_measured(finding: &Finding, input: &RuleInput<'_>) -> bool {
    let own = own_readings(finding, input);
    !own.is_empty() && own.iter().all(|r| r.judgement != Judgement::Unknown && !may_be_stalled(r, input))
}

/// etcd counts a call when it ends, so a disk that has stopped shows no slow call.
fn may_be_stalled(reading: &Reading, input: &RuleInput<'_>) -> bool {
    if !reading.signal.is_latency() {
        return false;
    }
    let Some(m) = reading.member.find(input.evidence) else { return false };
    if !m.state.is_healthy() {
        return true;
    }
    let has_waiting_writes = m.metrics.as_ref().is_some_and(|sample| sample.proposals_pending > Some(0));
    reading.signal.layer == Layer::Disk && reading.now.is_none() && has_waiting_writes
}
