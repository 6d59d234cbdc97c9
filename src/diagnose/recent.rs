//! The restarts, elections, stalls and lost peers of the last hour, also if they are over.

use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;
use serde::Serialize;

use super::finding::MemberKey;
use super::signals::{RECENT, Reading, Subject, Unit};
use crate::model::log::{Cause, LogEvent, LogReport, Tally};
use crate::model::units::{latency, time_between};
use crate::model::{ClusterEvidence, ClusterView, MemberId, MemberView};
use crate::poll::history::ClusterHistory;

/// Members that start within less time were down together.
const MIN_TURN: Duration = Duration::from_millis(500);
/// From the stop of a member to its next start.
const RESTART_TIME: Duration = Duration::from_secs(30);
/// From a start or a move of the leader until all members know of it.
const SETTLE_TIME: Duration = Duration::from_secs(3);

/// Something that has happened once, or several times.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RecentEvent {
    /// The last time. For a counter, the time of the scrape that has shown it.
    pub at: Timestamp,
    pub first_at: Timestamp,
    pub count: u64,
    /// The name of a member, or `etcdtop`.
    pub member: String,
    pub text: String,
}

impl RecentEvent {
    pub fn new(at: Timestamp, member: String, text: String) -> Self {
        Self { at, first_at: at, count: 1, member, text }
    }
}

/// Returns the events in the order of their time, with repeats folded. `operations` are those of etcdtop.
pub fn list_recent_events(
    view: &ClusterEvidence,
    history: &ClusterHistory,
    signals: &[Reading],
    operations: &[RecentEvent],
) -> Vec<RecentEvent> {
    let mut all = operations.to_vec();
    for m in &view.members {
        let started_at = m.metrics.as_ref().and_then(|sample| sample.started_at);
        if let Some(log) = view.log_of(m) {
            all.extend(from_log(view, m, log, signals));
            if log.times_of(LogEvent::Started).next().is_some() {
                continue;
            }
        }
        let text = if is_rolling_restart(view) {
            "restarted (all members in turn, as in a planned restart)"
        } else {
            "started"
        };
        all.extend(started_at.map(|at| RecentEvent::new(at, m.label(), text.into())));
    }
    for (at, id) in history.leader_changes() {
        let cause = if history.has_maintenance_at(at) { " (during our operation)" } else { "" };
        all.push(RecentEvent::new(at, view.name_of(id), format!("became the leader{cause}")));
    }
    // All members count the same elections.
    let counted = signals.iter().filter(|r| r.signal.unit == Unit::Events).unique_by(|r| {
        (r.signal.name, r.subject_label(view), (!r.signal.is_of_cluster()).then_some(&r.member))
    });
    for reading in counted {
        let Some(((_, at), m)) = reading.worst.zip(reading.member.find(view)) else { continue };
        all.push(RecentEvent {
            first_at: reading.since.unwrap_or(at),
            ..RecentEvent::new(at, m.label(), reading.describe(view))
        });
    }
    all.retain(|event| time_between(event.at, view.at) <= RECENT);
    all.sort_by_key(|event| event.at);
    let mut folded = Vec::<RecentEvent>::new();
    for mut event in all {
        if let Some(index) =
            folded.iter().position(|old| old.member == event.member && old.text == event.text)
        {
            let old = folded.remove(index);
            (event.first_at, event.count) = (old.first_at, old.count + event.count);
        }
        folded.push(event);
    }
    folded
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
            && time_between(*at, view.at) <= RECENT
            && first.lost_connections.len() + 1 >= view.member_count().max(2)
    })
}

/// Returns whether the restart of a member explains an event. With `None`, any member counts.
fn is_near_start(view: &ClusterEvidence, id: Option<MemberId>, at: Timestamp) -> bool {
    view.members.iter().filter(|m| id.is_none() || m.id == id).any(|m| {
        let logged = view.log_of(m).into_iter().flat_map(|log| log.times_of(LogEvent::Started));
        let mut starts = logged.chain(m.metrics.as_ref().and_then(|sample| sample.started_at));
        starts.any(|start| time_between(at, start) <= RESTART_TIME && time_between(start, at) <= SETTLE_TIME)
    })
}

fn from_log(
    view: &ClusterEvidence,
    m: &MemberView,
    log: &LogReport,
    signals: &[Reading],
) -> Vec<RecentEvent> {
    let mut events = Vec::new();
    let logs = view.members.iter().filter_map(|m| view.log_of(m));
    let moves = logs.flat_map(|log| log.times_of(LogEvent::LeaderMoved)).collect_vec();
    let mut end = None;
    for &(at, event) in &log.events {
        let is_near_move = moves.iter().any(|moved| at.duration_since(*moved).unsigned_abs() <= SETTLE_TIME);
        let text = match (event, end) {
            (LogEvent::Started, Some(LogEvent::Stopped)) => {
                "restarted after a clean stop (planned, or by its supervisor)"
            }
            (LogEvent::Started, Some(LogEvent::Started)) => "restarted after a kill or a crash",
            (LogEvent::Started, _) => "started",
            (LogEvent::Failed, _) => "exited with an error",
            (LogEvent::LeaderLost | LogEvent::LeaderMoved, _) if is_near_start(view, None, at) => "",
            (LogEvent::LeaderLost, Some(LogEvent::Started) | None) if !is_near_move => "lost its leader",
            (LogEvent::LeaderMoved, _) => "took part in a move of the leader (planned)",
            (LogEvent::DefragmentationEnded, _) => "was defragmented (planned)",
            (LogEvent::DefragmentationFailed, _) => "failed to defragment",
            _ => "",
        };
        if matches!(event, LogEvent::Started | LogEvent::Stopped | LogEvent::Failed) {
            end = Some(event);
        }
        if !text.is_empty() {
            events.push(RecentEvent::new(at, m.label(), text.into()));
        }
    }
    for group in &log.warnings {
        let counted_since = losses_counted_since(signals, m, group.peer);
        let tally: Tally = group
            .periods
            .iter()
            .filter(|period| is_worth_listing(view, m, group.peer, period))
            .filter(|period| counted_since.is_none() || period.first_at < counted_since)
            .copied()
            .sum();
        let text = match (group.cause, group.peer) {
            (Some(Cause::SlowDisk), _) => {
                format!("slow fsync, up to {}", latency(tally.worst.unwrap_or_default()))
            }
            (Some(Cause::PeerLost), Some(peer)) => {
                format!("lost its connection to {}", view.name_of(peer))
            }
            _ => continue,
        };
        if let Some((first_at, at)) = tally.first_at.zip(tally.last_at) {
            events.push(RecentEvent { at, first_at, count: tally.count, member: m.label(), text });
        }
    }
    events
}

/// etcd logs several lines for one lost connection. So from the returned time on, only its counter is used.
fn losses_counted_since(signals: &[Reading], m: &MemberView, peer: Option<MemberId>) -> Option<Timestamp> {
    let subject = Subject::Peer(peer?);
    let mut losses = signals.iter().filter(|r| r.signal.name == "lost_connections");
    losses.find(|r| r.member == MemberKey::of(m) && r.subject == subject)?.since
}

/// Warnings about a peer are expected while either end restarts.
fn is_worth_listing(view: &ClusterEvidence, m: &MemberView, peer: Option<MemberId>, period: &Tally) -> bool {
    let Some(at) = period.last_at else { return false };
    let is_restart = peer.is_some() && (is_near_start(view, peer, at) || is_near_start(view, m.id, at));
    time_between(at, view.at) <= RECENT && !is_restart
}
