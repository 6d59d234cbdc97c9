//! kubectl finds the plugin and its completions.

use std::path::Path;
use std::process::Command;

use crate::common::clean_command;
use crate::common::run::{install_plugin, run_successfully};
use crate::support::tools::tool;

/// A command with this directory at the start of its `PATH`.
fn with_path(program: &Path, directory: &Path) -> Command {
    let mut command = clean_command(program);
    let rest = std::env::var_os("PATH").unwrap_or_default();
    let path = std::iter::once(directory.to_owned()).chain(std::env::split_paths(&rest));
    command.env("PATH", std::env::join_paths(path).unwrap()).env("HOME", directory).env_remove("KUBECONFIG");
    command
}

/// The output of the completion script: candidates and directive.
fn candidates(directory: &Path, typed: &[&str]) -> (Vec<String>, String) {
    let out = run_successfully(with_path(&directory.join("kubectl_complete-etcdtop"), directory).args(typed));
    let mut lines: Vec<_> = out.lines().map(str::to_owned).collect();
    let last = lines.pop().unwrap();
    (lines, last)
}

#[test]
fn kubectl_gets_completions() {
    let directory = install_plugin();
    let complete = |typed: &[&str]| candidates(directory.path(), typed);
    assert_eq!(complete(&["sta"]), (vec!["status".into()], ":4".into()));
    let (commands, _) = complete(&["snapshot", ""]);
    assert!(["save", "prune", "restore"].iter().all(|c| commands.contains(&(*c).into())), "{commands:?}");
    assert!(!commands.iter().any(|c| c.starts_with('-')), "{commands:?}");
    assert_eq!(
        complete(&["snapshot", "save", "--verify", "f"]),
        (vec!["fast".into(), "full".into()], ":4".into())
    );
    assert!(complete(&["snapshot", "save", "--ver"]).0.contains(&"--verify".into()));
    // The shell completes file names.
    assert_eq!(complete(&["--cacert", ""]), (vec![], ":0".into()));
    assert_eq!(complete(&["snapshot", "verify", ""]), (vec![], ":0".into()));
    // The typed text is not executed.
    assert_eq!(complete(&["$(touch${IFS}x)"]).0, Vec::<String>::new());
    assert_eq!(complete(&[]).1, ":4");
}

#[test]
#[ignore = "make test-all: kubectl"]
fn kubectl_runs_the_plugin() {
    let (directory, kubectl) = (install_plugin(), tool("kubectl"));
    let version = run_successfully(with_path(&kubectl, directory.path()).args(["etcdtop", "--version"]));
    assert_eq!(version, format!("etcdtop {}\n", env!("CARGO_PKG_VERSION")));
    let words = run_successfully(with_path(&kubectl, directory.path()).args([
        "__complete",
        "etcdtop",
        "snapshot",
        "sa",
    ]));
    assert_eq!(words.lines().collect::<Vec<_>>(), ["save", ":4"]);
}
