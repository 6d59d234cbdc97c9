//! The rules for moving the leader because of its defragmentation. No I/O.
//!
//! A move fails the writes that are on their way to the leader. A leader that stalls renews no lease.
//! So by default the leader is moved first only if a long stall is expected. Otherwise it gets a late move:
//! etcd accepts `MoveLeader` during the defragmentation. If no late move is possible, and a client has a lease,
//! the leader is moved first too. `docs/reference/benchmarks.md` has the measurements.
//!
//! If a client has a lease, and a planned early move has not happened, the leader does not stall: the move is
//! tried again, and then the leader is skipped. Under NOSPACE it stalls anyway, because that is the way out.

use std::time::Duration;

use crate::advice::change::{Change, harmless};
use crate::model::cluster::defragmentation::LONG_STALL;
use crate::model::cluster::stall_forecast::StallForecast;
use crate::model::cluster::upgrade::release_of;
use crate::model::version::known_defects::FORMER_LEADER_REVOKES_LEASES;
use crate::model::{ClusterEvidence, ClusterView, MemberId, MemberView, sentence};
use crate::ops::operations::move_leader::move_to_best_voter;
use crate::ops::plan::builder::PlanBuilder;
use crate::ops::plan::conditions::{Condition, Refusal, check_member, diagnose};
use crate::ops::plan::{Plan, hazards};
use crate::ops::table::StepKind;

/// Each failed move can block the writes for an election timeout.
pub const MAX_EARLY_MOVES: usize = 3;

/// Why the leader is not moved during its defragmentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display)]
pub enum LateMoveObstacle {
    #[strum(to_string = "no client has a lease")]
    NoLease,
    /// etcd checks the rights of `MoveLeader` in its db, which the defragmentation has locked.
    #[strum(to_string = "with authentication, etcd cannot move it during a defragmentation")]
    Authentication,
    #[strum(to_string = "this etcd version cannot move it safely during a defragmentation")]
    OldRelease,
    #[strum(to_string = "too few other voters are known to be healthy")]
    TooFewVoters,
    #[strum(to_string = "etcd did not report whether authentication is enabled")]
    NoResponse,
}

impl LateMoveObstacle {
    /// Returns why the leader must be moved first instead, or `None` if there is no lease to protect.
    pub const fn reason_to_move_first(self) -> Option<&'static str> {
        match self {
            Self::Authentication => Some("to protect leases: authentication allows no later move"),
            Self::OldRelease => Some("to protect leases: this etcd version allows no later move"),
            Self::NoResponse => Some("to protect leases: authentication may prevent a later move"),
            Self::TooFewVoters => Some("to protect leases: too few voters respond for a later move"),
            Self::NoLease => None,
        }
    }
}

impl PlanBuilder<'_> {
    pub(in crate::ops) fn add_leader_rule(&mut self) {
        if let Some(rule) = describe_leader_rule(&self.plan, &self.input.evidence) {
            self.add_consequence(rule);
        }
    }
}

/// Returns `None` if the user has chosen no rule, and no long stall of the leader is expected.
pub(in crate::ops) fn describe_leader_effect(plan: &Plan, view: &ClusterView) -> Option<String> {
    if plan.request.leader_move().is_some() {
        return describe_leader_rule(plan, view);
    }
    let leader = view.leader?;
    let step = plan.steps.iter().find(|step| step.action.defragmented_member() == Some(leader))?;
    if !can_move_leader(view) || !should_move_first(step.forecast?) {
        return None;
    }
    // The steps before it can still correct the forecast.
    Some("The leader will probably be moved first. A few writes can fail.".into())
}

/// A plan for a follower has the rule too, because the member can become the leader before its turn.
fn describe_leader_rule(plan: &Plan, view: &ClusterView) -> Option<String> {
    if !plan.has_step(StepKind::Defragment) || !can_move_leader(view) {
        return None;
    }
    Some(match plan.request.leader_move() {
        Some(true) => "The leader is moved before its defragmentation. A few writes can fail.".into(),
        Some(false) => "The leader is not moved. Short leases can expire during its defragmentation.".into(),
        None => format!(
            "The leader is moved first if a stall above {} s is expected. Otherwise it is moved only \
             if leases of clients could expire during its stall.",
            LONG_STALL.as_secs()
        ),
    })
}

pub fn can_move_leader(view: &ClusterView) -> bool {
    view.voter_count() > 1
}

/// Returns why the defragmentation of a leader is skipped after its early moves have failed.
pub fn refuse_unmoved_leader(evidence: &ClusterEvidence, leader: &MemberView) -> Refusal {
    let again = format!("defrag --member={}", leader.argument());
    let accept = evidence.connection.etcdtop(&format!("{again} --move-leader=false"));
    let next =
        diagnose(evidence).then(harmless!("try again").by_shell(evidence.connection.etcdtop(&again))).then(
            Change::new("defragment it as the leader")
                .by_shell(accept)
                .only_if("if you accept that leases can expire"),
        );
    Refusal::new(
        sentence!("the leader {} could not be moved, and its stall could make leases expire", leader),
        next,
    )
}

pub fn should_move_first(forecast: StallForecast) -> bool {
    forecast.longest() > LONG_STALL
}

pub fn has_release_for_late_move(view: &ClusterView, leader: MemberId) -> bool {
    let release = view.member(leader).and_then(release_of);
    release.is_some_and(|release| !FORMER_LEADER_REVOKES_LEASES.affects(release))
}

fn check_other_voters(evidence: &ClusterEvidence, leader: MemberId) -> Result<(), LateMoveObstacle> {
    // The stalled member may step down and then cast no vote, so the others must elect the leader alone.
    let others =
        evidence.voters().filter(|m| m.id != Some(leader) && check_member(evidence, m) == Condition::Met);
    if Some(others.count()) < evidence.quorum() {
        return Err(LateMoveObstacle::TooFewVoters);
    }
    Ok(())
}

/// Returns the voter that a late move from `leader` goes to. It prefers members that are not `avoided`.
pub fn choose_late_target(
    plan: &Plan,
    evidence: &ClusterEvidence,
    leader: MemberId,
    avoided: &[MemberId],
) -> Result<MemberId, LateMoveObstacle> {
    check_other_voters(evidence, leader)?;
    let step = move_to_best_voter(evidence, leader, &plan.different_data, avoided)
        .filter(|step| hazards::check_before(plan, &step.action, evidence) == Condition::Met);
    step.and_then(|step| step.action.member()).ok_or(LateMoveObstacle::TooFewVoters)
}

/// Returns for how long the leader may stall before it is moved.
///
/// etcd's client renews a lease of 5 s every 2 s, so the election must be over after 3 s. With 2.25 s there
/// is time for it, and an ordinary stall of 2 s needs no move.
pub fn late_move_delay(shortest_lease: Duration) -> Duration {
    (shortest_lease / 100 * 45).min(LONG_STALL)
}

/// etcd's client renews a lease after a third of its time.
pub fn can_expire(lease: Duration, stall: Duration) -> bool {
    stall > lease / 3 * 2
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Bytes, MemberState};
    use crate::ops::plan::{DefragOptions, PlanRequest};
    use crate::testing::{defrag_plan, healthy, with_state};

    fn with_size_in_use(mib: u64) -> ClusterEvidence {
        let mut view = healthy(3);
        for m in &mut view.members {
            m.status.as_mut().unwrap().db_size_in_use = Some(Bytes(mib << 20));
        }
        view
    }

    #[test]
    fn default_effect_has_the_move_only_if_a_long_stall_of_the_leader_is_expected() {
        for (mib, excludes_leader, remarks) in [(1, false, 0), (1_000, false, 1), (1_000, true, 0)] {
            let view = with_size_in_use(mib);
            let excluded = Vec::from_iter(view.leader.filter(|_| excludes_leader));
            let request = PlanRequest::Defragment(DefragOptions { excluded, ..DefragOptions::default() });
            assert_eq!(defrag_plan(&view, &request).effect(&view, "").remarks.len(), remarks, "{mib} MiB");
        }
    }

    #[test]
    fn effect_has_the_rule_that_the_user_has_chosen() {
        let view = with_size_in_use(1);
        let remarks = [None, Some(true), Some(false)].map(|move_leader| {
            let request = PlanRequest::Defragment(DefragOptions { move_leader, ..DefragOptions::default() });
            defrag_plan(&view, &request).effect(&view, "").remarks
        });
        assert_eq!(remarks.each_ref().map(Vec::len), [0, 1, 1]);
        assert_ne!(remarks[1], remarks[2]);
    }

    #[test]
    fn delay_follows_the_shortest_lease() {
        let delays = [2, 5, 600].map(|ttl| late_move_delay(Duration::from_secs(ttl)).as_millis());
        assert_eq!(delays, [900, 2_250, 3_000]);
    }

    #[test]
    fn late_move_goes_to_another_voter_if_the_best_one_has_failed() {
        let plan = defrag_plan(&healthy(5), &PlanRequest::Defragment(DefragOptions::default()));
        let evidence = with_state(healthy(5), 0, MemberState::Defragmenting, "");
        let ids = [0, 1, 2, 3, 4].map(|i| evidence.members[i].id.unwrap());
        let choose = |evidence: &ClusterEvidence| choose_late_target(&plan, evidence, ids[0], &ids[2..]);
        assert_eq!(choose(&evidence), Ok(ids[1]));
        let evidence = with_state(evidence.clone(), 1, MemberState::Refused, "");
        assert!(ids[2..].contains(&choose(&evidence).unwrap()));
        assert_eq!(
            choose(&with_state(evidence, 2, MemberState::Hung, "")),
            Err(LateMoveObstacle::TooFewVoters)
        );
    }

    #[test]
    fn late_move_needs_a_fixed_release() {
        for (version, is_fixed) in [
            ("3.4.30", false),
            ("3.4.31", true),
            ("3.5.12", false),
            ("3.5.13", true),
            ("3.6.0", true),
            ("?", false),
        ] {
            let mut view = healthy(3);
            view.members[0].status.as_mut().unwrap().version = version.into();
            assert_eq!(has_release_for_late_move(&view, view.leader.unwrap()), is_fixed, "{version}");
        }
    }

    #[test]
    fn late_move_needs_a_quorum_without_the_leader() {
        for (voters, failed, is_possible) in
            [(2, 0, false), (3, 0, true), (3, 1, false), (5, 1, true), (5, 2, false)]
        {
            let view =
                (1..=failed).fold(healthy(voters), |view, i| with_state(view, i, MemberState::Hung, ""));
            assert_eq!(
                check_other_voters(&view, view.leader.unwrap()).is_ok(),
                is_possible,
                "{voters}, {failed}"
            );
        }
    }
}
