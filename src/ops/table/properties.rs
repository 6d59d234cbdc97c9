//! The columns of the tables in [`crate::ops::table`].

use crate::snapshot::RiskyOperation;

#[derive(Clone, Copy, Debug)]
pub struct RequestProperties {
    pub scope: Scope,
    pub snapshot_first: SnapshotFirst,
    /// Set if that snapshot is a rollback point, which retention keeps for some days.
    pub rollback_of: Option<RiskyOperation>,
    /// Whether another operation that holds the cluster lock blocks the plan.
    pub needs_lock: bool,
    /// Whether etcdtop offers to resume it after a signal or a closed terminal.
    pub can_resume: bool,
    /// With this name for the change, `--yes` does not confirm a plan that has a warning.
    pub risk: Option<&'static str>,
}

/// What an operation is about. Plans about members and load have no sizes and no estimates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Frees space in the database.
    Space,
    Members,
    Load,
    Cluster,
}

/// Whether a plan can save a snapshot before its own steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotFirst {
    Never,
    /// The dialog of the dashboard has a switch for it.
    Offered,
    /// The request names a directory, unless the user has turned the snapshot off.
    ByDefault,
}

#[derive(Clone, Copy, Debug)]
pub struct StepProperties {
    pub label: &'static str,
    pub clients: ClientImpact,
    pub route: Route,
    pub lost_response: LostResponse,
    pub safe_point: SafePoint,
    /// Whether counters of `/metrics` show its outcome, so that the engine must read them before the call.
    pub needs_metrics: bool,
    /// Whether the engine waits for a slow member in each poll. Otherwise it waits only for a quorum, and for
    /// the member of the step.
    pub needs_all_members: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientImpact {
    Unaffected,
    /// Clients may have to wait, so the step only starts within the window of the plan.
    Wait,
    /// Clients may have to wait, and the step is part of a rolling defragmentation.
    Rolling,
}

/// The member that gets the call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// The member that the step names gets it, and no other.
    OwnMember,
    CurrentLeader,
    /// Any healthy voter forwards it to the leader.
    AnyVoter,
    /// A voter that the step does not name is preferred: a member that is being removed may stop before it
    /// responds.
    OtherVoter,
    /// The step needs no leader. Any voter that responds can confirm that this is the right cluster.
    RespondingVoter,
}

impl Route {
    /// Returns whether the call needs a leader, so that the engine tries another voter if one has refused it.
    pub(crate) const fn can_retry_elsewhere(self) -> bool {
        match self {
            Self::CurrentLeader | Self::AnyVoter | Self::OtherVoter => true,
            Self::OwnMember | Self::RespondingVoter => false,
        }
    }
}

/// What the engine does if the response to a call is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LostResponse {
    /// The step has failed, because it has no result without the response.
    Fail,
    /// The engine polls until the members show the outcome. It never sends the call again.
    Poll,
    /// The engine polls, and sends the call again when the first one has expired.
    /// The call must be harmless twice.
    Resend,
    /// The step goes on with new batches, so the engine checks its conditions and the lock before it sends
    /// again. A late batch does no harm, so the engine does not wait for a member that is down.
    CheckAndResend,
}

/// When a running step ends after a request to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SafePoint {
    Now,
    /// Its partial file is removed.
    NowWithoutFile,
    AfterBatch,
    /// The operation removes its test keys first.
    AfterCleanup,
    AfterStep,
}
