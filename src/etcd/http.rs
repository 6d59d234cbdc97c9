//! HTTP requests to a member: `/metrics`, `/health`, `/version`. The connection is kept open.

use bytes::Bytes;
use http_body_util::{BodyExt, Empty, LengthLimitError, Limited};
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use jiff::Timestamp;
use std::time::Duration;
use tokio::time::timeout;

use super::connection::authority;
use super::error::EtcdError;
use super::stream::{Dialer, Protocol};
use crate::model::{ClusterId, Endpoint};
use crate::os::task::spawn;

/// A real `/metrics` response has about 170 KiB.
pub(crate) const MAX_BODY: usize = 8 << 20;
/// Each open connection keeps its buffer, which would grow to 400 KiB by default.
const READ_BUFFER: usize = 32 << 10;

/// An HTTP/1.1 connection for one endpoint, which the first request opens.
#[derive(Debug, Default)]
pub struct HttpConnection {
    sender: Option<SendRequest<Empty<Bytes>>>,
    has_ever_responded: bool,
}

#[derive(Debug)]
pub struct HttpReply {
    pub status: StatusCode,
    /// The member's time, in whole seconds.
    pub date: Option<Timestamp>,
    /// The header `X-Etcd-Cluster-ID`, which the peer port sends.
    pub cluster_id: Option<ClusterId>,
    pub body: Bytes,
}

impl HttpConnection {
    /// Returns whether the server has ever sent the head of a response, also if its body was lost.
    pub(crate) const fn has_ever_responded(&self) -> bool {
        self.has_ever_responded
    }

    /// Sends `GET path` on the open connection or on a new one.
    pub async fn get(
        &mut self,
        dialer: &Dialer,
        endpoint: &Endpoint,
        path: &str,
        limit: Duration,
    ) -> Result<HttpReply, EtcdError> {
        let is_open = self.sender.as_ref().is_some_and(|sender| !sender.is_closed());
        let limit = if is_open { limit } else { limit + dialer.start_timeout(endpoint) };
        let reply = timeout(limit, self.exchange(dialer, endpoint, path)).await;
        reply.unwrap_or(Err(EtcdError::Timeout { after: limit }))
    }

    /// Reuses the open connection. After an error or a timeout, the connection is dropped: the rest of the
    /// response would be read as the next one.
    async fn exchange(
        &mut self,
        dialer: &Dialer,
        endpoint: &Endpoint,
        path: &str,
    ) -> Result<HttpReply, EtcdError> {
        let mut sender = if let Some(mut open) = self.sender.take()
            && open.ready().await.is_ok()
        {
            open
        } else {
            let stream = dialer.stream(endpoint, Protocol::Http1).await?;
            let handshake = Builder::new().max_buf_size(READ_BUFFER).handshake(TokioIo::new(stream));
            let (sender, connection) = handshake.await.map_err(connection_lost)?;
            // The task ends when the sender is dropped or the server closes the connection.
            spawn(connection);
            sender
        };
        let request = Request::get(path)
            .header(hyper::header::HOST, authority(endpoint))
            .header(hyper::header::USER_AGENT, concat!("etcdtop/", env!("CARGO_PKG_VERSION")))
            .body(Empty::new())
            .map_err(|e| EtcdError::Unreachable { reason: e.to_string() })?;
        let reply = sender.send_request(request).await.map_err(connection_lost)?;
        self.has_ever_responded = true;
        let status = reply.status();
        let date = reply.headers().get(hyper::header::DATE).and_then(|d| d.to_str().ok()).and_then(date);
        let cluster_id = reply.headers().get("x-etcd-cluster-id").and_then(|id| id.to_str().ok());
        let cluster_id = cluster_id.and_then(|id| u64::from_str_radix(id, 16).ok()).map(ClusterId);
        let body = Limited::new(reply.into_body(), MAX_BODY).collect().await.map_err(|e| {
            let reason = if e.is::<LengthLimitError>() {
                format!("{path} is larger than {} MiB and was not read", MAX_BODY >> 20)
            } else {
                format!("{path} ended too early: {e}")
            };
            EtcdError::ConnectionLost { reason }
        })?;
        self.sender = Some(sender);
        Ok(HttpReply { status, date, cluster_id, body: body.to_bytes() })
    }
}

/// The `Date` header is RFC 2822 with `GMT`.
fn date(text: &str) -> Option<Timestamp> {
    jiff::fmt::rfc2822::parse(text).ok().map(|zoned| zoned.timestamp())
}

fn connection_lost(error: impl std::error::Error) -> EtcdError {
    EtcdError::ConnectionLost { reason: error.to_string() }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};

    use super::*;
    use crate::etcd::ConnectionOptions;

    #[test]
    fn http_dates_are_parsed() {
        let found = date("Fri, 15 Jan 2027 08:00:00 GMT").unwrap();
        assert_eq!(found.as_second(), 1_800_000_000);
        assert_eq!(date("yesterday"), None);
    }

    #[tokio::test]
    async fn head_without_its_body_counts_as_a_response() {
        for (reply, expected) in [("", false), ("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n", true)] {
            let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
            let endpoint = Endpoint::parse(&format!("http://{}", server.local_addr().unwrap())).unwrap();
            std::thread::spawn(move || {
                let (mut stream, _) = server.accept().unwrap();
                assert!(BufReader::new(&stream).lines().any(|line| line.unwrap().is_empty()));
                stream.write_all(reply.as_bytes()).unwrap();
            });
            let dialer = Dialer::new(ConnectionOptions::default(), &[]).unwrap();
            let mut http = HttpConnection::default();
            let error = http.get(&dialer, &endpoint, "/", Duration::from_secs(60)).await.unwrap_err();
            assert!(matches!(error, EtcdError::ConnectionLost { .. }), "{error}");
            assert_eq!(http.has_ever_responded(), expected);
        }
    }
}
