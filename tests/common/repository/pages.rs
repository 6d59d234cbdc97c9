//! Reads the pages in `docs/`.

use std::fs;
use std::path::{Path, PathBuf};

pub fn directory() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("docs")
}

/// The pages by their paths below `docs/`, such as `runbooks/triage.md`.
pub fn pages() -> Vec<(String, String)> {
    let mut found = Vec::new();
    add_pages(&directory(), &mut found);
    found.sort();
    assert!(found.len() >= 10, "{found:?}");
    found
}

fn add_pages(below: &Path, found: &mut Vec<(String, String)>) {
    for entry in fs::read_dir(below).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            add_pages(&path, found);
        } else if path.extension().is_some_and(|e| e == "md") {
            let name = path.strip_prefix(directory()).unwrap().to_str().unwrap().to_owned();
            found.push((name, fs::read_to_string(&path).unwrap()));
        }
    }
}

pub fn page(name: &str) -> String {
    fs::read_to_string(directory().join(name)).unwrap()
}
