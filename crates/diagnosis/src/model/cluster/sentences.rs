//! The members of a view as parts of a sentence.

use itertools::Itertools;

use crate::model::text::printable;
use crate::model::{
    AlarmKind, ClusterView, MemberGroup, MemberId, MemberKey, MemberView, NamedMember, Order, Ordered, Part,
    Sentence, sentence,
};

impl MemberKey {
    pub fn of(m: &MemberView) -> Self {
        match m.id {
            Some(id) => Self::Id(id),
            None => Self::Label(m.full_label()),
        }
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

impl NamedMember {
    pub fn of(m: &MemberView) -> Self {
        Self { key: MemberKey::of(m), name: m.full_label(), short_name: m.short_name.clone() }
    }

    /// Uses a name from another source than the row, such as the files of the member. It must be safe to
    /// print.
    pub(crate) fn with_label(row: Option<&MemberView>, name: String) -> Self {
        let key = match row {
            Some(m) => MemberKey::of(m),
            None => MemberKey::Label(name.clone()),
        };
        Self { key, name, short_name: None }
    }
}

impl MemberGroup {
    /// Sorts the members as the tables do, so that the text does not change with their values.
    pub fn new(view: &ClusterView, members: impl IntoIterator<Item = NamedMember>) -> Self {
        let mut members = members.into_iter().unique_by(|m| m.key.clone()).collect_vec();
        members.order_by_key(|named| view.members.iter().position(|m| MemberKey::of(m) == named.key));
        let mut listed = view.members.iter().filter(|m| m.listed).map(MemberKey::of);
        let is_whole_cluster =
            view.member_count() > 1 && listed.all(|key| members.iter().any(|m| m.key == key));
        Self { members, is_whole_cluster }
    }
}

impl Part {
    /// Names each member.
    pub fn members<'a>(members: impl IntoIterator<Item = &'a MemberView>) -> Self {
        Self::Members(members.into_iter().map(NamedMember::of).collect_vec().into())
    }

    pub fn place<'a>(view: &ClusterView, members: impl IntoIterator<Item = &'a MemberView>) -> Self {
        Self::Place(MemberGroup::new(view, members.into_iter().map(NamedMember::of)))
    }
}

impl Sentence {
    /// Links the members of [`Self::from_names`] to their rows, if they have one.
    #[must_use]
    pub(crate) fn with_rows(mut self, view: &ClusterView) -> Self {
        for member in self.members_mut() {
            if let Some(m) = view.members.iter().find(|m| m.label() == member.name) {
                *member = NamedMember::of(m);
            }
        }
        self
    }

    #[must_use]
    pub fn with_full_names(mut self) -> Self {
        self.members_mut().for_each(|member| member.short_name = None);
        self
    }

    /// Gives the members the short names of `view`, for a sentence from a file or from another process.
    #[must_use]
    pub fn with_short_names(mut self, view: &ClusterView) -> Self {
        for member in self.members_mut() {
            if let Some(m) = member.key.find(view).filter(|m| m.full_label() == member.name) {
                member.short_name.clone_from(&m.short_name);
            } else if member.short_name.is_none() {
                member.short_name = view.named_as(&member.name).short_name;
            }
        }
        self
    }
}

impl From<&MemberView> for Sentence {
    fn from(m: &MemberView) -> Self {
        NamedMember::of(m).into()
    }
}

impl MemberView {
    /// Returns its name and state as a clause, such as `m2 is hung`.
    pub fn describe_state(&self) -> Sentence {
        sentence!("{} {}", self, self.state.predicate(1))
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

    /// Returns the names of the members that raised the alarm. It is empty without the alarm.
    pub fn alarm_members(&self, kind: AlarmKind) -> Sentence {
        let members = self.alarm_member_ids(kind).map(|id| self.named(id));
        Sentence::join(members.ordered_by(|a, b| a.label().cmp(b.label())), ", ")
    }
}
