//! The causes of the messages in etcd's log.

use strum::{EnumIter, EnumString, IntoStaticStr};

use crate::model::Severity;
use crate::model::installation::{Installation, Procedure};
use crate::model::next_step::NextStep;

/// Why etcd has logged a message. [`Cause::row`] describes each one.
///
/// Of two causes, the smaller one counts. So those of the operating system come first: `failed to open WAL` can end with
/// `permission denied`, and then no data is damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, EnumIter, EnumString, IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum Cause {
    DiskFull,
    DiskFails,
    NoPermission,
    PortInUse,
    AddressMissing,
    OutOfMemory,
    TooFewThreads,
    DataInUse,
    UnfitFileSystem,
    WrongPath,
    UnusableCertificate,
    NoCertificate,
    UnknownFlag,
    FlagAndVariable,
    OwnNameUnknown,
    NotInInitialCluster,
    InvalidSetting,
    WrongProgram,
    ServiceSetup,
    NewerData,
    V2Requests,
    OlderData,
    ClusterVersion,
    NoPeerToJoin,
    HeadlessService,
    NoQuorumToJoin,
    Discovery,
    WrongToken,
    DuplicateName,
    AlreadyBootstrapped,
    Removed,
    MemberListDiffers,
    LostEntries,
    DataDiffers,
    DbBehindWal,
    TornWal,
    WalNotRepaired,
    DamagedWal,
    DamagedDb,
    MissingFile,
    SuspectData,
    FileError,
    DbLocked,
    AddressChanged,
    ClusterIdMismatch,
    PeerCertificateAddress,
    PeerCertificateInvalid,
    PeerDistrust,
    PeerScheme,
    PeerVersion,
    PeerProxy,
    PeerNameUnknown,
    TooFewFiles,
    Corruption,
    QuotaFull,
    OwnCertificateInvalid,
    Alarm,
    SlowDisk,
    ManyFiles,
    ClockDrift,
    ForeignPeer,
    RemovedPeer,
    WrongPeerUrl,
    PeerRefuses,
    PeerUnreachable,
    LateHeartbeats,
    Stalled,
    SlowNetwork,
    Overloaded,
    SnapshotTransfer,
    PeerLost,
    NoLeader,
    LeaderChanges,
    SlowReads,
    SlowRequests,
    RequestsTimeOut,
    StartTimesOut,
    Killed,
    NotServing,
    ChangeRefused,
    ClientCertificate,
    ClientOfOtherCa,
    ClientDistrusts,
    ClientWithoutCertificate,
    ClientScheme,
    ClientProtocol,
    LoginFails,
    AccessDenied,
    LargeRequest,
    ManyPings,
    CompactionFails,
    DefragmentationFails,
    DamagedSnapFile,
    VersionChange,
    IgnoredTls,
    IgnoredSetting,
    RiskySetting,
    Internal,
    Noise,
}

impl Cause {
    /// Returns whether this cause explains an exit, even if the data looks damaged.
    pub const fn rules_out_damage(self) -> bool {
        !self.row().remedy.needs_new_data() && !matches!(self, Self::SuspectData | Self::FileError)
    }
}

/// The texts and the limits of a [`Cause`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CauseRow {
    /// A sentence about the member, such as "its disk is slow".
    pub text: &'static str,
    pub remedy: Remedy,
    pub kind: CauseKind,
    /// The highest severity of a finding.
    pub severity: Severity,
    /// Fewer lines are only a hiccup.
    pub min_lines: u32,
}

/// What a [`Cause`] does to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CauseKind {
    /// etcd usually exits.
    Exit,
    /// etcd keeps running, but it cannot work with the other members.
    Join,
    /// The problem stays or returns until somebody acts.
    Lasting,
    /// A normal start, restart or election has the same lines, so they count only while they go on.
    Passing,
    /// etcd comments on its settings at each start.
    Advice,
    Noise,
}

/// Kind of repair that an error needs. The texts have the notation of [`NextStep::parse`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// The data is good. The text is an instruction for the host of the member.
    OnHost(&'static str),
    /// The same for flags that a distribution writes by itself. The second text is for such an installation.
    Flags(&'static str, &'static str),
    /// The last step replaces the member, so the manual of a distribution follows it.
    MayReplace(&'static str),
    /// The cause is on the host of another member.
    OnPeer(&'static str),
    /// The member cannot use its data. The repair depends on the other members.
    NewData,
    /// The cluster does not list the member any more.
    Membership,
    /// The members must become one cluster again.
    OneCluster,
}

impl Remedy {
    /// Returns the next step, or `None` if it depends on the other members.
    pub fn advice(self, installation: &Installation) -> Option<NextStep> {
        let row = installation.row();
        match self {
            Self::OnPeer(text) if row.can_inspect_host => {
                Some(NextStep::parse(text).then(installation.diagnose_advice("the host of that member")))
            }
            Self::OnHost(text) | Self::OnPeer(text) => {
                Some(NextStep::parse(text).map_texts(|text| text.replace("{file_limit}", row.file_limit)))
            }
            Self::MayReplace(text) => {
                let manual = installation.manual(Procedure::Replace).map(NextStep::from);
                Some(NextStep::parse(text).then(manual.unwrap_or_default()))
            }
            Self::Flags(by_user, by_distribution) => {
                Some(NextStep::parse(installation.by_owner(by_user, by_distribution)))
            }
            Self::NewData | Self::Membership | Self::OneCluster => None,
        }
    }

    /// Returns whether etcd cannot start with its present data.
    pub const fn needs_new_data(self) -> bool {
        matches!(self, Self::NewData | Self::Membership)
    }
}
