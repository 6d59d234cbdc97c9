//! Checks the promises of `docs/reference/compatibility.md` with files that etcdtop 0.2.0 wrote against etcd 3.7.
//! Do not change these files. A later release that promises more gets a directory of its own.

use std::fs;
use std::mem::discriminant;
use std::path::Path;
use std::process::Stdio;

use etcdtop::cli::{Cli, Exit};
use etcdtop::model::text::hex;
use etcdtop::ops::lock;
use etcdtop::ops::operation_history::{self, PastOperation};
use etcdtop::recording::Recording;
use etcdtop::snapshot::list;
use serde_json::Value;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};

use crate::cli::{json, run, run_with};
use crate::replay::views;
use crate::support::cluster::{TestCluster, program};
use crate::support::wait_timeout;

const DIRECTORY: &str = "tests/data/0.2.0";

fn stored(name: &str) -> String {
    fs::read_to_string(Path::new(DIRECTORY).join(name)).unwrap()
}

/// Copies the files that commands read, because a command can also write them. The context `prod` gets this endpoint.
fn copy_files(endpoint: &str) -> TempDir {
    let copy = tempfile::tempdir().unwrap();
    for name in ["prod.db", "prod.db.json", "prod.rec"] {
        fs::copy(Path::new(DIRECTORY).join(name), copy.path().join(name)).unwrap();
    }
    let config = stored("config.toml").replace("http://127.0.0.1:2379", endpoint);
    fs::write(copy.path().join("config.toml"), config).unwrap();
    copy
}

fn environment(directory: &Path) -> [(&'static str, String); 4] {
    [
        ("ETCDTOP_CONFIG", directory.join("config.toml").display().to_string()),
        ("XDG_STATE_HOME", directory.display().to_string()),
        ("ETCDTOP_DIAL_TIMEOUT", "60s".into()),
        ("ETCDTOP_COMMAND_TIMEOUT", "60s".into()),
    ]
}

/// Runs a command with the copied config file, and returns its JSON. `DIR` stands for the directory.
fn json_of(directory: &Path, command: &str) -> Value {
    let words: Vec<_> = command.split(' ').map(|w| w.replace("DIR", directory.to_str().unwrap())).collect();
    let args: Vec<_> = words.iter().map(String::as_str).chain(["-o", "json"]).collect();
    let env = environment(directory);
    json(&run_with(&args, &env.each_ref().map(|(name, value)| (*name, value.as_str()))))
}

/// Panics if `new` lacks a field of `old`, or has it with another type. Any value can be unknown, so `null` fits every type.
fn check_shape(old: &Value, new: &Value, at: &str) {
    match (old, new) {
        (Value::Null, _) | (_, Value::Null) => {}
        (Value::Object(old), Value::Object(new)) => {
            for (name, old) in old {
                let new = new.get(name).unwrap_or_else(|| panic!("{at}.{name} was removed"));
                check_shape(old, new, &format!("{at}.{name}"));
            }
        }
        (Value::Array(old), Value::Array(new)) => {
            assert!(!at.ends_with(".members") || new.len() == old.len(), "{at} is {new:?}");
            for (old, new) in itertools::iproduct!(old, new) {
                check_shape(old, new, &format!("{at}[]"));
            }
        }
        _ => assert_eq!(discriminant(old), discriminant(new), "{at} was {old}, and is {new}"),
    }
}

/// Each line of the stored list has a command and its flags.
#[test]
fn commands_and_flags_still_exist() {
    let mut grammar = Cli::grammar();
    // Adds the global flags to each command.
    grammar.build();
    for line in stored("commands.txt").lines() {
        let (flags, names): (Vec<_>, Vec<_>) =
            line.split(' ').skip(1).partition(|word| word.starts_with('-'));
        let command = names.iter().try_fold(&grammar, clap::Command::find_subcommand);
        let command = command.unwrap_or_else(|| panic!("the command {names:?} was removed"));
        let mut found = Vec::new();
        for arg in command.get_arguments() {
            let long = arg.get_all_aliases().into_iter().flatten().chain(arg.get_long());
            let short = arg.get_all_short_aliases().into_iter().flatten().chain(arg.get_short());
            found.extend(long.map(|name| format!("--{name}")).chain(short.map(|name| format!("-{name}"))));
        }
        for flag in flags {
            assert!(found.iter().any(|name| name == flag), "{flag} of the command {names:?} was removed");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn json_fields_keep_their_names_and_types() {
    let copy = copy_files(&TestCluster::shared_single().await.endpoints_text());
    let outputs: Value = serde_json::from_str(&stored("outputs.json")).unwrap();
    for (command, old) in outputs.as_object().unwrap() {
        let new = json_of(copy.path(), command);
        assert!(!new.is_null(), "{command}");
        check_shape(old, &new, &format!("{command}: "));
    }
}

#[test]
fn exit_codes_and_lock_key_are_unchanged() {
    let exits = [Exit::Done, Exit::Failed, Exit::Usage, Exit::Refused, Exit::Unreachable, Exit::Unknown];
    assert_eq!(exits.map(Exit::number), [0, 1, 2, 3, 4, 5]);
    assert_eq!(Exit::Signal(15).number(), 143);
    // The codes of monitoring plugins. A unit test in `cli/exit.rs` has the code of a warning.
    assert_eq!(run(&["health", "--endpoints", "127.0.0.1:1"]).code, 2);
    assert_eq!(run(&["health", "--no-such-flag"]).code, 3);
    assert_eq!(lock::KEY, "etcdtop/lock");
}

#[test]
fn config_file_is_read_without_warnings() {
    let copy = copy_files("http://127.0.0.1:2379");
    let shown = json_of(copy.path(), "config show");
    assert_eq!(shown["context"], "prod", "{shown}");
    assert_eq!(shown["warnings"], serde_json::json!([]), "{shown}");
}

/// The journal has a snapshot, a compaction and two defragmentations. The last one was killed after its first step.
#[test]
fn interrupted_operation_of_the_journal_can_be_resumed() {
    let (_, history) = operation_history::read_all(Path::new(DIRECTORY)).remove(0);
    let interrupted: Vec<_> = history.operations.iter().map(PastOperation::is_interrupted).collect();
    assert_eq!(interrupted, [false, false, false, true], "{history:?}");
    for past in &history.operations {
        assert!(past.request.is_some() && past.steps.iter().all(|s| s.action.is_some()), "{past:?}");
    }
    assert_eq!(history.resumable_operation().unwrap().describe_position(), "after step 1 of 2");
}

#[test]
fn metadata_file_and_recording_are_read() {
    let saved = list(Path::new(DIRECTORY)).unwrap().snapshots.remove(0);
    assert!(!saved.is_damaged, "{saved:?}");
    let metadata = serde_json::to_value(saved.metadata).unwrap();
    let old: Value = serde_json::from_str(&stored("prod.db.json")).unwrap();
    for (name, value) in old.as_object().unwrap() {
        assert_eq!(&metadata[name], value, "{name}");
    }
    let recording = Recording::open(&Path::new(DIRECTORY).join("prod.rec")).unwrap();
    assert!(recording.is_complete() && recording.notices().is_empty(), "{:?}", recording.notices());
    assert_eq!(views(&recording).len(), 4);
    assert_eq!(views(&recording).last().unwrap().healthy_count(), 1);
}

/// The shared member is another cluster than the remembered one. etcdtop reports that only if it finds and reads the file.
#[tokio::test(flavor = "multi_thread")]
async fn remembered_cluster_is_read() {
    let endpoint = TestCluster::shared_single().await.endpoints_text();
    let copy = copy_files(&endpoint);
    let digest = ring::digest::digest(&ring::digest::SHA256, format!("prod {endpoint}").as_bytes());
    let clusters = copy.path().join("etcdtop/clusters");
    fs::create_dir_all(&clusters).unwrap();
    fs::write(clusters.join(format!("{}.json", hex(&digest.as_ref()[..8]))), stored("remembered.json"))
        .unwrap();
    // A single diagnosis skips the comparison if the machine is too slow, and `--watch` repeats it.
    let mut command = tokio::process::Command::new(program());
    command.args(["diagnose", "--watch", "-o", "jsonl"]).env_clear().envs(environment(copy.path()));
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let reported = async { while !lines.next_line().await.unwrap().unwrap().contains("cdf818194e3a8c32") {} };
    assert!(tokio::time::timeout(wait_timeout(), reported).await.is_ok(), "no finding names the old cluster");
}
