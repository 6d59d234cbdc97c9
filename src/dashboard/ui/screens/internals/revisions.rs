//! The line of revisions: compacted, readable and future ones, and what a read or watch at one revision
//! returns.

use std::time::Duration;

use ratatui::layout::Rect;
use ratatui::text::Span;

use crate::dashboard::state::State;
use crate::dashboard::ui::style::{BOLD, KEY, MUTED, NEUTRAL, OK, PLAIN, WARNING};
use crate::dashboard::ui::surface::Surface;
use crate::dashboard::ui::text::keys::scroll_hint;
use crate::dashboard::ui::text::lines::{
    StyledLine, bold, first_fitting, muted, pad, spans, styled, to_u16, width, wrap,
};
use crate::dashboard::ui::text::values::{per_second, warn_if};
use crate::dashboard::ui::widgets::bar::cell_at;
use crate::lab::view::WatcherView;
use crate::model::keys::revisions::{CURRENT_POSITION, RevisionRange, RevisionZone, format_revision};
use crate::model::units::{age, thousands};
use crate::model::{Outage, Revision};

/// The numbers, the line, the marks and the result of a watch need this many rows.
pub const MIN_ROWS: u16 = 4;
const POINTER: &str = "↑";

pub fn height(state: &State, columns: u16) -> u16 {
    let sentences = state.shown.revisions().map_or(1, |line| sentences(state, line, columns).concat().len());
    MIN_ROWS - 1 + to_u16(sentences)
}

pub fn draw(state: &State, area: Rect, surface: &mut Surface) {
    let inner = surface.pane(area, bold("Revisions"), scroll_hint(state, &format!("move {POINTER}")));
    let Some(line) = state.shown.revisions() else { return surface.line(inner, muted("no revision yet")) };
    let mut lines =
        vec![numbers(state, line, inner.width), zones(line, inner.width), marks(state, line, inner.width)];
    for sentence in sentences(state, line, inner.width) {
        if lines.len() >= MIN_ROWS.into() && lines.len() + sentence.len() > inner.height.into() {
            break;
        }
        lines.extend(sentence);
    }
    surface.lines(inner, lines);
}

/// Returns 1, the compact revision and the current revision. Numbers without space are left out.
fn numbers(state: &State, line: RevisionRange, columns: u16) -> StyledLine {
    // The rate is an average, which would be wrong for a cluster that accepts no writes.
    let rate =
        state.shown.history().write_rate().filter(|r| *r >= 0.05 && state.shown.verdict().kind.is_writable());
    let current = bold(spans![
        "current ",
        format_revision(line.current_revision),
        rate.map(|r| format!(" +{}/s", per_second(r)))
    ]);
    let room = (cell_at(CURRENT_POSITION, columns) + 1).saturating_sub(width(&current));
    let compact = match line.compact_revision {
        None => styled("compact revision unknown: no /metrics", WARNING),
        Some(Revision(..=0)) => bold("nothing compacted yet"),
        Some(compact) => bold(format!("compact {}", format_revision(compact))),
    };
    let first = pad(muted("1"), cell_at(line.compact_position(), columns).max(3));
    spans![pad(first_fitting([spans![first, compact], muted("1")], room.saturating_sub(2)), room), current]
}

fn zones(line: RevisionRange, columns: u16) -> StyledLine {
    let compact = cell_at(line.compact_position(), columns);
    let current = cell_at(CURRENT_POSITION, columns);
    let cells = (0..=current).map(|x| {
        if x == current {
            Span::styled("█", BOLD)
        } else if x == compact && line.compacted_count() > 0 {
            Span::styled("│", PLAIN)
        } else if x < compact {
            Span::styled("·", MUTED)
        } else {
            Span::styled("━", NEUTRAL)
        }
    });
    cells.collect()
}

/// Marks the selected revision, and the watcher of a lab.
fn marks(state: &State, line: RevisionRange, columns: u16) -> StyledLine {
    let mut cells = vec![Span::raw(" "); usize::from(columns.max(2))];
    let column = |at| usize::from(cell_at(line.share(at), columns));
    if let Some(watcher) = state.shown.coach.as_ref().and_then(|c| c.watcher.as_ref()) {
        let x = column(next_revision(watcher, line));
        let style = if watcher.paused { WARNING } else { OK };
        // The name stands on the side with space.
        let beside = if x + 1 < cells.len() { x + 1 } else { x - 1 };
        cells[x] = Span::styled(POINTER, style);
        cells[beside] = Span::styled("W", style);
    }
    cells[column(state.mark.unwrap_or(line.current_revision))] = Span::styled(POINTER, KEY);
    cells.into()
}

fn sentences(state: &State, line: RevisionRange, columns: u16) -> Vec<Vec<StyledLine>> {
    let mut texts = Vec::new();
    if state.shown.evidence().outage() == Some(Outage::Unreachable) {
        let last = state.shown.evidence().members.iter().filter_map(|m| m.status_at).max();
        let when = last.map(|at| state.format_time(at, " as of %H:%M:%S"));
        texts.push(styled(spans!["no member responds: the values are", when], WARNING));
    }
    if let Some(watcher) = state.shown.coach.as_ref().and_then(|c| c.watcher.as_ref()) {
        texts.push(warn_if(watcher.cancelled_at.is_some(), describe_consumer(watcher, line).into()));
    }
    let at = state.mark.unwrap_or(line.current_revision);
    let zone = line.zone(at);
    // Without a known compact revision, the text must name that condition.
    let is_unsure = zone == RevisionZone::Readable && line.compact_revision.is_none();
    let unless = if is_unsure { ", unless it was compacted" } else { "" };
    for (call, result) in
        [("watch from", line.describe_watch(at)), ("read at", line.describe_read(zone).to_string())]
    {
        let text = format!("{POINTER} A {call} {} {result}{unless}.", format_revision(at));
        texts.push(warn_if(zone == RevisionZone::Compacted, text.into()));
    }
    texts.push(muted(zones_in_words(state, line)));
    texts.into_iter().map(|text| wrap(text, columns)).collect()
}

/// The watcher gets a change before the next poll shows it.
fn next_revision(watcher: &WatcherView, line: RevisionRange) -> Revision {
    Revision(watcher.next_revision.min(line.current_revision.0.saturating_add(1)))
}

/// Returns what the watcher of the lab does.
fn describe_consumer(w: &WatcherView, line: RevisionRange) -> String {
    let next = format_revision(next_revision(w, line));
    if w.cancelled_at.is_some() {
        return format!(
            "W The consumer needed revision {next}, which is compacted. etcd cancelled its watch."
        );
    }
    if w.paused {
        return format!("W The consumer is paused. It will watch from {next}.");
    }
    let lag = line.current_revision.0.saturating_add(1).saturating_sub(w.next_revision);
    match u64::try_from(lag).unwrap_or_default() {
        0 => format!("W The consumer has all changes, and waits for revision {next}."),
        n => format!("W The consumer is at revision {next}. It still needs {} more.", thousands(n)),
    }
}

fn zones_in_words(state: &State, line: RevisionRange) -> String {
    let readable = thousands(line.readable());
    let Some(compact) = line.compact_revision else {
        return format!(
            "No /metrics: the compact revision is unknown, so some of the {readable} revisions may be \
             compacted."
        );
    };
    if line.current_revision.0 <= 1 {
        return "Nothing was written yet: the first change gets revision 2.".into();
    }
    if line.compacted_count() == 0 {
        return format!("Nothing is compacted: all {readable} revisions can be read, and they use space.");
    }
    if line.readable() == 1 {
        return "Only the current revision can be read.".into();
    }
    match written(state, compact) {
        Some(age) => format!("{readable} revisions can still be read. The oldest is {age}."),
        None => format!("{readable} revisions can still be read."),
    }
}

/// Returns how long ago a revision was written, in steps that change rarely.
fn written(state: &State, r: Revision) -> Option<String> {
    let (old, is_exact) = state.shown.history().age_of(r)?;
    if old >= Duration::from_secs(60) {
        return Some(format!("{}{} old", if is_exact { "" } else { "at least " }, age(old)));
    }
    // A revision from before the first poll may be much older.
    if !is_exact {
        return None;
    }
    Some("less than 1 min old".to_owned())
}
