//! The dialog that removes old snapshots.

use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::{Layout, Rect};

use super::window::{field_mark, name_prompt};
use crate::dashboard::state::State;
use crate::dashboard::state::observation::snapshot_directory::name_of;
use crate::dashboard::state::overlay::prune::{KINDS, PruneDialog, PruneField};
use crate::dashboard::ui::style::{Mark, WARNING};
use crate::dashboard::ui::surface::Surface;
use crate::dashboard::ui::text::keys::{hints, input_line, up_down};
use crate::dashboard::ui::text::lines::{fit_middle, join, marked, muted, pad, spans, styled, to_u16, width};
use crate::model::units::{age, time_between};

const MAX_WIDTH: u16 = 114;

pub fn draw(state: &State, area: Rect, surface: &mut Surface, prune: &PruneDialog) {
    let counts = KINDS.iter().zip(&prune.counts).enumerate();
    let counts = counts.map(|(i, (kind, count))| {
        spans![muted(format!("   {kind} ")), input_line(count, prune.focus == PruneField::Count(i))]
    });
    let (count, (removed, bytes)) = (prune.decisions().len(), prune.removal_total());
    let controls = [
        "".into(),
        spans![field_mark(prune.focus != PruneField::Name), "Keep", join(counts, "")],
        format!("  Removes {removed} of {count} ({bytes}), after verifying the newest one.").into(),
        match prune.disabled_reason() {
            Some(reason) => styled(format!("  {reason}"), WARNING),
            None => name_prompt(&prune.confirmation, prune.focus == PruneField::Name, area.width - 6),
        },
        hints([("enter", "remove"), (up_down(state), "options"), ("pgdn pgup", "scroll"), ("esc", "cancel")]),
    ];
    let cluster = state.session.cluster_name(state.shown.evidence().cluster_id);
    let title = format!("Remove old snapshots of {cluster} from {}", state.session.snapshot_path.display());
    let size = [(area.width - 2).min(MAX_WIDTH), to_u16(count + controls.len())];
    let inner = surface.window(area, size, title, "".into());
    let [list, below] = inner.layout(&Layout::vertical([Fill(1), Length(to_u16(controls.len()))]));
    let lines = prune.decisions().map(|(saved, reason)| {
        let decision = match reason {
            Some(reason) => spans![marked(Mark::Done, ""), format!("keep: {reason}")],
            None => styled("✖ remove", WARNING),
        };
        let values =
            format!("  {:10} {:>9}  ", age(time_between(saved.taken_at, prune.at)), saved.size.to_string());
        let start = spans![pad(decision, if list.width < 90 { 25 } else { 40 }), values];
        spans![start.clone(), fit_middle(name_of(&saved.path), list.width.saturating_sub(width(&start)))]
    });
    surface.page(list, lines.collect(), prune.scroll);
    surface.lines(below, controls);
}
