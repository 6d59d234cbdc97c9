//! The dialog of a plan: its effect, steps, failed checks and warnings, options, and the name that confirms it.

use ratatui::layout::Rect;
use tui_input::Input;

use super::plan_steps::{about, step_rows};
use super::{count, draw_buttons, draw_keys};
use crate::dashboard::state::State;
use crate::dashboard::state::dialog::{PlanDialog, PlanField};
use crate::dashboard::ui::canvas::{StyledText, ThemedBuffer, below, row, to_u16, width, wrap};
use crate::dashboard::ui::theme::{Glyphs, Theme};
use crate::dashboard::ui::widgets::fields::wrap_all;
use crate::model::Bytes;
use crate::model::units::{age, time_between};
use crate::ops::dispatch::dialog_title;
use crate::ops::plan::{CheckResult, DefragOptions, Plan, PlanRequest, StepAction, VerifyLevel};

/// The size is the same on every terminal, so that nothing moves.
const SIZE: (u16, u16) = (78, 18);

/// Describes the effect in one or two sentences. The details have all consequences.
fn effect(plan: &Plan) -> String {
    let mut consequences = plan.consequences.iter().map(String::as_str);
    let defragmented: Vec<_> =
        plan.steps.iter().filter(|s| s.action.defragmented_member().is_some()).collect();
    let longest = defragmented.iter().filter_map(|s| s.estimate).max();
    let longest = longest.map_or_else(String::new, |d| format!(" ({})", about(d)));
    let resumes = plan.continues.is_some().then(|| consequences.next()).flatten();
    let text = match &plan.request {
        PlanRequest::RecoverNoSpace { .. } => {
            let compacts = plan.steps.iter().any(|s| matches!(s.action, StepAction::Compact { .. }));
            let first = if compacts { "Removes old revisions and defragments" } else { "Defragments" };
            format!(
                "{first}: one member at a time stops responding{longest}. Then disarms the alarm, so that puts \
                 work again."
            )
        }
        PlanRequest::Defragment(_) if !defragmented.is_empty() => {
            let member = if defragmented.len() > 1 { "One member at a time" } else { "The member" };
            let reclaimed = defragmented.iter().filter_map(|s| Some(s.before?.saturating_sub(s.after?).0));
            let longest = if longest.is_empty() { " for a while" } else { &longest };
            format!("Reclaims about {}. {member} stops responding{longest}.", Bytes(reclaimed.sum()))
        }
        _ => consequences.take(2).collect::<Vec<_>>().join(" "),
    };
    resumes.into_iter().chain([text.as_str()]).collect::<Vec<_>>().join(" ")
}

/// Returns failed checks, the reason to type a name, and warnings. The user must see all of them before the plan starts.
pub(super) fn problems(
    dialog: &PlanDialog,
    theme: &Theme,
    glyphs: &Glyphs,
) -> Vec<(&'static str, StyledText)> {
    let plan = &dialog.plan;
    let with = |result| plan.checks.iter().filter(move |c| c.result == result).map(|c| &c.line);
    let danger = plan.confirm_reason.iter().filter(|_| dialog.required_name().is_some());
    let blocks = with(CheckResult::Block).map(|line| (glyphs.critical, (line.clone(), theme.critical)));
    let warnings = danger.chain(with(CheckResult::Warn));
    blocks.chain(warnings.map(|line| (glyphs.warning, (line.clone(), theme.warning)))).collect()
}

/// If the checks need more than `max_rows`, the last ones get only one row each and are cut. The details have all of them.
fn check_lines(
    dialog: &PlanDialog,
    canvas: &ThemedBuffer<'_>,
    columns: u16,
    max_rows: usize,
) -> Vec<StyledText> {
    let (theme, glyphs) = (canvas.theme, canvas.glyphs);
    let checks = &dialog.plan.checks;
    let passed = checks.iter().filter(|c| c.result == CheckResult::Pass).count();
    let mut lines = Vec::new();
    // A blocked plan must not look good.
    if passed > 0 && dialog.plan.blocking_checks().next().is_none() {
        let text = format!("{} {} passed", glyphs.done, count(passed, "check"));
        lines.push((text, theme.ok));
    }
    let mut problems: Vec<_> = problems(dialog, theme, glyphs)
        .into_iter()
        .map(|(mark, (text, style))| (mark, wrap(&text, columns.saturating_sub(2)), style))
        .collect();
    let mut rows = lines.len() + problems.iter().map(|(_, lines, _)| lines.len()).sum::<usize>();
    for (_, lines, _) in problems.iter_mut().rev() {
        if rows > max_rows {
            rows -= lines.len() - 1;
            *lines = vec![lines.join(" ")];
        }
    }
    for (mark, texts, style) in problems {
        for (i, line) in texts.iter().enumerate() {
            lines.push((format!("{} {line}", if i == 0 { mark } else { " " }), style));
        }
    }
    lines
}

/// Draws the dialog from top to bottom. Steps give way to checks, because no warning may be missed.
pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, dialog: &PlanDialog) {
    let inner = canvas.popup(area, SIZE.0, SIZE.1, &dialog_title(&dialog.plan));
    let columns = inner.width;
    let text = canvas.theme.text;
    let effect: Vec<StyledText> =
        wrap_all(&effect(&dialog.plan), columns).into_iter().map(|l| (l, text)).collect();
    let mut steps = step_rows(dialog, canvas.theme, canvas.glyphs, columns);

    let has_options = dialog.fields().iter().any(|f| is_option(*f));
    let has_name = dialog.required_name().is_some();
    let controls = 2 + u16::from(has_options) + u16::from(has_name);
    let used = to_u16(effect.len()).saturating_add(controls);
    let for_checks = inner.height.saturating_sub(used + u16::from(!steps.is_empty()));
    let checks = check_lines(dialog, canvas, columns, for_checks.into());
    let used = used.saturating_add(to_u16(checks.len()));
    let room = usize::from(inner.height.saturating_sub(used)).max(1);
    if steps.len() > room {
        steps.truncate(room - 1);
        let more = match dialog.plan.steps.len().saturating_sub(steps.len()) {
            0 => "f1 shows what is skipped".to_owned(),
            hidden => format!("{}, f1 shows all", count(hidden, "more step")),
        };
        steps.push(vec![(more, canvas.theme.muted)]);
    }
    // Empty rows separate the parts, as far as they fit.
    let mut spare = inner.height.saturating_sub(used.saturating_add(to_u16(steps.len())));
    let mut gap = |exists: bool| {
        let gap = u16::from(exists && spare > 0);
        spare -= gap;
        gap
    };
    let after_effect = gap(true);
    let after_steps = gap(!checks.is_empty());
    // The controls are at the bottom. This gap is above them.
    gap(true);
    let (after_name, after_options, after_buttons) = (gap(has_name), gap(has_options), gap(true));

    let mut y = 0;
    for (line, style) in &effect {
        canvas.text(row(inner, y), 0, line, *style);
        y += 1;
    }
    y += after_effect;
    for step in &steps {
        canvas.styled(row(inner, y), 0, step);
        y += 1;
    }
    y += after_steps;
    let bottom = inner.height.saturating_sub(controls + after_name + after_options + after_buttons);
    // On a very small terminal the last row says that there is more.
    let fit = usize::from(bottom.saturating_sub(y));
    for (i, (line, style)) in checks.iter().take(fit).enumerate() {
        let is_cut = i + 1 == fit && fit < checks.len();
        let rest = format!("{} more lines: f1 shows all", checks.len() - i);
        canvas.text(row(inner, y), 0, if is_cut { &rest } else { line }, *style);
        y += 1;
    }
    draw_controls(state, canvas, below(inner, bottom), dialog, [after_options, after_name, after_buttons]);
}

/// Draws options, name, buttons and keys, with an empty row after each of the first three if `gaps` has one.
fn draw_controls(
    state: &State,
    canvas: &mut ThemedBuffer<'_>,
    area: Rect,
    dialog: &PlanDialog,
    gaps: [u16; 3],
) {
    let mut rest = area;
    if dialog.fields().iter().any(|f| is_option(*f)) {
        options(dialog, canvas, rest);
        rest = below(rest, 1 + gaps[0]);
    }
    if dialog.required_name().is_some() {
        name(dialog, canvas, rest);
        rest = below(rest, 1 + gaps[1]);
    }
    buttons(state, dialog, canvas, rest);
    let keys =
        [("tab", "next field"), ("space", "change"), ("f1", "checks, etcdctl commands"), ("esc", "cancel")];
    let keys: Vec<_> = keys
        .into_iter()
        .filter(|(key, _)| {
            *key != "space" || is_option(dialog.focus) && dialog.peer_urls.is_none() && dialog.goal.is_none()
        })
        .collect();
    draw_keys(canvas, below(rest, 1 + gaps[2]), &keys);
}

const fn is_option(field: PlanField) -> bool {
    !matches!(field, PlanField::Cancel | PlanField::Name | PlanField::Run)
}

fn options(dialog: &PlanDialog, canvas: &mut ThemedBuffer<'_>, line: Rect) {
    let theme = canvas.theme;
    if let Some(urls) = &dialog.peer_urls {
        let mut x = canvas.text(line, 0, "New", theme.text);
        if let Some(name) = &dialog.new_name {
            x = canvas.text(line, x, " name ", theme.text);
            x = input(canvas, line, x, name, dialog.focus == PlanField::NewName, 12);
        }
        let x = canvas.text(line, x, " peer URL ", theme.text);
        input(
            canvas,
            line,
            x,
            urls,
            dialog.focus == PlanField::PeerUrls,
            line.width.saturating_sub(x).max(1),
        );
    }
    if let Some((version, quota)) = &dialog.goal {
        let x = canvas.text(line, 0, "Optional: new version ", theme.text);
        let x = input(canvas, line, x, version, dialog.focus == PlanField::Version, 9);
        let x = canvas.text(line, x, " new quota ", theme.text);
        input(canvas, line, x, quota, dialog.focus == PlanField::Quota, 12);
    }
    let mut x = 0;
    for field in dialog.fields() {
        let focused = dialog.focus == field;
        let style = if focused { theme.badge } else { theme.text };
        let tick = |on: bool| if on { "[x]" } else { "[ ]" };
        let label = match (field, &dialog.request) {
            (PlanField::MoveLeader, PlanRequest::Defragment(DefragOptions { move_leader, .. })) => {
                format!("{} move the leader first", tick(*move_leader))
            }
            (PlanField::Source, _) => {
                let m = dialog.source();
                let of = m.map_or_else(String::new, |m| {
                    format!("{} ({})", m.label(), m.role.label().unwrap_or(m.state.label()))
                });
                format!("{} from {}", canvas.glyphs.cursor, canvas.glyphs.fit_middle(&of, 30))
            }
            (PlanField::Verify, PlanRequest::Snapshot { verify, .. }) => format!(
                "{} verify {}",
                canvas.glyphs.cursor,
                if *verify == VerifyLevel::Full { "every byte" } else { "fast" }
            ),
            (PlanField::SnapshotFirst, _) => format!("{} save a snapshot first", tick(dialog.snapshot_first)),
            (PlanField::Keep, _) => {
                x = canvas.text(line, x, "Keep the last ", theme.text);
                x = dialog.keep.as_ref().map_or(x, |keep| input(canvas, line, x, keep, focused, 6));
                x = canvas.text(line, x, " revisions", theme.text) + 5;
                continue;
            }
            _ => continue,
        };
        x = canvas.text(line, x, &label, style) + 5;
    }
}

fn name(dialog: &PlanDialog, canvas: &mut ThemedBuffer<'_>, line: Rect) {
    let theme = canvas.theme;
    let Some(name) = dialog.required_name() else { return };
    // The line has space for the longest name twice, but not for all words.
    let purpose = if width(name) * 2 + 20 <= line.width { " to confirm: " } else { ": " };
    let x = canvas.spans(line, 0, &[("Type ", theme.text), (name, theme.strong), (purpose, theme.text)]);
    input(canvas, line, x, &dialog.typed, dialog.focus == PlanField::Name, width(name).max(6) + 1);
}

/// Returns the column after the input line.
pub(super) fn input(
    canvas: &mut ThemedBuffer<'_>,
    line: Rect,
    x: u16,
    input: &Input,
    focused: bool,
    columns: u16,
) -> u16 {
    if focused {
        return canvas.input(line, x, input, canvas.theme.key).max(x + columns);
    }
    let empty = canvas.glyphs.free.repeat(usize::from(columns - 1));
    let shown = if input.value().is_empty() { &empty } else { input.value() };
    canvas.text(line, x, &canvas.glyphs.pad(shown, columns, false), canvas.theme.muted)
}

fn buttons(state: &State, dialog: &PlanDialog, canvas: &mut ThemedBuffer<'_>, line: Rect) {
    let selected = [PlanField::Cancel, PlanField::Run].map(|button| dialog.focus == button);
    let reason = dialog.blocked_reason();
    let x = draw_buttons(canvas, line, "Start", selected, reason.is_none());
    let theme = canvas.theme;
    let is_blocked = dialog.plan.blocking_checks().next().is_some();
    let since = time_between(dialog.view_time(), state.shown.data_time);
    let (hint, style) = match reason {
        Some(reason) => (reason, if is_blocked { theme.critical } else { theme.muted }),
        None if since.as_secs() >= 60 => {
            (format!("planned {} ago: esc, and open it again", age(since)), theme.warning)
        }
        None if dialog.focus == PlanField::Name => ("to start: tab, then enter".to_owned(), theme.accent),
        None if selected[1] && dialog.is_after_enter() => {
            ("to start: enter again, after a pause".to_owned(), theme.accent)
        }
        None if selected[1] => ("not started yet: enter starts it".to_owned(), theme.accent),
        None if selected[0] => ("to start: right arrow, then enter".to_owned(), theme.accent),
        None => return,
    };
    canvas.text(line, x, &hint, style);
}
