//! A fake etcd server that can send responses that a real one rarely sends.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use etcd_client::proto::{
    PbAlarmRequest, PbAlarmResponse, PbClusterServer, PbClusterService, PbDefragmentRequest,
    PbDefragmentResponse, PbDowngradeRequest, PbDowngradeResponse, PbHashKvRequest, PbHashKvResponse,
    PbHashRequest, PbHashResponse, PbMaintenanceServer, PbMaintenanceService, PbMember, PbMemberAddRequest,
    PbMemberAddResponse, PbMemberListRequest, PbMemberListResponse, PbMemberPromoteRequest,
    PbMemberPromoteResponse, PbMemberRemoveRequest, PbMemberRemoveResponse, PbMemberUpdateRequest,
    PbMemberUpdateResponse, PbMoveLeaderRequest, PbMoveLeaderResponse, PbResponseHeader, PbSnapshotRequest,
    PbSnapshotResponse, PbStatusRequest, PbStatusResponse,
};
use tokio::net::TcpListener;
use tokio_stream::{Stream, StreamExt};
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status};

/// The responses of the fake server. `None` for `status` or `members`: it never responds to this call.
#[derive(Clone, Default)]
pub struct FakeReplies {
    pub status: Option<Result<PbStatusResponse, Status>>,
    pub members: Option<Result<PbMemberListResponse, Status>>,
    /// How many of the next `Status` calls fail, like calls through a proxy whose member has just stopped.
    pub lost_status_calls: Arc<AtomicUsize>,
    /// The number of `MemberList` calls so far.
    pub member_list_requests: Arc<AtomicUsize>,
    /// The delay of each response.
    pub delay: Duration,
    /// The chunks of the `Snapshot` stream.
    pub snapshot: Vec<Vec<u8>>,
    /// The size that the stream announces. Default: the real size.
    pub announced_snapshot_size: Option<usize>,
    /// After the last chunk, the stream stays open and sends nothing.
    pub is_snapshot_stalled: bool,
    /// Revision and raft index increase by this number per second since this time, as if clients were writing.
    pub write_rate: Option<(Instant, f64)>,
}

impl FakeReplies {
    /// A healthy cluster of one member, for tests of keys and dialogs.
    pub fn single_member() -> Self {
        let status = PbStatusResponse {
            header: Some(header(1, 0xc1c1)),
            version: "3.7.3".into(),
            leader: 1,
            raft_index: 9,
            raft_applied_index: 9,
            raft_term: 2,
            db_size: 8_192,
            db_size_in_use: 4_096,
            db_size_quota: 2 << 30,
            ..PbStatusResponse::default()
        };
        let member = PbMember { id: 1, name: "m1".into(), ..PbMember::default() };
        let members = PbMemberListResponse { header: None, members: vec![member] };
        Self { status: Some(Ok(status)), members: Some(Ok(members)), ..Self::default() }
    }
}

/// The header of a response.
pub fn header(member_id: u64, cluster_id: u64) -> PbResponseHeader {
    PbResponseHeader { cluster_id, member_id, revision: 7, raft_term: 2 }
}

/// A running fake server. It stops when it is dropped.
pub struct FakeEtcd {
    pub address: String,
    task: tokio::task::JoinHandle<()>,
}

impl FakeEtcd {
    pub async fn start(replies: FakeReplies) -> Self {
        Self::start_on(TcpListener::bind("127.0.0.1:0").await.unwrap(), replies)
    }

    /// Starts on a listener whose address the caller already knows.
    pub fn start_on(listener: TcpListener, replies: FakeReplies) -> Self {
        let address = listener.local_addr().unwrap().to_string();
        let service = FakeService(Arc::new(replies));
        let task = tokio::spawn(async move {
            Server::builder()
                .add_service(PbMaintenanceServer::new(service.clone()))
                .add_service(PbClusterServer::new(service))
                .serve_with_incoming(TcpIncoming::from(listener))
                .await
                .unwrap();
        });
        Self { address, task }
    }
}

impl Drop for FakeEtcd {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[derive(Clone)]
struct FakeService(Arc<FakeReplies>);

type FakeReply<T> = Result<Response<T>, Status>;

fn unsupported<T>() -> FakeReply<T> {
    Err(Status::unimplemented("not supported by the fake server"))
}

async fn reply<T: Clone>(delay: Duration, response: Option<&Result<T, Status>>) -> FakeReply<T> {
    tokio::time::sleep(delay).await;
    match response {
        None => std::future::pending().await,
        Some(response) => response.clone().map(Response::new),
    }
}

#[tonic::async_trait]
impl PbMaintenanceService for FakeService {
    async fn status(&self, _: Request<PbStatusRequest>) -> FakeReply<PbStatusResponse> {
        let lost = &self.0.lost_status_calls;
        if lost.try_update(Ordering::SeqCst, Ordering::SeqCst, |n| n.checked_sub(1)).is_ok() {
            return Err(Status::unavailable("transport is closing"));
        }
        let mut response = reply(self.0.delay, self.0.status.as_ref()).await?;
        if let Some((since, rate)) = self.0.write_rate {
            #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // a test is not that long
            let more = (since.elapsed().as_secs_f64() * rate) as u32;
            let status = response.get_mut();
            status.raft_index += u64::from(more);
            status.raft_applied_index += u64::from(more);
            if let Some(header) = &mut status.header {
                header.revision += i64::from(more);
            }
        }
        Ok(response)
    }
    async fn alarm(&self, _: Request<PbAlarmRequest>) -> FakeReply<PbAlarmResponse> {
        unsupported()
    }
    async fn defragment(&self, _: Request<PbDefragmentRequest>) -> FakeReply<PbDefragmentResponse> {
        unsupported()
    }
    async fn hash(&self, _: Request<PbHashRequest>) -> FakeReply<PbHashResponse> {
        unsupported()
    }
    async fn hash_kv(&self, _: Request<PbHashKvRequest>) -> FakeReply<PbHashKvResponse> {
        std::future::pending().await
    }
    type SnapshotStream = Pin<Box<dyn Stream<Item = Result<PbSnapshotResponse, Status>> + Send>>;
    async fn snapshot(&self, _: Request<PbSnapshotRequest>) -> FakeReply<Self::SnapshotStream> {
        // Like etcd, this does not count the checksum at the end.
        let size = self.0.snapshot.iter().map(Vec::len).sum::<usize>().saturating_sub(32);
        let mut left = self.0.announced_snapshot_size.unwrap_or(size);
        let message = move |blob: Vec<u8>| {
            left = left.saturating_sub(blob.len());
            Ok(PbSnapshotResponse { remaining_bytes: left as u64, blob, ..PbSnapshotResponse::default() })
        };
        let messages = tokio_stream::iter(self.0.snapshot.clone()).map(message);
        Ok(Response::new(if self.0.is_snapshot_stalled {
            Box::pin(messages.chain(tokio_stream::pending()))
        } else {
            Box::pin(messages)
        }))
    }
    async fn move_leader(&self, _: Request<PbMoveLeaderRequest>) -> FakeReply<PbMoveLeaderResponse> {
        unsupported()
    }
    async fn downgrade(&self, _: Request<PbDowngradeRequest>) -> FakeReply<PbDowngradeResponse> {
        unsupported()
    }
}

#[tonic::async_trait]
impl PbClusterService for FakeService {
    async fn member_list(&self, _: Request<PbMemberListRequest>) -> FakeReply<PbMemberListResponse> {
        self.0.member_list_requests.fetch_add(1, Ordering::SeqCst);
        reply(self.0.delay, self.0.members.as_ref()).await
    }
    async fn member_add(&self, _: Request<PbMemberAddRequest>) -> FakeReply<PbMemberAddResponse> {
        unsupported()
    }
    async fn member_remove(&self, _: Request<PbMemberRemoveRequest>) -> FakeReply<PbMemberRemoveResponse> {
        unsupported()
    }
    async fn member_update(&self, _: Request<PbMemberUpdateRequest>) -> FakeReply<PbMemberUpdateResponse> {
        unsupported()
    }
    async fn member_promote(&self, _: Request<PbMemberPromoteRequest>) -> FakeReply<PbMemberPromoteResponse> {
        unsupported()
    }
}
