//! Starts `etcdtop lab` with an etcd that has the flags of the test clusters.

use std::fs;
use std::os::unix::fs::symlink;

use itertools::Itertools;
use tempfile::TempDir;

use super::cluster::{DEFAULT_ARGS, NEWEST, binaries, stable_leader_args};
use super::process::install;
use super::pty::Pty;

/// A cache with only the newest etcd, which calls no fsync and keeps its leader. A lab that uses it stays healthy when the
/// disk of this machine is slow.
pub struct StableEtcd(TempDir);

impl StableEtcd {
    pub fn new() -> Self {
        let (cache, real) = (tempfile::tempdir().unwrap(), binaries(NEWEST));
        let directory = cache.path().join("etcd").join(NEWEST);
        fs::create_dir_all(&directory).unwrap();
        symlink(&real.etcdctl, directory.join("etcdctl")).unwrap();
        symlink(real.etcdutl.unwrap(), directory.join("etcdutl")).unwrap();
        let flags = stable_leader_args().iter().map(String::as_str).chain(DEFAULT_ARGS).join(" ");
        let script = format!("#!/bin/sh\nexec '{}' \"$@\" {flags}\n", real.etcd.display());
        fs::write(directory.join("script"), script).unwrap();
        install(&directory.join("script"), &directory.join("etcd"));
        Self(cache)
    }

    /// Like [`Pty::with_env`].
    pub fn pty(&self, columns: u16, rows: u16, args: &[&str], env: &[(&str, &str)]) -> Pty {
        let cache = [("ETCDTOP_CACHE", self.0.path().to_str().unwrap())];
        Pty::with_env(columns, rows, args, &[env, &cache].concat())
    }
}
