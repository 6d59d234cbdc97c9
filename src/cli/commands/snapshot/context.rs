//! Limits `prune` and `drill` to the snapshots of the context in effect. It needs no running cluster.

use std::collections::BTreeSet;
use std::path::Path;

use color_eyre::Result;

use crate::cli::connect::inputs;
use crate::cli::global_args::GlobalArgs;
use crate::cli::plugin;
use crate::config::selecting_context;
use crate::model::text::printable;
use crate::model::units::quantity;
use crate::ops::is_generated_name;
use crate::snapshot::{DirectoryListing, SavedSnapshot, Snapshot, stored_members};

/// The name of the context in effect, which a save stores in the metadata file.
pub(super) struct Context(pub(super) String);

impl Context {
    pub(super) fn find(global: &GlobalArgs) -> Result<Option<Self>> {
        if global.plugin.is_active {
            return Ok(plugin::context_name(global).map(Self));
        }
        Ok(selecting_context(&inputs(global))?.map(Self))
    }

    fn has_saved(&self, saved: &SavedSnapshot) -> bool {
        match &saved.metadata {
            Some(metadata) => metadata.cluster_name == self.0,
            None => is_generated_name(&saved.path, &self.0),
        }
    }

    /// Leaves only the files that this context has saved. Any other file may be of another cluster.
    pub(super) fn limit(&self, listing: &mut DirectoryListing) {
        let count = listing.snapshots.len();
        listing.snapshots.retain(|saved| self.has_saved(saved));
        listing.partial_files.retain(|file| is_generated_name(file, &self.0));
        self.note_skipped(count - listing.snapshots.len(), "snapshot");
    }

    /// Also takes a snapshot without a context, as of another tool, unless its members show another cluster.
    /// `saved` must start with the newest.
    pub(super) fn newest<'a>(&self, saved: &'a [SavedSnapshot]) -> Option<&'a Path> {
        let (own, others): (Vec<_>, Vec<_>) =
            saved.iter().filter(|s| s.context().is_some()).partition(|s| self.has_saved(s));
        let own_urls: BTreeSet<_> = own.into_iter().flat_map(peer_urls).collect();
        let other_urls: BTreeSet<_> = others.into_iter().flat_map(peer_urls).collect();
        for (skipped, snapshot) in saved.iter().enumerate() {
            let is_own = if self.has_saved(snapshot) {
                true
            } else if snapshot.context().is_some() {
                false
            } else if own_urls.is_empty() {
                peer_urls(snapshot).is_disjoint(&other_urls)
            } else {
                let urls = peer_urls(snapshot);
                // A file that cannot be read may be the newest of this cluster.
                urls.is_empty() || !urls.is_disjoint(&own_urls)
            };
            if is_own {
                self.note_skipped(skipped, "newer snapshot");
                return Some(&snapshot.path);
            }
        }
        None
    }

    fn note_skipped(&self, count: usize, what: &str) {
        if count > 0 {
            note!("skipped {}: not saved with context {}", quantity(count as u64, what), printable(&self.0));
        }
    }
}

/// A restore changes the ids of the members, but not their peer URLs.
fn peer_urls(saved: &SavedSnapshot) -> BTreeSet<String> {
    if let Some(metadata) = &saved.metadata {
        return metadata.members.iter().flat_map(|m| m.peer_urls.clone()).collect();
    }
    let Ok(snapshot) = Snapshot::open(&saved.path) else { return BTreeSet::new() };
    let members = stored_members(&snapshot).unwrap_or_default();
    members.iter().flat_map(|m| &m.peer_urls).map(|url| url.raw().to_owned()).collect()
}
