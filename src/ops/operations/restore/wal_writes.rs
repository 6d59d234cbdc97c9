//! What a recovery does with the writes that only the WAL has.

use crate::advice::next_step::NextStep;
use crate::host::ReplayedWal;
use crate::model::host::local_etcd::WalPosition;

pub(super) enum WalWrites {
    /// The db has all of them, or this is no recovery.
    None,
    /// The db lacks this many entries, and no replay was tried.
    Pending(WalPosition, u64),
    Replayed(ReplayedWal),
    Lost(WalLoss),
}

/// Entries that a recovery cannot keep.
pub(super) struct WalLoss {
    /// `None` if the WAL cannot be read at all.
    pub entries: Option<u64>,
    /// Whether the WAL may have more entries than were counted.
    pub is_minimum: bool,
    pub reason: String,
    /// The steps after which a replay can work. Empty if there are none.
    pub repair: NextStep,
}

impl WalLoss {
    pub fn uncounted(reason: String) -> Self {
        Self { entries: None, is_minimum: true, reason, repair: NextStep::default() }
    }

    pub fn counted(entries: u64, reason: String, repair: NextStep) -> Self {
        Self { entries: Some(entries), is_minimum: false, reason, repair }
    }

    /// Returns a text such as `at least 3 entries of the WAL`.
    pub fn describe(&self) -> String {
        match self.entries {
            None | Some(0) => "any write that is only in the WAL".into(),
            Some(entries) if self.is_minimum => format!("at least {}", count_entries(entries)),
            Some(entries) => count_entries(entries),
        }
    }
}

pub(super) fn count_entries(entries: u64) -> String {
    if entries == 1 { "1 entry of the WAL".into() } else { format!("{entries} entries of the WAL") }
}
