//! What a step needs to send its call to a real cluster.

use std::time::Duration;

use tokio::sync::watch;

use super::event::{Progress, StopRequest};
use crate::etcd::{Connection, Dialer, Permit};
use crate::model::ClusterId;
use crate::ops::operations::snapshot::save::SaveHandle;
use crate::poll::PollHandle;

pub(in crate::ops) struct CallContext<'a> {
    /// Connection to the member that the step's route names, and to the right cluster.
    pub(in crate::ops) connection: Connection,
    pub(in crate::ops) permit: &'a Permit,
    pub(in crate::ops) cluster: ClusterId,
    pub(in crate::ops) dialer: &'a Dialer,
    pub(in crate::ops) poll: &'a PollHandle,
    /// Calls that can take minutes use it. The others have a fixed timeout.
    pub(in crate::ops) timeout: Duration,
    pub(in crate::ops) progress: &'a watch::Sender<Progress>,
    pub(in crate::ops) stop: &'a watch::Receiver<Option<StopRequest>>,
    pub(in crate::ops) save: &'a SaveHandle,
}
