//! Reads what the files of this host say about a repair: the member, its peers, and the copies of its data.
//! It only reads.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use itertools::Itertools;

use super::copies::{
    ClusterIdentity, MAX_UNPACKED_SIZE, directory_with_space, private_copies, remove_damaged_copies,
};
use super::directory::{DataDir, wal_files};
use super::mounts::missing_disk;
use super::reader::DataReader;
use super::unused::{DirectoryStamp, has_unique_writes, other_member_directories, renamed_databases};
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
use crate::model::{ClusterId, MemberId, Revision, UntrustedText, WriteSample};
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
}

/// Returns the evidence without asking any member, so all peers are unreachable.
pub fn read_repair_evidence(
    host: &HostFiles,
    files: MemberFiles<'_>,
    memory: &RememberedState,
    reader: &mut DataReader,
) -> RepairEvidence {
    let db = Snapshot::open(&files.data.database()).ok();
    let members = db.as_ref().and_then(|db| stored_members(db).ok()).unwrap_or_default();
    let own = read_own_member(files, db.as_ref(), &members);
    let stamp = DirectoryStamp::read(&files.data.member());
    let changed_data =
        memory.changed_data.filter(|(changed, _)| Some(*changed) == stamp && !own.is_restored());
    let remembered = memory
        .cluster
        .as_ref()
        .filter(|record| is_about(record, &own, changed_data.map(|(_, revision)| revision)));
    let remembered_members = remembered.iter().flat_map(|record| &record.members);
    let mut evidence = RepairEvidence {
        read_at: jiff::Timestamp::now(),
        is_member_list_unknown: members.is_empty() && remembered.is_none(),
        revision_after_loss: remembered.and(changed_data).map(|(_, revision)| revision),
        remembered_revision: remembered.map(|record| record.revision),
        remembered_names: remembered_members.map(|(_, name)| name.clone()).collect(),
        has_cluster_changed: memory.changed_at.is_some(),
        missing_disk: [&files.data.path, files.wal].into_iter().find_map(|path| missing_disk(host, path)),
        own,
        ..RepairEvidence::default()
    };
    let old_data = files.data.old_databases();
    add_peers(&mut evidence, members, files, &old_data, memory, remembered);
    evidence.containers = files.setup.map(|setup| setup.containers.clone()).unwrap_or_default();
    evidence.peers.sort_by_key(|peer| peer.label().clone());

    evidence.first_start_ids = first_start_ids(files.setup, &evidence.peers);

    if is_empty_start(&evidence, files.data, memory) {
        evidence.own.origin = DataOrigin::EmptyStart;
    } else if db.as_ref().is_some_and(|db| has_new_wal(db, files.wal, reader)) {
        evidence.own.origin = DataOrigin::NewWal;
        evidence.own.data = evidence.own.data.rejected();
    }

    // An etcd that has started empty has a history of its own.
    let has_history = evidence.own.data.revision().is_some() && !evidence.has_lost_data();
    let own_db =
        if has_history && evidence.own.origin != DataOrigin::EmptyStart { db.as_ref() } else { None };
    let identity = ClusterIdentity {
        cluster_id: remembered.map(|record| record.cluster_id).or(evidence.own.cluster_id),
        db: own_db,
        own: &evidence.own,
        remembered,
        changed_at: memory.changed_at,
        max_unpacked_size: if files.is_copy_needed { MAX_UNPACKED_SIZE } else { 0 },
    };
    let directories = other_member_directories(host, files.data, memory.data_dir.as_deref());
    let places = [&[host.path("/var/lib"), host.path("/var/tmp")], &memory.snapshot_directories[..]].concat();
    let databases = directories.iter().map(|member| member.join("snap/db"));
    let databases = databases.chain(renamed_databases(files.data)).chain(private_copies(&places)).unique();
    let found =
        identity.find_copies(&memory.snapshot_directories, &old_data, &databases.collect_vec(), reader);
    evidence.copies = found.usable;
    evidence.damaged_copies = found.damaged;
    evidence.unread_copies = found.unread;
    evidence.own.setup.copy_directory =
        directory_with_space(&[&files.data.member().join("snap"), files.wal], &places);
    if files.is_copy_needed {
        remove_damaged_copies(&mut evidence, own_db.and_then(|db| newest_revision(db).ok()), reader);
    }
    if evidence.own.data.revision().is_none() {
        evidence.own.unapplied_entries = entries_after_best_copy(&evidence, files.report).unwrap_or(0);
    }
    evidence.writes = newest_writes(&evidence, own_db);
    let last_used = directories.iter().find(|path| DirectoryStamp::read(path) == memory.member_directory);
    evidence.unused_data = last_used
        .filter(|path| is_missed(path, &evidence.own, files.data))
        .and_then(|path| read_unused_data(path, files, memory, reader));
    evidence
}

/// Adds `members`, the list in the db, and then the members that only other sources know.
fn add_peers(
    evidence: &mut RepairEvidence,
    members: Vec<MemberRecord>,
    files: MemberFiles<'_>,
    old_data: &[PathBuf],
    memory: &RememberedState,
    remembered: Option<&ClusterRecord>,
) {
    let has_list = !members.is_empty();
    for member in members {
        evidence.add_peer(member, true);
    }
    let old_db = old_data.first().and_then(|path| Snapshot::open(path).ok());
    let old_members = old_db.and_then(|db| stored_members(&db).ok()).unwrap_or_default();
    let of_settings = files.setup.into_iter().flat_map(initial_members);
    let of_raft = if has_list { Vec::new() } else { raft_members(files.data).unwrap_or_default() };
    for member in memory.members.iter().cloned().chain(of_raft).chain(old_members).chain(of_settings) {
        // The memory is newer than the old data, and than `--initial-cluster`, which only counts at the first
        // start.
        let was_member = remembered.is_none() || evidence.remembered_names.contains(&member.name);
        // The member of this host may have had another URL.
        if member.name != evidence.own.name {
            evidence.add_peer(member, !has_list && was_member);
        }
    }
    for (id, name) in remembered.iter().flat_map(|record| record.members.iter().cloned()) {
        let is_known =
            name == evidence.own.name || evidence.peers.iter().any(|peer| peer.record.name == name);
        if !is_known && remembered.is_some_and(|record| record.members.len() > 1) {
            evidence.add_peer(voter(id, name, Vec::new()), !has_list);
        }
    }
}

fn raft_members(data: &DataDir) -> Option<Vec<MemberRecord>> {
    let snapshots = entries(&data.member().join("snap")).filter(|file| has_extension(file, "snap")).sorted();
    snapshots.rev().find_map(|file| members_in_raft_snapshot(&files::read(file).ok()?))
}

/// Returns whether etcd has made the data from `--initial-cluster`, after an earlier run has seen other data.
fn is_empty_start(evidence: &RepairEvidence, data: &DataDir, memory: &RememberedState) -> bool {
    let own = &evidence.own;
    let Some((revision, before)) = own.data.revision().zip(evidence.remembered_revision) else {
        return false;
    };
    let has_never_joined = own.client_urls.is_empty() && revision.0 <= 1;
    let is_replaced = memory.changed_at.is_some()
        && memory.member_directory.is_some_and(|old| Some(old) != DirectoryStamp::read(&data.member()))
        && own.cluster_id.is_some_and(|id| evidence.first_start_ids.contains(&id));
    own.origin == DataOrigin::Cluster
        && own.role == OwnRole::Voter
        && is_emptied(evidence.revision_after_loss.unwrap_or(revision), before)
        && (has_never_joined || is_replaced)
}

/// An etcd with a db and no WAL starts a new WAL. It then votes for members with older data.
fn has_new_wal(db: &Snapshot, wal: &Path, reader: &mut DataReader) -> bool {
    let Some(applied) = applied_index(db) else { return false };
    wal_files(wal).is_ok_and(|files| files.len() == 1)
        && reader.read_wal(wal).is_ok_and(|wal| wal.is_complete && wal.last_index.0 < applied.0 / 2)
}

fn entries_after_best_copy(evidence: &RepairEvidence, report: Option<&DataReport>) -> Option<u64> {
    let wal = report?.wal?;
    let copy = evidence.best_copy().filter(|copy| !is_compressed(&copy.path))?;
    // The raft index starts again after a restore.
    if !copy.is_current {
        return evidence.own.is_restored().then_some(wal.committed.0);
    }
    Some(wal.unapplied_entries(applied_index(&Snapshot::open(&copy.path).ok()?)?))
}

fn newest_writes(evidence: &RepairEvidence, own_db: Option<&Snapshot>) -> Vec<WriteSample> {
    let own_revision = own_db.and(evidence.own.data.revision());
    let newer = evidence.copies.iter().filter(|copy| copy.is_current && Some(copy.revision) > own_revision);
    let newest = newer.filter(|copy| !is_compressed(&copy.path)).max_by_key(|copy| copy.revision);
    // An older file can be of an earlier cluster with the same ids.
    let newest = newest
        .filter(|copy| evidence.has_cluster_changed || Some(copy.revision) >= evidence.remembered_revision);
    let file = newest.and_then(|copy| Snapshot::open(&copy.path).ok());
    file.as_ref().or(own_db).map(sample_writes).unwrap_or_default()
}

/// Returns whether the present data lacks writes of an unused `member` directory, and not because etcdtop has
/// restored it.
fn is_missed(member: &Path, own: &OwnMember, data: &DataDir) -> bool {
    match own.data {
        OwnData::Good(_) => !own.is_restored() && has_unique_writes(member, &data.member()),
        OwnData::Missing | OwnData::Unreadable => true,
        OwnData::DbOnly(_) | OwnData::Damaged => false,
    }
}

/// Returns `None` if etcd cannot start with this `member` directory.
fn read_unused_data(
    member: &Path,
    files: MemberFiles<'_>,
    memory: &RememberedState,
    reader: &mut DataReader,
) -> Option<UnusedData> {
    let wal = if files.wal == files.data.wal() { member.join("wal") } else { files.wal.into() };
    let report = reader.read(&member.join("snap/db"), &wal);
    let data_dir = if member.ends_with("member") { member.parent() } else { None };
    let (path, original_path) = match data_dir {
        Some(data_dir) if Some(data_dir) == memory.data_dir.as_deref() => (data_dir, None),
        Some(data_dir) if !files.data.path.exists() => {
            (data_dir, Some(files.data.path.clone()).filter(|path| path.parent().is_some_and(Path::exists)))
        }
        _ => (member, Some(files.data.member())),
    };
    Some(UnusedData {
        path: path.into(),
        original_path,
        member_id: report.wal?.member_id,
        revision: report.db?.revision,
    })
}

/// Returns whether the memory is about the present data, or about the data that it has replaced by accident.
fn is_about(record: &ClusterRecord, own: &OwnMember, after_change: Option<Revision>) -> bool {
    let is_lost =
        after_change.or(own.data.revision()).is_none_or(|revision| is_emptied(revision, record.revision));
    own.cluster_id.is_none_or(|id| id == record.cluster_id) || is_lost && !own.is_restored()
}

/// The settings come first: they stay with the host if its disk is a copy of another one.
fn read_own_member(files: MemberFiles<'_>, db: Option<&Snapshot>, members: &[MemberRecord]) -> OwnMember {
    let ids = read_wal_ids(files.wal);
    let restored_name = files.data.last_restore().map(|(_, name)| name);
    let configured_name = files.setup.map(EtcdSetup::name).filter(|name| is_literal(name));
    let name = configured_name.or(restored_name.as_deref());
    let urls = files.setup.iter().flat_map(|s| s.peer_urls()).filter(|url| is_literal(url));
    let urls: Vec<UntrustedText> = urls.map(Into::into).collect();
    let by_name = members.iter().find(|m| Some(m.name.raw()) == name || m.has_peer_url(&urls));
    let by_id = members.iter().find(|m| ids.is_some_and(|(_, id)| id == m.id));
    let is_unknown = ids.is_none() && name.is_none();
    let configured = files.setup.and_then(|setup| setup.configured_member(members, by_id.map(|m| m.id)));
    let original = by_id.filter(|m| configured.is_some_and(|own| own.id != m.id));
    let data = read_data_state(files, if members.is_empty() { None } else { db }, ids.is_some());
    let only = if is_unknown { members.iter().exactly_one().ok() } else { None };
    let record = configured.or(by_id).or(by_name).or(only);
    let role = match record {
        Some(record) if record.is_learner => OwnRole::Learner,
        None if !members.is_empty() && !is_unknown => OwnRole::Removed,
        _ => OwnRole::Voter,
    };
    // `--initial-advertise-peer-urls` is out of date after `member update`.
    let named =
        record.filter(|m| configured_name.is_none() || Some(m.name.raw()) == name || m.has_peer_url(&urls));
    let is_db_absent = is_absent(&files.data.database());
    let wal = files.report.and_then(|report| report.wal.zip(report.db?.applied));
    let stored_name = named.map(|m| m.name.clone()).filter(|name| !name.is_empty());
    OwnMember {
        name: stored_name.or(name.map(Into::into)).unwrap_or_default(),
        short_name: None,
        // etcdutl stores `localhost` if it gets no peer URL.
        peer_urls: named
            .filter(|m| urls.iter().all(is_loopback_url) || !m.peer_urls.iter().all(is_loopback_url))
            .map_or(urls, |m| m.peer_urls.clone()),
        client_urls: named.map(|m| m.client_urls.clone()).unwrap_or_default(),
        id: record.map(|m| m.id).or(ids.map(|(_, id)| id)),
        cluster_id: ids.map(|(id, _)| id),
        role,
        data: if original.is_some() { data.rejected() } else { data },
        unapplied_entries: wal.map_or(0, |(wal, applied)| wal.unapplied_entries(applied)),
        is_db_absent,
        written_at: modified_at(&files.data.database()),
        is_running: files.data.is_database_open().unwrap_or(false),
        can_rebuild_db: files.report.is_some_and(|report| {
            (is_db_absent || report.db_damage.is_some()) && report.wal.is_some_and(|wal| wal.is_complete)
        }),
        previous_db: if original.is_some() { None } else { files.report.and_then(|r| r.previous_db) },
        origin: match original {
            Some(member) => DataOrigin::CopyOf(member.name.clone()),
            None if restored_name.is_some() => DataOrigin::Restore,
            None => DataOrigin::Cluster,
        },
        has_quorum: false,
        setup: OwnSetup {
            data_dir: Some(files.data.path.clone()),
            installation: files.setup.map(EtcdSetup::installation).unwrap_or_default(),
            has_force_new_cluster: files.setup.is_some_and(EtcdSetup::has_force_new_cluster),
            wal_dir: files.setup.and_then(|setup| setup.path("wal-dir")),
            is_default: false,
            copy_directory: None,
            missing_wal: Some(files.data.wal()).filter(|wal| {
                files.setup.is_some_and(|setup| setup.settings.get("wal-dir").is_none()) && !wal.exists()
            }),
        },
    }
}

fn read_data_state(files: MemberFiles<'_>, db: Option<&Snapshot>, has_wal: bool) -> OwnData {
    let revision = db.and_then(|db| newest_revision(db).ok()).map(|revision| revision.max(Revision(1)));
    let has_wal_damage = files.report.is_some_and(|report| report.wal_damage.is_some());
    match revision {
        _ if files.report.is_some_and(|report| report.db_damage.is_some()) => OwnData::Damaged,
        Some(revision) if has_wal && !has_wal_damage => OwnData::Good(revision),
        Some(revision) => OwnData::DbOnly(revision),
        None if is_denied(&files.data.database()) => OwnData::Unreadable,
        None if has_wal_damage => OwnData::Damaged,
        // etcd builds a missing db again from a WAL that is still complete, and a running etcd may just write
        // its db.
        None if has_wal => OwnData::Unreadable,
        None => OwnData::Missing,
    }
}

fn is_denied(file: &Path) -> bool {
    files::open(file).is_err_and(|e| e.kind() == ErrorKind::PermissionDenied)
}

/// etcd computes the id of a new cluster from the peer URLs and the token, which is the same in the settings
/// of all members.
fn first_start_ids(setup: Option<&EtcdSetup>, peers: &[Peer]) -> Vec<ClusterId> {
    let token = setup.and_then(|setup| setup.settings.get("initial-cluster-token")).unwrap_or("etcd-cluster");
    let alone = peers.iter().map(|peer| vec![peer.record.clone()]);
    alone.chain(setup.map(initial_members)).map(|members| first_start_id(&members, token)).collect()
}

fn first_start_id(members: &[MemberRecord], token: &str) -> ClusterId {
    let urls = members.iter().map(|m| m.peer_urls.iter().map(|url| url.raw().to_owned()).collect());
    restored_cluster_id(&urls.map(|urls| (String::new(), urls)).collect_vec(), token)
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
