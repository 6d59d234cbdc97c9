//! Shows, confirms and runs the steps of a restore, for `snapshot restore` and `recover quorum`.

use std::path::PathBuf;

use clap::{Args, ValueHint};
use color_eyre::Result;
use itertools::Itertools;
use tokio::time::{Instant, timeout};

use super::text::{format_plan, format_result, print_failure, print_refusal, print_success};
use crate::cli::exit::Exit;
use crate::cli::headless::confirmation::Confirmation;
use crate::cli::headless::plan_layout::PlanForm;
use crate::cli::headless::text::{LONG_STEP, time_label};
use crate::cli::output::{Tone, activity_line, print_row, print_warning, prompt};
use crate::config::{Settings, journal_directory, snapshot_dir};
use crate::host::static_pods::MANIFEST_DIRECTORY;
use crate::model::units::{age, latency};
use crate::ops::engine::launch::access_mode;
use crate::ops::operations::restore::{
    DeleteChoice, MemberRestore, RestoreAction, RestoreDecision, RestorePlan, RestoreReport, RestoreRun,
    RestoreRunError,
};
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
    /// Raise the revision by at least N; 0 keeps it and the history [default: to about 18 trillion]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(0..), value_hint = ValueHint::Other)]
    pub bump_revision: Option<i64>,
    /// Show the plan and its checks, and change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Also show the checks that pass, and the flags for etcdutl
    #[arg(long)]
    pub(super) explain: bool,
    /// Confirm a plan without warnings
    #[arg(short, long)]
    yes: bool,
    /// Confirm the plan and its warnings with the name of the member
    #[arg(long, value_name = "NAME", value_hint = ValueHint::Other)]
    confirm: Option<String>,
}

impl RestoreRunArgs {
    pub fn keeps_revision(&self) -> bool {
        self.bump_revision == Some(0)
    }

    pub(super) fn confirmation(&self) -> Confirmation<'_> {
        Confirmation::new(self.confirm.as_deref(), self.yes)
    }

    /// Returns the form of a plan that no check blocks.
    pub(super) fn plan_form(&self) -> PlanForm {
        if !self.dry_run && self.confirmation().is_flag() { PlanForm::Started } else { PlanForm::Whole }
    }
}

/// `settings` are those that select a cluster.
pub fn avoid_other_cluster(settings: &Settings, restore: &mut MemberRestore) {
    if let Some(other) = restore.avoid_other_cluster(settings) {
        let text = format!(
            "{} last led to another cluster ({other}), so the printed commands use --endpoints with the \
             client URL of {}. Add the certificates or the user that it needs, or use its --context instead",
            settings.selector(),
            restore.name
        );
        print_row(Tone::Note, "note", text);
    }
}

pub async fn check_and_restore(
    settings: &Settings,
    args: &RestoreRunArgs,
    mut restore: MemberRestore,
) -> Result<Exit> {
    Box::pin(restore.complete(|text| print_warning(text))).await;
    if let Some(choice) = Box::pin(ask_about_deletes(settings, args, &restore)).await {
        restore = restore.with_delete_choice(choice)?;
        Box::pin(restore.complete(|text| print_warning(text))).await;
    }
    let restore = &restore;
    if let Some(progress) = restore.earlier_progress() {
        print_row(Tone::Note, "note", format!("an earlier run has not finished: {progress}"));
    }
    let plan = RestorePlan::new(restore, access_mode(settings), args.dry_run).await;
    let steps = plan.steps().to_vec();
    let mut report = RestoreReport::new(restore, &steps, plan.checks());
    let text = format_plan(&report, args.plan_form(), args.explain);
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
        RestoreDecision::Confirmed(confirmed) => *confirmed,
        RestoreDecision::Blocked(reason, checks) => {
            if !args.dry_run && !settings.read_only.value {
                report_undo(checks.undo_earlier_run(restore));
            }
            return print_refusal(settings, &report, args.explain, &reason);
        }
        RestoreDecision::NotConfirmed(reason) => {
            // A real run has shown the plan before its question.
            if args.dry_run {
                text.print_on_stderr();
            }
            return print_failure(settings, &report, Exit::Refused, &reason.into());
        }
        RestoreDecision::DryRun => return print_success(settings, &report, &text),
    };
    let mut run = match RestoreRun::start(confirmed) {
        Ok(run) => run,
        Err(e @ RestoreRunError::Locked) => {
            return print_failure(settings, &report, Exit::Refused, &e.to_string().into());
        }
        Err(e) => return print_failure(settings, &report, Exit::Failed, &e.to_string().into()),
    };
    keep_earlier_snapshots(settings, restore);
    while let Some(step) = run.next_step() {
        let title = format!("step {} of {}: {}", report.steps_done + 1, steps.len(), step.title());
        match run_step(&mut run, &title).await {
            Ok(()) => report.steps_done += 1,
            Err(RestoreRunError::Refused { reason, undo }) => {
                report_undo(undo);
                let has_replaced = steps[..report.steps_done].contains(&RestoreAction::Replace);
                let exit = if has_replaced { Exit::Failed } else { Exit::Refused };
                return print_failure(settings, &report, exit, &reason);
            }
            Err(e) => {
                let reason = format!("{e}. {}", restore.advice_after_failure());
                return print_failure(settings, &report, Exit::Failed, &reason.into());
            }
        }
    }
    report.set_done(restore);
    print_success(settings, &report, &format_result(&report, report.describe_result()))?;
    run.finish()?;
    Ok(Exit::Done)
}

/// Returns `None` if there is nothing to ask, or if the answer is empty. The plan then names the flag.
async fn ask_about_deletes(
    settings: &Settings,
    args: &RestoreRunArgs,
    restore: &MemberRestore,
) -> Option<DeleteChoice> {
    let reason = restore.describe_open_choice()?;
    if args.dry_run || !matches!(args.confirmation(), Confirmation::Prompt) {
        return None;
    }
    if !RestorePlan::new(restore, access_mode(settings), false).await.checks().needs_only_choice() {
        return None;
    }
    print_row(Tone::Warning, "warning", reason);
    loop {
        let answer = prompt::ask("Type skip to keep the keys, or apply to delete them. If unsure, skip: ");
        if answer.is_empty() {
            return None;
        }
        if let Ok(choice) = answer.trim().parse() {
            return Some(choice);
        }
    }
}

fn keep_earlier_snapshots(settings: &Settings, restore: &MemberRestore) {
    let warn = |text: &str| print_warning(text);
    let (point, files) = restore.keep_earlier_snapshots(&journal_directory(), &snapshot_dir(settings), warn);
    if !files.is_empty() {
        let files = files.iter().map(|file| file.display()).join(" and ");
        print_row(Tone::Quiet, "kept", format!("retention keeps {files} until {}", point.end()));
    }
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

fn report_undo(sentence: Option<String>) {
    if let Some(sentence) = sentence {
        print_row(Tone::Note, "note", sentence);
    }
}
