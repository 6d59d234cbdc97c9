//! Problems that a rule found: what is wrong, where, the evidence, and the next step.

use serde::Serialize;
use strum::IntoStaticStr;

use super::ids::MemberId;

/// Ordered: the worst is the greatest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, IntoStaticStr)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase", const_into_str)]
pub enum Severity {
    /// The cluster is healthy with it.
    Note,
    Warning,
    Critical,
}

impl Severity {
    pub const fn as_str(self) -> &'static str {
        self.into_str()
    }
}

/// Identifies a finding across polls. The same rule on the same member gives the same key when the values change.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FindingKey {
    /// Such as `quota_nearly_full`.
    pub rule: &'static str,
    /// `None` if the finding is about the whole cluster.
    pub member: Option<MemberId>,
    /// An endpoint, a version or an alarm, if one rule can find several problems on one member.
    pub subject: Option<String>,
}

/// All texts are safe to print.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub key: FindingKey,
    pub severity: Severity,
    /// The problem with its values, in one line.
    pub line: String,
    /// Empty if the user can only wait and watch.
    pub next: String,
    /// The name in the table of keys. `None` if etcdtop cannot do the next step.
    pub action: Option<&'static str>,
    /// Values and thresholds, one line each.
    pub evidence: Vec<String>,
    /// It happened a short time ago, and has ended.
    pub is_over: bool,
    /// The meaning, and the source of the threshold.
    pub meaning: &'static str,
}

impl Finding {
    pub fn new(
        rule: &'static str,
        member: Option<MemberId>,
        severity: Severity,
        line: String,
        next: &str,
        meaning: &'static str,
    ) -> Self {
        Self {
            key: FindingKey { rule, member, subject: None },
            severity,
            line,
            next: next.to_owned(),
            action: None,
            evidence: Vec::new(),
            is_over: false,
            meaning,
        }
    }

    #[must_use]
    pub fn with_subject(mut self, subject: impl Into<String>) -> Self {
        self.key.subject = Some(subject.into());
        self
    }
}
