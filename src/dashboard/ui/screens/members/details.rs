//! The state, identity, host and settings of the selected member.

use itertools::Itertools;
use ratatui::layout::Constraint::Fill;
use ratatui::layout::Rect;

use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::style::{CRITICAL, MUTED, Mark, UNKNOWN, WARNING};
use crate::dashboard::ui::surface::{Surface, text_columns, title};
use crate::dashboard::ui::text::lines::{
    StyledLine, bold, fields, hang, marked, muted, sections, spans, styled,
};
use crate::dashboard::ui::text::names::{is_polled_state_shown, name, name_of, render_stored, shown_state};
use crate::dashboard::ui::text::values::{value, warn_if};
use crate::dashboard::ui::widgets::grid::{MEDIUM, beside};
use crate::diagnose::host_rows::{HostRow, host_rows};
use crate::model::units::{age, latency, thousands, time_between};
use crate::model::{Alarm, MemberState, MemberView, Role};

type Field = (&'static str, StyledLine);
type Section = (String, Vec<StyledLine>);

pub fn draw(state: &State, area: Rect, surface: &mut Surface) {
    let Some(m) = state.members().selected() else {
        let inner = surface.pane(area, bold("Member"), "");
        let key = state.keymap.first(ActionId::NextMember);
        return surface
            .line(inner, muted(format!("the selected member has left the cluster: {key} selects another")));
    };
    let [left, right] =
        if area.width >= MEDIUM { beside(state, area, [Fill(2), Fill(3)]) } else { [area; 2] };
    let mut member = vec![
        ("STATE".into(), fields(health(state, m), text_columns(left))),
        ("IDENTITY".into(), fields(identity(state, m), text_columns(left))),
    ];
    let rows = host_rows(
        state.shown.evidence(),
        state.shown.diagnosis.signals(),
        state.shown.findings(),
        m,
        &state.display.zone,
    );
    let host = host_section(state, m, &rows, text_columns(right));
    let settings = settings(state, m, text_columns(right));
    let inner = surface.pane(left, title("Member", name(state, m, 30)), "");
    if left == right {
        // The host can have the reason why its member is down.
        let place = if rows.iter().any(|row| row.mark.is_some()) { 0 } else { member.len() };
        member.insert(place, host);
        member.push(settings);
    } else {
        let pane = surface.pane(right, bold("Host"), "");
        surface.page(pane, sections([host, settings]), state.scroll);
    }
    surface.page(inner, sections(member), state.scroll);
}

fn host_section(state: &State, m: &MemberView, rows: &[HostRow], columns: u16) -> Section {
    let evidence = state.shown.evidence();
    let mut lines = Vec::new();
    if let Some(Err(reason)) = evidence.of(m).host.as_deref() {
        lines = fields([("unknown", *reason)], columns);
    }
    // The table of signals has the resources of a member on another host.
    for row in rows.iter().filter(|row| evidence.is_local(m) || !row.topic.is_resource()) {
        let (mark, style) = match row.mark {
            Some(severity) => (marked(severity, ""), Mark::from(severity).style()),
            None => ("  ".into(), MUTED),
        };
        let label = spans![mark, styled(format!("{:<8}", row.topic), style)];
        let indent = " ".repeat(label.width());
        lines.extend(hang(label, &row.text, columns));
        lines.extend(row.details.iter().flat_map(|detail| hang(&indent, styled(detail, style), columns)));
    }
    if lines.is_empty() {
        return ("HOST".into(), fields([("unknown", "run etcdtop on the host of this member")], columns));
    }
    ("THIS HOST".into(), lines)
}

fn settings(state: &State, m: &MemberView, columns: u16) -> Section {
    let host = state.shown.evidence().known_host(m);
    let values = host.into_iter().flat_map(|host| &host.settings).flat_map(|settings| &settings.values);
    ("SETTINGS".into(), fields(values.map(|(flag, value)| (flag, value.to_string())), columns))
}

fn health(state: &State, m: &MemberView) -> Vec<Field> {
    let status = m.status.as_ref();
    let (mark, label) = shown_state(state, m);
    // etcd does not store when a member was added.
    let is_unstarted = m.state == MemberState::Unstarted;
    // The state may be older than the part of the past that was read.
    let is_older =
        state.shown.evidence().is_from_prometheus && Some(m.since) <= state.shown.history().started_at();
    let has_start = !is_unstarted && !is_older && is_polled_state_shown(state, m);
    let since =
        if has_start { format!(" for {}", age(state.shown.time_since(m.since))) } else { String::new() };
    let mut fields = vec![("state", marked(mark, spans![label, since]))];
    // An operation on the member explains its state better.
    let reason = running_step(state, m).or_else(|| m.detail.as_ref().map(|detail| detail.to_string().into()));
    fields.extend(reason.map(|text| ("reason", styled(text, mark.style()))));
    if is_unstarted {
        // A wrong peer URL is a common cause.
        fields.push(("added as", if m.learner { "learner" } else { "voter" }.into()));
    } else if !m.state.is_responding() {
        fields.push((
            "values",
            value(m.status_age(state.shown.display_time).map(|a| format!("{} old", age(a)))),
        ));
    }
    fields.push(("role", role(state, m)));
    fields.push((
        "applied",
        mute_if_old(m, value(status.and_then(|s| Some(thousands(s.known_applied_index()?.0))))),
    ));
    // etcd also lists each alarm as an error.
    let errors =
        status.into_iter().flat_map(|s| &s.errors).filter(|e| Alarm::from_status_error(e.raw()).is_none());
    fields.extend(list(&errors.collect_vec()).map(|text| ("errors", styled(text, WARNING))));
    fields.extend(m.metrics_error.iter().map(|error| ("no metrics", styled(error.to_string(), WARNING))));
    fields
}

/// Returns what a step does to this member now, such as `defragment m2: 1.9 s`.
fn running_step(state: &State, m: &MemberView) -> Option<StyledLine> {
    let (step, started_at) = state.shown.operations.running()?.step_on_member(m.id?)?;
    Some(spans![
        render_stored(state, &step.title),
        ": ",
        latency(time_between(started_at, state.shown.data_time))
    ])
}

fn role(state: &State, m: &MemberView) -> StyledLine {
    let role = value(m.role.label());
    // The leader and the term that a dead member reported last are out of date.
    let is_current = m.state.is_responding() && !state.shown.evidence().is_from_prometheus;
    if !is_current {
        return role;
    }
    let Some(status) = &m.status else { return role };
    let leader = match (m.role, status.leader) {
        (Role::Leader, _) => None,
        (_, Some(id)) => Some(spans![" of ", name_of(state, id)]),
        (_, None) => Some(", no leader".into()),
    };
    spans![role, leader, format!(", term {}", status.raft_term.0)]
}

fn identity(state: &State, m: &MemberView) -> Vec<Field> {
    let status = m.status.as_ref();
    let storage =
        status.and_then(|s| s.storage_version.as_ref()).map(|version| format!(", storage {version}"));
    let mut fields = Vec::new();
    if m.short_name.is_some() {
        fields.push(("name", m.full_label().into()));
    }
    fields.extend([
        ("id", value(m.id)),
        ("endpoint", value(m.endpoint.as_ref())),
        ("client URL", value(list(&m.client_urls))),
        ("peer URL", value(list(&m.peer_urls))),
        ("version", spans![value(status.map(|s| &s.version)), storage]),
        ("certificate", certificate(state, m).unwrap_or_else(|| value(None::<&str>))),
    ]);
    fields.extend(list(&m.other_endpoints).map(|others| ("also at", others.into())));
    fields.push(("alarms", alarms(state, m)));
    fields
}

fn alarms(state: &State, m: &MemberView) -> StyledLine {
    if let Some(alarms) = list(&m.alarms) {
        return styled(alarms, CRITICAL);
    }
    if m.status.is_none() || state.shown.evidence().is_from_prometheus {
        return muted(UNKNOWN);
    }
    mute_if_old(m, spans!["none"])
}

fn certificate(state: &State, m: &MemberView) -> Option<StyledLine> {
    let certificate = m.certificate.as_ref()?;
    let now = state.shown.display_time;
    let left = certificate.not_after.duration_since(now);
    let text = if left.is_negative() {
        format!("expired {} ago", age(left.unsigned_abs()))
    } else if m.state == MemberState::Tls {
        // The last good handshake may have had another certificate.
        return None;
    } else {
        format!("valid for {}", age(left.unsigned_abs()))
    };
    Some(warn_if(certificate.expires_soon(now), text.into()))
}

fn mute_if_old(m: &MemberView, value: StyledLine) -> StyledLine {
    if m.state.is_responding() { value } else { muted(value) }
}

/// Returns `None` instead of an empty text.
fn list(texts: &[impl std::fmt::Display]) -> Option<String> {
    Some(texts.iter().join(", ")).filter(|text| !text.is_empty())
}
