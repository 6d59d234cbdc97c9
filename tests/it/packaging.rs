//! Tests for everything that installs or runs etcdtop: man pages, kubectl plugin, systemd units, manifests and image.
//! Each command line in these files must parse.

mod hosts;
mod image;
mod man;
mod manifests;
mod plugin;
mod units;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use etcdtop::cli::Cli;
use etcdtop::host::binaries::cache_directory;

use crate::support::require_ignored;

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

fn read(path: impl AsRef<Path>) -> String {
    let path = root().join(path);
    fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

/// The files in a directory of the repository, sorted by name.
fn files(directory: &str) -> Vec<PathBuf> {
    let mut found: Vec<_> = fs::read_dir(root().join(directory))
        .unwrap()
        .map(|e| e.unwrap().path())
        .filter(|p| p.is_file())
        .collect();
    found.sort();
    assert!(!found.is_empty(), "{directory} is empty");
    found
}

fn name(path: &Path) -> &str {
    path.file_name().unwrap().to_str().unwrap()
}

/// Searches for a program in `PATH`.
fn in_path(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|directory| directory.join(program)).find(|p| p.is_file())
}

/// A program from the cache of `tools/scripts/fetch-tools`, or else from `PATH`.
pub fn tool(program: &str) -> PathBuf {
    require_ignored(program);
    let fetched = cache_directory().join(program).join("bin").join(program);
    if fetched.is_file() {
        return fetched;
    }
    in_path(program).unwrap_or_else(|| {
        panic!("{program} is missing: install it with tools/scripts/fetch-tools {program}")
    })
}

/// Runs a command and returns its standard output. Panics with the output if it fails.
pub fn run_successfully(command: &mut Command) -> String {
    let output = command.output().unwrap_or_else(|e| panic!("{command:?}: {e}"));
    assert!(output.status.success(), "{command:?}: {}\n{}", output.status, output_text(&output));
    String::from_utf8(output.stdout).unwrap()
}

fn output_text(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

/// Parses the arguments of a command line with the grammar of etcdtop.
fn understood(args: &[String]) -> Result<(), String> {
    let line = std::iter::once("etcdtop".to_owned()).chain(args.iter().cloned());
    Cli::grammar().try_get_matches_from(line).map(drop).map_err(|e| e.to_string())
}

/// Panics if a command line does not parse. Each line has a name for the error message.
fn all_understood(lines: &[(String, Vec<String>)]) {
    let wrong: Vec<_> = lines
        .iter()
        .filter_map(|(of, args)| {
            understood(args).err().map(|e| format!("{of}: etcdtop {}\n{e}", args.join(" ")))
        })
        .collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// The value of a flag in a command line, as `--flag value` or `--flag=value`.
fn flag<'a>(args: &'a [String], name: &str) -> Option<&'a str> {
    let at = args.iter().position(|a| a == name || a.starts_with(&format!("{name}=")))?;
    args[at].split_once('=').map(|(_, value)| value).or_else(|| args.get(at + 1).map(String::as_str))
}

/// Seconds of a duration as etcdtop and systemd write them.
fn seconds(text: &str) -> u64 {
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
fn is_setting(variable: &str) -> bool {
    variable.starts_with("ETCDTOP_")
        && etcdtop::config::check_variables([variable.to_owned()]).is_ok_and(|warnings| warnings.is_empty())
}

#[test]
fn invalid_command_lines_fail_the_check() {
    let words = |line: &str| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
    understood(&words("snapshot save --verify full")).unwrap();
    assert!(understood(&words("snapshot save --verify some")).is_err());
    assert!(understood(&words("snapshot save --bogus")).is_err());
    assert_eq!(flag(&words("x --timeout 1h"), "--timeout"), Some("1h"));
    assert_eq!(flag(&words("x --timeout=65min y"), "--timeout"), Some("65min"));
    assert_eq!((seconds("1h"), seconds("65min"), seconds("90")), (3600, 3900, 90));
    assert!(is_setting("ETCDTOP_SNAPSHOT_DIR") && !is_setting("ETCDTOP_SNAPSHOT_DIRECTORY"));
}

/// Each packaging file is on the install pages, and each file on these pages exists.
#[test]
fn install_pages_name_existing_files() {
    for (page, directories) in [
        ("docs/start/install.md", &["assets/kubectl"][..]),
        ("docs/start/kubernetes.md", &["assets/kubernetes/base", "assets/kubernetes/secret"]),
        ("docs/guides/automation.md", &["assets/systemd", "assets/cron"]),
        ("docs/guides/prometheus-setup.md", &["assets/prometheus"]),
    ] {
        let text = read(page);
        for file in directories.iter().flat_map(|directory| files(directory)) {
            assert!(text.contains(name(&file)), "{page} does not name {}", file.display());
        }
        for word in text.split(|c: char| c.is_whitespace() || "`()[],;".contains(c)) {
            let is_path = ["assets/", "tools/scripts/", "packaging/", "docs/"]
                .iter()
                .any(|directory| word.starts_with(directory));
            assert!(
                !is_path || root().join(word.trim_end_matches(['.', ':'])).exists(),
                "{word} does not exist"
            );
        }
    }
    assert!(
        read("README.md").contains("docs/start/install.md"),
        "README.md has no link to docs/start/install.md"
    );
}
