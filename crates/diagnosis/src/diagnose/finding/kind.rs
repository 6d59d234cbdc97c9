//! What other modules need to know about a finding, so that they name no rule.

use crate::model::AlarmKind;

/// What a finding is about, if the tracker, a command or a screen must tell it from the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FindingKind {
    Other,
    Signal,
    Log,
    Alarm(AlarmKind),
    /// A member has the data of another cluster.
    ForeignData,
    /// No certificate of an authority is valid.
    ExpiredAuthority,
    /// One of several repairs, each of which loses other data. Only the operator can choose.
    Choice,
    Fragmentation,
    NearQuota,
    /// Another tool defragments members now.
    Defragmentation,
    Backup,
    /// A rolling upgrade is not finished.
    Upgrade,
    Downgrade,
    /// A release of etcd has a known defect.
    Defect,
    /// An operation of etcdtop has not finished.
    Interrupted,
}

/// The part that a finding has in an outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutageRole {
    /// The cluster commits nothing, or does not respond at all.
    Outage,
    /// A member does not serve. An outage takes over its line and its steps.
    MissingMember,
    /// Why the member of this host is down. Its steps are the whole repair.
    LocalCause,
    /// Why members that run cannot connect to each other.
    PeerCause,
    /// Another way out of the outage, and no second problem.
    LastResort,
}
