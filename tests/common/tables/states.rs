//! States of a cluster, with the verdict and the first advice for each.

use MemberByRole::Follower;
use MemberByRole::Leader;
use MemberByRole::OtherFollower;

/// A member by its role before the faults.
#[derive(Clone, Copy)]
pub enum MemberByRole {
    Leader,
    Follower,
    OtherFollower,
}

/// A fault in addition to suspended and killed members.
#[derive(Clone, Copy, PartialEq)]
pub enum ExtraFault {
    None,
    /// The database is full.
    Full,
    /// The alarm CORRUPT is raised for the whole cluster.
    Corrupt,
    /// A learner or a voter was added and never started.
    Added {
        learner: bool,
    },
}

pub struct ClusterState {
    pub description: &'static str,
    pub suspended: &'static [MemberByRole],
    pub killed: &'static [MemberByRole],
    pub extra_fault: ExtraFault,
    /// The text of the verdict on the screen.
    pub verdict: &'static str,
    /// The first advice on the screen.
    pub advice: &'static str,
}

const fn members_down(
    description: &'static str,
    suspended: &'static [MemberByRole],
    killed: &'static [MemberByRole],
    verdict: &'static str,
    advice: &'static str,
) -> ClusterState {
    ClusterState { description, suspended, killed, extra_fault: ExtraFault::None, verdict, advice }
}

pub const START: &str = "start etcd there (e shows 2 steps)";
const HUNG: &str = "continue the process";
const NO_QUORUM: &str = "save a snapshot now: it needs no quorum";

pub const STATES: [ClusterState; 16] = [
    members_down("All members run.", &[], &[], "HEALTHY 3/3 healthy", "s: save a snapshot"),
    members_down("A follower is stopped with SIGSTOP.", &[Follower], &[], "DEGRADED 2/3 healthy", HUNG),
    members_down("The process of a follower has ended.", &[], &[Follower], "DEGRADED 2/3 healthy", START),
    members_down(
        "The leader is stopped; another member leads.",
        &[Leader],
        &[],
        "DEGRADED 2/3 healthy",
        HUNG,
    ),
    members_down(
        "The process of the leader has ended; another member leads.",
        &[],
        &[Leader],
        "DEGRADED 2/3 healthy",
        START,
    ),
    members_down(
        "Two of three members are stopped.",
        &[Follower, OtherFollower],
        &[],
        "QUORUM LOST 1 of 3 voters responds",
        NO_QUORUM,
    ),
    members_down(
        "The processes of two of three members have ended.",
        &[],
        &[Leader, Follower],
        "QUORUM LOST 1 of 3 voters responds",
        NO_QUORUM,
    ),
    members_down(
        "One member is stopped, the process of another has ended.",
        &[Leader],
        &[Follower],
        "QUORUM LOST 1 of 3 voters responds",
        NO_QUORUM,
    ),
    members_down(
        "Every process has ended.",
        &[],
        &[Leader, Follower, OtherFollower],
        "UNREACHABLE",
        "nothing listens there: if etcd runs, correct --endpoints",
    ),
    members_down("Every member is stopped.", &[Leader, Follower, OtherFollower], &[], "UNREACHABLE", HUNG),
    members_down(
        "The process of one member has ended, and two members are stopped.",
        &[Follower, OtherFollower],
        &[Leader],
        "UNREACHABLE",
        HUNG,
    ),
    ClusterState {
        description: "The database is full: more was written than the quota allows.",
        suspended: &[],
        killed: &[],
        extra_fault: ExtraFault::Full,
        verdict: "READ-ONLY (NOSPACE)",
        advice: "R: compact, defragment each member, then disarm the alarm",
    },
    ClusterState {
        description: "etcd has found different data and raised CORRUPT without naming a member.",
        suspended: &[],
        killed: &[],
        extra_fault: ExtraFault::Corrupt,
        verdict: "CORRUPT",
        advice: "H: find the member with different data",
    },
    ClusterState {
        description: "A learner was added and never started.",
        suspended: &[],
        killed: &[],
        extra_fault: ExtraFault::Added { learner: true },
        verdict: "HEALTHY",
        advice: "start it, or remove it",
    },
    ClusterState {
        description: "A fourth voter was added and never started.",
        suspended: &[],
        killed: &[],
        extra_fault: ExtraFault::Added { learner: false },
        verdict: "DEGRADED 3/4",
        advice: "start it, or remove it",
    },
    ClusterState {
        description: "A fourth voter was added and never started, and the process of a member has ended.",
        suspended: &[],
        killed: &[Follower],
        extra_fault: ExtraFault::Added { learner: false },
        verdict: "QUORUM LOST 2 of 4 voters respond",
        advice: NO_QUORUM,
    },
];
