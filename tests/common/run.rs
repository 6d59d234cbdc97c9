//! Runs etcdtop and other programs without a terminal.

use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::sync::mpsc;

use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

use super::clock::slow_clock;
use super::process::send;
use super::repository::root;
use super::{clean_command, wait_for, wait_timeout};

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
    let child = etcdtop(args).envs(env.iter().copied()).spawn().unwrap();
    let pid = i32::try_from(child.id()).unwrap();
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || sender.send(child.wait_with_output().unwrap()));
    let Ok(output) = receiver.recv_timeout(wait_timeout()) else {
        send(pid, Signal::KILL);
        let output = receiver.recv_timeout(wait_timeout()).map(|output| output_text(&output));
        panic!("timed out waiting for etcdtop {args:?} to exit:\n{}", output.unwrap_or_default());
    };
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
pub fn install_plugin() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    symlink(program(), directory.path().join("kubectl-etcdtop")).unwrap();
    let script = "kubectl_complete-etcdtop";
    symlink(root().join("assets/kubectl").join(script), directory.path().join(script)).unwrap();
    directory
}

/// Returns a command like that of [`run`], with pipes for its output.
pub fn etcdtop(args: &[&str]) -> Command {
    let mut command = clean_command(program());
    command.args(args).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Returns the exit code and the error output.
pub fn wait_for_exit(mut child: Child) -> (Option<i32>, String) {
    wait_for("etcdtop to exit", || child.try_wait().unwrap());
    let output = child.wait_with_output().unwrap();
    (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
}
