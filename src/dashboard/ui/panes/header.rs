//! Rows 1 to 3: the verdict, and below it the worst finding, an operation, or values of the whole cluster.
//!
//! Rows 2 and 3 show the first of these that exists:
//!
//! 1. the finding that `explained_finding` chooses
//! 2. the operation of another etcdtop, if none runs here
//! 3. the defragmentations of another tool
//! 4. the operation of this dashboard, or its unread result
//! 5. the values of the cluster
//!
//! Example: during a rolling defragmentation, both rows show its progress. Then m2 fails while the user is on the
//! Log screen. That screen has no pane for findings, so the critical finding takes row 3.

use std::time::Duration;

use itertools::Itertools;
use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::{Layout, Margin, Rect};

use super::no_cluster;
use super::operation::summary;
use super::worst_finding;
use crate::dashboard::state::queries::header_finding::{
    HeaderSubject, explained_finding, header_subject, interruption, worst_problem,
};
use crate::dashboard::state::update::AGE_STEP;
use crate::dashboard::state::{DashboardMode, Screen, State};
use crate::dashboard::ui::style::{BADGE, Mark};
use crate::dashboard::ui::surface::Surface;
use crate::dashboard::ui::text::lines::{
    StyledLine, bold, first_fitting, fit_middle, hang_to, join, join_fitting, marked, muted, pad, spans,
    styled, to_u16, width,
};
use crate::dashboard::ui::text::names::{fit_sentence, name_of, render, shown_state};
use crate::dashboard::ui::text::values::{per_second, quota_share};
use crate::diagnose::{Finding, FindingKind};
use crate::model::cluster::verdict::tolerated_failures_text;
use crate::model::units::{age, time_between};
use crate::model::{MemberState, Ordered, Severity, VerdictKind};
use crate::ops::journal::operation::Operation;

const FROM_PROMETHEUS: &str = "from Prometheus: ping, lag and term are unknown; alarms are estimated";

/// Draws the badges and the clock. Returns the rest of the first row, and the rows below it.
pub fn draw_clock(state: &State, area: Rect, surface: &mut Surface) -> [Rect; 2] {
    let [first, rest] = area.inner(Margin::new(1, 0)).layout(&Layout::vertical([Length(1), Fill(1)]));
    let badges = badges(state).into_iter().map(|text| styled(format!(" {text} "), BADGE));
    let end = join(badges.chain([muted(state.format_time(state.shown.display_time, "%H:%M"))]), " ");
    let [start, right] = first.layout(&Layout::horizontal([Fill(1), Length(width(&end))]).spacing(1));
    surface.line(right, end);
    [start, rest]
}

fn badges(state: &State) -> Vec<String> {
    let mut badges = Vec::new();
    if state.mode.is_replay() {
        badges.push("REPLAY".into());
    }
    if state.recording.is_some() {
        badges.push("REC".into());
    }
    if state.session.lab {
        badges.push("LAB".into());
    }
    if interruption(state).is_some() && explained_finding(state) != interruption(state) {
        badges.push("INTERRUPTED".into());
    }
    badges.extend(earlier_time(state));
    if state.session.read_only.is_some() {
        badges.push("VIEW ONLY".into());
    }
    badges
}

/// Returns a text such as `14:00:03, 2 min ago`.
fn earlier_time(state: &State) -> Option<String> {
    match &state.mode {
        DashboardMode::LookingBack { newest, .. } => {
            let shown = state.shown.recorded_time(state.shown.display_time);
            let ago = age(time_between(shown, newest.recorded_time(newest.data_time)));
            Some(format!("{}, {ago} ago", state.format_time(state.shown.display_time, "%H:%M:%S")))
        }
        DashboardMode::Paused { .. } => Some(match state.new_event_count() {
            0 => "PAUSED".into(),
            n => format!("PAUSED, {n} new"),
        }),
        DashboardMode::Live | DashboardMode::Replay(_) | DashboardMode::Fleet(_) => None,
    }
}

pub fn draw(state: &State, area: Rect, surface: &mut Surface) {
    let [first, rest] = draw_clock(state, area, surface);
    surface.line(first, verdict_line(state, first.width));
    if no_cluster::is_shown(state) && !state.shown.findings().is_empty() {
        // The pane below has the findings and their steps.
        surface.line(rest, muted(&state.session.origin));
    } else {
        match header_subject(state) {
            HeaderSubject::Finding(finding) => {
                surface.lines(rest, worst_finding::lines(state, finding, rest.width));
            }
            HeaderSubject::OtherOperation(other) => summary::draw_other(state, rest, surface, &other),
            HeaderSubject::WatchedRun(run) => surface.lines(rest, summary::watched_lines(state, &run)),
            HeaderSubject::OwnOperation(operation) => summary::draw_own(state, rest, surface, operation),
            HeaderSubject::Cluster => surface.lines(rest, cluster_lines(state, rest.width)),
        }
    }
    if let Some(finding) = finding_during_operation(state) {
        let last = rest.rows().next_back().unwrap_or_default();
        let text = fit_sentence(state, &finding.line(), last.width.saturating_sub(2));
        surface.line(last, pad(marked(finding.severity, text), last.width));
    }
}

/// Returns the critical finding that takes the last row while an operation runs.
fn finding_during_operation(state: &State) -> Option<&Finding> {
    let operation = state.shown.operations.running()?;
    // The Overview has a pane for findings.
    if state.screen == Screen::Overview || operation.plan.request.is_member_operation() {
        return None;
    }
    let finding = worst_problem(state)?;
    if finding.severity != Severity::Critical || matches!(finding.kind, FindingKind::Alarm(_)) {
        return None;
    }
    Some(finding)
}

fn verdict_line(state: &State, columns: u16) -> StyledLine {
    let verdict = state.shown.verdict();
    let mark = Mark::from(verdict.kind);
    let style = if mark == Mark::Waiting { BADGE } else { mark.style().patch(BADGE) };
    let badge = styled(format!(" {} {} ", mark.symbol(), verdict.headline), style);
    let notes = verdict_notes(state);
    let taken = to_u16("etcdtop ".len() + 4 + badge.width() + notes.last().map_or(0, String::len));
    // A view from Prometheus has no cluster id.
    let polled = if state.shown.evidence().is_from_prometheus { state.newest() } else { &state.shown };
    // Contexts of a kubeconfig are long, and often differ only at their ends.
    let name = state.session.cluster_name(polled.evidence().cluster_id);
    let name = fit_middle(name, columns.saturating_sub(taken).max(columns / 3));
    let start = spans![muted("etcdtop "), bold(name), "  ", badge];
    let note = first_fitting(notes, columns.saturating_sub(width(&start) + 2));
    join([start, note], "  ")
}

/// Returns what the verdict means for clients, or the number of healthy members.
/// The longest text comes first.
fn verdict_notes(state: &State) -> Vec<String> {
    let evidence = state.shown.evidence();
    if state.shown.verdict().kind == VerdictKind::ReadOnly {
        return vec!["puts fail, reads and deletes work".into(), "reads and deletes work".into()];
    }
    if state.shown.verdict().kind == VerdictKind::QuorumLost {
        return vec!["writes and linearizable reads fail".into(), "writes fail".into()];
    }
    let listed = evidence.member_count();
    // In an outage, the cause contains the numbers.
    if listed == 0 || evidence.outage().is_some() {
        return Vec::new();
    }
    if let Some(notes) = defragmentation_notes(state) {
        return notes;
    }
    let waiting = evidence.members.iter().filter(|m| m.is_busy()).count();
    if waiting > 0 && state.shown.history().is_in_maintenance() {
        return vec![
            format!("{waiting} of {listed} members busy with the operation"),
            format!("{waiting}/{listed} busy"),
        ];
    }
    health_notes(state)
}

/// Returns `None` if no member is being defragmented.
fn defragmentation_notes(state: &State) -> Option<Vec<String>> {
    let evidence = state.shown.evidence();
    let stalled = evidence.members.iter().filter(|m| m.state == MemberState::Defragmenting);
    let stalled: Vec<_> = stalled.filter_map(|m| m.id).collect();
    if stalled.len() > 1 {
        return Some(vec![format!("{} members are being defragmented", stalled.len())]);
    }
    let running = state.shown.operations.running().filter(|operation| !operation.has_lost_call());
    let own = running.and_then(Operation::defragmented_member);
    let name = evidence.name_of(own.or(stalled.first().copied())?);
    let responding = evidence.members.iter().filter(|m| m.listed && m.state.is_responding()).count();
    Some(vec![
        format!(
            "{responding} of {} members responding, {name} is being defragmented",
            evidence.member_count()
        ),
        format!("{name} is being defragmented"),
    ])
}

/// Counts the healthy members. If all are healthy, it counts those with a finding.
fn health_notes(state: &State) -> Vec<String> {
    let evidence = state.shown.evidence();
    let listed = evidence.member_count();
    let healthy = evidence.healthy_count();
    let tolerated = evidence.tolerated_failures().map(|n| format!(", {}", tolerated_failures_text(n)));
    let tolerated = tolerated.unwrap_or_default();
    let states = evidence.members.iter().filter(|m| m.listed).map(|m| shown_state(state, m));
    let marked =
        states.filter(|(mark, _)| *mark >= Mark::Warning).ordered_by(|a, b| b.0.cmp(&a.0)).collect_vec();
    let count = |problem: &str| marked.iter().filter(|(_, label)| *label == problem).count();
    let mut problems = marked.iter().map(|(_, label)| *label).unique();
    if healthy == listed
        && let Some(worst) = problems.next()
    {
        let first = format!("{} of {listed} members: {worst}", count(worst));
        let others = problems.map(|problem| format!("; {} more: {problem}", count(problem))).join("");
        let all = format!("{} of {listed} members have a problem", marked.len());
        return vec![format!("{first}{others}{tolerated}"), format!("{first}{others}"), all];
    }
    let (healthy, listed, noun) = evidence.count_health();
    let word = if evidence.out_of_reach_names().is_empty() {
        "healthy"
    } else if evidence.not_asked().next().is_some() {
        "asked"
    } else {
        "reachable"
    };
    vec![
        format!("{healthy} of {listed} {noun} {word}{tolerated}"),
        format!("{healthy}/{listed} {word}{tolerated}"),
        format!("{healthy}/{listed} {word}"),
    ]
}

/// Returns the reason of a verdict that no finding explains, and the values of a healthy cluster.
fn cluster_lines(state: &State, columns: u16) -> Vec<StyledLine> {
    let verdict = state.shown.verdict();
    let mut lines = Vec::new();
    if !verdict.reason.is_empty() {
        let mark = Mark::from(verdict.kind);
        lines = hang_to(marked(mark, ""), styled(render(state, &verdict.reason), mark.style()), columns, 2);
    }
    if verdict.kind == VerdictKind::Healthy {
        lines.push(join_fitting(cluster_values(state), "   ", columns));
    }
    let mut sources = Vec::new();
    if state.shown.evidence().is_from_prometheus {
        sources.push(FROM_PROMETHEUS.into());
    }
    sources.extend(describe_last_snapshot(state));
    sources.push(state.session.origin.clone());
    lines.push(muted(join_fitting(sources, " · ", columns)));
    lines
}

fn cluster_values(state: &State) -> [StyledLine; 4] {
    let evidence = state.shown.evidence();
    let term = evidence.term.map(|term| format!(", term {}", term.0));
    let full = state.shown.time_to_quota.map(|left| format!(", full in ~{}", age(left)));
    let db = evidence.fullest_db().map(|(size, quota)| {
        spans![format!("db {size} of {quota} ("), quota_share(Some(size.share_of(quota))), ")", full]
    });
    [
        // The age comes first, because all values are as old as the last poll.
        spans![poll_age(state)],
        spans![evidence.leader.map(|id| spans!["leader ", name_of(state, id), term])],
        spans![state.shown.history().write_rate().map(|rate| format!("{} writes/s", per_second(rate)))],
        spans![db],
    ]
}

/// Returns a text such as `last snapshot: 6 h ago, verified`. The result is `None` if unknown.
fn describe_last_snapshot(state: &State) -> Option<String> {
    let snapshots = &state.shown.snapshots;
    let (Some(_), Some(Ok(_))) = (state.shown.evidence().cluster_id, &snapshots.listing) else { return None };
    let Some(newest) = state.shown.newest_snapshot() else { return Some("last snapshot: none known".into()) };
    let detail = if !snapshots.has_file(&newest.path) {
        "in another directory"
    } else if snapshots.is_verified(newest) {
        "verified"
    } else {
        "not verified"
    };
    let old = state.shown.time_since(newest.taken_at);
    // The age has no seconds, because this row is always visible.
    let when = if old < Duration::from_secs(60) { "just now".into() } else { format!("{} ago", age(old)) };
    Some(format!("last snapshot: {when}, {detail}"))
}

/// Returns a text such as `polled 15 s ago, every 1 min`. It leaves out a small age, and the default interval.
fn poll_age(state: &State) -> String {
    let has_default_interval = state.shown.interval == Duration::from_secs(1);
    let every = format!("every {}", state.shown.format_interval());
    if state.shown.evidence().is_from_prometheus {
        return if has_default_interval { String::new() } else { format!("scraped {every}") };
    }
    let mut parts = Vec::new();
    let age_of_view = state.shown.time_since(state.shown.evidence().at);
    if age_of_view >= AGE_STEP && !state.mode.can_return_to_live() {
        parts.push(format!("polled {} ago", age(age_of_view)));
    }
    if !has_default_interval {
        parts.push(every);
    }
    parts.join(", ")
}
