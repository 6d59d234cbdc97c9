//! The table of copies that stands before a repair that can lose data.

use jiff::Timestamp;
use serde::Serialize;

use crate::model::Revision;
use crate::model::keys::revisions::format_revision;
use crate::model::units::{age, thousands, time_between};

/// The place and the state share these columns, so that the table fits into a dialog at 80 columns.
/// A longer place gets a line of its own.
const TEXT_WIDTH: usize = 53;
const MIN_PLACE_WIDTH: usize = 20;

/// A copy of the data, or a place that may have one. Safe to print.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct CopyRow {
    /// A path, or the names of members.
    pub place: String,
    pub revision: Option<Revision>,
    /// Known only for a member that runs.
    pub keys: Option<u64>,
    pub age_seconds: Option<u64>,
    pub state: String,
    /// Whether it is one of many older files, which only `--explain` lists.
    #[serde(skip)]
    pub is_folded: bool,
}

impl CopyRow {
    pub fn new(place: impl Into<String>, revision: Option<Revision>, state: impl Into<String>) -> Self {
        Self { place: place.into(), revision, state: state.into(), ..Self::default() }
    }

    /// Sets the age, if the time is known.
    #[must_use]
    pub fn written_at(self, at: Option<Timestamp>, now: Timestamp) -> Self {
        Self { age_seconds: at.map(|at| time_between(at, now).as_secs()), ..self }
    }
}

/// Returns the lines of the table, or none without rows.
pub fn format_copies(rows: &[CopyRow], shows_all: bool) -> Vec<String> {
    if rows.is_empty() {
        return Vec::new();
    }
    let (shown, folded): (Vec<_>, Vec<_>) = rows.iter().partition(|row| shows_all || !row.is_folded);
    let state_width = shown.iter().map(|row| row.state.len()).max().unwrap_or(0);
    let max_width = TEXT_WIDTH.saturating_sub(state_width).max(MIN_PLACE_WIDTH);
    let width =
        shown.iter().map(|row| row.place.len()).filter(|width| *width <= max_width).fold(4, usize::max);
    let revision_width =
        shown.iter().filter_map(|row| Some(format_revision(row.revision?).len())).fold(9, usize::max);
    // A file has an age, and a member that runs has a number of keys.
    let has_keys = shown.iter().any(|row| row.keys.is_some());
    let title = if has_keys { "     KEYS" } else { "AGE" };
    let mut lines = vec![format!("{:width$}  {:>revision_width$}  {title:6}  STATE", "COPY", "REVISION")];
    for row in shown {
        let mut place = row.place.as_str();
        if place.len() > width {
            lines.push(std::mem::take(&mut place).into());
        }
        let revision = row.revision.map_or("?".into(), format_revision);
        let detail = if has_keys {
            format!("{:>9}", row.keys.map_or("?".into(), thousands))
        } else {
            row.age_seconds.map(std::time::Duration::from_secs).map(age).unwrap_or_default()
        };
        lines.push(format!("{place:width$}  {revision:>revision_width$}  {detail:6}  {}", row.state));
    }
    if !folded.is_empty() {
        lines.push(format!("and {} more: use --explain", folded.len()));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_revision_keeps_the_columns_aligned() {
        let lines = format_copies(&[CopyRow::new("m1", Some(Revision(1_798_808_862_070)), "stopped")], true);
        assert_eq!(lines[0].find("STATE"), lines[1].find("stopped"));
    }
}
