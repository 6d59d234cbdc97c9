//! Asks each voter for its hash.

use crate::etcd::EtcdError;
use crate::ops::call::CallContext;
use crate::ops::engine_api::CallOutput;
use crate::poll::hash_check::run_hash_check;

pub(in crate::ops) async fn send(call: &CallContext<'_>) -> Result<CallOutput, EtcdError> {
    let checked = run_hash_check(&call.poll.view(), call.poll, call.dialer).await;
    let hashes = checked.map_err(|reason| EtcdError::Unreachable { reason }.not_sent())?;
    Ok(CallOutput { note: Some(hashes.describe()), hashes: Some(hashes), ..CallOutput::default() })
}
