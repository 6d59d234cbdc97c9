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
    match list(dialer, endpoint, "/v2/keys").await? {
        // Only a complete list shows that the directories are empty.
        V2Store::OnlyDirectories => list(dialer, endpoint, "/v2/keys?recursive=true").await,
        store => Ok(store),
    }
}

async fn list(dialer: &Dialer, endpoint: &Endpoint, path: &str) -> Result<V2Store, EtcdError> {
    let mut http = HttpConnection::default();
    let reply = match http.get(dialer, endpoint, path, dialer.options().command_timeout).await {
        Ok(reply) => reply,
        // The list of a large store exceeds the limit of size or time.
        Err(_) if http.has_ever_responded() => return Ok(V2Store::HasKeys),
        Err(error) => return Err(error),
    };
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
    Ok(if root.has_key() { V2Store::HasKeys } else { V2Store::OnlyDirectories })
}

fn parse(body: &[u8]) -> Option<V2Node> {
    Some(serde_json::from_slice::<V2Reply>(body).ok()?.node)
}
