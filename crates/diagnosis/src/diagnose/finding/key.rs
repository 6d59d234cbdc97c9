//! The identity of a finding.

use crate::model::MemberId;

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
    LeasePathFails,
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
    SlowNetwork,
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
