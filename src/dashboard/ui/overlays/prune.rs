//! The dialog that removes old snapshots.

use ratatui::layout::Rect;

use super::plan::input;
use super::{draw_buttons, draw_keys, draw_more};
use crate::dashboard::state::State;
use crate::dashboard::state::prune::{KINDS, PruneDialog, PruneField};
use crate::dashboard::state::snapshot_directory::name_of;
use crate::dashboard::ui::canvas::{StyledText, ThemedBuffer, below, row, to_u16, width};
use crate::model::units::{age, time_between};

/// An empty row, the counts, the total, the buttons and the keys are below the list.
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
    let decision = glyphs.pad(&glyphs.fit_clauses(&decision, room), room, false);
    let (old, size) = (glyphs.pad(&age(old), 10, false), saved.size.to_string());
    let before = format!("{mark} {decision}  {old} {size:>9}  ");
    let name = glyphs.fit_middle(&name_of(&saved.path), columns.saturating_sub(width(&before)));
    Some((before + &name, style))
}

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, prune: &PruneDialog) {
    let theme = canvas.theme;
    let count = prune.decisions().len();
    let rows = to_u16(count).saturating_add(CONTROLS + 2);
    let title = format!("Remove old snapshots from {}", state.session.snapshot_path.display());
    let inner = canvas.popup(area, area.width.saturating_sub(2).min(MAX_WIDTH + 4), rows, &title);
    let list = Rect { height: inner.height.saturating_sub(CONTROLS), ..inner };
    let first = canvas.scroll(prune.scroll, count, list.height);
    for (y, i) in (0..list.height).zip(first..count) {
        if let Some((text, style)) = line(prune, i, canvas, list.width) {
            canvas.text(row(list, y), 0, &text, style);
        }
    }
    let controls = below(inner, list.height);
    draw_more(canvas, row(controls, 0), first);
    let line = row(controls, 1);
    let mut x = canvas.text(line, 0, "Keep   ", theme.text);
    for (i, (kind, count)) in KINDS.iter().zip(&prune.counts).enumerate() {
        x = canvas.text(line, x, &format!("{kind} "), theme.text);
        x = input(canvas, line, x, count, prune.focus == PruneField::Count(i), 4) + 2;
    }
    let (removed, bytes) = prune.removal_total();
    let text = format!("Removes {removed} of {count} ({bytes}), after verifying the newest one.");
    canvas.text(row(controls, 2), 0, &text, theme.text);
    let reason = prune.disabled_reason();
    let selected = [PruneField::Cancel, PruneField::Run].map(|button| prune.focus == button);
    let line = row(controls, 3);
    let x = draw_buttons(canvas, line, "Remove", selected, reason.is_none());
    canvas.text(line, x, reason.unwrap_or_default(), theme.muted);
    draw_keys(canvas, row(controls, 4), &[("tab", "next field"), ("pgdn pgup", "scroll"), ("esc", "cancel")]);
}
