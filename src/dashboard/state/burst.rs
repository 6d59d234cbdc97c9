//! Tells typed keys from pasted text. Without bracketed paste (`tmux paste-buffer`, some SSH clients), a terminal sends both in
//! the same way, and only their timing differs.

use std::time::{Duration, Instant};

use itertools::Itertools;

use super::dashboard_state::State;
use super::key::{Key, KeyCode};
use super::keymap::{Group, action};
use super::message::{ActionId, Message};
use super::overlay::Overlay;

/// Keys that follow each other within this time belong to one burst. A held key repeats after 25 ms or more.
const KEY_GAP: Duration = Duration::from_millis(10);
/// A long paste arrives in parts. It has ended after a pause of this length.
const PASTE_GAP: Duration = Duration::from_millis(250);
/// A slow link can deliver this many typed keys at once.
const MAX_TYPED_KEYS: usize = 3;
/// It can deliver this many keys of a word for the filter or the palette, such as `:storage` and Enter.
const MAX_TYPED_WORD: usize = 10;
/// A burst of this length is a paste, also in a text field. Further keys are dropped.
const MAX_KEYS: usize = 250;

/// A burst holds keys that arrived without a pause. They wait until it is known whether the user has typed them.
#[derive(Debug, Default)]
pub struct KeyBurst {
    keys: Vec<Key>,
    /// The first key was passed on without waiting.
    is_first_handled: bool,
    is_paste: bool,
    ends_at: Option<Instant>,
}

#[derive(Debug, Default)]
pub struct InputBatch {
    pub messages: Vec<Message>,
    /// The keys arrived too fast to confirm anything.
    pub is_paste: bool,
}

impl KeyBurst {
    /// Returns when [`Self::finish`] is due. The result is `None` if there is no burst.
    pub const fn ends_at(&self) -> Option<Instant> {
        self.ends_at
    }

    /// Returns whether the keys so far are a paste, so that the rest of it can be discarded.
    pub const fn is_paste(&self) -> bool {
        self.is_paste
    }

    /// Adds the messages that the terminal has delivered together. Returns those that need not wait.
    pub fn push(&mut self, state: &State, messages: Vec<Message>, now: Instant) -> InputBatch {
        let was_empty = self.keys.is_empty();
        let mut batch = InputBatch::default();
        for message in messages {
            match message {
                Message::Key(key) => {
                    for key in split_escape(state, key) {
                        // Esc can close a text field, and the keys after it are judged without that field.
                        if self.keys.is_empty() && !is_text(key) {
                            batch.messages.push(Message::Key(key));
                        } else if self.keys.len() < MAX_KEYS {
                            self.keys.push(key);
                        }
                    }
                }
                // Earlier keys come first, because they may open the field for this input.
                Message::Paste(_) | Message::Click(..) | Message::Wheel(_) => {
                    batch.append(self.finish(state));
                    batch.messages.push(message);
                }
                _ => batch.messages.push(message),
            }
        }
        if self.keys.is_empty() {
            return batch;
        }
        if let [key] = self.keys[..]
            && was_empty
            && batch.messages.is_empty()
            && can_act_at_once(state, key)
        {
            self.is_first_handled = true;
            batch.messages.push(Message::Key(key));
        }
        self.is_paste = !is_typed(state, &self.keys);
        self.ends_at = Some(now + if self.is_paste { PASTE_GAP } else { KEY_GAP });
        batch
    }

    /// Ends the burst. Returns its keys if they were typed, and otherwise one [`Message::Paste`].
    pub fn finish(&mut self, state: &State) -> InputBatch {
        let Self { keys, is_first_handled, .. } = std::mem::take(self);
        let waiting = &keys[usize::from(is_first_handled)..];
        let messages = if waiting.is_empty() || is_typed(state, &keys) {
            waiting.iter().copied().map(Message::Key).collect()
        } else {
            vec![Message::Paste(waiting.iter().filter_map(|key| character(*key)).collect())]
        };
        let is_line =
            keys.iter().any(|key| character(*key).is_some()) && keys.iter().any(|key| is_line_end(*key));
        InputBatch { messages, is_paste: is_line || keys.len() > MAX_TYPED_KEYS }
    }
}

impl InputBatch {
    fn append(&mut self, other: Self) {
        self.messages.extend(other.messages);
        self.is_paste |= other.is_paste;
    }
}

/// A terminal sends Alt as Esc before the key. Unless the user has bound that combination, these are two keys.
fn split_escape(state: &State, key: Key) -> Vec<Key> {
    let is_escape = key.alt && !matches!(key.code, KeyCode::F(_)) && state.keymap.action(key).is_none();
    let plain = Key { alt: false, ..key };
    // Alt with an arrow key has a code of its own.
    if is_escape && (is_text(plain) || key.ctrl) { vec![Key::plain(KeyCode::Esc), plain] } else { vec![key] }
}

fn character(key: Key) -> Option<char> {
    match key.code {
        KeyCode::Char(c) if !key.ctrl => Some(c),
        _ => None,
    }
}

/// In raw mode, a line feed arrives as Ctrl-J.
fn is_line_end(key: Key) -> bool {
    key.code == KeyCode::Enter || key.ctrl && key.code == KeyCode::Char('j')
}

/// Returns whether ordinary text can contain this key. Arrow keys and Esc are not text.
fn is_text(key: Key) -> bool {
    character(key).is_some() || is_line_end(key) || key.code == KeyCode::Tab
}

/// Returns whether the key only selects what the screen shows.
fn is_navigation(state: &State, key: Key) -> bool {
    state.keymap.action(key).and_then(action).is_some_and(|action| {
        matches!(action.group, Group::Screens | Group::Move | Group::Replay)
            || matches!(action.id, ActionId::Help | ActionId::Explain | ActionId::Faster | ActionId::Slower)
    })
}

/// Returns whether the key is harmless even as the first character of a paste.
fn can_act_at_once(state: &State, key: Key) -> bool {
    let is_harmless = match state.overlay {
        _ if state.has_text_field() => true,
        Some(Overlay::Plan(_) | Overlay::ConfirmQuit | Overlay::LabMenu(_)) => false,
        _ => is_navigation(state, key),
    };
    is_harmless && !is_line_end(key)
}

fn is_typed(state: &State, keys: &[Key]) -> bool {
    let text = keys.iter().copied().filter(|key| is_text(*key)).collect_vec();
    // The user pressed one key, or holds it.
    if text.iter().all_equal() && keys.len() < MAX_KEYS {
        return true;
    }
    if state.has_text_field() {
        // After the field has closed, the rest acts as commands.
        let rest = keys.iter().copied().skip_while(|key| !is_line_end(*key) && key.code != KeyCode::Esc);
        let commands = rest.filter(|key| is_text(*key) && !is_line_end(*key)).collect_vec();
        return keys.len() < MAX_KEYS
            && commands.len() < MAX_TYPED_KEYS
            && commands.iter().all(|key| is_navigation(state, *key));
    }
    if matches!(state.overlay, Some(Overlay::ConfirmQuit)) {
        return false;
    }
    let action = |key: &Key| state.keymap.action(*key);
    let opens_field = |key: &Key| {
        state.overlay.is_none()
            && matches!(action(key), Some(ActionId::Filter | ActionId::Palette | ActionId::GoToTime))
    };
    let moves = text.iter().take_while(|key| is_navigation(state, **key) && !opens_field(key)).count();
    match &text[moves..] {
        [first, word @ ..] if moves < MAX_TYPED_KEYS && opens_field(first) => is_word(word),
        _ if text.len() > MAX_TYPED_KEYS => false,
        [] => true,
        [last] => action(last).is_some_and(|id| !matches!(id, ActionId::Quit | ActionId::Stop)),
        _ => false,
    }
}

/// Returns whether the keys are one short word, perhaps with Enter. A path or a command line is not.
fn is_word(keys: &[Key]) -> bool {
    let word = keys.strip_suffix(&[Key::plain(KeyCode::Enter)]).unwrap_or(keys);
    word.len() <= MAX_TYPED_WORD && word.iter().all(|key| character(*key).is_some_and(|c| !" /".contains(c)))
}

impl State {
    /// Returns whether a typed letter goes into an input line now.
    pub(super) fn has_text_field(&self) -> bool {
        match &self.overlay {
            Some(Overlay::Palette { .. } | Overlay::GoToTime { .. } | Overlay::Prune(_)) => true,
            Some(Overlay::Plan(dialog)) => dialog.takes_text(),
            Some(_) => false,
            None => self.lists.is_editing,
        }
    }
}

#[cfg(test)]
mod tests;
