//! The Overview until a member responds: the endpoints, their errors, and the next step.

use ratatui::layout::Rect;

use super::worst_finding::{connection, current_steps};
use crate::advice::next_step::Reader;
use crate::dashboard::state::{ActionId, Screen, State};
use crate::dashboard::ui::style::{CURSOR, Mark};
use crate::dashboard::ui::surface::Surface;
use crate::dashboard::ui::text::keys::{hint, key};
use crate::dashboard::ui::text::lines::{StyledLine, bold, hang, marked, muted, sections, spans, styled};
use crate::dashboard::ui::text::names::render;
use crate::diagnose::{Finding, MemberKey};

const COMMANDS: [(&str, &str); 3] = [
    ("Connect to a cluster", "etcdtop --endpoints https://HOST:2379 --cacert CA --cert CERT --key KEY"),
    ("Start a cluster to try things out", "etcdtop lab"),
    ("Watch a recorded incident", "etcdtop replay"),
];

/// Returns whether the Overview is open, and no source has a value for it.
pub fn is_shown(state: &State) -> bool {
    let evidence = state.shown.evidence();
    let has_other_source =
        evidence.local_etcd.is_some() || evidence.is_from_prometheus || state.shown.history().past.is_some();
    state.screen == Screen::Overview
        && evidence.is_unidentified()
        && evidence.members.iter().all(|m| m.status.is_none())
        && !has_other_source
}

pub fn draw(state: &State, area: Rect, surface: &mut Surface) {
    let findings = state.shown.findings();
    let note = findings.first().map(|_| hint(state.keymap.first(ActionId::Explain), "details"));
    let inner = surface.pane(area, bold("No member has responded"), note);
    let mut parts = vec![("Tried", endpoint_lines(state, inner.width))];
    if state.shown.evidence().lacks_local_etcd {
        parts.extend(COMMANDS.map(|(title, command)| (title, hang("  $ ", key(command), inner.width))));
    }
    let mut lines: Vec<_> = findings.iter().flat_map(|f| finding_lines(state, f, inner.width)).collect();
    if !lines.is_empty() {
        lines.push(StyledLine::default());
    }
    lines.extend(sections(parts));
    surface.lines(inner, lines);
}

fn finding_lines(state: &State, finding: &Finding, columns: u16) -> Vec<StyledLine> {
    let mark = Mark::from(finding.severity);
    let mut lines = hang(marked(mark, ""), styled(render(state, &finding.line()), mark.style()), columns);
    let (next, action_key) = current_steps(state, finding);
    // The later steps are about an etcd that the user expects at this address.
    let count = if state.shown.evidence().lacks_local_etcd { 1 } else { usize::MAX };
    for (number, step) in next.steps().iter().take(count).enumerate() {
        let key = if step.action() == next.action() { action_key.as_deref() } else { None };
        let text = step.print(Reader::Dashboard { key }, &connection(state));
        let label = if number == 0 { "  next  " } else { "  then  " };
        lines.extend(hang(muted(label), render(state, &text), columns));
    }
    lines
}

/// Returns the endpoints that no finding names, each with its state and its error.
fn endpoint_lines(state: &State, columns: u16) -> Vec<StyledLine> {
    let named: Vec<_> = state.shown.findings().iter().flat_map(Finding::named_members).collect();
    let mut lines = Vec::new();
    let members = state.members();
    for &m in members.rows.iter().filter(|m| !named.contains(&MemberKey::of(m))) {
        let cursor = if members.selected() == Some(m) { CURSOR } else { " " };
        let detail = m.detail.as_ref().map(|detail| format!(": {detail}"));
        let text = spans![marked(m.state, m.state.label()), detail];
        lines.extend(hang(spans![" ", key(cursor), m.full_label(), "  "], text, columns));
    }
    lines
}
