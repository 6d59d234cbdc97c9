//! The dialog of a plan: its effect, steps, options, checks, and the name that confirms it.

use std::ops::Range;

use itertools::{Itertools, izip};
use ratatui::layout::Rect;
use ratatui::style::Style;

use super::plan_details::wrap_step;
use super::window::{Row, field_mark, input_line, key_row, name_prompt};
use crate::dashboard::state::overlay::plan::{PlanDialog, PlanField};
use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::canvas::{StyledText, ThemedBuffer, row, to_u16, width, wrap};
use crate::dashboard::ui::panes::recovery_plan;
use crate::dashboard::ui::widgets::bar;
use crate::dashboard::ui::widgets::fields::wrap_all;
use crate::dashboard::ui::widgets::labels::{MAX_NAME_WIDTH, count, fit_name};
use crate::model::keys::revisions::format_revision;
use crate::model::text::printable;
use crate::model::units::{age, thousands, time_between};
use crate::model::{Bytes, NamedMember, Role, Sentence};
use crate::ops::dispatch::dialog_title;
use crate::ops::operations::defrag::leader::should_move_first;
use crate::ops::plan::{CheckResult, Plan, PlanRequest, Step, StepAction, VerifyLevel};
use crate::ops::table::StepKind;
use crate::ops::table::properties::Scope;

const WIDTH: u16 = 78;

// The parts of the dialog, from the top.
const EFFECT: usize = 0;
const STEPS: usize = 1;
const OPTIONS: usize = 2;
const CHECKS: usize = 3;
const NAME: usize = 4;
const KEYS: usize = 5;

/// Draws the dialog as high as its contents.
/// On a small terminal empty rows give way first, then the details of warnings, then steps, and then checks.
pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, body: Rect, dialog: &PlanDialog) {
    let columns = WIDTH.min(body.width).saturating_sub(4);
    let effect = effect(state, dialog).into_iter().flat_map(|text| wrap_all(&text, columns));
    let mut parts: [Vec<Row>; 6] = Default::default();
    parts[EFFECT] = effect.map(|line| vec![(line, canvas.theme.text)]).collect();
    parts[OPTIONS] = option_rows(dialog, canvas, columns);
    if dialog.needs_name() {
        parts[NAME] = vec![name_prompt(canvas, &dialog.confirmation, dialog.focus == PlanField::Name)];
    }
    parts[KEYS] = vec![key_row(canvas.theme, &keys(dialog, canvas))];
    let mut next_steps = Vec::new();
    // An empty field is no mistake of the user, so the plan appears when the form is filled in.
    if dialog.empty_field().is_none() {
        parts[STEPS] = step_rows(dialog, canvas, columns);
        (parts[CHECKS], next_steps) = check_rows(state, dialog, canvas, columns);
        let (warnings, room) = (warnings(dialog), columns.saturating_sub(2));
        let height =
            needed_rows(&parts) + warnings.iter().flat_map(|text| wrap_all(&text.to_string(), room)).count();
        for text in warnings {
            let text =
                if height > body.bottom().into() { text.shorten(room.into()) } else { text.to_string() };
            parts[CHECKS].extend(marked_rows(canvas.glyphs.warning, &text, canvas.theme.warning, room));
        }
    }

    // A high dialog leaves only the verdict above it, and the row for messages below it.
    let area = if needed_rows(&parts) + 2 <= body.height.into() {
        body
    } else {
        Rect { y: 1, height: body.bottom(), ..body }
    };
    for part in [STEPS, CHECKS, EFFECT] {
        let excess = needed_rows(&parts).saturating_sub(area.height.into());
        if excess > 0 && parts[part].len() > 1 {
            let mut kept = parts[part].len().saturating_sub(excess + 1);
            // The start of a command is not shown without its end.
            if part == CHECKS
                && let Some(step) = next_steps.iter().find(|rows| rows.contains(&kept))
            {
                kept = step.start;
            }
            let hidden = parts[part].drain(kept..).count();
            parts[part]
                .push(vec![(format!("  {}: f1 shows all", count(hidden, "more row")), canvas.theme.warning)]);
        }
    }
    let mut gaps = usize::from(area.height).saturating_sub(needed_rows(&parts));
    let mut rows = Vec::new();
    for part in parts.into_iter().filter(|part| !part.is_empty()) {
        if !rows.is_empty() && gaps > 0 {
            gaps -= 1;
            rows.push(Row::new());
        }
        rows.extend(part);
    }
    let inner = canvas.popup(area, WIDTH, to_u16(rows.len() + 2), &dialog_title(&dialog.plan));
    for (y, texts) in (0..inner.height).zip(&rows) {
        canvas.styled(row(inner, y), 0, texts);
    }
}

/// Returns the rows of the parts and of the frame.
fn needed_rows(parts: &[Vec<Row>]) -> usize {
    parts.iter().map(Vec::len).sum::<usize>() + 2
}

/// Describes the effect in a few sentences. The details have all consequences.
fn effect(state: &State, dialog: &PlanDialog) -> Vec<String> {
    let plan = &dialog.plan;
    let view = &dialog.evidence.view;
    let (resumes, consequences) = plan.consequences.split_at(usize::from(plan.continues.is_some()));
    let compaction = plan.steps.iter().find_map(|step| match step.action {
        StepAction::Compact { revision } => Some(revision),
        _ => None,
    });
    let defragmented = plan.steps.iter().filter(|s| s.action.defragmented_member().is_some()).collect_vec();
    let stall = match defragmented[..] {
        [only] => {
            format!(
                "{} stops responding for a time",
                only.defragmented_name().map_or("The member", NamedMember::label)
            )
        }
        _ => "Members stop responding, one at a time".to_owned(),
    };
    // Without a row for each member, the sentence has the longest time.
    let longest = defragmented.iter().filter_map(|step| step.forecast).max_by_key(|stall| stall.longest());
    let waits = match longest {
        Some(forecast) if !has_member_rows(plan) => format!("{stall}: {forecast}."),
        _ => format!("{stall}."),
    };
    let sentences = match (&plan.request, compaction) {
        _ if plan.steps.is_empty() && dialog.empty_field().is_none() => Vec::new(),
        (PlanRequest::Compact(_), Some(revision)) => {
            let removed = revision.0.abs_diff(view.compact_revision.map_or(1, |r| r.0.max(1)));
            let defragment = state.keymap.first(ActionId::RollingDefrag);
            vec![
                format!(
                    "Removes {} for good. Every key keeps its newest value.",
                    crate::model::units::quantity(removed, "old revision")
                ),
                format!("Watchers older than revision {} are cancelled.", format_revision(revision)),
                format!("The files shrink only after a defragmentation ({defragment})."),
            ]
        }
        (PlanRequest::Defragment(_), None) if !defragmented.is_empty() => {
            let reclaimed = defragmented.iter().filter_map(|s| Some(s.before?.saturating_sub(s.after?).0));
            match reclaimed.fold(0, u64::saturating_add) {
                0 => vec![format!("Reclaims nothing. {waits}")],
                size => vec![format!("Reclaims about {}. {waits}", Bytes(size))],
            }
        }
        (PlanRequest::Defragment(_) | PlanRequest::RecoverNoSpace { .. }, Some(_)) => {
            vec!["Removes old revisions for good, and cancels the watchers that need them.".into(), waits]
        }
        (PlanRequest::RecoverNoSpace { .. }, None) => vec![waits],
        (PlanRequest::Snapshot { .. }, _) => vec!["Changes nothing in the cluster.".into()],
        _ => vec![consequences.iter().take(2).join(" ")],
    };
    resumes.iter().map(ToString::to_string).chain(sentences).collect()
}

/// Returns the rows of the checks that pass or block, and the range of each text or command of a next step.
fn check_rows(
    state: &State,
    dialog: &PlanDialog,
    canvas: &ThemedBuffer<'_>,
    columns: u16,
) -> (Vec<Row>, Vec<Range<usize>>) {
    let plan = &dialog.plan;
    let theme = canvas.theme;
    let glyphs = canvas.glyphs;
    let room = columns.saturating_sub(2);
    let mut rows = Vec::new();
    let mut next_steps = Vec::new();
    let passed = plan.checks.iter().filter(|c| c.result == CheckResult::Pass).count();
    if dialog.can_start() && passed > 0 {
        let since = time_between(dialog.evidence.view.at, state.shown.data_time);
        let when = if since.as_secs() < 60 { String::new() } else { format!(" {} ago", age(since)) };
        rows.extend(marked_rows(
            glyphs.done,
            &format!("{} passed{when}", count(passed, "check")),
            theme.ok,
            room,
        ));
    }
    for check in plan.checks.iter().filter(|c| c.result == CheckResult::Block) {
        let refusal = check.message();
        let first = format!("blocked: {}", refusal.first_line());
        rows.extend(marked_rows(glyphs.critical, &first, theme.critical, room));
        for step in refusal.step_rows() {
            let start = rows.len();
            rows.extend(wrap_step(&step, theme, columns).into_iter().map(|row| vec![row]));
            next_steps.push(start..rows.len());
        }
    }
    (rows, next_steps)
}

fn warnings(dialog: &PlanDialog) -> Vec<&Sentence> {
    let plan = &dialog.plan;
    // The effect and the options of a plan that frees space already give the reason for the name.
    let needs_reason = dialog.can_start() && plan.request.properties().scope != Scope::Space;
    let reason = if needs_reason { plan.confirm_reason.as_ref() } else { None };
    let warnings = plan.checks.iter().filter(|c| c.result == CheckResult::Warn).map(|c| &c.line);
    reason.into_iter().chain(warnings).collect()
}

fn marked_rows(mark: &str, text: &str, style: Style, columns: u16) -> Vec<Row> {
    let marks = std::iter::once(mark).chain(std::iter::repeat(" "));
    marks.zip(wrap_all(text, columns)).map(|(mark, line)| vec![(format!("{mark} {line}"), style)]).collect()
}

/// Returns the keys that do something now.
fn keys(dialog: &PlanDialog, canvas: &ThemedBuffer<'_>) -> Vec<(&'static str, &'static str)> {
    let [up_down, left_right] = canvas.glyphs.arrow_keys;
    let verb = match dialog.request {
        _ if dialog.empty_field().is_some() => Some("next field"),
        _ if !dialog.can_start() => None,
        PlanRequest::Compact(_) => Some("compact"),
        PlanRequest::Defragment(_) => Some("defragment"),
        PlanRequest::Snapshot { .. } => Some("save"),
        PlanRequest::RecoverNoSpace { .. } => Some("recover"),
        PlanRequest::Delete(_) => Some("delete"),
        _ => Some("start"),
    };
    let change = match dialog.focus {
        PlanField::Keep | PlanField::Source | PlanField::Verify | PlanField::MoveLeader => Some(left_right),
        PlanField::SnapshotFirst => Some("space"),
        _ => None,
    };
    let keys = [
        verb.map(|verb| ("enter", verb)),
        (dialog.fields().len() > 1).then_some((up_down, "options")),
        change.map(|key| (key, "change")),
        Some(("f1", "details")),
        Some(("esc", "cancel")),
    ];
    keys.into_iter().flatten().collect()
}

/// The longest bar of a member.
const BAR_WIDTH: u16 = 18;
const MIN_BAR_WIDTH: u16 = 6;
const ROLE_WIDTH: u16 = 10;
/// The number of a step, and the gaps between the columns.
const FIXED_WIDTH: u16 = 11;

/// The steps of a plan. Similar ones share a row, and a step that an option already shows has none.
/// Skipped steps come last.
fn step_rows(dialog: &PlanDialog, canvas: &ThemedBuffer<'_>, columns: u16) -> Vec<Row> {
    let plan = &dialog.plan;
    let theme = canvas.theme;
    let mut rows = match plan.request {
        _ if has_member_rows(plan) => member_rows(dialog, canvas, columns),
        PlanRequest::Defragment(_) | PlanRequest::RecoverNoSpace { .. } => {
            table(canvas, &recovery_plan::steps(&dialog.evidence.view, plan), columns)
        }
        // The sentence about the effect already describes the steps.
        PlanRequest::Compact(_) | PlanRequest::Snapshot { .. } | PlanRequest::Delete(_) => Vec::new(),
        _ => {
            let steps = (1..)
                .zip(&plan.steps)
                .map(|(i, s)| (format!("{i}  {}", s.title), s.note.clone().unwrap_or_default()));
            table(canvas, &steps.collect_vec(), columns)
        }
    };
    let word = if plan.steps.is_empty() { "nothing to do" } else { "skipped" };
    let skipped =
        plan.skipped.iter().flat_map(|text| wrap(&format!("{word}: {text}"), columns.saturating_sub(2)));
    let style = if plan.steps.is_empty() { theme.text } else { theme.muted };
    rows.extend(skipped.map(|line| vec![(format!("  {line}"), style)]));
    rows
}

/// Returns a row for each title and its note. A long title gives way.
fn table(canvas: &ThemedBuffer<'_>, steps: &[(String, String)], columns: u16) -> Vec<Row> {
    let (theme, glyphs) = (canvas.theme, canvas.glyphs);
    let notes = steps.iter().map(|(_, note)| width(note)).max().unwrap_or(0);
    let titles =
        steps.iter().map(|(title, _)| width(title)).max().unwrap_or(0).min(columns.saturating_sub(notes + 4));
    let mut rows = Vec::new();
    for (title, note) in steps {
        let title = glyphs.pad(&glyphs.fit_middle(title, titles), titles);
        rows.push(vec![(format!("  {title}  "), theme.text), (note.clone(), theme.muted)]);
    }
    rows
}

fn has_member_rows(plan: &Plan) -> bool {
    matches!(plan.request, PlanRequest::Defragment(_))
        && plan.steps.iter().all(|s| s.action.is_rolling() || s.action.kind() == StepKind::Snapshot)
}

/// Returns a row for each member: its number, name, db size before and after, and stall.
/// Its role and a bar are added if they fit. Otherwise the leader has a mark.
fn member_rows(dialog: &PlanDialog, canvas: &ThemedBuffer<'_>, columns: u16) -> Vec<Row> {
    let theme = canvas.theme;
    let glyphs = canvas.glyphs;
    let view = &dialog.evidence.view;
    let steps = &dialog.plan.steps;
    let members =
        steps.iter().filter_map(|s| Some((view.member(s.action.defragmented_member()?)?, s))).collect_vec();
    let names = members.iter().map(|(m, _)| width(&m.label())).max().unwrap_or(0).min(MAX_NAME_WIDTH);
    let largest = members.iter().filter_map(|(_, step)| step.before).max().unwrap_or_default();
    let texts = members.iter().map(|(_, step)| step_texts(step, glyphs.dash)).collect_vec();
    let widths = [0, 1, 2].map(|i| texts.iter().map(|texts| width(&texts[i])).max().unwrap_or(0));
    let room = columns.saturating_sub(FIXED_WIDTH + width(glyphs.arrow) + names + widths.iter().sum::<u16>());
    let length = room.saturating_sub(ROLE_WIDTH + 2).min(BAR_WIDTH);
    let mut rows = Vec::new();
    for (number, (m, step), [before, after, stall]) in izip!(1.., members, texts) {
        let role = match m.role {
            role if room >= ROLE_WIDTH => format!("  {:<8}  ", role.label().unwrap_or_default()),
            Role::Leader => format!(" {} ", glyphs.leader),
            _ => "   ".into(),
        };
        let indent = " ".repeat((widths[0] - width(&before)).into());
        let mut row = vec![
            (format!("  {number}  "), theme.muted),
            (glyphs.pad(&fit_name(&view.members, &m.label(), names, glyphs), names), theme.strong),
            (
                format!("{role}{indent}{before} {} {}  ", glyphs.arrow, glyphs.pad(&after, widths[1])),
                theme.text,
            ),
        ];
        if length >= MIN_BAR_WIDTH {
            let kept = bar::cells(step.after.or(step.before).unwrap_or_default().share_of(largest), length);
            let allocated = bar::cells(step.before.unwrap_or_default().share_of(largest), length);
            row.extend(bar::segments(theme, glyphs, [kept, allocated, length]));
            row.push(("  ".into(), theme.text));
        }
        row.push((stall, theme.text));
        rows.push(row);
    }
    rows
}

/// Returns the db size before and after a step, and its stall.
fn step_texts(step: &Step, unknown: &str) -> [String; 3] {
    let [before, after] =
        [step.before, step.after].map(|size| size.map_or(unknown.into(), |size| size.to_string()));
    [before, after, step.forecast.map(|forecast| forecast.to_string()).unwrap_or_default()]
}

const LABEL_WIDTH: u16 = 11;

/// The options and text fields of a plan, a row each: label, value, and a hint.
fn option_rows(dialog: &PlanDialog, canvas: &ThemedBuffer<'_>, columns: u16) -> Vec<Row> {
    let mut rows = Vec::new();
    if let PlanRequest::Snapshot { directory, .. } = &dialog.request {
        let space = dialog.evidence.snapshot_space.as_ref().and_then(|space| space.as_ref().ok());
        let place =
            space.map_or_else(|| "on this host".into(), |space| format!("on this host, {} free", space.free));
        let room = columns.saturating_sub(LABEL_WIDTH + 2);
        let mut lines = wrap_all(&printable(&directory.join("").to_string_lossy()), room);
        if lines.last().is_some_and(|last| width(last) + 3 + width(&place) > room) {
            lines.push(String::new());
        }
        for (label, line) in std::iter::once("To").chain(std::iter::repeat("")).zip(&lines) {
            let gap = if line.is_empty() || lines.last() != Some(line) { "" } else { "   " };
            let indent = ("  ".to_owned(), canvas.theme.key);
            rows.push(vec![indent, label_text(canvas, label), (format!("{line}{gap}"), canvas.theme.text)]);
        }
        if let Some(last) = rows.last_mut() {
            last.push((place, canvas.theme.muted));
        }
    }
    rows.extend(dialog.fields().into_iter().filter_map(|field| option_row(dialog, canvas, field)));
    rows
}

fn label_text(canvas: &ThemedBuffer<'_>, label: &str) -> StyledText {
    (canvas.glyphs.pad(label, LABEL_WIDTH), canvas.theme.text)
}

fn option_row(dialog: &PlanDialog, canvas: &ThemedBuffer<'_>, field: PlanField) -> Option<Row> {
    let theme = canvas.theme;
    let is_selected = dialog.focus == field;
    let style = if is_selected { theme.key } else { theme.text };
    let [left, right] = canvas.glyphs.choice;
    let choice =
        |value: &str, hint: String| vec![(format!("{left} {value} {right}  "), style), (hint, theme.muted)];
    let (label, value): (_, Row) = match (field, &dialog.request) {
        (PlanField::NewName, _) => ("New name", text_field(canvas, dialog, field, "its --name")?),
        (PlanField::PeerUrls, _) => {
            ("Peer URL", text_field(canvas, dialog, field, "such as https://10.0.0.4:2380")?)
        }
        (PlanField::Keep, _) => ("Keep", choice(&thousands(dialog.keep()?), "newest revisions".into())),
        (PlanField::Source, _) => {
            let m = dialog.source()?;
            let size = m.db_size().map_or_else(String::new, |size| format!(", {size}"));
            let hint = format!("{}{size}", m.role.label().unwrap_or(m.state.label()));
            ("From", choice(&fit_name(&dialog.evidence.view.members, &m.label(), 32, canvas.glyphs), hint))
        }
        (PlanField::Verify, PlanRequest::Snapshot { verify: VerifyLevel::Full, .. }) => {
            ("Verify", choice("every byte", String::new()))
        }
        (PlanField::Verify, _) => ("Verify", choice("fast", "the checksum, and a few pages".into())),
        (PlanField::MoveLeader, request) => match request.leader_move() {
            None => ("Leader", choice("auto", leader_hint(dialog).into())),
            Some(true) => ("Leader", choice("move", "a few writes can fail".into())),
            Some(false) => ("Leader", choice("stay", "short leases can expire".into())),
        },
        (PlanField::SnapshotFirst, _) => {
            let switch = format!("[{}] save one first   ", if dialog.has_snapshot { 'x' } else { ' ' });
            ("Snapshot", vec![(switch, style), (snapshot_hint(dialog), theme.muted)])
        }
        (PlanField::Name, _) => return None,
    };
    Some([field_mark(canvas, is_selected), label_text(canvas, label)].into_iter().chain(value).collect())
}

/// Returns an input line, which shows `example` while it is empty.
fn text_field(
    canvas: &ThemedBuffer<'_>,
    dialog: &PlanDialog,
    field: PlanField,
    example: &str,
) -> Option<Row> {
    let input = dialog.texts.get(&field)?;
    let is_selected = dialog.focus == field;
    let mut row = input_line(canvas, input, is_selected);
    if input.value().is_empty() {
        let gap = if is_selected { " " } else { "  " };
        row.push((format!("{gap}{example}"), canvas.theme.muted));
    }
    Some(row)
}

fn leader_hint(dialog: &PlanDialog) -> &'static str {
    let leader = dialog.evidence.view.leader;
    let step = dialog.plan.steps.iter().find(|step| step.action.defragmented_member() == leader);
    match step.and_then(|step| step.forecast) {
        // The steps before it can still correct a guess.
        Some(forecast) if forecast.is_measured() && should_move_first(forecast) => "moves first",
        _ => "moves if its stall is long",
    }
}

fn snapshot_hint(dialog: &PlanDialog) -> String {
    let evidence = &dialog.evidence;
    match (&evidence.snapshot_space, evidence.last_snapshot) {
        (Some(Err(_)), _) => "its directory cannot be written".into(),
        _ if !dialog.can_save_snapshot => "the disk has too little space".into(),
        (_, Some(at)) => format!("the last one is {} old", age(time_between(at, evidence.view.at))),
        (_, None) => "no snapshot is known".into(),
    }
}
