//! The confirmation of a plan or a restore: by `--confirm`, by `--yes`, or at the prompt.

use super::args::ChangeArgs;
use super::command_run::CommandRun;
use crate::advice::change::{Change, harmless};
use crate::cli::output::{self, prompt};
use crate::model::text::{printable, shell_quoted};
use crate::model::{AlarmKind, ClusterEvidence, sentence};
use crate::ops::dispatch::prompt_names;
use crate::ops::operations::member::MemberChange;
use crate::ops::operations::restore::RestoreChecks;
use crate::ops::plan::conditions::{Refusal, compare_hashes};
use crate::ops::plan::{CheckResult, Plan, StepAction};
use crate::os::task::spawn_blocking;

const NOT_CONFIRMED: &str = "the plan was not confirmed";

/// How the user confirms a plan or a restore.
#[derive(Clone, Copy)]
pub enum Confirmation<'a> {
    /// The value of `--confirm`.
    Name(&'a str),
    Yes,
    Prompt,
    /// There is neither a flag nor a terminal.
    Missing,
}

impl<'a> Confirmation<'a> {
    pub fn new(confirm: Option<&'a str>, has_yes: bool) -> Self {
        match confirm {
            Some(typed) => Self::Name(typed),
            None if has_yes => Self::Yes,
            None if prompt::can_ask() => Self::Prompt,
            None => Self::Missing,
        }
    }

    pub const fn is_flag(self) -> bool {
        matches!(self, Self::Name(_) | Self::Yes)
    }

    /// The error says why the restore of the member `name` is not confirmed.
    pub fn confirm_restore(self, name: &str, checks: &RestoreChecks) -> Result<(), String> {
        let remedy = use_confirm(name);
        let typed = match self {
            Self::Name(typed) => typed.to_owned(),
            Self::Yes if checks.first(CheckResult::Warn).is_some() => {
                return Err(format!(
                    "--yes does not confirm a restore with a warning: read it, then {remedy}"
                ));
            }
            Self::Yes => return Ok(()),
            Self::Prompt => prompt::ask(&prompt::name_question(&printable(name))),
            Self::Missing => return Err(format!("{NOT_CONFIRMED}: without a terminal, {remedy}")),
        };
        if typed.trim() != name {
            return Err(format!("you typed {typed:?}, not {name:?}: type that name, or {remedy}"));
        }
        Ok(())
    }
}

fn use_confirm(name: &str) -> String {
    format!("use --confirm {}", shell_quoted(name))
}

/// Returns the text that confirms the plan, from the flags or from the prompt.
/// The error says why the plan is not confirmed.
pub(super) async fn ask(
    plan: &Plan,
    evidence: &ClusterEvidence,
    args: &ChangeArgs,
    run: &mut CommandRun,
) -> Result<String, Refusal> {
    if !plan.changes_cluster() {
        return Ok(String::new());
    }
    let name = plan.confirm_name.as_str();
    match Confirmation::new(args.confirm.as_deref(), args.yes) {
        Confirmation::Name(typed) if typed.trim() == name => Ok(name.to_owned()),
        Confirmation::Name(typed) => Err(format!("--confirm {typed:?} is not {name:?}").into()),
        Confirmation::Yes => check_yes(plan, evidence).map(|()| name.to_owned()),
        Confirmation::Missing => Err(refuse_unconfirmed(check_yes(plan, evidence))),
        Confirmation::Prompt => {
            run.format_plan(plan).print_on_stderr();
            run.is_plan_shown = true;
            ask_at_prompt(plan, evidence).await
        }
    }
}

/// Names the flag that works. `yes` is what `--yes` would get.
fn refuse_unconfirmed(yes: Result<(), Refusal>) -> Refusal {
    match yes {
        Ok(()) => Refusal::new(NOT_CONFIRMED, harmless!("use --yes").only_if("without a terminal")),
        Err(refusal) => Refusal::new(sentence!("{NOT_CONFIRMED}, and {}", refusal.reason), refusal.next),
    }
}

/// Fails if the plan is too dangerous for `--yes`.
fn check_yes(plan: &Plan, evidence: &ClusterEvidence) -> Result<(), Refusal> {
    let remedy = use_confirm(&plan.confirm_name);
    if plan.steps.iter().any(|s| matches!(s.action, StepAction::Disarm { alarm: AlarmKind::Corrupt, .. })) {
        let next =
            compare_hashes(evidence).then(Change::new(remedy).only_if("when no member has different data"));
        return Err(Refusal::new("--yes does not disarm CORRUPT", next));
    }
    let mut changes = plan.steps.iter().filter_map(|s| s.action.member_change());
    let has_removal = changes.any(|change| matches!(change, MemberChange::RemoveMember { .. }));
    let risky_change = match plan.request.properties().risk {
        None if has_removal => Some("a removal"),
        risk => risk,
    };
    if let Some(change) = risky_change
        && plan.checks.iter().any(|c| c.result == CheckResult::Warn)
    {
        let reason = format!("--yes does not confirm {change} with a warning");
        return Err(Refusal::new(reason, harmless!("read it, then {remedy}")));
    }
    Ok(())
}

async fn ask_at_prompt(plan: &Plan, evidence: &ClusterEvidence) -> Result<String, Refusal> {
    let names = prompt_names(plan, evidence);
    let asked_name = plan.required_name().and(names.first()).map(String::as_str);
    let question = match asked_name {
        Some(name) if name == plan.cluster_name => {
            prompt::name_question(&format!("the cluster name ({name})"))
        }
        // No other row of the plan has the id.
        Some(name) if evidence.members.iter().filter_map(|m| m.id).any(|id| id.to_string() == name) => {
            prompt::name_question(&format!("the member id ({name})"))
        }
        Some(name) => prompt::name_question(name),
        None => prompt::START_QUESTION.into(),
    };
    output::write_stderr(&printable(&question));
    let answer = spawn_blocking(prompt::read_answer).await.unwrap_or_default();
    let answer = answer.trim();
    match asked_name {
        Some(_) if names.iter().any(|name| name == answer) => Ok(plan.confirm_name.clone()),
        None if prompt::is_yes(answer) => Ok(String::new()),
        Some(name) => Err(format!("you typed {answer:?}, not {name:?}").into()),
        None => Err("you did not answer y".into()),
    }
}
