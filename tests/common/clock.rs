//! Changes the time for etcdtop only. etcd is not affected, because it does not get the time from the C library.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use jiff::Timestamp;
use tempfile::TempDir;

use super::HOME;
use super::process::compile_library;

/// A library that etcdtop loads with `LD_PRELOAD`, and that replaces `clock_gettime`.
pub struct MovedClock {
    directory: TempDir,
}

impl MovedClock {
    pub fn new() -> Self {
        let this = Self { directory: tempfile::tempdir().unwrap() };
        compile_library("clock.c", &this.library());
        this
    }

    fn library(&self) -> PathBuf {
        self.directory.path().join("clock.so")
    }

    /// The environment of a program that should start at the time `now`.
    pub fn env(&self, now: Timestamp) -> [(&'static str, String); 2] {
        let offset = now.as_second() - Timestamp::now().as_second();
        [("LD_PRELOAD", self.library().display().to_string()), ("CLOCK_OFFSET", offset.to_string())]
    }
}

/// With this variable, ten seconds count as one for the timeouts and latencies of etcdtop. So a stall of this machine does
/// not make a member slow. It is for commands that wait for no timeout.
pub fn slow_clock() -> (&'static str, &'static str) {
    static LIBRARY: LazyLock<String> = LazyLock::new(|| {
        std::fs::create_dir_all(&*HOME).unwrap();
        let library = format!("{}/slow_clock.so", *HOME);
        compile_library("slow_clock.c", Path::new(&library));
        library
    });
    ("LD_PRELOAD", &LIBRARY)
}
