//! Checks the man pages with groff.

use std::fs;
use std::process::Command;

use crate::common::repository::man_pages::pages;
use crate::common::run::output_text;
use crate::support::tools::tool;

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
