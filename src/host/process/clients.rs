//! The connections to the client port of an etcd on this host, each with the name of its client.
//!
//! A client is named once, when its connection is new. If a visible process of this host has the other end,
//! the client is that process. Otherwise it is the remote address. Connections of etcd to itself are left out.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use itertools::Itertools;

use super::client_process;
use super::procfs::HostProcess;
use crate::host::files::is_same_file;
use crate::host::sockets::tcp_sockets;
use crate::model::Endpoint;
use crate::model::host::HostValue;
use crate::model::host::clients::{ClientLoad, ClientName, ClientProcess};
use crate::os::traffic::{PortEnd, SocketTraffic, read_traffic};

/// Reads the connections of one etcd repeatedly.
#[derive(Debug)]
pub struct ConnectionReader {
    pub process: HostProcess,
    listeners: Vec<SocketAddr>,
    /// The client of each open connection, by its cookie.
    clients: HashMap<[u8; 8], ClientName>,
    processes: HashMap<ClientName, Arc<ClientProcess>>,
}

impl ConnectionReader {
    pub fn new(process: HostProcess) -> Self {
        Self { process, listeners: Vec::new(), clients: HashMap::new(), processes: HashMap::new() }
    }

    /// Returns etcd's end of each connection. `endpoint` gives the port if the settings of etcd do not.
    pub fn read(&mut self, endpoint: &Endpoint) -> HostValue<Vec<(ClientName, SocketTraffic)>> {
        if self.listeners.is_empty() {
            self.listeners = find_listeners(&self.process, endpoint);
        }
        let ports = self.listeners.iter().map(SocketAddr::port).unique().collect_vec();
        if ports.is_empty() {
            return Err("its client port was not found");
        }
        let network = other_network(&self.process);
        let mut sockets =
            read_traffic(network.as_deref(), &ports, PortEnd::Local).map_err(|e| explain(&e))?;
        sockets.retain(|socket| self.is_accepted(socket));

        let new = sockets.iter().filter(|socket| !self.clients.contains_key(&socket.cookie)).collect_vec();
        let owners = find_owners(&new, network.as_deref(), &ports).map_err(|e| explain(&e))?;
        let mut known = std::mem::replace(&mut self.clients, HashMap::with_capacity(sockets.len()));
        known.extend(owners);

        let mut connections = Vec::with_capacity(sockets.len());
        for socket in sockets {
            let name = known.remove(&socket.cookie).unwrap_or(ClientName::Address(socket.remote.ip()));
            self.clients.insert(socket.cookie, name.clone());
            if !self.is_json_gateway(&name) {
                connections.push((name, socket));
            }
        }
        Ok(connections)
    }

    /// Gives each client of this host the details of its process, which are read once.
    pub fn add_processes(&mut self, loads: &mut [ClientLoad]) {
        let mut known = std::mem::take(&mut self.processes);
        for load in loads {
            let ClientName::Process { pid: Some(pid), .. } = load.name else { continue };
            load.details.process = known.remove(&load.name).or_else(|| {
                let process =
                    HostProcess::from_directory(self.process.directory.with_file_name(pid.to_string()))?;
                Some(Arc::new(client_process::read(&process)))
            });
            self.processes.extend(load.details.process.clone().map(|process| (load.name.clone(), process)));
        }
    }

    /// The JSON gateway of etcd repeats the calls of its clients. In k3s, the process is the API server too.
    fn is_json_gateway(&self, client: &ClientName) -> bool {
        let ClientName::Process { name, pid, .. } = client else { return false };
        *pid == Some(self.process.pid) && name.raw() == "etcd"
    }

    fn is_accepted(&self, socket: &SocketTraffic) -> bool {
        self.listeners.iter().any(|listener| {
            *listener == socket.local
                || listener.ip().is_unspecified() && listener.port() == socket.local.port()
        })
    }
}

fn explain(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => "no permission to read its connections. Run etcdtop as root",
        _ => "this kernel does not report the bytes of a connection (tcp_diag)",
    }
}

/// Returns the process at the other end of each of etcd's sockets, by the cookie of that socket.
/// It reads the open files of other processes, which is slow.
fn find_owners(
    accepted: &[&SocketTraffic],
    network: Option<&Path>,
    ports: &[u16],
) -> io::Result<HashMap<[u8; 8], ClientName>> {
    let mut owners = HashMap::new();
    let mut sought = find_client_ends(accepted, network, ports)?;
    if sought.is_empty() {
        return Ok(owners);
    }
    // A new connection most often belongs to a new process.
    for process in HostProcess::find(|_| true).iter().rev() {
        for inode in process.sockets() {
            if let Some(cookie) = sought.remove(&inode) {
                owners.insert(cookie, client_name(process));
            }
        }
        if sought.is_empty() {
            break;
        }
    }
    Ok(owners)
}

/// Returns the inode of each client's socket on this host, with the cookie of etcd's socket.
fn find_client_ends(
    accepted: &[&SocketTraffic],
    network: Option<&Path>,
    ports: &[u16],
) -> io::Result<HashMap<u64, [u8; 8]>> {
    if accepted.is_empty() {
        return Ok(HashMap::new());
    }
    let mut ends = read_traffic(network, ports, PortEnd::Remote)?;
    if network.is_some() {
        // A client on the host can connect to the address of a container.
        let on_host = read_traffic(None, ports, PortEnd::Remote).unwrap_or_default();
        ends.extend(on_host.into_iter().filter(|end| !end.local.ip().is_loopback()));
    }
    let cookies: HashMap<_, _> = accepted.iter().map(|s| ((s.local, s.remote), s.cookie)).collect();
    Ok(ends.iter().filter_map(|end| Some((end.inode, *cookies.get(&(end.remote, end.local))?))).collect())
}

/// A program such as etcdctl has ended when the user looks for it. The script that runs it has not.
fn client_name(process: &HostProcess) -> ClientName {
    if process.pid == std::process::id() {
        return ClientName::Etcdtop;
    }
    ClientName::Process {
        name: process.name.as_str().into(),
        pid: Some(process.pid),
        parent: process.parent().map(|parent| parent.name.into()),
    }
}

/// Returns the network namespace of a process, unless it is ours or hidden.
pub(super) fn other_network(process: &HostProcess) -> Option<PathBuf> {
    let network = process.path("ns/net");
    let own = Path::new("/proc/self/ns/net").metadata().ok()?;
    if is_same_file(&own, &network.metadata().ok()?) { None } else { Some(network) }
}

fn find_listeners(process: &HostProcess, endpoint: &Endpoint) -> Vec<SocketAddr> {
    let mut urls = Vec::new();
    if let Ok(settings) = process.etcd_settings() {
        let lists = ["listen-client-urls", "listen-client-http-urls"].map(|flag| settings.get(flag));
        let texts = lists.into_iter().flatten().flat_map(|list| list.split(','));
        urls.extend(texts.filter_map(|url| Endpoint::parse(url.trim()).ok()));
    }
    if urls.is_empty() {
        urls.push(endpoint.clone());
    }
    let (own, is_protected) = (process.sockets(), process.is_protected());
    let mut sockets = tcp_sockets(&process.directory);
    sockets.retain(|socket| socket.is_listening && (is_protected || own.contains(&socket.inode)));
    sockets.retain(|socket| urls.iter().any(|url| url.tcp_port() == Some(socket.local.port())));
    sockets.into_iter().map(|socket| socket.local).collect()
}
