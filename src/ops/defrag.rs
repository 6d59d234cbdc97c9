//! Rolling defragmentation: one voter at a time, the leader last.

pub(super) mod checks;
mod disk_space;
pub(super) mod plan;
pub mod rule;
pub(super) mod schedule;

use serde::{Deserialize, Serialize};

use self::rule::DefragRule;
use crate::model::{Bytes, MemberId};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct DefragOptions {
    /// Empty: every voter.
    pub members: Vec<MemberId>,
    #[serde(rename = "without", skip_serializing_if = "Vec::is_empty")]
    pub excluded: Vec<MemberId>,
    /// Move the leader before its member is defragmented.
    pub move_leader: bool,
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
