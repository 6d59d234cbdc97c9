//! Keeps the diagram of a scenario current.
//! Each diagram has a task that asks the members and reads their files.

mod election;
mod member;
mod raft_log;
mod txn;
mod write;

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use futures_util::future::{join_all, join3};
use jiff::Timestamp;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::actions::{
    COLOR_KEY, DiagramKind, LOCK_KEY, LOCK_TTL, MemberSlot, PRICE_KEY, ShopRequest, SlotAssignment,
};
use super::clients::load::permit;
use super::controller::state::LabState;
use super::error::ActionError::Impossible;
use super::error::ActionResult;
use super::view::diagram::{
    Diagram, FileMap, FileStage, HistoryDiagram, LeaseDiagram, MemberReads, PagesDiagram, ReadAnswer,
};
use crate::etcd::lab_client::{Consistency, LIMIT, LabWatch, LabWatchEvent};
use crate::etcd::{Connection, EtcdError, LeaseId};
use crate::model::Revision;
use crate::model::keys::leases::LeaseView;
use crate::os::task::{TaskGroup, spawn_blocking};
use crate::sandbox::Sandbox;
use crate::snapshot::{PageMapSlot, Snapshot, compact_revision, inspect};
use member::{DiagramSender, INTERVAL, ObservedMember, ObservedMembers, find_leader};
use write::WriteTracer;

const KILLED: &str = "killed";

/// The task stops when this value is dropped.
#[derive(Debug)]
pub(super) struct LabDiagrams {
    /// The members are sorted by name. The list is never empty.
    members: watch::Sender<Vec<ObservedMember>>,
    slots: SlotAssignment,
    diagram: DiagramSender,
    task: TaskGroup,
    tracer: WriteTracer,
    traced_puts: u32,
    sales: txn::PendingSales,
}

impl LabDiagrams {
    pub(super) fn new(cluster: &Sandbox, slots: SlotAssignment) -> Self {
        let members = cluster.members().iter().map(|member| ObservedMember::new(cluster, member)).collect();
        let diagram = DiagramSender::default();
        Self {
            members: watch::Sender::new(members),
            slots,
            tracer: WriteTracer::new(diagram.clone()),
            diagram,
            task: TaskGroup::default(),
            traced_puts: 0,
            sales: txn::PendingSales::default(),
        }
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<Option<Diagram>> {
        self.diagram.subscribe()
    }

    pub(super) fn set_lab_state(&self, cluster: &Sandbox, lab_state: &LabState) {
        let members = lab_state.members.iter().filter_map(|member| {
            // A member that was never started may have no ports and no directory yet.
            let known = cluster.members().get(self.slots.index(member.slot))?;
            let before = self.members.borrow().iter().find(|m| m.name == known.name).and_then(|m| m.fault);
            let fault = member.absence().map(|fault| {
                before
                    .filter(|(_, old)| *old == fault || (*old, fault) == (KILLED, "stopped"))
                    .unwrap_or_else(|| (Timestamp::now(), fault))
            });
            Some(ObservedMember {
                is_cut_off: member.is_cut_off,
                fault,
                ..ObservedMember::new(cluster, known)
            })
        });
        let members: Vec<_> = members.collect();
        if !members.is_empty() {
            self.members.send_replace(members);
        }
    }

    /// The state of the lab does not tell a kill from a clean stop.
    pub(super) fn mark_killed(&self, name: &str) {
        self.members.send_modify(|members| {
            for member in members.iter_mut().filter(|member| member.name == name) {
                member.fault = Some((Timestamp::now(), KILLED));
            }
        });
    }

    /// Removes the diagram. For the next one, the current members get the slots.
    pub(super) async fn reset(&mut self) {
        self.task.shutdown().await;
        self.diagram.clear();
        self.slots = SlotAssignment::assign(self.members.borrow().len(), 0);
    }

    /// A diagram of all members follows the member list. The others stay with their members.
    pub(super) fn show(&mut self, kind: DiagramKind) {
        let all = self.members.subscribe();
        let diagram = self.diagram.clone();
        let [a, b, c] =
            [MemberSlot::A, MemberSlot::B, MemberSlot::C].map(|s| all.borrow()[self.slots.index(s)].clone());
        match kind {
            DiagramKind::Write => self.task.spawn(self.tracer.clone().observe(all)),
            DiagramKind::Txn => self.task.spawn(txn::observe_stock(all, diagram, self.sales.clone())),
            DiagramKind::Reads => self.task.spawn(observe_reads([a, c], diagram)),
            DiagramKind::History => self.task.spawn(observe_history(a, diagram)),
            DiagramKind::Leases => self.task.spawn(observe_leases(all, diagram)),
            DiagramKind::Logs => self.task.spawn(raft_log::observe_logs(all, diagram)),
            DiagramKind::Pages => self.task.spawn(observe_pages(b, diagram)),
        }
    }

    /// Returns when the client has its answer. The diagram follows the put until all members have applied it.
    pub(super) async fn trace_put(&mut self) -> ActionResult<String> {
        let (leader, connection) =
            find_leader(&self.members.subscribe()).await.ok_or(Impossible("there is no leader"))?;
        self.traced_puts += 1;
        self.tracer.send(&leader.name, &connection, &format!("hello-{}", self.traced_puts)).await?;
        Ok("the client got OK".into())
    }

    pub(super) async fn send_as_shop(&self, shop: usize, request: ShopRequest) -> ActionResult<String> {
        let result =
            txn::send_request(&self.members.subscribe(), &self.diagram, &self.sales, shop, request).await;
        if result.is_err() {
            // A sale that never reaches the WAL would give its shop to a later write.
            self.sales.lock().await.clear();
        }
        result
    }

    pub(super) fn set_keep_alives(&self, is_renewed: bool) {
        self.diagram.change(|diagram| {
            if let Diagram::Leases(leases) = diagram {
                leases.is_renewed = is_renewed;
            }
        });
    }
}

/// Reads the history of one key as `etcdtop get --history` does, and remembers the changes that a compaction
/// removes.
async fn observe_history(member: ObservedMember, diagram: DiagramSender) {
    let mut known = Vec::new();
    loop {
        if let Ok(mut history) =
            async { member.connect().await?.key_history(COLOR_KEY.as_bytes(), LIMIT).await }.await
        {
            // The changes that the member no longer has come first.
            known.retain(|change| !history.changes.contains(change));
            let removed = known.len();
            known.append(&mut history.changes);
            history.changes.clone_from(&known);
            diagram.set(Diagram::History(HistoryDiagram { history, removed }));
        }
        sleep(INTERVAL).await;
    }
}

const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(3);

struct LeaseHolder {
    keys: &'static [&'static str],
    ttl: Duration,
    /// The lease was renewed at this time.
    lease: Option<(LeaseId, Instant)>,
}

impl LeaseHolder {
    /// Writes the keys again if their lease has expired.
    async fn keep_alive(&mut self, leader: &Connection) -> Result<(), EtcdError> {
        let lease = match self.lease {
            Some((_, at)) if at.elapsed() < KEEP_ALIVE_INTERVAL => return Ok(()),
            Some((lease, _)) if leader.renew_lock(&permit(), lease).await? => lease,
            _ => {
                let lease = leader.grant_lease(&permit(), self.ttl).await?;
                for key in self.keys {
                    leader.put_with_lease(&permit(), key.as_bytes().to_vec(), b"worker", lease).await?;
                }
                lease
            }
        };
        self.lease = Some((lease, Instant::now()));
        Ok(())
    }
}

/// Two clients that keep their keys alive with leases, and the list of all leases.
/// Keep-alives and reads take turns in one task, so no keep-alive can be mistaken for a refill.
async fn observe_leases(members: ObservedMembers, diagram: DiagramSender) {
    let mut lock = LeaseHolder { keys: &[LOCK_KEY], ttl: LOCK_TTL, lease: None };
    let mut service = LeaseHolder { keys: &["lab/a", "lab/b"], ttl: LOCK_TTL * 2, lease: None };
    // The lock had this many seconds left at the last read. After a keep-alive it is `None`.
    let mut previous: Option<u64> = None;
    diagram.set(Diagram::Leases(LeaseDiagram { is_renewed: true, ..LeaseDiagram::default() }));
    loop {
        sleep(INTERVAL).await;
        let Some((_, connection)) = find_leader(&members).await else { continue };
        let is_renewed = matches!(diagram.current(), Some(Diagram::Leases(leases)) if leases.is_renewed);
        // After an error, the next round tries again.
        let _ = service.keep_alive(&connection).await;
        if is_renewed {
            let _ = lock.keep_alive(&connection).await;
        }
        let Ok(list) = connection.lease_list(LIMIT).await else { continue };
        let of_lock =
            list.first.iter().find(|lease| lease.first_keys.iter().any(|key| key.raw() == LOCK_KEY));
        let remaining = match of_lock {
            Some(LeaseView { remaining: None, .. }) => continue,
            found => found.and_then(|lease| lease.remaining),
        };
        let previous_remaining = previous;
        previous = if is_renewed { None } else { remaining };
        diagram.change(|diagram| {
            if let Diagram::Leases(leases) = diagram {
                leases.list = list;
                leases.lock_remaining = remaining;
                if is_renewed {
                    leases.refill = None;
                } else if let Some(before) = previous_remaining
                    && let Some(after) = remaining
                    && after > before
                {
                    leases.refill = Some((before, after));
                }
            }
        });
    }
}

/// A map has this many parts, which fill three rows of 80 columns.
const MAP_PARTS: usize = 240;
/// Number of maps that fit on a screen of 24 rows.
const MAX_MAPS: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
struct FileVersion {
    inode: u64,
    /// The newest transaction in the file.
    transaction: u64,
}

#[derive(Clone, Copy)]
struct FileState {
    version: FileVersion,
    compact_revision: Revision,
    live_keys: u64,
}

/// Reads the page map from the db file of a running member, and keeps the map of each stage.
async fn observe_pages(member: ObservedMember, diagram: DiagramSender) {
    let mut maps = Vec::<FileMap>::new();
    let mut last = None;
    loop {
        let db = member.db.clone();
        if let Ok(Some((state, mut map))) = spawn_blocking(move || read_page_map(&db, last)).await {
            if let Some(before) = last
                && let Some(stage) = next_stage(before, state)
            {
                map.stage = stage;
            } else if let Some(newest) = maps.pop() {
                // Without a new stage, the newest map follows the file.
                map.stage = newest.stage;
            }
            maps.push(map);
            if maps.len() > MAX_MAPS {
                // The map of the start stays.
                maps.remove(1);
            }
            last = Some(state);
            diagram.set(Diagram::Pages(PagesDiagram { name: member.name.clone(), maps: maps.clone() }));
        }
        sleep(INTERVAL).await;
    }
}

fn next_stage(before: FileState, now: FileState) -> Option<FileStage> {
    if now.version.inode != before.version.inode {
        // A defragmentation writes a new file.
        Some(FileStage::Defragmented)
    } else if now.compact_revision != before.compact_revision {
        Some(FileStage::Compacted)
    } else if now.live_keys + 1 < before.live_keys {
        // One key less does not count: each operation deletes its cluster lock.
        Some(FileStage::Deleted)
    } else {
        None
    }
}

/// Returns `None` if the file has not changed, or if the member changed it during the read.
fn read_page_map(db: &Path, last: Option<FileState>) -> Option<(FileState, FileMap)> {
    let (version, file) = open_db(db)?;
    if last.is_some_and(|last| last.version == version) {
        return None;
    }
    let contents = inspect(&file).ok()?;
    let state =
        FileState { version, compact_revision: compact_revision(&file), live_keys: contents.live_keys };
    let parts = contents.map.in_cells(MAP_PARTS).iter().map(percent_in_use).collect();
    let map = FileMap { stage: FileStage::Start, size: contents.size, in_use: contents.in_use, parts };
    let (version_after_read, _) = open_db(db)?;
    if version_after_read == version { Some((state, map)) } else { None }
}

fn percent_in_use(part: &PageMapSlot) -> u8 {
    u8::try_from(((part.pages() - part.free) * 100).div_ceil(part.pages().max(1))).unwrap_or(100)
}

fn open_db(db: &Path) -> Option<(FileVersion, Snapshot)> {
    let inode = fs::metadata(db).ok()?.ino();
    let file = Snapshot::open(db).ok()?;
    Some((FileVersion { inode, transaction: file.meta().txid }, file))
}

/// Asks two members for the same key in three ways.
async fn observe_reads(members: [ObservedMember; 2], diagram: DiagramSender) {
    let columns = members.iter().map(|m| MemberReads { name: m.name.clone(), ..MemberReads::default() });
    diagram.set(Diagram::Reads(columns.collect()));
    join_all(members.iter().enumerate().map(|(column, member)| ask_member(member, column, &diagram))).await;
}

async fn ask_member(member: &ObservedMember, column: usize, diagram: &DiagramSender) {
    let clients = join3(
        read_price(member, Consistency::Serializable, |answer| {
            change_reads(diagram, |reads| reads[column].serializable = answer);
        }),
        read_price(member, Consistency::Linearizable, |answer| {
            change_reads(diagram, |reads| reads[column].linearizable = answer);
        }),
        watch_price(member, |answer| change_reads(diagram, |reads| reads[column].watch = answer)),
    );
    Box::pin(clients).await;
}

fn change_reads(diagram: &DiagramSender, change: impl FnOnce(&mut [MemberReads])) {
    diagram.change(|diagram| {
        if let Diagram::Reads(reads) = diagram {
            change(reads);
        }
    });
}

async fn read_price(member: &ObservedMember, consistency: Consistency, show: impl Fn(ReadAnswer)) {
    loop {
        show(match async { member.connect().await?.read_text(PRICE_KEY, consistency).await }.await {
            Ok(Some((value, revision))) => ReadAnswer::Value(value, revision),
            Ok(None) => ReadAnswer::Failed("no such key".into()),
            Err(EtcdError::Timeout { .. }) => ReadAnswer::TimedOut,
            Err(error) => ReadAnswer::Failed(error.to_string().into()),
        });
        sleep(INTERVAL).await;
    }
}

/// A watch that has ended is not started again: the diagram must show that.
async fn watch_price(member: &ObservedMember, show: impl Fn(ReadAnswer)) {
    let mut start = 1;
    'watches: loop {
        let Ok(mut watch) = LabWatch::from(&member.dialer, &member.endpoint, PRICE_KEY, start).await else {
            sleep(INTERVAL).await;
            continue;
        };
        loop {
            match watch.next().await {
                LabWatchEvent::UpTo(value, revision) => show(ReadAnswer::Value(value, revision)),
                // In a sandbox, a compaction can be older than the diagram.
                LabWatchEvent::Compacted(revision) if start == 1 => {
                    start = revision;
                    continue 'watches;
                }
                LabWatchEvent::Compacted(_) | LabWatchEvent::Ended => break 'watches,
            }
        }
    }
    show(ReadAnswer::Failed("the watch has ended".into()));
}
