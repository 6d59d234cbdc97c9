//! The table of copies that stands before a repair that can lose data.

use jiff::Timestamp;
use serde::Serialize;

use crate::model::Revision;
use crate::model::host::repair::DataCopy;
use crate::model::keys::revisions::format_revision;
use crate::model::text::quoted_path;
use crate::model::units::{age, thousands, time_between};

/// The place, the keys, the age and the state share these columns, so that the table fits into a dialog at 80 columns.
/// A longer place gets a line of its own.
const TEXT_WIDTH: usize = 59;
const MIN_PLACE_WIDTH: usize = 16;
const MIN_REVISION_WIDTH: usize = 9;

/// A copy of the data, or a place that may have one. Safe to print.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct CopyRow {
    /// A path, or the names of members.
    pub place: String,
    pub revision: Option<Revision>,
    /// All keys of a member that runs, or the keys without a lease in a file.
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

    /// Returns the row of a file that is not damaged.
    pub fn from_file(copy: &DataCopy, now: Timestamp) -> Self {
        let row = Self::new(quoted_path(&copy.path), Some(copy.revision), file_state(copy));
        Self { keys: copy.keys_without_lease, ..row.written_at(Some(copy.written_at), now) }
    }

    /// Sets the age, if the time is known.
    #[must_use]
    pub fn written_at(self, at: Option<Timestamp>, now: Timestamp) -> Self {
        Self { age_seconds: at.map(|at| time_between(at, now).as_secs()), ..self }
    }
}

fn file_state(copy: &DataCopy) -> String {
    if !copy.is_current {
        let doubt =
            if copy.has_same_id { "same id, maybe another cluster" } else { "not matched to this cluster" };
        return if copy.is_held { format!("held; {doubt}") } else { doubt.into() };
    }
    if copy.is_held {
        return "held: later copies lack data".into();
    }
    if copy.is_verified { "valid".into() } else { "not verified".into() }
}

/// The widths of the columns, which depend on the rows that are shown.
struct Columns {
    place_width: usize,
    revision_width: usize,
    details: DetailColumns,
}

/// The columns between the revision and the state.
enum DetailColumns {
    KeysAndAge { keys_width: usize },
    Keys,
    Age,
}

impl DetailColumns {
    fn new(rows: &[&CopyRow]) -> Self {
        let Some(most_keys) = rows.iter().filter_map(|row| row.keys).max() else { return Self::Age };
        if rows.iter().all(|row| row.age_seconds.is_none()) {
            return Self::Keys;
        }
        Self::KeysAndAge { keys_width: thousands(most_keys).len().max("KEYS".len()) }
    }

    fn format(&self, keys: &str, age: &str) -> String {
        match *self {
            Self::KeysAndAge { keys_width } => format!("{keys:>keys_width$}  {age:6}"),
            Self::Keys => format!("{keys:>9}"),
            Self::Age => format!("{age:6}"),
        }
    }
}

impl Columns {
    fn new(rows: &[&CopyRow]) -> Self {
        let details = DetailColumns::new(rows);
        let details_width = details.format("KEYS", "AGE").len();
        let state_width = rows.iter().map(|row| row.state.len()).max().unwrap_or(0);
        let max_place_width = TEXT_WIDTH.saturating_sub(details_width + state_width).max(MIN_PLACE_WIDTH);
        let mut place_width = "COPY".len();
        let mut revision_width = MIN_REVISION_WIDTH;
        for row in rows {
            if row.place.len() <= max_place_width {
                place_width = place_width.max(row.place.len());
            }
            if let Some(revision) = row.revision {
                revision_width = revision_width.max(format_revision(revision).len());
            }
        }
        Self { place_width, revision_width, details }
    }
}

/// Returns the lines of the table, or none without rows.
pub fn format_copies(rows: &[CopyRow], shows_all: bool) -> Vec<String> {
    if rows.is_empty() {
        return Vec::new();
    }
    let (shown, folded): (Vec<_>, Vec<_>) = rows.iter().partition(|row| shows_all || !row.is_folded);
    let Columns { place_width, revision_width, details } = Columns::new(&shown);
    let titles = details.format("KEYS", "AGE");
    let mut lines =
        vec![format!("{:place_width$}  {:>revision_width$}  {titles}  STATE", "COPY", "REVISION")];
    for row in shown {
        let mut place = row.place.as_str();
        if place.len() > place_width {
            lines.push(place.to_owned());
            place = "";
        }
        let revision = row.revision.map_or("?".into(), format_revision);
        let keys = row.keys.map_or("?".into(), thousands);
        let age = row.age_seconds.map(std::time::Duration::from_secs).map_or_default(age);
        let cells = details.format(&keys, &age);
        lines.push(format!("{place:place_width$}  {revision:>revision_width$}  {cells}  {}", row.state));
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
    fn file_has_its_keys_and_its_age() {
        let row = CopyRow::new("a.db", Some(Revision(9)), "valid");
        let lines = format_copies(&[CopyRow { keys: Some(20), age_seconds: Some(7_200), ..row }], true);
        assert_eq!(lines, ["COPY   REVISION  KEYS  AGE     STATE", "a.db          9    20  2 h     valid"]);
    }

    #[test]
    fn long_revision_keeps_the_columns_aligned() {
        let lines = format_copies(&[CopyRow::new("m1", Some(Revision(1_798_808_862_070)), "stopped")], true);
        assert_eq!(lines[0].find("STATE"), lines[1].find("stopped"));
    }
}
