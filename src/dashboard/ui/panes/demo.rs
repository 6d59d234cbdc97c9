//! The row of the demo's guide, below the open screen.

use ratatui::layout::{Margin, Rect};

use crate::dashboard::state::panes::demo::DemoGuide;
use crate::dashboard::state::{ActionId, Screen, State};
use crate::dashboard::ui::style::BADGE;
use crate::dashboard::ui::surface::Surface;
use crate::dashboard::ui::text::keys::key;
use crate::dashboard::ui::text::lines::{muted, spans, styled};
use crate::ops::plan::PlanRequest;

pub fn draw(state: &State, area: Rect, surface: &mut Surface) {
    let is_incident = state.shown.verdict.kind.is_incident();
    let Some(guide) = state.session.demo.filter(|guide| guide.has_stopped_member || !is_incident) else {
        return;
    };
    let press = |action, text: &str| spans!["Press ", key(state.keymap.first(action)), " ", text];
    let running = state.running_now().map(|operation| &operation.plan.request);
    let text = match (running, guide.defrag_delay, DemoGuide::STEPS.get(guide.done_steps)) {
        (Some(PlanRequest::Defragment(_)), Some(delay), _) => {
            format!("The lab adds {} s to each defragmentation, as a slow disk would.", delay.as_secs())
                .into()
        }
        (Some(_), ..) => "Wait until the operation is done.".into(),
        (None, _, Some((action, text))) => {
            spans![
                muted(format!("{}/{}  ", guide.done_steps + 1, DemoGuide::STEPS.len())),
                press(*action, text)
            ]
        }
        _ if !guide.has_stopped_member => {
            press(ActionId::LabMenu, "and kill the leader. See what the other members do.")
        }
        _ if is_incident => spans![
            press(ActionId::Show(Screen::Internals), "for the Raft log. "),
            press(ActionId::LabMenu, "and repair all.")
        ],
        _ => "Done. Try the screens 1 to 8. For lessons, run: etcdtop lab course".into(),
    };
    surface.line(area.inner(Margin::new(1, 0)), spans![styled(" DEMO ", BADGE), " ", text]);
}
