//! Generates the man pages.

use std::fs;

use super::name;
use crate::common::clean_command;
use crate::common::run::{program, run_successfully};

pub fn pages() -> Vec<(String, String)> {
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
