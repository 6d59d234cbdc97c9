//! The result of etcdtop's own call on the lease path of a voter.

use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// A longer round trip between members is slow. The limit is that of etcd's alert `etcdMemberCommunicationSlow`.
pub const SLOW_ROUND_TRIP: Duration = Duration::from_millis(150);
/// A call has failed if it takes this much longer than a `Status` call.
pub const LEASE_CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// A `LeaseTimeToLive` call through a member, which a follower forwards to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseCall {
    /// The end of the test. All members are tested at the same time.
    pub at: Timestamp,
    pub outcome: LeaseOutcome,
}

/// A slow or a failed outcome has been seen several times in a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LeaseOutcome {
    /// The call took this much longer than a `Status` call. On a follower, that is a round trip to the leader.
    Answered(Duration),
    /// The call got no response, although the leader answers it, and a linearizable read works.
    Failed,
    /// The call says nothing about the path: for example, etcd has refused it, or the leader was busy.
    Unknown,
}

impl LeaseOutcome {
    pub fn is_slow(self) -> bool {
        matches!(self, Self::Answered(time) if time > SLOW_ROUND_TRIP)
    }

    pub fn is_fast(self) -> bool {
        matches!(self, Self::Answered(time) if time <= SLOW_ROUND_TRIP)
    }

    pub fn has_problem(self) -> bool {
        self == Self::Failed || self.is_slow()
    }
}
