//! The clients of etcd-client, with only the calls that change nothing.
//! Every other call needs [`ReadOnly::unlock`], and so a [`Permit`]. Add a call here only if it reads.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use etcd_client::{
    AuthClient, Channel, Client, ClusterClient, ConnectOptions, Error, GetOptions, GetResponse,
    HashKvResponse, KvClient, LeaseClient, LeaseLeasesResponse, LeaseTimeToLiveOptions,
    LeaseTimeToLiveResponse, MaintenanceClient, MemberListResponse, RoleGetResponse, SnapshotStreaming,
    StatusResponse, UserGetResponse, UserListResponse, WatchClient,
};
use futures_util::TryFutureExt;

use crate::etcd::error::EtcdError;
use crate::etcd::permit::Permit;
use crate::model::{ClusterId, MemberId};

/// Keys are read on many connections, and all of them belong to this process.
static OWN_READS: Mutex<BTreeMap<MemberId, u64>> = Mutex::new(BTreeMap::new());

/// Returns the number of `Range` calls of this process that the member has answered.
pub(crate) fn own_reads(member: MemberId) -> u64 {
    OWN_READS.lock().unwrap_or_else(PoisonError::into_inner).get(&member).copied().unwrap_or(0)
}

fn count_own_read(response: &GetResponse) {
    if let Some(header) = response.header() {
        let mut reads = OWN_READS.lock().unwrap_or_else(PoisonError::into_inner);
        *reads.entry(MemberId(header.member_id())).or_default() += 1;
    }
}

#[derive(Clone)]
pub(in crate::etcd) struct ReadOnly<C>(C);

impl ReadOnly<Client> {
    #[expect(clippy::disallowed_methods, reason = "the client stays in the private field")]
    pub(super) async fn connect(channel: Channel, login: ConnectOptions) -> Result<Self, Error> {
        Client::from_channel(channel, Some(login)).await.map(Self)
    }

    /// Returns the client with all calls, if the permit belongs to `cluster`.
    pub(super) fn unlock(&self, permit: &Permit, cluster: Option<ClusterId>) -> Result<&Client, EtcdError> {
        if !permit.covers(cluster) {
            let reason = "the confirmed plan is for another cluster".to_owned();
            return Err(EtcdError::Unreachable { reason }.not_sent());
        }
        Ok(&self.0)
    }

    pub(super) fn refresh_token(&self) -> impl Future<Output = Result<(), Error>> {
        self.0.refresh_token()
    }

    pub fn kv(&self) -> ReadOnly<KvClient> {
        ReadOnly(self.0.kv_client())
    }

    pub fn cluster(&self) -> ReadOnly<ClusterClient> {
        ReadOnly(self.0.cluster_client())
    }

    pub fn leases(&self) -> ReadOnly<LeaseClient> {
        ReadOnly(self.0.lease_client())
    }

    pub fn maintenance(&self) -> ReadOnly<MaintenanceClient> {
        ReadOnly(self.0.maintenance_client())
    }

    pub fn auth(&self) -> ReadOnly<AuthClient> {
        ReadOnly(self.0.auth_client())
    }

    /// No call of this client changes anything.
    pub fn watch(&self) -> WatchClient {
        self.0.watch_client()
    }
}

impl ReadOnly<KvClient> {
    pub fn max_decoding_message_size(self, limit: usize) -> Self {
        Self(self.0.max_decoding_message_size(limit))
    }

    pub fn get(
        &mut self,
        key: impl Into<Vec<u8>>,
        options: Option<GetOptions>,
    ) -> impl Future<Output = Result<GetResponse, Error>> {
        self.0.get(key, options).inspect_ok(count_own_read)
    }
}

impl ReadOnly<ClusterClient> {
    pub fn member_list(&mut self) -> impl Future<Output = Result<MemberListResponse, Error>> {
        self.0.member_list()
    }
}

impl ReadOnly<LeaseClient> {
    pub fn leases(&mut self) -> impl Future<Output = Result<LeaseLeasesResponse, Error>> {
        self.0.leases()
    }

    pub fn time_to_live(
        &mut self,
        id: i64,
        options: Option<LeaseTimeToLiveOptions>,
    ) -> impl Future<Output = Result<LeaseTimeToLiveResponse, Error>> {
        self.0.time_to_live(id, options)
    }
}

impl ReadOnly<MaintenanceClient> {
    pub fn status(&mut self) -> impl Future<Output = Result<StatusResponse, Error>> {
        self.0.status()
    }

    pub fn hash_kv(&mut self, revision: i64) -> impl Future<Output = Result<HashKvResponse, Error>> {
        self.0.hash_kv(revision)
    }

    pub fn snapshot(&mut self) -> impl Future<Output = Result<SnapshotStreaming, Error>> {
        self.0.snapshot()
    }
}

impl ReadOnly<AuthClient> {
    pub fn user_list(&mut self) -> impl Future<Output = Result<UserListResponse, Error>> {
        self.0.user_list()
    }

    pub fn user_get(&mut self, name: &str) -> impl Future<Output = Result<UserGetResponse, Error>> {
        self.0.user_get(name)
    }

    pub fn role_get(&mut self, name: &str) -> impl Future<Output = Result<RoleGetResponse, Error>> {
        self.0.role_get(name)
    }
}
