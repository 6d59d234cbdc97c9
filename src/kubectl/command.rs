//! Runs kubectl.

use std::io;
use std::os::fd::AsFd;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use serde_json::Value;
use tokio::process::{Child, Command};

use super::error::{KubectlError, PluginError};
use crate::model::host::pods::KubeContext;
use crate::os::programs;
use crate::os::runner::{Output, ProgramCall};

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

fn command(program: &Path) -> io::Result<std::process::Command> {
    let mut command = programs::command(program)?;
    command.env_remove("ETCDTOP_PASSWORD").env_remove("ETCDCTL_PASSWORD");
    Ok(command)
}

/// Returns a shell that runs `script`, in which `"$@"` is the call of kubectl. In the script, `read` returns
/// when the caller drops the standard input of the shell, or when etcdtop ends for any reason. That also
/// works on macOS, which has no `PR_SET_PDEATHSIG`.
pub(super) fn in_shell(script: &str, context: &KubeContext, arguments: &[&str]) -> io::Result<Command> {
    let mut shell = Command::from(command("/bin/sh".as_ref())?);
    shell.args(["-c", script, "sh"]).arg(programs::find("kubectl")?).args(flags(context)).args(arguments);
    // Ctrl-C and a closed terminal must not end the connection of a running step.
    shell.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    Ok(shell)
}

pub(super) async fn output(
    context: &KubeContext,
    arguments: &[&str],
    limit: Duration,
    input: Stdio,
) -> Result<Output, KubectlError> {
    let mut command = command(&programs::find("kubectl")?)?;
    command.args(flags(context)).args(arguments);
    match (ProgramCall { input, ..ProgramCall::new(command, limit) }).output().await {
        Err(e) if e.kind() == io::ErrorKind::TimedOut => Err(KubectlError::NoResponse),
        output => Ok(output?),
    }
}

/// Returns the standard output. It can contain keys, so it is never logged.
pub(super) fn check_output(output: &Output) -> Result<String, KubectlError> {
    if output.status.success() {
        return Ok(output.stdout.clone());
    }
    Err(parse_failure(output.stderr.as_bytes()))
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
        if output.stdout.starts_with("no") {
            Err(KubectlError::Forbidden(format!("{verb} {resource}")))
        } else {
            check_output(&output)
        }
    });
    answer.map(drop).map_err(|e| PluginError::from_kubectl(context, &e))
}
