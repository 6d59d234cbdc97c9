//! The byte counters of TCP connections, from `sock_diag`. `ss -tin` shows the same.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

/// One end of an open TCP connection.
#[derive(Clone, Copy, Debug)]
pub struct SocketTraffic {
    pub local: SocketAddr,
    pub remote: SocketAddr,
    /// Differs between two connections with the same addresses.
    pub cookie: [u8; 8],
    pub inode: u64,
    /// Bytes that the other end has acknowledged.
    pub sent: u64,
    pub received: u64,
    /// Bytes that the other end has not acknowledged yet.
    pub unsent: u64,
    pub path: SocketPath,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SocketPhase {
    /// The other end has not replied to the first packet yet.
    Opening,
    #[default]
    Open,
    /// The program has closed it, and the kernel still sends the rest.
    Closing,
}

/// What a connection shows about the network between its ends.
#[derive(Clone, Copy, Debug, Default)]
pub struct SocketPath {
    pub phase: SocketPhase,
    /// Whether the other end has closed it. It stays open until the program at this end notices that.
    pub is_closed_by_remote: bool,
    /// The time since the last acknowledgement.
    pub silence: Duration,
    /// How often in a row the kernel has waited in vain for an acknowledgement.
    pub timeouts: u8,
    /// All sent bytes, with `resent`. Both are 0 before Linux 4.19.
    pub transmitted: u64,
    pub resent: u64,
    pub round_trip: Duration,
    pub mtu: u32,
}

/// The end of a connection that has the requested port.
#[derive(Clone, Copy, Debug)]
pub enum PortEnd {
    /// Selects the sockets of the server.
    Local,
    /// Selects the sockets of its clients.
    Remote,
}

/// Returns the connections that have one of `ports` at `end`, and that neither end has closed.
///
/// `network` is a file such as `/proc/7/ns/net`. Without it, the network namespace of etcdtop is read.
///
/// # Errors
/// Another namespace needs `CAP_SYS_ADMIN`. The counters need Linux 4.1 with the module `tcp_diag`.
pub fn read_traffic(network: Option<&Path>, ports: &[u16], end: PortEnd) -> io::Result<Vec<SocketTraffic>> {
    let mut sockets = read_sockets(network, ports, &[end])?;
    sockets.retain(|socket| socket.path.phase == SocketPhase::Open && !socket.path.is_closed_by_remote);
    Ok(sockets)
}

/// Like [`read_traffic`], for both ends, and with the connections that are opening or closing.
///
/// # Errors
/// See [`read_traffic`].
pub fn read_traffic_in_any_phase(network: Option<&Path>, ports: &[u16]) -> io::Result<Vec<SocketTraffic>> {
    read_sockets(network, ports, &[PortEnd::Local, PortEnd::Remote])
}

fn read_sockets(network: Option<&Path>, ports: &[u16], ends: &[PortEnd]) -> io::Result<Vec<SocketTraffic>> {
    #[cfg(target_os = "linux")]
    return sock_diag::read(network, ports, ends);
    #[cfg(not(target_os = "linux"))]
    {
        let _ = (network, ports, ends);
        Err(io::ErrorKind::Unsupported.into())
    }
}

#[cfg(target_os = "linux")]
mod sock_diag {
    use std::fs::File;
    use std::io;
    use std::net::SocketAddr;
    use std::os::fd::{AsFd, OwnedFd};
    use std::path::Path;
    use std::time::Duration;

    use netlink_packet_core::{NLM_F_DUMP, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload};
    use netlink_packet_sock_diag::SockDiagMessage;
    use netlink_packet_sock_diag::constants::{
        AF_INET, AF_INET6, IPPROTO_TCP, TCP_CLOSE_WAIT, TCP_FIN_WAIT1, TCP_LAST_ACK, TCP_SYN_SENT,
    };
    use netlink_packet_sock_diag::inet::nlas::Nla;
    use netlink_packet_sock_diag::inet::{ExtensionFlags, InetRequest, InetResponse, SocketId, StateFlags};
    use rustix::net::{AddressFamily, SocketFlags, SocketType, netlink, socket_with};
    use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

    use super::{PortEnd, SocketPath, SocketPhase, SocketTraffic};

    // Offsets in `struct tcp_info`. The parser of the crate rejects the shorter struct of older kernels.
    const RETRANSMITS: usize = 2;
    const PROBES: usize = 3;
    const LAST_ACK_RECV: usize = 56;
    const PMTU: usize = 60;
    const RTT: usize = 68;
    const BYTES_ACKED: usize = 120;
    const BYTES_RECEIVED: usize = 128;
    const NOTSENT_BYTES: usize = 144;
    const BYTES_SENT: usize = 200;

    pub(super) fn read(
        network: Option<&Path>,
        ports: &[u16],
        ends: &[PortEnd],
    ) -> io::Result<Vec<SocketTraffic>> {
        let socket = match network {
            Some(network) => open_in(network)?,
            None => open()?,
        };
        let mut found = Vec::new();
        for &port in ports {
            for (family, any) in [(AF_INET, SocketId::new_v4()), (AF_INET6, SocketId::new_v6())] {
                for end in ends {
                    let filter = match end {
                        PortEnd::Local => SocketId { source_port: port, ..any.clone() },
                        PortEnd::Remote => SocketId { destination_port: port, ..any.clone() },
                    };
                    request(&socket, family, filter)?;
                    receive(&socket, &mut found)?;
                }
            }
        }
        Ok(found)
    }

    fn open() -> io::Result<OwnedFd> {
        let protocol = Some(netlink::SOCK_DIAG);
        Ok(socket_with(AddressFamily::NETLINK, SocketType::DGRAM, SocketFlags::CLOEXEC, protocol)?)
    }

    /// A socket stays in its namespace. The thread ends at once, so nothing else can connect from there.
    #[allow(clippy::disallowed_methods)] // a link of the kernel, which no user can replace
    fn open_in(network: &Path) -> io::Result<OwnedFd> {
        let network = File::open(network)?;
        let thread = std::thread::Builder::new().spawn(move || {
            move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network))?;
            open()
        })?;
        thread.join().map_err(|_| io::ErrorKind::Other)?
    }

    fn request(socket: &OwnedFd, family: u8, socket_id: SocketId) -> io::Result<()> {
        let mut message = NetlinkMessage::from(SockDiagMessage::InetRequest(InetRequest {
            family,
            protocol: IPPROTO_TCP,
            extensions: ExtensionFlags::INFO,
            states: StateFlags::ESTABLISHED
                | StateFlags::CLOSE_WAIT
                | StateFlags::SYN_SENT
                | StateFlags::FIN_WAIT1
                | StateFlags::LAST_ACK,
            socket_id,
        }));
        message.header.flags = NLM_F_REQUEST | NLM_F_DUMP;
        message.finalize();
        let mut bytes = vec![0; message.buffer_len()];
        message.serialize(&mut bytes);
        rustix::io::write(socket, &bytes)?;
        Ok(())
    }

    fn receive(socket: &OwnedFd, found: &mut Vec<SocketTraffic>) -> io::Result<()> {
        // The kernel sends at most 32 KiB at a time.
        let mut buffer = vec![0; 64 << 10];
        loop {
            let length = rustix::io::read(socket, &mut buffer[..])?;
            let mut rest = &buffer[..length];
            while !rest.is_empty() {
                let message = NetlinkMessage::deserialize(rest).map_err(io::Error::other)?;
                rest = rest.get(message.header.length as usize..).unwrap_or_default();
                match message.payload {
                    NetlinkPayload::InnerMessage(SockDiagMessage::InetResponse(response)) => {
                        found.push(traffic_of(&response).ok_or(io::ErrorKind::Unsupported)?);
                    }
                    NetlinkPayload::Done(done) if done.code == 0 => return Ok(()),
                    _ => return Err(io::ErrorKind::Unsupported.into()),
                }
            }
        }
    }

    fn traffic_of(response: &InetResponse) -> Option<SocketTraffic> {
        let info = response.nlas.iter().find_map(|attribute| match attribute {
            Nla::TcpInfo(info) => Some(info),
            _ => None,
        })?;
        let id = &response.header.socket_id;
        Some(SocketTraffic {
            local: SocketAddr::new(id.source_address.to_canonical(), id.source_port),
            remote: SocketAddr::new(id.destination_address.to_canonical(), id.destination_port),
            cookie: id.cookie,
            inode: response.header.inode.into(),
            sent: u64::from_ne_bytes(field(info, BYTES_ACKED)?),
            received: u64::from_ne_bytes(field(info, BYTES_RECEIVED)?),
            unsent: response.header.send_queue.into(),
            path: path_of(response, info)?,
        })
    }

    fn path_of(response: &InetResponse, info: &[u8]) -> Option<SocketPath> {
        // If a device of this host drops a packet, the kernel counts no retransmission, and sends the packet
        // again as a probe. So this counts all bytes beyond those that have left once.
        let transmitted = field(info, BYTES_SENT).map_or(0, u64::from_ne_bytes);
        let waiting = field(info, NOTSENT_BYTES).map_or(0, u32::from_ne_bytes);
        let in_flight = u64::from(response.header.send_queue.saturating_sub(waiting));
        let distinct = u64::from_ne_bytes(field(info, BYTES_ACKED)?) + in_flight;
        // The newest probe may still get its reply.
        let failed_probes = info.get(PROBES)?.saturating_sub(1);
        Some(SocketPath {
            phase: match response.header.state {
                TCP_SYN_SENT => SocketPhase::Opening,
                TCP_FIN_WAIT1 | TCP_LAST_ACK => SocketPhase::Closing,
                _ => SocketPhase::Open,
            },
            is_closed_by_remote: response.header.state == TCP_CLOSE_WAIT,
            silence: Duration::from_millis(u32::from_ne_bytes(field(info, LAST_ACK_RECV)?).into()),
            timeouts: failed_probes.max(*info.get(RETRANSMITS)?),
            transmitted,
            resent: transmitted.saturating_sub(distinct),
            round_trip: Duration::from_micros(u32::from_ne_bytes(field(info, RTT)?).into()),
            mtu: u32::from_ne_bytes(field(info, PMTU)?),
        })
    }

    fn field<const N: usize>(info: &[u8], offset: usize) -> Option<[u8; N]> {
        info.get(offset..)?.first_chunk().copied()
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::io::Read;
    use std::net::{TcpListener, TcpStream};

    use super::*;

    /// A hung etcd closes no connection, and etcdtop connects again after each timeout.
    #[test]
    fn connection_ends_when_its_client_closes_it() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let count = || {
            let sockets = read_traffic(None, &[address.port()], PortEnd::Local).unwrap();
            sockets.iter().filter(|socket| socket.local == address).count()
        };
        let client = TcpStream::connect(address).unwrap();
        let (mut server, _) = listener.accept().unwrap();
        assert_eq!(count(), 1);
        drop(client);
        assert_eq!(server.read(&mut [0]).unwrap(), 0);
        assert_eq!(count(), 0);
    }
}
