//! Counts the keys that clients have stored with the v2 API. They are in no db, and so in no snapshot.
//!
//! etcd keeps them in memory. It builds them from its newest raft snapshot and the later entries of its WAL.
//! In doubt a key counts: each put succeeds, and a delete fails if it has a condition or may not be committed.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read;
use std::path::Path;

use itertools::Itertools;
use jiff::Timestamp;
use serde::Deserialize;

use super::records::read_requests;
use super::request::{integer, v2_request};
use crate::model::{RaftIndex, UntrustedText};
use crate::os::files;
use crate::protobuf::find_bytes;

/// etcd's own entries are below `/0`, and the users of the v2 API below `/2`.
const CLIENT_ROOT: &str = "/1/";

/// The keys of the v2 API in the files of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct V2Keys {
    pub count: u64,
    /// The first part of each path, such as `/service`, in sorted order.
    pub roots: Vec<UntrustedText>,
}

/// Each path has the time of its expiry in nanoseconds since 1970.
type KeyExpiries = BTreeMap<String, u64>;

/// Reads what is intact of the raft snapshots in `snap` and of the WAL.
pub fn read_v2_keys(snap: &Path, wal: &Path) -> V2Keys {
    let (start, mut store) = read_newest_store(snap).unwrap_or((RaftIndex(0), KeyExpiries::new()));
    let log = read_requests(wal, start, V2Request::read).unwrap_or_default();
    let mut synced_at = 0;
    for (index, request) in log.requests {
        let is_committed = index.0 <= log.committed;
        match request {
            V2Request::Put { path, expires_at } => put(&mut store, path, expires_at),
            V2Request::Post { path, expires_at } => {
                put(&mut store, format!("{path}/{}", index.0), expires_at);
            }
            V2Request::Delete { path, is_recursive } if is_committed => {
                delete(&mut store, &path, is_recursive);
            }
            V2Request::Sync(time) if is_committed => synced_at = time,
            V2Request::Delete { .. } | V2Request::Sync(_) => {}
        }
    }
    store.retain(|_, expires_at| *expires_at > synced_at);
    let paths = store.keys().filter_map(|path| path.strip_prefix(CLIENT_ROOT)).collect_vec();
    let roots = paths.iter().filter_map(|path| path.split('/').next()).unique();
    V2Keys { count: paths.len() as u64, roots: roots.map(|root| format!("/{root}").into()).collect() }
}

/// `expires_at` is 0 without a TTL. The later expiry stays, because the put may have failed.
fn put(store: &mut KeyExpiries, path: String, expires_at: u64) {
    let expires_at = if expires_at == 0 { u64::MAX } else { expires_at };
    let stored = store.entry(path).or_default();
    *stored = expires_at.max(*stored);
}

fn delete(store: &mut KeyExpiries, path: &str, is_recursive: bool) {
    store.remove(path);
    if is_recursive {
        // `0` is the character after `/`.
        store.extract_if(format!("{path}/")..format!("{path}0"), |_, _| true).for_each(drop);
    }
}

/// `node` in etcd's package `v2store`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct StoredNode {
    path: String,
    /// The year 1 means that it has no TTL.
    expire_time: Timestamp,
    /// `None` for a key.
    children: Option<BTreeMap<String, Self>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct StoredTree {
    root: StoredNode,
}

fn read_newest_store(snap: &Path) -> Option<(RaftIndex, KeyExpiries)> {
    let paths = fs::read_dir(snap).ok()?.flatten().map(|entry| entry.path());
    let snapshots = paths.filter(|path| path.extension().is_some_and(|e| e == "snap")).sorted();
    snapshots.rev().find_map(|path| read_store(&path))
}

/// The file is a `snappb.Snapshot` around a `raftpb.Snapshot`, whose data is the tree as JSON.
/// It has no limit of size.
fn read_store(path: &Path) -> Option<(RaftIndex, KeyExpiries)> {
    let mut file = Vec::new();
    files::open(path).ok()?.read_to_end(&mut file).ok()?;
    let snapshot = find_bytes(&file, 2)?;
    let index = RaftIndex(integer(find_bytes(snapshot, 2)?, 2));
    let tree: StoredTree = serde_json::from_slice(find_bytes(snapshot, 1)?).ok()?;
    let mut store = KeyExpiries::new();
    let mut open = vec![tree.root];
    while let Some(node) = open.pop() {
        if let Some(children) = node.children {
            open.extend(children.into_values());
        } else {
            put(&mut store, node.path, node.expire_time.as_nanosecond().try_into().unwrap_or(0));
        }
    }
    Some((index, store))
}

/// What an `etcdserverpb.Request` does to the set of keys.
enum V2Request {
    Put {
        path: String,
        expires_at: u64,
    },
    /// etcd chooses the name of the key below the path.
    Post {
        path: String,
        expires_at: u64,
    },
    Delete {
        path: String,
        is_recursive: bool,
    },
    /// The leader removes the keys whose TTL has ended at this time.
    Sync(u64),
}

impl V2Request {
    fn read(entry: &[u8]) -> Option<Self> {
        let request = v2_request(entry)?;
        let path = String::from_utf8_lossy(find_bytes(request, 3).unwrap_or_default()).into_owned();
        let is_directory = integer(request, 5) != 0;
        let has_condition =
            !find_bytes(request, 6).unwrap_or_default().is_empty() || integer(request, 7) != 0;
        let expires_at = integer(request, 9);
        match find_bytes(request, 2)? {
            b"PUT" if !is_directory => Some(Self::Put { path, expires_at }),
            b"POST" if !is_directory => Some(Self::Post { path, expires_at }),
            b"DELETE" if !has_condition => {
                Some(Self::Delete { path, is_recursive: integer(request, 12) != 0 })
            }
            b"SYNC" => Some(Self::Sync(integer(request, 15))),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protobuf::{bytes_field, varint_field};

    #[test]
    fn keys_of_a_large_raft_snapshot_are_counted() {
        let node = |path: &str, children: &str| {
            format!(r#"{{"Path":"{path}","ExpireTime":"0001-01-01T00:00:00Z","Children":{children}}}"#)
        };
        let root =
            node("/", &format!(r#"{{"1":{}}}"#, node("/1", &format!(r#"{{"a":{}}}"#, node("/1/a", "null")))));
        let tree = bytes_field(1, format!(r#"{{"Root":{root}}}"#));
        let snapshot = [tree, bytes_field(2, varint_field(2, 7))].concat();
        let file = [bytes_field(2, snapshot), bytes_field(9, vec![0; 17 << 20])].concat();
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("1.snap"), file).unwrap();
        assert_eq!(
            read_v2_keys(directory.path(), directory.path()),
            V2Keys { count: 1, roots: vec!["/a".into()] }
        );
    }
}
