//! The footer: the screens, and important keys, a message or the filter.

use itertools::Itertools;
use ratatui::layout::Constraint::Length;
use ratatui::layout::{Layout, Rect};
use ratatui::widgets::Tabs;

use super::panes::operation::summary::stop_point;
use super::panes::worst_finding;
use super::screens;
use super::style::{BADGE, BOLD, KEY, WARNING};
use super::surface::Surface;
use super::text::keys::{hint, key};
use super::text::lines::{StyledLine, bold, fit, muted, spans, styled, width, wrap_to};
use super::text::names::{name, render_stored};
use crate::dashboard::state::frame::ClickTarget;
use crate::dashboard::state::keymap::{ACTIONS, Action, Group, action};
use crate::dashboard::state::panes::fleet::FleetAccess;
use crate::dashboard::state::screen::{SCREENS, Screen};
use crate::dashboard::state::{ActionId, DashboardMode, State};
use crate::model::cluster::verdict::assess_cluster;
use crate::model::{MemberState, VerdictKind};

/// The count includes the key for help. More keys would hide the important ones.
const MAX_KEYS: usize = 8;
/// Number of keys of a screen that fit into 80 columns beside the next step of a finding.
const MAIN_KEYS: usize = 4;

pub fn draw(state: &State, area: Rect, surface: &mut Surface) {
    let area = Rect { x: area.x + 1, width: area.width - 1, ..area };
    let [top, bottom] = area.layout(&Layout::vertical([Length(1); 2]));
    let toast =
        state.toasts.current.as_ref().map(|t| styled(&t.text, if t.is_error { WARNING } else { BOLD }));
    match toast {
        _ if state.lists.is_editing || !state.filter().is_empty() => {
            surface.line(bottom, filter_line(state, toast, area.width));
        }
        // A long message covers the tabs, so that it is not cut.
        Some(text) if width(&text) > area.width => return surface.lines(area, wrap_to(text, area.width, 2)),
        Some(text) => surface.line(bottom, text),
        None => draw_keys(state, bottom, surface),
    }
    draw_tabs(state, top, surface);
}

/// A message gets at least half of the row.
fn filter_line(state: &State, toast: Option<StyledLine>, columns: u16) -> StyledLine {
    let text = fit(state.filter(), if toast.is_some() { columns / 2 } else { columns });
    let list = state.list(state.screen.list());
    let keys = if state.lists.is_editing {
        "!text hides rows   enter keep   esc clear".into()
    } else {
        format!("{} clear", state.keymap.first(ActionId::Back))
    };
    let end = toast.unwrap_or_else(|| muted(format!("{} of {} rows   {keys}", list.rows.len(), list.total)));
    spans![key("/"), bold(text), state.lists.is_editing.then(|| styled(" ", BADGE)), "   ", end]
}

/// Returns the keys that help now, the most important first: stop the operation, the next step of the worst
/// finding, the keys of a replay, and those of the screen. Keys that do nothing now are only in the help.
fn helpful_actions(state: &State) -> Vec<&'static Action> {
    let finding = worst_finding::explained_finding(state);
    let is_incident = state.shown.verdict.kind.is_incident();
    let keys = screen_keys(state);
    let (main_keys, other_keys) = keys.split_at(keys.len().min(MAIN_KEYS));
    // The keys for the daily work keep their places.
    let next = finding
        .and_then(|f| state.step_action(&worst_finding::current_steps(state, f).0))
        .filter(|id| is_incident || !main_keys.contains(id));
    let of_finding = next.into_iter().chain(is_incident.then_some(ActionId::Explain)).filter_map(action);
    let of_replay = ACTIONS.iter().filter(|a| a.group == Group::Replay && state.mode.has_recorded_data());
    let about_finding = finding.into_iter().flat_map(|_| &[ActionId::Explain, ActionId::ShowEvidence]);
    // In a lesson, the coach shows the keys of the lab.
    let has_lesson = state.shown.lesson().is_some();
    let of_lab = if has_lesson { None } else { action(ActionId::LabMenu) };
    let shell = if has_lesson { None } else { Some(&ActionId::LabShell) };
    let of_screen = main_keys.iter().chain(about_finding).chain(shell).chain(other_keys).chain(COMMON_KEYS);
    let of_screen = of_screen.filter_map(|id| action(*id)).filter(|action| can_help(state, action));
    let all = [ActionId::Help, ActionId::Stop].into_iter().filter_map(action);
    // The Overview shows a part of the log.
    let has_steps = state.screen == Screen::Overview && state.shown.operations.running().is_some();
    let of_operation = if has_steps { action(ActionId::Show(Screen::Log)) } else { None };
    let all = all.chain(of_operation).chain(of_finding).chain(of_lab).chain(of_replay).chain(of_screen);
    let possible = all.filter(|a| a.id != ActionId::Show(state.screen) && a.disabled_reason(state).is_none());
    possible.unique_by(|a| a.id).collect()
}

fn screen_keys(state: &State) -> &'static [ActionId] {
    use ActionId::{Compact, Open, RollingDefrag, Show, ShowEvidence, Snapshot};
    match state.shown.verdict.kind {
        VerdictKind::ReadOnly if state.screen == Screen::Overview => {
            &[Show(Screen::Keys), Compact, RollingDefrag, Snapshot]
        }
        kind if kind.is_incident() && state.screen == Screen::Overview => &[Open, ShowEvidence, Snapshot],
        _ => screens::info(state.screen).keys,
    }
}

/// Returns false for a change that is useless or risky until the incident is over.
/// Its key still opens a plan, which says why.
fn can_help(state: &State, action: &Action) -> bool {
    let verdict = state.shown.verdict.kind;
    match action.id {
        _ if action.group != Group::Change => true,
        ActionId::Snapshot => verdict != VerdictKind::Unreachable && !state.shown.view.has_peer_quorum(),
        _ if state.shown.view.outage().is_some() => false,
        ActionId::Defragment | ActionId::RollingDefrag
            if state.shown.view.has_member_in(MemberState::Defragmenting) =>
        {
            false
        }
        ActionId::Compact | ActionId::Defragment | ActionId::RollingDefrag => {
            !matches!(assess_cluster(&state.shown.view).kind, VerdictKind::Degraded | VerdictKind::Corrupt)
        }
        ActionId::MoveLeader => state.members().selected().is_none_or(|m| m.state.is_healthy()),
        _ => true,
    }
}

/// Every screen offers these actions after its own.
const COMMON_KEYS: &[ActionId] = &[ActionId::Explain, ActionId::Back10s, ActionId::Palette, ActionId::Filter];

/// Returns `None` for an action without a key or without a text for the footer.
fn label(state: &State, action: &Action) -> Option<StyledLine> {
    let word = match (action.id, &state.mode, state.shown.operations.running()) {
        (ActionId::PlayPause, mode, _) if mode.can_return_to_live() => "back to now".into(),
        (ActionId::PlayPause, DashboardMode::Replay(replay), _) if replay.player.playing => "pause".into(),
        (ActionId::Stop, _, Some(running)) => {
            spans![action.footer?, " ", render_stored(state, stop_point(running))]
        }
        (ActionId::Switch, ..) => if state.screen == Screen::Log { "level" } else { "period" }.into(),
        _ => action.footer?.into(),
    };
    Some(hint(state.keymap.keys(action.id).first()?.to_string(), word))
}

fn draw_keys(state: &State, line: Rect, surface: &mut Surface) {
    // The quit key is always visible.
    let quit = hint(state.keymap.first(ActionId::Quit), "quit ");
    let end = draw_right(line, surface, quit, ActionId::Quit);
    let actions = helpful_actions(state).into_iter();
    let mut labels = actions.filter_map(|a| Some((a.id, label(state, a)?))).take(MAX_KEYS).collect_vec();
    // The name of the selected member must not push out the keys for the daily work.
    let daily = [ActionId::Defragment, ActionId::RollingDefrag, ActionId::Snapshot, ActionId::Explain];
    let kept = labels.iter().rev().skip_while(|(id, _)| !daily.contains(id));
    let room = (end - line.x).saturating_sub(kept.map(|(_, label)| width(label) + 2).sum());
    if let Some(name) =
        state.members().selected().map(|m| name(state, m, u16::MAX)).filter(|name| width(name) < room)
        && let Some((_, label)) = labels.iter_mut().find(|(id, _)| *id == ActionId::Defragment)
    {
        *label = spans![label.clone(), " ", name];
    }
    let mut x = line.x;
    for (id, label) in labels {
        let area = Rect { x, width: width(&label), ..line };
        x = area.right().saturating_add(2);
        if x > end {
            break;
        }
        surface.line(area, label);
        surface.add_target(area, ClickTarget::Action(id));
    }
}

/// Draws a key at the right end of a line. Returns its first column.
fn draw_right(line: Rect, surface: &mut Surface, label: StyledLine, id: ActionId) -> u16 {
    let columns = width(&label).min(line.width);
    let area = Rect { x: line.right() - columns, width: columns, ..line };
    surface.line(area, label);
    surface.add_target(area, ClickTarget::Action(id));
    area.x
}

fn draw_tabs(state: &State, line: Rect, surface: &mut Surface) {
    let ids = if state.mode.is_single_cluster() { SCREENS } else { &[Screen::Fleet] };
    let titles =
        ids.iter().map(|id| spans![state.keymap.first(ActionId::Show(*id)), " ", screens::info(*id).title]);
    let titles = titles.collect_vec();
    let gap = if titles.iter().map(|title| width(title) + 2).sum::<u16>() <= line.width { 2 } else { 1 };
    let mut x = line.x;
    for (id, title) in ids.iter().zip(&titles) {
        surface.add_target(Rect { x, width: width(title), ..line }, ClickTarget::Action(ActionId::Show(*id)));
        x += width(title) + gap;
    }
    let tabs = Tabs::new(titles).select(ids.iter().position(|id| *id == state.screen));
    surface
        .render(tabs.padding("", "").divider(" ".repeat(gap.into())).highlight_style(BADGE.patch(KEY)), line);
    let target = match state.screen {
        Screen::Overview if state.session.fleet_access == FleetAccess::OpenedFromFleet => "fleet ",
        Screen::Overview | Screen::Fleet => return,
        Screen::Keys if !state.keys.opened.is_empty() => "up ",
        _ if state.details.is_some() => "back ",
        Screen::Snapshots if state.opened_snapshot.is_some() => "list ",
        _ => "overview ",
    };
    let back = hint(state.keymap.first(ActionId::Back), target);
    if x + width(&back) <= line.right() {
        draw_right(line, surface, back, ActionId::Back);
    }
}
