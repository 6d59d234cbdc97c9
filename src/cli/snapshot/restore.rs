//! `etcdtop snapshot restore`: restores the member of this host.
//!
//! It does not use the engine of `ops`, whose lock, journal and conditions need a running cluster. It handles no signals: each step
//! can be killed, and the same command continues.

mod checks;
mod etcdutl;
mod report;
mod static_pods;
mod target;

use std::io::{self, ErrorKind, IsTerminal};
use std::time::{Duration, Instant};

use color_eyre::Result;
use color_eyre::eyre::{OptionExt, ensure, eyre};

use self::checks::RestoreChecks;
use self::etcdutl::Etcdutl;
use self::report::{RestoreAction, RestoreReport};
use self::static_pods::{ETCD, MANIFESTS};
use self::target::MemberRestore;
pub(super) use self::target::MemberRestoreArgs;
use crate::cli::connect::output_format;
use crate::cli::exit::Exit;
use crate::cli::output::{print_result, write_stderr};
use crate::cli::runtime::run_async;
use crate::config::Settings;
use crate::lab::process;
use crate::model::text::{printable, shell_quoted};
use crate::ops::plan::CheckResult;
use crate::snapshot::data_folder::RestoreFolder;
use crate::snapshot::{Snapshot, VerifyDepth, verify_file};

/// The kubelet waits up to five minutes before it starts a container that has failed.
const KUBELET_TIMEOUT: Duration = Duration::from_secs(360);
const KUBELET_INTERVAL: Duration = Duration::from_millis(250);

pub(super) fn run(settings: &Settings, args: &MemberRestoreArgs) -> Result<Exit> {
    let format = output_format(settings);
    let restore = MemberRestore::from_args(args)?;
    if let Some(progress) = restore.earlier_progress() {
        stderr_line!("etcdtop: an earlier run has not finished: {progress}");
    }
    let mut checks = RestoreChecks::new(&restore);
    if settings.read_only.value && !args.dry_run {
        checks.add(CheckResult::Block, format!("read-only ({})", settings.read_only.origin));
    }
    let steps = RestoreAction::remaining(&restore);
    let mut report = RestoreReport::new(&restore, &steps, &checks.all);
    let end = |mut report: RestoreReport, text: &str, exit: Exit, reason: String| {
        stderr_line!("etcdtop: {}: {reason}", if exit == Exit::Refused { "refused" } else { "failed" });
        (report.exit, report.reason) = (exit, Some(reason));
        print_result(format, text, &report).map(|()| exit)
    };
    let plan = report.format_plan();
    if let Some(reason) = checks.first(CheckResult::Block) {
        return end(report, &plan, Exit::Refused, reason.into());
    }
    if args.dry_run {
        return print_result(format, &plan, &report).map(|()| Exit::Done);
    }
    if !steps.is_empty() {
        write_stderr(&plan);
        if let Err(reason) = confirm(&restore, &checks) {
            return end(report, "", Exit::Refused, reason);
        }
    }
    let folder = match restore.data.start_restore(&restore.id.to_string()) {
        Ok(folder) => folder,
        Err(e) if e.kind() == ErrorKind::WouldBlock => {
            return end(report, "", Exit::Refused, "another restore uses this data folder".into());
        }
        Err(e) => return end(report, "", Exit::Failed, format!("{}: {e}", restore.data.path.display())),
    };
    for step in &steps {
        stderr_line!("step {} of {}: {}", report.steps_done + 1, steps.len(), step.title());
        if let Err(e) = run_step(*step, &restore, &folder, checks.etcdutl.as_ref()) {
            let mut reason =
                format!("{e:#}. Nothing was deleted, and the same command continues the restore");
            if restore.pods.has_stopped_pods() {
                reason +=
                    &format!(". The manifests of the stopped pods are in {}", restore.pods.stopped.display());
            }
            return end(report, "", Exit::Failed, reason);
        }
        report.steps_done += 1;
    }
    report.set_done(&restore);
    print_result(format, &report.format_result(), &report)?;
    folder.finish()?;
    Ok(Exit::Done)
}

/// The error says why the plan is not confirmed.
fn confirm(restore: &MemberRestore<'_>, checks: &RestoreChecks) -> Result<(), String> {
    let name = &restore.name;
    let remedy = format!("use --confirm {}", shell_quoted(name));
    let typed = match &restore.args.confirm {
        Some(typed) => typed.clone(),
        None if restore.args.yes && checks.first(CheckResult::Warn).is_some() => {
            return Err(format!("--yes does not confirm a restore with a warning: read it, then {remedy}"));
        }
        None if restore.args.yes => return Ok(()),
        None if io::stdin().is_terminal() && io::stderr().is_terminal() => {
            write_stderr(&format!("Type {} and press Enter: ", printable(name)));
            io::stdin().lines().next().and_then(Result::ok).unwrap_or_default()
        }
        None => return Err(format!("the plan was not confirmed: without a terminal, {remedy}")),
    };
    if typed.trim() == name { Ok(()) } else { Err(format!("you typed {typed:?}, not {name:?}")) }
}

fn run_step(
    step: RestoreAction,
    restore: &MemberRestore<'_>,
    folder: &RestoreFolder<'_>,
    etcdutl: Option<&Etcdutl>,
) -> Result<()> {
    match step {
        RestoreAction::Prepare => prepare(restore, folder, etcdutl.ok_or_eyre("etcdutl is missing")?),
        RestoreAction::StopPods => {
            restore.pods.stop()?;
            wait_for_kubelet("etcd still runs", || Ok(!restore.data.is_in_use()?))
        }
        RestoreAction::Replace => Ok(folder.replace_data()?),
        RestoreAction::StartEtcd => {
            restore.pods.start(&[ETCD])?;
            // An API server must never start on an empty etcd. The revision cannot be read before other hosts complete the quorum.
            wait_for_kubelet("etcd has not opened the restored data", || restore.data.is_database_open())
        }
        RestoreAction::StartOtherPods => {
            let name = restore.data.restored_name(&restore.id.to_string());
            ensure!(name.is_some(), "etcd runs without the restored data, so no API server was started");
            Ok(restore.pods.start(&MANIFESTS)?)
        }
    }
}

fn prepare(restore: &MemberRestore<'_>, folder: &RestoreFolder<'_>, etcdutl: &Etcdutl) -> Result<()> {
    let partial = folder.unused_name("partial");
    let mut command = process::child_command(std::env::current_exe().ok().as_deref(), &etcdutl.path);
    command.current_dir(folder.path()).args(["snapshot", "restore"]).arg(&restore.file);
    command.args(restore.etcdutl_flags()).arg(format!("--data-dir={partial}"));
    run_async(async { process::run(command).await.map_err(|reason| eyre!("etcdutl: {reason}")) })?;
    let database = Snapshot::open(&folder.path().join(&partial).join("member/snap/db"))?;
    let report = verify_file(&database, VerifyDepth::Full)?;
    ensure!(report.damages.is_empty(), "the restored database is damaged: {}", report.damages[0]);
    let (found, expected) = (report.status.revision.0, restore.newest_revision().0);
    ensure!(found == expected, "the restored database has revision {found}, not {expected}");
    Ok(folder.mark_prepared(&partial, &restore.id.to_string(), &restore.name)?)
}

fn wait_for_kubelet(problem: &str, is_done: impl Fn() -> io::Result<bool>) -> Result<()> {
    let deadline = Instant::now() + KUBELET_TIMEOUT;
    while !is_done()? {
        ensure!(Instant::now() < deadline, "{problem}: look at crictl ps -a and at the log of the kubelet");
        std::thread::sleep(KUBELET_INTERVAL);
    }
    Ok(())
}
