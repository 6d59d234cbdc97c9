//! Compaction: removes old revisions.

pub(super) mod checks;
pub(super) mod plan;
mod wait;

use serde::{Deserialize, Serialize};

use crate::model::Revision;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeepRevisions {
    /// The newest revisions, by number.
    Last(u64),
    /// This revision and all newer ones.
    From(Revision),
}
