//! Changes the time of day for etcdtop only. etcd is not affected, because it does not get the time from the C library.

use std::path::PathBuf;

use jiff::Timestamp;
use tempfile::TempDir;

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
