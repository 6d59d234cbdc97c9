//! Changes the etcd that etcdtop itself starts, in a lab or a drill.

use std::fs;
use std::os::unix::fs::symlink;

use itertools::Itertools;
use tempfile::TempDir;

use super::cluster::{DEFAULT_ARGS, NEWEST, binaries, stable_leader_args};
use crate::common::process::install;
use crate::common::pty::Pty;

/// A cache with only the newest etcd, whose programs are started by scripts.
pub struct WrappedEtcd(TempDir);

impl WrappedEtcd {
    /// Calls no fsync and keeps its leader, so a lab stays healthy on a busy machine.
    pub fn stable() -> Self {
        let flags = stable_leader_args().iter().map(String::as_str).chain(DEFAULT_ARGS).join(" ");
        Self::new("etcd", "", &flags)
    }

    /// Calls no fsync, and has the timeouts that the lab sets. For scenarios, which need elections.
    pub fn without_fsync() -> Self {
        Self::new("etcd", "", &DEFAULT_ARGS.join(" "))
    }

    /// Sends SIGSTOP to the etcdtop that starts `program` on a data directory, so that a test cannot miss this moment.
    pub fn stopping_its_caller(program: &str) -> Self {
        Self::new(program, r#"case "$*" in *--data-dir*) kill -STOP $PPID;; esac"#, "")
    }

    /// The script for `program` runs the shell command `before`, and then the real program with additional flags.
    pub fn new(program: &str, before: &str, flags: &str) -> Self {
        let (cache, real) = (tempfile::tempdir().unwrap(), binaries(NEWEST).etcd);
        let directory = cache.path().join("etcd").join(NEWEST);
        fs::create_dir_all(&directory).unwrap();
        for other in ["etcd", "etcdctl", "etcdutl"].into_iter().filter(|name| *name != program) {
            symlink(real.with_file_name(other), directory.join(other)).unwrap();
        }
        let real = real.with_file_name(program);
        let script = format!("#!/bin/sh\n{before}\nexec '{}' \"$@\" {flags}\n", real.display());
        fs::write(directory.join("script"), script).unwrap();
        install(&directory.join("script"), &directory.join(program));
        Self(cache)
    }

    /// The environment in which etcdtop uses these programs.
    pub fn env(&self) -> [(&str, &str); 1] {
        [("ETCDTOP_CACHE", self.0.path().to_str().unwrap())]
    }

    /// Like [`Pty::with_env`].
    pub fn pty(&self, columns: u16, rows: u16, args: &[&str], env: &[(&str, &str)]) -> Pty {
        Pty::with_env(columns, rows, args, &[env, &self.env()].concat())
    }
}
