//! The verdict follows the state of the members and the worst finding.

use super::finding::{Finding, FindingKey, FindingKind, Layer};
use crate::model::cluster::fleet::ClusterSummary;
use crate::model::cluster::verdict::assess_cluster;
use crate::model::log::Cause;
use crate::model::{
    ClusterEvidence, ClusterView, Conflict, MemberState, MemberView, Severity, Verdict, VerdictKind, sentence,
};

/// Returns the verdict, and the findings that its reason quotes. `findings` has the worst one first.
pub(super) fn verdict(evidence: &ClusterEvidence, findings: &[Finding]) -> (Verdict, Vec<FindingKey>) {
    let state = assess_cluster(evidence);
    let conflicts = quoted_conflicts(evidence, state.kind, findings);
    match state.kind {
        VerdictKind::Healthy | VerdictKind::Warning | VerdictKind::Degraded => {}
        // Only the member list is missing.
        VerdictKind::Connecting
            if evidence.has_responses() && !evidence.has_member_in(MemberState::Connecting) => {}
        VerdictKind::Unreachable => return name_cause(state.kind, findings).unwrap_or((state, conflicts)),
        _ => return (state, conflicts),
    }
    let is_degraded = state.kind == VerdictKind::Degraded;
    let mut critical = findings.iter().filter(|f| f.severity == Severity::Critical);
    if let Some(f) = critical.find(|f| !(is_degraded && is_about_failed_member(evidence, f))) {
        return quote(VerdictKind::Critical, f);
    }
    if is_degraded && let Some(reason) = describe_missing_majority(evidence) {
        let critical = Verdict::new(VerdictKind::Critical, sentence!("{reason}; {}", state.reason));
        return name_cause(critical.kind, findings).unwrap_or((critical, conflicts));
    }
    match findings.first() {
        Some(f) if state.kind == VerdictKind::Healthy && f.severity > Severity::Note => {
            quote(VerdictKind::Warning, f)
        }
        _ => (state, conflicts),
    }
}

fn quote(kind: VerdictKind, finding: &Finding) -> (Verdict, Vec<FindingKey>) {
    (Verdict::new(kind, finding.line()), vec![finding.key.clone()])
}

/// Returns the findings about the conflicts that [`assess_cluster`] has in its reason.
fn quoted_conflicts(evidence: &ClusterEvidence, state: VerdictKind, findings: &[Finding]) -> Vec<FindingKey> {
    let quoted = findings.iter().filter(|f| match &f.conflict {
        Some(Conflict::Proxy { endpoint }) => {
            state == VerdictKind::Warning && evidence.blocking_proxy() == Some(endpoint)
        }
        Some(_) => state == VerdictKind::Degraded,
        None => false,
    });
    quoted.map(|f| f.key.clone()).collect()
}

/// Members at their limit of open files only look hung, so their states would mislead.
/// So would the TLS errors after an authority has expired.
fn name_cause(kind: VerdictKind, findings: &[Finding]) -> Option<(Verdict, Vec<FindingKey>)> {
    let f = findings.first()?;
    (f.cause == Some(Cause::TooFewFiles) || f.kind == FindingKind::ExpiredAuthority).then(|| quote(kind, f))
}

/// The verdict of a command that waits no longer.
pub(super) fn final_verdict(evidence: &ClusterEvidence, findings: &[Finding]) -> (Verdict, Vec<FindingKey>) {
    let (verdict, reasons) = verdict(evidence, findings);
    let kind = match verdict.kind {
        VerdictKind::Connecting if evidence.has_responses() => VerdictKind::Degraded,
        VerdictKind::Connecting => VerdictKind::Unreachable,
        _ => return (verdict, reasons),
    };
    (Verdict::new(kind, verdict.reason), reasons)
}

/// Returns whether a finding is about the cause or the effects of a member that is down, which the other
/// members can spare.
fn is_about_failed_member(view: &ClusterView, f: &Finding) -> bool {
    let mut members = f.members.iter().filter_map(|key| key.find(view));
    let are_down = !f.members.is_empty() && members.all(|m| !m.state.is_healthy());
    let may_be_effect = f.layer == Some(Layer::Network) || f.layer >= Some(Layer::Raft);
    may_be_effect || are_down && f.kind != FindingKind::ForeignData
}

/// A member reports its leader for up to two election timeouts after the quorum was lost.
fn describe_missing_majority(view: &ClusterView) -> Option<String> {
    let possible =
        view.healthy_voter_count() + view.voters().filter(|m| MemberView::may_be_healthy(m)).count();
    let (quorum, voters) = (view.quorum()?, view.voter_count());
    if view.may_need_hung_voters() {
        return Some(format!(
            "at most {possible} of {voters} voters respond to this host, but a leader is reported"
        ));
    }
    (possible < quorum)
        .then(|| format!("at most {possible} of {voters} voters are healthy, {quorum} are needed"))
}

/// Returns the row of a cluster in the fleet. Keys do not work there, so the next step has none.
pub fn summary(evidence: &ClusterEvidence, findings: &[Finding]) -> ClusterSummary {
    let (verdict, reasons) = verdict(evidence, findings);
    let advice = findings.first().filter(|f| f.severity > Severity::Note).and_then(|f| {
        let (first, rest) = f.next.steps().split_first()?;
        let count = if rest.is_empty() { String::new() } else { format!(" (step 1 of {})", rest.len() + 1) };
        let is_in_verdict = reasons.contains(&f.key) || f.is_unavailability() && f.cause.is_none();
        Some(((!is_in_verdict).then(|| f.line()), first.sentence().with(count)))
    });
    ClusterSummary::new(evidence, verdict, advice)
}
