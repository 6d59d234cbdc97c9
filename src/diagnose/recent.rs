//! The findings that have ended in the last hour, and the restarts, elections and stalls that were no finding.

use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;
use serde::Serialize;

use super::diagnoser::Diagnosis;
use super::finding::{Finding, Layer, MemberKey};
use super::history::series::{increase, within};
use super::readings::Reading;
use super::signals::{Measure, Subject, names};
use crate::diagnose::history::ClusterHistory;
use crate::model::host::files::FileRole;
use crate::model::log::entry::EntryLevel;
use crate::model::log::{Cause, LogEvent, LogReport, Tally};
use crate::model::metrics::RECENT;
use crate::model::units::{latency, time_between};
use crate::model::{ClusterEvidence, ClusterView, MemberId, MemberView};

/// More defragmentations of one member share a row, so that a frequent job hides no other event.
const MAX_DEFRAGMENTATION_ROWS: usize = 2;
/// Members that start within less time were down together.
const MIN_TURN: Duration = Duration::from_millis(500);
/// From the stop of a member to its next start.
const RESTART_TIME: Duration = Duration::from_secs(30);
/// From a start or a move of the leader until all members know of it.
const SPREAD_TIME: Duration = Duration::from_secs(3);

/// Something that has happened once, or several times.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RecentEvent {
    /// The last time. For a counter, the time of the scrape that has shown it.
    pub at: Timestamp,
    pub first_at: Timestamp,
    pub count: u64,
    /// The name of a member, `etcdtop`, or `ended` for a finding.
    pub member: String,
    pub text: String,
}

impl RecentEvent {
    pub fn new(at: Timestamp, member: String, text: String) -> Self {
        Self { at, first_at: at, count: 1, member, text }
    }

    fn from_finding(finding: &Finding) -> Option<Self> {
        let extent = finding.life.extent()?;
        Some(Self {
            first_at: extent.from,
            ..Self::new(extent.to, "ended".into(), finding.full_line().to_string())
        })
    }
}

/// Returns the events in the order of their time, with repeats folded. `operations` are those of etcdtop.
pub fn list_recent_events(
    evidence: &ClusterEvidence,
    history: &ClusterHistory,
    diagnosis: &Diagnosis,
    operations: &[RecentEvent],
) -> Vec<RecentEvent> {
    let mut all = operations.to_vec();
    let ended = diagnosis.ended.iter().flat_map(Finding::parts).collect_vec();
    // In an outage, requests still fail while no client sends one.
    let over =
        diagnosis.ended.iter().filter(|f| evidence.outage().is_none() || f.layer != Some(Layer::Requests));
    all.extend(over.filter_map(RecentEvent::from_finding));
    for m in &evidence.members {
        let started_at = m.metrics.as_ref().and_then(|sample| sample.started_at);
        if let Some(log) = evidence.log_of(m) {
            all.extend(from_log(evidence, m, log, history, &ended));
            if log.times_of(LogEvent::Started).next().is_some() {
                continue;
            }
        }
        let text = if is_rolling_restart(evidence) {
            "started (rolling restart, probably planned)"
        } else {
            "started"
        };
        all.extend(started_at.map(|at| RecentEvent::new(at, m.label(), text.into())));
    }
    all.extend(from_files(evidence));
    all.extend(from_defragmentations(evidence, history));
    for (at, id) in history.leader_changes() {
        let cause = if history.has_maintenance_at(at) { " (during our operation)" } else { "" };
        all.push(RecentEvent::new(at, evidence.name_of(id), format!("became the leader{cause}")));
    }
    // All members count the same elections.
    let counted = diagnosis.signals.iter().filter(|r| matches!(r.signal.measure, Measure::Events(..)));
    let counted =
        counted.filter_map(|reading| Some((reading, from_counter(evidence, history, reading, &ended)?)));
    let distinct = counted.unique_by(|(r, _)| {
        (r.signal.name, r.subject_label(evidence), (!r.signal.is_of_cluster()).then_some(&r.member))
    });
    all.extend(distinct.map(|(_, event)| event));
    all.retain(|event| time_between(event.at, evidence.at) <= RECENT);
    all.sort_by_key(|event| event.at);
    let mut folded = Vec::<RecentEvent>::new();
    for mut event in all {
        if let Some(index) =
            folded.iter().position(|old| old.member == event.member && old.text == event.text)
        {
            let old = folded.remove(index);
            event.first_at = old.first_at;
            event.count += old.count;
        }
        folded.push(event);
    }
    folded
}

/// A change also counts if a restart has followed it. The installation of the member does not.
fn from_files(evidence: &ClusterEvidence) -> Vec<RecentEvent> {
    let mut events = Vec::new();
    let Some((etcd, m)) = evidence.local_row() else { return events };
    let report = &etcd.settings.files;
    // A key changes together with its certificate.
    for file in report.files.iter().filter(|file| !matches!(file.role, FileRole::Key | FileRole::Generated)) {
        let Some(at) = file.changed_at else { continue };
        if report.is_newer(file) || etcd.storage.created_at.is_some_and(|created_at| at > created_at) {
            events.push(RecentEvent::new(at, m.label(), format!("{} changed", file.path)));
        }
    }
    events
}

fn from_defragmentations(evidence: &ClusterEvidence, history: &ClusterHistory) -> Vec<RecentEvent> {
    let mut all = history.defragmentations.list(evidence);
    all.retain(|known| !known.is_running() && time_between(known.from, evidence.at) <= RECENT);
    let mut events = Vec::new();
    for known in &all {
        let similar = all.iter().filter(|other| {
            other.member == known.member && other.state == known.state && other.is_planned == known.is_planned
        });
        let stalls = similar.map(|other| other.stall).sorted().collect_vec();
        let mut event = RecentEvent::new(known.to, evidence.name_of(known.member), known.describe());
        if let [shortest, .., longest] = stalls[..]
            && stalls.len() > MAX_DEFRAGMENTATION_ROWS
        {
            let range = [shortest, longest].map(latency).iter().dedup().join(" to ");
            let planned = if known.is_planned { "planned " } else { "" };
            event.text = format!("stalled for {range} in a {planned}defragmentation");
            event.count = known.count.into();
            event.first_at = known.from;
        } else if !known.is_dated() {
            event.text += &format!(", some time after {}", known.from.strftime("%T"));
        }
        events.push(event);
    }
    events
}

/// Returns whether a finding covers this member at this time.
fn covers(finding: &Finding, member: &MemberKey, at: Timestamp) -> bool {
    finding.members.iter().chain(&finding.peers).contains(member)
        && finding
            .life
            .extent()
            .is_some_and(|extent| extent.from <= at && time_between(extent.to, at) <= SPREAD_TIME)
}

fn from_counter(
    evidence: &ClusterEvidence,
    history: &ClusterHistory,
    reading: &Reading,
    ended: &[&Finding],
) -> Option<RecentEvent> {
    let m = reading.member.find(evidence)?;
    let name = reading.signal.name;

    let findings = ended.iter().filter(|f| f.signal.as_ref().is_some_and(|(other, _)| *other == name));
    let periods = within(history.periods_of(m.id?, name, &reading.subject), RECENT, evidence.at)
        .iter()
        .filter(|period| {
            period.is_dated
                && period.sum > 0.0
                && !(reading.signal.is_of_link() && is_near_start(evidence, None, period.from))
                && !findings.clone().any(|f| covers(f, &reading.member, period.to))
        });
    let periods = periods.collect_vec();
    let (first, last) = periods.first().zip(periods.last())?;
    let text = reading.describe_events(evidence, increase(periods.iter().copied()));
    Some(RecentEvent { first_at: first.from, ..RecentEvent::new(last.to, m.label(), text) })
}

fn is_rolling_restart(view: &ClusterView) -> bool {
    let samples = view.members.iter().filter_map(|m| m.metrics.as_deref());
    let starts = samples
        .filter_map(|sample| Some((sample.started_at?, sample)))
        .sorted_by_key(|(at, _)| *at)
        .collect_vec();
    let are_apart = starts.iter().tuple_windows().all(|(a, b)| time_between(a.0, b.0) >= MIN_TURN);
    starts.first().is_some_and(|(at, first)| {
        are_apart
            && starts.len() == view.member_count()
            && time_between(*at, view.at) <= RECENT
            && first.lost_connections.len() + 1 >= view.member_count().max(2)
    })
}

/// Returns whether the restart of a member explains an event. With `None`, any member counts.
fn is_near_start(evidence: &ClusterEvidence, id: Option<MemberId>, at: Timestamp) -> bool {
    evidence.members.iter().filter(|m| id.is_none() || m.id == id).any(|m| {
        let logged = evidence.log_of(m).into_iter().flat_map(|log| log.times_of(LogEvent::Started));
        let mut starts = logged.chain(m.metrics.as_ref().and_then(|sample| sample.started_at));
        starts.any(|start| time_between(at, start) <= RESTART_TIME && time_between(start, at) <= SPREAD_TIME)
    })
}

fn from_log(
    evidence: &ClusterEvidence,
    m: &MemberView,
    log: &LogReport,
    history: &ClusterHistory,
    ended: &[&Finding],
) -> Vec<RecentEvent> {
    let mut events = Vec::new();
    let logs = evidence.members.iter().filter_map(|m| evidence.log_of(m));
    let moves = logs.flat_map(|log| log.times_of(LogEvent::LeaderMoved)).collect_vec();
    let mut end = None;
    for &(at, event) in &log.events {
        let is_near_move = moves.iter().any(|moved| at.duration_since(*moved).unsigned_abs() <= SPREAD_TIME);
        let text = match (event, end) {
            (LogEvent::Started, Some(LogEvent::Stopped)) => {
                "restarted after a clean stop (planned, or by its supervisor)"
            }
            (LogEvent::Started, Some(LogEvent::Started)) => "restarted after a SIGKILL or a crash",
            (LogEvent::Started, _) => "started",
            (LogEvent::Failed, _) => "exited with an error",
            (LogEvent::LeaderLost | LogEvent::LeaderMoved, _) if is_near_start(evidence, None, at) => "",
            (LogEvent::LeaderLost, Some(LogEvent::Started) | None) if !is_near_move => "lost its leader",
            (LogEvent::LeaderMoved, _) => "took part in a leader transfer",
            (LogEvent::DefragmentationFailed, _) => "failed to defragment",
            _ => "",
        };
        if matches!(event, LogEvent::Started | LogEvent::Stopped | LogEvent::Failed) {
            end = Some(event);
        }
        let with_error = match event {
            LogEvent::Failed => {
                logged_failure(log, at, EntryLevel::Fatal).map(|error| format!("{text}: {error}"))
            }
            LogEvent::DefragmentationFailed => logged_failure(log, at, EntryLevel::Warning),
            _ => None,
        };
        if !text.is_empty() {
            events.push(RecentEvent::new(at, m.label(), with_error.unwrap_or_else(|| text.into())));
        }
    }
    for group in &log.warnings {
        let counted_since = losses_counted_since(history, m, group.peer);
        let findings = ended.iter().filter(|f| f.cause == group.cause);
        let tally: Tally = group
            .periods
            .iter()
            .filter(|period| is_worth_listing(evidence, m, group.peer, period))
            .filter(|period| counted_since.is_none() || period.first_at < counted_since)
            .filter(|period| {
                !findings.clone().any(|f| period.last_at.is_some_and(|at| covers(f, &MemberKey::of(m), at)))
            })
            .copied()
            .sum();
        let text = match (group.cause, group.peer) {
            (Some(Cause::SlowDisk), _) => {
                format!("slow fsync, up to {}", latency(tally.worst.unwrap_or_default()))
            }
            (Some(Cause::PeerLost), Some(peer)) => {
                format!("lost its connection to {}", evidence.name_of(peer))
            }
            _ => continue,
        };
        if let Some((first_at, at)) = tally.first_at.zip(tally.last_at) {
            events.push(RecentEvent { at, first_at, count: tally.count, member: m.label(), text });
        }
    }
    events
}

/// Returns the text of the failure that etcd has logged at this time.
fn logged_failure(log: &LogReport, at: Timestamp, level: EntryLevel) -> Option<String> {
    let mut failures = log.entries.iter().filter(|entry| entry.level == level && entry.is_failure());
    Some(failures.find(|entry| (entry.first_at..=entry.last_at).contains(&at))?.text.to_string())
}

/// etcd logs several lines for one lost connection. So from the returned time on, only its counter is used.
fn losses_counted_since(
    history: &ClusterHistory,
    m: &MemberView,
    peer: Option<MemberId>,
) -> Option<Timestamp> {
    let losses = history.periods_of(m.id?, names::LOST_CONNECTIONS, &Subject::Peer(peer?));
    Some(losses.iter().find(|period| period.is_dated && period.sum > 0.0)?.from)
}

/// Warnings about a peer are expected while either end restarts.
fn is_worth_listing(
    evidence: &ClusterEvidence,
    m: &MemberView,
    peer: Option<MemberId>,
    period: &Tally,
) -> bool {
    let Some(at) = period.last_at else { return false };
    let is_restart =
        peer.is_some() && (is_near_start(evidence, peer, at) || is_near_start(evidence, m.id, at));
    time_between(at, evidence.at) <= RECENT && !is_restart
}
