//! The columns with the sizes of a member's db, for the Overview and the Storage screen.

use ratatui::layout::Rect;

use super::bar::{self, DbSizeBar};
use super::members::{self, MemberRow};
use super::table::{Column, sortable};
use crate::dashboard::state::State;
use crate::dashboard::state::list::SortColumn;
use crate::dashboard::ui::canvas::{ThemedBuffer, width};
use crate::dashboard::ui::theme::Glyphs;
use crate::model::{MemberStatus, MemberView};

pub const NAME: Column<MemberView> = Column::fitted("STORAGE", members::name_width, 0, members::name);
pub const IN_USE: Column<MemberView> = sortable(
    SortColumn::InUse,
    Column::fitted("IN USE", size_width, 2, |r: &MemberRow<'_>| {
        r.value(r.status().and_then(|s| s.db_size_in_use))
    })
    .align_right(),
);
pub const DB_SIZE: Column<MemberView> = sortable(
    SortColumn::Size,
    Column::fitted("DB SIZE", size_width, 1, |r: &MemberRow<'_>| r.value(r.row.db_size())).align_right(),
);
pub const RECLAIMABLE: Column<MemberView> = sortable(
    SortColumn::Reclaimable,
    Column::right("RECLAIMABLE", 11, 4, |r| r.value(r.status().and_then(MemberStatus::reclaimable))),
);
pub const BAR: Column<MemberView> = sortable(
    SortColumn::Quota,
    Column::drawn("", [15, 120], 2, draw_bar).with_title(bar_title).align_right(),
);

const SHARE_WIDTH: u16 = 5;

pub fn size_width(state: &State) -> u16 {
    let largest = state.shown.view.members.iter().filter_map(MemberView::db_size).max();
    width(&largest.unwrap_or_default().to_string()).max(8)
}

fn bar_title(state: &State, glyphs: &Glyphs, columns: u16) -> String {
    let quota = bar::describe_quota(&state.shown.view.members);
    let room = columns.saturating_sub(width(&quota));
    let legends = [bar::legend(glyphs), format!("{} reclaimable", glyphs.reclaimable)];
    let legend = legends.iter().find(|legend| room >= width(legend) + 2);
    legend.map_or_else(String::new, |legend| glyphs.pad(legend, room, false)) + &quota
}

fn draw_bar(r: &MemberRow<'_>, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let sizes = DbSizeBar::new(r.row);
    if let Some(sizes) = sizes {
        sizes.draw(
            canvas,
            Rect { width: area.width.saturating_sub(SHARE_WIDTH), ..area },
            bar::scale(r.state),
        );
    }
    let (share, style) = r.quota_share(sizes.and_then(|sizes| Some(sizes.size.share_of(sizes.quota?))));
    canvas.right(area, &share, style);
}
