//! The man pages.

use crate::common::clean_command;
use crate::common::repository::man_pages::pages;
use crate::common::run::{output_text, program, run_successfully};

/// The text of a section, unformatted.
fn section<'a>(page: &'a str, heading: &str) -> &'a str {
    // A heading with spaces is in quotes.
    let start = [format!(".SH \"{heading}\"\n"), format!(".SH {heading}\n")]
        .iter()
        .find_map(|line| page.find(line.as_str()).map(|at| at + line.len()))
        .unwrap_or_else(|| panic!("no {heading} in:\n{page}"));
    page[start..].split("\n.SH ").next().unwrap()
}

#[test]
fn each_man_page_has_its_sections() {
    let pages = pages();
    for expected in ["etcdtop.1", "etcdtop-health.1", "etcdtop-snapshot-save.1", "etcdtop-move-leader.1"] {
        assert!(pages.iter().any(|(name, _)| name == expected), "{expected} is missing");
    }
    for (name, page) in &pages {
        assert!(page.contains(&format!(".TH {} 1 ", name.trim_end_matches(".1"))), "{name}:\n{page}");
        for heading in ["NAME", "SYNOPSIS", "DESCRIPTION", "SEE ALSO"] {
            assert!(!section(page, heading).trim().is_empty(), "{name}: {heading} is empty");
        }
        let status = section(page, "EXIT STATUS");
        let plugin =
            ["etcdtop-health.1", "etcdtop-diagnose.1", "etcdtop-upgrade-check.1"].contains(&name.as_str());
        let codes: &[&str] =
            if plugin { &["0", "1", "2", "3"] } else { &["0", "1", "2", "3", "4", "5", "130, 143"] };
        for code in codes {
            assert!(
                status.contains(&format!("\\fB{code}\\fR\n")),
                "{name}: no exit code {code} in:\n{status}"
            );
        }
        assert_eq!(
            plugin,
            status.contains("critical") && !status.contains("unknown: check"),
            "{name}:\n{status}"
        );
        let files = section(page, "FILES");
        for file in ["$XDG_STATE_HOME/etcdtop/CLUSTER.jsonl", "$XDG_CONFIG_HOME/etcdtop/config.toml"] {
            assert!(files.contains(&file.replace('-', "\\-")), "{name}: no {file} in:\n{files}");
        }
        // Global flags are only in the main page.
        assert_eq!(page.contains("\\-\\-keepalive\\-time"), name == "etcdtop.1", "{name}");
    }
}

#[test]
fn man_without_a_directory_prints_the_main_page() {
    let page = run_successfully(clean_command(program()).arg("man"));
    assert!(pages().contains(&("etcdtop.1".into(), page)));
}

/// Not wrong usage, so the exit code is 1.
#[test]
fn man_with_an_invalid_directory_fails() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let output = clean_command(program()).arg("man").arg("--dir").arg(file.path()).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{}", output_text(&output));
    assert!(output_text(&output).contains(file.path().to_str().unwrap()), "{}", output_text(&output));
}
