//! Decides whether a context or endpoints lead to the cluster whose member is restored.
//!
//! They count as another cluster's only if an earlier run has seen a cluster behind them, and none of these is true:
//! 1. One of the endpoints is a client URL of the member.
//! 2. That cluster has the id in the member's WAL.
//! 3. The member has no WAL, and that cluster has the id of the snapshot, or a member with this name.
//!
//! Example: the current context is prod, and `--data-dir` is that of stage. The printed `member add` names the
//! client URL of the member, because with the context it would join a host of stage to prod.

use itertools::Itertools;

use super::target::MemberRestore;
use crate::config::Settings;
use crate::host::data::restore::resolve;
use crate::model::endpoint::parse_urls;
use crate::model::{ClusterId, ConnectionFlags, Endpoint, MemberId};
use crate::poll::memory::{Memory, memory_of_selected_cluster};
use crate::snapshot::{Snapshot, read_wal_ids, stored_members};

impl MemberRestore {
    /// Takes the flags of another cluster out of the printed commands. Returns the id of that cluster.
    pub fn avoid_other_cluster(&mut self, settings: &Settings) -> Option<ClusterId> {
        let memory = memory_of_selected_cluster(settings)?;
        let wal_ids = self.old_wal_ids();
        let is_own = match wal_ids {
            Some((cluster, _)) => memory.has_seen(cluster),
            None => self.is_of_snapshot(&memory) || self.has_own_name(&memory),
        };
        if is_own {
            return None;
        }
        // The memory of this host follows a data directory. Its endpoints are not named in commands.
        let data = self.untouched_member.as_ref().map_or(&self.data, |member| &member.data);
        if settings.is_for_this_host()
            && memory.data_dir.as_ref().is_none_or(|path| resolve(path) == data.path)
        {
            return None;
        }
        let own_urls = self.own_client_urls(wal_ids.map(|(_, member)| member));
        if settings.endpoints.value.iter().any(|used| own_urls.iter().any(|own| own.same_address(used))) {
            return None;
        }
        let own = if own_urls.is_empty() {
            ConnectionFlags::unknown()
        } else {
            ConnectionFlags::of_endpoints(&own_urls.iter().map(Endpoint::raw).join(","))
        };
        self.request.connection = ConnectionFlags { is_sudo: self.request.connection.is_sudo, ..own };
        self.request.peer_check.context = None;
        Some(memory.record.cluster_id)
    }

    /// `wal` is the cluster id in the old WAL. It can be that of an empty cluster that etcd has started after
    /// a loss, or that of an earlier restore which no poll has seen.
    pub(super) fn replaces(&self, memory: &Memory, wal: Option<ClusterId>) -> bool {
        match wal {
            _ if self.is_of_snapshot(memory) => true,
            Some(cluster) => memory.has_seen(cluster) || memory.restored_id == Some(cluster),
            None => self.has_own_name(memory),
        }
    }

    pub(super) fn old_wal_ids(&self) -> Option<(ClusterId, MemberId)> {
        match &self.untouched_member {
            Some(member) => read_wal_ids(&member.wal),
            None => read_wal_ids(&self.wal()),
        }
    }

    fn is_of_snapshot(&self, memory: &Memory) -> bool {
        match self.metadata.as_ref().and_then(|metadata| metadata.cluster_id) {
            Some(cluster) => memory.has_seen(cluster),
            None => {
                memory.record.members.iter().any(|(id, _)| self.former_members.iter().any(|m| m.id == *id))
            }
        }
    }

    fn has_own_name(&self, memory: &Memory) -> bool {
        memory.record.members.iter().any(|(_, name)| name.raw() == self.name)
    }

    /// A name proves nothing: the snapshot can be of another cluster with the same names.
    fn own_client_urls(&self, own_id: Option<MemberId>) -> Vec<Endpoint> {
        let data = self.untouched_member.as_ref().map_or(&self.data, |member| &member.data);
        let db = Snapshot::open(&data.database()).ok();
        let old_members = db.and_then(|db| stored_members(&db).ok()).unwrap_or_default();
        for m in old_members.iter().chain(&self.former_members) {
            let has_peer_url = m.peer_urls.iter().any(|url| self.peer_urls.split(',').contains(&url.raw()));
            if (has_peer_url || Some(m.id) == own_id) && !m.client_urls.is_empty() {
                return parse_urls(&m.client_urls);
            }
        }
        Vec::new()
    }
}
