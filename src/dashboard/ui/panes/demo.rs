//! The row of the demo's guide, below the open screen.

use ratatui::layout::Rect;

use crate::dashboard::state::panes::demo::DemoGuide;
use crate::dashboard::state::{ActionId, Screen, State};
use crate::dashboard::ui::canvas::{ThemedBuffer, row, top};
use crate::ops::plan::PlanRequest;

/// Draws the guide in the last row of `area`, and returns the area above.
pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) -> Rect {
    let Some(guide) = state.session.demo else { return area };
    let is_incident = state.shown.verdict.kind.is_incident();
    if is_incident && !guide.has_stopped_member {
        return area;
    }
    let theme = canvas.theme;
    let rows_above = area.height.saturating_sub(1);
    let line = row(area, rows_above);
    let x = canvas.spans(line, 1, &[(" DEMO ", theme.badge), (" ", theme.text)]);
    let running = state.running_now().map(|operation| &operation.plan.request);
    match (running, DemoGuide::STEPS.get(guide.done_steps)) {
        (Some(request), _) => {
            let text = match (request, guide.defrag_delay) {
                (PlanRequest::Defragment(_), Some(delay)) => format!(
                    "The lab adds {} s to each defragmentation, as a slow disk would.",
                    delay.as_secs()
                ),
                _ => "Wait until the operation is done.".into(),
            };
            canvas.text(line, x, &text, theme.text)
        }
        (None, Some((action, text))) => {
            let step = format!("{}/{}  ", guide.done_steps + 1, DemoGuide::STEPS.len());
            let x = canvas.text(line, x, &step, theme.muted);
            draw_request(state, canvas, line, x, *action, text)
        }
        (None, None) if !guide.has_stopped_member => {
            let text = "and kill the leader. See what the other members do.";
            draw_request(state, canvas, line, x, ActionId::LabMenu, text)
        }
        (None, None) if is_incident => {
            let x =
                draw_request(state, canvas, line, x, ActionId::Show(Screen::Internals), "for the Raft log. ");
            draw_request(state, canvas, line, x, ActionId::LabMenu, "and repair all.")
        }
        (None, None) => canvas.text(
            line,
            x,
            "Done. Try the screens 1 to 7. For lessons, run: etcdtop lab course",
            theme.text,
        ),
    };
    top(area, rows_above)
}

/// Draws "Press KEY" and `text`, and returns the column after them.
fn draw_request(
    state: &State,
    canvas: &mut ThemedBuffer<'_>,
    line: Rect,
    x: u16,
    action: ActionId,
    text: &str,
) -> u16 {
    let theme = canvas.theme;
    let x = canvas.spans(line, x, &[("Press ", theme.strong), (&state.keymap.first(action), theme.key)]);
    canvas.text(line, x + 1, text, theme.strong)
}
