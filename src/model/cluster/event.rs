//! Events, computed from two consecutive cluster views.
//!
//! The events are in this order: the verdict, the leader, the member list, each member, the alarms.
//! Only a loss of the leader that Prometheus shows late comes after them.
//! New data is not a change: the first member list is one event, and the first state of a member is none.
//!
//! Example: the leader m1 stops, and m2 is elected before the next poll. The events are "DEGRADED", "m2
//! leads", and "m1 refuses connections".

use jiff::Timestamp;

use super::verdict::{Verdict, VerdictKind};
use crate::model::{
    ClusterView, MemberId, MemberState, MemberView, Outage, Sentence, Severity, Term, TimeSpan, sentence,
};

/// One line of the Events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Time at which etcdtop noticed it.
    pub at: Timestamp,
    /// When it has happened.
    pub time: TimeSpan,
    pub severity: Severity,
    pub kind: EventKind,
    pub member: Option<MemberId>,
    /// The line is safe to print.
    pub line: Sentence,
}

impl Event {
    /// Returns an event that was noticed at once.
    pub const fn new(
        at: Timestamp,
        severity: Severity,
        kind: EventKind,
        member: Option<MemberId>,
        line: Sentence,
    ) -> Self {
        Self { at, time: TimeSpan::point(at), severity, kind, member, line }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum EventKind {
    Verdict,
    Leader,
    Member,
    /// The process of a member has started.
    Start,
    /// A member was added or removed, or changed its name or version.
    Membership,
    Alarm,
    Finding,
    Operation,
    /// The clock of this host was set.
    Clock(jiff::SignedDuration),
    LeasesExpired(u64),
    ProposalsFailed(u64),
}

/// Returns the changes from `before` to `after`, the verdict first. `verdicts` belong to the two views.
pub fn diff_views(before: &ClusterView, after: &ClusterView, verdicts: (&Verdict, &Verdict)) -> Vec<Event> {
    let mut list = EventList { time: TimeSpan::point(after.at), events: Vec::new() };
    if before.member_count() > 0 {
        list.time = TimeSpan::new(before.polled_since(), after.at);
        leader_change(before, after, &mut list);
        membership(before, after, &mut list);
    } else {
        first_member_list(after, &mut list);
    }
    for m in &after.members {
        let Some(old) = find_same(before, m) else { continue };
        if is_state_change(old, m) && !after.is_gap() {
            list.push(m.state.severity(), EventKind::Member, m.id, state_line(old, m));
        }
        version_change(old, m, &mut list);
    }
    alarm_changes(before, after, &mut list);
    if is_leader_lost_late(before, after) {
        list.push(Severity::Critical, EventKind::Leader, None, "no leader".into());
    }
    let mut events = list.events;
    let (old, new) = verdicts;
    if old.kind != new.kind {
        events.insert(0, verdict_event(after, new, &events));
    }
    events
}

fn first_member_list(view: &ClusterView, events: &mut EventList) {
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

fn version_change(old: &MemberView, now: &MemberView, events: &mut EventList) {
    if let Some(old_status) = &old.status
        && let Some(status) = &now.status
        && old_status.version != status.version
    {
        let line = sentence!("{} runs {} (before: {})", now, &status.version, &old_status.version);
        events.push(Severity::Note, EventKind::Membership, now.id, line);
    }
}

fn alarm_changes(before: &ClusterView, after: &ClusterView, events: &mut EventList) {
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

/// With Prometheus, the last member can lose its leader one scrape after the leader has disappeared.
fn is_leader_lost_late(before: &ClusterView, after: &ClusterView) -> bool {
    let had_only_followers = before.leader.is_none() && before.healthy_count() > 0;
    let reports_no_leader = after.outage().is_some() && after.has_responses();
    after.is_from_prometheus && had_only_followers && reports_no_leader
}

/// Returns whether the first event of [`diff_views`] is a new verdict with its reason.
pub(crate) fn starts_with_reason(events: &[Event], verdict: &Verdict) -> bool {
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
        self.events
            .push(Event { time: self.time, ..Event::new(self.time.latest, severity, kind, member, line) });
    }
}

fn leader_change(before: &ClusterView, after: &ClusterView, events: &mut EventList) {
    let Some(leader) = after.leader else {
        if before.leader.is_some() && is_leader_lost(after) {
            events.push(Severity::Critical, EventKind::Leader, before.leader, "no leader".into());
        }
        return;
    };
    if has_former_leader(after, before.term) {
        return;
    }
    let name = after.named(leader);
    let term = describe_term(after);
    match before.leader {
        None => {
            events.push(Severity::Note, EventKind::Leader, Some(leader), sentence!("{} leads{term}", name));
        }
        Some(old) if old != leader => {
            let line = sentence!("{} leads{term} (was {})", name, before.named(old));
            events.push(Severity::Warning, EventKind::Leader, Some(leader), line);
        }
        Some(_) => {
            if let Some(old_term) = before.term
                && after.term.is_some_and(|new_term| new_term != old_term)
            {
                let line =
                    sentence!("{} is the leader again{term} (before: {})", name, old_term.0.to_string());
                events.push(Severity::Note, EventKind::Leader, Some(leader), line);
            }
        }
    }
}

/// A member that was suspended still names the leader of its last term, which may be dead.
pub(crate) fn has_former_leader(view: &ClusterView, known_term: Option<Term>) -> bool {
    let is_old_term = known_term.zip(view.term).is_some_and(|(old, new)| new <= old);
    let leader = view.leader.and_then(|id| view.member(id));
    is_old_term && leader.is_some_and(|m| !m.state.is_responding())
}

/// Returns whether a view without a leader shows that there is none, and not only that it is unknown.
fn is_leader_lost(view: &ClusterView) -> bool {
    // Prometheus has not scraped the new leader yet.
    if view.is_from_prometheus && view.outage().is_none() {
        return false;
    }
    view.has_responses()
}

fn membership(before: &ClusterView, after: &ClusterView, events: &mut EventList) {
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
    use crate::model::cluster::verdict::assess_cluster;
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
            let events = diff_views(&before, &after, (&assess_cluster(&before), &assess_cluster(&after)));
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
            let events = diff_views(&before, &after, (&assess_cluster(&before), &assess_cluster(&after)));
            assert_eq!(events.iter().any(|e| e.kind == EventKind::Leader), is_lost, "{events:#?}");
        }
    }
}
