//! The panes with a row for each member: its Raft log, and the pages of its db file.

use std::time::Duration;

use ratatui::layout::Rect;
use ratatui::style::Style;

use crate::dashboard::state::State;
use crate::dashboard::ui::canvas::{ThemedBuffer, row, width};
use crate::dashboard::ui::theme::Theme;
use crate::dashboard::ui::widgets::bar::{self, DbSizeBar};
use crate::dashboard::ui::widgets::labels;
use crate::dashboard::ui::widgets::rate::{entry_rate, per_second};
use crate::diagnose::history::pages::{self, PageChange, PageEvent};
use crate::model::units::{round_bytes, thousands};
use crate::model::{MemberStatus, MemberView, RaftIndex, Role};

/// The most important column comes first. Columns without space are left out.
const COLUMNS: [(&str, u16); 4] = [("LAG", 7), ("/S", 6), ("APPLIED", 12), ("COMMITTED", 12)];
const LAG_COLUMN: usize = 0;
/// A shorter bar would not be useful.
const MIN_TRACK_WIDTH: u16 = 12;
const MIN_RANGE: u64 = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct LogRange {
    first: u64,
    entries: u64,
}

impl LogRange {
    /// The range stands still while the members move through its second half, and then moves on by half.
    /// So the movement is visible, and a member with a lag stays in sight.
    fn around(head: u64, behind: u64, per_second: f64) -> Self {
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
        // The rate is never negative.
        let run = (per_second.clamp(0.0, 1e12) * 20.0) as u64;
        let entries = round_up((behind.saturating_mul(5) / 2).max(run).max(MIN_RANGE));
        let half = entries / 2;
        let first = (head / half).saturating_sub(1).saturating_mul(half);
        Self { first, entries }
    }

    #[allow(clippy::cast_precision_loss)] // a share of a line
    fn cells(self, index: RaftIndex, columns: u16) -> u16 {
        bar::cells(index.0.saturating_sub(self.first) as f64 / self.entries as f64, columns)
    }
}

/// Rounds up to 1, 2 or 5 with zeros, so that the scale changes rarely.
fn round_up(n: u64) -> u64 {
    let powers = std::iter::successors(Some(1_u64), |power| power.checked_mul(10));
    let mut scales = powers.flat_map(|power| [1, 2, 5].map(|step| power.saturating_mul(step)));
    scales.find(|scale| *scale >= n).unwrap_or(u64::MAX)
}

/// Draws the committed and the applied index of each member, as bars on one scale.
pub fn draw_log(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, part: &[&MemberView]) {
    let inner = canvas.section(area, "RAFT LOG");
    let members = &state.shown.view.members;
    let statuses: Vec<_> = members.iter().filter_map(|m| m.status.as_ref()).collect();
    if state.shown.view.is_from_prometheus {
        canvas.text(
            inner,
            1,
            "not shown: Prometheus scrapes the members at different times",
            canvas.theme.muted,
        );
        return;
    }
    let Some(head) = state.shown.view.leader_index().or_else(|| statuses.iter().map(|s| s.raft_index).max())
    else {
        canvas.text(inner, 1, "no index yet", canvas.theme.muted);
        return;
    };
    let fastest = members.iter().filter_map(|m| entry_rate(state, m)).fold(0.0, f64::max);
    let behind = statuses.iter().map(|s| s.raft_applied_index.behind(head)).max().unwrap_or(0);
    let window = LogRange::around(head.0, behind, fastest);

    let (theme, glyphs) = (canvas.theme, canvas.glyphs);
    let lead = label_width(state);
    let mut columns = COLUMNS.as_slice();
    while columns.len() > 1 && inner.width < lead + MIN_TRACK_WIDTH + total_width(columns) {
        columns = &columns[..columns.len() - 1];
    }
    let track = inner.width.saturating_sub(lead + total_width(columns));
    // The titles of the columns stand in the heading.
    let head_line = row(area, 0);
    let scale = format!(
        "{} to {}",
        thousands(window.first.saturating_add(1)),
        thousands(window.first.saturating_add(window.entries))
    );
    let legend = format!(
        "{scale}   {} applied  {} committed  {} missing",
        glyphs.in_use, glyphs.reclaimable, glyphs.free
    );
    let short = Rect { width: lead + track, ..head_line };
    let legend = if width(&legend) <= track { legend } else { scale };
    canvas.text(short, lead, &legend, theme.muted);
    let mut x = lead + track + 1;
    for (title, w) in columns.iter().rev() {
        canvas.text(head_line, x, &glyphs.align_right(title, *w), theme.muted);
        x += w + 1;
    }
    for (y, m) in (0_u16..).zip(part) {
        let line = row(inner, y);
        draw_label(state, canvas, line, m);
        let Some(status) = &m.status else {
            canvas.text(line, lead, m.state.label(), theme.state(m.state));
            continue;
        };
        let at = Rect { x: line.x + lead, width: track, ..line };
        let indices = [status.raft_applied_index, status.raft_index, head];
        // The bar has three parts: applied, committed but not applied, and missing.
        let [applied, committed, missing] = indices.map(|i| window.cells(i, track));
        let mut parts = bar::segments(theme, glyphs, [applied, committed.max(applied), missing]);
        parts[0].1 = if m.state.is_responding() { theme.accent } else { theme.muted };
        canvas.styled(at, 0, &parts);
        let lag = m.lag.unwrap_or_else(|| status.raft_applied_index.behind(head));
        let rate = entry_rate(state, m).map(per_second);
        let values = [
            // An old index shows what the member may have missed, but not that it is up to date.
            if lag == 0 && !m.state.is_responding() { glyphs.dash.to_owned() } else { thousands(lag) },
            rate.unwrap_or_else(|| glyphs.dash.to_owned()),
            thousands(status.raft_applied_index.0),
            thousands(status.raft_index.0),
        ];
        let old = describe_old_values(state, m);
        let mut x = lead + track + 1;
        for (i, ((_, w), value)) in columns.iter().zip(&values).enumerate().rev() {
            let style = match i {
                LAG_COLUMN if lag > 0 && old.is_some() => theme.state(m.state),
                _ if old.is_some() => theme.muted,
                _ => theme.text,
            };
            canvas.text(line, x, &glyphs.align_right(value, *w), style);
            x += w + 1;
        }
        // The text stands after the bar. If there is no space, it covers the end of the missing part.
        if let Some(old) = old {
            let used = window.cells(head, track);
            let room = track.saturating_sub(used + 2);
            let words = [old.as_str(), m.state.label()];
            let behind = words.into_iter().find(|t| width(t) <= room).map(|text| (text, used + 1));
            let from = track.saturating_sub(width(m.state.label()) + 1);
            let over = (window.cells(status.raft_index, track) < from).then_some((m.state.label(), from));
            if let Some((text, at)) = behind.or(over) {
                canvas.text(line, lead + at, &format!(" {text}"), theme.state(m.state));
            }
        }
    }
}

fn total_width(columns: &[(&str, u16)]) -> u16 {
    columns.iter().map(|(_, w)| w + 1).sum::<u16>() + 1
}

fn label_width(state: &State) -> u16 {
    names(state) + 4 + role_width(state)
}

fn names(state: &State) -> u16 {
    labels::names_width(state, 4, labels::MAX_NAME_WIDTH)
}

/// A leader has a star, and a learner has a word.
fn role_width(state: &State) -> u16 {
    if state.shown.view.members.iter().any(|m| m.role == Role::Learner) { 8 } else { 2 }
}

/// Draws selection mark, name and role.
fn draw_label(state: &State, canvas: &mut ThemedBuffer<'_>, line: Rect, m: &MemberView) {
    let (theme, glyphs) = (canvas.theme, canvas.glyphs);
    let names = names(state);
    if state.members().selected().is_some_and(|selected| std::ptr::eq(selected, m)) {
        canvas.text(line, 1, glyphs.cursor, theme.key);
    }
    canvas.text(line, 3, &labels::name(state, m, names, glyphs), theme.strong);
    let room = Rect { width: line.width.min(label_width(state)), ..line };
    match m.role {
        Role::Leader => canvas.text(room, names + 4, glyphs.leader, theme.accent),
        Role::Learner => canvas.text(room, names + 4, "learner", theme.muted),
        _ => 0,
    };
}

/// Returns why the values of a member are old, such as `hung, as of 08:00:03`.
fn describe_old_values(state: &State, m: &MemberView) -> Option<String> {
    if m.state.is_responding() {
        return None;
    }
    let at = m.status_at.map(|t| state.format_time(t, "%H:%M:%S"));
    Some(at.map_or_else(
        || state.shown.state_label(m).to_owned(),
        |at| format!("{}, as of {at}", m.state.label()),
    ))
}

/// A shorter bar would not be useful.
const MIN_BAR_WIDTH: u16 = 12;

/// With two `rows_each`, the last event of each member has a row of its own.
pub fn draw_pages(
    state: &State,
    canvas: &mut ThemedBuffer<'_>,
    area: Rect,
    part: &[&MemberView],
    rows_each: u16,
) {
    let is_tall = rows_each > 1;
    let inner = canvas.section(area, "PAGES");
    let lead = label_width(state);
    let legend = format!(
        "{}   a whole bar is {}",
        bar::legend(canvas.glyphs).join("  "),
        round_bytes(bar::scale(state).0)
    );
    // With more members, the end of the heading counts them.
    let x = if part.len() < state.members().rows.len() { lead.min(10) } else { lead };
    canvas.text(row(area, 0), x, &legend, canvas.theme.muted);
    let room = inner.width.saturating_sub(lead + 1);
    let values_width = part.iter().map(|m| width(&describe_sizes(m))).max().unwrap_or(0);
    // If the last event is in the same row, the bar gets the rest.
    let bar_width = if is_tall {
        room.saturating_sub(values_width + 2)
    } else {
        (room / 4).max(MIN_BAR_WIDTH).min(room.saturating_sub(values_width + 2))
    };
    for (y, m) in (0_u16..).step_by(rows_each.into()).zip(part) {
        let line = row(inner, y);
        draw_label(state, canvas, line, m);
        // Free pages are known only with the size in use.
        if let Some(parts) = DbSizeBar::new(m).filter(|p| p.in_use.is_some()) {
            parts.draw(canvas, Rect { x: line.x + lead, width: bar_width, ..line }, bar::scale(state));
        }
        let style = if m.state.is_responding() { canvas.theme.text } else { canvas.theme.muted };
        canvas.text(line, lead + bar_width + 2, &describe_sizes(m), style);
        let (line, x) =
            if is_tall { (row(inner, y + 1), lead) } else { (line, lead + bar_width + values_width + 4) };
        let (texts, style) = describe_last_event(state, m, canvas.theme);
        let text = texts.iter().find(|text| width(text) <= line.width.saturating_sub(x + 1));
        canvas.text(line, x, text.map_or("", String::as_str), style);
    }
}

/// Both numbers have a unit, because the units may differ.
fn describe_sizes(m: &MemberView) -> String {
    let status = m.status.as_ref();
    match status.and_then(|s| Some((s, s.db_size?))) {
        None => "size unknown".into(),
        Some((MemberStatus { db_size_in_use: None, .. }, size)) => format!("{size}, in use unknown"),
        Some((MemberStatus { db_size_in_use: Some(in_use), .. }, size)) => format!("{in_use} of {size}"),
    }
}

/// A compaction or defragmentation stays visible for this long, although puts go on.
const MIN_VISIBLE_TIME: Duration = Duration::from_secs(30);

/// Returns several versions of the text, each shorter than the one before.
fn describe_last_event(state: &State, m: &MemberView, theme: &Theme) -> (Vec<String>, Style) {
    if let Some(old) = describe_old_values(state, m) {
        return (vec![old, m.state.label().to_owned()], theme.warning);
    }
    let events = m.id.map(|id| pages::member_events(state.shown.history(), id)).unwrap_or_default();
    let fresh = events.iter().rfind(|e| is_maintenance(e) && state.shown.time_since(e.to) < MIN_VISIBLE_TIME);
    let Some(event) = fresh.or(events.last()) else {
        let least = m.db_size().map(pages::min_change);
        let above = least.map_or_else(String::new, |least| format!(" above {least}"));
        return (vec![format!("no change{above} yet"), "no change yet".into()], theme.muted);
    };
    // A time of day does not change every second, unlike an age.
    let time = state.format_time(event.to, "%H:%M:%S");
    let words = event.describe();
    let style = if is_maintenance(event) { theme.ok } else { theme.muted };
    (vec![format!("{time} {words}"), words, event.describe_briefly()], style)
}

const fn is_maintenance(e: &PageEvent) -> bool {
    matches!(e.change, PageChange::Freed | PageChange::Rewritten)
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn log_range_moves_only_in_half_steps() {
        let window = LogRange::around(17_793, 0, 1.0);
        assert_eq!(window, LogRange { first: 17_700, entries: 100 });
        assert_eq!(LogRange::around(17_799, 0, 1.0), window);
        assert_eq!(LogRange::around(17_800, 0, 1.0), LogRange { first: 17_750, entries: 100 });
        // With a large lag, the scale grows until both members fit.
        let far = LogRange::around(17_793, 5_000, 1.0);
        assert_eq!(far, LogRange { first: 0, entries: 20_000 });
        assert_eq!(LogRange::around(3, 0, 0.0), LogRange { first: 0, entries: 100 });
    }

    #[test]
    fn log_range_contains_members_with_a_moderate_lag() {
        for head in [0, 1, 99, 100, 17_793, u64::MAX] {
            for behind in [0, 1, 40, 5_000, 1_000_000] {
                let window = LogRange::around(head, behind, 30.0);
                let last = RaftIndex(head.saturating_sub(behind));
                assert!(last.0 == 0 || last.0 >= window.first, "{head} {behind} {window:?}");
                let ahead = window.cells(RaftIndex(head), 60);
                assert!(ahead <= 60 && window.cells(last, 60) <= ahead, "{head} {behind} {window:?}");
            }
        }
        assert_eq!([0, 1, 3, 100, 101, u64::MAX].map(round_up), [1, 1, 5, 100, 200, u64::MAX]);
    }
}
