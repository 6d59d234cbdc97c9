//! Disarms an alarm for one member, or for all that raise it now.

use crate::etcd::EtcdError;
use crate::model::{AlarmKind, MemberId};
use crate::ops::call::{CALL_TIMEOUT, CallContext};
use crate::ops::engine_api::CallOutput;

pub(in crate::ops) async fn send(
    call: &CallContext<'_>,
    member: Option<MemberId>,
    kind: AlarmKind,
) -> Result<CallOutput, EtcdError> {
    let view = call.poll.view();
    for alarm in view.alarms.iter().filter(|a| a.kind == kind && member.is_none_or(|m| a.member == m)) {
        call.connection.disarm(call.permit, alarm.member, kind, CALL_TIMEOUT).await?;
    }
    Ok(CallOutput::default())
}
