//! Finds out whether live keys fill a db, and which ones. The best source that exists decides alone:
//! 1. The measured sizes of the keys, at the current revision: live keys are at least 80% of all bytes.
//! 2. An estimate of these sizes: it is at least 50% of the bytes in use, or 30% if 3 agrees.
//! 3. The counts in the metrics: there are fewer old revisions than a quarter of the keys.
//!
//! Example: a db has 100,000 keys and 10,000 old revisions, and no size is known.
//! Live keys "seem to fill it" (3).

use crate::advice::next_step::{Action, NextStep};
use crate::diagnose::evidence::Evidence;
use crate::model::keys::{KeyLevel, KeySizes, SizeEstimate};
use crate::model::text::shortened;
use crate::model::units::{percent, thousands};
use crate::model::{Bytes, Revision};

/// What fills the db, and the step that makes room.
pub struct LiveKeys {
    pub cause: String,
    pub next: NextStep,
}

pub fn recover() -> NextStep {
    NextStep::with_action("compact, defragment and disarm", Action::Recover)
}

/// Returns `None` if a compaction may free enough of `in_use`.
pub fn find(input: &Evidence<'_>, in_use: Bytes) -> Option<LiveKeys> {
    // After a later write, the keys may be gone.
    if let Some(sizes) = input.current_sizes()
        && Some(sizes.revision) >= input.view.revision
    {
        return from_sizes(input, sizes);
    }
    // If the keys would not fit into the db, the values that were read are not typical.
    if let Some(estimate) = input.sources.size_estimate
        && estimate.total().share_of(in_use) < 2.0
    {
        return from_estimate(input, estimate, in_use);
    }
    from_counts(input, in_use)
}

fn from_estimate(input: &Evidence<'_>, estimate: &SizeEstimate, in_use: Bytes) -> Option<LiveKeys> {
    let total = estimate.total();
    // Pages that are in use can be half empty.
    let min_share = if count_if_most(input).is_some() { 0.3 } else { 0.5 };
    if total.share_of(in_use) < min_share {
        return None;
    }
    let large = estimate.groups.iter().filter(|(_, size)| size.share_of(total) > 0.2);
    let largest = large.max_by_key(|(_, size)| *size).map(|(group, size)| {
        format!(", about {} is {}", percent(size.share_of(total)), shortened(&group.label(), 60))
    });
    // An estimate is no reason to delete keys before a recovery was tried.
    let next = recover().then("if that frees little, delete keys or raise the quota");
    Some(LiveKeys {
        cause: format!("live keys seem to fill it{}", largest.unwrap_or_default()),
        next: input.view.quota_advice(next),
    })
}

fn from_sizes(input: &Evidence<'_>, sizes: &KeySizes) -> Option<LiveKeys> {
    let all = sizes.total.all();
    if sizes.total.live.share_of(all) < 0.8 {
        return None;
    }
    let most = sizes.groups.iter().filter(|(_, size)| size.live.share_of(all) > 0.5);
    let deepest = most.max_by_key(|(group, _)| group.path.len());
    let level = KeyLevel::from_sums(b"", &sizes.groups, &sizes.total);
    let largest = deepest.or_else(|| level.rows(&sizes.groups).next()).map(|(group, size)| {
        format!(", {} is {}", percent(size.live.share_of(all)), shortened(&group.label(), 60))
    });
    let first = input.view.quota_advice("delete keys that you do not need, or raise the quota");
    Some(LiveKeys {
        cause: format!("live keys fill the db{}", largest.unwrap_or_default()),
        next: first.then(recover()),
    })
}

/// Returns the number of live keys if there are few old revisions.
/// The counts cannot show that these are large.
pub fn count_if_most(input: &Evidence<'_>) -> Option<u64> {
    let keys = input.fresh_metrics().filter_map(|sample| sample.keys).max()?;
    let (kept, compact_revision) = input.kept_revisions()?;
    // Before the first compaction, the kept revisions include the one that has created each key.
    let old = if compact_revision == Revision(0) { kept.saturating_sub(keys + 1) } else { kept };
    if old < keys / 4 { Some(keys) } else { None }
}

fn from_counts(input: &Evidence<'_>, in_use: Bytes) -> Option<LiveKeys> {
    let keys = count_if_most(input)?;
    let size = Bytes(in_use.0.checked_div(keys)?);
    let next = NextStep::with_action("see which keys fill it", Action::ShowSizes)
        .then("delete keys or raise the quota, then compact, defragment and disarm");
    Some(LiveKeys {
        cause: format!("{} live keys of about {size} seem to fill it", thousands(keys)),
        next: input.view.quota_advice(next),
    })
}
