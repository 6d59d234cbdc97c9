//! Keeps a finding from advising a step that an incident blocks, or makes dangerous.

use crate::advice::next_step::Action;
use crate::diagnose::evidence::Evidence;
use crate::diagnose::finding::Finding;
use crate::model::{AlarmKind, MemberState, Part, sentence};

pub(super) fn postpone_steps(input: &Evidence<'_>, finding: &mut Finding) {
    let view = input.view;
    let mut steps = finding.next.steps().iter().enumerate();
    if let Some((index, later)) = steps.find_map(|(i, step)| Some((i, postpone(input, step.action()?)?))) {
        finding.next.replace_from(index, later);
    }
    let failed: Vec<_> = view.voters().filter(|m| m.state.has_failed()).collect();
    if !failed.is_empty() && (finding.rule().has_restart_that_can_wait)(finding, &failed) {
        let subject =
            if view.outage().is_some() { sentence!("the cluster") } else { Part::members(failed).into() };
        let wait = sentence!("first repair {}, and restart no other member until then", subject);
        finding.next = finding.next.clone().after(wait);
    }
}

/// Returns the step in place of an action whose plan is blocked now.
fn postpone(input: &Evidence<'_>, action: &Action) -> Option<String> {
    let view = input.view;
    let verb = match action {
        Action::Compact(_) => "compact",
        Action::Defragment => "defragment",
        Action::Recover => "reclaim space",
        Action::Disarm => "disarm the alarm",
        Action::MoveLeader(_) => "move the leader",
        Action::HashCheck if view.voter_count() > 1 && view.responding_voter_count() < 2 => {
            return Some("compare the data when two voters respond to this host".into());
        }
        Action::SaveSnapshot if !view.has_responses() && !view.members.is_empty() => {
            return Some("save a snapshot when a member responds again".into());
        }
        _ => return None,
    };
    let frees_space = matches!(action, Action::Compact(_) | Action::Defragment | Action::Recover);
    let needs_all_others =
        view.voters().any(|m| m.state.has_failed()) && view.tolerated_failures().is_none_or(|n| n == 0);
    let condition = if view.outage().is_some() {
        "the cluster has a leader again"
    } else if frees_space && view.alarm_member_ids(AlarmKind::Corrupt).next().is_some() {
        "CORRUPT is disarmed"
    } else if *action == Action::Defragment && needs_all_others {
        "all members are healthy again"
    } else if *action == Action::Defragment && view.has_member_in(MemberState::Defragmenting) {
        return Some("wait until the running defragmentation has finished".into());
    } else if *action == Action::Defragment && input.history.defragmentations.is_other_tool_active(view.at) {
        return Some("wait a minute: another client may go on defragmenting".into());
    } else {
        return None;
    };
    Some(format!("{verb} when {condition}"))
}
