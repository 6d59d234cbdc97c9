//! The results of a count, of a snapshot and of a watch.
//! Each has a total, so that groups that are missing can be shown as "others".

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::group::{KeyGroup, prefixes};
use super::level::KeyLevel;
use super::sums::Summable;
use super::writes::{WriteCounts, WriterName};
use crate::model::units::thousands;
use crate::model::{Bytes, MemberId, Revision};

/// A recording keeps this many rows of each kind.
const RECORDED_ROWS: usize = 30;

/// Result of a count, of a snapshot or of a watch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyReport {
    Counts(Arc<KeyCounts>),
    Sizes(Arc<KeySizes>),
    Writes(Arc<WriteReport>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyCounts {
    pub at: Timestamp,
    pub member: MemberId,
    pub duration: Duration,
    pub level: KeyLevel,
    pub total: u64,
    pub groups: Vec<(KeyGroup, u64)>,
}

/// Sizes of all levels, from a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeySizes {
    pub at: Timestamp,
    pub member: MemberId,
    pub revision: Revision,
    pub total: GroupSizes,
    /// Of single keys, only the largest ones are listed.
    pub groups: Vec<(KeyGroup, GroupSizes)>,
    /// If false, there were too many prefixes: the smallest ones are missing, or their sums are too low.
    pub is_exact: bool,
    pub largest: Vec<(KeyGroup, Bytes)>,
    pub most_revised: Vec<(KeyGroup, u64)>,
    pub leases_without_keys: u64,
    /// Writes that the snapshot has kept. Only read under NOSPACE.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept_writes: Option<WriteReport>,
}

/// Sizes of the live keys of one level, from their counts and a few values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SizeEstimate {
    /// The group with the most keys is first.
    pub groups: Vec<(KeyGroup, Bytes)>,
    pub others: Bytes,
}

impl SizeEstimate {
    /// Returns the size of the groups and of the other keys.
    pub fn total(&self) -> Bytes {
        Bytes(self.groups.iter().map(|(_, size)| size.0).fold(self.others.0, u64::saturating_add))
    }
}

/// Number and size of the keys of one group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupSizes {
    pub keys: u64,
    pub live: Bytes,
    /// Size of old revisions and tombstones, which a compaction removes.
    pub old: Bytes,
}

/// Writes of all levels, from a watch or from the revisions of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteReport {
    /// `span` ends at this time.
    pub at: Timestamp,
    pub span: Duration,
    pub member: MemberId,
    pub total: WriteCounts,
    /// Number of revisions that the watch did not receive, and that no sample stands for.
    /// Each has at least one write. They are not in `total`.
    pub missed: u64,
    /// Whether the watch has paused at its limit. The sums are then estimates for the whole span.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_sample: bool,
    pub groups: Vec<(KeyGroup, WriteCounts)>,
    /// If false, a group that is missing may still have writes.
    pub is_exact: bool,
    /// The writer with the most writes and bytes comes first.
    pub writers: Vec<(WriterName, WriteCounts)>,
}

impl GroupSizes {
    /// Returns the size of live keys and old revisions together.
    pub fn all(&self) -> Bytes {
        Bytes(self.weight())
    }
}

impl Summable for GroupSizes {
    fn without(self, part: &Self) -> Self {
        let (live, old) = (self.live.saturating_sub(part.live), self.old.saturating_sub(part.old));
        Self { keys: self.keys.saturating_sub(part.keys), live, old }
    }

    fn add(&mut self, other: &Self) {
        self.keys.add(&other.keys);
        self.live.0.add(&other.live.0);
        self.old.0.add(&other.old.0);
    }

    fn weight(&self) -> u64 {
        self.live.0.saturating_add(self.old.0)
    }
}

impl WriteReport {
    /// An older report does not show the current writes. A recording has one every 10 s.
    pub const MAX_AGE: Duration = Duration::from_secs(15);

    /// Keeps only the most written resources, longer prefixes and keys.
    #[must_use]
    pub fn shortened(&self) -> Self {
        let all = self.groups.iter();
        let deeper = all.clone().filter(|(group, _)| group.is_prefix && prefixes(&group.path).count() > 1);
        let keys = all.filter(|(group, _)| !group.is_prefix);
        let mut groups = resources(&self.groups);
        groups.extend(deeper.take(RECORDED_ROWS).cloned());
        groups.extend(keys.take(RECORDED_ROWS).cloned());
        self.with_groups(groups)
    }

    fn with_groups(&self, groups: Vec<(KeyGroup, WriteCounts)>) -> Self {
        let writers = self.writers.iter().take(RECORDED_ROWS).cloned().collect();
        Self { groups, writers, is_exact: false, total: self.total.clone(), ..*self }
    }

    /// Returns the words before a rate that is not exact.
    pub(crate) const fn rate_qualifier(&self) -> &'static str {
        if self.is_sample {
            "sample: about "
        } else if self.missed > 0 {
            "at least "
        } else {
            ""
        }
    }

    /// Divides a count of this report by its seconds.
    #[allow(clippy::cast_precision_loss)] // a rate for people
    pub fn rate(&self, count: u64) -> f64 {
        count as f64 / self.span.as_secs_f64().max(0.001)
    }

    /// Returns a text such as `0.8` or `1,204`.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // a rate is not negative
    pub fn format_rate(&self, count: u64) -> String {
        if count == 0 {
            return "0".into();
        }
        match self.rate(count) {
            ..0.05 => "<0.1".into(),
            rate @ ..9.95 => format!("{rate:.1}"),
            rate => thousands(rate.round() as u64),
        }
    }

    /// Returns the written bytes per second.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // a rate is not negative
    pub fn byte_rate(&self, counts: &WriteCounts) -> Bytes {
        Bytes(self.rate(counts.bytes.0) as u64)
    }
}

impl KeyReport {
    /// Keeps only the largest resources, or first parts of keys. Longer prefixes can contain private names.
    #[must_use]
    pub fn by_resource(&self) -> Self {
        match self {
            Self::Counts(all) => Self::Counts(Arc::new(KeyCounts {
                groups: resources(&all.groups),
                level: KeyLevel::new(b""),
                ..**all
            })),
            Self::Sizes(all) => Self::Sizes(Arc::new(KeySizes {
                groups: resources(&all.groups),
                largest: Vec::new(),
                most_revised: Vec::new(),
                kept_writes: all.kept_writes.as_ref().map(|kept| kept.with_groups(resources(&kept.groups))),
                ..**all
            })),
            Self::Writes(all) => Self::Writes(Arc::new(all.with_groups(resources(&all.groups)))),
        }
    }
}

fn resources<T: Summable>(groups: &[(KeyGroup, T)]) -> Vec<(KeyGroup, T)> {
    KeyLevel::new(b"")
        .rows(groups)
        .filter(|(group, _)| group.is_prefix)
        .take(RECORDED_ROWS)
        .cloned()
        .collect()
}
