//! Holds a gRPC call in a [`FaultProxy`], so that a test can cause a fault while the client waits for the response.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use tokio::sync::watch;

use super::proxy::FaultProxy;
use super::wait_timeout;

/// The first bytes that an HTTP/2 client sends (RFC 9113, 3.4).
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const FRAME_HEADER_SIZE: usize = 9;
const DATA: u8 = 0;
const HEADERS: u8 = 1;

/// Calls of one method do not reach etcd until this is dropped. Later requests on their connections wait too.
pub struct HeldCall {
    method: &'static str,
    has_arrived: watch::Receiver<bool>,
    is_discarded: Arc<AtomicBool>,
}

impl HeldCall {
    /// `method` is a name in etcd's API, such as `Defragment`.
    pub fn new(proxies: &[FaultProxy], method: &'static str) -> Self {
        Self::with_text(proxies, method, "")
    }

    /// Like [`Self::new`], for the calls whose request contains `text`.
    pub fn with_text(proxies: &[FaultProxy], method: &'static str, text: &'static str) -> Self {
        let (sender, has_arrived) = watch::channel(false);
        let is_discarded = Arc::default();
        let rule = HoldRule { method, text, has_arrived: sender, is_discarded: Arc::clone(&is_discarded) };
        for proxy in proxies {
            *proxy.hold_rule.lock().unwrap() = Some(rule.clone());
        }
        Self { method, has_arrived, is_discarded }
    }

    /// Closes the connections of the held calls, which never reach etcd. The result holds the next calls.
    pub fn discard(self, proxies: &[FaultProxy]) -> Self {
        self.is_discarded.store(true, Ordering::SeqCst);
        Self::new(proxies, self.method)
    }

    pub fn has_arrived(&self) -> bool {
        *self.has_arrived.borrow()
    }

    /// Waits until the client has sent the call.
    pub async fn wait(&mut self) {
        let result = tokio::time::timeout(wait_timeout(), self.has_arrived.wait_for(|has| *has)).await;
        result.unwrap_or_else(|_| panic!("timed out waiting for a call of {}", self.method)).unwrap();
    }
}

#[derive(Clone)]
pub(super) struct HoldRule {
    method: &'static str,
    text: &'static str,
    /// Closed when the test drops its [`HeldCall`].
    has_arrived: watch::Sender<bool>,
    is_discarded: Arc<AtomicBool>,
}

pub(super) type SharedHoldRule = Arc<Mutex<Option<HoldRule>>>;

/// Finds the calls in the bytes of one client. It ignores TLS and HTTP/1.
pub struct CallReader {
    rule: SharedHoldRule,
    unread: Vec<u8>,
    is_http2: Option<bool>,
    decoder: loona_hpack::Decoder<'static>,
    /// The path of each stream, such as `/etcdserverpb.KV/Txn`.
    paths: HashMap<u32, Vec<u8>>,
}

impl CallReader {
    pub(super) fn new(rule: SharedHoldRule) -> Self {
        let decoder = loona_hpack::Decoder::new();
        Self { rule, unread: Vec::new(), is_http2: None, decoder, paths: HashMap::new() }
    }

    /// Returns when these bytes may be forwarded. Fails if the test has discarded their call.
    pub(super) async fn wait_for_release(&mut self, bytes: &[u8]) -> std::io::Result<()> {
        if self.is_http2 == Some(false) {
            return Ok(());
        }
        self.unread.extend_from_slice(bytes);
        if self.is_http2.is_none() {
            if self.unread.len() < PREFACE.len() {
                return Ok(());
            }
            self.is_http2 = Some(self.unread.drain(..PREFACE.len()).as_slice() == PREFACE);
        }
        while let Some((kind, stream, payload)) = self.next_frame() {
            if kind == HEADERS {
                // gRPC clients send neither padding nor priorities, so the payload has only the headers.
                let headers = self.decoder.decode(&payload).unwrap().into_iter();
                self.paths
                    .extend(headers.filter(|(name, _)| name == b":path").map(|(_, path)| (stream, path)));
            } else if kind == DATA
                && let Some(path) = self.paths.remove(&stream)
            {
                let rule = self.rule.lock().unwrap().clone();
                let is_match = |rule: &HoldRule| {
                    path.ends_with(format!("/{}", rule.method).as_bytes())
                        && memchr::memmem::find(&payload, rule.text.as_bytes()).is_some()
                };
                if let Some(rule) = rule.filter(is_match) {
                    rule.has_arrived.send_replace(true);
                    rule.has_arrived.closed().await;
                    if rule.is_discarded.load(Ordering::SeqCst) {
                        return Err(std::io::ErrorKind::ConnectionAborted.into());
                    }
                }
            }
        }
        Ok(())
    }

    /// Removes the next complete frame, and returns its type, stream and payload (RFC 9113, 4.1).
    fn next_frame(&mut self) -> Option<(u8, u32, Vec<u8>)> {
        if self.is_http2 != Some(true) {
            return None;
        }
        let header = self.unread.first_chunk::<FRAME_HEADER_SIZE>()?;
        let [high, middle, low, kind, _flags, stream @ ..] = *header;
        let end = FRAME_HEADER_SIZE + u32::from_be_bytes([0, high, middle, low]) as usize;
        let payload = self.unread.get(FRAME_HEADER_SIZE..end)?.to_vec();
        self.unread.drain(..end);
        Some((kind, u32::from_be_bytes(stream), payload))
    }
}
