//! The restore drill: restores a snapshot, starts a real etcd from it, and compares its data with the file.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use procfs_core::{FromRead, Meminfo};
use tokio::task::JoinError;

use crate::etcd::{Connection, EtcdError};
use crate::host::binaries::{Binaries, BinariesError, TESTED_VERSIONS, searched_places};
use crate::host::child::{self, ChildError};
use crate::host::{ProgramCopy, ProgramError, static_pod_programs};
use crate::model::keys::revisions::format_revision;
use crate::model::text::printable;
use crate::model::units::quantity;
use crate::model::version::minor_release;
use crate::model::{Bytes, Revision};
use crate::os::activity::Activity;
use crate::os::task::spawn_blocking;
use crate::os::{mounts, programs};
use crate::sandbox::{self, Sandbox, SandboxError, SandboxMember, SandboxOptions};
use crate::snapshot::{
    Damage, DirectoryError, KvDigest, RESTORE_WAL_SIZE, Snapshot, SnapshotStatus, check_directory,
    compact_revision, is_in_memory, kv_digest, needed_release,
};

/// The result of a drill that passed.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct DrillReport {
    /// Release of the started etcd.
    pub version: String,
    /// The restored etcd and the file both have this revision.
    pub revision: Revision,
    /// The restored etcd and the file both have this many keys, with the same hash.
    pub keys: u64,
}

impl std::fmt::Display for DrillReport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { version, revision, keys } = self;
        let revision = format_revision(*revision);
        let keys = quantity(*keys, "key");
        write!(f, "etcd {version} started from it, with revision {revision}, {keys} and the same hash")
    }
}

/// The restored etcd may need this long to respond, even with an empty db.
pub(crate) const READY_TIMEOUT: Duration = Duration::from_secs(120);

/// Restores a snapshot into a temporary directory, starts etcd on loopback, compares revision and keys with
/// the file, and removes everything. Only this process can connect to that etcd. `launcher` is this program,
/// see `host::child`. `warn` reports an image of etcd that stays mounted.
pub async fn drill(
    snapshot: Arc<Snapshot>,
    status: &SnapshotStatus,
    launcher: Option<PathBuf>,
    warn: impl Fn(&str),
) -> Result<DrillReport, DrillError> {
    mounts::check(&std::env::temp_dir()).map_err(DrillError::HungDirectory)?;
    let DrillPrograms { binaries, etcdutl, copies: _copies } =
        DrillPrograms::find(needed_release(&snapshot), warn).await?;
    let version = binaries.version.clone();
    check_space(&sandbox::temp_dir(), snapshot.size())?;
    // Before etcd starts, because leases expire while a large file is read.
    let file = Arc::clone(&snapshot);
    let newest = status.revision;
    let reading = spawn_blocking(move || ExpectedContents::from_snapshot(&file, newest));
    let expected = reading.await.map_err(DrillError::Internal)??;
    let options = SandboxOptions {
        members: 1,
        launcher: launcher.clone(),
        binaries: Some(binaries),
        is_private: true,
        ..SandboxOptions::default()
    };
    let _activity = Activity::new("etcd starts from the snapshot");
    let cluster = Sandbox::start_from(
        &options,
        async |member| restore(&snapshot, member, &etcdutl, launcher.as_deref()).await,
        expected.timeout,
    )
    .await?;
    let connection =
        cluster.dialer().connect(&cluster.members()[0].client).await.map_err(DrillError::NoResponse)?;
    expected.compare(&connection).await?;
    Ok(DrillReport { version, revision: expected.revision, keys: expected.digest.keys })
}

pub(crate) async fn restore(
    snapshot: &Snapshot,
    member: &SandboxMember,
    etcdutl: &Path,
    launcher: Option<&Path>,
) -> Result<(), DrillError> {
    let mut command = child::child_command(launcher, etcdutl).map_err(DrillError::UntrustedEtcdutl)?;
    command.args(["snapshot", "restore"]).arg(snapshot.database_path());
    command.args(member.restore_flags());
    if snapshot.trailer().is_none() {
        command.arg("--skip-hash-check=true");
    }
    let _activity = Activity::new("etcdutl restores the snapshot");
    child::run_job(command).await.map_err(DrillError::Restore)
}

/// What an etcd must report after it was restored from a snapshot.
#[derive(Clone, Copy, Debug)]
pub struct ExpectedContents {
    revision: Revision,
    compacted: Revision,
    digest: KvDigest,
    timeout: Duration,
}

impl ExpectedContents {
    /// `newest` is the newest revision of the snapshot.
    pub fn from_snapshot(snapshot: &Snapshot, newest: Revision) -> Result<Self, DrillError> {
        let digest = kv_digest(snapshot).map_err(DrillError::Unreadable)?;
        let compacted = compact_revision(snapshot);
        let timeout = READY_TIMEOUT + snapshot.size().max_work_time();
        // An empty store starts at revision 1.
        // If its last changes were compacted, it starts at the compact revision.
        Ok(Self { revision: newest.max(compacted).max(Revision(1)), compacted, digest, timeout })
    }

    /// Compares the data at the revision of the snapshot.
    /// Newer revisions are allowed, because etcd deletes the keys of expired leases.
    pub async fn compare(&self, connection: &Connection) -> Result<(), DrillError> {
        let Self { revision, compacted, digest, timeout } = *self;
        let _activity = Activity::new("comparing the restored data");
        let found = connection.status(timeout).await.map_err(DrillError::NoResponse)?.revision;
        if found < revision {
            return Err(DrillError::data_differs("revision", revision.0.to_string(), found.0.to_string()));
        }
        // The hash over keys, values and revisions that etcd compares between members.
        if let Some(expected) = digest.hash {
            // Up to 3.5, etcd returns no hash at the compact revision, only at the current one.
            let at = if revision > compacted { revision } else { Revision(0) };
            let response = connection.hash_kv(at, timeout).await.map_err(DrillError::NoResponse)?;
            if at == Revision(0) && response.revision > revision {
                return Err(DrillError::LeasesExpired);
            }
            if response.hash != expected {
                return Err(DrillError::data_differs(
                    "the hash",
                    format!("{expected:x}"),
                    format!("{:x}", response.hash),
                ));
            }
        }
        let keys = connection.count_keys(revision, timeout).await.map_err(DrillError::NoResponse)?;
        if keys != digest.keys {
            return Err(DrillError::data_differs("keys", digest.keys.to_string(), keys.to_string()));
        }
        Ok(())
    }
}

struct DrillPrograms {
    binaries: Binaries,
    etcdutl: PathBuf,
    /// The paths lead to these copies if the programs are those of etcd's static pod.
    copies: Vec<ProgramCopy>,
}

impl DrillPrograms {
    /// Finds an etcd of the release that the file needs, or a newer one: an installed one, or else that of
    /// etcd's static pod.
    async fn find(release: Option<(u32, u32)>, warn: impl Fn(&str)) -> Result<Self, DrillError> {
        let needed = release.unwrap_or((3, 5));
        let installed = match Self::from_installed(needed) {
            Ok(found) => return Ok(found),
            Err(reason) => reason,
        };
        let Some(copies) = static_pod_programs(warn).await else {
            return Err(DrillError::NoPrograms { reason: installed, needed });
        };
        let found = copies.map_err(UnusableEtcd::from).and_then(|copies| {
            let binaries = Binaries::new(copies[0].path(), Some(copies[1].path()))?;
            Ok(Self { copies, ..Self::new(binaries, "it".into(), needed)? })
        });
        found.map_err(|of_pod| {
            let reason = UnusableEtcd::Both { installed: Box::new(installed), of_pod: Box::new(of_pod) };
            DrillError::NoPrograms { reason, needed }
        })
    }

    /// The version becomes part of a path, so only known versions are accepted.
    fn from_installed(needed: (u32, u32)) -> Result<Self, UnusableEtcd> {
        let version = TESTED_VERSIONS.into_iter().find(|known| minor_release(known) == Some(needed));
        let found = match version.map(|version| Binaries::search(Some(version))) {
            Some(Ok(Some(found))) => found,
            _ => Binaries::search(None)?.ok_or(UnusableEtcd::Missing)?,
        };
        let label = found.etcd.display().to_string();
        Self::new(found, label, needed)
    }

    fn new(binaries: Binaries, label: String, needed: (u32, u32)) -> Result<Self, UnusableEtcd> {
        if minor_release(&binaries.version).is_some_and(|found| found < needed) {
            return Err(UnusableEtcd::TooOld { needed, label, version: binaries.version });
        }
        let etcdutl = binaries.etcdutl.clone().ok_or(UnusableEtcd::NoEtcdutl { label })?;
        programs::check(&etcdutl).map_err(BinariesError::Program)?;
        Ok(Self { binaries, etcdutl, copies: Vec::new() })
    }
}

/// Checks that the directory has space for the restored copy.
/// The error names another directory if one has the space.
fn check_space(directory: &Path, size: Bytes) -> Result<(), DrillError> {
    const PURPOSE: &str = "the drill, with the WAL of its etcd,";
    let needed = Bytes(size.0.saturating_add(RESTORE_WAL_SIZE.0));
    let Err(reason) = check_free_space(directory, needed, PURPOSE) else { return Ok(()) };
    for other in ["/var/tmp", "/tmp", "/dev/shm"] {
        if mounts::exists(Path::new(other)) && check_free_space(Path::new(other), needed, PURPOSE).is_ok() {
            return Err(DrillError::SpaceElsewhere(reason, other));
        }
    }
    Err(DrillError::NoSpace(reason))
}

/// A live etcd may use the same disk, or the same memory.
pub(crate) fn check_free_space(
    directory: &Path,
    needed: Bytes,
    purpose: &'static str,
) -> Result<(), DirectoryError> {
    let mut space = check_directory(directory)?;
    if is_in_memory(directory) {
        space.free = space.free.min(available_memory().unwrap_or_default());
    }
    space.check(directory, needed, purpose)
}

fn available_memory() -> Option<Bytes> {
    Meminfo::from_file("/proc/meminfo").ok()?.mem_available.map(Bytes)
}

/// Only [`Self::DataDiffers`] is a result of the drill. With all others, it could not be completed.
#[derive(Debug, thiserror::Error)]
pub enum DrillError {
    #[error("the restored etcd has {what} {found}, the snapshot {expected}")]
    DataDiffers { what: &'static str, expected: String, found: String },
    #[error("{reason}. For the drill, install etcd {}.{} or newer: copy etcd and etcdutl from a release \
        archive of etcd to /usr/local/bin", needed.0, needed.1)]
    NoPrograms { reason: UnusableEtcd, needed: (u32, u32) },
    #[error("{0}: set TMPDIR={1}")]
    SpaceElsewhere(DirectoryError, &'static str),
    #[error("{0}: set TMPDIR to a directory with more free space, or run the drill on another host")]
    NoSpace(DirectoryError),
    #[error("{0}: set TMPDIR to a directory on another mount")]
    HungDirectory(io::Error),
    #[error("{0}")]
    Unreadable(Damage),
    #[error("internal error: {0}")]
    Internal(JoinError),
    #[error("etcdutl cannot restore it: {0}")]
    UntrustedEtcdutl(io::Error),
    #[error("etcdutl cannot restore it: {0}")]
    Restore(ChildError),
    #[error("the restored etcd does not start: {reason}")]
    NotStarted { reason: String },
    #[error("the restored etcd does not respond: {0}")]
    NoResponse(EtcdError),
    #[error("leases expired before its contents could be compared: run the drill again")]
    LeasesExpired,
    #[error(transparent)]
    Sandbox(SandboxError),
}

/// Why the drill cannot use an etcd of this host.
#[derive(Debug, thiserror::Error)]
pub enum UnusableEtcd {
    #[error("no etcd on this machine {}", searched_places())]
    Missing,
    #[error("the drill of this snapshot needs etcd {}.{}, and {label} is {version}", needed.0, needed.1)]
    TooOld { needed: (u32, u32), label: String, version: String },
    #[error("there is no etcdutl next to {label}")]
    NoEtcdutl { label: String },
    #[error(transparent)]
    Binaries(#[from] BinariesError),
    #[error(transparent)]
    StaticPod(#[from] ProgramError),
    #[error("{installed}. The etcd of the static pod was not used: {of_pod}")]
    Both { installed: Box<Self>, of_pod: Box<Self> },
}

impl DrillError {
    /// Returns false if the reason is known to be elsewhere, such as a missing program on this host.
    pub(crate) const fn may_be_fault_of_file(&self) -> bool {
        match self {
            Self::DataDiffers { .. }
            | Self::Unreadable(_)
            | Self::Restore(_)
            | Self::NotStarted { .. }
            | Self::NoResponse(_) => true,
            Self::NoPrograms { .. }
            | Self::SpaceElsewhere(..)
            | Self::NoSpace(_)
            | Self::HungDirectory(_)
            | Self::Internal(_)
            | Self::UntrustedEtcdutl(_)
            | Self::LeasesExpired
            | Self::Sandbox(_) => false,
        }
    }

    const fn data_differs(what: &'static str, expected: String, found: String) -> Self {
        Self::DataDiffers { what, expected, found }
    }
}

impl From<SandboxError> for DrillError {
    fn from(error: SandboxError) -> Self {
        match error {
            SandboxError::NotReady { reason, log, .. } => {
                Self::NotStarted { reason: find_reason(&log).unwrap_or(reason) }
            }
            other => Self::Sandbox(other),
        }
    }
}

/// Returns the reason in the last lines of the log.
pub(crate) fn find_reason(log: &str) -> Option<String> {
    let line: serde_json::Value = serde_json::from_str(log.lines().next()?).ok()?;
    if !matches!(line["level"].as_str(), Some("fatal" | "panic")) {
        return None;
    }
    let reason =
        [line["msg"].as_str(), line["error"].as_str()].into_iter().flatten().collect::<Vec<_>>().join(": ");
    Some(printable(&reason).into_owned())
}

#[cfg(test)]
mod tests {

    use super::*;

    /// Restored data in a tmpfs takes the memory of a live control plane.
    #[test]
    fn directory_in_memory_has_at_most_the_available_memory() {
        let shared_memory = Path::new("/dev/shm");
        assert!(is_in_memory(shared_memory) && !is_in_memory(Path::new("/proc")));
        assert!(check_space(shared_memory, available_memory().unwrap()).is_err());
    }
}
