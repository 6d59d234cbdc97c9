//! A table about the member of this host. Screens, `diagnose` and JSON show the same rows.

use jiff::Timestamp;
use jiff::tz::TimeZone;
use serde::Serialize;

use crate::model::host::local_etcd::UnitState;
use crate::model::units::{ago, time_between};

/// All texts are safe to print, and have no secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct HostSection {
    /// The head of the first column, such as `FILES`.
    pub title: &'static str,
    /// The heads of the other columns. Without any, each row is one sentence, which can take several lines.
    pub columns: &'static [&'static str],
    pub rows: Vec<HostRow>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct HostRow {
    /// `diagnose` prints a marked row also under HEALTHY. A mark changes no verdict.
    pub is_marked: bool,
    /// One for the title, and one for each of the other columns.
    pub cells: Vec<String>,
    /// Sentences below the row.
    pub details: Vec<String>,
    /// Identifies a row whose first cell has times or counts.
    #[serde(skip)]
    pub subject: Option<RowSubject>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RowSubject {
    Service { is_responding: bool, has_process: bool, unit: Option<UnitState> },
    LogEntry { pattern_hash: u64 },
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
