//! A directory that stands for the root directory of a host.

use std::fs;

use etcdtop::host::HostFiles;
use tempfile::TempDir;

pub fn host(files: &[(&str, &str)]) -> (TempDir, HostFiles) {
    let root = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = root.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let host = HostFiles::tree(root.path(), "node1");
    (root, host)
}
