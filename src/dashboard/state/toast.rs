//! The messages at the bottom of the screen. Each one is shown long enough to be read.

use std::collections::VecDeque;
use std::time::Duration;

use jiff::Timestamp;

const MESSAGE_TIME: Duration = Duration::from_secs(4);
/// A message counts as read after this time, and the next one may replace it.
const READING_TIME: Duration = Duration::from_secs(2);
/// More messages would be out of date when their turn comes. The timeline has every event.
const MAX_WAITING: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ToastKind {
    Info,
    /// The keys of a deletion are being counted. It stays until that ends.
    Counting,
    /// A failure or a refusal.
    Error,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Toast {
    /// The text is safe to print.
    pub text: String,
    pub kind: ToastKind,
    /// Whether the toast answers a key. If so, the answer to the next key may replace it.
    is_reply: bool,
    shown_at: Timestamp,
    /// `false` until the event loop has set `shown_at`.
    has_started: bool,
}

impl Toast {
    pub fn is_error(&self) -> bool {
        self.kind == ToastKind::Error
    }
}

#[derive(Clone, Debug, Default)]
pub struct ToastQueue {
    pub current: Option<Toast>,
    waiting: VecDeque<Toast>,
    /// Set while `update` handles input of the user.
    pub(super) is_replying: bool,
    /// Whether the header shows the result of an operation that ends now. Only the live Overview does.
    pub(super) is_result_visible: bool,
}

impl ToastQueue {
    /// The answer to a key appears at once, and an unread message returns after it.
    /// Any other message waits for its turn.
    pub(super) fn push(&mut self, kind: ToastKind, text: String, now: Timestamp) {
        let new = Toast { text, kind, is_reply: self.is_replying, shown_at: now, has_started: false };
        self.waiting.retain(|other| other.text != new.text);
        match self.current.take().filter(|shown| shown.text != new.text && now < after(shown, READING_TIME)) {
            Some(unread) if !new.is_reply => {
                self.waiting.push_back(new);
                self.waiting.drain(..self.waiting.len().saturating_sub(MAX_WAITING));
                self.current = Some(unread);
            }
            unread => {
                if let Some(unread) = unread.filter(|unread| !unread.is_reply) {
                    self.waiting.push_front(unread);
                }
                self.current = Some(new);
            }
        }
    }

    /// Removes the message on screen, because the user has pressed a key.
    /// A message that was not drawn yet stays.
    pub(super) fn dismiss(&mut self) {
        if self.current.take_if(|toast| toast.has_started || toast.is_reply).is_some() {
            self.show_next();
        }
    }

    /// Removes the answer to a key, because the state that it describes has ended.
    pub(super) fn remove_reply(&mut self) {
        if self.current.take_if(|toast| toast.is_reply).is_some() {
            self.show_next();
        }
    }

    /// Removes the message about background work that has ended. The answer to a later key stays.
    pub(super) fn remove_progress(&mut self) {
        self.current.take_if(|toast| !toast.is_reply);
    }

    fn show_next(&mut self) {
        self.current = self.waiting.pop_front().map(|next| Toast { has_started: false, ..next });
    }

    /// Starts the time of a new message. The clock of the state advances only with events.
    /// With that clock, the message could expire before it is drawn.
    pub(crate) fn start(&mut self, now: Timestamp) {
        if let Some(toast) = self.current.as_mut().filter(|toast| !toast.has_started) {
            toast.shown_at = now;
            toast.has_started = true;
        }
    }

    /// Returns when the message on screen disappears or gives way to the next one.
    pub(super) fn deadline(&self) -> Option<Timestamp> {
        let shown = self.current.as_ref()?;
        let is_hurried = !self.waiting.is_empty() && (shown.is_reply || !shown.is_error());
        Some(after(shown, if is_hurried { READING_TIME } else { MESSAGE_TIME }))
    }

    pub(super) fn advance(&mut self, now: Timestamp) {
        if self.deadline().is_none_or(|deadline| deadline <= now) {
            self.current =
                self.waiting.pop_front().map(|next| Toast { shown_at: now, has_started: true, ..next });
        }
    }
}

fn after(toast: &Toast, time: Duration) -> Timestamp {
    toast.shown_at.checked_add(time).unwrap_or(toast.shown_at)
}

#[cfg(test)]
mod tests {
    use crate::dashboard::state::update::next_deadline;
    use crate::dashboard::state::update::tests::state_with;
    use crate::dashboard::state::{Key, Message, State, update};
    use crate::testing::healthy;

    /// Returns the messages in the order in which they appear, each with its seconds on screen.
    fn shown(state: &mut State) -> Vec<(String, i64)> {
        let next = || {
            let (text, until) = (state.toasts.current.clone()?.text, next_deadline(state)?);
            let seconds = until.duration_since(state.wall_time).as_secs();
            update(state, Message::Tick(until));
            Some((text, seconds))
        };
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn message_waits_until_the_one_before_it_was_read() {
        let mut s = state_with(healthy(3));
        s.show_error("failed");
        for text in ["saved", "removed", "removed"] {
            s.show_message(text);
        }
        assert_eq!(shown(&mut s), [("failed".into(), 4), ("saved".into(), 2), ("removed".into(), 4)]);
    }

    #[test]
    fn next_key_removes_the_message_on_screen() {
        let mut s = state_with(healthy(3));
        s.show_error("failed");
        s.toasts.start(s.wall_time);
        update(&mut s, Message::Key(Key::parse("j").unwrap()));
        assert_eq!(s.toasts.current, None);
        for key in ["x", "j"] {
            update(&mut s, Message::Key(Key::parse(key).unwrap()));
            assert_eq!(s.toasts.current.is_some(), key == "x");
        }
    }

    #[test]
    fn key_is_answered_at_once_and_the_unread_message_returns() {
        let mut s = state_with(healthy(3));
        s.show_error("failed");
        for _ in 0..2 {
            update(&mut s, Message::Key(Key::parse("t").unwrap()));
        }
        assert_eq!(shown(&mut s), [("theme colorblind".into(), 2), ("failed".into(), 4)]);
    }
}
