//! Planner and engine on a cluster that accepts every change of members, as etcd does with
//! `--strict-reconfig-check=false`.

use jiff::Timestamp;
use proptest::collection::vec;

use super::sim::SimJournal;
use super::*;
use crate::model::{MemberId, MemberView};
use crate::ops::operations::member::checks::LearnerState;
use crate::ops::operations::member::{MemberChange, MemberRequest, NewMember};
use crate::ops::outcome::StepStats;
use crate::ops::plan::CheckResult;
use crate::ops::plan::planner::{self, PlanInput};
use crate::ops::{AccessMode, confirm};
use crate::testing::{defrag_plan, replace_request, test_time, with_state};

const NEW_ID: MemberId = MemberId(7);

#[derive(Clone, Copy, Debug, PartialEq)]
enum CallFault {
    Nothing,
    NotReady,
    LostRequest,
    LostResponse,
}

#[derive(Default)]
struct MemberSim {
    view: ClusterEvidence,
    clock: Duration,
    polls: usize,
    /// At this poll, the member with this index gets this state.
    failures: Vec<(usize, usize, MemberState)>,
    call_faults: Vec<CallFault>,
    /// When the user starts the new member.
    start_time: Duration,
    /// The learner does not catch up before this time.
    stalled_until: Duration,
    changes: Vec<&'static str>,
    waits: Vec<crate::model::Sentence>,
}

fn is_working_voter(m: &MemberView) -> bool {
    !m.learner && m.state == MemberState::Ok && m.lag <= Some(1_000)
}

impl MemberSim {
    fn has_quorum(&self) -> bool {
        self.view.members.iter().filter(|m| is_working_voter(m)).count() * 2 > self.view.voter_count()
    }

    fn apply(&mut self, change: &MemberChange) {
        assert!(self.has_quorum(), "{change:?} without a quorum");
        let is_alone = self.view.voter_count() == 1;
        let leader = self.view.leader;
        let members = &mut self.view.members;
        match change {
            MemberChange::AddLearner { peer_urls } | MemberChange::AddVoter { peer_urls } => {
                members.push(MemberView {
                    id: Some(NEW_ID),
                    peer_urls: vec![peer_urls[0].as_str().into()],
                    listed: true,
                    learner: matches!(change, MemberChange::AddLearner { .. }),
                    state: MemberState::Unstarted,
                    lag: Some(12_000),
                    ..MemberView::default()
                });
            }
            MemberChange::PromoteLearner { peer_urls } => {
                let m = members.iter_mut().find(|m| m.peer_urls[0].raw() == peer_urls[0]).unwrap();
                m.learner = false;
                assert!(is_working_voter(m), "promoted too early");
            }
            MemberChange::UpdateMember { member, peer_urls } => {
                let m = members.iter_mut().find(|m| m.id == Some(*member)).unwrap();
                assert!(!m.learner, "the update promotes the learner");
                m.peer_urls = vec![peer_urls[0].as_str().into()];
                if !is_alone {
                    m.state = MemberState::NoLeader;
                }
            }
            MemberChange::RemoveMember { member } => {
                assert!(*member != NEW_ID && Some(*member) != leader);
                members.retain(|m| m.id != Some(*member));
            }
        }
        assert!(self.has_quorum(), "{change:?} lost the quorum");
        self.changes.push(change.label());
    }

    /// None if the request is refused.
    fn run(&mut self, request: &PlanRequest) -> Option<OperationOutcome> {
        let plan = planner::plan(request, &PlanInput::new(&self.view, "sim", "k")).ok()?;
        let name = plan.confirm_name.clone();
        let confirmed = confirm(plan, &AccessMode::ReadWrite, &name).ok()?;
        let journal = SimJournal { log: Arc::default(), max_entries: None };
        let mut waits = Vec::new();
        let report = |event| {
            if let OperationEvent::Waiting { reason, .. } = event {
                waits.push(reason);
            }
        };
        let (stop, progress) = (watch::channel(None).1, watch::Sender::default());
        let timeouts = EngineTimeouts { interval: Duration::from_secs(2), ..EngineTimeouts::default() };
        let engine = Engine::new(confirmed, &mut *self, journal, report, timeouts, stop, progress);
        let end = tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(engine.run("test"));
        self.waits = waits;
        Some(end)
    }
}

impl ClusterApi for &mut MemberSim {
    type Target = ();

    without_lock!();

    async fn is_leader_stalled(&mut self, _: MemberId) -> bool {
        false
    }

    async fn prepare_late_move(
        &mut self,
        (): &(),
        _: Option<MemberId>,
    ) -> Result<late_move::LateMove, LateMoveObstacle> {
        Err(LateMoveObstacle::NoLease)
    }

    async fn cause_commit(&mut self) -> bool {
        false
    }

    async fn refresh_view(&mut self, _: PollScope) -> Arc<StepInput> {
        self.polls += 1;
        let view = &mut *self.view;
        let members = &mut view.members;
        for m in members.iter_mut().filter(|m| m.learner && self.clock >= self.start_time) {
            let applied = if self.clock < self.stalled_until { 0 } else { 1_000 };
            m.state = MemberState::Ok;
            m.lag = m.lag.map(|lag| lag.saturating_sub(applied));
        }
        let count = members.len();
        for (_, index, state) in self.failures.iter().filter(|(poll, ..)| *poll == self.polls) {
            members[index % count].state = *state;
        }
        // Members report a leader for some time after the quorum is lost.
        let working = members.iter().filter(|m| is_working_voter(m));
        view.leader = working.min_by_key(|m| m.id != view.leader).and_then(|m| m.id);
        for status in members.iter_mut().filter_map(|m| m.status.as_mut()) {
            status.leader = view.leader;
        }
        Arc::new(StepInput::new(Arc::new(self.view.clone()), Vec::new()))
    }

    async fn connect(&mut self, _: &StepAction) -> Result<(), EtcdError> {
        Ok(())
    }

    async fn execute(
        &mut self,
        (): (),
        _: &Permit,
        action: &StepAction,
        after: Duration,
        _: &watch::Sender<Progress>,
        _: &watch::Receiver<Option<crate::ops::StopRequest>>,
    ) -> CallResult {
        let fault = self.call_faults.pop().unwrap_or(CallFault::Nothing);
        if matches!(fault, CallFault::Nothing | CallFault::LostResponse) {
            match action.member_change() {
                // As in `LiveCluster::connect`.
                Some(change)
                    if crate::ops::operations::member::checks::is_applied(change, &self.view)
                        && matches!(change, MemberChange::AddVoter { .. }) => {}
                Some(change) => self.apply(change),
                None => self.view.leader = action.member(),
            }
        }
        CallResult::without_call(match fault {
            CallFault::Nothing => Ok(StepStats::default()),
            CallFault::NotReady => Err(EtcdError::NotReady { reason: "unhealthy cluster" }),
            CallFault::LostRequest | CallFault::LostResponse => Err(EtcdError::Timeout { after }),
        })
    }

    async fn sleep(&mut self, time: Duration) {
        self.clock += time;
    }

    fn now(&self) -> Timestamp {
        test_time() + self.clock
    }

    fn clock(&self) -> Duration {
        self.clock
    }
}

/// Add, promote, update, remove and replace.
fn requests(m: &MemberView) -> [PlanRequest; 6] {
    let (member, peer_urls) = (m.id.unwrap(), vec!["https://new:2380".to_owned()]);
    let new = NewMember { name: "new".into(), peer_urls: peer_urls.clone() };
    [
        PlanRequest::Member(MemberRequest::AddVoter { new: new.clone() }),
        PlanRequest::Member(MemberRequest::Add { new, stays_learner: false }),
        PlanRequest::Member(MemberRequest::Promote { member }),
        PlanRequest::Member(MemberRequest::Update { member, peer_urls }),
        PlanRequest::Member(MemberRequest::Remove { member, name: m.label() }),
        replace_request(m),
    ]
}

proptest! {
    #![proptest_config(crate::testing::stored_cases(256))]

    /// `MemberSim::apply` has the assertions about the quorum.
    #[test]
    fn no_member_plan_loses_the_quorum(
        voters in 1..=7_usize,
        has_learner in prop::bool::weighted(0.2),
        (kind, target) in (0..6_usize, 0..8_usize),
        failures in vec((prop_oneof![1..5_usize, 1..40_usize], 0..8_usize, prop::sample::select(vec![
            MemberState::Ok, MemberState::Refused, MemberState::Hung, MemberState::OutOfReach,
        ])), 0..6),
        call_faults in vec(prop::sample::select(vec![
            CallFault::Nothing, CallFault::NotReady, CallFault::LostRequest, CallFault::LostResponse,
        ]), 0..5),
    ) {
        let mut view = healthy(voters + usize::from(has_learner));
        view.members.last_mut().unwrap().learner = has_learner;
        let request = &requests(&view.members[target % view.members.len()])[kind];
        let mut sim = MemberSim { view, failures, call_faults, ..MemberSim::default() };
        // The later runs resume the first, on the cluster that its failures left.
        for _ in 0..3 {
            sim.run(request);
        }
        prop_assert!(itertools::Itertools::all_unique(&mut sim.changes.iter()), "{:?}", sim.changes);
    }
}

#[test]
fn replacement_of_the_leader_survives_lost_responses_and_waits_for_hours() {
    let mut sim = MemberSim {
        view: healthy(3),
        call_faults: [CallFault::LostResponse, CallFault::NotReady].repeat(4),
        start_time: Duration::from_hours(3),
        ..MemberSim::default()
    };
    let request = replace_request(&sim.view.members[0]);
    assert_eq!(sim.run(&request), Some(OperationOutcome::Done));
    assert_eq!(sim.changes, ["remove member", "add learner", "promote"]);
    let never_started = LearnerState::NeverStarted.describe().to_string();
    assert_eq!(sim.waits.iter().filter(|line| line.contains(&never_started)).count(), 1);
    assert!(
        sim.waits.iter().any(|line| ["2,000", "1,000/s", "2 s"].iter().all(|value| line.contains(value))),
        "{:?}",
        sim.waits
    );
    assert_eq!(sim.run(&request), None);
}

#[test]
fn lost_request_fails_and_the_next_run_continues() {
    let call_faults = vec![CallFault::LostRequest, CallFault::Nothing];
    let mut sim = MemberSim { view: healthy(3), call_faults, ..MemberSim::default() };
    let request = replace_request(&sim.view.members[2]);
    assert!(matches!(sim.run(&request), Some(OperationOutcome::Failed(_))));
    assert_eq!(sim.run(&request), Some(OperationOutcome::Done));
    assert_eq!(sim.changes, ["remove member", "add learner", "promote"]);
}

#[test]
fn replacement_removes_nothing_if_the_new_member_cannot_be_added() {
    let view = with_state(with_state(healthy(5), 3, MemberState::Refused, ""), 4, MemberState::Refused, "");
    let [.., remove, replace] = requests(&view.members[4]);
    assert_eq!(defrag_plan(&view, &remove).blocking_checks().count(), 0);
    assert!(defrag_plan(&view, &replace).blocking_checks().any(|line| line.contains("m4")));
    for url in
        ["https://10.0.0.2:2380", "10.0.0.9:2380", "https://h", "https://h:2380/", "https://0.0.0.0:2380"]
    {
        let new = NewMember { name: "m2".into(), peer_urls: vec![url.into()] };
        let request = MemberRequest::Replace { member: view.members[2].id.unwrap(), name: "m3".into(), new };
        let plan = defrag_plan(&healthy(3), &PlanRequest::Member(request));
        assert!(plan.blocking_checks().any(|line| line.contains("peer URL")), "{url}");
    }
}

#[test]
fn learner_with_a_constant_lag_is_reported_once() {
    let mut sim =
        MemberSim { view: healthy(3), stalled_until: Duration::from_secs(600), ..MemberSim::default() };
    let request = replace_request(&sim.view.members[2]);
    assert_eq!(sim.run(&request), Some(OperationOutcome::Done));
    insta::assert_snapshot!(itertools::join(&sim.waits, "\n"));
}

/// `--yes` confirms only a removal without a warning.
#[test]
fn removal_has_a_warning_unless_the_host_is_down_and_no_data_differs() {
    use MemberState::{Hung, NoLeader, OutOfReach, Refused, Slow, Starting, Unreachable};
    let has_warning = |state, different_data: &[MemberId]| {
        let view = with_state(healthy(3), 2, state, "");
        let input =
            PlanInput { different_data: different_data.to_vec(), ..PlanInput::new(&view, "sim", "k") };
        let plan = planner::plan(&replace_request(&view.members[2]), &input).unwrap();
        plan.checks.iter().any(|c| c.result == CheckResult::Warn)
    };
    for state in [Slow, Hung, Starting, NoLeader, OutOfReach, Refused] {
        assert!(has_warning(state, &[]), "{state:?}");
    }
    let [other, removed] = [1, 2].map(|i| healthy(3).members[i].id.unwrap());
    assert!(!has_warning(Unreachable, &[]));
    assert!(has_warning(Unreachable, &[other]) && has_warning(Unreachable, &[removed]));
}

#[test]
fn resumed_plan_does_not_ask_to_move_the_data_of_a_started_learner() {
    let mut view = healthy(3);
    let request = replace_request(&view.members[2]);
    view.members[2].id = Some(NEW_ID);
    view.members[2].learner = true;
    assert_eq!(defrag_plan(&view, &request).instructions, []);
    view.members[2].name = "".into();
    view.members[2].state = MemberState::Unstarted;
    assert!(
        itertools::join(defrag_plan(&view, &request).instructions, " ")
            .contains("--initial-cluster-state=existing")
    );
}

#[test]
fn plan_names_a_release_that_does_not_store_promotions() {
    for (version, is_named) in [("3.4.45", false), ("3.5.19", true), ("3.5.20", false)] {
        let mut view = healthy(3);
        view.members[1].status.as_mut().unwrap().version = version.into();
        let plan = defrag_plan(&view, &replace_request(&view.members[2]));
        assert_eq!(
            plan.consequences.iter().any(|line| line.contains("upgrade-check")),
            is_named,
            "{version}"
        );
    }
}

#[test]
fn promoted_member_gets_time_to_accept_the_password() {
    let view = with_state(healthy(3), 2, MemberState::OutOfReach, "");
    let change = MemberChange::PromoteLearner { peer_urls: NewMember::from_view(&view.members[2]).peer_urls };
    assert!(matches!(
        crate::ops::operations::member::checks::check_after(view.cluster_id.unwrap(), &view, &change),
        Condition::NotYet(_)
    ));
}
