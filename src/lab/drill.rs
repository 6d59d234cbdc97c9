//! The restore drill: restores a snapshot, starts a real etcd from it, and compares its data with the file.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use procfs_core::{FromRead, Meminfo};
use tokio::task::spawn_blocking;

use super::binaries::{Binaries, TESTED_VERSIONS, cache_directory};
use super::cluster::{LabCluster, LabClusterOptions, LabMember};
use super::error::LabError;
use super::scratch;
use crate::etcd::Connection;
use crate::host::{ProgramCopy, child, static_pod_programs};
use crate::model::known_defects::minor_release;
use crate::model::text::printable;
use crate::model::{Bytes, Revision};
use crate::os::programs;
use crate::snapshot::{
    KvDigest, RESTORE_WAL_SIZE, Snapshot, SnapshotStatus, check_directory, compact_revision, is_in_memory,
    kv_digest, needed_release,
};

#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct DrillReport {
    /// Release of the started etcd.
    pub version: String,
    /// The restored etcd and the file both have this revision.
    pub revision: Revision,
    /// The restored etcd and the file both have this many keys, with the same hash.
    pub keys: u64,
}

/// The restored etcd may need this long to respond.
const READY_TIMEOUT: Duration = Duration::from_secs(120);

/// Restores a snapshot into a temporary directory, starts etcd on loopback, compares revision and keys with the file,
/// and removes everything. Only this process can connect to that etcd. `launcher` is this program, see `process`.
/// `warn` reports an image of etcd that stays mounted.
pub async fn drill(
    snapshot: Arc<Snapshot>,
    status: &SnapshotStatus,
    launcher: Option<PathBuf>,
    warn: impl Fn(&str),
) -> Result<DrillReport, LabError> {
    let DrillPrograms { binaries, etcdutl, copies: _copies } =
        DrillPrograms::find(needed_release(&snapshot), warn).await?;
    let version = binaries.version.clone();
    check_space(&scratch::temp_dir(), snapshot.size())?;
    // Before etcd starts, because leases expire while a large file is read.
    let (read, newest) = (Arc::clone(&snapshot), status.revision);
    let read = spawn_blocking(move || ExpectedContents::from_snapshot(&read, newest)).await;
    let expected = read.map_err(|e| LabError::Host(format!("internal error: {e}")))??;
    let restore = async |member: &LabMember| {
        let mut command = child::child_command(launcher.as_deref(), &etcdutl).map_err(|e| e.to_string())?;
        command.args(["snapshot", "restore"]).arg(snapshot.database_path());
        command.args(member.restore_flags());
        if snapshot.trailer().is_none() {
            command.arg("--skip-hash-check=true");
        }
        child::run(command).await.map(drop)
    };
    let options = LabClusterOptions {
        members: 1,
        launcher: launcher.clone(),
        binaries: Some(binaries),
        is_private: true,
        ..LabClusterOptions::default()
    };
    let cluster = LabCluster::start_from(&options, restore, READY_TIMEOUT).await.map_err(|e| match e {
        LabError::Restore(reason) => LabError::Host(format!("etcdutl cannot restore it: {reason}")),
        LabError::NotReady { reason, log, .. } => {
            let reason = find_reason(&log).unwrap_or(reason);
            LabError::Host(format!("the restored etcd does not start: {reason}"))
        }
        other => other,
    })?;
    let connection = cluster.dialer().connect(&cluster.members()[0].client).await.map_err(no_response)?;
    expected.compare(&connection).await?;
    Ok(DrillReport { version, revision: expected.revision, keys: expected.digest.keys })
}

fn no_response(error: impl Display) -> LabError {
    LabError::Host(format!("the restored etcd does not respond: {error}"))
}

#[derive(Clone, Copy, Debug)]
pub struct ExpectedContents {
    revision: Revision,
    compacted: Revision,
    digest: KvDigest,
}

impl ExpectedContents {
    /// `newest` is the newest revision of the snapshot.
    pub fn from_snapshot(snapshot: &Snapshot, newest: Revision) -> Result<Self, LabError> {
        let digest = kv_digest(snapshot).map_err(|damage| LabError::Host(damage.to_string()))?;
        let compacted = compact_revision(snapshot);
        // An empty store starts at revision 1. If its last changes were compacted, it starts at the compact revision.
        Ok(Self { revision: newest.max(compacted).max(Revision(1)), compacted, digest })
    }

    /// Compares the data at the revision of the snapshot. Newer revisions are allowed, because etcd deletes the keys
    /// of expired leases.
    pub async fn compare(&self, connection: &Connection) -> Result<(), LabError> {
        let Self { revision, compacted, digest } = *self;
        let differs = |what: &str, expected: String, found: String| {
            LabError::DataDiffers(format!("{what} {found}, the snapshot {expected}"))
        };
        let found = connection.status(READY_TIMEOUT).await.map_err(no_response)?.revision;
        if found < revision {
            return Err(differs("revision", revision.0.to_string(), found.0.to_string()));
        }
        // The hash over keys, values and revisions that etcd compares between members.
        if let Some(expected) = digest.hash {
            // Up to 3.5, etcd returns no hash at the compact revision, only at the current one.
            let at = if revision > compacted { revision } else { Revision(0) };
            let response = connection.hash_kv(at, READY_TIMEOUT).await.map_err(no_response)?;
            if at == Revision(0) && response.revision > revision {
                return Err(LabError::Host(
                    "leases expired before its contents could be compared: run the drill again".into(),
                ));
            }
            if response.hash != expected {
                return Err(differs("the hash", format!("{expected:x}"), format!("{:x}", response.hash)));
            }
        }
        let keys = connection.count_keys(revision, READY_TIMEOUT).await.map_err(no_response)?;
        if keys != digest.keys {
            return Err(differs("keys", digest.keys.to_string(), keys.to_string()));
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
    /// Finds an etcd of the release that the file needs, or a newer one: an installed one, or else that of etcd's static pod.
    async fn find(release: Option<(u32, u32)>, warn: impl Fn(&str)) -> Result<Self, LabError> {
        let needed = release.unwrap_or((3, 5));
        let mut reasons = match Self::from_installed(needed) {
            Ok(found) => return Ok(found),
            Err(reason) => reason,
        };
        if let Some(copies) = static_pod_programs(warn).await {
            let found = copies.and_then(|copies| {
                let binaries = Binaries::new(copies[0].path(), Some(copies[1].path()));
                Self::new(binaries.map_err(|e| e.to_string())?, "it", needed, copies)
            });
            match found {
                Ok(found) => return Ok(found),
                Err(reason) => reasons += &format!(". The etcd of the static pod was not used: {reason}"),
            }
        }
        Err(LabError::Host(format!(
            "{reasons}. For the drill, install etcd {}.{} or newer: copy etcd and etcdutl from a release archive of etcd to /usr/local/bin",
            needed.0, needed.1
        )))
    }

    /// The version becomes part of a path, so only known versions are accepted.
    fn from_installed(needed: (u32, u32)) -> Result<Self, String> {
        let version = TESTED_VERSIONS.into_iter().find(|known| minor_release(known) == Some(needed));
        let found = match version.map(|version| Binaries::search(Some(version))) {
            Some(Ok(Some(found))) => found,
            _ => Binaries::search(None).map_err(|e| e.to_string())?.ok_or_else(|| {
                format!("no etcd on this machine (looked in {} and in PATH)", cache_directory().display())
            })?,
        };
        let label = found.etcd.display().to_string();
        Self::new(found, &label, needed, Vec::new())
    }

    fn new(
        binaries: Binaries,
        label: &str,
        needed: (u32, u32),
        copies: Vec<ProgramCopy>,
    ) -> Result<Self, String> {
        if minor_release(&binaries.version).is_some_and(|found| found < needed) {
            let ((major, minor), found) = (needed, &binaries.version);
            return Err(format!("the snapshot is of etcd {major}.{minor}, and {label} is {found}"));
        }
        let etcdutl =
            binaries.etcdutl.clone().ok_or_else(|| format!("there is no etcdutl next to {label}"))?;
        programs::check(&etcdutl).map_err(|e| e.to_string())?;
        Ok(Self { binaries, etcdutl, copies })
    }
}

/// Checks that the directory has space for the restored copy. The error names another directory if one has the space.
fn check_space(directory: &Path, size: Bytes) -> Result<(), LabError> {
    let needed = Bytes(size.0.saturating_add(RESTORE_WAL_SIZE.0));
    // A live etcd may use the same disk, or the same memory.
    let check = |directory: &Path| {
        let mut found = check_directory(directory)?;
        if is_in_memory(directory) {
            found.free = found.free.min(available_memory().unwrap_or_default());
        }
        found.check(directory, needed, "the drill, with the WAL of its etcd,")
    };
    check(directory).map_err(|reason| {
        let mut others =
            ["/var/tmp", "/tmp", "/dev/shm"].into_iter().filter(|other| Path::new(other).is_dir());
        LabError::Host(match others.find(|other| check(Path::new(other)).is_ok()) {
            Some(other) => format!("{reason}: set TMPDIR={other}"),
            None => format!(
                "{reason}: set TMPDIR to a directory with more free space, or run the drill on another host"
            ),
        })
    })
}

fn available_memory() -> Option<Bytes> {
    Meminfo::from_file("/proc/meminfo").ok()?.mem_available.map(Bytes)
}

/// Returns the reason in the last lines of the log.
fn find_reason(log: &str) -> Option<String> {
    let line: serde_json::Value = serde_json::from_str(log.lines().next()?).ok()?;
    let text = |name: &str| line.get(name).and_then(serde_json::Value::as_str);
    matches!(text("level"), Some("fatal" | "panic")).then_some(())?;
    let reason = [text("msg"), text("error")].into_iter().flatten().collect::<Vec<_>>().join(": ");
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
