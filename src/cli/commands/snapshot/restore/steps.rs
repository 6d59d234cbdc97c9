//! Shows, confirms and runs the steps of a restore, for `snapshot restore` and `recover quorum`.

use std::path::PathBuf;

use clap::{Args, ValueHint};
use color_eyre::Result;
use serde::Serialize;
use tokio::time::{Instant, timeout};

use crate::advice::copy_table::format_copies;
use crate::cli::connect::output_format;
use crate::cli::exit::Exit;
use crate::cli::headless::confirmation::Confirmation;
use crate::cli::headless::text::{LONG_STEP, add_checks, add_further_blocks, add_rows, time_label};
use crate::cli::output::{
    TextReport, Tone, activity_line, add_message, print_json, print_row, print_warning,
};
use crate::config::{OutputFormat, Settings};
use crate::host::static_pods::MANIFEST_DIRECTORY;
use crate::model::units::{age, latency};
use crate::ops::engine::launch::access_mode;
use crate::ops::operations::restore::{
    MemberRestore, RestoreAction, RestoreDecision, RestorePlan, RestoreReport, RestoreRun, RestoreRunError,
};
use crate::ops::plan::CheckResult;
use crate::ops::plan::conditions::Refusal;
use crate::os::activity::Activity;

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
        print_row(Tone::Note, "note", format!("an earlier run has not finished: {progress}"));
    }
    let warn = |text: &str| print_warning(text);
    let plan = RestorePlan::new(restore, access_mode(settings), args.dry_run, warn).await;
    let steps = plan.steps().to_vec();
    let mut report = RestoreReport::new(restore, &steps, plan.checks());
    let text = format_plan(&report, args);
    let decision = plan.confirm(|name, checks| {
        if !args.dry_run {
            text.print_on_stderr();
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
            let text = if args.dry_run { text } else { TextReport::default() };
            return print_report(settings, &report, &text, Exit::Refused, Some(reason.into()));
        }
        RestoreDecision::DryRun => return print_report(settings, &report, &text, Exit::Done, None),
    };
    let mut run = match RestoreRun::start(confirmed) {
        Ok(run) => run,
        Err(e @ RestoreRunError::Locked) => {
            return print_failure(settings, &report, Exit::Refused, e.to_string().into());
        }
        Err(e) => return print_failure(settings, &report, Exit::Failed, e.to_string().into()),
    };
    while let Some(step) = run.next_step() {
        let title = format!("step {} of {}: {}", report.steps_done + 1, steps.len(), step.title());
        match run_step(&mut run, &title).await {
            Ok(()) => report.steps_done += 1,
            Err(RestoreRunError::Refused { reason, undo }) => {
                report_undo(undo);
                let has_replaced = steps[..report.steps_done].contains(&RestoreAction::Replace);
                let exit = if has_replaced { Exit::Failed } else { Exit::Refused };
                return print_failure(settings, &report, exit, reason);
            }
            Err(e) => {
                let reason = format!("{e}. {}", restore.advice_after_failure());
                return print_failure(settings, &report, Exit::Failed, reason.into());
            }
        }
    }
    report.set_done(restore);
    print_report(settings, &report, &format_result(&report), Exit::Done, None)?;
    run.finish()?;
    Ok(Exit::Done)
}

/// Prints a row when the step ends.
async fn run_step(run: &mut RestoreRun<'_>, title: &str) -> Result<(), RestoreRunError> {
    let _activity = Activity::new(title);
    let start = Instant::now();
    let mut step = Box::pin(run.run_next_step());
    let result = if let Ok(result) = timeout(LONG_STEP, &mut step).await {
        result
    } else {
        if !activity_line::can_redraw() {
            print_row(Tone::Quiet, &time_label(), format!("{title}  running for {}", age(LONG_STEP)));
        }
        step.await
    };
    if result.is_ok() {
        print_row(Tone::Quiet, &time_label(), format!("{title}  {}", latency(start.elapsed())));
    } else {
        print_row(Tone::Critical, &time_label(), format!("{title}  not done"));
    }
    result
}

pub(super) fn print_failure(
    settings: &Settings,
    report: &RestoreReport,
    exit: Exit,
    reason: Refusal,
) -> Result<Exit> {
    print_report(settings, report, &TextReport::default(), exit, Some(reason))
}

/// Prints `text` or JSON on standard output, and then the `reason` on standard error.
pub(super) fn print_report(
    settings: &Settings,
    report: &RestoreReport,
    text: &TextReport,
    exit: Exit,
    reason: Option<Refusal>,
) -> Result<Exit> {
    let mut failure = TextReport::default();
    if let Some(reason) = &reason {
        let label = match exit {
            Exit::Refused => "refused",
            Exit::Unknown => "unknown",
            _ => "failed",
        };
        add_message(&mut failure, Tone::Critical, label, reason);
        add_further_blocks(&mut failure, &report.checks, reason);
    }
    let printed = if output_format(settings) == OutputFormat::Table {
        text.print()
    } else {
        print_json(&RestoreJson { report, exit, reason: reason.map(|reason| reason.to_string()) })
    };
    failure.print_on_stderr();
    printed.map(|()| exit)
}

fn report_undo(sentence: Option<String>) {
    if let Some(sentence) = sentence {
        print_row(Tone::Note, "note", sentence);
    }
}

/// A plan that is blocked has only its copies, because the next step can name a better one.
pub(super) fn format_plan(report: &RestoreReport, args: &RestoreRunArgs) -> TextReport {
    let place = if report.data_dir.is_empty() { "the volumes of its pods" } else { &report.data_dir };
    let mut text = TextReport::default();
    text.title(format!("Restore {} into {place}", report.member));
    text.table(format_copies(&report.copies, args.explain));
    if !args.explain && report.checks.iter().any(|check| check.result == CheckResult::Block) {
        return text;
    }
    if !report.source.is_empty() {
        text.row(Tone::Quiet, "source", report.source.as_str());
    }
    // If a flag confirms the plan, the run itself lists the steps.
    if args.dry_run || args.explain || !args.confirmation().is_flag() {
        for (number, title) in (1..).zip(&report.steps) {
            text.row(Tone::Strong, &format!("{number}."), *title);
        }
    }
    let details = if args.explain { report.details.as_slice() } else { &[] };
    add_rows(&mut text, "effect", report.notes.iter().chain(details).map(String::as_str));
    add_checks(&mut text, &report.checks, args.explain);
    text
}

fn format_result(report: &RestoreReport) -> TextReport {
    let state =
        if report.steps.is_empty() { "was already restored: nothing was changed" } else { "is restored" };
    let mut text = TextReport::default();
    text.row(Tone::Good, "done", format!("{} {state}", report.member));
    let mut label = "next";
    if !report.other_members.is_empty() {
        let advice = "These commands have the paths of this host. Correct a path if it differs there.";
        text.row(Tone::Strong, std::mem::take(&mut label), advice);
    }
    for other in &report.other_members {
        let advice = format!("If {} is not restored yet, copy the snapshot there and run:", other.member);
        text.row(Tone::Strong, std::mem::take(&mut label), advice);
        text.command(&other.command);
    }
    for line in &report.next {
        match line.strip_prefix("  ") {
            Some(command) => text.command(command),
            None => text.row(Tone::Strong, std::mem::take(&mut label), line.as_str()),
        }
    }
    text
}
