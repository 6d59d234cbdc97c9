//! Places panes beside and below each other. On a small terminal, neighbours share their frame lines.

use ratatui::layout::{Constraint, Layout, Rect, Spacing};

use crate::dashboard::state::State;
use crate::dashboard::ui::text::lines::to_u16;

/// Below this width, panes have fewer columns.
pub const MEDIUM: u16 = 100;
/// From this width on, a list stands beside its chart or its details.
pub const WIDE: u16 = 160;

pub const fn is_compact(state: &State) -> bool {
    state.display.size.0 < MEDIUM || state.display.size.1 < 32
}

pub fn spacing(state: &State) -> Spacing {
    Spacing::Overlap(is_compact(state).into())
}

pub fn beside<const N: usize>(state: &State, area: Rect, widths: [Constraint; N]) -> [Rect; N] {
    area.layout(&Layout::horizontal(widths).spacing(spacing(state)))
}

/// Returns the rows inside `count` panes that fill `area`.
fn inner_rows(state: &State, area: Rect, count: usize) -> u16 {
    area.height.saturating_sub(to_u16(if is_compact(state) { count + 1 } else { 2 * count }))
}

/// Returns the rows inside one more pane, if panes with these `needs` get all of their rows.
pub fn spare_rows(state: &State, area: Rect, needs: &[u16]) -> u16 {
    let count = needs.iter().filter(|need| **need > 0).count();
    needs.iter().fold(inner_rows(state, area, count + 1), |rest, need| rest.saturating_sub(*need))
}

/// Returns an area for each pane, from the rows that it needs inside. The pane `growing` gets the free rows.
/// A pane gets an empty area if it needs no row, or if the panes before it leave none.
pub fn stack<const N: usize>(state: &State, area: Rect, mut needs: [u16; N], growing: usize) -> [Rect; N] {
    let mut shown: Vec<_> = (0..N).filter(|i| needs[*i] > 0).collect();
    while shown.len() > 1
        && inner_rows(state, area, shown.len()) < shown.iter().map(|i| needs[*i].min(2)).sum()
    {
        needs[shown.pop().unwrap_or_default()] = 0;
    }
    let shares = share_by_need(inner_rows(state, area, shown.len()), &needs);
    let growing = if needs[growing] > 0 { Some(&growing) } else { shown.last() };
    let heights =
        shown.iter().map(|i| if Some(i) == growing { Constraint::Fill(1) } else { (shares[*i] + 2).into() });
    let mut areas = [Rect { height: 0, ..area }; N];
    for (i, pane) in shown.iter().zip(Layout::vertical(heights).spacing(spacing(state)).split(area).iter()) {
        areas[*i] = *pane;
    }
    areas
}

/// Gives each part what it needs. If `room` is too small, the largest parts get equal shares of the rest.
pub fn share_by_need(mut room: u16, needs: &[u16]) -> Vec<u16> {
    let mut shares = vec![0; needs.len()];
    while room > 0 && shares != needs {
        for (share, need) in shares.iter_mut().zip(needs) {
            if room > 0 && *share < *need {
                *share += 1;
                room -= 1;
            }
        }
    }
    shares
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lists_get_the_rows_that_short_ones_leave() {
        assert_eq!(share_by_need(15, &[2, 40, 0, 9]), [2, 7, 0, 6]);
        assert_eq!(share_by_need(99, &[2, 40, 0, 9]), [2, 40, 0, 9]);
    }
}
