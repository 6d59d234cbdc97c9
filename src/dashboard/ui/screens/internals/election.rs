//! The last election of the lab, with a column for each member. If they do not fit, it is a list.

use itertools::Itertools;
use ratatui::layout::Rect;

use crate::dashboard::state::State;
use crate::dashboard::ui::style::{CRITICAL, LEADER, OK, WARNING};
use crate::dashboard::ui::surface::{Surface, title};
use crate::dashboard::ui::text::lines::{StyledLine, bold, join, muted, pad, spans, styled, to_u16, width};
use crate::dashboard::ui::text::names::by_label;
use crate::lab::view::election::ElectionEvent::{
    Candidate, Fault, Follows, Leads, PreVote, PreVoteFor, Refuses, StepsDown, TakesOver, VoteFor,
};
use crate::lab::view::election::{Election, ElectionRow};
use crate::lab::view::raft_log::RaftLogDiagram;
use crate::model::units::{tenths_of_seconds, thousands};

const TIME_WIDTH: usize = 10;
const MIN_COLUMN: u16 = 14;
/// A member that follows within this many milliseconds shares the line of the new leader.
const SAME_MOMENT: u64 = 50;

/// Returns the rows inside the pane.
pub fn height(election: &Election) -> u16 {
    to_u16(lines_of(election).len() + 2)
}

pub fn draw(
    state: &State,
    area: Rect,
    surface: &mut Surface,
    logs: &RaftLogDiagram,
    note: Option<StyledLine>,
) {
    let Some(election) = &logs.election else {
        let inner = surface.pane(area, bold("Election"), spans![note]);
        return surface.line(inner, muted("The cluster still has its first leader."));
    };
    let terms = match election.winner() {
        Some((_, term)) => format!("term {} to {}", election.old_term.0, term.0),
        None => format!("after term {}", election.old_term.0),
    };
    let inner = surface.pane(area, title("Election", terms), spans![note]);
    let mut rows = lines_of(election);
    while rows.len() + 2 > inner.height.into()
        && let Some(least) = rows.iter().position_min_by_key(|line| importance(line[0]))
    {
        rows.remove(least);
    }
    let names = logs.members.iter().map(|m| &m.name).chain(election.rows.iter().map(|row| &row.member));
    let columns = names.unique().map(|name| {
        let cells = election.rows.iter().filter(|row| row.member == *name);
        (name, cells.map(|row| width(&describe(election, row)) + 2).fold(MIN_COLUMN, u16::max))
    });
    let columns = columns.collect_vec();
    let mut lines = Vec::new();
    if columns.iter().map(|(_, column)| usize::from(*column)).sum::<usize>() + TIME_WIDTH
        <= inner.width.into()
    {
        let names = columns.iter().map(|(name, column)| pad(by_label(state, name), *column));
        lines.push(spans![muted(format!("{:>TIME_WIDTH$}  ", "TIME")), join(names, "")]);
        for line in rows {
            let cells = columns.iter().map(|(name, column)| {
                let row = line.iter().find(|row| row.member == **name);
                pad(spans![row.map(|row| describe(election, row))], *column)
            });
            lines.push(spans![time(line[0]), join(cells, "")]);
        }
    } else {
        for line in rows {
            let cells =
                line.iter().map(|row| spans![by_label(state, &row.member), "  ", describe(election, row)]);
            lines.push(spans![time(line[0]), join(cells, "   ")]);
        }
    }
    lines.push(summary(election));
    surface.lines(inner, lines);
}

/// Each line has at least one row.
fn lines_of(election: &Election) -> Vec<Vec<&ElectionRow>> {
    let mut lines = Vec::<Vec<&ElectionRow>>::new();
    for row in &election.rows {
        let shared = lines.last_mut().filter(|line| {
            matches!((&line[0].event, &row.event), (Leads { .. }, Follows(_)))
                && line.iter().all(|other| other.member != row.member)
                && row.after <= line[0].after.map(|after| after.saturating_add(SAME_MOMENT))
        });
        match shared {
            Some(line) => line.push(row),
            None => lines.push(vec![row]),
        }
    }
    lines
}

/// A small pane drops the lines with the lowest number first.
const fn importance(row: &ElectionRow) -> u8 {
    match row.event {
        Refuses(_) => 0,
        PreVoteFor(_) => 1,
        StepsDown | TakesOver => 2,
        PreVote | Candidate(_) | VoteFor(_) | Follows(_) => 3,
        Fault(_) | Leads { .. } => 4,
    }
}

fn time(row: &ElectionRow) -> StyledLine {
    let text = row.after.map_or_default(|after| format!("{} ms", thousands(after)));
    muted(format!("{text:>TIME_WIDTH$}  "))
}

fn describe(election: &Election, row: &ElectionRow) -> StyledLine {
    match &row.event {
        Fault(fault) if row.member == election.old_leader => styled(format!("{LEADER} {fault}"), CRITICAL),
        Fault(fault) => styled(fault, CRITICAL),
        StepsDown => styled("no quorum: steps down", WARNING),
        TakesOver => "asked to take over".into(),
        PreVote if row.attempt > 1 => styled(format!("no majority: try {}", row.attempt), WARNING),
        PreVote if row.member == election.old_leader => "pre-vote".into(),
        PreVote => "no heartbeat: pre-vote".into(),
        PreVoteFor(name) => format!("pre-vote for {name}").into(),
        Candidate(term) => format!("candidate, term {}", term.0).into(),
        VoteFor(name) => format!("vote for {name}").into(),
        Refuses(name) => format!("refuses {name}").into(),
        Leads { votes: 1, .. } => styled(format!("{LEADER} leader: 1 vote"), OK),
        Leads { votes, .. } => styled(format!("{LEADER} leader: {votes} votes"), OK),
        Follows(name) => format!("follows {name}").into(),
    }
}

fn summary(election: &Election) -> StyledLine {
    let has = |is_wanted: fn(&ElectionRow) -> bool| election.rows.iter().any(is_wanted);
    if let Some(time) = election.time_without_leader() {
        return styled(format!("No write could be committed for {}.", tenths_of_seconds(time)), WARNING);
    }
    match election.winner() {
        Some((row, _)) if has(|row| row.event == TakesOver) => muted(format!(
            "{} has handed over, so {} did not wait for a timeout.",
            election.old_leader, row.member
        )),
        Some((row, _)) => muted(format!("{} has got the votes of a majority.", row.member)),
        None if has(|row| matches!(row.event, Candidate(_))) => {
            styled("No candidate has got a majority.", WARNING)
        }
        None => styled(
            format!("No pre-vote has got a majority, so the term stays {}.", election.old_term.0),
            WARNING,
        ),
    }
}
