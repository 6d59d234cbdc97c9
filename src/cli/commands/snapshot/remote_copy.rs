//! Copies a snapshot to a remote of rclone, with the same rule for a data loss as in a directory.

use std::collections::{BTreeMap, HashSet};
use std::fs::File;
use std::path::{Path, PathBuf};

use color_eyre::Result;
use serde::de::DeserializeOwned;

use super::rclone::{Remote, without_parameters};
use crate::model::Bytes;
use crate::model::text::shell_quoted;
use crate::ops::operations::snapshot::space::space_on_disk;
use crate::os::{Directory, stored};
use crate::snapshot::{
    Hold, NewSnapshot, OldFile, Placement, PlacementReport, SavedSnapshot, Snapshot, SnapshotMetadata,
    TRAILER_SIZE, spare_space,
};

/// The search for the previous snapshot reads at most so many metadata files. Each needs a call of rclone.
const MAX_SEARCHED_FILES: usize = 50;
/// The search goes on for so many files, because a repeated copy can be uploaded after a newer snapshot.
const LATE_COPIES: usize = 3;

/// A remote with its names.
struct RemoteListing<'a> {
    remote: Remote<'a>,
    names: HashSet<PathBuf>,
}

/// A complete copy that exists is only compared. The paths of the result are names without a directory.
pub(super) async fn copy(new: &NewSnapshot<'_>, directory: &str) -> Result<PlacementReport> {
    let remote = Remote(directory);
    let newest_first = remote.list().await?;
    let listing = RemoteListing { remote, names: newest_first.iter().cloned().collect() };
    let mut saved = listing.read_snapshots(new, &newest_first).await?;
    if let Some(old) = saved.iter().find(|s| s.path == new.path)
        && old.metadata.as_ref().map(|m| &m.sha256) == new.metadata.as_ref().map(|m| &m.sha256)
        && remote.is_equal(new.path, new.file.path()).await?
    {
        return Ok(PlacementReport::default());
    }
    let suspect = new.previous(&saved).filter(|old| new.needs_data_of(old)).map(|old| old.path.clone());
    let mut downloads = BTreeMap::new();
    for old in saved.iter_mut().filter(|s| s.path == new.path || Some(&s.path) == suspect.as_ref()) {
        // A file that cannot be compared is not replaced.
        let Ok(file) = download(remote, &old.path, new.file).await else { continue };
        let Some(snapshot) = open(&file, &old.path) else { continue };
        old.size = Bytes(file.metadata()?.len());
        old.metadata.take_if(|metadata| !metadata.describes(&snapshot));
        downloads.insert(old.path.clone(), file);
    }
    let placement = new.place(&saved, &|name| open(downloads.get(name)?, name));
    drop(downloads);
    let renamed = listing.apply(new, &placement).await?;
    // `snapshot list` cannot read a remote.
    let list_command =
        format!("rclone lsf --include '.*.hold' {}", shell_quoted(&without_parameters(directory)));
    Ok(PlacementReport::new(new, &saved, &placement, &renamed, &list_command))
}

fn open(download: &File, name: &Path) -> Option<Snapshot> {
    Snapshot::unpack(download.try_clone().ok()?, name).ok()
}

/// Returns a file without a name, on the disk of `original`.
async fn download(remote: Remote<'_>, name: &Path, original: &Snapshot) -> Result<File> {
    let directory = Directory::from_file(original.path())?;
    let space = space_on_disk(directory.path())?;
    let mut max_size = space.free;
    if !space.can_be_filled {
        max_size = max_size.saturating_sub(spare_space(original.size()));
    }
    let file = directory.create_unnamed()?;
    remote.download(name, file.try_clone()?, max_size).await?;
    Ok(file)
}

impl RemoteListing<'_> {
    /// Returns `None` if the file is missing, or is of another program.
    async fn read_json<T: DeserializeOwned>(&self, name: &Path) -> Result<Option<T>> {
        if !self.names.contains(name) {
            return Ok(None);
        }
        Ok(stored::parse(self.remote.read(name).await?.as_bytes()).ok())
    }

    /// Creates or replaces the file of a `T`. An old file that cannot be read is kept aside.
    async fn write_json<T: DeserializeOwned>(&self, name: &Path, json: &str) -> Result<()> {
        if self.names.contains(name)
            && let Err(reason) = stored::parse::<T>(self.remote.read(name).await?.as_bytes())
        {
            let kept = stored::aside_name(name);
            self.remote.rename(name, &kept).await?;
            let directory = without_parameters(self.remote.0);
            stored::report_kept(format!("{directory}{}", kept.display()).as_ref(), &reason);
        }
        self.remote.write(name, json).await
    }

    async fn read_snapshot(&self, name: &Path) -> Result<SavedSnapshot> {
        let metadata: Option<SnapshotMetadata> = self.read_json(&SnapshotMetadata::path_of(name)).await?;
        let hold = self.read_json(&Hold::path_of(name)).await?;
        let mut saved = SavedSnapshot { path: name.to_owned(), hold, ..SavedSnapshot::default() };
        saved.has_unreadable_hold = saved.hold.is_none() && self.names.contains(&Hold::path_of(name));
        if let Some(metadata) = metadata {
            saved.taken_at = metadata.taken_at;
            saved.size = Bytes(metadata.size.0.saturating_add(TRAILER_SIZE as u64));
            saved.metadata = Some(metadata);
        }
        Ok(saved)
    }

    /// Returns the held snapshots, the file with the name of `new`, and the newest snapshots up to the
    /// previous one of its cluster.
    async fn read_snapshots(
        &self,
        new: &NewSnapshot<'_>,
        newest_first: &[PathBuf],
    ) -> Result<Vec<SavedSnapshot>> {
        let mut saved = Vec::new();
        let mut searches_left = MAX_SEARCHED_FILES;
        for name in newest_first {
            let is_searched = searches_left > 0 && self.names.contains(&SnapshotMetadata::path_of(name));
            if !is_searched && name != new.path && !self.names.contains(&Hold::path_of(name)) {
                continue;
            }
            searches_left = searches_left.saturating_sub(1);
            match self.read_snapshot(name).await {
                Ok(snapshot) => saved.push(snapshot),
                Err(e) if name == new.path => return Err(e),
                // A lifecycle rule can move old files to an archive that cannot be read.
                Err(_) => {}
            }
            if new.previous(&saved).is_some_and(|previous| previous.hold.is_none()) {
                searches_left = searches_left.min(LATE_COPIES);
            }
        }
        Ok(saved)
    }

    /// Returns the files of the snapshot `from` that exist, each with its name for the snapshot `to`.
    async fn renames(&self, from: &Path, to: &Path) -> Result<Vec<(PathBuf, PathBuf)>> {
        let mut renames = vec![(from.to_owned(), to.to_owned()), (Hold::path_of(from), Hold::path_of(to))];
        let metadata = SnapshotMetadata::path_of(from);
        if self.read_json::<SnapshotMetadata>(&metadata).await?.is_some() {
            renames.push((metadata, SnapshotMetadata::path_of(to)));
        }
        renames.retain(|(name, _)| self.names.contains(name));
        Ok(renames)
    }

    /// Returns the name to which it has renamed the old file.
    async fn apply(mut self, new: &NewSnapshot<'_>, placement: &Placement) -> Result<PathBuf> {
        for (name, hold) in &placement.new_holds {
            self.write_json::<Hold>(&Hold::path_of(name), &hold.to_json()?).await?;
            self.names.insert(Hold::path_of(name));
        }
        // A replaced file is renamed too, and removed only when the new one has its name.
        let old_name = placement.old_file.free_name(new.path, |name| self.names.contains(name));
        let renames = self.renames(new.path, &old_name).await?;
        self.remote.upload(new.file.path(), new.path, &renames).await?;
        for (from, _) in &renames {
            self.names.remove(from);
        }
        if let Some(metadata) = new.metadata_at_target(placement) {
            self.write_json::<SnapshotMetadata>(&SnapshotMetadata::path_of(new.path), &metadata.to_json()?)
                .await?;
        }
        if placement.old_file == OldFile::Replace {
            for (_, name) in renames {
                self.remote.remove(&name).await?;
            }
        }
        Ok(old_name)
    }
}
