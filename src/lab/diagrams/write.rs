//! Follows the newest put of any client: into the WAL file of each member, and then through its commit index
//! and its applied index.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::member::{DiagramSender, ObservedMember, ObservedMembers};
use crate::etcd::lab_client::LIMIT;
use crate::etcd::{Connection, EtcdError};
use crate::lab::actions::MESSAGE_KEY;
use crate::lab::clients::load::{is_load_key, permit};
use crate::lab::view::diagram::{Diagram, WriteDiagram, WriteProgress};
use crate::model::MemberStatus;
use crate::os::task::TaskGroup;
use crate::snapshot::{PutCondition, WalPut, WalTail};

/// The diagram shows tenths of a second.
const INTERVAL: Duration = Duration::from_millis(25);
/// A member that has no put to apply is asked this often.
const IDLE_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone, Debug)]
pub(super) struct WriteTracer {
    /// The client of the lab has sent its put at this time. The put of another client has reached a WAL.
    started_at: watch::Sender<Instant>,
    diagram: DiagramSender,
}

struct TracedMember {
    member: ObservedMember,
    wal: WalTail,
    statuses: watch::Receiver<Option<MemberStatus>>,
    /// Older than the last read of the WAL, because the commit index can belong to an entry of a new leader.
    status: Option<MemberStatus>,
}

impl WriteTracer {
    pub(super) fn new(diagram: DiagramSender) -> Self {
        Self { started_at: watch::Sender::new(Instant::now()), diagram }
    }

    /// Sends a put with the client of the lab, and returns when it has its answer.
    pub(super) async fn send(&self, name: &str, leader: &Connection, value: &str) -> Result<(), EtcdError> {
        self.change(|write| {
            self.restart(write);
            write.leader = Some(name.to_owned());
        });
        let result = leader.put_with_long_timeout(&permit(), MESSAGE_KEY, value).await.map(drop);
        self.change(|write| {
            // Another client has sent a newer put.
            if write.receiver.is_some() {
                return;
            }
            match result {
                Ok(()) => write.answered_after = Some(self.elapsed()),
                Err(_) => write.has_failed = true,
            }
        });
        result
    }

    /// Starts again after each change of the member list.
    pub(super) async fn observe(self, mut members: ObservedMembers) {
        loop {
            let traced = members.borrow().clone();
            let change =
                members.wait_for(|now| now.iter().map(|m| &m.name).ne(traced.iter().map(|m| &m.name)));
            tokio::select! {
                () = self.trace_puts(traced.clone()) => {}
                Ok(_) = change => {}
            }
        }
    }

    async fn trace_puts(&self, members: Vec<ObservedMember>) {
        let rows = members.iter().map(|member| empty_row(&member.name)).collect();
        let mut tasks = TaskGroup::default();
        let mut traced = Vec::new();
        for (row, member) in members.into_iter().enumerate() {
            let (status, statuses) = watch::channel(None);
            tasks.spawn(poll_status(member.clone(), row, status, self.diagram.subscribe()));
            traced.push(TracedMember { member, wal: WalTail::default(), statuses, status: None });
        }
        let mut newest = read_newest_put(&mut traced).await.map(|put| (put.term, put.index));
        self.diagram.set(Diagram::Write(WriteDiagram { members: rows, ..WriteDiagram::default() }));
        // Before its first status, a member would look stopped.
        let _ = timeout(LIMIT, join_all(traced.iter_mut().map(|member| member.statuses.changed()))).await;
        loop {
            sleep(INTERVAL).await;
            if let Some(put) = read_newest_put(&mut traced).await
                && Some((put.term, put.index)) > newest
            {
                newest = Some((put.term, put.index));
                self.change(|write| self.start_trace(write, put, &traced));
            }
            let statuses: Vec<_> = traced.iter().map(|member| member.status.as_ref()).collect();
            self.change(|write| {
                let now = self.elapsed();
                update_rows(write, &traced, now);
                add_commit_of_leader(write, &statuses, now);
            });
        }
    }

    fn start_trace(&self, write: &mut WriteDiagram, put: WalPut, members: &[TracedMember]) {
        let is_expected = write.leader.is_some() && write.entry.is_none() && !write.has_failed;
        if !is_expected {
            self.restart(write);
            write.leader = find_name(members, |s| s.leader == Some(s.member_id) && s.raft_term == put.term);
            write.receiver = find_name(members, |status| put.is_received_by(status.member_id));
        }
        for (row, member) in write.members.iter_mut().zip(members) {
            row.was_running = member.status.is_some();
        }
        write.entry = Some(put);
    }

    fn restart(&self, write: &mut WriteDiagram) {
        self.started_at.send_replace(Instant::now());
        let members = write.members.iter().map(|row| empty_row(&row.name)).collect();
        *write = WriteDiagram { members, ..WriteDiagram::default() };
    }

    /// Returns milliseconds.
    fn elapsed(&self) -> u64 {
        u64::try_from(self.started_at.borrow().elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn change(&self, change: impl FnOnce(&mut WriteDiagram)) {
        self.diagram.change(|diagram| {
            if let Diagram::Write(write) = diagram {
                change(write);
                limit_times(write);
            }
        });
    }
}

fn empty_row(name: &str) -> WriteProgress {
    WriteProgress { name: name.to_owned(), ..WriteProgress::default() }
}

fn find_name(members: &[TracedMember], is_wanted: impl Fn(&MemberStatus) -> bool) -> Option<String> {
    let found = members.iter().find(|traced| traced.status.as_ref().is_some_and(&is_wanted))?;
    Some(found.member.name.clone())
}

async fn read_newest_put(members: &mut [TracedMember]) -> Option<WalPut> {
    let mut puts = Vec::new();
    // In this order, a majority of the files has each entry that any status calls committed.
    for traced in members.iter_mut() {
        traced.status.clone_from(&traced.statuses.borrow());
    }
    for traced in members {
        puts.extend(traced.member.read_puts(&mut traced.wal, is_traced).await);
    }
    puts.into_iter().max_by_key(|put| (put.term, put.index))
}

fn is_traced(put: &WalPut) -> bool {
    put.condition == PutCondition::Always && !is_load_key(put.key.raw())
}

/// Each member has its own task, so that a hung one delays no other.
async fn poll_status(
    member: ObservedMember,
    row: usize,
    status: watch::Sender<Option<MemberStatus>>,
    mut diagram: watch::Receiver<Option<Diagram>>,
) {
    loop {
        if let Ok(connection) = member.connect().await {
            while let Ok(new) = connection.status(LIMIT).await {
                status.send_replace(Some(new));
                sleep(INTERVAL).await;
                let _ = timeout(IDLE_INTERVAL, diagram.wait_for(|now| is_applying(now.as_ref(), row))).await;
            }
        }
        status.send_replace(None);
        sleep(IDLE_INTERVAL).await;
    }
}

fn is_applying(diagram: Option<&Diagram>, row: usize) -> bool {
    let Some(Diagram::Write(write)) = diagram else { return false };
    let Some(row) = write.members.get(row) else { return false };
    row.logged_after.is_some() && row.applied_after.is_none() && !row.is_overwritten
}

fn update_rows(write: &mut WriteDiagram, members: &[TracedMember], now: u64) {
    let Some(put) = &write.entry else { return };
    for (row, traced) in write.members.iter_mut().zip(members) {
        if row.applied_after.is_some() {
            continue;
        }
        let log = &traced.wal.log;
        if log.entry(put.index).is_none_or(|entry| entry.term != put.term) {
            // The member can have stopped between its last status and the put.
            row.was_running &= traced.status.is_some();
            row.is_overwritten = row.logged_after.is_some() && log.overwritten.contains_key(&put.index);
            continue;
        }
        row.logged_after.get_or_insert(now);
        let Some(status) = &traced.status else { continue };
        // The entries of a new leader may not be in the WAL yet.
        let is_current = log.entry(log.last_index()).is_some_and(|last| last.term >= status.raft_term);
        if !is_current || status.raft_index < put.index {
            continue;
        }
        row.committed_after.get_or_insert(now);
        if status.raft_applied_index >= put.index {
            row.applied_after = Some(now);
            if write.receiver.as_ref() == Some(&row.name) {
                write.answered_after = Some(now);
            }
        }
    }
}

/// A follower learns of a commit from its leader, whose poll may come later. Each row has a status.
fn add_commit_of_leader(write: &mut WriteDiagram, statuses: &[Option<&MemberStatus>], now: u64) {
    let Some(put) = &write.entry else { return };
    let mut rows = write.members.iter_mut().zip(statuses);
    let Some((row, Some(leader))) = rows.find(|(row, _)| write.leader.as_ref() == Some(&row.name)) else {
        return;
    };
    let has_committed = statuses.iter().flatten().any(|status| {
        status.leader == Some(leader.member_id)
            && status.raft_term == put.term
            && status.raft_index >= put.index
    });
    if has_committed && row.logged_after.is_some() {
        row.committed_after.get_or_insert(now);
    }
}

/// A poll sees a stage some time after it happened. The answer to the client proves that the leader had
/// applied the entry by then, and that one follower had saved it.
fn limit_times(write: &mut WriteDiagram) {
    let Some(answered) = write.answered_after else { return };
    let (leader, followers): (Vec<_>, Vec<_>) =
        write.members.iter_mut().partition(|m| write.leader.as_ref() == Some(&m.name));
    let of_leader =
        leader.into_iter().flat_map(|m| [&mut m.logged_after, &mut m.committed_after, &mut m.applied_after]);
    let first_saved = followers.into_iter().filter_map(|m| m.logged_after.as_mut()).min();
    for time in of_leader.flatten().chain(first_saved) {
        *time = answered.min(*time);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{RaftIndex, Term};
    use crate::testing::healthy;

    #[test]
    fn commit_on_a_follower_is_one_of_the_leader_only_in_the_term_of_the_put() {
        let put = serde_json::json!({"offset": 0, "term": 2, "index": 9, "key": "a", "bytes": [],
            "value": "b", "value_size": 1, "condition": PutCondition::Always, "request_id": 0});
        for (term, index, expected) in [(2, 9, Some(50)), (2, 8, None), (3, 9, None)] {
            let mut write = WriteDiagram {
                leader: Some("m1".into()),
                entry: serde_json::from_value(put.clone()).unwrap(),
                members: ["m1", "m2"].map(|m| WriteProgress { logged_after: Some(1), ..empty_row(m) }).into(),
                ..WriteDiagram::default()
            };
            let [leader, follower] = [(0, 2, 8), (1, term, index)].map(|(row, term, index)| MemberStatus {
                raft_term: Term(term),
                raft_index: RaftIndex(index),
                ..healthy(2).members[row].status.clone().unwrap()
            });
            add_commit_of_leader(&mut write, &[Some(&leader), Some(&follower)], 50);
            assert_eq!(write.members[0].committed_after, expected, "term {term}, index {index}");
        }
    }
}
