//! Saves, copies and lists snapshots. The file format is in [`crate::snapshot`].

pub(crate) mod copy;
pub(crate) mod drill_check;
pub(in crate::ops) mod known;
pub(in crate::ops) mod list;
pub(crate) mod other_tools;
pub(in crate::ops) mod partial_file;
pub(in crate::ops) mod plan;
pub(crate) mod save;
pub(crate) mod source;
pub(crate) mod space;
pub(crate) mod stream;
pub(crate) mod v2_keys;
mod writer;

use serde::{Deserialize, Serialize};

/// How a snapshot is verified before it gets its final name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VerifyLevel {
    /// Checks the checksum of the stream, and the most important pages.
    Fast,
    /// Also checks everything else in the file.
    #[default]
    Full,
    /// Also restores it, and starts etcd from it.
    Drill,
}

/// The format of the time in the name of a snapshot, in UTC.
const TIME_IN_NAME: &str = "%Y%m%dT%H%M%SZ";
