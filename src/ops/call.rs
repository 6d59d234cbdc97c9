//! What a step needs to send its call to a real cluster.

use std::time::Duration;

use tokio::sync::watch;

use super::event::{Progress, StopRequest};
use super::snapshot::save::SaveHandle;
use crate::etcd::{Connection, Dialer, Permit};
use crate::model::ClusterId;
use crate::poll::PollHandle;

/// A healthy cluster answers these calls at once: a move of the leader, a disarming, a put.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct CallContext<'a> {
    /// It leads to the member that the step's route names, and to the right cluster.
    pub(super) connection: Connection,
    pub(super) permit: &'a Permit,
    pub(super) cluster: ClusterId,
    pub(super) dialer: &'a Dialer,
    pub(super) poll: &'a PollHandle,
    /// Calls that can take minutes use it. The others use [`CALL_TIMEOUT`].
    pub(super) timeout: Duration,
    pub(super) progress: &'a watch::Sender<Progress>,
    pub(super) stop: Option<&'a watch::Receiver<Option<StopRequest>>>,
    pub(super) save: &'a SaveHandle,
}
