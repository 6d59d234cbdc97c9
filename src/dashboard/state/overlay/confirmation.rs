//! The one way to confirm a dialog: the name and enter, or enter alone if no name is needed.
//! In that case, `y` and enter confirm too.

use tui_input::Input;

#[derive(Debug, PartialEq, Eq)]
pub enum DialogResult {
    Open,
    /// The dialog closes, and nothing is done.
    Close,
    Confirmed,
    Refused(String),
}

#[derive(Clone, Debug, Default)]
pub struct Confirmation {
    pub name: String,
    /// These confirm too, such as the full name of a member.
    pub other_names: Vec<String>,
    pub typed: Input,
    pub is_required: bool,
}

impl Confirmation {
    /// Returns whether enter needs the name.
    /// Any typed text must be the name or `y`, so that stray text and its line end confirm nothing.
    pub fn needs_name(&self) -> bool {
        self.is_required || !matches!(self.typed.value().trim(), "" | "y" | "Y")
    }

    /// Returns whether the typed text is a form of the name.
    pub fn has_name(&self) -> bool {
        let typed = self.typed.value().trim();
        typed == self.name || self.other_names.iter().any(|name| name == typed)
    }

    pub(super) fn on_enter(&self) -> DialogResult {
        if self.has_name() || !self.needs_name() {
            return DialogResult::Confirmed;
        }
        match self.typed.value().trim() {
            "" => DialogResult::Refused(format!("type {} first", self.name)),
            _ => DialogResult::Refused(format!("the name is not {}: correct it", self.name)),
        }
    }
}

/// Returns the field that is `by` fields after the selected one.
pub(crate) fn next_field<T: Copy + PartialEq>(fields: &[T], selected: T, by: isize) -> T {
    let at = fields.iter().position(|f| *f == selected).unwrap_or(0);
    fields[(at.cast_signed() + by).rem_euclid(fields.len().cast_signed()).unsigned_abs()]
}
