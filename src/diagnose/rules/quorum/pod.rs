//! Explains from the state and the log of a pod why its member is not healthy.

use crate::advice::causes::more_memory_advice;
use crate::advice::installation::Procedure;
use crate::advice::next_step::NextStep;
use crate::diagnose::repair::advise_on_uncompared_member;
use crate::diagnose::rules::data::split;
use crate::model::host::pods::{PodReport, PodState};
use crate::model::log::{Cause, LogError};
use crate::model::text::shell_quoted;
use crate::model::{ClusterEvidence, MemberState, MemberView};

/// Returns the cause and the next step, or `None` if the pod shows no cause.
pub fn find_cause(evidence: &ClusterEvidence, m: &MemberView) -> Option<(String, NextStep)> {
    let report = evidence.pod_report_of(m)?;
    let installation = evidence.installation_of(m);
    Some(match &report.state {
        PodState::Running => {
            from_log(evidence, m, report, "cannot join", report.log.as_ref()?.join_error.as_ref()?)
        }
        // The report is older than the last poll.
        _ if m.state.is_responding() => return None,
        PodState::Missing => (
            "its pod is not running: it does not exist".into(),
            match installation.stateful_set {
                Some(_) => installation
                    .shell_step("check replicas and events", "{kubectl} describe statefulset {stateful_set}"),
                None if installation.row().can_inspect_host => evidence.cause_advice(m),
                None => installation.shell_step("find out what has deleted it", "{kubectl} get events"),
            },
        ),
        PodState::Terminating => (
            "its pod is not running: it is terminating".into(),
            installation.shell_step("if it stays, check its node", "{kubectl} get nodes").after("wait"),
        ),
        PodState::Unscheduled(reason) => (
            format!("its pod is unschedulable ({reason})"),
            installation.shell_step(
                "make the pod schedulable: check nodes and volumes",
                "{kubectl} describe pod {pod}",
            ),
        ),
        PodState::NoImage(reason) => (
            format!("its node cannot pull the image ({reason})"),
            installation.shell_step("correct the image or its pull secret", "{kubectl} describe pod {pod}"),
        ),
        PodState::Waiting(reason) => {
            let event = report.events.first().map(|event| format!(". Last event: {event}"));
            (
                format!("its pod is not running ({reason}){}", event.unwrap_or_default()),
                installation.shell_step("find out what it waits for", "{kubectl} describe pod {pod}"),
            )
        }
        PodState::Exited | PodState::Restarted => exit_cause(evidence, m, report)?,
    })
}

fn exit_cause(evidence: &ClusterEvidence, m: &MemberView, report: &PodReport) -> Option<(String, NextStep)> {
    let exit = report.last_exit.as_ref()?;
    if exit.reason.raw() == "OOMKilled" {
        let limit = report.memory_limit.as_ref().map(|limit| format!(" (limits.memory={limit} in its pod)"));
        return Some((format!("etcd was OOM-killed{}", limit.unwrap_or_default()), more_memory_advice()));
    }
    let log = report.log.as_ref();
    if let Some(error) = log.and_then(|log| log.exit_error.as_ref()) {
        return Some(from_log(evidence, m, report, "does not start", error));
    }
    // The liveness probe ends a member that cannot join.
    if let Some(error) = log.and_then(|log| log.join_error.as_ref()) {
        return Some(from_log(evidence, m, report, "cannot join", error));
    }
    let read = NextStep::shell("read its log", log_command(evidence, m, report)).about_log();
    let next = if report.is_log_forbidden {
        read.after("ask for the RBAC permission to get pods/log")
    } else {
        read
    };
    Some((format!("its container has exited with {exit}"), next))
}

fn log_command(evidence: &ClusterEvidence, m: &MemberView, report: &PodReport) -> String {
    let logs = evidence.installation_of(m).fill("{kubectl} logs {pod}", &[]);
    let previous = if report.state == PodState::Restarted { " --previous" } else { "" };
    format!("{logs} -c {}{previous}", shell_quoted(&report.container))
}

fn from_log(
    evidence: &ClusterEvidence,
    m: &MemberView,
    report: &PodReport,
    state: &str,
    error: &LogError,
) -> (String, NextStep) {
    let cause = error.known.map(|known| format!(": {}", known.row().text)).unwrap_or_default();
    let next = match error.known {
        // The files on the node show more than the log, and decide which repair loses nothing.
        _ if evidence.can_host_tell_more(m) => {
            evidence.installation().diagnose_advice(format!("the node {}", report.node))
        }
        Some(known) => advise(evidence, m, known),
        None => NextStep::shell(
            "etcdtop does not know this error: read its log",
            log_command(evidence, m, report),
        )
        .about_log(),
    };
    (format!("etcd {state}{cause}. Its log says: {}", error.quote), next)
}

fn advise(evidence: &ClusterEvidence, m: &MemberView, known: Cause) -> NextStep {
    let installation = evidence.installation_of(m);
    if let Some(advice) = known.advice(&installation) {
        advice
    } else if !known.row().remedy.needs_new_data() || split::may_have_only_copy(evidence, m) {
        "keep all volumes, and find out which members have your data".into()
    } else if evidence.outage().is_some() {
        installation
            .new_cluster_step("if no majority can start", "the host with the newest data")
            .after("keep all volumes")
    } else if m.listed && m.state != MemberState::Unstarted {
        advise_on_uncompared_member(evidence, m)
    } else if let Some(manual) = installation.manual(Procedure::Replace) {
        NextStep::from("if you still need it, let it join again").then(manual)
    } else if evidence.has_member_in(MemberState::Unstarted) {
        "follow the steps that etcdtop has printed when it added the member".into()
    } else {
        NextStep::offline("if you still need it, add it again", "member add --help")
    }
}

/// Returns the lines of evidence about the pod of a member.
pub fn evidence(evidence: &ClusterEvidence, m: &MemberView) -> Vec<String> {
    let Some(report) = evidence.pod_report_of(m) else { return Vec::new() };
    let mut lines = Vec::new();
    if !report.node.raw().is_empty() {
        lines.push(format!("node: {}, restarts: {}", report.node, report.restarts));
    }
    lines.extend(report.last_exit.iter().map(|exit| format!("last exit: {exit}")));
    lines.extend(report.events.iter().map(|event| format!("event: {event}")));
    lines.extend(report.log.iter().map(|_| format!("log: {}", log_command(evidence, m, report))));
    lines.extend(report.log_failure.iter().map(|reason| format!("the log is not readable: {reason}")));
    lines
}
