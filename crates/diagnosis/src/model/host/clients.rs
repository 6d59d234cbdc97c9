//! The clients of a member, and their traffic.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use super::usage::ConsumerName;
use crate::model::{Bytes, UntrustedText};

/// The other end of some connections to the client port.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ClientName {
    /// A process on this host. Processes that have closed their connections share a name without a `pid`.
    Process {
        name: UntrustedText,
        pid: Option<u32>,
        /// The name of the program that has started it, unless that is the first process.
        parent: Option<UntrustedText>,
    },
    Address(IpAddr),
    /// The traffic in `/metrics` that no open connection explains.
    ClosedConnections,
    /// This process.
    Etcdtop,
}

impl fmt::Display for ClientName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Process { name, pid: Some(pid), .. } => write!(f, "{name} (pid {pid})"),
            Self::Process { name, parent: Some(parent), .. } => {
                write!(f, "{name} run by {parent} (disconnected)")
            }
            Self::Process { name, .. } => write!(f, "{name} (disconnected)"),
            Self::Address(address) => write!(f, "{address}"),
            Self::ClosedConnections => f.write_str("closed connections"),
            Self::Etcdtop => f.write_str("this etcdtop"),
        }
    }
}

/// The load of one client on one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientLoad {
    pub name: ClientName,
    /// The label of the member.
    pub member: String,
    pub connections: u64,
    /// Bytes per second from the member to the client. `None` until the second reading.
    pub reads: Option<Bytes>,
    /// Bytes per second from the client to the member.
    pub writes: Option<Bytes>,
    /// Bytes in both directions since the open connections were made.
    pub total: Bytes,
    /// Bytes that wait in the kernel until the client reads them.
    pub unsent: Bytes,
    pub details: ClientDetails,
}

/// What the page of a client shows beyond its load.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientDetails {
    /// `None` unless the client is a process of this host, and is connected.
    pub process: Option<Arc<ClientProcess>>,
    /// The client's end of its first connections, each with its bytes in both directions.
    pub sockets: Vec<(SocketAddr, Bytes)>,
}

/// The process of a client on this host. Of its arguments, only the script is kept: the others can be passwords.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientProcess {
    /// The path of its executable.
    pub program: Option<UntrustedText>,
    /// The file that an interpreter runs.
    pub script: Option<UntrustedText>,
    /// The script of the process that has started it.
    pub parent_script: Option<UntrustedText>,
    /// Its service, pod or container.
    pub group: Option<ConsumerName>,
}

/// A value by which clients are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display)]
#[strum(serialize_all = "lowercase")]
pub enum ClientOrder {
    Traffic,
    Reads,
    Writes,
    Connections,
    #[strum(to_string = "total bytes")]
    Total,
    #[strum(to_string = "unsent bytes")]
    Unsent,
}

impl ClientLoad {
    /// Returns `None` without an open connection, because the kernel forgets the bytes of a closed one.
    pub fn known_total(&self) -> Option<Bytes> {
        if self.connections > 0 { Some(self.total) } else { None }
    }

    /// Returns 0 for a rate that is not known yet.
    pub fn value(&self, order: ClientOrder) -> u64 {
        match order {
            ClientOrder::Traffic => {
                self.value(ClientOrder::Reads).saturating_add(self.value(ClientOrder::Writes))
            }
            ClientOrder::Reads => self.reads.unwrap_or_default().0,
            ClientOrder::Writes => self.writes.unwrap_or_default().0,
            ClientOrder::Connections => self.connections,
            ClientOrder::Total => self.total.0,
            // Every connection has some bytes on their way.
            ClientOrder::Unsent if self.unsent.0 < 16 << 10 => 0,
            ClientOrder::Unsent => self.unsent.0,
        }
    }

    /// Returns whether it is an etcdtop that only looks. A snapshot reads more.
    pub fn is_monitoring(&self) -> bool {
        let is_etcdtop = match &self.name {
            ClientName::Process { name, .. } => name.raw() == "etcdtop",
            name => *name == ClientName::Etcdtop,
        };
        is_etcdtop && self.value(ClientOrder::Traffic) < 10 << 20
    }

    /// Returns a higher value for a busier client.
    pub fn rank(&self) -> impl Ord + use<> {
        (!self.is_monitoring(), self.value(ClientOrder::Traffic), self.total)
    }
}
