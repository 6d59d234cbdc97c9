//! Members as parts of a sentence.

use std::fmt;

use itertools::Itertools;
use serde::{Deserialize, Serialize};

use super::printable;
use crate::model::{ClusterView, MemberId, MemberView, UntrustedText};

/// Identifies a member. The id of a member that has never responded can be unknown.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberKey {
    Id(MemberId),
    Label(String),
}

impl MemberKey {
    pub fn of(m: &MemberView) -> Self {
        m.id.map_or_else(|| Self::Label(m.full_label()), Self::Id)
    }

    /// Returns whether it is the URL of a row that has since got a name from the settings of this host.
    pub(crate) fn is_renamed(&self, view: &ClusterView) -> bool {
        let Self::Label(label) = self else { return false };
        let named = view.members.iter().filter(|m| m.id.is_none() && m.distinct_name.is_some());
        named.filter_map(|m| m.endpoint.as_ref()).any(|endpoint| endpoint.to_string() == *label)
    }

    /// Returns the row of the member.
    pub fn find<'a>(&self, view: &'a ClusterView) -> Option<&'a MemberView> {
        view.members.iter().find(|m| Self::of(m) == *self)
    }
}

/// A member in a sentence. It keeps its name after it has left the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NamedMember {
    pub key: MemberKey,
    /// See [`MemberView::full_label`].
    pub name: String,
    /// No file stores it, because it changes with the other members.
    #[serde(skip)]
    pub(super) short_name: Option<String>,
}

impl NamedMember {
    pub fn of(m: &MemberView) -> Self {
        Self { key: MemberKey::of(m), name: m.full_label(), short_name: m.short_name.clone() }
    }

    /// Uses a name from another source than the row, such as the files of the member. It must be safe to print.
    pub fn with_label(row: Option<&MemberView>, name: String) -> Self {
        let key = row.map_or_else(|| MemberKey::Label(name.clone()), MemberKey::of);
        Self { key, name, short_name: None }
    }

    /// Names a member that is known only from the files of etcd.
    pub fn from_name(name: &UntrustedText) -> Self {
        Self::with_label(None, name.to_string())
    }

    /// Returns the short name if there is one.
    pub fn label(&self) -> &str {
        self.short_name.as_ref().unwrap_or(&self.name)
    }
}

impl fmt::Display for NamedMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.label())
    }
}

impl ClusterView {
    /// Names a member as [`Self::label_of_name`] does, also before it has joined.
    pub fn named_as(&self, name: &str) -> NamedMember {
        let name = printable(name).into_owned();
        let short_name = Some(self.label_of_name(&name)).filter(|label| *label != name);
        let row = self.members.iter().find(|m| m.full_label() == name);
        NamedMember { short_name, ..NamedMember::with_label(row, name) }
    }

    /// Names a member as [`Self::name_of`] does, also if the cluster no longer has it.
    pub fn named(&self, id: MemberId) -> NamedMember {
        match self.member(id) {
            Some(m) => NamedMember::of(m),
            None => NamedMember { key: MemberKey::Id(id), name: self.name_of(id), short_name: None },
        }
    }
}

/// Some members. They are shown as `m1, m2`, or as `all members`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct MemberGroup {
    pub members: Vec<NamedMember>,
    pub is_whole_cluster: bool,
}

impl MemberGroup {
    /// Sorts the members as the tables do, so that the text does not change with their values.
    pub fn new(view: &ClusterView, members: impl IntoIterator<Item = NamedMember>) -> Self {
        let mut members = members.into_iter().unique_by(|m| m.key.clone()).collect_vec();
        members.sort_by_key(|named| view.members.iter().position(|m| MemberKey::of(m) == named.key));
        let mut listed = view.members.iter().filter(|m| m.listed).map(MemberKey::of);
        let is_whole_cluster =
            view.member_count() > 1 && listed.all(|key| members.iter().any(|m| m.key == key));
        Self { members, is_whole_cluster }
    }
}

impl From<Vec<NamedMember>> for MemberGroup {
    fn from(members: Vec<NamedMember>) -> Self {
        Self { members, is_whole_cluster: false }
    }
}

impl fmt::Display for MemberGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_whole_cluster {
            return f.write_str("all members");
        }
        write!(f, "{}", self.members.iter().format(", "))
    }
}
