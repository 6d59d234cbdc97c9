//! The dialog that removes old snapshots.

use ratatui::layout::Rect;

use super::window::{draw_keys, field_mark, input_line, name_prompt};
use crate::dashboard::state::State;
use crate::dashboard::state::observation::snapshot_directory::name_of;
use crate::dashboard::state::overlay::prune::{KINDS, PruneDialog, PruneField};
use crate::dashboard::ui::canvas::{StyledText, ThemedBuffer, below, row, to_u16, width};
use crate::model::units::{age, time_between};

/// An empty row, the counts, the total, the name and the keys are below the list.
const CONTROLS: u16 = 5;
const MAX_WIDTH: u16 = 110;

fn line(prune: &PruneDialog, i: usize, canvas: &ThemedBuffer<'_>, columns: u16) -> Option<StyledText> {
    let (theme, glyphs) = (canvas.theme, canvas.glyphs);
    let (saved, reason) = prune.decisions().nth(i)?;
    let old = time_between(saved.taken_at, prune.at);
    let (mark, style) =
        if reason.is_some() { (glyphs.done, theme.text) } else { (glyphs.critical, theme.warning) };
    let decision = reason.map_or_else(|| "remove".to_owned(), |reason| format!("keep: {reason}"));
    let room = if columns < 90 { 22 } else { 38 };
    let decision = glyphs.pad(&decision, room);
    let old = glyphs.pad(&age(old), 10);
    let size = saved.size.to_string();
    let before = format!("{mark} {decision}  {old} {size:>9}  ");
    let name = glyphs.fit_middle(&name_of(&saved.path), columns.saturating_sub(width(&before)));
    Some((before + &name, style))
}

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, prune: &PruneDialog) {
    let theme = canvas.theme;
    let count = prune.decisions().len();
    let rows = to_u16(count).saturating_add(CONTROLS + 2);
    let cluster = state.session.cluster_name(state.shown.view.cluster_id);
    let title = format!("Remove old snapshots of {cluster} from {}", state.session.snapshot_path.display());
    let inner = canvas.popup(area, area.width.saturating_sub(2).min(MAX_WIDTH + 4), rows, &title);
    let list = Rect { height: inner.height.saturating_sub(CONTROLS), ..inner };
    let first = canvas.scroll(prune.scroll, count, list.height);
    for (y, i) in (0..list.height).zip(first..count) {
        if let Some((text, style)) = line(prune, i, canvas, list.width) {
            canvas.text(row(list, y), 0, &text, style);
        }
    }
    let controls = below(inner, list.height);
    if canvas.layout.max_scroll > 0 {
        let more = if to_u16(first) < canvas.layout.max_scroll { "pgdn: more" } else { "pgup: back" };
        canvas.right(controls, more, theme.accent);
    }
    let line = row(controls, 1);
    let mut counts = vec![field_mark(canvas, prune.focus != PruneField::Name), ("Keep".into(), theme.text)];
    for (i, (kind, count)) in KINDS.iter().zip(&prune.counts).enumerate() {
        counts.push((format!("   {kind} "), theme.muted));
        counts.extend(input_line(canvas, count, prune.focus == PruneField::Count(i)));
    }
    canvas.styled(line, 0, &counts);
    let (removed, bytes) = prune.removal_total();
    let text = format!("Removes {removed} of {count} ({bytes}), after verifying the newest one.");
    canvas.text(row(controls, 2), 2, &text, theme.text);
    let prompt = match prune.disabled_reason() {
        Some(reason) => vec![(format!("  {reason}"), theme.warning)],
        None => name_prompt(canvas, &prune.confirmation, prune.focus == PruneField::Name),
    };
    canvas.styled(row(controls, 3), 0, &prompt);
    let keys = [
        ("enter", "remove"),
        (canvas.glyphs.arrow_keys[0], "options"),
        ("pgdn pgup", "scroll"),
        ("esc", "cancel"),
    ];
    draw_keys(canvas, row(controls, 4), &keys);
}
