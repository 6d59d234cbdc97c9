//! The leases that expire first, with their keys and a countdown.

use std::time::Duration;

use itertools::Itertools;
use ratatui::layout::Rect;

use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::canvas::{ThemedBuffer, row, to_u16};
use crate::dashboard::ui::panes::replay::format_position;
use crate::dashboard::ui::widgets::bar;
use crate::model::keys::leases::{LeaseList, LeaseView};
use crate::model::units::thousands;

/// An older list says when it was read.
const MAX_LEASE_LIST_AGE: Duration = Duration::from_secs(3);
const BAR_COLUMN: u16 = 19;

/// Returns the rows that the heading and all known leases need.
pub fn rows(state: &State) -> u16 {
    1 + to_u16(state.shown.leases.iter().flatten().map(|list| list.first.len()).sum())
}

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let (text, style) = match &state.shown.leases {
        Some(Ok(list)) => {
            draw_list(state, canvas, area, list, 0);
            if rows(state) > area.height {
                canvas.layout.max_scroll = 1;
                draw_keys(state, canvas, area);
            }
            return;
        }
        Some(Err(reason)) => (format!("unknown: {reason}"), canvas.theme.warning),
        None if !state.mode.is_current_time() => {
            ("only read while the display is live".into(), canvas.theme.muted)
        }
        None => ("not read yet".into(), canvas.theme.muted),
    };
    let inner = canvas.section(area, "LEASES");
    canvas.text(inner, 1, &text, style);
}

/// Shows the key for [`draw_page`] on a screen that has no rows for the leases.
pub fn offer_page(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    if rows(state) > 1 {
        canvas.layout.max_scroll = 1;
        let text = format!("{} leases ", state.keymap.first(ActionId::PageDown));
        canvas.right(area, &text, canvas.theme.accent);
    }
}

/// Fills the screen with leases. `state.scroll` is the number of the page, from 1.
pub fn draw_page(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let Some(Ok(list)) = &state.shown.leases else { return };
    let per_page = area.height.saturating_sub(1).max(1);
    let pages = to_u16(list.first.len()).div_ceil(per_page);
    canvas.layout.max_scroll = pages;
    draw_list(state, canvas, area, list, state.scroll.min(pages).saturating_sub(1) * per_page);
    draw_keys(state, canvas, area);
}

fn draw_keys(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let back = (state.scroll > 0).then(|| format!("{} back ", state.keymap.first(ActionId::PageUp)));
    let has_more = state.scroll < canvas.layout.max_scroll;
    let more = has_more.then(|| format!("{} more ", state.keymap.first(ActionId::PageDown)));
    canvas.right(area, &[back, more].into_iter().flatten().join(" "), canvas.theme.accent);
}

/// Draws the leases that fit, without the first `skipped` ones.
pub fn draw_list(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, list: &LeaseList, skipped: u16) {
    let (theme, glyphs) = (canvas.theme, canvas.glyphs);
    let inner = canvas.section(area, "LEASES");
    let shown = to_u16(list.first.len()).saturating_sub(skipped).min(inner.height);
    let mut note = match list.count {
        0 => String::new(),
        count if skipped > 0 => format!("{} to {} of {}", skipped + 1, skipped + shown, thousands(count)),
        count if count > shown.into() => format!("{shown} of {}, the next to expire", thousands(count)),
        _ => "time left, and the keys that expire with it".into(),
    };
    if state.shown.time_since(list.at) > MAX_LEASE_LIST_AGE {
        note += &format!("   as of {}", state.format_time(list.at, "%H:%M:%S"));
    }
    canvas.text(area, 10, &note, theme.muted);
    if list.count == 0 {
        canvas.text(inner, 1, "There is no lease, so no key expires by itself.", theme.muted);
    }
    // The time left is at most a little longer than the TTL, so the columns stay in place.
    let time_columns = list.first.iter().map(|lease| format_time(lease.ttl).len()).max().unwrap_or_default();
    let bar_width = area.width.saturating_sub(BAR_COLUMN) / 4;
    for (y, lease) in (0..shown).zip(list.first.iter().skip(skipped.into())) {
        let line = row(inner, y);
        canvas.text(line, 1, &format!("{:016x}", lease.lease), theme.muted);
        #[allow(clippy::cast_precision_loss)] // a share of a bar
        let share = lease.remaining.map_or(0.0, |left| left as f64 / lease.ttl.max(1) as f64);
        let cells = bar::cells(share.min(1.0), bar_width);
        let mut parts = bar::segments(theme, glyphs, [cells, cells, bar_width]);
        parts[0].1 = if share < 0.5 { theme.warning } else { theme.accent };
        let x = canvas.styled(line, BAR_COLUMN, &parts);
        let left = lease.remaining.map_or_else(|| glyphs.dash.to_owned(), format_time);
        let text = format!("{left:>0$} of {1:>time_columns$}", time_columns + 2, format_time(lease.ttl));
        let x = canvas.text(line, x, &text, theme.text);
        canvas.text(line, x + 2, &describe_keys(lease), theme.strong);
    }
}

/// Returns a text such as `45 s`, `13:05` or `1:00:00`.
fn format_time(seconds: u64) -> String {
    if seconds < 100 { format!("{seconds} s") } else { format_position(Duration::from_secs(seconds)) }
}

fn describe_keys(lease: &LeaseView) -> String {
    let keys = lease.first_keys.iter().join(", ");
    match lease.key_count {
        None => "too many keys to list".into(),
        Some(0) => "no key".into(),
        Some(1) => keys,
        Some(count) => format!("{} keys: {keys}", thousands(count)),
    }
}
