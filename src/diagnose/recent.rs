//! The findings that have ended in the last hour, and the restarts, elections and stalls that were no finding.
//!
//! An event is listed once. A counter or a log line is left out if an ended finding covers it. A lost leader and
//! a lost connection are left out if a restart explains them. Events with the same member and text share a row.
//!
//! Example: m2 restarts, and m1 logs that it has lost its connection to m2. The list has only the start of m2.

use std::collections::HashSet;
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
use crate::model::{ClusterEvidence, ClusterView, MemberId, MemberView, UntrustedText};

/// More defragmentations of one member share a row, so that a frequent job hides no other event.
const MAX_DEFRAGMENTATION_ROWS: usize = 2;
/// Members that start within less time were down together.
const MIN_TURN: Duration = Duration::from_millis(500);
/// From the stop of a member to its next start.
const RESTART_TIME: Duration = Duration::from_secs(30);
/// From a start or a move of the leader until all members know of it.
const SPREAD_TIME: Duration = Duration::from_secs(3);

const EXITED_WITH_ERROR: &str = "exited with an error";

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
    /// The error at the end of `text`, if etcd has exited with it.
    #[serde(skip)]
    exit_error: Option<UntrustedText>,
}

impl RecentEvent {
    pub fn new(at: Timestamp, member: String, text: String) -> Self {
        Self { at, first_at: at, count: 1, member, text, exit_error: None }
    }

    /// Returns the text. It lacks the error of an exit if `finding` quotes that.
    pub fn text_beside(&self, finding: Option<&Finding>) -> &str {
        match (&self.exit_error, finding) {
            (Some(error), Some(finding)) if finding.quotes(error) => EXITED_WITH_ERROR,
            _ => &self.text,
        }
    }

    fn with_exit_error(self, error: Option<UntrustedText>) -> Self {
        let Some(error) = error else { return self };
        Self { text: format!("{}: {error}", self.text), exit_error: Some(error), ..self }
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
        if let Some(log) = evidence.log_of(m) {
            all.extend(from_logged_events(evidence, m, log));
            all.extend(from_logged_warnings(evidence, m, log, history, &ended));
        }
        all.extend(from_start_time(evidence, m));
    }
    all.extend(from_files(evidence));
    all.extend(from_defragmentations(evidence, history));
    for (at, id) in history.leader_changes() {
        let cause = if history.has_maintenance_at(at) { " (during our operation)" } else { "" };
        all.push(RecentEvent::new(at, evidence.name_of(id), format!("became the leader{cause}")));
    }
    all.extend(from_counters(evidence, history, &diagnosis.signals, &ended));
    all.retain(|event| time_between(event.at, evidence.at) <= RECENT);
    all.sort_by_key(|event| event.at);
    fold_repeats(all)
}

/// A repeated event stands at its last time.
fn fold_repeats(events: Vec<RecentEvent>) -> Vec<RecentEvent> {
    let mut folded = Vec::<RecentEvent>::new();
    for mut event in events {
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

/// Returns the start from the metrics, unless the log has a start, which says more.
fn from_start_time(evidence: &ClusterEvidence, m: &MemberView) -> Option<RecentEvent> {
    if evidence.log_of(m).is_some_and(|log| log.times_of(LogEvent::Started).next().is_some()) {
        return None;
    }
    let started_at = m.metrics.as_ref()?.started_at?;
    let text =
        if is_rolling_restart(evidence) { "started (rolling restart, probably planned)" } else { "started" };
    Some(RecentEvent::new(started_at, m.label(), text.into()))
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
            let range = describe_range(shortest, longest);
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

fn describe_range(shortest: Duration, longest: Duration) -> String {
    let from = latency(shortest);
    let to = latency(longest);
    if from == to { from } else { format!("{from} to {to}") }
}

/// Returns whether a finding covers this member at this time.
fn covers(finding: &Finding, member: &MemberKey, at: Timestamp) -> bool {
    finding.members.iter().chain(&finding.peers).contains(member)
        && finding
            .life
            .extent()
            .is_some_and(|extent| extent.from <= at && time_between(extent.to, at) <= SPREAD_TIME)
}

fn from_counters(
    evidence: &ClusterEvidence,
    history: &ClusterHistory,
    readings: &[Reading],
    ended: &[&Finding],
) -> Vec<RecentEvent> {
    let mut events = Vec::new();
    let mut listed = HashSet::new();
    for reading in readings.iter().filter(|r| matches!(r.signal.measure, Measure::Events(..))) {
        let Some(event) = from_counter(evidence, history, reading, ended) else { continue };
        // All members count the same elections.
        let member = if reading.signal.is_of_cluster() { None } else { Some(&reading.member) };
        if listed.insert((reading.signal.name, reading.subject_label(evidence), member)) {
            events.push(event);
        }
    }
    events
}

fn from_counter(
    evidence: &ClusterEvidence,
    history: &ClusterHistory,
    reading: &Reading,
    ended: &[&Finding],
) -> Option<RecentEvent> {
    let m = reading.member.find(evidence)?;
    let name = reading.signal.name;
    // The slowest fsync and the number of stalls are about the same events.
    let is_about_stalls = |f: &Finding| f.cause == Some(Cause::SlowDisk) && f.cause == reading.signal.cause;
    let is_own =
        |f: &Finding| f.signal.as_ref().is_some_and(|(other, _)| *other == name || is_about_stalls(f));
    let findings = ended.iter().filter(|f| is_own(f)).collect_vec();
    let mut periods = Vec::new();
    for period in within(history.periods_of(m.id?, name, &reading.subject), RECENT, evidence.at) {
        if !period.is_dated || period.sum <= 0.0 {
            continue;
        }
        let is_from_restart = reading.signal.is_of_link() && is_near_start(evidence, None, period.from);
        if !is_from_restart && !findings.iter().any(|f| covers(f, &reading.member, period.to)) {
            periods.push(period);
        }
    }
    let first = periods.first()?;
    let last = periods.last()?;
    let text = reading.describe_events(evidence, increase(periods.iter().copied()));
    Some(RecentEvent { first_at: first.from, ..RecentEvent::new(last.to, m.label(), text) })
}

/// All members have started in the last hour, one after the other, and the first has seen the others stop.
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

fn from_logged_events(evidence: &ClusterEvidence, m: &MemberView, log: &LogReport) -> Vec<RecentEvent> {
    let mut events = Vec::new();
    let mut process_event = None;
    for &(at, event) in &log.events {
        if let Some(text) = describe_logged_event(evidence, log, at, event, process_event) {
            let error =
                if event == LogEvent::Failed { logged_failure(log, at, EntryLevel::Fatal) } else { None };
            events.push(RecentEvent::new(at, m.label(), text).with_exit_error(error));
        }
        if matches!(event, LogEvent::Started | LogEvent::Stopped | LogEvent::Failed) {
            process_event = Some(event);
        }
    }
    events
}

/// `process_event` is the last start, stop or failure before `event`. Returns `None` if `event` is not listed.
fn describe_logged_event(
    evidence: &ClusterEvidence,
    log: &LogReport,
    at: Timestamp,
    event: LogEvent,
    process_event: Option<LogEvent>,
) -> Option<String> {
    match event {
        LogEvent::Started => Some(describe_start(process_event).into()),
        LogEvent::Failed => Some(EXITED_WITH_ERROR.into()),
        LogEvent::LeaderLost => {
            let is_running = matches!(process_event, Some(LogEvent::Started) | None);
            if !is_running || is_near_start(evidence, None, at) || is_near_leader_move(evidence, at) {
                return None;
            }
            Some("lost its leader".into())
        }
        LogEvent::LeaderMoved if !is_near_start(evidence, None, at) => {
            Some("took part in a leader transfer".into())
        }
        LogEvent::DefragmentationFailed => {
            let error = logged_failure(log, at, EntryLevel::Warning);
            Some(error.map_or("failed to defragment".into(), |error| error.to_string()))
        }
        _ => None,
    }
}

const fn describe_start(event_before: Option<LogEvent>) -> &'static str {
    match event_before {
        Some(LogEvent::Stopped) => "restarted after a clean stop (planned, or by its supervisor)",
        Some(LogEvent::Started) => "restarted after a SIGKILL or a crash",
        _ => "started",
    }
}

fn is_near_leader_move(evidence: &ClusterEvidence, at: Timestamp) -> bool {
    let logs = evidence.members.iter().filter_map(|m| evidence.log_of(m));
    let mut moves = logs.flat_map(|log| log.times_of(LogEvent::LeaderMoved));
    moves.any(|moved_at| at.duration_since(moved_at).unsigned_abs() <= SPREAD_TIME)
}

/// Lists slow fsyncs and lost connections.
fn from_logged_warnings(
    evidence: &ClusterEvidence,
    m: &MemberView,
    log: &LogReport,
    history: &ClusterHistory,
    ended: &[&Finding],
) -> Vec<RecentEvent> {
    let mut events = Vec::new();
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
            events.push(RecentEvent {
                first_at,
                count: tally.count,
                ..RecentEvent::new(at, m.label(), text)
            });
        }
    }
    events
}

/// Returns the text of the failure that etcd has logged at this time.
fn logged_failure(log: &LogReport, at: Timestamp, level: EntryLevel) -> Option<UntrustedText> {
    let mut failures = log.entries.iter().filter(|entry| entry.level == level && entry.is_failure());
    Some(failures.find(|entry| (entry.first_at..=entry.last_at).contains(&at))?.text.clone())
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::advice::next_step::NextStep;
    use crate::diagnose::RuleId;
    use crate::model::{Part, Severity};

    #[test]
    fn exit_has_its_error_unless_the_finding_quotes_it() {
        let error = UntrustedText::from("open /a: denied");
        let exit = RecentEvent::new(Timestamp::default(), "m1".into(), EXITED_WITH_ERROR.into())
            .with_exit_error(Some(error.clone()));
        let mut f =
            Finding::new(RuleId::LocalMemberDown, None, Severity::Critical, "", NextStep::default(), "");
        assert!(exit.text_beside(Some(&f)).ends_with(error.raw()));
        f.add_observation(Part::Quote(error));
        assert_eq!(exit.text_beside(Some(&f)), EXITED_WITH_ERROR);
    }
}
