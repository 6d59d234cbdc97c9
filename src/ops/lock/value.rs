//! The value of the cluster lock. `docs/reference/compatibility.md` describes its format.
//! Any client can write the key, so the reader limits the size and escapes each text.

use std::fmt;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::announcement::Announcement;
use crate::host::host_name;
use crate::model::text::{printable, shortened};
use crate::model::{ClusterId, Sentence};
use crate::ops::journal::format::if_readable;
use crate::ops::plan::{Plan, PlanId};

/// A new field needs no new version, because the reader ignores it.
const VERSION: u64 = 1;
/// Enough for the longest texts and the defragmentations of 50 members.
const MAX_VALUE_BYTES: usize = 16 << 10;
const MAX_TEXT_CHARS: usize = 300;
/// A message quotes this much of a value that cannot be read.
const MAX_QUOTED_CHARS: usize = 60;

/// The process that holds the lock, and its operation. It stays the same until the operation ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockHolder {
    pub user: String,
    pub host: String,
    pub process: u32,
    /// Text such as `Rolling defragmentation of prod`.
    pub title: String,
    pub since: Timestamp,
    pub cluster: ClusterId,
    pub plan: PlanId,
}

impl LockHolder {
    pub(super) fn of_this_process(user: &str, plan: &Plan) -> Self {
        let holder = Self {
            user: user.to_owned(),
            host: host_name(),
            process: std::process::id(),
            title: plan.title.to_string(),
            since: Timestamp::now(),
            cluster: plan.cluster,
            plan: plan.id.clone(),
        };
        // The process knows its own lock only if the reader changes no text.
        holder.with_safe_texts()
    }

    fn with_safe_texts(mut self) -> Self {
        for text in [&mut self.user, &mut self.host, &mut self.title, &mut self.plan.0] {
            *text = safe_text(text);
        }
        self
    }
}

/// What etcdtop writes into the key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockRecord {
    version: u64,
    pub holder: LockHolder,
    /// The step that was started last, such as `defragment m2`.
    pub step: Option<String>,
    /// Another release can write values that this one does not know. The holder must stay readable then.
    #[serde(default, deserialize_with = "if_readable")]
    pub announcement: Announcement,
    /// The title of the holder with its parts.
    #[serde(default, rename = "title_parts", deserialize_with = "if_readable")]
    pub title: Option<Sentence>,
    /// `step` with its parts.
    #[serde(default, rename = "step_parts", deserialize_with = "if_readable")]
    pub step_title: Option<Sentence>,
}

impl LockRecord {
    pub(crate) fn new(
        holder: LockHolder,
        title: &Sentence,
        step: Option<&Sentence>,
        announcement: Announcement,
    ) -> Self {
        let title = Some(title.clone());
        let step_title = step.cloned();
        Self {
            version: VERSION,
            holder,
            step: step.map(Sentence::to_string),
            announcement,
            title,
            step_title,
        }
        .with_safe_texts()
    }

    fn with_safe_texts(self) -> Self {
        Self {
            holder: self.holder.with_safe_texts(),
            step: self.step.as_deref().map(safe_text),
            title: self.title.filter(is_safe),
            step_title: self.step_title.filter(is_safe),
            ..self
        }
    }

    /// Leaves out the details if the reader would refuse the value as too long.
    pub(super) fn into_json(mut self) -> String {
        let json = serde_json::json!(self).to_string();
        if json.len() <= MAX_VALUE_BYTES {
            return json;
        }
        self.announcement.defragmentations.clear();
        self.step_title = None;
        serde_json::json!(self).to_string()
    }
}

/// The only field that all versions have.
#[derive(Deserialize)]
struct LockVersion {
    version: u64,
}

/// The parsed value of the key. Each variant means that the lock is held. All texts are safe to print.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockValue {
    Readable(Box<LockRecord>),
    NewerVersion(u64),
    TooLong,
    /// Any other value, shortened.
    Foreign(String),
}

impl LockValue {
    pub fn parse(value: &str) -> Self {
        if value.len() > MAX_VALUE_BYTES {
            return Self::TooLong;
        }
        if let Ok(LockVersion { version }) = serde_json::from_str(value)
            && version > VERSION
        {
            return Self::NewerVersion(version);
        }
        match serde_json::from_str(value) {
            Ok(record @ LockRecord { version: VERSION, .. }) => {
                Self::Readable(Box::new(record.with_safe_texts()))
            }
            _ => Self::Foreign(shortened(&printable(value), MAX_QUOTED_CHARS)),
        }
    }

    /// Returns `None` if the value cannot be read.
    pub fn holder(&self) -> Option<&LockHolder> {
        match self {
            Self::Readable(record) => Some(&record.holder),
            _ => None,
        }
    }

    /// Returns whether the lock names another cluster.
    /// A restore has then brought it back, and no process holds it.
    pub(in crate::ops) fn is_from_snapshot(&self, cluster: ClusterId) -> bool {
        self.holder().is_some_and(|holder| holder.cluster != cluster)
    }

    /// Returns text such as `alice on cp1, process 7`.
    pub(in crate::ops) fn describe_process(&self) -> String {
        match self {
            Self::Readable(record) => {
                let LockHolder { user, host, process, .. } = &record.holder;
                format!("{user} on {host}, process {process}")
            }
            Self::NewerVersion(version) => format!("a newer etcdtop (its lock has version {version})"),
            Self::TooLong => "an unknown process (its lock is too long to read)".into(),
            Self::Foreign(text) => format!("an unknown process (its lock says \"{text}\")"),
        }
    }
}

impl fmt::Display for LockValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let process = self.describe_process();
        match self.holder() {
            Some(LockHolder { title, since, .. }) => {
                write!(f, "{title} by {process}, since {}", since.strftime("%H:%M:%S UTC"))
            }
            None => f.write_str(&process),
        }
    }
}

fn is_safe(sentence: &Sentence) -> bool {
    let text = sentence.to_string();
    safe_text(&text) == text
}

/// A second call does not change the result.
fn safe_text(text: &str) -> String {
    shortened(&printable(text), MAX_TEXT_CHARS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::MemberId;
    use crate::ops::lock::announcement::{AnnouncedState, AnnouncedStep};
    use crate::testing::running_defrag;

    fn documented_value() -> &'static str {
        let page = include_str!("../../../docs/reference/compatibility.md");
        page.split_once("```json").unwrap().1.split_once("```").unwrap().0
    }

    #[test]
    fn documented_value_is_read_also_with_unknown_fields() {
        let value = LockValue::parse(documented_value());
        insta::assert_snapshot!(value.to_string());
        assert!(value.is_from_snapshot(ClusterId(1)));
        assert!(!value.is_from_snapshot(ClusterId(0x8cd2_d2c3_2166_4890)));
        assert_eq!(LockValue::parse(&documented_value().replace('{', r#"{"later":1,"#)), value);
    }

    #[test]
    fn own_value_is_read_back_with_any_texts_and_any_number_of_members() {
        for text in ["\"Roll\"\n\x1b[2J".to_owned(), "\x1b\u{1f600}".repeat(9_000)] {
            let plan = Plan { title: text.clone().into(), ..running_defrag().plan };
            let holder = LockHolder::of_this_process(&text, &plan);
            for (members, kept) in [(9, 9), (1_000, 0)] {
                let step = AnnouncedStep::new(MemberId(7), AnnouncedState::Running);
                let mut record =
                    LockRecord::new(holder.clone(), &plan.title, Some(&plan.title), Announcement::default());
                record.announcement.defragmentations = vec![step; members];
                let read = LockValue::parse(&record.clone().into_json());
                record.announcement.defragmentations.truncate(kept);
                assert_eq!(read, LockValue::Readable(Box::new(record)));
            }
        }
    }

    #[test]
    fn value_that_cannot_be_read_has_no_holder() {
        let valid = documented_value();
        for (value, expected) in [
            (String::new(), None),
            ("by hand".into(), None),
            ("[".repeat(10_000), None),
            (r#"{"version":1}"#.into(), None),
            (valid.replace(r#""version": 1"#, r#""version": 0"#), None),
            (valid.replace(r#""version": 1"#, r#""version": 2"#), Some(LockValue::NewerVersion(2))),
            (valid.replace("alice", &"x".repeat(MAX_VALUE_BYTES)), Some(LockValue::TooLong)),
        ] {
            let quoted = LockValue::Foreign(shortened(&printable(&value), MAX_QUOTED_CHARS));
            let value = LockValue::parse(&value);
            assert!(value.holder().is_none() && !value.is_from_snapshot(ClusterId(1)), "{value}");
            assert_eq!(value, expected.unwrap_or(quoted));
        }
    }

    #[test]
    fn texts_are_shortened_and_cannot_control_the_terminal() {
        let long = "x".repeat(10_000);
        let mut values = vec![format!("\x1b[2J{long}")];
        for text in ["alice", "cp1", "prod", "defragment m2", "7d2b"] {
            values.push(documented_value().replace(text, &format!("\\u001b[2J{long}")));
        }
        for value in values {
            let fields = format!("{:?}", LockValue::parse(&value));
            assert!(fields.contains("x1b[2J") && fields.len() < 1_500, "{fields}");
        }
    }

    #[test]
    fn value_has_plain_texts_for_people_and_parts_for_other_dashboards() {
        let plan = running_defrag().plan;
        let (holder, step) = (LockHolder::of_this_process("alice", &plan), &plan.steps[0].title);
        let json = LockRecord::new(holder, &plan.title, Some(step), Announcement::default()).into_json();
        let mut value: serde_json::Value = serde_json::from_str(&json).unwrap();
        assert_eq!(value["step"], step.to_string());
        assert_eq!(value["holder"]["title"], plan.title.to_string());
        value["title_parts"] = serde_json::json!([{ "cluster": "x".repeat(MAX_TEXT_CHARS) }]);
        let LockValue::Readable(record) = LockValue::parse(&value.to_string()) else { panic!("{value}") };
        assert_eq!((record.title, record.step_title.as_ref()), (None, Some(step)));
    }

    #[test]
    fn announcement_with_an_unknown_value_is_ignored() {
        let LockValue::Readable(mut record) = LockValue::parse(documented_value()) else { panic!() };
        assert_eq!(record.announcement.defragmentations.len(), 1);
        record.announcement = Announcement::default();
        let later = documented_value().replace("running", "paused");
        assert_eq!(LockValue::parse(&later), LockValue::Readable(record));
    }
}
