//! The header: verdict, reason, and values of the whole cluster.

use std::time::Duration;

use ratatui::layout::Rect;

use super::operation;
use super::worst_finding::{self, INDENT, explained_finding, worst_problem};
use crate::dashboard::state::queries::operation_progress::OperationProgress;
use crate::dashboard::state::queries::watched_run::WatchedRun;
use crate::dashboard::state::update::AGE_STEP;
use crate::dashboard::state::{DashboardMode, Screen, State};
use crate::dashboard::ui::canvas::{ThemedBuffer, below, row, top, width, wrap_to};
use crate::dashboard::ui::widgets::rate::per_second;
use crate::model::cluster::verdict::tolerated_failures_text;
use crate::model::units::{age, percent, time_between};
use crate::model::{MemberState, VerdictKind};
use crate::ops::journal::OperationOutcome;
use crate::ops::journal::operation::{Operation, StepState};
use crate::ops::journal::other_operation::OtherOperation;
use crate::ops::last_snapshot;

/// A reason gets up to two rows.
const MAX_LINES: usize = 2;

const FROM_PROMETHEUS: &str = "from Prometheus: ping, lag and term are unknown; alarms are estimated";

/// The header never changes its height, so the rows below it stay in their places.
pub const HEIGHT: u16 = 4;

/// Returns the operation whose result needs more rows than the header has for it. The Overview shows it whole.
pub fn long_result(state: &State, columns: u16) -> Option<&Operation> {
    let operation = state.shown.operations.on_screen(state.screen)?;
    let (outcome, _) = operation.end.as_ref()?;
    let needs_rows = match explained_finding(state) {
        // The user must read why it has failed before the finding advises the same plan again.
        Some(_) => !matches!(outcome, OperationOutcome::Done | OperationOutcome::StoppedByUser(_)),
        None => operation::header_height(state, columns) >= HEIGHT,
    };
    needs_rows.then_some(operation)
}

/// Draws badges and the clock at the right end, and returns the remaining area.
pub fn right_end(state: &State, canvas: &mut ThemedBuffer<'_>, first: Rect) -> Rect {
    let theme = canvas.theme;
    let mode = if state.session.read_only.is_some() { " VIEW ONLY " } else { "" };
    let earlier = earlier_time(state);
    let lab = if state.session.lab { " LAB " } else { "" };
    let clock = state.format_time(state.shown.display_time, "%H:%M");
    let replay = if state.mode.is_replay() { " REPLAY " } else { "" };
    let rec = if state.recording.is_some() { " REC " } else { "" };
    let badges: Vec<_> = [replay, rec, lab, &earlier, mode].into_iter().filter(|b| !b.is_empty()).collect();
    let right: u16 = badges.iter().map(|b| width(b) + 1).sum::<u16>() + width(&clock) + 1;
    let mut x = first.width.saturating_sub(right);
    let room = Rect { width: x.saturating_sub(1), ..first };
    for badge in badges {
        x = canvas.spans(first, x, &[(badge, theme.badge), (" ", theme.text)]);
    }
    canvas.text(first, x, &clock, theme.muted);
    room
}

/// Returns a text such as ` 14:00:03, 2 min ago `.
fn earlier_time(state: &State) -> String {
    match &state.mode {
        DashboardMode::LookingBack { newest, .. } => {
            let shown = state.shown.recorded_time(state.shown.display_time);
            let now = newest.recorded_time(newest.data_time);
            let ago = age(time_between(shown, now));
            format!(" {}, {ago} ago ", state.format_time(state.shown.display_time, "%H:%M:%S"))
        }
        DashboardMode::Paused { .. } => match state.new_event_count() {
            0 => " PAUSED ".to_owned(),
            n => format!(" PAUSED, {n} new "),
        },
        DashboardMode::Live | DashboardMode::Replay(_) | DashboardMode::Fleet(_) => String::new(),
    }
}

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let theme = canvas.theme;
    let first = row(area, 0);
    let v = &state.shown.verdict;
    // The right end is drawn first, because the verdict may use all the rest.
    let room = right_end(state, canvas, first);

    let x = canvas.text(room, 0, " etcdtop ", theme.muted);
    let verdict = format!(" {} {} ", canvas.glyphs.verdict(v.kind), v.headline);
    let notes = verdict_notes(state);
    // Contexts of a kubeconfig are long, and often differ only at their ends.
    let taken = x + 2 + width(&verdict) + notes.last().map_or(0, |shortest| 2 + width(shortest));
    let name_width = room.width.saturating_sub(taken).max(room.width / 3);
    // A view from Prometheus has no cluster id.
    let polled = if state.shown.view.is_from_prometheus { state.newest() } else { &state.shown };
    let name = canvas.glyphs.fit_middle(&state.session.cluster_name(polled.view.cluster_id), name_width);
    let x = canvas.text(room, x, &name, theme.strong);
    let x = canvas.text(room, x + 2, &verdict, theme.verdict_badge(v.kind));
    // The first text that fits is shown.
    if let Some(note) = notes.iter().find(|note| x + 2 + width(note) <= room.width) {
        canvas.text(room, x + 2, note, theme.text);
    }
    draw_subject(state, canvas, below(area, 1));
    // The source of the values has the free end of the last row.
    let last = row(area, HEIGHT - 1);
    let source = if state.shown.view.is_from_prometheus { FROM_PROMETHEUS } else { &state.session.endpoints };
    let free = canvas.free_columns(last).saturating_sub(3);
    if source != name && (free >= width(source) || free >= last.width / 2) {
        canvas.right(last, &format!("{} ", canvas.glyphs.fit_middle(source, free)), theme.muted);
    }
}

/// Draws an operation, or else the worst finding, or else the values of a healthy cluster.
/// A replaced finding or result keeps one line in the last row, unless a pane shows it.
fn draw_subject(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let operations = &state.shown.operations;
    let own = operations.on_screen(state.screen);
    let other = if operations.running().is_none() { operations.elsewhere() } else { None };
    let watched = WatchedRun::on_screen(state);
    if let Some(finding) = explained_finding(state) {
        let used = worst_finding::draw(state, canvas, area, finding);
        if let Some(ended) = own
            && long_result(state, area.width).is_none()
        {
            operation::draw_result_line(state, canvas, below(area, used), ended);
        }
    } else if other.is_none()
        && let Some(ended) = long_result(state, area.width)
    {
        operation::draw_result_line(state, canvas, area, ended);
    } else if own.is_some() || other.is_some() || watched.is_some() {
        let has_findings_pane = state.screen == Screen::Overview && operation::of_members(state).is_none();
        let finding = if has_findings_pane { None } else { worst_problem(state) };
        let mut used = area.height.saturating_sub(finding.is_some().into());
        match (other, watched) {
            (None, Some(run)) => used = operation::draw_watched(state, canvas, area, &run),
            (Some(other), _) => draw_other_operation(state, canvas, top(area, used), &other),
            (None, None) => used = operation::draw_header(state, canvas, area),
        }
        if let Some(finding) = finding {
            worst_finding::draw_line(canvas, below(area, used), finding);
        }
    } else {
        let rest = draw_reason(state, canvas, area);
        if state.shown.verdict.kind == VerdictKind::Healthy {
            facts(state, canvas, top(rest, if rest == area { 2 } else { 1 }));
        }
    }
}

/// Draws the reason of a verdict that no finding explains. Returns the area below it.
fn draw_reason(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) -> Rect {
    let verdict = &state.shown.verdict;
    if verdict.reason.is_empty() {
        return area;
    }
    let style = canvas.theme.verdict(verdict.kind);
    canvas.text(area, 1, canvas.glyphs.verdict(verdict.kind), style);
    canvas.lines(
        area,
        INDENT,
        &wrap_to(&verdict.reason.to_string(), area.width - INDENT - 1, MAX_LINES),
        style,
    )
}

fn draw_other_operation(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, other: &OtherOperation) {
    let theme = canvas.theme;
    let cluster = state.session.cluster_name(state.shown.view.cluster_id);
    let title = state.shown.plain_text(other.title.clone().without_cluster(&cluster));
    let step = other.step.as_ref().map(|step| state.shown.plain_text(step));
    let Some(progress) = OperationProgress::of_other(&state.shown, other) else {
        let step = step.map(|step| format!(": {step}")).unwrap_or_default();
        let since = other.since.map(|at| state.format_time(at, "since %H:%M:%S, ")).unwrap_or_default();
        let lines =
            wrap_to(&format!("{title} runs in another etcdtop{step}"), area.width - INDENT, MAX_LINES);
        canvas.text(area, 1, canvas.glyphs.cursor, theme.accent);
        let rest = canvas.lines(area, INDENT, &lines, theme.accent);
        canvas.text(rest, 1, &format!("{since}by {}", other.by), theme.text);
        return;
    };
    let mut details = Vec::new();
    if other.announcement.defragmentations.iter().any(|step| step.before.is_some()) {
        details.push(operation::reclaimed(&progress));
    }
    if !progress.steps.iter().any(|s| matches!(s.state, StepState::Running(_))) {
        details.extend(step);
    }
    operation::draw_position(canvas, row(area, 0), &title, &progress);
    canvas.lines(
        below(area, 1),
        1,
        &[details.join("; "), format!("runs in another etcdtop, by {}", other.by)],
        theme.text,
    );
}

/// Returns what the verdict means for clients, or the number of healthy members.
/// The longest text comes first.
fn verdict_notes(state: &State) -> Vec<String> {
    let view = &state.shown.view;
    let listed = state.shown.view.member_count();
    if state.shown.verdict.kind == VerdictKind::ReadOnly {
        return vec!["puts fail, reads and deletes work".into(), "reads and deletes work".into()];
    }
    if state.shown.verdict.kind == VerdictKind::QuorumLost {
        return vec!["writes and linearizable reads fail".into(), "writes fail".into()];
    }
    // In an outage, the cause contains the numbers.
    if listed == 0 || view.outage().is_some() {
        return Vec::new();
    }
    let healthy = view.healthy_count();
    let running = state.shown.operations.running().filter(|operation| !operation.has_lost_call());
    let own = running.and_then(Operation::defragmented_member);
    let stalled = view.members.iter().filter(|m| m.state == MemberState::Defragmenting);
    let stalled: Vec<_> = stalled.filter_map(|m| m.id).collect();
    if stalled.len() > 1 {
        return vec![format!("{} members are being defragmented", stalled.len())];
    }
    if let Some(member) = own.or(stalled.first().copied()) {
        let name = view.name_of(member);
        let responding = view.members.iter().filter(|m| m.listed && m.state.is_responding()).count();
        return vec![
            format!("{responding} of {listed} members responding, {name} is being defragmented"),
            format!("{name} is being defragmented"),
        ];
    }
    // The members do not respond, and only the operation explains why they do not count as hung yet.
    let waiting = view.members.iter().filter(|m| m.state == MemberState::Slow && m.latency.is_none()).count();
    if waiting > 0 && state.shown.history().is_in_maintenance() {
        return vec![
            format!("{waiting} of {listed} members busy with the operation"),
            format!("{waiting}/{listed} busy"),
        ];
    }
    let word = if view.out_of_reach_names().is_empty() {
        "healthy"
    } else if view.not_asked().next().is_some() {
        "asked"
    } else {
        "reachable"
    };
    let tolerated = view.tolerated_failures().map(|n| format!(", {}", tolerated_failures_text(n)));
    let tolerated = tolerated.unwrap_or_default();
    vec![
        format!("{healthy} of {listed} members {word}{tolerated}"),
        format!("{healthy}/{listed} {word}{tolerated}"),
        format!("{healthy}/{listed} {word}"),
    ]
}

/// Draws the values of a healthy cluster, the most important first. Values without space are left out.
fn facts(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let theme = canvas.theme;
    let view = &state.shown.view;
    let mut facts: Vec<String> = Vec::new();
    // The age comes first, because all values are as old as the last poll.
    facts.extend(poll_age(state));
    if let Some(leader) = view.leader {
        let since = view.term.map_or_else(String::new, |t| format!(", term {}", t.0));
        facts.push(format!("leader {}{since}", view.name_of(leader)));
    }
    facts.extend(state.shown.history().write_rate().map(|rate| format!("{} writes/s", per_second(rate))));
    if let Some((size, quota)) = view.fullest_db() {
        let full =
            state.shown.time_to_quota.map_or_else(String::new, |left| format!(", full in ~{}", age(left)));
        facts.push(format!("db {size} of {quota} ({}){full}", percent(size.share_of(quota))));
    }
    canvas.side_by_side(area, &facts, theme.text);
    let mut facts = Vec::from_iter(describe_last_snapshot(state));

    if !view.is_from_prometheus {
        facts.push("read-write".into());
    }
    if !state.session.origin.is_empty() {
        facts.push(state.session.origin.clone());
    }
    canvas.side_by_side(row(area, 1), &facts, theme.muted);
}

/// Returns a text such as `snapshot 6 h ago, verified`. The result is `None` if unknown.
fn describe_last_snapshot(state: &State) -> Option<String> {
    let cluster = state.shown.view.cluster_id?;
    let snapshots = &state.shown.snapshots;
    let Some(Ok(_)) = &snapshots.listing else { return None };
    let journal = &state.shown.operations.history;
    let last = last_snapshot(journal, &state.session.snapshot_path, snapshots.saved(), Some(cluster));
    let (taken_at, detail) = match (snapshots.newest(cluster), last) {
        (newest, Some((at, Some(file)))) if newest.is_none_or(|newest| newest.path != file) => {
            (at, "in another directory")
        }
        (Some(newest), _) if snapshots.is_verified(newest) => (newest.taken_at, "verified"),
        (Some(newest), _) => (newest.taken_at, "not verified"),
        (None, _) => return Some("no snapshot here".into()),
    };
    let old = state.shown.time_since(taken_at);
    // The age has no seconds, because this row is always visible.
    let when = if old < Duration::from_secs(60) { "just now".into() } else { format!("{} ago", age(old)) };
    Some(format!("snapshot {when}, {detail}"))
}

/// Returns a text such as `polled 15 s ago, every 1 min`. The result is `None` with an interval of a second.
fn poll_age(state: &State) -> Option<String> {
    let age_of_view = state.shown.time_since(state.shown.view.at);
    let every = (state.shown.interval != Duration::from_secs(1))
        .then(|| format!("every {}", state.shown.format_interval()));
    if state.shown.view.is_from_prometheus {
        return every.map(|every| format!("scraped {every}"));
    }
    if age_of_view < AGE_STEP || state.mode.can_return_to_live() {
        return every;
    }
    let polled = format!("polled {} ago", age(age_of_view));
    Some(every.map_or(polled.clone(), |every| format!("{polled}, {every}")))
}
