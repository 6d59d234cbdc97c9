//! Text with parts: words, members, values, keys and commands. It becomes a string only when it is shown.

use std::borrow::Cow;
use std::cell::Cell;
use std::fmt;

use itertools::Itertools;
use serde::{Deserialize, Serialize};
use unicode_width::UnicodeWidthStr;

use super::named_member::{DEFAULT_MEMBER_NAME, MemberGroup, NamedMember};
use super::printable;
use crate::model::{MemberKey, UntrustedText};

const MEMBER_NOUN: &str = "member ";

/// Builds a [`Sentence`] as `format!` builds a string: `sentence!("{} has {free} free", m)`.
///
/// A member, a [`Part`] or another sentence keeps its parts, both in `{}` and in `{name}`. All else becomes
/// words. To get only the words of a sentence, pass its `to_string()`.
#[macro_export]
macro_rules! sentence {
    ($format:literal $(, $part:expr)* $(,)?) => {{
        $crate::model::Sentence::from_format(format_args!($format $(, Into::<$crate::model::Sentence>::into($part))*))
    }};
}
pub use sentence;

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Part {
    Member(NamedMember),
    Members(MemberGroup),
    /// Where a problem is. Shown as ` on m1, m2`.
    Place(MemberGroup),
    /// The place of a problem whose sentence has one member as its example. Shown as `; this affects m1, m2`.
    Affected(MemberGroup),
    /// The cluster in the title of an operation. Shown as ` of prod`.
    Cluster(String),
    /// A measurement with its unit.
    Value(String),
    /// A flag of etcd, without its dashes. A host can have the same setting in another spelling.
    Flag(String),
    /// A key of the dashboard.
    Key(String),
    /// A command line, quoted for a shell. The user copies it, so it must stay whole.
    Command(String),
    /// The punctuation before a detail. A narrow place can end the sentence before it.
    Detail(String),
    /// A message of etcd or of its supervisor. It is stored as words.
    #[serde(skip)]
    Quote(UntrustedText),
    /// A time of day. The dashboard shows it in its time zone. It is printed and stored as words, in UTC.
    #[serde(skip)]
    Time(jiff::Timestamp),
    #[serde(untagged)]
    Words(String),
}

impl Part {
    /// The place of a value that [`Sentence::with_value`] sets later.
    pub const VALUE: Self = Self::Value(String::new());

    /// Returns whether it has no words, or no members.
    pub const fn is_empty(&self) -> bool {
        match self {
            Self::Words(words) => words.is_empty(),
            Self::Members(group) => group.members.is_empty(),
            _ => false,
        }
    }

    fn text(&self) -> Cow<'_, str> {
        match self {
            Self::Words(text)
            | Self::Value(text)
            | Self::Key(text)
            | Self::Command(text)
            | Self::Detail(text) => text.into(),
            Self::Quote(quote) => quote.printable(),
            Self::Time(at) => at.strftime("%T UTC").to_string().into(),
            Self::Flag(name) => format!("--{name}").into(),
            Self::Member(member) => member.label().into(),
            Self::Cluster(name) => format!(" of {name}").into(),
            Self::Members(_) | Self::Place(_) | Self::Affected(_) => {
                self.as_group().map_or_default(|(words, group)| format!("{words}{}", group.label())).into()
            }
        }
    }

    fn named_members(&self) -> &[NamedMember] {
        match self {
            Self::Member(member) => std::slice::from_ref(member),
            Self::Members(group) | Self::Place(group) | Self::Affected(group) => &group.members,
            _ => &[],
        }
    }

    fn named_members_mut(&mut self) -> &mut [NamedMember] {
        match self {
            Self::Member(member) => std::slice::from_mut(member),
            Self::Members(group) | Self::Place(group) | Self::Affected(group) => &mut group.members,
            _ => &mut [],
        }
    }

    fn escape(&mut self) {
        if let Self::Words(text)
        | Self::Cluster(text)
        | Self::Value(text)
        | Self::Flag(text)
        | Self::Detail(text)
        | Self::Key(text)
        | Self::Command(text) = self
        {
            *text = printable(text).into_owned();
        }
        for member in self.named_members_mut() {
            member.name = printable(&member.name).into_owned();
        }
    }

    /// Returns the members of a part that has several, and the words before them.
    pub const fn as_group(&self) -> Option<(&'static str, &MemberGroup)> {
        match self {
            Self::Members(group) => Some(("", group)),
            Self::Place(group) => Some((" on ", group)),
            Self::Affected(group) => Some(("; this affects ", group)),
            _ => None,
        }
    }

    const fn as_place(&self) -> Option<&MemberGroup> {
        if let Self::Place(group) | Self::Affected(group) = self { Some(group) } else { None }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Sentence::from(self).fmt(f)
    }
}

impl fmt::Display for NamedMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Sentence::from(self).fmt(f)
    }
}

impl fmt::Display for MemberGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Part::Members(self.clone()).fmt(f)
    }
}

/// One line of text with parts. All parts are safe to print.
///
/// [`Display`](fmt::Display) makes plain text. `Serialize` writes the parts, for journals and recordings.
/// `Deserialize` escapes them, because a file or a key of etcd is untrusted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(from = "StoredSentence", into = "StoredSentence")]
pub struct Sentence {
    parts: Vec<Part>,
}

/// A sentence that has only words is stored as a string.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum StoredSentence {
    Words(String),
    Parts(Vec<Part>),
}

impl From<Sentence> for StoredSentence {
    fn from(sentence: Sentence) -> Self {
        let sentence = sentence.map_parts(|part| match part {
            Part::Quote(_) | Part::Time(_) => Part::Words(part.text().into_owned()),
            part => part,
        });
        match sentence.parts() {
            [] | [Part::Words(_)] => Self::Words(sentence.to_string()),
            _ => Self::Parts(sentence.parts),
        }
    }
}

impl From<StoredSentence> for Sentence {
    fn from(stored: StoredSentence) -> Self {
        let mut sentence = match stored {
            StoredSentence::Words(words) => words.into(),
            StoredSentence::Parts(parts) => Self { parts },
        };
        sentence.parts.iter_mut().for_each(Part::escape);
        sentence
    }
}

impl Sentence {
    /// See [`sentence!`].
    pub fn from_format(arguments: fmt::Arguments<'_>) -> Self {
        let mut writer = SentenceWriter(Self::default());
        // Only a broken `Display` can fail.
        let _ = fmt::write(&mut writer, arguments);
        writer.0
    }

    /// Returns the items with `separator` between them.
    pub fn join(items: impl IntoIterator<Item: Into<Self>>, separator: &str) -> Self {
        let items = Itertools::intersperse(items.into_iter().map(Into::into), separator.into());
        items.fold(Self::default(), Self::with::<Self>)
    }

    /// Replaces each `{name}` in a text of a table by `value(name)`. With `None`, the braces stay.
    /// It makes one pass, so a value cannot contain a placeholder.
    pub(crate) fn from_template(template: &str, value: impl Fn(&str) -> Option<Self>) -> Self {
        let mut pieces = template.split('{');
        let mut sentence = Self::from(pieces.next().unwrap_or_default());
        for piece in pieces {
            match piece.split_once('}').and_then(|(name, rest)| Some(value(name)?.with(rest))) {
                Some(filled) => sentence.push(filled),
                None => sentence.push(format!("{{{piece}")),
            }
        }
        sentence
    }

    /// Like [`Part::members`], for members that have no row, such as those in the files of etcd.
    pub(crate) fn from_names<'a>(names: impl IntoIterator<Item = &'a UntrustedText>) -> Self {
        Part::Members(names.into_iter().map(NamedMember::from_name).collect_vec().into()).into()
    }

    pub fn parts(&self) -> &[Part] {
        &self.parts
    }

    /// Returns the parts for a reader. etcd's own name `default` is also a word, so it gets `member` before it.
    pub fn shown_parts(&self) -> Vec<Part> {
        let mut shown = Vec::new();
        for part in &self.parts {
            let is_default = matches!(part.named_members(), [only] if only.label() == DEFAULT_MEMBER_NAME);
            let has_noun = matches!(shown.last(), Some(Part::Words(words)) if words.ends_with(MEMBER_NOUN));
            if !is_default || has_noun || self.parts.len() == 1 {
                shown.push(part.clone());
                continue;
            }
            let start = part.as_group().map_or("", |(words, _)| words);
            shown.extend([
                Part::Words(format!("{start}{MEMBER_NOUN}")),
                Part::Member(part.named_members()[0].clone()),
            ]);
        }
        shown
    }

    pub const fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Adds parts at the end.
    pub fn push(&mut self, end: impl Into<Self>) {
        for part in end.into().parts {
            // Two sentences with the same words must be equal, however they were built.
            match (self.parts.last_mut(), part) {
                (Some(Part::Words(words)), Part::Words(more)) => words.push_str(&more),
                (_, part) => self.parts.push(part),
            }
        }
    }

    /// See [`Self::push`].
    #[must_use]
    pub fn with<T: Into<Self>>(mut self, end: T) -> Self {
        self.push(end);
        self
    }

    /// Adds an end that a narrow place can leave out. `separator` is a text such as `: `.
    #[must_use]
    pub fn with_detail(self, separator: &str, detail: impl Into<Self>) -> Self {
        self.with(Part::Detail(separator.into())).with(detail)
    }

    /// Returns the clauses with `; ` between them. All but the first are details.
    pub(crate) fn from_clauses(clauses: impl IntoIterator<Item = Self>) -> Self {
        clauses.into_iter().reduce(|all, next| all.with_detail("; ", next)).unwrap_or_default()
    }

    /// Returns the sentence with as many details as fit into `columns`. The headline alone can be wider.
    #[must_use]
    pub fn shorten(&self, columns: usize) -> Self {
        let ends = self.parts.iter().positions(|part| matches!(part, Part::Detail(_)));
        let mut short = self.clone();
        for end in ends.rev() {
            if short.to_string().width() > columns {
                short.parts.truncate(end);
            }
        }
        short
    }

    /// Adds words before the first detail, so that a narrow place keeps them.
    #[must_use]
    pub(crate) fn with_end_of_headline(mut self, words: Self) -> Self {
        let end = self.parts.iter().take_while(|part| !matches!(part, Part::Detail(_))).count();
        self.parts.splice(end..end, words.parts);
        self
    }

    /// Starts the sentence with a capital letter. Members, commands and names such as `etcd` stay as they are.
    #[must_use]
    pub fn capitalized(mut self) -> Self {
        if let Some(Part::Words(words)) = self.parts.first_mut()
            && !words.starts_with("etcd")
            && let Some(first) = words.get_mut(..1)
        {
            first.make_ascii_uppercase();
        }
        self
    }

    /// Returns each member once, in the order of the sentence.
    pub fn members(&self) -> impl Iterator<Item = &NamedMember> {
        self.parts.iter().flat_map(Part::named_members).unique_by(|&m| &m.key)
    }

    /// Returns whether the first member that it names is this one.
    pub fn is_about(&self, member: &MemberKey) -> bool {
        self.members().next().is_some_and(|named| named.key == *member)
    }

    pub(in crate::model) fn members_mut(&mut self) -> impl Iterator<Item = &mut NamedMember> {
        self.parts.iter_mut().flat_map(Part::named_members_mut)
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

    /// Replaces each part by the result of `change`.
    #[must_use]
    pub fn map_parts(self, change: impl FnMut(Part) -> Part) -> Self {
        Self::join(self.parts.into_iter().map(change), "")
    }

    /// Removes the [`Part::Cluster`] with this name, for a screen that shows the name already.
    #[must_use]
    pub fn without_cluster(mut self, name: &str) -> Self {
        self.parts.retain(|part| !matches!(part, Part::Cluster(own) if own == name));
        self
    }

    /// Returns whether the sentences differ at most in their values.
    pub fn is_same_statement(&self, other: &Self) -> bool {
        self.parts_without_values().eq(other.parts_without_values())
    }

    fn parts_without_values(&self) -> impl Iterator<Item = &Part> {
        self.parts.iter().filter(|part| !matches!(part, Part::Value(_)))
    }

    /// Sets each [`Part::VALUE`].
    #[must_use]
    pub(crate) fn with_value(self, value: &str) -> Self {
        self.map_parts(|part| if part == Part::VALUE { Part::Value(value.into()) } else { part })
    }
}

impl From<Part> for Sentence {
    fn from(part: Part) -> Self {
        Self { parts: if part.is_empty() { Vec::new() } else { vec![part] } }
    }
}

impl From<String> for Sentence {
    fn from(words: String) -> Self {
        Part::Words(words).into()
    }
}

impl From<&str> for Sentence {
    fn from(words: &str) -> Self {
        words.to_owned().into()
    }
}

impl From<UntrustedText> for Sentence {
    fn from(text: UntrustedText) -> Self {
        text.to_string().into()
    }
}

impl From<NamedMember> for Sentence {
    fn from(member: NamedMember) -> Self {
        Part::Member(member).into()
    }
}

impl<T: Clone + Into<Self>> From<&T> for Sentence {
    fn from(value: &T) -> Self {
        value.clone().into()
    }
}

thread_local! {
    /// A `Formatter` passes only text to its writer. So a sentence offers its parts here, during one empty write.
    /// A [`SentenceWriter`] takes them. Any other writer, such as that of `to_string`, leaves them and gets text.
    static OFFERED_PARTS: Cell<Option<Sentence>> = const { Cell::new(None) };
}

impl fmt::Display for Sentence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        OFFERED_PARTS.set(Some(self.clone()));
        let result = f.write_str("");
        let is_taken = OFFERED_PARTS.take().is_none();
        if is_taken {
            return result;
        }
        f.pad(&self.shown_parts().iter().map(Part::text).collect::<String>())
    }
}

/// Collects the output of `format_args!` for [`sentence!`].
struct SentenceWriter(Sentence);

impl fmt::Write for SentenceWriter {
    fn write_str(&mut self, words: &str) -> fmt::Result {
        match OFFERED_PARTS.take() {
            Some(parts) => self.0.push(parts),
            None => self.0.push(words),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::healthy;

    #[test]
    fn members_and_parts_stay_parts_and_other_values_become_words() {
        let (view, count) = (healthy(1), 2);
        let inner = sentence!("run {}", Part::Command("ls".into()));
        let expected = [
            Part::Member(NamedMember::of(&view.members[0])),
            Part::Words(" has 2: run ".into()),
            Part::Command("ls".into()),
        ];
        assert_eq!(sentence!("{} has {count}: {}", &view.members[0], inner).parts(), expected);
    }

    #[test]
    fn named_argument_keeps_its_parts() {
        let member = NamedMember::from_name(&"m1".into());
        let command = Part::Command("ls".into());
        let inner = sentence!("on {}", &member);
        let expected = sentence!("{}: run {} {}", &member, &command, &inner);
        assert_eq!(expected.parts().len(), 5);
        assert_eq!(sentence!("{member}: run {command} {inner}").parts(), expected.parts());
    }

    #[test]
    fn string_that_is_made_while_a_sentence_is_written_has_the_words() {
        let member = NamedMember::from_name(&"m1".into());
        let loud = [&member].into_iter().format_with("", |m, write| write(&m.to_string().to_uppercase()));
        let line = sentence!("{loud} is {}", format!("{member:>3}"));
        assert_eq!(line.parts(), [Part::Words("M1 is  m1".into())]);
    }

    #[test]
    fn member_keeps_its_name_at_the_start_of_a_sentence() {
        let member = NamedMember::from_name(&"alpha".into());
        let sentences = [sentence!("{} votes", member), "etcd votes".into(), "it votes".into()];
        assert_eq!(sentences.map(Sentence::capitalized), ["alpha votes", "etcd votes", "It votes"]);
    }

    #[test]
    fn member_with_the_default_name_is_called_a_member() {
        let member = NamedMember::from_name(&DEFAULT_MEMBER_NAME.into());
        let place = Part::Place(vec![member.clone()].into());
        let sentences = [
            sentence!("{member}'s disk"),
            sentence!("slow{place}"),
            sentence!("member {member}"),
            member.into(),
        ];
        assert_eq!(
            sentences,
            ["member default's disk", "slow on member default", "member default", "default"]
        );
    }

    #[test]
    fn template_keeps_unknown_braces_and_does_not_fill_values() {
        let filled =
            Sentence::from_template("{a} {\"b\":{a}} {c} {", |name| (name == "a").then(|| "{a}!".into()));
        assert_eq!(filled, "{a}! {\"b\":{a}!} {c} {");
    }

    #[test]
    fn narrow_place_loses_whole_details_from_the_end() {
        let line = sentence!("a: b").with_detail("; ", "c").with_detail(", ", "d");
        assert_eq!(
            [10, 9, 6, 1].map(|columns| line.shorten(columns).to_string()),
            ["a: b; c, d", "a: b; c", "a: b", "a: b"]
        );
    }

    #[test]
    fn place_names_some_members_in_a_fixed_order_and_has_one_word_for_all() {
        for (size, count, place) in [(3, 1, "m1"), (3, 2, "m1, m2"), (3, 3, "all members"), (1, 1, "m1")] {
            let view = healthy(size);
            let members = Part::place(&view, view.members[..count].iter().rev());
            let line = sentence!("lag is {}{}", Part::VALUE, members).with_value("7");
            assert_eq!(line, format!("lag is 7 on {place}"));
            assert_eq!(line.members().count(), count);
        }
    }

    #[test]
    fn each_text_from_a_file_is_escaped() {
        let member = r#"{"key":{"label":"a"},"name":"TEXT"}"#;
        let group = format!(r#"{{"members":[{member}],"is_whole_cluster":false}}"#);
        let mut files =
            vec![r#""TEXT""#.to_owned(), r#"["TEXT"]"#.into(), format!(r#"[{{"member":{member}}}]"#)];
        files.extend(["members", "place", "affected"].map(|part| format!(r#"[{{"{part}":{group}}}]"#)));
        files.extend(["cluster", "value", "key", "command"].map(|part| format!(r#"[{{"{part}":"TEXT"}}]"#)));
        for file in files {
            let read: Sentence = serde_json::from_str(&file.replace("TEXT", r"\u001b[2J")).unwrap();
            assert!(read.ends_with(r"\x1b[2J"), "{file}");
        }
    }

    #[test]
    fn quote_is_stored_as_words() {
        let line = sentence!("it says: {}", Part::Quote("a\n".into()));
        assert_eq!(serde_json::to_value(&line).unwrap(), line.to_string());
    }

    #[test]
    fn title_loses_only_the_cluster_with_the_given_name() {
        let title = sentence!("Deleting keys{}", Part::Cluster("keys".into()));
        assert_eq!(title.clone().without_cluster("keys"), "Deleting keys");
        assert_eq!(title.without_cluster("prod"), "Deleting keys of keys");
    }

    #[test]
    fn file_has_full_names_and_only_members_are_shortened_again() {
        let mut view = healthy(2).view;
        view.members[0].name = "cp1.lan".into();
        view.shorten_names();
        let stored = serde_json::to_string(&sentence!("save {} as cp1.lan", &view.members[0])).unwrap();
        let read: Sentence = serde_json::from_str(&stored).unwrap();
        assert_eq!(read, "save cp1.lan as cp1.lan");
        assert_eq!(read.with_short_names(&view), "save cp1 as cp1.lan");
    }
}
