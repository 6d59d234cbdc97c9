//! The peer check: asks the members that this host knows whether they run, in which cluster, and with a
//! leader.
//!
//! A member that has started without a quorum answers no client, but it answers at its peer URL.
//! The first rule that applies gives its state:
//! 1. It answers `Status` at a client URL: `Running`.
//!    If this host may need a repair, the writes of both are then compared.
//! 2. No client URL answers, its peer port is closed, and its client port is open: `Running` behind a
//!    firewall.
//! 3. Its peer port is open: `Running`, unless a second probe is refused.
//! 4. Its peer port refuses connections, or its container on this host is stopped: `Stopped`.
//! 5. Otherwise: `Unreachable`.
//!
//! Example: m2 lists the members at its peer URL, and `Status` times out.
//! It is `Running` (3), and its revision and its leader are unknown.
//! Both ports of m3 time out, so it is `Unreachable` (5).
//!
//! The check sends no password: the URLs come from files and from members of other clusters, and etcd issues
//! no token without a quorum.

use std::path::PathBuf;
use std::time::Duration;

use futures_util::future::{join, join_all};

use super::endpoint::peer_port::PeerPort;
use super::known_members;
use super::memory::{remembered_snapshot_directories, state_of_this_host};
use crate::config::{Settings, snapshot_dir, state_directory};
use crate::etcd::http::HttpConnection;
use crate::etcd::probe::{port_state, probe_peer_port};
use crate::etcd::{Connection, ConnectionOptions, Dialer, TlsFiles};
use crate::host::RememberedState;
use crate::model::endpoint::{is_loopback_url, parse_urls};
use crate::model::host::local_etcd::PeerCredentials;
use crate::model::host::peer_probe::PortState;
use crate::model::host::repair::{OwnMember, OwnRole, PeerState, RepairEvidence, RunningEtcd};
use crate::model::installation::LocalContainer;
use crate::model::membership::MemberRecord;
use crate::model::{ClusterId, ClusterView, Endpoint, MemberStatus, UntrustedText, WriteSample};
use crate::os::mounts;

const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// The settings for a peer check. The default has no certificates and no memory.
#[derive(Clone, Debug, Default)]
pub struct PeerCheckOptions {
    client: ConnectionOptions,
    known_members: Vec<MemberRecord>,
    snapshot_directory: Option<PathBuf>,
    pub(crate) context: Option<String>,
    pub(crate) has_short_names: bool,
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
            snapshot_directory: snapshot_directory_to_search(settings),
            context: settings.context_name().map(str::to_owned),
            has_short_names: settings.has_short_names(),
        }
    }

    /// Reads the memory of earlier runs.
    /// It describes the first etcd of this host. Without `is_first`, only the snapshot directories are
    /// returned.
    pub fn memory(&self, is_first: bool) -> RememberedState {
        let mut snapshot_directories =
            state_directory().map_or_default(|state| remembered_snapshot_directories(&state));
        snapshot_directories.extend(self.snapshot_directory.clone());
        let context = self.context.clone();
        if !is_first {
            return RememberedState { snapshot_directories, context, ..RememberedState::default() };
        }
        RememberedState {
            members: self.known_members.clone(),
            snapshot_directories,
            context,
            ..state_of_this_host()
        }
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
            for member in &etcd.members {
                evidence.correct_role(member);
            }
        }
        for (peer, state) in evidence.peers.iter_mut().zip(states) {
            peer.state = state;
        }
    }

    /// Asks the etcd of this host whether it has a leader. Its process must run.
    pub async fn ask_own_member(&self, evidence: &mut RepairEvidence, credentials: Option<&PeerCredentials>) {
        let own = &mut evidence.own;
        let has_leader = match self.ask_client_urls(&own.client_urls, credentials).await {
            Some(reply) => Some(reply.status.member_id) == own.id && reply.status.leader.is_some(),
            None => self.is_own_member_healthy(own, credentials).await,
        };
        own.has_quorum = has_leader && own.role == OwnRole::Voter;
    }

    /// `Status` can need a password, and `/health` needs none.
    async fn is_own_member_healthy(&self, own: &OwnMember, credentials: Option<&PeerCredentials>) -> bool {
        let peer_urls = parse_urls(&own.peer_urls);
        // Another host can be a load balancer.
        let is_direct =
            |url: &Endpoint| url.is_loopback() || peer_urls.iter().any(|peer| peer.host() == url.host());
        let Some(url) = parse_urls(&own.client_urls).into_iter().find(is_direct) else { return false };
        is_healthy(self.client_options(credentials), &url).await
    }

    async fn ask_member(
        &self,
        record: &MemberRecord,
        containers: &[LocalContainer],
        writes: &[WriteSample],
        credentials: Option<&PeerCredentials>,
    ) -> PeerState {
        // The URLs of such a container may work only in its network, so a closed port proves nothing.
        let container = containers.iter().find(|c| !c.has_host_network && record.has_peer_url(&c.peer_urls));
        let port = probe_peer_port(&record.peer_urls).await;
        let is_peer_port_closed = port != PortState::Open && container.is_none();
        let mut etcd = RunningEtcd { is_peer_port_closed, ..RunningEtcd::default() };
        if port == PortState::Open
            && let Some((cluster_id, members)) = self.ask_peer_urls(&record.peer_urls, credentials).await
        {
            etcd.cluster_id = Some(cluster_id);
            etcd.members = members;
        }

        let entry = find_entry(&etcd.members, record).unwrap_or(record);
        let urls = client_urls_to_ask(record, entry, container);
        let firewall_check = async { is_peer_port_closed && has_only_client_port_open(record).await };
        let (reply, is_behind_firewall) =
            join(self.ask_client_urls(&urls, credentials), Box::pin(firewall_check)).await;
        match reply {
            Some(reply) if reply.is_from(entry) => {
                // Another cluster may have the address now, and must not get the names of keys.
                let is_listed = etcd.members.iter().chain(&reply.members).any(|m| m.name == record.name);
                if is_listed || reply.status.member_id == record.id {
                    etcd.has_lost_writes = has_lost_writes(&reply.connection, writes).await;
                }
                reply.add_to(&mut etcd);
                return PeerState::Running(etcd);
            }
            None if is_behind_firewall => return PeerState::Running(etcd),
            Some(_) | None => {}
        }

        if port == PortState::Open {
            // An etcd that exits at each start has an open port for a moment.
            let has_exited = probe_peer_port(&record.peer_urls).await == PortState::Refused;
            return if has_exited { PeerState::Stopped } else { PeerState::Running(etcd) };
        }
        if port == PortState::Refused || container.is_some_and(|c| !c.is_running) {
            return PeerState::Stopped;
        }
        PeerState::Unreachable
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

    /// Returns `None` if `url` needs certificates that are unknown or not usable.
    pub(super) fn peer_dialer(
        &self,
        url: &UntrustedText,
        credentials: Option<&PeerCredentials>,
    ) -> Option<Dialer> {
        if credentials.is_none() && !url.raw().starts_with("http:") {
            return None;
        }
        dialer_for(&self.options_with(credentials), url)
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
    pub(crate) async fn ask_for_health(&self, evidence: &mut RepairEvidence) {
        // etcd counts and logs each failed check.
        if !evidence.own.has_quorum && !evidence.has_running_majority() {
            return;
        }
        let voters = evidence.peers.iter_mut().filter(|peer| !peer.record.is_learner);
        let checks = voters.map(async |peer| {
            if let PeerState::Running(etcd) = &mut peer.state
                && etcd.revision.is_none()
                && let Some(url) = direct_client_url(&peer.record)
                && is_healthy(self.client.clone(), &url).await
            {
                etcd.has_leader = Some(true);
            }
        });
        join_all(checks).await;
    }

    /// etcdtop finds no client certificate while a restore has stopped the static pod.
    /// kubeadm has one CA for peers and clients.
    fn client_options(&self, credentials: Option<&PeerCredentials>) -> ConnectionOptions {
        self.options_with(if self.client.tls.cacert.is_none() { credentials } else { None })
    }

    fn options_with(&self, credentials: Option<&PeerCredentials>) -> ConnectionOptions {
        let mut options = self.client.clone();
        if let Some(PeerCredentials { cacert, cert, key }) = credentials.cloned() {
            options.tls = TlsFiles { cacert: Some(cacert), cert: Some(cert), key: Some(key), ..options.tls };
        }
        options
    }

    /// Returns the reply of the first URL that answers `Status`.
    async fn ask_client_urls(
        &self,
        urls: &[UntrustedText],
        credentials: Option<&PeerCredentials>,
    ) -> Option<ClientReply> {
        let options = self.client_options(credentials);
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

async fn is_healthy(options: ConnectionOptions, url: &Endpoint) -> bool {
    let reply =
        HttpConnection::default().get(&Dialer::unchecked(options), url, "/health", REPLY_TIMEOUT).await;
    reply.is_ok_and(|reply| reply.status.is_success())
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

    fn add_to(self, etcd: &mut RunningEtcd) {
        let status = self.status;
        etcd.cluster_id = Some(status.cluster_id);
        etcd.has_leader = if status.is_learner { None } else { Some(status.leader.is_some()) };
        etcd.revision = Some(status.revision);
        etcd.has_alarm = status.alarms().next().is_some();
        if !self.members.is_empty() {
            etcd.members = self.members;
        }
    }
}

/// Returns `None` for the default directory before the first snapshot has created it.
fn snapshot_directory_to_search(settings: &Settings) -> Option<PathBuf> {
    let path = snapshot_dir(settings);
    let is_default = settings.snapshot_dir.is_none();
    if is_default && mounts::is_responding(&path) && !path.exists() {
        return None;
    }
    Some(path)
}

/// Returns the entry with the peer URL of `record`, or else with its name.
fn find_entry<'a>(members: &'a [MemberRecord], record: &MemberRecord) -> Option<&'a MemberRecord> {
    if let Some(entry) = members.iter().find(|m| m.has_peer_url(&record.peer_urls)) {
        return Some(entry);
    }
    members.iter().find(|m| m.name == record.name)
}

/// `record` is the member as this host knows it, and `entry` as the member lists itself.
fn client_urls_to_ask(
    record: &MemberRecord,
    entry: &MemberRecord,
    container: Option<&LocalContainer>,
) -> Vec<UntrustedText> {
    let mut urls = entry.client_urls.clone();
    // A loopback address of a member on another host would lead to the etcd of this host.
    let is_on_this_host = record.peer_urls.iter().any(is_loopback_url);
    if !is_on_this_host {
        urls.retain(|url| !is_loopback_url(url));
    }
    if let Some(container) = container
        && container.is_running
        && let Some(url) = &container.client_url
    {
        urls.push(url.raw().into());
    }
    urls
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
    if writes.is_empty() {
        return;
    }
    let comparisons = evidence.peers.iter_mut().map(async |peer| {
        if let PeerState::Running(etcd) = &mut peer.state
            && etcd.has_lost_writes.is_none()
            && let Some(endpoint) = healthy_endpoint(view, &peer.record)
            && let Ok(connection) = Box::pin(dialer.connect(endpoint)).await
        {
            etcd.has_lost_writes = has_lost_writes(&connection, writes).await;
        }
    });
    join_all(comparisons).await;
}

fn healthy_endpoint<'a>(view: &'a ClusterView, record: &MemberRecord) -> Option<&'a Endpoint> {
    let row = view.members.iter().find(|m| m.state.is_healthy() && record.has_peer_url(&m.peer_urls))?;
    row.endpoint.as_ref()
}

/// Returns whether the member has lost one of `writes`, or `None` without a proof. The newest write is first.
async fn has_lost_writes(connection: &Connection, writes: &[WriteSample]) -> Option<bool> {
    let newest = writes.first()?.revision;
    let mut status = connection.status(REPLY_TIMEOUT).await.ok()?;
    // A lower revision can be a lag. After a linearizable read, the member has all writes of its cluster.
    if status.revision < newest
        && status.leader.is_some()
        && let Ok(after_read) = connection.status_after_read(REPLY_TIMEOUT).await
    {
        if after_read.revision < newest {
            return Some(true);
        }
        status = after_read;
    }

    let reached = writes.iter().filter(|write| write.revision <= status.revision);
    let contradictions =
        join_all(reached.map(|write| connection.contradicts_write(write, REPLY_TIMEOUT))).await;
    if contradictions.contains(&Ok(Some(true))) {
        return Some(true);
    }
    // An old disk image has the older writes too, so only the newest writes are a proof.
    if status.revision < newest {
        return None;
    }
    // A missing key does not prove a delete, so the proof must include a put.
    let newest_put = writes.iter().position(|write| write.put.is_some())?;
    let has_newest_writes = contradictions[..=newest_put].iter().all(|result| *result == Ok(Some(false)));
    if has_newest_writes { Some(false) } else { None }
}

/// A URL without TLS needs no certificates, so files that cannot be read do not matter for it.
fn dialer_for(options: &ConnectionOptions, url: &UntrustedText) -> Option<Dialer> {
    let has_tls = ["https:", "unixs:"].iter().any(|scheme| url.raw().starts_with(scheme));
    Dialer::new(if has_tls { options.clone() } else { ConnectionOptions::default() }, &[]).ok()
}
