//! Starts programs such as etcd and etcdutl so that they stop when etcdtop dies for any reason.
//! Otherwise they would keep their ports and directories.
//!
//! The kernel can kill a child when its parent dies, but only the child can request that.
//! So etcdtop first starts itself as a launcher, which makes the request and then becomes etcd.

use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rustix::process::{Pid, getppid};

use crate::os::runner::{NO_LIMIT, Output, ProgramCall};
use crate::os::task::spawn;
use crate::os::{allow_tracing_by_parent, kill_with_parent, programs};

/// With this hidden first argument, etcdtop is the launcher.
pub const MEMBER_ARGUMENT: &str = "__lab-member";
/// With this argument before the program, the other children of etcdtop may trace it.
const TRACEABLE: &str = "--traceable";

/// Becomes etcd. `args` are the parent's process id, the program and its arguments. Returns only an error.
pub fn member_main(args: impl Iterator<Item = OsString>) -> io::Error {
    let mut args = args.peekable();
    let parent = args.next().and_then(|p| p.to_str()?.parse::<i32>().ok());
    let is_traceable = args.next_if(|arg| arg == TRACEABLE).is_some();
    let Some(program) = args.next() else { return io::Error::other("the program to start is missing") };
    if let Err(e) = kill_with_parent() {
        return e;
    }
    // The parent may have died before the request.
    if getppid().map(Pid::as_raw_nonzero).map(std::num::NonZero::get) != parent {
        return io::Error::other("the parent process has ended");
    }
    if is_traceable {
        allow_tracing_by_parent();
    }
    programs::exec_unchecked(program.as_ref(), args)
}

/// The process inherits no variable of etcd, etcdctl and etcdtop.
/// These belong to the user's clusters, and some are passwords.
pub(crate) fn without_settings(mut command: Command) -> Command {
    for (name, _) in std::env::vars_os() {
        let bytes = name.as_encoded_bytes();
        if ["ETCD_", "ETCDCTL_", "ETCDTOP_"].iter().any(|prefix| bytes.starts_with(prefix.as_bytes())) {
            command.env_remove(name);
        }
    }
    command
}

/// Returns a command for a program that stops with etcdtop, started by `launcher`.
///
/// # Errors
/// Fails if the program is missing, or if another user can change it.
pub fn child_command(launcher: Option<&Path>, program: &Path) -> io::Result<Command> {
    launcher_command(launcher, None, program)
}

/// Like [`child_command`], but strace may attach to the program. The lab needs that for a slow disk.
pub(crate) fn traceable_command(launcher: Option<&Path>, program: &Path) -> io::Result<Command> {
    launcher_command(launcher, Some(TRACEABLE), program)
}

fn launcher_command(launcher: Option<&Path>, flag: Option<&str>, program: &Path) -> io::Result<Command> {
    let Some(launcher) = launcher else { return programs::command(program).map(without_settings) };
    if program != launcher {
        programs::check(program)?;
    }
    let mut command = without_settings(programs::etcdtop_command(launcher));
    command
        .arg(MEMBER_ARGUMENT)
        .arg(std::process::id().to_string())
        .args(flag)
        .arg(std::path::absolute(program)?);
    Ok(command)
}

/// Why a program gave no result.
#[derive(Debug, thiserror::Error)]
pub enum ChildError {
    #[error("{program} does not run: {reason}")]
    Start { program: String, reason: io::Error },
    /// The exit code is not 0. `last_line` is from standard error.
    #[error("{last_line}")]
    Failed { last_line: String },
}

impl ChildError {
    pub(crate) fn failed(output: &Output) -> Self {
        let last_line = output.stderr.lines().rfind(|line| !line.trim().is_empty());
        Self::Failed { last_line: last_line.unwrap_or("no reason given").to_owned() }
    }
}

/// Returns the standard output of a program that has succeeded.
pub async fn run(command: Command, limit: Duration) -> Result<String, ChildError> {
    let output = output(command, limit).await?;
    if !output.status.success() {
        return Err(ChildError::failed(&output));
    }
    Ok(output.stdout)
}

/// Runs a job such as a restore, and drops its standard output. A child of the program may keep that open.
pub(crate) async fn run_job(command: Command) -> Result<(), ChildError> {
    let program = command.get_program().display().to_string();
    let call = ProgramCall::new(command, NO_LIMIT).stream(|mut stdout| async move {
        spawn(async move { tokio::io::copy(&mut stdout, &mut tokio::io::sink()).await });
        Ok(String::new())
    });
    let output = call.await.map_err(|reason| ChildError::Start { program, reason })?;
    if output.status.success() { Ok(()) } else { Err(ChildError::failed(&output)) }
}

/// Works like [`run`], but any exit code is a result.
pub(crate) async fn output(command: Command, limit: Duration) -> Result<Output, ChildError> {
    let program = command.get_program().display().to_string();
    ProgramCall::new(command, limit).output().await.map_err(|reason| ChildError::Start { program, reason })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn job_ends_although_its_child_keeps_the_output_open() {
        let directory = tempfile::tempdir().unwrap();
        let mut command = Command::new("sh");
        command.args(["-c", "(while [ -d \"$0\" ]; do sleep 0.1; done) & head -c 300000 /dev/zero"]);
        command.arg(directory.path());
        tokio::time::timeout(Duration::from_secs(60), run_job(command)).await.unwrap().unwrap();
    }
}
