//! What all readers of this host share: how often they read, for which row, and the limit for a read that
//! hangs.

use std::time::Duration;

use crate::model::{Endpoint, MemberId, MemberView};

pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) type RowKey = (Endpoint, Option<MemberId>);

pub(crate) fn key_of(m: &MemberView) -> Option<RowKey> {
    Some((m.endpoint.clone()?, m.id))
}

/// The purpose of this host's values decides how often they are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostDemand {
    Findings,
    Plan,
    /// The plan changes or restarts members.
    MemberPlan,
    /// The values are on screen.
    Screen,
    /// The log, or its slow requests, are on screen.
    Log,
}
