//! Explains a member that has no process, and no exit error. The first case that applies decides.
//!
//! | | case | next step |
//! |---|---|---|
//! | 1 | A start would fail for lack of data, or make an empty cluster. | the repair of its data |
//! | 2 | Its user has no permission for a file. | correct that, and start it |
//! | 3 | It is alone, a snapshot may have data that its db lacks, and 5 does not apply. | start or restore |
//! | 4 | Its manifest was moved away. | start it |
//! | 5 | Its unit has errors. | the steps for the unit |
//! | 6 | Its unit should run it, and the log is missing or ends with a clean stop. | the steps for the unit |
//! | 7 | No log was found. | start it, and give etcdtop the log if it exits |
//! | 8 | The log ends with a clean stop. | start it |
//! | 9 | The log shows no leader, and voters are missing: it was stopped while it waited. | start it |
//! | 10 | The log just ends: it was killed. | look for the OOM killer, and start it |
//!
//! In cases 4 to 10, `--force-new-cluster` is removed first if the settings have it.
//!
//! Example: after `systemctl stop etcd`, the data is good, the unit is inactive without errors, and the log
//! ends with a clean stop. The member "was stopped" (8).

use super::cause::LocalCause;
use super::data::LocalRepair;
use crate::advice::next_step::NextStep;
use crate::diagnose::repair::{REMOVE_FORCE_FLAG, Repair, needs_choice_before_start};
use crate::diagnose::rules::local::start_advice::describe_denied_file;
use crate::diagnose::rules::quorum::missing_voters;
use crate::model::ClusterEvidence;
use crate::model::host::local_etcd::{LocalEtcd, SupervisorReport};
use crate::model::host::repair::OwnData;
use crate::model::log::{LogEvent, LogReport};

pub(super) fn explain_missing_process(view: &ClusterEvidence, etcd: &LocalEtcd) -> LocalCause {
    let repair = LocalRepair::choose(view);
    if let Some(repair) = &repair
        && repair.needs_data()
    {
        return LocalCause::new(describe_missing_data(etcd, repair), repair.advice());
    }
    if let Some(file) = &etcd.obstacles.denied_file {
        let (text, next) = describe_denied_file(etcd, file);
        return LocalCause::new(format!("cannot start: {text}"), next);
    }
    let has_unit_errors = etcd.supervisor().is_some_and(|unit| !unit.errors.is_empty());
    if !has_unit_errors
        && let Some(repair) = &repair
        && needs_choice_before_start(&repair.evidence)
    {
        let text = "does not run, and a snapshot may have data that its db lacks";
        return LocalCause::new(text, repair.advice());
    }
    let mut cause = explain_stop(view, etcd);
    if etcd.has_force_new_cluster {
        cause.next = cause.next.after(REMOVE_FORCE_FLAG);
    }
    cause
}

fn describe_missing_data(etcd: &LocalEtcd, repair: &LocalRepair) -> String {
    let text = match (&repair.choice.repair, repair.evidence.own.data) {
        (Repair::StartAsNew(_), _) => "was added, and has not started yet",
        (Repair::RebuildDb, _) => "does not run, and has no db",
        (_, OwnData::DbOnly(_)) => "does not run: its db is valid, but it has no WAL",
        _ => "does not run, and lacks its data",
    };
    match etcd.supervisor() {
        Some(unit) if !unit.errors.is_empty() => format!("{text}; {}", unit.describe()),
        _ => text.into(),
    }
}

/// Cases 4 to 10: nothing in the files of the member speaks against a start.
fn explain_stop(view: &ClusterEvidence, etcd: &LocalEtcd) -> LocalCause {
    if etcd.installation.is_manifest_moved {
        return LocalCause::new("was stopped", etcd.installation.start_advice());
    }
    let unit = responsible_unit(etcd);
    let has_ended_abruptly = etcd.log.as_ref().is_some_and(|log| !log.is_stopped);
    if let Some(unit) = unit
        && (!unit.errors.is_empty() || !has_ended_abruptly)
    {
        return LocalCause::new(format!("does not run: {}", unit.describe()), unit.advice());
    }

    let start = match unit {
        Some(unit) => unit.advice(),
        None => etcd.installation.start_advice(),
    };
    let Some(log) = &etcd.log else {
        let give_log = view.give_log_advice(&etcd.installation).only_if("if it exits");
        return LocalCause::new("does not run, and etcdtop has found no log", start.then(give_log));
    };
    if log.is_stopped {
        return LocalCause::new(describe_stop(log), start);
    }
    // etcd logs a signal only after it has become ready.
    if log.has_leader != Some(true) && missing_voters::find(view).is_some() {
        return LocalCause::new("does not run: it was probably stopped while it waited for a quorum", start);
    }
    LocalCause::new(
        "does not run, and its log has no error: it was killed, or stopped before it was ready",
        NextStep::shell("look for the OOM killer", "dmesg").then(start),
    )
}

/// Returns the unit if it has errors, or should have started etcd: it is started, or it is the kubelet of a
/// static pod.
fn responsible_unit(etcd: &LocalEtcd) -> Option<&SupervisorReport> {
    etcd.supervisor().filter(|unit| {
        unit.is_started() || !unit.errors.is_empty() || etcd.installation.is_active_static_pod()
    })
}

/// A member also counts as stopped if its files have changed since its last error.
fn describe_stop(log: &LogReport) -> String {
    let last_end =
        log.events.iter().rfind(|(_, event)| matches!(event, LogEvent::Stopped | LogEvent::Failed));
    match (last_end, &log.last_failure) {
        (Some((_, LogEvent::Failed)), Some(error)) => {
            format!("does not run. Its last error, which may no longer apply: {}", error.quote)
        }
        _ => "was stopped".into(),
    }
}
