//! Explains why etcd has exited, from its log, its files and the log of the kernel.
//!
//! 1. A logged error of the host or of the settings comes first, such as a full disk or a wrong flag.
//!    Its repair keeps the data, and damage may be its result. This does not count if its condition is gone.
//! 2. Else damage that etcdtop has found in the db or in the WAL is the cause.
//! 3. Else the logged error is the cause, known or not.
//!
//! `host/inspect/exit_error.rs` has tested the condition in the error:
//!
//! | the condition | the finding says | the steps |
//! |---|---|---|
//! | holds | what the host shows | the repair, and the start |
//! | is gone | the error, its time, and what the host shows | the start |
//! | was not tested | the error and its time | the look that decides, the repair with its condition, and the start |
//!
//! An OOM kill counts if the log shows no clean stop, and ends less than 6 min after the kill.
//! A new process hides the kill only when it has served.
//!
//! Example: etcd has exited with "no space left on device", and the disk has 5 GiB free now.
//! The only step is the start. If the data was deleted to free that space, the cause is the missing data.

use std::time::Duration;

use super::cause::LocalCause;
use super::data::{LocalRepair, advise_on_lost_data};
use super::joining::wrong_setting;
use super::logged_error::{describe_proxy, error_age, explain_error};
use super::no_process::obstacle_to_start;
use super::start::{has_unsafe_start, remove_force_flag, then_start};
use crate::advice::causes::{Remedy, more_memory_advice};
use crate::advice::change::{Change, harmless};
use crate::advice::next_step::NextStep;
use crate::advice::reconfigure::restart;
use crate::diagnose::rules::local::start_advice::{
    advise_on_measured_error, advise_on_untested_error, describe_unmounted_file, is_about_denied_file,
};
use crate::model::host::local_etcd::{DataReport, LocalEtcd, Retest};
use crate::model::host::repair::OwnData;
use crate::model::log::{Cause, LogError, LogEvent, LogReport};
use crate::model::units::{age, ago, time_between};
use crate::model::{ClusterEvidence, UntrustedText};

/// The kubelet waits up to five minutes before it starts a container again.
const MAX_RESTART_DELAY: Duration = Duration::from_secs(360);

pub(super) fn failed_start(evidence: &ClusterEvidence, etcd: &LocalEtcd) -> Option<LocalCause> {
    let error = etcd.log.as_ref().and_then(|log| log.exit_error.as_ref());
    let is_gone = matches!(etcd.retest, Retest::Gone(_));
    let is_error_of_host =
        !is_gone && error.and_then(|error| error.known).is_some_and(Cause::rules_out_damage);
    if !is_error_of_host && let Some(damage) = etcd.storage.report.as_ref().and_then(DataReport::damage) {
        return Some(LocalCause::new(
            format!("does not start: {damage}"),
            advise_on_lost_data(evidence, etcd),
        ));
    }
    if let Retest::Gone(fact) = &etcd.retest {
        return explain_past_error(evidence, etcd, fact);
    }
    let error = error?;
    if let Some((text, repair)) = measured_cause(etcd, error) {
        let cause = LocalCause::new(format!("does not start: {text}"), then_start(evidence, etcd, repair));
        return Some(cause.with_quote(error));
    }
    let cause = explain_untested_error(evidence, etcd, error);
    if has_lost_data_since_error(evidence, etcd, error, &cause.next) {
        return obstacle_to_start(evidence, etcd).or(Some(cause));
    }
    Some(cause)
}

/// Returns what this host shows now, and the repair.
fn measured_cause(etcd: &LocalEtcd, error: &LogError) -> Option<(String, NextStep)> {
    if let Some(file) = &etcd.obstacles.denied_file
        && is_about_denied_file(error, file)
    {
        return Some((file.to_string(), file.advice()));
    }
    if let Some(found) = describe_unmounted_file(etcd, error) {
        return Some(found);
    }
    let Retest::Holds(fact) = &etcd.retest else { return None };
    Some((fact.to_string(), advise_on_measured_error(etcd, error.known?)))
}

/// An empty data directory comes before an error that is old, or whose repair is a start.
fn has_lost_data_since_error(
    evidence: &ClusterEvidence,
    etcd: &LocalEtcd,
    error: &LogError,
    repair: &NextStep,
) -> bool {
    let is_about_lost_data =
        error.known.is_some_and(|known| known.row().remedy.needs_new_data() || known == Cause::NoPeerToJoin);
    if is_about_lost_data || etcd.has_process() {
        return false;
    }
    let Some(LocalRepair { evidence: facts, .. }) = LocalRepair::choose(evidence) else { return false };
    let is_old = error_age(evidence, etcd) > Some(MAX_RESTART_DELAY) && facts.remembered_revision.is_some();
    facts.own.data == OwnData::Missing && (is_old || has_unsafe_start(evidence, etcd, repair))
}

/// Explains an error whose condition is gone. `fact` is what the host shows now.
fn explain_past_error(
    evidence: &ClusterEvidence,
    etcd: &LocalEtcd,
    fact: &UntrustedText,
) -> Option<LocalCause> {
    let error = etcd.log.as_ref().and_then(LogReport::final_error)?;
    if !etcd.has_process()
        && let Some(cause) = wrong_setting(evidence, etcd).or_else(|| obstacle_to_start(evidence, etcd))
    {
        return Some(cause);
    }
    let time = error_age(evidence, etcd).map_or_else(|| "earlier".into(), ago);
    let started_unit = etcd.supervisor().filter(|unit| unit.is_started());
    // The next start comes by itself. If it fails too, the test has missed the cause.
    if etcd.has_process() || started_unit.is_some() && error_age(evidence, etcd) < Some(MAX_RESTART_DELAY) {
        let mut next = harmless!("wait for its next start, and diagnose again").by_etcdtop("diagnose");
        if let Some(repair) = advise_on_untested_error(etcd, error) {
            next = next.then(Change::from(repair).continue_only_if("the error returns"));
        }
        let text = format!("exited {time}, but now {fact}");
        return Some(LocalCause::new(text, next).with_quote(error));
    }
    let text = format!("does not run. It exited {time} with an error that no longer holds: {fact}");
    // The unit is started but has not restarted etcd. So the next step is to check the unit.
    let next = match started_unit {
        Some(unit) => unit.advice().after(remove_force_flag(etcd)),
        None => then_start(evidence, etcd, NextStep::default()),
    };
    Some(LocalCause::new(text, next).with_quote(error))
}

fn explain_untested_error(evidence: &ClusterEvidence, etcd: &LocalEtcd, error: &LogError) -> LocalCause {
    // Without a change of the data or of the settings, these errors return at each start.
    let is_lasting =
        error.known.is_some_and(|known| known.row().is_certain || known.row().remedy.needs_new_data());
    // The proxy is in its settings now.
    let is_lasting = is_lasting || describe_proxy(evidence, etcd, error).is_some();
    let symptom = match error_age(evidence, etcd) {
        Some(age) if !is_lasting && error.known.is_some() => format!("exited {} with this error", ago(age)),
        Some(age) if !is_lasting => format!("exited {}", ago(age)),
        _ => "does not start".into(),
    };
    let mut cause = explain_error(evidence, etcd, &symptom, error);
    let is_repair_on_host = match error.known {
        Some(known) => matches!(known.row().remedy, Remedy::OnHost(_) | Remedy::Flags { .. }),
        None => evidence.row_of(etcd).is_some(),
    };
    if is_repair_on_host && cause.known.is_none() {
        cause.next = then_start(evidence, etcd, cause.next);
    }
    // The program that has the port or the lock now may be the new etcd.
    if etcd.has_process()
        && !etcd.has_deleted_db()
        && matches!(error.known, Some(Cause::PortInUse | Cause::DataInUse))
    {
        let wait = harmless!("wait 10 s for the new etcd, and diagnose again").by_etcdtop("diagnose");
        cause.next = wait.then(Change::from(cause.next).continue_only_if("the error returns"));
    }
    cause.into_one_exit()
}

pub(super) fn oom_kill(evidence: &ClusterEvidence, etcd: &LocalEtcd) -> Option<LocalCause> {
    let killed_at = etcd.obstacles.oom_kills?.last_at;
    let log = etcd.log.as_ref()?;
    if log.is_stopped {
        return None;
    }
    // If the log continues long after the kill, a later run has ended for another reason.
    // It may continue for a short time: in a crash loop, it already has the next start.
    if time_between(killed_at, log.last_line_at?) >= MAX_RESTART_DELAY {
        return None;
    }
    let mut text = format!("was OOM-killed {} ago", age(time_between(killed_at, evidence.at)));
    let next = if etcd.has_process() {
        // A process that has served after the kill hangs for another reason.
        if log.times_of(LogEvent::Ready).any(|at| at > killed_at) {
            return None;
        }
        text += ", and has not served since";
        more_memory_advice().then(restart().only_if("if you have raised its limit"))
    } else {
        then_start(evidence, etcd, more_memory_advice())
    };
    Some(LocalCause::new(text, next).with_known(Cause::OutOfMemory).into_one_exit())
}
