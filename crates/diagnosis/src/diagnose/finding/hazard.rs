//! The problems that plans are checked against.

/// A row of the table in `ops/plan/hazards.rs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::EnumIter, strum::Display)]
pub enum Hazard {
    #[strum(to_string = "a member has different data")]
    DifferentData,
    /// etcd's periodic check compares each follower with the leader, so its alarm names a good follower if
    /// the leader is wrong.
    #[strum(to_string = "data differs, and no hash check has named the member")]
    UnknownDifference,
    #[strum(to_string = "CORRUPT")]
    Corrupt,
    #[strum(to_string = "NOSPACE")]
    NoSpace,
    #[strum(to_string = "the cluster has lost data")]
    LostData,
    #[strum(to_string = "the cluster is split")]
    Split,
    #[strum(to_string = "the member of this host has an unsafe setting")]
    UnsafeSetting,
    #[strum(to_string = "a member accepts no connection at its peer URL")]
    ClosedPeerUrl,
    #[strum(to_string = "messages between members fail")]
    PeerCut,
    #[strum(to_string = "a certificate is refused or expires")]
    Certificate,
    #[strum(to_string = "a disk is full")]
    FullDisk,
    #[strum(to_string = "a disk is slow")]
    SlowDisk,
}
