//! Windows over a screen.

mod coach;
mod explain;
mod glossary;
mod help;
mod member_menu;
mod palette;
mod plan;
mod plan_details;
mod plan_members;
mod prune;
mod quit;
mod window;

use ratatui::layout::Rect;

use super::surface::Surface;
use crate::dashboard::state::State;
use crate::dashboard::state::overlay::Overlay;

pub fn draw(state: &State, area: Rect, surface: &mut Surface, overlay: &Overlay) {
    match overlay {
        Overlay::Help { scroll } => help::draw(state, area, surface, *scroll),
        Overlay::Palette { input, chosen } => palette::draw(state, area, surface, input, *chosen),
        Overlay::Plan(dialog) => plan::draw(state, area, surface, dialog),
        Overlay::Prune(prune) => prune::draw(state, area, surface, prune),
        Overlay::ConfirmQuit => quit::draw(state, area, surface),
        Overlay::MemberMenu(menu) => member_menu::draw(state, area, surface, menu),
        Overlay::LabMenu(menu) => coach::draw_menu(area, surface, menu),
        Overlay::Coach { scroll } => coach::draw(state, area, surface, *scroll),
        Overlay::Glossary { scroll } => glossary::draw(state, area, surface, *scroll),
        Overlay::Explain { scroll, under } => explain::draw(state, area, surface, *scroll, under.as_deref()),
    }
}
