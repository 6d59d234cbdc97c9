//! The messages at the bottom of the screen. Each one is shown long enough to be read.

use std::collections::VecDeque;
use std::time::Duration;

use jiff::Timestamp;

use super::dashboard_state::State;

const MESSAGE_TIME: Duration = Duration::from_secs(4);
/// A message counts as read after this time, and the next one may replace it.
const READING_TIME: Duration = Duration::from_secs(2);
/// More messages would be out of date when their turn comes. The timeline has every event.
const MAX_WAITING: usize = 5;

/// A message at the bottom that disappears by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Toast {
    /// The text is safe to print.
    pub text: String,
    pub is_error: bool,
    /// It answers a key, so the answer to the next key may replace it.
    is_reply: bool,
    shown_at: Timestamp,
}

#[derive(Clone, Debug, Default)]
pub(super) struct ToastQueue {
    waiting: VecDeque<Toast>,
    /// Whether `update` handles input of the user now.
    pub(super) is_replying: bool,
}

impl State {
    /// Shows a message at the bottom for a few seconds. The answer to a key appears at once, and an unread message returns after it.
    /// Any other message waits for its turn.
    pub fn show_message(&mut self, text: impl Into<String>, is_error: bool) {
        let is_reply = self.toasts.is_replying;
        let new = Toast { text: text.into(), is_error, is_reply, shown_at: self.wall_time };
        let waiting = &mut self.toasts.waiting;
        waiting.retain(|other| other.text != new.text);
        // A replay can run faster than messages are read.
        let is_unread = |shown: &Toast| {
            self.replay.is_none() && shown.text != new.text && self.wall_time < after(shown, READING_TIME)
        };
        match self.toast.take().filter(is_unread) {
            Some(unread) if !is_reply => {
                waiting.push_back(new);
                waiting.drain(..waiting.len().saturating_sub(MAX_WAITING));
                self.toast = Some(unread);
            }
            unread => {
                if let Some(unread) = unread.filter(|unread| !unread.is_reply) {
                    waiting.push_front(unread);
                }
                self.toast = Some(new);
            }
        }
    }

    /// When the message on screen disappears or gives way to the next one.
    pub(super) fn toast_deadline(&self) -> Option<Timestamp> {
        let shown = self.toast.as_ref()?;
        let is_hurried = !self.toasts.waiting.is_empty() && (shown.is_reply || !shown.is_error);
        Some(after(shown, if is_hurried { READING_TIME } else { MESSAGE_TIME }))
    }

    pub(super) fn at_wall(&mut self, now: Timestamp) {
        self.wall_time = now;
        if self.toast_deadline().is_none_or(|deadline| deadline <= now) {
            self.toast = self.toasts.waiting.pop_front().map(|next| Toast { shown_at: now, ..next });
        }
    }
}

fn after(toast: &Toast, time: Duration) -> Timestamp {
    toast.shown_at.checked_add(time).unwrap_or(toast.shown_at)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dashboard::state::update::next_deadline;
    use crate::dashboard::state::update::tests::state_with;
    use crate::dashboard::state::{Key, Message, update};
    use crate::testing::healthy;

    /// The messages in the order in which they appear, each with its seconds on screen.
    fn shown(state: &mut State) -> Vec<(String, i64)> {
        let next = || {
            let (text, until) = (state.toast.clone()?.text, next_deadline(state)?);
            let seconds = until.duration_since(state.wall_time).as_secs();
            update(state, Message::Tick(until));
            Some((text, seconds))
        };
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn message_waits_until_the_one_before_it_was_read() {
        let mut s = state_with(healthy(3));
        for (text, is_error) in [("failed", true), ("saved", false), ("removed", false), ("removed", false)] {
            s.show_message(text, is_error);
        }
        assert_eq!(shown(&mut s), [("failed".into(), 4), ("saved".into(), 2), ("removed".into(), 4)]);
    }

    #[test]
    fn key_is_answered_at_once_and_the_unread_message_returns() {
        let mut s = state_with(healthy(3));
        s.show_message("failed", true);
        for _ in 0..2 {
            update(&mut s, Message::Key(Key::parse("t").unwrap()));
        }
        assert_eq!(shown(&mut s), [("theme colorblind".into(), 2), ("failed".into(), 4)]);
    }
}
