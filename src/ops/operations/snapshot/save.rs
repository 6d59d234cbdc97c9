//! Saves a snapshot of a member into a file, which gets its final name only when it is complete and verified.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fs, io};

use rustix::fs::{CWD, RenameFlags};
use tokio::time::timeout;

use super::TIME_IN_NAME;
use super::list::name_in_metadata;
use super::stream::{STREAM_TIMEOUT, copy};
use super::writer::{DiskLimits, SnapshotWriter, WrittenSnapshot, disk_error, internal_error};
use crate::etcd::EtcdError;
use crate::model::revisions::format_revision;
use crate::model::text::printable_json;
use crate::model::units::thousands;
use crate::model::{Bytes, MemberId, MemberView, Revision, UntrustedText};
use crate::ops::engine::api::CallOutput;
use crate::ops::engine::call::CallContext;
use crate::ops::engine::event::Progress;
use crate::ops::journal::history::OperationHistory;
use crate::ops::plan::{StepAction, VerifyLevel};
use crate::os::PathRule;
use crate::os::files::{self, directory_of};
use crate::snapshot::{
    LeafScanner, LeafSummaries, MIN_PARTIAL_FILE_AGE, MetadataMember, Snapshot, SnapshotError,
    SnapshotMetadata, Verification, check_directory, cluster_in_name, remove_partial_file, verify_fast,
    verify_streamed,
};

/// Time limit for the removal of the partial file after an error, because the disk may hang.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(10);

/// Device and inode identify a file.
type FileId = (u64, u64);

fn file_id(metadata: &fs::Metadata) -> FileId {
    (metadata.dev(), metadata.ino())
}

/// The partial file. It is removed on drop, unless it was renamed or replaced by another file.
#[derive(Debug)]
pub(super) struct PartFile {
    pub(super) path: PathBuf,
    id: FileId,
}

impl PartFile {
    fn exists(&self) -> bool {
        fs::symlink_metadata(&self.path).is_ok_and(|metadata| file_id(&metadata) == self.id)
    }
}

impl Drop for PartFile {
    fn drop(&mut self) {
        if self.exists() {
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Cancels a save. Verifying and renaming the file run on a thread, which goes on when the future of [`send`] was dropped.
#[derive(Clone, Debug, Default)]
pub struct SaveHandle {
    is_cancelled: Arc<AtomicBool>,
    /// Is locked until the thread has ended. Holds the output of a completed save.
    output: Arc<tokio::sync::Mutex<Option<CallOutput>>>,
    /// Holds the file while it is written, so that a dropped future does not wait for the disk.
    part: Arc<tokio::sync::Mutex<Option<PartFile>>>,
}

impl SaveHandle {
    /// Cancels the save and waits until its thread has ended, for 30 s at most. Returns the output if the snapshot was already complete.
    pub async fn cancel(&self) -> Option<CallOutput> {
        self.is_cancelled.store(true, Ordering::Relaxed);
        self.remove_part().await;
        timeout(STREAM_TIMEOUT, self.output.lock()).await.ok()?.take()
    }

    /// Removing gigabytes takes time.
    async fn remove_part(&self) {
        let part = self.part.lock().await.take();
        let _ = timeout(REMOVAL_TIMEOUT, tokio::task::spawn_blocking(move || drop(part))).await;
    }
}

/// Snapshots of the same second in one directory.
const MAX_SAVES: u32 = 20;

pub(in crate::ops) struct SaveOptions {
    pub file: PathBuf,
    /// Whether the name gets the time and the revision of the snapshot.
    pub numbered: bool,
    pub verify: VerifyLevel,
}

/// Saves a snapshot of `member`, which the connection leads to. The output has the path and a summary. After an error no file is left.
pub(in crate::ops) async fn send(
    call: &CallContext<'_>,
    member: MemberId,
    options: SaveOptions,
) -> Result<CallOutput, EtcdError> {
    let CallContext { connection, save: handle, progress, .. } = call;
    let SaveOptions { file, numbered, verify } = options;
    let view = call.poll.view();
    let m = view.member(member);
    let size = m.and_then(MemberView::db_size);
    progress.send_replace(Progress::Bytes { done: Bytes(0), of: size, per_second: None });
    // On a thread of its own: while the disk hangs, the members are still polled.
    let (file, part, opened, scanner) = run_blocking(move || {
        let file = if numbered { unused_name(&file) } else { file };
        let (part, opened) = open(&file, size)?;
        let scanner = (verify == VerifyLevel::Full).then(|| LeafScanner::new(directory_of(&file))).flatten();
        Ok((file, part, opened, scanner))
    })
    .await?;
    let writer = SnapshotWriter::start(opened, part.path.clone(), DiskLimits::for_size(size), scanner);
    *handle.part.lock().await = Some(part);
    let written = copy(connection, writer, progress).await;
    if written.is_err() {
        handle.remove_part().await;
    }
    let WrittenSnapshot { sha256, file_sha256, size, file: locked, summaries } = written?;
    let Some(part) = handle.part.lock().await.take() else {
        return Err(EtcdError::Cancelled { reason: "the save was cancelled".into() });
    };
    progress.send_replace(Progress::Verifying);
    let texts = |urls: &[UntrustedText]| urls.iter().map(|u| u.raw().to_owned()).collect();
    let members = view.members.iter().filter(|m| m.listed).map(|m| MetadataMember {
        id: m.id,
        name: m.name.raw().to_owned(),
        peer_urls: texts(&m.peer_urls),
        client_urls: texts(&m.client_urls),
        learner: m.learner,
    });
    let metadata = SnapshotMetadata {
        file: String::new(),
        sha256,
        file_sha256: Some(file_sha256),
        size: Bytes(size),
        cluster_id: view.cluster_id,
        cluster_name: Some(name_in_metadata(&view)),
        taken_from: member,
        taken_at: jiff::Timestamp::now(),
        etcd_version: m.and_then(|m| Some(m.status.as_ref()?.version.raw().to_owned())),
        members: members.collect(),
        revision: Revision(0),
        status: None,
        verified: Verification::Unknown,
        last_drill_at: None,
    };
    let options = SaveOptions { file, numbered, verify };
    let is_cancelled = Arc::clone(&handle.is_cancelled);
    let mut completed = Arc::clone(&handle.output).lock_owned().await;
    run_blocking(move || {
        let output = finalize(part, options, metadata, summaries.as_ref(), &is_cancelled)?;
        // The lock must last until the file has its final name.
        drop(locked);
        *completed = Some(output.clone());
        Ok(output)
    })
    .await
}

async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, EtcdError> + Send + 'static,
) -> Result<T, EtcdError> {
    tokio::task::spawn_blocking(work).await.map_err(internal_error)?
}

fn part_of(file: &Path) -> PathBuf {
    let mut name = file.as_os_str().to_owned();
    name.push(".part");
    name.into()
}

/// Another host, or another cluster with this name, may save into the same directory in the same second.
fn unused_name(requested: &Path) -> PathBuf {
    let stem = requested.file_stem().unwrap_or_default();
    let mut file = requested.to_owned();
    for n in 2..=MAX_SAVES {
        if !part_of(&file).exists() {
            break;
        }
        file = requested.with_file_name(format!("{}-{n}.db", stem.display()));
    }
    file
}

fn check_absent(file: &Path) -> Result<(), EtcdError> {
    if !file.exists() {
        return Ok(());
    }
    let reason = format!("{} exists already, and etcdtop never overwrites a snapshot", file.display());
    Err(EtcdError::LocalFile { reason })
}

/// Checks the directory and creates the partial file.
pub(super) fn open(file: &Path, size: Option<Bytes>) -> Result<(PartFile, fs::File), EtcdError> {
    let directory = directory_of(file);
    files::create_directory(directory, PathRule::Named)
        .map_err(|e| disk_error("cannot create", directory, &e))?;
    check_absent(file)?;
    let space = check_directory(directory).map_err(|e| EtcdError::LocalFile { reason: e.to_string() })?;
    if let Some(size) = size {
        space
            .check(directory, size, "the snapshot")
            .map_err(|e| EtcdError::LocalFile { reason: e.to_string() })?;
    }
    let path = part_of(file);
    // A killed process may have left it.
    let _ = remove_partial_file(&path, MIN_PARTIAL_FILE_AGE);
    let opened = files::create_new(&path).map_err(|e| match e.kind() {
        io::ErrorKind::AlreadyExists => EtcdError::LocalFile {
            reason: format!(
                "{} exists: another process is writing it, or was killed recently; if none is writing it, remove it",
                path.display()
            ),
        },
        _ => disk_error("cannot create", &path, &e),
    })?;
    let metadata = opened.metadata().map_err(|e| disk_error("cannot read", &path, &e))?;
    // The lock tells other processes that this file is in use. On a file system without locks the journal's lock does that, for this
    // host.
    let _ = rustix::fs::flock(&opened, rustix::fs::FlockOperation::NonBlockingLockExclusive);
    let part = PartFile { path, id: file_id(&metadata) };
    clear_metadata_file(file)?;
    Ok((part, opened))
}

/// Makes sure that there is no metadata file of this name. An empty one is removed: a save leaves it when the host loses its power.
fn clear_metadata_file(file: &Path) -> Result<(), EtcdError> {
    let path = SnapshotMetadata::path_of(file);
    match fs::symlink_metadata(&path) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
        Ok(metadata) if metadata.is_file() && metadata.len() == 0 && fs::remove_file(&path).is_ok() => {
            return Ok(());
        }
        _ => {}
    }
    let reason = format!("{} exists without its snapshot: remove it, or choose another name", path.display());
    Err(EtcdError::LocalFile { reason })
}

/// Replaces the time in a generated name. The plan may have waited for its confirmation, or for another snapshot.
pub(super) fn with_time(file: &Path, at: jiff::Timestamp) -> PathBuf {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let Some(cluster) = cluster_in_name(&name) else { return file.to_owned() };
    let rest = name[cluster.len()..].split_once('Z').map_or("", |(_, rest)| rest);
    file.with_file_name(format!("{cluster}-{}{rest}", at.strftime(TIME_IN_NAME)))
}

/// Returns `x-rev1285023.db` for `x.db`, or `x-rev1285023-2.db` if that exists.
fn with_revision(file: &Path, revision: Revision) -> PathBuf {
    let with_suffix = |suffix: String| {
        let mut name = file.file_stem().unwrap_or_default().to_owned();
        name.push(format!("-rev{}{suffix}.db", revision.0));
        file.with_file_name(name)
    };
    let mut others = (2..=MAX_SAVES).map(|n| with_suffix(format!("-{n}")));
    let first = with_suffix(String::new());
    if first.exists() { others.find(|file| !file.exists()).unwrap_or(first) } else { first }
}

/// Verifies a complete partial file, writes its metadata file, and gives it its final name. Sets the fields of `metadata` that
/// come from the file: name, revision, status and the kind of verification.
fn finalize(
    part: PartFile,
    SaveOptions { file, numbered, verify }: SaveOptions,
    mut metadata: SnapshotMetadata,
    summaries: Option<&LeafSummaries>,
    is_cancelled: &Arc<AtomicBool>,
) -> Result<CallOutput, EtcdError> {
    // The checksum was right, so the member itself has the damage.
    let invalid = |reason: String| EtcdError::LocalFile {
        reason: format!("the member sent an invalid database: {reason}"),
    };
    let failed = |e: SnapshotError| match e {
        SnapshotError::Io { path, reason } => disk_error("cannot read", &path, &reason),
        e => invalid(e.to_string()),
    };
    let snapshot = Snapshot::open_cancellable(&part.path, Arc::clone(is_cancelled)).map_err(failed)?;
    let damages = match verify {
        VerifyLevel::Fast => {
            let report = verify_fast(&snapshot);
            (metadata.revision, metadata.verified) = (report.revision, Verification::Fast);
            report.damages
        }
        VerifyLevel::Full => {
            let report = verify_streamed(&snapshot, summaries).map_err(failed)?;
            (metadata.revision, metadata.verified) = (report.status.revision, Verification::Full);
            metadata.status = Some(report.status);
            report.damages
        }
    };
    if let Some(damage) = damages.first() {
        return Err(invalid(damage.to_string()));
    }
    let file =
        &if numbered { with_revision(&with_time(&file, metadata.taken_at), metadata.revision) } else { file };
    check_absent(file)?;
    metadata.file = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let text =
        serde_json::to_string_pretty(&metadata).map_err(|e| disk_error("cannot write", file, &e.into()))?;
    let metadata_path = SnapshotMetadata::path_of(file);
    clear_metadata_file(file)?;
    // The final name comes last: a snapshot with that name is complete and has its metadata file.
    create_file(&metadata_path, printable_json(&text).as_bytes())
        .map_err(|e| disk_error("cannot write", &metadata_path, &e))?;
    // Removed on drop, unless the snapshot gets its final name.
    let mut metadata_path = tempfile::TempPath::try_from_path(&metadata_path)
        .map_err(|e| disk_error("cannot find", &metadata_path, &e))?;
    if is_cancelled.load(Ordering::Relaxed) {
        return Err(EtcdError::Cancelled { reason: "cancelled".into() });
    }
    if !part.exists() {
        let reason = format!("another process has replaced {}", part.path.display());
        return Err(EtcdError::LocalFile { reason });
    }
    rename_part(&part.path, file, &SAFE_RENAMES).map_err(|e| disk_error("cannot name", file, &e))?;
    metadata_path.disable_cleanup(true);
    drop(part);
    // Some file systems cannot sync a directory. The snapshot is complete anyway.
    let synced = files::sync_directory(directory_of(file));
    let sync_error =
        synced.err().map_or_else(String::new, |e| format!(" (its directory could not be synced: {e})"));
    let keys =
        metadata.status.as_ref().map_or_else(String::new, |s| format!(", {} keys", thousands(s.total_key)));
    let note = format!(
        "{} in {}, revision {}{keys}, etcd hash {}, verified {}{sync_error}",
        metadata.size,
        file.display(),
        format_revision(metadata.revision),
        &metadata.sha256[..12],
        metadata.verified
    );
    Ok(CallOutput { note: Some(note), file: Some(file.clone()), ..CallOutput::default() })
}

type RenameFn = fn(&Path, &Path) -> io::Result<()>;

/// Renames that never replace a file. NFS and old kernels only support the second one, s3fs and some other FUSE file systems none.
pub(super) const SAFE_RENAMES: [RenameFn; 2] = [
    |part, file| Ok(rustix::fs::renameat_with(CWD, part, CWD, file, RenameFlags::NOREPLACE)?),
    |part, file| fs::hard_link(part, file),
];

/// Renames a partial file. Fails if the final name exists.
pub(super) fn rename_part(part: &Path, file: &Path, safe_renames: &[RenameFn]) -> io::Result<()> {
    for rename in safe_renames {
        match rename(part, file) {
            Err(e) if e.kind() != io::ErrorKind::AlreadyExists => {}
            renamed_or_exists => return renamed_or_exists,
        }
    }
    // The partial file and the metadata file keep other saves away from this name.
    if file.exists() {
        return Err(io::ErrorKind::AlreadyExists.into());
    }
    fs::rename(part, file)
}

/// Removes the partial files of interrupted operations of this host, and only files that the journal names. Returns their paths.
pub fn remove_stale_parts(history: &OperationHistory) -> Vec<String> {
    if history.lock_holder.is_some() {
        return Vec::new();
    }
    // The journal's lock only shows operations of this host. Others may share the directory.
    let host = crate::ops::journal::host_id();
    let interrupted = history.operations.iter().filter(|p| p.is_interrupted() && p.host == host);
    let steps = interrupted.flat_map(|p| &p.steps).filter(|s| s.is_started && s.end.is_none());
    let files = steps.filter_map(|s| match &s.action {
        Some(StepAction::Snapshot { file, .. }) if file.is_absolute() => Some(file),
        _ => None,
    });
    let remove = |file: &PathBuf| {
        let part = part_of(file);
        let metadata = find_metadata_file(&part);
        let is_removed = remove_partial_file(&part, Duration::ZERO).unwrap_or(false);
        if let Some(metadata) = metadata.filter(|_| is_removed) {
            let _ = fs::remove_file(metadata);
        }
        is_removed.then(|| part.display().to_string())
    };
    files.filter_map(remove).collect()
}

/// Returns the metadata file of a complete partial file. The names differ, so the checksum identifies it.
fn find_metadata_file(part: &Path) -> Option<PathBuf> {
    let is_of_part = |path: &PathBuf| {
        let snapshot = path.with_extension("");
        path.extension().is_some_and(|extension| extension == "json")
            && !snapshot.exists()
            && SnapshotMetadata::read_valid(&snapshot)
                .is_some_and(|m| m.matches_trailer(part).unwrap_or(false))
    };
    fs::read_dir(directory_of(part)).ok()?.flatten().map(|entry| entry.path()).find(is_of_part)
}

fn create_file(path: &Path, text: &[u8]) -> io::Result<()> {
    let mut file = files::create_new(path)?;
    let written = io::Write::write_all(&mut file, text).and_then(|()| file.sync_all());
    // A full disk leaves an incomplete file.
    written.inspect_err(|_| drop(fs::remove_file(path)))
}

#[cfg(test)]
mod tests;
