//! Saves a snapshot of a member into a file, which gets its final name only when it is complete and verified.

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fs, io};

use super::TIME_IN_NAME;
use super::drill_check::{self, DrillOutcome};
use super::list::name_in_metadata;
use super::partial_file::{PartFile, SaveHandle};
use super::source::has_no_leader;
use super::space::{is_needed_for_repair, snapshot_space, space_on_disk};
use super::stream::copy;
use super::v2_keys::find_v2_keys;
use super::writer::{DiskLimits, SnapshotWriter, WrittenSnapshot, disk_error, internal_error};
use crate::etcd::EtcdError;
use crate::host::{HostFiles, describe_needed_token};
use crate::model::keys::revisions::format_revision;
use crate::model::units::quantity;
use crate::model::{
    Bytes, ClusterEvidence, MemberId, MemberView, Revision, Sentence, UntrustedText, V2Store,
};
use crate::ops::call::CallContext;
use crate::ops::event::Progress;
use crate::ops::journal::history::OperationHistory;
use crate::ops::outcome::StepStats;
use crate::ops::plan::{StepAction, VerifyLevel};
use crate::os::files::{self, directory_of};
use crate::os::task::{Task, spawn, spawn_blocking};
use crate::os::{Directory, PathRule};
use crate::poll::PollHandle;
use crate::snapshot::{
    DRILL_FAILED_SUFFIX, DirectoryError, DirectorySpace, HoldPolicy, LeafScanner, LeafSummaries,
    MIN_PARTIAL_FILE_AGE, MetadataMember, NewSnapshot, RiskyOperation, RollbackPoint, Snapshot,
    SnapshotError, SnapshotMetadata, SnapshotOrigin, Verification, cluster_in_name, newest_revision,
    remove_partial_file, rename_part, verify_fast, verify_streamed,
};

const LEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// Checks a directory, and returns its free space.
type FindSpace = fn(&Path) -> Result<DirectorySpace, DirectoryError>;

pub(in crate::ops) struct SaveOptions {
    pub file: PathBuf,
    /// Whether the name gets the time and the revision of the snapshot.
    pub numbered: bool,
    pub verify: VerifyLevel,
    pub hold_policy: HoldPolicy,
    /// The snapshot is the rollback point of this operation.
    pub before: Option<RiskyOperation>,
}

/// Saves a snapshot of `member`, which the connection leads to. The output has the path and a summary.
/// After an error no file is left.
pub(in crate::ops) async fn send(
    call: &CallContext<'_>,
    member: MemberId,
    options: SaveOptions,
) -> Result<StepStats, EtcdError> {
    let CallContext { connection, save: handle, progress, .. } = call;
    let view = call.poll.view();
    let db_size = view.member(member).and_then(MemberView::db_size);
    progress.send_replace(Progress::Bytes { done: Bytes(0), of: db_size, per_second: None });

    let is_for_repair = view.member(member).is_some_and(|m| is_needed_for_repair(&view, m, options.before));
    let find_space: FindSpace = if is_for_repair { space_on_disk } else { snapshot_space };
    let writer = start_writer(handle, &options, db_size, find_space).await?;
    let written = copy(connection, writer, progress).await;
    if written.is_err() {
        handle.remove_part().await;
    }
    let written = written?;
    let Some(part) = handle.part.lock().await.take() else {
        return Err(EtcdError::Cancelled { reason: "the save was cancelled".into() });
    };

    progress.send_replace(Progress::Verifying);
    let metadata = unverified_metadata(&view, member, &written, options.before);
    // After the stream: a connection that fails can end the port-forward of kubectl.
    let dialer = call.dialer.clone();
    let v2_search = spawn(async move { find_v2_keys(&dialer, &view).await });
    let WrittenSnapshot { file: locked_file, summaries, .. } = written;
    let is_cancelled = Arc::clone(&handle.is_cancelled);
    let poll = call.poll.clone();
    // A cancellation waits for this lock, and then learns whether the save was completed.
    let mut output_slot = Arc::clone(&handle.output).lock_owned().await;
    run_blocking(move || {
        let output =
            finalize(&part, &poll, &options, metadata, summaries.as_ref(), v2_search, &is_cancelled)?;
        // The file must stay locked until it has its final name.
        drop(locked_file);
        *output_slot = Some(output.clone());
        Ok(output)
    })
    .await
}

/// Creates the partial file and stores it in `handle`, where a cancellation finds it.
async fn start_writer(
    handle: &SaveHandle,
    options: &SaveOptions,
    db_size: Option<Bytes>,
    find_space: FindSpace,
) -> Result<SnapshotWriter, EtcdError> {
    let file = options.file.clone();
    let numbered = options.numbered;
    let verify = options.verify;
    let mut part_slot = Arc::clone(&handle.part).lock_owned().await;
    // On a thread of its own: while the disk hangs, the members are still polled.
    run_blocking(move || {
        let (part, opened) =
            if numbered { open_free(&file, db_size, find_space)? } else { open(&file, db_size, find_space)? };
        let part_path = part.path.clone();
        let scanner = if verify == VerifyLevel::Fast { None } else { LeafScanner::new(&part.directory) };
        *part_slot = Some(part);
        let limits = DiskLimits::new(&opened, db_size);
        Ok(SnapshotWriter::start(opened, part_path, limits, scanner))
    })
    .await
}

/// Returns the metadata that is known before the file is read. [`finalize`] adds the name and the results of
/// the verification.
fn unverified_metadata(
    evidence: &ClusterEvidence,
    member: MemberId,
    written: &WrittenSnapshot,
    before: Option<RiskyOperation>,
) -> SnapshotMetadata {
    let status = evidence.member(member).and_then(|m| m.status.as_ref());
    let members = evidence.members.iter().filter(|m| m.listed).map(|m| MetadataMember {
        id: m.id,
        name: m.name.raw().to_owned(),
        peer_urls: raw_urls(&m.peer_urls),
        client_urls: raw_urls(&m.client_urls),
        learner: m.learner,
    });
    SnapshotMetadata {
        file: String::new(),
        sha256: written.sha256.clone(),
        file_sha256: written.file_sha256.clone(),
        size: Bytes(written.size),
        cluster_id: evidence.cluster_id,
        cluster_name: name_in_metadata(evidence),
        taken_from: member,
        taken_at: jiff::Timestamp::now(),
        etcd_version: status.map(|status| status.version.raw().to_owned()),
        members: members.collect(),
        revision: Revision(0),
        status: None,
        keys_without_lease: None,
        loss_count: 0,
        verified: Verification::Unknown,
        last_drill_at: None,
        is_after_change: evidence.alarming_change().is_some(),
        has_no_leader: evidence.member(member).is_some_and(|m| has_no_leader(evidence, m)),
        lacks_v2_keys: false,
        rollback: before.map(RollbackPoint::new),
    }
}

/// Asks the leader, because another host may have saved a snapshot since the last poll. Blocks its thread.
fn leader_revision(poll: &PollHandle) -> Option<Revision> {
    let view = poll.view();
    // A leader that is cut off keeps its role for a moment.
    if view.responding().filter(|m| m.is_voter()).count() < view.quorum()? {
        return None;
    }
    let connection = poll.connection(view.member(view.leader?)?.endpoint.as_ref()?)?;
    let status = tokio::runtime::Handle::current().block_on(connection.status(LEADER_TIMEOUT));
    Some(status.ok()?.revision)
}

fn raw_urls(urls: &[UntrustedText]) -> Vec<String> {
    urls.iter().map(|u| u.raw().to_owned()).collect()
}

async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, EtcdError> + Send + 'static,
) -> Result<T, EtcdError> {
    spawn_blocking(work).await.map_err(internal_error)?
}

fn part_of(file: &Path) -> PathBuf {
    files::with_suffix(file, ".part")
}

/// Returns the first free name of `x.db`, `x-2.db`, `x-3.db` and so on.
fn first_free(file: PathBuf, is_free: impl Fn(&PathBuf) -> bool) -> PathBuf {
    let stem = file.file_stem().unwrap_or_default().display();
    let others = (2..u32::MAX).map(|n| file.with_file_name(format!("{stem}-{n}.db")));
    std::iter::once(file.clone()).chain(others).find(is_free).unwrap_or(file)
}

/// Like [`open`], with the first free name. The jobs of several hosts start in the same second.
fn open_free(
    file: &Path,
    size: Option<Bytes>,
    find_space: FindSpace,
) -> Result<(PartFile, fs::File), EtcdError> {
    loop {
        let free = first_free(file.to_owned(), |file| !part_of(file).exists());
        let opened = open(&free, size, find_space);
        if opened.is_ok() || !part_of(&free).exists() {
            return opened;
        }
    }
}

/// Checks the directory and creates the partial file.
pub(super) fn open(
    file: &Path,
    size: Option<Bytes>,
    find_space: FindSpace,
) -> Result<(PartFile, fs::File), EtcdError> {
    let directory = directory_of(file);
    find_space(directory)
        .and_then(|space| space.check(directory, size.unwrap_or_default(), "the snapshot"))
        .map_err(|e| EtcdError::LocalFile { reason: e.to_string() })?;
    files::create_directory(directory, PathRule::Named)
        .map_err(|e| disk_error("cannot create", directory, &e))?;
    let directory = Directory::open(directory).map_err(|e| disk_error("cannot open", directory, &e))?;
    let path = part_of(file);
    // A killed process may have left it.
    let _ = remove_partial_file(&directory, &path, MIN_PARTIAL_FILE_AGE);
    let opened = directory.create_new(&path).map_err(|e| match e.kind() {
        io::ErrorKind::AlreadyExists => EtcdError::LocalFile {
            reason: format!(
                "{} exists: another process is writing it, or was killed recently; if none is writing it, \
                 remove it",
                path.display()
            ),
        },
        _ => disk_error("cannot create", &path, &e),
    })?;
    let metadata = opened.metadata().map_err(|e| disk_error("cannot read", &path, &e))?;
    // The lock tells other processes that this file is in use.
    // On a file system without locks the journal's lock does that, for this host.
    let _ = rustix::fs::flock(&opened, rustix::fs::FlockOperation::NonBlockingLockExclusive);
    Ok((PartFile { directory, path, metadata }, opened))
}

/// Replaces the time in a generated name.
/// The plan may have waited for its confirmation, or for another snapshot.
pub(super) fn with_time(file: &Path, at: jiff::Timestamp) -> PathBuf {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let Some(cluster) = cluster_in_name(&name) else { return file.to_owned() };
    let rest = name[cluster.len()..].split_once('Z').map_or("", |(_, rest)| rest);
    file.with_file_name(format!("{cluster}-{}{rest}", at.strftime(TIME_IN_NAME)))
}

/// Returns `x-rev1285023.db` for `x.db`, or `x-rev1285023-2.db` if that exists.
fn with_revision(directory: &Directory, file: &Path, revision: Revision) -> PathBuf {
    let name = format!("{}-rev{}.db", file.file_stem().unwrap_or_default().display(), revision.0);
    first_free(file.with_file_name(name), |file| !directory.contains(file))
}

/// Verifies a complete partial file, gives it its final name, and writes its metadata file.
fn finalize(
    part: &PartFile,
    poll: &PollHandle,
    options: &SaveOptions,
    mut metadata: SnapshotMetadata,
    summaries: Option<&LeafSummaries>,
    v2_search: Task<Option<V2Store>>,
    is_cancelled: &Arc<AtomicBool>,
) -> Result<StepStats, EtcdError> {
    let snapshot = read_part(part, is_cancelled)?;
    verify_contents(&snapshot, options.verify, summaries, &mut metadata)?;
    let v2_store = tokio::runtime::Handle::current().block_on(v2_search).unwrap_or_default();
    metadata.lacks_v2_keys = v2_store == Some(V2Store::HasKeys);
    if is_cancelled.load(Ordering::Relaxed) {
        return Err(EtcdError::Cancelled { reason: "cancelled".into() });
    }
    // From here on, a cancellation ends only the drill. A verified snapshot is too valuable to remove.
    let warnings = RefCell::new(Vec::new());
    let mut drill = None;
    if options.verify == VerifyLevel::Drill {
        let warn = |text: &str| warnings.borrow_mut().push(Sentence::from(text));
        drill = drill_check::run(read_part(part, is_cancelled)?, &mut metadata, is_cancelled, warn);
    }

    let mut file = part.path.with_extension("");
    if options.numbered {
        file = with_revision(&part.directory, &with_time(&file, metadata.taken_at), metadata.revision);
    }
    if matches!(drill, Some(DrillOutcome::Failed(_))) {
        file = files::with_suffix(&file, DRILL_FAILED_SUFFIX);
    } else if metadata.has_no_leader && revision_of(&part.directory, &file) > Some(metadata.revision) {
        // A later restore takes the file with the usual name.
        file = files::with_suffix(&file, ".no-leader");
    }
    metadata.file = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
    if !part.exists() {
        let reason = format!("another process has replaced {}", part.path.display());
        return Err(EtcdError::LocalFile { reason });
    }
    // A cancelled read would hide a data loss.
    let snapshot = snapshot.without_cancellation();
    let new = NewSnapshot {
        file: &snapshot,
        path: &file,
        metadata: Some(metadata.clone()),
        keys_without_lease: metadata.keys_without_lease,
        origin: SnapshotOrigin::Member(&|| leader_revision(poll)),
        hold_policy: options.hold_policy,
    };
    let report =
        rename_part(&part.directory, &part.path, &new).map_err(|e| disk_error("cannot name", &file, &e))?;
    let mut note = summary(&file, &metadata);
    if let Some(token) = describe_needed_token(&HostFiles::this(), poll.view().installation().kind) {
        note = format!("{note}; {token}");
    }
    let note = Sentence::join(
        [vec![Sentence::from(note)], warnings.take(), report.warnings].concat(),
        "; warning: ",
    );
    Ok(StepStats {
        note: Some(note),
        file: Some(file.clone()),
        held: report.held.map(Box::new),
        unheld_loss: report.unheld_loss.map(Box::new),
        is_first_snapshot: report.is_first,
        has_no_leader: metadata.has_no_leader,
        v2_store,
        drill: drill.map(Box::new),
        ..StepStats::default()
    })
}

fn revision_of(directory: &Directory, file: &Path) -> Option<Revision> {
    newest_revision(&Snapshot::unpack(directory.open_file(file).ok()?, file).ok()?).ok()
}

fn read_part(part: &PartFile, is_cancelled: &Arc<AtomicBool>) -> Result<Snapshot, EtcdError> {
    let opened =
        part.directory.open_file(&part.path).map_err(|e| disk_error("cannot read", &part.path, &e))?;
    Snapshot::from_file(opened, &part.path, Arc::clone(is_cancelled)).map_err(read_error)
}

/// Fails if the database is damaged. Adds the revision and the other results to `metadata`.
fn verify_contents(
    snapshot: &Snapshot,
    verify: VerifyLevel,
    summaries: Option<&LeafSummaries>,
    metadata: &mut SnapshotMetadata,
) -> Result<(), EtcdError> {
    let damages = match verify {
        VerifyLevel::Fast => {
            let report = verify_fast(snapshot);
            metadata.revision = report.revision;
            metadata.verified = Verification::Fast;
            report.damages
        }
        VerifyLevel::Full | VerifyLevel::Drill => {
            let report = verify_streamed(snapshot, summaries).map_err(read_error)?;
            metadata.revision = report.status.revision;
            metadata.verified = Verification::Full;
            metadata.keys_without_lease = Some(report.keys_without_lease);
            metadata.status = Some(report.status);
            report.damages
        }
    };
    if let Some(damage) = damages.first() {
        return Err(invalid_database(damage));
    }
    Ok(())
}

fn summary(file: &Path, metadata: &SnapshotMetadata) -> String {
    let keys = metadata.status.as_ref().map_or_default(|s| format!(", {}", quantity(s.total_key, "key")));
    let verified = if metadata.verified == Verification::Fast { "checksum" } else { "every byte" };
    let kept = metadata.rollback.map(|point| format!("; retention keeps it until {}", point.end()));
    let kept = kept.unwrap_or_default();
    let lacks = if metadata.lacks_v2_keys { ", without the v2 keys" } else { "" };
    format!(
        "{} in {}, revision {}{keys}{lacks}, etcd hash {}, {verified} verified{kept}",
        metadata.size,
        file.display(),
        format_revision(metadata.revision),
        &metadata.sha256[..12]
    )
}

/// The checksum was right, so the member itself has the damage.
fn invalid_database(reason: impl std::fmt::Display) -> EtcdError {
    EtcdError::LocalFile { reason: format!("the member sent an invalid database: {reason}") }
}

fn read_error(error: SnapshotError) -> EtcdError {
    match error {
        SnapshotError::Io { path, reason } => disk_error("cannot read", &path, &reason),
        SnapshotError::Damaged { .. } => invalid_database(error),
    }
}

/// Removes the partial files of interrupted operations of this host, and only files that the journal names.
/// Returns their paths.
pub fn remove_stale_parts(history: &OperationHistory) -> Vec<String> {
    if history.lock_holder.is_some() {
        return Vec::new();
    }
    let interrupted = history.of_this_host().filter(|p| p.is_interrupted());
    let steps = interrupted.flat_map(|p| &p.steps).filter(|s| s.is_started && s.end.is_none());
    let parts = steps.filter_map(|s| match &s.action {
        Some(StepAction::Snapshot { file, .. }) if file.is_absolute() => Some(part_of(file)),
        _ => None,
    });
    let removed = parts.filter(|part| {
        let Ok(directory) = Directory::from_file(part) else { return false };
        remove_partial_file(&directory, part, Duration::ZERO).unwrap_or(false)
    });
    removed.map(|part| part.display().to_string()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshots_of_one_second_get_different_names() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("prod.db");
        let opened = Directory::open(directory.path()).unwrap();
        let name = || with_revision(&opened, &file, Revision(7)).file_name().unwrap().to_owned();
        for expected in ["prod-rev7.db", "prod-rev7-2.db", "prod-rev7-3.db"] {
            assert_eq!(name(), expected);
            fs::write(directory.path().join(expected), "").unwrap();
        }
    }

    #[test]
    fn saves_that_start_at_once_each_get_a_partial_file() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("prod.db");
        let _parts = std::thread::scope(|scope| {
            let saves = [(); 8].map(|()| scope.spawn(|| open_free(&file, None, snapshot_space).unwrap()));
            saves.map(|save| save.join().unwrap())
        });
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 8);
    }

    #[test]
    fn generated_name_gets_the_time_of_the_snapshot() {
        let at = "2026-11-21T08:05:09Z".parse().unwrap();
        for (planned, expected) in [
            ("/x/prod-20261121T080000Z.db", "/x/prod-20261121T080509Z.db"),
            ("/x/Zone-1-20261121T080000Z-2.db", "/x/Zone-1-20261121T080509Z-2.db"),
            ("/x/mine.db", "/x/mine.db"),
        ] {
            assert_eq!(with_time(Path::new(planned), at), Path::new(expected));
        }
    }
}
