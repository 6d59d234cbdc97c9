//! Screen 5: the keys by resource, namespace and name, with their sizes and writes.

use itertools::Itertools;
use ratatui::layout::Rect;
use ratatui::style::Style;

use crate::dashboard::state::list::SortColumn;
use crate::dashboard::state::observation::keys::{KeyQuery, KeyRow};
use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::canvas::{StyledText, ThemedBuffer, below, row, to_u16, width, wrap_to};
use crate::dashboard::ui::panes::top_lists::{MIN_LIST_ROWS, TopLists};
use crate::dashboard::ui::panes::worst_finding::{connection, explained_finding, first_step};
use crate::dashboard::ui::theme::Glyphs;
use crate::dashboard::ui::widgets::bar;
use crate::dashboard::ui::widgets::fields::FieldGroup;
use crate::dashboard::ui::widgets::labels::possible_key;
use crate::dashboard::ui::widgets::space::stack_panes;
use crate::dashboard::ui::widgets::table::{Column, Table, TableRow, sortable};
use crate::model::keys::{KeyGroup, WriteCounts, WriteReport, share};
use crate::model::units::{age, ago, percent, thousands};
use crate::model::{Bytes, MemberView};
use crate::ops::Progress;

const NAME: Column<KeyRow> = sortable(
    SortColumn::Name,
    Column::flexible("", 24, 2, Glyphs::fit_middle, |r| {
        let style = if r.row.group.is_some() { r.theme.strong } else { r.theme.muted };
        (r.row.label.clone(), style)
    }),
);
const KEYS: Column<KeyRow> =
    sortable(SortColumn::Keys, Column::right("KEYS", 9, 1, |r| r.value(r.row.keys.map(thousands))));
const WRITES: Column<KeyRow> = sortable(
    SortColumn::Writes,
    Column::right("WRITES/S", 8, 1, |r| {
        r.value(writes(r.state).zip(r.row.write_count()).map(|(w, n)| w.format_rate(n)))
    }),
);
const BYTES: Column<KeyRow> = sortable(
    SortColumn::WrittenBytes,
    Column::right("BYTES/S", 8, 4, |r| {
        let counts = if r.row.missed == 0 { r.row.writes.as_ref() } else { None };
        r.value(writes(r.state).zip(counts).map(|(w, counts)| w.byte_rate(counts)))
    }),
);
const WRITER: Column<KeyRow> = Column::flexible("MAIN WRITER", 14, 5, Glyphs::fit, |r| {
    let names = r.row.writes.as_ref().and_then(WriteCounts::describe_writers);
    (names.unwrap_or_default(), r.theme.text)
});

const WITHOUT_SIZES: &[Column<KeyRow>] = &[NAME, KEYS, WRITES, BYTES, WRITER.with_rank(2)];
const WITH_SIZES: &[Column<KeyRow>] = &[
    NAME,
    KEYS,
    sortable(SortColumn::Live, Column::right("LIVE", 8, 3, |r| r.value(r.row.sizes.map(|s| s.live)))),
    sortable(SortColumn::Size, Column::right("ALL", 8, 1, |r| r.value(r.row.sizes.map(|s| s.all())))),
    Column::drawn("", [6, 18], 2, draw_bar),
    WRITES,
    BYTES,
    WRITER,
];

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let location = state.keys.location();
    let area = draw_status(state, canvas, area, &location);
    if !location.is_prefix {
        return draw_key(state, canvas, area, &location);
    }
    let list = state.key_rows();
    let notes = notes(state, canvas, list.selected(), area.width);
    let columns = if state.shown.keys.sizes.is_some() { WITH_SIZES } else { WITHOUT_SIZES };
    let table = Table::from_list(columns, list, empty_text(state, &location));
    let table_rows = table.height().saturating_add(to_u16(notes.len()));
    let lists = TopLists::new(state, &location);
    // The table is the main pane, so a long one leaves only a third of the rows.
    let reserved = if area.height < 12 { 0 } else { area.height / 3 };
    let list_rows = lists.height(area.width).min(area.height.saturating_sub(table_rows).max(reserved));
    let [main, list_area] = stack_panes(area, &[table_rows, list_rows])[..] else { return };

    let height = main.height.saturating_sub(to_u16(notes.len())).max(2).min(main.height);
    for (y, note) in (height..).zip(&notes) {
        canvas.styled(row(main, y), 1, note);
    }
    lists.draw(canvas, list_area);
    draw_inside(state, canvas, below(area, list_area.bottom() - area.y + 1), columns);
    // This table is drawn last, because the frame keeps the scroll position of the last table.
    Table { title: Some(state.keys.table.title), ..table }.draw(state, canvas, Rect { height, ..main });
}

/// Draws the parts of the selected row. They get only free rows, so that nothing moves with the cursor.
fn draw_inside(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, columns: &[Column<KeyRow>]) {
    let Some(selected) = state.selected_key_group() else { return };
    if !selected.is_prefix || area.height < MIN_LIST_ROWS {
        return;
    }
    let mut parts = state.shown.keys.table(selected, state.shown.display_time);
    // These rows are not counted now, so the title names their source.
    let title = if state.shown.keys.sizes.is_some() { "INSIDE (SNAPSHOT)" } else { "INSIDE (WRITTEN NOW)" };
    parts.rows.truncate(usize::from(area.height - 1));
    if !parts.rows.is_empty() {
        Table { title: Some(title), ..Table::new(columns, &parts.rows, "") }.draw(state, canvas, area);
    }
}

fn writes(state: &State) -> Option<&WriteReport> {
    state.shown.keys.current_writes(state.shown.display_time)
}

fn draw_bar(r: &TableRow<'_, KeyRow>, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let Some(sizes) = r.row.sizes else { return };
    let [live, all] =
        [sizes.live, sizes.all()].map(|size| bar::cells(share(size.0, r.row.largest), area.width));
    canvas.styled(area, 0, &bar::segments(r.theme, r.glyphs, [live, all, all]));
}

fn empty_text(state: &State, location: &KeyGroup) -> &'static str {
    if state.shown.keys.counts_of(location).is_some() {
        "no keys"
    } else if !state.mode.is_current_time() {
        "not recorded at this time"
    } else if state.shown.keys.errors.contains_key(&KeyQuery::Keys) {
        "unknown"
    } else {
        "reading"
    }
}

/// Draws the sources of the numbers, their errors, the findings, and the opened prefix.
/// Returns the area below.
fn draw_status(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, location: &KeyGroup) -> Rect {
    let theme = canvas.theme;
    let data = &state.shown.keys;
    let counts =
        data.counts_of(location).map(|c| format!("keys: counted {}", ago(state.shown.time_since(c.at))));
    let watch = writes(state).map(|w| {
        let part = if w.is_sample { "sample of" } else { "last" };
        format!("writes: {part} {} on {}", age(w.span), state.shown.view.name_of(w.member))
    });
    let sources: Vec<_> = [describe_sizes(state), watch, counts].into_iter().flatten().collect();
    canvas.side_by_side(area, &sources, theme.muted);
    let mut rest = below(area, 1);
    for (glyph, text, style) in messages(state, canvas) {
        if rest.height <= area.height * 7 / 8 {
            break;
        }
        canvas.text(rest, 1, glyph, style);
        rest = canvas.lines(rest, 3, &wrap_to(&text, area.width.saturating_sub(4), 4), style);
    }
    if location.is_prefix {
        let path = location.to_string();
        canvas.text(rest, 1, &path, theme.accent);
        draw_busiest(state, canvas, rest, if path.is_empty() { 1 } else { width(&path).saturating_add(4) });
    }
    below(rest, 1)
}

/// Returns the warnings and findings about keys, each with its mark, the most important first.
fn messages(state: &State, canvas: &ThemedBuffer<'_>) -> Vec<(&'static str, String, Style)> {
    let (theme, glyphs) = (canvas.theme, canvas.glyphs);
    let data = &state.shown.keys;
    let mut messages = Vec::new();
    for (query, reason) in &data.errors {
        messages.push((glyphs.warning, format!("cannot read the {query}: {reason}"), theme.warning));
    }
    let has_kept_writes = data.sizes.as_ref().is_some_and(|sizes| sizes.kept_writes.is_some());
    let is_offered = state.shown.view.has_no_space() && !has_kept_writes && data.sizes_progress.is_none();
    if is_offered && let Some(key) = possible_key(state, ActionId::ReadSizes) {
        let text = format!("NOSPACE stops all puts: press {key} to see who filled the db");
        messages.push((glyphs.warning, text, theme.warning));
    }
    if let Some(report) = writes(state).filter(|report| report.missed > 0) {
        let text = format!(
            "real rates are higher: the watch missed {} revisions a second (limit or interruption)",
            report.format_rate(report.missed)
        );
        messages.push((glyphs.warning, text, theme.warning));
    }
    for f in state.shown.findings.iter().filter(|f| f.is_about_keys() && Some(*f) != explained_finding(state))
    {
        // This text is wrapped later, so it gets no row for a command.
        let next = first_step(state, f, u16::MAX, 0).concat();
        messages.push((glyphs.severity(f.severity), format!("{}. Next: {next}", f.line()), theme.text));
    }
    if data.sizes.as_ref().is_some_and(|sizes| !sizes.is_exact) {
        let text = "there are too many prefixes: the sizes of small ones may be too low";
        messages.push((glyphs.warning, text.into(), theme.warning));
    }
    messages
}

/// Names the row with the most writes. The table is not sorted by them, so that row may be out of sight.
fn draw_busiest(state: &State, canvas: &mut ThemedBuffer<'_>, line: Rect, x: u16) {
    let rows = state.keys.table.rows.iter().filter(|row| row.group.is_some());
    let written =
        rows.filter_map(|row| Some((row, row.writes.as_ref().filter(|counts| counts.writes() > 0)?)));
    let busiest = written.max_by_key(|(_, counts)| counts.writes());
    let Some(((row, counts), report)) = busiest.zip(writes(state)) else { return };
    let theme = canvas.theme;
    let writers = counts.describe_writers().map(|names| format!("  {names}")).unwrap_or_default();
    let rate = format!("  {}/s{writers}", report.format_rate(counts.writes()));
    let label = "most writes: ";
    let room = line.width.saturating_sub(x).saturating_sub(width(label)).saturating_sub(width(&rate));
    let name = canvas.glyphs.fit_middle(&row.label, room.max(36));
    canvas.spans(line, x, &[(label, theme.muted), (&name, theme.strong), (&rate, theme.text)]);
}

/// Returns the age or the progress of the sizes, and how much their key would read.
fn describe_sizes(state: &State) -> Option<String> {
    let data = &state.shown.keys;
    let key = possible_key(state, ActionId::ReadSizes);
    let offer = key.as_ref().zip(state.shown.view.member_for_reads().and_then(MemberView::db_size));
    Some(match (data.sizes_progress, &data.sizes, offer) {
        (Some(progress), ..) => {
            let step = match progress {
                Progress::Bytes { done, of: Some(all), .. } => {
                    format!("{} of {all}", percent(done.share_of(all).min(1.0)))
                }
                Progress::Verifying => "adding up".into(),
                _ => "starting".into(),
            };
            format!("sizes: {step}{}", key.map(|key| format!(" ({key} cancels)")).unwrap_or_default())
        }
        (None, Some(sizes), Some((key, cost))) => {
            format!("sizes: read {} ({key} reads {cost})", ago(state.shown.time_since(sizes.at)))
        }
        (None, Some(sizes), None) => format!("sizes: read {}", ago(state.shown.time_since(sizes.at))),
        (None, None, Some((key, cost))) => format!("sizes: press {key} (reads {cost})"),
        (None, None, None) => return None,
    })
}

/// Returns the legend of the bars, and details of the selected row.
/// Their number does not depend on the selection, so nothing moves.
fn notes(
    state: &State,
    canvas: &ThemedBuffer<'_>,
    selected: Option<&KeyRow>,
    columns: u16,
) -> Vec<Vec<StyledText>> {
    // The rest of each sentence has up to 54 columns.
    let name_width = columns.saturating_sub(54).max(24);
    let (theme, glyphs) = (canvas.theme, canvas.glyphs);
    let mut notes = Vec::new();
    if state.shown.keys.sizes.is_some() {
        notes.push(vec![
            (glyphs.in_use.to_owned(), theme.accent),
            (" live values   ".to_owned(), theme.muted),
            (glyphs.reclaimable.to_owned(), theme.reclaimable),
            (" old revisions, which a compaction removes".to_owned(), theme.muted),
        ]);
        let cost = selected.and_then(|row| row.group.as_ref()?.resource().zip(row.sizes));
        let cost = cost.filter(|(_, sizes)| sizes.live >= Bytes(1 << 20)).map(|(name, sizes)| {
            format!(
                "Listing all {} costs the API server at least {}.",
                glyphs.fit_middle(&name, name_width),
                sizes.live
            )
        });
        notes.push(vec![(cost.unwrap_or_default(), theme.text)]);
    }
    if let Some(report) = writes(state) {
        let rates = selected.and_then(|row| {
            Some(format!(
                "{}: {}",
                glyphs.fit_middle(&row.label, name_width),
                describe_writes(report, row.writes.as_ref()?)
            ))
        });
        notes.push(vec![(rates.unwrap_or_default(), theme.text)]);
    }
    notes
}

fn describe_writes(report: &WriteReport, counts: &WriteCounts) -> String {
    let [creates, updates, deletes] =
        [counts.creates, counts.updates, counts.deletes].map(|n| report.format_rate(n));
    format!("{creates} creates/s, {updates} updates/s, {deletes} deletes/s")
}

fn draw_key(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, key: &KeyGroup) {
    let theme = canvas.theme;
    let mut values = match state.shown.keys.details.as_ref().filter(|(read, _)| read == key) {
        Some((_, Some(details))) => details.fields(),
        Some((_, None)) => vec![("key", key.to_string()), ("state", "deleted".into())],
        None => vec![("key", key.to_string()), ("state", empty_text(state, key).into())],
    };
    if let Some(report) = writes(state)
        && let Some((_, counts)) = report.groups.iter().find(|(group, _)| group == key)
    {
        values.push(("writes", describe_writes(report, counts)));
        values.extend(counts.describe_writers().map(|names| ("writers", names)));
        if !counts.candidates.is_empty() {
            values.push(("candidates", counts.main_candidates().join(", ")));
        }
    }
    // Such a key would be read as a flag.
    if !key.path.starts_with(b"-") {
        let command = connection(state).etcdtop(&format!("get {} --value", key.shell_quoted()));
        values.push(("prints the value", command));
    }
    FieldGroup::plain("KEY", theme, values).draw_page(state, canvas, area);
}
