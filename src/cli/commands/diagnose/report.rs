//! The result of `diagnose`, its JSON and its exit code.

use std::time::Duration;

use color_eyre::Result;
use itertools::Itertools;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use serde::Serialize;

use super::findings::has_short_steps;
use super::hosts::HostJson;
use super::json::{FindingJson, SignalJson};
use crate::cli::exit::{Exit, PluginStatus};
use crate::dashboard::state::Keymap;
use crate::diagnose::history::ClusterHistory;
use crate::diagnose::host_rows::{HostRow, host_rows};
use crate::diagnose::readings::Reading;
use crate::diagnose::readings::resources::MemberResources;
use crate::diagnose::{Diagnosis, Finding, NotRead, list_recent_events};
use crate::model::cluster::hashes::HashCheck;
use crate::model::host::usage::KernelMessage;
use crate::model::installation::InstallationKind;
use crate::model::metrics::{NOW, RECENT};
use crate::model::units::time_between;
use crate::model::{
    ClusterEvidence, ClusterId, Event, MemberState, MemberView, Sentence, Severity, Verdict, VerdictKind,
};

pub struct DiagnosisReport<'k> {
    /// JSON and `--explain` name the key of each next step.
    pub(super) keys: &'k Keymap,
    /// Empty if nothing identifies the cluster.
    pub(super) name: String,
    /// How the cluster was chosen.
    pub(super) origin: String,
    pub diagnosis: Diagnosis,
    pub snapshot_age: Option<Duration>,
    pub(super) recent: Vec<Event>,
    pub(super) not_read: Vec<NotRead>,
    /// Trouble of etcdtop itself, such as the warnings of its settings.
    pub(super) notes: Vec<Sentence>,
    /// The time of the first poll.
    pub(super) observed_since: Option<Timestamp>,
    observed: Duration,
    /// Whether a member was scraped twice.
    pub(super) has_rates: bool,
    /// The result of the hash check, or why it failed. `None` if it was not requested.
    pub(super) hashes: Option<Result<HashCheck>>,
    pub(super) client_access: Vec<HostRow>,
}

#[derive(Serialize)]
pub struct DiagnosisJson<'a> {
    at: Timestamp,
    cluster_id: Option<ClusterId>,
    installation: InstallationKind,
    verdict: VerdictKind,
    reason: String,
    severity: Option<Severity>,
    observed_seconds: f64,
    measured: bool,
    findings: Vec<FindingJson<'a>>,
    /// Indexes in `findings`.
    findings_with_steps: Vec<usize>,
    ended_findings: Vec<FindingJson<'a>>,
    kernel_messages: Option<Vec<&'a KernelMessage>>,
    signals: Vec<SignalJson>,
    recent: Vec<RecentJson>,
    not_read: &'a [NotRead],
    snapshot_age_seconds: Option<u64>,
    hashes: Option<&'a HashCheck>,
    hashes_error: Option<String>,
    hosts: Vec<HostJson<'a>>,
    this_host: Option<ThisHost>,
    client_access: &'a [HostRow],
}

#[derive(Serialize)]
struct RecentJson {
    at: Timestamp,
    first_at: Timestamp,
    is_span: bool,
    count: u64,
    member: String,
    text: String,
}

impl RecentJson {
    fn new(evidence: &ClusterEvidence, event: &Event) -> Self {
        Self {
            at: event.at,
            first_at: event.time.earliest,
            is_span: event.is_span,
            count: event.count,
            member: event.subject(evidence),
            text: event.line.to_string(),
        }
    }
}

#[derive(Serialize)]
struct ThisHost {
    member: String,
    rows: Vec<HostRow>,
}

impl<'k> DiagnosisReport<'k> {
    pub fn new(keys: &'k Keymap, diagnosis: Diagnosis) -> Self {
        Self {
            keys,
            name: String::new(),
            origin: String::new(),
            notes: Vec::new(),
            observed_since: None,
            diagnosis,
            recent: Vec::new(),
            not_read: Vec::new(),
            observed: Duration::ZERO,
            has_rates: false,
            hashes: None,
            snapshot_age: None,
            client_access: Vec::new(),
        }
    }

    /// Adds the events of the last hour, and how long the cluster was observed.
    pub(super) fn with_history(mut self, history: &ClusterHistory) -> Self {
        let evidence = self.diagnosis.evidence();
        let mut members = evidence.members.iter().filter_map(|m| m.id);
        self.has_rates = members.any(|id| !history.scrape_window(evidence, id, NOW).is_empty());
        self.recent = list_recent_events(&self.diagnosis, history);
        self.observed_since = history.started_at();
        self.observed = history.span();
        self
    }

    pub(super) fn evidence(&self) -> &ClusterEvidence {
        self.diagnosis.evidence()
    }

    pub(super) const fn verdict(&self) -> &Verdict {
        self.diagnosis.verdict()
    }

    pub(super) fn findings(&self) -> &[Finding] {
        self.diagnosis.findings()
    }

    /// The report of a cluster from Prometheus lists no signals.
    pub(super) fn signals(&self) -> &[Reading] {
        if self.evidence().is_from_prometheus { &[] } else { self.diagnosis.signals() }
    }

    pub fn json(&self) -> DiagnosisJson<'_> {
        DiagnosisJson {
            at: self.evidence().at,
            cluster_id: self.evidence().cluster_id,
            installation: self.evidence().installation().kind,
            verdict: self.verdict().kind,
            reason: self.verdict().reason.to_string(),
            severity: self.findings().first().map(|f| f.severity),
            observed_seconds: (self.observed.as_secs_f64() * 10.0).round() / 10.0,
            measured: self.has_rates,
            findings: self
                .findings()
                .iter()
                .map(|f| FindingJson::new(self.evidence(), f, self.keys))
                .collect(),
            findings_with_steps: self
                .findings()
                .iter()
                .positions(|f| has_short_steps(f, self.findings()))
                .collect(),
            ended_findings: self
                .diagnosis
                .ended()
                .iter()
                .map(|f| FindingJson::new(self.evidence(), f, self.keys))
                .collect(),
            kernel_messages: self.kernel_messages(),
            signals: self.signals().iter().map(|reading| SignalJson::new(self.evidence(), reading)).collect(),
            recent: self.recent.iter().map(|event| RecentJson::new(self.evidence(), event)).collect(),
            not_read: &self.not_read,
            hashes: self.hashes.as_ref().and_then(|h| h.as_ref().ok()),
            snapshot_age_seconds: self.snapshot_age.map(|age| age.as_secs()),
            hashes_error: self.hashes.as_ref().and_then(|h| h.as_ref().err()).map(ToString::to_string),
            hosts: self
                .evidence()
                .members
                .iter()
                .map(|m| HostJson::new(self.evidence(), m, self.resources_of(m)))
                .collect(),
            this_host: self.this_host(),
            client_access: &self.client_access,
        }
    }

    /// An unreachable cluster is critical for a monitoring system, not unknown.
    pub fn exit(&self) -> Exit {
        // If the data could not be compared, the result is not ok.
        let hashes = self.hashes.as_ref().map(|h| h.as_ref().map_or(Severity::Warning, HashCheck::severity));
        let others = self.findings().first().map(|f| f.severity).into_iter().chain(hashes);
        let worst = others.fold(self.verdict().kind.severity(), Severity::max);
        let is_unknown = match self.verdict().kind {
            VerdictKind::Unreachable => {
                self.evidence().members.iter().all(|m| m.state == MemberState::OutOfReach)
            }
            VerdictKind::Connecting => worst == Severity::Note,
            _ => false,
        };
        Exit::Plugin(if is_unknown { PluginStatus::Unknown } else { worst.into() })
    }

    pub(super) fn resources_of(&self, m: &MemberView) -> MemberResources {
        MemberResources::new(self.evidence(), self.signals(), self.findings(), m)
    }

    /// Returns the messages of the last hour, the newest last. `None` if they were not read.
    pub(super) fn kernel_messages(&self) -> Option<Vec<&KernelMessage>> {
        let usage = self.evidence().members.iter().find_map(|m| self.evidence().usage_beside(m))?;
        let messages = usage.kernel_messages.as_ref()?.iter();
        Some(messages.filter(|message| time_between(message.at, self.evidence().at) <= RECENT).collect())
    }

    fn this_host(&self) -> Option<ThisHost> {
        let evidence = self.evidence();
        for m in evidence.local_row().map(|(_, m)| m).into_iter().chain(&evidence.members) {
            let rows = host_rows(evidence, self.signals(), self.findings(), m, &TimeZone::UTC);
            if rows.iter().any(|row| !row.topic.is_resource()) {
                return Some(ThisHost { member: m.label(), rows });
            }
        }
        None
    }
}
