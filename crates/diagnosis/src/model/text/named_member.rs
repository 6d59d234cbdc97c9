//! Members as parts of a sentence.

use itertools::Itertools;
use serde::{Deserialize, Serialize};

use crate::model::{MemberId, UntrustedText};

/// The `--name` that etcd has if none is set.
pub const DEFAULT_MEMBER_NAME: &str = "default";

/// Identifies a member. The id of a member that has never responded can be unknown.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberKey {
    Id(MemberId),
    Label(String),
}

/// A member in a sentence. It keeps its name after it has left the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NamedMember {
    pub key: MemberKey,
    /// See [`MemberView::full_label`](crate::model::MemberView::full_label).
    pub name: String,
    /// No file stores it, because it changes with the other members.
    #[serde(skip)]
    pub(in crate::model) short_name: Option<String>,
}

impl NamedMember {
    /// Names a member that is known only from the files of etcd.
    pub(crate) fn from_name(name: &UntrustedText) -> Self {
        Self { key: MemberKey::Label(name.to_string()), name: name.to_string(), short_name: None }
    }

    /// Returns the short name if there is one.
    pub fn label(&self) -> &str {
        self.short_name.as_ref().unwrap_or(&self.name)
    }
}

/// Some members. They are shown as `m1, m2`, or as `all members`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct MemberGroup {
    pub members: Vec<NamedMember>,
    pub is_whole_cluster: bool,
}

impl From<Vec<NamedMember>> for MemberGroup {
    fn from(members: Vec<NamedMember>) -> Self {
        Self { members, is_whole_cluster: false }
    }
}

impl MemberGroup {
    pub(super) fn label(&self) -> String {
        if self.is_whole_cluster {
            return "all members".into();
        }
        self.members.iter().map(NamedMember::label).join(", ")
    }
}
