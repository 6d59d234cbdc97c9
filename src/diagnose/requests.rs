//! Rules about failed and slow client requests.

use std::time::Duration;

use super::FlapPolicy::DelayShowAndHide;
use super::thresholds::{LatencyThresholds, RECOVERY_TIME};
use super::{Chart, DiagnosisInput, FindingCollector, Rule, RuleId, describe_latency, slowness};
use crate::model::metrics::{GrpcMethod, MethodStats};
use crate::model::units::{age, latency, thousands};
use crate::model::{MemberView, Severity};
use crate::poll::scrapes::{MIXIN_WINDOW, ScrapeWindow};

pub(super) const RULES: &[Rule] = &[
    Rule {
        id: RuleId::RequestsFailed,
        meaning: "These codes count: Unknown, FailedPrecondition, ResourceExhausted, Internal, Unavailable, \
            DataLoss, DeadlineExceeded. ResourceExhausted means the quota (NOSPACE) or too many requests. The cluster \
            lock of etcdtop also calls KV/Txn and Lease/LeaseGrant, which fail under NOSPACE. \
            Unavailable means a lost leader or a member that stops.",
        flap_policy: DelayShowAndHide,
        chart: Chart::RaftScreen,
        find: failed,
    },
    Rule {
        id: RuleId::RequestsSlow,
        meaning: "How long clients wait for a response, without the network. Writes wait for disks and round trips, \
            linearizable reads for the leader, large ranges for CPU and memory.",
        flap_policy: DelayShowAndHide,
        chart: Chart::RaftScreen,
        find: slow,
    },
    slowness::LARGE_READS,
];

/// Fewer failures than this are only a note.
const MIN_FAILED: u64 = 10;
/// Fewer failures than this are ignored: a user mistyped a command.
const MIN_REPORTED: u64 = 5;
/// etcdtop calls them for its cluster lock, and again if they fail. Under a NOSPACE alarm they always fail.
const LOCK_METHODS: [&str; 2] = ["KV/Txn", "Lease/LeaseGrant"];
/// An operation calls them for its lock and its conditions. etcd counts a call as failed if etcdtop stops waiting for it.
const OPERATION_METHODS: [&str; 5] =
    ["KV/Range", "KV/Txn", "Lease/LeaseGrant", "Lease/LeaseKeepAlive", "Maintenance/Status"];
/// `kubeadm join` repeats these calls until the cluster or the learner is ready, so most of them fail.
const REPEATED_METHODS: [&str; 2] = ["Cluster/MemberAdd", "Cluster/MemberPromote"];
/// Without a failure for this long, the problem is over.
pub(super) const RECENT: Duration = Duration::from_secs(30);
/// With fewer calls the p99 is the slowest call, such as one `MoveLeader`.
const MIN_CALLS: u64 = 20;
const READS: LatencyThresholds = LatencyThresholds {
    note: Duration::from_millis(150),
    warning: Duration::from_secs(1),
    critical: Duration::from_secs(3),
};
const WRITES: LatencyThresholds = LatencyThresholds { critical: Duration::from_secs(5), ..READS };

fn methods(window: ScrapeWindow<'_>) -> impl Iterator<Item = &GrpcMethod> {
    window.newest().into_iter().flat_map(|sample| &sample.methods).map(|(method, _)| method)
}

/// A method without an earlier entry had 0 calls before.
fn count(window: ScrapeWindow<'_>, method: &GrpcMethod, number: fn(&MethodStats) -> u64) -> Option<u64> {
    window.increase(|s| Some(s.calls(method).map_or(0, number)))
}

/// Returns how many failures within `span` can be calls of an operation. An operation cancels at most one call a second.
fn own_failures(
    input: &DiagnosisInput<'_>,
    m: &MemberView,
    method: &GrpcMethod,
    span: Duration,
) -> Option<u64> {
    let undisturbed =
        input.undisturbed_window(m, span).filter(|_| OPERATION_METHODS.contains(&&*method.0))?;
    let all = count(input.window(m, span)?, method, |c| c.failed)?;
    let during_operations = all.saturating_sub(count(undisturbed, method, |c| c.failed)?);
    Some(during_operations.min(undisturbed.skipped_time().as_secs()))
}

#[allow(clippy::cast_precision_loss)] // shares of calls
fn failed(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    let since_alarm = input.history.time_since_nospace().filter(|time| *time < MIXIN_WINDOW);
    for m in input.view.responding() {
        let Some(window) = input.window(m, MIXIN_WINDOW) else { continue };
        // A shorter window also has scrapes from before.
        let min_window =
            m.id.and_then(|id| input.history.scrapes(id)).map_or(MIXIN_WINDOW, |s| s.interval() * 3);
        for method in methods(window).filter(|method| !REPEATED_METHODS.contains(&&*method.0)) {
            // The finding about the alarm explains the failures of that time.
            let after_alarm = since_alarm.map(|time| input.window(m, time).filter(|_| time > min_window));
            let is_of_lock = LOCK_METHODS.contains(&&*method.0);
            let window = match after_alarm {
                Some(Some(later)) if is_of_lock => later,
                Some(None) if is_of_lock => continue,
                _ => window,
            };
            let span = since_alarm.filter(|_| is_of_lock).unwrap_or(MIXIN_WINDOW);
            let own = own_failures(input, m, method, span).unwrap_or(0);
            let handled = count(window, method, |c| c.handled).unwrap_or(0);
            let failed = count(window, method, |c| c.failed).unwrap_or(0).saturating_sub(own);
            let share = failed as f64 / handled.max(1) as f64;
            if share <= 0.01 || failed < MIN_REPORTED {
                continue;
            }
            let stream = window.newest().and_then(|s| s.calls(method)).is_some_and(|c| c.stream);
            // The window contains old failures for minutes.
            let is_alarm_over = since_alarm.is_some_and(|time| !time.is_zero());
            let new_failures =
                after_alarm.flatten().and_then(|w| count(w, method, |c| c.failed)).unwrap_or(0);
            let over = is_alarm_over && new_failures == 0
                || input.window(m, RECENT).and_then(|w| count(w, method, |c| c.failed)) == Some(0);
            let severity = match share {
                _ if over => Severity::Note,
                // On older releases, a watcher that disconnects counts as a failed stream.
                _ if failed < MIN_FAILED || stream => Severity::Note,
                share if share > 0.05 => Severity::Critical,
                _ => Severity::Warning,
            };
            let verb = if !over {
                "fail"
            } else if is_alarm_over {
                "failed, none since NOSPACE ended"
            } else {
                "failed, none in the last 30 s"
            };
            let counts = format!("{} of {}", thousands(failed), thousands(handled));
            let line =
                format!("{}: {:.1}% of {} calls {verb} ({counts})", m.label(), share * 100.0, method.0);
            let next = "read its log and the alarms for the reason";
            let f = found.add(severity, m.id, line, next);
            f.key.subject = Some(method.0.to_string());
            f.is_over = over;
            f.evidence.push(format!("{counts} in {}", age(window.span())));
            f.evidence.push("warning above 1%, critical above 5%, from 10 failures on".into());
        }
    }
}

fn slow(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    for m in input.view.responding() {
        let Some(window) = input.undisturbed_window(m, MIXIN_WINDOW) else { continue };
        for method in methods(window).filter(|m| !m.0.ends_with("/Defragment")) {
            let Some(spread) = window.spread(|s| s.calls(method)?.handling.as_ref()) else { continue };
            let limits = if &*method.0 == "KV/Range" { READS } else { WRITES };
            let Some(severity) = limits.severity(&spread).filter(|_| spread.count >= MIN_CALLS) else {
                continue;
            };
            let recent = input.undisturbed_window(m, RECOVERY_TIME);
            let recent = recent.and_then(|w| w.spread(|s| s.calls(method)?.handling.as_ref()));
            let is_over = severity > Severity::Note && recent.is_none_or(|now| now.p99 <= limits.warning);
            let (severity, verb) = if is_over { (Severity::Note, "took") } else { (severity, "takes") };
            let line = format!("{}: {} {verb} {} (p99)", m.label(), method.0, latency(spread.p99));
            let f = found.add(severity, m.id, line, slowness::advise(input, m));
            f.is_over = is_over;
            f.key.subject = Some(method.0.to_string());
            f.evidence.push(describe_latency(&spread));
            f.evidence.push(limits.describe());
        }
    }
}
