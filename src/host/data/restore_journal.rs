//! The journal of a restore or of `recover quorum`: the file `restore-ID/journal` in the data directory, with
//! one line of JSON for each run and each step.
//! It is not in the journal of a cluster, because the restore replaces that cluster by one with a new id.

use std::collections::BTreeMap;
use std::io::{self, Write};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::directory::DataDir;
use super::restore::{RestoreDirectory, RestoreStage, path_of};
use crate::host::files::{modified_at, read_end};
use crate::host::settings::static_pods::StaticPods;
use crate::model::host::local_etcd::InterruptedRestore;
use crate::model::{ClusterId, Revision};
use crate::os::files;

const FILE: &str = "journal";
const MAX_READ: u64 = 1 << 20;

/// One line of the journal.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum RestoreEntry {
    Started(RestoreStart),
    Step { at: Timestamp, title: String },
}

/// The first entry of each run. A resumed restore has several.
#[derive(Debug, Serialize, Deserialize)]
pub struct RestoreStart {
    pub at: Timestamp,
    pub by: String,
    /// The arguments with which etcdtop continues this restore.
    pub arguments: String,
    /// The arguments for the host of each other member, by its name.
    pub other_members: BTreeMap<String, String>,
    pub is_recovery: bool,
    /// The id of the new cluster.
    pub cluster_id: Option<ClusterId>,
    /// Set if the new data also has writes from the old WAL.
    pub replayed_wal: Option<ReplayedWal>,
}

/// What a recovery has added to the old db. A resumed run cannot read that from the old db.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct ReplayedWal {
    /// The hash of the old db, which is a part of the id of the restore.
    pub db_hash: u32,
    /// The raft index of the last write in the WAL.
    pub last_write: u64,
    pub entries: u64,
    /// The deletes of ranges that may not be committed.
    #[serde(default)]
    pub range_deletes: u64,
    /// How many of those the user has left out. They are not in `entries`.
    #[serde(default)]
    pub skipped: u64,
    /// The revision after the replay, before it is raised.
    pub revision: Revision,
    /// The cluster is known to have committed the writes up to this revision.
    pub committed_revision: Revision,
    pub keys: u64,
}

impl RestoreDirectory<'_> {
    /// Returns when the entry is on the disk.
    pub fn write_journal(&self, entry: &RestoreEntry) -> io::Result<()> {
        let mut file = files::append_own(&self.path().join(FILE))?;
        // A crash may have cut the last line.
        let separator = if file.metadata()?.len() > 0 { "\n" } else { "" };
        file.write_all(format!("{separator}{}", serde_json::to_string(entry)?).as_bytes())?;
        file.sync_all()
    }
}

impl DataDir {
    /// Returns the first entry of the last run of a restore.
    pub(crate) fn restore_start(&self, id: &str) -> Option<RestoreStart> {
        // The user of etcd owns the data directory, and must not choose the commands that root is advised to
        // run.
        let directory = self.open_restore_directory(id).ok()?;
        let journal = read_end(&path_of(&directory).join(FILE), MAX_READ, None).ok()?;
        journal.lines().rev().find_map(|line| match serde_json::from_str(line).ok()? {
            RestoreEntry::Started(start) => Some(start),
            RestoreEntry::Step { .. } => None,
        })
    }

    /// Returns the last restore, if it has left the member or the static pods down.
    pub(crate) fn interrupted_restore(&self, pods: &StaticPods) -> Option<InterruptedRestore> {
        let has_stopped_pods = pods.has_stopped_pods();
        let journals =
            self.restore_ids().map(|id| (modified_at(&self.restore_directory(&id).join(FILE)), id));
        let (written_at, id) = journals.max()?;
        let stage = self.stage(&id);
        let is_in_place = self.last_restore().is_some_and(|(last, _)| last == id);
        let is_interrupted = match stage {
            RestoreStage::NotPrepared | RestoreStage::Finished => false,
            RestoreStage::Prepared => has_stopped_pods || !self.member().is_dir(),
            // If etcd has run since, the member is down for a new reason.
            RestoreStage::Replaced => {
                has_stopped_pods
                    || is_in_place && modified_at(&self.database()).is_some_and(|at| Some(at) <= written_at)
            }
        };
        if !is_interrupted || self.is_being_restored() {
            return None;
        }
        let start = self.restore_start(&id)?;
        let can_undo = has_stopped_pods && !is_in_place && self.member().is_dir();
        let can_resume = stage == RestoreStage::Prepared || is_in_place;
        Some(InterruptedRestore {
            arguments: if can_resume { Some(start.arguments.into()) } else { None },
            is_recovery: start.is_recovery,
            other_members: start.other_members.into_keys().collect(),
            undo_command: if can_undo { Some(pods.start_command()) } else { None },
        })
    }
}
