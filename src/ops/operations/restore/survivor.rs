//! `recover quorum`: a restore of one member from its own db, as a new cluster.
//!
//! etcd's `--force-new-cluster` keeps the cluster id, so old members that return can disturb the new cluster.
//! It also acts again at each start until it is removed from the settings.
//! A restore has neither problem, and raises the revision. `wal_recovery.rs` adds the writes of the WAL.
//!
//! This file decides which member of the db belongs to this host. The first of these that is known counts:
//! 1. the member that an interrupted run has chosen, if that run has moved the old data aside;
//! 2. the member that has the name and a peer URL of etcd's settings;
//! 3. the member id in the WAL. If the db lacks that id, the member was removed, and the recovery is refused.
//!    After an earlier restore, such an id is ignored;
//! 4. the member with the name in `--name`, or without that flag, the name from the last restore;
//! 5. the only member.
//!
//! Example: the disk of this host is a copy of that of m1, and etcd's settings are those of m2. The survivor
//! is m2, although the WAL has the id of m1.

use std::path::{Path, PathBuf};
use std::{fs, io};

use itertools::Itertools;

use crate::advice::change::{Change, harmless};
use crate::advice::next_step::NextStep;
use crate::host::data::directory::DataDir;
use crate::host::data::restore::{RestoreDirectory, RestoreStage};
use crate::host::{DataReader, EtcdSetup, is_same_file};
use crate::model::host::local_etcd::DataReport;
use crate::model::membership::MemberRecord;
use crate::model::text::shell_quoted;
use crate::model::{MemberId, Order, UntrustedText};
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
    let next = harmless!("find the repair that loses least").by_shell("etcdtop diagnose");
    Refusal::new(format!("the db of this member cannot be used: {error}"), next)
}

fn refuse_removed_member(others: &str) -> Refusal {
    let next = Change::new("stop etcd")
        .measured()
        .then(Change::new("disable the etcd service").measured())
        .then(harmless!("check the cluster").by_shell("etcdtop diagnose").on("those hosts"));
    Refusal::new(format!("this member was removed from its cluster, which has {others}"), next)
}

/// The member whose data becomes the new cluster.
pub struct Survivor {
    pub member: MemberRecord,
    /// The db has these other members.
    pub others: Vec<MemberRecord>,
    /// Its db, or a snapshot that it has received from the leader and has not renamed yet.
    pub file: PathBuf,
    /// An earlier run has already moved the old data aside.
    pub is_resumed: bool,
    /// The number of members in the db, with those that were never started.
    pub(super) member_count: usize,
    pub(super) data: DataReport,
    is_received: bool,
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
        let is_resumed = is_old_db_moved_aside(data);
        let mut reader = DataReader::default();
        let file = if is_resumed { data.path.join(LINK) } else { reader.newest_database(data, wal) };
        let is_received = !is_resumed && file != data.database();
        let mut members = read_members(&file).map_err(|e| refuse_db(&e))?;
        let member_count = members.len();
        let report = if is_resumed { DataReport::default() } else { reader.read(&file, wal) };

        let wal_id = if is_resumed { None } else { read_member_id(data, wal, &members) };
        let restored_name = data.last_restore().map(|(_, name)| name);
        let chosen = if is_resumed { find_earlier_choice(data, &members) } else { None };
        let position = match chosen {
            Some(position) => position,
            None => find_own_member(&members, setup, wal_id, name.or(restored_name.as_deref()))?,
        };
        let member = members.remove(position);
        let mut others = members;
        // A member that was never started has no data, and its URL may be wrong.
        others.retain(|m| !m.name.is_empty());
        others.order_by(|a, b| a.name.cmp(&b.name));
        let moved = setup.map_or_default(|setup| setup.members_after_move(&member));
        Ok(Self { member, others, file, is_resumed, member_count, data: report, is_received, moved })
    }

    /// Returns whether etcd has crashed before it noted the received snapshot in its WAL.
    /// That snapshot replaces the whole log, so the WAL has nothing to add.
    pub(super) fn has_outdated_wal(&self) -> bool {
        let Some(wal) = self.data.wal else { return false };
        let Some(applied) = self.data.db.and_then(|db| db.applied) else { return false };
        self.is_received && wal.committed.max(wal.last_snapshot) < applied
    }

    /// Returns the steps that add the other members.
    pub(super) fn next_steps(&self) -> NextStep {
        let mut next = NextStep::default();
        for (position, m) in self.others.iter().enumerate() {
            let urls = match self.moved.iter().find(|(name, _)| *name == m.name) {
                Some((_, new_url)) => shell_quoted(new_url.raw()),
                None => shell_quoted(&m.peer_urls.iter().map(UntrustedText::raw).join(",")),
            };
            let when = if position == 0 { "" } else { "then " };
            let arguments = format!("member add {} --peer-urls={urls}", shell_quoted(m.name.raw()));
            next = next.then(Change::new(format!("{when}add {}", m.name)).by_etcdtop(arguments).measured());
        }
        next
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
        match fs::remove_file(directory.data_path().join(LINK)) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }
}

/// Returns whether an unfinished run has moved the old data aside, so that only [`LINK`] leads to the old db.
fn is_old_db_moved_aside(data: &DataDir) -> bool {
    let Ok(linked) = data.path.join(LINK).metadata() else { return false };
    if data.database().metadata().is_ok_and(|db| is_same_file(&linked, &db)) {
        return false;
    }
    let has_new_data = data.last_restore().is_some_and(|(id, _)| data.stage(&id) == RestoreStage::Replaced);
    has_new_data || !data.member().is_dir()
}

/// Returns the position of the member whose new data the last run has made. Two members can have one name.
fn find_earlier_choice(data: &DataDir, members: &[MemberRecord]) -> Option<usize> {
    let new = data.restored_data(&data.restore_ids().max()?)?;
    let chosen = read_members(&new.database()).ok()?.pop()?;
    members.iter().position(|m| m.has_peer_url(&chosen.peer_urls))
}

/// Returns the member id in the WAL.
fn read_member_id(data: &DataDir, wal: &Path, members: &[MemberRecord]) -> Option<MemberId> {
    let (_, id) = read_wal_ids(wal)?;
    // After a restore, a separate WAL directory can still have the old ids.
    let is_restored = data.last_restore().is_some() || data.etcdutl_ran_at().is_some();
    if is_restored && !members.iter().any(|m| m.id == id) {
        return None;
    }
    Some(id)
}

/// Applies the rule of this file, and returns a position in `members`.
fn find_own_member(
    members: &[MemberRecord],
    setup: Option<&EtcdSetup>,
    wal_id: Option<MemberId>,
    name: Option<&str>,
) -> Result<usize, Refusal> {
    let names = members.iter().map(|m| &m.name).join(", ");
    let configured_id = setup.and_then(|setup| setup.configured_member(members, wal_id)).map(|m| m.id);
    if let Some(id) = configured_id.or(wal_id) {
        return members.iter().position(|m| m.id == id).ok_or_else(|| refuse_removed_member(&names));
    }
    if let Some(position) = members.iter().position(|m| Some(m.name.raw()) == name) {
        return Ok(position);
    }
    if members.len() == 1 {
        return Ok(0);
    }
    Err(format!("name the member of this host with --name: {names}").into())
}
