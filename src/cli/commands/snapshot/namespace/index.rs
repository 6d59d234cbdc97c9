//! Finds the last revision at which a namespace was complete, and its keys at that revision.

use std::collections::BTreeMap;

use color_eyre::Result;
use color_eyre::eyre::{bail, eyre};
use itertools::Itertools;

use super::objects::StoredObjects;
use crate::cli::commands::snapshot::get::SnapshotGetArgs;
use crate::cli::output::format_revision;
use crate::kubernetes::split_namespaced_key;
use crate::model::{Revision, units};
use crate::snapshot::{Snapshot, StoredChange, compact_revision, visit_changes};

const NAMESPACES: &str = "namespaces";
const VOLUMES: &str = "persistentvolumes";

pub(super) struct NamespaceIndex {
    namespace: String,
    /// `--etcd-prefix` of the API server, with a final slash.
    prefix: String,
    /// The deletion of the namespace started at this revision.
    deletion_revision: Option<Revision>,
    /// Keys of the namespace, of its objects without the events, and of all volumes.
    keys: BTreeMap<Box<[u8]>, LastChanges>,
}

pub(super) struct LastChanges {
    pub put: StoredChange,
    /// Set if a delete followed the put.
    pub delete_revision: Option<Revision>,
}

pub(super) struct IndexEntry<'a> {
    pub key: &'a [u8],
    /// A directory in etcd, such as `services/specs`.
    pub resource: &'a str,
    pub name: &'a str,
    pub changes: &'a LastChanges,
}

impl NamespaceIndex {
    pub fn read(
        snapshot: &Snapshot,
        objects: &mut StoredObjects<'_>,
        args: &SnapshotGetArgs,
        namespace: &str,
    ) -> Result<Self> {
        let file = args.file.display();
        let compacted = compact_revision(snapshot);
        let older_snapshot = format!(
            "use an older snapshot: this one is compacted at revision {}",
            format_revision(compacted)
        );
        if args.max_revision() < compacted {
            bail!("{file} does not have all objects of that revision; {older_snapshot}");
        }
        let Some(history) = NamespaceHistory::find(snapshot, objects, args, namespace)? else {
            let advice = if compacted.0 > 0 { &older_snapshot } else { "use another snapshot" };
            let flag = if args.etcd_prefix.is_some() { " and --etcd-prefix" } else { "" };
            bail!("{file} has no namespace {namespace}; check the name{flag}, or {advice}");
        };
        let deletion_revision = history.deletion_revision(objects)?;
        let revision = deletion_revision.map_or(args.max_revision(), |deletion| Revision(deletion.0 - 1));
        if revision < compacted {
            bail!(
                "{file} does not reach back to the time before the deletion of {namespace}; {older_snapshot}"
            );
        }
        if let Some(earlier) = history.changes.iter().rfind(|c| c.is_delete() && c.revision() <= revision) {
            warning!(
                "{namespace} was deleted and created again. This is the new namespace; for the old one, \
                    use --revision {}",
                earlier.revision().0
            );
        }

        let NamespaceHistory { prefix, key: namespace_key, .. } = history;
        let volumes = format!("{prefix}{VOLUMES}/");
        let is_wanted = |key: &[u8], changed_at: Revision| {
            let object =
                key.strip_prefix(prefix.as_bytes()).and_then(|path| split_namespaced_key(path, namespace));
            let is_of_namespace =
                object.is_some_and(|(resource, _)| resource != "events") || key == namespace_key.as_bytes();
            // Volumes outlive the namespace.
            // Their newest state says whether the data was retained, and whose it is now.
            is_of_namespace && changed_at <= revision || key.starts_with(volumes.as_bytes())
        };
        let mut keys = BTreeMap::<_, LastChanges>::new();
        visit_changes(snapshot, &is_wanted, &mut |key, change| {
            if !change.is_delete() {
                keys.insert(key, LastChanges { put: change, delete_revision: None });
            } else if let Some(changes) = keys.get_mut(&key) {
                changes.delete_revision = Some(change.revision());
            }
        })
        .map_err(|damage| eyre!("{file}: {damage}"))?;
        Ok(Self { namespace: namespace.to_owned(), prefix, deletion_revision, keys })
    }

    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Returns the namespace and its objects, also those that were deleted earlier.
    pub fn entries(&self) -> impl Iterator<Item = IndexEntry<'_>> {
        let objects = self.keys.iter().filter_map(|(key, changes)| {
            let (resource, name) = split_namespaced_key(&key[self.prefix.len()..], &self.namespace)?;
            Some(IndexEntry { key, resource, name, changes })
        });
        self.entry(NAMESPACES, "", &self.namespace).into_iter().chain(objects)
    }

    pub fn service<'a>(&'a self, name: &'a str) -> Option<IndexEntry<'a>> {
        self.entry("services/specs", &format!("{}/", self.namespace), name)
    }

    /// Also returns a deleted volume, because the policy `Retain` keeps its data.
    pub fn volume<'a>(&'a self, name: &'a str) -> Option<IndexEntry<'a>> {
        self.entry(VOLUMES, "", name)
    }

    fn entry<'a>(&'a self, resource: &'a str, directory: &str, name: &'a str) -> Option<IndexEntry<'a>> {
        let key = format!("{}{resource}/{directory}{name}", self.prefix);
        let (key, changes) = self.keys.get_key_value(key.as_bytes())?;
        Some(IndexEntry { key, resource, name, changes })
    }

    /// Returns the namespace that the metadata of the object must have.
    pub fn namespace_of(&self, entry: &IndexEntry<'_>) -> Option<&str> {
        (![NAMESPACES, VOLUMES].contains(&entry.resource)).then_some(&self.namespace)
    }

    pub fn describe(&self, object_count: usize) -> String {
        let time = self
            .deletion_revision
            .map(|r| format!(", from before its deletion at revision {}", format_revision(r)));
        let count = units::quantity(object_count as u64, "object");
        format!("{count} of the namespace {}{}", self.namespace, time.unwrap_or_default())
    }
}

/// The changes of the key of the namespace itself, the oldest first.
struct NamespaceHistory {
    prefix: String,
    key: String,
    changes: Vec<StoredChange>,
}

impl NamespaceHistory {
    /// Searches below all prefixes, unless the user has named one.
    fn find(
        snapshot: &Snapshot,
        objects: &mut StoredObjects<'_>,
        args: &SnapshotGetArgs,
        namespace: &str,
    ) -> Result<Option<Self>> {
        let file = args.file.display();
        let suffix = format!("/{NAMESPACES}/{namespace}");
        let is_wanted =
            |key: &[u8], revision| key.ends_with(suffix.as_bytes()) && revision <= args.max_revision();
        let mut candidates = BTreeMap::<_, Vec<_>>::new();
        visit_changes(snapshot, &is_wanted, &mut |key, change| {
            candidates.entry(key).or_default().push(change);
        })
        .map_err(|damage| eyre!("{file}: {damage}"))?;
        let wanted_prefix = args.etcd_prefix.as_deref().map(|prefix| prefix.trim_matches('/'));
        let mut found = Vec::new();
        for (key, changes) in candidates {
            let Ok(key) = String::from_utf8(key.into()) else { continue };
            let prefix = key[..=key.len() - suffix.len()].to_owned();
            let is_other_prefix = wanted_prefix.is_some_and(|wanted| wanted != prefix.trim_matches('/'));
            let Some(put) = changes.iter().rfind(|change| !change.is_delete()) else { continue };
            // A pod in a namespace with the name `namespaces` has such a key too.
            let object = objects.read(key.as_bytes(), *put)?;
            let is_other_kind =
                object.is_ok_and(|o| o.json["apiVersion"] != "v1" || o.json["kind"] != "Namespace");
            if !is_other_kind && !is_other_prefix {
                found.push(Self { prefix, key, changes });
            }
        }
        if found.len() > 1 {
            let prefixes = found.iter().take(10).map(|history| &history.prefix).join(", ");
            bail!(
                "{file} has a namespace {namespace} below several prefixes ({prefixes}); choose one with \
                 --etcd-prefix"
            );
        }
        Ok(found.pop())
    }

    /// Returns the first change after which the namespace was never active again.
    /// Kubernetes marks a namespace first, and then deletes its objects.
    fn deletion_revision(&self, objects: &mut StoredObjects<'_>) -> Result<Option<Revision>> {
        let mut deletion = None;
        for change in self.changes.iter().rev() {
            if !change.is_delete() {
                let object = objects.read(self.key.as_bytes(), *change)?;
                let object = object.map_err(|reason| eyre!("{} cannot be read: {reason}", self.key))?;
                if object.json["metadata"]["deletionTimestamp"].is_null() {
                    break;
                }
            }
            deletion = Some(change.revision());
        }
        Ok(deletion)
    }
}
