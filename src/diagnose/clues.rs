//! What a maintainer would ask for if no rule knows the cause of a problem.

use super::log::commonest_warnings;
use super::totals::{has_disk_stalls, unusual_counters};
use super::{DiagnosisInput, Finding, MemberKey, RuleId, slowness};
use crate::model::member::join_labels;
use crate::model::messages::Cause;
use crate::model::next_step::NextStep;
use crate::model::{MemberState, MemberView, Severity};

/// The limit applies to the warnings and to the counters of each member.
const MAX_LINES: usize = 3;

/// Returns whether a finding says only that something fails or is slow, and not why.
fn is_symptom(finding: &Finding, members: &[&MemberView]) -> bool {
    use Cause::{Internal, LateHeartbeats, RequestsTimeOut, SlowReads, SlowRequests};
    use MemberState::{Hung, Starting};
    let is_vague = finding.cause.is_none_or(|cause| {
        [
            Internal,
            LateHeartbeats,
            Cause::LeaderChanges,
            Cause::NoLeader,
            RequestsTimeOut,
            SlowReads,
            SlowRequests,
        ]
        .contains(&cause)
    });
    match finding.key.rule {
        _ if !is_vague => false,
        RuleId::MemberNotServing | RuleId::NoLeader | RuleId::Unreachable => {
            members.iter().all(|m| matches!(m.state, Hung | MemberState::NoLeader | Starting))
        }
        RuleId::Lag
        | RuleId::LeaderChanges
        | RuleId::LogWarning
        | RuleId::MemberSlow
        | RuleId::Memory
        | RuleId::PeerCut
        | RuleId::ProposalsFailed
        | RuleId::RequestsFailed
        | RuleId::RequestsSlow => true,
        _ => false,
    }
}

/// Sets [`Finding::clues`]. If another finding explains this one, they disappear with it.
pub(super) fn add_to(finding: &mut Finding, input: &DiagnosisInput<'_>) {
    if finding.severity == Severity::Note {
        return;
    }
    let is_affected =
        |m: &&MemberView| finding.members.is_empty() || finding.members.contains(&MemberKey::of(m));
    let members: Vec<_> = input.view.members.iter().filter(is_affected).collect();
    let stopped = input.view.members.iter().filter(|m| m.state == MemberState::Refused);
    let is_quorum_stopped = stopped.count() * 2 >= input.view.members.len();
    let is_named = |m: &&MemberView| match finding.key.rule {
        RuleId::Lag | RuleId::LeaderChanges | RuleId::MemberSlow | RuleId::RequestsSlow => {
            slowness::has_cause(input, m)
        }
        RuleId::MemberNotServing if is_quorum_stopped && m.may_wait_for_peers() => true,
        RuleId::MemberNotServing => {
            m.state == MemberState::Hung && slowness::advise_on_cpu_limit(m).is_some()
        }
        _ => false,
    };
    if members.is_empty() || !is_symptom(finding, &members) || members.iter().any(is_named) {
        return;
    }
    let stalled = join_labels(members.iter().copied().filter(|m| has_disk_stalls(input, m)));
    let mut clues = if stalled.is_empty() || finding.key.rule == RuleId::Memory {
        vec!["not known to etcdtop".to_owned()]
    } else {
        // The counters do not say when the disk has stalled, so the general advice stays.
        let first = NextStep::shell(format!("check the disk of {stalled}"), "iostat -x 1");
        finding.next = first.then("continue only if it does not stall").then(finding.next.clone());
        vec![format!("a slow disk (a guess, from the earlier stalls of {stalled})")]
    };
    for m in &members {
        let warnings = commonest_warnings(input, m).into_iter().take(MAX_LINES);
        clues.extend(warnings.map(|line| format!("log of {}: {line}", m.label())));
        let counters = unusual_counters(input, m).into_iter().take(MAX_LINES);
        clues.extend(counters.map(|line| format!("metrics of {}: {line}", m.label())));
    }
    let unread = join_labels(members.into_iter().filter(|m| input.log(m).is_none()));
    clues.extend((!unread.is_empty()).then(|| format!("not read: the log of {unread}")));
    finding.clues = clues;
}
