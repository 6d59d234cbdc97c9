//! The short lists of the Keys screen: writers, and the keys with the most writes, bytes and revisions.

use ratatui::layout::Rect;

use super::{MIN_LIST_ROWS, writes};
use crate::dashboard::state::State;
use crate::dashboard::ui::canvas::{ThemedBuffer, below, row, to_u16, width};
use crate::model::keys::KeyGroup;
use crate::model::units::thousands;

const MAX_ROWS: usize = 12;

struct TopList {
    title: &'static str,
    unit: &'static str,
    rows: Vec<(String, String)>,
}

/// Draws the lists that fit, for the keys below `parent`.
pub(super) fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, columns: &[Rect], parent: &KeyGroup) {
    let lists = lists(state, parent);
    for (i, column) in columns.iter().enumerate() {
        let fitting = usize::from((column.height + 1) / (MIN_LIST_ROWS + 1));
        let lists: Vec<_> = lists.iter().skip(i).step_by(columns.len()).take(fitting).collect();
        let height = (column.height + 1) / to_u16(lists.len()).max(1);
        for (position, list) in (0..).zip(lists) {
            list.draw(canvas, Rect { height: height - 1, ..below(*column, position * height) });
        }
    }
}

fn lists(state: &State, parent: &KeyGroup) -> Vec<TopList> {
    let mut lists = Vec::new();
    if let Some(report) = writes(state) {
        let rows = if parent.path.is_empty() {
            let writers = report.writers.iter().take(MAX_ROWS);
            writers
                .map(|(w, c)| {
                    (format!("{}: {}", w.manager, w.resource.label()), report.format_rate(c.writes()))
                })
                .collect()
        } else {
            let managers =
                report.groups.iter().filter(|(group, _)| group == parent).flat_map(|(_, c)| &c.managers);
            managers.map(|(name, puts)| (name.to_string(), report.format_rate(*puts))).collect()
        };
        lists.push(TopList { title: "WRITERS", unit: "writes/s", rows });
        let rows = keys_below(parent, &report.groups, |counts| report.format_rate(counts.writes()));
        lists.push(TopList { title: "MOST WRITTEN KEYS", unit: "writes/s", rows });
    }
    if let Some(sizes) = &state.shown.keys.sizes {
        // The user has asked for the sizes, so this list also gets a place on a small terminal.
        let rows = keys_below(parent, &sizes.largest, ToString::to_string);
        lists.insert(lists.len().min(1), TopList { title: "LARGEST KEYS", unit: "live", rows });
        let rows = keys_below(parent, &sizes.most_revised, |count| thousands(*count));
        lists.push(TopList { title: "MOST CHANGED KEYS", unit: "revisions", rows });
    }
    lists.retain(|list| !list.rows.is_empty());
    lists
}

fn keys_below<T>(
    parent: &KeyGroup,
    groups: &[(KeyGroup, T)],
    format: impl Fn(&T) -> String,
) -> Vec<(String, String)> {
    let keys = groups.iter().filter(|(group, _)| !group.is_prefix && group.path.starts_with(&parent.path));
    let label =
        |key: &KeyGroup| if parent.path.is_empty() { key.label() } else { key.label_below(&parent.path) };
    keys.take(MAX_ROWS).map(|(key, value)| (label(key), format(value))).collect()
}

impl TopList {
    fn draw(&self, canvas: &mut ThemedBuffer<'_>, area: Rect) {
        let rows = canvas.section(area, self.title);
        canvas.right(area, &format!("{} ", self.unit), canvas.theme.muted);
        for (y, (name, value)) in (0..rows.height).zip(&self.rows) {
            let name = canvas.glyphs.fit_middle(name, area.width.saturating_sub(width(value).max(3) + 4));
            canvas.text(row(rows, y), 1, &name, canvas.theme.text);
            canvas.right(row(rows, y), &format!("{value} "), canvas.theme.text);
        }
    }
}
