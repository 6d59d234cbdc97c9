//! The lines of the journal.
#![allow(clippy::ref_option_ref, reason = "serde passes each field by reference")]

use jiff::Timestamp;
use serde::de::DeserializeOwned;
use serde::ser::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

use super::host::host_id;
use crate::model::RecordMark;
use crate::ops::event::OperationEvent;
use crate::ops::plan::{Plan, PlanId, Step, StepAction};

/// A line to write: the confirmation of a plan, or one of its events.
///
/// The file stores no new order, so the number alone does not identify a step. The start of a step also has
/// its `body`, and the end has its `action`.
#[derive(Serialize)]
pub struct JournalLine<'a> {
    at: Timestamp,
    plan: &'a PlanId,
    #[serde(rename = "event")]
    name: &'a str,
    #[serde(flatten)]
    pub(super) header: Option<JournalHeader<&'a Plan>>,
    #[serde(flatten, serialize_with = "serialize_fields")]
    pub event: Option<&'a OperationEvent>,
    #[serde(skip_serializing_if = "Option::is_none")]
    body: Option<&'a Step>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub action: Option<&'a StepAction>,
}

/// The `event` of the first line of an operation.
pub(super) const CONFIRMED: &str = "confirmed";

/// The plan `P` is written completely, and read only as far as the history needs it, so that the lines of
/// later versions stay readable.
#[derive(Serialize, Deserialize)]
pub(super) struct JournalHeader<P> {
    pub by: String,
    pub host: String,
    /// A record of the cluster. It tells the cluster from another one with the same id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub record: Option<RecordMark>,
    pub body: P,
}

impl<'a> JournalLine<'a> {
    const fn new(at: Timestamp, plan: &'a PlanId, name: &'a str) -> Self {
        Self { at, plan, name, header: None, event: None, body: None, action: None }
    }

    /// `by` is the user who confirmed the plan, see [`super::current_user`].
    pub fn from_plan(at: Timestamp, plan: &'a Plan, by: &str, record: Option<RecordMark>) -> Self {
        let header = Some(JournalHeader { by: by.to_owned(), host: host_id(), record, body: plan });
        Self { header, ..Self::new(at, &plan.id, CONFIRMED) }
    }

    /// `steps` are in their current order.
    pub fn from_event(at: Timestamp, plan: &'a PlanId, steps: &'a [Step], event: &'a OperationEvent) -> Self {
        let line = Self { event: Some(event), ..Self::new(at, plan, event.as_ref()) };
        match event {
            OperationEvent::StepStarted { step, .. } => Self { body: Some(&steps[*step]), ..line },
            OperationEvent::StepEnded { step, .. } => Self { action: Some(&steps[*step].action), ..line },
            _ => line,
        }
    }
}

#[allow(clippy::ref_option, clippy::trivially_copy_pass_by_ref, reason = "serde sets the signature")]
fn serialize_fields<S: Serializer>(event: &Option<&OperationEvent>, target: S) -> Result<S::Ok, S::Error> {
    match event {
        Some(event) => event.to_fields().map_err(S::Error::custom)?.serialize(target),
        None => target.serialize_none(),
    }
}

/// Reads a value that a later version may have written in another way: then it is the default.
pub(in crate::ops) fn if_readable<'de, D: Deserializer<'de>, T: DeserializeOwned + Default>(
    source: D,
) -> Result<T, D::Error> {
    Ok(serde_json::from_value(Value::deserialize(source)?).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_lines_are_read_and_written_unchanged() {
        let journals = [
            include_str!("../../../tests/data/stopped-operation/8cd2d2c321664890.jsonl"),
            include_str!("../../../tests/data/release-0.3.0/state/9eee07baa42fa51b.jsonl"),
            include_str!("../../../tests/data/release-0.3.0/state/c2673db0f6842a61.jsonl"),
        ];
        let mut steps = Vec::new();
        for stored in journals.into_iter().flat_map(str::lines) {
            let value: Value = serde_json::from_str(stored).unwrap();
            let at = Timestamp::deserialize(&value["at"]).unwrap();
            if let Ok(JournalHeader::<Plan> { by, host, record, body }) = serde_json::from_str(stored) {
                let line = serde_json::to_string(&JournalLine::from_plan(at, &body, &by, record)).unwrap();
                assert_eq!(line.replacen(&host_id(), &host, 1), stored);
                steps = body.steps;
                continue;
            }
            let plan = PlanId::deserialize(&value["plan"]).unwrap();
            let event = OperationEvent::from_line(value.clone()).unwrap();
            let line = serde_json::to_string(&JournalLine::from_event(at, &plan, &steps, &event)).unwrap();
            assert_eq!(serde_json::from_str::<Value>(&line).unwrap(), value);
            assert_eq!(line.len(), stored.len(), "no field is written twice");
        }
    }
}
