//! Decides whether an event explains a measurement or a log line. [`window`] has the table of the times.
//!
//! Example: m2 starts again at 12:00:00. That explains an election at 11:59:50, and its failed calls in a period
//! from 12:00:05. It explains neither those from 12:00:20, nor a slow fsync.

use std::time::Duration;

use jiff::Timestamp;

use super::entries::Timeline;
use super::entry::{Entry, EntryKind, Start, StopKind, Work};
use crate::model::metrics::SAME_START;
use crate::model::metrics::totals::MAX_DATED_SPAN;
use crate::model::{MemberKey, TimeSpan};

/// A member hands over its leadership before it stops, which can be this long before its next start.
const RESTART_TIME: Duration = Duration::from_secs(120);
/// A member loses a peer when that peer stops, which can be a whole reboot before its next start.
const REBOOT_TIME: Duration = Duration::from_mins(15);
/// From a signal to the last line of the process.
const STOP_TIME: Duration = Duration::from_secs(60);
/// Calls and messages still fail for this long after a member has returned.
const SETTLE_TIME: Duration = Duration::from_secs(10);
/// After an operation, a member answers the calls that have waited, and catches up.
const CATCH_UP_TIME: Duration = Duration::from_secs(5);
/// By default, the others notice the death of a leader within this time.
const DETECTION_TIME: Duration = Duration::from_secs(2);
/// If the start of an outage is unknown, all time before its end counts.
const ALWAYS: Duration = Duration::MAX;
/// The members answer one round of scrapes at slightly different times.
/// So the period of one member touches the next period of another.
const SCRAPE_SPREAD: Duration = Duration::from_millis(500);

/// Something that was measured or logged.
#[derive(Clone, Copy, Debug)]
pub enum Effect<'a> {
    /// A few events that each restart causes, such as an election.
    Disturbance,
    /// Others have lost their connections to this member.
    LostPeer(&'a MemberKey),
    FailedCalls(&'a MemberKey),
    /// Messages from or to this member have failed.
    FailedMessages(&'a MemberKey),
    /// This member has a lag, or proposals that wait.
    Backlog(&'a MemberKey),
    /// Any member was slow: it has waited for the member at work, or has taken its clients.
    Delay,
    /// One fsync was very slow. The catch-up after a defragmentation does not explain that.
    Stall,
    /// A warning in the log of this member.
    LogLine(&'a MemberKey),
    /// What a plan of etcdtop announces, such as a member that does not respond.
    Announced,
    /// A member has sent many bytes to its clients.
    Reads,
}

/// Returns for how long before and after it an event explains an effect.
fn window(cause: &Entry, effect: Effect<'_>) -> Option<(Duration, Duration)> {
    use Effect::{
        Announced, Backlog, Delay, Disturbance, FailedCalls, FailedMessages, LogLine, LostPeer, Reads, Stall,
    };
    use EntryKind::{Election, Operation, Outage, Stop};
    const NONE: Duration = Duration::ZERO;
    let is_planned = matches!(cause.kind, EntryKind::Start(Start { is_in_loop: false, .. }));
    let hits = |member| cause.member.is_none() || cause.is_of(member);
    let before_outage = if cause.duration.is_some() { DETECTION_TIME } else { ALWAYS };
    Some(match (effect, cause.kind) {
        (Disturbance, _) if is_planned => (RESTART_TIME, SAME_START),
        (LostPeer(m), _) if is_planned && hits(m) => (REBOOT_TIME, SAME_START),
        (FailedCalls(_), Election { .. }) => (DETECTION_TIME, SETTLE_TIME),
        (FailedCalls(m) | FailedMessages(m), EntryKind::Start(_) | Outage { is_over: true }) if hits(m) => {
            (before_outage, SETTLE_TIME)
        }
        (Backlog(m), Outage { is_over: true }) if hits(m) => (before_outage, NONE),
        (Delay | Stall | LogLine(_) | Announced, Operation(Work::OfEtcdtop)) => (NONE, CATCH_UP_TIME),
        (Delay, Operation(Work::Defragmentation)) if cause.time.length() <= MAX_DATED_SPAN => {
            (NONE, CATCH_UP_TIME)
        }
        (Reads, Operation(Work::Save)) => (NONE, NONE),
        (Stall, Operation(Work::Defragmentation)) if cause.time.length() <= MAX_DATED_SPAN => (NONE, NONE),
        (LogLine(m), Operation(Work::Defragmentation)) if hits(m) && !cause.is_only_counted() => {
            (NONE, CATCH_UP_TIME)
        }
        (LogLine(m), Stop(StopKind::Signal)) if hits(m) => (NONE, STOP_TIME),
        _ => return None,
    })
}

/// An event, and the time in which it explains an effect.
#[derive(Clone, Copy, Debug)]
pub struct Explanation<'a> {
    pub cause: &'a Entry,
    pub reach: TimeSpan,
}

impl Timeline {
    /// Returns the events that can explain an effect at some time.
    pub(in crate::diagnose) fn causes<'a>(
        &'a self,
        effect: Effect<'a>,
    ) -> impl Iterator<Item = Explanation<'a>> {
        self.0.iter().filter_map(move |cause| {
            let (before, after) = window(cause, effect)?;
            Some(Explanation { cause, reach: self.reach(cause, before, after) })
        })
    }

    pub(in crate::diagnose) fn explains(&self, effect: Effect<'_>, time: TimeSpan) -> bool {
        self.causes(effect).any(|explanation| explanation.reach.overlaps(time))
    }

    /// Returns whether an operation of etcdtop has loaded the cluster at this time, or seconds before.
    pub(crate) fn has_operation_at(&self, at: Timestamp) -> bool {
        self.explains(Effect::Announced, TimeSpan::point(at))
    }

    /// Returns whether a member has restarted during a problem, while etcdtop watched.
    /// Without a log, one restart counts as planned.
    pub(in crate::diagnose) fn has_planned_restart_in(
        &self,
        is_involved: impl Fn(&Entry) -> bool,
        problem: TimeSpan,
        watched_since: Timestamp,
    ) -> bool {
        let restarts = self.causes(Effect::Disturbance).map(|explanation| explanation.cause);
        restarts.filter(|cause| is_involved(cause)).any(|cause| {
            let runs = cause.member.as_ref().map_or_default(|member| self.runs(member));
            let before = runs.iter().take_while(|run| run.entry != cause).last();
            let is_clean = before.and_then(|run| run.stop).is_none_or(|(_, kind)| kind == StopKind::Signal);
            is_clean && cause.time.earliest >= watched_since && cause.time.distance(problem) <= SAME_START
        })
    }

    fn reach(&self, cause: &Entry, before: Duration, after: Duration) -> TimeSpan {
        let TimeSpan { mut earliest, mut latest } = cause.time;
        if cause.is_only_counted() {
            // The event can be much older than the scrape that has shown it, so `after` counts from its earliest end.
            let ended_at = match (cause.kind, cause.duration) {
                // It may still run.
                (EntryKind::Operation(_), None) => latest,
                (_, duration) => later(earliest, duration.unwrap_or_default()),
            };
            let spread = SCRAPE_SPREAD.min(cause.time.length() / 2);
            earliest = later(earliest, spread);
            latest = earlier(latest.max(later(ended_at, after)), spread);
        } else {
            latest = later(latest, after);
        }
        // A stop explains nothing in the next process.
        if matches!(cause.kind, EntryKind::Stop(_)) {
            let mut starts =
                self.0.iter().filter(|next| next.start().is_some() && next.member == cause.member);
            if let Some(next) = starts.find(|next| next.time.latest > cause.time.latest) {
                latest = latest.min(next.time.latest);
            }
        }
        TimeSpan::new(earlier(earliest, before), latest)
    }
}

fn later(at: Timestamp, by: Duration) -> Timestamp {
    at.checked_add(by).unwrap_or(Timestamp::MAX)
}

fn earlier(at: Timestamp, by: Duration) -> Timestamp {
    at.checked_sub(by).unwrap_or(Timestamp::MIN)
}
