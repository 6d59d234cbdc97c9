//! Reads the names in old journals and recordings that an alias of serde cannot express. Because of `remote = "Self"`, serde derives
//! plain functions for these types, and the traits here call them.

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

use super::outcome::{OperationOutcome, StopPoint, StopReason};
use super::table::StepAction;

impl Serialize for StepAction {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, serializer)
    }
}

/// The field `kind` had the name `do`.
impl<'de> Deserialize<'de> for StepAction {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut fields = serde_json::Map::deserialize(deserializer)?;
        if let Some(kind) = fields.remove("do") {
            fields.insert("kind".into(), kind);
        }
        Self::deserialize(Value::Object(fields)).map_err(D::Error::custom)
    }
}

impl Serialize for OperationOutcome {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, serializer)
    }
}

/// A stop was `cancelled` with a text, and a failed check was `stopped` with a text. Now `stopped` is a stop, and has an object.
impl<'de> Deserialize<'de> for OperationOutcome {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = Value::deserialize(deserializer)?;
        if let Some(reason) = value["stopped"].as_str() {
            return Ok(Self::CheckFailed(reason.into()));
        }
        let Some(text) = value["cancelled"].as_str() else {
            return Self::deserialize(value).map_err(D::Error::custom);
        };
        Ok(Self::StoppedByUser(match text.strip_prefix("the program ends, ") {
            Some(place) => StopPoint::new(StopReason::ProgramEnds, place),
            None => StopPoint { cause: None, place: text.into() },
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_outcomes_keep_their_meaning_and_their_text() {
        for (name, text, new_name, is_resumable) in [
            ("cancelled", "the program ends, before defragment m2", "stopped", true),
            ("cancelled", "by the user, before defragment m2", "stopped", false),
            ("stopped", "the program ends, says this check", "check_failed", false),
        ] {
            let old: OperationOutcome = serde_json::from_value(serde_json::json!({name: text})).unwrap();
            assert_eq!(old.to_string(), format!("stopped: {text}"));
            assert_eq!(
                matches!(&old, OperationOutcome::StoppedByUser(point) if point.is_resumable()),
                is_resumable
            );
            let new = serde_json::to_value(&old).unwrap();
            assert!(new.get(new_name).is_some(), "{new}");
            assert_eq!(serde_json::from_value::<OperationOutcome>(new).unwrap(), old);
        }
    }
}
