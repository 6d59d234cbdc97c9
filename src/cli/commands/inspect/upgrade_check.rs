//! `etcdtop upgrade-check`: prints the findings before an upgrade, and the checks that are incomplete.

mod evidence;

use clap::Args;
use color_eyre::Result;
use itertools::Itertools;
use jiff::Timestamp;
use serde::Serialize;

use crate::cli::commands::diagnose::latest_snapshot;
use crate::cli::connect::{PolledCluster, output_format, settings_and_access};
use crate::cli::exit::{Exit, PluginStatus};
use crate::cli::global_args::GlobalArgs;
use crate::cli::output::{TextReport, Tone};
use crate::cli::runtime::run_async;
use crate::diagnose::upgrade::{UpgradeCheck, UpgradeEvidence, check_upgrade, default_target, not_visible};
use crate::keys::{KeyReader, TempDirectories};
use crate::model::cluster::upgrade::members_below;
use crate::model::version::{MinorVersion, Release};
use crate::model::{ClusterId, ConnectionFlags, MemberView, Ordered, Severity, UntrustedText};
use crate::ops::SnapshotLister;

#[derive(Args, Debug)]
pub struct UpgradeCheckArgs {
    /// The new minor version, such as 3.6 [default: the one after that of the oldest member]
    #[arg(long, value_name = "VERSION")]
    to: Option<MinorVersion>,
    /// Do not read a temporary snapshot of each 3.5 member. The member list of 3.6 is then not checked
    #[arg(long)]
    no_snapshots: bool,
}

#[derive(Serialize)]
struct UpgradeReport {
    at: Timestamp,
    cluster_id: Option<ClusterId>,
    versions: Vec<UntrustedText>,
    to: Option<String>,
    severity: Option<Severity>,
    complete: bool,
    checks: Vec<UpgradeCheck>,
    not_visible: Vec<&'static str>,
    order: Vec<String>,
}

pub fn run(global: &GlobalArgs, args: &UpgradeCheckArgs) -> Result<Exit> {
    let (settings, access) = settings_and_access(global)?;
    let report = run_async(async {
        let PolledCluster { poller, evidence, dialer } = PolledCluster::connect(&settings, access).await?;
        let target = args.to.or_else(|| default_target(&evidence));
        let backup = latest_snapshot(&settings, &evidence, &SnapshotLister::new(poller.handle())).await;
        let reader = KeyReader { poll: poller.handle(), dialer };
        let directories = (!args.no_snapshots).then(|| TempDirectories::from_settings(&settings));
        let facts = match target {
            Some(target) => {
                Box::pin(evidence::collect(&reader, &evidence, target, directories.as_ref())).await
            }
            None => UpgradeEvidence::default(),
        };
        let checks = check_upgrade(&evidence, &backup.sources(), target, &facts);
        let left = target.into_iter().flat_map(|to| members_below(&evidence, Release(to.0, to.1, 0)));
        Ok(UpgradeReport {
            at: evidence.at,
            cluster_id: evidence.cluster_id,
            versions: evidence.versions(),
            to: target.map(|to| to.to_string()),
            severity: checks.iter().filter_map(UpgradeCheck::severity).max(),
            complete: checks.iter().all(|check| check.not_checked.is_empty()),
            checks,
            not_visible: not_visible(&evidence, target),
            order: left.map(MemberView::label).collect(),
        })
    })?;
    report.text().print_as(output_format(&settings), &report)?;
    Ok(Exit::Plugin(report.status()))
}

impl UpgradeReport {
    fn status(&self) -> PluginStatus {
        let worst = self.severity.unwrap_or(Severity::Note);
        // A script that accepts warnings must not accept a check that could have been critical.
        if self.complete || worst == Severity::Critical { worst.into() } else { PluginStatus::Unknown }
    }

    fn text(&self) -> TextReport {
        let status = self.status();
        let (tone, result) = match status {
            PluginStatus::Critical => (Tone::Critical, "do not upgrade yet"),
            PluginStatus::Unknown => (Tone::Warning, "some checks are incomplete"),
            PluginStatus::Warning => (Tone::Warning, "read the warnings first"),
            PluginStatus::Ok => (Tone::Good, "these checks found no problem"),
        };
        let versions = match &self.to {
            Some(to) if !self.versions.is_empty() => {
                format!("from {} to {to}: ", self.versions.iter().join(", "))
            }
            _ => String::new(),
        };
        let mut out = TextReport::default();
        out.headline(tone, &status.to_string().to_uppercase(), versions + result);
        for check in &self.checks {
            let (tone, label) = describe_result(check);
            out.row(tone, label, format!("{}: {}", check.name, check.what));
            for reason in check.not_checked.iter().unique() {
                out.more(format!("not checked: {reason}"));
            }
        }
        out.row(Tone::Note, "note", "not visible to etcdtop:");
        for what in &self.not_visible {
            out.more(format!("- {what}"));
        }
        for f in self.checks.iter().flat_map(|c| &c.findings).ordered_by_key(|f| f.severity) {
            out.empty_line();
            out.row(f.severity, f.severity.as_str(), &f.line);
            for line in &f.evidence {
                out.more(line);
            }
            out.steps(&f.next, &ConnectionFlags::default());
        }
        if !self.order.is_empty() && matches!(status, PluginStatus::Ok | PluginStatus::Warning) {
            out.empty_line();
            out.row(Tone::Quiet, "order", format!("{} (followers first)", self.order.join(", ")));
            out.more("Upgrade one member at a time. Before the next one, wait until all are healthy and have no lag.");
        }
        out
    }
}

fn describe_result(check: &UpgradeCheck) -> (Tone, &'static str) {
    match check.severity() {
        None | Some(Severity::Note) if !check.not_checked.is_empty() => (Tone::Warning, "unknown"),
        Some(severity) => (severity.into(), severity.as_str()),
        None => (Tone::Good, "ok"),
    }
}
