//! All details of a plan (`f1` in its dialog): effects, steps, checks, and the same as etcdctl commands.

use std::time::Duration;

use super::window::{indented, sections};
use crate::advice::next_step::StepRow;
use crate::dashboard::state::overlay::plan::PlanDialog;
use crate::dashboard::ui::canvas::StyledText;
use crate::dashboard::ui::panes::operation::instructions::wrap_instruction;
use crate::dashboard::ui::theme::{Glyphs, Theme};
use crate::dashboard::ui::widgets::fields::wrap_all;
use crate::model::text::printable;
use crate::model::units::age;
use crate::ops::plan::conditions::Refusal;
use crate::ops::plan::{CheckResult, PreflightCheck, Step};
use crate::ops::table::StepKind;

/// Wrapped to `columns`.
pub fn lines(dialog: &PlanDialog, theme: &Theme, glyphs: &Glyphs, columns: u16) -> Vec<StyledText> {
    let plan = &dialog.plan;
    let mut effects = Vec::new();
    for text in &plan.consequences {
        indented(&mut effects, &text.to_string(), columns, theme.text);
    }
    let mut checks = Vec::new();
    for (result, mark, style) in [
        (CheckResult::Block, glyphs.critical, theme.critical),
        (CheckResult::Warn, glyphs.warning, theme.warning),
        (CheckResult::Pass, glyphs.done, theme.ok),
    ] {
        let reason = if result == CheckResult::Warn { plan.confirm_reason.as_ref() } else { None };
        let messages = plan.checks.iter().filter(|c| c.result == result).map(PreflightCheck::message);
        for message in reason.map(Refusal::from).into_iter().chain(messages) {
            indented(&mut checks, &format!("{mark} {}", message.first_line()), columns, style);
            checks.extend(message.step_rows().iter().flat_map(|step| wrap_step(step, theme, columns)));
        }
    }
    let mut steps = Vec::new();
    for (i, step) in plan.steps.iter().enumerate() {
        indented(&mut steps, &format!("{} {}", i + 1, describe(step, glyphs)), columns, theme.text);
    }
    for skipped in &plan.skipped {
        indented(&mut steps, &format!("{} skipped: {skipped}", glyphs.note), columns, theme.muted);
    }
    if plan.steps.len() > 1
        && let Some(total) = plan.estimate()
    {
        indented(&mut steps, &format!("all steps: {}", about(total)), columns, theme.muted);
    }
    let mut commands: Vec<&str> = plan.steps.iter().map(|s| s.etcdctl.as_str()).collect();
    commands.dedup();
    let commands = commands.into_iter().map(|command| StepRow::Command(command.into()));
    let commands = commands.flat_map(|command| wrap_step(&command, theme, columns)).collect();
    let mut meanings = Vec::new();
    for entry in StepKind::explanations(|kind| plan.steps.iter().any(|s| s.action.kind() == *kind)) {
        indented(&mut meanings, &format!("{}: {}", entry.term, entry.meaning), columns, theme.text);
    }
    let instructions =
        plan.instructions.iter().flat_map(|line| wrap_instruction(line, columns.saturating_sub(2)));
    let instructions = instructions.map(|line| (format!("  {line}"), theme.text)).collect();
    let parts = [
        ("EFFECT", effects),
        ("CHECKS", checks),
        ("STEPS", steps),
        ("WHEN THE MEMBER HAS BEEN ADDED", instructions),
        ("ETCDCTL COMMANDS", commands),
        ("WHAT THE STEPS DO", meanings),
    ];
    sections(parts, theme)
}

/// Wraps a row of a list of steps to `columns`.
pub(super) fn wrap_step(step: &StepRow, theme: &Theme, columns: u16) -> Vec<StyledText> {
    let (rows, style) = match step {
        StepRow::Text(text) => {
            let rows = wrap_all(&printable(text), columns.saturating_sub(2));
            (rows.iter().map(|row| format!("  {row}")).collect(), theme.text)
        }
        StepRow::Command(command) => (wrap_command(&format!("$ {}", printable(command)), columns), theme.key),
        StepRow::Link(url) => (wrap_command(url, columns), theme.key),
    };
    rows.into_iter().map(|row| (row, style)).collect()
}

/// Each row but the last ends with a backslash, so that a shell reads one command.
/// The rest of a broken word is not indented.
fn wrap_command(text: &str, columns: u16) -> Vec<String> {
    let mut rest = text;
    let mut indent = "  ";
    let mut rows = Vec::new();
    for row in wrap_all(text, columns.saturating_sub(4)) {
        rest = rest.trim_start().strip_prefix(&row).unwrap_or_default();
        let (end, next_indent) = match rest.chars().next() {
            None => ("", ""),
            Some(' ') => (" \\", "  "),
            Some(_) => ("\\", ""),
        };
        rows.push(format!("{indent}{row}{end}"));
        indent = next_indent;
    }
    rows
}

/// Returns a text such as `~2 s`.
fn about(time: Duration) -> String {
    if time.as_secs() == 0 { "< 1 s".into() } else { format!("~{}", age(time)) }
}

fn describe(step: &Step, glyphs: &Glyphs) -> String {
    let sizes = match (step.before, step.after) {
        (Some(before), Some(after)) => format!(", {before} {} {after}", glyphs.arrow),
        (Some(before), None) => format!(", {before}"),
        _ => step.note.as_ref().map_or_else(String::new, |note| format!(", {note}")),
    };
    let estimate = match (step.forecast, step.fixed_estimate) {
        (Some(forecast), _) => format!(", {forecast}"),
        (None, Some(time)) => format!(", {}", about(time)),
        (None, None) => String::new(),
    };
    format!("{}{sizes}{estimate}", step.title)
}

#[cfg(test)]
mod tests {
    #[test]
    fn wrapped_command_is_one_command_for_a_shell() {
        assert_eq!(
            super::wrap_command("$ etcdctl del -- 0123456789abcdefgh", 20),
            ["  $ etcdctl del -- \\", "  0123456789abcdef\\", "gh"]
        );
    }
}
