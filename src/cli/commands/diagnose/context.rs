//! The rows between the verdict and the findings: the cluster, a host, the newest changes, and unread sources.

use itertools::Itertools;
use jiff::tz::TimeZone;

use super::report::DiagnosisReport;
use crate::cli::output::{TextReport, Tone};
use crate::diagnose::Finding;
use crate::diagnose::host_rows::{HostRow, Topic, host_rows};
use crate::model::installation::InstallationKind;
use crate::model::{ClusterEvidence, Event, MemberState, MemberView, Order, Ordered, TimeSpan, VerdictKind};

const MAX_EVENTS: usize = 3;
const MAX_KERNEL_MESSAGES: usize = 3;

/// Which rows of the context a report has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ContextRows {
    /// For a terminal that is too small for the usual ones.
    Marked,
    Usual,
    All,
}

pub(super) fn add_cluster(out: &mut TextReport, report: &DiagnosisReport<'_>, shown: ContextRows) {
    if shown != ContextRows::Marked {
        out.row(Tone::Quiet, "cluster", &report.origin);
    }
    let kind = report.evidence().installation().kind;
    if shown == ContextRows::All && kind != InstallationKind::Unknown {
        out.more(format!("installation: {kind}"));
    }
    match &report.hashes {
        Some(Ok(check)) => {
            out.row(
                if check.all_same() { Tone::Quiet } else { check.severity().into() },
                "hashes",
                check.describe(),
            );
        }
        Some(Err(reason)) => out.row(Tone::Warning, "hashes", format!("the hash check failed: {reason}")),
        None => {}
    }
}

/// Adds the resources of one member, and the marked rows that no finding explains.
/// Returns the name of the member, if only one has rows.
pub(super) fn add_hosts(
    out: &mut TextReport,
    report: &DiagnosisReport<'_>,
    shown: ContextRows,
) -> Option<String> {
    let explain = shown == ContextRows::All;
    let mut names = Vec::new();
    let evidence = report.evidence();
    let main = main_member(evidence, report.findings());
    for m in evidence.members.iter().ordered_by_key(|m| Some(*m) != main) {
        let is_main = Some(m) == main;
        let mut rows = host_rows(evidence, report.signals(), report.findings(), m, &TimeZone::UTC);
        if !explain {
            rows.retain(|row| {
                if row.topic.is_resource() { is_main } else { row.mark.is_some() && !row.is_explained }
            });
        }
        if shown == ContextRows::Marked {
            rows.retain(|row| row.mark.is_some());
        }
        let log = if explain { evidence.log_lines(m) } else { Vec::new() };
        if rows.is_empty() && log.is_empty() {
            continue;
        }
        names.push(m.label());
        out.row(Tone::Quiet, "host", describe_host(report, m, main));
        for row in &rows {
            add_row(out, row, explain || !row.topic.is_resource());
        }
        for line in log {
            out.row(Tone::Quiet, &Topic::Log.to_string(), line);
        }
    }
    // The messages can be about any program, so a cluster without a problem does not need them.
    if explain || report.findings().iter().any(Finding::is_problem) {
        let messages = report.kernel_messages().unwrap_or_default();
        for message in messages.iter().tail(if explain { messages.len() } else { MAX_KERNEL_MESSAGES }) {
            out.row(
                Tone::Warning,
                "! kernel",
                format!("{} {}", message.at.strftime("%T"), message.summary()),
            );
        }
    }
    for row in &report.client_access {
        add_row(out, row, true);
    }
    names.into_iter().exactly_one().ok()
}

/// Returns the member for the host rows: that of the worst finding, else of this host, else the leader.
fn main_member<'a>(evidence: &'a ClusterEvidence, findings: &[Finding]) -> Option<&'a MemberView> {
    let worst = findings.first().filter(|f| f.is_problem()).map_or_default(|f| f.rows(evidence));
    let mut candidates =
        evidence.members.iter().filter(|m| evidence.is_local(m) || m.state.is_responding()).collect_vec();
    candidates.order_by_key(|m| (!worst.contains(m), !evidence.is_local(m), m.id != evidence.leader));
    candidates.first().copied()
}

fn describe_host(report: &DiagnosisReport<'_>, m: &MemberView, main: Option<&MemberView>) -> String {
    let evidence = report.evidence();
    let mut text = m.label();
    // The reader expects the member of this host first.
    if main.is_some_and(|main| !evidence.is_local(main))
        && evidence.members.iter().any(|m| evidence.is_local(m))
    {
        text += if evidence.is_local(m) { " (this host)" } else { " (another host)" };
    }
    // The first line of a healthy cluster names its leader.
    let is_named_leader = report.verdict().kind == VerdictKind::Healthy && m.id == evidence.leader;
    if m.state == MemberState::NoLeader {
        text += ", no leader";
    } else if let Some(role) = m.role.label().filter(|_| m.state.is_responding() && !is_named_leader) {
        text += &format!(", {role}");
    }
    if Some(m) != main {
        return text;
    }
    let is_named =
        evidence.usage_beside(m).is_some() && report.findings().iter().any(Finding::names_blind_spot);
    if !is_named && let Some(reason) = report.resources_of(m).blind_spot {
        return format!("{text}; {reason}");
    }
    if evidence.members.iter().any(|other| !evidence.is_local(other)) {
        text += "; the other hosts were not read";
    }
    text
}

fn add_row(out: &mut TextReport, row: &HostRow, has_details: bool) {
    match row.mark {
        Some(severity) => out.row(severity, &format!("! {}", row.topic), &row.text),
        None => out.row(Tone::Quiet, &row.topic.to_string(), &row.text),
    }
    if has_details {
        for detail in &row.details {
            out.more(detail);
        }
    }
}

/// Adds the newest changes. If all are about `host`, whose rows are above, they do not repeat its name.
pub(super) fn add_events(
    out: &mut TextReport,
    report: &DiagnosisReport<'_>,
    host: Option<&str>,
    explain: bool,
) {
    let groups = if explain {
        report.recent.iter().map(|event| vec![event]).collect_vec()
    } else {
        group_events(&report.recent).into_iter().tail(MAX_EVENTS).collect_vec()
    };
    let is_about_host =
        !explain && groups.iter().flatten().all(|event| host == Some(&event.subject(report.evidence())));
    for (index, group) in groups.iter().enumerate() {
        let Some(event) = group.last() else { continue };
        let members = match group.len() {
            _ if is_about_host => String::new(),
            count if count > 1 && count == report.evidence().member_count() => "all members: ".into(),
            _ => format!("{}: ", group.iter().map(|event| event.subject(report.evidence())).join(", ")),
        };
        let first = event.time.earliest.strftime("%T");
        let repeats = match event.count {
            1 if event.is_span => format!(", some time after {first}"),
            1 if !explain || event.time.earliest.as_second() == event.at.as_second() => String::new(),
            1 => format!(", from {first}"),
            count => format!(", {count} times since {first}"),
        };
        let zone = if index == 0 { " (UTC)" } else { "" };
        let time = event.at.strftime("%T").to_string();
        let text = event.line_beside(report.findings().first());
        out.row(Tone::Quiet, &time, format!("{members}{text}{repeats}{zone}"));
    }
}

/// Joins the same change of several members at the same time. What only a counter shows has no such time.
fn group_events(events: &[Event]) -> Vec<Vec<&Event>> {
    let mut groups = Vec::<Vec<&Event>>::new();
    for event in events.iter().filter(|event| !event.is_only_counted) {
        let is_same = |first: &Event| {
            (&first.line, first.count) == (&event.line, event.count)
                && TimeSpan::new(first.at, event.at).is_exact()
        };
        let index = groups.iter().position(|group| is_same(group[0]));
        let mut group = index.map_or_default(|index| groups.remove(index));
        group.push(event);
        groups.push(group);
    }
    groups
}

/// Names what the verdict lacks. Only `explain` lists what a member that is down or on another host implies.
pub(super) fn add_gaps(out: &mut TextReport, report: &DiagnosisReport<'_>, explain: bool) {
    let evidence = report.evidence();
    let entries = report.not_read.iter().filter(|entry| explain || !entry.is_expected).collect_vec();
    for entry in entries.iter().unique_by(|entry| (&entry.members, &entry.reason)) {
        let same =
            entries.iter().filter(|other| other.members == entry.members && other.reason == entry.reason);
        let sources = same.map(|other| other.source).join(" and ");
        let members = if entry.members.is_empty() { "this host".into() } else { entry.members.join(", ") };
        out.row(Tone::Quiet, "not read", format!("{sources} of {members} ({})", entry.reason));
    }
    if explain && let Some(m) = member_to_ask_for_log(evidence) {
        out.row(Tone::Quiet, "log", evidence.log_check_advice(m));
    }
    let installation = evidence.installation().row();
    if !report.has_rates && evidence.has_responses() {
        out.row(Tone::Quiet, "not read", "rates (they need two scrapes of /metrics)");
    }
    let hidden = evidence.out_of_reach_names();
    if let Some(reason) = installation.hidden_members.filter(|_| !hidden.is_empty()) {
        out.row(Tone::Quiet, "not read", format!("{hidden} ({reason})"));
    }
    if let Some(name) = installation.embedded_in {
        out.row(
            Tone::Quiet,
            "not read",
            format!("CPU and memory of etcd (it shares its process with {name})"),
        );
    }
}

/// Returns `None` if a log was read. The findings about members that are down name their logs already.
fn member_to_ask_for_log(evidence: &ClusterEvidence) -> Option<&MemberView> {
    if evidence.members.iter().any(|m| evidence.log_of(m).is_some()) {
        return None;
    }
    evidence.responding().min_by_key(|m| {
        (evidence.of(m).log.is_none(), evidence.of(m).host.is_none(), m.id != evidence.leader)
    })
}
