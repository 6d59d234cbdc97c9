//! A gRPC channel that has exactly one stream, and ends with it.

use std::future::ready;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};

use http::{Request, Response, Uri};
use hyper_util::rt::TokioIo;
use tonic::body::Body;
use tonic::transport::{Channel, Endpoint, Error};
use tower::{BoxError, ServiceExt, service_fn};

use crate::etcd::stream::MemberStream;
use crate::os::task::spawn;

/// tonic's own channel reconnects, and the caller would not learn why the first connection broke.
#[derive(Clone)]
pub(super) struct StreamChannel(Arc<Mutex<Option<Channel>>>);

impl StreamChannel {
    /// Starts HTTP/2 on the stream.
    pub(super) async fn connect(settings: Endpoint, stream: MemberStream) -> Result<Self, Error> {
        let closed = stream.closed();
        let mut stream = Some(TokioIo::new(stream));
        let connector = service_fn(move |_: Uri| ready(stream.take().ok_or_else(closed_error)));
        let channel = Arc::new(Mutex::new(Some(settings.connect_with_connector(connector).await?)));
        // If a request enters hyper's queue while the connection closes, it stays there until the channel is
        // dropped. The call would wait for its timeout, and the member would look hung.
        let weak = Arc::downgrade(&channel);
        spawn(async move {
            closed.await;
            if let Some(channel) = weak.upgrade() {
                *channel.lock().unwrap_or_else(PoisonError::into_inner) = None;
            }
        });
        Ok(Self(channel))
    }

    pub(super) async fn send(self, request: Request<Body>) -> Result<Response<Body>, BoxError> {
        let channel = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        Ok(channel.ok_or_else(closed_error)?.oneshot(request).await?)
    }
}

fn closed_error() -> io::Error {
    io::Error::other("the connection was closed")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::AsyncReadExt;
    use tokio::net::UnixListener;

    use crate::etcd::{ConnectionOptions, Dialer, EtcdError};
    use crate::model::Endpoint;

    /// The race needs two threads, and occurs about once in 1,500 calls.
    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    #[ignore = "make test-all: slow"]
    async fn call_on_a_closing_connection_does_not_wait_for_its_timeout() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("socket");
        let listener = UnixListener::bind(&socket).unwrap();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let _ = stream.read(&mut [0; 512]).await;
            }
        });
        let endpoint = Endpoint::parse(&format!("unix://{}", socket.display())).unwrap();
        let dialer = Dialer::new(ConnectionOptions::default(), &[]).unwrap();
        for _ in 0..10_000 {
            let Ok(connection) = dialer.connect(&endpoint).await else { continue };
            let error = connection.status(Duration::from_secs(30)).await.unwrap_err();
            assert!(matches!(error, EtcdError::ConnectionLost { .. }), "{error:?}");
        }
    }
}
