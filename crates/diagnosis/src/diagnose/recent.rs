//! The findings that have ended in the last hour, and the restarts, elections and stalls that were no finding.
//!
//! The timeline has each event once. A counter or a log line is left out if an ended finding covers it.
//! Events with the same member and text share a row.
//!
//! Example: m2 restarts, and m1 logs that it has lost its connection to m2. The list has only the start of m2.

use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use super::diagnosis::Diagnosis;
use super::finding::{Finding, Layer, MemberKey};
use super::history::series::{increase, within};
use super::readings::Reading;
use super::signals::{Measure, names};
use super::timeline::entries::{MAX_QUICK_RESTARTS, Run, Timeline};
use super::timeline::entry::{Entry, EntryKind, Source, StopKind};
use super::timeline::windows::Effect;
use crate::diagnose::history::{ClusterHistory, OperationStart};
use crate::model::host::files::FileRole;
use crate::model::log::entry::EntryLevel;
use crate::model::log::{Cause, LogEvent, LogReport, Tally};
use crate::model::metrics::RECENT;
use crate::model::units::{age, latency, time_between};
use crate::model::{
    ClusterEvidence, ClusterView, Event, EventKind, MemberView, Order, Part, Sentence, Severity, TimeSpan,
    UntrustedText,
};

/// More defragmentations of one member share a row, so that a frequent job hides no other event.
const MAX_DEFRAGMENTATION_ROWS: usize = 2;

impl Event {
    /// Returns what a row of [`list_recent_events`] is about: a member, `cluster`, `etcdtop`, or `ended` for a finding.
    pub fn subject(&self, view: &ClusterView) -> String {
        match (&self.member, self.kind) {
            (Some(MemberKey::Id(id)), _) => view.name_of(*id),
            (Some(key @ MemberKey::Label(label)), _) => {
                key.find(view).map_or_else(|| label.clone(), MemberView::label)
            }
            (None, EventKind::Operation) => "etcdtop".into(),
            (None, EventKind::Finding) => "ended".into(),
            (None, _) => "cluster".into(),
        }
    }

    /// Returns the line. It lacks the error of an exit if `finding` quotes that.
    pub fn line_beside(&self, finding: Option<&Finding>) -> Sentence {
        if self.kind == EventKind::Exit
            && let Some(Part::Quote(error)) = self.line.parts().last()
            && finding.is_some_and(|finding| finding.quotes(error))
        {
            return exit_line(None);
        }
        self.line.clone()
    }
}

fn exit_line(error: Option<UntrustedText>) -> Sentence {
    let line = Sentence::from("exited with an error");
    match error {
        Some(error) => line.with_detail(": ", Part::Quote(error)),
        None => line,
    }
}

/// The line does not name the member, because the row has a column for it.
fn row(at: Timestamp, kind: EventKind, member: Option<MemberKey>, line: impl Into<Sentence>) -> Event {
    Event { member, ..Event::new(at, Severity::Note, kind, None, line.into()) }
}

fn member_row(at: Timestamp, m: &MemberView, line: impl Into<Sentence>) -> Event {
    row(at, EventKind::Member, Some(MemberKey::of(m)), line)
}

/// One time stands for a short span.
fn with_span(time: TimeSpan, event: Event) -> Event {
    if time.is_exact() { event } else { event.within(time) }
}

/// Returns the events of the last hour in the order of their time, with repeats folded.
pub fn list_recent_events(diagnosis: &Diagnosis, history: &ClusterHistory) -> Vec<Event> {
    let Diagnosis { evidence, timeline, signals, .. } = diagnosis;
    let mut all = history.operation_starts.iter().map(from_operation).collect_vec();
    let ended = diagnosis.ended.iter().flat_map(Finding::parts).collect_vec();
    // In an outage, requests still fail while no client sends one.
    let over =
        diagnosis.ended.iter().filter(|f| evidence.outage().is_none() || f.layer != Some(Layer::Requests));
    all.extend(over.filter_map(|finding| from_finding(finding, history)));
    let entries = timeline.last_hour(evidence.at);
    all.extend(entries.filter_map(|entry| from_entry(evidence, timeline, entry, &ended)));
    for m in &evidence.members {
        all.extend(from_starts(evidence, timeline, m));
        if let Some(log) = evidence.log_of(m) {
            all.extend(from_failed_defragmentations(m, log));
            all.extend(from_slow_fsyncs(evidence, m, log, &ended));
        }
    }
    all.extend(from_files(evidence));
    all.extend(from_defragmentations(evidence, history));
    all.extend(from_counters(evidence, history, signals, &ended));
    all.retain(|event| time_between(event.at, evidence.at) <= RECENT);
    all.order_by_key(|event| event.at);
    fold_repeats(all)
}

fn from_operation(start: &OperationStart) -> Event {
    let end = if start.is_running { ", running now" } else { "" };
    row(start.at, EventKind::Operation, None, start.title.clone().with(end))
}

/// A problem in the counters from before this run has happened between two scrapes that can be minutes apart.
fn from_finding(finding: &Finding, history: &ClusterHistory) -> Option<Event> {
    let extent = finding.life.extent()?;
    Some(Event {
        time: TimeSpan::new(extent.from, extent.to),
        is_span: finding.signal.is_some() && history.started_at() > Some(extent.from),
        ..row(extent.to, EventKind::Finding, None, finding.full_line())
    })
}

/// A repeated event stands at its last time.
fn fold_repeats(events: Vec<Event>) -> Vec<Event> {
    let mut folded = Vec::<Event>::new();
    for mut event in events {
        let is_same = |old: &Event| {
            (&old.member, &old.line, old.is_only_counted)
                == (&event.member, &event.line, event.is_only_counted)
        };
        if let Some(index) = folded.iter().position(is_same) {
            let old = folded.remove(index);
            event.time.earliest = old.time.earliest;
            event.count += old.count;
        }
        folded.push(event);
    }
    folded
}

/// Returns `None` for an entry that another row has, or that a restart explains.
fn from_entry(
    evidence: &ClusterEvidence,
    timeline: &Timeline,
    entry: &Entry,
    ended: &[&Finding],
) -> Option<Event> {
    let m = entry.member.as_ref().and_then(|key| key.find(evidence));
    let mut time = entry.time;
    let text = match entry.kind {
        EntryKind::Stop(StopKind::Error) => {
            let error = logged_failure(evidence.log_of(m?)?, time.latest, EntryLevel::Fatal);
            return Some(row(time.latest, EventKind::Exit, entry.member.clone(), exit_line(error)));
        }
        EntryKind::Election { .. } if entry.member.is_none() => {
            let mut findings = ended.iter().filter(|f| f.cause == Some(Cause::LeaderChanges));
            if findings.any(|f| f.life.last_at() >= Some(time.latest)) {
                return None;
            }
            "the leader changed".into()
        }
        EntryKind::Election { term, is_transfer } => {
            let term = term.map_or_default(|term| format!(" in term {}", term.0));
            if timeline.has_operation_at(time.latest) {
                format!("became the leader{term} (during our operation)")
            } else {
                format!("became the leader{term}{}", if is_transfer { " (by a transfer)" } else { "" })
            }
        }
        // A short time without a leader is an election.
        EntryKind::Outage { is_over } if entry.is_from(Source::Log) && !(is_over && time.is_exact()) => {
            if ended
                .iter()
                .filter(|f| f.role.is_some())
                .any(|f| entry.member.as_ref().is_some_and(|key| covers(f, key, time.latest)))
            {
                return None;
            }
            time = TimeSpan::point(time.earliest);
            let length = if is_over { format!(" for {}", age(entry.time.length())) } else { String::new() };
            format!("lost its leader{length}")
        }
        EntryKind::LostConnection(peer) => {
            let ends = [entry.member.clone()?, MemberKey::Id(peer)];
            let mut restarts =
                timeline.causes(Effect::Disturbance).chain(timeline.causes(Effect::LogLine(&ends[0])));
            let is_explained =
                restarts.any(|e| e.reach.overlaps(time) && ends.iter().any(|end| e.cause.is_of(end)));
            let mut findings = ended.iter().filter(|f| f.layer == Some(Layer::Network));
            if is_explained || findings.any(|f| covers(f, &ends[0], time.latest)) {
                return None;
            }
            format!("lost its connection to {}", evidence.name_of(peer))
        }
        _ => return None,
    };
    if m.is_none() && matches!(entry.member, Some(MemberKey::Label(_))) {
        return None;
    }
    let kind = if entry.is_election() { EventKind::Leader } else { EventKind::Member };
    let event = with_span(time, row(time.latest, kind, entry.member.clone(), text));
    Some(Event { count: entry.count, is_only_counted: entry.is_only_counted(), ..event })
}

/// Many starts of a member share one row, so that it has the same count as a finding about them.
fn from_starts(evidence: &ClusterEvidence, timeline: &Timeline, m: &MemberView) -> Vec<Event> {
    let runs = timeline.runs(&MemberKey::of(m));
    let first = runs.partition_point(|run| time_between(run.entry.time.latest, evidence.at) > RECENT);
    let are_few = runs.len() - first <= MAX_QUICK_RESTARTS;
    let mut events = Vec::new();
    for (index, run) in runs.iter().enumerate().skip(first) {
        let text = match describe_restart(runs[..index].last(), run) {
            Some(cause) if are_few => format!("restarted {cause}"),
            _ => "started".into(),
        };
        events.push(row(run.entry.time.earliest, EventKind::Start, Some(MemberKey::of(m)), text));
    }
    events
}

/// A log without a stop does not tell a SIGKILL from a crash, or from an earlier reboot.
fn describe_restart(before: Option<&Run<'_>>, run: &Run<'_>) -> Option<&'static str> {
    if run.start.is_after_boot {
        return Some("after a reboot of its host");
    }
    match before?.stop?.1 {
        StopKind::Signal => Some("after a clean stop"),
        StopKind::Unlogged => Some("without a clean stop"),
        StopKind::Error => None,
    }
}

/// A change also counts if a restart has followed it. The installation of the member does not.
fn from_files(evidence: &ClusterEvidence) -> Vec<Event> {
    let mut events = Vec::new();
    let Some((etcd, m)) = evidence.local_row() else { return events };
    let report = &etcd.settings.files;
    // A key changes together with its certificate.
    for file in report.files.iter().filter(|file| !matches!(file.role, FileRole::Key | FileRole::Generated)) {
        let Some(at) = file.changed_at else { continue };
        if report.is_newer(file) || etcd.storage.created_at.is_some_and(|created_at| at > created_at) {
            events.push(member_row(at, m, format!("{} changed", file.path)));
        }
    }
    events
}

fn from_defragmentations(evidence: &ClusterEvidence, history: &ClusterHistory) -> Vec<Event> {
    let mut all = history.defragmentations.list(evidence);
    all.retain(|known| !known.is_running() && time_between(known.from, evidence.at) <= RECENT);
    let mut events = Vec::new();
    for known in &all {
        let similar = all.iter().filter(|other| {
            other.member == known.member && other.state == known.state && other.is_planned == known.is_planned
        });
        let stalls = similar.map(|other| other.stall).sorted().collect_vec();
        let mut event = row(known.to, EventKind::Member, Some(MemberKey::Id(known.member)), known.describe());
        if let [shortest, .., longest] = stalls[..]
            && stalls.len() > MAX_DEFRAGMENTATION_ROWS
        {
            let range = describe_range(shortest, longest);
            let planned = if known.is_planned { "planned " } else { "" };
            event.line = format!("stalled for {range} in a {planned}defragmentation").into();
            event.count = known.count.into();
            event.time.earliest = known.from;
        } else if !known.is_dated() {
            event.time.earliest = known.from;
            event.is_span = true;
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
            .is_some_and(|extent| extent.from <= at && TimeSpan::new(extent.to, at).is_exact())
}

fn from_counters(
    evidence: &ClusterEvidence,
    history: &ClusterHistory,
    readings: &[Reading],
    ended: &[&Finding],
) -> Vec<Event> {
    let is_listed = |reading: &&Reading| {
        let is_in_timeline = [names::LEADER_CHANGES, names::LOST_CONNECTIONS].contains(&reading.signal.name);
        matches!(reading.signal.measure, Measure::Events(..)) && !is_in_timeline
    };
    readings
        .iter()
        .filter(is_listed)
        .filter_map(|reading| from_counter(evidence, history, reading, ended))
        .collect()
}

fn from_counter(
    evidence: &ClusterEvidence,
    history: &ClusterHistory,
    reading: &Reading,
    ended: &[&Finding],
) -> Option<Event> {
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
        if !findings.iter().any(|f| covers(f, &reading.member, period.to)) {
            periods.push(period);
        }
    }
    let first = periods.first()?;
    let last = periods.last()?;
    let text = reading.describe_events(evidence, increase(periods.iter().copied()));
    let event = with_span(TimeSpan::new(first.from, last.to), member_row(last.to, m, text));
    Some(Event { is_only_counted: true, ..event })
}

fn from_failed_defragmentations(m: &MemberView, log: &LogReport) -> impl Iterator<Item = Event> {
    log.times_of(LogEvent::DefragmentationFailed).map(|at| {
        let error = logged_failure(log, at, EntryLevel::Warning);
        member_row(at, m, error.map_or("failed to defragment".into(), |error| error.to_string()))
    })
}

/// etcd logs one line for each slow fsync.
fn from_slow_fsyncs(
    evidence: &ClusterEvidence,
    m: &MemberView,
    log: &LogReport,
    ended: &[&Finding],
) -> Option<Event> {
    let is_listed = |at: Timestamp| {
        let mut findings = ended.iter().filter(|f| f.cause == Some(Cause::SlowDisk));
        time_between(at, evidence.at) <= RECENT && !findings.any(|f| covers(f, &MemberKey::of(m), at))
    };
    let groups = log.warnings.iter().filter(|group| group.cause == Some(Cause::SlowDisk));
    let periods = groups.flat_map(|group| &group.periods);
    let tally: Tally = periods.filter(|period| period.last_at.is_some_and(is_listed)).copied().sum();
    let text = format!("slow fsync, up to {}", latency(tally.worst.unwrap_or_default()));
    let time = TimeSpan::new(tally.first_at?, tally.last_at?);
    Some(Event { time, count: tally.count, ..member_row(time.latest, m, text) })
}

/// Returns the text of the failure that etcd has logged at this time.
fn logged_failure(log: &LogReport, at: Timestamp, level: EntryLevel) -> Option<UntrustedText> {
    let mut failures = log.entries.iter().filter(|entry| entry.level == level && entry.is_failure());
    Some(failures.find(|entry| (entry.first_at..=entry.last_at).contains(&at))?.text.clone())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::advice::next_step::NextStep;
    use crate::diagnose::RuleId;

    #[test]
    fn exit_has_its_error_unless_the_finding_quotes_it() {
        let error = UntrustedText::from("open /a: denied");
        let exit = row(Timestamp::default(), EventKind::Exit, None, exit_line(Some(error.clone())));
        let mut f =
            Finding::new(RuleId::LocalMemberDown, None, Severity::Critical, "", NextStep::default(), "");
        assert!(exit.line_beside(Some(&f)).ends_with(error.raw()));
        f.add_observation(Part::Quote(error));
        assert_eq!(exit.line_beside(Some(&f)), exit_line(None));
    }
}
