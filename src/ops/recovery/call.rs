//! The test write, which shows that the cluster accepts writes again.

use crate::etcd::EtcdError;
use crate::ops::call::{CALL_TIMEOUT, CallContext};
use crate::ops::engine_api::CallOutput;

pub(in crate::ops) async fn send(call: &CallContext<'_>, key: &str) -> Result<CallOutput, EtcdError> {
    call.connection.test_write(call.permit, key, CALL_TIMEOUT).await?;
    Ok(CallOutput::with_note(format!("put and deleted {key}")))
}
