//! Voters that are so slow that they hang, or that the members lose their leader.

use super::slowness::{self, ELECTION_TIMEOUT};
use super::{DiagnosisInput, Finding, MemberKey, RuleId, disk, log};
use crate::model::next_step::NextStep;
use crate::model::{MemberState, MemberView};

fn is_stalled(input: &DiagnosisInput<'_>, m: &MemberView) -> bool {
    let is_late = matches!(m.state, MemberState::Hung | MemberState::Slow);
    is_late && slowness::cpu_limit(m).is_some()
        || (is_late || m.state.is_responding())
            && (disk::lasting_stall(input, m) > Some(ELECTION_TIMEOUT) || log::has_new_disk_stall(input, m))
}

/// Returns whether the voters that do not stall are too few for a quorum.
pub(super) fn block_quorum(input: &DiagnosisInput<'_>) -> bool {
    Some(input.view.voters().filter(|m| !is_stalled(input, m)).count()) < input.view.quorum()
}

/// Relates a finding to the members that stall. It must have its clues already.
pub(super) fn add_to(finding: &mut Finding, input: &DiagnosisInput<'_>) {
    use RuleId::{MemberNotServing, MemberSlow, NoLeader, QuorumLost, QuorumRecovery, Unreachable};
    let rule = finding.key.rule;
    let reached = input.view.members.iter().filter(|m| m.state != MemberState::OutOfReach);
    let affected: Vec<_> = reached.filter(|m| finding.members.contains(&MemberKey::of(m))).collect();
    if matches!(rule, MemberNotServing | NoLeader | QuorumLost | QuorumRecovery | Unreachable) {
        finding.peers.extend(find_awaited(input, &affected).map(MemberKey::of));
    }
    if matches!(rule, MemberNotServing | MemberSlow | NoLeader | Unreachable)
        && !finding.clues.is_empty()
        && let Some(name) = guess_slow_disk(input, &affected).map(MemberView::label)
    {
        finding.clues = vec![format!("a slow disk (a guess, from the slow writes of {name})")];
        finding.next =
            NextStep::shell(format!("probably a slow disk ({name} has one): check it"), "iostat -x 1")
                .then("give etcd an SSD of its own");
    }
}

/// Returns the stalled member for which all of `affected` wait. It can be one of them. One slow follower does not
/// explain the others while they are a majority.
fn find_awaited<'a>(input: &DiagnosisInput<'a>, affected: &[&'a MemberView]) -> Option<&'a MemberView> {
    let others: Vec<_> = affected.iter().filter(|m| !is_stalled(input, m)).collect();
    if others.is_empty() {
        return affected.iter().copied().find(|m| log::has_new_disk_stall(input, m));
    }
    if others.iter().any(|m| m.state != MemberState::NoLeader) {
        return None;
    }
    let is_needed = |m: &&MemberView| m.id == input.view.leader || block_quorum(input);
    input.view.voters().filter(|m| is_stalled(input, m)).find(is_needed)
}

/// Returns a member with a slow disk, unless one of `affected` is known to have none. Members mostly have equal disks.
fn guess_slow_disk<'a>(input: &DiagnosisInput<'a>, affected: &[&MemberView]) -> Option<&'a MemberView> {
    let is_slow = |m: &MemberView| {
        slowness::cpu_limit(m).is_none()
            && (disk::lasting_stall(input, m) > Some(ELECTION_TIMEOUT) || log::has_slow_disk(input, m))
    };
    let may_be_slow = |m: &&MemberView| is_slow(m) || m.metrics.is_none() && input.log(m).is_none();
    input.view.members.iter().find(|m| is_slow(m)).filter(|_| affected.iter().all(may_be_slow))
}
