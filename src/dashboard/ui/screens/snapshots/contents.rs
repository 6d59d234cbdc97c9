//! The contents of a snapshot: sizes, prefixes, and the map of its pages.

use ratatui::style::Style;

use crate::dashboard::ui::canvas::{StyledText, ThemedBuffer, width};
use crate::dashboard::ui::theme::{Glyphs, Theme};
use crate::dashboard::ui::widgets::bar::{cells, segments};
use crate::model::Bytes;
use crate::model::keys::revisions::format_revision;
use crate::model::text::printable;
use crate::model::units::{percent, quantity, thousands};
use crate::snapshot::{KeyStats, PageMapSlot, PrefixStats, SnapshotContents};

pub type ContentsLine = Vec<StyledText>;

const LABEL: u16 = 15;
const NAME: u16 = 30;
/// `etcdtop snapshot inspect -o json` prints all prefixes.
const PREFIXES: usize = 12;
const MAP_ROWS: usize = 12;

pub fn lines(canvas: &ThemedBuffer<'_>, columns: u16, file: &SnapshotContents) -> Vec<ContentsLine> {
    let mut lines = facts(canvas, file);
    lines.push(Vec::new());
    lines.extend(sizes(canvas, columns, file));
    lines.push(Vec::new());
    lines.extend(map(canvas, columns, file));
    lines.push(Vec::new());
    lines.extend(prefixes(canvas, columns, &file.prefixes));
    lines.extend(keys(canvas, columns, "LARGEST KEYS", &file.largest));
    lines.extend(keys(canvas, columns, "MOST CHANGED KEYS", &file.most_revised));
    lines
}

/// Returns a title with a note on a tinted row.
fn heading(canvas: &ThemedBuffer<'_>, columns: u16, title: &str, note: &str) -> ContentsLine {
    let theme = canvas.theme;
    let note = canvas.glyphs.pad(note, columns.saturating_sub(width(title)));
    vec![(title.to_owned(), theme.strong.patch(theme.band)), (note, theme.muted.patch(theme.band))]
}

fn facts(canvas: &ThemedBuffer<'_>, file: &SnapshotContents) -> Vec<ContentsLine> {
    let (theme, glyphs) = (canvas.theme, canvas.glyphs);
    let pages = file.pages.iter().map(|p| {
        let filled = percent(p.used.share_of(Bytes(p.pages * file.page_size)));
        format!("{} {} ({filled} filled)", thousands(p.pages), p.kind)
    });
    let pages = pages.collect::<Vec<_>>().join(", ");
    let facts = [
        ("revision", format_revision(file.revision)),
        ("keys", format!("{}, {}", quantity(file.live_keys, "key"), quantity(file.leases, "lease"))),
        ("revisions", format!("{}, {} of them deletes", thousands(file.changes), thousands(file.tombstones))),
        ("pages", format!("{}, {} free", pages, thousands(file.free_pages))),
    ];
    facts.map(|(label, text)| vec![(glyphs.pad(label, LABEL), theme.muted), (text, theme.text)]).into()
}

/// Describes the size now, and after a defragmentation.
fn sizes(canvas: &ThemedBuffer<'_>, columns: u16, file: &SnapshotContents) -> Vec<ContentsLine> {
    let (theme, glyphs) = (canvas.theme, canvas.glyphs);
    let room = columns.saturating_sub(LABEL + 34).clamp(8, 60);
    let share = percent(file.in_use.share_of(file.size));
    let packed = file.after_defragmentation;
    let bare = file.after_compaction;
    let mut lines = Vec::new();
    for (label, used, size, text) in [
        ("the file", file.in_use, file.size, format!("{}, {share} in use", file.size)),
        ("defragmented", packed, packed, format!("about {packed}")),
        ("and compacted", bare, bare, format!("about {bare}")),
    ] {
        let [used, allocated] = [used, size].map(|b| cells(b.share_of(file.size), room));
        let mut line = vec![(glyphs.pad(label, LABEL), theme.muted)];
        line.extend(segments(theme, glyphs, [used, allocated, room]));
        line.push((format!("  {text}"), theme.text));
        lines.push(line);
    }
    lines
}

/// Returns a map of the pages of the file, from start to end.
fn map(canvas: &ThemedBuffer<'_>, columns: u16, file: &SnapshotContents) -> Vec<ContentsLine> {
    let (theme, glyphs) = (canvas.theme, canvas.glyphs);
    let in_a_row = usize::from(columns.max(1));
    let cells = file.map.in_cells(in_a_row * MAP_ROWS);
    let pages = cells.iter().map(PageMapSlot::pages).max().unwrap_or_default();
    let size = Bytes(u64::from(pages) * file.page_size);
    let each = match pages {
        0 | 1 => "one page in each cell".to_owned(),
        n => format!("{n} pages ({size}) in each cell"),
    };
    let mut lines = vec![heading(canvas, columns, "PAGES FROM START TO END  ", &each)];
    for row in cells.chunks(in_a_row) {
        let mut line: ContentsLine = Vec::new();
        for slot in row {
            let (glyph, style) = cell(slot, theme, glyphs);
            match line.last_mut() {
                Some((text, last)) if *last == style => text.push_str(glyph),
                _ => line.push((glyph.to_owned(), style)),
            }
        }
        lines.push(line);
    }
    let [few, some, most] = glyphs.shades;
    let mut legend = vec![
        (glyphs.block.to_owned(), theme.accent),
        (" in use  ".to_owned(), theme.muted),
        (format!("{most}{some}{few}"), theme.accent),
        (" partly  ".to_owned(), theme.muted),
        (glyphs.free.to_owned(), theme.reclaimable),
        (" free  ".to_owned(), theme.muted),
    ];
    for (letter, style, word) in [("B", theme.key, " branches  "), ("M", theme.strong, " meta")] {
        if lines[1..].iter().flatten().any(|(text, s)| *s == style && text.contains(letter)) {
            legend.push((letter.to_owned(), style));
            legend.push((word.to_owned(), theme.muted));
        }
    }
    lines.push(legend);
    lines
}

fn cell<'a>(slot: &PageMapSlot, theme: &Theme, glyphs: &'a Glyphs) -> (&'a str, Style) {
    let pages = slot.pages();
    let used = slot.pages() - slot.free;
    if used == 0 {
        (glyphs.free, theme.reclaimable)
    } else if slot.meta * 2 >= pages {
        ("M", theme.strong)
    } else if slot.branch * 2 >= pages {
        ("B", theme.key)
    } else if used == pages {
        (glyphs.block, theme.accent)
    } else {
        let third = usize::try_from(used * 3 / pages).unwrap_or_default().min(2);
        (glyphs.shades[third], theme.accent)
    }
}

fn prefixes(canvas: &ThemedBuffer<'_>, columns: u16, prefixes: &[PrefixStats]) -> Vec<ContentsLine> {
    let (theme, glyphs) = (canvas.theme, canvas.glyphs);
    if prefixes.is_empty() {
        return Vec::new();
    }
    let name = NAME.min(columns / 3);
    let room = columns.saturating_sub(name + 36).clamp(6, 50);
    let most = prefixes.iter().map(|p| p.bytes).max().unwrap_or_default();
    let legend = format!("{} live values  {} old revisions", glyphs.in_use, glyphs.reclaimable);
    let mut lines = vec![heading(canvas, columns, "KEYS BY PREFIX  ", &legend)];
    for p in prefixes.iter().take(PREFIXES) {
        let all = cells(p.bytes.share_of(most), room);
        let live = cells(p.live_bytes.share_of(most), room).min(all);
        lines.push(vec![
            (glyphs.pad(&printable(&p.prefix), name), theme.text),
            ("  ".to_owned(), theme.text),
            (glyphs.in_use.repeat(usize::from(live)), theme.accent),
            (glyphs.reclaimable.repeat(usize::from(all - live)), theme.reclaimable),
            (" ".repeat(usize::from(room - all)), theme.text),
            (format!(" {:>9}", p.bytes.to_string()), theme.text),
            (format!("  {}", quantity(p.live_keys, "key")), theme.muted),
        ]);
    }
    if prefixes.len() > PREFIXES {
        let more = format!(
            "and {} more: etcdtop snapshot inspect -o json",
            thousands((prefixes.len() - PREFIXES) as u64)
        );
        lines.push(vec![(more, theme.muted)]);
    }
    lines.push(Vec::new());
    lines
}

fn keys(canvas: &ThemedBuffer<'_>, columns: u16, title: &str, keys: &[KeyStats]) -> Vec<ContentsLine> {
    let (theme, glyphs) = (canvas.theme, canvas.glyphs);
    if keys.is_empty() {
        return Vec::new();
    }
    let widest = keys.iter().map(|k| width(&describe_key(k))).max().unwrap_or_default();
    let name = columns.saturating_sub(widest + 2).min(90);
    let mut lines = vec![heading(canvas, columns, title, "")];
    for k in keys {
        lines.push(vec![
            (glyphs.pad(&k.key, name), theme.text),
            (format!("  {}", describe_key(k)), theme.muted),
        ]);
    }
    lines.push(Vec::new());
    lines
}

fn describe_key(k: &KeyStats) -> String {
    format!("{:>9}  {}", k.bytes.to_string(), quantity(k.changes, "change"))
}
