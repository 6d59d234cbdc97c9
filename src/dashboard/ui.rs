//! Draws the state with the widgets of ratatui. It changes nothing and does not know the terminal.
//!
//! All parts draw with the styles and symbols of `style`. At the end, `theme` adapts the frame to the terminal.
//! Each part uses only earlier ones: style, text, surface, widgets, panes, screens, footer, overlays.

mod footer;
mod overlays;
mod panes;
mod screens;
mod style;
mod surface;
mod text;
mod theme;
mod widgets;

use ratatui::buffer::Buffer;
use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::{Layout, Rect};

use crate::dashboard::state::frame::FrameLayout;
use crate::dashboard::state::overlay::Overlay;
use crate::dashboard::state::update::MIN_SIZE;
use crate::dashboard::state::{ActionId, DashboardMode, State};
use surface::Surface;

pub(crate) use text::lines::fit_columns;

/// Draws one frame, and returns its scroll limit and click targets.
/// A small `area` gets only the size that is needed.
pub fn draw(state: &State, area: Rect, buffer: &mut Buffer) -> FrameLayout {
    let area = area.intersection(buffer.area);
    let mut surface = Surface { buffer, layout: FrameLayout::default() };
    if area.width < MIN_SIZE.0 || area.height < MIN_SIZE.1 {
        let quit = state.keymap.first(ActionId::Quit);
        let text = match state.overlay {
            Some(Overlay::ConfirmQuit) => "an operation runs: x stop it and quit, w wait and quit".into(),
            _ => format!("{}x{}: needs {}x{}; {quit} quits", area.width, area.height, MIN_SIZE.0, MIN_SIZE.1),
        };
        surface.line(area, text);
        surface.layout.max_scroll = u16::MAX;
    } else {
        draw_dashboard(state, area, &mut surface);
    }
    theme::apply(state.display.style, area, surface.buffer);
    surface.layout
}

fn draw_dashboard(state: &State, area: Rect, surface: &mut Surface) {
    let guide_rows = u16::from(state.session.demo.is_some());
    let time_bar_rows = u16::from(state.mode.replay().is_some());
    let heights = [Length(3), Fill(1), Length(guide_rows), Length(time_bar_rows), Length(2)];
    let [header, body, guide, time_bar, footer] = area.layout(&Layout::vertical(heights));
    match &state.mode {
        DashboardMode::Fleet(fleet) => screens::fleet::draw_header(state, fleet, header, surface),
        _ => panes::header::draw(state, header, surface),
    }
    let [screen, coach] = panes::coach::split(state, body);
    screens::draw(state, screen, surface);
    panes::coach::draw(state, coach, surface);
    panes::demo::draw(state, guide, surface);
    panes::replay::draw(state, time_bar, surface);
    footer::draw(state, footer, surface);
    if let Some(overlay) = &state.overlay {
        surface.layout.max_scroll = 0;
        overlays::draw(state, body.union(guide), surface, overlay);
    }
}

#[cfg(test)]
mod tests;
