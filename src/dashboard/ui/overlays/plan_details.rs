//! All details of a plan (`f1` in its dialog): effects, steps, checks, and the same as etcdctl commands.

use std::time::Duration;

use itertools::Itertools;

use crate::advice::next_step::{Instruction, StepRow};
use crate::dashboard::state::State;
use crate::dashboard::state::keymap::id_of;
use crate::dashboard::state::overlay::plan::PlanDialog;
use crate::dashboard::ui::panes::operation::instructions::wrap_guide;
use crate::dashboard::ui::style::Mark;
use crate::dashboard::ui::text::keys::key;
use crate::dashboard::ui::text::lines::{
    StyledLine, hang, marked, muted, sections, spans, styled, wrapped_rows,
};
use crate::dashboard::ui::text::names::render;
use crate::model::text::printable;
use crate::model::units::age;
use crate::model::{ConnectionFlags, Part, Sentence, sentence};
use crate::ops::plan::conditions::Refusal;
use crate::ops::plan::rows::PlanRow;
use crate::ops::plan::{CheckResult, PreflightCheck};
use crate::ops::table::StepKind;

/// Wrapped to `columns`.
pub fn lines(state: &State, dialog: &PlanDialog, columns: u16) -> Vec<StyledLine> {
    let plan = &dialog.plan;
    let effects = plan.consequences.iter().chain(&plan.data_consequences).chain(&plan.copy_rows);
    let effects = effects.flat_map(|text| hang("  ", render(state, text), columns));
    let mut checks = Vec::new();
    for (result, mark) in [
        (CheckResult::Block, Mark::Critical),
        (CheckResult::Warn, Mark::Warning),
        (CheckResult::Pass, Mark::Done),
    ] {
        let reason = if result == CheckResult::Warn { plan.confirm_reason.as_ref() } else { None };
        let messages = plan.checks.iter().filter(|c| c.result == result).map(PreflightCheck::message);
        for message in reason.map(Refusal::from).into_iter().chain(messages) {
            let text = styled(render(state, &message.reason), mark.style());
            checks.extend(hang(spans!["  ", marked(mark, "")], text, columns));
            for (number, step) in (1..).zip(message.next.steps()) {
                let (text, command) = step_with_key(state, step);
                checks.extend(hang(muted(format!("    {number}. ")), render(state, &text), columns));
                checks.extend(command.iter().flat_map(|command| wrap_step(command, columns)));
            }
        }
    }
    let mut steps = Vec::new();
    for row in PlanRow::list(&plan.steps) {
        let cells = row.cells("→", true).into_iter().chain(row.step.fixed_estimate.map(about));
        let text = cells.fold(row.step.title.clone(), |text, cell| text.with(", ").with(cell));
        steps.extend(hang(format!("  {} ", row.number), render(state, &text), columns));
    }
    steps.extend(plan.skipped.iter().flat_map(|text| hang("  ", muted(format!("skipped: {text}")), columns)));
    let commands = plan.steps.iter().map(|step| &step.etcdctl).dedup();
    let commands = commands.flat_map(|command| wrap_step(&StepRow::Command(command.clone()), columns));
    let meanings = StepKind::explanations(|kind| plan.steps.iter().any(|s| s.action.kind() == *kind));
    let meanings =
        meanings.flat_map(|entry| hang("  ", format!("{}: {}", entry.term, entry.meaning), columns));
    sections([
        ("EFFECT", effects.collect()),
        ("CHECKS", checks),
        ("STEPS", steps),
        ("WHEN THE MEMBER HAS BEEN ADDED", wrap_guide(state, &plan.instructions, columns)),
        ("ETCDCTL COMMANDS", commands.collect()),
        ("WHAT THE STEPS DO", meanings.collect()),
    ])
}

/// Returns the text of a step in a refusal, and its command unless a key does the same.
pub(super) fn step_with_key(state: &State, step: &Instruction) -> (Sentence, Option<StepRow>) {
    let Some(action) = &step.replaced_action else {
        return (step.sentence(), step.command_row(&ConnectionFlags::unknown()));
    };
    // In the dialog, each letter goes to the name that confirms.
    let [close, key] = ["esc".into(), state.keymap.first(id_of(action))].map(Part::Key);
    (sentence!("press {}, then {}: {}", close, key, step.sentence()), None)
}

/// Wraps a row of a list of steps to `columns`.
pub(super) fn wrap_step(step: &StepRow, columns: u16) -> Vec<StyledLine> {
    let command = match step {
        StepRow::Text(text) => return hang("  ", &*printable(text), columns),
        StepRow::Command(command) => format!("$ {}", printable(command)),
        StepRow::Link(link) => link.clone(),
    };
    wrap_command(&command, columns).into_iter().map(key).collect()
}

/// Each row but the last ends with a backslash, so that a shell reads one command.
/// The rest of a broken word is not indented.
fn wrap_command(text: &str, columns: u16) -> Vec<String> {
    let rows = wrapped_rows(text, columns.saturating_sub(4));
    let lines = rows.iter().enumerate().map(|(i, row)| {
        let indent = if i > 0 && rows[i - 1].end == row.start { "" } else { "  " };
        let end = match rows.get(i + 1) {
            None => "",
            Some(next) if next.start == row.end => "\\",
            Some(_) => " \\",
        };
        format!("{indent}{}{end}", &text[row.clone()])
    });
    lines.collect()
}

/// Returns a text such as `~2 s`.
fn about(time: Duration) -> String {
    if time.as_secs() == 0 { "< 1 s".into() } else { format!("~{}", age(time)) }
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
