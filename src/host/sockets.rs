//! The TCP sockets of this host, from `/proc/net`.

use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket};
use std::path::Path;

use itertools::Itertools;
use procfs_core::FromReadSI;
use procfs_core::net::{TcpNetEntries, TcpState};

use super::files::{HostFiles, read_kernel_file};
use super::process::procfs::{HostProcess, SYSTEM, is_server_name};
use crate::os::files;

pub(super) struct TcpSocket {
    pub(super) local: SocketAddr,
    pub(super) remote: SocketAddr,
    /// A socket that does not listen is connected.
    pub(super) is_listening: bool,
    pub(super) inode: u64,
    pub(super) uid: u32,
}

/// Returns the sockets in the network namespace of the process with this directory in `/proc`.
pub(super) fn tcp_sockets(process: &Path) -> Vec<TcpSocket> {
    read_tables(process).flat_map(|table| parse_sockets(&table)).collect()
}

fn read_tables(process: &Path) -> impl Iterator<Item = String> {
    // A user with many sockets must not hide them behind a size limit.
    let files = ["net/tcp", "net/tcp6"].iter().filter_map(|table| files::open(process.join(table)).ok());
    files.flat_map(io::read_to_string)
}

/// Returns the sockets of this host that have one of these ports at either end.
/// A busy host has thousands of sockets, so the rows are filtered before they are parsed.
fn sockets_with_ports(ports: [u16; 2]) -> Vec<TcpSocket> {
    let [a, b] = ports.map(|port| format!(":{port:04X} "));
    let mut sockets = Vec::new();
    for table in read_tables(Path::new("/proc/self")) {
        let Some((header, rows)) = table.split_once('\n') else { continue };
        let rows = rows.lines().filter(|row| row.contains(&a) || row.contains(&b)).join("\n");
        sockets.extend(parse_sockets(&format!("{header}\n{rows}")));
    }
    sockets
}

/// Returns the listening sockets in the network of this host.
pub(super) fn listening_sockets(host: &HostFiles) -> Vec<TcpSocket> {
    tcp_sockets(&host.path("/proc/self")).into_iter().filter(|socket| socket.is_listening).collect()
}

/// Returns whether a listener at one address prevents a listener at the other.
pub(super) fn is_conflict(a: SocketAddr, b: SocketAddr) -> bool {
    a.port() == b.port() && (a.ip() == b.ip() || a.ip().is_unspecified() || b.ip().is_unspecified())
}

pub(super) fn parse_sockets(table: &str) -> Vec<TcpSocket> {
    // The parser of this table uses only the byte order.
    let entries = TcpNetEntries::from_read(table.as_bytes(), &SYSTEM);
    let entries = entries.into_iter().flat_map(|entries| entries.0);
    entries
        // A socket that is half closed still has an inode, and still receives. A connection that the server
        // has not accepted has no inode, and stays after its client has given up.
        .filter(|entry| {
            entry.inode != 0
                || matches!(entry.state, TcpState::Listen | TcpState::Established | TcpState::CloseWait)
        })
        .map(|entry| TcpSocket {
            local: canonical(entry.local_address),
            remote: canonical(entry.remote_address),
            is_listening: entry.state == TcpState::Listen,
            inode: entry.inode,
            uid: entry.uid,
        })
        .collect()
}

fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

/// Returns the user at the other end of an open connection.
/// `None` if that end is on another host, or behind a rule of NAT.
///
/// # Errors
/// Fails if `/proc` shows no sockets.
pub fn server_user(client: SocketAddr, server: SocketAddr) -> io::Result<Option<u32>> {
    let (client, server) = (canonical(client), canonical(server));
    // Only an address of this host can be bound.
    if UdpSocket::bind((server.ip(), 0)).is_err_and(|e| e.kind() == io::ErrorKind::AddrNotAvailable) {
        return Ok(None);
    }
    let mut sockets = tcp_sockets(Path::new("/proc/self"));
    if sockets.is_empty() {
        return Err(io::Error::other("/proc/net/tcp cannot be read"));
    }
    sockets.retain(|socket| socket.local.port() == server.port());
    // A connection has no inode and no user until the server accepts it.
    // The kernel prefers the listener with the exact address.
    let accepted = sockets.iter().filter(|s| s.local == server && s.remote == client && s.inode != 0);
    let listeners = sockets.iter().filter(|s| s.is_listening);
    let exact = listeners.clone().filter(|s| s.local == server);
    let wildcard =
        listeners.filter(|s| s.local.ip().is_unspecified() && (s.local.is_ipv6() || server.is_ipv4()));
    Ok(accepted.chain(exact).chain(wildcard).next().map(|socket| socket.uid))
}

/// Returns whether the etcd that listens at `listener` has the socket with the local address `socket`.
pub(crate) fn has_socket_of_listener(socket: SocketAddr, listener: SocketAddr) -> bool {
    let all = sockets_with_ports([socket.port(), listener.port()]);
    let inodes = [(socket, false), (listener, true)].map(|(address, is_listening)| {
        Some(all.iter().find(|s| s.local == address && s.is_listening == is_listening)?.inode)
    });
    let [Some(socket), Some(listener)] = inodes else { return false };
    let mut of_servers = HostProcess::find(is_server_name).into_iter().map(|p| p.sockets());
    of_servers.any(|own| own.contains(&socket) && own.contains(&listener))
}

/// Returns whether a socket of this host has the address. Behind a rule of NAT, none has it.
pub(super) fn is_address_in_use(address: SocketAddr) -> bool {
    let address = if address.ip().to_canonical().is_ipv4() { canonical(address) } else { address };
    // Unlike `TcpListener`, this does not set `SO_REUSEADDR`, so an accepted connection counts too.
    let socket =
        if address.is_ipv4() { tokio::net::TcpSocket::new_v4() } else { tokio::net::TcpSocket::new_v6() };
    socket.and_then(|socket| socket.bind(address)).is_err_and(|e| e.kind() == io::ErrorKind::AddrInUse)
}

/// Returns the addresses in the network namespace of the process with this directory in `/proc`, or none if
/// they are unknown.
pub(super) fn own_addresses(process: &Path) -> Vec<IpAddr> {
    let [v4, v6] = ["net/fib_trie", "net/if_inet6"].map(|file| read_kernel_file(process.join(file)));
    if v4.is_empty() {
        return Vec::new();
    }
    let v4 = v4.split("|-- ").filter(|leaf| leaf.contains("/32 host LOCAL"));
    let v6 = v6.lines().filter_map(|line| u128::from_str_radix(line.get(..32)?, 16).ok());
    let v4 = v4.filter_map(|leaf| leaf.lines().next()?.parse().ok());
    v4.chain(v6.map(|bits| Ipv6Addr::from_bits(bits).into())).collect()
}

/// Returns whether `host` is an IP address of this host, and not loopback.
pub fn is_own_address(host: &str) -> bool {
    let Some(address) = host.parse::<IpAddr>().ok().filter(|address| !address.is_loopback()) else {
        return false;
    };
    // The route to an address of this host starts at that address. Connecting a UDP socket sends nothing.
    let socket = UdpSocket::bind(if address.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" });
    let source = socket.and_then(|socket| socket.connect((address, 1)).and_then(|()| socket.local_addr()));
    source.is_ok_and(|source| source.ip() == address)
}

#[cfg(test)]
mod tests {
    use std::net::{Shutdown, TcpListener, TcpStream};

    use super::*;

    #[test]
    fn server_cannot_hide_its_user() {
        for address in ["127.0.0.1:0", "127.0.0.9:0"] {
            let listener = TcpListener::bind(address).unwrap();
            let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let user = || server_user(client.local_addr().unwrap(), client.peer_addr().unwrap()).unwrap();
            let own = Some(rustix::process::geteuid().as_raw());
            assert_eq!(user(), own, "before it accepts");
            let (server, _) = listener.accept().unwrap();
            drop(listener);
            server.shutdown(Shutdown::Write).unwrap();
            assert_eq!(user(), own, "without a listener, and half closed");
            assert!(is_address_in_use(server.local_addr().unwrap()));
        }
    }

    #[test]
    fn only_sockets_with_the_given_ports_are_listed() {
        let listeners = [(); 3].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
        let addresses = listeners.each_ref().map(|listener| listener.local_addr().unwrap());
        let found = sockets_with_ports([addresses[0].port(), addresses[1].port()]);
        let is_listed = |address| found.iter().any(|s| s.local == address && s.is_listening);
        assert_eq!(addresses.map(is_listed), [true, true, false]);
    }

    /// etcd without a quorum accepts no connection, and our TLS handshake times out before the search for it.
    #[test]
    fn connection_that_was_never_accepted_is_listed_after_its_client_has_left() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let server = listener.local_addr().unwrap();
        std::net::TcpStream::connect(server).unwrap().shutdown(std::net::Shutdown::Both).unwrap();
        assert!(tcp_sockets(Path::new("/proc/self")).iter().any(|s| s.local == server && !s.is_listening));
    }
}
