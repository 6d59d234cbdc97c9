//! Gives a verified snapshot its final name in a directory, after it has protected the files that must stay.

use std::io;
use std::path::Path;

use rustix::fs::FileType;

use super::comparison::NewSnapshot;
use super::hold::{HeldSnapshot, Hold, UnheldLoss};
use super::listing::{SavedSnapshot, list, list_in, read_snapshot_in};
use super::metadata::SnapshotMetadata;
use super::placement::{OldFile, Placement};
use crate::model::text::quoted_path;
use crate::model::{Bytes, Part, Sentence, sentence};
use crate::os::{Directory, stored};
use crate::snapshot::bbolt::file::{Snapshot, unpacked_size};

/// A larger compressed file is compared only if the new snapshot is to replace it.
const MAX_UNPACKED_SIZE: Bytes = Bytes(256 << 20);
/// From this number of held files on, each save warns of them.
const MANY_HELD_FILES: usize = 3;

/// What has happened to the other files at the target of a new snapshot.
#[derive(Debug, Default)]
pub struct PlacementReport {
    /// The last snapshot before a data loss.
    pub held: Option<HeldSnapshot>,
    pub unheld_loss: Option<UnheldLoss>,
    pub warnings: Vec<Sentence>,
    /// Whether the target had no earlier snapshot of the cluster.
    pub is_first: bool,
}

impl PlacementReport {
    /// `saved` were the snapshots at the target. `renamed` is the new name of the file that had the name of
    /// `new`. `list_command` is a command line that lists the held files.
    pub fn new(
        new: &NewSnapshot<'_>,
        saved: &[SavedSnapshot],
        placement: &Placement,
        renamed: &Path,
        list_command: &str,
    ) -> Self {
        let mut report = Self {
            unheld_loss: placement.unheld_loss,
            is_first: new.previous(saved).is_none(),
            ..Self::default()
        };
        if let Some((path, hold)) = placement.new_holds.last() {
            let path = if path == new.path { renamed } else { path };
            report.held = Some(HeldSnapshot { file: path.to_owned(), loss: hold.loss });
        }
        if let OldFile::Keep(reason) = placement.old_file {
            report.warnings.push(sentence!(
                "the old file is kept as {}, because {reason}",
                renamed.display().to_string()
            ));
        }
        let is_new_hold = |s: &SavedSnapshot| placement.new_holds.iter().any(|(path, _)| *path == s.path);
        let held = saved.iter().filter(|s| s.is_held() || is_new_hold(s));
        report.warnings.extend(describe_many_holds(held, list_command));
        report
    }
}

fn describe_many_holds<'a>(
    held: impl Iterator<Item = &'a SavedSnapshot>,
    list_command: &str,
) -> Option<Sentence> {
    let sizes: Vec<_> = held.map(|s| s.size.0).collect();
    if sizes.len() < MANY_HELD_FILES {
        return None;
    }
    let count = sizes.len();
    let size = Bytes(sizes.into_iter().fold(0, u64::saturating_add));
    Some(sentence!(
        "{count} held snapshots use {size}, and stay until you remove them. If the cluster is emptied on \
         purpose, use --no-hold. To see them, run: {}",
        Part::Command(list_command.into())
    ))
}

/// Returns the warning about many held files, for a save that has not reached [`rename_part`].
pub fn describe_many_holds_in(directory: &Path) -> Option<Sentence> {
    let saved = list(directory).ok()?.snapshots;
    describe_many_holds(saved.iter().filter(|s| s.is_held()), &list_command(directory))
}

fn list_command(directory: &Path) -> String {
    format!("etcdtop snapshot list {}", quoted_path(directory))
}

/// Renames `part` to the name of `new`, and writes the metadata file. A crash can leave a snapshot without
/// its metadata file. The new snapshot appears only after the holds.
pub fn rename_part(directory: &Directory, part: &Path, new: &NewSnapshot<'_>) -> io::Result<PlacementReport> {
    let file = new.path;
    let saved = files_at_target(directory, file)?;
    let placement = new.place(&saved, &|path| {
        if path != file && unpacked_size(path)? > MAX_UNPACKED_SIZE {
            return None;
        }
        Snapshot::unpack(directory.open_file(path).ok()?, path).ok()
    });
    let mut metadata = new.metadata_at_target(&placement);
    if let (Ok(Some(old)), Some(new)) = (SnapshotMetadata::read_in(directory, file), &mut metadata)
        && old.cluster() == new.cluster()
    {
        new.last_drill_at = new.last_drill_at.max(old.drill_time());
    }
    let renamed = placement.old_file.free_name(file, |name| directory.contains(name));
    if placement.old_file != OldFile::Replace {
        rename_snapshot(directory, file, &renamed)?;
    }
    let mut report = PlacementReport::new(new, &saved, &placement, &renamed, &list_command(directory.path()));
    for (path, hold) in &placement.new_holds {
        let path = if path == file { &renamed } else { path };
        if let Err(e) = hold.store(directory, path) {
            // A rename needs no space, and a name such as `FILE.held-1` holds the file too.
            if !OldFile::is_renamed_for_hold(path) {
                let held = OldFile::Hold.free_name(path, |name| directory.contains(name));
                rename_snapshot(directory, path, &held)?;
                report.held = Some(HeldSnapshot { file: held, loss: hold.loss });
            }
            report
                .warnings
                .push(sentence!("cannot write {}: {e}", Hold::path_of(path).display().to_string()));
        }
    }
    directory.rename(part, file)?;
    remove_hidden_files(directory, file);
    if let Some(Err(e)) = metadata.map(|metadata| metadata.store_in(directory, file)) {
        let path = SnapshotMetadata::path_of(file);
        let path = path.display();
        report.warnings.push(sentence!("cannot write {path}: {e}. A restore will need --initial-cluster"));
    }
    // Some file systems cannot sync a directory. The snapshot is complete anyway.
    let _ = directory.sync();
    remove_unused_hidden_files(directory);
    Ok(report)
}

/// Returns the snapshots of the directory, and any other contents that have the name `file`.
fn files_at_target(directory: &Directory, file: &Path) -> io::Result<Vec<SavedSnapshot>> {
    let mut saved = match list_in(directory) {
        // The user may only write to the directory.
        Err(e) if e.kind() == io::ErrorKind::PermissionDenied => Vec::new(),
        listing => listing?.snapshots,
    };
    if !has_contents(directory, file)? {
        saved.retain(|s| s.path != file);
    } else if saved.iter().all(|s| s.path != file) {
        saved.push(read_snapshot_in(directory, file.to_owned())?);
    }
    Ok(saved)
}

/// `mktemp` makes an empty file. A rename replaces a link, and does not change its target.
fn has_contents(directory: &Directory, file: &Path) -> io::Result<bool> {
    match directory.link_stat(file) {
        Ok(stat) => Ok(FileType::from_raw_mode(stat.st_mode).is_file() && stat.st_size > 0),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(e) => Err(e),
    }
}

fn rename_snapshot(directory: &Directory, file: &Path, new_name: &Path) -> io::Result<()> {
    keep_unreadable_files(directory, new_name)?;
    directory.rename(file, new_name)?;
    // Both may be missing. Retention removes no snapshot without metadata, so that file comes last.
    let _ = directory.rename(&Hold::path_of(file), &Hold::path_of(new_name));
    let _ = directory.rename(&SnapshotMetadata::path_of(file), &SnapshotMetadata::path_of(new_name));
    Ok(())
}

/// Removes the metadata file and the hold file. Without their snapshot they are harmless.
pub(super) fn remove_hidden_files(directory: &Directory, snapshot: &Path) {
    if keep_unreadable_files(directory, snapshot).is_err() {
        return;
    }
    let _ = directory.remove(&SnapshotMetadata::path_of(snapshot));
    let _ = directory.remove(&Hold::path_of(snapshot));
}

fn keep_unreadable_files(directory: &Directory, snapshot: &Path) -> io::Result<()> {
    stored::keep_if_unreadable::<SnapshotMetadata>(directory, &SnapshotMetadata::path_of(snapshot))?;
    stored::keep_if_unreadable::<Hold>(directory, &Hold::path_of(snapshot))
}

/// A user or a script that removes snapshots does not see their hidden files.
fn remove_unused_hidden_files(directory: &Directory) {
    let entries = directory.entries().unwrap_or_default();
    let mut names: Vec<_> = entries.iter().filter_map(|path| path.file_name()?.to_str()).collect();
    names.sort_unstable();
    for name in &names {
        let Some((snapshot, kind)) = name.strip_prefix('.').and_then(|n| n.rsplit_once('.')) else {
            continue;
        };
        // The user may unpack `FILE.gz` again.
        let prefix = format!("{snapshot}.");
        let next = names.get(names.partition_point(|name| *name < prefix.as_str()));
        if next.is_some_and(|next| next.starts_with(&prefix)) || !directory.lacks(snapshot.as_ref()) {
            continue;
        }
        let is_own = match kind {
            "json" => {
                directory.open_file(name.as_ref()).and_then(stored::parse_file::<SnapshotMetadata>).is_ok()
            }
            "hold" => directory.open_file(name.as_ref()).and_then(stored::parse_file::<Hold>).is_ok(),
            _ => false,
        };
        if is_own {
            let _ = directory.remove(name.as_ref());
        }
    }
}
