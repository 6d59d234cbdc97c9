//! Key presses, independent of the terminal library.

use std::fmt;

use tui_input::{Input, InputRequest};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum KeyCode {
    /// The character is as typed: `G` is shift and g.
    Char(char),
    F(u8),
    Enter,
    Esc,
    Tab,
    BackTab,
    Backspace,
    Delete,
    Up,
    Down,
    Left,
    Right,
    PageUp,
    PageDown,
    Home,
    End,
}

/// Shift is part of the character, so it has no field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Key {
    pub code: KeyCode,
    pub ctrl: bool,
    pub alt: bool,
}

/// The config file and the screen use these names. All other keys are characters and `f1` to `f12`.
const NAMES: [(&str, KeyCode); 15] = [
    ("enter", KeyCode::Enter),
    ("esc", KeyCode::Esc),
    ("tab", KeyCode::Tab),
    ("shift-tab", KeyCode::BackTab),
    ("backspace", KeyCode::Backspace),
    ("delete", KeyCode::Delete),
    ("up", KeyCode::Up),
    ("down", KeyCode::Down),
    ("left", KeyCode::Left),
    ("right", KeyCode::Right),
    ("pgup", KeyCode::PageUp),
    ("pgdn", KeyCode::PageDown),
    ("home", KeyCode::Home),
    ("end", KeyCode::End),
    ("space", KeyCode::Char(' ')),
];

/// An input line takes this many characters of a paste.
pub(super) const MAX_PASTED_CHARS: usize = 200;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a key; examples: f, G, ?, space, f5, ctrl-x, alt-x, shift-tab, pgup")]
pub struct ParseKeyError {
    text: String,
}

impl Key {
    pub const fn plain(code: KeyCode) -> Self {
        Self { code, ctrl: false, alt: false }
    }

    /// Reads `ctrl-z`, `shift-tab`, `f5`, `G`, `?`, `space`.
    pub fn parse(text: &str) -> Result<Self, ParseKeyError> {
        let (mut ctrl, mut alt, mut name) = (false, false, text);
        loop {
            if let Some(after) = name.strip_prefix("ctrl-").filter(|a| !a.is_empty()) {
                ctrl = true;
                name = after;
            } else if let Some(after) = name.strip_prefix("alt-").filter(|a| !a.is_empty()) {
                alt = true;
                name = after;
            } else {
                break;
            }
        }
        let mut chars = name.chars();
        let code = match (chars.next(), chars.next()) {
            (Some(c), None) if !c.is_control() => Some(KeyCode::Char(c)),
            (Some('f'), Some(_)) => name[1..].parse().ok().filter(|n| (1..=12).contains(n)).map(KeyCode::F),
            _ => NAMES.iter().find(|(known, _)| *known == name).map(|(_, code)| *code),
        };
        let code = code.ok_or_else(|| ParseKeyError { text: text.to_owned() })?;
        Ok(Self { code, ctrl, alt })
    }

    pub(super) fn edit(self, input: &mut Input) {
        if let Some(request) = self.edit_request() {
            input.handle(request);
        }
    }

    /// Returns the effect of the key in an input line.
    pub(super) const fn edit_request(self) -> Option<InputRequest> {
        Some(match (self.code, self.ctrl) {
            (KeyCode::Char('u'), true) => InputRequest::DeleteLine,
            (KeyCode::Char('w'), true) => InputRequest::DeletePrevWord,
            (KeyCode::Char('a'), true) | (KeyCode::Home, _) => InputRequest::GoToStart,
            (KeyCode::Char('e'), true) | (KeyCode::End, _) => InputRequest::GoToEnd,
            (KeyCode::Char(c), false) => InputRequest::InsertChar(c),
            (KeyCode::Backspace, _) => InputRequest::DeletePrevChar,
            (KeyCode::Delete, _) => InputRequest::DeleteNextChar,
            (KeyCode::Left, _) => InputRequest::GoToPrevChar,
            (KeyCode::Right, _) => InputRequest::GoToNextChar,
            _ => return None,
        })
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.ctrl { "ctrl-" } else { "" })?;
        f.write_str(if self.alt { "alt-" } else { "" })?;
        match (NAMES.iter().find(|(_, code)| *code == self.code), self.code) {
            (Some((name, _)), _) => f.write_str(name),
            (None, KeyCode::Char(c)) => write!(f, "{c}"),
            (None, KeyCode::F(n)) => write!(f, "f{n}"),
            (None, code) => write!(f, "{code:?}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_names_parse_to_the_same_key() {
        for text in "f G ? space f5 ctrl-z alt-x shift-tab pgup enter esc - ctrl--".split(' ') {
            assert_eq!(Key::parse(text).map(|k| k.to_string()).as_deref(), Ok(text));
        }
        for wrong in ["", "f13", "ctrl-", "abc", "\u{1b}"] {
            assert!(Key::parse(wrong).is_err(), "{wrong}");
        }
    }
}
