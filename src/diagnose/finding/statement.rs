//! The sentence of a finding, as parts that become text when it is shown.

use itertools::Itertools;

use super::member_key::MemberKey;
use crate::model::MemberView;

/// [`Part::Others`] gives only the number of more members.
const MAX_OTHER_NAMES: usize = 3;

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

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
    Text(String),
    Member(NamedMember),
    /// Shown as `m1, m2`.
    Members(Vec<NamedMember>),
    /// Shown as `; m2, m3 too`, or as nothing without members.
    Others(Vec<NamedMember>),
    /// The measurement of the finding: its value, or its peak in the past tense.
    Value,
}

impl Part {
    pub fn members<'a>(members: impl IntoIterator<Item = &'a MemberView>) -> Self {
        Self::Members(members.into_iter().map(NamedMember::of).collect())
    }

    /// Returns the end of a statement about the worst member. `members` must not include that one.
    pub fn others<'a>(members: impl IntoIterator<Item = &'a MemberView>) -> Self {
        Self::Others(members.into_iter().map(NamedMember::of).collect())
    }

    fn named_members(&self) -> &[NamedMember] {
        match self {
            Self::Member(member) => std::slice::from_ref(member),
            Self::Members(members) | Self::Others(members) => members,
            Self::Text(_) | Self::Value => &[],
        }
    }

    fn render(&self, value: &str) -> String {
        let labels = self.named_members().iter().map(|m| &m.label).join(", ");
        match self {
            Self::Text(text) => text.clone(),
            Self::Member(_) | Self::Members(_) => labels,
            Self::Others(members) => match members.len() {
                0 => String::new(),
                1..=MAX_OTHER_NAMES => format!("; {labels} too"),
                count => format!("; {count} other members too"),
            },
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
    fn few_other_members_are_named_and_many_are_counted() {
        let members = healthy(5).view.members;
        for (count, end) in [(1, ""), (4, "; m2, m3, m4 too"), (5, "; 4 other members too")] {
            let line = statement![&members[0], " has ", Part::Value, Part::others(&members[1..count])];
            assert_eq!(line.render("7"), format!("m1 has 7{end}"));
            assert_eq!(line.members().count(), count);
        }
    }
}
