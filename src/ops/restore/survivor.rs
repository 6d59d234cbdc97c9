//! `recover quorum`: a restore of one member from its own db, as a new cluster.
//!
//! etcd's `--force-new-cluster` keeps the cluster id, so old members that return can disturb the new cluster. It also acts again at each
//! start until it is removed from the settings. A restore has neither problem, and raises the revision for Kubernetes.

use std::path::{Path, PathBuf};
use std::{fs, io};

use futures_util::future::join_all;
use itertools::Itertools;

use crate::etcd::probe::probe_peer_port;
use crate::host::data_dir::{DataDir, RestoreStage};
use crate::host::{DataReader, is_same_file};
use crate::model::local_etcd::{DataReport, PortState};
use crate::model::next_step::ConnectionFlags;
use crate::model::text::shell_quoted;
use crate::model::upgrade::MemberRecord;
use crate::model::{ClusterView, UntrustedText};
use crate::ops::plan::CheckResult::{Block, Pass, Warn};
use crate::ops::plan::PreflightCheck;
use crate::snapshot::{Snapshot, SnapshotError, stored_members};

/// This is a hard link in the data directory. A resumed run finds the old db by it, after the data was replaced.
const LINK: &str = "recover-quorum.db";

#[derive(Debug, thiserror::Error)]
pub enum SurvivorError {
    #[error("the db of this member cannot be used: {0}. Use another member, or restore a snapshot")]
    Database(SnapshotError),
    #[error("name the member of this host with --name: {0}")]
    UnknownName(String),
}

/// The member whose data becomes the new cluster.
pub struct Survivor {
    pub member: MemberRecord,
    /// The db has these other members.
    pub others: Vec<MemberRecord>,
    pub file: PathBuf,
    /// An earlier run has already moved the old data aside.
    pub is_resumed: bool,
    data: DataReport,
    link: PathBuf,
    /// These checks are about the other members.
    pub(super) checks: Vec<PreflightCheck>,
    connection: ConnectionFlags,
}

impl Survivor {
    /// Reads the data directory. `name` is the name in etcd's settings, and counts only if the WAL does not identify the member.
    pub fn read(data: &DataDir, wal: &Path, name: Option<&str>) -> Result<Self, SurvivorError> {
        let link = data.path.join(LINK);
        let last_restore = data.last_restore();
        let is_replaced =
            last_restore.as_ref().is_some_and(|(id, _)| data.stage(id) == RestoreStage::Replaced);
        let is_in_place =
            |old: &fs::Metadata| data.database().metadata().is_ok_and(|db| is_same_file(old, &db));
        let is_resumed =
            link.metadata().is_ok_and(|old| !is_in_place(&old)) && (is_replaced || !data.member().is_dir());
        let file = if is_resumed { link.clone() } else { data.database() };
        let damaged = |damage| SnapshotError::Damaged { path: file.clone(), damage };
        let members = Snapshot::open(&file).and_then(|db| stored_members(&db).map_err(damaged));
        let mut others = members.map_err(SurvivorError::Database)?;
        let report = if is_resumed { DataReport::default() } else { DataReader::default().read(&file, wal) };

        let name = name.or(last_restore.as_ref().map(|(_, name)| name.as_str()));
        let position = others.iter().position(|m| report.wal.is_some_and(|wal| wal.member_id == m.id));
        let position = position.or_else(|| others.iter().position(|m| Some(m.name.raw()) == name));
        let Some(position) = position.or((others.len() == 1).then_some(0)) else {
            return Err(SurvivorError::UnknownName(others.iter().map(|m| &m.name).join(", ")));
        };
        let member = others.remove(position);
        let mut checks = Vec::new();
        if others.is_empty()
            && !is_resumed
            && report.wal_damage.is_none()
            && data.is_database_open().unwrap_or(false)
        {
            checks.push(PreflightCheck::new(
                Block,
                "etcd runs as the only member, so it has a quorum: run etcdtop diagnose",
            ));
        }
        // A member that was never started has no data, and its URL may be wrong.
        others.retain(|m| !m.name.is_empty());
        let connection = ConnectionFlags::default();
        Ok(Self { member, others, file, is_resumed, data: report, link, checks, connection })
    }

    /// Checks that no quorum exists, and that the other members are stopped.
    pub async fn check_cluster(&mut self, view: &ClusterView) {
        self.connection = view.connection.clone();
        if self.is_resumed {
            return;
        }
        let is_ours = view.members.iter().any(|m| m.id == Some(self.member.id))
            || self.data.wal.is_some_and(|wal| Some(wal.cluster_id) == view.cluster_id);
        if is_ours && view.leader.is_some() && view.outage().is_none() {
            let line = format!(
                "the cluster has a quorum and needs no recovery. Find out what this member needs: {}",
                view.connection.etcdtop("diagnose")
            );
            return self.checks.push(PreflightCheck::new(Block, line));
        }
        let probes = join_all(self.others.iter().map(|m| probe_peer_port(&m.peer_urls))).await;
        for (m, port) in self.others.iter().zip(probes) {
            let name = &m.name;
            let status =
                view.member(m.id).filter(|m| m.state.is_responding()).and_then(|m| m.status.as_ref());
            let position = status.map_or_else(String::new, |s| {
                format!(
                    " (term {}, applied index {}, revision {})",
                    s.raft_term.0, s.raft_applied_index.0, s.revision.0
                )
            });
            let (result, line) = match status.map_or(port, |_| PortState::Open) {
                PortState::Open => (
                    Block,
                    format!(
                        "{name} still runs{position}: stop etcd there. If its data is newer, recover from that member instead"
                    ),
                ),
                PortState::Refused => (Pass, format!("nothing listens at the peer URL of {name}")),
                PortState::Unreachable => (
                    Warn,
                    format!(
                        "the host of {name} does not respond. If it is only cut off, the old cluster may still accept writes"
                    ),
                ),
            };
            self.checks.push(PreflightCheck::new(result, line));
        }
        let indices = self.data.wal.zip(self.data.db.and_then(|db| db.applied));
        if let Some(entries @ 1..) = indices.map(|(wal, applied)| applied.behind(wal.committed)) {
            let line = format!(
                "{entries} committed entries of the WAL are not in the db, and would be lost. If etcd can start, let it run for a minute: it applies them"
            );
            self.checks.push(PreflightCheck::new(Warn, line));
        }
        self.checks.push(PreflightCheck::new(Warn, "writes that this db does not have are lost for good"));
    }

    pub(super) fn notes(&self) -> Vec<String> {
        let mut notes = vec![format!(
            "{} becomes the only member of a new cluster. Its old data is kept.",
            self.member.name
        )];
        if !self.is_resumed {
            notes.extend(self.data.describe());
        }
        if !self.others.is_empty() {
            let compare = "If another member still has its data, run this command with --dry-run on its host too. Use the member with the highest applied index.";
            notes.push(compare.into());
        }
        notes
    }

    pub(super) fn next_steps(&self) -> Vec<String> {
        let add = |m: &MemberRecord| {
            let urls = shell_quoted(&m.peer_urls.iter().map(UntrustedText::raw).join(","));
            format!(
                "  {}",
                self.connection
                    .etcdtop(&format!("member add {} --peer-urls={urls}", shell_quoted(m.name.raw())))
            )
        };
        if self.others.is_empty() {
            return Vec::new();
        }
        let mut lines =
            vec!["Then add members, one at a time. Each command says how to start its member:".to_owned()];
        lines.extend(self.others.iter().map(add));
        lines.push("On other hosts, etcdtop reports that the cluster has changed. Run etcdtop diagnose --accept-change there.".into());
        lines
    }

    pub(super) fn create_link(&self) -> io::Result<()> {
        if self.is_resumed {
            return Ok(());
        }
        self.remove_link()?;
        fs::hard_link(&self.file, &self.link)?;
        fs::File::open(self.link.parent().unwrap_or(Path::new("/")))?.sync_all()
    }

    pub(super) fn remove_link(&self) -> io::Result<()> {
        fs::remove_file(&self.link)
            .or_else(|e| if e.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(e) })
    }
}
