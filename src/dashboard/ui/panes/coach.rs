//! The coach beside the open screen: a column on a wide terminal, otherwise some rows at the bottom.

use ratatui::layout::Rect;
use ratatui::style::Style;

use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::canvas::{
    StyledText, ThemedBuffer, below, columns_of, row, to_u16, width, wrap, wrap_styled, wrap_to,
};
use crate::dashboard::ui::theme::{Glyphs, Theme};
use crate::dashboard::ui::widgets::labels::{count, possible_key};
use crate::lab::view::{CoachEvent, CoachView, ScenarioState};

/// From this width on, the coach is a column.
const WIDE: u16 = 110;
/// A diagram and the members below it need this many rows.
const DIAGRAM_ROWS: u16 = 12;

/// Returns the area of the screen and the area of the coach.
pub fn split(state: &State, canvas: &ThemedBuffer<'_>, body: Rect) -> (Rect, Option<Rect>) {
    let Some(coach) = state.shown.lesson() else { return (body, None) };
    if body.width >= WIDE {
        let columns = (body.width / 3 - 1).clamp(38, 44);
        let view = Rect { width: body.width - columns - 1, ..body };
        return (view, Some(Rect { x: view.right() + 1, width: columns, ..body }));
    }
    // The Overview needs two tables of members, the row of alarms, and some steps of an operation.
    let step_rows = if state.shown.operations.on_screen(state.screen).is_some() { 3 } else { 0 };
    let overview_rows = to_u16(2 * state.shown.view.members.len() + 3 + step_rows);
    let screen_rows = if coach.diagram.is_some() { DIAGRAM_ROWS } else { overview_rows };
    let usual = if body.height < 12 { 3 } else { body.height.saturating_sub(screen_rows).clamp(5, 8) };
    // The heading, the keys and the essential texts must not be cut.
    let needed = 2 + essential_rows(coach, canvas, strip_columns(body));
    let rows = needed.max(usual).min(body.height * 3 / 5);
    let view = Rect { height: body.height - rows, ..body };
    (view, Some(below(body, view.height)))
}

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, body: Rect) {
    let Some(coach) = state.shown.lesson() else { return };
    if body.width >= WIDE {
        for y in 0..area.height {
            canvas.text(row(area, y), 0, canvas.glyphs.side, canvas.theme.muted);
        }
        column(state, canvas, Rect { x: area.x + 2, width: area.width - 2, ..area }, coach);
    } else {
        strip(state, canvas, area, coach);
    }
}

/// The title of a mystery must not reveal its scenario.
pub fn title(coach: &CoachView) -> String {
    if coach.scenario == "mystery" { "Coach: a mystery".into() } else { format!("Coach: {}", coach.title) }
}

/// Returns a text such as `step 2 of 4`.
pub fn describe_progress(coach: &CoachView) -> String {
    format!("step {} of {}", coach.step, coach.step_count)
}

/// Returns a line for every state but "running".
pub fn describe_state(coach: &CoachView, theme: &Theme, glyphs: &Glyphs) -> Option<StyledText> {
    match &coach.state {
        ScenarioState::Preparing(what) => Some((format!("preparing: {what}"), theme.accent)),
        ScenarioState::Running | ScenarioState::Sandbox => None,
        ScenarioState::Solved => Some((format!("{} SOLVED", glyphs.done), theme.ok)),
        ScenarioState::Lost(reason) => Some((format!("{} LOST: {reason}", glyphs.critical), theme.critical)),
    }
}

const fn is_over(coach: &CoachView) -> bool {
    matches!(coach.state, ScenarioState::Solved | ScenarioState::Lost(_))
}

/// Returns a text such as `14:02:11 m2 is the new leader, term 3 (before: m1)`.
pub fn change(state: &State, change: &CoachEvent) -> String {
    format!("{} {}", state.format_time(change.at, "%H:%M:%S"), change.line)
}

/// Texts up to this rank are never cut: the conclusion of the last step, the task, where to look, what is
/// left to do, and the newest hint.
const ESSENTIAL: u8 = 2;

struct CoachText {
    /// Lower ranks are more important.
    rank: u8,
    text: String,
    style: Style,
}

impl CoachText {
    const fn new(rank: u8, text: String, style: Style) -> Self {
        Self { rank, text, style }
    }
}

fn pieces(coach: &CoachView, theme: &Theme, glyphs: &Glyphs) -> Vec<CoachText> {
    let mut pieces = Vec::new();
    if let Some((text, style)) = describe_state(coach, theme, glyphs) {
        pieces.push(CoachText::new(0, text, style));
    }
    if let Some(conclusion) = &coach.conclusion {
        pieces.push(CoachText::new(1, format!("{} {conclusion}", glyphs.done), theme.strong.patch(theme.ok)));
    }
    let runs = coach.state == ScenarioState::Running;
    if runs {
        let task = format!("{} {}", glyphs.cursor, coach.task);
        pieces.push(CoachText::new(0, task, theme.strong.patch(theme.selected)));
        if !coach.where_to_look.is_empty() {
            pieces.push(CoachText::new(2, format!("look at {}", coach.where_to_look), theme.muted));
        }
        if let Some(missing) = &coach.missing {
            pieces.push(CoachText::new(1, format!("not solved yet: {missing}"), theme.warning));
        }
        for (i, hint) in coach.hints.iter().enumerate() {
            // The newest hint was just requested.
            let rank = if i + 1 == coach.hints.len() { 2 } else { 8 };
            pieces.push(CoachText::new(rank, format!("hint: {hint}"), theme.accent));
        }
    }
    if let Some(running) = &coach.running_action {
        pieces.push(CoachText::new(3, format!("running: {running}"), theme.accent));
    }
    if !coach.symptom.is_empty() && !is_over(coach) && coach.step <= 1 {
        pieces.push(CoachText::new(if runs { 6 } else { 4 }, coach.symptom.clone(), theme.text));
    }
    for mistake in &coach.mistakes {
        pieces.push(CoachText::new(5, format!("{} {mistake}", glyphs.warning), theme.warning));
    }
    pieces
}

fn keys(
    state: &State,
    canvas: &mut ThemedBuffer<'_>,
    area: Rect,
    coach: &CoachView,
    more: &[(ActionId, &str)],
) {
    let theme = canvas.theme;
    let hint = format!("{} left", count(coach.hints_left, "hint"));
    let all = if is_over(coach) { "what etcd did" } else { "details" };
    let actions = match coach.state {
        ScenarioState::Solved => "try more",
        ScenarioState::Lost(_) => "try again",
        _ => "actions",
    };
    let words = [(ActionId::Hint, hint.as_str()), (ActionId::LabMenu, actions), (ActionId::Coach, all)];
    let mut x = 0;
    for (id, word) in words.into_iter().chain(more.iter().copied()) {
        let Some(key) = possible_key(state, id) else { continue };
        if x + width(&key) + width(word) + 1 > area.width {
            continue;
        }
        x = canvas.spans(area, x, &[(&key, theme.key), (" ", theme.muted), (word, theme.muted)]) + 2;
    }
}

/// Returns the texts that fit, each wrapped. The least important ones give way.
fn column_blocks(coach: &CoachView, canvas: &ThemedBuffer<'_>, area: Rect) -> Vec<Vec<StyledText>> {
    let mut pieces = pieces(coach, canvas.theme, canvas.glyphs);
    while pieces.iter().map(|piece| wrap(&piece.text, area.width).len()).sum::<usize>() > area.height.into() {
        let last = pieces.iter().enumerate().max_by_key(|(_, piece)| piece.rank);
        let Some((at, _)) = last.filter(|(_, piece)| piece.rank > ESSENTIAL) else { break };
        pieces.remove(at);
    }
    pieces.iter().map(|piece| wrap_styled(&piece.text, area.width, piece.style)).collect()
}

fn column(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, coach: &CoachView) {
    let theme = canvas.theme;
    let inner = canvas.section(area, &title(coach));
    let columns = inner.width;
    canvas.text(inner, 0, &describe_progress(coach), theme.muted);
    // The row of keys is too narrow for it.
    if let Some(key) = possible_key(state, ActionId::LabShell) {
        let x = columns.saturating_sub(width(&key) + width(" shell "));
        canvas.spans(inner, x, &[(&key, theme.key), (" shell", theme.muted)]);
    }
    keys(state, canvas, row(inner, inner.height.saturating_sub(1)), coach, &[]);
    let inner = Rect { height: inner.height.saturating_sub(2), ..below(inner, 1) };

    let mut blocks = column_blocks(coach, canvas, inner);
    if is_over(coach) {
        let inside = format!("{}: what happened inside", state.keymap.first(ActionId::Coach));
        blocks.insert(1.min(blocks.len()), vec![(inside, theme.key)]);
    }
    // Blank lines are added only if enough space for the changes remains.
    let total = blocks.iter().map(Vec::len).sum::<usize>();
    let has_gaps = total + blocks.len() + MIN_CHANGE_ROWS + 2 <= usize::from(inner.height);
    let mut lines: Vec<StyledText> = Vec::new();
    for block in blocks {
        if has_gaps {
            lines.push((String::new(), theme.text));
        }
        lines.extend(block);
    }
    let room = usize::from(inner.height);
    if lines.len() > room {
        lines.truncate(room.saturating_sub(1));
        lines.push((canvas.glyphs.ellipsis.to_owned(), theme.muted));
    }
    canvas.styled_lines(inner, 0, &lines);
    // The changes get the remaining rows, newest at the bottom.
    let used = to_u16(lines.len()).saturating_add(1);
    let rest = below(inner, used);
    if rest.height < 3 || coach.changed.is_empty() {
        return;
    }
    let log = canvas.section(Rect { height: rest.height - 1, ..rest }, "CHANGES");
    let mut lines: Vec<String> = Vec::new();
    for change in coach.changed.iter().rev() {
        let text = wrap(&self::change(state, change), columns);
        if lines.len() + text.len() > usize::from(log.height) {
            break;
        }
        lines = [text, lines].concat();
    }
    canvas.lines(log, 0, &lines, theme.muted);
}

/// With fewer rows the heading is not worth it.
const MIN_CHANGE_ROWS: usize = 3;

const fn strip_columns(area: Rect) -> u16 {
    area.width.saturating_sub(2)
}

fn essential_rows(coach: &CoachView, canvas: &ThemedBuffer<'_>, columns: u16) -> u16 {
    let pieces = pieces(coach, canvas.theme, canvas.glyphs);
    let essential = pieces.iter().filter(|piece| piece.rank <= ESSENTIAL);
    to_u16(essential.map(|piece| wrap(&piece.text, columns).len()).sum())
}

/// Draws heading, the most important texts, and keys.
fn strip(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, coach: &CoachView) {
    let heading = format!("{}: {}", title(coach), describe_progress(coach));
    let inner = canvas.section(area, &heading);
    let last = row(inner, inner.height.saturating_sub(1));
    keys(
        state,
        canvas,
        Rect { x: last.x + 1, width: last.width.saturating_sub(2), ..last },
        coach,
        &[(ActionId::LabShell, "shell")],
    );
    let room = usize::from(inner.height.saturating_sub(1));
    let columns = strip_columns(inner);
    let mut pieces = pieces(coach, canvas.theme, canvas.glyphs);
    // Below the result, an earlier change would look like a part of it.
    if let Some(last) = coach.changed.last()
        && (last.is_action || !is_over(coach))
    {
        pieces.push(CoachText { rank: 4, text: change(state, last), style: canvas.theme.muted });
    }
    let mut order: Vec<_> = pieces.iter().enumerate().collect();
    order.sort_by_key(|(_, piece)| piece.rank);
    let is_crowded = pieces.iter().map(|piece| wrap(&piece.text, columns).len()).sum::<usize>() > room;
    let mut chosen = Vec::new();
    let mut used = 0;
    for (i, CoachText { rank, text, .. }) in order {
        // Other texts are shortened to two rows. The window of the coach shows them completely.
        let rows = if *rank <= ESSENTIAL || !is_crowded { room - used } else { (room - used).min(2) };
        if used < room {
            let lines = wrap_to(text, columns, rows);
            used += lines.len();
            chosen.push((i, lines));
        }
    }
    chosen.sort_by_key(|(i, _)| *i);
    let mut rest = columns_of(inner, 1, columns);
    for (i, lines) in chosen {
        rest = canvas.lines(rest, 0, &lines, pieces[i].style);
    }
}
