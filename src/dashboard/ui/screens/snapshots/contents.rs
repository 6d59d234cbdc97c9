//! The contents of a snapshot: sizes, prefixes, and the map of its pages.

use itertools::Itertools;

use crate::dashboard::ui::style::NEUTRAL;
use crate::dashboard::ui::text::lines::{
    StyledLine, align, fields, fit_middle, muted, sections, spans, styled,
};
use crate::dashboard::ui::widgets::bar::{legend, two_part_bar};
use crate::model::Bytes;
use crate::model::keys::revisions::format_revision;
use crate::model::text::printable;
use crate::model::units::{percent, quantity, thousands};
use crate::snapshot::{KeyStats, PageMapSlot, PrefixStats, SnapshotContents};

/// `etcdtop snapshot inspect -o json` prints all prefixes.
const MAX_PREFIXES: usize = 12;
const MAP_ROWS: usize = 12;

pub fn lines(file: &SnapshotContents, columns: u16) -> Vec<StyledLine> {
    let cells = file.map.in_cells(usize::from(columns.max(1)) * MAP_ROWS);
    let each = match cells.iter().map(PageMapSlot::pages).max().unwrap_or_default() {
        0 | 1 => "  one page in each cell".to_owned(),
        n => format!("  {n} pages ({}) in each cell", Bytes(u64::from(n) * file.page_size)),
    };
    let map = cells
        .chunks(columns.max(1).into())
        .map(|row| styled(row.iter().map(symbol).collect::<String>(), NEUTRAL));
    let map = map.chain([muted("█ in use  ▓▒░ partly  · free  B branches  M meta")]);
    sections([
        (spans!["CONTENTS"], fields(facts(file), columns)),
        (spans!["SIZE"], sizes(file, columns)),
        (spans!["PAGES FROM START TO END", muted(each)], map.collect()),
        (
            spans!["KEYS BY PREFIX  ", muted(legend("live values", "old revisions"))],
            prefixes(&file.prefixes, columns),
        ),
        (spans!["LARGEST KEYS"], keys(&file.largest, columns)),
        (spans!["MOST CHANGED KEYS"], keys(&file.most_revised, columns)),
    ])
}

fn facts(file: &SnapshotContents) -> [(&'static str, String); 4] {
    let mut pages = file.pages.iter().map(|p| {
        let filled = percent(p.used.share_of(Bytes(p.pages * file.page_size)));
        format!("{} {} ({filled} filled)", thousands(p.pages), p.kind)
    });
    [
        ("revision", format_revision(file.revision)),
        ("keys", format!("{}, {}", quantity(file.live_keys, "key"), quantity(file.leases, "lease"))),
        ("revisions", format!("{}, {} of them deletes", thousands(file.changes), thousands(file.tombstones))),
        ("pages", format!("{}, {} free", pages.join(", "), thousands(file.free_pages))),
    ]
}

/// Describes the size now, and after a defragmentation.
fn sizes(file: &SnapshotContents, columns: u16) -> Vec<StyledLine> {
    let packed = file.after_defragmentation;
    let bare = file.after_compaction;
    let rows = [
        (
            "the file",
            [file.in_use, file.size],
            format!("{}, {} in use", file.size, percent(file.in_use.share_of(file.size))),
        ),
        ("defragmented", [packed; 2], format!("about {packed}")),
        ("and compacted", [bare; 2], format!("about {bare}")),
    ];
    let length = columns.saturating_sub(44).clamp(8, 60);
    align(rows.map(|(label, sizes, text)| {
        [muted(label), two_part_bar(sizes.map(|size| size.share_of(file.size)), length, NEUTRAL), text.into()]
    }))
}

fn symbol(slot: &PageMapSlot) -> char {
    let pages = slot.pages();
    let used = pages - slot.free;
    if used == 0 {
        '·'
    } else if slot.meta * 2 >= pages {
        'M'
    } else if slot.branch * 2 >= pages {
        'B'
    } else if used == pages {
        '█'
    } else if used * 3 >= pages * 2 {
        '▓'
    } else if used * 3 >= pages {
        '▒'
    } else {
        '░'
    }
}

fn prefixes(prefixes: &[PrefixStats], columns: u16) -> Vec<StyledLine> {
    let most = prefixes.iter().map(|p| p.bytes).max().unwrap_or_default();
    let mut lines = align(prefixes.iter().take(MAX_PREFIXES).map(|p| {
        [
            fit_middle(&*printable(&p.prefix), columns / 3),
            two_part_bar([p.live_bytes, p.bytes].map(|size| size.share_of(most)), columns / 4, NEUTRAL),
            format!("{:>9}", p.bytes.to_string()).into(),
            muted(quantity(p.live_keys, "key")),
        ]
    }));
    if prefixes.len() > MAX_PREFIXES {
        let more = thousands((prefixes.len() - MAX_PREFIXES) as u64);
        lines.push(muted(format!("and {more} more: etcdtop snapshot inspect -o json")));
    }
    lines
}

fn keys(keys: &[KeyStats], columns: u16) -> Vec<StyledLine> {
    align(keys.iter().map(|k| {
        let values = format!("{:>9}  {}", k.bytes.to_string(), quantity(k.changes, "change"));
        [fit_middle(&k.key, columns.saturating_sub(30)), muted(values)]
    }))
}
