//! Runs etcdtop like cron: without a terminal, and with a separate environment and journal for each test.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use serde_json::Value;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

use super::clean_command;
use super::clock::slow_clock;
use super::run::{RunOutput, program};

/// Why the output of a program cannot be written.
#[derive(Clone, Copy, Debug)]
pub enum BrokenOutput {
    /// Both streams go to a full disk.
    FullDisk,
    /// Both streams go to a closed pipe.
    Closed,
}

/// A program whose output goes to a full pipe that is not read.
pub struct UnreadProgram {
    pub child: Child,
    pub reader: std::io::PipeReader,
    /// The number of bytes that were in the pipe before the program started.
    pub filled: usize,
}

/// A directory for the journal and snapshots of etcdtop, and the endpoints of its cluster.
pub struct JobHost {
    directory: TempDir,
    endpoints: String,
    variables: Vec<(&'static str, &'static str)>,
}

impl JobHost {
    pub fn new(endpoints: impl Into<String>) -> Self {
        Self { directory: tempfile::tempdir().unwrap(), endpoints: endpoints.into(), variables: Vec::new() }
    }

    /// For a result that etcdtop gives only within a time limit. See [`slow_clock`].
    pub fn with_slow_clock(self) -> Self {
        Self { variables: vec![slow_clock()], ..self }
    }

    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// A command as etcdtop prints it in a run of this job.
    pub fn printed_command(&self, arguments: &str) -> String {
        format!("etcdtop --endpoints={} {arguments}", self.endpoints)
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::from(clean_command(program()));
        command
            .args(args)
            .env("XDG_STATE_HOME", self.directory().join("state"))
            .env("XDG_DATA_HOME", self.directory().join("data"))
            // etcdtop must use no colors without a terminal, even if TERM has them.
            .env("TERM", "xterm-256color")
            .envs(self.variables.iter().copied())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        if !self.endpoints.is_empty() && !args.contains(&"--endpoints") {
            command.args(["--endpoints", &self.endpoints]);
        }
        command
    }

    pub async fn run(&self, args: &[&str]) -> RunOutput {
        let output = tokio::time::timeout(super::wait_timeout(), self.command(args).output()).await;
        let output = output.unwrap_or_else(|_| panic!("timed out waiting for etcdtop {args:?}")).unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        let code = output.status.code().unwrap_or(-1);
        let output = RunOutput { code, out: text(output.stdout), err: text(output.stderr) };
        for stream in [&output.out, &output.err] {
            assert!(
                !stream.contains(['\x1b', '\r']),
                "escape sequences without a terminal: {}",
                output.all()
            );
        }
        output
    }

    /// Runs a command and checks that it exits with `code`.
    pub async fn expect_exit(&self, code: i32, args: &[&str]) -> RunOutput {
        let output = self.run(args).await;
        assert_eq!(output.code, code, "etcdtop {args:?}: {}", output.all());
        output
    }

    /// Runs a command with broken output. Returns its exit code and the outcome in its journal.
    pub async fn run_with_broken_output(&self, args: &[&str], broken: BrokenOutput) -> (i32, String) {
        let mut command = self.command(args);
        let before = self.journal().len();
        let mut reader = None;
        match broken {
            BrokenOutput::FullDisk => {
                let full = || std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
                command.stdout(full()).stderr(full());
            }
            BrokenOutput::Closed => {
                let (pipe_reader, pipe_writer) = std::io::pipe().unwrap();
                command.stdout(pipe_writer.try_clone().unwrap()).stderr(pipe_writer);
                reader = Some(pipe_reader);
            }
        }
        let mut child = command.spawn().unwrap();
        drop(command);
        drop(reader);
        let code = child.wait().await.unwrap().code().unwrap_or(-1);
        assert!(self.journal().len() > before, "the journal has no new entry");
        (code, self.last_outcome())
    }

    /// Starts a command whose output is not read.
    pub fn start_unread(&self, args: &[&str]) -> UnreadProgram {
        let (reader, mut writer) = std::io::pipe().unwrap();
        let flags = rustix::fs::fcntl_getfl(&writer).unwrap();
        rustix::fs::fcntl_setfl(&writer, flags | rustix::fs::OFlags::NONBLOCK).unwrap();
        let mut filled = 0;
        while let Ok(more) = std::io::Write::write(&mut writer, &[b' '; 1024]) {
            filled += more;
        }
        rustix::fs::fcntl_setfl(&writer, flags).unwrap();
        let mut command = self.command(args);
        let child = command.stdout(writer.try_clone().unwrap()).stderr(writer).spawn().unwrap();
        UnreadProgram { child, reader, filled }
    }

    /// The number of finished operations in the journal.
    pub fn finished_operations(&self) -> usize {
        self.journal().iter().filter(|e| e["event"] == "ended").count()
    }

    /// Starts a command that prints its events as JSON lines.
    pub fn start(&self, args: &[&str]) -> RunningProgram {
        let mut child = self.command(args).args(["-o", "jsonl"]).spawn().unwrap();
        let events = BufReader::new(child.stdout.take().unwrap()).lines();
        RunningProgram { child, events }
    }

    /// All entries of all journals.
    pub fn journal(&self) -> Vec<Value> {
        let directory = self.directory().join("state/etcdtop");
        let files = std::fs::read_dir(directory).into_iter().flatten().flatten().map(|e| e.path());
        let journals: Vec<PathBuf> = files.filter(|p| p.extension().is_some_and(|e| e == "jsonl")).collect();
        let texts = journals.iter().map(|p| std::fs::read_to_string(p).unwrap());
        // The last line can be incomplete while etcdtop writes it.
        let complete_lines: String =
            texts.map(|t| t[..t.rfind('\n').map_or(0, |end| end + 1)].to_owned()).collect();
        complete_lines.lines().map(|l| serde_json::from_str(l).unwrap()).collect()
    }

    /// The outcome of the last operation in the journal.
    pub fn last_outcome(&self) -> String {
        let journal = self.journal();
        let last = journal.last().unwrap();
        assert_eq!(last["event"], "ended", "{last}");
        last["outcome"].to_string()
    }
}

pub struct RunningProgram {
    pub child: Child,
    events: Lines<BufReader<ChildStdout>>,
}

impl RunningProgram {
    /// Returns `None` when the command has closed its output. No event is lost if the future is dropped.
    pub async fn next_event(&mut self) -> Option<Value> {
        Some(serde_json::from_str(&self.events.next_line().await.unwrap()?).unwrap())
    }

    /// Waits for an event. Panics if the command exits before that.
    pub async fn wait_for_event(&mut self, what: &str, is_expected: impl Fn(&Value) -> bool) -> Value {
        loop {
            let event = tokio::time::timeout(super::wait_timeout(), self.next_event()).await;
            let event = event.unwrap_or_else(|_| panic!("timed out waiting for {what}"));
            let Some(event) = event else {
                panic!("the command exited before {what}: {}", self.remaining_output().await)
            };
            if is_expected(&event) {
                return event;
            }
        }
    }

    /// Fails at once if the command exits before `wait` has ended.
    pub async fn while_running<T>(&mut self, wait: impl Future<Output = T>) -> T {
        let status = tokio::select! {
            biased;
            value = wait => return value,
            status = self.child.wait() => status.unwrap(),
        };
        panic!("the command exited during a wait, {status}: {}", self.remaining_output().await);
    }

    async fn remaining_output(&mut self) -> String {
        let mut output = String::new();
        self.events.get_mut().read_to_string(&mut output).await.unwrap();
        if let Some(errors) = &mut self.child.stderr {
            errors.read_to_string(&mut output).await.unwrap();
        }
        output
    }

    pub fn pid(&self) -> i32 {
        self.child.id().unwrap().cast_signed()
    }

    /// Waits until the command exits. Returns the exit code, the last event and the error output.
    pub async fn wait_for_exit(mut self) -> (i32, Value, String) {
        let mut last = Value::Null;
        let wait = super::wait_timeout();
        while let Some(line) = tokio::time::timeout(wait, self.events.next_line()).await.unwrap().unwrap() {
            last = serde_json::from_str(&line).unwrap();
        }
        let output = self.child.wait_with_output().await.unwrap();
        let err = String::from_utf8(output.stderr).unwrap();
        (output.status.code().unwrap_or(-1), last, err)
    }
}
