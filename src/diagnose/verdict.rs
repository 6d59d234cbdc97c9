//! The verdict follows the state of the members and the worst finding.

use super::finding::{Finding, Layer, RuleId};
use crate::model::cluster::fleet::ClusterSummary;
use crate::model::cluster::verdict::assess_cluster;
use crate::model::log::Cause;
use crate::model::{ClusterEvidence, ClusterView, MemberState, MemberView, Severity, Verdict, VerdictKind};

/// `findings` has the worst one first.
pub(super) fn verdict(view: &ClusterEvidence, findings: &[Finding]) -> Verdict {
    let state = assess_cluster(view);
    match state.kind {
        VerdictKind::Healthy | VerdictKind::Warning | VerdictKind::Degraded => {}
        // Only the member list is missing.
        VerdictKind::Connecting if view.has_responses() && !view.has_member_in(MemberState::Connecting) => {}
        VerdictKind::Unreachable => return name_cause(state, findings),
        _ => return state,
    }
    let is_degraded = state.kind == VerdictKind::Degraded;
    let mut critical = findings.iter().filter(|f| f.severity == Severity::Critical);
    if let Some(f) = critical.find(|f| !(is_degraded && is_about_failed_member(view, f))) {
        return Verdict::new(VerdictKind::Critical, f.line());
    }
    if is_degraded && let Some(reason) = describe_missing_majority(view) {
        let critical = Verdict::new(VerdictKind::Critical, format!("{reason}; {}", state.reason));
        return name_cause(critical, findings);
    }
    match findings.first() {
        Some(f) if state.kind == VerdictKind::Healthy && f.severity > Severity::Note => {
            Verdict::new(VerdictKind::Warning, f.line())
        }
        _ => state,
    }
}

/// Members at their limit of open files only look hung, so their states would mislead.
/// So would the TLS errors after an authority has expired.
fn name_cause(state: Verdict, findings: &[Finding]) -> Verdict {
    match findings.first() {
        Some(f) if f.cause == Some(Cause::TooFewFiles) || f.is_expired_authority() => {
            Verdict::new(state.kind, f.line())
        }
        _ => state,
    }
}

/// The verdict of a command that waits no longer.
pub(super) fn final_verdict(view: &ClusterEvidence, findings: &[Finding]) -> Verdict {
    let verdict = verdict(view, findings);
    match verdict.kind {
        VerdictKind::Connecting if view.has_responses() => {
            Verdict::new(VerdictKind::Degraded, verdict.reason)
        }
        VerdictKind::Connecting => Verdict::new(VerdictKind::Unreachable, verdict.reason),
        _ => verdict,
    }
}

/// Returns whether a finding is about the cause or the effects of a member that is down, which the other
/// members can spare.
fn is_about_failed_member(view: &ClusterView, f: &Finding) -> bool {
    let has_other_data = matches!(f.key.rule, RuleId::SeparateCluster | RuleId::NotRestored);
    let mut members = f.members.iter().filter_map(|key| key.find(view));
    let are_down = !f.members.is_empty() && members.all(|m| !m.state.is_healthy());
    let may_be_effect = f.layer == Some(Layer::Network) || f.layer >= Some(Layer::Raft);
    may_be_effect || are_down && !has_other_data
}

/// A member reports its leader for up to two election timeouts after the quorum was lost.
fn describe_missing_majority(view: &ClusterView) -> Option<String> {
    let possible =
        view.healthy_voter_count() + view.voters().filter(|m| MemberView::may_be_healthy(m)).count();
    let (quorum, voters) = (view.quorum()?, view.voter_count());
    if view.may_need_hung_voters() {
        return Some(format!(
            "only {possible} of {voters} voters can serve this host, but a leader is reported"
        ));
    }
    (possible < quorum).then(|| format!("only {possible} of {voters} voters can serve, {quorum} are needed"))
}

/// Returns the row of a cluster in the fleet. Keys do not work there, so the next step has none.
pub fn summary(view: &ClusterEvidence, findings: &[Finding]) -> ClusterSummary {
    let advice = findings.first().filter(|f| f.severity > Severity::Note).and_then(|f| {
        let (first, rest) = f.next.steps().split_first()?;
        let count = if rest.is_empty() { String::new() } else { format!(" (step 1 of {})", rest.len() + 1) };
        Some((f.line(), first.sentence() + &count))
    });
    ClusterSummary::new(view, verdict(view, findings), advice)
}
