//! The evidence that a maintainer would ask for if no rule knows the cause of a problem.

use std::cmp::Reverse;

use itertools::Itertools;

use super::evidence::Evidence;
use super::finding::{Finding, Layer, MemberKey, RuleId};
use super::log::JudgedLog;
use crate::model::messages::Cause;
use crate::model::{MemberState, MemberView};

/// The limit applies to the signals, and to the log of each member.
const MAX_LINES: usize = 3;

/// Says once that a cause is unknown, below the worst finding that is only a symptom.
pub(super) fn add_clues(input: &Evidence<'_>, findings: &mut [Finding]) {
    let has_cause = findings.iter().any(|f| f.is_problem() && f.layer == Some(Layer::Process));
    let Some(finding) = findings.iter_mut().find(|f| !has_cause && is_symptom(input, f)) else { return };
    let members = members_of(input, finding);
    let mut clues = vec!["cause unknown".to_owned()];
    let unusual = input.signals.iter().filter(|r| r.severity.is_some() && r.signal.layer < Layer::Raft);
    for reading in unusual.sorted_by_key(|r| Reverse(r.severity)).unique_by(|r| r.signal.name).take(MAX_LINES)
    {
        clues.extend(
            reading
                .member
                .find(input.view)
                .map(|m| format!("{}: {}", m.label(), reading.describe(input.view))),
        );
    }
    for log in members.into_iter().filter_map(|m| JudgedLog::from_member(input, m)) {
        // These messages have no text that a client has chosen.
        let groups = log.recent_groups().into_iter().take(MAX_LINES);
        clues.extend(
            groups
                .map(|recent| format!("log of {}: {} ({})", log.name, recent.group.message, recent.tally())),
        );
    }
    finding.clues.splice(..0, clues);
}

fn members_of<'a>(input: &Evidence<'a>, finding: &Finding) -> Vec<&'a MemberView> {
    input.view.members.iter().filter(|m| finding.members.contains(&MemberKey::of(m))).collect()
}

/// Returns whether a finding says only that something fails or is slow, and not why.
fn is_symptom(input: &Evidence<'_>, finding: &Finding) -> bool {
    let is_quorum_stopped = input.view.outage().is_some() && input.view.has_member_in(MemberState::Refused);
    match finding.key.rule {
        _ if !finding.is_problem() => false,
        RuleId::UnusualSignal | RuleId::LogWarning => finding.layer >= Some(Layer::Raft),
        RuleId::MemberNotServing | RuleId::NoLeader | RuleId::Unreachable => {
            let members = members_of(input, finding);
            let is_vague = |m: &&MemberView| match m.state {
                _ if m.may_wait_for_peers() && is_quorum_stopped => false,
                MemberState::Hung | MemberState::NoLeader | MemberState::Starting => {
                    input.stall_of(m).is_none()
                }
                _ => false,
            };
            finding.cause.is_none_or(|cause| cause == Cause::NoLeader)
                && !members.is_empty()
                && members.iter().all(is_vague)
        }
        _ => false,
    }
}
