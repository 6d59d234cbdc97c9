//! The line of revisions: compacted, readable and future ones, and what a read or watch at one revision
//! returns.

use std::time::Duration;

use ratatui::layout::Rect;
use ratatui::style::Style;

use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::canvas::{StyledText, ThemedBuffer, below, row, to_u16, width, wrap_styled};
use crate::dashboard::ui::theme::{Glyphs, Theme};
use crate::dashboard::ui::widgets::bar::cell;
use crate::dashboard::ui::widgets::rate::revision_rate;
use crate::lab::view::WatcherView;
use crate::model::keys::revisions::{CURRENT_POSITION, RevisionRange, RevisionZone, format_revision};
use crate::model::units::{age, thousands};
use crate::model::{Outage, Revision};

const GRAPHIC: u16 = 4;

pub fn preferred_height(state: &State, columns: u16) -> u16 {
    // The height depends on the words only.
    let theme = Theme::new(state.display.style);
    let glyphs = Glyphs::new(state.display.style.symbols);
    let lines = state
        .shown
        .revisions()
        .map_or(1, |line| sentences(state, line, columns, &theme, &glyphs).concat().len());
    GRAPHIC + to_u16(lines)
}

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let inner = canvas.section(area, "REVISIONS");
    let keys = [ActionId::Down, ActionId::Up].map(|id| state.keymap.first(id)).join(" ");
    let note = format!("{keys} move {} ", canvas.glyphs.points_up);
    canvas.right(row(area, 0), &note, canvas.theme.muted);
    let Some(line) = state.shown.revisions() else {
        canvas.text(inner, 1, "no revision yet", canvas.theme.muted);
        return;
    };
    let track = Rect { x: inner.x + 1, width: inner.width.saturating_sub(2), ..inner };
    numbers(state, canvas, row(track, 0), line);
    zones(canvas, row(track, 1), line);
    marks(state, canvas, row(track, 2), line);
    let mut sentences = sentences(state, line, area.width, canvas.theme, canvas.glyphs);
    while sentences.len() > 1 && sentences.concat().len() > area.height.saturating_sub(GRAPHIC).into() {
        sentences.pop();
    }
    canvas.styled_lines(below(inner, GRAPHIC - 1), 1, &sentences.concat());
}

/// Draws 1, the compact revision and the current revision above the line. Numbers without space are left out.
fn numbers(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, line: RevisionRange) {
    let theme = canvas.theme;
    let current = format!("current {}{}", format_revision(line.current_revision), revision_rate(state));
    let end = cell(CURRENT_POSITION, area.width) + 1;
    let x = end.saturating_sub(width(&current));
    canvas.text(area, x, &current, theme.strong);
    let room = Rect { width: x.saturating_sub(2), ..area };
    let compact = match line.compact_revision {
        None => "compact revision unknown: no /metrics".to_owned(),
        Some(Revision(..=0)) => "nothing compacted yet".to_owned(),
        Some(compact) => format!("compact {}", format_revision(compact)),
    };
    let at = cell(line.compact_position(), area.width);
    let x = if at == 0 { canvas.text(room, 0, "1  ", theme.muted) } else { at };
    if x > 3 {
        canvas.text(room, 0, "1", theme.muted);
    }
    if x + width(&compact) <= room.width {
        let style = if line.compact_revision.is_some() { theme.strong } else { theme.warning };
        canvas.text(room, x, &compact, style);
    }
}

fn zones(canvas: &mut ThemedBuffer<'_>, area: Rect, line: RevisionRange) {
    let (theme, glyphs) = (canvas.theme, canvas.glyphs);
    let compact = cell(line.compact_position(), area.width);
    let current = cell(CURRENT_POSITION, area.width);
    for x in 0..area.width {
        let (glyph, style) = match x {
            _ if x == current => (glyphs.block, theme.strong),
            _ if x > current => (" ", theme.muted),
            _ if x == compact && line.compacted_count() > 0 => (glyphs.side, theme.warning),
            _ if x < compact => (glyphs.free, theme.muted),
            _ => (glyphs.history, theme.accent),
        };
        canvas.text(area, x, glyph, style);
    }
}

/// Marks the selected revision, and the watcher of a lab.
fn marks(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, line: RevisionRange) {
    let theme = canvas.theme;
    if let Some(watcher) = state.shown.coach.as_ref().and_then(|c| c.watcher.as_ref()) {
        let style = if watcher.paused { theme.warning } else { theme.ok };
        draw_mark(canvas, area, line, Revision(watcher.next_revision), "W", style);
    }
    draw_mark(canvas, area, line, state.mark.unwrap_or(line.current_revision), "", theme.key);
}

fn draw_mark(
    canvas: &mut ThemedBuffer<'_>,
    area: Rect,
    line: RevisionRange,
    at: Revision,
    letter: &str,
    style: Style,
) {
    let x = cell(line.share(at), area.width);
    canvas.text(area, x, canvas.glyphs.points_up, style);
    // The name stands on the side with space.
    let beside = if x + 1 < area.width { x + 1 } else { x.saturating_sub(1) };
    canvas.text(area, beside, letter, style);
}

fn sentences(
    state: &State,
    line: RevisionRange,
    columns: u16,
    theme: &Theme,
    glyphs: &Glyphs,
) -> Vec<Vec<StyledText>> {
    let mark = glyphs.points_up;
    let mut texts = Vec::new();
    if state.shown.view.outage() == Some(Outage::Unreachable) {
        let last = state.shown.view.members.iter().filter_map(|m| m.status_at).max();
        let when =
            last.map_or_else(String::new, |at| format!(" as of {}", state.format_time(at, "%H:%M:%S")));
        texts.push((format!("no member responds: the values are{when}"), theme.warning));
    }
    if let Some(watcher) = state.shown.coach.as_ref().and_then(|c| c.watcher.as_ref()) {
        let style = if watcher.cancelled_at.is_some() { theme.warning } else { theme.text };
        texts.push((describe_consumer(watcher, line), style));
    }
    let r = state.mark.unwrap_or(line.current_revision);
    let zone = line.zone(r);
    let style = if zone == RevisionZone::Compacted { theme.warning } else { theme.text };
    let watcher = line.describe_watch(r);
    let read = line.describe_read(zone);
    // Without a known compact revision, the text must name that condition.
    let unless = match (zone, line.compact_revision) {
        (RevisionZone::Readable, None) => ", unless it was compacted",
        _ => "",
    };
    texts.push((format!("{mark} A watch from {} {watcher}{unless}.", format_revision(r)), style));
    texts.push((format!("{mark} A read at {} {read}{unless}.", format_revision(r)), style));
    texts.push((zones_in_words(state, line), theme.muted));
    texts.iter().map(|(text, style)| wrap_styled(text, columns.saturating_sub(3), *style)).collect()
}

/// Returns what the watcher of the lab does.
fn describe_consumer(w: &WatcherView, line: RevisionRange) -> String {
    let next = format_revision(Revision(w.next_revision));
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
    match line.compact_revision {
        None => format!(
            "No /metrics: the compact revision is unknown, so some of the {readable} revisions may be \
             compacted."
        ),
        Some(_) if line.current_revision.0 <= 1 => {
            "Nothing was written yet: the first change gets revision 2.".into()
        }
        Some(_) if line.compacted_count() == 0 => {
            format!("Nothing is compacted: all {readable} revisions can be read, and they use space.")
        }
        Some(_) if line.readable() == 1 => "Only the current revision can be read.".into(),
        Some(compact) => {
            let written =
                written(state, compact).map_or_else(String::new, |w| format!(" The oldest is {w}."));
            format!("{readable} revisions can still be read.{written}")
        }
    }
}

/// Returns how long ago a revision was written, in steps that change rarely.
fn written(state: &State, r: Revision) -> Option<String> {
    let (old, exact) = state.shown.history().age_of(r)?;
    if old < Duration::from_secs(60) {
        // A revision from before the first poll may be much older.
        return exact.then(|| "less than 1 min old".to_owned());
    }
    Some(format!("{}{} old", if exact { "" } else { "at least " }, age(old)))
}
