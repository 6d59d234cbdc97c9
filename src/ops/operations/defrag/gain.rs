//! Decides whether the defragmentation of a member is worth its stall. No I/O.
//!
//! A member has no gain if less than 2% of its db, or less than 1 MiB, is reclaimable. A plan with
//! [`DefragOptions::needs_gain`] skips it, and any other plan warns. If the plan compacts first, the engine decides
//! after the compaction.
//!
//! etcd updates the size in use only with later writes. So no member is skipped under NOSPACE, or if an idle
//! cluster was compacted after the last defragmentation of that member.
//!
//! Example: a run was stopped after m2 and m3. Each of them has 24 KiB of 10 MiB reclaimable, so the next plan has
//! only m1.

use itertools::Itertools;

use super::DefragOptions;
use crate::model::{Bytes, ClusterView, MemberView, Part, Sentence, sentence};
use crate::ops::operations::disarm::may_be_in_use_stale;
use crate::ops::plan::builder::PlanBuilder;

/// Writes free some pages in each new file at once.
const MIN_GAIN: Bytes = Bytes(1 << 20);

/// Returns `None` if the member has a gain, or may have one.
pub(in crate::ops) fn reason_to_skip(view: &ClusterView, m: &MemberView) -> Option<String> {
    if view.has_no_space() {
        return None;
    }
    let gain = small_gain(m)?;
    Some(format!("it would reclaim only {gain} of {}", m.db_size()?))
}

fn small_gain(m: &MemberView) -> Option<Bytes> {
    let size = m.db_size()?;
    let gain = size.saturating_sub(m.in_use()?);
    if gain < MIN_GAIN.max(Bytes(size.0 / 50)) { Some(gain) } else { None }
}

/// Returns the advice for a plan that reclaims little, if a compaction may change that.
pub fn advise_on_old_revisions(view: &ClusterView) -> Option<&'static str> {
    if view.old_revisions() > view.revisions_to_keep() {
        return Some("To free old revisions, compact first");
    }
    None
}

impl PlanBuilder<'_> {
    pub(super) fn is_in_use_current(&self, m: &MemberView) -> bool {
        // A command does not know the write rate. It sees that no write has followed a compaction of all revisions.
        let is_idle = self.input.is_idle || self.input.evidence.old_revisions() <= 1;
        if !is_idle || !may_be_in_use_stale(m) {
            return true;
        }
        let past = self.input.defragmentations.finished(&self.input.evidence);
        let defragmented_at = past.iter().filter(|old| Some(old.member) == m.id).map(|old| old.from).max();
        let compacted_at = m.metrics.as_ref().and_then(|metrics| metrics.compacted_at);
        // Without the time of the compaction, any known defragmentation counts.
        defragmented_at > compacted_at
    }

    pub(super) fn gain_check(&mut self, targets: &[&MemberView], options: &DefragOptions) {
        let members = targets.iter().copied().filter(|m| small_gain(m).is_some()).collect_vec();
        if members.is_empty() || self.compacts() {
            return;
        }
        let evidence = &self.input.evidence;
        let names = Part::members(members.iter().copied());
        let mut line = sentence!("the defragmentation of {} reclaims almost nothing", names);
        let mut advice = Vec::<Sentence>::new();
        if evidence.has_no_space() || !members.iter().all(|m| self.is_in_use_current(m)) {
            advice.push("Until clients write, the size in use can be from before the last compaction".into());
        } else if !options.needs_gain && options.members.len() != 1 {
            advice.push(sentence!("To skip that, add {}", Part::Command(flag_to_skip(&members, targets))));
        }
        advice.extend(advise_on_old_revisions(evidence).map(Sentence::from));
        for sentence in advice {
            line = line.with_detail(". ", sentence);
        }
        self.warn(line);
    }
}

fn flag_to_skip(members: &[&MemberView], targets: &[&MemberView]) -> String {
    if members.len() == targets.len() {
        return "--rule dbFragmented".into();
    }
    format!("--exclude={}", members.iter().map(|m| m.argument()).join(","))
}

#[cfg(test)]
mod tests;
