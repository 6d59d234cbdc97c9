//! What Prometheus adds to the dashboard: the past of a cluster, the rows of the fleet, and one line about a problem.

use std::sync::Arc;

use super::fleet;
use crate::dashboard::state::message::{PastObservation, PrometheusEvent};
use crate::dashboard::state::{Effect, State};
use crate::diagnose::{Finding, RuleId};
use crate::model::Severity;
use crate::model::event::EventKind;

/// The timeline keeps room for as many live events.
const MAX_PAST_EVENTS: usize = super::view::MAX_EVENTS / 2;

pub(super) fn on_event(state: &mut State, event: PrometheusEvent) {
    match event {
        PrometheusEvent::Problem(line) if state.fleet.is_some() => fleet::on_prometheus_problem(state, line),
        PrometheusEvent::Problem(line) => {
            if !state.session.notices.iter().any(|notice| notice.line == line) {
                state.show_message(line.clone(), true);
            }
            set_notices(state, &[line]);
        }
        PrometheusEvent::Past(past) => on_past(state, *past),
        PrometheusEvent::Fleet(rows, notice) => fleet::on_prometheus_rows(state, rows, notice),
        // The user may have started to type meanwhile.
        PrometheusEvent::Opened(Ok(())) if state.overlay.is_some() || state.lists.is_editing => {}
        PrometheusEvent::Opened(Ok(())) => {
            state.toasts.current = None;
            state.effects.push(Effect::OpenMetrics);
        }
        PrometheusEvent::Opened(Err(reason)) => state.show_message(reason, true),
    }
}

pub(super) fn notice(line: String) -> Finding {
    let meaning = "Prometheus supplies the time before the start of etcdtop. Live values and operations do not need it.";
    Finding::new(RuleId::Prometheus, None, Severity::Note, line, "see docs/guides/prometheus.md", meaning)
}

fn set_notices(state: &mut State, lines: &[String]) {
    for findings in [&mut state.session.notices, &mut state.shown.findings] {
        findings.retain(|finding| finding.key.rule != RuleId::Prometheus);
        findings.extend(lines.iter().map(|line| notice(line.clone())));
    }
}

fn on_past(state: &mut State, past: PastObservation) {
    let shown = &mut state.shown;
    // An earlier message had a part of these events.
    shown.timeline.drain(..shown.past_event_count.min(shown.timeline.len()));
    let events = past.events.into_iter().filter(|event| event.at <= past.end).rev().take(MAX_PAST_EVENTS);
    shown.past_event_count = events.map(|event| shown.timeline.push_front(event)).count();
    shown.history.past = Some(Arc::clone(&past.history));
    for (key, since) in &mut shown.findings_since {
        // A finding that appeared later is a new one, even if the past has the same.
        let is_from_start = since.duration_since(past.end).as_secs() < 60;
        *since = past
            .findings_since
            .get(key)
            .copied()
            .filter(|_| is_from_start)
            .map_or(*since, |at| at.min(*since));
    }
    if let Some(line) = past.summary {
        shown.add_event(Severity::Note, EventKind::Finding, line);
    }
    set_notices(state, &past.notices);
}
