//! Reads what the files of this host say about a repair: the member, its peers, and the copies of its data.
//! It only reads.
//!
//! 1. **The member** is the entry in the db that the settings describe, or else the entry with the id in the
//!    WAL, or else an entry with its name or its URL.
//!    If these are two entries, the disk is a copy from another member.
//!    If the db lists only other members, it was removed.
//! 2. **Its data** is good with a valid db and a valid WAL. With a valid db alone, it is `DbOnly`.
//!    So is a copied disk, and a db whose WAL etcd has started again.
//!    After a restore, its WAL is the restored one, also if `--wal-dir` has another (`restored_wal.rs`).
//! 3. **The memory** of earlier runs counts unless the cluster id differs.
//!    It also counts if the revision is now less than half, and no restore has caused that.
//!    It never counts if it is older than a restore, or between a reset of k3s or RKE2 and the next start.
//! 4. **The peers** are the members in the db. Members from the memory, from old data and from the settings
//!    are added too, but count as listed only if the db has no member list.
//! 5. **Unused data** is the directory with which etcd last ran, if the present data lacks its writes.
//!    It does not count beside damaged data, a db without its WAL, or restored data.
//!
//! Example: an earlier run has seen m1 at revision 900.
//! Its directory `member` was renamed, and etcd has made a new one at revision 1, which has not joined yet.
//! The memory counts (3), the origin is `EmptyStart`, and the old directory is unused data (5).

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use itertools::Itertools;

use super::copies::{
    ClusterIdentity, MAX_UNPACKED_SIZE, directory_with_space, private_copies, remove_damaged_copies,
};
use super::directory::{DataDir, wal_files};
use super::mounts::missing_disk;
use super::reader::DataReader;
use super::restored_wal::find_restored_wal;
use super::unused::{
    DirectoryStamp, has_unique_writes, members_before_reset, nearby_data, other_member_directories,
    renamed_databases,
};
use crate::host::discovery::launcher::distribution_snapshot_directories;
use crate::host::files::{HostFiles, entries, has_extension, is_absent, modified_at};
use crate::host::settings::reader::is_literal;
use crate::host::settings::setup::EtcdSetup;
use crate::model::cluster::change::ClusterRecord;
use crate::model::endpoint::is_loopback_url;
use crate::model::host::local_etcd::DataReport;
use crate::model::host::repair::{
    DataOrigin, OwnData, OwnMember, OwnRole, OwnSetup, Peer, RepairEvidence, UnusedData,
};
use crate::model::keys::revisions::is_emptied;
use crate::model::membership::MemberRecord;
use crate::model::{ClusterId, MemberId, Order, Revision, UntrustedText, WriteSample};
use crate::os::files;
use crate::snapshot::{
    Snapshot, applied_index, is_compressed, members_in_raft_snapshot, newest_revision, read_wal_ids,
    restored_cluster_id, sample_writes, stored_members,
};

/// The files of one member.
#[derive(Clone, Copy, Debug)]
pub struct MemberFiles<'a> {
    pub data: &'a DataDir,
    pub wal: &'a Path,
    /// The settings that name this data directory.
    pub setup: Option<&'a EtcdSetup>,
    /// The result of a full check. Without it, only a few pages of the db are read.
    pub report: Option<&'a DataReport>,
    /// Whether a repair may need a snapshot. The best one is then verified, which reads the whole file.
    pub is_copy_needed: bool,
}

/// What etcdtop knows from its earlier runs on this host.
#[derive(Clone, Debug, Default)]
pub struct RememberedState {
    pub cluster: Option<ClusterRecord>,
    /// The time at which another cluster first responded, if the user has not accepted that.
    pub changed_at: Option<jiff::Timestamp>,
    /// The directory `member` and the revision with which that change was noticed.
    pub changed_data: Option<(DirectoryStamp, Revision)>,
    /// The `--data-dir` with which the member last ran.
    pub data_dir: Option<PathBuf>,
    pub member_directory: Option<DirectoryStamp>,
    pub members: Vec<MemberRecord>,
    pub snapshot_directories: Vec<PathBuf>,
    /// The context that selects the cluster.
    pub context: Option<String>,
}

/// Returns the evidence without asking any member, so all peers are unreachable.
pub fn read_repair_evidence(
    host: &HostFiles,
    files: MemberFiles<'_>,
    memory: &RememberedState,
    reader: &mut DataReader,
) -> RepairEvidence {
    let missing_disk = missing_disk(host, &files.data.path).or_else(|| missing_disk(host, files.wal));
    let restored_wal = find_restored_wal(files.data, files.wal, reader);
    let files = match &restored_wal {
        // The report is about the other WAL.
        Some(restored) => MemberFiles { wal: &restored.path, report: None, ..files },
        None => files,
    };
    let db_path = reader.newest_database(files.data, files.wal);
    let db = Snapshot::open(&db_path).ok();
    let members = db.as_ref().and_then(|db| stored_members(db).ok()).unwrap_or_default();
    let own = read_own_member(files, db.as_ref(), &members);
    let after_change = revision_after_change(memory, files.data, &own);
    let remembered = memory.cluster.as_ref().filter(|record| is_about_own_data(record, &own, after_change));

    let mut evidence = RepairEvidence {
        read_at: jiff::Timestamp::now(),
        own,
        is_member_list_unknown: members.is_empty() && remembered.is_none(),
        containers: files.setup.map_or_default(|setup| setup.containers.clone()),
        has_cluster_changed: memory.changed_at.is_some(),
        missing_disk,
        restored_wal: restored_wal.clone(),
        ..RepairEvidence::default()
    };
    if let Some(record) = remembered {
        evidence.revision_after_loss = after_change;
        evidence.remembered_revision = Some(record.revision);
        evidence.remembered_names = record.members.iter().map(|(_, name)| name.clone()).collect();
    }

    let sources = EvidenceSources {
        host,
        files,
        memory,
        remembered,
        db_path,
        old_databases: files.data.old_databases(),
        other_directories: other_member_directories(host, files.data, memory.data_dir.as_deref()),
    };
    sources.add_peers(&mut evidence, members);
    evidence.first_start_ids = first_start_ids(files.setup, &evidence.peers);

    if is_empty_start(&evidence, files.data, memory) {
        evidence.own.origin = DataOrigin::EmptyStart;
    } else if let Some(db) = &db
        // A snapshot that the leader has sent is always ahead of the WAL.
        && sources.db_path == files.data.database()
        && has_new_wal(db, files.wal, reader)
    {
        evidence.own.origin = DataOrigin::NewWal;
        evidence.own.data = evidence.own.data.rejected();
    }

    let own_db = if has_history_of_cluster(&evidence) { db.as_ref() } else { None };
    sources.add_copies(&mut evidence, own_db, reader);
    if evidence.own.data.revision().is_none() {
        evidence.own.unapplied_entries = entries_after_best_copy(&evidence, files.report).unwrap_or(0);
    }
    evidence.writes = newest_writes(&evidence, own_db);
    evidence.unused_data = sources.find_unused_data(&evidence.own, reader);
    if evidence.own.data == OwnData::Missing && files.setup.is_some() {
        evidence.nearby_data = nearby_data(files.data);
    }
    evidence
}

/// The places that know of peers and of copies of the data.
struct EvidenceSources<'a> {
    host: &'a HostFiles,
    files: MemberFiles<'a>,
    memory: &'a RememberedState,
    /// The cluster in `memory`, if it counts (rule 3).
    remembered: Option<&'a ClusterRecord>,
    /// The file with the data of the member.
    db_path: PathBuf,
    /// The db files that restores have moved aside, the newest first.
    old_databases: Vec<PathBuf>,
    /// The `member` directories that etcd does not use.
    other_directories: Vec<PathBuf>,
}

impl EvidenceSources<'_> {
    /// Rule 4.
    fn add_peers(&self, evidence: &mut RepairEvidence, members_in_db: Vec<MemberRecord>) {
        let db_has_list = !members_in_db.is_empty();
        for member in members_in_db {
            evidence.add_peer(member, true);
        }

        let mut others = self.memory.members.clone();
        if !db_has_list {
            others.extend(raft_members(self.files.data).unwrap_or_default());
        }
        others.extend(self.members_before_restore().unwrap_or_default());
        if let Some(setup) = self.files.setup {
            let before_reset = members_before_reset(setup, self.files.data);
            evidence.own.was_reset = !before_reset.is_empty();
            others.extend(before_reset);
            others.extend(initial_members(setup));
        }
        for member in others {
            // The member of this host may have had another URL.
            if member.name == evidence.own.name {
                continue;
            }
            // The memory is newer than the old data, and than `--initial-cluster`.
            let was_member = self.remembered.is_none() || evidence.remembered_names.contains(&member.name);
            evidence.add_peer(member, !db_has_list && was_member);
        }

        // The remembered cluster has only the ids and names of its members.
        if let Some(record) = self.remembered
            && record.members.len() > 1
        {
            for (id, name) in &record.members {
                let is_known =
                    *name == evidence.own.name || evidence.peers.iter().any(|peer| peer.record.name == *name);
                if !is_known {
                    evidence.add_peer(voter(*id, name.clone(), Vec::new()), !db_has_list);
                }
            }
        }
        evidence.peers.order_by_key(|peer| peer.label().clone());
    }

    fn members_before_restore(&self) -> Option<Vec<MemberRecord>> {
        stored_members(&Snapshot::open(self.old_databases.first()?).ok()?).ok()
    }

    fn add_copies(&self, evidence: &mut RepairEvidence, own_db: Option<&Snapshot>, reader: &mut DataReader) {
        let files = self.files;
        let snapshot_directories = &self.memory.snapshot_directories;
        let mut places = vec![self.host.path("/var/lib"), self.host.path("/var/tmp")];
        places.extend_from_slice(snapshot_directories);

        let in_directories = self.other_directories.iter().map(|member| member.join("snap/db"));
        let unused_databases = in_directories
            .chain(renamed_databases(files.data))
            .chain(private_copies(&places))
            .filter(|file| *file != self.db_path)
            .unique()
            .collect_vec();
        let identity = ClusterIdentity {
            cluster_id: self.remembered.map(|record| record.cluster_id).or(evidence.own.cluster_id),
            db: own_db,
            own: &evidence.own,
            remembered: self.remembered,
            changed_at: self.memory.changed_at,
            context: self.memory.context.as_deref(),
            max_unpacked_size: if files.is_copy_needed { MAX_UNPACKED_SIZE } else { 0 },
        };
        let mut directories = distribution_snapshot_directories(self.host);
        directories.retain(|directory| directory.is_dir());
        directories.extend_from_slice(snapshot_directories);
        let found = identity.find_copies(&directories, &self.old_databases, &unused_databases, reader);
        evidence.copies = found.usable;
        evidence.damaged_copies = found.damaged;
        evidence.unread_copies = found.unread;
        evidence.own.setup.copy_directory =
            directory_with_space(&[&files.data.member().join("snap"), files.wal], &places);
        if files.is_copy_needed {
            let own_revision = own_db.and_then(|db| newest_revision(db).ok());
            remove_damaged_copies(evidence, own_revision, reader);
        }
    }

    /// Rule 5. Returns `None` if etcd cannot start with that directory.
    fn find_unused_data(&self, own: &OwnMember, reader: &mut DataReader) -> Option<UnusedData> {
        let data = self.files.data;
        let mut directories = self.other_directories.iter();
        let member = directories.find(|path| DirectoryStamp::read(path) == self.memory.member_directory)?;
        let db_file = member.join("snap/db");
        if own.is_restored_after(modified_at(&db_file)?) || !lacks_writes_of(member, own, data) {
            return None;
        }
        let has_separate_wal = self.files.wal != data.wal();
        let wal = if has_separate_wal { self.files.wal.into() } else { member.join("wal") };
        let report = reader.read(&db_file, &wal);
        let (wal, db) = (report.wal?, report.db?);
        // That directory can have got the WAL of other data since.
        if has_separate_wal && !wal.can_replay_after(db.applied?) {
            return None;
        }
        let mut unused = UnusedData {
            path: member.clone(),
            original_path: Some(data.member()),
            member_id: wal.member_id,
            revision: db.revision,
        };
        if member.ends_with("member")
            && let Some(data_dir) = member.parent()
        {
            if Some(data_dir) == self.memory.data_dir.as_deref() {
                // The data has not moved: `--data-dir` has changed.
                unused.path = data_dir.into();
                unused.original_path = None;
            } else if !data.path.exists() {
                // The whole data directory has moved.
                let can_move_back = data.path.parent().is_some_and(Path::exists);
                unused.path = data_dir.into();
                unused.original_path = if can_move_back { Some(data.path.clone()) } else { None };
            }
        }
        Some(unused)
    }
}

/// Returns the revision with which a change of the cluster was noticed, if the same data is still in place.
fn revision_after_change(memory: &RememberedState, data: &DataDir, own: &OwnMember) -> Option<Revision> {
    let (stamp, revision) = memory.changed_data?;
    if own.is_restored() || DirectoryStamp::read(&data.member()) != Some(stamp) {
        return None;
    }
    Some(revision)
}

/// Rule 3: returns whether `record` is about the present data, or about data that it has replaced by accident.
fn is_about_own_data(record: &ClusterRecord, own: &OwnMember, after_change: Option<Revision>) -> bool {
    // A reset and a restore can keep the cluster id.
    if own.origin == DataOrigin::Reset || (own.data.revision().is_some() && own.is_restored_after(record.at))
    {
        return false;
    }
    if own.cluster_id.is_none_or(|id| id == record.cluster_id) {
        return true;
    }
    if own.is_restored() {
        return false;
    }
    let Some(revision) = after_change.or(own.data.revision()) else { return true };
    is_emptied(revision, record.revision)
}

/// An etcd that has started empty has a history of its own.
fn has_history_of_cluster(evidence: &RepairEvidence) -> bool {
    let has_started_empty = evidence.has_lost_data() || evidence.own.origin == DataOrigin::EmptyStart;
    evidence.own.data.revision().is_some() && !has_started_empty
}

fn raft_members(data: &DataDir) -> Option<Vec<MemberRecord>> {
    let snapshots = entries(&data.member().join("snap")).filter(|file| has_extension(file, "snap")).sorted();
    snapshots.rev().find_map(|file| members_in_raft_snapshot(&files::read(file).ok()?))
}

/// Returns whether etcd has made the data from `--initial-cluster`, after an earlier run has seen other data.
fn is_empty_start(evidence: &RepairEvidence, data: &DataDir, memory: &RememberedState) -> bool {
    let own = &evidence.own;
    if own.origin != DataOrigin::Cluster || own.role != OwnRole::Voter {
        return false;
    }
    let Some(revision) = own.data.revision() else { return false };
    let Some(before) = evidence.remembered_revision else { return false };
    if !is_emptied(evidence.revision_after_loss.unwrap_or(revision), before) {
        return false;
    }
    let has_never_joined = own.client_urls.is_empty() && !own.data.has_writes();
    if has_never_joined {
        return true;
    }
    let has_new_directory =
        memory.member_directory.is_some_and(|old| Some(old) != DirectoryStamp::read(&data.member()));
    let has_id_of_first_start = own.cluster_id.is_some_and(|id| evidence.first_start_ids.contains(&id));
    memory.changed_at.is_some() && has_new_directory && has_id_of_first_start
}

/// An etcd with a db and no WAL starts a new WAL. It then votes for members with older data.
fn has_new_wal(db: &Snapshot, wal: &Path, reader: &mut DataReader) -> bool {
    let Some(applied) = applied_index(db) else { return false };
    wal_files(wal).is_ok_and(|files| files.len() == 1)
        && reader.read_wal(wal).is_ok_and(|wal| wal.last_index.0 < applied.0 / 2)
}

/// Returns the number of entries of the WAL that the best copy lacks, if it is known.
fn entries_after_best_copy(evidence: &RepairEvidence, report: Option<&DataReport>) -> Option<u64> {
    let wal = report?.wal?;
    let copy = evidence.best_copy()?;
    if is_compressed(&copy.path) {
        return None;
    }
    if copy.is_current {
        let db = Snapshot::open(&copy.path).ok()?;
        return Some(wal.unapplied_entries(applied_index(&db)?));
    }
    // The raft index starts again after a restore, so all entries are later than the copy.
    if evidence.own.is_restored() { Some(wal.committed.0) } else { None }
}

/// Returns the writes that the peer check looks for on other members.
fn newest_writes(evidence: &RepairEvidence, own_db: Option<&Snapshot>) -> Vec<WriteSample> {
    let own_revision = if own_db.is_some() { evidence.own.data.revision() } else { None };
    if let Some(file) = open_newer_copy(evidence, own_revision) {
        return sample_writes(&file);
    }
    own_db.map_or_default(sample_writes)
}

fn open_newer_copy(evidence: &RepairEvidence, own_revision: Option<Revision>) -> Option<Snapshot> {
    let newer = evidence.copies.iter().filter(|copy| copy.is_current && Some(copy.revision) > own_revision);
    let newest = newer.filter(|copy| !is_compressed(&copy.path)).max_by_key(|copy| copy.revision)?;
    // An older file can be of an earlier cluster with the same ids.
    if !evidence.has_cluster_changed && Some(newest.revision) < evidence.remembered_revision {
        return None;
    }
    Snapshot::open(&newest.path).ok()
}

/// Returns whether the present data lacks writes of an unused `member` directory, and not because etcdtop has
/// restored it.
fn lacks_writes_of(member: &Path, own: &OwnMember, data: &DataDir) -> bool {
    match own.data {
        OwnData::Good(_) => !own.is_restored() && has_unique_writes(member, &data.member()),
        OwnData::Missing | OwnData::Unreadable => true,
        OwnData::DbOnly(_) | OwnData::Damaged => false,
    }
}

/// The identity of the member of this host, as the files outside its db give it.
struct OwnIdentity {
    /// From the settings.
    configured_name: Option<UntrustedText>,
    /// From the marker of the last restore.
    restored_name: Option<UntrustedText>,
    /// From the settings.
    peer_urls: Vec<UntrustedText>,
    /// From the WAL.
    cluster_id: Option<ClusterId>,
    /// From the WAL.
    member_id: Option<MemberId>,
}

impl OwnIdentity {
    fn read(files: MemberFiles<'_>) -> Self {
        let (cluster_id, member_id) = read_wal_ids(files.wal).unzip();
        let urls = files.setup.into_iter().flat_map(EtcdSetup::peer_urls);
        Self {
            configured_name: files.setup.map(EtcdSetup::name).filter(|name| is_literal(name)).map(Into::into),
            restored_name: files.data.last_restore().map(|(_, name)| name.as_str().into()),
            peer_urls: urls.filter(|url| is_literal(url)).map(Into::into).collect(),
            cluster_id,
            member_id,
        }
    }

    fn name(&self) -> Option<&UntrustedText> {
        self.configured_name.as_ref().or(self.restored_name.as_ref())
    }

    fn is_unknown(&self) -> bool {
        self.member_id.is_none() && self.name().is_none()
    }

    fn has_name_or_url_of(&self, entry: &MemberRecord) -> bool {
        self.name() == Some(&entry.name) || entry.has_peer_url(&self.peer_urls)
    }

    /// Finds the entry if neither the settings as a whole nor the WAL identify it.
    fn guess_entry<'a>(&self, members: &'a [MemberRecord]) -> Option<&'a MemberRecord> {
        if let Some(entry) = members.iter().find(|m| self.has_name_or_url_of(m)) {
            return Some(entry);
        }
        match members {
            [only] if self.is_unknown() => Some(only),
            _ => None,
        }
    }

    /// Takes the name and the URLs from the db, because the settings are out of date after `member update`.
    /// But it keeps those of the settings if they share neither the name nor a URL with `entry`.
    fn to_member(&self, entry: Option<&MemberRecord>) -> OwnMember {
        let mut own = OwnMember {
            name: self.name().cloned().unwrap_or_default(),
            peer_urls: self.peer_urls.clone(),
            id: self.member_id,
            cluster_id: self.cluster_id,
            ..OwnMember::default()
        };
        let Some(entry) = entry else { return own };
        own.id = Some(entry.id);
        if self.configured_name.is_some() && !self.has_name_or_url_of(entry) {
            return own;
        }
        if !entry.name.is_empty() {
            own.name = entry.name.clone();
        }
        own.client_urls.clone_from(&entry.client_urls);
        // etcdutl stores `localhost` if it gets no peer URL.
        let has_placeholder_url =
            entry.peer_urls.iter().all(is_loopback_url) && !self.peer_urls.iter().all(is_loopback_url);
        if !has_placeholder_url {
            own.peer_urls.clone_from(&entry.peer_urls);
        }
        own
    }
}

/// Rules 1 and 2. `members` is the list in the db.
fn read_own_member(files: MemberFiles<'_>, db: Option<&Snapshot>, members: &[MemberRecord]) -> OwnMember {
    let identity = OwnIdentity::read(files);
    let of_wal = members.iter().find(|m| Some(m.id) == identity.member_id);
    let of_settings = files.setup.and_then(|setup| setup.configured_member(members, of_wal.map(|m| m.id)));
    // The settings come first: they stay with the host if its disk is a copy of another one.
    let entry = of_settings.or(of_wal).or(identity.guess_entry(members));

    let mut own = identity.to_member(entry);
    own.role = match entry {
        Some(entry) if entry.is_learner => OwnRole::Learner,
        None if !members.is_empty() && !identity.is_unknown() => OwnRole::Removed,
        Some(_) | None => OwnRole::Voter,
    };
    // A db without a member list is not usable.
    let usable_db = if members.is_empty() { None } else { db };
    own.data = read_data_state(files, usable_db, &identity);
    own.is_db_absent = is_absent(&files.data.database());
    own.written_at = modified_at(&files.data.database());
    own.restored_at = files.data.etcdutl_ran_at();
    own.is_running = files.data.is_database_open().unwrap_or(false);
    own.setup = read_setup(files);
    if let Some(report) = files.report {
        add_report(&mut own, report);
    }

    if let Some(configured) = of_settings
        && let Some(owner) = of_wal
        && configured.id != owner.id
    {
        own.origin = DataOrigin::CopyOf(owner.name.clone());
        own.data = own.data.rejected();
        own.previous_db = None;
    } else if identity.restored_name.is_some() {
        own.origin = DataOrigin::Restore;
    } else if is_reset_done(files, &own, members) {
        own.origin = DataOrigin::Reset;
    }
    own
}

/// k3s creates its flag before etcd removes the other members, so a reset that has failed leaves it too.
fn is_reset_done(files: MemberFiles<'_>, own: &OwnMember, members: &[MemberRecord]) -> bool {
    files.setup.is_some_and(|setup| setup.reset_at.is_some()) && own.data.is_good() && members.len() == 1
}

fn add_report(own: &mut OwnMember, report: &DataReport) {
    own.previous_db = report.previous_db;
    let Some(wal) = report.wal else { return };
    own.can_rebuild_db = wal.is_complete && (own.is_db_absent || report.db_damage.is_some());
    if let Some(applied) = report.db.and_then(|db| db.applied) {
        own.unapplied_entries = wal.unapplied_entries(applied);
        own.uncommitted_entries = wal.uncommitted_entries(applied);
    }
}

fn read_setup(files: MemberFiles<'_>) -> OwnSetup {
    let mut own = OwnSetup { data_dir: Some(files.data.path.clone()), ..OwnSetup::default() };
    let Some(setup) = files.setup else { return own };
    own.installation = setup.installation();
    own.has_force_new_cluster = setup.has_force_new_cluster();
    own.wal_dir = setup.path("wal-dir");
    if setup.settings.get("wal-dir").is_none() && !files.data.wal().exists() {
        own.missing_wal = Some(files.data.wal());
    }
    own
}

fn read_data_state(files: MemberFiles<'_>, db: Option<&Snapshot>, identity: &OwnIdentity) -> OwnData {
    if files.report.is_some_and(|report| report.db_damage.is_some()) {
        return OwnData::Damaged;
    }
    let has_wal = identity.member_id.is_some();
    let has_wal_damage = files.report.is_some_and(|report| report.wal_damage.is_some());
    if let Some(db) = db
        && let Ok(newest) = newest_revision(db)
    {
        let revision = newest.max(Revision(1));
        return if has_wal && !has_wal_damage { OwnData::Good(revision) } else { OwnData::DbOnly(revision) };
    }
    if is_denied(&files.data.database()) {
        return OwnData::Unreadable;
    }
    if has_wal_damage {
        return OwnData::Damaged;
    }
    // etcd builds a missing db again from a WAL that is still complete, and a running etcd may just write its
    // db.
    if has_wal { OwnData::Unreadable } else { OwnData::Missing }
}

fn is_denied(file: &Path) -> bool {
    files::open(file).is_err_and(|e| e.kind() == ErrorKind::PermissionDenied)
}

/// etcd computes the id of a new cluster from the peer URLs and the token, which is the same in the settings
/// of all members.
fn first_start_ids(setup: Option<&EtcdSetup>, peers: &[Peer]) -> Vec<ClusterId> {
    let token = setup.and_then(|setup| setup.settings.get("initial-cluster-token")).unwrap_or("etcd-cluster");
    let mut ids = Vec::new();
    for peer in peers {
        ids.push(first_start_id(std::slice::from_ref(&peer.record), token));
    }
    if let Some(setup) = setup {
        ids.push(first_start_id(&initial_members(setup), token));
    }
    ids
}

fn first_start_id(members: &[MemberRecord], token: &str) -> ClusterId {
    let mut unnamed = Vec::new();
    for member in members {
        let urls = member.peer_urls.iter().map(|url| url.raw().to_owned()).collect();
        // The names do not change the id.
        unnamed.push((String::new(), urls));
    }
    restored_cluster_id(&unnamed, token)
}

/// Returns the members in `--initial-cluster`. Their ids are unknown.
fn initial_members(setup: &EtcdSetup) -> Vec<MemberRecord> {
    let entries = setup.settings.initial_cluster().filter(|(name, url)| is_literal(name) && is_literal(url));
    let urls_by_name = entries.map(|(name, url)| (name, url.into())).into_group_map();
    urls_by_name.into_iter().map(|(name, urls)| voter(MemberId(0), name.into(), urls)).collect()
}

fn voter(id: MemberId, name: UntrustedText, peer_urls: Vec<UntrustedText>) -> MemberRecord {
    MemberRecord { id, name, peer_urls, client_urls: Vec::new(), is_learner: false }
}
