//! Finds out whether live keys fill a db, and which ones. The best source that exists decides alone:
//! 1. The measured sizes of the keys, at the current revision: live keys are at least 80% of the bytes of all
//!    revisions, and 10% of the bytes in use.
//! 2. An estimate of these sizes: it is at least 50% of the bytes in use, or 30% if 3 agrees.
//! 3. The counts in the metrics: there are fewer old revisions than a quarter of the keys.
//!
//! Live keys are *known* to fill it in case 1, and if the estimate is at least 80% and 3 agrees.
//! Otherwise they "seem to fill it", and the first step measures them.
//!
//! Example: a db has 100,000 keys and 10,000 old revisions, and no size is known.
//! The old revisions can be the large ones, so live keys only seem to fill it (3).

use std::cmp::Reverse;

use itertools::Itertools;

use crate::advice::change::{Change, harmless};
use crate::advice::guide::make_room;
use crate::advice::next_step::{Action, NextStep};
use crate::diagnose::evidence::RuleInput;
use crate::model::keys::{KeyGroup, KeyLevel, KeySizes, SizeEstimate};
use crate::model::text::shortened;
use crate::model::units::{percent, thousands};
use crate::model::{Bytes, MemberView, Ordered, Revision};

/// From this share of the bytes on, a compaction frees too little.
const FULL_SHARE: f64 = 0.8;
/// Below this share of the bytes in use, something else fills the db, such as leases without keys.
const MIN_SHARE_IN_USE: f64 = 0.1;
/// Each group above this share is named.
const LARGE_SHARE: f64 = 0.2;

/// What fills the db.
pub struct LiveKeys {
    pub cause: String,
    /// The largest groups, such as `about 99% is secrets`. Empty if they are unknown.
    pub groups: Vec<String>,
    pub is_known: bool,
}

impl LiveKeys {
    fn new(verb: &str, groups: Vec<String>, is_known: bool) -> Self {
        let mut parts = vec![format!("live keys {verb}")];
        parts.extend_from_slice(&groups);
        Self { cause: parts.join(", "), groups, is_known }
    }

    /// Returns the steps that come before a compaction.
    pub fn advice(&self, input: &RuleInput<'_>) -> NextStep {
        if self.is_known {
            return input.evidence.quota_advice(make_room().measured());
        }
        let look = harmless!("see whether live keys or old revisions fill it").by_action(Action::ShowSizes);
        input.evidence.quota_advice(look.then(make_room().only_if("if live keys fill it")))
    }
}

/// Returns the step for a NOSPACE alarm.
pub fn recover() -> NextStep {
    Change::new("compact, defragment and disarm").by_action(Action::Recover).measured()
}

/// Like [`recover`], for a db in which a recovery alone frees too little.
pub fn recover_after_deletion() -> NextStep {
    Change::from(recover()).only_if("when you have made room")
}

/// Returns `None` if a compaction may free enough of `in_use`.
pub fn find(input: &RuleInput<'_>, in_use: Bytes) -> Option<LiveKeys> {
    // After a later write, the keys may be gone.
    if let Some(sizes) = input.current_sizes()
        && Some(sizes.revision) >= input.evidence.revision
    {
        return from_sizes(sizes, in_use);
    }
    // If the keys would not fit into the db, the values that were read are not typical.
    if let Some(estimate) = input.sources.size_estimate
        && estimate.total().share_of(in_use) < 2.0
    {
        return from_estimate(input, estimate, in_use);
    }
    from_counts(input, in_use)
}

/// Returns whether live keys fill the fullest db, or seem to.
pub(crate) fn fill_db(input: &RuleInput<'_>) -> bool {
    let in_use = input.evidence.responding().filter_map(MemberView::in_use).max();
    in_use.is_some_and(|in_use| find(input, in_use).is_some())
}

/// Returns `None` unless the sizes of the keys leave most of the db to old revisions. `false` means an estimate.
pub(crate) fn are_old_revisions_measured(input: &RuleInput<'_>) -> Option<bool> {
    if fill_db(input) || input.evidence.old_revisions() == 0 {
        return None;
    }
    if let Some(sizes) = input.current_sizes().filter(|sizes| Some(sizes.revision) >= input.evidence.revision)
    {
        return if sizes.total.old > sizes.total.live { Some(true) } else { None };
    }
    input.sources.size_estimate.map(|_| false)
}

fn from_estimate(input: &RuleInput<'_>, estimate: &SizeEstimate, in_use: Bytes) -> Option<LiveKeys> {
    let total = estimate.total();
    let are_most_keys_live = count_if_most(input).is_some();
    // Pages that are in use can be half empty.
    let min_share = if are_most_keys_live { 0.3 } else { 0.5 };
    if total.share_of(in_use) < min_share {
        return None;
    }
    // Each source alone can be wrong: the values that were read may not be typical, and old revisions may be large.
    let is_known = are_most_keys_live && total.share_of(in_use) >= FULL_SHARE;
    let large = estimate.groups.iter().filter(|(_, size)| size.share_of(total) > LARGE_SHARE);
    let groups = describe_groups(large.map(|(group, size)| (group, *size)), total, "about ");
    let verb = if is_known { "fill the db" } else { "seem to fill it" };
    Some(LiveKeys::new(verb, groups, is_known))
}

fn from_sizes(sizes: &KeySizes, in_use: Bytes) -> Option<LiveKeys> {
    let all = sizes.total.all();
    let live = sizes.total.live;
    if live.share_of(all) < FULL_SHARE || live.share_of(in_use) < MIN_SHARE_IN_USE {
        return None;
    }
    let level = KeyLevel::from_sums(b"", &sizes.groups, &sizes.total);
    let mut large =
        level.rows(&sizes.groups).filter(|(_, size)| size.live.share_of(all) > LARGE_SHARE).collect_vec();
    if large.len() < 2 {
        let most = sizes.groups.iter().filter(|(_, size)| size.live.share_of(all) > 0.5);
        let deepest = most.max_by_key(|(group, _)| group.path.len());
        large = deepest.or_else(|| level.rows(&sizes.groups).next()).into_iter().collect();
    }
    let groups = describe_groups(large.into_iter().map(|(group, size)| (group, size.live)), all, "");
    Some(LiveKeys::new("fill the db", groups, true))
}

/// Returns a text such as `about 51% is secrets` for each group, the largest first.
fn describe_groups<'a>(
    groups: impl Iterator<Item = (&'a KeyGroup, Bytes)>,
    total: Bytes,
    qualifier: &str,
) -> Vec<String> {
    let describe = |(group, size): (&KeyGroup, Bytes)| {
        format!("{qualifier}{} is {}", percent(size.share_of(total)), shortened(&group.label(), 60))
    };
    groups.ordered_by_key(|(_, size)| Reverse(*size)).map(describe).collect()
}

/// Returns the number of live keys if there are few old revisions.
/// The counts cannot show that these are large.
fn count_if_most(input: &RuleInput<'_>) -> Option<u64> {
    let keys = input.fresh_metrics().filter_map(|sample| sample.keys).max()?;
    let (kept, compact_revision) = input.kept_revisions()?;
    // Before the first compaction, the kept revisions include the one that has created each key.
    let old = if compact_revision == Revision(0) { kept.saturating_sub(keys + 1) } else { kept };
    if old < keys / 4 { Some(keys) } else { None }
}

fn from_counts(input: &RuleInput<'_>, in_use: Bytes) -> Option<LiveKeys> {
    let keys = count_if_most(input)?;
    let size = Bytes(in_use.0.checked_div(keys)?);
    Some(LiveKeys {
        cause: format!("{} live keys of about {size} each seem to fill it", thousands(keys)),
        groups: Vec::new(),
        is_known: false,
    })
}
