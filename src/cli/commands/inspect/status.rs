//! `etcdtop status`: one row for each member.

use std::sync::Arc;

use color_eyre::Result;
use itertools::Itertools;
use serde::Serialize;

use crate::cli::collector::{Collector, Reach};
use crate::cli::connect::{access, is_reachable, output_format, print_warnings, settings};
use crate::cli::exit::Exit;
use crate::cli::first_line::{describe_found_cluster, format_verdict, known_name};
use crate::cli::global_args::GlobalArgs;
use crate::cli::output::{StreamStyle, Table, TextReport, Tone, milliseconds, or_dash};
use crate::cli::runtime::run_async;
use crate::config::Settings;
use crate::diagnose::{Diagnosis, Finding, Purpose};
use crate::etcd::ConnectionOptions;
use crate::model::cluster::verdict::tolerated_failures_text;
use crate::model::units::{latency, percent, thousands};
use crate::model::{
    AlarmKind, Bytes, ClusterEvidence, ClusterId, ClusterView, MemberId, MemberState, MemberView, RaftIndex,
    Revision, Role, Term, UntrustedText, Verdict, VerdictKind,
};
use crate::poll::PollOptions;

/// `status -o json`. Unknown values are `null`.
#[derive(Serialize)]
pub struct StatusJson<'a> {
    cluster_id: Option<ClusterId>,
    verdict: VerdictKind,
    reason: String,
    leader_id: Option<MemberId>,
    raft_term: Option<Term>,
    revision: Option<Revision>,
    compact_revision: Option<Revision>,
    members_total: Option<usize>,
    members_ok: usize,
    can_lose: Option<usize>,
    members: Vec<MemberJson<'a>>,
}

#[derive(Serialize)]
struct MemberJson<'a> {
    id: Option<MemberId>,
    name: &'a UntrustedText,
    endpoint: Option<&'a str>,
    client_urls: &'a [UntrustedText],
    peer_urls: &'a [UntrustedText],
    role: Role,
    state: MemberState,
    detail: Option<&'a UntrustedText>,
    latency_ms: Option<f64>,
    version: Option<&'a UntrustedText>,
    storage_version: Option<&'a UntrustedText>,
    db_size: Option<Bytes>,
    db_size_in_use: Option<Bytes>,
    db_quota: Option<Bytes>,
    raft_term: Option<Term>,
    raft_index: Option<RaftIndex>,
    raft_applied_index: Option<RaftIndex>,
    lag: Option<u64>,
    alarms: &'a [AlarmKind],
    errors: &'a [UntrustedText],
}

pub struct StatusReport {
    pub evidence: Arc<ClusterEvidence>,
    pub verdict: Verdict,
    pub findings: Vec<Finding>,
}

pub fn run(global: &GlobalArgs) -> Result<Exit> {
    let settings = settings(global)?;
    print_warnings(&settings);
    let report = run_async(fetch(&settings, access(&settings)?, Reach::ClusterAndHost))?;
    let name = known_name(&settings, &report.evidence);
    let text = format_status(&name, describe_found_cluster(&settings), &report, StreamStyle::stdout().width);
    text.print_as(output_format(&settings), &json(&report.evidence, &report.verdict))?;
    Ok(report.exit())
}

/// Polls a cluster once.
pub async fn fetch(settings: &Settings, access: ConnectionOptions, reach: Reach) -> Result<StatusReport> {
    let mut collector =
        Collector::once(settings, PollOptions::discover(settings, access).await?, reach).await?;
    collector.warn_if_incomplete();
    Ok(StatusReport::new(&collector.diagnose(Purpose::Check)))
}

impl StatusReport {
    fn new(diagnosis: &Diagnosis) -> Self {
        let evidence = Arc::clone(diagnosis.evidence());
        Self { evidence, verdict: diagnosis.verdict().clone(), findings: diagnosis.findings().to_vec() }
    }

    pub fn exit(&self) -> Exit {
        if is_reachable(&self.evidence) || self.evidence.has_peer_quorum() {
            Exit::Done
        } else {
            Exit::Unreachable
        }
    }
}

pub fn json<'a>(view: &'a ClusterView, verdict: &'a Verdict) -> StatusJson<'a> {
    StatusJson {
        cluster_id: view.cluster_id,
        verdict: verdict.kind,
        reason: verdict.reason.to_string(),
        leader_id: view.leader,
        raft_term: view.term,
        revision: view.revision,
        compact_revision: view.compact_revision,
        members_total: Some(view.member_count()).filter(|n| *n > 0),
        members_ok: view.healthy_count(),
        can_lose: view.tolerated_failures(),
        members: view.members.iter().map(member_json).collect(),
    }
}

fn member_json(m: &MemberView) -> MemberJson<'_> {
    let s = m.status.as_ref();
    MemberJson {
        id: m.id,
        name: &m.name,
        endpoint: m.endpoint.as_ref().map(crate::model::Endpoint::raw),
        client_urls: &m.client_urls,
        peer_urls: &m.peer_urls,
        role: m.role,
        state: m.state,
        detail: m.detail.as_ref(),
        latency_ms: m.latency.map(milliseconds),
        version: s.map(|s| &s.version),
        storage_version: s.and_then(|s| s.storage_version.as_ref()),
        db_size: s.and_then(|s| s.db_size),
        db_size_in_use: s.and_then(|s| s.db_size_in_use),
        db_quota: m.quota().bytes(),
        raft_term: s.map(|s| s.raft_term),
        raft_index: s.map(|s| s.raft_index),
        raft_applied_index: s.map(|s| s.raft_applied_index),
        lag: m.lag,
        alarms: &m.alarms,
        errors: s.map_or(&[], |s| &s.errors),
    }
}

const COLUMNS: [&str; 13] = [
    "NAME",
    "ID",
    "ENDPOINT",
    "ROLE",
    "STATE",
    "PING",
    "VERSION",
    "DB SIZE",
    "IN USE",
    "OF QUOTA",
    "TERM",
    "RAFT INDEX",
    "LAG",
];

const LEFT_COLUMNS: [&str; 6] = ["NAME", "ID", "ENDPOINT", "ROLE", "STATE", "VERSION"];
/// A narrow terminal loses these columns, in this order. A pipe gets all of them.
const OPTIONAL_COLUMNS: [&str; 8] =
    ["TERM", "ID", "ENDPOINT", "PING", "VERSION", "OF QUOTA", "LAG", "IN USE"];

/// Returns a text such as `NOSPACE (m1, m2)`.
fn describe_alarms(evidence: &ClusterEvidence) -> String {
    let kinds = evidence.alarms.iter().map(|alarm| alarm.kind).sorted().dedup();
    let raised = kinds.map(|kind| format!("{kind} ({})", evidence.alarm_members(kind))).join(", ");
    if raised.is_empty() { evidence.describe_no_alarms().into() } else { raised }
}

/// Returns one cell for each of [`COLUMNS`].
fn member_row(m: &MemberView, is_piped: bool) -> Vec<String> {
    let s = m.status.as_ref();
    let quota = m.quota().bytes();
    vec![
        if is_piped { m.full_label() } else { m.label() },
        or_dash(m.id),
        or_dash(m.endpoint.as_ref()),
        or_dash(m.role.label()),
        alarm_as_state(m).map_or(m.state.label(), AlarmKind::as_str).into(),
        or_dash(m.latency.map(latency)),
        or_dash(s.map(|s| &s.version)),
        or_dash(s.and_then(|s| s.db_size)),
        or_dash(s.and_then(|s| s.db_size_in_use)),
        or_dash(s.and_then(|s| Some(percent(s.db_size?.share_of(quota?))))),
        or_dash(s.map(|s| thousands(s.raft_term.0))),
        or_dash(s.map(|s| thousands(s.raft_index.0))),
        or_dash(m.lag.map(thousands)),
    ]
}

/// Any other state than `ok` says more than an alarm, which has its own line too.
fn alarm_as_state(m: &MemberView) -> Option<AlarmKind> {
    if m.state == MemberState::Ok { m.alarms.first().copied() } else { None }
}

fn state_tone(state: MemberState) -> Option<Tone> {
    match state {
        MemberState::OutOfReach | MemberState::Connecting => Some(Tone::Quiet),
        MemberState::Ok => None,
        _ => Some(state.severity().into()),
    }
}

/// `found` is from [`describe_found_cluster`].
fn format_status(name: &str, found: Option<String>, report: &StatusReport, width: Option<u16>) -> TextReport {
    let StatusReport { evidence, verdict, findings } = report;
    let rows = evidence.members.iter().map(|m| member_row(m, width.is_none()));
    let right = COLUMNS.iter().positions(|title| !LEFT_COLUMNS.contains(title)).collect_vec();
    let mut table = Table::new(&COLUMNS, rows, &right);
    table.set_tones(
        "STATE",
        evidence
            .members
            .iter()
            .map(|m| alarm_as_state(m).map_or(state_tone(m.state), |_| Some(Tone::Critical))),
    );
    table.narrow(&OPTIONAL_COLUMNS, width);

    let mut out = format_verdict(name, evidence, verdict, findings);
    out.empty_line();
    out.columns(table);
    out.empty_line();
    let cluster =
        evidence.cluster_id.map(|id| format!("{name} (id {id})")).into_iter().chain(found).join(", ");
    if !cluster.is_empty() {
        out.field("cluster: ", cluster);
    }
    out.field("alarms: ", describe_alarms(evidence));
    if let (Some(n), VerdictKind::Healthy) = (evidence.tolerated_failures(), verdict.kind) {
        out.line(tolerated_failures_text(n));
    }
    out
}

#[cfg(test)]
mod tests {
    use unicode_width::UnicodeWidthStr;

    use super::*;
    use crate::diagnose::Diagnoser;
    use crate::model::Alarm;
    use crate::testing::{healthy, with_state};

    fn format(evidence: &ClusterEvidence, width: Option<u16>) -> String {
        let StatusReport { verdict, findings, .. } =
            StatusReport::new(&Diagnoser::once(evidence, &crate::diagnose::Sources::default()));
        let report = StatusReport { evidence: Arc::new(evidence.clone()), verdict, findings };
        let found = Some("found on this host".into());
        format_status("prod", found, &report, width).render(StreamStyle { width, has_color: false })
    }

    #[test]
    fn verdict_comes_first_and_only_a_piped_table_has_full_names() {
        let mut view = with_state(healthy(3), 2, MemberState::Unreachable, "no route to 10.0.143.217:2379");
        for (i, m) in view.members.iter_mut().enumerate() {
            m.name = format!("k8scontrolplanenode{i}.example.com").into();
        }
        view.shorten_names();
        let narrow = format(&view, Some(80));
        assert!(narrow.lines().all(|line| line.width() <= 80) && narrow.contains("RAFT INDEX"), "{narrow}");
        insta::assert_snapshot!([narrow, format(&view, None), format(&healthy(3), Some(80))].join("\n"));
    }

    #[test]
    fn starting_and_removed_members_are_warnings() {
        let tones = [MemberState::Starting, MemberState::Removed, MemberState::Refused].map(state_tone);
        assert!(matches!(tones, [Some(Tone::Warning), Some(Tone::Warning), Some(Tone::Critical)]));
    }

    #[test]
    fn alarms_are_named_or_unknown() {
        let mut view = healthy(3);
        view.alarms = view.members[..2]
            .iter()
            .map(|m| Alarm { member: m.id.unwrap(), kind: AlarmKind::NoSpace })
            .collect();
        assert!(format(&view, None).contains("\nalarms: NOSPACE (m1, m2)\n"));
        view.members[0].alarms = vec![AlarmKind::NoSpace];
        let states = view.members.iter().map(|m| member_row(m, true).remove(4)).collect_vec();
        assert_eq!(states, ["NOSPACE", "ok", "ok"]);
        let dead = with_state(healthy(1), 0, MemberState::Refused, "nothing listens");
        assert!(format(&dead, None).contains("\nalarms: unknown"));
    }
}
