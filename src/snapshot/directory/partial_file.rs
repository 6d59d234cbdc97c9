//! Removes partial files: unfinished snapshots of a save that was killed.

use std::io;
use std::path::Path;
use std::time::Duration;

use rustix::io::Errno;

use crate::os::Directory;

/// A partial file that was modified later may still be written by a process that does not lock it.
pub const MIN_PARTIAL_FILE_AGE: Duration = Duration::from_secs(60);
/// On a file system without locks, the minimum age is so many times longer: a save does not write while it
/// verifies a large file.
const AGE_FACTOR_WITHOUT_LOCKS: u32 = 60;

/// Removes a partial file if no process has locked it and it is at least `min_age` old.
/// Returns whether it was removed.
pub fn remove_partial_file(directory: &Directory, path: &Path, min_age: Duration) -> io::Result<bool> {
    if !directory.has_regular_file(path) {
        return Ok(false);
    }
    // NFS gives an exclusive lock only on a file that is open for writing.
    let file = directory.open_writable(path)?;
    let age = file.metadata()?.modified()?.elapsed().unwrap_or_default();
    let lock = rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive);
    if !is_abandoned(age, min_age, lock) {
        return Ok(false);
    }
    directory.remove(path)?;
    Ok(true)
}

/// `lock` is the result of an attempt to lock the file.
fn is_abandoned(age: Duration, min_age: Duration, lock: rustix::io::Result<()>) -> bool {
    match lock {
        Ok(()) => age >= min_age,
        Err(Errno::WOULDBLOCK) => false,
        Err(_) => age >= min_age * AGE_FACTOR_WITHOUT_LOCKS,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn part_without_a_lock_is_abandoned_after_an_hour() {
        let hour = MIN_PARTIAL_FILE_AGE * AGE_FACTOR_WITHOUT_LOCKS;
        assert!(
            is_abandoned(MIN_PARTIAL_FILE_AGE, MIN_PARTIAL_FILE_AGE, Ok(()))
                && !is_abandoned(Duration::ZERO, MIN_PARTIAL_FILE_AGE, Ok(()))
        );
        assert!(
            !is_abandoned(hour, MIN_PARTIAL_FILE_AGE, Err(Errno::WOULDBLOCK)),
            "another process has locked it"
        );
        // s3fs and other FUSE file systems.
        assert!(!is_abandoned(MIN_PARTIAL_FILE_AGE, MIN_PARTIAL_FILE_AGE, Err(Errno::NOSYS)));
        assert!(is_abandoned(hour, MIN_PARTIAL_FILE_AGE, Err(Errno::NOSYS)));
    }
}
