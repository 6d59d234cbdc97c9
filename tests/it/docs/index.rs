//! The index of the pages, and links between them.

use std::collections::HashSet;

use crate::common::repository::pages::{directory, page, pages};

#[test]
fn each_page_is_in_the_index() {
    let index = page("README.md");
    for (name, _) in pages() {
        assert!(
            name == "README.md" || index.contains(&format!("]({name})")),
            "docs/README.md does not name {name}"
        );
    }
    assert!(page("../README.md").contains("(docs/README.md)"), "README.md has no link to docs/README.md");
}

/// Each row of the table in the security page names the tests that check it.
#[test]
fn security_claims_name_tests_that_exist() {
    let source = |below: &str| {
        let files = crate::code::modules::sources(&directory().join("..").join(below)).into_iter();
        files.map(|f| std::fs::read_to_string(f).unwrap()).collect::<String>()
    };
    let code = source("src") + &source("tests");
    let functions: HashSet<_> = code
        .lines()
        .filter_map(|line| line.strip_suffix("() {")?.rsplit_once("fn "))
        .map(|(_, name)| name)
        .collect();
    let page = page("guides/security.md");
    let claims = page.lines().filter(|l| l.starts_with("| ") && !l.ends_with("| tests |"));
    let mut checked = 0;
    for claim in claims {
        let tests: Vec<_> = claim.rsplit('|').nth(1).unwrap().split('`').skip(1).step_by(2).collect();
        assert!(!tests.is_empty(), "no test shows this: {claim}");
        for test in tests {
            assert!(functions.contains(test), "docs/guides/security.md: there is no test {test}");
            checked += 1;
        }
    }
    assert!(checked > 10, "only {checked} tests");
}

/// The anchor of a heading on GitHub.
fn anchor(heading: &str) -> String {
    let kept = heading.chars().filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
    kept.collect::<String>().to_lowercase().replace(' ', "-")
}

#[test]
fn links_have_existing_targets() {
    let mut checked = 0;
    let readme = ("../README.md".to_owned(), page("../README.md"));
    for (name, text) in pages().into_iter().chain([readme]) {
        for (at, _) in text.match_indices("](") {
            let target = text[at + 2..].split(')').next().unwrap();
            if target.starts_with("http") {
                continue;
            }
            checked += 1;
            let (file, heading) = target.split_once('#').unwrap_or((target, ""));
            let page = directory().join(&name);
            let path = if file.is_empty() { page } else { page.parent().unwrap().join(file) };
            assert!(path.exists(), "docs/{name}: {target} does not exist");
            if !heading.is_empty() {
                let target_page = std::fs::read_to_string(&path).unwrap();
                let found = target_page
                    .lines()
                    .filter(|l| l.starts_with('#'))
                    .any(|l| anchor(l.trim_start_matches('#').trim()) == heading);
                assert!(found, "docs/{name}: no heading for {target}");
            }
        }
    }
    assert!(checked > 30, "only {checked} links");
    assert_eq!(anchor("The members' data differs"), "the-members-data-differs");
}

#[test]
fn each_screenshot_is_on_a_page() {
    let all: String = pages().into_iter().map(|(_, text)| text).chain([page("../README.md")]).collect();
    for file in std::fs::read_dir(directory().join("../screenshots")).unwrap() {
        let name = file.unwrap().file_name().into_string().unwrap();
        assert!(all.contains(&format!("screenshots/{name})")), "no page shows screenshots/{name}: remove it");
    }
}
