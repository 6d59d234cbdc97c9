//! How bad a finding or an event is.

use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;

/// The worst severity is the greatest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, IntoStaticStr)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase", const_into_str)]
pub enum Severity {
    /// The cluster is still healthy with a note.
    Note,
    Warning,
    Critical,
}

impl Severity {
    pub const fn as_str(self) -> &'static str {
        self.into_str()
    }
}
