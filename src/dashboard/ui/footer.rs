//! The footer: important keys, a message, or the filter.

use itertools::Itertools;
use ratatui::layout::Rect;

use super::canvas::{ThemedBuffer, columns_of, row, width, wrap_to};
use super::panes::{operation, worst_finding};
use super::screens;
use crate::dashboard::state::frame::ClickTarget;
use crate::dashboard::state::keymap::{ACTIONS, Action, Group, action};
use crate::dashboard::state::panes::fleet::FleetAccess;
use crate::dashboard::state::screen::{SCREENS, Screen};
use crate::dashboard::state::{ActionId, DashboardMode, State, action_of};
use crate::model::cluster::verdict::assess_cluster;
use crate::model::{MemberState, MemberView, VerdictKind};

pub const HEIGHT: u16 = 2;
/// The count includes the key for help. More keys would hide the important ones.
const MAX_KEYS: usize = 8;
/// Number of keys of a screen that fit into 80 columns beside the next step of a finding.
const MAIN_KEYS: usize = 4;

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let line = row(area, 1);
    let theme = canvas.theme;
    let toast = state.toasts.current.as_ref();
    let toast = toast.map(|t| (&t.text, if t.is_error { theme.warning } else { theme.accent }));
    let has_filter = state.lists.is_editing || !state.filter().is_empty();
    // A long message covers the tabs, so that it is not cut.
    if let Some((text, style)) = toast.filter(|(text, _)| !has_filter && width(text) >= area.width) {
        canvas.lines(area, 1, &wrap_to(text, area.width - 1, HEIGHT.into()), style);
        return;
    }
    tabs(state, canvas, row(area, 0));
    if has_filter {
        let x = filter(state, canvas, line);
        if let Some((text, style)) = toast {
            canvas.text(line, x + 3, text, style);
        }
    } else if let Some((text, style)) = toast {
        canvas.text(line, 1, text, style);
    } else {
        keys(state, canvas, line);
    }
}

/// Returns the column after the filter. A message gets at least half of the row.
fn filter(state: &State, canvas: &mut ThemedBuffer<'_>, line: Rect) -> u16 {
    let has_message = state.toasts.current.is_some();
    let theme = canvas.theme;
    let filter = state.filter();
    let shown = canvas.glyphs.fit(filter, if has_message { line.width / 2 } else { line.width });
    let mut x = canvas.spans(line, 1, &[("/", theme.key), (&shown, theme.strong)]);
    if state.lists.is_editing {
        x = canvas.text(line, x, " ", theme.selected.patch(theme.badge));
    }
    if has_message {
        return x;
    }
    let list = state.list(state.screen.list());
    let matching = list.rows.len();
    let all = list.total;
    let keys = if state.lists.is_editing {
        "!text hides rows   enter keep   esc clear".into()
    } else {
        format!("{} clear", state.keymap.first(ActionId::Back))
    };
    canvas.text(line, x, &format!("   {matching} of {all} rows   {keys}"), theme.muted)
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
        .and_then(|f| action_of(&worst_finding::current_steps(state, f).0))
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
    let has_steps = state.screen == Screen::Overview
        && state.shown.operations.running().is_some()
        && operation::fills_overview(state);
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
        ActionId::Snapshot => verdict != VerdictKind::Unreachable && !state.shown.view.has_surveyed_quorum(),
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

fn keys(state: &State, canvas: &mut ThemedBuffer<'_>, line: Rect) {
    let theme = canvas.theme;
    // The quit key is always visible.
    let quit = state.keymap.keys(ActionId::Quit).first().map(ToString::to_string).unwrap_or_default();
    let end = line.width.saturating_sub(width(&quit) + 6);
    canvas.spans(line, end, &[(&quit, theme.key), (" quit", theme.muted)]);
    canvas.add_click_target(columns_of(line, end, line.width - end), ClickTarget::Action(ActionId::Quit));
    let mut x = 1;
    for label in labels(state, end) {
        if x + label.width() > end {
            break;
        }
        let KeyLabel { id, key, word } = label;
        let after = canvas.spans(line, x, &[(&key, theme.key), (" ", theme.muted), (&word, theme.muted)]);
        canvas.add_click_target(columns_of(line, x, after - x), ClickTarget::Action(id));
        x = after + 2;
    }
}

struct KeyLabel {
    id: ActionId,
    key: String,
    word: String,
}

impl KeyLabel {
    /// Returns `None` for an action without a key or without a text for the footer.
    fn new(state: &State, action: &Action) -> Option<Self> {
        let word = match (action.id, state.shown.operations.running()) {
            (ActionId::PlayPause, _) => match &state.mode {
                DashboardMode::Paused { .. } | DashboardMode::LookingBack { .. } => "back to now".to_owned(),
                DashboardMode::Replay(replay) if replay.player.playing => "pause".to_owned(),
                _ => action.footer?.to_owned(),
            },
            (ActionId::Stop, Some(running)) => {
                format!("{} {}", action.footer?, operation::stop_point(running))
            }
            (ActionId::Switch, _) => if state.screen == Screen::Log { "level" } else { "period" }.to_owned(),
            _ => action.footer?.to_owned(),
        };
        Some(Self { id: action.id, key: state.keymap.keys(action.id).first()?.to_string(), word })
    }

    /// The width includes the gap to the next key.
    fn width(&self) -> u16 {
        width(&self.key) + width(&self.word) + 3
    }
}

fn labels(state: &State, columns: u16) -> Vec<KeyLabel> {
    let actions = helpful_actions(state).into_iter();
    let mut labels: Vec<_> = actions.filter_map(|a| KeyLabel::new(state, a)).take(MAX_KEYS).collect();
    // The name of the selected member must not push out the keys for the daily work.
    let daily = [ActionId::Defragment, ActionId::RollingDefrag, ActionId::Snapshot, ActionId::Explain];
    let kept = labels.iter().rev().skip_while(|label| !daily.contains(&label.id));
    let room = columns.saturating_sub(1 + kept.map(KeyLabel::width).sum::<u16>());
    if let Some(name) = state.members().selected().map(MemberView::label).filter(|name| width(name) < room)
        && let Some(label) = labels.iter_mut().find(|label| label.id == ActionId::Defragment)
    {
        label.word += &format!(" {name}");
    }
    labels
}

fn tab_title(state: &State, screen: Screen, name: &str) -> String {
    let key = state.keymap.keys(ActionId::Show(screen)).first().map(ToString::to_string);
    format!(" {} {name}", key.unwrap_or_default())
}

fn tabs_width(titles: &[String], gap: u16) -> u16 {
    titles.iter().map(|title| width(title) + gap).sum::<u16>() + 1
}

/// Draws the screens with their keys.
fn tabs(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let theme = canvas.theme;
    canvas.shade(area, theme.band);
    let ids = if state.mode.is_single_cluster() { SCREENS } else { &[Screen::Fleet] };
    let titles: Vec<_> = ids.iter().map(|&id| tab_title(state, id, screens::info(id).title)).collect();
    // The titles have spaces between them only if those fit.
    let gap = if tabs_width(&titles, 1) <= area.width { " " } else { "" };
    let mut x = u16::from(tabs_width(&titles, 0) <= area.width);
    for (id, title) in ids.iter().zip(&titles) {
        let style = if *id == state.screen { theme.badge } else { theme.muted };
        canvas.add_click_target(columns_of(area, x, width(title)), ClickTarget::Action(ActionId::Show(*id)));
        x = canvas.text(area, x, &format!("{title}{gap}"), style);
    }
    let inside = state.screen == Screen::Snapshots && state.opened_snapshot.is_some();
    let to = match state.screen {
        Screen::Overview if state.session.fleet_access == FleetAccess::OpenedFromFleet => "fleet",
        Screen::Overview | Screen::Fleet => return,
        Screen::Keys if !state.keys.opened.is_empty() => "up",
        _ if state.details.is_some() => "back",
        _ if inside => "list",
        _ => "overview",
    };
    let back = format!(" {} {to} ", state.keymap.first(ActionId::Back));
    if x + width(&back) + 2 < area.width {
        let x = canvas.right(Rect { width: area.width - 1, ..area }, &back, theme.muted);
        canvas.add_click_target(columns_of(area, x, width(&back)), ClickTarget::Action(ActionId::Back));
    }
}
