//! The connections to the client port of an etcd on this host, each with the name of its client.

use std::collections::{HashMap, HashSet};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use itertools::Itertools;

use super::procfs::{HostProcess, number_after};
use crate::host::files::is_same_file;
use crate::host::sockets::tcp_sockets;
use crate::model::Endpoint;
use crate::model::host::HostValue;
use crate::model::host::clients::ClientName;
use crate::os::traffic::{SocketTraffic, read_traffic};

/// Reads the connections of one etcd repeatedly.
#[derive(Debug)]
pub struct ConnectionReader {
    pub process: HostProcess,
    listeners: Vec<SocketAddr>,
    /// The process of each local socket, by inode. `None` if it was not found.
    owners: HashMap<u64, Option<ClientName>>,
}

impl ConnectionReader {
    pub fn new(process: HostProcess) -> Self {
        Self { process, listeners: Vec::new(), owners: HashMap::new() }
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
        let sockets = read_traffic(network.as_deref(), &ports).map_err(|error| match error.kind() {
            io::ErrorKind::PermissionDenied => "no permission to read its connections. Run etcdtop as root",
            _ => "this kernel does not report the bytes of a connection (tcp_diag)",
        })?;
        let (accepted, mut others): (Vec<_>, Vec<_>) = sockets.into_iter().partition(|s| self.is_accepted(s));
        if network.is_some() {
            // A client on the host can connect to the address of a container.
            let on_host = read_traffic(None, &ports).unwrap_or_default();
            others.extend(on_host.into_iter().filter(|s| !s.local.ip().is_loopback()));
        }
        let inodes: HashMap<_, _> = others.iter().map(|s| ((s.remote, s.local), s.inode)).collect();
        self.find_owners(accepted.iter().filter_map(|s| inodes.get(&(s.local, s.remote))).copied().collect());

        let mut connections = Vec::new();
        for socket in accepted {
            let inode = inodes.get(&(socket.local, socket.remote));
            let name = match inode.and_then(|inode| self.owners.get(inode)?.as_ref()) {
                None => ClientName::Address(socket.remote.ip()),
                // The JSON gateway repeats the calls of its clients. In k3s, this process is the API server
                // too.
                Some(ClientName::Process { name, pid, .. })
                    if *pid == Some(self.process.pid) && name.raw() == "etcd" =>
                {
                    continue;
                }
                Some(name) => name.clone(),
            };
            connections.push((name, socket));
        }
        Ok(connections)
    }

    fn is_accepted(&self, socket: &SocketTraffic) -> bool {
        self.listeners.iter().any(|listener| {
            *listener == socket.local
                || listener.ip().is_unspecified() && listener.port() == socket.local.port()
        })
    }

    /// The search reads the open files of other processes, so it runs only once for each socket.
    fn find_owners(&mut self, mut inodes: HashSet<u64>) {
        self.owners.retain(|inode, _| inodes.remove(inode));
        if inodes.is_empty() {
            return;
        }
        // A new connection most often belongs to a new process.
        for process in HostProcess::find(|_| true).iter().rev() {
            for inode in process.sockets() {
                if inodes.remove(&inode) {
                    self.owners.insert(inode, Some(client_name(process)));
                }
            }
            if inodes.is_empty() {
                return;
            }
        }
        self.owners.extend(inodes.into_iter().map(|inode| (inode, None)));
    }
}

/// A program such as etcdctl has ended when the user looks for it. The script that runs it has not.
fn client_name(process: &HostProcess) -> ClientName {
    if process.pid == std::process::id() {
        return ClientName::Etcdtop;
    }
    let parent = match number_after::<u32>(&process.read("status"), "PPid:") {
        Some(pid @ 2..) => HostProcess::from_directory(process.directory.with_file_name(pid.to_string())),
        _ => None,
    };
    ClientName::Process {
        name: process.name.as_str().into(),
        pid: Some(process.pid),
        parent: parent.map(|parent| parent.name.into()),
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
