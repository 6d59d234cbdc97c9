//! Compares `assets/etcd-messages.txt` with the source of etcd, raft and bbolt.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use etcdtop::host::binaries::cache_directory;
use etcdtop::host::log::messages::classify;
use itertools::Itertools;

/// Directories and ends of file names with code that does not run in a member.
const OTHER_DIRECTORIES: &str = "btesting client clientv3 cmd contrib etcdctl expect functional guts_cli integration mock proxy \
                                 rafttest surgeon testing tests testutil tools";
const OTHER_FILES: [&str; 7] =
    ["_test.go", "_windows.go", ".pb.go", ".gw.go", "gateway.go", "grpc_proxy.go", "testing.go"];
const LEVELS: [&str; 8] =
    ["Warn", "Warning", "MergeWarning", "Error", "MergeError", "DPanic", "Panic", "Fatal"];

#[test]
fn each_message_of_the_newest_etcd_has_a_cause() {
    assert_complete("3.7");
}

#[test]
#[ignore = "make test-all: older etcd"]
fn each_message_of_older_etcd_has_a_cause() {
    for version in ["3.4", "3.5-patched", "3.6"] {
        assert_complete(version);
    }
}

fn assert_complete(version: &str) {
    let root = cache_directory().join("source").join(version);
    assert!(root.exists(), "run tools/scripts/fetch-tools source-{version}");
    let mut formats = BTreeSet::new();
    for file in go_files(&root) {
        // raft and bbolt report damaged data with a plain panic. In etcd itself, those are internal errors.
        let directories = file.strip_prefix(&root).unwrap().to_str().unwrap();
        let has_panics = ["raft/", "raft-v3/", "bbolt/"].iter().any(|name| directories.contains(name));
        let code = fs::read_to_string(&file).unwrap();
        let calls = code.match_indices('(').map(|(at, _)| (&code[..at], &code[at + 1..]));
        let logged = calls.filter(|(name, _)| is_log_call(name) || has_panics && name.ends_with("panic"));
        formats.extend(logged.filter_map(|(_, arguments)| first_string(arguments)));
    }
    assert!(formats.len() > 500, "etcd {version} has only {} messages", formats.len());
    let lines =
        formats.iter().map(|format| fill_in(format)).filter(|line| line.contains(char::is_alphabetic));
    let missing = lines.filter(|line| classify(line, "").is_none()).join("\n");
    assert!(
        missing.is_empty(),
        "add these messages of etcd {version} to assets/etcd-messages.txt:\n{missing}"
    );
}

fn go_files(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        if path.is_dir() && !OTHER_DIRECTORIES.split(' ').contains(&name) {
            files.extend(go_files(&path));
        } else if path.extension().is_some_and(|e| e == "go")
            && !OTHER_FILES.iter().any(|end| name.ends_with(end))
        {
            files.push(path);
        }
    }
    files
}

/// Returns whether `code` ends with a function that logs a warning or worse.
fn is_log_call(code: &str) -> bool {
    let mut words = code.rsplit(|c: char| !c.is_ascii_alphanumeric());
    let level = words.next().unwrap().trim_end_matches('f').trim_end_matches("ln");
    LEVELS.contains(&level) && !matches!(words.next(), Some("fmt" | "t" | "tb"))
}

/// Returns the first line of the string at the start of `arguments`.
fn first_string(arguments: &str) -> Option<String> {
    let wrappers = ["fmt.Sprintf(", "fmt.Errorf(", "errors.New("];
    let code =
        wrappers.iter().fold(arguments.trim_start(), |code, name| code.trim_start_matches(name).trim_start());
    let text = match code.strip_prefix('`') {
        Some(raw) => raw.split('`').next()?.to_owned(),
        None => serde_json::Deserializer::from_str(code).into_iter::<String>().next()?.ok()?,
    };
    text.lines().next().map(str::to_owned)
}

/// Puts a number in the place of each verb of a format string.
fn fill_in(format: &str) -> String {
    let fill = |text: &str| {
        let mut parts = text.split('%');
        let mut line = parts.next().unwrap().to_owned();
        for part in parts {
            let (verb, rest) = part.trim_start_matches(|c| "+-#.0123456789".contains(c)).split_at(1);
            line.push_str(match verb {
                " " => "% ",
                "q" => "\"7\"",
                // The value is an optional word.
                _ if rest.starts_with(char::is_alphabetic) => "",
                _ => "7",
            });
            line.push_str(rest);
        }
        line
    };
    format.split("%%").map(fill).join("%")
}
