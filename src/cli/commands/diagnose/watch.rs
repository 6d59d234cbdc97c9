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
use super::layout::fit_to_terminal;
use super::text::format_steps;
use crate::cli::collector::{Collector, Reach};
use crate::cli::connect::{output_format, verdict_line};
use crate::cli::exit::Exit;
use crate::cli::output::{indented, print, print_result};
use crate::config::{OutputFormat, Settings};
use crate::dashboard::state::Keymap;
use crate::diagnose::{Diagnoser, Diagnosis, Finding, LifeStage, RuleId};
use crate::etcd::ConnectionOptions;
use crate::model::{MemberState, Severity, VerdictKind};
use crate::ops::SnapshotLister;
use crate::poll::{HostDemand, PollOptions};

/// How often the snapshot directory is read.
const SNAPSHOT_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, PartialEq, Eq, Serialize, strum::Display)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
enum FindingChange {
    Found,
    Worse,
    Better,
    Over,
}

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
    let mut shown: Vec<Finding> = Vec::new();
    let mut shown_verdict: Option<VerdictKind> = None;
    let lister = SnapshotLister::new(poll);
    let mut snapshot = latest_snapshot(settings, &collector.view, &lister).await;
    let mut listed_at = Instant::now();
    let format = output_format(settings);
    loop {
        let view = Arc::clone(&collector.view);
        let time = view.at.strftime("%Y-%m-%dT%H:%M:%SZ");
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
            print(&fit_to_terminal(&format!("{time}  {}\n", verdict_line(&verdict))))?;
        }
        for (event, finding) in update_shown(&mut shown, findings, &collector.diagnoser) {
            let next = match event {
                FindingChange::Over => String::new(),
                _ => format_steps(&view, &finding.next, keys) + &indented(&finding.observations),
            };
            let text = format!(
                "{time}  {event:<7}  {:<8}  {}\n{next}",
                finding.severity.as_str(),
                finding.full_line()
            );
            let finding = FindingJson::new(&view, &finding, keys);
            print_result(format, &fit_to_terminal(&text), &ChangeJson { at: view.at, event, finding })?;
        }
        collector.follow_clients();
        if views.changed().await.is_err() {
            return Err(eyre!("polling stopped after an internal error"));
        }
        collector.view = Arc::clone(&views.borrow_and_update());
    }
}

/// Returns the findings that are new, have become worse or better, or have ended. A new value is not a change.
/// `shown` keeps a finding until it ends, also while a worse problem hides it.
fn update_shown(
    shown: &mut Vec<Finding>,
    findings: Vec<Finding>,
    diagnoser: &Diagnoser,
) -> Vec<(FindingChange, Finding)> {
    let mut changes = Vec::new();
    let mut open = Vec::new();
    for old in shown.drain(..) {
        match diagnoser.follow_up(&old) {
            Some(now) if now.life.stage == LifeStage::Ended => changes.push((FindingChange::Over, now)),
            Some(now) => open.push(Finding { key: now.key, ..old }),
            None if findings.iter().flat_map(Finding::parts).any(|f| f.key == old.key) => open.push(old),
            // A worse finding has replaced it.
            None if old.parts()[0].can_end() => {}
            None => changes.push((FindingChange::Over, old)),
        }
    }
    for f in &findings {
        match open.extract_if(.., |old| old.key == f.key).map(|old| weight(&old)).max() {
            None => changes.push((FindingChange::Found, f.clone())),
            Some(before) if before < weight(f) => changes.push((FindingChange::Worse, f.clone())),
            Some(before) if before > weight(f) => changes.push((FindingChange::Better, f.clone())),
            Some(_) => {}
        }
    }
    *shown = [open, findings].concat();
    changes
}

/// An incident also gets worse when another member fails in it, or when it becomes an outage.
fn weight(finding: &Finding) -> (Severity, usize) {
    let failures = finding
        .parts()
        .iter()
        .filter(|part| part.key.rule.is_outage() || part.key.rule == RuleId::MemberNotServing);
    (finding.severity, failures.map(|part| part.members.len().max(1)).sum())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::diagnose::Sources;
    use crate::testing::{cluster_without_findings, with_state};

    #[test]
    fn member_that_fails_in_an_outage_is_a_change() {
        let mut diagnoser = Diagnoser::default();
        let mut shown = Vec::new();
        for (responding, expected) in [(2, "found"), (2, ""), (1, "worse"), (2, "better")] {
            let state = |i| if i < responding { MemberState::NoLeader } else { MemberState::Refused };
            let view =
                (0..5).fold(cluster_without_findings(5), |view, i| with_state(view, i, state(i), "why"));
            let findings = diagnoser.follow(&view, &Sources::default()).findings;
            let changes = update_shown(&mut shown, findings, &diagnoser);
            assert_eq!(changes.first().map(|(change, _)| change.to_string()).unwrap_or_default(), expected);
        }
    }
}
