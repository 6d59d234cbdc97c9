//! A slow disk for one member: the test suspends it during an fsync, and etcd measures a long fsync.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use super::cluster::TestCluster;

/// The disk is slow until this is dropped. The cluster needs `TestCluster::start_with_fsync`, and writes.
pub struct SlowDisk {
    is_stopped: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl SlowDisk {
    pub fn start(cluster: &Arc<TestCluster>, index: usize) -> Self {
        let is_stopped = Arc::new(AtomicBool::new(false));
        let stop = Arc::clone(&is_stopped);
        let cluster = Arc::clone(cluster);
        let pid = cluster.members()[index].pid().unwrap();
        let thread = std::thread::spawn(move || {
            while !stop.load(Ordering::Relaxed) {
                if is_in_fsync(pid) {
                    cluster.suspend(index).unwrap();
                    std::thread::sleep(Duration::from_millis(700));
                    cluster.resume(index).unwrap();
                    // Let the member respond to scrapes and writes.
                    std::thread::sleep(Duration::from_millis(100));
                }
            }
        });
        Self { is_stopped, thread: Some(thread) }
    }
}

impl Drop for SlowDisk {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            assert!(thread.join().is_ok() || std::thread::panicking());
        }
    }
}

/// Whether a thread of the process is in an fsync or fdatasync call.
fn is_in_fsync(pid: u32) -> bool {
    // The numbers of fdatasync and fsync on x86_64 and on arm64.
    let calls = if cfg!(target_arch = "x86_64") { ["75 ", "74 "] } else { ["83 ", "82 "] };
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let system_call =
        |t: &std::fs::DirEntry| std::fs::read_to_string(t.path().join("syscall")).unwrap_or_default();
    threads.into_iter().any(|t| calls.iter().any(|call| system_call(&t).starts_with(call)))
}
