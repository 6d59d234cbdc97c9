//! Reads the files of the repository.

pub mod blocks;
pub mod man_pages;
pub mod pages;
pub mod units;
pub mod words;

use std::fs;
use std::path::{Path, PathBuf};

use etcdtop::cli::Cli;

pub fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

pub fn read(path: impl AsRef<Path>) -> String {
    let path = root().join(path);
    fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

/// The files in a directory of the repository, sorted by name.
pub fn files(directory: &str) -> Vec<PathBuf> {
    let mut found: Vec<_> = fs::read_dir(root().join(directory))
        .unwrap()
        .map(|e| e.unwrap().path())
        .filter(|p| p.is_file())
        .collect();
    found.sort();
    assert!(!found.is_empty(), "{directory} is empty");
    found
}

pub fn name(path: &Path) -> &str {
    path.file_name().unwrap().to_str().unwrap()
}

/// Parses the arguments of a command line with the grammar of etcdtop.
pub fn understood(args: &[String]) -> Result<(), String> {
    let line = std::iter::once("etcdtop".to_owned()).chain(args.iter().cloned());
    Cli::grammar().try_get_matches_from(line).map(drop).map_err(|e| e.to_string())
}

/// Panics if a command line does not parse. Each line has a name for the error message.
pub fn all_understood(lines: &[(String, Vec<String>)]) {
    let wrong: Vec<_> = lines
        .iter()
        .filter_map(|(of, args)| {
            understood(args).err().map(|e| format!("{of}: etcdtop {}\n{e}", args.join(" ")))
        })
        .collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// The value of a flag in a command line, as `--flag value` or `--flag=value`.
pub fn flag<'a>(args: &'a [String], name: &str) -> Option<&'a str> {
    let at = args.iter().position(|a| a == name || a.starts_with(&format!("{name}=")))?;
    args[at].split_once('=').map(|(_, value)| value).or_else(|| args.get(at + 1).map(String::as_str))
}

/// Seconds of a duration as etcdtop and systemd write them.
pub fn seconds(text: &str) -> u64 {
    let digits = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let number: u64 = text[..digits].parse().unwrap_or_else(|_| panic!("{text:?} is not a duration"));
    match &text[digits..] {
        "" | "s" => number,
        "m" | "min" => number * 60,
        "h" => number * 3600,
        unit => panic!("{text:?}: unknown unit {unit}"),
    }
}

/// Whether etcdtop knows this `ETCDTOP_...` variable.
pub fn is_setting(variable: &str) -> bool {
    variable.starts_with("ETCDTOP_")
        && etcdtop::config::check_variables([variable.to_owned()]).is_ok_and(|warnings| warnings.is_empty())
}
