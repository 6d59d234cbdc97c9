//! Reads whether a member has keys of the v2 API.
//!
//! No read may use `quorum=true`: etcd would write a v2 request into the WAL, and 3.6 stops at such an entry.

use hyper::StatusCode;
use serde::Deserialize;

use super::error::EtcdError;
use super::http::HttpConnection;
use super::stream::Dialer;
use crate::model::{Endpoint, V2Store};

#[derive(Deserialize)]
struct V2Reply {
    node: V2Node,
}

#[derive(Deserialize)]
struct V2Node {
    #[serde(default)]
    dir: bool,
    #[serde(default)]
    nodes: Vec<Self>,
}

impl V2Node {
    fn has_key(&self) -> bool {
        !self.dir || self.nodes.iter().any(Self::has_key)
    }
}

/// Sends no password, because the users of the v2 API are not those of `--user`.
pub async fn read_v2_store(dialer: &Dialer, endpoint: &Endpoint) -> Result<V2Store, EtcdError> {
    let limit = dialer.options().command_timeout;
    let mut http = HttpConnection::default();
    let reply = http.get(dialer, endpoint, "/v2/keys", limit).await?;
    let root = match reply.status {
        StatusCode::NOT_FOUND => return Ok(V2Store::ApiOff),
        StatusCode::UNAUTHORIZED => return Ok(V2Store::AccessDenied),
        StatusCode::OK => parse(&reply.body),
        _ => None,
    };
    let Some(root) = root else {
        let reason = format!("the response is not a list of keys ({})", reply.status);
        return Err(EtcdError::Unreachable { reason });
    };
    if root.nodes.is_empty() {
        return Ok(V2Store::Empty);
    }
    if root.has_key() {
        return Ok(V2Store::HasKeys);
    }
    // Only a complete list shows that the directories are empty. That of a large store exceeds the size limit.
    let all = http.get(dialer, endpoint, "/v2/keys?recursive=true", limit).await;
    match all.ok().and_then(|reply| parse(&reply.body)) {
        Some(root) if !root.has_key() => Ok(V2Store::OnlyDirectories),
        _ => Ok(V2Store::HasKeys),
    }
}

fn parse(body: &[u8]) -> Option<V2Node> {
    Some(serde_json::from_slice::<V2Reply>(body).ok()?.node)
}
