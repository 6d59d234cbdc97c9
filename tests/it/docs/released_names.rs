//! Each command, flag, JSON field and metric of a release still exists.
//! The fields and the metrics come from the manual, which `tests/clusters/docs/fields.rs` compares with real output.

use std::collections::BTreeSet;

use etcdtop::cli::Cli;
use itertools::Itertools;

use crate::common::repository::pages::{page, quoted_names, table};
use crate::common::repository::{files, read, root};

const DIRECTORY: &str = "tests/data/released-names";

fn add_command(command: &clap::Command, path: &str, names: &mut BTreeSet<String>) {
    names.insert(format!("command {path}"));
    for flag in command.get_arguments() {
        // A command hides the global flags that it refuses. The other hidden flags are those of etcd's own tools.
        if flag.is_hide_set() && flag.is_global_set() && path != "etcdtop" {
            continue;
        }
        // `endpoint` takes its subcommands as values.
        if flag.is_positional() {
            let values = flag.get_possible_values();
            names.extend(values.iter().map(|value| format!("command {path} {}", value.get_name())));
        }
        let longs = flag.get_long().into_iter().chain(flag.get_all_aliases().unwrap_or_default());
        names.extend(longs.map(|long| format!("flag {path} --{long}")));
        names.extend(flag.get_short().map(|short| format!("flag {path} -{short}")));
    }
    for below in command.get_subcommands() {
        names.extend(below.get_all_aliases().map(|alias| format!("command {path} {alias}")));
        add_command(below, &format!("{path} {}", below.get_name()), names);
    }
}

fn current_names() -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    add_command(&Cli::grammar(), "etcdtop", &mut names);
    for line in page("reference/json.md").lines() {
        let Some(document) = line.strip_prefix("<!-- fields: ") else { continue };
        let document = document.trim_end_matches(" -->");
        for row in table(&format!("fields: {document}")) {
            names.extend(quoted_names(&row[0]).map(|field| format!("json {document} {field}")));
        }
    }
    let manual = page("guides/automation.md");
    let common_labels = manual.lines().find(|line| line.starts_with("The metrics have the labels")).unwrap();
    names.extend(quoted_names(common_labels).map(|label| format!("metric * {label}")));
    for row in table("metrics") {
        let metric = quoted_names(&row[0]).next().unwrap();
        let labels = row.get(2).into_iter().flat_map(|cell| quoted_names(cell));
        names.extend(labels.map(|label| format!("metric {metric} {label}")));
        names.insert(format!("metric {metric}"));
    }
    names
}

/// `STORE_NAMES=1` writes the list of this version.
#[test]
fn each_released_name_still_exists() {
    let current = current_names();
    if std::env::var_os("STORE_NAMES").is_some() {
        let file = root().join(DIRECTORY).join(concat!(env!("CARGO_PKG_VERSION"), ".txt"));
        std::fs::write(file, current.iter().join("\n") + "\n").unwrap();
    }
    for file in files(DIRECTORY) {
        let released = read(&file);
        let kinds = released.lines().filter_map(|line| line.split(' ').next()).dedup().collect_vec();
        assert_eq!(kinds, ["command", "flag", "json", "metric"]);
        let missing = released.lines().filter(|name| !current.contains(*name)).collect_vec();
        assert!(
            missing.is_empty(),
            "{missing:#?} of {} no longer exist. Keep them, or add an upgrade step to CHANGELOG.md and remove them from the list",
            file.display()
        );
    }
}
