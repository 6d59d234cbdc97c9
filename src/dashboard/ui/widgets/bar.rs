//! Bars as lines, for the cells of a table. Only a gauge has a track, so that no other bar looks almost full.

use ratatui::style::Style;

use crate::dashboard::ui::style::{FRAME, NEUTRAL};
use crate::dashboard::ui::text::lines::{StyledLine, spans, styled};

/// The two parts of a bar differ in shape. Both are lower than a cell, so that two rows do not merge.
pub const THICK: &str = "▆";
pub const THIN: &str = "▂";

/// Returns the number of filled cells. Any share above 0 fills at least one.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // between 0 and `columns`
pub fn cells(share: f64, columns: u16) -> u16 {
    if share > 0.0 { ((share * f64::from(columns)).round() as u16).max(1).min(columns) } else { 0 }
}

/// Returns the cell for a position between 0 and 1.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // a share of a terminal's width
pub fn cell_at(share: f64, columns: u16) -> u16 {
    (share.clamp(0.0, 1.0) * f64::from(columns.saturating_sub(1))).round() as u16
}

pub fn repeat(symbol: &str, count: u16, style: Style) -> StyledLine {
    styled(symbol.repeat(count.into()), style)
}

/// Returns a bar that is thick up to the first share of `columns`, and thin up to the second.
pub fn two_part_bar([thick, all]: [f64; 2], columns: u16, style: Style) -> StyledLine {
    let all = cells(all, columns);
    let thick = cells(thick, columns).min(all);
    spans![repeat(THICK, thick, style), repeat(THIN, all - thick, style)]
}

pub fn bar(share: f64, columns: u16) -> StyledLine {
    two_part_bar([share; 2], columns, NEUTRAL)
}

pub fn gauge(share: f64, columns: u16, style: Style) -> StyledLine {
    let filled = cells(share, columns);
    spans![repeat("■", filled, style), repeat("·", columns - filled, FRAME)]
}

/// Explains the two parts of a bar.
pub fn legend(thick: &str, thin: &str) -> String {
    format!("{THICK} {thick}  {THIN} {thin}")
}
