//! The diagram of the writes to the stock: each request from the WAL, and its result.

use ratatui::layout::Rect;

use crate::dashboard::ui::canvas::{ThemedBuffer, below, columns_of, row};
use crate::lab::view::diagram::{SHOPS, STOCK_KEY, TxnDiagram};
use crate::snapshot::PutCondition;

/// The lesson has six writes.
const WRITE_ROWS: u16 = 6;
const REQUEST_COLUMN: u16 = 8;
const RESULT_COLUMN: u16 = 43;
const SHOP_COLUMNS: usize = 39;

/// Returns the number of rows that it used.
pub(super) fn draw_txn(canvas: &mut ThemedBuffer<'_>, area: Rect, txn: &TxnDiagram) -> u16 {
    let theme = canvas.theme;
    let glyphs = canvas.glyphs;
    let inner = canvas.section(area, &format!("WRITES TO {STOCK_KEY}"));
    for (x, (name, read)) in (1..).step_by(SHOP_COLUMNS).zip(SHOPS.iter().zip(txn.shops)) {
        let text = format!(" has read {}, mod_revision {}", read.stock, read.mod_revision.0);
        canvas.spans(row(inner, 0), x, &[(name, theme.strong), (&text, theme.text)]);
    }
    for (x, title) in [(1, "INDEX"), (REQUEST_COLUMN, "REQUEST IN THE WAL"), (RESULT_COLUMN, "RESULT")] {
        canvas.text(row(inner, 1), x, title, theme.muted);
    }
    let table = below(inner, 2);
    let hidden = txn.writes.len().saturating_sub(WRITE_ROWS.min(table.height).into());
    for (y, (i, write)) in (0..).zip(txn.writes.iter().enumerate().skip(hidden)) {
        let request = match write.condition {
            PutCondition::Always => format!("put {}", write.value),
            PutCondition::ModRevision(at) => format!("if mod_revision = {} then put {}", at.0, write.value),
            PutCondition::Other => format!("if ... then put {}", write.value),
        };
        let (result, style) = match write.revision {
            Some(at) if i > 1 && write.is_lost_update(&txn.writes[i - 1]) => {
                (format!("{} mod_revision {}: a sale is lost", glyphs.warning, at.0), theme.warning)
            }
            Some(at) => (format!("{} mod_revision {}", glyphs.ok, at.0), theme.ok),
            None => (format!("{} failed: not written", glyphs.critical), theme.critical),
        };
        let line = row(table, y);
        canvas.text(line, 1, &write.index.0.to_string(), theme.muted);
        canvas.text(columns_of(line, 0, RESULT_COLUMN - 1), REQUEST_COLUMN, &request, theme.strong);
        canvas.text(line, RESULT_COLUMN, &result, style);
    }
    3 + WRITE_ROWS
}
