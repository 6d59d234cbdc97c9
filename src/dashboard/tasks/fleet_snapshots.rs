//! Finds the snapshots of each context of the fleet. Many contexts can share one directory, which is read once.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio::time::sleep;

use crate::config::state_directory;
use crate::model::ClusterEvidence;
use crate::ops::journal::history::{self, OperationHistory};
use crate::ops::{OtherToolSearch, mark_others};
use crate::os::files::directory_of;
use crate::os::mounts;
use crate::os::task::spawn_blocking;
use crate::snapshot::{SavedSnapshot, list};

const INTERVAL: Duration = Duration::from_secs(60);

/// `None` if the directory cannot be read.
type Listing = Option<Arc<[SavedSnapshot]>>;

#[derive(Default)]
pub(super) struct FleetSnapshots(Mutex<BTreeMap<PathBuf, (Instant, Listing)>>);

/// The input of [`KnownSnapshot::find`](crate::ops::KnownSnapshot::find).
pub(super) struct ContextSnapshots {
    pub(super) journal: OperationHistory,
    /// `None` if the snapshot directory cannot be read.
    pub(super) saved: Option<Vec<SavedSnapshot>>,
}

impl FleetSnapshots {
    /// Sends the snapshots of the polled cluster again and again, until the poller ends.
    pub(super) async fn follow(
        self: Arc<Self>,
        directory: PathBuf,
        mut views: watch::Receiver<Arc<ClusterEvidence>>,
        found: watch::Sender<Option<ContextSnapshots>>,
    ) {
        let mut search = OtherToolSearch::of_this_host();
        while let Ok(view) =
            views.wait_for(|view| view.cluster_id.is_some()).await.map(|view| Arc::clone(&view))
        {
            let (all, directory) = (Arc::clone(&self), directory.clone());
            let reading = spawn_blocking(move || (all.read(&directory, &view, &mut search), search));
            let Ok((snapshots, kept)) = reading.await else { return };
            search = kept;
            found.send_replace(snapshots);
            sleep(INTERVAL).await;
        }
    }

    fn read(
        &self,
        directory: &Path,
        evidence: &ClusterEvidence,
        search: &mut OtherToolSearch,
    ) -> Option<ContextSnapshots> {
        let cluster = evidence.cluster_id?;
        let last =
            state_directory().and_then(|journals| history::read(&journals, cluster).last_snapshot_file);
        let of_cluster = |directory: &Path| {
            let mut own: Vec<_> = self
                .list(directory)?
                .iter()
                .filter(|s| s.is_of(cluster) || s.metadata.is_none())
                .cloned()
                .collect();
            mark_others(&mut own, evidence, None);
            Some(own)
        };
        let elsewhere = last.as_deref().map(directory_of).filter(|other| *other != directory);
        let snapshots_elsewhere = elsewhere.and_then(of_cluster).unwrap_or_default();
        let journal = OperationHistory { snapshots_elsewhere, ..OperationHistory::default() };
        let mut saved = of_cluster(directory);
        if let Some(saved) = &mut saved {
            search.mark_newest(saved, directory, evidence, None);
        }
        Some(ContextSnapshots { journal, saved })
    }

    fn list(&self, directory: &Path) -> Listing {
        mounts::check(directory).ok()?;
        let mut listings = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, listing)) = listings.get(directory).filter(|(at, _)| at.elapsed() < INTERVAL / 2) {
            return listing.clone();
        }
        let listing = match list(directory) {
            Ok(listing) => Some(listing.snapshots.into()),
            Err(e) if e.kind() == ErrorKind::NotFound => Some([].into()),
            Err(_) => None,
        };
        listings.insert(directory.to_owned(), (Instant::now(), listing.clone()));
        listing
    }
}
