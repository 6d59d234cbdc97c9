//! A saturated resource of a host is a note while it harms no client, and a warning while requests are slow.
//!
//! A lasting note about a saturated disk, CPU or memory becomes a warning if one of these holds:
//! - A signal or a log has a lasting symptom on the same member. A slow disk is a symptom of an I/O limit.
//! - The value is so high that each request waits.
//! - A signal shows lasting delays of requests on that member. For the leader, delays on any member count.
//! - The resource is a limit of etcd itself, and its log has at least three current slow requests.
//!
//! Example: the disk of m1 is 99% busy, and all requests are fast: a note. Requests then get slow on m1: a warning.

use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::{Finding, Layer, MemberKey};
use crate::model::host::usage::Resource;
use crate::model::log::entry::SlowRequests;
use crate::model::{MemberView, Severity};

/// A healthy member can log fewer slow requests than this.
const MIN_SLOW_REQUESTS: u64 = 3;

/// It runs before the tracker, so that such a warning has a start and an end like any other.
pub(in crate::diagnose) fn raise_saturation(input: &RuleInput<'_>, found: &mut [Finding]) {
    for index in 0..found.len() {
        if is_harmful(input, &found[index], found) {
            let finding = &mut found[index];
            finding.severity = Severity::Warning;
            finding.explains_up_to = Some(Severity::Critical);
            finding.can_wait = false;
            // Below that level, only a limit of the disk explains a slow disk.
            if !is_stall(input, finding) && !is_disk_limit(input, finding) {
                finding.layer = finding.layer.max(Some(Layer::Cpu));
            }
        }
    }
}

fn is_harmful(input: &RuleInput<'_>, note: &Finding, all: &[Finding]) -> bool {
    if note.is_problem() || !note.life.is_current() {
        return false;
    }
    let Some(signal) = input.signal_of(note).filter(|signal| signal.is_saturation()) else { return false };
    let has_symptom = all.iter().any(|f| {
        f.is_problem()
            && f.life.is_current()
            && f.has_own_times()
            && ((f.rule().is_symptom)(f, input)
                || (f.layer == Some(Layer::Disk) && is_disk_limit(input, note)))
            && f.is_about_any(&note.members)
    });
    if has_symptom || is_stall(input, note) {
        return true;
    }
    // A busy host logs a few slow requests all day. Only the limit of etcd itself is a sure cause of those.
    let is_own_limit = signal.layer == Layer::Process;
    let mut members = note.rows(input.evidence).into_iter();
    members.any(|m| has_measured_delays(input, m) || (is_own_limit && has_logged_delays(input, m)))
}

fn is_disk_limit(input: &RuleInput<'_>, finding: &Finding) -> bool {
    let signal = input.signal_of(finding);
    signal.is_some_and(|signal| signal.layer == Layer::Process && signal.resource == Some(Resource::Disk))
}

/// Returns whether the value is so high that each request waits.
fn is_stall(input: &RuleInput<'_>, finding: &Finding) -> bool {
    let level = input.signal_of(finding).and_then(|signal| signal.stall);
    finding.measurement.zip(level).is_some_and(|(now, level)| now.value >= level)
}

fn has_measured_delays(input: &RuleInput<'_>, m: &MemberView) -> bool {
    input.signals.iter().any(|reading| {
        // All requests wait for the leader.
        let is_near = reading.member == MemberKey::of(m) || m.id == input.evidence.leader;
        let is_delay = reading.signal.layer == Layer::Requests && reading.signal.can_delay;
        is_near && is_delay && reading.problem.as_ref().is_some_and(|problem| problem.life.is_current())
    })
}

fn has_logged_delays(input: &RuleInput<'_>, m: &MemberView) -> bool {
    let logged = input.evidence.log_of(m).into_iter().flat_map(|log| &log.slow_requests);
    let recent = logged.filter(|part| part.is_current(input.evidence.at));
    recent.map(SlowRequests::count).sum::<u64>() >= MIN_SLOW_REQUESTS
}
