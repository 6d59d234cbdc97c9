//! Opens a byte stream to an endpoint: DNS, TCP or Unix socket, TLS. Each step has its own error.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_rustls::TlsConnector;

use super::connection_options::ConnectionOptions;
use super::error::EtcdError;
use super::tls::{self, ReloadingTls};
use crate::config::ConfigError;
use crate::host::log::own_calls::record_connection;
use crate::host::{HostFiles, SudoCaller, UntrustedServer, check_server_user, server_user};
use crate::kubectl::{self, KubectlError};
use crate::model::Endpoint;
use crate::model::endpoint::{Address, Transport};
use crate::model::member::PeerCertificate;
use crate::os::IS_LINUX;
use crate::os::task::spawn_blocking;
use crate::resolver::resolve;

/// A dialer connects to the members of one cluster. It is cheap to clone.
#[derive(Clone)]
pub struct Dialer {
    options: Arc<ConnectionOptions>,
    tls: ReloadingTls,
    /// The expected time of a call, or zero if it is unknown.
    pub(super) latency: Duration,
}

impl std::fmt::Debug for Dialer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Dialer").field("options", &self.options).finish_non_exhaustive()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Http2,
    Http1,
}

impl Dialer {
    /// Reads certificates and keys if an endpoint is `https` or there is a TLS setting.
    /// Fails if they cannot be used.
    pub fn new(options: ConnectionOptions, endpoints: &[Endpoint]) -> Result<Self, ConfigError> {
        let wants_tls = options.has_tls() || endpoints.iter().any(|e| e.transport() == Transport::Tls);
        let dialer = Self::unchecked(options);
        if wants_tls {
            dialer.tls.current(&dialer.options)?;
        }
        Ok(dialer)
    }

    /// Does not fail for unusable TLS files. Each connection to an open port fails instead.
    pub(crate) fn unchecked(options: ConnectionOptions) -> Self {
        Self { options: Arc::new(options), tls: ReloadingTls::default(), latency: Duration::ZERO }
    }

    /// Returns the options that apply to every connection.
    pub fn options(&self) -> &ConnectionOptions {
        &self.options
    }

    /// Returns a dialer for a port that etcdtop has guessed. See [`ConnectionOptions::is_port_guessed`].
    pub(crate) fn for_guessed_port(&self) -> Self {
        let options = ConnectionOptions { is_port_guessed: true, ..self.options().clone() };
        Self { options: Arc::new(options), ..self.clone() }
    }

    /// Returns a dialer for large responses from a member with this latency.
    pub(crate) fn for_latency(&self, latency: Option<Duration>) -> Self {
        Self { latency: latency.unwrap_or_default(), ..self.clone() }
    }

    /// Returns how much longer a connection or [`Self::accepts`] may take, because kubectl has to start.
    pub(crate) fn start_timeout(&self, endpoint: &Endpoint) -> Duration {
        if self.options.kubernetes.is_some() && endpoint.is_pod() {
            kubectl::FORWARD_TIMEOUT
        } else {
            Duration::ZERO
        }
    }

    /// Opens a TCP connection and closes it at once, to see whether the port accepts.
    /// The port of kubectl always accepts, so for a pod this checks whether the API server responds.
    /// That can take longer than `limit`.
    pub(crate) async fn accepts(&self, endpoint: &Endpoint, limit: Duration) -> Result<(), EtcdError> {
        match &self.options.kubernetes {
            Some(context) if endpoint.is_pod() => Ok(kubectl::check_api_server(context).await?),
            _ => open_socket(endpoint, limit, PortOwner::ANY).await.map(drop),
        }
    }

    /// Opens a stream without TLS, whatever the settings say.
    /// A pod has the timeout of kubectl instead of `limit`.
    pub(super) async fn open(&self, endpoint: &Endpoint, limit: Duration) -> Result<BoxedStream, EtcdError> {
        let is_verified = self.options.uses_tls(endpoint) && !self.options.insecure_skip_verify;
        let owner = PortOwner {
            is_etcd: self.options.is_port_guessed && !is_verified,
            excluded: self.options.user.as_ref().and_then(|user| user.password.hidden_from()),
        };
        match (endpoint.address(), &self.options.kubernetes) {
            (Address::Pod { name, port }, Some(context)) => {
                let stream = Box::pin(kubectl::forward(context, name, *port)).await?;
                // The port is free if kubectl has exited.
                PortOwner { is_etcd: false, ..owner }.check(ServerSocket::of(stream.socket())).await?;
                Ok(Box::new(stream))
            }
            _ => open_socket(endpoint, limit, owner).await,
        }
    }

    /// Returns the certificate that the server presents now.
    /// etcd reads its certificate files for each connection.
    pub async fn certificate(&self, endpoint: &Endpoint) -> Result<Option<PeerCertificate>, EtcdError> {
        Ok(self.stream(endpoint, Protocol::Http1).await?.certificate)
    }

    /// Opens a stream with TLS if the endpoint needs it, within the dial timeout.
    pub(super) async fn stream(
        &self,
        endpoint: &Endpoint,
        protocol: Protocol,
    ) -> Result<MemberStream, EtcdError> {
        let limit = self.options.dial_timeout;
        if !self.options.uses_tls(endpoint) {
            if self.options.require_tls {
                let reason = "--insecure-transport=false does not allow plain http";
                return Err(EtcdError::tls(reason, Some("use https://")));
            }
            return Ok(MemberStream::new(self.open(endpoint, limit).await?, None, "", None));
        }
        // The member list may contain `https` URLs although the user typed `http`. Then TLS is set up now.
        let configs = match self.tls.current(&self.options) {
            Ok(configs) => configs,
            Err(e) => {
                // A closed port says more about the member.
                Box::pin(self.open(endpoint, limit)).await?;
                return Err(EtcdError::tls(e.to_string(), None));
            }
        };
        let config = match protocol {
            Protocol::Http2 => Arc::clone(&configs.h2),
            Protocol::Http1 => Arc::clone(&configs.http1),
        };
        let name = self.options.server_name.as_deref().unwrap_or_else(|| match endpoint.address() {
            Address::Tcp { host, .. } => host,
            Address::Unix(_) | Address::Pod { .. } => "localhost",
        });
        let server_name = ServerName::try_from(name.to_owned()).map_err(|_| EtcdError::Tls {
            reason: format!("a certificate cannot contain the name {name:?}"),
            remedy: Some("use --server-name"),
        })?;
        let started = Instant::now();
        let io = self.open(endpoint, limit).await?;
        // The start of kubectl says nothing about the member.
        let deadline = if endpoint.is_pod() { Instant::now() } else { started } + limit;
        match timeout_at(deadline, TlsConnector::from(config).connect(server_name, io)).await {
            Ok(Ok(stream)) => {
                let chain = stream.get_ref().1.peer_certificates();
                let certificate = chain.and_then(|chain| tls::describe(chain, &configs));
                Ok(MemberStream::new(Box::new(stream), certificate, name, configs.own_defect.clone()))
            }
            Ok(Err(error)) => Err(stream_error(&error, name, configs.own_defect.as_ref())),
            // TCP was accepted, and the process does not respond.
            Err(_) => Err(EtcdError::Hung { after: limit }),
        }
    }
}

/// Opens a stream without TLS, directly from this host.
pub(super) async fn open_socket(
    endpoint: &Endpoint,
    limit: Duration,
    owner: PortOwner,
) -> Result<BoxedStream, EtcdError> {
    match endpoint.address() {
        Address::Tcp { host, port } => Ok(Box::new(connect_tcp(host, *port, limit, owner).await?)),
        Address::Unix(path) => match timeout(limit, UnixStream::connect(path)).await {
            Ok(Ok(stream)) => {
                owner.check(stream.peer_cred().map(|peer| ServerSocket::Unix { uid: peer.uid() })).await?;
                Ok(Box::new(stream))
            }
            Ok(Err(e)) => Err(EtcdError::Unreachable { reason: describe_io_error(&e) }),
            Err(_) => Err(EtcdError::ConnectTimeout { after: limit }),
        },
        Address::Pod { .. } => Err(EtcdError::Unreachable {
            reason: "for a pod, run kubectl etcdtop without --endpoints".into(),
        }),
    }
}

/// The user that may listen on a port of this host.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct PortOwner {
    /// It must be root, this user or the user of etcd.
    is_etcd: bool,
    /// This user must not get the password.
    excluded: Option<SudoCaller>,
}

/// The other end of an open connection.
#[derive(Clone, Copy)]
enum ServerSocket {
    Tcp { client: SocketAddr, server: SocketAddr },
    Unix { uid: u32 },
}

impl ServerSocket {
    fn of(stream: &TcpStream) -> io::Result<Self> {
        Ok(Self::Tcp { client: stream.local_addr()?, server: stream.peer_addr()? })
    }
}

impl PortOwner {
    pub(super) const ANY: Self = Self { is_etcd: false, excluded: None };

    async fn check(self, socket: io::Result<ServerSocket>) -> Result<(), EtcdError> {
        if self == Self::ANY || !IS_LINUX {
            return Ok(());
        }
        let socket = socket.map_err(|e| EtcdError::ConnectionLost { reason: describe_io_error(&e) })?;
        let checked = spawn_blocking(move || self.check_blocking(socket)).await;
        Ok(checked.unwrap_or(Err(UntrustedServer::Unknown))?)
    }

    fn check_blocking(self, socket: ServerSocket) -> Result<(), UntrustedServer> {
        if let Some(caller) = self.excluded {
            match socket {
                ServerSocket::Tcp { client, server } => caller.check_connection(client, server)?,
                ServerSocket::Unix { uid } => caller.check_user(uid)?,
            }
        }
        if !self.is_etcd {
            return Ok(());
        }
        let user = match socket {
            ServerSocket::Tcp { client, server } => {
                server_user(client, server).map_err(|_| UntrustedServer::Unknown)?
            }
            ServerSocket::Unix { uid } => Some(uid),
        };
        user.map_or(Ok(()), |uid| check_server_user(&HostFiles::this(), uid))
    }
}

/// Tries the addresses of a host one at a time. Each gets its share of the remaining time.
async fn connect_tcp(
    host: &str,
    port: u16,
    limit: Duration,
    owner: PortOwner,
) -> Result<TcpStream, EtcdError> {
    let deadline = Instant::now() + limit;
    let addresses = match timeout(limit, resolve(host, port)).await {
        Ok(Ok(found)) => found,
        Ok(Err(e)) => return Err(unresolved(host, &describe_io_error(&e))),
        Err(_) => return Err(unresolved(host, "the resolver does not respond")),
    };
    let mut error = unresolved(host, "the name has no address");
    for (tried, &address) in addresses.iter().enumerate() {
        let left = u32::try_from(addresses.len() - tried).unwrap_or(u32::MAX);
        let share = deadline.saturating_duration_since(Instant::now()) / left;
        error = match timeout(share, TcpStream::connect(address)).await {
            Ok(Ok(stream)) => {
                // With Nagle's algorithm, small requests would take up to 40 ms longer.
                let _ = stream.set_nodelay(true);
                if let Ok(client) = stream.local_addr() {
                    record_connection(client);
                }
                match owner.check(ServerSocket::of(&stream)).await {
                    Ok(()) => return Ok(stream),
                    Err(refusal) => refusal,
                }
            }
            // The refusal of an earlier address says more.
            _ if matches!(error, EtcdError::UntrustedServer(_)) => continue,
            Ok(Err(e)) if e.kind() == io::ErrorKind::ConnectionRefused => EtcdError::Refused { address },
            Ok(Err(e)) => EtcdError::Unreachable { reason: describe_io_error(&e) },
            Err(_) => EtcdError::ConnectTimeout { after: limit },
        };
    }
    Err(error)
}

fn unresolved(host: &str, reason: &str) -> EtcdError {
    EtcdError::Resolve { host: host.into(), reason: reason.into() }
}

/// Returns the message of the system without Rust's `(os error 111)`.
fn describe_io_error(error: &io::Error) -> String {
    let text = error.to_string();
    text.split(" (os error").next().unwrap_or(&text).to_lowercase()
}

/// Returns the error of an open stream to the server `name`.
fn stream_error(error: &io::Error, name: &str, own_defect: Option<&EtcdError>) -> EtcdError {
    if let Some(kubectl) = error.get_ref().and_then(|e| e.downcast_ref::<KubectlError>()) {
        return kubectl.clone().into();
    }
    match error.get_ref().and_then(|e| e.downcast_ref()) {
        Some(tls) => tls::explain(tls, name, own_defect),
        None => EtcdError::ConnectionLost { reason: describe_io_error(error) },
    }
}

pub(super) trait ReadWrite: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> ReadWrite for T {}
type BoxedStream = Box<dyn ReadWrite>;

/// Last I/O error of a stream. HTTP/2 wraps errors so deeply that the difference between "no client
/// certificate" and "connection lost" disappears.
#[derive(Clone, Debug, Default)]
pub(super) struct LastError(Arc<Mutex<Option<EtcdError>>>);

impl LastError {
    pub(super) fn take(&self) -> Option<EtcdError> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    fn set(&self, last_error: EtcdError) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(last_error);
    }
}

/// A stream that remembers its last error.
pub(super) struct MemberStream {
    io: BoxedStream,
    pub(super) certificate: Option<PeerCertificate>,
    pub(super) last_error: LastError,
    expected_name: String,
    own_defect: Option<EtcdError>,
    /// Sends nothing. Its receivers see when it is dropped.
    open: watch::Sender<()>,
}

impl MemberStream {
    fn new(
        io: BoxedStream,
        certificate: Option<PeerCertificate>,
        name: &str,
        own_defect: Option<EtcdError>,
    ) -> Self {
        Self {
            io,
            certificate,
            last_error: LastError::default(),
            expected_name: name.to_owned(),
            own_defect,
            open: watch::Sender::new(()),
        }
    }

    /// Returns a future that finishes when the stream is dropped.
    pub(super) fn closed(&self) -> impl Future<Output = ()> + use<> {
        let mut open = self.open.subscribe();
        async move {
            let _ = open.changed().await;
        }
    }

    fn keep_error<T>(&self, result: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if let Poll::Ready(Err(error)) = &result {
            // With TLS 1.3, the client learns only after the handshake that its certificate is missing.
            self.last_error.set(stream_error(error, &self.expected_name, self.own_defect.as_ref()));
        }
        result
    }
}

impl AsyncRead for MemberStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let result = Pin::new(&mut self.io).poll_read(cx, buf);
        self.keep_error(result)
    }
}

impl AsyncWrite for MemberStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.io).poll_write(cx, buf);
        self.keep_error(result)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.io).poll_write_vectored(cx, bufs);
        self.keep_error(result)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }
}
