//! The row of the demo's guide, below the open screen.

use ratatui::layout::{Margin, Rect};

use crate::dashboard::state::panes::demo::DemoGuide;
use crate::dashboard::state::{ActionId, Screen, State};
use crate::dashboard::ui::style::BADGE;
use crate::dashboard::ui::surface::Surface;
use crate::dashboard::ui::text::keys::key;
use crate::dashboard::ui::text::lines::{StyledLine, muted, spans, styled};
use crate::ops::plan::PlanRequest;

pub fn draw(state: &State, area: Rect, surface: &mut Surface) {
    let Some(guide) = state.session.demo else { return };
    // The guide has no advice for an incident that the user has not caused.
    if state.shown.verdict().kind.is_incident() && !guide.has_stopped_member && !has_fault(state) {
        return;
    }
    surface.line(area.inner(Margin::new(1, 0)), spans![styled(" DEMO ", BADGE), " ", advice(state, guide)]);
}

fn advice(state: &State, guide: DemoGuide) -> StyledLine {
    if let Some(operation) = state.running_now() {
        return match (&operation.plan.request, guide.defrag_delay) {
            (PlanRequest::Defragment(_), Some(delay)) => {
                format!("The lab adds {} s to each defragmentation, as a slow disk would.", delay.as_secs())
                    .into()
            }
            _ => "Wait until the operation is done.".into(),
        };
    }
    if has_fault(state) || state.shown.verdict().kind.is_incident() {
        return spans![
            press(state, ActionId::Show(Screen::Internals), "for the Raft log. "),
            press(state, ActionId::LabMenu, "and repair all.")
        ];
    }
    if let Some((action, text)) = DemoGuide::STEPS.get(guide.done_steps) {
        let number = format!("{}/{}  ", guide.done_steps + 1, DemoGuide::STEPS.len());
        return spans![muted(number), press(state, *action, text)];
    }
    if !guide.has_stopped_member {
        return press(state, ActionId::LabMenu, "and kill the leader. See what the other members do.");
    }
    "Done. Try the screens 1 to 8. For lessons, run: etcdtop lab course".into()
}

fn has_fault(state: &State) -> bool {
    state.shown.coach.as_ref().is_some_and(|coach| coach.has_fault())
}

fn press(state: &State, action: ActionId, text: &str) -> StyledLine {
    spans!["Press ", key(state.keymap.first(action)), " ", text]
}
