//! `etcdtop snapshot restore`: the flags, the confirmation and the output of [`crate::ops::operations::restore`].

pub(in crate::cli) mod guided;
pub(in crate::cli) mod method;

use std::io::{self, IsTerminal};
use std::path::PathBuf;

use clap::{Args, ValueHint};
use color_eyre::Result;
use color_eyre::eyre::{bail, ensure};
use itertools::Itertools;
use serde::Serialize;

use self::method::RestoreMethod;
use crate::cli::connect::{inputs, output_format};
use crate::cli::exit::Exit;
use crate::cli::global_args::GlobalArgs;
use crate::cli::headless::format_checks;
use crate::cli::output::{print_result, write_refusal, write_stderr};
use crate::cli::plugin;
use crate::cli::runtime::run_async;
use crate::config::{Settings, load, load_for_pods};
use crate::host::binaries::cache_directory;
use crate::host::data_dir::resolve;
use crate::host::static_pods::{MANIFEST_DIRECTORY, StaticPods};
use crate::model::copy_table::format_copies;
use crate::model::installation::Procedure;
use crate::model::text::{printable, shell_quoted, wrap};
use crate::ops::operations::restore::{
    GuidedRequest, MemberRestore, RestoreAction, RestoreChecks, RestoreId, RestoreReport, RestoreRequest,
    RestoreRun, RestoreRunError,
};
use crate::ops::plan::CheckResult;
use crate::ops::plan::conditions::Refusal;
use crate::os::require_linux;
use crate::poll::survey::SurveyOptions;

const WIDTH: u16 = 100;

#[derive(Args, Clone, Debug)]
pub struct MemberRestoreArgs {
    /// The snapshot file to restore
    #[arg(value_hint = ValueHint::FilePath)]
    file: PathBuf,
    /// The member of this host [default: from etcd's static pod, or the only member]
    #[arg(long, value_name = "NAME", value_hint = ValueHint::Other)]
    name: Option<String>,
    /// etcd's data directory on this host [default: the directory that etcd's static pod mounts]
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    data_dir: Option<PathBuf>,
    /// All members of the new cluster as `NAME=PEER_URL`, comma-separated [default: from the metadata file]
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_hint = ValueHint::Other)]
    initial_cluster: Vec<String>,
    /// Gives all members the same token and revision; the restore of the first member prints it
    #[arg(long, value_name = "ID", value_parser = RestoreId::parse, value_hint = ValueHint::Other)]
    restore_id: Option<RestoreId>,
    /// Stop and start the control plane of kubeadm on this host, by moving its manifests
    #[arg(long)]
    static_pods: bool,
    /// The file is a copy of a member's db file, which has no checksum
    #[arg(long)]
    raw: bool,
    #[command(flatten)]
    run: RestoreRunArgs,
}

impl MemberRestoreArgs {
    pub(in crate::cli) fn has_local_target(&self) -> bool {
        self.data_dir.is_some() || self.static_pods
    }

    /// Returns a given flag that only works if etcdtop writes the new data itself.
    fn unguided_flag(&self) -> Option<&'static str> {
        let flags = [
            ("--initial-cluster", !self.initial_cluster.is_empty()),
            ("--name", self.name.is_some()),
            ("--restore-id", self.restore_id.is_some()),
            ("--static-pods", self.static_pods),
            ("--wal-dir", self.run.wal_dir.is_some()),
        ];
        flags.into_iter().find_map(|(flag, is_given)| is_given.then_some(flag))
    }
}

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
    dry_run: bool,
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

#[derive(Serialize)]
struct RestoreJson<'a> {
    #[serde(flatten)]
    report: &'a RestoreReport,
    exit: Exit,
    reason: Option<String>,
}

pub(super) fn run(global: &GlobalArgs, settings: &Settings, args: &MemberRestoreArgs) -> Result<Exit> {
    // The restore needs no cluster, so it must also work if these settings are wrong.
    let mut all = load(&inputs(global)).ok();
    if global.plugin.is_active {
        plugin::find_pods(global, all.insert(load_for_pods(&inputs(global))?))?;
    }
    match RestoreMethod::find(all.as_ref().unwrap_or(settings), Procedure::Restore, args.data_dir.as_deref())
    {
        Some(RestoreMethod::Manual(recovery)) => return run_async(method::refuse(settings, &recovery)),
        Some(RestoreMethod::Guided(installation, guide)) => {
            let request = GuidedRequest { installation: *installation, guide, file: resolve(&args.file) };
            if let Some(flag) = args.unguided_flag() {
                let name = request.installation.row().name;
                return Err(usage_error!(
                    "{flag} does not work with {name}: remove the flag. If etcd is installed in another way, use --installation"
                ));
            }
            if let Some(all) = all.as_mut().filter(|all| all.pods.is_some()) {
                plugin::add_certificates(global, all)?;
            }
            return run_async(guided::run(all.as_ref().unwrap_or(settings), &args.run, request));
        }
        None => {}
    }
    require_linux("snapshot restore", "copy the snapshot to the Linux host of the member, and run it there")?;
    let pods = StaticPods::new(&args.run.manifest_dir)?;
    // First, so that the user also reads it if the snapshot is gone or a flag is wrong.
    if pods.has_stopped_pods() {
        stderr_line!(
            "etcdtop: a restore has stopped static pods, and starts them when it finishes. Their manifests are in {}",
            pods.stopped.display()
        );
    }
    let restore = MemberRestore::new(RestoreRequest {
        file: args.file.clone(),
        is_raw: args.raw,
        name: args.name.clone(),
        data_dir: args.data_dir.clone(),
        wal_dir: args.run.wal_dir.clone(),
        members: args.initial_cluster.iter().map(|text| parse_member(text)).collect::<Result<_>>()?,
        restore_id: args.restore_id.clone(),
        pods,
        moves_pods: args.static_pods,
        etcdutl: args.run.etcdutl.clone(),
        cache: cache_directory(),
        survivor: None,
        installation: all.as_ref().unwrap_or(settings).chosen_installation(),
        connection: all.as_ref().map(|all| all.connection_flags(&all.endpoints.value)).unwrap_or_default(),
        survey: SurveyOptions::new(all.as_ref().unwrap_or(settings)),
    })?;
    run_async(check_and_restore(settings, &args.run, &restore))
}

fn parse_member(text: &str) -> Result<(String, String)> {
    let (name, url) = text
        .split_once('=')
        .ok_or_else(|| usage_error!("--initial-cluster {text:?}: the format is NAME=PEER_URL"))?;
    Ok((name.to_owned(), url.to_owned()))
}

pub(in crate::cli) async fn check_and_restore(
    settings: &Settings,
    args: &RestoreRunArgs,
    restore: &MemberRestore,
) -> Result<Exit> {
    if let Some(progress) = restore.earlier_progress() {
        stderr_line!("etcdtop: an earlier run has not finished: {progress}");
    }
    let mut checks = RestoreChecks::new(restore, |line| stderr_line!("etcdtop: warning: {line}")).await;
    check_read_only(settings, args, &mut checks);
    let steps = RestoreAction::remaining(restore);
    let mut report = RestoreReport::new(restore, &steps, &checks);
    let finish =
        |report: &RestoreReport, text: &str, exit, reason| print_report(settings, report, text, exit, reason);
    let plan = format_plan(&report, args);
    if let Some(reason) = checks.first(CheckResult::Block) {
        if !args.dry_run && !settings.read_only.value {
            report_undo(checks.undo_earlier_run(restore));
        }
        return finish(&report, &plan, Exit::Refused, Some(reason));
    }
    if args.dry_run {
        let has_confirmation = (args.yes || args.confirm.is_some()) && !steps.is_empty();
        if has_confirmation && let Err(e) = confirm(args, &restore.name, &checks) {
            return finish(&report, &plan, Exit::Refused, Some(e.to_string().into()));
        }
        return finish(&report, &plan, Exit::Done, None);
    }
    if !steps.is_empty() {
        write_stderr(&plan);
        if let Err(reason) = confirm(args, &restore.name, &checks) {
            return finish(&report, "", Exit::Refused, Some(reason.to_string().into()));
        }
    }
    let run = match RestoreRun::start(restore, checks) {
        Ok(run) => run,
        Err(e @ RestoreRunError::Locked) => {
            return finish(&report, "", Exit::Refused, Some(e.to_string().into()));
        }
        Err(e) => return finish(&report, "", Exit::Failed, Some(e.to_string().into())),
    };
    for step in &steps {
        stderr_line!("step {} of {}: {}", report.steps_done + 1, steps.len(), step.title());
        match Box::pin(run.run_step(*step)).await {
            Ok(()) => report.steps_done += 1,
            Err(RestoreRunError::Refused { reason, undo }) => {
                report_undo(undo);
                let has_replaced = steps[..report.steps_done].contains(&RestoreAction::Replace);
                let exit = if has_replaced { Exit::Failed } else { Exit::Refused };
                return finish(&report, "", exit, Some(reason));
            }
            Err(e) => {
                let reason = format!("{e}. {}", restore.advice_after_failure());
                return finish(&report, "", Exit::Failed, Some(reason.into()));
            }
        }
    }
    report.set_done(restore);
    finish(&report, &format_result(&report), Exit::Done, None)?;
    run.finish()?;
    Ok(Exit::Done)
}

fn check_read_only(settings: &Settings, args: &RestoreRunArgs, checks: &mut RestoreChecks) {
    if settings.read_only.value {
        // A dry run is allowed in read-only mode.
        let reason = format!("read-only ({})", settings.read_only.origin);
        checks.block_or_warn(!args.dry_run, reason, "a restore needs a run without that setting");
    }
}

fn print_report(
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

/// The error says why the plan is not confirmed.
fn confirm(args: &RestoreRunArgs, name: &str, checks: &RestoreChecks) -> Result<()> {
    let remedy = format!("use --confirm {}", shell_quoted(name));
    let typed = match &args.confirm {
        Some(typed) => typed.clone(),
        None if args.yes && checks.first(CheckResult::Warn).is_some() => {
            bail!("--yes does not confirm a restore with a warning: read it, then {remedy}");
        }
        None if args.yes => return Ok(()),
        None if io::stdin().is_terminal() && io::stderr().is_terminal() => {
            write_stderr(&format!("Type {} and press Enter: ", printable(name)));
            io::stdin().lines().next().and_then(Result::ok).unwrap_or_default()
        }
        None => bail!("the plan was not confirmed: without a terminal, {remedy}"),
    };
    ensure!(typed.trim() == name, "you typed {typed:?}, not {name:?}: type that name, or {remedy}");
    Ok(())
}

fn format_plan(report: &RestoreReport, args: &RestoreRunArgs) -> String {
    let place = if report.data_dir.is_empty() { "the volumes of its pods" } else { &report.data_dir };
    let mut out = format!("Restore {} into {}\n", printable(&report.member), printable(place));
    out += &(format_copies(&report.copies, args.explain).iter().map(|line| format!("  {line}\n")).join(""));
    let details = report.details.iter().filter(|_| args.explain);
    for line in report.notes.iter().chain(details).flat_map(|note| wrap(&printable(note), WIDTH - 2)) {
        out += &format!("  {line}\n");
    }
    for (number, title) in (1..).zip(&report.steps) {
        out += &format!("{number:>7}  {title}\n");
    }
    let checks = report.checks.iter().filter(|check| args.explain || check.result != CheckResult::Pass);
    out + &format_checks(&checks.cloned().collect::<Vec<_>>(), WIDTH)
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
