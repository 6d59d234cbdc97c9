//! `f`: from a finding to the screen with its evidence, at the time when it began.

use super::replay;
use crate::dashboard::state::State;
use crate::dashboard::state::evidence::{Evidence, evidence_of};
use crate::dashboard::state::list::{ListId, RowKey};

/// Shows the worst finding, or the one after that on screen.
pub(super) fn show(state: &mut State) {
    let before = state.evidence.take();
    let findings = state.live_state().findings.iter().filter_map(|f| Some((f.clone(), evidence_of(f)?)));
    let shown = findings.clone().position(|(f, _)| before.as_ref().is_some_and(|e| e.finding.key == f.key));
    let Some((finding, (screen, chart))) = findings.cycle().nth(shown.map_or(0, |at| at + 1)) else { return };
    let since = state.live_state().findings_since.get(&finding.key).copied();
    let (previous_screen, previous_member) = match before {
        Some(before) => (before.previous_screen, before.previous_member),
        None => (state.screen, state.lists.selected.get(&ListId::Members).cloned()),
    };
    replay::back_to_live(state);
    super::show(state, screen);
    if let Some(id) = finding.key.member {
        // A filter may hide the member.
        state.lists.filters.remove(&ListId::Members);
        state.lists.selected.insert(ListId::Members, RowKey::Member(id));
    }
    if let Some(since) = since {
        replay::show_time(state, since);
    }
    state.evidence = Some(Evidence { finding, screen, chart, previous_screen, previous_member });
}

/// Returns to the current time, and to the screen before [`show`]. False if both are on screen.
pub(super) fn close(state: &mut State) -> bool {
    let evidence = state.evidence.take();
    if evidence.is_none() && !state.is_paused() {
        return false;
    }
    replay::back_to_live(state);
    if let Some(evidence) = evidence {
        super::show(state, evidence.previous_screen);
        state.lists.selected.remove(&ListId::Members);
        state.lists.selected.extend(evidence.previous_member.map(|key| (ListId::Members, key)));
    }
    true
}
