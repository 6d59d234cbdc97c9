//! Rolling defragmentation: one voter at a time, the leader last.

pub(in crate::ops) mod checks;
pub(in crate::ops) mod crash;
pub(crate) mod gain;
pub(crate) mod leader;
mod liveness;
pub(crate) mod plan;
pub mod rule;

use serde::{Deserialize, Serialize};

use self::rule::DefragRule;
use crate::model::{Bytes, MemberId};

/// Which members are defragmented, and the steps before and after that.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct DefragOptions {
    /// An empty list means every voter.
    pub members: Vec<MemberId>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub excluded: Vec<MemberId>,
    /// Skip members that would reclaim almost nothing. See [`gain`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub needs_gain: bool,
    /// These members are defragmented also without a gain.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub forced: Vec<MemberId>,
    /// Whether the leader is moved before its defragmentation. For `None`, see [`leader`].
    pub move_leader: Option<bool>,
    /// Defragment only members for which this is true when it is their turn.
    pub rule: Option<DefragRule>,
    /// The quota that the rule assumes for members that do not report theirs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quota: Option<Bytes>,
    /// Compact first, and keep this number of revisions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compact: Option<u64>,
    /// Disarm NOSPACE afterwards, if it is raised.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub disarm: bool,
}

impl DefragOptions {
    /// Adds a member to the plan or removes it. After a compaction, it still needs a gain.
    pub(crate) fn select(&mut self, member: MemberId, is_selected: bool) {
        self.excluded.retain(|id| *id != member);
        self.forced.retain(|id| *id != member);
        if !is_selected {
            self.excluded.push(member);
        } else if self.compact.is_none() {
            self.forced.push(member);
        }
    }

    pub(in crate::ops) fn needs_gain_of(&self, member: MemberId) -> bool {
        self.needs_gain && !self.forced.contains(&member)
    }
}
