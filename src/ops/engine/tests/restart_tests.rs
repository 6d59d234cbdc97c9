//! A rolling restart on a simulated cluster, with a user who follows the instructions after some polls.

use std::sync::Mutex;

use jiff::Timestamp;
use proptest::collection::vec;

use super::sim::{SimJournal, full_cluster};
use super::*;
use crate::model::{Bytes, MemberView};
use crate::ops::engine::outcome::StepStats;
use crate::ops::journal::operation::Operation;
use crate::ops::operations::restart::{InstructionKind, RestartGoal, RestartRequest};
use crate::ops::plan::planner::{self, PlanError, PlanInput};
use crate::ops::{AccessMode, confirm};
use crate::testing::{defrag_plan, test_time, with_state};

const DAY: Duration = Duration::from_secs(86_400);

#[derive(Clone, Copy, Debug)]
enum RestartFault {
    Hang,
    Lag,
    Recover,
    Elect,
    ClockSet,
}

#[derive(Default)]
struct RestartSim {
    view: ClusterView,
    clock: Duration,
    polls: usize,
    /// At this poll, for the member with this index.
    faults: Vec<(usize, usize, RestartFault)>,
    operation: Arc<Mutex<Option<Operation>>>,
    stop: watch::Sender<Option<StopRequest>>,
    /// Indices of the members.
    restarted: Vec<usize>,
    asked: Vec<usize>,
}

fn is_working(m: &MemberView) -> bool {
    m.state == MemberState::Ok && m.lag == Some(0)
}

fn request(view: &ClusterView, version: &str, quota: &str) -> PlanRequest {
    PlanRequest::Restart(RestartRequest::new(view, &[], RestartGoal::parse(version, quota).unwrap()))
}

impl RestartSim {
    fn new(mut view: ClusterView, has_metrics: bool, faults: Vec<(usize, usize, RestartFault)>) -> Self {
        for m in view.members.iter_mut().filter(|_| has_metrics) {
            (m.metrics_mut().started_at, m.metrics_requested_at) =
                (Some(test_time() - DAY), Some(test_time()));
        }
        Self { view, faults, ..Self::default() }
    }

    /// Returns the outcome and the log.
    fn run(&mut self, quota: &str) -> (OperationOutcome, String) {
        let plan = defrag_plan(&self.view, &request(&self.view, "", quota));
        let (name, operation) = (plan.confirm_name.clone(), Arc::clone(&self.operation));
        *operation.lock().unwrap() = Some(Operation::new(plan.clone(), test_time()));
        let confirmed = confirm(plan, &AccessMode::ReadWrite, &name).unwrap();
        let journal = SimJournal { log: Arc::default(), max_entries: None };
        let report = |event| operation.lock().unwrap().as_mut().unwrap().apply(event, test_time());
        let stop = self.stop.subscribe();
        let engine = Engine::new(
            confirmed,
            self,
            journal,
            report,
            EngineTimeouts::default(),
            stop,
            watch::Sender::default(),
        );
        let end = tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(engine.run("test"));
        let log = operation.lock().unwrap().take().unwrap().log;
        (end, itertools::join(log.iter().map(|(_, line)| line), "\n"))
    }

    /// An instruction must be safe for as long as it is on screen.
    fn follow_instruction(&mut self) {
        let Some(instruction) = self.operation.lock().unwrap().as_ref().unwrap().instruction.clone() else {
            return;
        };
        let members = &mut self.view.members;
        let (count, index) =
            (members.len(), members.iter().position(|m| m.id == Some(instruction.member)).unwrap());
        let others = members.iter().filter(|m| m.id != Some(instruction.member) && is_working(m)).count();
        let m = &mut members[index];
        match instruction.kind {
            InstructionKind::Restart => {
                assert!(others * 2 > count || others + 1 == count, "{instruction:?} loses the quorum");
                assert!(count < 3 || self.view.leader != m.id, "{instruction:?} for the leader");
                assert!(
                    self.asked.iter().all(|i| *i == index || self.restarted.contains(i)),
                    "two members at once"
                );
                self.asked.push(index);
                if self.polls.is_multiple_of(8) {
                    m.state = MemberState::Refused;
                }
            }
            InstructionKind::Start if m.state == MemberState::Refused => {
                (m.state, m.lag) = (MemberState::Ok, Some(3_000));
                m.status.as_mut().unwrap().db_quota = Some(Bytes(4 << 30));
                if m.metrics.is_some() {
                    m.metrics_mut().started_at = Some(test_time() + self.clock);
                }
                self.restarted.push(index);
            }
            _ => {}
        }
    }
}

impl ClusterApi for &mut RestartSim {
    type Target = ();

    without_lock!();

    async fn cause_commit(&mut self) -> bool {
        false
    }

    async fn refresh_view(&mut self, _: PollScope) -> Arc<ClusterView> {
        self.polls += 1;
        self.follow_instruction();
        if self.polls == 200 {
            self.stop.send_replace(Some(StopRequest { reason: StopReason::User, mode: StopMode::AtOnce }));
        }
        let members = &mut self.view.members;
        let count = members.len();
        for m in members.iter_mut().filter(|_| self.polls.is_multiple_of(4)) {
            m.lag = Some(0);
        }
        for (_, index, fault) in self.faults.iter().filter(|(poll, ..)| *poll == self.polls) {
            let m = &mut members[index % count];
            match fault {
                _ if m.state == MemberState::Refused => {}
                RestartFault::Hang => m.state = MemberState::Hung,
                RestartFault::Lag => m.lag = Some(3_000),
                RestartFault::Recover => m.state = MemberState::Ok,
                RestartFault::Elect => self.view.leader = m.id,
                RestartFault::ClockSet => {
                    if let Some(at) = m.metrics.as_ref().and_then(|x| x.started_at) {
                        m.metrics_mut().started_at = Some(at + DAY / 24);
                    }
                }
            }
        }
        let responding = members.iter().filter(|m| m.state == MemberState::Ok);
        self.view.leader = responding.min_by_key(|m| m.id != self.view.leader).and_then(|m| m.id);
        for status in members.iter_mut().filter_map(|m| m.status.as_mut()) {
            status.leader = self.view.leader;
        }
        Arc::new(self.view.clone())
    }

    async fn connect(&mut self, _: &StepAction) -> Result<(), EtcdError> {
        Ok(())
    }

    async fn execute(
        &mut self,
        (): (),
        _: &Permit,
        action: &StepAction,
        _: Duration,
        _: &watch::Sender<Progress>,
        _: &watch::Receiver<Option<crate::ops::StopRequest>>,
    ) -> CallResult {
        assert!(matches!(action, StepAction::MoveLeader { .. }));
        self.view.leader = action.member();
        CallResult::without_call(Ok(StepStats::default()))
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

proptest! {
    #![proptest_config(crate::testing::stored_cases(500))]

    /// `RestartSim::follow_instruction` has the assertions about the quorum and the leader.
    #[test]
    fn no_instruction_loses_the_quorum_and_each_member_restarts_once(
        voters in 1..=7_usize,
        (has_metrics, has_goal, is_full) in any::<(bool, bool, bool)>(),
        faults in vec((1..50_usize, 0..7_usize, prop::sample::select(vec![
            RestartFault::Hang, RestartFault::Lag, RestartFault::Recover, RestartFault::Elect, RestartFault::ClockSet,
        ])), 0..8),
    ) {
        let alarms = if is_full { full_cluster().alarms } else { Vec::new() };
        let mut sim = RestartSim::new(ClusterView { alarms, ..healthy(voters) }, has_metrics, faults);
        sim.faults.extend((0..voters).map(|index| (60, index, RestartFault::Recover)));
        let (end, log) = sim.run(if has_goal { "4GiB" } else { "" });
        prop_assert_eq!(end, OperationOutcome::Done, "{}", log);
        sim.restarted.sort_unstable();
        prop_assert_eq!(sim.restarted, (0..voters).collect::<Vec<_>>(), "{}", log);
    }
}

#[test]
fn new_leader_comes_last_unless_the_user_was_already_asked_to_restart_it() {
    for (poll, index, order) in [(1, 0, [1, 2, 0]), (1, 1, [2, 0, 1]), (5, 2, [1, 0, 2])] {
        let mut sim = RestartSim::new(healthy(3), true, vec![(poll, index, RestartFault::Elect)]);
        let (_, log) = sim.run("");
        assert_eq!(sim.restarted, order, "{log}");
    }
    let mut sim = RestartSim::new(healthy(3), true, vec![(5, 1, RestartFault::Elect)]);
    let (_, log) = sim.run("");
    assert!(sim.restarted[0] == 1 && log.contains("DO NOT RESTART m2 now: etcdtop moves"), "{log}");
}

#[test]
fn restart_that_misses_the_goal_is_repeated_and_a_stop_withdraws_the_instruction() {
    let mut sim = RestartSim::new(healthy(3), true, Vec::new());
    let (_, log) = sim.run("8GiB");
    assert!(sim.restarted.iter().all(|index| *index == 1), "{log}");
    assert!(
        log.contains("restart m2 again: it came back with a quota of 4") && log.contains("no longer checks"),
        "{log}"
    );
}

#[test]
fn goal_that_would_harm_the_cluster_is_blocked() {
    let view = healthy(3);
    for (version, quota, reason) in [
        ("3.9", "", "skips 3.8"),
        ("3.6", "", "downgrade enable 3.6"),
        ("3.5", "", "skips 3.6"),
        ("3.7.1", "", "downgrade"),
        ("", "1GiB", "raises NOSPACE"),
    ] {
        let plan = defrag_plan(&view, &request(&view, version, quota));
        assert!(plan.blocking_checks().any(|line| line.contains(reason)), "{:?}", plan.checks);
    }
    let met = planner::plan(&request(&view, "3.7", "2GiB"), &PlanInput::new(&view, "sim", "k"));
    assert!(matches!(met, Err(PlanError::NothingToDo(_))));
}

#[test]
fn older_version_is_allowed_only_while_it_can_start_with_the_data() {
    // The version of m1; the storage version; the target of a downgrade; the goal; what blocks the plan.
    for (first, storage, downgrade, goal, block) in [
        ("3.6.17", "3.6.0", None, "3.6", None),
        ("3.7.4", "3.6.0", None, "3.6", Some("downgrade enable 3.6")),
        ("3.7.4", "3.7.0", Some("3.6.0"), "3.6", Some("storage version 3.6")),
        ("3.7.4", "3.6.0", Some("3.6.0"), "3.6", None),
        ("3.6.17", "3.6.0", Some("3.6.0"), "3.7", Some("downgrade cancel")),
    ] {
        let mut view = healthy(3);
        for status in view.members.iter_mut().filter_map(|m| m.status.as_mut()) {
            (status.storage_version, status.downgrade_target) =
                (Some(storage.into()), downgrade.map(Into::into));
        }
        view.members[0].status.as_mut().unwrap().version = first.into();
        let plan = defrag_plan(&view, &request(&view, goal, ""));
        let line = plan.blocking_checks().next();
        assert_eq!(
            line.map(|line| block.is_some_and(|text| line.contains(text))),
            block.map(|_| true),
            "{line:?}"
        );
    }
}

#[test]
fn update_to_a_later_patch_than_the_goal_can_be_resumed() {
    let mut view = with_state(healthy(3), 2, MemberState::Refused, "");
    view.members[2].status = None;
    let plan = defrag_plan(&view, &request(&view, "3.7.1", ""));
    assert_eq!(plan.blocking_checks().count(), 0, "{:?}", plan.checks);
}

#[test]
fn stopped_member_comes_first_and_blocks_a_plan_without_it() {
    let view = with_state(healthy(3), 2, MemberState::Refused, "");
    let all = defrag_plan(&view, &request(&view, "", ""));
    assert_eq!((all.steps[0].title.as_str(), all.blocking_checks().count()), ("restart m3", 0));
    let other = RestartRequest::new(&view, &[view.members[1].id.unwrap()], RestartGoal::default());
    assert!(
        defrag_plan(&view, &PlanRequest::Restart(other))
            .blocking_checks()
            .any(|line| line.contains("quorum"))
    );
}
