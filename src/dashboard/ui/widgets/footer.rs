//! The footer: important keys, a message, or the filter.

use ratatui::layout::Rect;

use crate::dashboard::state::fleet::FleetAccess;
use crate::dashboard::state::frame::ClickTarget;
use crate::dashboard::state::keymap::{ACTIONS, Action, Group, action};
use crate::dashboard::state::message::Screen;
use crate::dashboard::state::{ActionId, State};
use crate::dashboard::ui::canvas::{ThemedBuffer, columns_of, row, width};
use crate::dashboard::ui::screens;
use crate::dashboard::ui::widgets::{findings, operation};

pub const HEIGHT: u16 = 2;
/// With the key for help. More keys would hide the important ones.
const MAX_KEYS: usize = 8;

pub fn draw(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    tabs(state, canvas, row(area, 0));
    let line = row(area, 1);
    let theme = canvas.theme;
    let toast =
        state.toast.as_ref().map(|t| (&t.text, if t.is_error { theme.warning } else { theme.accent }));
    if state.lists.is_editing || !state.filter().is_empty() {
        let x = filter(state, canvas, line, toast.is_some());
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
fn filter(state: &State, canvas: &mut ThemedBuffer<'_>, line: Rect, has_message: bool) -> u16 {
    let (theme, filter) = (canvas.theme, state.filter());
    let shown = canvas.glyphs.fit(filter, if has_message { line.width / 2 } else { line.width });
    let mut x = canvas.spans(line, 1, &[("/", theme.key), (&shown, theme.strong)]);
    if state.lists.is_editing {
        x = canvas.text(line, x, " ", theme.selected.patch(theme.badge));
    }
    if has_message {
        return x;
    }
    let list = state.list(state.screen.list());
    let (matching, all) = (list.rows.len(), list.total);
    let keys = if state.lists.is_editing {
        "!text hides rows   enter keep   esc clear".into()
    } else {
        format!("{} clear", state.keymap.first(ActionId::Back))
    };
    canvas.text(line, x, &format!("   {matching} of {all} rows   {keys}"), theme.muted)
}

/// The keys that help now, the most important first: stop the operation, the next step of the worst finding, the keys
/// of a replay, and those of the screen. Keys that do nothing now are only in the help.
fn helpful_actions(state: &State) -> Vec<&'static Action> {
    let finding = findings::explained_finding(state);
    let next_step = finding.and_then(|f| f.action);
    let of_finding = ACTIONS
        .iter()
        .filter(|a| Some(a.name) == next_step || a.id == ActionId::ShowChart && finding.is_some());
    let of_replay = ACTIONS.iter().filter(|a| a.group == Group::Replay && state.replay.is_some());
    let screen = screens::TABLE.iter().find(|s| s.id == state.screen);
    let of_screen = screen.into_iter().flat_map(|s| s.keys).chain(COMMON_KEYS).filter_map(|id| action(*id));
    let mut actions: Vec<&Action> = Vec::new();
    let all = [ActionId::Help, ActionId::Stop].into_iter().filter_map(action);
    // The Overview shows a part of the log.
    let has_steps = state.screen == Screen::Overview && operation::of_overview(state).is_some();
    let of_operation = action(ActionId::Show(Screen::Operations)).filter(|_| has_steps);
    for a in all.chain(of_operation).chain(of_finding).chain(of_replay).chain(of_screen) {
        if a.disabled_reason(state).is_none() && !actions.iter().any(|known| known.id == a.id) {
            actions.push(a);
        }
    }
    actions
}

/// On every screen, after its own keys.
const COMMON_KEYS: &[ActionId] = &[ActionId::Back10s, ActionId::Explain, ActionId::Palette, ActionId::Filter];

fn keys(state: &State, canvas: &mut ThemedBuffer<'_>, line: Rect) {
    let theme = canvas.theme;
    // The quit key is always visible.
    let quit = state.keymap.keys(ActionId::Quit).first().map(ToString::to_string).unwrap_or_default();
    let end = line.width.saturating_sub(width(&quit) + 6);
    canvas.spans(line, end, &[(&quit, theme.key), (" quit", theme.muted)]);
    canvas.add_click_target(columns_of(line, end, line.width - end), ClickTarget::Action(ActionId::Quit));
    let mut x = 1;
    for action in helpful_actions(state).into_iter().filter(|a| a.footer.is_some()).take(MAX_KEYS) {
        let (Some(word), Some(key)) = (action.footer, state.keymap.keys(action.id).first()) else { continue };
        let word = if action.id == ActionId::PlayPause && state.is_paused() { "back to now" } else { word };
        let key = key.to_string();
        if x + width(&key) + width(word) + 3 > end {
            break;
        }
        let after = canvas.spans(line, x, &[(&key, theme.key), (" ", theme.muted), (word, theme.muted)]);
        canvas.add_click_target(columns_of(line, x, after - x), ClickTarget::Action(action.id));
        x = after + 2;
    }
}

/// The screens with their keys.
fn tabs(state: &State, canvas: &mut ThemedBuffer<'_>, area: Rect) {
    let theme = canvas.theme;
    canvas.shade(area, theme.band);
    let titles = |title: fn(&screens::ScreenInfo) -> &'static str| -> Vec<_> {
        // The fleet is not one of the screens of a cluster.
        let screens = screens::TABLE.iter().filter(|s| (s.id == Screen::Fleet) == state.fleet.is_some());
        let key = |s: &screens::ScreenInfo| {
            state.keymap.keys(ActionId::Show(s.id)).first().map(ToString::to_string).unwrap_or_default()
        };
        screens.map(|s| (s.id, format!(" {} {}", key(s), title(s)))).collect()
    };
    let needed =
        |titles: &[(Screen, String)], gap: u16| titles.iter().map(|(_, t)| width(t) + gap).sum::<u16>() + 1;
    let long = titles(|s| s.title);
    // Spaces between the titles only if they fit.
    let gap = if needed(&long, 1) <= area.width { " " } else { "" };
    let titles = if needed(&long, 0) <= area.width { long } else { titles(|s| s.short) };
    let mut x = u16::from(needed(&titles, 0) <= area.width);
    for (id, title) in &titles {
        let style = if *id == state.screen { theme.badge } else { theme.muted };
        canvas.add_click_target(columns_of(area, x, width(title)), ClickTarget::Action(ActionId::Show(*id)));
        x = canvas.text(area, x, &format!("{title}{gap}"), style);
    }
    let inside = state.screen == Screen::Snapshots && state.snapshot_folder.opened.is_some();
    let to = match state.screen {
        Screen::Overview if state.fleet_access == FleetAccess::OpenedFromFleet => "fleet",
        Screen::Overview | Screen::Fleet => return,
        Screen::Keys if !state.keys.opened.is_empty() => "up",
        _ if inside => "folder",
        _ => "overview",
    };
    let back = format!(" {} {to} ", state.keymap.first(ActionId::Back));
    if x + width(&back) + 2 < area.width {
        let x = canvas.right(Rect { width: area.width - 1, ..area }, &back, theme.muted);
        canvas.add_click_target(columns_of(area, x, width(&back)), ClickTarget::Action(ActionId::Back));
    }
}
