//! Reads the state, the events and the log of the pod of a member.

use std::process::Stdio;
use std::time::Duration;

use itertools::Itertools;
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use super::command::{check_output, output};
use super::discovery::{items, main_container, text};
use super::error::KubectlError;
use crate::model::host::pods::{ContainerExit, KubeContext, PodReport, PodState};
use crate::model::{Ordered, UntrustedText};

const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// In a crash loop, a container that is younger than this may not have failed yet.
const START_TIME: SignedDuration = SignedDuration::from_secs(30);
const MAX_EVENTS: usize = 3;
const MAX_CHARS: usize = 200;

/// Returns the report without [`PodReport::log`], and the end of the log.
/// The result is `None` if the pod is not readable.
///
/// Runs kubectl at most four times.
pub(crate) async fn read_evidence(context: &KubeContext, name: &str) -> Option<(PodReport, String)> {
    let pod: Value = match call(context, &["get", &format!("pod/{name}"), "--output=json"]).await {
        Ok(json) => serde_json::from_str(&json).ok()?,
        Err(KubectlError::PodDown) => {
            let report = PodReport { name: name.into(), state: PodState::Missing, ..PodReport::default() };
            return Some((report, String::new()));
        }
        Err(_) => return None,
    };
    let mut report = read_status(name, &pod, Timestamp::now());
    let (events, log) = tokio::join!(read_events(context, &pod), read_log(context, &report));
    report.events = events.unwrap_or_else(|error| vec![short(&format!("not readable: {error}"))]);
    report.log_failure = log.as_ref().err().map(|error| short(&error.to_string()));
    report.is_log_forbidden = matches!(log, Err(KubectlError::Forbidden(_)));
    Some((report, log.unwrap_or_default()))
}

/// Returns the state and the log of a pod that runs.
/// After restarts, it adds the events and the log of the run before.
pub(crate) async fn read_recent_runs(
    context: &KubeContext,
    name: &str,
) -> Result<(PodReport, String), KubectlError> {
    let json = call(context, &["get", &format!("pod/{name}"), "--output=json"]).await?;
    let pod = serde_json::from_str(&json).unwrap_or_default();
    let mut report = read_status(name, &pod, Timestamp::now());
    if report.last_exit.is_none() {
        return call_logs(context, &report, &[]).await.map(|log| (report, log));
    }
    let (events, log) = tokio::join!(read_events(context, &pod), read_two_runs(context, &report));
    report.events = events.unwrap_or_default();
    Ok((report, log?))
}

/// Returns the lines from the second of `since` on.
pub(crate) async fn read_log_since(
    context: &KubeContext,
    pod: &PodReport,
    since: Timestamp,
) -> Result<String, KubectlError> {
    call_logs(context, pod, &[&format!("--since-time={since:.0}")]).await
}

/// Each line starts with its time.
async fn call_logs(
    context: &KubeContext,
    report: &PodReport,
    flags: &[&str],
) -> Result<String, KubectlError> {
    let pod = format!("pod/{}", report.name);
    let container = format!("--container={}", report.container);
    let arguments = ["logs", &pod, &container, "--timestamps", "--tail=1500", "--limit-bytes=2000000"];
    call(context, &[&arguments, flags].concat()).await
}

async fn read_two_runs(context: &KubeContext, report: &PodReport) -> Result<String, KubectlError> {
    let (previous, current) =
        tokio::join!(call_logs(context, report, &["--previous"]), call_logs(context, report, &[]));
    Ok(format!("{}\n{}", previous.unwrap_or_default(), current?))
}

async fn call(context: &KubeContext, arguments: &[&str]) -> Result<String, KubectlError> {
    check_output(&output(context, arguments, CALL_TIMEOUT, Stdio::null()).await?)
}

fn short(text: &str) -> UntrustedText {
    text.chars().take(MAX_CHARS).collect::<String>().into()
}

fn reason_and_message(value: &Value) -> UntrustedText {
    short(
        &[text(&value["reason"]), text(&value["message"])].iter().filter(|part| !part.is_empty()).join(": "),
    )
}

fn read_status(name: &str, pod: &Value, now: Timestamp) -> PodReport {
    let container = text(&main_container(pod)["name"]);
    let status = items(&pod["status"]["containerStatuses"]).iter().find(|status| status["name"] == container);
    let status = status.unwrap_or(&Value::Null);
    let exit = ["state", "lastState"].into_iter().find_map(|state| status[state].get("terminated"));
    PodReport {
        name: name.into(),
        container: container.into(),
        node: text(&pod["spec"]["nodeName"]).into(),
        state: read_state(pod, status, now),
        restarts: status["restartCount"].as_u64().unwrap_or_default(),
        memory_limit: main_container(pod)["resources"]["limits"]["memory"].as_str().map(short),
        last_exit: exit.map(|exit| ContainerExit {
            code: exit["exitCode"].as_i64().unwrap_or_default(),
            reason: short(text(&exit["reason"])),
        }),
        ..PodReport::default()
    }
}

fn read_state(pod: &Value, container: &Value, now: Timestamp) -> PodState {
    let status = &pod["status"];
    let waiting = &container["state"]["waiting"];
    let mut conditions = items(&status["conditions"]).iter();
    if pod["metadata"]["deletionTimestamp"].is_string() {
        PodState::Terminating
    } else if let Some(condition) = conditions.find(|c| c["type"] == "PodScheduled" && c["status"] == "False")
    {
        PodState::Unscheduled(reason_and_message(condition))
    } else if status["phase"] == "Failed" && status["reason"].is_string() {
        PodState::Waiting(reason_and_message(status))
    } else if let Ok(start) = text(&container["state"]["running"]["startedAt"]).parse() {
        let has_exited = container["lastState"]["terminated"].is_object();
        if has_exited && now.duration_since(start) < START_TIME {
            PodState::Restarted
        } else {
            PodState::Running
        }
    } else if waiting["reason"] == "CrashLoopBackOff" || container["state"]["terminated"].is_object() {
        PodState::Exited
    } else if text(&waiting["reason"]).contains("Image") {
        PodState::NoImage(reason_and_message(waiting))
    } else if waiting.is_object() {
        PodState::Waiting(reason_and_message(waiting))
    } else {
        PodState::Waiting(short(text(&status["phase"])))
    }
}

/// Selects by uid, because an earlier pod had the same name.
/// The events of a static pod have the uid in its annotation.
async fn read_events(context: &KubeContext, pod: &Value) -> Result<Vec<UntrustedText>, KubectlError> {
    let metadata = &pod["metadata"];
    let uid = text(metadata["annotations"].get("kubernetes.io/config.mirror").unwrap_or(&metadata["uid"]));
    let selector = format!("--field-selector=type=Warning,involvedObject.uid={uid}");
    let list = call(context, &["get", "events", &selector, "--output=json"]).await?;
    let list: Value = serde_json::from_str(&list).unwrap_or_default();
    let events = items(&list["items"]).iter().ordered_by_key(|event| text(&event["lastTimestamp"])).rev();
    Ok(events.unique_by(|event| text(&event["reason"])).take(MAX_EVENTS).map(reason_and_message).collect())
}

/// Between two starts, the kubelet returns the log of the container that has exited, also without
/// `--previous`.
async fn read_log(context: &KubeContext, report: &PodReport) -> Result<String, KubectlError> {
    match report.state {
        PodState::Running | PodState::Exited => call_logs(context, report, &[]).await,
        PodState::Restarted => read_two_runs(context, report).await,
        _ => Ok(String::new()),
    }
}
