//! Turns keys, pastes, the mouse and size changes into messages.

use crossterm::event::{
    Event, EventStream, KeyCode as CrosstermCode, KeyEvent, KeyEventKind, KeyModifiers, MouseButton,
    MouseEventKind,
};
use futures_util::FutureExt;
use futures_util::stream::{SelectAll, StreamExt, select_all};

use crate::dashboard::state::{Key, KeyCode, Message};

/// `SelectAll` polls the stream only after the stream has woken it. Each other poll would spin on a lock of crossterm and
/// yield the CPU seven times, which delays a frame by tens of milliseconds on a busy host.
#[derive(Debug)]
pub struct TerminalInput(SelectAll<EventStream>);

impl Default for TerminalInput {
    fn default() -> Self {
        Self(select_all([EventStream::new()]))
    }
}

impl TerminalInput {
    /// `None` if the terminal was closed.
    pub async fn next(&mut self) -> Option<Message> {
        loop {
            if let Some(msg) = message(self.0.next().await?.ok()?) {
                return Some(msg);
            }
        }
    }

    /// Returns only a message that is already there.
    pub fn ready(&mut self) -> Option<Message> {
        self.next().now_or_never().flatten()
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
