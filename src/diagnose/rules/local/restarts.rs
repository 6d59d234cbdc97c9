//! Finds a member that ends again and again, although it may be healthy in between.

use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use super::member_down;
use crate::advice::next_step::NextStep;
use crate::diagnose::evidence::Evidence;
use crate::diagnose::finding::measurement::{Measurement, Unit};
use crate::diagnose::finding::{Finding, Layer, Pane, RuleId};
use crate::diagnose::log::{JudgedLog, is_lost_peer};
use crate::diagnose::readings::MAX_QUICK_RESTARTS;
use crate::diagnose::rules::rule::{FindingCollector, Past, Rule};
use crate::model::host::pods::PodReport;
use crate::model::log::{Cause, LogEvent, LogReport};
use crate::model::units::{age, time_between};
use crate::model::{ClusterView, MemberState, Severity, sentence};

pub const RULES: &[Rule] = &[Rule {
    id: RuleId::RestartLoop,
    meaning: "The member looks healthy between the stops, but its clients lose their connections each \
        time. The finding ends when etcd has run three times as long as before.",
    past: Past::OfMembers("restarted repeatedly"),
    pane: Pane::Log,
    find: restart_loops,
    layer: Some(Layer::Process),
    explains,
    ..Rule::DEFAULT
}];

const MIN_RUNS: u64 = 3;
/// An older error has probably not led to an exit.
const MAX_ERROR_AGE: Duration = Duration::from_secs(30);
const MAX_STOPPED_RUN: Duration = Duration::from_secs(600);
const MAX_CRASHED_RUN: Duration = Duration::from_secs(3_600);
/// From the third restart in a row on, the kubelet waits 20 s or more.
const MIN_BACKOFF: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RunEnd {
    Stopped,
    Failed,
    /// The log has no line about the end. Before etcd is ready, it logs no signal either.
    Killed,
}

/// One process of etcd.
#[derive(Clone, Copy, Debug)]
struct EtcdRun {
    started_at: Timestamp,
    /// After a kill, the time of the next start.
    ended_at: Timestamp,
    end: Option<RunEnd>,
    is_ready: bool,
}

impl EtcdRun {
    fn duration(&self) -> Duration {
        time_between(self.started_at, self.ended_at)
    }

    fn max_duration(&self) -> Duration {
        if self.end == Some(RunEnd::Stopped) { MAX_STOPPED_RUN } else { MAX_CRASHED_RUN }
    }

    fn is_in_loop_with(&self, newest: &Self) -> bool {
        self.duration() < self.max_duration()
            && time_between(self.ended_at, newest.started_at) < 3 * self.max_duration()
    }
}

fn finish_last(runs: &mut [EtcdRun], at: Timestamp, end: RunEnd) {
    if let Some(run) = runs.last_mut().filter(|run| run.end.is_none()) {
        run.ended_at = at;
        run.end = Some(end);
    }
}

/// `silent_end` stands for an end without a line.
fn runs_of(report: &LogReport, silent_end: RunEnd) -> Vec<EtcdRun> {
    let mut runs = Vec::<EtcdRun>::new();
    for &(at, event) in &report.events {
        match event {
            LogEvent::Started => {
                finish_last(&mut runs, at, silent_end);
                runs.push(EtcdRun { started_at: at, ended_at: at, end: None, is_ready: false });
            }
            LogEvent::Ready => runs.last_mut().into_iter().for_each(|run| run.is_ready = true),
            LogEvent::Stopped => finish_last(&mut runs, at, RunEnd::Stopped),
            LogEvent::Failed => finish_last(&mut runs, at, RunEnd::Failed),
            _ => {}
        }
    }
    runs
}

/// Returns how long a loop can go on without a new start or stop.
/// A supervisor may double its delay each time.
fn max_pause(runs: &[EtcdRun]) -> Duration {
    let is_stopped = runs.last().is_some_and(|run| run.end == Some(RunEnd::Stopped));
    // The run before the first of three crashes can be long, and is no gap between them.
    let pauses = runs.iter().tail(if is_stopped { 4 } else { 3 }).tuple_windows().map(|(earlier, later)| {
        time_between(if is_stopped { earlier.ended_at } else { earlier.started_at }, later.started_at)
    });
    3 * pauses.max().unwrap_or_default() + MIN_BACKOFF
}

impl JudgedLog<'_> {
    /// Returns the runs of a loop that goes on, the newest first.
    fn find_loop(&self) -> Option<Vec<EtcdRun>> {
        // The etcd inside another program logs no signal.
        let silent_end = if self.input.view.installation().row().embedded_in.is_some() {
            RunEnd::Stopped
        } else {
            RunEnd::Killed
        };
        let mut all = runs_of(self.report, silent_end);
        // A process that starts refuses connections too.
        if all.last()?.is_ready && self.member.is_some_and(|m| m.state == MemberState::Refused) {
            finish_last(&mut all, self.report.last_line_at?, silent_end);
        }
        let newest = *all.last()?;
        let ended = all.iter().rev().filter(|run| run.end.is_some());
        let mut runs = ended.take_while(|run| run.is_in_loop_with(&newest)).copied().collect_vec();
        let last = *runs.first()?;
        runs.retain(|run| {
            (run.end, run.is_ready) == (last.end, last.is_ready)
                && !self.input.history.has_maintenance_at(run.ended_at)
                && Some(run.started_at) > self.restored_at()
        });

        // The kubelet keeps only the logs of the last two runs.
        let is_counted = all.len() <= 2 && self.report.restarts >= Some(MIN_RUNS);
        let is_down = newest.end.is_some() && !self.is_healthy();
        let is_unplanned = last.end != Some(RunEnd::Stopped)
            || time_between(last.ended_at, newest.started_at) >= MIN_BACKOFF;
        let min_runs = match self.member {
            _ if is_counted && (is_down || is_unplanned) => 1,
            None if is_down && all.len() == 2 => 2,
            _ => MIN_RUNS,
        };
        let max_age =
            if is_counted && is_down { MAX_STOPPED_RUN } else { max_pause(&all).min(last.max_duration()) };
        let goes_on = time_between(newest.ended_at, self.read_at) < max_age;
        (runs.len() as u64 >= min_runs && goes_on && (last.is_ready || !newest.is_ready)).then_some(runs)
    }

    /// A restore stops etcd, and the kubelet may count that as a restart.
    fn restored_at(&self) -> Option<Timestamp> {
        let view = self.input.view;
        let etcd = view.local_etcd.as_deref().filter(|etcd| view.row_of(etcd) == self.member)?;
        Some(etcd.restores.last.as_ref()?.at)
    }

    /// A log does not say who has sent a signal. It may be an operator who tries settings, or a restore.
    fn may_be_manual(&self, runs: &[EtcdRun]) -> bool {
        runs.len() <= MAX_QUICK_RESTARTS
            && runs.iter().all(|run| run.is_ready && run.end == Some(RunEnd::Stopped))
            && self.report.restarts < Some(MIN_RUNS)
            && (self.member.is_some() || !self.report.is_stopped)
    }

    /// Returns whether the restarts follow from a problem that another rule explains.
    fn has_deeper_cause(&self, last: &EtcdRun) -> bool {
        if self.is_healthy() {
            return !last.is_ready;
        }
        let mut groups =
            self.report.warnings.iter().filter(|group| group.total.last_at >= Some(last.started_at));
        let lacks_quorum =
            self.report.has_leader != Some(true) && groups.any(|group| group.cause.is_some_and(is_lost_peer));
        let exit = self.report.exit_error.as_ref().and_then(|error| error.known);
        let has_failed = last.end == Some(RunEnd::Failed) || self.is_out_of_memory(last) || lacks_quorum;
        has_failed && !last.is_ready
            || self.report.exit_error.is_some() && last.end != Some(RunEnd::Failed)
            || self.report.join_error.is_some()
            || exit.is_some_and(|cause| cause.row().remedy.needs_new_data())
            || self.installation().is_manifest_moved
            || member_down::needs_repair(self.input)
    }

    fn pod(&self) -> Option<&PodReport> {
        let m = self.member?;
        self.input.view.pod_report_of(m).or_else(|| self.input.view.known_log(m)?.pod.as_ref())
    }

    fn is_out_of_memory(&self, last: &EtcdRun) -> bool {
        let inspected = self.input.view.local_etcd.as_ref().and_then(|etcd| etcd.obstacles.oom_kills);
        let followed = self.member.and_then(|m| self.input.view.known_log(m)?.oom_kills);
        inspected.into_iter().chain(followed).any(|kills| kills.last_at >= last.started_at)
            || self
                .pod()
                .and_then(|pod| pod.last_exit.as_ref())
                .is_some_and(|exit| exit.reason.raw() == "OOMKilled")
    }

    /// Returns the words that follow the name of the member, and the next step.
    fn explain_loop(&self, last: &EtcdRun) -> (String, NextStep) {
        let installation = self.installation();
        let find_stopper = installation.steps(installation.row().find_stopper, &[]);
        let failure = self.report.last_failure.as_ref().and_then(|error| error.known);
        match (last.end, failure.filter(|cause| *cause != Cause::Internal)) {
            (Some(RunEnd::Failed), Some(cause)) => {
                (format!("exits repeatedly: {}", cause.row().text), self.advise(cause))
            }
            (Some(RunEnd::Failed), None) => (
                "crashes repeatedly".into(),
                installation.log_advice().only_if("because etcdtop does not know the error"),
            ),
            (Some(RunEnd::Killed), _) if self.is_out_of_memory(last) => {
                let limit = self.member.and_then(|m| self.input.view.known_host(m)?.memory_limit.ok()?);
                let limit = limit.map(|limit| format!(" (memory limit {limit})")).unwrap_or_default();
                (format!("is OOM-killed repeatedly{limit}"), self.advise(Cause::OutOfMemory))
            }
            _ if !last.is_ready => ("is stopped repeatedly before it is ready".into(), find_stopper),
            (Some(RunEnd::Killed), _) => (
                "is killed repeatedly".into(),
                NextStep::shell("look for the OOM killer", "dmesg")
                    .then("continue only if etcd was not OOM-killed")
                    .then(find_stopper),
            ),
            _ => ("is stopped by a signal repeatedly".into(), find_stopper),
        }
    }
}

fn restart_loops(input: &Evidence<'_>, found: &mut FindingCollector) {
    for log in JudgedLog::all(input) {
        let Some(runs) = log.find_loop().filter(|runs| !log.has_deeper_cause(&runs[0])) else { continue };
        let (text, next) = log.explain_loop(&runs[0]);
        let count = log.report.restarts.unwrap_or_default().max(runs.len() as u64);
        let line = sentence!(
            "{} {text} ({count} times, last after {})",
            log.named_member(),
            age(runs[0].duration())
        );
        let severity = if log.may_be_manual(&runs) { Severity::Note } else { Severity::Warning };
        let f = found.add_from_log(&log, severity, line, next);
        f.measurement =
            Some(Measurement::from_count(count, (count >= MIN_RUNS).then_some(MIN_RUNS), Unit::Events));
        for run in runs.iter().take(3) {
            f.add_evidence(format!("started at {:.0}, ran for {}", run.started_at, age(run.duration())));
        }
        let mut groups = log.report.warnings.iter();
        let of_supervisor =
            groups.find(|group| matches!(group.cause, Some(Cause::Killed | Cause::StartTimesOut)));
        f.extend_evidence(of_supervisor.map(|group| format!("{}: {}", group.total, group.quote)));
        if runs[0].end == Some(RunEnd::Killed) && log.is_out_of_memory(&runs[0]) {
            f.cause = Some(Cause::OutOfMemory);
        } else if runs[0].end == Some(RunEnd::Failed)
            && let Some(error) = &log.report.last_failure
        {
            f.cause = error.known.filter(|cause| *cause != Cause::Internal);
            f.add_evidence(format!("last error: {}", error.quote));
            add_last_errors(&log, f);
        }
        let installation = log.installation();
        if log.member.is_some_and(|m| m.state == MemberState::Refused && !m.is_in_pod())
            && installation.row().check_kubelet.is_none()
        {
            f.next = f.next.clone().then(installation.start_advice().only_if("if it stays down"));
        }
        f.extend_evidence(
            log.pod().iter().flat_map(|pod| &pod.events).map(|event| format!("event: {event}")),
        );
    }
}

/// Adds the errors before the last exit to a finding about restarts.
/// The steps for a known error replace its own, unless the finding has a cause already.
pub fn add_last_errors(log: &JudgedLog<'_>, finding: &mut Finding) {
    let Some(exit_at) = log.report.times_of(LogEvent::Failed).next_back() else { return };
    if log.report.times_of(LogEvent::Started).filter(|at| *at > exit_at).count() > 1 {
        return;
    }
    let errors = log.report.last_entries(|entry| {
        entry.is_failure()
            && entry.first_at <= exit_at
            && time_between(entry.last_at, exit_at) <= MAX_ERROR_AGE
    });
    let lines = errors.iter().map(|entry| sentence!("before its last exit: {}", &entry.text));
    // The last errors of a local member that is down have a table of their own.
    if !log.member.is_some_and(|m| log.input.view.is_local(m) && !m.state.is_healthy()) {
        finding.observations.extend(lines);
    }
    let known = errors.iter().filter_map(|entry| entry.cause).rfind(|cause| *cause != Cause::Internal);
    if finding.cause.is_none()
        && let Some(cause) = known
    {
        let advice = log.advise(cause);
        let is_back = log.member.is_some_and(|m| m.state.is_healthy());
        finding.next = if is_back {
            advice.after("if you have repaired that error, skip the next steps")
        } else {
            advice
        };
    }
}

fn explains(cause: &Finding, effect: &Finding, view: &ClusterView) -> bool {
    let is_effect = match effect.key.rule {
        RuleId::LocalMemberDown => true,
        // A member that hangs is not being restarted, and needs other steps.
        RuleId::MemberNotServing => {
            !effect.rows(view).iter().any(|m| m.state == MemberState::Hung && !m.may_wait_for_peers())
        }
        // A member that waits for missing voters is restarted because it never becomes ready.
        RuleId::Unreachable => effect.cause.is_none(),
        _ => false,
    };
    is_effect && cause.is_about_all(&effect.members)
}
