//! Only `diagnose/repair` chooses between copies of the data.
//!
//! The step that replaces a member is private to it. This test finds texts that do the same in words.

use std::fs;
use std::path::Path;

use itertools::Itertools;

use crate::architecture::sources;

/// Words and calls that stop a member, or give up its data.
const PHRASES: &str = "stop it|stop them|stop etcd|stop the etcd|stop that etcd|stop the member|stop that member|\
    stop the other|stop_advice()|replace it|replace them|replace the member|replace that member|\
    replace this member|replace the other|\"member replace {|etcdtop member replace|remove it|remove them|remove the member|\
    remove that member|remove the other|delete its data|delete the data|move its data|wipe|restore the last|restore the right";

/// The code that makes next steps for a cluster.
const DIRECTORIES: [&str; 5] =
    ["advice", "diagnose", "ops", "cli/commands/maintain", "cli/commands/diagnose"];

/// These choose, hold only the wording for each installation, check against the choice, or handle only files.
const EXEMPT: [&str; 4] = [
    "src/diagnose/repair",
    "src/advice/installation",
    "src/ops/operations/restore",
    "src/ops/operations/snapshot",
];

enum Reason {
    /// The words are about a client, a setting, or a process without data of its own.
    NoCopy,
    /// The member is a learner, was never started, or has lost its data.
    NoOwnWrites,
    /// The user has already asked for this removal, addition or restore.
    UserHasChosen,
    /// The step has the condition that the other side has the data.
    UserCompares,
    /// All data stays, and `diagnose/repair` decides the step after it.
    RepairFollows,
}

/// The file, the words around a phrase, and why they choose no side.
const REVIEWED: &[(&str, &str, Reason)] = &[
    ("local_etcd", "stop it, unless it is the etcd that has your data", Reason::UserCompares),
    ("local_etcd", ".then(\"stop it\")", Reason::NoCopy),
    ("file_limit", "many connections, and stop it", Reason::NoCopy),
    ("upgrade", "\"remove it\".into()", Reason::NoCopy),
    ("quorum/membership", "remove it from the endpoints", Reason::NoCopy),
    ("rules/keys", "do not stop it", Reason::NoCopy),
    ("rules/keys", "stop it if it is in a loop", Reason::NoCopy),
    ("rules/keys", "in a loop, stop it", Reason::NoCopy),
    ("quorum/advice", "gone for good, remove it", Reason::NoOwnWrites),
    ("quorum/advice", "start it, or remove it", Reason::NoOwnWrites),
    ("quorum/advice", "starting now, remove it", Reason::NoOwnWrites),
    ("quorum/advice", "was reset, see how to remove it", Reason::NoOwnWrites),
    ("endpoints", "stop it, and remove it from --endpoints", Reason::UserHasChosen),
    ("endpoints", "or remove its container", Reason::UserHasChosen),
    ("identity", "remove the others from --initial-cluster", Reason::NoCopy),
    ("identity", "if you cannot, stop etcd everywhere", Reason::RepairFollows),
    ("lost_data", "only then stop etcd", Reason::RepairFollows),
    ("lost_data", "stop etcd, and restore it again", Reason::UserHasChosen),
    ("lost_data", "\", and stop etcd\"", Reason::UserHasChosen),
    ("member_down", "etcdtop member replace --help", Reason::UserCompares),
    ("member_down", "and your keys, replace it", Reason::UserCompares),
    ("member_down", "let stop = etcd.installation.stop_advice()", Reason::RepairFollows),
    ("from_3_5", "never started, remove it", Reason::NoOwnWrites),
    ("conditions", "start it or remove it", Reason::NoOwnWrites),
    ("disarm", "promote it or remove it", Reason::NoOwnWrites),
    ("operations/recovery", "promote it, or remove it", Reason::NoOwnWrites),
    ("member/removal", "stop etcd on the host of", Reason::UserHasChosen),
    ("member/removal", "=> installation.stop_advice()", Reason::UserHasChosen),
    ("member/checks", "start it, or first remove it", Reason::NoOwnWrites),
    ("member/checks", "gone for good, remove it", Reason::NoOwnWrites),
    ("member/checks", "stop it, move its data aside", Reason::UserHasChosen),
    ("member/checks", "remove it, and add it with the new url", Reason::NoOwnWrites),
    ("member/plan", "to remove it for good", Reason::UserHasChosen),
    ("member/plan", "promote it, or remove it", Reason::NoOwnWrites),
    ("member/plan", "\"member replace {} --peer-urls", Reason::UserHasChosen),
    ("member/plan", "takes its place, replace it", Reason::UserHasChosen),
    ("member/unfinished", "\"member replace {member} --new-name", Reason::UserHasChosen),
    ("member/instructions", "stop etcd, move its data aside", Reason::UserHasChosen),
    ("etcd-causes", "the others have your keys, replace the member", Reason::UserCompares),
    ("etcd-causes", "stop it, unless it is an etcd that has your data", Reason::UserCompares),
    ("etcd-causes", "lslocks\" }, \"stop it\"", Reason::NoCopy),
    ("etcd-causes", "another process, stop it", Reason::NoCopy),
    ("etcd-causes", "lost its data, replace it", Reason::NoOwnWrites),
];

/// Returns the code in lower case and in one line, without comments and tests.
fn read_code(file: &Path) -> String {
    let text = fs::read_to_string(file).unwrap().to_lowercase();
    let lines = text.split("mod tests {").next().unwrap().lines().map(str::trim);
    let code = lines.filter(|line| !line.starts_with("//") && !line.starts_with("# "));
    code.map(|line| line.trim_end_matches('\\').trim_end()).join(" ")
}

#[test]
fn only_the_repair_module_chooses_between_copies_of_the_data() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let files = DIRECTORIES.iter().flat_map(|directory| sources(&root.join("src").join(directory)));
    let mut found = Vec::new();
    for file in files.chain([root.join("assets/etcd-causes.toml")]) {
        let path = file.strip_prefix(root).unwrap().with_extension("");
        if path.iter().any(|part| part == "tests") || EXEMPT.iter().any(|start| path.starts_with(start)) {
            continue;
        }
        let mut code = read_code(&file);
        for (_, words, _) in REVIEWED.iter().filter(|(name, ..)| path.ends_with(name)) {
            assert!(code.contains(words), "{} no longer has {words:?}", path.display());
            code = code.replace(words, "");
        }
        for (at, _) in PHRASES.split('|').flat_map(|phrase| code.match_indices(phrase)) {
            let around = &code.as_bytes()[at.saturating_sub(40)..code.len().min(at + 40)];
            found.push(format!("{}: {}", path.display(), String::from_utf8_lossy(around)));
        }
    }
    assert!(
        found.is_empty(),
        "get these steps from diagnose/repair, or add them to REVIEWED if they choose no side:\n{}",
        found.join("\n")
    );
}
