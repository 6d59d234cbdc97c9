//! Timeline events, computed from two consecutive cluster views.

use jiff::Timestamp;

use super::verdict::{Verdict, VerdictKind};
use crate::model::{ClusterView, MemberId, MemberState, MemberView, Outage, Sentence, Severity, sentence};

/// One line of the timeline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Time at which etcdtop noticed it.
    pub at: Timestamp,
    pub severity: Severity,
    pub kind: EventKind,
    pub member: Option<MemberId>,
    /// The line is safe to print.
    pub line: Sentence,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum EventKind {
    Verdict,
    Leader,
    Member,
    /// A member was added or removed, or changed its name or version.
    Membership,
    Alarm,
    Finding,
    Operation,
    /// The clock of this host was set.
    Clock(jiff::SignedDuration),
}

/// Returns the changes from `before` to `after`, the verdict first. `verdicts` belong to the two views.
pub fn diff_views(before: &ClusterView, after: &ClusterView, verdicts: (&Verdict, &Verdict)) -> Vec<Event> {
    let mut events = EventList { at: after.at, events: Vec::new() };
    // Before the first member list, new data is not a change of the cluster.
    if before.member_count() > 0 {
        leader_change(before, after, &mut events);
        membership(before, after, &mut events);
    } else if let Some(id) = after.cluster_id
        && after.member_count() > 0
    {
        let leader =
            after.leader.map_or_else(Sentence::default, |id| sentence!(", {} leads", after.named(id)));
        let term = after.term.map_or_else(String::new, |t| format!(", term {}", t.0));
        let count = after.member_count();
        let members = if count == 1 { "member" } else { "members" };
        let line = sentence!("found {count} {members}{}{term}", &leader)
            .with_detail(", ", sentence!("cluster {id}"));
        events.push(Severity::Note, EventKind::Membership, None, line);
    }
    for m in &after.members {
        let Some(old) = find_same(before, m) else { continue };
        // With metrics, the result of a defragmentation is an event of its own.
        let is_defragmented =
            old.state == MemberState::Defragmenting && m.state.is_healthy() && m.metrics.is_some();
        if old.state != m.state && old.state != MemberState::Connecting && !after.is_gap() && !is_defragmented
        {
            events.push(state_severity(m.state), EventKind::Member, m.id, state_line(old, m));
        }
        if let (Some(a), Some(b)) = (&old.status, &m.status)
            && a.version != b.version
        {
            let line = sentence!("{} runs {} (before: {})", m, &b.version, &a.version);
            events.push(Severity::Note, EventKind::Membership, m.id, line);
        }
    }
    for alarm in after.alarms.iter().filter(|a| !before.alarms.contains(a)) {
        let line = sentence!("alarm {} raised by {}", alarm.kind.to_string(), after.named(alarm.member));
        events.push(Severity::Critical, EventKind::Alarm, MemberId::non_zero(alarm.member.0), line);
    }
    for alarm in before.alarms.iter().filter(|a| !after.alarms.contains(a) && !after.is_gap()) {
        let line = sentence!("alarm {} of {} disarmed", alarm.kind.to_string(), after.named(alarm.member));
        events.push(Severity::Note, EventKind::Alarm, MemberId::non_zero(alarm.member.0), line);
    }
    // With Prometheus, the last member can lose its leader one scrape after the leader has disappeared.
    let is_leader_lost = after.is_from_prometheus
        && before.leader.is_none()
        && before.healthy_count() > 0
        && after.outage().is_some()
        && after.has_responses();
    if is_leader_lost {
        events.push(Severity::Critical, EventKind::Leader, None, "no leader".into());
    }
    let mut events = events.events;
    let (old, new) = verdicts;
    if old.kind != new.kind {
        events.insert(0, verdict_event(after, new, &events));
    }
    events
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
    let line = match view.outage() {
        _ if needs_reason(verdict, other_events) => sentence!("{headline}: {}", reason),
        Some(outage @ Outage::QuorumLost { .. }) => sentence!("{headline}: {outage}"),
        _ => headline.into(),
    };
    Event { at: view.at, severity: kind.severity(), kind: EventKind::Verdict, member: None, line }
}

/// The events of one poll.
struct EventList {
    at: Timestamp,
    events: Vec<Event>,
}

impl EventList {
    fn push(&mut self, severity: Severity, kind: EventKind, member: Option<MemberId>, line: Sentence) {
        self.events.push(Event { at: self.at, severity, kind, member, line });
    }
}

fn leader_change(before: &ClusterView, after: &ClusterView, events: &mut EventList) {
    let term = after.term.map_or_else(String::new, |t| format!(", term {}", t.0));
    match (before.leader, after.leader) {
        (Some(old), Some(leader)) if old == leader => {
            if let Some((old_term, _)) = before.term.zip(after.term).filter(|(old, new)| old != new) {
                let line = sentence!(
                    "{} is the leader again{term} (before: {})",
                    after.named(leader),
                    old_term.0.to_string()
                );
                events.push(Severity::Note, EventKind::Leader, Some(leader), line);
            }
        }
        // Prometheus has not scraped the new leader yet.
        (_, None) if after.is_from_prometheus && after.outage().is_none() => {}
        // Without a response, the leader is unknown and not lost.
        (Some(old), None) if after.has_responses() => {
            events.push(Severity::Critical, EventKind::Leader, Some(old), "no leader".into());
        }
        (old, Some(leader)) => {
            let was = old.map_or_else(Sentence::default, |id| sentence!(" (was {})", before.named(id)));
            let severity = if old.is_some() { Severity::Warning } else { Severity::Note };
            let line = sentence!("{} leads{term}{}", after.named(leader), &was);
            events.push(severity, EventKind::Leader, Some(leader), line);
        }
        (_, None) => {}
    }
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
    for m in before.members.iter().filter(|m| m.listed && after.member_count() > 0) {
        let Some(id) = m.id.filter(|id| !after.member(*id).is_some_and(|now| now.listed)) else { continue };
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

const fn state_severity(state: MemberState) -> Severity {
    match state {
        MemberState::Ok
        | MemberState::Connecting
        | MemberState::Unstarted
        | MemberState::Defragmenting
        | MemberState::OutOfReach => Severity::Note,
        MemberState::Slow | MemberState::Starting | MemberState::Removed => Severity::Warning,
        _ => Severity::Critical,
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
