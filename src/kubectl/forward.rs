//! Opens a connection to a port of a pod, with `kubectl port-forward`.
//!
//! Each connection has its own kubectl.
//! kubectl exits when one of its connections fails, so a shared one would let a failed scrape end a snapshot.

use std::io;
use std::net::Ipv4Addr;
use std::pin::Pin;
use std::process::Stdio;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, BufReader, ReadBuf};
use tokio::net::TcpStream;
use tokio::process::Child;
use tokio::time::timeout;

use super::command::{check_output, in_shell, output, parse_failure};
use super::error::KubectlError;
use crate::model::host::pods::KubeContext;
use crate::os::task::spawn;

const START_TIMEOUT: Duration = Duration::from_secs(10);
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// [`forward`] returns within this time.
pub(crate) const FORWARD_TIMEOUT: Duration = START_TIMEOUT.saturating_add(CHECK_TIMEOUT);
/// kubectl closes a refused connection first, and exits with the reason within this time.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);
/// Only this many bytes of kubectl's standard error are kept.
const MAX_STDERR: u64 = 64 << 10;

/// The shell closes its own output, so that the pipes close when kubectl exits.
/// `kill 0` also ends the program of a login.
const SCRIPT: &str = r#""$@" </dev/null & exec >&- 2>&-; read -r line; kill 0"#;

/// kubectl ends when this stream is dropped.
/// If the pod refuses the connection, the first read fails with a [`KubectlError`].
pub(crate) struct ForwardedStream {
    socket: TcpStream,
    /// Reason for which kubectl exits. `None` after the first byte from the pod.
    exit_reason: Option<BoxFuture<'static, Option<KubectlError>>>,
    _shell: Child,
}

impl ForwardedStream {
    pub(crate) const fn socket(&self) -> &TcpStream {
        &self.socket
    }
}

/// Starts a kubectl, and connects through it.
/// After a timeout, the error says whether the API server responds.
pub(crate) async fn forward(
    context: &KubeContext,
    pod: &str,
    port: u16,
) -> Result<ForwardedStream, KubectlError> {
    match timeout(START_TIMEOUT, start(context, pod, port)).await {
        Ok(result) => result,
        Err(_) => Err(check_api_server(context).await.err().unwrap_or(KubectlError::Other(
            "the connection timed out: the node is down, or the API server is waiting for etcd".into(),
        ))),
    }
}

/// Asks the API server for its version, which it returns without etcd.
pub(crate) async fn check_api_server(context: &KubeContext) -> Result<(), KubectlError> {
    check_output(&output(context, &["version"], CHECK_TIMEOUT, Stdio::null()).await?).map(drop)
}

async fn start(context: &KubeContext, pod: &str, port: u16) -> Result<ForwardedStream, KubectlError> {
    let arguments = ["port-forward", "--address=127.0.0.1", &format!("pod/{pod}"), &format!(":{port}")];
    let mut shell = in_shell(SCRIPT, context, &arguments)?.spawn()?;
    let (Some(stdout), Some(stderr)) = (shell.stdout.take(), shell.stderr.take()) else {
        return Err(io::Error::from(io::ErrorKind::BrokenPipe).into());
    };
    let stderr = spawn(read_to_end(stderr));
    let exit_reason = async { parse_failure(&stderr.await.unwrap_or_default()) };

    let mut lines = BufReader::new(stdout).lines();
    let local_port: u16 = loop {
        let Ok(Some(line)) = lines.next_line().await else { return Err(exit_reason.await) };
        let port = line.strip_prefix("Forwarding from 127.0.0.1:");
        if let Some(port) = port.and_then(|rest| rest.split(' ').next()?.parse().ok()) {
            break port;
        }
    };
    // kubectl prints a line for each connection. A closed pipe would end it.
    spawn(read_to_end(lines.into_inner()));
    let Ok(socket) = TcpStream::connect((Ipv4Addr::LOCALHOST, local_port)).await else {
        return Err(exit_reason.await);
    };
    // With Nagle's algorithm, small requests would take up to 40 ms longer.
    let _ = socket.set_nodelay(true);
    let exit_reason = Box::pin(async { timeout(EXIT_TIMEOUT, exit_reason).await.ok() });
    Ok(ForwardedStream { socket, exit_reason: Some(exit_reason), _shell: shell })
}

async fn read_to_end(mut pipe: impl AsyncRead + Unpin) -> Vec<u8> {
    let mut start = Vec::new();
    // An error of a pipe only means that there is no more text.
    let _ = (&mut pipe).take(MAX_STDERR).read_to_end(&mut start).await;
    let _ = tokio::io::copy(&mut pipe, &mut tokio::io::sink()).await;
    start
}

impl AsyncRead for ForwardedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let result = ready!(Pin::new(&mut self.socket).poll_read(cx, buf));
        let reason = match &mut self.exit_reason {
            Some(reason) if buf.filled().len() == before => ready!(reason.as_mut().poll(cx)),
            _ => None,
        };
        self.exit_reason = None;
        Poll::Ready(reason.map_or(result, |reason| Err(io::Error::other(reason))))
    }
}

impl AsyncWrite for ForwardedStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        match ready!(Pin::new(&mut self.socket).poll_write(cx, buf)) {
            // The next read returns the real reason.
            Err(_) if self.exit_reason.is_some() => Poll::Ready(Ok(buf.len())),
            result => Poll::Ready(result),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
