//! A column for each member, in a table of signals or calls.

use crate::dashboard::state::State;
use crate::dashboard::ui::style::{CRITICAL, CURSOR, LEADER, Mark};
use crate::dashboard::ui::text::keys::key;
use crate::dashboard::ui::text::lines::{StyledLine, muted, spans, styled};
use crate::dashboard::ui::text::names::{name, names_width};
use crate::dashboard::ui::widgets::table::Column;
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
    let count = usize::from(room / whole).max(MIN_MEMBERS.min(usize::from(room / (MIN_WIDTH + 2)))).max(1);
    let shown =
        all.rows.iter().copied().enumerate().skip((all.position + 1).saturating_sub(count)).take(count);
    let columns = shown.map(|(position, m)| {
        let cursor = (all.has_selection && position == all.position).then(|| key(CURSOR));
        let mark = match m.role {
            _ if m.state.has_failed() && !m.state.is_responding() => {
                Some(styled(format!(" {}", Mark::Critical.symbol()), CRITICAL))
            }
            Role::Leader => Some(key(format!(" {LEADER}"))),
            _ => None,
        };
        let style = if m.state.is_responding() { std::convert::identity } else { muted };
        Column::right(spans![cursor, name(state, m, 30), mark], 0, move |row| style(cell(row, m)))
            .cut_end(MIN_WIDTH)
    });
    (columns.collect(), (count < all.total).then(|| format!("+{} more", all.total - count).into()))
}
