//! Keeps a finding from advising a step that an incident blocks, or makes dangerous.
//!
//! The first step whose action is blocked now, and all steps after it, are replaced by the condition to wait for.
//! While a voter has failed, a finding whose restart can wait first tells the user to wait for that voter.
//!
//! Example: m1 is fragmented, and m3 is down in a cluster of three. The step `defragment` becomes
//! `defragment when all members are healthy again`.

use crate::advice::change::{Change, harmless};
use crate::advice::next_step::{Action, Basis, NextStep};
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::{Finding, FindingKind};
use crate::model::{AlarmKind, MemberState, Part, sentence};

pub(super) fn postpone_steps(input: &RuleInput<'_>, finding: &mut Finding) {
    let evidence = input.evidence;
    if let Some((index, later)) = first_blocked_step(input, finding) {
        finding.next.postpone_from(index, later);
    }
    let failed: Vec<_> = evidence.voters().filter(|m| m.state.has_failed()).collect();
    if !failed.is_empty() && (finding.rule().has_restart_that_can_wait)(finding, &failed) {
        let subject =
            if evidence.outage().is_some() { sentence!("the cluster") } else { Part::members(failed).into() };
        let wait = harmless!("wait for {} to be healthy again before you restart another member", subject);
        finding.next = finding.next.clone().after(wait);
    }
}

/// Returns the steps of a quiet problem. A first step with a host or a change has no room for the condition.
pub(super) fn until_it_returns(next: NextStep) -> NextStep {
    let has_room =
        next.steps().first().is_none_or(|step| step.host.is_none() && step.basis == Basis::Harmless);
    let next = if has_room { Change::from(next) } else { Change::new("take the next steps").then(next) };
    next.only_if("if it comes back")
}

/// Returns the index of the step, and the text in its place.
fn first_blocked_step(input: &RuleInput<'_>, finding: &Finding) -> Option<(usize, String)> {
    for (index, step) in finding.next.steps().iter().enumerate() {
        if let Some(action) = step.action()
            && let Some(later) = postpone(input, finding.kind, action)
        {
            return Some((index, later));
        }
    }
    None
}

/// Returns the step in place of an action whose plan is blocked now.
fn postpone(input: &RuleInput<'_>, kind: FindingKind, action: &Action) -> Option<String> {
    let evidence = input.evidence;
    let verb = match action {
        Action::Compact(_) => "compact",
        Action::Defragment => "defragment",
        Action::Recover => "reclaim space",
        Action::Disarm => "disarm the alarm",
        Action::MoveLeader(_) => "move the leader",
        Action::HashCheck if evidence.voter_count() > 1 && evidence.responding_voter_count() < 2 => {
            return Some("compare the data when two voters respond to this host".into());
        }
        Action::SaveSnapshot if !evidence.has_responses() && !evidence.members.is_empty() => {
            return Some("save a snapshot when a member responds again".into());
        }
        _ => return None,
    };
    if evidence.outage().is_some() {
        return Some(format!("{verb} when the cluster has a leader again"));
    }
    let frees_space = matches!(action, Action::Compact(_) | Action::Defragment | Action::Recover);
    // While both alarms are raised, the plan disarms CORRUPT, and not NOSPACE.
    let is_about_space = frees_space || kind == FindingKind::Alarm(AlarmKind::NoSpace);
    if is_about_space && evidence.alarm_member_ids(AlarmKind::Corrupt).next().is_some() {
        return Some(format!("{verb} when CORRUPT is disarmed"));
    }
    if *action == Action::Defragment {
        return postpone_defragmentation(input).map(str::to_owned);
    }
    None
}

/// A member does not serve while it defragments, so the quorum must not need it.
fn postpone_defragmentation(input: &RuleInput<'_>) -> Option<&'static str> {
    let evidence = input.evidence;
    let has_failed_voter = evidence.voters().any(|m| m.state.has_failed());
    if has_failed_voter && evidence.tolerated_failures().is_none_or(|count| count == 0) {
        return Some("defragment when all members are healthy again");
    }
    if evidence.has_member_in(MemberState::Defragmenting) {
        return Some("wait until the running defragmentation has finished");
    }
    if input.history.defragmentations.is_other_tool_active(evidence.at) {
        return Some("wait a minute: another client may go on defragmenting");
    }
    None
}
