//! The command palette: finds actions, members and times by typed text.

use crate::dashboard::state::dashboard_state::State;
use crate::dashboard::state::keymap::{ACTIONS, Action, ActionId};
use crate::model::Order;
use crate::recording::playback::SeekTarget;

#[derive(Clone, Debug)]
pub enum PaletteEntry {
    Action(&'static Action),
    /// Enter selects the member with this index in the view, and opens its screen.
    Member(usize),
    /// A time to look at, and the text that the user typed for it.
    Time(SeekTarget, String),
}

impl PaletteEntry {
    /// Returns the text that Tab completes.
    pub fn name(&self, state: &State) -> String {
        match self {
            Self::Action(action) => action.name.to_owned(),
            Self::Member(index) => state.shown.evidence().members[*index].label(),
            Self::Time(_, typed) => typed.clone(),
        }
    }

    /// Returns an action that is possible whenever this entry is.
    pub const fn action(&self) -> ActionId {
        match self {
            Self::Action(action) => action.id,
            Self::Member(_) => ActionId::Show(crate::dashboard::state::screen::Screen::Members),
            Self::Time(..) => ActionId::Back10s,
        }
    }
}

/// Returns what matches, best first. An empty text matches all actions.
pub fn matches(state: &State, typed: &str) -> Vec<PaletteEntry> {
    let typed = typed.trim();
    if let Ok(target) = SeekTarget::parse(typed) {
        return vec![PaletteEntry::Time(target, typed.to_owned())];
    }
    let typed = typed.to_lowercase();
    let words = typed.replace('_', " ");
    let actions = ACTIONS.iter().filter_map(|a| Some((match_action(a, &words)?, PaletteEntry::Action(a))));
    let mut found = Vec::new();
    if !typed.is_empty() && state.mode.is_single_cluster() {
        for (i, m) in state.shown.evidence().members.iter().enumerate() {
            let labels = [m.full_label().to_lowercase(), m.label().to_lowercase()];
            if labels.iter().any(|label| label.contains(&typed)) {
                let kind = if labels.contains(&typed) {
                    MatchKind::WholeMemberName
                } else {
                    MatchKind::PartOfMemberName
                };
                found.push((kind, PaletteEntry::Member(i)));
            }
        }
    }
    found.extend(actions);
    found.order_by_key(|(kind, _)| *kind);
    found.into_iter().map(|(_, entry)| entry).collect()
}

/// How the typed text matches an entry. The palette lists the entries in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum MatchKind {
    WholeMemberName,
    StartOfName,
    StartOfWordInName,
    PartOfName,
    PartOfMemberName,
    HelpText,
}

fn match_action(action: &Action, typed: &str) -> Option<MatchKind> {
    let name = action.name.replace('_', " ");
    if name.starts_with(typed) {
        return Some(MatchKind::StartOfName);
    }
    if starts_word(&name, typed) {
        return Some(MatchKind::StartOfWordInName);
    }
    if name.contains(typed) {
        return Some(MatchKind::PartOfName);
    }
    let is_phrase = typed.contains(' ') && action.help.to_lowercase().contains(typed);
    if is_phrase || starts_word(action.help, typed) {
        return Some(MatchKind::HelpText);
    }
    None
}

fn starts_word(text: &str, typed: &str) -> bool {
    text.to_lowercase().split([' ', '_', ',']).any(|word| word.starts_with(typed))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dashboard::state::update::tests::state_with;
    use crate::testing::healthy;

    #[test]
    fn best_match_is_first() {
        let state = state_with(healthy(3));
        let names = |typed: &str| -> Vec<String> {
            matches(&state, typed).iter().map(|entry| entry.name(&state)).collect()
        };
        assert_eq!(names("fre")[0], "freeze");
        assert_eq!(names("poll")[0], "poll_now");
        assert_eq!(names("next screen")[0], "next_screen");
        assert_eq!(names("next_screen")[0], "next_screen");
        assert_eq!(names("member")[0], "members");
        assert_eq!(names("ssh")[0], "copy");
        assert_eq!(names("m2"), ["m2"]);
        assert_eq!(names("14:00"), ["14:00"]);
        // Letters that are scattered over a name do not match, so that no command runs by accident.
        assert_eq!(names("th")[0], "theme");
        assert!(!names("th").contains(&"faster".to_owned()));
        assert_eq!(names("").len(), ACTIONS.len());
        assert_eq!(names("xyzzy"), Vec::<String>::new());
    }
}
