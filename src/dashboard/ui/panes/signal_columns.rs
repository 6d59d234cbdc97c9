//! A column for each member, in a table of signals or calls.

use crate::dashboard::state::State;
use crate::dashboard::ui::style::{CURSOR, LEADER, Mark};
use crate::dashboard::ui::text::keys::key;
use crate::dashboard::ui::text::lines::{StyledLine, muted, spans, styled};
use crate::dashboard::ui::text::names::{name, names_width};
use crate::dashboard::ui::widgets::table::{Column, Priority};
use crate::model::{MemberView, Role};

/// A value such as `310 KiB/s`, and its mark.
const MIN_WIDTH: u16 = 11;
/// Names take two rows before fewer members than this are shown.
const MIN_MEMBERS: usize = 3;

/// Returns the columns of the members that fit into `room`, with the selected one, and a note on the others.
pub fn member_columns<'a, R: 'a>(
    state: &'a State,
    room: u16,
    cell: impl Fn(&R, &MemberView) -> StyledLine + Copy + 'a,
) -> (Vec<Column<'a, R>>, Option<StyledLine>) {
    let all = state.members();
    let whole = (names_width(state) + 3).max(MIN_WIDTH + 2);
    let with_whole_names = usize::from(room / whole);
    let with_wrapped_names = usize::from(room / (MIN_WIDTH + 2));
    let count = with_whole_names.max(with_wrapped_names.min(MIN_MEMBERS)).max(1);
    // The first members have the problems, so only the last column follows the selection.
    let last = all.position.max(count - 1);
    let mut columns = Vec::new();
    for (position, m) in all.rows.iter().copied().enumerate().filter(|(at, _)| at + 1 < count || *at == last)
    {
        let cursor = if all.has_selection && position == all.position { CURSOR } else { "" };
        let title = spans![key(cursor), name(state, m, 30), mark(m)];
        let column = Column::right(title, Priority::Essential, move |row| {
            if m.state.is_responding() { cell(row, m) } else { muted(cell(row, m)) }
        });
        columns.push(column.cut_end(MIN_WIDTH));
    }
    let note = if count < all.total { Some(format!("+{} more", all.total - count).into()) } else { None };
    (columns, note)
}

fn mark(m: &MemberView) -> Option<StyledLine> {
    if m.state.has_failed() && !m.state.is_responding() {
        let mark = Mark::from(m.state);
        return Some(styled(format!(" {}", mark.symbol()), mark.style()));
    }
    if m.role == Role::Leader {
        return Some(key(format!(" {LEADER}")));
    }
    None
}
