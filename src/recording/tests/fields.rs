//! Checks that for each text field of a recording a developer has decided what `--anonymise` does with it. The test reads the fields from
//! the source code, so that it also finds new ones.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use crate::recording::anonymiser::{FILES, PEOPLE, SUMS, WORDS};

/// Texts that are removed, or whose names, addresses and ids are replaced. Variants of an enum are listed by their own names.
const SEARCHED: &[&str] = &[
    // Cluster views.
    "active_peers",
    "other_endpoints",
    "client_urls",
    "cluster_id",
    "detail",
    "distinct_name",
    "endpoint",
    "errors",
    "handshake_error",
    "id",
    "leader",
    "list_refused",
    "member",
    "member_id",
    "metrics_error",
    "name",
    "peer_rtt",
    "peer_urls",
    "remedy",
    "send_failures",
    "server_id",
    "subject",
    // Operations and the journal.
    "cluster",
    "cluster_name",
    "consequences",
    "confirm_reason",
    "endpoints",
    "etcdctl",
    "from",
    "instructions",
    "key",
    "line",
    "log",
    "members",
    "confirm_name",
    "note",
    "rates",
    "skipped",
    "title",
    "to",
    "waiting",
    "reason",
    "excluded",
    "DefragRule",
    "PlanId",
    "place",
    "names",
    "Failed",
    "NotNeeded",
    "Skipped",
    "CheckFailed",
    "Unknown",
    // Snapshots and hash checks.
    "problem",
    "taken_from",
    "different_data",
    "Compared",
    "Listed",
    "Refused",
    "Verified",
    // Labs.
    "command",
    "debrief",
    "first_keys",
    "observed",
    "sources",
    "value",
    "Value",
    "running_action",
    "hints",
    "where_to_look",
    "missing",
    "mistakes",
    "symptom",
    "task",
    "Lost",
    "Preparing",
];
/// Fields of `RecordingMeta`, which `Anonymiser::entry` replaces or removes.
const REPLACED: &[&str] = &["lost", "notices", "origin", "prometheus", "proof_key", "read_only"];
/// Names of writers, a gRPC method, and the path in `UserAction::Verify`.
const OTHERS: &[&str] =
    &["manager", "managers", "manager_bytes", "takeovers", "candidates", "GrpcMethod", "Verify"];
/// Types without a text, and other words in type declarations.
const IGNORED_TYPES: &[&str] = &[
    "Arc",
    "BTreeMap",
    "Box",
    "Duration",
    "Option",
    "Result",
    "Time",
    "Timestamp",
    "Vec",
    "bool",
    "f64",
    "i128",
    "i64",
    "pub",
    "u16",
    "u32",
    "u64",
    "u8",
    "usize",
];

fn sources(directory: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).unwrap().flatten() {
        let path = entry.path();
        if path.is_dir() {
            sources(&path, found);
        } else {
            found.push(path);
        }
    }
}

/// The declarations of all types that a recording can have, by name.
fn types() -> BTreeMap<String, Vec<String>> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut files = Vec::new();
    for directory in ["model", "ops", "snapshot", "recording"] {
        sources(&root.join(directory), &mut files);
    }
    let mut types: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for file in files {
        let text = fs::read_to_string(&file).unwrap();
        let mut is_deserialized = false;
        let mut lines = text.lines();
        while let Some(line) = lines.next() {
            let declared =
                ["pub struct ", "pub enum ", "pub type "].iter().find_map(|word| line.strip_prefix(word));
            let Some(declared) = declared else {
                // The derive attribute is above the type, perhaps with comments between them.
                is_deserialized =
                    line.contains("Deserialize") || is_deserialized && line.starts_with(['#', '/', ')']);
                continue;
            };
            let name = declared.split(|c: char| !c.is_alphanumeric()).next().unwrap();
            let is_recorded =
                is_deserialized || file.ends_with("recording/entry.rs") || line.starts_with("pub type");
            let body: Vec<_> = if line.ends_with('{') {
                // A variant with its fields on one line becomes several lines.
                let lines = lines.by_ref().take_while(|l| *l != "}");
                let split = |l: &str| {
                    if l.trim_start().starts_with(['/', '#']) || !l.contains(" { ") {
                        return l.to_owned();
                    }
                    l.replace(" { ", " {\n").replace(", ", ",\n").replace(" }", "\n}")
                };
                lines.flat_map(|l| split(l).lines().map(str::to_owned).collect::<Vec<_>>()).collect()
            } else {
                vec![declared.to_owned()]
            };
            if is_recorded {
                types.entry(name.to_owned()).or_default().extend(body);
            }
            is_deserialized = false;
        }
    }
    types
}

/// The text fields of `RecordingEntry` and of all types in it: the name of the type, and the name of the field in the file.
fn fields_with_text() -> BTreeSet<(String, String)> {
    let mut types = types();
    // A text, not a type with fields.
    types.remove("UntrustedText");
    let (mut visited, mut pending, mut fields) =
        (BTreeSet::new(), vec!["RecordingEntry".to_owned()], BTreeSet::new());
    while let Some(name) = pending.pop() {
        if !visited.insert(name.clone()) {
            continue;
        }
        let mut stored_name = None;
        let mut lines = types[&name].iter();
        while let Some(line) = lines.next() {
            let line = line.trim().trim_start_matches("pub ");
            if line == "#[serde(skip)]" {
                lines.next();
            }
            if let Some((_, rest)) = line.split_once("serde(rename = \"") {
                stored_name = rest.split('"').next();
            }
            if line.starts_with(['/', '#']) {
                continue;
            }
            let stored_name = stored_name.take();
            let Some((field, kind)) = line.split_once([':', '(']) else { continue };
            let field = stored_name.unwrap_or(field);
            for word in kind.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|w| !w.is_empty()) {
                if types.contains_key(word) {
                    pending.push(word.to_owned());
                } else if !IGNORED_TYPES.contains(&word) {
                    fields.insert((name.clone(), field.to_owned()));
                }
            }
        }
    }
    fields
}

#[test]
fn every_recorded_text_has_a_decision() {
    let decided: BTreeSet<&str> =
        [SEARCHED, REPLACED, OTHERS, &WORDS, &FILES, &SUMS, &PEOPLE].into_iter().flatten().copied().collect();
    let fields = fields_with_text();
    let undecided: Vec<_> = fields.iter().filter(|(_, field)| !decided.contains(field.as_str())).collect();
    assert!(
        undecided.is_empty(),
        "decide how to anonymise these fields: add each to a list here or in anonymiser.rs: {undecided:?}"
    );
    // A new field with a known name has a decision, but `Anonymiser` may not learn names from it: the stored list shows it.
    let all: Vec<_> = fields.iter().map(|(kind, field)| format!("{kind}.{field}")).collect();
    insta::assert_snapshot!(all.join("\n"));
    // Otherwise a later field with the same name would need no decision.
    let names: BTreeSet<&str> = fields.iter().map(|(_, field)| field.as_str()).collect();
    let unused: Vec<_> =
        [SEARCHED, REPLACED, OTHERS].concat().into_iter().filter(|f| !names.contains(f)).collect();
    assert!(unused.is_empty(), "remove these fields from the lists: {unused:?}");
}
