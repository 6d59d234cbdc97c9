//! Draws the state: `draw(&State, Rect, &mut Buffer)`. It changes nothing and does not know the terminal.
//!
//! Each part uses only earlier ones: theme, canvas, widgets, charts, panes, screens, footer, overlays.

mod canvas;
mod charts;
mod footer;
mod overlays;
mod panes;
mod screens;
mod theme;
mod widgets;

use ratatui::buffer::Buffer;
use ratatui::layout::{Constraint, Layout, Rect};

use crate::dashboard::state::frame::FrameLayout;
use crate::dashboard::state::overlay::Overlay;
use crate::dashboard::state::update::MIN_SIZE;
use crate::dashboard::state::{ActionId, DashboardMode, State};
use canvas::ThemedBuffer;
use theme::{Glyphs, Theme};

pub(crate) use canvas::fit_columns;

/// Draws one frame, and returns its scroll limit and click targets.
/// A small `area` gets only the size that is needed.
pub fn draw(state: &State, area: Rect, buffer: &mut Buffer) -> FrameLayout {
    let area = area.intersection(buffer.area);
    let theme = Theme::new(state.display.style);
    let glyphs = Glyphs::new(state.display.style.symbols);
    let mut canvas = ThemedBuffer::new(buffer, &theme, &glyphs);
    if area.width < MIN_SIZE.0 || area.height < MIN_SIZE.1 {
        let quit = state.keymap.first(ActionId::Quit);
        let text = match state.overlay {
            Some(Overlay::ConfirmQuit) => "an operation runs: x stop it and quit, w wait and quit".into(),
            _ => format!("{}x{}: needs {}x{}; {quit} quits", area.width, area.height, MIN_SIZE.0, MIN_SIZE.1),
        };
        canvas.text(area, 0, &text, theme.text);
        return FrameLayout { max_scroll: u16::MAX, ..FrameLayout::default() };
    }
    let header = match &state.mode {
        DashboardMode::Fleet(fleet) => screens::fleet::header_height(fleet, area.width),
        _ => panes::header::HEIGHT,
    };
    let footer = footer::HEIGHT + panes::replay::height(state);
    let heights = [Constraint::Length(header), Constraint::Fill(1), Constraint::Length(footer)];
    let [top, body, bottom] = Layout::vertical(heights).areas(area);
    match &state.mode {
        DashboardMode::Fleet(fleet) => screens::fleet::header(state, fleet, &mut canvas, top),
        _ => panes::header::draw(state, &mut canvas, top),
    }
    let (view, coach) = panes::coach::split(state, &canvas, body);
    let view = panes::demo::draw(state, &mut canvas, view);
    screens::draw(state, &mut canvas, view);
    if let Some(place) = coach {
        panes::coach::draw(state, &mut canvas, place, body);
    }
    panes::replay::draw(state, &mut canvas, canvas::row(bottom, 0));
    footer::draw(state, &mut canvas, canvas::below(bottom, panes::replay::height(state)));
    if let Some(overlay) = &state.overlay {
        canvas.layout.max_scroll = 0;
        overlays::draw(state, &mut canvas, body, overlay);
    }
    let layout = canvas.layout;
    buffer.content.iter_mut().for_each(|cell| theme.complete_colors(cell));
    layout
}

#[cfg(test)]
mod tests;
