//! Shows, confirms and runs the steps of a restore, for `snapshot restore` and `recover quorum`.

use std::path::PathBuf;

use clap::{Args, ValueHint};
use color_eyre::Result;
use serde::Serialize;

use crate::advice::copy_table::format_copies;
use crate::cli::connect::output_format;
use crate::cli::exit::Exit;
use crate::cli::headless::confirmation::Confirmation;
use crate::cli::headless::text::{MAX_WIDTH, format_checks};
use crate::cli::output::{indented, print_result, print_warning, write_refusal, write_stderr};
use crate::config::Settings;
use crate::host::static_pods::MANIFEST_DIRECTORY;
use crate::model::text::{printable, wrap};
use crate::ops::engine::launch::access_mode;
use crate::ops::operations::restore::{
    MemberRestore, RestoreAction, RestoreDecision, RestorePlan, RestoreReport, RestoreRun, RestoreRunError,
};
use crate::ops::plan::CheckResult;
use crate::ops::plan::conditions::Refusal;

#[derive(Args, Clone, Debug)]
pub struct RestoreRunArgs {
    /// The directory with the manifests of the static pods
    #[arg(long, value_name = "DIR", default_value = MANIFEST_DIRECTORY, value_hint = ValueHint::DirPath)]
    pub manifest_dir: PathBuf,
    /// etcd's --wal-dir on this host [default: from the settings of etcd]
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    pub wal_dir: Option<PathBuf>,
    /// The etcdutl to run [default: from PATH, the cache, the running etcd of this member, or its image]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub etcdutl: Option<PathBuf>,
    /// Show the plan and its checks, and change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Also show the checks that pass, and the flags for etcdutl
    #[arg(long)]
    explain: bool,
    /// Confirm a plan without warnings
    #[arg(short, long)]
    yes: bool,
    /// Confirm the plan and its warnings with the name of the member
    #[arg(long, value_name = "NAME", value_hint = ValueHint::Other)]
    confirm: Option<String>,
}

impl RestoreRunArgs {
    pub(super) fn confirmation(&self) -> Confirmation<'_> {
        Confirmation::new(self.confirm.as_deref(), self.yes)
    }
}

#[derive(Serialize)]
struct RestoreJson<'a> {
    #[serde(flatten)]
    report: &'a RestoreReport,
    exit: Exit,
    reason: Option<String>,
}

pub async fn check_and_restore(
    settings: &Settings,
    args: &RestoreRunArgs,
    restore: &MemberRestore,
) -> Result<Exit> {
    if let Some(progress) = restore.earlier_progress() {
        stderr_line!("etcdtop: an earlier run has not finished: {progress}");
    }
    let plan = RestorePlan::new(restore, access_mode(settings), args.dry_run, print_warning).await;
    let steps = plan.steps().to_vec();
    let mut report = RestoreReport::new(restore, &steps, plan.checks());
    let text = format_plan(&report, args);
    let decision = plan.confirm(|name, checks| {
        if !args.dry_run {
            write_stderr(&text);
        } else if !args.confirmation().is_flag() {
            // A dry run checks the flags, and asks no question.
            return Ok(());
        }
        args.confirmation().confirm_restore(name, checks)
    });
    let confirmed = match decision {
        RestoreDecision::Confirmed(confirmed) => confirmed,
        RestoreDecision::Blocked(reason, checks) => {
            if !args.dry_run && !settings.read_only.value {
                report_undo(checks.undo_earlier_run(restore));
            }
            return print_report(settings, &report, &text, Exit::Refused, Some(reason));
        }
        RestoreDecision::NotConfirmed(reason) => {
            // A real run has shown the plan before its question.
            let text = if args.dry_run { &text } else { "" };
            return print_report(settings, &report, text, Exit::Refused, Some(reason.into()));
        }
        RestoreDecision::DryRun => return print_report(settings, &report, &text, Exit::Done, None),
    };
    let mut run = match RestoreRun::start(confirmed) {
        Ok(run) => run,
        Err(e @ RestoreRunError::Locked) => {
            return print_report(settings, &report, "", Exit::Refused, Some(e.to_string().into()));
        }
        Err(e) => return print_report(settings, &report, "", Exit::Failed, Some(e.to_string().into())),
    };
    while let Some(step) = run.next_step() {
        stderr_line!("step {} of {}: {}", report.steps_done + 1, steps.len(), step.title());
        match run.run_next_step().await {
            Ok(()) => report.steps_done += 1,
            Err(RestoreRunError::Refused { reason, undo }) => {
                report_undo(undo);
                let has_replaced = steps[..report.steps_done].contains(&RestoreAction::Replace);
                let exit = if has_replaced { Exit::Failed } else { Exit::Refused };
                return print_report(settings, &report, "", exit, Some(reason));
            }
            Err(e) => {
                let reason = format!("{e}. {}", restore.advice_after_failure());
                return print_report(settings, &report, "", Exit::Failed, Some(reason.into()));
            }
        }
    }
    report.set_done(restore);
    print_report(settings, &report, &format_result(&report), Exit::Done, None)?;
    run.finish()?;
    Ok(Exit::Done)
}

pub(super) fn print_report(
    settings: &Settings,
    report: &RestoreReport,
    text: &str,
    exit: Exit,
    reason: Option<Refusal>,
) -> Result<Exit> {
    if let Some(reason) = &reason {
        let outcome = match exit {
            Exit::Refused => "refused",
            Exit::Unknown => "not checked",
            _ => "failed",
        };
        write_refusal(&format!("etcdtop: {outcome}: "), reason);
    }
    let reason = reason.map(|reason| reason.to_string());
    print_result(output_format(settings), text, &RestoreJson { report, exit, reason }).map(|()| exit)
}

fn report_undo(sentence: Option<String>) {
    if let Some(sentence) = sentence {
        stderr_line!("etcdtop: {sentence}");
    }
}

pub(super) fn format_plan(report: &RestoreReport, args: &RestoreRunArgs) -> String {
    let place = if report.data_dir.is_empty() { "the volumes of its pods" } else { &report.data_dir };
    let mut out = format!("Restore {} into {}\n", printable(&report.member), printable(place));
    out += &indented(format_copies(&report.copies, args.explain));
    let details = if args.explain { report.details.as_slice() } else { &[] };
    let notes = report.notes.iter().chain(details);
    out += &indented(notes.flat_map(|note| wrap(&printable(note), MAX_WIDTH - 2)));
    for (number, title) in (1..).zip(&report.steps) {
        out += &format!("{number:>7}  {title}\n");
    }
    let checks = report.checks.iter().filter(|check| args.explain || check.result != CheckResult::Pass);
    out + &format_checks(&checks.cloned().collect::<Vec<_>>(), MAX_WIDTH)
}

fn format_result(report: &RestoreReport) -> String {
    let state =
        if report.steps.is_empty() { "was already restored: nothing was changed" } else { "is restored" };
    let mut out = format!("{} {state}.\n", printable(&report.member));
    for other in &report.other_members {
        let name = printable(&other.member);
        out += &format!(
            "If {name} is not restored yet, copy the snapshot there and run:\n  {}\n",
            other.command
        );
    }
    report.next.iter().fold(out, |out, line| out + &printable(line) + "\n")
}
