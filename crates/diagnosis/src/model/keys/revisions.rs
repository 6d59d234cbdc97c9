//! Which revisions can be read and watched.
//!
//! The limits are those of etcd's `mvcc` package in 3.4 to 3.7: etcd refuses a read and cancels a watch
//! *below* the compact revision. At the compact revision both work.
//!
//! A screen draws the revisions as a line. Compacted revisions, if there are any, take its first 20%.
//! Future revisions take its last 10%, and readable revisions take the rest.

use crate::model::Revision;
use crate::model::units::thousands;

/// The revisions that a store still has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RevisionRange {
    /// 0 if nothing was compacted, and `None` if it is unknown.
    pub compact_revision: Option<Revision>,
    pub current_revision: Revision,
}

/// Position of a revision relative to a [`RevisionRange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RevisionZone {
    /// The revision is below the compact revision. Only the newest version of each key is left.
    Compacted,
    /// The revision lies between the compact revision and the current revision, both included.
    Readable,
    Future,
}

/// Compacted revisions, if there are any, take this share of the drawn line.
const COMPACT_POSITION: f64 = 0.2;
/// Position of the current revision on the drawn line. Future revisions follow.
pub const CURRENT_POSITION: f64 = 0.9;

impl RevisionRange {
    /// Returns the oldest revision that can be read and watched, as far as is known.
    pub(crate) fn oldest(self) -> i64 {
        self.compact_revision.map_or(1, |f| f.0.max(1)).min(self.current_revision.0.max(1))
    }

    /// Returns the last revision on the drawn line. It lies in the future.
    pub fn last(self) -> Revision {
        let readable = self.current_revision.0.saturating_sub(self.oldest());
        Revision(self.current_revision.0.max(1).saturating_add((readable / 7).max(10)))
    }

    /// Returns the number of revisions below the compact revision, or 0 if that is unknown.
    pub fn compacted_count(self) -> u64 {
        u64::try_from(self.oldest() - 1).unwrap_or_default()
    }

    /// Returns the number of revisions that can be read and watched, the compact revision included.
    pub fn readable(self) -> u64 {
        count(self.oldest(), self.current_revision.0)
    }

    /// Returns the zone of a revision. An unknown compact revision counts as no compaction.
    pub fn zone(self, r: Revision) -> RevisionZone {
        if r > self.current_revision {
            RevisionZone::Future
        } else if r.0 < self.oldest() {
            RevisionZone::Compacted
        } else {
            RevisionZone::Readable
        }
    }

    /// Returns the position of the compact revision on the line, from 0 to 1.
    pub fn compact_position(self) -> f64 {
        if self.oldest() > 1 { COMPACT_POSITION } else { 0.0 }
    }

    /// Returns the position of a revision on the line, from 0 to 1. Each zone has its own scale, because
    /// there may be millions of compacted and only a thousand readable revisions.
    pub fn share(self, r: Revision) -> f64 {
        let (oldest, compact) = (self.oldest(), self.compact_position());
        match self.zone(r) {
            RevisionZone::Compacted => part(r.0, 1, oldest) * compact,
            RevisionZone::Readable => {
                compact + part(r.0, oldest, self.current_revision.0) * (CURRENT_POSITION - compact)
            }
            RevisionZone::Future => {
                CURRENT_POSITION
                    + part(r.0, self.current_revision.0, self.last().0) * (1.0 - CURRENT_POSITION)
            }
        }
    }

    /// Returns the revision at a position on the line.
    fn at(self, share: f64) -> Revision {
        let (oldest, compact) = (self.oldest(), self.compact_position());
        let share = share.clamp(0.0, 1.0);
        let current = self.current_revision.0.max(1);
        Revision(if share < compact {
            between(1, oldest, share / compact)
        } else if share <= CURRENT_POSITION {
            between(oldest, current, (share - compact) / (CURRENT_POSITION - compact))
        } else {
            between(current, self.last().0, (share - CURRENT_POSITION) / (1.0 - CURRENT_POSITION))
        })
    }

    /// Moves by hundredths of the line, at least by one revision. It stops at the compact and at the current
    /// revision, because these are the interesting ones.
    pub fn step(self, from: Revision, hundredths: i16) -> Revision {
        let from = Revision(from.0.clamp(1, self.last().0));
        if hundredths == 0 {
            return from;
        }
        let target = self.at(self.share(from) + f64::from(hundredths) / 100.0);
        let stops = [self.oldest(), self.current_revision.0];
        let to = if hundredths > 0 {
            let target = target.0.max(from.0 + 1);
            let passed = stops.into_iter().filter(|stop| from.0 < *stop && *stop < target);
            passed.min().unwrap_or(target)
        } else {
            let target = target.0.min(from.0 - 1);
            let passed = stops.into_iter().filter(|stop| target < *stop && *stop < from.0);
            passed.max().unwrap_or(target)
        };
        Revision(to.clamp(1, self.last().0))
    }

    /// Returns the end of the sentence "A watch from this revision ...".
    pub fn describe_watch(self, from: Revision) -> String {
        match self.zone(from) {
            RevisionZone::Compacted => "is cancelled: its first changes are gone".into(),
            // An empty store has revision 1. The first change gets revision 2.
            RevisionZone::Readable => match count(from.0.max(2), self.current_revision.0) {
                0 => "waits for the first change".into(),
                1 => "gets the last change, then all new ones".into(),
                n => format!("gets the last {} changes, then all new ones", thousands(n)),
            },
            RevisionZone::Future => "waits until that revision is written".into(),
        }
    }

    /// Returns the end of the sentence "A read at this revision ...".
    pub const fn describe_read(self, at: RevisionZone) -> &'static str {
        match at {
            RevisionZone::Compacted => "fails: required revision has been compacted",
            RevisionZone::Readable => "returns the keys as they were then",
            RevisionZone::Future => "fails: required revision is a future revision",
        }
    }
}

/// Returns a text such as `1,280,000`.
pub fn format_revision(r: Revision) -> String {
    thousands(u64::try_from(r.0).unwrap_or_default())
}

/// Counts the revisions from `from` to `to`, both included.
fn count(from: i64, to: i64) -> u64 {
    u64::try_from(to.saturating_sub(from).saturating_add(1)).unwrap_or_default()
}

/// Returns how far `r` is on the way from `from` to `to`, from 0 to 1.
#[allow(clippy::cast_precision_loss)] // a place on a line of a few hundred cells
fn part(r: i64, from: i64, to: i64) -> f64 {
    let whole = to.saturating_sub(from);
    if whole <= 0 { 1.0 } else { (r.saturating_sub(from) as f64 / whole as f64).clamp(0.0, 1.0) }
}

/// Returns the revision at this part of the way from `from` to `to`.
#[allow(clippy::cast_precision_loss, clippy::cast_possible_truncation)] // a position on the drawn line
fn between(from: i64, to: i64, part: f64) -> i64 {
    from.saturating_add((to.saturating_sub(from) as f64 * part).round() as i64)
}

/// Returns the default for a compaction of `count` revisions. It removes at least half of them.
pub fn revisions_to_keep(count: u64) -> u64 {
    [1_000, 100, 10].into_iter().find(|keep| count / 2 >= *keep).unwrap_or(1)
}

/// Returns whether a cluster with `revision` has started without the data that had reached `before`.
/// A recovery loses far less.
pub const fn is_emptied(revision: Revision, before: Revision) -> bool {
    let has_lost_all_writes = revision.0 <= 1 && before.0 > 1;
    has_lost_all_writes || revision.0 < before.0 / 2
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const LINE: RevisionRange =
        RevisionRange { compact_revision: Some(Revision(6)), current_revision: Revision(10) };

    /// `tests/clusters/keys/revision_limits.rs` asks etcd 3.4 to 3.7 the same.
    #[test]
    fn revision_limits_match_etcd() {
        let zones: Vec<_> = [5, 6, 10, 11].map(|r| LINE.zone(Revision(r))).to_vec();
        assert_eq!(
            zones,
            [RevisionZone::Compacted, RevisionZone::Readable, RevisionZone::Readable, RevisionZone::Future]
        );
        assert_eq!(LINE.describe_watch(Revision(5)), "is cancelled: its first changes are gone");
        assert_eq!(LINE.describe_watch(Revision(6)), "gets the last 5 changes, then all new ones");
        assert_eq!(LINE.describe_watch(Revision(10)), "gets the last change, then all new ones");
        assert_eq!((LINE.compacted_count(), LINE.readable()), (5, 5));
    }

    #[test]
    fn no_revision_is_compacted_without_a_compaction() {
        for compact in [None, Some(Revision(0))] {
            let line = RevisionRange { compact_revision: compact, ..LINE };
            assert_eq!((line.compacted_count(), line.readable(), line.compact_position()), (0, 10, 0.0));
            assert_eq!(line.zone(Revision(1)), RevisionZone::Readable);
        }
    }

    #[test]
    fn empty_store_has_revision_1_and_no_event() {
        let empty = RevisionRange { compact_revision: Some(Revision(0)), current_revision: Revision(1) };
        assert_eq!(empty.describe_watch(Revision(1)), "waits for the first change");
        let line = RevisionRange { compact_revision: Some(Revision(0)), ..LINE };
        assert_eq!(line.describe_watch(Revision(1)), line.describe_watch(Revision(2)));
    }

    #[test]
    fn step_stops_once_at_each_limit() {
        let line = RevisionRange {
            compact_revision: Some(Revision(1_280_000)),
            current_revision: Revision(1_285_023),
        };
        let mut r = line.last();
        let mut seen = vec![r];
        while r > Revision(1) {
            r = line.step(r, -10);
            seen.push(r);
        }
        assert!(seen.contains(&line.current_revision) && seen.contains(&Revision(1_280_000)), "{seen:?}");
        assert!(seen.len() < 16, "{seen:?}");
        assert_eq!(line.step(Revision(1_280_000), -1), Revision(1_216_000), "a hundredth of the line");
        assert_eq!(line.step(line.current_revision, 100), line.last());
    }

    proptest! {
        #![proptest_config(crate::testing::stored_cases(256))]
        #[test]
        fn any_step_moves_and_stays_on_the_line(compact in proptest::option::of(any::<i64>()), current: i64, from: i64, by in -100_i16..100) {
            let line = RevisionRange { compact_revision: compact.map(Revision), current_revision: Revision(current) };
            let start = Revision(from.clamp(1, line.last().0));
            let to = line.step(Revision(from), by);
            prop_assert!((1..=line.last().0).contains(&to.0));
            prop_assert!((0.0..=1.0).contains(&line.share(to)));
            let ends = to.0 == 1 || to == line.last();
            prop_assert!(by == 0 || ends || (to > start) == (by > 0) && to != start, "{start:?} {to:?}");
        }
    }
}
