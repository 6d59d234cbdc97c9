//! What a snapshot contains: its keys and revisions, which prefixes take the most space, how full its pages
//! are, and the size after a compaction and a defragmentation.

use std::collections::{BTreeSet, HashMap};

use serde::Serialize;

use super::defrag_estimate::DefragEstimate;
use super::newest_changes::NewestChanges;
use super::page_map::PageMap;
use crate::model::keys::{has_api_server_format, namespace_root, resource_name};
use crate::model::text::printable;
use crate::model::{Bytes, Ordered, Revision};
use crate::snapshot::bbolt::damage::Damage;
use crate::snapshot::bbolt::file::Snapshot;
use crate::snapshot::bbolt::format::{PageHeader, PageId, PageKind};
use crate::snapshot::bbolt::mvcc::{KeyValue, RevisionKey};
use crate::snapshot::bbolt::tree::{Leaf, LeafVisitor, PageSet, TreeWalker};

/// A database can have a million prefixes. Those after the limit are counted together as `(other)`.
const MAX_PREFIXES: usize = 10_000;
/// The lists of the largest keys and of those with the most changes have this length.
const TOP_KEYS: usize = 10;

/// What [`inspect`] counts in a file.
#[derive(Clone, Debug, Default, Serialize)]
pub struct SnapshotContents {
    pub revision: Revision,
    /// Number of keys that exist at the newest revision.
    pub live_keys: u64,
    /// The bucket `key` has this many entries, tombstones included.
    pub changes: u64,
    pub tombstones: u64,
    pub leases: u64,
    /// The buckets are sorted by name.
    pub buckets: Vec<BucketStats>,
    pub page_size: u64,
    /// Pages in use.
    pub pages: Vec<PageStats>,
    pub free_pages: u64,
    /// etcd's db size, which counts all pages that were ever used.
    pub size: Bytes,
    pub in_use: Bytes,
    /// Estimated db size after a defragmentation.
    pub after_defragmentation: Bytes,
    /// Estimated db size after a compaction at the newest revision and a defragmentation.
    pub after_compaction: Bytes,
    /// The largest prefix comes first.
    pub prefixes: Vec<PrefixStats>,
    /// Only live keys are listed.
    pub largest: Vec<KeyStats>,
    /// Keys with the most changes.
    pub most_revised: Vec<KeyStats>,
    #[serde(skip)]
    pub map: PageMap,
    #[serde(skip)]
    pub is_openshift: bool,
    #[serde(skip)]
    pub has_kubernetes_objects: bool,
    /// The namespaces of Kubernetes are below these values of `--etcd-prefix`.
    #[serde(skip)]
    pub kubernetes_roots: BTreeSet<Vec<u8>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct BucketStats {
    pub name: String,
    pub entries: u64,
    /// The size includes keys and values.
    pub bytes: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct PageStats {
    /// The kind is `leaf` or `branch`.
    pub kind: &'static str,
    /// The count includes overflow pages.
    pub pages: u64,
    /// Size of the part of the pages that is not empty.
    pub used: Bytes,
}

/// The keys of a prefix have the same Kubernetes resource, or the same first part of their path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct PrefixStats {
    pub prefix: String,
    pub live_keys: u64,
    pub live_bytes: Bytes,
    /// Number of changes that were not compacted.
    pub changes: u64,
    /// Size of all changes.
    pub bytes: Bytes,
}

/// One of the largest keys, or of those with the most changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct KeyStats {
    /// Control characters are escaped, so the key is safe to print.
    pub key: String,
    pub changes: u64,
    /// Size of the newest value.
    pub bytes: Bytes,
}

/// Reads the file twice: the newest change of each key is known only after the first time.
/// Any damage is an error.
pub fn inspect(snapshot: &Snapshot) -> Result<SnapshotContents, Damage> {
    let newest = NewestChanges::read(snapshot);
    let walker = TreeWalker::new(snapshot);
    let branches = PageSet::new(snapshot.pages());
    let page_size = snapshot.meta().page_size;
    let mut buckets = Vec::new();
    // The count starts with the two meta pages and the root.
    let mut defragmented = 3;
    let mut compacted = 3;
    let mut total = BucketPart::new(&branches, None, page_size);
    for bucket in walker.buckets() {
        let newest = if bucket.name == b"key" { Some(&newest) } else { None };
        let mut part = BucketPart::new(&branches, newest, page_size);
        walker.visit_bucket(
            &bucket,
            || BucketPart::new(&branches, newest, page_size),
            |next| part.append(next),
        );
        defragmented += part.defragmented.pages();
        compacted += part.compacted.pages();
        let name = String::from_utf8_lossy(&bucket.name).into_owned();
        buckets.push(BucketStats { name, entries: part.entries, bytes: Bytes(part.bytes) });
        total.append(part);
    }
    let used = (0..snapshot.pages()).filter(|page| walker.visited.contains(PageId(*page))).count() as u64;
    let map = PageMap::new(snapshot.pages(), |page| {
        if !walker.visited.contains(page) {
            None
        } else if matches!(page, PageId(0 | 1)) {
            Some(PageKind::Meta)
        } else if branches.contains(page) {
            Some(PageKind::Branch)
        } else {
            Some(PageKind::Leaf)
        }
    });
    walker.finish()?;
    let pages =
        total.pages.into_iter().map(|(kind, (pages, used))| PageStats { kind, pages, used: Bytes(used) });
    let prefixes = total.prefixes.into_iter().map(|(prefix, sum)| PrefixStats { prefix, ..sum });
    let page_size = u64::from(page_size);
    Ok(SnapshotContents {
        leases: buckets.iter().find(|b| b.name == "lease").map_or(0, |b| b.entries),
        buckets,
        page_size,
        pages: pages.ordered_by_key(|p| std::cmp::Reverse(p.pages)).collect(),
        free_pages: snapshot.pages() - used,
        size: snapshot.used_size(),
        in_use: Bytes(page_size.saturating_mul(used)),
        after_defragmentation: Bytes(page_size.saturating_mul(defragmented)),
        after_compaction: Bytes(page_size.saturating_mul(compacted)),
        prefixes: prefixes.ordered_by(|a, b| (b.bytes, &a.prefix).cmp(&(a.bytes, &b.prefix))).collect(),
        map,
        ..total.contents
    })
}

/// Returns the Kubernetes resource of a key (`pods`, `leases.coordination.k8s.io`), or the first part of its
/// path.
fn prefix_of(key: &[u8]) -> String {
    if key.is_empty() {
        // Clients cannot write an empty key, but `etcdutl snapshot restore --bump-revision` does.
        return "(restore)".to_owned();
    }
    if let Some(resource) = resource_name(key) {
        return resource;
    }
    let text = String::from_utf8_lossy(key);
    let mut parts = text.split('/').filter(|p| !p.is_empty());
    let first = parts.next().unwrap_or_default();

    let slash = if text.starts_with('/') { "/" } else { "" };
    let more = if parts.next().is_some() { "/" } else { "" };
    format!("{slash}{first}{more}")
}

fn add_to_prefix(sums: &mut HashMap<String, PrefixStats>, name: String, more: &PrefixStats) {
    let is_full = sums.len() >= MAX_PREFIXES && !sums.contains_key(&name);
    let sum = sums.entry(if is_full { "(other)".to_owned() } else { name }).or_default();
    sum.live_keys += more.live_keys;
    sum.live_bytes.0 += more.live_bytes.0;
    sum.changes += more.changes;
    sum.bytes.0 += more.bytes.0;
}

/// Inserts a key into a list of the [`TOP_KEYS`] keys with the highest `rank`.
/// Most keys are not inserted, so that `key` is not called.
fn insert_top(top: &mut Vec<KeyStats>, rank: fn(&KeyStats) -> u64, own: u64, key: impl FnOnce() -> KeyStats) {
    let position = top.partition_point(|k| rank(k) >= own);
    if position < TOP_KEYS {
        top.insert(position, key());
        top.truncate(TOP_KEYS);
    }
}

impl SnapshotContents {
    fn append(&mut self, part: &Self) {
        self.revision = self.revision.max(part.revision);
        self.live_keys += part.live_keys;
        self.is_openshift |= part.is_openshift;
        self.has_kubernetes_objects |= part.has_kubernetes_objects;
        let limit = MAX_PREFIXES.saturating_sub(self.kubernetes_roots.len());
        self.kubernetes_roots.extend(part.kubernetes_roots.iter().take(limit).cloned());
        self.changes += part.changes;
        self.tombstones += part.tombstones;
        for key in &part.largest {
            insert_top(&mut self.largest, |k| k.bytes.0, key.bytes.0, || key.clone());
        }
        for key in &part.most_revised {
            insert_top(&mut self.most_revised, |k| k.changes, key.changes, || key.clone());
        }
    }
}

/// Reads one part of a bucket.
struct BucketPart<'a> {
    /// Receives the branch pages.
    branches: &'a PageSet,
    /// Only the bucket `key` needs this.
    newest: Option<&'a NewestChanges>,
    contents: SnapshotContents,
    bytes: u64,
    entries: u64,
    /// For each kind, the number of pages and the bytes in use.
    pages: HashMap<&'static str, (u64, u64)>,
    prefixes: HashMap<String, PrefixStats>,
    defragmented: DefragEstimate,
    compacted: DefragEstimate,
}

impl LeafVisitor for BucketPart<'_> {
    fn page(&mut self, header: &PageHeader, used: usize) {
        let sum = self.pages.entry(header.kind().map_or("unknown", Into::into)).or_default();
        *sum = (sum.0 + 1 + u64::from(header.overflow), sum.1 + used as u64);
        if header.kind() == Some(PageKind::Branch) {
            for page in header.id.0..=header.id.0 + u64::from(header.overflow) {
                self.branches.insert(PageId(page));
            }
        }
    }

    fn leaf(&mut self, leaf: &Leaf<'_>) {
        for e in leaf.elements().flatten() {
            self.entries += 1;
            self.bytes += (e.key.len() + e.value.len()) as u64;
            self.defragmented.add_entry(e.key.len(), e.value.len());
            if self.newest.is_none_or(|newest| self.add_change(newest, e.key, e.value)) {
                self.compacted.add_entry(e.key.len(), e.value.len());
            }
        }
    }
}

impl<'a> BucketPart<'a> {
    fn new(branches: &'a PageSet, newest: Option<&'a NewestChanges>, page_size: u32) -> Self {
        let estimate = DefragEstimate::new(page_size as usize);
        Self {
            branches,
            newest,
            contents: SnapshotContents::default(),
            bytes: 0,
            entries: 0,
            pages: HashMap::new(),
            prefixes: HashMap::new(),
            defragmented: estimate.clone(),
            compacted: estimate,
        }
    }

    fn append(&mut self, part: Self) {
        self.entries += part.entries;
        self.bytes += part.bytes;
        self.contents.append(&part.contents);
        for (kind, (count, used)) in part.pages {
            let sum = self.pages.entry(kind).or_default();
            *sum = (sum.0 + count, sum.1 + used);
        }
        for (name, prefix) in part.prefixes {
            add_to_prefix(&mut self.prefixes, name, &prefix);
        }
        self.defragmented.append(&part.defragmented);
        self.compacted.append(&part.compacted);
    }

    /// Returns whether the entry remains after a compaction at the newest revision.
    fn add_change(&mut self, newest: &NewestChanges, key: &[u8], value: &[u8]) -> bool {
        let Some((revision, kv)) = RevisionKey::read(key).zip(KeyValue::read(value)) else { return true };
        let newest = newest.get(kv.key);
        let is_newest = newest.is_at(revision);
        let is_live = is_newest && newest.is_live();
        self.contents.revision = self.contents.revision.max(Revision(revision.main));
        self.contents.changes += 1;
        self.contents.is_openshift |= kv.key.starts_with(b"/kubernetes.io/");
        self.contents.has_kubernetes_objects |= has_api_server_format(kv.value);
        self.contents.kubernetes_roots.extend(namespace_root(kv.key, kv.value).map(Vec::from));
        self.contents.tombstones += u64::from(revision.tombstone);
        self.contents.live_keys += u64::from(is_live);
        let size = Bytes((key.len() + value.len()) as u64);
        let stats = PrefixStats {
            prefix: String::new(),
            live_keys: u64::from(is_live),
            live_bytes: if is_live { size } else { Bytes(0) },
            changes: 1,
            bytes: size,
        };
        add_to_prefix(&mut self.prefixes, prefix_of(kv.key), &stats);
        let changes = newest.changes.into();
        let top_key = || KeyStats {
            key: printable(&String::from_utf8_lossy(kv.key)).into_owned(),
            changes,
            bytes: Bytes(kv.value.len() as u64),
        };
        if is_live {
            insert_top(&mut self.contents.largest, |k| k.bytes.0, kv.value.len() as u64, top_key);
        }
        if is_newest && changes > 1 {
            insert_top(&mut self.contents.most_revised, |k| k.changes, changes, top_key);
        }
        is_live
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kubernetes_keys_are_grouped_by_resource() {
        for (key, prefix) in [
            ("/registry/pods/default/web-1", "pods"),
            ("/registry/leases/kube-node-lease/n1", "leases"),
            ("/registry/apiregistration.k8s.io/apiservices/v1.", "apiservices.apiregistration.k8s.io"),
            ("/kubernetes.io/pods/default/web-1", "pods"),
            ("/openshift.io/routes/shop/web", "routes"),
            ("/registry/health", "/registry/"),
            ("/app/config/a", "/app/"),
            ("config/a", "config/"),
            ("lonely", "lonely"),
            ("/", "/"),
            ("", "(restore)"),
        ] {
            assert_eq!(prefix_of(key.as_bytes()), prefix, "{key}");
        }
    }
}
