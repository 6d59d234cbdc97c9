//! The header: verdict, reason, and values of the whole cluster.

use std::time::Duration;

use ratatui::layout::Rect;

use super::findings::{self, NEXT, explained_finding};
use super::operation;
use crate::dashboard::state::queries::operation_progress::OperationProgress;
use crate::dashboard::state::update::AGE_STEP;
use crate::dashboard::state::{Observation, Screen, State};
use crate::dashboard::ui::canvas::{ThemedBuffer, below, row, to_u16, top, width, wrap_to};
use crate::dashboard::ui::widgets::rate::per_second;
use crate::model::cluster::verdict::tolerated_failures_text;
use crate::model::units::{age, percent, time_between};
use crate::model::{MemberState, VerdictKind};
use crate::ops::journal::operation::{Operation, StepState};
use crate::ops::journal::other_operation::OtherOperation;

/// A cause or a next step gets up to two rows.
const MAX_LINES: usize = 2;
const INDENT: u16 = 3;

const FROM_PROMETHEUS: &str = "from Prometheus: ping, lag and term are unknown; alarms are estimated";
/// An endpoint that is cut to fewer columns says nothing.
const MIN_ENDPOINT_WIDTH: u16 = 15;

/// The header never changes its height, so the rows below it stay in their places.
pub const HEIGHT: u16 = 4;

enum HeaderPart {
    Cause { text: Vec<String>, next: Vec<String> },
    Facts,
    OwnOperation,
    OtherOperation(Box<OtherOperation>),
}

impl HeaderPart {
    fn height(&self, state: &State, columns: u16) -> u16 {
        match self {
            Self::Cause { text, next } => to_u16(text.len() + next.len()),
            Self::Facts if state.shown.verdict.reason.is_empty() => 2,
            Self::Facts => 1,
            Self::OwnOperation => operation::header_height(state, columns),
            Self::OtherOperation(_) => 3,
        }
    }
}

/// Returns the parts, the most important first.
fn parts(state: &State, columns: u16) -> Vec<HeaderPart> {
    let (operations, verdict) = (&state.shown.operations, &state.shown.verdict);
    let has_operation = operations.on_screen(state.screen).is_some();
    let room = columns.saturating_sub(INDENT + 1);
    let mut parts = Vec::new();
    if let Some(finding) = explained_finding(state) {
        let (text, mut next) = findings::header_rows(state, finding, columns);
        if finding.next.action().is_some() && has_unpolled_operation(state) {
            next.clear();
        }
        parts.push(HeaderPart::Cause { text, next });
    } else if is_reason_hidden(state) || !has_operation && !verdict.reason.is_empty() {
        let text = wrap_to(&verdict.reason, room, if has_operation { 1 } else { MAX_LINES });
        parts.push(HeaderPart::Cause { text, next: Vec::new() });
    }
    if has_operation {
        let is_cause_first = operations.running().is_none() && verdict.kind.is_incident();
        parts.insert(if is_cause_first { parts.len() } else { 0 }, HeaderPart::OwnOperation);
    }
    if let Some(other) = operations.elsewhere() {
        parts.push(HeaderPart::OtherOperation(Box::new(other)));
    } else if verdict.kind == VerdictKind::Healthy && !has_operation {
        parts.push(HeaderPart::Facts);
    }
    parts
}

/// Returns whether the findings do not know the result of the operation on screen.
/// It may be doing their next step.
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

/// Parts that do not fit into `area` get the last rows of `body`. Returns the rest of `body`.
pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, mut body: Rect) -> Rect {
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
    let mut rest = below(area, 1);
    for part in parts(state, area.width) {
        let height = part.height(state, area.width);
        if height <= rest.height {
            draw_part(state, canvas, top(rest, height), &part);
            rest = below(rest, height);
        } else {
            let bottom = below(body, body.height.saturating_sub(height + 1));
            body.height -= bottom.height;
            let inside = canvas.section(
                bottom,
                if matches!(part, HeaderPart::Cause { .. }) { "WORST FINDING" } else { "OPERATION" },
            );
            draw_part(state, canvas, inside, &part);
        }
    }
    let endpoints = &state.session.endpoints;
    if state.shown.view.is_from_prometheus {
        canvas.right(rest, &format!("{FROM_PROMETHEUS} "), theme.muted);
    } else if *endpoints != name {
        // On a small terminal, they only use the free end of another row.
        let rows = if area.width < 100 { area.height - rest.height } else { area.height };
        let lines =
            (1..rows).map(|y| row(area, y)).chain([room]).map(|line| (line, canvas.free_columns(line)));
        if let Some((line, free)) = lines
            .filter(|(_, free)| *free >= MIN_ENDPOINT_WIDTH + 3)
            .max_by_key(|(_, free)| (*free).min(width(endpoints).saturating_add(3)))
        {
            canvas.right(line, &format!("{} ", canvas.glyphs.fit_middle(endpoints, free - 3)), theme.muted);
        }
    }
    body
}

fn draw_part(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, part: &HeaderPart) {
    let (theme, verdict) = (canvas.theme, state.shown.verdict.kind);
    match part {
        HeaderPart::Cause { text, next } => {
            let (glyph, style) = match explained_finding(state) {
                Some(f) => (canvas.glyphs.severity(f.severity), theme.severity(f.severity)),
                None => (canvas.glyphs.verdict(verdict), theme.verdict(verdict)),
            };
            canvas.text(area, 1, glyph, style);
            let rest = canvas.lines(area, INDENT, text, style);
            let x = canvas.text(rest, INDENT, NEXT, theme.muted);
            canvas.lines(rest, x, next, theme.accent);
        }
        HeaderPart::Facts => facts(state, canvas, area),
        HeaderPart::OwnOperation => _ = operation::draw_header(state, canvas, area),
        HeaderPart::OtherOperation(other) => draw_other_operation(state, canvas, area, other),
    }
}

fn draw_other_operation(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect, other: &OtherOperation) {
    let theme = canvas.theme;
    let title =
        operation::without_cluster(&other.title, &state.session.cluster_name(state.shown.view.cluster_id));
    let Some(progress) = OperationProgress::of_other(&state.shown, other) else {
        let step = other.step.as_ref().map(|step| format!(": {step}")).unwrap_or_default();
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
        details.extend(other.step.clone());
    }
    operation::draw_position(canvas, row(area, 0), &title, &progress);
    canvas.lines(
        below(area, 1),
        1,
        &[details.join("; "), format!("runs in another etcdtop, by {}", other.by)],
        theme.text,
    );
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
    facts.extend(state.shown.history().write_rate().map(|rate| format!("{} writes/s", per_second(rate))));
    if let Some((size, quota)) = view.fullest_db() {
        let full =
            state.shown.time_to_quota.map_or_else(String::new, |left| format!(", full in ~{}", age(left)));
        facts.push(format!("db {size} of {quota} ({}){full}", percent(size.share_of(quota))));
    }
    canvas.side_by_side(area, &facts, theme.text);
    let mut facts = Vec::from_iter(last_snapshot(state));

    if !view.is_from_prometheus {
        facts.push("read-write".into());
    }
    if !state.session.origin.is_empty() {
        facts.push(state.session.origin.clone());
    }
    canvas.side_by_side(row(area, 1), &facts, theme.muted);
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
