//! Decides which files a new snapshot holds, and whether it replaces the file that has its name.
//!
//! The rule:
//! 1. The last snapshot before a data loss is held, except with `--no-hold`. Only the operator ends a hold.
//! 2. A held file is never replaced. If it has the name of the new snapshot, it is renamed.
//! 3. Another file with that name is replaced only if it is a snapshot of the same cluster, and:
//!    - the new snapshot has its data, or
//!    - it is from before a detected data loss, so rule 1 has held a later file, or
//!    - it has data that the new snapshot has lost, and the operator uses `--no-hold`.
//!
//! Example: a job saves to `mon.db`, `tue.db` and so on, and the cluster is wiped before the save of Wednesday.
//!
//! | save | result |
//! |---|---|
//! | Wednesday | `tue.db` is held (1). The `wed.db` of last week is from before the loss, so it is replaced (3). |
//! | Thursday to Monday | Each file of last week is replaced (3). |
//! | Tuesday | `tue.db` is renamed to `tue.db.held-1` (2). |
//!
//! `comparison.rs` gathers the facts. This file reads and changes nothing, so a directory and a remote of
//! rclone follow the same rule.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::data_loss::DataLoss;
use super::hold::{Hold, UnheldLoss};
use crate::os::files::with_suffix;

/// Whether a data loss makes a hold. Existing holds stay in both cases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HoldPolicy {
    #[default]
    Hold,
    /// `--no-hold`: the cluster is emptied on purpose.
    NoHold,
}

/// How the files at a target compare with a new snapshot.
#[derive(Debug)]
pub(super) struct TargetFacts {
    /// The number of data losses that earlier saves have detected at this target.
    pub(super) earlier_losses: u32,
    /// The last snapshots before a data loss that the new snapshot shows. Empty without such a loss.
    pub(super) last_before_loss: Vec<(PathBuf, Hold)>,
    /// The name of the new snapshot.
    pub(super) path: PathBuf,
    /// The file that has this name now.
    pub(super) existing: ExistingFile,
}

/// The file that has the name of the new snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ExistingFile {
    Missing,
    Held,
    Unreadable,
    /// The db of a member, which has no checksum at its end.
    DbFile,
    OtherCluster,
    SameCluster {
        data: ExistingData,
        /// The number of data losses before it was saved. `None` unless it is an earlier, verified snapshot.
        loss_count: Option<u32>,
    },
}

/// How an existing snapshot of the same cluster compares with the new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ExistingData {
    /// The new snapshot continues it, without a data loss.
    Continued,
    /// It has a higher revision, for example because the member has a lag.
    Newer,
    /// The new snapshot has lost data that it has.
    Lost(DataLoss),
}

/// The decision for a new snapshot.
#[derive(Debug, PartialEq, Eq)]
pub struct Placement {
    /// The number of data losses at the target, for the metadata of the new snapshot.
    pub loss_count: u32,
    /// The files to hold, by their present names.
    pub new_holds: Vec<(PathBuf, Hold)>,
    pub unheld_loss: Option<UnheldLoss>,
    pub old_file: OldFile,
}

/// What happens to a file that has the name of the new snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OldFile {
    Replace,
    /// Rename it to `FILE.held-N`.
    Hold,
    /// Rename it to `FILE.kept-N`, for this reason.
    Keep(&'static str),
}

/// Applies the rule of this file.
pub(super) fn decide(facts: &TargetFacts, policy: HoldPolicy) -> Placement {
    let mut loss_count = facts.earlier_losses;
    if !facts.last_before_loss.is_empty() {
        loss_count = loss_count.saturating_add(1);
    }
    let (new_holds, unheld_loss) = match policy {
        HoldPolicy::Hold => (facts.last_before_loss.clone(), None),
        HoldPolicy::NoHold => (Vec::new(), new_loss(facts).map(UnheldLoss)),
    };
    Placement { loss_count, new_holds, unheld_loss, old_file: decide_old_file(facts, policy, loss_count) }
}

/// Returns the data loss for which a file is held or kept by default.
fn new_loss(facts: &TargetFacts) -> Option<DataLoss> {
    if let Some((_, hold)) = facts.last_before_loss.last() {
        return Some(hold.loss);
    }
    let ExistingFile::SameCluster { data: ExistingData::Lost(loss), loss_count } = facts.existing else {
        return None;
    };
    let is_reported = loss_count.is_some_and(|count| count < facts.earlier_losses);
    if is_reported { None } else { Some(loss) }
}

fn decide_old_file(facts: &TargetFacts, policy: HoldPolicy, loss_count: u32) -> OldFile {
    let is_last_before_loss = facts.last_before_loss.iter().any(|(path, _)| *path == facts.path);
    if is_last_before_loss && policy == HoldPolicy::Hold {
        return OldFile::Hold;
    }
    let (data, its_loss_count) = match facts.existing {
        ExistingFile::Missing => return OldFile::Replace,
        ExistingFile::Held => return OldFile::Hold,
        ExistingFile::Unreadable => return OldFile::Keep("it cannot be read as a snapshot"),
        ExistingFile::DbFile => return OldFile::Keep("it is a db file, not a snapshot"),
        ExistingFile::OtherCluster => return OldFile::Keep("it is of another cluster"),
        ExistingFile::SameCluster { data, loss_count } => (data, loss_count),
    };
    let is_before_loss = is_last_before_loss || its_loss_count.is_some_and(|count| count < loss_count);
    if is_before_loss {
        return OldFile::Replace;
    }
    match (data, policy) {
        (ExistingData::Continued, _) | (ExistingData::Lost(_), HoldPolicy::NoHold) => OldFile::Replace,
        (ExistingData::Lost(_), HoldPolicy::Hold) => OldFile::Keep("it has data that the new snapshot lacks"),
        (ExistingData::Newer, _) => OldFile::Keep("it has a higher revision"),
    }
}

impl HoldPolicy {
    /// Converts the value of `--no-hold`.
    pub const fn from_flag(no_hold: bool) -> Self {
        if no_hold { Self::NoHold } else { Self::Hold }
    }

    /// For `skip_serializing_if`.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

impl OldFile {
    /// Returns the first free name to which the old file can be renamed.
    pub fn free_name(self, file: &Path, is_taken: impl Fn(&Path) -> bool) -> PathBuf {
        let word = if self == Self::Hold { "held" } else { "kept" };
        let mut names = (1..u32::MAX).map(|n| with_suffix(file, &format!(".{word}-{n}")));
        names.find(|name| !is_taken(name)).unwrap_or_default()
    }

    /// Returns whether the file has a name such as `FILE.held-1`.
    pub(super) fn is_renamed_for_hold(file: &Path) -> bool {
        file.extension().is_some_and(|extension| extension.as_encoded_bytes().starts_with(b"held-"))
    }
}

#[cfg(test)]
mod tests {
    use super::ExistingData::{Continued, Lost, Newer};
    use super::ExistingFile::{DbFile, Held, Missing, OtherCluster, Unreadable};
    use super::*;
    use crate::testing::hold;

    const LOSS: DataLoss = DataLoss::Keys { before: 500, after: 7 };

    const fn own(data: ExistingData, loss_count: Option<u32>) -> ExistingFile {
        ExistingFile::SameCluster { data, loss_count }
    }

    /// The new snapshot is `a.db`, and the target has had one data loss.
    fn facts(existing: ExistingFile, last_before_loss: Option<&str>) -> TargetFacts {
        let last_before_loss = last_before_loss.map(|name| (name.into(), hold())).into_iter().collect();
        TargetFacts { earlier_losses: 1, last_before_loss, path: "a.db".into(), existing }
    }

    fn action(facts: &TargetFacts, policy: HoldPolicy) -> &'static str {
        match decide(facts, policy).old_file {
            OldFile::Replace => "replace",
            OldFile::Hold => "hold",
            OldFile::Keep(_) => "keep",
        }
    }

    #[test]
    fn old_file_is_replaced_only_if_the_rule_allows_it() {
        for (existing, last_before_loss, by_default, with_no_hold) in [
            (Missing, None, "replace", "replace"),
            (Held, None, "hold", "hold"),
            (Held, Some("b.db"), "hold", "hold"),
            (Unreadable, None, "keep", "keep"),
            (Unreadable, Some("a.db"), "hold", "keep"),
            (DbFile, Some("b.db"), "keep", "keep"),
            (OtherCluster, Some("b.db"), "keep", "keep"),
            (own(Continued, Some(1)), None, "replace", "replace"),
            (own(Newer, Some(1)), None, "keep", "keep"),
            (own(Newer, Some(0)), None, "replace", "replace"),
            (own(Newer, None), Some("a.db"), "hold", "replace"),
            (own(Lost(LOSS), Some(1)), None, "keep", "replace"),
            (own(Lost(LOSS), Some(1)), Some("a.db"), "hold", "replace"),
            (own(Lost(LOSS), Some(1)), Some("b.db"), "replace", "replace"),
            (own(Lost(LOSS), None), Some("b.db"), "keep", "replace"),
        ] {
            let facts = facts(existing, last_before_loss);
            let actions = [HoldPolicy::Hold, HoldPolicy::NoHold].map(|policy| action(&facts, policy));
            assert_eq!(actions, [by_default, with_no_hold], "{facts:?}");
        }
    }

    #[test]
    fn no_hold_reports_each_loss_that_protects_a_file_by_default() {
        for (existing, last_before_loss, expected) in [
            (own(Continued, Some(1)), None, None),
            (Missing, Some("b.db"), Some(hold().loss)),
            (own(Lost(LOSS), Some(1)), None, Some(LOSS)),
            (own(Lost(LOSS), None), None, Some(LOSS)),
            (own(Lost(LOSS), Some(0)), None, None),
        ] {
            let facts = facts(existing, last_before_loss);
            assert_eq!(decide(&facts, HoldPolicy::NoHold).unheld_loss, expected.map(UnheldLoss), "{facts:?}");
            assert_eq!(decide(&facts, HoldPolicy::Hold).unheld_loss, None);
        }
    }

    /// Retention orders the snapshots by this count, because a data loss can set the revision back.
    #[test]
    fn data_loss_is_counted_also_without_a_hold() {
        for (last_before_loss, policy, loss_count, hold_count) in [
            (None, HoldPolicy::Hold, 1, 0),
            (Some("b.db"), HoldPolicy::Hold, 2, 1),
            (Some("b.db"), HoldPolicy::NoHold, 2, 0),
        ] {
            let placement = decide(&facts(Missing, last_before_loss), policy);
            assert_eq!((placement.loss_count, placement.new_holds.len()), (loss_count, hold_count));
        }
    }
}
