//! The entries in the WAL of each member, as lines on one scale.

use ratatui::layout::Rect;

use crate::dashboard::state::State;
use crate::dashboard::ui::canvas::{ThemedBuffer, row, to_u16};
use crate::dashboard::ui::screens::internals::role_or_state;
use crate::dashboard::ui::widgets::bar;
use crate::model::RaftIndex;
use crate::model::diagram::MemberLog;
use crate::model::units::thousands;

const FIRST_COLUMN: u16 = 16;
const INDEX_COLUMNS: u16 = 8;

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, logs: &[MemberLog]) -> u16 {
    let (theme, glyphs) = (canvas.theme, canvas.glyphs);
    let inner = canvas.section(area, "WAL FILES");
    let legend = format!("{} entries   {} never received   S snapshot", glyphs.history, glyphs.free);
    canvas.text(area, FIRST_COLUMN, &legend, theme.muted);
    canvas.right(area, "INDEX ", theme.muted);
    let newest = logs.iter().map(|log| log.last_index).max().unwrap_or(RaftIndex(0));
    let track = area.width.saturating_sub(FIRST_COLUMN + INDEX_COLUMNS + 1);
    #[allow(clippy::cast_precision_loss)] // a share of a line
    let cells = |index: RaftIndex| bar::cells((index.0 as f64 / newest.0.max(1) as f64).min(1.0), track);
    let mut note = ("All members have the same entries.".to_owned(), theme.text);
    for (y, log) in (0..inner.height).zip(logs) {
        let line = row(inner, y);
        let role = format!(" {}", role_or_state(state, &log.name));
        canvas.spans(line, 1, &[(&log.name, theme.strong), (&role, theme.muted)]);
        canvas.text(line, FIRST_COLUMN, &glyphs.history.repeat(cells(log.last_index).into()), theme.accent);
        canvas.right(line, &format!("{} ", thousands(log.last_index.0)), theme.text);
        for (first, last) in &log.skipped {
            let gap = glyphs.free.repeat(cells(*last).saturating_sub(cells(*first) + 1).into());
            canvas.spans(line, FIRST_COLUMN + cells(*first), &[(&gap, theme.muted), ("S", theme.warning)]);
            let (first, last) = (thousands(first.0), thousands(last.0));
            note = (
                format!("{} got a snapshot instead of the entries {first} to {last}.", log.name),
                theme.warning,
            );
        }
    }
    if let Some(log) = logs.iter().filter(|log| log.last_index < newest).min_by_key(|log| log.last_index) {
        let missing = thousands(log.last_index.behind(newest));
        note = (
            format!("Entries that {} does not have: {missing}. The leader keeps at least 5,000.", log.name),
            theme.warning,
        );
    }
    let members = to_u16(logs.len()).min(inner.height);
    canvas.text(row(inner, members), 1, &note.0, note.1);
    members + 2
}
