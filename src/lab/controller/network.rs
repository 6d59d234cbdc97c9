//! The network between the members of a lab. A proxy in front of each peer port (and client port, if needed)
//! can drop or delay traffic, also on open connections.
//!
//! The proxy must know which member dialled. Requests of etcd's `rafthttp` contain the sender's id
//! (`X-Server-From`), and a connection belongs to one process. The first request of a connection may be a
//! probe without the header, so the proxy reads on until it finds one. A forwarded lease call never has the
//! header. For a delay, the proxy asks the kernel which member owns its socket.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

use crate::host::has_socket_of_listener;
use crate::lab::scenario::ProxyMode;
use crate::model::MemberId;
use crate::os::task::{TaskGroup, spawn_blocking};
use crate::sandbox::free_ports;

/// A proxy checks this often whether its member has started.
const START_INTERVAL: Duration = Duration::from_millis(50);
/// A proxy checks this often whether its member has stopped, and also after the end of each connection.
const STOP_INTERVAL: Duration = Duration::from_secs(1);
/// The length of the queue of delayed data. If it is full, the sender must wait, as with a full TCP window.
const MAX_READS_IN_FLIGHT: usize = 256;

/// A peer has an index in the lab and an id that it sends.
type PeerId = (usize, MemberId);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct NetworkFaults {
    /// Members that have no connection to their peers. Each key is an index.
    cut_off: BTreeMap<usize, MemberId>,
    slow: BTreeMap<usize, (MemberId, Duration)>,
    /// Where the members that are or were slow listen for their peers.
    listeners: BTreeMap<MemberId, SocketAddr>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum PortKind {
    Peer,
    Client,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Requests,
    Responses,
}

struct ProxiedConnection {
    /// Index of the member behind the proxy.
    to: usize,
    /// Member that dialled, as soon as it is known. Clients never send an id.
    from: OnceLock<MemberId>,
    port: PortKind,
    client: SocketAddr,
}

impl ProxiedConnection {
    fn new(client: SocketAddr, to: usize, port: PortKind) -> Self {
        Self { to, from: OnceLock::new(), port, client }
    }

    fn learn_sender(&self, request: &[u8]) {
        if self.port == PortKind::Peer
            && self.from.get().is_none()
            && let Some(sender) = sender_id(request)
        {
            // The sender does not change.
            let _ = self.from.set(sender);
        }
    }

    /// On a host with many sockets, the search in `/proc` is slow. It must not delay the calls of healthy members.
    /// So it runs on another thread, and only once for each member: `checked` has those that are done.
    async fn learn_lease_sender(
        &self,
        request: &[u8],
        faults: &watch::Receiver<NetworkFaults>,
        checked: &mut BTreeSet<MemberId>,
    ) {
        if self.from.get().is_some() || !request.starts_with(b"POST /leases") {
            return;
        }
        let client = self.client;
        let listeners = faults.borrow().listeners.clone();
        for (id, listener) in listeners {
            if checked.insert(id)
                && spawn_blocking(move || has_socket_of_listener(client, listener)).await.unwrap_or(false)
            {
                let _ = self.from.set(id);
            }
        }
    }

    fn has_peer(&self, peer: PeerId) -> bool {
        self.to == peer.0 || self.from.get() == Some(&peer.1)
    }
}

impl NetworkFaults {
    fn blocks(&self, connection: &ProxiedConnection) -> bool {
        connection.port == PortKind::Peer
            && self.cut_off.iter().any(|(index, id)| connection.has_peer((*index, *id)))
    }

    fn delay(&self, connection: &ProxiedConnection) -> Option<Duration> {
        let slow = self.slow.iter().filter(|(index, (id, _))| connection.has_peer((**index, *id)));
        slow.map(|(_, (_, delay))| *delay).max()
    }
}

#[derive(Debug)]
pub(super) struct PortProxy {
    pub(super) address: String,
    to: usize,
    target: Arc<OnceLock<String>>,
    _task: TaskGroup,
}

/// Dropping it closes all connections.
#[derive(Debug)]
pub(super) struct LabNetwork {
    pub(super) peers: Vec<PortProxy>,
    /// Empty if there are no proxies for clients.
    pub(super) clients: Vec<PortProxy>,
    faults: watch::Sender<NetworkFaults>,
}

impl LabNetwork {
    /// The proxies have their addresses, but no target yet.
    pub(super) fn start(members: usize, mode: ProxyMode) -> io::Result<Self> {
        let mut network = Self { peers: Vec::new(), clients: Vec::new(), faults: watch::Sender::default() };
        for to in 0..members {
            network.peers.push(network.start_proxy(free_address()?, to, PortKind::Peer));
            if mode == ProxyMode::PeersAndClients {
                network.clients.push(network.start_proxy(free_address()?, to, PortKind::Client));
            }
        }
        Ok(network)
    }

    fn start_proxy(&self, address: String, to: usize, port: PortKind) -> PortProxy {
        let target = Arc::new(OnceLock::new());
        let task = serve(address.clone(), Arc::clone(&target), to, port, self.faults.subscribe());
        PortProxy { address, to, target, _task: TaskGroup::of(task) }
    }

    /// Puts a proxy on the peer address of a member that joins. Returns where the member must listen.
    pub(super) fn add_peer(&mut self, member: usize, address: &str) -> io::Result<String> {
        let target = free_address()?;
        let proxy = self.start_proxy(address.to_owned(), member, PortKind::Peer);
        proxy.set_target(&target);
        self.peers.retain(|other| other.address != address);
        self.peers.push(proxy);
        Ok(target)
    }

    /// Cuts a member off from its peers. Clients still reach it.
    pub(super) fn cut_off(&self, member: usize, id: MemberId) {
        self.faults.send_modify(|faults| _ = faults.cut_off.insert(member, id));
    }

    pub(super) fn slow(&self, member: usize, id: MemberId, delay: Duration) {
        let proxy = self.peers.iter().rfind(|proxy| proxy.to == member);
        let listener = proxy.and_then(|proxy| proxy.target.get()?.parse().ok());
        self.faults.send_modify(|faults| {
            faults.slow.insert(member, (id, delay));
            faults.listeners.extend(listener.map(|listener| (id, listener)));
        });
    }

    pub(super) fn is_cut_off(&self, member: usize) -> bool {
        self.faults.borrow().cut_off.contains_key(&member)
    }

    pub(super) fn is_slow(&self, member: usize) -> bool {
        self.faults.borrow().slow.contains_key(&member)
    }

    /// Removes the faults of this member. Returns whether there were any.
    pub(super) fn clear_faults(&self, member: usize) -> bool {
        self.faults.send_if_modified(|faults| {
            let was_cut_off = faults.cut_off.remove(&member).is_some();
            faults.slow.remove(&member).is_some() || was_cut_off
        })
    }
}

fn free_address() -> io::Result<String> {
    Ok(format!("127.0.0.1:{}", free_ports(1)?[0]))
}

/// Listens only while the member listens. An open port would make a stopped member look like a running one.
async fn serve(
    address: String,
    target: Arc<OnceLock<String>>,
    to: usize,
    port: PortKind,
    faults: watch::Receiver<NetworkFaults>,
) {
    // A member that shuts down closes its port before its connections.
    let mut connections = JoinSet::new();
    loop {
        sleep(START_INTERVAL).await;
        let Some(target) = target.get() else { continue };
        if TcpStream::connect(target).await.is_err() {
            continue;
        }
        let Ok(listener) = TcpListener::bind(&address).await else { continue };
        loop {
            tokio::select! {
                Ok((stream, client)) = listener.accept() => {
                    let connection = ProxiedConnection::new(client, to, port);
                    connections.spawn(forward(stream, target.clone(), connection, faults.clone()));
                    continue;
                }
                Some(_) = connections.join_next() => {}
                () = sleep(STOP_INTERVAL) => {}
            }
            if TcpStream::connect(target).await.is_err() {
                break;
            }
        }
    }
}

impl PortProxy {
    /// Sets the real address of the member. It is set only once.
    pub(super) fn set_target(&self, address: &str) {
        let _ = self.target.set(address.to_owned());
    }
}

async fn forward(
    from: TcpStream,
    target: String,
    connection: ProxiedConnection,
    mut faults: watch::Receiver<NetworkFaults>,
) -> io::Result<()> {
    let server = TcpStream::connect(&target).await?;
    // As in etcd. Otherwise the kernel would hold small messages back.
    server.set_nodelay(true)?;
    from.set_nodelay(true)?;
    let (from_client, to_client) = from.into_split();
    let (from_server, to_server) = server.into_split();
    let requests = copy(from_client, to_server, faults.clone(), &connection, Direction::Requests);
    let responses = copy(from_server, to_client, faults.clone(), &connection, Direction::Responses);
    let blocked = async {
        // As in a network that drops packets: nothing passes until the fault is removed. Lost data cannot be
        // repeated, so the sender must reconnect.
        let _ = faults.wait_for(|t| t.blocks(&connection)).await;
        let _ = faults.wait_for(|t| !t.blocks(&connection)).await;
    };
    tokio::select! {
        () = blocked => Ok(()),
        ended = futures_util::future::try_join(requests, responses) => ended.map(drop),
    }
}

/// Reads `X-Server-From` in a request of `rafthttp`.
fn sender_id(head: &[u8]) -> Option<MemberId> {
    let text = String::from_utf8_lossy(head);
    let mut headers = text.lines().filter_map(|line| line.split_once(':'));
    let (_, value) = headers.find(|(name, _)| name.eq_ignore_ascii_case("x-server-from"))?;
    u64::from_str_radix(value.trim(), 16).ok().map(MemberId)
}

/// Continues to read while earlier data is delayed. Otherwise the delays of several messages would add up.
async fn copy(
    mut from: impl AsyncRead + Unpin,
    to: impl AsyncWrite + Unpin,
    faults: watch::Receiver<NetworkFaults>,
    connection: &ProxiedConnection,
    direction: Direction,
) -> io::Result<()> {
    let (sender, in_flight) = mpsc::channel(MAX_READS_IN_FLIGHT);
    let mut delivery = pin!(deliver(in_flight, to, faults.clone(), connection));
    let read = async move {
        let mut bytes = vec![0; 32 << 10];
        let mut checked_members = BTreeSet::new();
        loop {
            let n = from.read(&mut bytes).await?;
            if direction == Direction::Requests {
                connection.learn_sender(&bytes[..n]);
                connection.learn_lease_sender(&bytes[..n], &faults, &mut checked_members).await;
            }
            if n == 0 || sender.send((Instant::now(), bytes[..n].to_vec())).await.is_err() {
                return Ok(());
            }
        }
    };
    tokio::select! {
        delivered = &mut delivery => delivered,
        // After a read error, such as a TCP reset, the data in the queue must still be delivered.
        read = read => delivery.await.and(read),
    }
}

async fn deliver(
    mut in_flight: mpsc::Receiver<(Instant, Vec<u8>)>,
    mut to: impl AsyncWrite + Unpin,
    mut faults: watch::Receiver<NetworkFaults>,
    connection: &ProxiedConnection,
) -> io::Result<()> {
    while let Some((read_at, bytes)) = in_flight.recv().await {
        let delay = faults.borrow_and_update().delay(connection);
        if let Some(delay) = delay {
            // The delay ends as soon as the fault is removed.
            let is_removed = faults.wait_for(|t| t.delay(connection).is_none());
            let _ = timeout_at(read_at + delay, is_removed).await;
        }
        let _ = faults.wait_for(|t| !t.blocks(connection)).await;
        to.write_all(&bytes).await?;
    }
    to.shutdown().await
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn id(index: usize) -> MemberId {
        MemberId(index as u64 + 10)
    }

    fn connection(to: usize, from: Option<usize>, port: PortKind) -> ProxiedConnection {
        let connection = ProxiedConnection::new(([127, 0, 0, 1], 0).into(), to, port);
        from.map(|from| connection.from.set(id(from)));
        connection
    }

    #[test]
    fn sender_is_read_from_a_peer_request() {
        let head = b"GET /raft/stream/msgappv2/8e9e05c52164694d HTTP/1.1\r\nHost: x\r\nX-Server-From: fd422379fda50e48\r\n\r\n";
        assert_eq!(sender_id(head), Some(MemberId(0xfd42_2379_fda5_0e48)));
        assert_eq!(sender_id(b"GET /version HTTP/1.1\r\nHost: x\r\n\r\n"), None);
    }

    #[tokio::test]
    async fn delayed_message_does_not_hold_up_the_next_and_all_arrive_in_order() {
        let slow = [(0, (id(0), Duration::from_hours(1)))].into();
        let faults = watch::Sender::new(NetworkFaults { slow, ..NetworkFaults::default() });
        let connection = connection(0, None, PortKind::Client);
        // The client can write a byte only after the proxy has read the one before.
        let (mut client, from) = tokio::io::duplex(1);
        let (to, mut server) = tokio::io::duplex(64);
        let send_and_repair = async {
            client.write_all(b"raft").await?;
            client.shutdown().await?;
            assert_eq!(server.read_u8().now_or_never().map(Result::ok), None, "all bytes are delayed");
            faults.send_replace(NetworkFaults::default());
            Ok(())
        };
        let copy = copy(from, to, faults.subscribe(), &connection, Direction::Requests);
        let both = futures_util::future::try_join(copy, send_and_repair);
        tokio::time::timeout(Duration::from_mins(1), both).await.unwrap().unwrap();
        let mut received = Vec::new();
        server.read_to_end(&mut received).await.unwrap();
        assert_eq!(received, b"raft");
    }

    #[test]
    fn faults_of_a_member_apply_to_all_its_connections() {
        let cut_off = NetworkFaults { cut_off: [(1, id(1))].into(), ..NetworkFaults::default() };
        assert!(
            cut_off.blocks(&connection(1, Some(0), PortKind::Peer))
                && cut_off.blocks(&connection(0, Some(1), PortKind::Peer))
        );
        assert!(!cut_off.blocks(&connection(0, Some(2), PortKind::Peer)));
        assert!(!cut_off.blocks(&connection(1, None, PortKind::Client)), "clients reach it");
        let slow =
            NetworkFaults { slow: [(2, (id(2), Duration::from_secs(1)))].into(), ..NetworkFaults::default() };
        assert!(
            slow.delay(&connection(2, None, PortKind::Client)).is_some()
                && slow.delay(&connection(0, Some(2), PortKind::Peer)).is_some()
        );
        assert!(slow.delay(&connection(0, None, PortKind::Client)).is_none());
    }
}
