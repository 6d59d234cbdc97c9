//! Divides keys into groups: Kubernetes keys by resource and namespace, other keys at each `/` and `:`.
//!
//! Example: `/registry/pods/default/web` is in the groups `/registry/pods/` and `/registry/pods/default/`.
//! `app:users/7` is in the groups `app:` and `app:users/`.

use std::fmt;

use itertools::Itertools;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::model::text::{printable_key, shell_quoted};

/// Values of `--etcd-prefix` of the API server: the default, which k3s and RKE2 also use, and those of
/// OpenShift.
pub const KUBERNETES_ROOTS: [&str; 3] = ["/registry/", "/kubernetes.io/", "/openshift.io/"];

/// Resources that often have many keys. The names are those in etcd.
pub const LARGE_RESOURCES: [&str; 12] = [
    "configmaps",
    "deployments",
    "endpointslices",
    "events",
    "jobs",
    "leases",
    "minions",
    "pods",
    "replicasets",
    "rolebindings",
    "secrets",
    "serviceaccounts",
];

/// A key or prefix with more bytes only counts for the groups above it.
pub const MAX_PATH: usize = 512;

/// Later parts of a key do not start a new group.
const MAX_DEPTH: usize = 8;

/// A group is all keys with a prefix, or a single key. [`Display`](fmt::Display) is safe to print.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct KeyGroup {
    #[serde(rename = "key_path", serialize_with = "to_text", deserialize_with = "from_text")]
    pub path: Vec<u8>,
    pub is_prefix: bool,
}

impl KeyGroup {
    /// Returns the group of all keys that start with `path`.
    pub fn prefix(path: impl Into<Vec<u8>>) -> Self {
        Self { path: path.into(), is_prefix: true }
    }

    /// Returns the group of exactly this key.
    pub fn key(path: impl Into<Vec<u8>>) -> Self {
        Self { path: path.into(), is_prefix: false }
    }

    /// Returns the first key after the group.
    pub fn end(&self) -> Vec<u8> {
        if self.is_prefix { prefix_end(&self.path) } else { successor(&self.path) }
    }

    /// Returns the path as one argument for bash or zsh, also if it is not UTF-8.
    pub fn shell_quoted(&self) -> String {
        match str::from_utf8(&self.path) {
            Ok(text) => shell_quoted(text),
            Err(_) => format!("$'{}'", self.path.escape_ascii()),
        }
    }

    /// Returns the name in `kubectl get`, if the group is a whole Kubernetes resource.
    pub fn resource(&self) -> Option<String> {
        let is_whole = self.is_prefix && resource_length(&self.path) == Some(self.path.len());
        if is_whole { resource_name(&self.path) } else { None }
    }

    /// Returns the resource, or the path without `/registry/`.
    pub fn label(&self) -> String {
        self.resource().unwrap_or_else(|| self.label_below(root_of(&self.path).unwrap_or_default()))
    }

    /// Returns the resource, or the rest of the path after the last separator of `parent`.
    pub fn label_below(&self, parent: &[u8]) -> String {
        if let Some(resource) = self.resource() {
            return resource;
        }
        let directory_length = parent.iter().rposition(|b| b"/:".contains(b)).map_or(0, |at| at + 1);
        match self.path.strip_prefix(&parent[..directory_length]) {
            Some(rest) if !rest.is_empty() => escape(rest),
            _ => escape(&self.path),
        }
    }
}

impl fmt::Display for KeyGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&escape(&self.path))
    }
}

/// Returns the prefixes of all groups that contain a key, the shortest first.
pub(super) fn prefixes(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    // In Kubernetes, names such as `system:node` contain colons.
    let separators: &[u8] = if root_of(key).is_some() { b"/" } else { b"/:" };
    let ends = (search_start(key)..key.len()).filter(move |at| separators.contains(&key[*at]));
    ends.map(|at| &key[..=at]).take(MAX_DEPTH)
}

/// Returns the first position at which a separator ends a group.
fn search_start(key: &[u8]) -> usize {
    if root_of(key).is_none() {
        // A leading separator alone is not a group.
        return 1;
    }
    match resource_length(key) {
        // The slash after the resource ends the first group.
        Some(length) => length - 1,
        // A key of Kubernetes without a resource is in no group.
        None => key.len(),
    }
}

/// Returns the prefix of the Kubernetes resource of a key, or the first part of another key.
pub fn top_prefix(key: &[u8]) -> Option<&[u8]> {
    prefixes(&key[..key.len().min(MAX_PATH)]).next()
}

pub(super) fn root_of(key: &[u8]) -> Option<&'static [u8]> {
    KUBERNETES_ROOTS.into_iter().map(str::as_bytes).find(|root| key.starts_with(root))
}

/// Returns the length of `/registry/pods/` or `/registry/cilium.io/ciliumnodes/` at the start of a key.
fn resource_length(key: &[u8]) -> Option<usize> {
    let root = root_of(key)?.len();
    let mut parts = key[root..].split_inclusive(|b| *b == b'/').filter(|part| part.ends_with(b"/"));
    let first = parts.next()?;
    // The name of an API group has a dot. Services and endpoints share a directory.
    let has_two_parts = first.contains(&b'.') || first == b"services/";
    let second_length = if has_two_parts { parts.next()?.len() } else { 0 };
    Some(root + first.len() + second_length)
}

/// Returns the Kubernetes resource of a key, as in `kubectl get`: `pods`, `ciliumnodes.cilium.io`.
/// It is safe to print.
pub fn resource_name(key: &[u8]) -> Option<String> {
    let start = root_of(key)?.len();
    let final_slash = resource_length(key)? - 1;
    let path = escape(&key[start..final_slash]);
    Some(match (path.as_str(), path.split_once('/')) {
        ("minions", _) => "nodes".into(),
        ("controllers", _) => "replicationcontrollers".into(),
        ("services/specs", _) => "services".into(),
        ("services/endpoints", _) => "endpoints".into(),
        (_, Some((group, resource))) => format!("{resource}.{group}"),
        (_, None) => path,
    })
}

/// Returns the smallest key after this one.
pub fn successor(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

/// Returns the first key after all keys with this prefix, or `None` if the prefix is empty or has only bytes
/// of 0xff.
pub fn key_after_prefix(prefix: &[u8]) -> Option<Vec<u8>> {
    let at = prefix.iter().rposition(|b| *b < 0xff)?;
    Some([&prefix[..at], &[prefix[at] + 1]].concat())
}

/// Works like [`key_after_prefix`], but returns a very high key for `None`, so that ends can be compared.
pub fn prefix_end(prefix: &[u8]) -> Vec<u8> {
    key_after_prefix(prefix).unwrap_or_else(|| vec![0xff; prefix.len() + 256])
}

/// Bytes that are not UTF-8 become `\xNN`.
fn escape(key: &[u8]) -> String {
    key.utf8_chunks()
        .map(|chunk| format!("{}{}", printable_key(chunk.valid()), chunk.invalid().escape_ascii()))
        .join("")
}

/// The escapes are not reversed when the text is read: a recorded key is only shown.
fn to_text<S: Serializer>(path: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&escape(path))
}

fn from_text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
    String::deserialize(deserializer).map(String::into_bytes)
}
