//! Screen 4: etcd's log, our events and our operations. The newest row is at the bottom.

use itertools::Itertools;
use ratatui::layout::Rect;

use crate::dashboard::state::dashboard_state::DetailsPage;
use crate::dashboard::state::frame::ClickTarget;
use crate::dashboard::state::list::ListId;
use crate::dashboard::state::panes::log::{LogRow, LogSubject};
use crate::dashboard::state::queries::list_rows::ListRow;
use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::canvas::{ThemedBuffer, below, row, to_u16, top, width, wrap, wrap_to};
use crate::dashboard::ui::charts::time_chart::{TimeAxis, members_with_phases};
use crate::dashboard::ui::panes::operation;
use crate::dashboard::ui::theme::Glyphs;
use crate::dashboard::ui::widgets::fields::FieldGroup;
use crate::dashboard::ui::widgets::labels;
use crate::dashboard::ui::widgets::space::share_by_need;
use crate::dashboard::ui::widgets::table::{nothing_shown, visible_rows};
use crate::diagnose::list_not_read;
use crate::model::log::entry::LogEntry;
use crate::model::sentence;
use crate::ops::journal::StepOutcome;
use crate::ops::journal::history::PastOperation;

const MEANING_ROWS: u16 = 2;
/// The mark of a row, and the spaces around its parts.
const MARGINS: u16 = 8;

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    if let Some(DetailsPage::LogRow(opened)) = &state.details {
        return draw_details(state, canvas, area, opened);
    }
    let theme = canvas.theme;
    let list = state.log_rows();
    let has_chart = state.charts.evidence.is_some() && area.height >= 16;
    let area = if has_chart { draw_member_states(state, canvas, area) } else { area };
    let mut rest = canvas.section(area, &format!("LOG   {}", state.log.scope));
    let position = if state.lists.selected.contains_key(&ListId::Log) {
        let key = state.keymap.first(ActionId::Last);
        format!("{} of {}, press {key} to follow ", list.position + 1, list.rows.len())
    } else {
        "following ".into()
    };
    canvas.right(area, &position, theme.accent);
    for text in describe_unread_logs(state) {
        let lines = wrap_to(&text, area.width - 2, if rest.height > 12 { 2 } else { 1 });
        rest = canvas.lines(rest, 1, &lines, theme.muted);
    }
    let Some(selected) = list.selected() else {
        canvas.text(rest, 1, nothing_shown(state, "no lines yet"), theme.muted);
        return;
    };
    let text_rows = MEANING_ROWS + u16::from(rest.height > 12);
    let height = rest.height.saturating_sub(text_rows);
    let visible = visible_rows(state, canvas, &list, height);
    let rows = &list.rows[visible.clone()];
    // Long texts continue in the rows that a short log leaves free.
    let needs = if rows.len() < height.into() {
        rows.iter()
            .map(|row| to_u16(wrap(&row.text, text_width(state, row, area.width)).len().max(1)))
            .collect()
    } else {
        vec![1; rows.len()]
    };
    let mut free = rest;
    for (index, lines) in visible.zip(share_by_need(height, &needs)) {
        draw_row(state, canvas, top(free, lines), list.rows[index]);
        if index == list.position {
            canvas.mark_selected(top(free, lines));
        }
        free = below(free, lines);
    }
    let text = match &selected.subject {
        LogSubject::Line(entry) if entry.cause.is_some() => {
            format!("{}: {}. It logs: {}", selected.source, entry.meaning(), selected.text)
        }
        _ => selected.text.clone(),
    };
    let lines = wrap_to(&text, area.width - 2, text_rows.into());
    let used = to_u16(lines.len()).max(MEANING_ROWS);
    canvas.lines(below(rest, rest.height.saturating_sub(used)), 1, &lines, theme.muted);
}

/// Returns the area below the chart.
fn draw_member_states(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) -> Rect {
    let axis = TimeAxis::new(state, area.width);
    let members = members_with_phases(state, &axis, (area.height / 5).into());
    axis.draw_titled_heading(state, canvas, area, &format!("{} UNHEALTHY", canvas.glyphs.phases[2]));
    for (y, member) in (1..).zip(&members) {
        axis.draw_phases(state, canvas, row(area, y), *member);
    }
    below(area, to_u16(1 + members.len()))
}

fn describe_unread_logs(state: &State) -> Vec<String> {
    if state.mode.is_replay() {
        return vec!["etcd's log is not recorded".into()];
    }
    let unread = list_not_read(state.view_with_logs()).into_iter().filter(|unread| unread.source == "log");
    unread.map(|unread| format!("no log of {}: {}", unread.members.join(", "), unread.reason)).collect()
}

fn source_width(state: &State, columns: u16) -> u16 {
    labels::names_width(state, 7, (columns / 4).max(7))
}

fn describe_counts(row: &LogRow) -> String {
    match &row.subject {
        LogSubject::Line(entry) => entry.describe_counts(),
        _ => String::new(),
    }
}

fn text_width(state: &State, row: &LogRow, columns: u16) -> u16 {
    let others =
        width(&state.format_event_time(row.at)) + source_width(state, columns) + width(&describe_counts(row));
    columns.saturating_sub(others + MARGINS).max(1)
}

fn draw_row(state: &State, canvas: &mut ThemedBuffer<'_>, line: Rect, row: &LogRow) {
    let (theme, glyphs) = (canvas.theme, canvas.glyphs);
    let names = source_width(state, line.width);
    let member = state.shown.view.members.iter().find(|m| m.label() == row.source);
    let source =
        glyphs.pad(&member.map_or(row.source.clone(), |m| labels::name(state, m, names, glyphs)), names + 1);
    let is_from_etcd = matches!(row.subject, LogSubject::Line(_));
    let source_style = if is_from_etcd { theme.strong } else { theme.accent };
    let x = canvas.text(line, 1, &state.format_event_time(row.at), theme.muted);
    let x = canvas.text(line, x + 2, &source, source_style);
    let x = canvas.text(line, x, glyphs.severity(row.severity), theme.severity(row.severity));
    let columns = text_width(state, row, line.width);
    let texts = if line.height > 1 {
        wrap_to(&row.text, columns, line.height.into())
    } else {
        vec![row.text.clone()]
    };
    // Go puts the cause of an error at the end.
    let cut = match &row.subject {
        LogSubject::Line(entry) if entry.text.raw().contains(": ") => Glyphs::fit_middle,
        _ => Glyphs::fit,
    };
    canvas.lines(line, x + 1, &texts.iter().map(|text| cut(glyphs, text, columns)).collect_vec(), theme.text);
    canvas.right(line, &format!("{} ", describe_counts(row)), theme.accent);
    if let Some(key) = row.key() {
        canvas.add_click_target(line, ClickTarget::Row(key));
    }
}

fn draw_details(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, opened: &LogRow) {
    let operations = &state.shown.operations;
    let (title, values) = match &opened.subject {
        LogSubject::Line(entry) => (format!("LOG OF {}", opened.source), line_values(state, opened, entry)),
        LogSubject::Operation(id) | LogSubject::Step(id) => {
            if let Some(own) = operations.operation.as_ref().filter(|own| own.plan.id == *id) {
                return operation::draw_with_summary(state, canvas, area, own);
            }
            let Some(past) = operations.history.operations.iter().find(|past| past.plan == *id) else {
                return;
            };
            (state.shown.plain_text(&past.title), operation_values(state, past))
        }
        LogSubject::Event(_) => return,
    };
    let values = values.into_iter().filter(|(_, value)| !value.is_empty());
    FieldGroup::plain(&title, canvas.theme, values).draw_page(state, canvas, area);
}

fn line_values(state: &State, opened: &LogRow, entry: &LogEntry) -> Vec<(&'static str, String)> {
    let view = state.view_with_logs();
    let log = view.members.iter().find(|m| m.label() == opened.source).and_then(|m| view.newest_log_of(m));
    let times = [entry.first_at, entry.last_at].map(|at| state.format_time(at, "%F %T%.3f"));
    vec![
        ("message", opened.text.clone()),
        ("meaning", entry.meaning().into()),
        ("time", times.iter().dedup().join(" to ")),
        (if entry.count > 1 { "logged" } else { "took" }, entry.describe_counts()),
        ("source", log.map(|log| log.source.to_string()).unwrap_or_default()),
        ("raw line", entry.raw.to_string()),
    ]
}

fn operation_values(state: &State, past: &PastOperation) -> Vec<(&'static str, String)> {
    let end = state.shown.plain_text(state.shown.operations.describe_outcome(past));
    let mut values = vec![("outcome", end), ("by", past.by.clone())];
    for (number, step) in (1..).zip(&past.steps) {
        let outcome = match step.end.as_ref().map(StepOutcome::describe) {
            Some((word, Some(reason))) => sentence!("{word}: {}", reason),
            Some((word, None)) => word.into(),
            None if step.is_started => "started".into(),
            None => "not started".into(),
        };
        values.push((
            if number == 1 { "steps" } else { "" },
            state.shown.plain_text(sentence!("{number}. {}: {}", &step.title, outcome)),
        ));
    }
    values
}
