//! The header: verdict, reason, and values of the whole cluster.

use std::time::Duration;

use ratatui::layout::Rect;

use super::findings::{self, explained_finding};
use super::operation;
use super::rate::per_second;
use crate::dashboard::state::operation_progress::OperationProgress;
use crate::dashboard::state::update::AGE_STEP;
use crate::dashboard::state::{Observation, Screen, State};
use crate::dashboard::ui::canvas::{ThemedBuffer, below, row, to_u16, width, wrap_to};
use crate::model::units::{age, percent, time_between};
use crate::model::verdict::tolerated_failures_text;
use crate::model::{MemberState, VerdictKind};
use crate::ops::journal::operation::{Operation, StepState};

/// A cause or a next step gets up to two rows.
const MAX_LINES: usize = 2;
const INDENT: u16 = 3;
const NEXT: &str = "next  ";
const FROM_PROMETHEUS: &str = "from Prometheus: ping, lag and term are unknown; alarms are estimated";
/// An endpoint that is cut to fewer columns says nothing.
const MIN_ENDPOINT_WIDTH: u16 = 15;

/// The verdict, the rows below it, and a row that is empty except for the endpoints.
pub fn height(state: &State, columns: u16) -> u16 {
    2 + operation::header_height(state, columns) + to_u16(lines(state, columns).len())
}

enum HeaderLine {
    Cause(String),
    NextStep(String),
    Facts,
    OtherOperation { text: String, is_first: bool },
    OtherProgress(String, Box<OperationProgress>),
    OtherProcess(String),
}

/// The cause and the next step stay in the first three rows. An operation of another process follows them.
fn lines(state: &State, columns: u16) -> Vec<HeaderLine> {
    let mut lines = verdict_lines(state, columns);
    let Some(other) = state.shown.operations.elsewhere() else { return lines };
    lines.retain(|line| !matches!(line, HeaderLine::Facts));
    let title =
        operation::without_cluster(&other.title, &state.session.cluster_name(state.shown.view.cluster_id));
    if let Some(progress) = OperationProgress::of_other(&state.shown, &other) {
        let is_defragmenting = progress.steps.iter().any(|s| matches!(s.state, StepState::Running(_)));
        let has_sizes = other.announcement.defragmentations.iter().any(|step| step.before.is_some());
        let reclaimed = has_sizes.then(|| operation::reclaimed(&progress));
        let detail =
            itertools::join(reclaimed.into_iter().chain(other.step.filter(|_| !is_defragmenting)), "; ");
        lines.push(HeaderLine::OtherProgress(title, Box::new(progress)));
        lines.push(HeaderLine::OtherProcess(detail));
        lines.push(HeaderLine::OtherProcess(format!("runs in another etcdtop, by {}", other.by)));
        return lines;
    }
    let step = other.step.map(|step| format!(": {step}")).unwrap_or_default();
    let since = other.since.map(|at| state.format_time(at, "since %H:%M:%S, ")).unwrap_or_default();
    let text = format!("{title} runs in another etcdtop{step}");
    let wrapped = wrap_to(&text, columns.saturating_sub(INDENT), MAX_LINES).into_iter().enumerate();
    lines.extend(wrapped.map(|(i, text)| HeaderLine::OtherOperation { text, is_first: i == 0 }));
    lines.push(HeaderLine::OtherProcess(format!("{since}by {}", other.by)));
    lines
}

/// Returns the cause and the next step, or the values of a healthy cluster.
fn verdict_lines(state: &State, columns: u16) -> Vec<HeaderLine> {
    let room = columns.saturating_sub(INDENT + 1);
    let cause = |text: &str| wrap_to(text, room, MAX_LINES).into_iter().map(HeaderLine::Cause);
    if let Some(finding) = explained_finding(state) {
        if finding.next.action().is_some() && has_unpolled_operation(state) {
            return cause(&finding.line).collect();
        }
        let next = findings::first_step(state, finding, room.saturating_sub(width(NEXT)), MAX_LINES);
        return cause(&finding.line).chain(next.into_iter().map(HeaderLine::NextStep)).collect();
    }
    if state.shown.operations.on_screen(state.screen).is_some() {
        return Vec::new();
    }
    let reason = Some(state.shown.verdict.reason.as_str()).filter(|reason| !reason.is_empty());
    let has_facts = state.shown.verdict.kind == VerdictKind::Healthy;
    reason.into_iter().flat_map(cause).chain(has_facts.then_some(HeaderLine::Facts)).collect()
}

/// Returns whether the findings do not know the result of the operation on screen. It may be doing their next step.
fn has_unpolled_operation(state: &State) -> bool {
    let operation = state.shown.operations.on_screen(state.screen);
    operation.is_some_and(|operation| operation.end.as_ref().is_none_or(|(_, at)| state.shown.view.at <= *at))
}

/// Draws badges and the clock at the right end, and returns the remaining area.
pub fn right_end(state: &State, canvas: &mut ThemedBuffer<'_>, first: Rect) -> Rect {
    let theme = canvas.theme;
    let mode = if state.session.read_only.is_some() { " VIEW ONLY " } else { "" };
    let earlier = state.live.as_ref().map_or_else(String::new, |live| earlier_time(state, live));
    let lab = if state.session.lab { " LAB " } else { "" };
    let clock = state.format_time(state.shown.display_time, "%H:%M");
    let replay = if state.replay.is_some() && !state.is_paused() { " REPLAY " } else { "" };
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
fn earlier_time(state: &State, live: &Observation) -> String {
    if state.replay.is_some() {
        let shown = state.shown.recorded_time(state.shown.display_time);
        let now = live.recorded_time(live.data_time);
        let ago = age(time_between(shown, now));
        return format!(" {}, {ago} ago ", state.format_time(state.shown.display_time, "%H:%M:%S"));
    }
    match state.new_event_count() {
        0 => " PAUSED ".to_owned(),
        n => format!(" PAUSED, {n} new "),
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
    // The cause of an outage stays in the first three rows, above the result of an operation.
    let lines = lines(state, area.width);
    let is_cause_first = state.shown.operations.running().is_none() && v.kind.is_incident();
    let operation_row = 1 + if is_cause_first { to_u16(lines.len()) } else { 0 };
    let operation_rows = operation::draw_header(state, canvas, below(area, operation_row));
    let first_line = 1 + if is_cause_first { 0 } else { operation_rows };
    let (glyph, style) = match explained_finding(state) {
        Some(f) => (canvas.glyphs.severity(f.severity), theme.severity(f.severity)),
        None => (canvas.glyphs.verdict(v.kind), theme.verdict(v.kind)),
    };
    let last = row(area, area.height.saturating_sub(1));
    let mut x = 0;
    if is_reason_hidden(state) {
        // The reason uses the empty row, so that nothing moves during the operation.
        x = canvas.spans(last, 1, &[(glyph, style), (" ", style), (&v.reason, style)]);
    }
    let endpoints =
        if state.shown.view.is_from_prometheus { FROM_PROMETHEUS } else { &state.session.endpoints };
    if endpoints != name && x + 3 + MIN_ENDPOINT_WIDTH <= last.width {
        let text = canvas.glyphs.fit_middle(endpoints, last.width - x - 3);
        canvas.right(Rect { width: last.width - 1, ..last }, &text, theme.muted);
    }
    let mut is_first_step = true;
    for (y, line) in (first_line..).zip(lines) {
        let at = row(area, y);
        match line {
            HeaderLine::Cause(text) => {
                if y == first_line {
                    canvas.text(at, 1, glyph, style);
                }
                canvas.text(at, INDENT, &text, style);
            }
            HeaderLine::NextStep(text) => {
                let lead = if std::mem::take(&mut is_first_step) { NEXT } else { "" };
                canvas.text(at, INDENT, lead, theme.muted);
                canvas.text(at, INDENT + width(NEXT), &text, theme.accent);
            }
            HeaderLine::Facts => facts(state, canvas, at),
            HeaderLine::OtherOperation { text, is_first } => {
                canvas.text(at, 1, if is_first { canvas.glyphs.cursor } else { "" }, theme.accent);
                canvas.text(at, INDENT, &text, theme.accent);
            }
            HeaderLine::OtherProgress(title, progress) => {
                operation::draw_position(canvas, at, &title, &progress);
            }
            HeaderLine::OtherProcess(text) => _ = canvas.text(at, 1, &text, theme.text),
        }
    }
}

/// Returns whether an operation has taken the place of the finding that explains the verdict.
fn is_reason_hidden(state: &State) -> bool {
    let lists_findings = state.screen == Screen::Overview && !operation::fills_overview(state);
    state.shown.operations.on_screen(state.screen).is_some()
        && findings::needs_reason(state.shown.verdict.kind)
        && explained_finding(state).is_none()
        && !lists_findings
        && !state.shown.findings.first().is_some_and(|worst| findings::is_being_repaired(state, worst))
}

/// Returns what the verdict means for clients, or the number of healthy members. The longest text comes first.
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
    let own = state.shown.operations.running().and_then(Operation::defragmented_member);
    let other = view.members.iter().find(|m| m.state == MemberState::Defragmenting).and_then(|m| m.id);
    if let Some(member) = own.or(other) {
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
    let word = if view.out_of_reach_names().is_empty() { "healthy" } else { "reachable" };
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
    facts.extend(
        state.shown.history().early_revision_rate().map(|rate| format!("{} writes/s", per_second(rate))),
    );
    if let Some((size, quota)) = view.fullest_db() {
        let full =
            state.shown.time_to_quota.map_or_else(String::new, |left| format!(", full in ~{}", age(left)));
        facts.push(format!("db {size} of {quota} ({}){full}", percent(size.share_of(quota))));
    }
    facts.extend(last_snapshot(state));

    if !view.is_from_prometheus {
        facts.push("read-write".into());
    }
    if !state.session.origin.is_empty() {
        facts.push(state.session.origin.clone());
    }
    canvas.side_by_side(area, &facts, theme.text);
}

/// Returns a text such as `snapshot 6 h ago, verified`. The result is `None` if unknown.
fn last_snapshot(state: &State) -> Option<String> {
    let cluster = state.shown.view.cluster_id?;
    let Some(Ok(_)) = &state.shown.snapshots.listing else { return None };
    let Some(newest) = state.shown.snapshots.newest(cluster) else { return Some("no snapshot here".into()) };
    let old = state.shown.time_since(newest.taken_at);
    let word = if state.shown.snapshots.is_verified(newest) { "verified" } else { "not verified" };
    // The age has no seconds, because this row is always visible.
    let when = if old < Duration::from_secs(60) { "just now".into() } else { format!("{} ago", age(old)) };
    Some(format!("snapshot {when}, {word}"))
}

/// Returns a text such as `polled 15 s ago, every 1 min`. The result is `None` with an interval of a second.
fn poll_age(state: &State) -> Option<String> {
    let age_of_view = state.shown.time_since(state.shown.view.at);
    let every = (state.shown.interval != Duration::from_secs(1))
        .then(|| format!("every {}", state.shown.format_interval()));
    if state.shown.view.is_from_prometheus {
        return every.map(|every| format!("scraped {every}"));
    }
    if age_of_view < AGE_STEP || state.is_paused() {
        return every;
    }
    let polled = format!("polled {} ago", age(age_of_view));
    Some(every.map_or(polled.clone(), |every| format!("{polled}, {every}")))
}
