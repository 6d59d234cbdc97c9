//! The entries that only a running etcdtop sees: the changes between its polls, and its own operations.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use super::entries::Timeline;
use super::entry::{Entry, EntryKind, Source, Work};
use crate::model::metrics::RECENT;
use crate::model::units::{shift_time, time_between};
use crate::model::{ClusterView, MemberId, MemberKey, MemberState, Term, TimeSpan};

const OPEN_OUTAGE: EntryKind = EntryKind::Outage { is_over: false };
const OPERATION: EntryKind = EntryKind::Operation(Work::OfEtcdtop);
/// An operation can explain the oldest run of a restart loop.
const MAX_OPERATION_AGE: Duration = Duration::from_hours(24);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaderChange {
    Lost,
    /// The view before had no leader.
    Found(MemberId),
    Moved {
        from: MemberId,
        to: MemberId,
    },
    /// It was also the leader in this earlier term.
    Reelected(MemberId, Term),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Leadership {
    Known,
    Unknown,
    Lost,
}

#[derive(Clone, Debug, Default)]
pub struct WatchedEvents {
    pub timeline: Timeline,
    /// What the newest view has shown about the leader, if that is new.
    pub leader_change: Option<LeaderChange>,
    /// The last known leader.
    leader: Option<(MemberId, Option<Term>)>,
    /// The term of the view before. It stands in while no leader has been known.
    last_term: Option<Term>,
    /// `None` before the first view.
    leadership: Option<Leadership>,
    /// No member has named another leader before this time.
    leader_known_at: Option<Timestamp>,
    /// Whether an earlier view has had the state of each member.
    has_seen_members: bool,
}

impl WatchedEvents {
    pub fn push(&mut self, view: &ClusterView) {
        self.add_outages(view);
        self.follow_leader(view);
        self.timeline.retain(|entry| {
            let max_age = if entry.kind == OPERATION { MAX_OPERATION_AGE } else { RECENT };
            // After the clock was set back, a time can lie in the future.
            let is_past = entry.time.latest <= view.at || entry.kind == OPERATION;
            is_past && time_between(entry.time.latest, view.at) <= max_age
        });
    }

    fn add_outages(&mut self, view: &ClusterView) {
        let failed = view.members.iter().filter(|m| m.state.has_failed());
        let mut failed: Vec<_> = failed.filter_map(|m| Some(Some(MemberKey::Id(m.id?)))).collect();
        if !view.alarms.is_empty() || view.outage().is_some() {
            failed.push(None);
        }
        for open in self.timeline.0.iter_mut().filter(|entry| entry.kind == OPEN_OUTAGE) {
            open.kind = EntryKind::Outage { is_over: !failed.contains(&open.member) };
            failed.retain(|member| *member != open.member);
            open.time = TimeSpan::new(open.time.earliest, view.at);
            if let Some(duration) = &mut open.duration {
                *duration = open.time.length();
            }
        }
        // An outage in the first view has started at an unknown time.
        let duration = if self.has_seen_members { Some(Duration::ZERO) } else { None };
        let now = TimeSpan::point(view.at);
        let outage = |member| Entry { duration, ..Entry::new(OPEN_OUTAGE, member, now, Source::Poll) };
        self.timeline.insert(failed.into_iter().map(outage));
        self.has_seen_members |= view.member_count() > 0 && !view.has_member_in(MemberState::Connecting);
    }

    fn follow_leader(&mut self, view: &ClusterView) {
        self.leader_change = match view.leader {
            Some(leader) => self.add_leader(view, leader),
            None => self.add_missing_leader(view),
        };
        self.leader_known_at = Some(view.polled_since());
        self.last_term = view.term;
    }

    /// The same leader in a higher term has won an election too.
    fn add_leader(&mut self, view: &ClusterView, leader: MemberId) -> Option<LeaderChange> {
        if has_former_leader(view, self.leader.map_or(self.last_term, |(_, term)| term)) {
            return None;
        }
        let election = match self.leader.replace((leader, view.term)) {
            Some((last, _)) if last != leader => Some(LeaderChange::Moved { from: last, to: leader }),
            Some((_, Some(term))) if Some(term) < view.term => Some(LeaderChange::Reelected(leader, term)),
            _ => None,
        };
        if election.is_some() {
            let kind = EntryKind::Election { term: view.term, is_transfer: false };
            let time = TimeSpan::new(self.leader_known_at.unwrap_or(view.at), view.at);
            self.timeline.insert([Entry::new(kind, Some(MemberKey::Id(leader)), time, Source::Poll)]);
        }
        match self.leadership.replace(Leadership::Known)? {
            Leadership::Known => election,
            Leadership::Unknown | Leadership::Lost => Some(LeaderChange::Found(leader)),
        }
    }

    fn add_missing_leader(&mut self, view: &ClusterView) -> Option<LeaderChange> {
        if view.is_gap() || self.leadership == Some(Leadership::Lost) {
            return None;
        }
        if !is_leader_lost(view) {
            self.leadership = Some(Leadership::Unknown);
            return None;
        }
        self.leadership.replace(Leadership::Lost).map(|_| LeaderChange::Lost)
    }

    /// Records that an operation of etcdtop has loaded the cluster in this time.
    pub fn add_operation(&mut self, mut time: TimeSpan) {
        self.timeline.retain(|known| {
            let is_same = known.kind == OPERATION && known.time.overlaps(time);
            if is_same {
                time = time.union(known.time);
            }
            !is_same
        });
        self.timeline.insert([Entry::lasting(OPERATION, None, time, Source::Journal)]);
    }

    pub(crate) fn set_saves(&mut self, times: &[TimeSpan]) {
        let kind = EntryKind::Operation(Work::Save);
        self.timeline.retain(|known| known.kind != kind);
        self.timeline.insert(times.iter().map(|time| Entry::lasting(kind, None, *time, Source::Journal)));
    }

    /// Returns the first view of the outage that a member is still in.
    pub fn failed_since(&self, member: &MemberKey) -> Option<Timestamp> {
        let outage = self.timeline.0.iter().find(|entry| entry.kind == OPEN_OUTAGE && entry.is_of(member))?;
        Some(outage.time.earliest)
    }

    /// Returns the new leaders of the last hour, each with the time of the first view that has shown it.
    pub fn elections(&self) -> impl Iterator<Item = (Timestamp, MemberId)> {
        self.timeline.0.iter().filter_map(|entry| match entry.member {
            Some(MemberKey::Id(id)) if entry.is_election() => Some((entry.time.latest, id)),
            _ => None,
        })
    }

    pub fn set_clock(&mut self, by: SignedDuration) {
        self.timeline.set_clock(by);
        self.leader_known_at = self.leader_known_at.map(|at| shift_time(at, by));
    }

    /// The next view is not compared with the last one.
    pub(crate) fn forget_from(&mut self, at: Timestamp) {
        self.timeline.retain(|entry| match entry.kind {
            OPERATION => entry.time.earliest < at,
            kind => kind != OPEN_OUTAGE && entry.time.latest < at,
        });
        self.leader = None;
        self.last_term = None;
        self.leadership = None;
    }
}

/// A member that was suspended still names the leader of its last term, which may be dead.
fn has_former_leader(view: &ClusterView, known_term: Option<Term>) -> bool {
    let is_old_term = known_term.zip(view.term).is_some_and(|(old, new)| new <= old);
    let leader = view.leader.and_then(|id| view.member(id));
    is_old_term && leader.is_some_and(|m| !m.state.is_responding())
}

/// Returns whether a view without a leader shows that there is none, and not only that it is unknown.
fn is_leader_lost(view: &ClusterView) -> bool {
    // Prometheus has not scraped the new leader yet.
    if view.is_from_prometheus && view.outage().is_none() {
        return false;
    }
    view.has_responses()
}
