//! The dialog that removes old snapshots of the cluster on screen. It shows which ones stay and why. The list is
//! fixed when the dialog opens.

use jiff::Timestamp;
use tui_input::{Input, InputRequest};

use super::dialog::{DialogResult, next_field};
use super::key::{Key, KeyCode};
use crate::model::Bytes;
use crate::snapshot::{RetentionPolicy, SavedSnapshot, apply_retention};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PruneField {
    /// This button is selected when the dialog opens.
    Cancel,
    /// The value is an index into [`PruneDialog::counts`].
    Count(usize),
    Run,
}

pub const KINDS: [&str; 4] = ["last", "hourly", "daily", "weekly"];
const DEFAULTS: [&str; 4] = ["3", "0", "7", "4"];

#[derive(Clone, Debug)]
pub struct PruneDialog {
    snapshots: Vec<SavedSnapshot>,
    /// Each snapshot that stays has a reason. The reasons are updated when a count changes, not for each frame.
    reasons: Vec<Option<String>>,
    pub at: Timestamp,
    pub counts: [Input; 4],
    pub focus: PruneField,
    pub scroll: u16,
}

impl PruneDialog {
    pub(super) fn new(snapshots: Vec<SavedSnapshot>, at: Timestamp) -> Self {
        let counts = DEFAULTS.map(|n| Input::new(n.to_owned()));
        let mut this =
            Self { snapshots, reasons: Vec::new(), at, counts, focus: PruneField::Cancel, scroll: 0 };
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
            Some(_) if self.snapshots.iter().any(|s| s.is_of_other_cluster) => {
                Some("another cluster has the same id: move its snapshots to another directory")
            }
            Some(_) if self.removal_total().0 == 0 => Some("nothing to remove"),
            Some(_) => None,
        }
    }

    /// Handles a key. `is_paste` is set if the key arrived together with others, as in a paste that the terminal does not mark.
    pub(super) fn key(&mut self, key: Key, is_paste: bool) -> DialogResult {
        use PruneField::{Cancel, Count, Run};
        const FIELDS: [PruneField; 6] = [Cancel, Count(0), Count(1), Count(2), Count(3), Run];
        match (key.code, self.focus) {
            (KeyCode::Esc, _) | (KeyCode::Enter, Cancel) => return DialogResult::Close,
            (KeyCode::Tab | KeyCode::Down, _) => self.focus = next_field(&FIELDS, self.focus, 1),
            (KeyCode::BackTab | KeyCode::Up, _) => self.focus = next_field(&FIELDS, self.focus, -1),
            // If the user holds Enter, the next field would be the button that removes.
            (KeyCode::Enter, Count(_)) => {
                return DialogResult::Refused("press tab for the next field".into());
            }
            (KeyCode::Enter, Run) if is_paste => {
                return DialogResult::Refused("this looks like pasted text: press enter again".into());
            }
            (KeyCode::Enter, Run) => {
                let refused = self.disabled_reason().map(|reason| DialogResult::Refused(reason.into()));
                return refused.unwrap_or(DialogResult::Confirmed);
            }
            (KeyCode::PageDown, _) => self.scroll = self.scroll.saturating_add(5),
            (KeyCode::PageUp, _) => self.scroll = self.scroll.saturating_sub(5),
            (KeyCode::Right, Cancel) => self.focus = Run,
            (KeyCode::Left, Run) => self.focus = Cancel,
            (_, Count(i)) => {
                let is_letter =
                    |r: &InputRequest| matches!(r, InputRequest::InsertChar(c) if !c.is_ascii_digit());
                if let Some(request) = key.edit_request().filter(|r| !is_letter(r)) {
                    self.counts[i].handle(request);
                    self.decide();
                }
            }
            _ => {}
        }
        DialogResult::Open
    }
}
