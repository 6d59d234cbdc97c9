//! Explains from the state and the log of a pod why its member is not healthy.
//!
//! | the pod | the cause |
//! |---|---|
//! | runs | the error in its log with which etcd cannot join, if there is one |
//! | does not run, but its member responds | none: the report is older than the last poll |
//! | has exited or restarted | the first of: an OOM kill, an exit error, a join error, the exit code |
//! | does not run for another reason | that reason, such as a missing image |
//!
//! For an error in the log, the step is to run `diagnose` on the node, if that can find more.
//! Otherwise `advise_on_known_cause` chooses the steps, or the user must read the log.
//!
//! Example: a pod was OOM-killed, and its log also has an error. The cause is the OOM kill.

use crate::advice::causes::{member_list_advice, more_memory_advice};
use crate::advice::change::{Change, harmless};
use crate::advice::installation::Procedure;
use crate::advice::next_step::{NextStep, StepId};
use crate::diagnose::repair::advise_on_uncompared_member;
use crate::diagnose::rules::data::split;
use crate::model::host::pods::{PodReport, PodState};
use crate::model::log::{Cause, LogError};
use crate::model::text::shell_quoted;
use crate::model::{ClusterEvidence, MemberState, MemberView, Sentence};

const DESCRIBE_POD: &str = "{kubectl} describe pod {pod}";

/// Why the member of a pod is not healthy.
pub struct PodCause {
    /// A clause such as `its pod is not running: it is terminating`.
    pub text: String,
    /// The logged error, if the text has only its meaning.
    pub observation: Option<Sentence>,
    pub next: NextStep,
}

/// Returns `None` if the member has no pod, or the pod shows no cause.
pub(crate) fn find_cause(evidence: &ClusterEvidence, m: &MemberView) -> Option<PodCause> {
    let report = evidence.pod_report_of(m)?;
    if report.state != PodState::Running && m.state.is_responding() {
        return None;
    }
    let installation = evidence.installation_of(m);
    let describe_pod = installation.fill(DESCRIBE_POD, &[]);
    let cause = match &report.state {
        PodState::Running => {
            let error = report.log.as_ref()?.join_error.as_ref()?;
            cause_from_log(evidence, m, report, "cannot join", error)
        }
        PodState::Exited | PodState::Restarted => exit_cause(evidence, m, report)?,
        PodState::Missing => PodCause {
            observation: None,
            text: "its pod is not running: it does not exist".into(),
            next: advise_on_missing_pod(evidence, m),
        },
        PodState::Terminating => PodCause {
            observation: None,
            text: "its pod is not running: it is terminating".into(),
            next: harmless!("wait").then(
                Change::new("find its node, and start it if it is NotReady")
                    .by_shell(installation.fill("{kubectl} get nodes", &[]))
                    .only_if("if it stays"),
            ),
        },
        PodState::Unscheduled(reason) => PodCause {
            observation: None,
            text: format!("its pod is unschedulable ({reason})"),
            next: harmless!("see which node or volume the pod lacks")
                .by_shell(describe_pod)
                .then(Change::new("provide it, and keep the volume of the pod").measured()),
        },
        PodState::NoImage(reason) => PodCause {
            observation: None,
            text: format!("its node cannot pull the image ({reason})"),
            next: harmless!("see why the pull fails")
                .by_shell(describe_pod)
                .then(Change::new("correct the image or its pull secret").only_if("if the registry responds"))
                .then(Change::new("repair the way from the node to the registry").only_if("if it does not")),
        },
        PodState::Waiting(reason) => PodCause {
            observation: None,
            text: match report.events.first() {
                Some(event) => format!("its pod is not running ({reason}). Last event: {event}"),
                None => format!("its pod is not running ({reason})"),
            },
            next: harmless!("find out what it waits for").by_shell(describe_pod).then(
                Change::new("provide that, and keep the volume of the pod").only_if("if it goes on waiting"),
            ),
        },
    };
    Some(cause)
}

fn advise_on_missing_pod(evidence: &ClusterEvidence, m: &MemberView) -> NextStep {
    let installation = evidence.installation_of(m);
    if installation.stateful_set.is_some() {
        return harmless!("check replicas and events")
            .by_shell(installation.fill("{kubectl} describe statefulset {stateful_set}", &[]))
            .then(
                Change::new("raise them, or correct the error in the events")
                    .only_if("if the member is still needed"),
            );
    }
    if installation.row().can_inspect_host {
        return evidence.cause_advice(m);
    }
    harmless!("find out what has deleted it").by_shell(installation.fill("{kubectl} get events", &[]))
}

fn exit_cause(evidence: &ClusterEvidence, m: &MemberView, report: &PodReport) -> Option<PodCause> {
    let exit = report.last_exit.as_ref()?;
    if exit.reason.raw() == "OOMKilled" {
        let text = match &report.memory_limit {
            Some(limit) => format!("etcd was OOM-killed (limits.memory={limit} in its pod)"),
            None => "etcd was OOM-killed".to_owned(),
        };
        return Some(PodCause { observation: None, text, next: more_memory_advice() });
    }
    if let Some(log) = &report.log {
        if let Some(error) = &log.exit_error {
            return Some(cause_from_log(evidence, m, report, "does not start", error));
        }
        // The liveness probe ends a member that cannot join.
        if let Some(error) = &log.join_error {
            return Some(cause_from_log(evidence, m, report, "cannot join", error));
        }
    }
    let mut next =
        harmless!("read its log").by_shell(log_command(evidence, m, report)).with_id(StepId::ReadLog);
    if report.is_log_forbidden {
        next = harmless!("ask for the RBAC permission to get pods/log").then(next);
    }
    Some(PodCause { observation: None, text: format!("its container has exited with {exit}"), next })
}

fn log_command(evidence: &ClusterEvidence, m: &MemberView, report: &PodReport) -> String {
    let logs = evidence.installation_of(m).fill("{kubectl} logs {pod}", &[]);
    let previous = if report.state == PodState::Restarted { " --previous" } else { "" };
    format!("{logs} -c {}{previous}", shell_quoted(&report.container))
}

/// `failure` is a text such as `cannot join`.
fn cause_from_log(
    evidence: &ClusterEvidence,
    m: &MemberView,
    report: &PodReport,
    failure: &str,
    error: &LogError,
) -> PodCause {
    let text = match error.known {
        Some(cause) => format!("etcd {failure}: {}", cause.row().text),
        None => format!("etcd {failure}. Its log says: {}", error.quote),
    };
    // The files on the node show more than the log, and decide which repair loses nothing.
    let next = if evidence.can_host_tell_more(m) {
        evidence.installation().diagnose_advice(format!("the node {}", report.node))
    } else if let Some(advice) = error.advice(&evidence.installation_of(m)) {
        advice
    } else if let Some(cause) = error.known {
        error.look(&evidence.installation_of(m)).then(advise_on_known_cause(evidence, m, cause))
    } else {
        let command = log_command(evidence, m, report);
        harmless!("read its log: etcdtop does not know this error").by_shell(command).with_id(StepId::ReadLog)
    };
    PodCause { text, observation: error.known.map(|_| error.observation()), next }
}

fn advise_on_known_cause(evidence: &ClusterEvidence, m: &MemberView, cause: Cause) -> NextStep {
    let installation = evidence.installation_of(m);
    let has_joined = m.listed && m.state != MemberState::Unstarted;
    if cause == Cause::MemberListDiffers && !has_joined {
        return member_list_advice(&installation);
    }
    if !cause.row().remedy.needs_new_data() || split::may_have_only_copy(evidence, m) {
        return harmless!("keep all volumes, and find out which members have your data");
    }
    // From here on, the member needs new data.
    if evidence.outage().is_some() {
        let new_cluster =
            installation.new_cluster_step("if no majority can start", "the host with the newest data");
        return harmless!("keep all volumes").then(new_cluster);
    }
    if has_joined {
        return advise_on_uncompared_member(evidence, m);
    }
    if let Some(manual) = installation.manual(Procedure::Replace) {
        return Change::new("let it join again").only_if("if you still need it").then(manual);
    }
    if evidence.has_member_in(MemberState::Unstarted) {
        return Change::new("follow the steps that `member add` has printed")
            .only_if("if this pod is the new member");
    }
    Change::new("add it again").by_offline("member add --help").only_if("if you still need it")
}

/// Returns the lines of evidence about the pod of a member.
pub fn evidence(evidence: &ClusterEvidence, m: &MemberView) -> Vec<String> {
    let Some(report) = evidence.pod_report_of(m) else { return Vec::new() };
    let mut lines = Vec::new();
    if !report.node.raw().is_empty() {
        lines.push(format!("node: {}, restarts: {}", report.node, report.restarts));
    }
    if let Some(exit) = &report.last_exit {
        lines.push(format!("last exit: {exit}"));
    }
    for event in &report.events {
        lines.push(format!("event: {event}"));
    }
    if report.log.is_some() {
        lines.push(format!("log: {}", log_command(evidence, m, report)));
    }
    if let Some(reason) = &report.log_failure {
        lines.push(format!("the log is not readable: {reason}"));
    }
    lines
}
