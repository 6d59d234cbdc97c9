//! Screen 2: the selected member: its values, its latencies and requests over time, and its events.

use itertools::Itertools;
use ratatui::layout::Rect;

use super::timeline;
use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::canvas::{ThemedBuffer, below, to_u16, top};
use crate::dashboard::ui::theme::{Glyphs, Theme};
use crate::dashboard::ui::widgets::fields::{self, Field, FieldGroup};
use crate::dashboard::ui::widgets::host::HostPanel;
use crate::dashboard::ui::widgets::latency_chart::{self, LatencyChart, LatencyKind};
use crate::dashboard::ui::widgets::rows::scroll_keys;
use crate::dashboard::ui::widgets::{operation, requests, rows};
use crate::model::cpu::cores;
use crate::model::units::{age, latency, percent, thousands};
use crate::model::{Event, MemberState, MemberStatus, MemberView, Quota, Role};

const MIN_EVENT_ROWS: u16 = 4;

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let Some(m) = state.members().selected() else {
        let text = format!(
            "the selected member has left the cluster: {} selects another",
            state.keymap.first(ActionId::NextMember)
        );
        canvas.text(area, 1, &text, canvas.theme.muted);
        return;
    };
    let values = MemberFields { state, theme: canvas.theme, glyphs: canvas.glyphs, m };
    let (main, side) = fields::main_and_side(area);
    let mut groups = vec![values.health(), values.raft(), values.identity()];
    // On a narrow terminal, the rest follows below.
    let rest = if side.is_none() { groups.split_off(groups.len().min(2)) } else { Vec::new() };
    let requests = requests::of_member(state, m);
    let requests_height = to_u16(requests.len().max(1) + 1);

    let host = HostPanel::new(&state.shown.view, m, canvas.theme, area);
    let charts_row = fields::height(area, &groups) + host.values_height(area) + 1;
    let lower = if side.is_none() { fields::height(area, &rest) + 2 + requests_height } else { 0 };
    let mut charts = charts(state, m);
    let side_height = if side.is_some() { requests_height } else { 0 };
    let min_events_row = charts_row + latency_chart::height(&charts).max(side_height) + 1;
    let spare = area.height.saturating_sub(min_events_row + MIN_EVENT_ROWS + host.log_height());
    latency_chart::enlarge(&mut charts, spare, |kind| match kind {
        LatencyKind::Fsync | LatencyKind::Commit => 5,
        _ => 3,
    });
    let events_row = charts_row + latency_chart::height(&charts).max(side_height) + 1;
    let events = area.height.saturating_sub(events_row + lower + host.log_height()).max(MIN_EVENT_ROWS);
    let page = events_row + events + lower;
    canvas.page(area, page + host.log_height(), state.scroll, &scroll_keys(state), |canvas, area| {
        fields::draw(canvas, area, &groups);
        host.draw_values(canvas, below(area, fields::height(area, &groups) + 1));
        host.draw_log(canvas, below(area, page));
        let at = below(area, charts_row);
        latency_chart::draw(state, canvas, Rect { width: main.width, ..at }, &charts);
        if let Some(side) = side {
            requests::draw(state, canvas, Rect { x: side.x, width: side.width, ..at }, &requests);
        }
        let at = below(area, events_row);
        let title = format!("EVENTS OF {}", m.label());
        timeline::draw_latest(state, canvas, top(at, events), &title, events_of(state, m));
        if side.is_none() {
            let at = below(at, events + 1);
            fields::draw(canvas, at, &rest);
            requests::draw(state, canvas, below(at, fields::height(area, &rest) + 1), &requests);
        }
    });
}

/// Returns events about the member, and others that contain its name.
fn events_of<'a>(state: &'a State, m: &MemberView) -> impl Iterator<Item = &'a Event> {
    let id = m.id;
    let name = m.label();
    state.shown.timeline.iter().rev().filter(move |event| {
        let mut words = event.line.split(|c: char| c.is_whitespace() || ",:;()".contains(c));
        id.is_some() && event.member == id || words.any(|word| word == name)
    })
}

fn charts<'a>(state: &State, m: &'a MemberView) -> Vec<LatencyChart<'a>> {
    let mut charts = vec![
        LatencyChart::new("fsync", m, LatencyKind::Fsync, 2),
        LatencyChart::new("commit", m, LatencyKind::Commit, 2),
    ];
    charts.extend(latency_chart::round_trips(state, m, "RTT"));
    charts.push(LatencyChart::new("ping", m, LatencyKind::Ping, 1));
    charts
}

struct MemberFields<'a> {
    state: &'a State,
    theme: &'a Theme,
    glyphs: &'a Glyphs,
    m: &'a MemberView,
}

impl MemberFields<'_> {
    /// The values of a member that does not respond are old.
    fn field(&self, label: &str, value: Option<impl ToString>) -> Field {
        let style = if self.m.state.is_responding() { self.theme.text } else { self.theme.muted };
        let value = value.map_or_else(|| self.glyphs.dash.to_owned(), |value| value.to_string());
        Field::new(label, value, style)
    }

    fn health(&self) -> FieldGroup {
        let Self { state, m, .. } = *self;
        let status = m.status.as_ref();
        let metrics = m.metrics.as_ref();
        let style = self.theme.state(m.state);
        // etcd does not store when a member was added.
        let is_unstarted = m.state == MemberState::Unstarted;
        // The state may be older than the part of the past that was read.
        let is_older =
            state.shown.view.is_from_prometheus && Some(m.since) <= state.shown.history().started_at();
        let since = if is_unstarted || is_older {
            String::new()
        } else {
            format!(" for {}", age(state.shown.time_since(m.since)))
        };
        let value = format!("{} {}{since}", self.glyphs.state(m.state), state.shown.state_label(m));
        let mut fields = vec![Field::new("state", value, style)];
        // An operation on the member explains its state better.
        let reason = operation::note(state, m).or_else(|| m.detail.as_ref().map(ToString::to_string));
        fields.extend(reason.map(|value| Field::new("reason", value, style)));
        if is_unstarted {
            // A wrong peer URL is a common cause.
            fields.push(self.field("added as", Some(if m.learner { "learner" } else { "voter" })));
            fields.push(self.field("peer URL", Some(m.peer_urls.iter().join(", "))));
        } else if !m.state.is_responding() {
            let old = m.status_age(state.shown.display_time).map(|a| format!("{} old", age(a)));
            fields.push(self.field("values", old));
        }
        let size = status.and_then(|s| s.db_size);
        let of_quota = size.map(|size| match m.quota() {
            Quota::Limited(quota, _) => format!("{size}, {} of quota", percent(size.share_of(quota))),
            Quota::Unlimited => format!("{size}, no quota"),
            Quota::Unknown => format!("{size}, quota unknown"),
        });
        let in_use = status.and_then(|s| s.db_size_in_use).map(|in_use| match size {
            Some(size) => format!("{in_use} ({})", percent(in_use.share_of(size))),
            None => in_use.to_string(),
        });
        let scope = state.shown.view.process_scope();
        let memory = metrics.and_then(|x| x.resident_memory);
        let cpu = m.id.and_then(|id| state.shown.history().cpu_cores(id));
        let cpu = cpu.map_or_else(|| self.glyphs.dash.to_owned(), cores);
        let files = metrics.and_then(|x| Some((thousands(x.open_fds?), thousands(x.max_fds?))));
        fields.extend([
            self.field("ping", state.shown.ping(m).map(latency)),
            self.field("db size", of_quota),
            self.field("in use", in_use),
            self.field("reclaimable", status.and_then(MemberStatus::reclaimable)),
            self.field("memory, CPU", memory.map(|memory| format!("{memory}, {cpu}{scope}"))),
            self.field("open files", files.map(|(open, max)| format!("{open} of {max}"))),
        ]);
        let errors = status.and_then(|s| join(&s.errors));
        let no_metrics = m.metrics_error.as_ref().map(ToString::to_string);
        for (label, value) in [("errors", errors), ("no metrics", no_metrics)] {
            let style = self.theme.warning;
            fields.extend(value.map(|value| Field::new(label, value, style)));
        }
        let title = format!("MEMBER {}", rows::name(state, m, 30, self.glyphs));
        FieldGroup::new(title, self.theme.muted, fields)
    }

    fn raft(&self) -> FieldGroup {
        let Self { state, m, .. } = *self;
        let status = m.status.as_ref();
        let metrics = m.metrics.as_ref();
        // The leader and the term that a dead member reported last are out of date.
        let is_polled = !state.shown.view.is_from_prometheus;
        let role =
            m.role.label().zip(status.filter(|_| m.state.is_responding() && is_polled)).map(|(role, s)| {
                let leader = match (m.role, s.leader) {
                    (Role::Leader, _) => String::new(),
                    (_, Some(id)) => format!(" of {}", state.shown.view.name_of(id)),
                    (_, None) => ", no leader".to_owned(),
                };
                format!("{role}{leader}, term {}", s.raft_term.0)
            });
        let lag = m.lag.map_or_else(|| self.glyphs.dash.to_owned(), thousands);
        let applied = status.and_then(MemberStatus::known_applied_index);
        let proposals = metrics.and_then(|x| {
            Some(format!(
                "{} pending, {} failed",
                thousands(x.proposals_pending?),
                thousands(x.proposals_failed?)
            ))
        });
        let elections = metrics.and_then(|x| x.leader_changes);
        let slow = match metrics.and_then(|x| x.slow_watchers) {
            None => String::new(),
            Some(0) => ", none slow".into(),
            Some(slow) => format!(", {} slow", thousands(slow)),
        };
        let started_at = metrics.and_then(|x| x.started_at);
        let fields = vec![
            self.field("role", role.or_else(|| m.role.label().map(str::to_owned))),
            self.field("committed", status.and_then(|s| Some(thousands(s.known_index()?.0)))),
            self.field("applied", applied.map(|index| format!("{}, lag {lag}", thousands(index.0)))),
            self.field("proposals", proposals),
            self.field("elections", elections.map(|n| format!("{} since start", thousands(n)))),
            self.field("watchers", metrics.and_then(|x| x.watchers).map(|all| thousands(all) + &slow)),
            self.field("started", started_at.map(|at| format!("{} ago", age(state.shown.time_since(at))))),
        ];
        let note = if state.shown.view.members.len() > 1 {
            format!("{} next member", state.keymap.first(ActionId::NextMember))
        } else {
            String::new()
        };
        FieldGroup { note, ..FieldGroup::new("RAFT", self.theme.muted, fields) }
    }

    fn identity(&self) -> FieldGroup {
        let m = self.m;
        let status = self.m.status.as_ref();
        let version = status.map(|s| {
            let storage = s.storage_version.as_ref();
            format!("{}{}", s.version, storage.map_or_else(String::new, |v| format!(", storage {v}")))
        });
        let mut fields = vec![
            self.field("id", m.id),
            self.field("endpoint", m.endpoint.as_ref()),
            self.field("client URL", join(&m.client_urls)),
            self.field("peer URL", join(&m.peer_urls)),
            self.field("version", version),
            self.certificate(),
        ];
        let others = join(&m.other_endpoints);
        fields.extend(others.map(|others| self.field("also at", Some(others))));
        let alarms = join(&m.alarms);
        fields.push(match alarms {
            Some(value) => Field::new("alarms", value, self.theme.critical),
            None => self.field(
                "alarms",
                status.filter(|_| !self.state.shown.view.is_from_prometheus).map(|_| "none"),
            ),
        });
        FieldGroup::new("IDENTITY", self.theme.muted, fields)
    }

    fn certificate(&self) -> Field {
        let now = self.state.shown.display_time;
        let Some(certificate) = &self.m.certificate else { return self.field("certificate", None::<String>) };
        let left = certificate.not_after.duration_since(now);
        let value = if left.is_negative() {
            format!("expired {} ago", age(left.unsigned_abs()))
        } else {
            format!("valid for {}", age(left.unsigned_abs()))
        };
        let field = self.field("certificate", Some(value));
        if certificate.expires_soon(now) { Field { style: self.theme.warning, ..field } } else { field }
    }
}

/// Returns `None` instead of an empty text.
fn join(texts: &[impl std::fmt::Display]) -> Option<String> {
    Some(texts.iter().join(", ")).filter(|text| !text.is_empty())
}
