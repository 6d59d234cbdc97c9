//! Makes the defragmentations of a lab take longer, as on a slow disk. A small db needs a tenth of a second, which is too short to watch.
//!
//! etcd copies its db into a temporary file, and then opens that file as its new db. Each time, bbolt waits for the lock of
//! the file. So while the lab holds that lock, the member answers no call and Raft goes on, as during a long copy.

use std::fs::File;
use std::io;
use std::path::Path;
use std::thread;
use std::time::Duration;

use super::cluster::LabCluster;
use crate::os::watch_new_files;

/// `defrag` in etcd's `server/storage/backend/backend.go` creates this file.
const TEMPORARY_DB: &str = "db.tmp";

/// Adds `delay` to each later defragmentation of a member.
///
/// # Errors
/// Fails if the data directories cannot be watched.
pub fn slow_down_defrags(cluster: &LabCluster, delay: Duration) -> io::Result<()> {
    for member in cluster.members() {
        watch_new_files(&cluster.directory().join(&member.name).join("member/snap"), move |file| {
            if file.file_name().is_some_and(|name| name.to_string_lossy().starts_with(TEMPORARY_DB)) {
                // If etcd is faster than the lab, this defragmentation has its real speed, and the thread waits until the next one.
                thread::spawn(move || hold_lock(&file, delay));
            }
        })?;
    }
    Ok(())
}

fn hold_lock(path: &Path, delay: Duration) -> io::Result<()> {
    let file = File::open(path)?;
    file.lock()?;
    thread::sleep(delay);
    Ok(())
}
