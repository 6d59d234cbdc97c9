//! The kubectl plugin: `kubectl etcdtop` runs the same program, and has completions.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use super::{output_text, root, run_successfully, tool};
use crate::support::clean_command;
use crate::support::cluster::program;

/// Creates a directory with the plugin files.
fn installed() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    symlink(program(), directory.path().join("kubectl-etcdtop")).unwrap();
    let script = "kubectl_complete-etcdtop";
    symlink(root().join("assets/kubectl").join(script), directory.path().join(script)).unwrap();
    directory
}

/// A command with this directory at the start of its `PATH`.
fn with_path(program: &Path, directory: &Path) -> Command {
    let mut command = clean_command(program);
    let rest = std::env::var_os("PATH").unwrap_or_default();
    let path = std::iter::once(directory.to_owned()).chain(std::env::split_paths(&rest));
    command.env("PATH", std::env::join_paths(path).unwrap()).env("HOME", directory).env_remove("KUBECONFIG");
    command
}

#[test]
fn help_of_the_plugin_names_kubectl() {
    let directory = installed();
    let plugin = directory.path().join("kubectl-etcdtop");
    let help = run_successfully(clean_command(&plugin).args(["snapshot", "save", "--help"]));
    assert!(help.contains("Usage: kubectl etcdtop snapshot save"), "{help}");
    let help = run_successfully(clean_command(&plugin).arg("--help"));
    assert!(help.contains("`kubectl etcdtop config show`"), "{help}");
    let wrong = clean_command(&plugin).args(["snapshot", "bogus"]).output().unwrap();
    assert_eq!(wrong.status.code(), Some(2), "{}", output_text(&wrong));
    assert!(output_text(&wrong).contains("Usage: kubectl etcdtop snapshot"), "{}", output_text(&wrong));
    let help = run_successfully(clean_command(program()).arg("--help"));
    assert!(!help.contains("kubectl"), "{help}");
}

#[test]
fn plugin_output_matches_etcdtop() {
    let directory = installed();
    let plugin = directory.path().join("kubectl-etcdtop");
    for args in [&["--version"][..], &["completions", "bash"], &["man"], &["lab", "--list"]] {
        assert_eq!(
            run_successfully(clean_command(&plugin).args(args)),
            run_successfully(clean_command(program()).args(args)),
            "{args:?}"
        );
    }
    for args in [&["status", "--bogus"][..], &["health", "--bogus"], &["snapshot", "verify", "/nonexistent"]]
    {
        let code = |p: &Path| clean_command(p).args(args).output().unwrap().status.code();
        assert_eq!(code(&plugin), code(&program()), "{args:?}");
    }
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
    let directory = installed();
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
    let (directory, kubectl) = (installed(), tool("kubectl"));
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
