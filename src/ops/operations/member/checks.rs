//! Decides whether a change of the member list is safe now, and whether it has worked. No I/O.
//!
//! A voter is ready if it is healthy, and its lag is known and at most 1,000 entries.
//! Every change needs a leader, and a quorum of ready voters. Each kind needs more:
//!
//! | change | also needs |
//! |---|---|
//! | add | a free peer URL, no learner, and all voters ready. A second voter must be a learner first. |
//! | promote | The learner is healthy and has caught up. |
//! | update | a free peer URL. The member is the only voter, or a follower with a ready quorum of others. |
//! | remove a learner | nothing |
//! | remove a voter | It is not the leader or the only voter. If it may be healthy, all others are ready. |
//!
//! A member of another host cannot be added while a voter has only etcd's default peer URL, on localhost.
//! A change that the member list already shows needs only a leader.
//! To remove a learner or a dead voter, members that this host can never reach (k0s) count as ready.
//!
//! Example: m1 leads, m2 is healthy, and m3 is down. m3 can be removed. m2 cannot, because m3 is not ready.
//! For the same reason, no member can be added until m3 is repaired or removed.

use std::slice;
use std::time::Duration;

use itertools::Itertools;

use super::{MemberChange, MemberRequest, NewMember};
use crate::advice::change::{Change, harmless};
use crate::advice::next_step::{Action, NextStep};
use crate::diagnose::repair::advise_on_empty_member;
use crate::model::endpoint::is_loopback_url;
use crate::model::host::settings::DEFAULT_PEER_URL;
use crate::model::units::thousands;
use crate::model::{
    ClusterEvidence, ClusterId, ClusterView, MemberId, MemberState, MemberView, Outage, Part, Sentence,
    UntrustedText, sentence,
};
use crate::ops::call::LostCall;
use crate::ops::outcome::StepOutcome;
use crate::ops::plan::conditions::Condition::{Failed, Met, NotYet};
use crate::ops::plan::conditions::{
    Condition, MAX_LAG, Refusal, all, check_member, diagnose, failed, has_leader, lag, not_yet, removed,
};
use crate::ops::plan::step_input::StepInput;

/// Returns the member with this id, unless it was removed.
/// A view keeps the row of a removed member while its endpoint is polled.
pub fn listed(view: &ClusterView, id: MemberId) -> Option<&MemberView> {
    view.member(id).filter(|m| m.listed)
}

/// Returns the member that has one of these peer URLs. etcd gives no URL to two members.
pub fn member_at<'a>(view: &'a ClusterView, peer_urls: &[String]) -> Option<&'a MemberView> {
    view.members.iter().find(|m| is_listed_at(m, peer_urls))
}

/// Returns whether the member list has `m`, with one of these peer URLs.
pub(super) fn is_listed_at(m: &MemberView, peer_urls: &[String]) -> bool {
    m.listed && m.peer_urls.iter().any(|own| peer_urls.iter().any(|url| url == own.raw()))
}

/// A member gets its name in the member list at its first start.
pub fn has_started(m: &MemberView) -> bool {
    !m.name.is_empty() || m.state.is_responding()
}

/// How far a learner is from its promotion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LearnerState {
    /// A member reports its name only after it has loaded the leader's snapshot.
    /// Until then it seems to have never started.
    NeverStarted,
    Unhealthy(MemberState),
    /// The lag is in entries, and `None` if it is unknown.
    Lagging(Option<u64>),
    Ready,
}

impl LearnerState {
    /// Judges health and lag. It does not check that `m` is a learner.
    pub fn new(evidence: &ClusterEvidence, m: &MemberView) -> Self {
        if m.state == MemberState::Unstarted {
            return Self::NeverStarted;
        }
        if !m.state.is_healthy() {
            return Self::Unhealthy(m.state);
        }
        match lag(evidence, m) {
            Some(lag) if lag <= MAX_LAG => Self::Ready,
            lag => Self::Lagging(lag),
        }
    }

    pub fn describe(self) -> Sentence {
        match self {
            Self::NeverStarted => "never started, or still loading its data".into(),
            Self::Unhealthy(MemberState::OutOfReach) => {
                "unknown: this host cannot reach it, or it refuses --user as all learners do".into()
            }
            Self::Unhealthy(state) => sentence!("not healthy ({})", state.label()),
            Self::Lagging(None) => "running, with an unknown lag".into(),
            Self::Lagging(Some(lag)) => {
                sentence!("catching up, with a lag of {} entries", Part::Value(thousands(lag)))
            }
            Self::Ready => "ready to be promoted".into(),
        }
    }
}

/// Returns whether the member list shows the change.
pub(in crate::ops) fn is_applied(change: &MemberChange, view: &ClusterView) -> bool {
    match change {
        MemberChange::AddLearner { peer_urls } => member_at(view, peer_urls).is_some_and(|m| m.learner),
        MemberChange::AddVoter { peer_urls } | MemberChange::PromoteLearner { peer_urls } => {
            member_at(view, peer_urls).is_some_and(MemberView::is_voter)
        }
        MemberChange::UpdateMember { member, peer_urls } => has_exact_urls(view, *member, peer_urls),
        MemberChange::RemoveMember { member } => is_removed(view, *member),
    }
}

/// The order of the URLs does not count.
fn has_exact_urls(view: &ClusterView, id: MemberId, peer_urls: &[String]) -> bool {
    let Some(m) = listed(view, id) else { return false };
    itertools::equal(m.peer_urls.iter().map(UntrustedText::raw).sorted(), peer_urls.iter().sorted())
}

/// An empty member list is unknown, so it proves no removal.
fn is_removed(view: &ClusterView, id: MemberId) -> bool {
    view.member_count() > 0 && listed(view, id).is_none()
}

/// Checks that at least `needed` voters other than `except` are ready. `risk` says why they are needed.
fn require_ready_voters(
    evidence: &ClusterEvidence,
    except: Option<MemberId>,
    needed: usize,
    risk: impl Into<Sentence>,
    next: NextStep,
) -> Condition {
    let voters = evidence.voters().filter(|m| m.id != except).collect_vec();
    let ready = voters.iter().filter(|m| check_member(evidence, m) == Met).count();
    if ready >= needed {
        return Met;
    }
    let with_unknown_lag =
        voters.iter().filter(|m| m.state.is_healthy() && lag(evidence, m).is_none()).collect_vec();
    if ready + with_unknown_lag.len() >= needed {
        // The voters that are down are not needed, so the refusal names an unknown lag.
        return all(with_unknown_lag.iter().map(|m| check_member(evidence, m)));
    }
    match all(voters.iter().map(|m| check_member(evidence, m))) {
        NotYet(cause) => not_yet(sentence!("{}; {}", &cause.reason, risk), next),
        Failed(cause) => failed(sentence!("{}; {}", &cause.reason, risk), cause.next.then(next)),
        // All voters are ready, but they are too few.
        Met => failed(risk, Change::new("add another voter first").measured()),
    }
}

/// Applies the rule of this file.
pub(in crate::ops) fn check_before(
    cluster: ClusterId,
    evidence: &ClusterEvidence,
    change: &MemberChange,
) -> Condition {
    if let Some(outage @ Outage::QuorumLost { .. }) = evidence.outage() {
        let start =
            diagnose(evidence).then(harmless!("start etcd on the others").only_if("if they are stopped"));
        let recover = evidence
            .installation()
            .new_cluster_step("if they are gone for good", "the host of a member that is left");
        let next = recover.after(start).with_flags(&evidence.connection);
        return not_yet(format!("no leader: {outage}"), next);
    }
    // Some installations always hide the other members from this host. A removal that costs no vote must
    // still be possible there.
    let hides_members = evidence.installation().row().hidden_members.is_some();
    let quorum = if hides_members && is_removal_without_lost_vote(change, evidence) {
        keeps_quorum(change, &with_hidden_members_healthy(evidence))
    } else {
        keeps_quorum(change, evidence)
    };
    all([has_leader(evidence, cluster), quorum])
}

/// Returns whether the change removes a learner, or a voter that is known to be down.
fn is_removal_without_lost_vote(change: &MemberChange, view: &ClusterView) -> bool {
    let MemberChange::RemoveMember { member } = change else { return false };
    !listed(view, *member).is_some_and(may_be_healthy_voter)
}

/// Also counts an unknown lag as 0, because no lag is known if the leader is hidden.
fn with_hidden_members_healthy(evidence: &ClusterEvidence) -> ClusterEvidence {
    let mut evidence = evidence.clone();
    for m in &mut evidence.members {
        if m.is_hidden() {
            m.state = MemberState::Ok;
        }
        m.lag.get_or_insert(0);
    }
    evidence
}

/// etcd's own checks are weaker, and `--strict-reconfig-check` can turn them off.
fn keeps_quorum(change: &MemberChange, evidence: &ClusterEvidence) -> Condition {
    if is_applied(change, evidence) {
        return Met;
    }
    let Some(quorum) = evidence.quorum() else {
        return not_yet("the member list is unknown", diagnose(evidence));
    };
    let for_this_change = match change {
        MemberChange::AddVoter { .. } if evidence.voter_count() == 1 => failed(
            "the quorum would be lost until the second voter runs",
            Change::new("add it as a learner, without --voter").measured(),
        ),
        // Two or more healthy voters are still a quorum with one more.
        MemberChange::AddLearner { peer_urls } | MemberChange::AddVoter { peer_urls } => {
            can_add(evidence, peer_urls)
        }
        MemberChange::PromoteLearner { peer_urls } => check_learner(evidence, peer_urls),
        MemberChange::UpdateMember { member, peer_urls } => can_update(evidence, *member, peer_urls, quorum),
        MemberChange::RemoveMember { member } => can_remove(evidence, *member),
    };
    let risk = "a change of members needs a healthy quorum";
    all([require_ready_voters(evidence, None, quorum, risk, repair_first(evidence)), for_this_change])
}

/// Refuses a new member at the peer URL of `owner`.
/// If that member is down, the user probably wants to give it new data.
pub(super) fn refuse_taken_url(evidence: &ClusterEvidence, owner: &MemberView) -> Refusal {
    let next = if owner.state.is_healthy() {
        harmless!("choose another peer URL")
    } else if owner.learner || !has_started(owner) {
        member_step(evidence, "start that member, or first remove it", "remove", owner).measured()
    } else {
        advise_on_empty_member(evidence, owner).with_flags(&evidence.connection)
    };
    Refusal::new(sentence!("{} has this peer URL", owner), next)
}

/// Returns a step with the command `etcdtop member VERB NAME`.
fn member_step(evidence: &ClusterEvidence, text: &str, verb: &str, m: &MemberView) -> Change {
    Change::new(text).by_shell(evidence.connection.etcdtop(&format!("member {verb} {}", m.argument())))
}

fn remove_if_gone(evidence: &ClusterEvidence, m: &MemberView) -> NextStep {
    member_step(evidence, "remove it", "remove", m).only_if("if it is gone for good")
}

/// Returns whether neither this host nor another member has a sign of life from `m`.
fn may_be_gone(m: &MemberView) -> bool {
    matches!(m.state, MemberState::Refused | MemberState::Unreachable | MemberState::Unstarted)
        && m.has_peers != Some(true)
}

/// Returns the step for the first voter that is not ready.
/// A member that may still run is not offered for removal.
fn advise_on_unhealthy_voter(evidence: &ClusterEvidence, except: Option<MemberId>) -> NextStep {
    match evidence.voters().find(|m| m.id != except && check_member(evidence, m) != Met) {
        Some(m) if may_be_gone(m) => remove_if_gone(evidence, m).after(repair_first(evidence)),
        _ => repair_first(evidence),
    }
}

fn repair_first(evidence: &ClusterEvidence) -> NextStep {
    Change::new("repair that member first")
        .by_action(Action::ShowFindings)
        .measured()
        .with_flags(&evidence.connection)
}

fn can_add(evidence: &ClusterEvidence, peer_urls: &[String]) -> Condition {
    if let Some(m) = member_at(evidence, peer_urls) {
        return Failed(refuse_taken_url(evidence, m));
    }
    let is_remote = !peer_urls.iter().any(|url| is_loopback_url(&url.as_str().into()));
    if is_remote && let Some(m) = evidence.voters().find(|m| m.peer_urls == [DEFAULT_PEER_URL.into()]) {
        let reason = sentence!("the new member cannot reach {} at {DEFAULT_PEER_URL}", m);
        let update = format!("member update {} --peer-urls=URL", m.argument());
        return failed(
            reason,
            Change::new("first set its peer URL to the address of its host")
                .by_shell(evidence.connection.etcdtop(&update))
                .measured(),
        );
    }
    if let Some(learner) = evidence.members.iter().find(|m| m.listed && m.learner) {
        return failed(sentence!("{} is a learner", learner), advise_on_existing_learner(evidence, learner));
    }
    // etcd before 3.5.30 and 3.6.11 refuses this too.
    // A replacement must know that before it removes a member.
    let risk = "a voter that is down still counts for the quorum";
    let next = advise_on_unhealthy_voter(evidence, None);
    require_ready_voters(evidence, None, evidence.voter_count(), risk, next)
}

fn advise_on_existing_learner(evidence: &ClusterEvidence, learner: &MemberView) -> NextStep {
    let promote = if LearnerState::new(evidence, learner) == LearnerState::Ready {
        member_step(evidence, "first promote the learner", "promote", learner).measured()
    } else {
        Change::new("promote the learner when it has caught up").measured()
    };
    // A distribution promotes its learners itself.
    let next = evidence.installation().by_owner(promote, harmless!("wait until it is a voter"));
    if may_be_gone(learner) {
        return next.then(remove_if_gone(evidence, learner));
    }
    next
}

/// etcd accepts a promotion from 90% of the leader's index on, also of a learner that is down.
/// The learner counts for the quorum at once.
fn check_learner(evidence: &ClusterEvidence, peer_urls: &[String]) -> Condition {
    let Some(m) = member_at(evidence, peer_urls) else {
        return failed("the learner was removed", Change::new("add the learner again").measured());
    };
    let state = LearnerState::new(evidence, m);
    if !m.learner || state == LearnerState::Ready {
        return Met;
    }
    not_yet(
        sentence!("{}: {}", m, state.describe()),
        Change::new("start the learner, and wait until it has caught up").measured(),
    )
}

/// Works like [`check_learner`], and also says if the learner runs with its old data or its old flags.
pub(in crate::ops) fn check_new_learner(input: &StepInput, peer_urls: &[String]) -> Condition {
    if let Some(m) = member_at(input, peer_urls)
        && m.state == MemberState::Unstarted
        && m.id.is_some_and(|id| input.separate_new_members.contains(&id))
    {
        let reason = sentence!(
            "{}: never started in this cluster; its etcd runs as a separate cluster. Stop it, move its data \
             aside, and start it as the plan says",
            m
        );
        return not_yet(reason, harmless!("wait until it has caught up"));
    }
    check_learner(input, peer_urls)
}

fn can_update(evidence: &ClusterEvidence, id: MemberId, peer_urls: &[String], quorum: usize) -> Condition {
    let Some(m) = listed(evidence, id) else { return Failed(removed(evidence, id)) };
    if m.learner {
        return failed(
            sentence!(
                "{} is a learner, and etcd before 3.5.31 and 3.6.12 promotes a learner when it is updated",
                m
            ),
            Change::new("remove the learner, and add it with the new URL").measured(),
        );
    }
    for url in peer_urls {
        if let Some(owner) = member_at(evidence, slice::from_ref(url))
            && owner.id != m.id
        {
            return failed(sentence!("{} has this peer URL", owner), harmless!("choose another peer URL"));
        }
    }
    if evidence.voter_count() == 1 {
        return Met;
    }
    let risk = sentence!("the quorum could be lost until {} listens at the new URL", m);
    all([
        require_ready_voters(evidence, m.id, quorum, risk, repair_first(evidence)),
        is_follower(evidence, m),
    ])
}

fn can_remove(evidence: &ClusterEvidence, id: MemberId) -> Condition {
    let Some(m) = listed(evidence, id) else { return Met };
    if m.learner {
        return Met;
    }
    let other_voters = evidence.voter_count().saturating_sub(1);
    if other_voters == 0 {
        return failed(
            sentence!("{} is the only voter", m),
            Change::new("add another member first").measured(),
        );
    }
    if !may_be_healthy_voter(m) {
        // The quorum that commits the removal of a dead voter is a quorum afterwards too.
        return is_follower(evidence, m);
    }
    let risk = sentence!("without {} the quorum could be lost", m);
    let next = advise_on_unhealthy_voter(evidence, m.id);
    all([require_ready_voters(evidence, m.id, other_voters, risk, next), is_follower(evidence, m)])
}

/// Returns false for a learner, and for a voter that is known to be unhealthy.
pub(in crate::ops) fn may_be_healthy_voter(m: &MemberView) -> bool {
    m.is_voter() && (m.state.is_healthy() || m.may_be_healthy() || m.state == MemberState::Defragmenting)
}

fn is_follower(view: &ClusterView, m: &MemberView) -> Condition {
    if view.leader != m.id {
        return Met;
    }
    failed(sentence!("{} is the leader", m), harmless!("make a new plan, so that the leader is moved first"))
}

/// Checks that there is a leader, that the member list shows the change, and that a promoted member is ready.
pub(in crate::ops) fn check_after(
    cluster: ClusterId,
    evidence: &ClusterEvidence,
    change: &MemberChange,
) -> Condition {
    all([has_leader(evidence, cluster), check_effect(evidence, change)])
}

fn check_effect(evidence: &ClusterEvidence, change: &MemberChange) -> Condition {
    if !is_applied(change, evidence) {
        return not_yet("the member list does not show the change yet", diagnose(evidence));
    }
    let MemberChange::PromoteLearner { peer_urls } = change else { return Met };
    let Some(promoted) = member_at(evidence, peer_urls) else { return Met };
    match check_member(evidence, promoted) {
        Met => Met,
        // A learner that has refused the password is not visible until the poller connects again.
        NotYet(refusal) | Failed(refusal) => NotYet(refusal),
    }
}

/// The poller requests the member list every 5 s.
const MAX_LIST_AGE: Duration = Duration::from_secs(6);

/// Returns the outcome of a call whose response was lost, or `None` while it can still take effect.
pub(in crate::ops) fn resolve(lost: &LostCall<'_>, change: &MemberChange) -> Option<StepOutcome> {
    if is_applied(change, lost.now) {
        return Some(StepOutcome::Done);
    }
    if lost.call.has_expired(lost.at.saturating_sub(MAX_LIST_AGE)) {
        return Some(lost.fail("the member list has not changed"));
    }
    None
}

/// Returns why nothing is left to do, or `None` if the request still needs a step.
pub(super) fn finished_reason(request: &MemberRequest, view: &ClusterView) -> Option<Sentence> {
    match request {
        MemberRequest::Add { new, .. } | MemberRequest::AddVoter { new } => already_voter(joined(view, new)?),
        MemberRequest::Promote { member } => already_voter(listed(view, *member)?),
        MemberRequest::Update { member, peer_urls } if has_exact_urls(view, *member, peer_urls) => {
            Some(sentence!("{} already has these peer URLs", view.named(*member)))
        }
        MemberRequest::Remove { member, .. } if is_removed(view, *member) => {
            Some(sentence!("member {member} was removed"))
        }
        MemberRequest::Update { .. } | MemberRequest::Remove { .. } => None,
        MemberRequest::Replace { member, new, .. } => already_replaced(view, *member, new),
    }
}

fn already_replaced(view: &ClusterView, old: MemberId, new: &NewMember) -> Option<Sentence> {
    let successor = joined(view, new)?;
    if !successor.is_voter() || listed(view, old).is_some() {
        return None;
    }
    let id = successor.id?;
    Some(sentence!("member {old} was replaced by {id}; to replace that one too, name it by its id"))
}

fn already_voter(m: &MemberView) -> Option<Sentence> {
    if m.is_voter() { Some(sentence!("{} is already a voter", m)) } else { None }
}

/// Returns the new member, if it is healthy and has the requested name.
fn joined<'a>(view: &'a ClusterView, new: &NewMember) -> Option<&'a MemberView> {
    member_at(view, &new.peer_urls).filter(|m| m.name.raw() == new.name && m.state.is_healthy())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::healthy;

    #[test]
    fn refused_addition_has_the_command_that_gets_further() {
        for (state, is_learner, command) in [
            (MemberState::Unreachable, false, "etcdtop member remove m3"),
            (MemberState::Hung, false, "etcdtop diagnose"),
            (MemberState::Refused, true, "etcdtop member remove m3"),
            (MemberState::Ok, true, "etcdtop member promote m3"),
        ] {
            let mut view = healthy(3);
            view.members[2].state = state;
            view.members[2].learner = is_learner;
            let refusal = format!("{:?}", can_add(&view, &["http://m4:2380".into()]));
            assert!(refusal.contains(command), "{refusal}");
            assert_eq!(refusal.contains("member remove"), command.contains("remove"), "{refusal}");
            view.members[2].has_peers = Some(true);
            assert!(!format!("{:?}", can_add(&view, &["http://m4:2380".into()])).contains("member remove"));
        }
    }
}
