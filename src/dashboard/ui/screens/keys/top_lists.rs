//! The short lists of the Keys screen: writers, and the keys with the most writes, bytes and revisions.

use std::cmp::Reverse;

use crate::dashboard::state::State;
use crate::dashboard::ui::text::lines::bold;
use crate::dashboard::ui::widgets::bar::bar;
use crate::dashboard::ui::widgets::table::{Column, Priority, TablePane};
use crate::model::Order;
use crate::model::keys::{KeyGroup, UNKNOWN_WRITER, WriteCounts, WriteReport, share};
use crate::model::units::thousands;

const MAX_ROWS: usize = 12;

/// A name, its number for the bar, and that number as text.
pub type TopRow = (String, u64, String);

pub struct TopList {
    title: &'static str,
    unit: &'static str,
    rows: Vec<TopRow>,
}

impl TopList {
    fn new(title: &'static str, unit: &'static str, rows: impl Iterator<Item = TopRow>) -> Self {
        let mut rows: Vec<_> = rows.collect();
        rows.order_by_key(|(_, number, _)| Reverse(*number));
        rows.truncate(MAX_ROWS);
        Self { title, unit, rows }
    }

    pub fn table(&self) -> TablePane<'_, TopRow> {
        let most = self.rows.first().map_or(0, |(_, number, _)| *number);
        let columns = vec![
            Column::left("", Priority::Essential, |(name, ..): &TopRow| name.clone())
                .cut_middle(8)
                .grow_to(40),
            Column::sized("", Priority::VeryHigh, 6..=12, move |(_, number, _): &TopRow, width| {
                bar(share(*number, most), width)
            }),
            Column::right("", Priority::Essential, |(.., text): &TopRow| text.clone()),
        ];
        let mut table = TablePane::new(bold(self.title), columns, &self.rows);
        table.title.push_span(format!("  {}", self.unit));
        table
    }
}

/// Returns the lists for the keys below one prefix, the most important first.
pub fn top_lists(state: &State, parent: &KeyGroup) -> Vec<TopList> {
    let mut lists = Vec::new();
    let sizes = state.shown.keys.sizes.as_ref();
    if let Some(kept) = sizes.and_then(|sizes| sizes.kept_writes.as_ref())
        && parent.path.is_empty()
        && state.shown.evidence().has_no_space()
    {
        let rows = kept.writers.iter().map(|(writer, counts)| {
            (
                format!("{}: {}", writer.label(), writer.resource.label()),
                counts.bytes.0,
                counts.bytes.to_string(),
            )
        });
        lists.push(TopList::new("Writers before NOSPACE", "kept", rows));
    }
    if let Some(report) = state.shown.keys.current_writes(state.shown.display_time) {
        let unit = if report.is_sample || report.missed > 0 { "writes/s (sample)" } else { "writes/s" };
        let of_parent = report.groups.iter().filter(|(group, _)| group == parent);
        lists.push(TopList::new("Writers", unit, of_parent.flat_map(|(_, counts)| writers(report, counts))));
        let rows = keys_below(parent, &report.groups)
            .map(|(key, c)| (key, c.writes(), report.format_rate(c.writes())));
        lists.push(TopList::new("Most written keys", unit, rows));
    }
    lists.retain(|list| !list.rows.is_empty());
    if let Some(sizes) = sizes {
        // The user has asked for the sizes, so this list also gets a place on a small terminal.
        let rows = keys_below(parent, &sizes.largest).map(|(key, size)| (key, size.0, size.to_string()));
        lists.insert(lists.len().min(1), TopList::new("Largest keys", "live", rows));
        let rows =
            keys_below(parent, &sizes.most_revised).map(|(key, count)| (key, *count, thousands(*count)));
        lists.push(TopList::new("Most changed keys", "revisions", rows));
    }
    lists.retain(|list| !list.rows.is_empty());
    lists
}

/// Below Kubernetes objects, the writes without a name get a row too.
fn writers(report: &WriteReport, counts: &WriteCounts) -> Vec<TopRow> {
    let mut rows: Vec<_> = counts.managers.iter().map(|(name, puts)| (name.to_string(), *puts)).collect();
    if counts.unknown_writes() > 0 && (!rows.is_empty() || counts.describe_writers().is_some()) {
        rows.push((UNKNOWN_WRITER.into(), counts.unknown_writes()));
    }
    rows.into_iter().map(|(name, writes)| (name, writes, report.format_rate(writes))).collect()
}

fn keys_below<'a, T>(
    parent: &'a KeyGroup,
    groups: &'a [(KeyGroup, T)],
) -> impl Iterator<Item = (String, &'a T)> {
    let keys = groups.iter().filter(|(group, _)| !group.is_prefix && group.path.starts_with(&parent.path));
    keys.map(|(key, value)| {
        (if parent.path.is_empty() { key.label() } else { key.label_below(&parent.path) }, value)
    })
}
