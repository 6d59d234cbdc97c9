//! `etcdtop status`: one row for each member.

use std::sync::Arc;

use color_eyre::Result;
use itertools::Itertools;
use serde::Serialize;

use crate::cli::collector::{Collector, Reach};
use crate::cli::connect::{is_reachable, output_format, settings_and_access, verdict_line};
use crate::cli::exit::Exit;
use crate::cli::global_args::GlobalArgs;
use crate::cli::output::{
    fitted_sentence, fitted_table, milliseconds, or_dash, print_result, terminal_width,
};
use crate::cli::runtime::run_async;
use crate::config::Settings;
use crate::diagnose::Sources;
use crate::etcd::ConnectionOptions;
use crate::model::cluster::verdict::tolerated_failures_text;
use crate::model::text::printable;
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
    pub view: Arc<ClusterEvidence>,
    pub verdict: Verdict,
}

pub fn run(global: &GlobalArgs) -> Result<Exit> {
    let (settings, access) = settings_and_access(global)?;
    let report = run_async(fetch(&settings, access, Reach::ClusterAndHost))?;
    let StatusReport { view, verdict } = &report;
    let name = settings.cluster_name(view.cluster_id);
    let table = format_table(&name, view, verdict, terminal_width(std::io::stdout()));
    print_result(output_format(&settings), &table, &json(view, verdict))?;
    Ok(report.exit())
}

/// Polls a cluster once.
pub async fn fetch(settings: &Settings, access: ConnectionOptions, reach: Reach) -> Result<StatusReport> {
    let collector = Collector::once(settings, PollOptions::discover(settings, access).await?, reach).await?;
    collector.warn_if_incomplete();
    Ok(StatusReport { verdict: collector.diagnose(Sources::default()).verdict, view: collector.view })
}

impl StatusReport {
    pub fn exit(&self) -> Exit {
        if is_reachable(&self.view) || self.view.has_peer_quorum() { Exit::Done } else { Exit::Unreachable }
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
    "LATENCY",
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
    ["TERM", "ID", "ENDPOINT", "LATENCY", "VERSION", "OF QUOTA", "LAG", "IN USE"];

/// Returns a text such as `NOSPACE (m1, m2)`.
fn describe_alarms(evidence: &ClusterEvidence) -> String {
    let kinds = evidence.alarms.iter().map(|alarm| alarm.kind).sorted().dedup();
    let raised = kinds.map(|kind| format!("{kind} ({})", evidence.alarm_members(kind))).join(", ");
    if raised.is_empty() { evidence.describe_no_alarms().into() } else { raised }
}

/// Returns one cell for each of [`COLUMNS`].
fn member_row(m: &MemberView) -> Vec<String> {
    let s = m.status.as_ref();
    let quota = m.quota().bytes();
    vec![
        m.label(),
        or_dash(m.id),
        or_dash(m.endpoint.as_ref()),
        or_dash(m.role.label()),
        m.state.label().into(),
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

fn format_table(name: &str, evidence: &ClusterEvidence, verdict: &Verdict, width: Option<u16>) -> String {
    let rows: Vec<_> = evidence.members.iter().map(member_row).collect();
    let right = COLUMNS.iter().positions(|title| !LEFT_COLUMNS.contains(title)).collect_vec();
    let mut out = fitted_table(&COLUMNS, &rows, &right, &OPTIONAL_COLUMNS, width);
    out.push('\n');
    if let Some(id) = evidence.cluster_id {
        out.push_str(&fitted_sentence(&format!("cluster: {} (id {id})", printable(name)), width));
    }
    // The verdict names a single alarm. Scripts look for this line.
    let is_repeated = matches!(verdict.kind, VerdictKind::ReadOnly | VerdictKind::Corrupt)
        && evidence.alarms.iter().map(|alarm| alarm.kind).all_equal();
    if width.is_none() || !is_repeated {
        out.push_str(&fitted_sentence(&format!("alarms: {}", describe_alarms(evidence)), width));
    }
    out.push_str(&fitted_sentence(&verdict_line(verdict).to_string(), width));
    if let (Some(n), VerdictKind::Healthy) = (evidence.tolerated_failures(), verdict.kind) {
        out.push_str(&format!("{}, {}\n", evidence.describe_health(), tolerated_failures_text(n)));
    }
    out
}

#[cfg(test)]
mod tests {
    use unicode_width::UnicodeWidthStr;

    use super::*;
    use crate::cli::connect::first_verdict;
    use crate::model::Alarm;
    use crate::testing::{healthy, with_state};

    #[test]
    fn table_fits_a_narrow_terminal() {
        let mut view = with_state(healthy(3), 2, MemberState::Unreachable, "no route to 10.0.143.217:2379");
        for (i, m) in view.members.iter_mut().enumerate() {
            m.name = format!("k8scontrolplanenode{i}").into();
        }
        let verdict = first_verdict(&view);
        assert!(format_table("prod", &view, &verdict, None).contains(&verdict.reason.to_string()));
        let table = format_table("prod", &view, &verdict, Some(80));
        assert!(table.lines().all(|line| line.width() <= 80) && table.contains("RAFT INDEX"), "{table}");
    }

    #[test]
    fn table_has_the_name_the_size_in_use_and_the_alarms() {
        let format = |view: &ClusterEvidence| format_table("prod", view, &first_verdict(view), None);
        let mut view = healthy(3);
        let table = format(&view);
        assert!(table.contains("1.28 GiB  281 MiB") && table.contains("\ncluster: prod (id "), "{table}");
        assert!(table.contains("\nalarms: none\n"), "{table}");
        view.alarms = view.members[..2]
            .iter()
            .map(|m| Alarm { member: m.id.unwrap(), kind: AlarmKind::NoSpace })
            .collect();
        assert!(format(&view).contains("\nalarms: NOSPACE (m1, m2)\n"));
        let dead = with_state(healthy(1), 0, MemberState::Refused, "nothing listens");
        assert!(format(&dead).contains("\nalarms: unknown"));
    }
}
