//! The time bar of a replay or of the last hour: state, time, position, events, and the next event.

use std::time::Duration;

use ratatui::layout::Rect;

use crate::dashboard::state::frame::ClickTarget;
use crate::dashboard::state::panes::replay::Replay;
use crate::dashboard::state::{DashboardMode, State};
use crate::dashboard::ui::canvas::{ThemedBuffer, width};
use crate::dashboard::ui::widgets::bar;
use crate::model::Severity;
use crate::model::units::age;

/// Returns 0 without a replay.
pub fn height(state: &State) -> u16 {
    u16::from(state.mode.replay().is_some())
}

const MIN_WIDTH: u16 = 12;

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let Some(replay) = state.mode.replay() else { return };
    let theme = canvas.theme;
    let is_looking_back = matches!(state.mode, DashboardMode::LookingBack { .. });
    // The last hour of a live cluster is not played.
    let (glyph, speed) = if is_looking_back {
        ("", String::new())
    } else {
        let glyph = if replay.player.playing { canvas.glyphs.playing } else { canvas.glyphs.paused };
        (glyph, format!(" {:<4} ", replay.player.speed_label()))
    };
    let when = state.format_time(replay.clock, "%Y-%m-%d %H:%M:%S");
    // On a live cluster, the header says how long ago the time on screen is.
    let position = if is_looking_back {
        format!("last {}", age(replay.length))
    } else {
        format!("at {} of {}", format_position(replay.player.at), format_position(replay.length))
    };
    let mut x = canvas.spans(
        area,
        1,
        &[
            (glyph, theme.key),
            (&speed, theme.strong),
            (&when, theme.strong),
            ("  ", theme.text),
            (&position, theme.muted),
            ("  ", theme.text),
        ],
    );
    let room = area.width.saturating_sub(x + 1);
    // The text gets what a bar of a third of the width leaves.
    let most = room.saturating_sub((room / 3).max(MIN_WIDTH) + 2);
    let text = describe_position(replay, most);
    let words = width(&text).min(most);
    let line = if words >= MIN_WIDTH { room - words - 2 } else { room };
    if line >= 4 {
        let bar = Rect { x: area.x + x, width: line, ..area };
        draw_time_bar(replay, canvas, bar);
        let start =
            state.shown.display_time.checked_sub(replay.player.at).unwrap_or(state.shown.display_time);
        canvas.add_click_target(
            bar,
            ClickTarget::Times(start, start.checked_add(replay.length).unwrap_or(start)),
        );
        x += line + 2;
    }
    if words >= MIN_WIDTH {
        canvas.text(area, x, &canvas.glyphs.fit(&text, words), theme.muted);
    }
}

/// Returns how much is loaded, a gap in the data, or the next event.
fn describe_position(replay: &Replay, columns: u16) -> String {
    if let Some(to) = replay.seeking.filter(|to| *to > replay.read) {
        return format!("loading: {} of {}", format_position(replay.read), format_position(to));
    }
    if let Some(gap) = replay.gap() {
        return format!("no data for {}", age(gap));
    }
    match replay.next_event() {
        Some(mark) if width(&mark.line) <= columns.saturating_sub(6) => format!("next: {}", mark.line),
        Some(mark) => format!("next event {}", format_position(mark.at)),
        None => String::new(),
    }
}

/// Returns a text such as `4:07` or `1:04:07`.
pub fn format_position(d: Duration) -> String {
    let (hours, minutes, seconds) = (d.as_secs() / 3_600, d.as_secs() / 60 % 60, d.as_secs() % 60);
    if hours > 0 { format!("{hours}:{minutes:02}:{seconds:02}") } else { format!("{minutes}:{seconds:02}") }
}

/// Draws the played part, the worst event of each column, and the position.
fn draw_time_bar(replay: &Replay, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let theme = canvas.theme;
    let here = column_at(replay, area, replay.player.at);
    let read = column_at(replay, area, replay.read);
    for x in 0..area.width {
        let (glyph, style) = match x {
            x if x < here => (canvas.glyphs.rule, theme.accent),
            x if x <= read => (canvas.glyphs.rule, theme.muted),
            _ => (canvas.glyphs.note, theme.muted),
        };
        canvas.text(area, x, glyph, style);
    }
    let mut worst: Vec<Option<Severity>> = vec![None; area.width.into()];
    for mark in &replay.marks {
        let slot = &mut worst[usize::from(column_at(replay, area, mark.at))];
        *slot = (*slot).max(Some(mark.severity));
    }
    for (x, severity) in (0..).zip(worst) {
        if let Some(severity) = severity {
            canvas.text(area, x, canvas.glyphs.severity(severity), theme.severity(severity));
        }
    }
    let at = Rect { x: area.x + here, width: 1, ..area };
    canvas.shade(at, theme.badge);
}

fn column_at(replay: &Replay, area: Rect, at: Duration) -> u16 {
    let length = replay.length.as_secs_f64().max(1e-3);
    bar::cell(at.as_secs_f64() / length, area.width)
}
