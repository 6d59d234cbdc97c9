//! The store of the v2 API, which etcd has up to 3.5. It is not in the db, so no snapshot has it.

use serde::{Deserialize, Serialize};

/// What the v2 API of a member shows. It hides etcd's own entries, and names that start with `_`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum V2Store {
    /// The store can still have data.
    ApiOff,
    /// The v2 API has its own users, and its authentication is on.
    AccessDenied,
    Empty,
    /// A directory stays when its last key is deleted, or expires.
    OnlyDirectories,
    HasKeys,
}
