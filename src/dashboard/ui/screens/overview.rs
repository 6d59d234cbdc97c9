//! Screen 1: members, findings, charts on one time axis, and the latest events.

use ratatui::layout::Rect;

use crate::dashboard::state::State;
use crate::dashboard::ui::canvas::{ThemedBuffer, below};
use crate::dashboard::ui::screens::timeline;
use crate::dashboard::ui::widgets::{cluster_charts, findings, members, operation, recovery_plan};

/// From this width on, the events stand beside the charts.
const WIDE: u16 = 170;

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    if let Some(operation) = operation::of_overview(state) {
        return operation::draw(state, canvas, area, operation);
    }
    // Findings keep up to three rows, and the table scrolls if necessary.
    let found = findings::preferred_height(state, area.width);
    let table = members::preferred_height(state).min(area.height.saturating_sub(found.min(3)).max(2));
    members::draw(state, canvas, Rect { height: table, ..area });
    let rest = below(area, table + 1);
    let used = recovery_plan::draw(state, canvas, rest);
    let rest = if used > 0 { below(rest, used + 1) } else { rest };
    let found = found.min(if rest.height > 12 { rest.height - 6 } else { rest.height });
    findings::draw(state, canvas, Rect { height: found, ..rest });
    let rest = if found > 0 { below(rest, found + 1) } else { rest };
    if rest.width >= WIDE {
        let left = Rect { width: 120, ..rest };
        cluster_charts::draw(state, canvas, left);
        timeline::latest(state, canvas, Rect { x: rest.x + 122, width: rest.width - 122, ..rest });
        return;
    }
    // The events keep a heading and the newest ones, and an empty row above.
    let events = if area.height < 25 { 4 } else { 6 };
    let charts = Rect { height: rest.height.saturating_sub(events), ..rest };
    let used = cluster_charts::draw(state, canvas, charts);
    timeline::latest(state, canvas, if used > 0 { below(rest, used + 1) } else { rest });
}
