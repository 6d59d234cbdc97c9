//! A small model of hosts with etcd. It knows the truth, and shows to etcdtop only what one host can see.

use crate::model::host::repair::{
    CopyKind, DataCopy, DataOrigin, OwnData, OwnMember, OwnRole, OwnSetup, Peer, PeerState, RepairEvidence,
    RunningEtcd,
};
use crate::model::installation::InstallationKind;
use crate::model::membership::MemberRecord;
use crate::model::{ClusterId, MemberId, Revision};

pub(crate) const OLD_CLUSTER: u64 = 1;
pub const NEWEST: i64 = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::EnumIter)]
pub enum DataState {
    Good,
    Old,
    DamagedWal,
    DamagedDb,
    Missing,
    Removed,
    /// `recover quorum` has made it a cluster of its own, which has accepted writes since.
    Recovered,
    /// An old snapshot has made it a cluster of its own.
    Restored,
    /// The member has lost its data, and has started alone with its old ids.
    Emptied,
}

/// The connection between a host and the first host. All other hosts reach each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Link {
    Open,
    PeerPortClosed,
    /// The member responds only at its peer URL.
    NoClients,
    CutOff,
}

#[derive(Clone, Debug, PartialEq)]
#[allow(clippy::struct_excessive_bools)] // the model combines them
pub struct Disk {
    pub cluster: u64,
    /// The numbers of the hosts in its member list.
    pub members: Vec<usize>,
    pub revision: i64,
    pub can_start: bool,
    pub is_restored: bool,
    pub is_emptied: bool,
    /// Whether it has gone back to an old disk image, and has accepted other writes since.
    pub is_rolled_back: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub struct ModelHost {
    /// `None` without a valid db.
    pub disk: Option<Disk>,
    pub is_damaged: bool,
    pub is_running: bool,
    pub link: Link,
}

#[derive(Clone, Debug, PartialEq)]
pub struct World {
    pub hosts: Vec<ModelHost>,
    pub learner: Option<usize>,
    /// The revision of a snapshot of the old cluster on the first host.
    pub snapshot: Option<i64>,
    pub remembered: Option<i64>,
    pub is_disk_missing: bool,
}

pub fn name(host: usize) -> String {
    format!("m{}", host + 1)
}

pub fn peer_url(host: usize) -> String {
    format!("https://{}:2380", name(host))
}

impl ModelHost {
    /// `members` are the hosts that the old cluster has not removed.
    pub fn new(host: usize, data: DataState, members: &[usize]) -> Self {
        let good = Disk {
            cluster: OLD_CLUSTER,
            members: members.to_vec(),
            revision: NEWEST,
            can_start: true,
            is_restored: false,
            is_emptied: false,
            is_rolled_back: false,
        };
        let disk = match data {
            DataState::Good => Some(good),
            DataState::Old => Some(Disk { revision: 12, ..good }),
            DataState::DamagedWal => Some(Disk { can_start: false, ..good }),
            DataState::DamagedDb | DataState::Missing => None,
            DataState::Removed => Some(Disk { revision: 15, can_start: false, ..good }),
            DataState::Recovered => Some(Disk::restored(host, 25)),
            DataState::Restored => Some(Disk::restored(host, 6)),
            DataState::Emptied => Some(Disk { members: vec![host], revision: 2, is_emptied: true, ..good }),
        };
        Self { disk, is_damaged: data == DataState::DamagedDb, is_running: false, link: Link::Open }
    }

    pub fn can_start(&self) -> bool {
        self.disk.as_ref().is_some_and(|disk| disk.can_start)
    }
}

impl Disk {
    pub fn restored(host: usize, revision: i64) -> Self {
        let cluster = 1_000 * revision.cast_unsigned() + host as u64;
        Self {
            cluster,
            members: vec![host],
            revision,
            can_start: true,
            is_restored: true,
            is_emptied: false,
            is_rolled_back: false,
        }
    }

    fn is_of_same_cluster(&self, other: &Self) -> bool {
        self.cluster == other.cluster
            && self.members == other.members
            && self.is_rolled_back == other.is_rolled_back
    }
}

impl World {
    pub fn link(&self, a: usize, b: usize) -> Link {
        match (a.min(b), a.max(b)) {
            (0, other @ 1..) => self.hosts[other].link,
            _ => Link::Open,
        }
    }

    fn running_disk(&self, host: usize) -> Option<&Disk> {
        if self.hosts[host].is_running { self.hosts[host].disk.as_ref() } else { None }
    }

    fn is_voter(&self, disk: &Disk, host: usize) -> bool {
        disk.members.contains(&host)
            && (self.learner != Some(host) || disk.members.len() == 1 || disk.is_restored)
    }

    /// Returns whether the member reaches a majority of its voters.
    pub fn has_leader(&self, host: usize) -> bool {
        let Some(disk) = self.running_disk(host) else { return false };
        let voters = || disk.members.iter().filter(|other| self.is_voter(disk, **other));
        let reached = voters().filter(|other| {
            matches!(self.link(host, **other), Link::Open | Link::NoClients)
                && self.running_disk(**other).is_some_and(|theirs| theirs.is_of_same_cluster(disk))
        });
        reached.count() > voters().count() / 2
    }

    /// Returns whether the member is a voter with a leader, in a cluster that has the real data.
    pub(crate) fn accepts_writes(&self, host: usize) -> bool {
        self.has_leader(host)
            && self.running_disk(host).is_some_and(|d| !d.is_emptied && self.is_voter(d, host))
    }

    /// Returns the ids of the clusters that accept writes.
    pub(crate) fn working_clusters(&self) -> std::collections::BTreeSet<u64> {
        let working = (0..self.hosts.len()).filter(|host| self.accepts_writes(*host));
        working.filter_map(|host| Some(self.running_disk(host)?.cluster)).collect()
    }

    fn record(&self, disk: &Disk, host: usize) -> MemberRecord {
        MemberRecord {
            id: MemberId(disk.cluster * 10 + host as u64),
            name: name(host).into(),
            peer_urls: vec![peer_url(host).into()],
            client_urls: vec![format!("https://{}:2379", name(host)).into()],
            is_learner: disk.members.contains(&host) && !self.is_voter(disk, host),
        }
    }

    /// Returns whether the host has a copy of the old cluster, which it can compare with other members.
    pub(crate) fn has_old_history(&self, host: usize) -> bool {
        let has_snapshot = host == 0 && self.snapshot.is_some();
        match &self.hosts[host].disk {
            Some(disk) if disk.is_emptied => has_snapshot && self.remembered.is_some(),
            Some(disk) => !disk.is_restored && !disk.is_rolled_back,
            None => has_snapshot,
        }
    }

    fn peer_state(&self, from: usize, host: usize) -> PeerState {
        let own_revision = self.hosts[from].disk.as_ref().map_or(0, |disk| disk.revision);
        match (self.link(from, host), self.running_disk(host)) {
            (Link::CutOff, _) => PeerState::Unreachable,
            (_, None) => PeerState::Stopped,
            (link, Some(disk)) => PeerState::Running(RunningEtcd {
                cluster_id: Some(ClusterId(disk.cluster)),
                has_leader: (self.is_voter(disk, host) && link != Link::NoClients)
                    .then(|| self.has_leader(host)),
                revision: (link != Link::NoClients).then_some(Revision(disk.revision)),
                members: disk.members.iter().map(|member| self.record(disk, *member)).collect(),
                has_lost_writes: (self.has_old_history(from)
                    && link != Link::NoClients
                    && disk.revision >= own_revision)
                    .then_some(disk.is_rolled_back),
                is_peer_port_closed: link == Link::PeerPortClosed,
                is_polled: false,
                has_alarm: false,
            }),
        }
    }

    /// Returns the evidence on one host. Its settings name all hosts.
    pub fn observe(&self, host: usize) -> RepairEvidence {
        let own = &self.hosts[host];
        let all: Vec<_> = (0..self.hosts.len()).collect();
        let Some(of_settings) = ModelHost::new(host, DataState::Good, &all).disk else { unreachable!() };
        let disk = own.disk.as_ref().unwrap_or(&of_settings);
        let record = self.record(disk, host);
        let peer = |other: &usize| Peer {
            record: self.record(disk, *other),
            is_listed: disk.members.contains(other),
            state: self.peer_state(host, *other),
            short_name: None,
        };
        let data = match &own.disk {
            Some(disk) if disk.can_start => OwnData::Good(Revision(disk.revision)),
            Some(disk) => OwnData::DbOnly(Revision(disk.revision)),
            None if own.is_damaged => OwnData::Damaged,
            None => OwnData::Missing,
        };
        let role = match (disk.members.contains(&host), record.is_learner) {
            (false, _) => OwnRole::Removed,
            (true, true) => OwnRole::Learner,
            (true, false) => OwnRole::Voter,
        };
        let snapshot = self.snapshot.map(|revision| DataCopy {
            is_held: false,
            keys_without_lease: None,
            has_same_id: true,
            has_metadata: true,
            path: "/backup/last.db".into(),
            revision: Revision(revision),
            written_at: crate::testing::test_time(),
            kind: CopyKind::Snapshot,
            is_current: !disk.is_restored,
            is_verified: true,
        });
        RepairEvidence {
            peers: all.iter().filter(|other| **other != host).map(peer).collect(),
            copies: if host == 0 { Vec::from_iter(snapshot) } else { Vec::new() },
            remembered_revision: if disk.is_restored { None } else { self.remembered.map(Revision) },
            remembered_names: match self.remembered {
                Some(_) => all.iter().map(|host| name(*host).into()).collect(),
                None => Vec::new(),
            },
            first_start_ids: vec![ClusterId(OLD_CLUSTER)],
            missing_disk: (self.is_disk_missing && host == 0).then(|| "/var/lib/etcd".into()),
            own: OwnMember {
                name: record.name,
                peer_urls: record.peer_urls,
                id: own.disk.as_ref().map(|_| record.id),
                cluster_id: own.disk.as_ref().map(|disk| ClusterId(disk.cluster)),
                role,
                is_running: own.is_running,
                data,
                origin: if disk.is_restored { DataOrigin::Restore } else { DataOrigin::Cluster },
                has_quorum: role == OwnRole::Voter && self.has_leader(host),
                setup: OwnSetup {
                    installation: InstallationKind::Systemd.into(),
                    copy_directory: Some("/var/lib".into()),
                    ..OwnSetup::default()
                },
                ..OwnMember::default()
            },
            ..RepairEvidence::default()
        }
    }

    /// Gives `host` the data of the cluster of `member`, and starts it.
    pub fn join(&mut self, host: usize, member: usize) {
        let Some(before) = self.hosts[member].disk.clone() else { unreachable!() };
        let mut after = before.clone();
        after.members.extend((!before.members.contains(&host)).then_some(host));
        after.members.sort_unstable();
        for disk in self.hosts.iter_mut().filter_map(|other| other.disk.as_mut()) {
            if disk.is_of_same_cluster(&before) {
                disk.members.clone_from(&after.members);
            }
        }
        // The plan waits until the new member has joined, so the user opens the firewall.
        self.hosts
            .iter_mut()
            .filter(|other| other.link == Link::PeerPortClosed)
            .for_each(|other| other.link = Link::Open);
        self.learner.take_if(|learner| *learner == host);
        self.hosts[host] =
            ModelHost { disk: Some(after), is_damaged: false, is_running: true, ..self.hosts[host].clone() };
    }
}
