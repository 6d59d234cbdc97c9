//! The index of the pages, their links, and the files that they name.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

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
    let code = source("src") + &source("crates") + &source("tests");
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

/// The pages, and the documents outside `docs/`. The names are relative to that directory.
fn documents() -> Vec<(String, String)> {
    let others = [
        "../README.md",
        "../.github/CONTRIBUTING.md",
        "../.github/SECURITY.md",
        "../assets/lab/README.md",
        "../tests/hosts/README.md",
    ];
    pages().into_iter().chain(others.map(|name| (name.to_owned(), page(name)))).collect()
}

#[test]
fn links_have_existing_targets() {
    let mut checked = 0;
    for (name, text) in documents() {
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
fn runbooks_of_steps_exist() {
    let mut checked = 0;
    for file in ["../crates/diagnosis/src/advice/guide.rs", "../crates/diagnosis/assets/etcd-causes.toml"] {
        for rest in page(file).split("\"etcdtop/docs/").skip(1) {
            let target = rest.split('"').next().unwrap();
            let (name, heading) = target.split_once('#').unwrap_or((target, ""));
            let text = page(name);
            let mut headings = text.lines().filter_map(|line| line.strip_prefix("## "));
            assert!(heading.is_empty() || headings.any(|own| anchor(own) == heading), "{file}: {target}");
            checked += 1;
        }
    }
    assert!(checked > 10, "only {checked} links");
}

const SOURCE_DIRECTORIES: [&str; 9] =
    [".ci", ".github", "assets", "crates", "docs", "packaging", "src", "tests", "tools"];

fn add_paths(path: PathBuf, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(&path).into_iter().flatten() {
        add_paths(entry.unwrap().path(), found);
    }
    found.push(path);
}

/// Returns whether a code span names a Rust file, or a path that starts with a source directory or a module.
fn is_source_path(span: &str) -> bool {
    let is_path = span.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c));
    if !is_path || span.starts_with('/') || span.contains("NAME") {
        return false;
    }
    if Path::new(span).extension().is_some_and(|extension| extension == "rs") {
        return true;
    }
    let Some((first, _)) = span.split_once('/') else { return false };
    SOURCE_DIRECTORIES.contains(&first)
        || crate::code::modules::source_directories()
            .iter()
            .any(|src| src.join(format!("{first}.rs")).exists())
}

/// A document can leave out the start of a path, such as `src/`.
fn missing_paths<'a>(text: &'a str, existing: &[PathBuf]) -> Vec<&'a str> {
    let spans = text.lines().flat_map(|line| line.split('`').skip(1).step_by(2));
    spans.filter(|span| is_source_path(span) && !existing.iter().any(|path| path.ends_with(span))).collect()
}

#[test]
fn named_source_files_exist() {
    let mut existing = Vec::new();
    for name in SOURCE_DIRECTORIES {
        add_paths(directory().with_file_name(name), &mut existing);
    }
    for (name, text) in documents() {
        let missing = missing_paths(&text, &existing);
        assert!(missing.is_empty(), "docs/{name}: these paths do not exist: {missing:?}");
    }
    let text = "`diagnose/merge.rs`, `incident/merge.rs`, `ops/gone/`, `tools/gone`, `member/snap/db`";
    assert_eq!(missing_paths(text, &existing), ["diagnose/merge.rs", "ops/gone/", "tools/gone"]);
}

#[test]
fn each_screenshot_is_on_a_page() {
    let all: String = documents().into_iter().map(|(_, text)| text).collect();
    for file in std::fs::read_dir(directory().join("../screenshots")).unwrap() {
        let name = file.unwrap().file_name().into_string().unwrap();
        assert!(all.contains(&format!("screenshots/{name})")), "no page shows screenshots/{name}: remove it");
    }
}
