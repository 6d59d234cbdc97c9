//! The only user of etcd-client: one connection per member, TLS, timeouts, typed errors, `/metrics`.
//!
//! [`Dialer`] knows how to reach a cluster.
//! [`Dialer::connect`] returns a [`Connection`] to exactly one member. Each call has its own timeout.
//! An [`EtcdError`] knows the reason and the member state that it means.

pub(crate) mod connection;
pub(crate) mod connection_options;
pub(crate) mod discovery;
pub(crate) mod error;
pub mod http;
pub(crate) mod key_history;
pub(crate) mod lab_client;
pub(crate) mod lease;
pub mod metrics;
pub(crate) mod mutate;
pub(crate) mod permit;
pub(crate) mod probe;
pub(crate) mod ranges;
mod stream;
mod tls;
pub(crate) mod v2;

pub use connection::Connection;
pub(crate) use connection::own_reads;
pub use connection_options::{ConnectionOptions, Credentials, TlsFiles};
pub use error::EtcdError;
pub use lease::{LeaseId, LockResult};
pub use permit::Permit;
pub use stream::Dialer;
pub(crate) use tls::https_config;

pub use crate::kubectl::KubectlError;
