//! Opens the menu of the selected member, and the plan of its chosen entry.

use super::{overlay, plan_dialog};
use crate::dashboard::state::member_menu::{ENTRIES, MemberMenu};
use crate::dashboard::state::overlay::Overlay;
use crate::dashboard::state::{ActionId, Key, KeyCode, State};

pub(super) fn open(state: &mut State) {
    let Some(member) = plan_dialog::require_selected_member(state) else { return };
    let name = state.newest().view.name_of(member);
    state.overlay = Some(Overlay::MemberMenu(MemberMenu { member, name, chosen: 0 }));
}

pub(super) fn on_key(state: &mut State, key: Key) {
    let action = state.keymap.action(key);
    let Some(Overlay::MemberMenu(menu)) = &mut state.overlay else { return };
    let member = menu.member;
    match (key.code, action) {
        (KeyCode::Enter, _) => {
            let (id, _) = ENTRIES[menu.chosen];
            plan_dialog::open_for_member(state, id, member);
        }
        (KeyCode::Esc, _) | (_, Some(ActionId::Back | ActionId::Quit | ActionId::MemberMenu)) => {
            state.overlay = None;
        }
        // The menu shows the keys of its entries, so they work here too.
        (_, Some(id)) if ENTRIES.iter().any(|(entry, _)| *entry == id) => {
            plan_dialog::open_for_member(state, id, member);
        }
        _ => menu.chosen = overlay::choose_entry(key, action, menu.chosen, ENTRIES.len() - 1),
    }
}
