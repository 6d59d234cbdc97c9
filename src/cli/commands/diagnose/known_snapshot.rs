//! Finds the newest snapshot of a cluster for the rules.

use std::collections::BTreeSet;
use std::path::PathBuf;

use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::cli::runtime::DIRECTORY_TIMEOUT;
use crate::config::{Settings, snapshot_dir, state_directory};
use crate::diagnose::{LatestSnapshot, Sources};
use crate::model::host::repair::DataCopy;
use crate::model::units::time_between;
use crate::model::{ClusterEvidence, ClusterId, ClusterView, Revision};
use crate::ops::journal::history;
use crate::ops::{SnapshotLister, context_of, find_restore_candidates};
use crate::os::files::directory_of;
use crate::snapshot::last_drill;

/// The newest known snapshot of the cluster, and its file.
#[derive(Default)]
pub struct KnownSnapshot {
    latest: LatestSnapshot,
    pub(super) file: Option<PathBuf>,
    restore_candidates: Vec<DataCopy>,
    verified_revision: Option<Revision>,
}

impl KnownSnapshot {
    pub fn sources(&self) -> Sources<'_> {
        Sources {
            backup: self.latest,
            backup_file: self.file.as_deref(),
            restore_candidates: &self.restore_candidates,
            backup_revision: self.verified_revision,
            ..Sources::default()
        }
    }
}

/// Looks in the snapshot directory and in the journal, as the checks of a plan do.
pub async fn latest_snapshot(
    settings: &Settings,
    evidence: &ClusterEvidence,
    lister: &SnapshotLister,
) -> KnownSnapshot {
    if let Some(cluster) = evidence.lost_cluster() {
        let directory = snapshot_dir(settings);
        let change = evidence.alarming_change().cloned();
        let context = context_of(evidence).map(str::to_owned);
        let search = spawn_blocking(move || {
            let state = state_directory();
            find_restore_candidates(
                state.as_deref(),
                &directory,
                cluster,
                context.as_deref(),
                change.as_ref(),
            )
        });
        let Ok(Ok(restore_candidates)) = timeout(DIRECTORY_TIMEOUT, search).await else {
            return KnownSnapshot::default();
        };
        return KnownSnapshot { restore_candidates, ..KnownSnapshot::default() };
    }
    let Some(cluster) = evidence.cluster_id else { return KnownSnapshot::default() };
    let search = find_newest(settings, evidence, lister, cluster);
    timeout(DIRECTORY_TIMEOUT, search).await.ok().flatten().unwrap_or_default()
}

async fn find_newest(
    settings: &Settings,
    view: &ClusterView,
    lister: &SnapshotLister,
    cluster: ClusterId,
) -> Option<KnownSnapshot> {
    let reading = spawn_blocking(move || state_directory().map(|journals| history::read(&journals, cluster)));
    let history = reading.await.ok().flatten().unwrap_or_default();
    let directory = snapshot_dir(settings);
    let Some(newest) = lister.newest(directory.clone(), &history).await.ok()? else {
        return Some(KnownSnapshot { latest: LatestSnapshot::None, ..KnownSnapshot::default() });
    };
    let Some(metadata) = &newest.metadata else {
        let latest = LatestSnapshot::AgeOnly { age: time_between(newest.taken_at, view.at) };
        return Some(KnownSnapshot { latest, file: Some(newest.path), ..KnownSnapshot::default() });
    };
    let mut drilled_at = None;
    for directory in BTreeSet::from([directory, directory_of(&newest.path).to_owned()]) {
        let saved = lister.list(directory).await.unwrap_or_default().snapshots;
        drilled_at = drilled_at.max(last_drill(&saved, cluster));
    }
    let latest = LatestSnapshot::Taken {
        age: time_between(newest.taken_at, view.at),
        verified: newest.is_verified(),
        drill_age: drilled_at.map(|at| time_between(at, view.at)),
    };
    let verified_revision = newest.is_verified().then_some(metadata.revision);
    Some(KnownSnapshot { latest, file: Some(newest.path), verified_revision, ..KnownSnapshot::default() })
}
