//! The metadata file of a snapshot, next to a valid snapshot and another one of the same cluster.
#![no_main]

use std::fs;
use std::path::PathBuf;
use std::sync::LazyLock;

use etcdtop_fuzz::{FuzzCommand, choose, directory, write_seeds};
use libfuzzer_sys::fuzz_target;

const SNAPSHOT: &[u8] = include_bytes!("../../data/snapshot-3.6.db");

static DIRECTORY: LazyLock<PathBuf> = LazyLock::new(|| {
    let directory = directory().join("snapshots");
    fs::create_dir_all(&directory).unwrap();
    for name in ["a.db", "b.db"] {
        fs::write(directory.join(name), SNAPSHOT).unwrap();
        fs::write(directory.join(format!(".{name}.json")), metadata(name)).unwrap();
    }
    directory
});
static COMMANDS: LazyLock<[FuzzCommand; 4]> = LazyLock::new(|| {
    let (directory, file) = (DIRECTORY.to_str().unwrap(), DIRECTORY.join("a.db"));
    let file = file.to_str().unwrap();
    [
        FuzzCommand::new(&["snapshot", "list", directory]),
        FuzzCommand::new(&["snapshot", "list", directory, "-o", "json"]),
        FuzzCommand::new(&["snapshot", "prune", directory, "--keep-daily", "1", "--dry-run"]),
        FuzzCommand::new(&["snapshot", "verify", file]),
    ]
});

fn metadata(name: &str) -> String {
    let (data, sum) = SNAPSHOT.split_at(SNAPSHOT.len() - 32);
    let sum: String = sum.iter().map(|byte| format!("{byte:02x}")).collect();
    format!(
        r#"{{"file":"{name}","sha256":"{sum}","file_sha256":"{sum}","size":{},"cluster_id":"cdf818194e3a8c32","cluster_name":"prod",
"taken_from":"8e9e05c52164694d","taken_at":"2026-12-17T02:00:00Z","etcd_version":"3.6.5","revision":8,"verified":"full",
"members":[{{"id":"8e9e05c52164694d","name":"m1","peer_urls":["http://a:2380"],"client_urls":["http://a:2379"],"learner":false}}],
"status":{{"hash":4023032377,"revision":8,"totalKey":98,"totalEntries":213,"totalSize":81920,"version":"3.6.0"}}}}"#,
        data.len()
    )
}

fuzz_target!(init: write_seeds("metadata", [metadata("a.db").into()]), |data: &[u8]| {
    fs::write(DIRECTORY.join(".a.db.json"), data).unwrap();
    choose(&*COMMANDS, data).run();
});
