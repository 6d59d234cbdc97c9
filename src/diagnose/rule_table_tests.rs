//! Checks that apply to each entry in the table of rules.

use std::collections::BTreeSet;

use super::RULE_GROUPS;

/// Runs the other tests of the rules again, and reads from their output which rules had a finding.
#[test]
fn each_rule_is_triggered_by_a_test() {
    let other_tests = std::process::Command::new(std::env::current_exe().unwrap())
        .args([
            "diagnose::",
            "ui::tests::keys::",
            "--skip",
            "each_rule_is_triggered_by_a_test",
            "--show-output",
        ])
        .output()
        .unwrap();
    assert!(other_tests.status.success(), "another test of the rules has failed");
    let output = String::from_utf8_lossy(&other_tests.stdout);
    let mut names = BTreeSet::new();
    for rule in RULE_GROUPS.iter().flat_map(|f| f.rules) {
        assert!(names.insert(rule.name), "two rules have the name {}", rule.name);
        assert!(
            output.contains(&format!("triggered {};", rule.name)),
            "no test triggers {}: add one to src/diagnose/tests.rs",
            rule.name
        );
        for (what, text) in [("when", rule.when), ("from", rule.from), ("meaning", rule.meaning)] {
            assert!(!text.is_empty(), "{}: `{what}` is empty", rule.name);
        }
    }
}
