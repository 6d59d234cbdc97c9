//! The dialog that removes old snapshots of the cluster on screen. It shows which ones stay and why.
//! The list is fixed when the dialog opens.

use jiff::Timestamp;
use tui_input::{Input, InputRequest};

use super::confirmation::{Confirmation, DialogResult, next_field};
use crate::dashboard::state::key::{Key, KeyCode};
use crate::model::Bytes;
use crate::snapshot::{RetentionPolicy, SavedSnapshot, apply_retention};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PruneField {
    /// The value is an index into [`PruneDialog::counts`].
    Count(usize),
    /// The name that confirms the removal.
    Name,
}

pub const KINDS: [&str; 4] = ["last", "hourly", "daily", "weekly"];
const DEFAULTS: [&str; 4] = ["3", "0", "7", "4"];

#[derive(Clone, Debug)]
pub struct PruneDialog {
    snapshots: Vec<SavedSnapshot>,
    /// Each snapshot that stays has a reason.
    /// The reasons are updated when a count changes, not for each frame.
    reasons: Vec<Option<String>>,
    pub at: Timestamp,
    pub counts: [Input; 4],
    pub focus: PruneField,
    pub confirmation: Confirmation,
    pub scroll: u16,
}

impl PruneDialog {
    pub(crate) fn new(snapshots: Vec<SavedSnapshot>, at: Timestamp, name: String) -> Self {
        let counts = DEFAULTS.map(|n| Input::new(n.to_owned()));
        let confirmation = Confirmation { name, is_required: true, ..Confirmation::default() };
        let focus = PruneField::Name;
        let mut this = Self { snapshots, reasons: Vec::new(), at, counts, focus, confirmation, scroll: 0 };
        this.decide();
        this
    }

    /// Returns `None` while a count is not a number.
    pub fn keep(&self) -> Option<RetentionPolicy> {
        let [last, hourly, daily, weekly] = self.counts.each_ref().map(|c| c.value().parse().ok());
        Some(RetentionPolicy { last: last?, hourly: hourly?, daily: daily?, weekly: weekly? })
    }

    /// While a count is not a number, all snapshots stay.
    fn decide(&mut self) {
        self.reasons = match self.keep().filter(|keep| !keep.is_empty()) {
            Some(keep) => {
                apply_retention(&self.snapshots, keep).into_iter().map(|(_, reason)| reason).collect()
            }
            None => vec![Some("not set".to_owned()); self.snapshots.len()],
        };
    }

    pub fn decisions(&self) -> impl ExactSizeIterator<Item = (&SavedSnapshot, Option<&str>)> {
        self.snapshots.iter().zip(&self.reasons).map(|(s, reason)| (s, reason.as_deref()))
    }

    pub(crate) fn removal_total(&self) -> (usize, Bytes) {
        let removed = self.decisions().filter(|(_, reason)| reason.is_none());
        removed.fold((0, Bytes(0)), |(n, bytes), (s, _)| (n + 1, Bytes(bytes.0 + s.size.0)))
    }

    pub(crate) fn disabled_reason(&self) -> Option<&'static str> {
        match self.keep() {
            None => Some("enter how many to keep"),
            Some(keep) if keep.is_empty() => Some("keep at least one snapshot"),
            Some(_) if self.removal_total().0 > 0 => None,
            Some(_) if self.snapshots.iter().any(|s| s.is_of_other_cluster && s.hold.is_none()) => {
                Some("nothing to remove: some snapshots have the same id, but other data")
            }
            Some(_) => Some("nothing to remove"),
        }
    }

    pub(crate) fn on_key(&mut self, key: Key) -> DialogResult {
        use PruneField::{Count, Name};
        const FIELDS: [PruneField; 5] = [Count(0), Count(1), Count(2), Count(3), Name];
        match key.code {
            KeyCode::Esc => return DialogResult::Close,
            KeyCode::Enter => {
                let refused = self.disabled_reason().map(|reason| DialogResult::Refused(reason.into()));
                return refused.unwrap_or_else(|| self.confirmation.on_enter());
            }
            KeyCode::Tab | KeyCode::Down => self.focus = next_field(&FIELDS, self.focus, 1),
            KeyCode::BackTab | KeyCode::Up => self.focus = next_field(&FIELDS, self.focus, -1),
            KeyCode::PageDown => self.scroll = self.scroll.saturating_add(5),
            KeyCode::PageUp => self.scroll = self.scroll.saturating_sub(5),
            _ => key.edit_request().into_iter().for_each(|request| self.insert(request)),
        }
        DialogResult::Open
    }

    /// Letters go to the name. A name that was typed for other counts does not confirm the new ones.
    fn insert(&mut self, request: InputRequest) {
        let is_letter = matches!(request, InputRequest::InsertChar(c) if !c.is_ascii_digit());
        if let (PruneField::Count(i), false) = (self.focus, is_letter) {
            self.counts[i].handle(request);
            self.confirmation.typed.reset();
            self.decide();
        } else {
            self.focus = PruneField::Name;
            self.confirmation.typed.handle(request);
        }
    }
}
