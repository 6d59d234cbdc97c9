//! Turns keys, pastes, the mouse and size changes into messages.

use std::time::{Duration, Instant};

use crossterm::event::{
    Event, EventStream, KeyCode as CrosstermCode, KeyEvent, KeyEventKind, KeyModifiers, MouseButton,
    MouseEventKind,
};
use futures_util::FutureExt;
use futures_util::stream::{SelectAll, StreamExt, select_all};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::termios::{OptionalActions, QueueSelector, tcflush, tcgetattr, tcsetattr};
use tokio::time::timeout_at;

use super::background::{ReplyFilter, time_left_for_reply};
use crate::dashboard::state::dashboard_state::Background;
use crate::dashboard::state::{Key, KeyCode, Message};

/// Input that never pauses must not keep the event loop from handling signals.
const MAX_MESSAGES: usize = 4_096;
/// After this time without input, no more of it is on the way.
const DISCARD_PAUSE: Timespec = Timespec { tv_sec: 0, tv_nsec: 30_000_000 };
/// The exit waits no longer than this, because the input of a held key never pauses.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(2);

/// `SelectAll` polls the stream only after the stream has woken it. Each other poll would spin on a lock of
/// crossterm and yield the CPU seven times, which delays a frame by tens of milliseconds on a busy host.
#[derive(Debug)]
pub struct TerminalInput {
    events: SelectAll<EventStream>,
    reply: ReplyFilter,
}

impl Default for TerminalInput {
    fn default() -> Self {
        Self { events: select_all([EventStream::new()]), reply: ReplyFilter::default() }
    }
}

impl TerminalInput {
    /// Waits for input, and returns all messages that have arrived together.
    /// There are none if only the reply about the background came. Returns `None` if the terminal was closed.
    pub async fn next(&mut self) -> Option<Vec<Message>> {
        let messages = match self.reply.release_at {
            Some(at) => timeout_at(at.into(), self.read()).await,
            None => Ok(self.read().await),
        };
        Some(match messages {
            Ok(messages) => self.reply.filter(messages?),
            Err(_) => self.reply.release(),
        })
    }

    /// Leaves all input to another program, until [`Self::resume`].
    pub(crate) fn pause(&mut self) {
        self.events.clear();
    }

    pub(crate) fn resume(&mut self) {
        self.events.push(EventStream::new());
    }

    /// Returns the background that the terminal has reported so far.
    pub(crate) const fn background(&self) -> Background {
        self.reply.background
    }

    async fn read(&mut self) -> Option<Vec<Message>> {
        let mut messages = vec![self.next_message().await?];
        let ready = std::iter::from_fn(|| self.next_message().now_or_never().flatten());
        for message in ready.take(MAX_MESSAGES) {
            messages.push(message);
            join_arrow_key(&mut messages);
        }
        Some(messages)
    }

    /// crossterm reads 1 KiB each time that new input arrives.
    /// So the rest of a longer paste would come with the next key.
    pub(crate) fn discard_unread() {
        // A closed terminal has no input.
        let _ = tcflush(rustix::stdio::stdin(), QueueSelector::IFlush);
    }

    async fn next_message(&mut self) -> Option<Message> {
        loop {
            let event = self.events.next().await?.ok()?;
            if matches!(event, Event::Resize(..)) {
                report_unread_again();
            }
            if let Some(msg) = message(event) {
                return Some(msg);
            }
        }
    }
}

/// epoll reports new input only once, and crossterm 0.29 drops that report if it comes together with SIGWINCH.
/// Linux reports unread input again whenever the modes of the terminal are set.
///
/// The feature `use-dev-tty` is no way out: with it, `EventStream` never has a second event ready, so the keys
/// that arrived together could not be told from typed ones.
fn report_unread_again() {
    let stdin = rustix::stdio::stdin();
    // A closed terminal has no input.
    if let Ok(modes) = tcgetattr(stdin) {
        let _ = tcsetattr(stdin, OptionalActions::Now, &modes);
    }
}

/// crossterm reads Esc and a following arrow key (`1b 1b 5b 42`) as Esc, `[` and `B`.
fn join_arrow_key(messages: &mut Vec<Message>) {
    let [.., Message::Key(first), Message::Key(second), Message::Key(last)] = messages[..] else { return };
    let code = match (first.code, second.code, last.code) {
        (KeyCode::Esc, KeyCode::Char('['), KeyCode::Char('A')) => KeyCode::Up,
        (KeyCode::Esc, KeyCode::Char('['), KeyCode::Char('B')) => KeyCode::Down,
        (KeyCode::Esc, KeyCode::Char('['), KeyCode::Char('C')) => KeyCode::Right,
        (KeyCode::Esc, KeyCode::Char('['), KeyCode::Char('D')) => KeyCode::Left,
        _ => return,
    };
    messages.truncate(messages.len() - 2);
    messages.push(Message::Key(Key::plain(code)));
}

/// Discards input until the terminal pauses. Otherwise the shell would run the rest of a pasted text.
pub(super) fn discard_pending() {
    let stdin = rustix::stdio::stdin();
    if let Ok(time_left) = Timespec::try_from(time_left_for_reply()) {
        // Without any flag, only a closed terminal ends the wait.
        let _ = poll(&mut [PollFd::new(&stdin, PollFlags::empty())], Some(&time_left));
    }
    let until = Instant::now() + DISCARD_TIMEOUT;
    // The flush fails when the terminal is closed.
    while tcflush(stdin, QueueSelector::IFlush).is_ok() && Instant::now() < until {
        if !poll(&mut [PollFd::new(&stdin, PollFlags::IN)], Some(&DISCARD_PAUSE)).is_ok_and(|ready| ready > 0)
        {
            return;
        }
    }
}

fn message(event: Event) -> Option<Message> {
    match event {
        Event::Key(key) => key_of(key).map(Message::Key),
        Event::Paste(text) => Some(Message::Paste(text)),
        Event::Resize(width, height) => Some(Message::Resize(width, height)),
        Event::Mouse(mouse) => match mouse.kind {
            MouseEventKind::Down(MouseButton::Left) => Some(Message::Click(mouse.column, mouse.row)),
            MouseEventKind::ScrollDown => Some(Message::Wheel(1)),
            MouseEventKind::ScrollUp => Some(Message::Wheel(-1)),
            _ => None,
        },
        Event::FocusGained | Event::FocusLost => None,
    }
}

fn key_of(event: KeyEvent) -> Option<Key> {
    if event.kind == KeyEventKind::Release {
        return None;
    }
    let code = match event.code {
        CrosstermCode::Char(c) => KeyCode::Char(c),
        CrosstermCode::F(n) => KeyCode::F(n),
        CrosstermCode::Enter => KeyCode::Enter,
        CrosstermCode::Esc => KeyCode::Esc,
        CrosstermCode::Tab if event.modifiers.contains(KeyModifiers::SHIFT) => KeyCode::BackTab,
        CrosstermCode::Tab => KeyCode::Tab,
        CrosstermCode::BackTab => KeyCode::BackTab,
        CrosstermCode::Backspace => KeyCode::Backspace,
        CrosstermCode::Delete => KeyCode::Delete,
        CrosstermCode::Up => KeyCode::Up,
        CrosstermCode::Down => KeyCode::Down,
        CrosstermCode::Left => KeyCode::Left,
        CrosstermCode::Right => KeyCode::Right,
        CrosstermCode::PageUp => KeyCode::PageUp,
        CrosstermCode::PageDown => KeyCode::PageDown,
        CrosstermCode::Home => KeyCode::Home,
        CrosstermCode::End => KeyCode::End,
        _ => return None,
    };
    Some(Key {
        code,
        ctrl: event.modifiers.contains(KeyModifiers::CONTROL),
        alt: event.modifiers.contains(KeyModifiers::ALT),
    })
}
