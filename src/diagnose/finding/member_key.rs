//! The identity of a member in findings and signals.

use crate::model::{ClusterView, MemberId, MemberView};

/// Identifies a member. The id of a member that has never responded can be unknown.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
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
