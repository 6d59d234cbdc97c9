//! The short lists of the Keys and Load screens: writers, and the keys with the most writes, bytes and
//! revisions.

use ratatui::layout::Rect;

use crate::dashboard::state::{Screen, State};
use crate::dashboard::ui::canvas::{ThemedBuffer, columns_of, row, to_u16, width};
use crate::dashboard::ui::widgets::space::{share_by_need, stack_panes};
use crate::model::keys::{KeyGroup, UNKNOWN_WRITER, WriteCounts, WriteReport};
use crate::model::units::thousands;

/// A list needs a heading and three rows.
pub const MIN_LIST_ROWS: u16 = 4;
const MAX_ROWS: usize = 12;
/// If rows are scarce, keys are cut to a list of this width. Two of them fit into 80 columns.
const MIN_KEYS_WIDTH: u16 = 38;
const RATES: &str = "writes/s  bytes/s";

struct TopList {
    title: &'static str,
    /// A key keeps both ends if it is cut. A row of a writer keeps its start, which is the name.
    has_keys: bool,
    unit: &'static str,
    rows: Vec<(String, String)>,
}

/// The lists for the keys below one prefix, the most important first.
pub struct TopLists(Vec<TopList>);

impl TopLists {
    pub fn new(state: &State, parent: &KeyGroup) -> Self {
        Self(lists(state, parent))
    }

    /// Returns the rows that all lists need without a cut text.
    pub fn height(&self, columns: u16) -> u16 {
        let bands = self.bands(columns, TopList::whole_width);
        bands.into_iter().map(|band| band_height(band) + 1).sum::<u16>().saturating_sub(1)
    }

    /// Draws the lists that fit.
    pub fn draw(&self, canvas: &mut ThemedBuffer<'_>, area: Rect) {
        let mut bands = self.bands(area.width, TopList::whole_width);
        if min_height(&bands) > area.height {
            bands = self.bands(area.width, TopList::min_width);
        }
        while bands.len() > usize::from(area.height > 1) && min_height(&bands) > area.height {
            bands.pop();
        }
        let needs: Vec<_> = bands.iter().copied().map(band_height).collect();
        for (band, area) in bands.into_iter().zip(stack_panes(area, &needs)) {
            draw_band(canvas, area, band);
        }
    }

    /// Returns groups of lists that fit side by side.
    fn bands(&self, columns: u16, measure: fn(&TopList) -> u16) -> Vec<&[TopList]> {
        let mut bands = Vec::new();
        let mut rest = self.0.as_slice();
        while !rest.is_empty() {
            let count =
                (2..=rest.len()).rfind(|count| band_width(&rest[..*count], measure) <= columns).unwrap_or(1);
            bands.push(&rest[..count]);
            rest = &rest[count..];
        }
        bands
    }
}

fn band_width(band: &[TopList], measure: fn(&TopList) -> u16) -> u16 {
    band.iter().map(measure).fold(to_u16(band.len() - 1), u16::saturating_add)
}

fn band_height(band: &[TopList]) -> u16 {
    band.iter().map(|list| to_u16(list.rows.len() + 1)).max().unwrap_or_default()
}

fn min_height(bands: &[&[TopList]]) -> u16 {
    bands.iter().map(|band| band_height(band).min(MIN_LIST_ROWS)).sum()
}

fn draw_band(canvas: &mut ThemedBuffer<'_>, area: Rect, band: &[TopList]) {
    let needs: Vec<_> = band.iter().map(|list| list.whole_width() - list.min_width()).collect();
    let shares = share_by_need(area.width.saturating_sub(band_width(band, TopList::min_width)), &needs);
    let padding = area.width.saturating_sub(band_width(band, TopList::whole_width)) / to_u16(band.len());
    let mut x = 0;
    for (list, more) in band.iter().zip(shares) {
        let column = columns_of(area, x, (list.min_width() + more + padding).min(area.width));
        list.draw(canvas, column);
        x += column.width + 1;
    }
}

fn lists(state: &State, parent: &KeyGroup) -> Vec<TopList> {
    let mut lists = Vec::new();
    let kept = state.shown.keys.sizes.as_ref().and_then(|sizes| sizes.kept_writes.as_ref());
    if let Some(kept) = kept
        && parent.path.is_empty()
        && state.shown.view.has_no_space()
    {
        let rows = writers(kept, |counts| counts.bytes.to_string());
        lists.push(TopList { title: "WRITERS BEFORE NOSPACE", has_keys: false, unit: "kept", rows });
    }
    if let Some(report) = state.shown.keys.current_writes(state.shown.display_time) {
        let is_partial = report.is_sample || report.missed > 0;
        let title = if is_partial { "WRITERS (SAMPLE)" } else { "WRITERS" };
        if state.screen == Screen::Load {
            let rows = writers(report, |counts| format_rates(report, counts));
            lists.push(TopList { title, has_keys: false, unit: RATES, rows });
        } else if let Some((_, counts)) = report.groups.iter().find(|(group, _)| group == parent) {
            let rows = writers_of_group(report, counts);
            lists.push(TopList { title, has_keys: false, unit: "writes/s", rows });
        }
        let rows = keys_below(parent, &report.groups, |counts| format_rates(report, counts));
        let title = if is_partial { "TOP KEYS (SAMPLE)" } else { "MOST WRITTEN KEYS" };
        lists.push(TopList { title, has_keys: true, unit: RATES, rows });
    }
    if state.screen == Screen::Keys
        && let Some(sizes) = &state.shown.keys.sizes
    {
        // The user has asked for the sizes, so this list also gets a place on a small terminal.
        let rows = keys_below(parent, &sizes.largest, ToString::to_string);
        lists.insert(
            lists.len().min(1),
            TopList { title: "LARGEST KEYS", has_keys: true, unit: "live", rows },
        );
        let rows = keys_below(parent, &sizes.most_revised, |count| thousands(*count));
        lists.push(TopList { title: "MOST CHANGED KEYS", has_keys: true, unit: "revisions", rows });
    }
    lists.retain(|list| !list.rows.is_empty());
    lists
}

fn format_rates(report: &WriteReport, c: &WriteCounts) -> String {
    format!("{:>3} {:>8}", report.format_rate(c.writes()), report.byte_rate(c).to_string())
}

fn writers(report: &WriteReport, format: impl Fn(&WriteCounts) -> String) -> Vec<(String, String)> {
    let writers = report.writers.iter().take(MAX_ROWS);
    writers.map(|(w, counts)| (format!("{}: {}", w.label(), w.resource.label()), format(counts))).collect()
}

/// Below Kubernetes objects, the writes without a name get a row too.
fn writers_of_group(report: &WriteReport, counts: &WriteCounts) -> Vec<(String, String)> {
    let mut rows: Vec<_> = counts.managers.iter().map(|(name, puts)| (name.to_string(), *puts)).collect();
    let unknown = counts.unknown_writes();
    if unknown > 0 && (!rows.is_empty() || counts.describe_writers().is_some()) {
        rows.push((UNKNOWN_WRITER.into(), unknown));
        rows.sort_by_key(|(_, writes)| std::cmp::Reverse(*writes));
    }
    rows.into_iter().map(|(name, writes)| (name, report.format_rate(writes))).collect()
}

fn keys_below<T>(
    parent: &KeyGroup,
    groups: &[(KeyGroup, T)],
    format: impl Fn(&T) -> String,
) -> Vec<(String, String)> {
    let keys = groups.iter().filter(|(group, _)| !group.is_prefix && group.path.starts_with(&parent.path));
    keys.take(MAX_ROWS).map(|(key, value)| (key_label(parent, key), format(value))).collect()
}

fn key_label(parent: &KeyGroup, key: &KeyGroup) -> String {
    if parent.path.is_empty() { key.label() } else { key.label_below(&parent.path) }
}

impl TopList {
    fn whole_width(&self) -> u16 {
        let rows = self.rows.iter().map(|(name, value)| width(name).saturating_add(width(value).max(3)));
        rows.fold(width(self.title) + width(self.unit), u16::max).saturating_add(4)
    }

    fn min_width(&self) -> u16 {
        if self.has_keys { self.whole_width().min(MIN_KEYS_WIDTH) } else { self.whole_width() }
    }

    fn draw(&self, canvas: &mut ThemedBuffer<'_>, area: Rect) {
        let rows = canvas.section(area, self.title);
        canvas.right(area, &format!("{} ", self.unit), canvas.theme.muted);
        for (y, (name, value)) in (0..rows.height).zip(&self.rows) {
            let room = area.width.saturating_sub(width(value).max(3) + 4);
            let name = if self.has_keys {
                canvas.glyphs.fit_middle(name, room)
            } else {
                canvas.glyphs.fit(name, room)
            };
            canvas.text(row(rows, y), 1, &name, canvas.theme.text);
            canvas.right(row(rows, y), &format!("{value} "), canvas.theme.text);
        }
    }
}
