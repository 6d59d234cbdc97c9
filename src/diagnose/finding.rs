//! Problems that a rule found: what is wrong, where, the evidence, and the next step.

use super::RuleId;
use crate::model::messages::Cause;
use crate::model::next_step::NextStep;
use crate::model::{MemberId, MemberView, Severity};

/// Identifies a finding across polls. The same rule on the same member gives the same key when the values change.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FindingKey {
    pub rule: RuleId,
    /// `None` if the finding is about the whole cluster.
    pub member: Option<MemberId>,
    /// An endpoint, a version or an alarm, if one rule can find several problems on one member.
    pub subject: Option<String>,
}

/// Identifies a member. The id of a member that has never responded can be unknown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberKey {
    Id(MemberId),
    Label(String),
}

impl MemberKey {
    pub(super) fn of(m: &MemberView) -> Self {
        m.id.map_or_else(|| Self::Label(m.label()), Self::Id)
    }
}

/// The screen or chart on which the dashboard shows why a finding was raised.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Chart {
    /// No screen explains the finding. Values of the host are not recorded, so an earlier time does not have them.
    None,
    KeysScreen,
    MemberScreen,
    RaftScreen,
    SnapshotsScreen,
    StorageScreen,
    /// The states of the members over time, on the Member screen.
    MemberStates,
    /// The same chart on the Raft screen.
    RaftStates,
    Fsync,
    Commit,
    RoundTrip,
    Lag,
    Sizes(SizeThreshold),
}

/// The line in a chart of sizes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SizeThreshold {
    None,
    PercentOfQuota(u8),
    PercentOfDbSize(u8),
}

/// A problem that a rule found. All texts are safe to print.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub key: FindingKey,
    pub severity: Severity,
    /// The problem with its values, in one line.
    pub line: String,
    pub next: NextStep,
    pub chart: Chart,
    /// Values and thresholds, one line each.
    pub evidence: Vec<String>,
    /// The cause that a log names.
    pub cause: Option<Cause>,
    /// Whether the problem has ended a short time ago.
    pub is_over: bool,
    /// The meaning, and the source of the threshold.
    pub meaning: &'static str,
    /// Empty unless the cause is unknown. Then it says so, and has the commonest warnings and the unusual counters.
    pub clues: Vec<String>,
    /// All members that it is about. `key.member` has at most one.
    pub members: Vec<MemberKey>,
    /// The other members that it complains about.
    pub peers: Vec<MemberKey>,
    /// See [`Self::parts`]. Empty if it explains no other finding.
    pub merged: Vec<Finding>,
}

impl Finding {
    /// Returns a finding without subject, chart and evidence.
    pub fn new(
        rule: RuleId,
        member: Option<MemberId>,
        severity: Severity,
        line: String,
        next: impl Into<NextStep>,
        meaning: &'static str,
    ) -> Self {
        let key = FindingKey { rule, member, subject: None };
        let next = next.into();
        Self {
            key,
            severity,
            line,
            next,
            chart: Chart::None,
            evidence: Vec::new(),
            cause: None,
            is_over: false,
            members: member.map(MemberKey::Id).into_iter().collect(),
            clues: Vec::new(),
            peers: Vec::new(),
            merged: Vec::new(),
            meaning,
        }
    }

    /// Returns this finding and those that it explains, as their rules have found them. Decisions read these.
    pub fn parts(&self) -> &[Self] {
        if self.merged.is_empty() { std::slice::from_ref(self) } else { &self.merged }
    }

    /// Returns whether it is advice about how the cluster is set up, and not about its state now.
    pub(crate) fn can_wait(&self) -> bool {
        let rules = [RuleId::EvenVoters, RuleId::NeverRestored, RuleId::QuotaLarge, RuleId::SingleVoter];
        self.severity == Severity::Note && rules.contains(&self.key.rule)
    }

    /// Sets [`FindingKey::subject`].
    #[must_use]
    pub(crate) fn with_subject(mut self, subject: impl Into<String>) -> Self {
        self.key.subject = Some(subject.into());
        self
    }
}
