//! Asks the members that this host knows whether they run, in which cluster, and with a leader.
//!
//! A member that has started without a quorum answers no client, but it answers at its peer URL.
//! No password is sent there: the URLs come from files and from members of other clusters, and etcd issues no
//! token without a quorum.

use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::future::{join, join_all};

use super::endpoint::peer_port::PeerPort;
use super::known_members::{self, read_json, write_json};
use super::memory::state_of_this_host;
use crate::config::{Settings, snapshot_dir, state_directory};
use crate::etcd::http::HttpConnection;
use crate::etcd::probe::{port_state, probe_peer_port};
use crate::etcd::{Connection, ConnectionOptions, Dialer, TlsFiles};
use crate::host::RememberedState;
use crate::model::endpoint::is_loopback_url;
use crate::model::host::local_etcd::PeerCredentials;
use crate::model::host::peer_probe::PortState;
use crate::model::host::repair::{OwnRole, PeerState, RepairEvidence, RunningEtcd};
use crate::model::installation::LocalContainer;
use crate::model::membership::MemberRecord;
use crate::model::{ClusterId, ClusterView, Endpoint, MemberStatus, UntrustedText, WriteSample};
use crate::os::mounts;

const REPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// The path is relative to the state directory of etcdtop.
const DIRECTORIES_FILE: &str = "snapshot-directories.json";
const MAX_DIRECTORIES: usize = 8;

/// The settings for a peer check. The default has no certificates and no memory.
#[derive(Clone, Debug, Default)]
pub struct PeerCheckOptions {
    client: ConnectionOptions,
    known_members: Vec<MemberRecord>,
    snapshot_directory: Option<PathBuf>,
}

impl PeerCheckOptions {
    /// Takes the TLS files of the settings, but no user and no password.
    pub fn new(settings: &Settings) -> Self {
        let tls = TlsFiles {
            cacert: settings.cacert.as_ref().map(|path| path.value.clone()),
            cert: settings.cert.as_ref().map(|path| path.value.clone()),
            key: settings.key.as_ref().map(|path| path.value.clone()),
            ..TlsFiles::default()
        };
        let insecure_skip_verify = settings.insecure_skip_tls_verify.value;
        Self {
            client: ConnectionOptions { tls, insecure_skip_verify, ..ConnectionOptions::default() },
            known_members: known_members::recall(settings).into_iter().map(Into::into).collect(),
            // The default directory exists only after the first snapshot.
            snapshot_directory: Some(snapshot_dir(settings)).filter(|path| {
                settings.snapshot_dir.is_some() || !mounts::is_responding(path) || path.exists()
            }),
        }
    }

    /// Reads the memory of earlier runs.
    /// Its cluster is that of the first etcd of this host, so `is_first` must say whether this is meant.
    pub fn memory(&self, is_first: bool) -> RememberedState {
        let mut snapshot_directories =
            state_directory().map(|state| saved_directories(&state)).unwrap_or_default();
        snapshot_directories.extend(self.snapshot_directory.clone());
        if !is_first {
            return RememberedState { snapshot_directories, ..RememberedState::default() };
        }
        RememberedState { members: self.known_members.clone(), snapshot_directories, ..state_of_this_host() }
    }

    /// Asks all peers at once, and sets their states. Each call has a timeout of two seconds.
    pub async fn ask_peers(&self, evidence: &mut RepairEvidence, credentials: Option<&PeerCredentials>) {
        let needs_data =
            !evidence.own.has_quorum || evidence.has_lost_data() || evidence.unused_data.is_some();
        let writes = if needs_data { &evidence.writes[..] } else { &[] };
        let asked = evidence
            .peers
            .iter()
            .map(|peer| self.ask_member(&peer.record, &evidence.containers, writes, credentials));
        let states = join_all(asked).await;
        for state in &states {
            let PeerState::Running(etcd) = state else { continue };
            etcd.members.iter().for_each(|member| evidence.correct_role(member));
        }
        for (peer, state) in evidence.peers.iter_mut().zip(states) {
            peer.state = state;
        }
    }

    /// Asks the etcd of this host whether it has a leader. Its process must run.
    pub async fn ask_own_member(&self, evidence: &mut RepairEvidence, credentials: Option<&PeerCredentials>) {
        let own = &mut evidence.own;
        let status = self.ask_clients(&own.client_urls, credentials).await.map(|reply| reply.status);
        let status = status.filter(|status| Some(status.member_id) == own.id);
        own.has_quorum = own.role == OwnRole::Voter && status.is_some_and(|status| status.leader.is_some());
    }

    async fn ask_member(
        &self,
        record: &MemberRecord,
        containers: &[LocalContainer],
        writes: &[WriteSample],
        credentials: Option<&PeerCredentials>,
    ) -> PeerState {
        let port = probe_peer_port(&record.peer_urls).await;
        let mut etcd = RunningEtcd { is_peer_port_closed: port != PortState::Open, ..RunningEtcd::default() };
        if port == PortState::Open
            && let Some((cluster_id, members)) = self.ask_peer_urls(&record.peer_urls, credentials).await
        {
            etcd.cluster_id = Some(cluster_id);
            etcd.members = members;
        }
        let entry = etcd.members.iter().find(|m| m.has_peer_url(&record.peer_urls));
        let entry = entry.or_else(|| etcd.members.iter().find(|m| m.name == record.name)).unwrap_or(record);
        // A loopback address of a member on another host would lead to the etcd of this host.
        let is_on_this_host = record.peer_urls.iter().any(is_loopback_url);
        let mut urls = entry.client_urls.clone();
        urls.retain(|url| is_on_this_host || !is_loopback_url(url));
        // The URLs of a container may work only in its network.
        let container = containers.iter().find(|c| !c.has_host_network && record.has_peer_url(&c.peer_urls));
        urls.extend(
            container.filter(|c| c.is_running).and_then(|c| Some(c.client_url.as_ref()?.raw().into())),
        );
        etcd.is_peer_port_closed &= container.is_none();
        let is_cut_off = async { etcd.is_peer_port_closed && has_only_client_port_open(record).await };
        let (reply, is_cut_off) = join(self.ask_clients(&urls, credentials), Box::pin(is_cut_off)).await;
        if is_cut_off && reply.is_none() {
            return PeerState::Running(etcd);
        }
        match (reply.filter(|reply| reply.is_from(entry)), port) {
            (Some(reply), _) => {
                // Another cluster may have the address now, and must not get the names of keys.
                if reply.status.member_id == record.id
                    || etcd.members.iter().chain(&reply.members).any(|m| m.name == record.name)
                {
                    etcd.has_lost_writes = compare_history(&reply.connection, writes).await;
                }
                let ClientReply { status, members, .. } = reply;
                etcd.cluster_id = Some(status.cluster_id);
                etcd.has_leader = (!status.is_learner).then_some(status.leader.is_some());
                etcd.revision = Some(status.revision);
                etcd.has_alarm = status.alarms().next().is_some();
                if !members.is_empty() {
                    etcd.members = members;
                }
                PeerState::Running(etcd)
            }
            // An etcd that exits at each start has an open port for a moment.
            (None, PortState::Open) if probe_peer_port(&record.peer_urls).await == PortState::Refused => {
                PeerState::Stopped
            }
            (None, PortState::Open) => PeerState::Running(etcd),
            (None, PortState::Refused) => PeerState::Stopped,
            (None, _) if container.is_some_and(|c| !c.is_running) => PeerState::Stopped,
            (None, _) => PeerState::Unreachable,
        }
    }

    /// Returns the cluster id and the member list of the first URL that answers.
    pub(super) async fn ask_peer_urls(
        &self,
        urls: &[UntrustedText],
        credentials: Option<&PeerCredentials>,
    ) -> Option<(ClusterId, Vec<MemberRecord>)> {
        let options = self.options_with(credentials);
        let replies = urls.iter().map(async |url| {
            let dialer = dialer_for(&options, url)?;
            PeerPort { url: url.clone(), dialer }.read_members(REPLY_TIMEOUT).await
        });
        join_all(replies).await.into_iter().flatten().next()
    }

    /// The poller connects to the members that this port lists, so no other user may listen there.
    pub(super) fn own_peer_port(
        &self,
        url: &UntrustedText,
        credentials: Option<&PeerCredentials>,
    ) -> PeerPort {
        let options = ConnectionOptions { is_port_guessed: true, ..self.options_with(credentials) };
        PeerPort { url: url.clone(), dialer: Dialer::unchecked(options) }
    }

    /// Asks the voters that have refused `Status`, which can need a password. `/health` needs none, and
    /// succeeds only with a leader and without an alarm.
    pub(super) async fn ask_for_health(&self, evidence: &mut RepairEvidence) {
        // etcd counts and logs each failed check.
        if !evidence.has_running_majority() {
            return;
        }
        let voters = evidence.peers.iter_mut().filter(|peer| !peer.record.is_learner);
        let checks = voters.map(async |peer| {
            if let PeerState::Running(etcd @ RunningEtcd { revision: None, .. }) = &mut peer.state
                && self.is_healthy(&peer.record).await
            {
                etcd.has_leader = Some(true);
            }
        });
        join_all(checks).await;
    }

    async fn is_healthy(&self, record: &MemberRecord) -> bool {
        let Some(url) = direct_client_url(record) else { return false };
        let dialer = Dialer::unchecked(self.client.clone());
        let reply = HttpConnection::default().get(&dialer, &url, "/health", REPLY_TIMEOUT).await;
        reply.is_ok_and(|reply| reply.status.is_success())
    }

    fn options_with(&self, credentials: Option<&PeerCredentials>) -> ConnectionOptions {
        let mut options = self.client.clone();
        if let Some(PeerCredentials { cacert, cert, key }) = credentials.cloned() {
            options.tls = TlsFiles { cacert: Some(cacert), cert: Some(cert), key: Some(key), ..options.tls };
        }
        options
    }

    async fn ask_clients(
        &self,
        urls: &[UntrustedText],
        credentials: Option<&PeerCredentials>,
    ) -> Option<ClientReply> {
        // etcdtop finds no client certificate while a restore has stopped the static pod.
        // kubeadm has one CA for peers and clients.
        let options = self.options_with(if self.client.tls.cacert.is_none() { credentials } else { None });
        let replies = urls.iter().map(async |url| {
            let dialer = dialer_for(&options, url)?;
            let url = Endpoint::parse(url.raw()).ok()?;
            let connection = Box::pin(dialer.connect(&url)).await.ok()?;
            let status = connection.status(REPLY_TIMEOUT).await.ok()?;
            let members = connection.members(REPLY_TIMEOUT).await.unwrap_or_default();
            Some(ClientReply { connection, status, members: members.into_iter().map(Into::into).collect() })
        });
        join_all(replies).await.into_iter().flatten().next()
    }
}

struct ClientReply {
    connection: Connection,
    status: MemberStatus,
    /// Empty if the member refuses the call.
    members: Vec<MemberRecord>,
}

impl ClientReply {
    /// A client URL can lead to a load balancer, or to another member.
    fn is_from(&self, member: &MemberRecord) -> bool {
        let entry = self.members.iter().find(|m| m.id == self.status.member_id);
        self.status.member_id == member.id || entry.is_some_and(|m| m.has_peer_url(&member.peer_urls))
    }
}

/// A member that has started behind a firewall answers no client, but it accepts their connections.
async fn has_only_client_port_open(record: &MemberRecord) -> bool {
    let Some(url) = direct_client_url(record) else { return false };
    // The member may have started since the first probe of its peer port.
    port_state(url).await == PortState::Open && probe_peer_port(&record.peer_urls).await != PortState::Open
}

/// Returns the client URL on the host of the peer URL, because another host can be a load balancer.
/// A member that has never joined has published none, so etcd's default port is tried.
fn direct_client_url(record: &MemberRecord) -> Option<Endpoint> {
    let text = record.peer_urls.first()?.raw();
    let peer = Endpoint::parse(text).ok().filter(|url| !url.is_loopback())?;
    if record.client_urls.is_empty() {
        return Endpoint::parse(&format!("{}:2379", text.strip_suffix(":2380")?)).ok();
    }
    let mut urls = record.client_urls.iter().filter_map(|url| Endpoint::parse(url.raw()).ok());
    urls.find(|url| url.host() == peer.host())
}

/// Compares the members that need a password.
/// `dialer` is that of the poller, and connects only to endpoints that it polls.
pub(super) async fn compare_polled_members(
    evidence: &mut RepairEvidence,
    view: &ClusterView,
    dialer: &Dialer,
) {
    let writes = &evidence.writes;
    let comparisons = evidence.peers.iter_mut().map(async |peer| {
        let PeerState::Running(etcd @ RunningEtcd { has_lost_writes: None, .. }) = &mut peer.state else {
            return None;
        };
        let row =
            view.members.iter().find(|m| m.state.is_healthy() && peer.record.has_peer_url(&m.peer_urls))?;
        let connection = Box::pin(dialer.connect(row.endpoint.as_ref()?)).await.ok()?;
        etcd.has_lost_writes = compare_history(&connection, writes).await;
        Some(())
    });
    if !writes.is_empty() {
        join_all(comparisons).await;
    }
}

/// Returns the value of [`RunningEtcd::has_lost_writes`]. The newest write is first.
async fn compare_history(connection: &Connection, writes: &[WriteSample]) -> Option<bool> {
    let newest = writes.first()?.revision;
    let mut status = connection.status(REPLY_TIMEOUT).await.ok()?;
    // A lower revision can be a lag. After a linearizable read, the member has all writes of its cluster.
    if status.revision < newest && status.leader.is_some() {
        match connection.status_after_read(REPLY_TIMEOUT).await {
            Ok(after_read) if after_read.revision < newest => return Some(true),
            Ok(after_read) => status = after_read,
            Err(_) => {}
        }
    }
    let reached = writes.iter().filter(|write| write.revision <= status.revision);
    let results = join_all(reached.map(|write| connection.contradicts_write(write, REPLY_TIMEOUT))).await;
    if results.contains(&Ok(Some(true))) {
        return Some(true);
    }
    // An old disk image has the older writes too. A missing key does not prove a delete.
    let newest_put = writes.iter().position(|write| write.put.is_some())?;
    let is_proven = status.revision >= newest && results[..=newest_put].iter().all(|r| *r == Ok(Some(false)));
    is_proven.then_some(false)
}

/// A URL without TLS needs no certificates, so files that cannot be read do not matter for it.
fn dialer_for(options: &ConnectionOptions, url: &UntrustedText) -> Option<Dialer> {
    let has_tls = ["https:", "unixs:"].iter().any(|scheme| url.raw().starts_with(scheme));
    Dialer::new(if has_tls { options.clone() } else { ConnectionOptions::default() }, &[]).ok()
}

fn saved_directories(state: &Path) -> Vec<PathBuf> {
    read_json(&state.join(DIRECTORIES_FILE)).unwrap_or_default()
}

/// Notes that snapshots are saved into `directory`, so that a later repair finds them.
/// `state` is the state directory of etcdtop.
pub fn remember_snapshot_directory(state: &Path, directory: &Path) {
    let Ok(directory) = std::path::absolute(directory) else { return };
    let mut directories = saved_directories(state);
    if directories.first() == Some(&directory) {
        return;
    }
    directories.retain(|known| *known != directory);
    directories.insert(0, directory);
    directories.truncate(MAX_DIRECTORIES);
    if let Err(e) = write_json(&state.join(DIRECTORIES_FILE), &directories) {
        tracing::warn!("the directory of the snapshot cannot be remembered: {e}");
    }
}
