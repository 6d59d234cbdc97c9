//! The state, identity, host and settings of the selected member.

use itertools::Itertools;
use ratatui::layout::Rect;

use super::this_host::HostPane;
use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::canvas::{ThemedBuffer, below};
use crate::dashboard::ui::panes::operation;
use crate::dashboard::ui::theme::{Glyphs, Theme};
use crate::dashboard::ui::widgets::fields::{self, Field, FieldGroup};
use crate::dashboard::ui::widgets::labels::{self, scroll_keys};
use crate::model::units::{age, thousands};
use crate::model::{Alarm, MemberState, MemberView, Role};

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
    let mut groups = vec![values.health(), values.identity()];
    let host = HostPane::new(state, canvas, m, area.width.saturating_sub(1));
    match state.shown.view.of(m).host.as_deref() {
        None if host.height() > 0 => {}
        None => groups
            .push(values.group("HOST", vec![("unknown", "run etcdtop on the host of this member".into())])),
        Some(Err(reason)) => groups.push(values.group("THIS HOST", vec![("unknown", (*reason).into())])),
        Some(Ok(host)) => groups.extend([
            values.group("THIS HOST", host.disk_rows()),
            values.group(&format!("PROCESS {}", host.pid), host.setting_rows()),
        ]),
    }
    let settings = state.shown.view.known_host(m).and_then(|host| host.settings.as_ref()).map(|settings| {
        values.group(
            "SETTINGS",
            settings.values.iter().map(|(flag, value)| (*flag, value.to_string())).collect(),
        )
    });
    let height = fields::height(area, &groups);
    let page = height.saturating_add(settings.as_ref().map_or(0, |group| group.height(area.width) + 1));
    canvas.page(
        area,
        page.saturating_add(host.height()),
        state.scroll,
        &scroll_keys(state),
        |canvas, area| {
            let area = host.draw(canvas, area);
            fields::draw(canvas, area, &groups);
            if let Some(settings) = settings {
                settings.draw(canvas, below(area, height + 1));
            }
        },
    );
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

    fn group(&self, title: &str, rows: Vec<(&str, String)>) -> FieldGroup {
        FieldGroup::plain(title, self.theme, rows)
    }

    fn health(&self) -> FieldGroup {
        let Self { state, m, .. } = *self;
        let status = m.status.as_ref();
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
        fields.push(self.field("role", self.role()));
        fields.push(self.field("applied", status.and_then(|s| Some(thousands(s.known_applied_index()?.0)))));
        // etcd also lists each alarm as an error.
        let errors = status
            .into_iter()
            .flat_map(|s| &s.errors)
            .filter(|e| Alarm::from_status_error(e.raw()).is_none());
        let errors = join(&errors.collect_vec());
        let no_metrics = m.metrics_error.as_ref().map(ToString::to_string);
        for (label, value) in [("errors", errors), ("no metrics", no_metrics)] {
            let style = self.theme.warning;
            fields.extend(value.map(|value| Field::new(label, value, style)));
        }
        let title = format!("MEMBER {}", labels::name(state, m, 30, self.glyphs));
        FieldGroup::new(title, fields)
    }

    fn role(&self) -> Option<String> {
        let (m, view) = (self.m, &self.state.shown.view);
        let role = m.role.label()?;
        // The leader and the term that a dead member reported last are out of date.
        if !m.state.is_responding() || view.is_from_prometheus {
            return Some(role.into());
        }
        let status = m.status.as_ref()?;
        let leader = match (m.role, status.leader) {
            (Role::Leader, _) => String::new(),
            (_, Some(id)) => format!(" of {}", view.name_of(id)),
            (_, None) => ", no leader".to_owned(),
        };
        Some(format!("{role}{leader}, term {}", status.raft_term.0))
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
        if m.short_name.is_some() {
            fields.insert(0, self.field("name", Some(m.full_label())));
        }
        let others = join(&m.other_endpoints);
        fields.extend(others.map(|others| self.field("also at", Some(others))));
        let alarms = join(&m.alarms);
        fields.push(match alarms {
            Some(value) => Field::new("alarms", value, self.theme.critical),
            None if self.state.shown.view.is_from_prometheus => self.field("alarms", None::<&str>),
            None => self.field("alarms", status.map(|_| "none")),
        });
        FieldGroup::new("IDENTITY", fields)
    }

    fn certificate(&self) -> Field {
        let now = self.state.shown.display_time;
        let Some(certificate) = &self.m.certificate else { return self.field("certificate", None::<String>) };
        let left = certificate.not_after.duration_since(now);
        // The last good handshake may have had another certificate.
        if self.m.state == MemberState::Tls && !left.is_negative() {
            return self.field("certificate", None::<String>);
        }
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
