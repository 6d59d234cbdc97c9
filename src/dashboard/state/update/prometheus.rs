//! What Prometheus adds to the dashboard: the past of a cluster, the rows of the fleet, and one line about a
//! problem.

use super::fleet;
use crate::dashboard::state::message::{PastObservation, PrometheusEvent};
use crate::dashboard::state::observation::MAX_EVENTS;
use crate::dashboard::state::panes::fleet::PrometheusStatus;
use crate::dashboard::state::{DashboardMode, Effect, State};
use crate::diagnose::Notice;
use crate::model::Severity;
use crate::model::cluster::event::EventKind;

/// The other half of the timeline is for live events.
const MAX_PAST_EVENTS: usize = MAX_EVENTS / 2;

pub(super) fn on_event(state: &mut State, event: PrometheusEvent) {
    match event {
        PrometheusEvent::Problem(line) => {
            if let DashboardMode::Fleet(fleet) = &mut state.mode {
                fleet.prometheus = Some(PrometheusStatus::Failed(line));
                return;
            }
            if !state.session.notices.contains(&Notice::Prometheus(line.clone())) {
                state.announce(Severity::Warning, EventKind::Finding, line.clone());
            }
            set_notices(state, &[line]);
        }
        PrometheusEvent::Past(past) => on_past(state, *past),
        PrometheusEvent::Fleet(rows, notice) => fleet::on_prometheus_rows(state, rows, notice),
        // The user may have started to type meanwhile.
        PrometheusEvent::Opened if state.overlay.is_some() || state.lists.is_editing => {}
        PrometheusEvent::Opened => {
            state.toasts.current = None;
            state.effects.push(Effect::OpenMetrics);
        }
        PrometheusEvent::NotOpened(reason) => state.show_error(reason),
    }
}

fn set_notices(state: &mut State, lines: &[String]) {
    state.session.notices.retain(|notice| !matches!(notice, Notice::Prometheus(_)));
    state.session.notices.extend(lines.iter().cloned().map(Notice::Prometheus));
    state.renew_notices();
}

fn on_past(state: &mut State, past: PastObservation) {
    let PastObservation { history, end, events, findings_since, summary, mut notices } = past;
    let shown = &mut state.shown;
    if events.len() > MAX_PAST_EVENTS {
        notices.push(format!(
            "only the newest {MAX_PAST_EVENTS} events from Prometheus are shown: replay --from shows the \
             others"
        ));
    }
    // An earlier message had a part of these events.
    shown.events.drain(..shown.past_event_count.min(shown.events.len()));
    shown.past_event_count = events.len().min(MAX_PAST_EVENTS);
    for event in events.into_iter().rev().take(MAX_PAST_EVENTS) {
        shown.events.push_front(event);
    }
    shown.diagnoser.set_past(Some(history));
    shown.diagnoser.set_past_starts(end, findings_since);
    if let Some(line) = summary {
        shown.add_event(Severity::Note, EventKind::Finding, line);
    }
    set_notices(state, &notices);
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::*;
    use crate::dashboard::state::update::tests::state_with;
    use crate::dashboard::state::{Key, Message, update};
    use crate::diagnose::history::past::PastHistory;
    use crate::diagnose::{FindingKey, RuleId};
    use crate::model::{ClusterEvidence, ClusterView, MemberState, MemberView};
    use crate::recording::RecordingEntry;
    use crate::testing::{healthy, test_time, with_state, with_time};

    fn show(state: &mut State, evidence: ClusterEvidence) {
        update(state, Message::Recorded(RecordingEntry::View(Arc::new(evidence))));
    }

    #[test]
    fn finding_that_appears_after_the_past_was_read_has_its_real_start() {
        let (mut state, start) = (state_with(healthy(3)), test_time() - Duration::from_secs(3_600));
        let later = |view| with_time(view, test_time() + Duration::from_secs(30));
        show(&mut state, later(healthy(3)));
        // The past arrives while the user looks back.
        update(&mut state, Message::Key(Key::parse(",").unwrap()));
        let mut history = PastHistory::default();
        history.push(&with_time(healthy(3), start), Duration::from_secs(60));
        let key =
            FindingKey { rule: RuleId::MemberNotServing, member: healthy(3).members[1].id, subject: None };
        let (history, findings_since) = (history.into(), [(key.clone(), start)].into());
        let past = PastObservation {
            history,
            end: test_time(),
            events: Vec::new(),
            findings_since,
            summary: None,
            notices: Vec::new(),
        };
        update(&mut state, Message::Prometheus(PrometheusEvent::Past(Box::new(past))));
        assert_eq!(state.mode.replay().unwrap().start(), start);
        show(&mut state, later(with_state(healthy(3), 1, MemberState::Hung, "accepts TCP")));
        assert_eq!(state.newest().diagnosis.starts()[&key], start);
    }

    #[test]
    fn change_during_a_gap_is_an_event_after_it() {
        let from_prometheus = |mut evidence: ClusterEvidence| {
            evidence.is_from_prometheus = true;
            evidence
        };
        let mut state = state_with(from_prometheus(healthy(3)));
        show(
            &mut state,
            from_prometheus(ClusterEvidence::from(ClusterView {
                members: vec![MemberView::unknown(test_time())],
                ..ClusterView::empty(test_time())
            })),
        );
        show(&mut state, from_prometheus(healthy(2)));
        assert!(
            state.shown.events.iter().any(|event| event.line.contains("was removed")),
            "{:#?}",
            state.shown.events
        );
    }
}
