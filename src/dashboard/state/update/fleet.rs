//! Selects and opens contexts of the fleet.

use super::list;
use crate::dashboard::state::list::ListId;
use crate::dashboard::state::panes::fleet::PrometheusStatus;
use crate::dashboard::state::{DashboardMode, Effect, State};
use crate::model::VerdictKind;
use crate::model::cluster::fleet::{ContextRow, ContextStatus};

pub(super) fn on_rows(state: &mut State, rows: Vec<ContextRow>) {
    let DashboardMode::Fleet(fleet) = &mut state.mode else { return };
    fleet.apply_rows(rows);
    pin_first_selection(state);
}

/// Until every cluster was polled, the first (worst) row is selected.
fn pin_first_selection(state: &mut State) {
    let DashboardMode::Fleet(fleet) = &state.mode else { return };
    let is_connecting = matches!(fleet.prometheus, Some(PrometheusStatus::Waiting(_)))
        || fleet.rows().iter().any(|r| r.status() == ContextStatus::Polled(VerdictKind::Connecting));
    if !is_connecting && !state.lists.selected.contains_key(&ListId::Contexts) {
        list::pin_selection(state);
    }
}

pub(super) fn on_prometheus_rows(state: &mut State, rows: Vec<ContextRow>, notice: Option<String>) {
    let DashboardMode::Fleet(fleet) = &mut state.mode else { return };
    if matches!(fleet.prometheus, Some(PrometheusStatus::Waiting(_))) {
        // The first rows do not wait for the next frame.
        state.effects.push(Effect::Redraw);
    }
    fleet.prometheus = Some(PrometheusStatus::Answered(notice));
    fleet.replace_prometheus_rows(rows);
    pin_first_selection(state);
}

pub(super) fn open(state: &mut State) {
    let Some(row) = state.contexts().selected().cloned() else { return };
    if let Err(reason) = &row.summary {
        return state.show_error(reason);
    }
    list::pin_selection(state);
    if let Some(selector) = row.selector() {
        state
            .show_message(format!("{} has no context: reading its metrics from Prometheus ...", row.context));
        state.effects.push(Effect::ReadMetrics(row.context.clone(), selector.to_owned()));
    } else {
        state.effects.push(Effect::OpenContext(row.context));
    }
}

#[cfg(test)]
mod tests;
