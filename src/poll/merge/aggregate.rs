//! Values that need the responses of all members: leader, term, lag, alarms, conflicts. Pure functions.

use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use crate::model::cluster::hashes::most_frequent;
use crate::model::status::Alarm;
use crate::model::text::without_credentials;
use crate::model::{
    ClusterId, ClusterView, Conflict, MemberId, MemberState, MemberStatus, MemberView, RaftIndex, Role,
    UntrustedText,
};

/// Two responses within this time count as simultaneous, and only then is the difference of two indices a
/// lag. At 10,000 writes/s the error is up to 2,500 entries, so the thresholds for lag are not finer.
pub const SAME_MOMENT: Duration = Duration::from_millis(250);

/// `conflicts` are those between endpoints.
pub(super) fn build_cluster_view(
    mut members: Vec<MemberView>,
    cluster_id: Option<ClusterId>,
    mut conflicts: Vec<Conflict>,
    now: Timestamp,
) -> ClusterView {
    let responding = members.iter().filter_map(current_status).collect_vec();
    let with_leader = responding.iter().filter(|s| has_current_leader(s, &responding)).collect_vec();
    // `Status` returns the term of the last applied entry (seen on 3.4: a candidate in term 11 reported 2)
    // and the current leader. So members with a leader are more reliable.
    let leader_term = with_leader.iter().map(|s| s.raft_term).max();
    let term = leader_term.or_else(|| responding.iter().map(|s| s.raft_term).max());
    let leaders = with_leader.iter().filter(|s| Some(s.raft_term) == term).filter_map(|s| s.leader);
    let leader = most_frequent(leaders.clone());
    // During an election, two members may report different leaders in one applied term.
    // The merger waits until it lasts.
    if !leaders.clone().all_equal() {
        conflicts.extend(term.map(|term| Conflict::LeadersDiffer { term }));
    }
    let known_revision = members.iter().filter_map(|m| m.status.as_ref()).map(|s| s.revision).max();
    let revision = responding.iter().map(|s| s.revision).max().or(known_revision);
    let compact_revision =
        members.iter().filter_map(|m| m.metrics.as_ref()?.compact_revision).filter(|r| r.0 > 0).max();
    let alarms = alarms(&members);

    set_distinct_names(&mut members);
    let leader_commit = leader_commit(&members, leader);
    for m in &mut members {
        m.role = role(m, leader);
        m.alarms = alarms.iter().filter(|a| Some(a.member) == m.id).map(|a| a.kind).collect();
        m.lag = leader_commit.and_then(|commit| lag(m, commit));
    }
    ClusterView {
        at: now,
        cluster_id,
        members,
        leader,
        term,
        revision,
        compact_revision,
        alarms,
        conflicts,
        ..ClusterView::default()
    }
}

/// The commit index of the leader at one time.
#[derive(Clone, Copy)]
struct LeaderCommit {
    index: RaftIndex,
    at: Timestamp,
}

fn leader_commit(members: &[MemberView], leader: Option<MemberId>) -> Option<LeaderCommit> {
    let leader = leader?;
    let m = members.iter().find(|m| m.id == Some(leader) && m.state.is_responding())?;
    Some(LeaderCommit { index: m.status.as_ref()?.raft_index, at: m.status_time()? })
}

fn lag(m: &MemberView, commit: LeaderCommit) -> Option<u64> {
    let status = current_status(m)?;
    if m.status_time()?.duration_since(commit.at).unsigned_abs() > SAME_MOMENT {
        return None;
    }
    Some(status.raft_applied_index.behind(commit.index))
}

fn current_status(m: &MemberView) -> Option<&MemberStatus> {
    if m.state.is_responding() { m.status.as_ref() } else { None }
}

/// A suspended member that wakes up still reports its old leader. That member itself knows better.
fn has_current_leader(status: &MemberStatus, responding: &[&MemberStatus]) -> bool {
    let Some(id) = status.leader else { return false };
    let has_stepped_down = responding.iter().any(|s| s.member_id == id && s.leader != Some(id));
    !status.is_learner && !has_stepped_down
}

/// Returns the alarms that the most up-to-date members report. etcd raises and disarms an alarm with a log
/// entry, so a member without a connection to the others still lists alarms that they have disarmed.
fn alarms(members: &[MemberView]) -> Vec<Alarm> {
    let reported = members.iter().filter_map(|m| {
        let status = m.status.as_ref()?;
        Some(((m.state.is_responding(), status.raft_applied_index), status))
    });
    let newest = reported.max_set_by_key(|(rank, _)| *rank);
    newest.into_iter().flat_map(|(_, status)| status.alarms()).sorted().dedup().collect()
}

/// Members with the same name (often `default`) are shown by host and port, or by id if those are equal too.
fn set_distinct_names(members: &mut [MemberView]) {
    let names = members.iter().counts_by(|m| m.name.clone());
    let namesakes = members.iter_mut().filter(|m| !m.name.is_empty() && names[&m.name] > 1).collect_vec();
    let addresses = namesakes.iter().filter_map(|m| address(m)).counts();
    for m in namesakes {
        let own_address = address(m).filter(|address| addresses[address] == 1);
        m.distinct_name = own_address.or(m.id.map(|id| id.to_string())).map(UntrustedText::new);
    }
}

fn address(m: &MemberView) -> Option<String> {
    let url = without_credentials(m.client_urls.first()?.raw());
    Some(url.split_once("://").map_or(&*url, |(_, host)| host).trim_end_matches('/').to_owned())
}

/// A voter that does not respond has no role, unless the others report it as their leader.
/// A follower keeps its role while it is defragmented.
fn role(m: &MemberView, leader: Option<MemberId>) -> Role {
    if m.state == MemberState::Unstarted {
        Role::Unstarted
    } else if m.state == MemberState::Removed {
        Role::Unknown
    } else if m.id.is_some() && m.id == leader {
        Role::Leader
    } else if m.learner {
        Role::Learner
    } else if m.id.is_some()
        && (m.state.is_responding() || m.state == MemberState::Defragmenting && leader.is_some())
    {
        Role::Follower
    } else {
        Role::Unknown
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::healthy;

    #[test]
    fn member_that_does_not_respond_has_no_role() {
        for (state, expected) in [
            (MemberState::Slow, Role::Follower),
            (MemberState::Defragmenting, Role::Follower),
            (MemberState::Hung, Role::Unknown),
            (MemberState::Refused, Role::Unknown),
        ] {
            let view = healthy(3);
            let member = MemberView { state, ..view.members[1].clone() };
            assert_eq!(role(&member, view.leader), expected, "{state:?}");
        }
    }
}
