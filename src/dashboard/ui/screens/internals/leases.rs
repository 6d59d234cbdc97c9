//! The leases that expire first, with their keys and a countdown.

use std::time::Duration;

use itertools::Itertools;
use ratatui::layout::Rect;

use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::style::{NEUTRAL, UNKNOWN, WARNING};
use crate::dashboard::ui::surface::{Surface, text_columns, title};
use crate::dashboard::ui::text::keys::hint;
use crate::dashboard::ui::text::lines::{StyledLine, align, bold, join, muted, styled, to_u16};
use crate::dashboard::ui::text::values::clock_time;
use crate::dashboard::ui::widgets::bar::gauge;
use crate::model::keys::leases::{LeaseList, LeaseView};
use crate::model::keys::share;
use crate::model::units::thousands;

/// An older list says when it was read.
const MAX_LEASE_LIST_AGE: Duration = Duration::from_secs(3);

/// Returns the number of known leases.
pub fn rows(state: &State) -> u16 {
    to_u16(state.shown.leases.iter().flatten().map(|list| list.first.len()).sum())
}

/// Returns the key for [`draw_page`], if there are pages.
pub fn page_hint(state: &State, effect: &str) -> Option<StyledLine> {
    if !state.has_lease_pages() {
        return None;
    }
    Some(hint(state.keymap.first(ActionId::PageDown), effect))
}

pub fn draw(state: &State, area: Rect, surface: &mut Surface) {
    let fitting = area.height.saturating_sub(2);
    let (name, lines) = match &state.shown.leases {
        Some(Ok(list)) => list_lines(state, list, 0, fitting, text_columns(area)),
        Some(Err(reason)) => (bold("Leases"), vec![styled(format!("unknown: {reason}"), WARNING)]),
        None if state.mode.is_current_time() => (bold("Leases"), vec![muted("not read yet")]),
        None => (bold("Leases"), vec![muted("only read while the display is live")]),
    };
    let more = if fitting > 0 && rows(state) > fitting { page_hint(state, "more") } else { None };
    let inner = surface.pane(area, name, more);
    surface.lines(inner, lines);
}

/// Fills the screen with leases. `state.scroll` is the number of the page, from 1.
pub fn draw_page(state: &State, area: Rect, surface: &mut Surface) {
    let Some(Ok(list)) = &state.shown.leases else { return };
    let per_page = area.height.saturating_sub(2).max(1);
    let pages = rows(state).div_ceil(per_page);
    surface.layout.max_scroll = pages;
    let skipped = state.scroll.min(pages).saturating_sub(1) * per_page;
    let (name, lines) = list_lines(state, list, skipped, per_page, text_columns(area));
    let mut keys = vec![hint(state.keymap.first(ActionId::PageUp), "back")];
    if state.scroll < pages {
        keys.push(hint(state.keymap.first(ActionId::PageDown), "more"));
    }
    let inner = surface.pane(area, name, join(keys, "  "));
    surface.lines(inner, lines);
}

/// Returns a title and at most `rows` leases, without the first `skipped` ones.
pub fn list_lines(
    state: &State,
    list: &LeaseList,
    skipped: u16,
    rows: u16,
    columns: u16,
) -> (StyledLine, Vec<StyledLine>) {
    let shown = to_u16(list.first.len()).saturating_sub(skipped).min(rows);
    let mut note = match list.count {
        0 => return (bold("Leases"), vec![muted("There is no lease, so no key expires by itself.")]),
        count if skipped > 0 => format!("{} to {} of {}", skipped + 1, skipped + shown, thousands(count)),
        count if count > shown.into() => format!("{shown} of {}, the next to expire", thousands(count)),
        _ => "time left, and the keys that expire with it".into(),
    };
    if state.shown.time_since(list.at) > MAX_LEASE_LIST_AGE {
        note.push_str(&state.format_time(list.at, ", as of %H:%M:%S"));
    }
    // The time left is at most a little longer than the TTL, so the columns stay in place.
    let digits = list.first.iter().map(|lease| format_time(lease.ttl).len()).max().unwrap_or_default();
    let leases = list.first.iter().skip(skipped.into()).take(shown.into()).map(|lease| {
        let left = share(lease.remaining.unwrap_or(0), lease.ttl.max(1));
        let time = lease.remaining.map_or(UNKNOWN.into(), format_time);
        [
            muted(format!("{:016x}", lease.lease)),
            gauge(left, columns / 5, if left < 0.5 { WARNING } else { NEUTRAL }),
            format!("{time:>digits$} of {:>digits$}", format_time(lease.ttl)).into(),
            describe_keys(lease).into(),
        ]
    });
    (title("Leases", muted(note)), align(leases))
}

/// Returns a text such as `45 s`, `13:05` or `1:00:00`.
fn format_time(seconds: u64) -> String {
    if seconds < 100 { format!("{seconds} s") } else { clock_time(Duration::from_secs(seconds)) }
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
