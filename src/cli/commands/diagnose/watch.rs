//! `etcdtop diagnose --watch`: prints each change of the findings.

use std::sync::Arc;
use std::time::Duration;

use color_eyre::Result;
use color_eyre::eyre::eyre;
use jiff::Timestamp;
use serde::Serialize;
use tokio::time::Instant;

use super::findings::{short_line, short_observations};
use super::json::FindingJson;
use super::known_snapshot::latest_snapshot;
use crate::advice::next_step::Reader;
use crate::cli::collector::{Collector, HOST_TIMEOUT, Reach};
use crate::cli::connect::{endpoint_hint, output_format};
use crate::cli::exit::Exit;
use crate::cli::first_line::summary;
use crate::cli::output::{TextReport, Tone, is_stdout_closed, print_json};
use crate::config::{OutputFormat, Settings};
use crate::dashboard::state::Keymap;
use crate::diagnose::{Diagnosis, Finding, FindingChange, FindingKey, finding_of_verdict};
use crate::etcd::ConnectionOptions;
use crate::model::{ClusterEvidence, Sentence, VerdictKind, sentence};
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

/// What the text has shown so far.
#[derive(Default)]
struct WatchText {
    /// The name of the cluster.
    name: String,
    verdict: Option<VerdictKind>,
    worst: Option<FindingKey>,
}

impl WatchText {
    /// Returns a row for each change, and the steps of a new worst finding.
    fn follow(
        &mut self,
        view: &ClusterEvidence,
        diagnosis: &Diagnosis,
        changes: &[(FindingChange, Finding)],
    ) -> TextReport {
        let Diagnosis { verdict, findings, .. } = diagnosis;
        let mut out = TextReport::default();
        let time = view.at.strftime("%T").to_string();
        let worst = findings.first().filter(|f| f.is_problem());
        let new_worst = worst.filter(|f| self.worst.as_ref() != Some(&f.key));
        if self.verdict != Some(verdict.kind) {
            let mut text = sentence!("{}  {}", &verdict.headline, &self.name);
            // Otherwise the row of the finding has the reason.
            if new_worst.is_none() || finding_of_verdict(verdict, findings).is_none() {
                text.push(sentence!(": {}", summary(view, verdict, findings, 0)));
            }
            if self.verdict.is_none() {
                text.push(view.at.strftime(" (%F, UTC)").to_string());
            }
            out.row(verdict.kind, &time, text);
            self.verdict = Some(verdict.kind);
        }
        self.worst = worst.map(|f| f.key.clone());
        let mut last_change = None;
        for (change, f) in changes {
            if *change == FindingChange::Over {
                // A last resort is an offer, and no problem that could end.
                if f.is_problem() || !f.is_alternative() {
                    out.row(Tone::Good, &time, sentence!("over: {}", f.full_line()));
                }
            } else if new_worst.is_some_and(|worst| worst.key == f.key) {
                last_change = Some(change.to_string());
            } else {
                out.row(f.severity, &time, sentence!("{change}, {}: {}", f.severity.as_str(), short_line(f)));
            }
        }
        if let Some(f) = new_worst {
            let change = last_change.unwrap_or_else(|| "still".into());
            out.row(f.severity, &time, sentence!("{change}, {}: {}", f.severity.as_str(), f.line()));
            for observation in short_observations(view, f) {
                out.more(observation);
            }
            out.steps(&f.next, &view.connection);
        }
        out
    }
}

/// Prints new, changed and resolved findings until it is stopped, or its reader ends.
pub(super) async fn watch(
    settings: &Settings,
    access: ConnectionOptions,
    keys: &Keymap,
    notes: &mut Vec<Sentence>,
) -> Result<Exit> {
    let options = PollOptions::discover(settings, access).await?;
    let mut collector = Collector::start(settings, options).await?;
    collector.follow_lease_path(Reach::ClusterAndHost);
    collector.read_sources(Reach::ClusterAndHost, HOST_TIMEOUT).await;
    notes.extend(endpoint_hint(settings, &collector.view));
    let poll = collector.poll.handle();
    let mut views = collector.poll.views();
    let _host_task = poll.follow_host(HostDemand::Findings);
    let name = settings.cluster_name(collector.view.cluster_id);
    let mut text = WatchText { name, ..WatchText::default() };
    let lister = SnapshotLister::new(poll);
    let mut snapshot = latest_snapshot(settings, &collector.view, &lister).await;
    let mut interrupted = Vec::new();
    Box::pin(super::interrupted::add_finding(&mut interrupted, settings, &collector, &lister, keys)).await;
    for f in interrupted {
        notes.push(sentence!("{}; {}", f.line(), f.next.print(Reader::Shell, &collector.view.connection)));
    }
    let mut listed_at = Instant::now();
    let format = output_format(settings);
    loop {
        collector.follow_needed_usage().await;
        let view = Arc::clone(&collector.view);
        if listed_at.elapsed() > SNAPSHOT_INTERVAL {
            snapshot = latest_snapshot(settings, &view, &lister).await;
            listed_at = Instant::now();
        }
        let diagnosis = collector.diagnoser.follow(&view, &snapshot.sources());
        let changes = collector.diagnoser.take_changes(&diagnosis.findings, |_| true);
        if format == OutputFormat::Table {
            let mut out = text.follow(&view, &diagnosis, &changes);
            for note in notes.drain(..) {
                out.row(Tone::Note, "note", note);
            }
            out.print()?;
        } else {
            for note in notes.drain(..) {
                warning!("{note}");
            }
            for (event, finding) in &changes {
                print_json(&ChangeJson {
                    at: view.at,
                    event: *event,
                    finding: FindingJson::new(&view, finding, keys),
                })?;
            }
        }
        if is_stdout_closed() {
            return Ok(Exit::Done);
        }
        collector.follow_needed_clients();
        if views.changed().await.is_err() {
            return Err(eyre!("polling stopped after an internal error"));
        }
        let view = Arc::clone(&views.borrow_and_update());
        collector.set_view(view).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::output::StreamStyle;
    use crate::diagnose::{Diagnoser, Sources};
    use crate::model::MemberState;
    use crate::testing::{cluster_without_findings, with_state};

    #[test]
    fn each_change_has_one_row_and_only_a_new_worst_finding_has_steps() {
        let healthy = cluster_without_findings(3);
        let one_down = with_state(healthy.clone(), 2, MemberState::Refused, "connection refused");
        let two_down = with_state(one_down.clone(), 1, MemberState::Refused, "connection refused");
        let two_down = with_state(two_down, 0, MemberState::NoLeader, "no leader");
        let mut diagnoser = Diagnoser::default();
        let mut text = WatchText { name: "prod".into(), ..WatchText::default() };
        let mut out = TextReport::default();
        for view in [&healthy, &one_down, &one_down, &two_down, &two_down, &healthy] {
            let diagnosis = diagnoser.follow(view, &Sources::default());
            let changes = diagnoser.take_changes(&diagnosis.findings, |_| true);
            out.append(text.follow(view, &diagnosis, &changes));
        }
        insta::assert_snapshot!(out.render(StreamStyle { width: Some(80), has_color: false }));
    }
}
