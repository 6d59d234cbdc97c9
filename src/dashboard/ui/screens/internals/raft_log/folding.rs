//! Selects the rows of the Raft log that fit. Differences between the members go first.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use itertools::Itertools;

use crate::lab::view::raft_log::{RaftLogDiagram, RaftLogRow};
use crate::model::Ordered;

/// The most important kind is first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum RowImportance {
    Newest,
    FirstDisputed,
    Disputed,
    /// The entries of a member end or start here.
    Edge,
    NewTerm,
    BeforeDifference,
    Equal,
}

/// Returns the rows in their order. Each gap between them needs one line.
pub fn fitting_rows(
    logs: &RaftLogDiagram,
    height: usize,
    lines_of: impl Fn(&RaftLogRow) -> usize,
) -> Vec<&RaftLogRow> {
    let rows = &logs.rows;
    let mut chosen = BTreeSet::new();
    for i in (0..rows.len()).ordered_by_cached_key(|i| (importance(logs, *i), Reverse(*i))) {
        chosen.insert(i);
        let shown = chosen.iter().map(|i| &rows[*i]);
        let gaps = shown.clone().tuple_windows().filter(|(a, b)| entries_between(a, b) > 0).count();
        if gaps + shown.map(&lines_of).sum::<usize>() > height {
            chosen.remove(&i);
        }
    }
    chosen.into_iter().map(|i| &rows[i]).collect()
}

pub fn entries_between(earlier: &RaftLogRow, later: &RaftLogRow) -> u64 {
    earlier.index.behind(later.index).saturating_sub(1)
}

fn importance(logs: &RaftLogDiagram, i: usize) -> RowImportance {
    let row = &logs.rows[i];
    let previous = logs.rows[..i].last();
    let Some(next) = logs.rows.get(i + 1) else { return RowImportance::Newest };
    match previous {
        Some(previous) if is_disputed(logs, row) && is_disputed(logs, previous) => RowImportance::Disputed,
        _ if is_disputed(logs, row) => RowImportance::FirstDisputed,
        Some(previous) if is_edge(logs, previous, row) => RowImportance::Edge,
        Some(previous) if is_new_term(previous, row) => RowImportance::NewTerm,
        _ if is_disputed(logs, next) || is_edge(logs, row, next) => RowImportance::BeforeDifference,
        _ => RowImportance::Equal,
    }
}

/// Returns whether an entry was overwritten, or can still be.
fn is_disputed(logs: &RaftLogDiagram, row: &RaftLogRow) -> bool {
    let is_waiting = row.index <= logs.settled_index && row.cells.iter().any(|c| c.uncommitted().is_some());
    is_waiting || row.has_conflict() || row.cells.iter().any(|cell| cell.overwritten.is_some())
}

fn is_edge(logs: &RaftLogDiagram, previous: &RaftLogRow, row: &RaftLogRow) -> bool {
    let mut pairs = previous.cells.iter().zip(&row.cells);
    row.index <= logs.settled_index && pairs.any(|(a, b)| a.entry.is_some() != b.entry.is_some())
}

/// The entries of term 1 create the cluster, so the first election is not shown as a change.
fn is_new_term(previous: &RaftLogRow, row: &RaftLogRow) -> bool {
    let (Some(old), Some(new)) = (previous.committed(), row.committed()) else { return false };
    entries_between(previous, row) == 0 && old.term.0 > 1 && old.term < new.term
}
