//! Runs kubectl.

use std::io;
use std::os::fd::AsFd;
use std::path::Path;
use std::process::{Output, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::Value;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use super::error::{KubectlError, PluginError};
use crate::model::host::pods::KubeContext;
use crate::os::programs;

/// A call includes the login, which may run another program.
const CALL_TIMEOUT: Duration = Duration::from_secs(20);

/// Returns the flags that select the context. A new kubeconfig can give the same context name to another
/// cluster, so `--server` fixes the API server too.
fn flags(context: &KubeContext) -> Vec<String> {
    let flags = [
        ("kubeconfig", context.kubeconfig.as_ref()),
        ("context", Some(&context.name)),
        ("server", Some(&context.server)),
        // With `--server`, kubectl ignores this value of the kubeconfig.
        ("tls-server-name", context.tls_server_name.as_ref()),
        ("namespace", Some(&context.namespace)),
    ];
    let given =
        flags.into_iter().filter_map(|(name, value)| Some((name, value.filter(|value| !value.is_empty())?)));
    given.map(|(name, value)| format!("--{name}={value}")).collect()
}

fn command(program: &Path) -> io::Result<Command> {
    let mut command = Command::from(programs::command(program)?);
    // Ctrl-C and a closed terminal must not end the connection of a running step.
    command.process_group(0).env_remove("ETCDTOP_PASSWORD").env_remove("ETCDCTL_PASSWORD");
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    Ok(command)
}

/// Returns a shell that runs `script`, in which `"$@"` is the call of kubectl. In the script, `read` returns
/// when the caller drops the standard input of the shell, or when etcdtop ends for any reason. That also
/// works on macOS, which has no `PR_SET_PDEATHSIG`.
pub(super) fn in_shell(script: &str, context: &KubeContext, arguments: &[&str]) -> io::Result<Command> {
    let mut shell = command("/bin/sh".as_ref())?;
    shell
        .args(["-c", script, "sh"])
        .arg(programs::find("kubectl")?)
        .args(flags(context))
        .args(arguments)
        .stdin(Stdio::piped());
    Ok(shell)
}

pub(super) async fn output(
    context: &KubeContext,
    arguments: &[&str],
    limit: Duration,
    stdin: Stdio,
) -> Result<Output, KubectlError> {
    let kubectl =
        command(&programs::find("kubectl")?)?.args(flags(context)).args(arguments).stdin(stdin).spawn()?;
    let mut group = ChildGroup(kubectl.id().and_then(|id| Pid::from_raw(id.cast_signed())));
    let output = timeout(limit, kubectl.wait_with_output()).await.map_err(|_| KubectlError::NoResponse)?;
    group.0 = None;
    Ok(output?)
}

/// Kills a kubectl that has not ended, together with the program of its login.
struct ChildGroup(Option<Pid>);

impl Drop for ChildGroup {
    fn drop(&mut self) {
        if let Some(leader) = self.0 {
            // The process may have ended just now.
            let _ = kill_process_group(leader, Signal::KILL);
        }
    }
}

/// Returns the standard output. It can contain keys, so it is never logged.
pub(super) fn check_output(output: &Output) -> Result<String, KubectlError> {
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    Err(parse_failure(&output.stderr))
}

pub(super) fn parse_failure(stderr: &[u8]) -> KubectlError {
    let stderr = String::from_utf8_lossy(stderr);
    tracing::info!(stderr = ?stderr.trim_end(), "kubectl failed");
    KubectlError::from_stderr(&stderr)
}

pub(super) async fn run(context: &KubeContext, arguments: &[&str]) -> Result<String, KubectlError> {
    check_output(&output(context, arguments, CALL_TIMEOUT, Stdio::null()).await?)
}

/// Runs kubectl so that `read` in a shell of [`in_shell`] returns only after this call, even if etcdtop ends
/// first.
pub(super) async fn run_before(
    shell: &Child,
    context: &KubeContext,
    arguments: &[&str],
    limit: Duration,
) -> Result<String, KubectlError> {
    // kubectl does not use its standard input. It only keeps the pipe to the shell open.
    let pipe = shell.stdin.as_ref().map(|pipe| pipe.as_fd().try_clone_to_owned()).transpose()?;
    let stdin = pipe.map_or_else(Stdio::null, Stdio::from);
    check_output(&output(context, arguments, limit, stdin).await?)
}

pub(super) async fn run_json(context: &KubeContext, arguments: &[&str]) -> Result<Value, KubectlError> {
    let text = run(context, &[arguments, &["--output=json"]].concat()).await?;
    serde_json::from_str(&text).map_err(|_| KubectlError::Other("its output is not JSON".into()))
}

/// Fails if the user may not do this. `resource` is a resource of RBAC, such as `pods/exec`.
pub(super) async fn require_right(
    context: &KubeContext,
    verb: &str,
    resource: &str,
) -> Result<(), PluginError> {
    let (kind, subresource) = resource.split_once('/').unwrap_or((resource, ""));
    let arguments = ["auth", "can-i", verb, kind, &format!("--subresource={subresource}")];
    let answer = output(context, &arguments, CALL_TIMEOUT, Stdio::null()).await.and_then(|output| {
        if output.stdout.starts_with(b"no") {
            Err(KubectlError::Forbidden(format!("{verb} {resource}")))
        } else {
            check_output(&output)
        }
    });
    answer.map(drop).map_err(|e| PluginError::from_kubectl(context, &e))
}
