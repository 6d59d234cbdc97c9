//! The result of `diagnose` as text, as JSON and as an exit code.

use std::sync::Arc;
use std::time::Duration;

use color_eyre::Result;
use jiff::Timestamp;
use serde::Serialize;

use super::client_access;
use super::hosts::{self, HostJson};
use super::json::{FindingJson, SignalJson};
use super::layout::{output_width, paragraph, row};
use super::resources::{format_kernel_messages, format_resources, recent_kernel_messages, shown_members};
use super::text::{format_findings, format_not_read, format_recent, format_signals};
use super::this_host::ThisHost;
use crate::cli::collector::Collector;
use crate::cli::connect::verdict_line;
use crate::cli::exit::{Exit, PluginStatus};
use crate::config::Settings;
use crate::dashboard::state::Keymap;
use crate::diagnose::host_sections::HostRow;
use crate::diagnose::readings::Reading;
use crate::diagnose::readings::resources::MemberResources;
use crate::diagnose::{Diagnosis, Finding, FindingKind, NotRead, RecentEvent, Sources, list_recent_events};
use crate::model::cluster::hashes::HashCheck;
use crate::model::host::usage::KernelMessage;
use crate::model::installation::InstallationKind;
use crate::model::metrics::NOW;
use crate::model::text::printable;
use crate::model::units::age;
use crate::model::{
    ClusterEvidence, ClusterId, MemberState, MemberView, Severity, Verdict, VerdictKind, sentence,
};

pub struct DiagnosisReport<'k> {
    /// The output names the key of each next step.
    keys: &'k Keymap,
    name: String,
    pub view: Arc<ClusterEvidence>,
    pub verdict: Verdict,
    pub findings: Vec<Finding>,
    ended: Vec<Finding>,
    signals: Vec<Reading>,
    recent: Vec<RecentEvent>,
    not_read: Vec<NotRead>,
    observed: Duration,
    /// Whether a member was scraped twice.
    has_rates: bool,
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
    ended_findings: Vec<FindingJson<'a>>,
    resources: Vec<MemberResources>,
    kernel_messages: Option<Vec<&'a KernelMessage>>,
    signals: Vec<SignalJson>,
    recent: &'a [RecentEvent],
    not_read: &'a [NotRead],
    hashes: Option<&'a HashCheck>,
    hashes_error: Option<String>,
    hosts: Vec<HostJson<'a>>,
    this_host: Option<ThisHost>,
    client_access: &'a [HostRow],
}

impl<'k> DiagnosisReport<'k> {
    pub(super) fn new(
        settings: &Settings,
        keys: &'k Keymap,
        collector: &Collector,
        sources: Sources<'_>,
    ) -> Self {
        let diagnosis = collector.diagnose(sources);
        let view = &collector.view;
        let history = &collector.diagnoser.history;
        let recent = list_recent_events(view, history, &diagnosis, &collector.operations);
        let Diagnosis { verdict, findings, ended, signals, .. } = diagnosis;
        let mut members = view.members.iter().filter_map(|m| m.id);
        Self {
            name: printable(&settings.cluster_name(view.cluster_id)).into_owned(),
            ended,
            recent,
            signals,
            not_read: collector.not_read(),
            observed: history.span(),
            has_rates: members.any(|id| !history.scrape_window(view, id, NOW).is_empty()),
            ..Self::from_findings(keys, Arc::clone(view), verdict, findings)
        }
    }

    /// Creates a report that has only findings, as for a cluster from Prometheus.
    pub fn from_findings(
        keys: &'k Keymap,
        evidence: impl Into<Arc<ClusterEvidence>>,
        verdict: Verdict,
        findings: Vec<Finding>,
    ) -> Self {
        Self {
            keys,
            name: String::new(),
            view: evidence.into(),
            verdict,
            findings,
            ended: Vec::new(),
            signals: Vec::new(),
            recent: Vec::new(),
            not_read: Vec::new(),
            observed: Duration::ZERO,
            has_rates: false,
            hashes: None,
            client_access: Vec::new(),
        }
    }

    pub fn json(&self) -> DiagnosisJson<'_> {
        DiagnosisJson {
            at: self.view.at,
            cluster_id: self.view.cluster_id,
            installation: self.view.installation().kind,
            verdict: self.verdict.kind,
            reason: self.verdict.reason.to_string(),
            severity: self.findings.first().map(|f| f.severity),
            observed_seconds: (self.observed.as_secs_f64() * 10.0).round() / 10.0,
            measured: self.has_rates,
            findings: self.findings.iter().map(|f| FindingJson::new(&self.view, f, self.keys)).collect(),
            ended_findings: self.ended.iter().map(|f| FindingJson::new(&self.view, f, self.keys)).collect(),
            resources: self.view.members.iter().map(|m| self.resources_of(m)).collect(),
            kernel_messages: recent_kernel_messages(&self.view),
            signals: self.signals.iter().map(|reading| SignalJson::new(&self.view, reading)).collect(),
            recent: &self.recent,
            not_read: &self.not_read,
            hashes: self.hashes.as_ref().and_then(|h| h.as_ref().ok()),
            hashes_error: self.hashes.as_ref().and_then(|h| h.as_ref().err()).map(ToString::to_string),
            hosts: self.view.members.iter().filter_map(|m| HostJson::from_member(&self.view, m)).collect(),
            this_host: ThisHost::find(&self.view),
            client_access: &self.client_access,
        }
    }

    /// An unreachable cluster is critical for a monitoring system, not unknown.
    pub fn exit(&self) -> Exit {
        let mut worst = self.findings.first().map(|f| f.severity);
        // If the data could not be compared, the result is unknown, not ok.
        if self.hashes.as_ref().is_some_and(|h| !h.as_ref().is_ok_and(HashCheck::all_same)) {
            worst = worst.max(Some(Severity::Warning));
        }
        let is_all_out_of_reach = self.view.members.iter().all(|m| m.state == MemberState::OutOfReach);
        Exit::Plugin(match (worst.max(Some(self.verdict.kind.severity())), self.verdict.kind) {
            (_, VerdictKind::Unreachable) if is_all_out_of_reach => PluginStatus::Unknown,
            (Some(Severity::Critical), _) => PluginStatus::Critical,
            (Some(Severity::Warning), _) => PluginStatus::Warning,
            (_, VerdictKind::Connecting) => PluginStatus::Unknown,
            _ => PluginStatus::Ok,
        })
    }

    /// `before` starts the first line.
    fn format_verdict(&self, before: &str) -> String {
        let view = &self.view;
        let is_serving = matches!(self.verdict.kind, VerdictKind::Healthy | VerdictKind::Warning);
        // A monitoring system shows only the first line, so in a pipe that line has the cause.
        let is_cause_below = output_width().is_some() && self.findings.iter().any(Finding::is_problem);
        let headline = format!("{before}{}", self.verdict.headline);
        let name = &self.name;
        let health = view.describe_health();
        let has_members = view.member_count() > 0 && view.has_responses();
        let mut out = if let Some(leader) = view.leader
            && has_members
            && (is_serving || is_cause_below)
        {
            row(&[&headline], format!("{name}: {health}, leader {}", view.name_of(leader)))
        } else if is_cause_below && has_members {
            row(&[&headline], format!("{name}: {health}, no leader"))
        } else if is_cause_below {
            row(&[&headline], name)
        } else {
            paragraph("", sentence!("{before}{}", verdict_line(&self.verdict)))
        };
        match &self.hashes {
            Some(Ok(comparison)) => out += &paragraph("", comparison.describe()),
            Some(Err(reason)) => out += &paragraph("", format!("the hash check failed: {reason}")),
            None => {}
        }
        out
    }

    pub(super) fn format(&self, explain: bool) -> String {
        self.format_problems(explain)
            + &self.format_resources(explain)
            + &self.format_evidence(explain)
            + &self.format_footer()
    }

    /// Returns the text without rates and without the list of unread sources. Both need more time.
    pub(super) fn format_first(&self, explain: bool) -> String {
        self.format_problems(explain) + &self.format_evidence(explain)
    }

    fn format_problems(&self, explain: bool) -> String {
        self.format_verdict("") + &format_findings(&self.view, &self.findings, self.keys, explain)
    }

    fn resources_of(&self, m: &MemberView) -> MemberResources {
        MemberResources::new(&self.view, &self.signals, &self.findings, m)
    }

    /// The messages of the kernel can be about any program, so a cluster without a problem does not need them.
    fn format_resources(&self, explain: bool) -> String {
        let members = shown_members(&self.view, &self.findings).into_iter();
        let mut out: String = members.map(|m| format_resources(&self.resources_of(m))).collect();
        if explain || self.findings.iter().any(Finding::is_problem) {
            out += &format_kernel_messages(&self.view);
        }
        out
    }

    fn format_evidence(&self, explain: bool) -> String {
        client_access::format(&self.client_access)
            + &self.format_this_host(None, explain)
            + &format_signals(&self.view, &self.signals, false)
            + &format_recent(&self.recent, explain)
    }

    /// Returns what has changed since `first`, which is on the screen already. The last line has the verdict.
    pub(super) fn format_changes(&self, first: &Self, duration: Duration, explain: bool) -> String {
        let mut new = self.findings.clone();
        new.retain(|f| !first.findings.iter().any(|old| is_same(old, f) && has_same_advice(old, f)));
        // The first answer has already pointed to the last resort.
        if !explain
            && self.verdict.kind == VerdictKind::QuorumLost
            && first.findings.iter().any(Finding::is_alternative)
        {
            new.retain(|f| f.is_problem() || !f.is_alternative());
        }
        let mut out = String::new();
        for old in first.findings.iter().filter(|old| self.is_gone(old)) {
            out += "\n";
            out += &paragraph("", sentence!("no longer: {}", old.line()));
        }
        out += &format_findings(&self.view, &new, self.keys, explain);
        out += &self.format_resources(explain);
        out += &client_access::format(&self.client_access);
        out += &self.format_this_host(ThisHost::find(&first.view).as_ref(), explain);
        if new.iter().any(|f| f.kind == FindingKind::Signal) {
            out += &format_signals(&self.view, &self.signals, false);
        }
        let mut recent = self.recent.clone();
        recent
            .retain(|e| !first.recent.iter().any(|old| old.member == e.member && old.first_at == e.first_at));
        out += &format_recent(&recent, explain);
        let verdict = self.format_verdict(&format!("After {}: ", age(duration)));
        format!("{out}{}\n{verdict}", self.format_footer())
    }

    fn format_this_host(&self, earlier: Option<&ThisHost>, explain: bool) -> String {
        ThisHost::find(&self.view).map(|host| host.format(earlier, explain)).unwrap_or_default()
    }

    /// A finding is not gone if the files of this host have only given it a cause, or more exact words.
    fn is_gone(&self, old: &Finding) -> bool {
        let mut parts = self.findings.iter().flat_map(Finding::parts);
        !old.is_alternative() && !parts.any(|f| is_same(&old.parts()[0], f))
    }

    /// Returns all signals, and the members on this host.
    pub(super) fn format_details(&self) -> String {
        format_signals(&self.view, &self.signals, true) + &hosts::format_table(&self.view)
    }

    fn format_footer(&self) -> String {
        let installation = self.view.installation();
        let mut out = format_not_read(&self.not_read);
        out.extend(hosts::advise_on_unread_logs(&self.view));
        if !self.has_rates && self.view.has_responses() {
            out += "not checked: rates (they need two scrapes of /metrics)\n";
        }
        let hidden = self.view.out_of_reach_names();
        if !hidden.is_empty()
            && let Some(reason) = installation.row().hidden_members
        {
            out += &paragraph("", format!("not checked: {hidden} ({reason})"));
        }
        if let Some(name) = installation.row().embedded_in {
            out +=
                &paragraph("", format!("not checked: CPU and memory (etcd shares its process with {name})"));
        }
        if installation.kind != InstallationKind::Unknown {
            out += &format!("installation: {}\n", installation.kind);
        }
        if out.is_empty() { out } else { format!("\n{out}") }
    }
}

/// The consumers of a host need a second reading, so the first answer lacks them.
fn has_same_advice(a: &Finding, b: &Finding) -> bool {
    let has_same_consumers = a.culprit().is_some() == b.culprit().is_some()
        && a.all_observations().len() == b.all_observations().len();
    a.next == b.next && (!b.needs_usage() || has_same_consumers)
}

fn is_same(a: &Finding, b: &Finding) -> bool {
    a.key == b.key && a.severity == b.severity
}
