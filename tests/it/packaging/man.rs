//! The man pages.

use std::fs;
use std::process::Command;

use super::{name, output_text, run_successfully, tool};
use crate::support::clean_command;
use crate::support::cluster::program;

fn pages() -> Vec<(String, String)> {
    let directory = tempfile::tempdir().unwrap();
    run_successfully(clean_command(program()).arg("man").arg("--dir").arg(directory.path().join("new")));
    let mut found: Vec<_> = fs::read_dir(directory.path().join("new"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .map(|path| (name(&path).to_owned(), fs::read_to_string(&path).unwrap()))
        .collect();
    found.sort();
    found
}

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

/// The warnings of groff, and the formatted page.
fn groff(page: &str) -> (String, String) {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(file.path(), page).unwrap();
    let output = Command::new(tool("groff"))
        .args(["-man", "-Tutf8", "-ww", "-K", "utf8", "-P-cbou"])
        .arg(file.path())
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", output_text(&output));
    (
        String::from_utf8_lossy(&output.stderr).into_owned(),
        String::from_utf8_lossy(&output.stdout).into_owned(),
    )
}

#[test]
#[ignore = "make test-all: groff"]
fn groff_accepts_each_man_page() {
    for (name, page) in pages() {
        let (warnings, text) = groff(&page);
        assert!(warnings.is_empty(), "{name}: {warnings}");
        assert!(text.contains("130, 143") || text.contains("critical"), "{name}:\n{text}");
    }
    assert!(
        !groff(".TH X 1\n.SH NAME\nx\n.NOSUCHMACRO\n").0.is_empty(),
        "groff does not report an unknown macro"
    );
}
