//! Shares rows or columns by need.

use ratatui::layout::Rect;

use crate::dashboard::ui::canvas::{below, top};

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

/// Returns an area for each pane, from the rows that it needs.
/// An empty row follows each pane while there is room.
pub fn stack_panes(area: Rect, needs: &[u16]) -> Vec<Rect> {
    let heights = share_by_need(area.height, needs);
    let mut free = area.height - heights.iter().sum::<u16>();
    let mut rest = area;
    let mut panes = Vec::new();
    for height in heights {
        let gap = u16::from(height > 0 && free > 0);
        panes.push(top(rest, height));
        rest = below(rest, height + gap);
        free -= gap;
    }
    panes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lists_get_the_rows_that_short_ones_leave() {
        assert_eq!(share_by_need(15, &[2, 40, 0, 9]), [2, 7, 0, 6]);
        assert_eq!(share_by_need(99, &[2, 40, 0, 9]), [2, 40, 0, 9]);
    }

    #[test]
    fn only_free_rows_separate_panes() {
        for (height, expected) in [(9, [0, 3, 6]), (10, [0, 4, 7]), (30, [0, 4, 8])] {
            let panes = stack_panes(Rect::new(0, 0, 80, height), &[3, 3, 3]);
            assert_eq!(panes.iter().map(|pane| pane.y).collect::<Vec<_>>(), expected);
        }
    }
}
