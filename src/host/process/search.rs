//! Finds the process of a member.
//! URLs in flags prove nothing: a tunnel can have the port, and a process can claim any URL.

use std::cell::{LazyCell, OnceCell};
use std::collections::HashSet;
use std::net::SocketAddr;
use std::path::Path;

use itertools::Itertools;
use jiff::Timestamp;

use super::procfs::{DB_FILE, HostProcess, hidepid_advice, is_server_name, read_kernel_stats};
use super::trust::HostTrust;
use crate::host::discovery::distribution::stored_setups;
use crate::host::files::HostFiles;
use crate::host::settings::reader::EtcdSettings;
use crate::host::settings::setup::EtcdSetup;
use crate::host::sockets::{TcpSocket, listening_sockets, tcp_sockets};
use crate::model::endpoint::Address;
use crate::model::host::HostValue;
use crate::model::installation::InstallationKind;
use crate::model::{Endpoint, MemberId, MemberView, UntrustedText};
use crate::os::IS_LINUX;
use crate::resolver::resolve_blocking;

pub(super) const PROTECTED: &str =
    "an etcd runs on this host, but only root with CAP_SYS_PTRACE may inspect it";
const API_SERVER_NAME: &str = "kube-apiserver";
const NEEDS_LINUX: &str = "inspecting a host needs Linux: run etcdtop on the Linux host of the member";

#[derive(Debug)]
pub struct MemberProcess {
    pub(crate) process: HostProcess,
    /// The open files of a protected process are hidden, so these settings say where its data is.
    pub(crate) setup: Option<EtcdSetup>,
    pub(super) api_server: Option<HostProcess>,
}

impl MemberProcess {
    fn new(
        process: &HostProcess,
        api_servers: &[HostProcess],
        trust: &HostTrust,
        sockets: &HostSockets,
    ) -> Self {
        Self {
            process: process.clone(),
            setup: None,
            api_server: find_client(process, api_servers, trust, sockets),
        }
    }
}

/// Any change of these fields starts a new search.
#[derive(Debug, PartialEq, Eq)]
pub struct SoughtMember {
    pub endpoint: Endpoint,
    pub id: Option<MemberId>,
    name: UntrustedText,
    started_at: Option<Timestamp>,
    is_responding: bool,
}

impl SoughtMember {
    /// Returns `None` for a member without an endpoint.
    pub fn from_view(m: &MemberView) -> Option<Self> {
        Some(Self {
            endpoint: m.endpoint.clone()?,
            id: m.id,
            name: m.name.clone(),
            started_at: m.metrics.as_ref().and_then(|metrics| metrics.started_at),
            is_responding: m.state.is_responding(),
        })
    }

    /// Like [`Self::from_view`], but does not find a process behind a forwarded port.
    pub fn by_socket(m: &MemberView) -> Option<Self> {
        let mut member = Self::from_view(m)?;
        if member.endpoint.tcp_port().is_some() {
            member.started_at = None;
        }
        Some(member)
    }

    /// Returns the inodes of the sockets for each address of the endpoint at which this host serves.
    /// `localhost` has two addresses, and a tunnel can have one of them.
    fn server_sockets(&self, sockets: &[TcpSocket]) -> Vec<HashSet<u64>> {
        let Address::Tcp { host, port } = self.endpoint.address() else { return Vec::new() };
        let addresses = resolve_blocking(host, *port).into_iter().flatten();
        addresses.map(|address| sockets_at(address, sockets)).filter(|inodes| !inodes.is_empty()).collect()
    }

    /// The endpoint is served by this host.
    /// No tunnel can have its port if the settings of the only etcd name that port.
    fn find_protected(&self, trust: &HostTrust, processes: &[HostProcess]) -> Option<MemberProcess> {
        let trusted = processes.iter().filter(|p| p.is_trusted && trust.has_host_network(p));
        let process = trusted.exactly_one().ok()?.clone();
        let setup = stored_setups(&HostFiles::this()).find(|setup| {
            setup.name() == self.name.raw()
                && setup.client_url().is_some_and(|url| url.tcp_port() == self.endpoint.tcp_port())
                && setup.path("data-dir").is_some()
        })?;
        Some(MemberProcess { process, setup: Some(setup), api_server: None })
    }

    /// Returns whether the process has the name of the member, and the start time that the member reports, to
    /// a hundredth of a second.
    fn has_started_as(&self, server: &ServerProcess<'_>, boot_time: i64) -> bool {
        let process = server.process;
        let started_ms = boot_time * 1_000 + process.start_ticks.cast_signed() * 10;
        self.started_at.is_some_and(|at| at.as_millisecond().abs_diff(started_ms) < 5)
            && process.is_trusted
            && process.name == "etcd"
            && server.member_name() == Some(self.name.raw())
    }
}

/// A process with a write-ahead log. One search reads each of its details at most once.
struct ServerProcess<'a> {
    process: &'a HostProcess,
    member_name: OnceCell<Option<String>>,
    sockets: OnceCell<HashSet<u64>>,
}

impl<'a> ServerProcess<'a> {
    const fn new(process: &'a HostProcess) -> Self {
        Self { process, member_name: OnceCell::new(), sockets: OnceCell::new() }
    }

    fn member_name(&self) -> Option<&str> {
        self.member_name.get_or_init(|| Some(self.process.etcd_settings().ok()?.name().into())).as_deref()
    }

    fn sockets(&self) -> &HashSet<u64> {
        self.sockets.get_or_init(|| self.process.sockets())
    }
}

/// The TCP sockets of this host. The kernel needs milliseconds for this list, also if it is short.
type HostSockets = LazyCell<Vec<TcpSocket>>;

fn host_sockets() -> HostSockets {
    LazyCell::new(|| tcp_sockets(Path::new("/proc/self")))
}

/// Returns the inodes of the sockets that serve an address.
fn sockets_at(address: SocketAddr, sockets: &[TcpSocket]) -> HashSet<u64> {
    // With `IP_FREEBIND` any user can listen on the address of another host, but gets no connection there.
    let serving = sockets.iter().filter(|s| !s.is_listening || s.local.ip().is_loopback());
    let mut inodes: HashSet<_> = serving.filter(|s| s.local == address).map(|s| s.inode).collect();
    // A suspended process accepts no connection. Such a connection has no inode, and belongs to the listener.
    if inodes.contains(&0) {
        let listeners = sockets.iter().filter(|s| s.is_listening && s.local.port() == address.port());
        let covering = listeners.filter(|s| s.local.ip() == address.ip() || s.local.ip().is_unspecified());
        inodes.extend(covering.min_by_key(|s| s.local.ip().is_unspecified()).map(|s| s.inode));
    }
    inodes
}

/// Finds the process of each member by its start time, which also works behind a proxy or a published port.
/// Without `/metrics`, for k3s, and for an untrusted process, the sockets of the endpoint show the process.
pub fn find_processes(members: &[SoughtMember]) -> Vec<Option<HostValue<MemberProcess>>> {
    if !IS_LINUX {
        // A plan must say that the disk of a member that may run here is not checked.
        return members.iter().map(|m| m.endpoint.is_loopback().then_some(Err(NEEDS_LINUX))).collect();
    }
    let named = HostProcess::find(|name| is_server_name(name) || name == API_SERVER_NAME);
    let (api_servers, mut processes): (Vec<_>, Vec<_>) =
        named.into_iter().partition(|p| p.name == API_SERVER_NAME);
    let hidepid = hidepid_advice(&HostFiles::this());
    if processes.is_empty() && hidepid.is_none() {
        return members.iter().map(|_| None).collect();
    }
    let trust = HostTrust::read(&HostFiles::this());
    trust.mark_trusted(&mut processes);
    let sockets = host_sockets();
    let boot_time = read_kernel_stats("/proc".as_ref()).map_or(0, |stats| stats.btime.cast_signed());
    // `etcd gateway` and `etcd grpc-proxy` have no write-ahead log.
    let with_wal = processes.iter().filter(|p| p.open_files().any(|file| file.is_wal()));
    let servers = with_wal.map(ServerProcess::new).collect_vec();
    let mut found = Vec::new();
    for member in members {
        if let Ok(server) = servers.iter().filter(|s| member.has_started_as(s, boot_time)).exactly_one() {
            found.push(Some(Ok(MemberProcess::new(server.process, &api_servers, &trust, &sockets))));
            continue;
        }
        let inodes = member.server_sockets(&sockets);
        if inodes.is_empty() {
            found.push(None);
            continue;
        }
        let serving = servers.iter().filter(|server| inodes.iter().all(|s| !s.is_disjoint(server.sockets())));
        found.push(match serving.exactly_one() {
            Ok(server) => Some(Ok(MemberProcess::new(server.process, &api_servers, &trust, &sockets))),
            Err(_) if !processes.iter().any(HostProcess::is_protected) => hidepid.map(Err),
            Err(_) => Some(member.find_protected(&trust, &processes).ok_or(PROTECTED)),
        });
    }
    found
}

/// Returns whether the user of an etcd with hidden sockets listens at this port.
pub(crate) fn has_protected_listener(host: &HostFiles, port: u16) -> bool {
    let mut servers = HostProcess::find(is_server_name);
    servers.retain(HostProcess::is_protected);
    let mut listeners = listening_sockets(host).into_iter().filter(|socket| socket.local.port() == port);
    listeners.any(|socket| servers.iter().any(|server| server.uid == socket.uid))
}

/// Finds an API server that has the other end of one of etcd's connections.
pub(super) fn find_api_server(etcd: &HostProcess) -> Option<HostProcess> {
    let candidates = HostProcess::find(|name| name == API_SERVER_NAME);
    if candidates.is_empty() {
        return None;
    }
    find_client(etcd, &candidates, &HostTrust::read(&HostFiles::this()), &host_sockets())
}

fn find_client(
    etcd: &HostProcess,
    candidates: &[HostProcess],
    trust: &HostTrust,
    host_sockets: &HostSockets,
) -> Option<HostProcess> {
    for candidate in candidates.iter().filter(|candidate| trust.has_user(candidate.uid)) {
        let sockets: &[TcpSocket] =
            if trust.has_host_network(etcd) { host_sockets } else { &tcp_sockets(&etcd.directory) };
        let of_etcd = etcd.sockets();
        let own = candidate.sockets();
        let accepted: HashSet<_> =
            sockets.iter().filter(|s| of_etcd.contains(&s.inode)).map(|s| (s.local, s.remote)).collect();
        if sockets.iter().any(|s| own.contains(&s.inode) && accepted.contains(&(s.remote, s.local))) {
            return Some(candidate.clone());
        }
    }
    None
}

pub(crate) fn process_of(
    host: &HostFiles,
    setup: &EtcdSetup,
    processes: Vec<HostProcess>,
) -> Option<HostProcess> {
    if let Some(container) = &setup.container {
        return HostProcess::from_directory(host.path(format!("/proc/{}", container.pid()?)));
    }
    if let Some(process) = embedding_process(host, setup.kind) {
        return Some(process);
    }
    let data_dir = setup.settings.get("data-dir");
    // The default data directory has the name of the member.
    let has_same_data = |other: EtcdSettings| {
        other.get("data-dir") == data_dir && (data_dir.is_some() || other.name() == setup.name())
    };
    // The settings of a protected process are unknown, so it may be this etcd.
    processes.into_iter().find(|p| p.is_protected() || p.etcd_settings().is_ok_and(has_same_data))
}

/// k3s also runs while its etcd has stopped, or waits to join.
fn embedding_process(host: &HostFiles, kind: InstallationKind) -> Option<HostProcess> {
    let name = kind.layout().embedding_process?;
    let trust = HostTrust::read(host);
    let mut named = trust.trusted_servers().filter(|p| p.name == name && trust.has_host_network(p));
    named.find(|p| p.is_protected() || p.open_files().any(|file| file.target.contains(DB_FILE)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::sockets::parse_sockets;

    #[test]
    fn only_a_connection_proves_an_address_outside_loopback() {
        let table = [
            "0: 0100000A:094B 00000000:0000 0A 0:0 0:0 0 1000 0 11",
            "1: 00000000:094B 00000000:0000 0A 0:0 0:0 0 0 0 12",
            "2: 0200000A:8000 0100000A:094B 01 0:0 0:0 0 0 0 13",
            "0: 0000000000000000FFFF00000200000A:094B 0000000000000000FFFF00000200000A:8001 01 0:0 0:0 0 0 \
             0 14",
        ];
        let sockets = parse_sockets(&format!("header\n{}", table.join("\n")));
        let view = crate::testing::healthy(2);
        let served = |i: usize| SoughtMember::from_view(&view.members[i]).unwrap().server_sockets(&sockets);
        assert_eq!((served(0), served(1)), (vec![], vec![HashSet::from([14])]));
    }
}
