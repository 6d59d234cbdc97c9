//! Reads the snapshots of a cluster for the rules.

use tokio::time::timeout;

use crate::cli::runtime::DIRECTORY_TIMEOUT;
use crate::config::{Settings, snapshot_dir, state_directory};
use crate::model::ClusterEvidence;
use crate::ops::journal::history;
use crate::ops::{KnownSnapshot, SnapshotLister, context_of, find_restore_candidates};
use crate::os::task::spawn_blocking;

/// Looks in the snapshot directory and in the journal, as the checks of a plan do.
pub async fn latest_snapshot(
    settings: &Settings,
    evidence: &ClusterEvidence,
    lister: &SnapshotLister,
) -> KnownSnapshot {
    let known = timeout(DIRECTORY_TIMEOUT, read(settings, evidence, lister)).await.ok().flatten();
    known.unwrap_or_default().with_max_age(settings.max_snapshot_age(), evidence)
}

async fn read(
    settings: &Settings,
    evidence: &ClusterEvidence,
    lister: &SnapshotLister,
) -> Option<KnownSnapshot> {
    let directory = snapshot_dir(settings);
    if let Some(lost) = evidence.lost_cluster() {
        let evidence = evidence.clone();
        let search = spawn_blocking(move || {
            let change = evidence.alarming_change();
            find_restore_candidates(
                state_directory().as_deref(),
                &directory,
                lost,
                context_of(&evidence),
                change,
            )
        });
        return search.await.ok().map(KnownSnapshot::for_restore);
    }
    let cluster = evidence.cluster_id?;
    let reading = spawn_blocking(move || state_directory().map(|journals| history::read(&journals, cluster)));
    let mut history = reading.await.ok().flatten().unwrap_or_default();
    let saved = lister.list_known(directory.clone()).await.ok()?.snapshots;
    lister.list_elsewhere(&mut history, &directory).await;
    Some(KnownSnapshot::find(&history, &saved, evidence, |_| None))
}
