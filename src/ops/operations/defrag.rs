//! Rolling defragmentation: one voter at a time, the leader last.

pub(in crate::ops) mod checks;
pub(in crate::ops) mod crash;
pub(crate) mod leader;
mod liveness;
pub(in crate::ops) mod plan;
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
