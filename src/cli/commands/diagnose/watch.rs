//! `etcdtop diagnose --watch`: prints each change of the findings.

use std::sync::Arc;
use std::time::Duration;

use color_eyre::Result;
use color_eyre::eyre::eyre;
use jiff::Timestamp;
use serde::Serialize;
use tokio::time::Instant;

use super::json::FindingJson;
use super::known_snapshot::latest_snapshot;
use super::layout::{paragraphs, row};
use super::text::format_steps;
use crate::cli::collector::{Collector, Reach};
use crate::cli::connect::{output_format, verdict_line};
use crate::cli::exit::Exit;
use crate::cli::output::{print, print_result};
use crate::config::{OutputFormat, Settings};
use crate::dashboard::state::Keymap;
use crate::diagnose::{Diagnosis, FindingChange};
use crate::etcd::ConnectionOptions;
use crate::model::{MemberState, VerdictKind};
use crate::ops::SnapshotLister;
use crate::poll::{HostDemand, PollOptions};

/// How often the snapshot directory is read.
const SNAPSHOT_INTERVAL: Duration = Duration::from_secs(30);

/// A line of `diagnose --watch -o jsonl`.
#[derive(Serialize)]
struct ChangeJson<'a> {
    at: Timestamp,
    event: FindingChange,
    finding: FindingJson<'a>,
}

/// Prints new, changed and resolved findings until it is stopped.
pub(super) async fn watch(settings: &Settings, access: ConnectionOptions, keys: &Keymap) -> Result<Exit> {
    let options = PollOptions::discover(settings, access).await?;
    let mut collector = Collector::once(settings, options, Reach::ClusterAndHost).await?;
    let poll = collector.poll.handle();
    let mut views = collector.poll.views();
    let _host_task = poll.follow_host(HostDemand::Findings);
    let mut shown_verdict: Option<VerdictKind> = None;
    let lister = SnapshotLister::new(poll);
    let mut snapshot = latest_snapshot(settings, &collector.view, &lister).await;
    let mut listed_at = Instant::now();
    let format = output_format(settings);
    loop {
        collector.follow_needed_usage().await;
        let view = Arc::clone(&collector.view);
        let time = view.at.strftime("%Y-%m-%dT%H:%M:%SZ").to_string();
        if listed_at.elapsed() > SNAPSHOT_INTERVAL {
            snapshot = latest_snapshot(settings, &view, &lister).await;
            listed_at = Instant::now();
        }
        if view.has_member_in(MemberState::Defragmenting) {
            collector.read_operations().await;
        }
        let sources = collector.complete(snapshot.sources());
        let Diagnosis { verdict, findings, .. } = collector.diagnoser.follow(&view, &sources);
        if shown_verdict.replace(verdict.kind) != Some(verdict.kind) && format == OutputFormat::Table {
            print(&row(&[&time], verdict_line(&verdict)))?;
        }
        for (event, finding) in collector.diagnoser.take_changes(&findings, |_| true) {
            let next = match event {
                FindingChange::Over => String::new(),
                _ => format_steps(&view, &finding.next, keys) + &paragraphs("  ", finding.all_observations()),
            };
            let change = format!("{event:<7}  {:<8}", finding.severity.as_str());
            let text = row(&[&time, &change], finding.full_line()) + &next;
            let finding = FindingJson::new(&view, &finding, keys);
            print_result(format, &text, &ChangeJson { at: view.at, event, finding })?;
        }
        collector.follow_needed_clients();
        if views.changed().await.is_err() {
            return Err(eyre!("polling stopped after an internal error"));
        }
        collector.view = Arc::clone(&views.borrow_and_update());
    }
}
