//! Combines the state of the members, from [`assess_cluster`], with the findings.
//!
//! Findings can raise the states HEALTHY, WARNING and DEGRADED, and CONNECTING if only the member list is
//! missing. The first rule that applies decides:
//! 1. A critical finding gives CRITICAL. In a degraded cluster, findings about a failed member do not count.
//! 2. A degraded cluster is CRITICAL if it may lack a majority of healthy voters.
//! 3. A healthy cluster with a warning gets WARNING.
//!
//! Example: one of three members is down, and the only critical finding is about its full disk.
//! The verdict stays DEGRADED.

use super::finding::{Finding, FindingKey, FindingKind, Layer, worst_problem_of};
use crate::model::cluster::quota_severity;
use crate::model::cluster::verdict::assess_cluster;
use crate::model::log::Cause;
use crate::model::{
    ClusterEvidence, ClusterView, Conflict, MemberState, MemberView, Sentence, Severity, Verdict,
    VerdictKind, sentence,
};

/// Returns the verdict, and the findings that its reason quotes. `findings` has the worst one first.
pub(super) fn verdict(evidence: &ClusterEvidence, findings: &[Finding]) -> (Verdict, Vec<FindingKey>) {
    let state = assess_cluster(evidence);
    let conflicts = quoted_conflicts(evidence, state.kind, findings);
    if state.kind == VerdictKind::Unreachable {
        return name_cause(state.kind, findings).unwrap_or((state, conflicts));
    }
    if !can_be_raised(evidence, state.kind) {
        return (state, conflicts);
    }
    let is_degraded = state.kind == VerdictKind::Degraded;
    for f in findings.iter().filter(|f| f.severity == Severity::Critical) {
        if is_degraded && is_about_failed_member(evidence, f) {
            continue;
        }
        return quote(VerdictKind::Critical, f);
    }
    if is_degraded && let Some(reason) = describe_missing_majority(evidence) {
        let critical = Verdict::new(VerdictKind::Critical, sentence!("{reason}; {}", state.reason));
        return name_cause(critical.kind, findings).unwrap_or((critical, conflicts));
    }
    if state.kind == VerdictKind::Healthy
        && let Some(worst) = findings.first()
        && worst.severity > Severity::Note
    {
        return quote(VerdictKind::Warning, worst);
    }
    (state, conflicts)
}

fn can_be_raised(evidence: &ClusterEvidence, state: VerdictKind) -> bool {
    match state {
        VerdictKind::Healthy | VerdictKind::Warning | VerdictKind::Degraded => true,
        // Only the member list is missing.
        VerdictKind::Connecting => {
            evidence.has_responses() && !evidence.has_member_in(MemberState::Connecting)
        }
        _ => false,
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
    let worst = findings.first()?;
    if worst.cause == Some(Cause::TooFewFiles) || worst.kind == FindingKind::ExpiredAuthority {
        return Some(quote(kind, worst));
    }
    None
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
    // A failed member can cause problems in these layers on the other members too.
    if matches!(f.layer, Some(Layer::Network | Layer::Raft | Layer::Requests)) {
        return true;
    }
    if f.members.is_empty() || f.kind == FindingKind::ForeignData {
        return false;
    }
    f.members.iter().filter_map(|key| key.find(view)).all(|m| !m.state.is_healthy())
}

/// A member reports its leader for up to two election timeouts after the quorum was lost.
fn describe_missing_majority(view: &ClusterView) -> Option<String> {
    let possible =
        view.healthy_voter_count() + view.voters().filter(|m| MemberView::may_be_healthy(m)).count();
    let quorum = view.quorum()?;
    let voters = view.voter_count();
    if view.may_need_hung_voters() {
        return Some(format!(
            "at most {possible} of {voters} voters respond to this host, but a leader is reported"
        ));
    }
    if possible < quorum {
        return Some(format!("at most {possible} of {voters} voters are healthy, {quorum} are needed"));
    }
    None
}

/// Returns the worst finding, unless it is too mild to be the reason for the verdict.
pub fn finding_of_verdict<'a>(verdict: &Verdict, findings: &'a [Finding]) -> Option<&'a Finding> {
    let least = if verdict.kind == VerdictKind::Warning { Severity::Warning } else { Severity::Critical };
    findings.first().filter(|f| f.severity >= least)
}

/// Returns the worst problem of a healthy member, in the few words that are shown as its state.
pub fn member_problem(
    view: &ClusterView,
    findings: &[Finding],
    m: &MemberView,
) -> Option<(Severity, &'static str)> {
    if !m.state.is_healthy() {
        return None;
    }
    let worst = worst_problem_of(findings, m);
    if let Some(finding) = worst
        && finding.kind != FindingKind::NearQuota
    {
        return Some((finding.severity, finding.label()));
    }
    // That finding outlasts a defragmentation, so the size decides.
    let share = m.db_size()?.share_of(m.quota().bytes()?);
    let severity = quota_severity(share)?;
    // The alarm of one member replaces the findings about the quota of all.
    if worst.is_none() && (severity < Severity::Critical || !view.has_no_space()) {
        return None;
    }
    Some((severity, if share > 1.0 { "over quota" } else { "near quota" }))
}

/// Returns the verdict of a healthy cluster in which `failed` of `members` members refuse a read.
pub fn verdict_of_failed_reads(
    failed: usize,
    members: usize,
    error: Option<&str>,
    is_critical: bool,
) -> Verdict {
    let error = error.map_or_default(|error| format!(": {error}"));
    let reason = if failed == members {
        format!("all reads fail{error}")
    } else {
        format!("reads fail on {failed} of {members} members{error}")
    };
    Verdict::new(if is_critical { VerdictKind::Critical } else { VerdictKind::Warning }, reason)
}

/// Returns the line of the worst problem, unless the verdict already says it, and its first step.
pub(super) fn first_advice(
    findings: &[Finding],
    quoted: &[FindingKey],
) -> Option<(Option<Sentence>, Sentence)> {
    let worst = findings.first().filter(|f| f.severity > Severity::Note)?;
    let (first, rest) = worst.next.steps().split_first()?;
    let count = if rest.is_empty() { String::new() } else { format!(" (step 1 of {})", rest.len() + 1) };
    let is_in_verdict = quoted.contains(&worst.key) || (worst.is_unavailability() && worst.cause.is_none());
    let line = if is_in_verdict { None } else { Some(worst.line()) };
    Some((line, first.sentence().with(count)))
}
