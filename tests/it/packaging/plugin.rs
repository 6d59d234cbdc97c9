//! The kubectl plugin: `kubectl etcdtop` runs the same program.

use std::path::Path;

use crate::common::clean_command;
use crate::common::run::{install_plugin, output_text, program, run_successfully};

#[test]
fn help_of_the_plugin_names_kubectl() {
    let directory = install_plugin();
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
    let directory = install_plugin();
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
