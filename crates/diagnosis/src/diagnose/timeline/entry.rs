//! One event of the timeline, and when two reports are about the same event.

use std::time::Duration;

use crate::model::host::files::MAX_START_DELAY;
use crate::model::metrics::SAME_START;
use crate::model::{MemberId, MemberKey, Term, TimeSpan};

/// Two sources can differ by this much about the time of one event.
const TOLERANCE: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    Log,
    /// The start time in the metrics.
    Process,
    Poll,
    Counter,
    /// The journal or the lock of etcdtop.
    Journal,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryKind {
    Start(Start),
    Stop(StopKind),
    /// The member of the entry has won it. A counter knows neither that member nor the term.
    Election {
        term: Option<Term>,
        is_transfer: bool,
    },
    Operation(Work),
    /// The member has not served, or the cluster has had no leader or an alarm.
    Outage {
        is_over: bool,
    },
    /// The member has lost its connection to this peer.
    LostConnection(MemberId),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Start {
    /// Whether the log says that this process has served.
    pub is_ready: bool,
    /// Whether the host has booted since the start before it.
    pub is_after_boot: bool,
    /// Whether it follows the first of many quick starts.
    pub is_in_loop: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopKind {
    Signal,
    Error,
    /// The log has no line about it. Before etcd is ready, it logs no signal either.
    Unlogged,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// An operation of etcdtop, in this process or another, has loaded the cluster.
    OfEtcdtop,
    /// A snapshot that the journal has. It explains only the bytes that a member has sent.
    Save,
    /// By any tool.
    Defragmentation,
    /// A call of `MoveLeader`, by any tool.
    LeaderMove,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub kind: EntryKind,
    /// `None` for the whole cluster.
    pub member: Option<MemberKey>,
    /// The event has started and ended within it.
    pub time: TimeSpan,
    /// How long it has lasted. `None` for an event of one moment, and if that is unknown.
    pub duration: Option<Duration>,
    /// A counter can show several events at once.
    pub count: u64,
    pub sources: Vec<Source>,
}

impl Entry {
    pub fn new(kind: EntryKind, member: Option<MemberKey>, time: TimeSpan, source: Source) -> Self {
        Self { kind, member, time, duration: None, count: 1, sources: vec![source] }
    }

    /// Returns an entry that has lasted for all of `time`.
    pub fn lasting(kind: EntryKind, member: Option<MemberKey>, time: TimeSpan, source: Source) -> Self {
        Self { duration: Some(time.length()), ..Self::new(kind, member, time, source) }
    }

    pub fn is_of(&self, member: &MemberKey) -> bool {
        self.member.as_ref() == Some(member)
    }

    pub fn is_from(&self, source: Source) -> bool {
        self.sources.contains(&source)
    }

    pub fn is_only_counted(&self) -> bool {
        self.sources == [Source::Counter]
    }

    pub const fn start(&self) -> Option<Start> {
        if let EntryKind::Start(start) = self.kind { Some(start) } else { None }
    }

    pub const fn is_election(&self) -> bool {
        matches!(self.kind, EntryKind::Election { .. })
    }

    /// Returns whether two sources may report the same event.
    pub(super) fn may_be(&self, other: &Self) -> bool {
        let max_distance = match (self.kind, other.kind) {
            (EntryKind::Election { term: Some(a), .. }, EntryKind::Election { term: Some(b), .. }) => {
                return a == b && self.member == other.member;
            }
            (EntryKind::Election { .. }, EntryKind::Election { .. }) => TOLERANCE,
            _ if self.member != other.member => return false,
            (EntryKind::Start(_), EntryKind::Start(_)) => {
                let first = if self.time.latest < other.time.latest { self } else { other };
                // A script can run for a while before it logs the start of etcd.
                if first.is_from(Source::Log) { SAME_START } else { MAX_START_DELAY }
            }
            (EntryKind::Outage { .. }, EntryKind::Outage { .. }) => Duration::ZERO,
            (own, others) if own == others => TOLERANCE,
            _ => return false,
        };
        self.time.distance(other.time) <= max_distance
    }

    /// Adds what a less exact source knows about the same event.
    pub(super) fn confirm(&mut self, other: &Self) {
        for source in &other.sources {
            if !self.is_from(*source) {
                self.sources.push(*source);
            }
        }
        match (&mut self.kind, other.kind) {
            (EntryKind::Election { is_transfer, .. }, EntryKind::Election { is_transfer: seen, term }) => {
                *is_transfer |= seen;
                if self.count == 1 && self.time.overlaps(other.time) {
                    self.time = self.time.intersection(other.time);
                } else if term.is_some() && other.time.latest < self.time.earliest {
                    // A member that was cut off learns of an election late.
                    self.time = other.time;
                }
            }
            // The log has only the time without a leader, and polls also the time in which the member was down.
            (EntryKind::Outage { is_over }, EntryKind::Outage { is_over: seen }) => {
                *is_over |= seen;
                self.time = self.time.union(other.time);
                self.duration = Some(self.time.length());
            }
            // A gauge shows that it runs, and a counter that it has ended.
            (EntryKind::Operation(_), _) if self.duration.is_none() => {
                self.time = self.time.union(other.time);
            }
            _ => {}
        }
    }
}
