//! What a journal needs of this host: its files and their locks, the id of the host, and the user.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::io::Errno;

use crate::host::host_name;
use crate::model::ClusterId;
use crate::model::text::printable;
use crate::os::{Accounts, files};

pub(super) fn path_of(directory: &Path, cluster: ClusterId) -> PathBuf {
    directory.join(format!("{cluster}.jsonl"))
}

pub(super) fn lock_of(directory: &Path, cluster: ClusterId) -> PathBuf {
    directory.join(format!("{cluster}.lock"))
}

/// Saving a snapshot has its own lock: it does not change the cluster and may run beside an operation.
pub(super) fn snapshot_lock_of(directory: &Path, cluster: ClusterId) -> PathBuf {
    directory.join(format!("{cluster}.snapshot.lock"))
}

/// Returns false if another process holds the lock.
/// It tries for half a second: a process that only checks the lock holds it for a moment.
pub(super) fn try_lock(lock: &File) -> io::Result<bool> {
    for _ in 0..10 {
        match rustix::fs::flock(lock, rustix::fs::FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => return Ok(true),
            Err(Errno::WOULDBLOCK) => std::thread::sleep(Duration::from_millis(50)),
            Err(e) => return Err(e.into()),
        }
    }
    Ok(false)
}

pub(super) fn lock_holder(path: &Path) -> Option<String> {
    let lock = files::open_own(path).ok()?;
    // A shared lock, so that two processes that only check do not see each other. It is released at once.
    let is_free = rustix::fs::flock(&lock, rustix::fs::FlockOperation::NonBlockingLockShared).is_ok();
    if is_free {
        return None;
    }
    Some(printable(files::read_to_string(path).unwrap_or_default().trim()).into_owned())
}

/// Returns the name of this host and the id of its current boot: no process outlives a reboot.
/// On macOS it is only the name.
pub(crate) fn host_id() -> String {
    let name = host_name();
    let boot = files::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    format!("{name} {}", boot.trim()).trim().to_owned()
}

/// Returns the user, and over SSH also the address of the client: `root from 10.0.0.7`.
pub(crate) fn current_user(env: &dyn Fn(&str) -> Option<String>) -> String {
    let user = ["SUDO_USER", "USER", "LOGNAME"].iter().find_map(|n| env(n).filter(|v| !v.is_empty()));
    let user = user.unwrap_or_else(|| account_name(rustix::process::getuid().as_raw()));
    match env("SSH_CONNECTION").and_then(|c| c.split(' ').next().map(str::to_owned)) {
        Some(address) => format!("{user} from {address}"),
        None => user,
    }
}

/// Returns a text such as `uid 1000` for an account without a name, as in many containers.
fn account_name(uid: u32) -> String {
    match Accounts::of_this_host().name_of(uid) {
        Some(name) => name.to_owned(),
        None if uid == 0 => "root".into(),
        None => format!("uid {uid}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn account_has_its_name_or_else_its_id() {
        assert_eq!(account_name(0), "root");
        assert!(["daemon", "bin"].contains(&account_name(1).as_str()));
        assert_eq!(account_name(987_654_321), "uid 987654321");
    }
}
