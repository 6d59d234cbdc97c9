//! Problems that a rule found: what is wrong, where, the evidence, and the next step.

mod hazard;
mod kind;
pub mod life;
pub mod measurement;

use std::cmp::Reverse;

use itertools::Itertools;
use jiff::Timestamp;

pub use self::hazard::Hazard;
pub use self::kind::{FindingKind, OutageRole};
use self::life::{Life, LifeStage};
use self::measurement::Measurement;
use crate::advice::next_step::NextStep;
pub use crate::model::MemberKey;
use crate::model::host::clients::ClientOrder;
use crate::model::host::usage::Resource;
use crate::model::log::Cause;
use crate::model::units::{age, time_between};
use crate::model::{
    AlarmKind, ClusterView, Conflict, MemberGroup, MemberId, MemberView, Part, Sentence, Severity, sentence,
};

/// Names the rule of a finding.
/// JSON and the documentation use these names in snake case, so they must not change.
///
/// `Interrupted`, `Prometheus`, `Recording` and `Settings` have no rule.
/// They are about etcdtop itself and its sources.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, strum::EnumString, strum::IntoStaticStr,
)]
#[strum(serialize_all = "snake_case")]
pub enum RuleId {
    AlarmCorrupt,
    AlarmNospace,
    ApiServerSetting,
    CertificateExpires,
    ClusterChanged,
    DataDeleted,
    DataDiffers,
    DefragmentedTooOften,
    DiskNearlyFull,
    DominantWriter,
    Fragmented,
    HandshakeFails,
    Interrupted,
    KeyUsage,
    Learner,
    LocalMemberDown,
    LogWarning,
    MemberDefragmented,
    MemberNotServing,
    MemberOutOfReach,
    MembersDisagree,
    MetricsMissing,
    NoBackup,
    NoLeader,
    NotDurable,
    NotRestored,
    PeerCertificateWrong,
    PeerPortClosed,
    PeerUrlDiffers,
    Prometheus,
    QuorumLost,
    QuorumRecovery,
    QuotaNearlyFull,
    QuotaSetting,
    QuotaSoon,
    Recording,
    RestartLoop,
    Restored,
    RevisionsPileUp,
    SeparateCluster,
    SettingUnfit,
    SettingUnused,
    Settings,
    SharedEndpoint,

    StartedAlone,
    StrayEndpoint,
    TlsSetting,
    Unreachable,
    UnsafeSetting,
    UnusualSignal,
    UrlUnusable,
    VersionKnownBad,
    VersionsDiffer,
    VoterCount,
}

impl RuleId {
    /// Returns the name in JSON, such as `alarm_nospace`.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// The order from cause to effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, strum::IntoStaticStr)]
#[strum(serialize_all = "lowercase")]
pub enum Layer {
    Process,
    Disk,
    Cpu,
    Memory,
    Network,
    Load,
    Raft,
    Requests,
}

/// When a finding appears on a screen that follows the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Onset {
    Immediate,
    /// After it has lasted for 10 s.
    Delayed,
}

/// Identifies a finding across polls.
/// The same rule on the same member gives the same key when the values change.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FindingKey {
    pub rule: RuleId,
    /// `None` if the finding is about the whole cluster.
    pub member: Option<MemberId>,
    /// An endpoint, a version or an alarm, if one rule can find several problems on one member.
    pub subject: Option<String>,
}

/// Where the dashboard shows the evidence of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pane {
    /// The finding has all of its evidence as text.
    Explanation,
    MemberDetails,
    /// The row of [`Finding::signal`].
    Signals,
    /// The clients, in the order that puts the cause on top.
    Clients(ClientOrder),
    /// The consumers of this host.
    Host,
    Log,
    Keys,
    Snapshots,
    Sizes(SizeThreshold),
}

/// The line in a chart of sizes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SizeThreshold {
    None,
    PercentOfQuota(u8),
    PercentOfDbSize(u8),
}

/// The service, pod, container or program that takes a resource from etcd.
#[derive(Clone, Debug, PartialEq)]
pub struct Culprit {
    pub name: String,
    /// What it does. The timeline and recordings have this sentence, and no other consumer.
    pub line: Sentence,
    /// `None` if the user must not stop it.
    pub step: Option<NextStep>,
    pub resource: Resource,
    /// Its highest use during this finding: bytes per second, cores or bytes.
    pub peak: f64,
}

/// A problem that a rule found. All texts are safe to print.
#[derive(Clone, Debug, PartialEq)]
pub struct Finding {
    pub key: FindingKey,
    pub kind: FindingKind,
    pub role: Option<OutageRole>,
    pub severity: Severity,
    /// The problem with its values, in one line.
    pub statement: Sentence,
    /// The same after the problem has ended: short, in the past tense, and without times.
    pub past_statement: Sentence,
    pub measurement: Option<Measurement>,
    pub next: NextStep,
    pub pane: Pane,
    /// Values and thresholds, one line each.
    pub evidence: Vec<Sentence>,
    /// The cause, in the terms of the table of log messages.
    pub cause: Option<Cause>,
    /// The contradiction in the polls that it reports. The verdict can have the same line.
    pub conflict: Option<Conflict>,
    /// `None` if it is neither the cause nor the effect of delays.
    pub layer: Option<Layer>,
    /// The highest severity that it can explain in the layers after its own.
    pub explains_up_to: Option<Severity>,
    /// The problem has lasted since this time, or longer.
    pub since: Option<Timestamp>,
    /// Whether it is advice that needs no action today. Screens only count it.
    pub can_wait: bool,
    pub life: Life,
    /// The name of the signal that is unusual, and its method.
    pub signal: Option<(&'static str, Option<String>)>,
    /// The meaning, and the source of the threshold.
    pub meaning: &'static str,
    /// The evidence that is always printed: what the host has, or that the cause is unknown and what is
    /// unusual.
    pub observations: Vec<Sentence>,
    /// The top client and key range of a load, or a limit with its file. They are not in `statement`, because
    /// plans and recordings can quote that.
    pub top_load: Vec<String>,
    /// The resource of its host that it is about.
    pub resource: Option<Resource>,
    /// It stays until the finding is forgotten, also while its program pauses.
    pub culprit: Option<Culprit>,
    /// The settings whose values and files it shows, beside those of its rule, signal, cause and steps.
    pub settings: Vec<String>,
    /// All members that it is about. `key.member` has at most one.
    pub members: Vec<MemberKey>,
    /// The other members that it complains about.
    pub peers: Vec<MemberKey>,
    /// See [`Self::parts`]. Empty if it explains no other finding.
    pub merged: Vec<Finding>,
}

impl Finding {
    /// Returns a finding without subject and evidence. Its past statement is `statement` too.
    pub fn new(
        rule: RuleId,
        member: Option<MemberId>,
        severity: Severity,
        statement: impl Into<Sentence>,
        next: impl Into<NextStep>,
        meaning: &'static str,
    ) -> Self {
        let key = FindingKey { rule, member, subject: None };
        let next = next.into();
        let statement = statement.into();
        Self {
            key,
            kind: FindingKind::Other,
            role: None,
            severity,
            past_statement: statement.clone(),
            statement,
            measurement: None,
            next,
            pane: Pane::Explanation,
            evidence: Vec::new(),
            cause: None,
            conflict: None,
            layer: None,
            explains_up_to: Some(if severity > Severity::Note { Severity::Critical } else { severity }),
            since: None,
            can_wait: false,
            life: Life::default(),
            signal: None,
            members: member.map(MemberKey::Id).into_iter().collect(),
            observations: Vec::new(),
            top_load: Vec::new(),
            resource: None,
            culprit: None,
            settings: Vec::new(),
            peers: Vec::new(),
            merged: Vec::new(),
            meaning,
        }
    }

    /// Returns this finding and those that it explains, as their rules have found them. Decisions read these.
    pub fn parts(&self) -> &[Self] {
        if self.merged.is_empty() { std::slice::from_ref(self) } else { &self.merged }
    }

    /// Makes another finding a part of this one, and a line of its evidence.
    pub(crate) fn add_effect(&mut self, effect: &Self) {
        let lines = effect.parts().iter().map(|f| sentence!("explains: {}", f.line()));
        self.evidence = self.evidence.drain(..).chain(lines).unique().collect();
        self.add_part(effect);
    }

    /// Like [`Self::add_effect`], but the line of `effect` is always printed, and its evidence stays.
    pub(crate) fn add_observed_effect(&mut self, effect: &Self) {
        if effect.statement != self.statement {
            self.observations.push(effect.line());
        }
        self.evidence = self.evidence.iter().chain(&effect.evidence).unique().cloned().collect();
        self.add_part(effect);
    }

    fn add_part(&mut self, part: &Self) {
        if self.merged.is_empty() {
            self.merged.push(self.clone());
        }
        self.severity = self.severity.max(part.severity);
        self.can_wait &= part.can_wait;
        self.observations = self.observations.iter().chain(&part.observations).unique().cloned().collect();
        self.merged.extend_from_slice(part.parts());
    }

    /// Returns whether the cluster commits nothing, or does not respond at all.
    pub(crate) fn is_outage(&self) -> bool {
        self.role == Some(OutageRole::Outage)
    }

    /// Returns whether it says that the cluster or a member does not serve.
    pub(crate) const fn is_unavailability(&self) -> bool {
        matches!(self.role, Some(OutageRole::Outage | OutageRole::MissingMember))
    }

    pub(crate) const fn is_member_down(&self) -> bool {
        matches!(self.role, Some(OutageRole::MissingMember | OutageRole::LocalCause))
    }

    /// Returns whether members or the cluster fail. Other critical findings, such as slow disks or failing
    /// requests, can be a consequence of the problem that an operation repairs.
    pub(crate) fn is_failure(&self) -> bool {
        self.role.is_some() && !self.is_alternative() || self.kind == FindingKind::Alarm(AlarmKind::Corrupt)
    }

    /// Returns whether it is another way out of the incident of an earlier finding.
    pub fn is_alternative(&self) -> bool {
        self.role == Some(OutageRole::LastResort)
    }

    /// Returns whether it only says that another tool defragments one member.
    pub(crate) fn is_single_defragmentation(&self) -> bool {
        self.kind == FindingKind::Defragmentation && self.members.len() < 2
    }

    /// Returns whether it is about each of `members`. An empty list gives false.
    pub(crate) fn is_about_all(&self, members: &[MemberKey]) -> bool {
        !members.is_empty() && members.iter().all(|m| self.members.contains(m))
    }

    pub(crate) fn is_about_any(&self, members: &[MemberKey]) -> bool {
        members.iter().any(|m| self.members.contains(m))
    }

    /// Returns the rows of [`Self::members`].
    pub(crate) fn rows<'a>(&self, view: &'a ClusterView) -> Vec<&'a MemberView> {
        view.members.iter().filter(|m| self.members.contains(&MemberKey::of(m))).collect()
    }

    /// Returns whether it is more than a note.
    pub(crate) fn is_problem(&self) -> bool {
        self.severity > Severity::Note
    }

    /// Returns whether it comes from a signal or a log, which know their own times.
    pub(crate) const fn has_own_times(&self) -> bool {
        matches!(self.kind, FindingKind::Signal | FindingKind::Log)
    }

    /// Returns whether it has a start and an end. Advice and totals without a time only disappear.
    /// So do findings about keys, which are measured only on request.
    pub(crate) fn can_end(&self) -> bool {
        if self.has_own_times() {
            return !self.life.episodes.is_empty();
        }
        self.is_problem() && !self.can_wait && !self.is_about_keys()
    }

    /// Returns the sentence. It has the value of now while the problem lasts, and otherwise its peak.
    pub fn line(&self) -> Sentence {
        let mut line = match self.life.stage {
            LifeStage::Lasting => self.present_line(),
            LifeStage::Recurring => self.past_line().with("; this keeps coming back"),
            LifeStage::Unknown => self.past_line().with("; unknown now"),
            LifeStage::Ended => self.past_line(),
        };
        if let episodes @ [first, .., last] = self.life.current_episodes() {
            line.push(format!(
                " ({} episodes in {})",
                episodes.len(),
                age(time_between(first.from, last.to))
            ));
        }
        line
    }

    /// Returns the sentence without its place and its times, and that place. A table has columns for those.
    pub fn table_cells(&self) -> (Sentence, Option<&MemberGroup>) {
        let (line, statement) = if self.life.is_lasting() {
            (self.present_line(), &self.statement)
        } else {
            (self.past_line(), &self.past_statement)
        };
        (self.with_top_load(line.without_place()), statement.place())
    }

    fn present_line(&self) -> Sentence {
        self.statement
            .clone()
            .with_value(&self.measurement.map(|m| m.unit.format(m.value)).unwrap_or_default())
    }

    /// Returns the past statement with the worst value.
    pub fn past_line(&self) -> Sentence {
        let peak = self.measurement.map(|m| m.unit.format(m.peak)).unwrap_or_default();
        self.past_statement.clone().with_value(&peak)
    }

    fn with_top_load(&self, line: Sentence) -> Sentence {
        let consumer = self.culprit.as_ref().map(|culprit| format!("top consumer: {}", culprit.name));
        self.top_load.iter().chain(&consumer).fold(line, |line, top| line.with_detail("; ", top))
    }

    /// Adds a line to [`Self::evidence`].
    pub(crate) fn add_evidence(&mut self, line: impl Into<Sentence>) {
        self.evidence.push(line.into());
    }

    pub(crate) fn extend_evidence(&mut self, lines: impl IntoIterator<Item: Into<Sentence>>) {
        self.evidence.extend(lines.into_iter().map(Into::into));
    }

    /// Returns the members in the statement. Merging and plans read `members` instead.
    pub fn named_members(&self) -> Vec<MemberKey> {
        self.statement.members().map(|m| m.key.clone()).collect()
    }

    /// Returns the line, with the top client and key range if they are known.
    pub fn full_line(&self) -> Sentence {
        self.with_top_load(self.line())
    }

    /// Returns whether it is about a load that goes on.
    pub fn needs_clients(&self) -> bool {
        matches!(self.pane, Pane::Clients(_)) && self.life.is_lasting()
    }

    /// Returns whether the other programs of this host can be its cause.
    pub const fn needs_usage(&self) -> bool {
        matches!(self.pane, Pane::Host)
    }

    /// Returns whether it belongs to the Keys screen.
    pub(crate) fn is_about_keys(&self) -> bool {
        self.pane == Pane::Keys
    }

    /// Sets [`FindingKey::subject`].
    #[must_use]
    pub(crate) fn with_subject(mut self, subject: impl Into<String>) -> Self {
        self.key.subject = Some(subject.into());
        self
    }
}

/// Returns the worst finding above a note that goes on, is about a member, and names it.
pub(crate) fn worst_problem_of<'a>(findings: &'a [Finding], m: &MemberView) -> Option<&'a Finding> {
    let key = MemberKey::of(m);
    let current =
        findings.iter().filter(|f| matches!(f.life.stage, LifeStage::Lasting | LifeStage::Recurring));
    let own = current.filter(|f| f.is_problem() && f.statement.members().any(|named| named.key == key));
    // A finding that compares members, such as different quotas, is the problem of none of them.
    let is_comparison =
        |f: &Finding| f.statement.parts().iter().filter(|part| matches!(part, Part::Member(_))).count() > 1;
    let own = own.filter(|f| f.members.contains(&key) || f.members.is_empty() && !is_comparison(f));
    own.min_by_key(|f| Reverse(f.severity))
}
