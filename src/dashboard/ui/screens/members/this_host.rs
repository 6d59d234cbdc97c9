//! The service, files, links and last errors of the member on this host.

use ratatui::layout::Rect;
use ratatui::style::Style;

use crate::dashboard::state::State;
use crate::dashboard::ui::canvas::{ThemedBuffer, below, to_u16, width};
use crate::dashboard::ui::widgets::fields::wrap_all;
use crate::diagnose::host_sections::{SectionLayout, host_sections};
use crate::model::MemberView;

const ROW_COLUMN: u16 = 3;
const DETAIL_COLUMN: u16 = 5;

enum HostLine {
    Head(String),
    Text { x: u16, text: String, style: Style, has_mark: bool },
    Empty,
}

/// The pane is empty for a member on another host.
pub(super) struct HostPane(Vec<HostLine>);

impl HostPane {
    pub(super) fn new(state: &State, canvas: &ThemedBuffer<'_>, m: &MemberView, columns: u16) -> Self {
        let mut pane = Self(Vec::new());
        for section in host_sections(&state.shown.view, m, &state.display.zone) {
            let layout = SectionLayout::new(&section, columns.saturating_sub(1).into());
            let mut head = layout.head();
            // The group with the name of the member can be below the screen.
            if pane.0.is_empty() {
                head += &format!("   {}", m.label());
            }
            pane.0.push(HostLine::Head(head));
            for row in &section.rows {
                for (index, line) in layout.lines(row).into_iter().enumerate() {
                    pane.push(line, ROW_COLUMN..columns, canvas.theme.text, row.is_marked && index == 0);
                }
                let style = if row.is_marked { canvas.theme.warning } else { canvas.theme.muted };
                for detail in &row.details {
                    pane.push(detail.clone(), DETAIL_COLUMN..columns, style, false);
                }
            }
            pane.0.push(HostLine::Empty);
        }
        pane
    }

    fn push(&mut self, text: String, columns: std::ops::Range<u16>, style: Style, has_mark: bool) {
        let room = to_u16(columns.len());
        // Wrapping would remove the spaces between the columns.
        let lines = if width(&text) <= room { vec![text] } else { wrap_all(&text, room) };
        for (index, text) in lines.into_iter().enumerate() {
            self.0.push(HostLine::Text { x: columns.start, text, style, has_mark: has_mark && index == 0 });
        }
    }

    pub(super) fn height(&self) -> u16 {
        to_u16(self.0.len())
    }

    /// Returns the area below.
    pub(super) fn draw(&self, canvas: &mut ThemedBuffer<'_>, mut area: Rect) -> Rect {
        for line in &self.0 {
            match line {
                HostLine::Head(head) => {
                    canvas.section(area, head);
                }
                HostLine::Text { x, text, style, has_mark } => {
                    if *has_mark {
                        canvas.text(area, 1, canvas.glyphs.warning, canvas.theme.warning);
                    }
                    canvas.text(area, *x, text, *style);
                }
                HostLine::Empty => {}
            }
            area = below(area, 1);
        }
        area
    }
}
