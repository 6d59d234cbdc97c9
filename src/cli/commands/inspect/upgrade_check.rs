//! `etcdtop upgrade-check`: prints the findings before an upgrade, and the checks that are incomplete.

mod evidence;

use std::cmp::Reverse;

use clap::Args;
use color_eyre::Result;
use itertools::Itertools;
use jiff::Timestamp;
use serde::Serialize;

use crate::cli::commands::diagnose::latest_snapshot;
use crate::cli::connect::{PolledCluster, output_format, settings_and_access};
use crate::cli::exit::{Exit, PluginStatus};
use crate::cli::global_args::GlobalArgs;
use crate::cli::output::{prefixed, print_result, table};
use crate::cli::runtime::run_async;
use crate::diagnose::upgrade::{UpgradeCheck, UpgradeEvidence, check_upgrade, default_target, not_visible};
use crate::keys::{KeyReader, TempDirectories};
use crate::model::cluster::upgrade::members_below;
use crate::model::version::{MinorVersion, Release};
use crate::model::{ClusterId, ConnectionFlags, MemberView, Severity, UntrustedText};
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
        let PolledCluster { poller, view, dialer } = PolledCluster::connect(&settings, access).await?;
        let target = args.to.or_else(|| default_target(&view));
        let backup = latest_snapshot(&settings, &view, &SnapshotLister::new(poller.handle())).await;
        let reader = KeyReader { poll: poller.handle(), dialer };
        let directories = (!args.no_snapshots).then(|| TempDirectories::from_settings(&settings));
        let evidence = match target {
            Some(target) => Box::pin(evidence::collect(&reader, &view, target, directories.as_ref())).await,
            None => UpgradeEvidence::default(),
        };
        let checks = check_upgrade(&view, &backup.sources(), target, &evidence);
        let left = target.into_iter().flat_map(|to| members_below(&view, Release(to.0, to.1, 0)));
        Ok(UpgradeReport {
            at: view.at,
            cluster_id: view.cluster_id,
            versions: view.versions(),
            to: target.map(|to| to.to_string()),
            severity: checks.iter().filter_map(UpgradeCheck::severity).max(),
            complete: checks.iter().all(|check| check.not_checked.is_empty()),
            checks,
            not_visible: not_visible(&view, target),
            order: left.map(MemberView::label).collect(),
        })
    })?;
    print_result(output_format(&settings), &report.format_table(), &report)?;
    Ok(Exit::Plugin(report.status()))
}

impl UpgradeReport {
    const fn status(&self) -> PluginStatus {
        if matches!(self.severity, Some(Severity::Critical)) {
            return PluginStatus::Critical;
        }
        // A script that accepts warnings must not accept a check that could have been critical.
        if !self.complete {
            return PluginStatus::Unknown;
        }
        match self.severity {
            Some(Severity::Warning) => PluginStatus::Warning,
            _ => PluginStatus::Ok,
        }
    }

    fn format_table(&self) -> String {
        let result = match self.status() {
            PluginStatus::Critical => "do not upgrade yet",
            PluginStatus::Unknown => "some checks are incomplete",
            PluginStatus::Warning => "read the warnings first",
            PluginStatus::Ok => "these checks found no problem",
        };
        let mut out = match &self.to {
            Some(to) if !self.versions.is_empty() => {
                format!("from {} to {to}: {result}\n\n", self.versions.iter().join(", "))
            }
            _ => format!("{result}\n\n"),
        };
        let rows = self.checks.iter().map(|c| [c.name, describe_result(c), c.what].map(str::to_owned));
        out += &table(&["CHECK", "RESULT", "DESCRIPTION"], rows, &[]);
        for f in self.checks.iter().flat_map(|c| &c.findings).sorted_by_key(|f| Reverse(f.severity)) {
            out += &format!("\n{:<8}  {}\n", f.severity.as_str(), f.line);
            out.extend(f.evidence.iter().map(|line| format!("          - {line}\n")));
            out += &prefixed("", f.next.rows(&ConnectionFlags::default()));
        }
        if !self.complete {
            out += "\nNot checked:\n";
        }
        for check in &self.checks {
            out += &prefixed(&format!("- {}: ", check.name), check.not_checked.iter().unique());
        }
        out += "\nNot visible to etcdtop:\n";
        out.extend(self.not_visible.iter().map(|what| format!("- {what}\n")));
        if !self.order.is_empty() && matches!(self.status(), PluginStatus::Ok | PluginStatus::Warning) {
            out += &format!("\nOrder, followers first: {}\n", self.order.join(", "));
            out += "Upgrade one member at a time. Before the next one, wait until all are healthy and have \
                no lag.\n";
        }
        out
    }
}

fn describe_result(check: &UpgradeCheck) -> &'static str {
    match check.severity() {
        None | Some(Severity::Note) if !check.not_checked.is_empty() => "incomplete",
        Some(severity) => severity.as_str(),
        None => "nothing found",
    }
}
