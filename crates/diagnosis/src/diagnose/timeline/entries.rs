//! The list of entries. Two sources of one event make one entry, so a count of entries is a count of events.

use std::time::Duration;

use itertools::Itertools;
use jiff::{SignedDuration, Timestamp};

use super::entry::{Entry, EntryKind, Source, Start, StopKind};
use crate::model::metrics::RECENT;
use crate::model::units::time_between;
use crate::model::{MemberKey, Order};

/// An operator who tries settings restarts a member this often in a row. More restarts are a loop.
pub(crate) const MAX_QUICK_RESTARTS: usize = 3;
/// A member that starts again within less time may be in a restart loop.
const MIN_PLANNED_UPTIME: Duration = Duration::from_secs(120);

/// The entries are in the order of their latest times.
#[derive(Clone, Debug, Default)]
pub struct Timeline(pub(super) Vec<Entry>);

impl Timeline {
    /// Adds all that one witness has seen, such as one log or the counter of one member. Add the most exact
    /// witness first. Returns the events that were not known yet.
    pub(in crate::diagnose) fn add(&mut self, seen: Vec<Entry>) -> Vec<Entry> {
        let new = self.confirm(seen);
        self.insert(new.iter().cloned());
        new
    }

    /// Like [`Self::add`], but it only returns the new events.
    ///
    /// A witness reports each event once. So each known event takes at most one of them, the nearest.
    pub(super) fn confirm(&mut self, mut seen: Vec<Entry>) -> Vec<Entry> {
        let mut pairs = Vec::new();
        for (known_index, known) in self.0.iter().enumerate() {
            for (index, entry) in seen.iter().enumerate().filter(|(_, entry)| known.may_be(entry)) {
                pairs.push((known.time.distance(entry.time), known_index, index));
            }
        }
        pairs.sort_unstable();
        let mut unconfirmed = self.0.iter().map(|known| known.count).collect_vec();
        for (_, known_index, index) in pairs {
            let entry = &mut seen[index];
            let count = entry.count.min(unconfirmed[known_index]);
            if count == 0 {
                continue;
            }
            self.0[known_index].confirm(entry);
            unconfirmed[known_index] -= count;
            // etcd can count one lost connection for each of its streams.
            entry.count -=
                if matches!(entry.kind, EntryKind::LostConnection(_)) { entry.count } else { count };
        }
        seen.retain(|entry| entry.count > 0);
        seen
    }

    pub(super) fn insert(&mut self, new: impl IntoIterator<Item = Entry>) {
        self.0.extend(new);
        self.0.order_by_key(|entry| entry.time.latest);
    }

    /// Marks the starts of a member that belong to a loop, and the first one after the boot of its host.
    pub(super) fn mark_starts(&mut self, member: &MemberKey, booted_at: Option<Timestamp>) {
        let mut starts = Vec::new();
        for entry in self.0.iter_mut().filter(|entry| entry.is_of(member)) {
            if let EntryKind::Start(start) = &mut entry.kind {
                starts.push((entry.time.latest, start));
            }
        }
        if let Some(booted_at) = booted_at
            && let before @ 1.. = starts.partition_point(|(at, _)| *at < booted_at)
            && let Some((_, first)) = starts.get_mut(before)
        {
            first.is_after_boot = true;
        }
        for in_a_row in starts.chunk_by_mut(|a, b| time_between(a.0, b.0) < MIN_PLANNED_UPTIME) {
            let restarts = &mut in_a_row[1..];
            let is_loop = restarts.len() > MAX_QUICK_RESTARTS;
            for (_, start) in restarts {
                start.is_in_loop = is_loop;
            }
        }
    }

    pub(in crate::diagnose) fn entries(&self) -> &[Entry] {
        &self.0
    }

    pub(crate) fn last_hour(&self, now: Timestamp) -> impl Iterator<Item = &Entry> {
        self.0.iter().filter(move |entry| time_between(entry.time.latest, now) <= RECENT)
    }

    /// Returns the processes of a member, the oldest first.
    pub(crate) fn runs(&self, member: &MemberKey) -> Vec<Run<'_>> {
        let mut runs = Vec::<Run<'_>>::new();
        for entry in self.0.iter().filter(|entry| entry.is_of(member)) {
            // A stop is from the log. The start time in the metrics can be on another clock.
            match (entry.kind, runs.iter_mut().rfind(|run| run.entry.is_from(Source::Log))) {
                (EntryKind::Start(start), _) => runs.push(Run { entry, start, stop: None }),
                (EntryKind::Stop(kind), Some(run)) if run.stop.is_none() => {
                    run.stop = Some((entry.time.latest, kind));
                }
                _ => {}
            }
        }
        runs
    }

    pub(in crate::diagnose) fn retain(&mut self, keep: impl FnMut(&Entry) -> bool) {
        self.0.retain(keep);
    }

    pub(in crate::diagnose) fn set_clock(&mut self, by: SignedDuration) {
        for entry in &mut self.0 {
            entry.time = entry.time.shifted(by);
        }
    }
}

/// One process of etcd.
#[derive(Clone, Copy, Debug)]
pub struct Run<'a> {
    /// The entry of its start.
    pub entry: &'a Entry,
    pub start: Start,
    /// The latest time of its stop. `None` while it runs, and without its log.
    pub stop: Option<(Timestamp, StopKind)>,
}
