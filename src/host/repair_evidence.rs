//! Reads what the files of this host say about a repair: the member, its peers, and the copies of its data. It only reads.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use itertools::Itertools;
use jiff::Timestamp;

use super::data_dir::DataDir;
use super::files::HostFiles;
use super::inspect::EtcdSetup;
use crate::model::cluster_change::{ClusterRecord, is_emptied};
use crate::model::local_etcd::{DataReport, PeerCredentials};
use crate::model::repair::{CopyKind, DataCopy, OwnData, OwnMember, OwnRole, OwnSetup, Peer, RepairEvidence};
use crate::model::upgrade::MemberRecord;
use crate::model::{ClusterId, MemberId, Revision, UntrustedText};
use crate::snapshot::{
    HistoryComparison, SavedSnapshot, Snapshot, compare_history, is_compressed, list, newest_revision,
    read_wal_ids, restored_cluster_id, stored_members,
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
}

/// What etcdtop knows from its earlier runs on this host.
#[derive(Clone, Debug, Default)]
pub struct RememberedState {
    pub cluster: Option<ClusterRecord>,
    pub members: Vec<MemberRecord>,
    pub snapshot_directories: Vec<PathBuf>,
}

impl HostFiles {
    /// Returns the evidence without asking any member, so all peers are unreachable.
    pub fn repair_evidence(&self, files: MemberFiles<'_>, memory: &RememberedState) -> RepairEvidence {
        let db = Snapshot::open(&files.data.database()).ok();
        let members = db.as_ref().and_then(|db| stored_members(db).ok()).unwrap_or_default();
        let own = read_own_member(files, db.as_ref(), &members);
        let remembered = memory.cluster.as_ref().filter(|record| is_about(record, &own));
        let mut evidence = RepairEvidence {
            remembered_revision: remembered.map(|record| record.revision),
            remembered_names: remembered
                .iter()
                .flat_map(|r| &r.members)
                .map(|(_, name)| name.clone())
                .collect(),
            missing_disk: [&files.data.path, files.wal].into_iter().find_map(|path| self.missing_disk(path)),
            own,
            ..RepairEvidence::default()
        };
        let has_list = !members.is_empty();
        for member in members {
            evidence.add_peer(member, true);
        }
        let old_data = files.data.old_databases();
        let old_db = old_data.first().and_then(|path| Snapshot::open(path).ok());
        let old_members = old_db.and_then(|db| stored_members(&db).ok()).unwrap_or_default();
        let of_settings = files.setup.into_iter().flat_map(initial_members);
        for member in memory.members.iter().cloned().chain(old_members).chain(of_settings) {
            // The memory is newer than the old data, and than `--initial-cluster`, which only counts at the first start.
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
                let (peer_urls, client_urls) = (Vec::new(), Vec::new());
                evidence.add_peer(
                    MemberRecord { id, name, peer_urls, client_urls, is_learner: false },
                    !has_list,
                );
            }
        }
        evidence.peers.sort_by_key(|peer| peer.label().clone());

        evidence.first_start_ids = first_start_ids(files.setup, &evidence.peers);

        let revision = evidence.own.data.revision();
        let has_started_empty =
            revision.zip(evidence.remembered_revision).is_some_and(|(a, b)| is_emptied(a, b));
        let identity = ClusterIdentity {
            cluster_id: remembered.map(|record| record.cluster_id).or(evidence.own.cluster_id),
            // An etcd that has started empty has a history of its own.
            db: db.as_ref().filter(|_| revision.is_some() && !has_started_empty),
            own: &evidence.own,
            remembered,
        };
        let directories =
            memory.snapshot_directories.iter().filter_map(|path| path.canonicalize().ok()).unique();
        let saved = directories.filter_map(|path| list(&path).ok()).flat_map(|listing| listing.snapshots);
        let snapshots = saved.filter_map(|saved| Some((saved.taken_at, identity.snapshot_copy(&saved)?)));
        let copies = snapshots.chain(old_data.iter().filter_map(|path| old_data_copy(path)));
        evidence.copies = copies.sorted_by_key(|(at, _)| *at).rev().map(|(_, copy)| copy).collect();
        evidence
    }
}

/// Returns whether the memory is about the present data, or about the data that it has replaced by accident.
fn is_about(record: &ClusterRecord, own: &OwnMember) -> bool {
    let is_lost = own.data.revision().is_none_or(|revision| is_emptied(revision, record.revision));
    own.cluster_id.is_none_or(|id| id == record.cluster_id) || is_lost && !own.is_restored
}

/// The settings come first: they stay with the host if its disk is a copy of another one.
fn read_own_member(files: MemberFiles<'_>, db: Option<&Snapshot>, members: &[MemberRecord]) -> OwnMember {
    let ids = read_wal_ids(files.wal);
    let restored_name = files.data.last_restore().map(|(_, name)| name);
    let configured_name = files.setup.map(EtcdSetup::name).filter(|name| is_literal(name));
    let name = configured_name.or(restored_name.as_deref());
    let urls = files.setup.iter().flat_map(|s| s.peer_urls()).filter(|url| is_literal(url));
    let urls: Vec<UntrustedText> = urls.map(Into::into).collect();
    let by_name = || members.iter().find(|m| Some(m.name.raw()) == name || m.has_peer_url(&urls));
    let by_id = members.iter().find(|m| ids.is_some_and(|(_, id)| id == m.id));
    let is_unknown = ids.is_none() && name.is_none();
    let record = by_id.or_else(by_name).or_else(|| members.iter().exactly_one().ok().filter(|_| is_unknown));
    let role = match record {
        Some(record) if record.is_learner => OwnRole::Learner,
        None if !members.is_empty() && !is_unknown => OwnRole::Removed,
        _ => OwnRole::Voter,
    };
    // `--initial-advertise-peer-urls` is out of date after `member update`.
    let named =
        record.filter(|m| configured_name.is_none() || Some(m.name.raw()) == name || m.has_peer_url(&urls));
    let wal = files.report.and_then(|report| report.wal.zip(report.db?.applied));
    OwnMember {
        name: named
            .map(|m| m.name.clone())
            .filter(|n| !n.is_empty())
            .or(name.map(Into::into))
            .unwrap_or_default(),
        peer_urls: named.map_or(urls, |m| m.peer_urls.clone()),
        client_urls: named.map(|m| m.client_urls.clone()).unwrap_or_default(),
        id: record.map(|m| m.id).or(ids.map(|(_, id)| id)),
        cluster_id: ids.map(|(id, _)| id),
        role,
        data: read_data_state(files, db.filter(|_| !members.is_empty()), ids.is_some()),
        unapplied_entries: wal.map_or(0, |(wal, applied)| applied.behind(wal.committed)),
        is_restored: restored_name.is_some(),
        has_quorum: false,
        setup: OwnSetup {
            data_dir: Some(files.data.path.clone()),
            is_static_pod: files.setup.is_some_and(EtcdSetup::is_static_pod),
            is_default: false,
            missing_wal: Some(files.data.wal()).filter(|wal| {
                files.setup.is_some_and(|setup| setup.settings.get("wal-dir").is_none()) && !wal.exists()
            }),
        },
    }
}

fn read_data_state(files: MemberFiles<'_>, db: Option<&Snapshot>, has_wal: bool) -> OwnData {
    let revision = db.and_then(|db| newest_revision(db).ok()).map(|revision| revision.max(Revision(1)));
    let is_denied = |e: std::io::Error| e.kind() == ErrorKind::PermissionDenied;
    let has_wal_damage = files.report.is_some_and(|report| report.wal_damage.is_some());
    match revision {
        _ if files.report.is_some_and(|report| report.db_damage.is_some()) => OwnData::Damaged,
        Some(revision) if has_wal && !has_wal_damage => OwnData::Good(revision),
        Some(revision) => OwnData::DbOnly(revision),
        None if std::fs::File::open(files.data.database()).is_err_and(is_denied) => OwnData::Unreadable,
        None if has_wal_damage => OwnData::Damaged,
        // etcd builds a missing db again from a WAL that is still complete, and a running etcd may just write its db.
        None if has_wal => OwnData::Unreadable,
        None => OwnData::Missing,
    }
}

/// The kubelet replaces `$(NAME)` in the command of a pod.
fn is_literal(value: &str) -> bool {
    !value.contains("$(")
}

/// etcd computes the id of a new cluster from the peer URLs and the token, which is the same in the settings of all members.
fn first_start_ids(setup: Option<&EtcdSetup>, peers: &[Peer]) -> Vec<ClusterId> {
    let token = setup.and_then(|setup| setup.settings.get("initial-cluster-token")).unwrap_or("etcd-cluster");
    let entry =
        |m: &MemberRecord| (String::new(), m.peer_urls.iter().map(|url| url.raw().to_owned()).collect());
    let alone = peers.iter().map(|peer| vec![entry(&peer.record)]);
    let together = setup.map(|setup| initial_members(setup).iter().map(entry).collect());
    alone.chain(together).map(|members| restored_cluster_id(&members, token)).collect()
}

/// Returns the members in `--initial-cluster`. Their ids are unknown.
fn initial_members(setup: &EtcdSetup) -> Vec<MemberRecord> {
    let entries = setup.settings.get("initial-cluster").unwrap_or_default().split(',');
    let entries = entries.filter(|entry| is_literal(entry)).filter_map(|entry| entry.split_once('='));
    let record = |(name, urls): (&str, Vec<&str>)| MemberRecord {
        id: MemberId(0),
        name: name.into(),
        peer_urls: urls.into_iter().map(Into::into).collect(),
        client_urls: Vec::new(),
        is_learner: false,
    };
    entries.into_group_map().into_iter().map(record).collect()
}

impl EtcdSetup {
    /// Returns the files with which this etcd connects to its peers.
    pub fn peer_credentials(&self) -> Option<PeerCredentials> {
        let own = self.path("peer-client-cert-file").zip(self.path("peer-client-key-file"));
        let (cert, key) = own.or_else(|| self.path("peer-cert-file").zip(self.path("peer-key-file")))?;
        Some(PeerCredentials { cacert: self.path("peer-trusted-ca-file")?, cert, key })
    }
}

/// The cluster to which a snapshot is compared.
struct ClusterIdentity<'a> {
    cluster_id: Option<ClusterId>,
    db: Option<&'a Snapshot>,
    own: &'a OwnMember,
    remembered: Option<&'a ClusterRecord>,
}

impl ClusterIdentity<'_> {
    /// Returns `None` for a snapshot that is damaged, or whose cluster never had this host.
    fn snapshot_copy(&self, saved: &SavedSnapshot) -> Option<DataCopy> {
        // Unpacking takes as long as reading the whole file.
        let file = (!saved.is_damaged && !is_compressed(&saved.path))
            .then(|| Snapshot::open(&saved.path).ok())
            .flatten();
        let is_own_url = |url: &str| self.own.peer_urls.iter().any(|own| own.raw() == url);
        let (revision, has_ids, has_url, kind) = if let Some(metadata) = &saved.metadata {
            let own = metadata.members.iter().find(|m| m.peer_urls.iter().any(|url| is_own_url(url)));
            let is_only = metadata.members.len() == 1 && own.is_some_and(|m| m.name == self.own.name.raw());
            let kind = if is_only { CopyKind::SnapshotOfOwnMember } else { CopyKind::Snapshot };
            (
                metadata.revision,
                self.cluster_id.map(|id| metadata.cluster_id == Some(id)),
                own.is_some(),
                kind,
            )
        } else {
            let file = file.as_ref().filter(|file| file.trailer().is_some())?;
            let members = stored_members(file).ok()?;
            let has_id = self.own.id.map(|id| members.iter().any(|m| m.id == id));
            let has_url = members.iter().any(|m| m.has_peer_url(&self.own.peer_urls));
            (newest_revision(file).ok()?, has_id, has_url, CopyKind::Snapshot)
        };
        // Two clusters can have the same ids.
        let comparison = self.db.zip(file.as_ref()).and_then(|(db, file)| compare_history(db, file).ok());
        let is_of_earlier_history =
            self.remembered.is_some_and(|r| saved.taken_at < r.at && revision > r.revision);
        let is_current = has_ids == Some(true)
            && !is_of_earlier_history
            && !matches!(comparison, Some(HistoryComparison::DiffersAt(_)));
        (!saved.is_damaged && (is_current || has_url)).then(|| DataCopy {
            path: saved.path.clone(),
            revision,
            kind,
            is_current,
        })
    }
}

fn old_data_copy(path: &Path) -> Option<(Timestamp, DataCopy)> {
    let revision = newest_revision(&Snapshot::open(path).ok()?).ok().filter(|revision| revision.0 > 1)?;
    let written_at = path.metadata().ok()?.modified().ok()?.try_into().ok()?;
    Some((
        written_at,
        DataCopy { path: path.to_owned(), revision, kind: CopyKind::OldData, is_current: false },
    ))
}
