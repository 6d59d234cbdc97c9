//! `f`: from a finding to the screen with its evidence, at the time when it began.

use super::{list, replay};
use crate::dashboard::state::evidence::{EvidenceOrigin, ShownFinding, screen_of};
use crate::dashboard::state::list::{ListId, RowKey, SortColumn, SortValue};
use crate::dashboard::state::list_rows::ListRow;
use crate::dashboard::state::{Screen, State};
use crate::diagnose::{Chart, SizeThreshold};
use crate::model::metrics::LatencySummary;
use crate::model::{MemberId, MemberView};
use crate::poll::scrapes::MIXIN_WINDOW;

/// Shows the worst finding, or the one after that on screen.
pub(super) fn show(state: &mut State) {
    let before = state.charts.evidence.take();
    replay::back_to_live(state);
    let shown = before.as_ref().map(|e| e.finding.key.clone());
    let member = state.lists.selected.get(&ListId::Members).cloned();
    let here = EvidenceOrigin {
        screen: state.screen,
        member,
        time: state.shown.recorded_time(state.shown.display_time),
        findings: Vec::new(),
    };
    let mut origin = before.map_or(here, |before| before.origin);
    if state.replay.is_none() || origin.findings.is_empty() {
        let since = &state.shown.findings_since;
        origin.findings =
            state.shown.findings.iter().map(|f| (f.clone(), since.get(&f.key).copied())).collect();
    }
    let findings = origin.findings.iter().filter_map(|(f, since)| Some((f.clone(), *since, screen_of(f)?)));
    let next = findings.clone().position(|(f, ..)| Some(f.key) == shown).map_or(0, |at| at + 1);
    let Some((finding, since, screen)) = findings.cycle().nth(next) else { return };
    super::show(state, screen);
    if let Some(id) = finding.key.member.or_else(|| worst_member(state, finding.chart)) {
        list::select_member(state, RowKey::Member(id));
    }
    if screen == Screen::Keys {
        // The watch shows only the current writes.
        super::keys::close_all(state);
    } else if let Some(since) = since {
        replay::show_time(state, state.shown.recorded_time(since));
    }
    state.charts.evidence = Some(ShownFinding { finding, origin });
}

/// Selects the member to show for a finding about the whole cluster.
fn worst_member(state: &State, chart: Chart) -> Option<MemberId> {
    let history = state.shown.history();
    let members = &state.shown.view.members;
    let p99 = |latency: Option<LatencySummary>| SortValue::number(latency.map(|l| l.p99.as_micros()));
    let rank = |m: &MemberView| {
        Some(match chart {
            Chart::Sizes(SizeThreshold::PercentOfQuota(_)) => m.sort_value(state, SortColumn::Quota),
            Chart::Sizes(_) => m.sort_value(state, SortColumn::Reclaimable),
            Chart::Fsync => p99(history.fsync(m.id?, MIXIN_WINDOW)),
            Chart::Commit => p99(history.commit(m.id?, MIXIN_WINDOW)),
            Chart::RoundTrip => {
                members.iter().filter_map(|peer| Some(p99(history.rtt(m.id?, peer.id?)))).min()?
            }
            _ => return None,
        })
    };
    members.iter().filter_map(|m| Some((rank(m)?, m.id?))).min_by(|a, b| a.0.cmp(&b.0)).map(|(_, id)| id)
}

/// Returns to the current time, and to the screen before [`show`]. Returns false if both are on screen already.
pub(super) fn close(state: &mut State) -> bool {
    let evidence = state.charts.evidence.take();
    if evidence.is_none() && !state.is_paused() {
        return false;
    }
    replay::back_to_live(state);
    if let Some(ShownFinding { origin, .. }) = evidence {
        if state.replay.is_some() {
            replay::show_time(state, origin.time);
        }
        super::show(state, origin.screen);
        state.lists.selected.remove(&ListId::Members);
        state.lists.selected.extend(origin.member.map(|key| (ListId::Members, key)));
    }
    true
}
