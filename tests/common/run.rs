//! Runs etcdtop and other programs without a terminal.

use std::io::BufRead;
use std::io::Read;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::Command;
use std::process::Output;
use std::process::Stdio;

use etcdtop::dashboard::state::Message;
use serde_json::Value;
use tempfile::TempDir;

use super::clean_command;
use super::clock::slow_clock;
use super::repository::root;

pub fn program() -> PathBuf {
    PathBuf::from(env!("CARGO_BIN_EXE_etcdtop"))
}

pub struct RunOutput {
    pub code: i32,
    pub out: String,
    pub err: String,
}

impl RunOutput {
    pub fn all(&self) -> String {
        format!("exit {}\n--- stdout\n{}\n--- stderr\n{}", self.code, self.out, self.err)
    }
}

/// Runs etcdtop without a terminal and without the configuration of this machine.
pub fn run(args: &[&str]) -> RunOutput {
    run_with(args, &[])
}

/// Like [`run`], with a [`slow_clock`]. For tests that expect no member to be slow.
pub fn run_with_slow_clock(args: &[&str]) -> RunOutput {
    run_with(args, &[slow_clock()])
}

pub fn run_with(args: &[&str], env: &[(&str, &str)]) -> RunOutput {
    let mut command = clean_command(program());
    let output = command.args(args).envs(env.iter().copied()).stdin(Stdio::null()).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    RunOutput { code: output.status.code().unwrap_or(-1), out: text(output.stdout), err: text(output.stderr) }
}

/// Like [`run`], for async tests: the fake servers of the test continue to run.
pub async fn run_blocking(args: &[&str]) -> RunOutput {
    let args: Vec<String> = args.iter().map(|a| (*a).to_owned()).collect();
    tokio::task::spawn_blocking(move || run(&args.iter().map(String::as_str).collect::<Vec<_>>()))
        .await
        .unwrap()
}

/// Parses standard output as one JSON document.
pub fn json(output: &RunOutput) -> Value {
    serde_json::from_str(&output.out).unwrap_or_else(|e| panic!("{e}: {}", output.all()))
}

/// Runs a command and returns its standard output. Panics with the output if it fails.
pub fn run_successfully(command: &mut Command) -> String {
    let output = command.output().unwrap_or_else(|e| panic!("{command:?}: {e}"));
    assert!(output.status.success(), "{command:?}: {}\n{}", output.status, output_text(&output));
    String::from_utf8(output.stdout).unwrap()
}

pub fn output_text(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

/// Creates a directory with the plugin files.
pub fn installed() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    symlink(program(), directory.path().join("kubectl-etcdtop")).unwrap();
    let script = "kubectl_complete-etcdtop";
    symlink(root().join("assets/kubectl").join(script), directory.path().join(script)).unwrap();
    directory
}

pub fn etcdtop(args: &[&str]) -> Command {
    let mut command = clean_command(program());
    command.args(args).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}
