//! Finds out what listens on a port. Used only after a connection failed, to explain the reason.

use std::net::IpAddr;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use super::error::EtcdError;
use super::http::HttpConnection;
use super::metrics;
use super::stream::{Dialer, PortOwner, Protocol, open_socket};
use super::tls::{TlsConfigs, certificate_state};
use crate::model::endpoint::{Address, Transport};
use crate::model::host::peer_probe::{CertificateState, PortState};
use crate::model::text::printable;
use crate::model::version::minor_release;
use crate::model::{Endpoint, UntrustedText};
use crate::resolver::resolve;

/// The user sees this message for the port of `--listen-metrics-urls`.
const METRICS_PORT: &str =
    "this is etcd's metrics port, which does not serve clients: use the client URL, usually port 2379";

/// A probe adds up to this time to the failed attempt.
const PROBE_TIMEOUT: Duration = Duration::from_millis(800);
/// TCP repeats a lost first packet after one second.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// Opens a TCP connection to each peer URL of a member, and sends nothing. Returns the best result.
pub async fn probe_peer_port(urls: &[UntrustedText]) -> PortState {
    let urls = urls.iter().filter_map(|url| Endpoint::parse(url.raw()).ok());
    join_all(urls.map(port_state)).await.into_iter().max().unwrap_or(PortState::Unreachable)
}

/// Returns the addresses of a host: none if the lookup fails, and `None` if it is slow.
pub async fn probe_addresses(host: &str) -> Option<Vec<IpAddr>> {
    let addresses = timeout(PROBE_TIMEOUT, resolve(host, 0)).await.ok()?;
    Some(addresses.into_iter().flatten().map(|address| address.ip()).collect())
}

/// Reads the certificate at a peer URL.
/// It sends no certificate and does not end the handshake, so etcd logs no rejected peer.
pub async fn probe_peer_certificate(url: &Endpoint) -> Option<CertificateState> {
    let name = rustls::pki_types::ServerName::try_from(url.host().to_owned()).ok()?;
    let mut client = rustls::ClientConnection::new(TlsConfigs::probe()?, name.clone()).ok()?;
    let mut io = open_socket(url, PEER_TIMEOUT, PortOwner::ANY).await.ok()?;
    let handshake = async {
        while client.peer_certificates().is_none() {
            let mut bytes = Vec::new();
            client.write_tls(&mut bytes).ok()?;
            io.write_all(&bytes).await.ok()?;
            bytes.resize(1024, 0);
            let count = io.read(&mut bytes).await.ok().filter(|count| *count > 0)?;
            client.read_tls(&mut &bytes[..count]).ok()?;
            client.process_new_packets().ok()?;
        }
        certificate_state(client.peer_certificates()?.first()?, &name)
    };
    timeout(PEER_TIMEOUT, Box::pin(handshake)).await.ok()?
}

/// Opens a TCP connection, and sends nothing.
pub async fn port_state(url: Endpoint) -> PortState {
    match open_socket(&url, PEER_TIMEOUT, PortOwner::ANY).await {
        Ok(_) => PortState::Open,
        // On Debian, the name of this host resolves to 127.0.1.1, but only on this host.
        Err(EtcdError::Refused { address }) if address.ip().is_loopback() && !url.is_loopback() => {
            PortState::Loopback
        }
        Err(EtcdError::Refused { .. }) => PortState::Refused,
        Err(EtcdError::Resolve { .. }) => PortState::UnknownName,
        Err(EtcdError::ConnectTimeout { .. }) => PortState::Timeout,
        Err(_) => PortState::Unreachable,
    }
}

impl Dialer {
    /// Checks whether only one side uses TLS, or whether the port does not belong to etcd v3.
    /// Returns the better explanation, or `error` itself.
    pub(crate) async fn explain(&self, endpoint: &Endpoint, error: EtcdError) -> EtcdError {
        use EtcdError::{ConnectionLost, NotEtcd, Tls};
        let better = match (self.options().uses_tls(endpoint), &error) {
            // If plain HTTP is forbidden, the probe does not use it either.
            (false, _) if self.options().require_tls => None,
            (false, Tls { .. } | ConnectionLost { .. } | NotEtcd { .. }) => self.probe_tls(endpoint).await,
            (true, Tls { .. }) => self.probe_plain_http(endpoint).await,
            (true, NotEtcd { .. }) => self.probe_tls_metrics(endpoint).await,
            (true, ConnectionLost { .. }) => match self.probe_client_certificate(endpoint).await {
                None => self.probe_plain_http(endpoint).await,
                found => found,
            },
            _ => None,
        };
        better.unwrap_or(error)
    }

    /// Checks after a failed TLS handshake whether the port speaks plain HTTP.
    async fn probe_plain_http(&self, endpoint: &Endpoint) -> Option<EtcdError> {
        if self.has_tls(endpoint).await {
            return None;
        }
        let reply = self.plain_reply(endpoint, "/version").await?;
        if !reply.starts_with("HTTP/") {
            return Some(EtcdError::NotEtcd { reason: describe_server(&reply) });
        }
        if let Some(error) = self.metrics_port(endpoint, &reply).await {
            return Some(error);
        }
        // A Go server with TLS answers plain HTTP with this line.
        if reply.contains("HTTP request to an HTTPS server") {
            return None;
        }
        if endpoint.transport() == Transport::Tls {
            return Some(EtcdError::tls(
                "the server uses plain HTTP on this port, not TLS",
                Some("use http://"),
            ));
        }
        let remedy = if endpoint.is_pod() {
            "remove --secret and --cacert"
        } else {
            "use http:// before the endpoint"
        };
        Some(EtcdError::tls(
            "the server uses plain HTTP on this port, but certificates are set",
            Some(remedy),
        ))
    }

    /// Runs after a TLS connection broke.
    /// With TLS 1.3 the client learns only after the handshake that its certificate is missing or rejected.
    /// A client that writes first may see a broken pipe instead of the reason, so this one only reads.
    async fn probe_client_certificate(&self, endpoint: &Endpoint) -> Option<EtcdError> {
        let limit = PROBE_TIMEOUT + self.start_timeout(endpoint);
        let mut stream = timeout(limit, self.stream(endpoint, Protocol::Http2)).await.ok()?.ok()?;
        let _ = timeout(PROBE_TIMEOUT, stream.read(&mut [0; 64])).await;
        stream.last_error.take().filter(|f| matches!(f, EtcdError::Tls { .. }))
    }

    /// Checks whether a TLS server without gRPC is etcd's metrics port.
    async fn probe_tls_metrics(&self, endpoint: &Endpoint) -> Option<EtcdError> {
        let reply = HttpConnection::default().get(self, endpoint, "/metrics", PROBE_TIMEOUT).await.ok()?;
        metrics::parse(&reply.body).ok().map(|_| EtcdError::NotEtcd { reason: METRICS_PORT.into() })
    }

    /// Checks whether a plain response to `GET /version` comes from etcd's metrics port, which does not have
    /// that path.
    async fn metrics_port(&self, endpoint: &Endpoint, reply: &str) -> Option<EtcdError> {
        if !reply.starts_with("HTTP/1.1 404") {
            return None;
        }
        let metrics = self.plain_reply(endpoint, "/metrics").await?;
        if !metrics.contains("# HELP etcd_") {
            return None;
        }
        Some(EtcdError::NotEtcd { reason: METRICS_PORT.into() })
    }

    /// Checks after a failed plain gRPC connection whether the port speaks TLS, or is not etcd v3.
    async fn probe_tls(&self, endpoint: &Endpoint) -> Option<EtcdError> {
        let remedy =
            if endpoint.is_pod() { "use --secret, or --cacert" } else { "use https:// and --cacert" };
        let speaks_tls = EtcdError::tls("the server uses TLS on this port", Some(remedy));
        if self.has_tls(endpoint).await {
            return Some(speaks_tls);
        }
        let reply = self.plain_reply(endpoint, "/version").await?;
        if reply.contains("HTTP request to an HTTPS server") {
            return Some(speaks_tls);
        }
        let metrics_port = self.metrics_port(endpoint, &reply).await;
        metrics_port.or_else(|| Some(EtcdError::NotEtcd { reason: describe_server(&reply) }))
    }

    /// Starts a handshake, and does not end it. After a plain request or a whole handshake, etcd would log a
    /// client without TLS or without a certificate.
    async fn has_tls(&self, endpoint: &Endpoint) -> bool {
        const ALERT: u8 = 21;
        const HANDSHAKE: u8 = 22;
        let Some(hello) = client_hello() else { return false };
        let Ok(mut io) = self.open(endpoint, PROBE_TIMEOUT).await else { return false };
        let record_type = async {
            io.write_all(&hello).await?;
            io.read_u8().await
        };
        matches!(timeout(PROBE_TIMEOUT, record_type).await, Ok(Ok(ALERT | HANDSHAKE)))
    }

    /// Returns the first kilobyte of the response to a plain `GET`. The result is `None` if it is not text.
    async fn plain_reply(&self, endpoint: &Endpoint, path: &str) -> Option<String> {
        let (Address::Tcp { host, .. } | Address::Pod { name: host, .. }) = endpoint.address() else {
            return None;
        };
        let mut io = self.open(endpoint, PROBE_TIMEOUT).await.ok()?;
        let request = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
        let mut reply = Vec::with_capacity(1024);
        // Not every server closes the connection after its response, so the text received until the timeout
        // counts.
        let exchange = async {
            io.write_all(request.as_bytes()).await?;
            (&mut io).take(1024).read_to_end(&mut reply).await
        };
        let _ = timeout(PROBE_TIMEOUT, exchange).await;
        // A TLS alert starts with byte 21 and may look like text. So may frames of another HTTP/2 server.
        let reply = String::from_utf8(reply).ok()?;
        if reply.lines().next()?.contains(char::is_control) { None } else { Some(reply) }
    }
}

fn client_hello() -> Option<Vec<u8>> {
    let name = rustls::pki_types::ServerName::try_from("probe.invalid").ok()?;
    let mut hello = Vec::new();
    rustls::ClientConnection::new(TlsConfigs::probe()?, name).ok()?.write_tls(&mut hello).ok()?;
    Some(hello)
}

/// Returns the version of etcd in a response to `GET /version`.
fn server_version(reply: &str) -> Option<String> {
    let body = reply.split("\r\n\r\n").nth(1)?;
    let mut documents = serde_json::Deserializer::from_str(&body[body.find('{')?..]).into_iter();
    let json: serde_json::Value = documents.next()?.ok()?;
    json["etcdserver"].as_str().map(str::to_owned)
}

fn describe_server(reply: &str) -> String {
    let line = printable(reply.lines().next().unwrap_or_default());
    match server_version(reply) {
        // The peer port and `--listen-client-http-urls` answer `/version` too.
        Some(version) if minor_release(&version) >= Some((3, 4)) => format!(
            "this port of etcd {} does not serve clients (peer port?): use the client URL, usually port 2379",
            printable(&version)
        ),
        Some(version) => {
            format!("etcd {} has no API v3 on this port: etcdtop needs 3.4 or later", printable(&version))
        }
        None if reply.starts_with("HTTP/") => {
            format!("an HTTP server that is not etcd listens on this port ({line})")
        }
        None => format!("a program that is not etcd listens on this port; it responds \"{line}\""),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd::ConnectionOptions;

    #[tokio::test]
    async fn probe_does_not_use_forbidden_plain_http() {
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        server.set_nonblocking(true).unwrap();
        let endpoint = Endpoint::parse(&format!("http://{}", server.local_addr().unwrap())).unwrap();
        let access = ConnectionOptions {
            insecure_skip_verify: true,
            require_tls: true,
            ..ConnectionOptions::default()
        };
        let dialer = Dialer::new(access, &[]).unwrap();
        let error = dialer.connect(&endpoint).await.unwrap_err();
        assert!(dialer.explain(&endpoint, error).await.to_string().contains("--insecure-transport=false"));
        assert!(server.accept().is_err(), "a connection was opened");
    }

    #[test]
    fn old_etcd_is_reported_with_its_version() {
        let reply = "HTTP/1.1 200 OK\r\n\r\n{\"etcdserver\":\"2.3.8\",\"etcdcluster\":\"2.3.0\"}";
        assert!(describe_server(reply).contains("etcd 2.3.8"), "{}", describe_server(reply));
        let reply = "HTTP/1.1 200 OK\r\n\r\n2b\r\n{\"etcdserver\":\"2.3.8\",\"etcdcluster\":\"2.3.0\"}\r\n0";
        assert!(describe_server(reply).contains("etcd 2.3.8"), "{}", describe_server(reply));
    }

    #[test]
    fn peer_port_of_new_etcd_is_not_reported_as_old() {
        let said =
            describe_server("HTTP/1.1 200 OK\r\n\r\n{\"etcdserver\":\"3.6.16\",\"etcdcluster\":\"3.6.0\"}");
        assert!(said.contains("etcd 3.6.16") && said.contains("peer port"), "{said}");
    }

    #[test]
    fn reply_of_another_server_is_escaped() {
        let said = describe_server("HTTP/1.1 404 \u{1b}[2JNot Found\r\n\r\n");
        assert!(said.contains("404") && !said.contains('\u{1b}'), "{said}");
        let said = describe_server("SSH-2.0-OpenSSH_9.2\r\n");
        assert_eq!(
            said,
            "a program that is not etcd listens on this port; it responds \"SSH-2.0-OpenSSH_9.2\""
        );
    }
}
