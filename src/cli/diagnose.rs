//! `etcdtop diagnose`: prints the findings, worst first. The exit codes are those of monitoring plugins.

mod files;
mod hash_check;
mod hosts;
mod known_snapshot;
mod unconnected;
mod watch;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use color_eyre::Result;
use color_eyre::eyre::{WrapErr, ensure};
use jiff::Timestamp;
use serde::Serialize;
use tokio::time::{Instant, timeout_at};

use super::connect::{
    access, final_verdict, output_format, poll_cluster, require_one_cluster, settings, verdict_line, warn,
};
use super::exit::{Exit, PluginStatus};
use super::global_args::GlobalArgs;
use super::output::print_result;
use super::runtime::run_async;
use crate::config::{Settings, parse_duration};
use crate::dashboard::keymap;
use crate::dashboard::state::Keymap;
use crate::diagnose::{self, DiagnosisInput, Finding};
use crate::etcd::ConnectionOptions;
use crate::keys::{KeyReader, estimate_sizes};
use crate::model::copy_table::{CopyRow, format_copies};
use crate::model::hashes::HashCheck;
use crate::model::installation::InstallationKind;
use crate::model::member::join_labels;
use crate::model::next_step::NextStep;
use crate::model::units::age;
use crate::model::{ClusterId, ClusterView, MemberId, MemberState, Severity, Verdict, VerdictKind};
use crate::ops::SnapshotLister;
use crate::os::activity::Activity;
use crate::poll::PollOptions;
use crate::poll::history::ClusterHistory;
use hosts::HostJson;
pub(super) use known_snapshot::latest_snapshot;

/// Flags that need a cluster.
const CLUSTER_FLAGS: [&str; 4] = ["duration", "watch", "hashkv", "accept_change"];

// The comments of fields are the help texts of flags.
#[allow(clippy::doc_markdown)]
#[derive(Args, Debug)]
#[allow(clippy::struct_excessive_bools)] // independent flags
pub struct DiagnoseArgs {
    /// How long to observe the cluster for rates and latencies; 0s: only one poll
    #[arg(long = "for", value_name = "DURATION", default_value = "6s", value_parser = parse_observation_time)]
    pub duration: Duration,
    /// Keep running, and print a line when a finding appears, changes or disappears
    #[arg(long, conflicts_with = "duration")]
    pub watch: bool,
    /// Run a hash check too (writes through a member wait while it computes the hash)
    #[arg(long, conflicts_with = "watch")]
    pub hashkv: bool,
    /// Print the evidence and the meaning of each finding, and disk, flags and log of members on this host
    #[arg(long)]
    pub explain: bool,
    /// Accept that the cluster has a lower revision or another id than at earlier runs
    #[arg(long, conflicts_with = "watch")]
    pub accept_change: bool,
    /// Check the WAL and the db in this data directory, without a connection
    #[arg(long, value_name = "DIR", conflicts_with_all = CLUSTER_FLAGS)]
    pub data_dir: Option<PathBuf>,
    /// The --wal-dir of etcd, if its WAL is not in the data directory
    #[arg(long, value_name = "DIR", requires = "data_dir")]
    pub wal_dir: Option<PathBuf>,
    /// Judge these logs of etcd (also gzip; - for standard input), without a connection
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with_all = CLUSTER_FLAGS)]
    pub log: Vec<PathBuf>,
}

fn parse_observation_time(text: &str) -> Result<Duration> {
    let time = parse_duration(text)?;
    ensure!(time <= Duration::from_secs(24 * 3_600), "must be at most 24h; --watch has no limit");
    Ok(time)
}

#[derive(Serialize)]
pub(super) struct FindingJson<'a> {
    name: &'static str,
    severity: Severity,
    member_id: Option<MemberId>,
    member: Option<String>,
    subject: Option<&'a str>,
    line: &'a str,
    evidence: &'a [String],
    /// The names of the findings that this one replaces.
    explains: BTreeSet<&'static str>,
    /// Empty unless the cause is unknown.
    clues: &'a [String],
    meaning: &'static str,
    next: String,
    /// The key for the next step on the dashboard.
    key: Option<String>,
    /// The command for the next step, with the connection flags of this run.
    command: Option<String>,
    steps: Vec<InstructionJson<'a>>,
    copies: &'a [CopyRow],
}

#[derive(Serialize)]
struct InstructionJson<'a> {
    host: Option<&'a str>,
    text: &'a str,
    command: Option<String>,
}

#[derive(Serialize)]
pub(super) struct DiagnosisJson<'a> {
    at: Timestamp,
    cluster_id: Option<ClusterId>,
    installation: InstallationKind,
    verdict: VerdictKind,
    reason: &'a str,
    severity: Option<Severity>,

    observed_seconds: f64,
    /// Whether there are rates and latencies. They need two scrapes.
    measured: bool,
    findings: Vec<FindingJson<'a>>,
    hashes: Option<&'a HashCheck>,
    hashes_error: Option<String>,
    hosts: Vec<HostJson<'a>>,
}

pub(super) struct Diagnosis<'k> {
    /// The output names the key of each next step.
    keys: &'k Keymap,
    pub(super) view: Arc<ClusterView>,
    history: ClusterHistory,
    pub(super) verdict: Verdict,
    pub(super) findings: Vec<Finding>,
    /// The result of the hash check, or why it failed. `None` if it was not requested.
    hashes: Option<Result<HashCheck>>,
}

pub(super) fn run(global: &GlobalArgs, args: &DiagnoseArgs) -> Result<Exit> {
    if args.data_dir.is_some() || !args.log.is_empty() {
        return files::run(global, args);
    }
    let settings = settings(global)?;
    let keys = keymap(&settings)?;
    warn(&settings);
    if global.prometheus.as_ref().is_some_and(|url| !url.is_empty()) {
        stderr_line!(
            "etcdtop: diagnose connects to one cluster and does not use --prometheus; for its fleet, add --all-contexts"
        );
    }
    let access = access(&settings)?;
    if args.watch {
        return run_async(watch::watch(&settings, access, &keys));
    }
    let diagnosis = run_async(observe(&settings, access, args, &keys, Evidence::ClusterAndHost))?;
    let text = diagnosis.format_table(args.explain);
    print_result(output_format(&settings), &text, &diagnosis.json())?;
    Ok(diagnosis.exit())
}

/// What a diagnosis reads.
#[derive(Clone, Copy)]
pub(super) enum Evidence {
    Cluster,
    ClusterAndHost,
}

/// Polls a cluster for the time of `--for`, and diagnoses it.
pub(super) async fn observe<'k>(
    settings: &Settings,
    access: ConnectionOptions,
    args: &DiagnoseArgs,
    keys: &'k Keymap,
    evidence: Evidence,
) -> Result<Diagnosis<'k>> {
    let reads_host = matches!(evidence, Evidence::ClusterAndHost);
    let mut options = match PollOptions::discover(settings, access.clone()).await {
        Err(error) if reads_host => Box::pin(unconnected::poll_options(settings, access, error)).await?,
        options => options?,
    };
    // Rates need two scrapes within this time.
    options.metrics_interval = options
        .metrics_interval
        .map(|interval| interval.min(args.duration.mul_f64(0.8)).max(Duration::from_millis(500)));
    let dialer = options.dialer.clone();
    let (poll, mut view) = poll_cluster(settings, options).await?;
    let mut history = ClusterHistory::default();
    history.push(&view);
    let mut views = poll.views();
    if reads_host {
        // The load of a disk needs two readings.
        poll.handle().read_host(Arc::clone(&view)).await;
    }
    let _activity = Activity::new("observing the cluster");
    let end = Instant::now() + args.duration;
    while let Ok(Ok(())) = timeout_at(end, views.changed()).await {
        view = Arc::clone(&views.borrow_and_update());
        history.push(&view);
    }
    require_one_cluster(&view)?;
    if args.accept_change {
        poll.handle()
            .accept_change(Arc::make_mut(&mut view))
            .await
            .wrap_err("the change was not accepted")?;
    }
    if reads_host {
        view = poll.handle().read_host_and_logs(view).await;
        view = poll.handle().inspect_host(view).await;
        if poll.handle().has_stalled_inspection() {
            stderr_line!(
                "etcdtop: warning: the etcd of this host was not checked, because reading its files hangs: check its disk"
            );
        }
    }
    let hashes = if args.hashkv {
        Some(hash_check::run(settings, &view, &poll.handle(), &dialer).await)
    } else {
        None
    };
    let compared = hashes.as_ref().and_then(|h| h.as_ref().ok());
    if let Some(check) = compared
        && let Err(e) = hash_check::store(settings, &view, check).await
    {
        stderr_line!(
            "etcdtop: warning: later snapshots will not know the result of the hash check, so run it again: {e}"
        );
    }
    let snapshot = latest_snapshot(settings, &view, &SnapshotLister::new(poll.handle())).await;
    let sizes = if reads_host
        && view.has_no_space()
        && let Ok(member) = (KeyReader { poll: poll.handle(), dialer }).connect().await
    {
        Box::pin(estimate_sizes(&member)).await
    } else {
        None
    };
    let input =
        DiagnosisInput { hashes: compared, size_estimate: sizes.as_ref(), ..snapshot.input(&view, &history) };
    let findings = diagnose::findings(&input);
    let verdict = final_verdict(&view, &findings);
    Ok(Diagnosis { keys, view, history, verdict, findings, hashes })
}

impl<'k> Diagnosis<'k> {
    /// Creates the diagnosis of one view, without rates and hashes.
    pub(super) fn from_findings(
        keys: &'k Keymap,
        view: ClusterView,
        verdict: Verdict,
        findings: Vec<Finding>,
    ) -> Self {
        Self {
            keys,
            view: Arc::new(view),
            history: ClusterHistory::default(),
            verdict,
            findings,
            hashes: None,
        }
    }

    pub(super) fn json(&self) -> DiagnosisJson<'_> {
        DiagnosisJson {
            at: self.view.at,
            cluster_id: self.view.cluster_id,
            installation: self.view.installation().kind,
            verdict: self.verdict.kind,
            reason: &self.verdict.reason,
            severity: self.findings.first().map(|f| f.severity),
            observed_seconds: (self.history.span().as_secs_f64() * 10.0).round() / 10.0,
            measured: self.has_rates(),
            findings: self.findings.iter().map(|f| FindingJson::new(&self.view, f, self.keys)).collect(),
            hashes: self.hashes.as_ref().and_then(|h| h.as_ref().ok()),
            hashes_error: self.hashes.as_ref().and_then(|h| h.as_ref().err()).map(ToString::to_string),
            hosts: self.view.members.iter().filter_map(|m| HostJson::from_member(&self.view, m)).collect(),
        }
    }

    /// Whether a member was scraped twice, so that there are rates and latencies.
    fn has_rates(&self) -> bool {
        let mut members = self.view.members.iter().filter_map(|m| m.id);
        members.any(|id| self.history.window(id, Duration::from_secs(60)).is_some())
    }

    /// An unreachable cluster is critical for a monitoring system, not unknown.
    pub(super) fn exit(&self) -> Exit {
        let mut worst = self.findings.first().map(|f| f.severity);
        // If the data could not be compared, the result is unknown, not ok.
        if self.hashes.as_ref().is_some_and(|h| !h.as_ref().is_ok_and(HashCheck::all_same)) {
            worst = worst.max(Some(Severity::Warning));
        }
        let is_all_out_of_reach = self.view.members.iter().all(|m| m.state == MemberState::OutOfReach);
        Exit::Plugin(match (worst, self.verdict.kind) {
            (_, VerdictKind::Unreachable) if is_all_out_of_reach => PluginStatus::Unknown,
            (Some(Severity::Critical), _) | (_, VerdictKind::Unreachable) => PluginStatus::Critical,
            // A degraded cluster without a finding is still a warning.
            (Some(Severity::Warning), _) | (_, VerdictKind::Degraded | VerdictKind::Warning) => {
                PluginStatus::Warning
            }
            (_, VerdictKind::Connecting) => PluginStatus::Unknown,
            _ => PluginStatus::Ok,
        })
    }

    fn format_table(&self, explain: bool) -> String {
        let mut out = verdict_line(&self.verdict) + "\n";
        match &self.hashes {
            Some(Ok(comparison)) => out.push_str(&format!("{}\n", comparison.describe())),
            Some(Err(reason)) => out.push_str(&format!("the hash check failed: {reason}\n")),
            None => {}
        }
        let has_rates = self.has_rates();
        let round_trips =
            self.view.members.iter().filter_map(|m| m.metrics.as_ref()).flat_map(|m| &m.peer_rtt);
        let has_round_trips = round_trips.into_iter().any(|(_, histogram)| histogram.count() > 0);
        if self.findings.is_empty() {
            out.push_str(&format!(
                "no findings in {}: checked members, quorum, alarms, space, lag, versions{}\n",
                age(self.history.span()),
                match (has_rates, has_round_trips) {
                    (true, true) => ", disks, network, requests",
                    (true, false) => ", disks, requests",
                    (false, _) => "",
                }
            ));
        }
        if !has_rates {
            out += "not checked: fsync, commit, round trips, requests (they need two scrapes of /metrics)\n";
        } else if !has_round_trips && self.view.member_count() > 1 {
            out += "not checked: round trips (etcd has not measured one yet)\n";
        }
        out += &describe_unseen(&self.view);
        out.extend(hosts::describe_unread_logs(&self.view));
        let kind = self.view.installation().kind;
        if kind != InstallationKind::Unknown {
            out += &format!("installation: {kind}\n");
        }
        out += &format_findings(&self.view, &self.findings, self.keys, explain);
        if explain {
            out += &hosts::format_cpu(&self.view, &self.history);
            out += &hosts::format_table(&self.view);
        }
        out
    }
}

fn format_findings(view: &ClusterView, findings: &[Finding], keys: &Keymap, explain: bool) -> String {
    let mut out = String::new();
    let mut has_table = false;
    let mut printed_clues = BTreeSet::new();
    for f in findings {
        out.push_str(&format!("\n{:<8}  {}\n", f.severity.as_str(), f.line));
        // All repairs of a host have the same table.
        if !f.next.copies().is_empty() && !has_table {
            has_table = true;
            out += &format!("\n{}\n\n", format_copies(f.next.copies(), explain).join("\n"));
        }
        out += &format_steps(view, &f.next, keys);
        // Problems without a known cause often have the same clues.
        for (index, clue) in
            f.clues.iter().enumerate().filter(|(index, clue)| *index == 0 || printed_clues.insert(*clue))
        {
            out.push_str(&format!("  {:7}{clue}\n", if index == 0 { "cause:" } else { "" }));
        }
        if explain {
            for line in f.evidence.iter().map(String::as_str).chain([f.meaning]) {
                out.push_str(&format!("  {line}\n"));
            }
            out.push_str(&format!("  name: {}\n", f.key.rule.as_str()));
        }
    }
    out
}

fn format_steps(view: &ClusterView, next: &NextStep, keys: &Keymap) -> String {
    let text = next.lines(&view.connection).join("\n") + "\n";
    let with_key = next.steps().iter().find(|step| step.action().is_some());
    match (with_key.and_then(|step| step.command(&view.connection)), keys.of_step(next)) {
        (Some(command), Some(key)) => {
            text.replace(&format!("{command}\n"), &format!("{command}  # key {key} in the dashboard\n"))
        }
        _ => text,
    }
}

impl<'a> FindingJson<'a> {
    fn new(view: &ClusterView, f: &'a Finding, keys: &Keymap) -> Self {
        Self {
            name: f.key.rule.as_str(),
            severity: f.severity,
            member_id: f.key.member,
            member: f.key.member.map(|id| view.name_of(id)),
            subject: f.key.subject.as_deref(),
            line: &f.line,
            evidence: &f.evidence,
            explains: f.merged.iter().skip(1).map(|effect| effect.key.rule.as_str()).collect(),
            clues: &f.clues,
            meaning: f.meaning,
            copies: f.next.copies(),
            next: f.next.to_string(),
            key: keys.of_step(&f.next),
            command: f.next.command(&view.connection),
            steps: f
                .next
                .steps()
                .iter()
                .map(|step| InstructionJson {
                    host: step.host.as_deref(),
                    text: &step.text,
                    command: step.command(&view.connection),
                })
                .collect(),
        }
    }
}

/// Returns a line for each thing that the installation does not show to this host.
fn describe_unseen(view: &ClusterView) -> String {
    let row = view.installation().row();
    let only_grpc = join_labels(view.responding().filter(|m| m.serves_only_grpc()));
    let hidden = view.out_of_reach_names();
    let lines = [
        (!only_grpc.is_empty()).then(|| format!("/metrics of {only_grpc} (not on the client port)")),
        row.hidden_members.filter(|_| !hidden.is_empty()).map(|reason| format!("{hidden} ({reason})")),
        row.embedded_in.map(|name| format!("memory (etcd shares its process with {name})")),
    ];
    lines.into_iter().flatten().fold(String::new(), |out, line| out + "not checked: " + &line + "\n")
}

#[cfg(test)]
mod tests {
    use crate::cli::args::Cli;
    use crate::model::next_step::{Action, ConnectionFlags, NextStep};

    #[test]
    fn commands_of_findings_exist() {
        for action in [
            Action::Compact(1_000),
            Action::Defragment,
            Action::Disarm,
            Action::HashCheck,
            Action::MoveLeader("m1".into()),
            Action::Recover,
            Action::SaveSnapshot,
            Action::ShowSizes,
            Action::ShowWriters,
            Action::VerifySnapshot(None),
        ] {
            let command =
                NextStep::with_action("", action).command(&ConnectionFlags::of_endpoints("a:1")).unwrap();
            let parsed = Cli::grammar().try_get_matches_from(command.split(' '));
            assert!(parsed.is_ok(), "{command}: {parsed:?}");
        }
    }
}
