//! The sentence of a finding, as parts that become text when it is shown.

use std::fmt;

use itertools::Itertools;

use super::member_key::MemberKey;
use crate::model::{ClusterView, MemberView};

/// Builds a [`Statement`] from texts, members, parts and other statements.
macro_rules! statement {
    ($($part:expr),* $(,)?) => {
        $crate::diagnose::Statement::default()$(.with($part))*
    };
}
pub(crate) use statement;

/// A member in a statement. It keeps its label after it has left the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedMember {
    pub key: MemberKey,
    pub label: String,
}

impl NamedMember {
    pub fn of(m: &MemberView) -> Self {
        Self { key: MemberKey::of(m), label: m.label() }
    }

    /// Uses a name from another source than the row, such as the files of the member.
    pub fn with_label(row: Option<&MemberView>, label: String) -> Self {
        Self { key: row.map_or_else(|| MemberKey::Label(label.clone()), MemberKey::of), label }
    }
}

/// Some members. They are shown as `m1, m2`, or as `all members`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberGroup {
    pub members: Vec<NamedMember>,
    is_whole_cluster: bool,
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
        write!(f, "{}", self.members.iter().map(|m| &m.label).format(", "))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
    Text(String),
    Member(NamedMember),
    Members(MemberGroup),
    /// Where the problem is. Shown as ` on m1, m2`, or in a column of its own.
    Place(MemberGroup),
    /// The place of a problem whose sentence has one member as its example. Shown as `; this affects m1, m2`.
    Affected(MemberGroup),
    /// The measurement of the finding: its value, or its peak in the past tense.
    Value,
}

impl Part {
    /// Names each member.
    pub fn members<'a>(members: impl IntoIterator<Item = &'a MemberView>) -> Self {
        Self::Members(members.into_iter().map(NamedMember::of).collect_vec().into())
    }

    pub fn place<'a>(view: &ClusterView, members: impl IntoIterator<Item = &'a MemberView>) -> Self {
        Self::Place(MemberGroup::new(view, members.into_iter().map(NamedMember::of)))
    }

    fn named_members(&self) -> &[NamedMember] {
        match self {
            Self::Member(member) => std::slice::from_ref(member),
            Self::Members(group) | Self::Place(group) | Self::Affected(group) => &group.members,
            Self::Text(_) | Self::Value => &[],
        }
    }

    const fn as_place(&self) -> Option<&MemberGroup> {
        if let Self::Place(group) | Self::Affected(group) = self { Some(group) } else { None }
    }

    fn render(&self, value: &str) -> String {
        match self {
            Self::Text(text) => text.clone(),
            Self::Member(member) => member.label.clone(),
            Self::Members(group) => group.to_string(),
            Self::Place(group) => format!(" on {group}"),
            Self::Affected(group) => format!("; this affects {group}"),
            Self::Value => value.to_owned(),
        }
    }
}

/// One line about a problem. All texts are safe to print.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Statement {
    parts: Vec<Part>,
}

impl Statement {
    /// Adds parts at the end.
    pub fn push(&mut self, end: impl Into<Self>) {
        self.parts.extend(end.into().parts);
    }

    /// See [`Self::push`].
    #[must_use]
    pub fn with(mut self, end: impl Into<Self>) -> Self {
        self.push(end);
        self
    }

    /// Returns each member once, in the order of the sentence.
    pub fn members(&self) -> impl Iterator<Item = &NamedMember> {
        self.parts.iter().flat_map(Part::named_members).unique_by(|&m| &m.key)
    }

    /// Returns the members of [`Part::Place`] or [`Part::Affected`].
    pub fn place(&self) -> Option<&MemberGroup> {
        self.parts.iter().find_map(Part::as_place)
    }

    /// Says that all members of `group` have the problem of this sentence.
    pub(crate) fn extend_to(&mut self, group: MemberGroup) {
        match self.parts.iter_mut().find(|part| matches!(part, Part::Place(_))) {
            Some(place) => *place = Part::Place(group),
            None if group.members.len() > 1 => self.parts.push(Part::Affected(group)),
            None => {}
        }
    }

    pub(crate) fn render_without_place(&self, value: &str) -> String {
        self.parts.iter().filter(|part| part.as_place().is_none()).map(|part| part.render(value)).collect()
    }

    /// `value` is the text of [`Part::Value`].
    pub(crate) fn render(&self, value: &str) -> String {
        self.parts.iter().map(|part| part.render(value)).collect()
    }
}

impl From<Part> for Statement {
    fn from(part: Part) -> Self {
        Self { parts: vec![part] }
    }
}

impl From<String> for Statement {
    fn from(text: String) -> Self {
        Part::Text(text).into()
    }
}

impl From<&str> for Statement {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl From<NamedMember> for Statement {
    fn from(member: NamedMember) -> Self {
        Part::Member(member).into()
    }
}

impl From<&MemberView> for Statement {
    fn from(m: &MemberView) -> Self {
        NamedMember::of(m).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::healthy;

    #[test]
    fn place_names_some_members_in_a_fixed_order_and_has_one_word_for_all() {
        for (size, count, place) in [(3, 1, "m1"), (3, 2, "m1, m2"), (3, 3, "all members"), (1, 1, "m1")] {
            let view = healthy(size);
            let line =
                statement!["lag is ", Part::Value, Part::place(&view, view.members[..count].iter().rev())];
            assert_eq!(line.render("7"), format!("lag is 7 on {place}"));
            assert_eq!(line.render_without_place("7"), "lag is 7");
            assert_eq!(line.members().count(), count);
        }
    }
}
