//! Tells typed keys from pasted text. Without bracketed paste (`tmux paste-buffer`, some SSH clients), a
//! terminal sends both in the same way, and only their timing differs.
//!
//! Navigation acts at once. Any other key waits for a short pause, because more text may follow it.
//!
//! Waiting text that a user cannot have typed (see [`is_typed`]) becomes one [`Message::Paste`]. Other text is
//! passed on key by key. Such a key still sets [`State::is_paste`] if it follows a character within
//! [`KEY_GAP`], or if more text waits behind it. For example, the enter of a pasted "yes" confirms no plan.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use itertools::Itertools;

use super::dashboard_state::State;
use super::key::{Key, KeyCode};
use super::keymap::{ActionId, Group, action};
use super::message::Message;
use super::overlay::Overlay;

/// Text that follows within this time is not typed by hand.
/// Serial consoles and some SSH clients paste a character every 30 ms.
const KEY_GAP: Duration = Duration::from_millis(45);
/// A long paste arrives in parts. It has ended after a pause of this length.
const PASTE_GAP: Duration = Duration::from_millis(250);
/// A slow link can deliver this many typed keys at once, such as `:storage` and enter.
const MAX_TYPED_KEYS: usize = 12;
/// Text of this length is a paste, also in a text field. Further characters are dropped.
const MAX_KEYS: usize = 250;
/// A long text counts as nearly pure navigation if at most this many of its keys are not moves.
const MAX_KEYS_BESIDE_MOVES: usize = 2;

/// The input that the dashboard has not handled yet.
#[derive(Debug)]
pub struct KeyBurst {
    /// See [`KEY_GAP`]. If it is zero, all keys count as typed.
    key_gap: Duration,
    queue: VecDeque<QueuedInput>,
    /// When the last character arrived. `None` after any other key.
    text_at: Option<Instant>,
    /// The text at the front of the queue is certainly a paste. [`State::is_paste`] also marks doubtful keys.
    holds_paste: bool,
    ends_at: Option<Instant>,
}

#[derive(Debug)]
struct QueuedInput {
    message: Message,
    /// The time since the character before it.
    gap: Duration,
}

impl KeyBurst {
    /// `key_gap` replaces [`KEY_GAP`].
    pub fn new(key_gap: Option<Duration>) -> Self {
        let key_gap = key_gap.unwrap_or(KEY_GAP);
        Self { key_gap, queue: VecDeque::new(), text_at: None, holds_paste: false, ends_at: None }
    }

    /// Returns when the waiting keys are ready for [`Self::pop`]. The result is `None` if no key waits.
    pub const fn ends_at(&self) -> Option<Instant> {
        self.ends_at
    }

    /// Returns whether the waiting keys are a paste, so that the rest of it can be discarded.
    pub const fn is_paste(&self) -> bool {
        self.holds_paste
    }

    /// Adds the messages that the terminal has delivered together.
    pub fn push(&mut self, state: &State, messages: Vec<Message>, now: Instant) {
        for message in messages {
            match message {
                Message::Key(key) => {
                    for key in split_escape(state, key) {
                        self.push_key(key, now);
                    }
                }
                // A new size does not end a paste.
                Message::Resize(..) if !self.queue.is_empty() => {
                    self.queue.retain(|input| !matches!(input.message, Message::Resize(..)));
                    self.queue.push_front(QueuedInput { message, gap: Duration::MAX });
                }
                _ => self.queue.push_back(QueuedInput { message, gap: Duration::MAX }),
            }
        }
    }

    fn push_key(&mut self, key: Key, now: Instant) {
        let gap = match self.text_at {
            Some(at) if is_text(key) => now.duration_since(at),
            _ => Duration::MAX,
        };
        self.text_at = if is_text(key) { Some(now) } else { None };
        if !is_text(key) || self.queue.len() < MAX_KEYS {
            self.queue.push_back(QueuedInput { message: Message::Key(key), gap });
        }
    }

    /// Returns the next message that need not wait, and sets [`State::is_paste`] for it. Each message must be
    /// handled before the next call, because it can change the meaning of the following keys.
    pub fn pop(&mut self, state: &mut State, now: Instant) -> Option<Message> {
        self.ends_at = None;
        let gap = self.queue.front()?.gap;
        let text = self.queue.iter().map_while(|input| text_key(&input.message)).collect_vec();
        if text.is_empty() || self.key_gap.is_zero() {
            state.is_paste = false;
            return self.queue.pop_front().map(|input| input.message);
        }
        let first = text[0];
        self.holds_paste |= !is_typed(state, &text);
        // The shell would run the rest of a paste, so a key that quits waits longer if it follows other text.
        let needs_long_pause = self.holds_paste || gap < PASTE_GAP && is_final(state, first);
        let pause = if needs_long_pause { PASTE_GAP } else { self.key_gap };
        let pause_over_at = self.text_at.map(|at| at + pause);
        let is_followed_by_other_input = text.len() < self.queue.len();
        let has_ended = is_followed_by_other_input || pause_over_at.is_none_or(|at| at <= now);
        if !has_ended && (self.holds_paste || !can_act_at_once(state, first)) {
            self.ends_at = pause_over_at;
            return None;
        }
        if std::mem::take(&mut self.holds_paste) {
            self.replace_paste(state, &text);
        }
        let may_be_pasted = gap < self.key_gap || text.len() > 1;
        state.is_paste = may_be_pasted;
        self.queue.pop_front().map(|input| input.message)
    }

    /// Replaces `text` by one [`Message::Paste`].
    /// A slow link can join typed keys, so a short text, or nearly pure navigation, keeps its moves.
    fn replace_paste(&mut self, state: &State, text: &[Key]) {
        self.queue.drain(..text.len());
        let other_keys = text.iter().filter(|key| !is_move(state, **key)).count();
        let may_be_typed =
            (text.len() <= MAX_TYPED_KEYS || other_keys <= MAX_KEYS_BESIDE_MOVES) && !state.has_text_field();
        // If a key opens a field or a dialog, the following keys are its input, not navigation.
        let before_window = text.iter().take_while(|key| may_be_typed && !opens_window(state, **key));
        let navigation =
            before_window.copied().filter(|key| !is_line_end(*key) && is_move(state, *key)).collect_vec();
        let paste = Message::Paste(text.iter().copied().filter_map(character).collect());
        for message in navigation.into_iter().map(Message::Key).chain([paste]).rev() {
            self.queue.push_front(QueuedInput { message, gap: Duration::ZERO });
        }
    }
}

/// A terminal sends Alt as Esc before the key.
/// Unless the user has bound that combination, these are two keys.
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

fn text_key(message: &Message) -> Option<Key> {
    match message {
        Message::Key(key) if is_text(*key) => Some(*key),
        _ => None,
    }
}

/// Returns whether the key selects a screen or a row.
fn is_move(state: &State, key: Key) -> bool {
    state.keymap.action(key).and_then(action).is_some_and(|a| matches!(a.group, Group::Screens | Group::Move))
}

/// Returns whether the key only selects what the screen shows.
fn is_navigation(state: &State, key: Key) -> bool {
    use ActionId::{Explain, Faster, Help, Quit, ShowEvidence, Slower, Sort, Zoom};
    let is_reading = state.overlay.as_ref().is_some_and(Overlay::is_page);
    state.keymap.action(key).and_then(action).is_some_and(|action| match action.id {
        Help | Explain | Faster | Slower | ShowEvidence | Sort | Zoom => true,
        // The key only closes the window.
        Quit => is_reading,
        _ => matches!(action.group, Group::Screens | Group::Move | Group::Replay),
    })
}

/// Returns whether the key ends the program or the operation at once.
fn is_final(state: &State, key: Key) -> bool {
    let id = if state.running_now().is_some() { ActionId::Stop } else { ActionId::Quit };
    state.keymap.action(key) == Some(id)
}

/// Returns whether the key is harmless even as a character of a paste.
fn can_act_at_once(state: &State, key: Key) -> bool {
    if state.has_text_field() {
        return !is_line_end(key);
    }
    match state.overlay {
        Some(Overlay::ConfirmQuit | Overlay::MemberMenu(_) | Overlay::LabMenu(_)) => false,
        _ => is_navigation(state, key),
    }
}

/// Returns whether a user can have typed this text: navigation, then one command or one word for a field.
fn is_typed(state: &State, text: &[Key]) -> bool {
    if text.len() >= MAX_KEYS {
        return false;
    }
    // The user pressed one key, or holds it.
    if text.iter().all_equal() {
        return true;
    }
    if state.has_text_field() {
        // In a dialog, a tab would send the rest of the text to an option.
        let changes_field = text.iter().any(|key| key.code == KeyCode::Tab)
            && matches!(state.overlay, Some(Overlay::Plan(_) | Overlay::Prune(_)));
        return !changes_field && has_only_moves_after_line(state, text);
    }
    if matches!(state.overlay, Some(Overlay::ConfirmQuit)) {
        return false;
    }
    let moves = text.iter().take_while(|key| is_navigation(state, **key)).count();
    match &text[moves..] {
        [] | [_] => true,
        [first, word @ ..] => {
            opens_field(state, *first) && is_word(word) && has_only_moves_after_line(state, word)
        }
    }
}

/// Returns whether the first line is one short word. A path or a command line is not.
fn is_word(keys: &[Key]) -> bool {
    let word = keys.split(|key| is_line_end(*key)).next().unwrap_or_default();
    word.len() < MAX_TYPED_KEYS && word.iter().all(|key| character(*key).is_some_and(|c| !" /".contains(c)))
}

/// After enter has closed a field, the rest acts as commands.
fn has_only_moves_after_line(state: &State, text: &[Key]) -> bool {
    text.iter().skip_while(|key| !is_line_end(**key)).all(|key| is_line_end(*key) || is_move(state, *key))
}

fn opens_field(state: &State, key: Key) -> bool {
    let id = state.keymap.action(key);
    state.overlay.is_none() && matches!(id, Some(ActionId::Filter | ActionId::Palette))
}

fn opens_window(state: &State, key: Key) -> bool {
    let action = state.keymap.action(key).and_then(action);
    let is_plan = action.is_some_and(|a| a.group == Group::Change && a.id != ActionId::Stop);
    is_plan || opens_field(state, key)
}

impl State {
    /// Returns whether a typed letter goes into an input line now.
    pub(super) const fn has_text_field(&self) -> bool {
        match &self.overlay {
            Some(Overlay::Palette { .. } | Overlay::Prune(_) | Overlay::Plan(_)) => true,
            Some(_) => false,
            None => self.lists.is_editing,
        }
    }
}

#[cfg(test)]
mod tests;
