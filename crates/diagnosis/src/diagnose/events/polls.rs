//! The events of one poll: the new verdict, the change of the leader that the timeline has found, and what
//! differs in the member list, in each member and in the alarms. They are in this order.
//!
//! New data is not a change: the first member list is one event, and the first state of a member is none.
//!
//! Example: the leader m1 stops, and m2 is elected before the next poll. The events are "DEGRADED", "m2
//! leads", and "m1 refuses connections".

use crate::diagnose::timeline::from_polls::{LeaderChange, WatchedEvents};
use crate::model::cluster::verdict::assess_cluster;
use crate::model::{
    ClusterEvidence, ClusterView, Event, EventKind, MemberId, MemberState, MemberView, Outage, Sentence,
    Severity, TimeSpan, Verdict, VerdictKind, sentence,
};

/// Returns the lines of the events between two polls, without any history and finding.
pub fn describe_changes(before: &ClusterEvidence, after: &ClusterEvidence) -> Vec<Sentence> {
    let events = events_of_two_polls(before, after);
    events.into_iter().map(|event| event.line).collect()
}

fn events_of_two_polls(before: &ClusterEvidence, after: &ClusterEvidence) -> Vec<Event> {
    let mut watched = WatchedEvents::default();
    watched.push(before);
    watched.push(after);
    poll_events(before, after, (&assess_cluster(before), &assess_cluster(after)), watched.leader_change)
}

/// `verdicts` belong to the two views.
pub(super) fn poll_events(
    before: &ClusterView,
    after: &ClusterView,
    verdicts: (&Verdict, &Verdict),
    leader_change: Option<LeaderChange>,
) -> Vec<Event> {
    let mut list = EventList { time: TimeSpan::point(after.at), events: Vec::new() };
    if before.member_count() > 0 {
        list.time = TimeSpan::new(before.polled_since(), after.at);
        if let Some(change) = leader_change {
            add_leader_change(change, before, after, &mut list);
        }
        add_membership_changes(before, after, &mut list);
    } else {
        add_first_member_list(after, &mut list);
    }
    for m in &after.members {
        let Some(old) = find_same(before, m) else { continue };
        if is_state_change(old, m) && !after.is_gap() {
            list.push(m.state.severity(), EventKind::Member, m.id, state_line(old, m));
        }
        add_version_change(old, m, &mut list);
    }
    add_alarm_changes(before, after, &mut list);
    let mut events = list.events;
    let (old, new) = verdicts;
    if old.kind != new.kind {
        events.insert(0, verdict_event(after, new, &events));
    }
    events
}

fn add_first_member_list(view: &ClusterView, events: &mut EventList) {
    let Some(id) = view.cluster_id else { return };
    let mut line = match view.member_count() {
        0 => return,
        1 => sentence!("found 1 member"),
        count => sentence!("found {count} members"),
    };
    if let Some(leader) = view.leader {
        line.push(sentence!(", {} leads", view.named(leader)));
    }
    line.push(describe_term(view));
    events.push(
        Severity::Note,
        EventKind::Membership,
        None,
        line.with_detail(", ", sentence!("cluster {id}")),
    );
}

/// Returns a text such as `, term 7`, or an empty one.
fn describe_term(view: &ClusterView) -> String {
    match view.term {
        Some(term) => format!(", term {}", term.0),
        None => String::new(),
    }
}

fn is_state_change(old: &MemberView, now: &MemberView) -> bool {
    if old.state == now.state || old.state == MemberState::Connecting {
        return false;
    }
    // With metrics, the result of a defragmentation is an event of its own.
    let has_own_event =
        old.state == MemberState::Defragmenting && now.state.is_healthy() && now.metrics.is_some();
    !has_own_event
}

fn add_version_change(old: &MemberView, now: &MemberView, events: &mut EventList) {
    if let Some(old_status) = &old.status
        && let Some(status) = &now.status
        && old_status.version != status.version
    {
        let line = sentence!("{} runs {} (before: {})", now, &status.version, &old_status.version);
        events.push(Severity::Note, EventKind::Membership, now.id, line);
    }
}

fn add_alarm_changes(before: &ClusterView, after: &ClusterView, events: &mut EventList) {
    for alarm in after.alarms.iter().filter(|alarm| !before.alarms.contains(alarm)) {
        let line = sentence!("alarm {} raised by {}", alarm.kind.to_string(), after.named(alarm.member));
        events.push(Severity::Critical, EventKind::Alarm, MemberId::non_zero(alarm.member.0), line);
    }
    // Without samples, the alarms are unknown and not disarmed.
    if after.is_gap() {
        return;
    }
    for alarm in before.alarms.iter().filter(|alarm| !after.alarms.contains(alarm)) {
        let line = sentence!("alarm {} of {} disarmed", alarm.kind.to_string(), after.named(alarm.member));
        events.push(Severity::Note, EventKind::Alarm, MemberId::non_zero(alarm.member.0), line);
    }
}

/// Returns whether the first event of [`poll_events`] is a new verdict with its reason.
pub(super) fn starts_with_reason(events: &[Event], verdict: &Verdict) -> bool {
    let [first, others @ ..] = events else { return false };
    first.kind == EventKind::Verdict && needs_reason(verdict, others)
}

/// Other events of the same time explain the verdict.
/// But the cause of WARNING and CRITICAL is a finding, which may be older.
fn needs_reason(verdict: &Verdict, other_events: &[Event]) -> bool {
    !verdict.reason.is_empty()
        && (other_events.is_empty() || matches!(verdict.kind, VerdictKind::Warning | VerdictKind::Critical))
}

fn verdict_event(view: &ClusterView, verdict: &Verdict, other_events: &[Event]) -> Event {
    let Verdict { kind, headline, reason } = verdict;
    let line = if needs_reason(verdict, other_events) {
        sentence!("{headline}: {}", reason)
    } else if let Some(outage @ Outage::QuorumLost { .. }) = view.outage() {
        sentence!("{headline}: {}", outage.to_string())
    } else {
        headline.into()
    };
    Event::new(view.at, kind.severity(), EventKind::Verdict, None, line)
}

/// The events of one poll.
struct EventList {
    time: TimeSpan,
    events: Vec<Event>,
}

impl EventList {
    fn push(&mut self, severity: Severity, kind: EventKind, member: Option<MemberId>, line: Sentence) {
        self.events.push(Event::new(self.time.latest, severity, kind, member, line).within(self.time));
    }
}

fn add_leader_change(
    change: LeaderChange,
    before: &ClusterView,
    after: &ClusterView,
    events: &mut EventList,
) {
    let term = describe_term(after);
    let (severity, member, line) = match change {
        LeaderChange::Lost => (Severity::Critical, before.leader, "no leader".into()),
        LeaderChange::Found(leader) => {
            (Severity::Note, Some(leader), sentence!("{} leads{term}", after.named(leader)))
        }
        LeaderChange::Moved { from, to } => (
            Severity::Warning,
            Some(to),
            sentence!("{} leads{term} (was {})", after.named(to), before.named(from)),
        ),
        LeaderChange::Reelected(leader, old_term) => {
            let line = sentence!(
                "{} is the leader again{term} (before: {})",
                after.named(leader),
                old_term.0.to_string()
            );
            (Severity::Note, Some(leader), line)
        }
    };
    events.push(severity, EventKind::Leader, member, line);
}

fn add_membership_changes(before: &ClusterView, after: &ClusterView, events: &mut EventList) {
    for m in after.members.iter().filter(|m| m.listed) {
        let Some(id) = m.id else { continue };
        let line = match before.member(id).filter(|old| old.listed) {
            None => sentence!("member {} ({id}) was added", m),
            Some(old) if old.learner && !m.learner => sentence!("learner {} was promoted", m),
            Some(_) => continue,
        };
        events.push(Severity::Note, EventKind::Membership, m.id, line);
    }
    // Only a received member list shows that a member was removed.
    if after.member_count() == 0 {
        return;
    }
    for m in before.members.iter().filter(|m| m.listed) {
        let Some(id) = m.id else { continue };
        if after.member(id).is_some_and(|now| now.listed) {
            continue;
        }
        let line = sentence!("member {} ({id}) was removed", m);
        events.push(Severity::Note, EventKind::Membership, m.id, line);
    }
}

fn find_same<'a>(view: &'a ClusterView, m: &MemberView) -> Option<&'a MemberView> {
    match m.id {
        Some(id) => view.member(id),
        None => view.members.iter().find(|old| old.id.is_none() && old.endpoint == m.endpoint),
    }
}

fn state_line(old: &MemberView, now: &MemberView) -> Sentence {
    if now.state == MemberState::Defragmenting {
        return sentence!("{} is being defragmented", now);
    }
    let line = sentence!("{} (before: {})", now.describe_state(), old.state.label());
    match &now.detail {
        Some(detail) => line.with_detail(": ", detail),
        None => line,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Term;
    use crate::testing::healthy;

    #[test]
    fn member_that_does_not_respond_is_the_new_leader_only_in_a_new_term() {
        for (state, term, is_event) in [
            (MemberState::Refused, 2, false),
            (MemberState::Refused, 3, false),
            (MemberState::Refused, 4, true),
            (MemberState::Ok, 3, true),
        ] {
            let (mut before, mut after) = (healthy(3), healthy(3));
            before.leader = None;
            before.term = Some(Term(3));
            after.leader = after.members[2].id;
            after.term = Some(Term(term));
            after.members[2].state = state;
            let events = events_of_two_polls(&before, &after);
            assert_eq!(events.iter().any(|e| e.kind == EventKind::Leader), is_event, "{events:#?}");
        }
    }

    #[test]
    fn leader_is_lost_only_if_a_member_says_so() {
        for (state, is_lost) in [
            (MemberState::NoLeader, true),
            (MemberState::Unreachable, false),
            (MemberState::Defragmenting, false),
        ] {
            let (before, mut after) = (healthy(1), healthy(1));
            after.leader = None;
            after.members[0].state = state;
            let events = events_of_two_polls(&before, &after);
            assert_eq!(events.iter().any(|e| e.kind == EventKind::Leader), is_lost, "{events:#?}");
        }
    }
}
