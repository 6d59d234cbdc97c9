//! What the tasks of all diagrams need.

use std::path::PathBuf;
use std::time::Duration;

use jiff::Timestamp;
use tokio::sync::watch;

use crate::etcd::lab_client::LIMIT;
use crate::etcd::{Connection, Dialer, EtcdError};
use crate::host::data::directory::DataDir;
use crate::lab::view::diagram::Diagram;
use crate::model::{Endpoint, MemberStatus};
use crate::os::task::spawn_blocking;
use crate::sandbox::{Sandbox, SandboxMember};
use crate::snapshot::{WalPut, WalTail};

/// Most diagrams are read this often.
pub(super) const INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone, Debug)]
pub(super) struct ObservedMember {
    pub(super) name: String,
    pub(super) endpoint: Endpoint,
    pub(super) dialer: Dialer,
    pub(super) db: PathBuf,
    pub(super) wal: PathBuf,
    pub(super) log: PathBuf,
    pub(super) is_cut_off: bool,
    /// What keeps it from its peers, such as `hung`, and since when.
    pub(super) fault: Option<(Timestamp, &'static str)>,
}

impl ObservedMember {
    pub(super) fn new(cluster: &Sandbox, member: &SandboxMember) -> Self {
        let data = DataDir { path: cluster.directory().join(&member.name) };
        let name = member.name.clone();
        let endpoint = member.client.clone();
        let dialer = cluster.dialer().clone();
        Self {
            name,
            endpoint,
            dialer,
            db: data.database(),
            wal: data.wal(),
            log: member.log_path(),
            is_cut_off: false,
            fault: None,
        }
    }

    pub(super) async fn connect(&self) -> Result<Connection, EtcdError> {
        Box::pin(self.dialer.connect(&self.endpoint)).await
    }

    pub(super) async fn status(&self) -> Option<(MemberStatus, Connection)> {
        let connection = self.connect().await.ok()?;
        Some((connection.status(LIMIT).await.ok()?, connection))
    }

    /// Returns the wanted puts that the WAL has got since the last call with this `tail`.
    pub(super) async fn read_puts(&self, tail: &mut WalTail, is_wanted: fn(&WalPut) -> bool) -> Vec<WalPut> {
        let wal = self.wal.clone();
        let mut moved = std::mem::take(tail);
        let read = spawn_blocking(move || (moved.read_puts(&wal, is_wanted), moved));
        let (puts, moved) = read.await.unwrap_or_default();
        *tail = moved;
        puts
    }
}

/// The current members of the lab.
pub(super) type ObservedMembers = watch::Receiver<Vec<ObservedMember>>;

pub(super) async fn find_leader(members: &ObservedMembers) -> Option<(ObservedMember, Connection)> {
    let members = members.borrow().clone();
    for member in members {
        if let Some((status, connection)) = member.status().await
            && status.leader == Some(status.member_id)
        {
            return Some((member, connection));
        }
    }
    None
}

/// Receivers are woken only by a real change, because the recording of the lab stores each one.
#[derive(Clone, Debug, Default)]
pub(super) struct DiagramSender(watch::Sender<Option<Diagram>>);

impl DiagramSender {
    pub(super) fn subscribe(&self) -> watch::Receiver<Option<Diagram>> {
        self.0.subscribe()
    }

    pub(super) fn current(&self) -> Option<Diagram> {
        self.0.borrow().clone()
    }

    pub(super) fn set(&self, diagram: Diagram) {
        self.0.send_if_modified(|current| current.replace(diagram) != *current);
    }

    pub(super) fn clear(&self) {
        self.0.send_replace(None);
    }

    /// Does nothing before the first [`Self::set`].
    pub(super) fn change(&self, change: impl FnOnce(&mut Diagram)) {
        self.0.send_if_modified(|current| {
            let before = current.clone();
            current.as_mut().map(change);
            before != *current
        });
    }
}
