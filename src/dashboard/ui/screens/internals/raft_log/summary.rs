//! One sentence on the most important difference between the logs.

use itertools::Itertools;

use crate::lab::view::raft_log::{RaftLogDiagram, WalState};
use crate::model::RaftIndex;
use crate::model::units::thousands;

/// What is true now goes before what has happened.
pub fn describe_difference(logs: &RaftLogDiagram) -> Option<String> {
    if let Some(member) = logs.members.iter().find(|m| m.wal == WalState::Unreadable) {
        return Some(format!("The WAL of {} cannot be read to its end.", member.name));
    }
    if let Some(text) = describe_uncommitted(logs).or_else(|| describe_missing(logs)) {
        return Some(text);
    }
    let events = [describe_overwritten(logs), describe_snapshot(logs)];
    events.into_iter().flatten().max().map(|(_, text)| text)
}

fn describe_uncommitted(logs: &RaftLogDiagram) -> Option<String> {
    for row in logs.rows.iter().filter(|row| row.index <= logs.settled_index) {
        let Some(entry) = row.cells.iter().find_map(|cell| cell.uncommitted()) else { continue };
        let holders = logs.members.iter().zip(&row.cells).filter(|(_, c)| c.uncommitted() == Some(entry));
        let names = holders.map(|(member, _)| &member.name).collect_vec();
        if names.len() <= logs.members.len() / 2 {
            let result =
                if row.committed().is_some() { "It will be overwritten" } else { "It needs a majority" };
            return Some(format!(
                "Entry {} of term {} is only on {}. {result}.",
                thousands(row.index.0),
                entry.term.0,
                names.iter().join(", ")
            ));
        }
    }
    None
}

fn describe_missing(logs: &RaftLogDiagram) -> Option<String> {
    let newest = logs.members.iter().map(|m| m.last_index).max()?;
    let member = logs.members.iter().min_by_key(|m| m.last_index)?;
    if member.wal == WalState::Missing {
        return Some(format!("{} has no WAL.", member.name));
    }
    if member.last_index >= logs.settled_index.min(newest) {
        return None;
    }
    let missing = thousands(member.last_index.behind(newest));
    Some(format!("Entries that {} does not have: {missing}.", member.name))
}

fn describe_overwritten(logs: &RaftLogDiagram) -> Option<(RaftIndex, String)> {
    let row = logs.rows.iter().rfind(|row| row.cells.iter().any(|cell| cell.overwritten.is_some()))?;
    let losers = logs.members.iter().zip(&row.cells).filter(|(_, cell)| cell.overwritten.is_some());
    let names = losers.map(|(member, _)| &member.name).join(", ");
    Some((row.index, format!("A new leader has overwritten entry {} of {names}.", thousands(row.index.0))))
}

fn describe_snapshot(logs: &RaftLogDiagram) -> Option<(RaftIndex, String)> {
    let member = logs.members.iter().max_by_key(|m| m.skipped.last())?;
    let (first, last) = member.skipped.last()?;
    let range = format!("{} to {}", thousands(first.0), thousands(last.0));
    Some((*last, format!("{} got a snapshot instead of the entries {range}.", member.name)))
}
