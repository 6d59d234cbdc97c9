//! `recover quorum`: a restore of one member from its own db, as a new cluster.
//!
//! etcd's `--force-new-cluster` keeps the cluster id, so old members that return can disturb the new cluster.
//! It also acts again at each start until it is removed from the settings.
//! A restore has neither problem, and raises the revision for Kubernetes.

use std::path::{Path, PathBuf};
use std::{fs, io};

use itertools::Itertools;

use crate::advice::next_step::NextStep;
use crate::host::data::directory::DataDir;
use crate::host::data::restore::{RestoreDirectory, RestoreStage};
use crate::host::{DataReader, EtcdSetup, is_same_file};
use crate::model::host::local_etcd::DataReport;
use crate::model::membership::MemberRecord;
use crate::model::text::shell_quoted;
use crate::model::{ConnectionFlags, UntrustedText};
use crate::ops::plan::conditions::Refusal;
use crate::os::files;
use crate::snapshot::{Snapshot, SnapshotError, read_wal_ids, stored_members};

/// A hard link in the data directory. A resumed run finds the old db by it, after the data was replaced.
const LINK: &str = "recover-quorum.db";

fn read_members(file: &Path) -> Result<Vec<MemberRecord>, SnapshotError> {
    stored_members(&Snapshot::open(file)?)
        .map_err(|damage| SnapshotError::Damaged { path: file.into(), damage })
}

fn refuse_db(error: &SnapshotError) -> Refusal {
    let next = NextStep::shell("find the repair that loses least", "etcdtop diagnose");
    Refusal::new(format!("the db of this member cannot be used: {error}"), next)
}

fn refuse_removed_member(others: &str) -> Refusal {
    let next = NextStep::from("stop etcd")
        .then("disable the etcd service")
        .then(NextStep::shell("check the cluster", "etcdtop diagnose").on("those hosts"));
    Refusal::new(format!("this member was removed from its cluster, which has {others}"), next)
}

/// The member whose data becomes the new cluster.
pub struct Survivor {
    pub member: MemberRecord,
    /// The db has these other members.
    pub others: Vec<MemberRecord>,
    pub file: PathBuf,
    /// An earlier run has already moved the old data aside.
    pub is_resumed: bool,
    /// The number of members in the db, with those that were never started.
    pub(super) member_count: usize,
    pub(super) data: DataReport,
    /// Names and peer URLs that are newer than those in the db.
    moved: Vec<(UntrustedText, UntrustedText)>,
}

impl Survivor {
    /// Reads the data directory. `name` counts only if neither `setup` nor the WAL identifies the member.
    pub fn read(
        data: &DataDir,
        wal: &Path,
        setup: Option<&EtcdSetup>,
        name: Option<&str>,
    ) -> Result<Self, Refusal> {
        let link = data.path.join(LINK);
        let last_restore = data.last_restore();
        let is_replaced =
            last_restore.as_ref().is_some_and(|(id, _)| data.stage(id) == RestoreStage::Replaced);
        let has_other_db = link
            .metadata()
            .is_ok_and(|old| !data.database().metadata().is_ok_and(|db| is_same_file(&old, &db)));
        let is_resumed = has_other_db && (is_replaced || !data.member().is_dir());
        let file = if is_resumed { link } else { data.database() };
        let mut others = read_members(&file).map_err(|e| refuse_db(&e))?;
        let report = if is_resumed { DataReport::default() } else { DataReader::default().read(&file, wal) };

        let name = name.or(last_restore.as_ref().map(|(_, name)| name.as_str()));
        let wal_id = if is_resumed { None } else { read_wal_ids(wal).map(|(_, id)| id) };
        // After a restore, a separate WAL directory can still have the old ids.
        let wal_id = wal_id.filter(|id| last_restore.is_none() || others.iter().any(|m| m.id == *id));
        let names = others.iter().map(|m| &m.name).join(", ");
        // The disk can be a copy of that of another member.
        let configured = setup.and_then(|setup| setup.configured_member(&others, wal_id)).map(|m| m.id);
        let position = if let Some(id) = configured.or(wal_id) {
            others.iter().position(|m| m.id == id).ok_or_else(|| refuse_removed_member(&names))?
        } else {
            let by_name = others.iter().position(|m| Some(m.name.raw()) == name);
            by_name
                .or((others.len() == 1).then_some(0))
                .ok_or(format!("name the member of this host with --name: {names}"))?
        };
        let member_count = others.len();
        let member = others.remove(position);
        // A member that was never started has no data, and its URL may be wrong.
        others.retain(|m| !m.name.is_empty());
        others.sort_by(|a, b| a.name.cmp(&b.name));
        let moved = setup.map(|setup| setup.members_after_move(&member)).unwrap_or_default();
        Ok(Self { member, others, file, is_resumed, member_count, data: report, moved })
    }

    /// Returns the command that adds each other member, after a sentence that introduces them.
    pub(super) fn next_steps(&self, connection: &ConnectionFlags) -> Vec<String> {
        if self.others.is_empty() {
            return Vec::new();
        }
        let names = self.others.iter().map(|m| &m.name).join(", ");
        let mut lines = vec![format!("Keep etcd stopped on {names}. Add them from here, one at a time:")];
        for m in &self.others {
            let moved = self.moved.iter().find(|(name, _)| *name == m.name);
            let urls = moved.map_or(&m.peer_urls[..], |(_, url)| std::slice::from_ref(url));
            let urls = shell_quoted(&urls.iter().map(UntrustedText::raw).join(","));
            let arguments = format!("member add {} --peer-urls={urls}", shell_quoted(m.name.raw()));
            lines.push(format!("  {}", connection.etcdtop(&arguments)));
        }
        lines
    }

    pub(super) fn create_link(&self, directory: &RestoreDirectory<'_>) -> io::Result<()> {
        if self.is_resumed {
            return Ok(());
        }
        Self::remove_link(directory)?;
        fs::hard_link(&self.file, directory.data_path().join(LINK))?;
        files::sync_directory(&directory.data_path())
    }

    pub(super) fn remove_link(directory: &RestoreDirectory<'_>) -> io::Result<()> {
        fs::remove_file(directory.data_path().join(LINK))
            .or_else(|e| if e.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(e) })
    }
}
