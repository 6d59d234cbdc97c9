//! The journal of a restore or of `recover quorum`: the file `restore-ID/journal` in the data directory, with one line of JSON for
//! each run and each step. It is not in the journal of a cluster, because the restore replaces that cluster by one with a new id.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::data_dir::{DataDir, RestoreDirectory, RestoreStage, path_of};
use super::files::read_end;

const FILE: &str = "journal";
const MAX_READ: u64 = 1 << 20;

#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum RestoreEntry {
    Started {
        at: Timestamp,
        by: String,
        /// etcdtop continues this restore with these arguments.
        arguments: String,
        /// The key is the name of another member, and the value has the arguments for its host.
        other_members: BTreeMap<String, String>,
    },
    Step {
        at: Timestamp,
        title: String,
    },
}

impl RestoreDirectory<'_> {
    /// Returns when the entry is on the disk.
    pub fn write_journal(&self, entry: &RestoreEntry) -> io::Result<()> {
        let mut file = File::options().create(true).append(true).open(self.path().join(FILE))?;
        // A crash may have cut the last line.
        let separator = if file.metadata()?.len() > 0 { "\n" } else { "" };
        file.write_all(format!("{separator}{}", serde_json::to_string(entry)?).as_bytes())?;
        file.sync_all()
    }
}

impl DataDir {
    /// Returns the arguments for this host and for the others, from the last run of a restore.
    pub(super) fn restore_arguments(&self, id: &str) -> Option<(String, BTreeMap<String, String>)> {
        // The user of etcd owns the data directory, and must not choose the commands that root is advised to run.
        let directory = self.open_restore_directory(id).ok()?;
        let journal = read_end(&path_of(&directory).join(FILE), MAX_READ, None).ok()?;
        journal.lines().rev().find_map(|line| match serde_json::from_str(line).ok()? {
            RestoreEntry::Started { arguments, other_members, .. } => Some((arguments, other_members)),
            RestoreEntry::Step { .. } => None,
        })
    }

    /// Returns the arguments that continue the last restore, if it has left the member down.
    pub(super) fn interrupted_restore(&self, has_stopped_pods: bool) -> Option<String> {
        let modified = |file: &Path| file.metadata().and_then(|stat| stat.modified()).ok();
        let journals = self.restore_ids().map(|id| (modified(&self.restore_directory(&id).join(FILE)), id));
        let (written_at, id) = journals.max()?;
        let is_interrupted = match self.stage(&id) {
            RestoreStage::NotPrepared | RestoreStage::Finished => false,
            RestoreStage::Prepared => has_stopped_pods || !self.member().is_dir(),
            // If etcd has run since, the member is down for a new reason.
            RestoreStage::Replaced => {
                has_stopped_pods || modified(&self.database()).is_some_and(|at| Some(at) <= written_at)
            }
        };
        (is_interrupted && !self.is_being_restored()).then(|| Some(self.restore_arguments(&id)?.0))?
    }
}
