//! The diagram of a lab scenario. Each one fits into 80 columns and 10 rows, which a terminal of 80x24 has beside the coach.
//! The values may come from a recording, so no number is trusted.

mod history;
mod logs;
mod pages;
mod reads;
mod write;

use ratatui::layout::Rect;

use super::leases::draw_list;
use crate::dashboard::state::State;
use crate::dashboard::ui::canvas::{ThemedBuffer, row, top};
use crate::model::diagram::{Diagram, LeaseDiagram};

/// Returns the number of rows that it used.
pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, diagram: &Diagram) -> u16 {
    match diagram {
        Diagram::Write(write) => write::draw(state, canvas, area, write),
        Diagram::Reads(reads) => reads::draw(state, canvas, area, reads),
        Diagram::History(history) => history::draw(state, canvas, area, history),
        Diagram::Leases(leases) => draw_leases(state, canvas, area, leases),
        Diagram::Logs(logs) => logs::draw(state, canvas, area, logs),
        Diagram::Pages(pages) => pages::draw(canvas, area, pages),
    }
}

/// The height is fixed, so that the rows below stay in place when a lease expires.
fn draw_leases(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, leases: &LeaseDiagram) -> u16 {
    let theme = canvas.theme;
    draw_list(state, canvas, top(area, 4), &leases.list, 0);
    let (text, style) = match leases {
        LeaseDiagram { is_renewed: true, .. } => {
            ("The worker sends keep-alives for lab/lock.".into(), theme.ok)
        }
        LeaseDiagram { lock_remaining: None, .. } => {
            ("The lease has expired, and etcd has deleted lab/lock.".into(), theme.critical)
        }
        LeaseDiagram { refill: Some((before, after)), .. } => (
            format!("No keep-alives. A new leader reset the lease from {before} s to {after} s."),
            theme.warning,
        ),
        _ => ("The worker is paused, and sends no keep-alives.".to_owned(), theme.warning),
    };
    canvas.text(row(area, 4), 1, &text, style);
    5
}
