//! One fact about the host of a member.

use jiff::Timestamp;
use jiff::tz::TimeZone;
use serde::Serialize;

use crate::model::Severity;
use crate::model::units::{ago, time_between};

/// The label of a row. It has at most six characters, so that a mark fits before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, strum::Display)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
pub enum Topic {
    /// The unit, pod or container that runs etcd.
    Etcd,
    Disk,
    Cpu,
    Memory,
    Load,
    Flags,
    File,
    Peer,
    /// An error in the log.
    Log,
    /// Why a healthy cluster refuses a client.
    Access,
}

impl Topic {
    pub const fn is_resource(self) -> bool {
        matches!(self, Self::Disk | Self::Cpu | Self::Memory | Self::Load)
    }
}

/// All texts are safe to print, and have no secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct HostRow {
    pub topic: Topic,
    pub text: String,
    /// Sentences below the row.
    pub details: Vec<String>,
    /// A mark changes no verdict.
    pub mark: Option<Severity>,
    /// Whether a finding says the same, or gives the cause.
    #[serde(skip)]
    pub is_explained: bool,
}

impl HostRow {
    pub fn new(topic: Topic, text: impl Into<String>) -> Self {
        Self { topic, text: text.into(), details: Vec::new(), mark: None, is_explained: false }
    }

    #[must_use]
    pub const fn marked_if(mut self, is_marked: bool) -> Self {
        if is_marked {
            self.mark = Some(Severity::Warning);
        }
        self
    }
}

/// Returns a text such as `13:58:02`, or `41 d ago` for a time before today.
pub(super) fn format_time(at: Timestamp, now: Timestamp, zone: &TimeZone) -> String {
    let local = zone.to_datetime(at);
    if local.date() == zone.to_datetime(now).date() {
        local.strftime("%T").to_string()
    } else if at < now {
        ago(time_between(at, now))
    } else {
        local.strftime("%F").to_string()
    }
}
