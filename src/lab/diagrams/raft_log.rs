//! Follows the WAL of each member, and selects the entries for the diagram.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::election::ElectionFollower;
use super::member::{DiagramSender, INTERVAL, ObservedMember, ObservedMembers};
use crate::etcd::Connection;
use crate::etcd::lab_client::LIMIT;
use crate::lab::view::diagram::Diagram;
use crate::lab::view::raft_log::{MemberLog, RaftLogCell, RaftLogDiagram, RaftLogRow, WalState};
use crate::model::{MemberStatus, RaftIndex};
use crate::os::task::spawn_blocking;
use crate::snapshot::{RaftLog, WalTail};

/// A recording stores each diagram, so a diagram has few rows.
const NEWEST_ROWS: u64 = 18;
const UNCOMMITTED_ROWS: u64 = 8;
const MAX_OVERWRITTEN_ROWS: usize = 24;

struct FollowedMember {
    member: ObservedMember,
    connection: Option<Connection>,
    status: Option<MemberStatus>,
    wal: WalTail,
    /// Number of errors since the last good read.
    errors: usize,
}

impl FollowedMember {
    fn new(member: ObservedMember) -> Self {
        Self { member, connection: None, status: None, wal: WalTail::default(), errors: 0 }
    }

    async fn read_status(&mut self) {
        if let Some(connection) = self.connection.take()
            && let Ok(status) = connection.status(LIMIT).await
        {
            self.status = Some(status);
            self.connection = Some(connection);
        } else if let Some((status, connection)) = self.member.status().await {
            self.status = Some(status);
            self.connection = Some(connection);
        }
    }

    fn read_wal(&mut self, wanted: &[RaftIndex]) {
        let result = self.wal.read_new(&self.member.wal, wanted);
        self.errors = if result.is_ok() { 0 } else { self.errors + 1 };
        if let Some(status) = self.status.take() {
            self.wal.log.add_status(&status);
        }
    }

    fn column(&self, all: &[Self]) -> MemberLog {
        let log = &self.wal.log;
        let vote = log.vote().map(|id| match all.iter().find(|m| m.wal.log.member_id() == Some(id)) {
            Some(candidate) => candidate.member.name.clone(),
            None => id.to_string(),
        });
        // A record that etcd writes right now can look damaged.
        let wal = if self.errors > 4 {
            WalState::Unreadable
        } else if log.member_id().is_some() {
            WalState::Readable
        } else {
            WalState::Missing
        };
        MemberLog {
            name: self.member.name.clone(),
            wal,
            is_cut_off: self.member.is_cut_off,
            term: log.term(),
            vote,
            last_index: log.last_index(),
            skipped: log.skipped.clone(),
        }
    }
}

pub(super) async fn observe_logs(list: ObservedMembers, diagram: DiagramSender) {
    let mut members = Vec::<FollowedMember>::new();
    let mut elections = ElectionFollower::default();
    loop {
        update_members(&mut members, &list.borrow());
        // A hung member must not stop the diagram.
        let _ = timeout(INTERVAL, join_all(members.iter_mut().map(FollowedMember::read_status))).await;
        let reading = spawn_blocking(move || (read_logs(&mut members, &mut elections), (members, elections)));
        let Ok((logs, returned)) = reading.await else { return };
        (members, elections) = returned;
        diagram.set(Diagram::Logs(logs));
        sleep(INTERVAL).await;
    }
}

fn update_members(members: &mut Vec<FollowedMember>, list: &[ObservedMember]) {
    members.retain(|known| list.iter().any(|member| member.name == known.member.name));
    for (i, member) in list.iter().cloned().enumerate() {
        match members.get_mut(i) {
            Some(known) if known.member.name == member.name => known.member = member,
            _ => members.insert(i, FollowedMember::new(member)),
        }
    }
}

fn read_logs(members: &mut [FollowedMember], elections: &mut ElectionFollower) -> RaftLogDiagram {
    let mut wanted: Vec<_> = members.iter().map(|m| m.wal.log.last_index()).collect();
    let settled_index = wanted.iter().copied().max().unwrap_or(RaftIndex(0));
    for (first, last) in members.iter().filter_map(|m| m.wal.log.skipped.last()) {
        wanted.extend([first, last]);
    }
    // The files are read one after the other, so only the last one may have a committed entry.
    // After a second read, a majority has each entry whose commit the first read has shown.
    read_wals(members, &wanted);
    let known_commit = members.iter().map(|m| m.wal.log.committed()).max();
    read_wals(members, &wanted);
    let logs: Vec<_> = members.iter().map(|m| &m.wal.log).collect();
    let rows = select_indexes(&logs).into_iter().map(RaftIndex).map(|index| RaftLogRow {
        index,
        cells: logs.iter().map(|log| build_cell(log, index, &logs, known_commit)).collect(),
    });
    RaftLogDiagram {
        members: members.iter().map(|m| m.column(members)).collect(),
        rows: rows.filter(|row| row.cells.iter().any(|cell| *cell != RaftLogCell::default())).collect(),
        settled_index,
        election: elections.read(&members.iter().map(|m| &m.member).collect::<Vec<_>>()),
    }
}

fn read_wals(members: &mut [FollowedMember], wanted: &[RaftIndex]) {
    for member in members {
        member.read_wal(wanted);
    }
}

fn select_indexes(logs: &[&RaftLog]) -> BTreeSet<u64> {
    let newest = logs.iter().map(|log| log.last_index().0).max().unwrap_or(0);
    let mut indexes: BTreeSet<_> = (newest.saturating_sub(NEWEST_ROWS)..=newest).collect();
    let overwritten: BTreeSet<_> = logs.iter().flat_map(|log| log.overwritten.keys().copied()).collect();
    let mut places: Vec<_> = overwritten.into_iter().rev().take(MAX_OVERWRITTEN_ROWS).collect();
    places.extend(logs.iter().filter_map(|log| log.term_start()).max());
    for log in logs {
        let committed = log.committed().0;
        indexes.extend(committed..=committed.saturating_add(UNCOMMITTED_ROWS).min(log.last_index().0));
        places.push(log.last_index());
        if let Some((first, last)) = log.skipped.last() {
            places.extend([first, last]);
        }
    }
    indexes.extend(places.iter().flat_map(|at| at.0.saturating_sub(1)..=at.0.saturating_add(1)));
    indexes.remove(&0);
    indexes
}

fn build_cell(
    log: &RaftLog,
    index: RaftIndex,
    all: &[&RaftLog],
    known_commit: Option<RaftIndex>,
) -> RaftLogCell {
    // A member that is down or cut off does not learn that its last entries were committed.
    let peers = all.iter().filter(|peer| peer.cluster_id() == log.cluster_id() && peer.committed() >= index);
    let committed: Vec<_> = peers.filter_map(|peer| peer.entry(index)).collect();
    let entry = log.entry(index);
    let is_committed = Some(index) <= known_commit
        && entry.as_ref().is_some_and(|own| committed.iter().any(|other| own.is_same(other)));
    let is_in_snapshot = entry.is_none() && index <= log.last_snapshot();
    let mut overwritten = log.overwritten.get(&index).cloned();
    if is_in_snapshot {
        overwritten.take_if(|old| committed.iter().all(|other| old.is_same(other)));
    }
    RaftLogCell { entry, is_committed, is_in_snapshot, overwritten }
}
