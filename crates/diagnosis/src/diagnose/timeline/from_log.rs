//! The entries that the log of one member shows. A line is not an event: etcd logs several for most of them.

use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use super::entry::{Entry, EntryKind, Source, Start, StopKind, Work};
use crate::model::log::{Cause, LogEvent, LogReport};
use crate::model::metrics::totals::MAX_DATED_SPAN;
use crate::model::units::time_between;
use crate::model::{MemberId, MemberKey, Term, TimeSpan};

/// etcd logs that it is ready once for each listener, within this time.
const SAME_READY: Duration = Duration::from_secs(2);
/// While a link is broken, etcd repeats its warnings, with changing errors.
const MAX_LOSS_PAUSE: Duration = Duration::from_secs(60);

pub fn runs(report: &LogReport, member: &MemberKey) -> Vec<Entry> {
    let entries = starts_and_stops(report).into_iter();
    entries.map(|entry| Entry { member: Some(member.clone()), ..entry }).collect()
}

/// Returns the last stop of this kind, and the starts after it.
pub(crate) fn last_stop(report: &LogReport, kind: StopKind) -> Option<(Timestamp, Vec<Timestamp>)> {
    let entries = starts_and_stops(report);
    let stop = entries.iter().rposition(|entry| entry.kind == EntryKind::Stop(kind))?;
    let starts = entries[stop..].iter().filter(|entry| entry.start().is_some());
    Some((entries[stop].time.latest, starts.map(|entry| entry.time.latest).collect()))
}

pub(crate) fn last_start(report: &LogReport) -> Option<Start> {
    starts_and_stops(report).iter().rev().find_map(Entry::start)
}

/// Returns them in the order of the log, and without a member.
fn starts_and_stops(report: &LogReport) -> Vec<Entry> {
    let entry = |kind, time| Entry::new(kind, None, time, Source::Log);
    let mut entries = Vec::<Entry>::new();
    let mut is_running = false;
    let mut ready_at = None;
    let mut alive_at = Timestamp::MIN;
    for &(at, event) in &report.events {
        let is_new_process = match event {
            LogEvent::Started => true,
            // The log can lack the first lines of a start.
            LogEvent::Ready => {
                !is_running || ready_at.is_some_and(|first| time_between(first, at) >= SAME_READY)
            }
            // etcd rejects a wrong flag before it logs its start.
            LogEvent::Failed => !is_running,
            _ => false,
        };
        if is_new_process {
            if is_running {
                entries.push(entry(EntryKind::Stop(StopKind::Unlogged), TimeSpan::new(alive_at, at)));
            }
            entries.push(entry(EntryKind::Start(Start::default()), TimeSpan::point(at)));
            is_running = true;
            ready_at = None;
        }
        alive_at = at;
        match (event, entries.last_mut()) {
            (LogEvent::Ready, Some(Entry { kind: EntryKind::Start(start), .. })) => {
                start.is_ready = true;
                ready_at = Some(at);
            }
            (LogEvent::Stopped | LogEvent::Failed, last) if is_running || last.is_none() => {
                let kind = if event == LogEvent::Failed { StopKind::Error } else { StopKind::Signal };
                entries.push(entry(EntryKind::Stop(kind), TimeSpan::point(at)));
                is_running = false;
            }
            _ => {}
        }
    }
    entries
}

/// What a log has last said about the leader.
#[derive(Default)]
struct Leadership {
    leader: Option<MemberId>,
    term: Option<Term>,
    lost_at: Option<Timestamp>,
    is_starting: bool,
    is_transfer: bool,
}

/// Returns the elections, and the times in which the running member had no leader.
pub(super) fn leaders(report: &LogReport, member: &MemberKey) -> Vec<Entry> {
    let outage = |from, to, is_over| {
        Entry::lasting(
            EntryKind::Outage { is_over },
            Some(member.clone()),
            TimeSpan::new(from, to),
            Source::Log,
        )
    };
    let mut entries = Vec::new();
    let mut last = Leadership::default();
    for &(at, event) in &report.events {
        match event {
            LogEvent::LeaderMoved => last.is_transfer = true,
            LogEvent::LeaderLost(leader) if !last.is_starting => {
                last.leader = leader;
                last.lost_at.get_or_insert(at);
            }
            LogEvent::LeaderFound(leader, term) => {
                entries.extend(last.lost_at.map(|lost_at| outage(lost_at, at, true)));
                let winner = leader.map(MemberKey::Id);
                let has_won = winner.as_ref() == Some(member);
                // A member that starts or reconnects also logs a leader that is not new.
                let is_new = leader != last.leader || (last.term.is_some() && term > last.term);
                if has_won || (is_new && !last.is_starting) {
                    // The others may have elected it while this member was cut off.
                    let earliest = if has_won { at } else { last.lost_at.unwrap_or(at) };
                    let kind = EntryKind::Election { term, is_transfer: last.is_transfer };
                    entries.push(Entry::new(kind, winner, TimeSpan::new(earliest, at), Source::Log));
                }
                last = Leadership { leader, term, ..Leadership::default() };
            }
            // A leader that stops hands over first, so it still logs the next one.
            LogEvent::Stopped | LogEvent::Failed => {
                entries.extend(last.lost_at.take().map(|lost_at| outage(lost_at, at, true)));
            }
            LogEvent::Started => last = Leadership { is_starting: true, ..Leadership::default() },
            _ => {}
        }
    }
    if let Some(lost_at) = last.lost_at
        && !report.is_stopped
    {
        entries.push(outage(lost_at, report.last_line_at.unwrap_or(lost_at), false));
    }
    entries
}

/// Returns the defragmentations, also those that have failed or still run.
pub(super) fn defragmentations(report: &LogReport, member: &MemberKey) -> Vec<Entry> {
    let mut entries = Vec::new();
    for (index, &(from, event)) in report.events.iter().enumerate() {
        if event != LogEvent::DefragmentationStarted {
            continue;
        }
        let to = match report.events[index..]
            .iter()
            .tuple_windows()
            .find(|(_, next)| ends_defragmentation(next.1))
        {
            // The process was killed, and may have been down for long.
            Some((last, (_, LogEvent::Started | LogEvent::Ready))) => last.0,
            Some((_, end)) => end.0,
            None => report.last_line_at.unwrap_or(from),
        };
        // The line about its end can be in a part of a long log that was not read.
        let time = TimeSpan::new(from, if time_between(from, to) <= MAX_DATED_SPAN { to } else { from });
        let kind = EntryKind::Operation(Work::Defragmentation);
        entries.push(Entry::lasting(kind, Some(member.clone()), time, Source::Log));
    }
    entries
}

const fn ends_defragmentation(event: LogEvent) -> bool {
    matches!(
        event,
        LogEvent::DefragmentationStarted
            | LogEvent::DefragmentationEnded
            | LogEvent::DefragmentationFailed
            | LogEvent::Stopped
            | LogEvent::Failed
            | LogEvent::Started
            | LogEvent::Ready
    )
}

/// etcd logs a line for each stream of a lost connection. The next loss comes after a pause or a new connection.
pub(super) fn lost_connections(report: &LogReport, member: &MemberKey) -> Vec<Entry> {
    let groups = report.warnings.iter().filter(|group| group.cause == Some(Cause::PeerLost));
    let mut lines = Vec::new();
    for group in groups {
        lines.extend(
            group.periods.iter().filter_map(|period| Some((group.peer?, period.first_at?, period.last_at?))),
        );
    }
    lines.sort_unstable();
    let losses = lines.chunk_by(|(peer, _, last_at), (next_peer, next_at, _)| {
        let has_reconnected =
            report.times_of(LogEvent::PeerSettled(*peer)).any(|at| *last_at < at && at <= *next_at);
        peer == next_peer && !has_reconnected && time_between(*last_at, *next_at) <= MAX_LOSS_PAUSE
    });
    let entry = |(peer, at, _): (MemberId, Timestamp, Timestamp)| {
        Entry::new(EntryKind::LostConnection(peer), Some(member.clone()), TimeSpan::point(at), Source::Log)
    };
    losses.map(|lines| entry(lines[0])).collect_vec()
}
