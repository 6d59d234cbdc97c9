//! A simulated cluster for the engine.
//! Faults happen at given moments; a moment is a poll, a connection or a call.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use jiff::Timestamp;

use super::*;
use crate::model::cluster::defragmentation::{Defragmentation, StallSource};
use crate::model::{Alarm, AlarmKind, MemberId, MemberState, Role};
use crate::ops::outcome::StepStats;
use crate::ops::plan::guard::{AccessMode, confirm};
use crate::ops::plan::planner::{self, PlanInput};
use crate::ops::plan::run_options::RunOptions;
use crate::ops::plan::{DefragOptions, PlanRequest};
use crate::testing::{healthy, test_time};
use sim_fault::ERRORS;

mod sim_fault;
pub(super) use sim_fault::SimFault;

mod sim_journal;
pub(super) use sim_journal::{SimJournal, SimLog};

#[derive(Default)]
struct SimCluster {
    view: ClusterEvidence,
    faults: BTreeMap<u32, SimFault>,
    moment: u32,
    clock: Duration,
    /// A defragmentation whose response was lost: member, start and end.
    pending_defrag: Option<(usize, Duration, Duration)>,
    /// A hung member, and when it continues.
    suspended: Option<(usize, Duration)>,
    /// The member whose snapshot another client saves, and until when.
    saved: Option<(usize, Duration)>,
    shrinking_lag: Option<(usize, u64)>,
    /// The index of the last leader.
    last_leader: usize,
    /// The end of the current election.
    elected_at: Option<Duration>,
    status_latency: Duration,
    metrics_latency: Duration,
    next_call: Option<SimFault>,
    has_lease: bool,
    /// So many further moves of the leader are refused.
    refused_moves: usize,
    targets: Vec<MemberId>,
    /// Whether the plan defragments the leader without moving it first.
    as_leader: bool,
    log: Arc<Mutex<SimLog>>,
    stop: watch::Sender<Option<StopRequest>>,
}

impl SimCluster {
    fn pass_time(&mut self, time: Duration) {
        self.clock += time;
        if let Some((i, until)) = self.shrinking_lag {
            self.view.members[i].lag = Some(until.saturating_sub(self.clock.as_secs()) * 1_000);
        }
        if let Some((i, _)) = self.suspended.filter(|(_, at)| self.clock >= *at) {
            self.suspended = None;
            self.view.members[i].state = MemberState::Ok;
        }
        if let Some((i, _)) = self.saved.filter(|(_, at)| self.clock >= *at) {
            self.saved = None;
            self.view.members[i].metrics_mut().snapshots_started = None;
        }
        if self.elected_at.is_some_and(|at| self.clock >= at) {
            self.elected_at = None;
            self.elect();
        }
        let Some((i, from, until)) = self.pending_defrag else { return };
        let m = &mut self.view.members[i];
        if self.clock < from {
            // The member has not read the call yet.
        } else if m.state == MemberState::Refused {
            // The process has crashed, so the defragmentation is lost.
            self.pending_defrag = None;
        } else if self.clock >= until {
            self.pending_defrag = None;
            m.metrics_mut().defrag_inflight = Some(false);
            if m.state == MemberState::Defragmenting {
                m.state = MemberState::Ok;
            }
            let member = m.id.unwrap();
            self.defragment(member);
        } else {
            m.state = MemberState::Defragmenting;
            m.metrics_mut().defrag_inflight = Some(true);
        }
    }

    fn request_stop(&self, mode: StopMode) {
        self.stop.send_replace(Some(StopRequest { reason: StopReason::User, mode }));
    }

    /// The next responding voter becomes the leader if there is a quorum.
    fn elect(&mut self) {
        let n = self.view.members.len();
        let next = (1..=n).map(|i| (self.last_leader + i) % n).find(|i| {
            let m = &self.view.members[*i];
            m.is_voter() && m.state.is_responding()
        });
        let has_quorum = self.view.responding_voter_count() >= self.view.quorum().unwrap();
        self.set_leader(if has_quorum { next } else { None });
    }

    fn next_moment(&mut self) {
        self.moment += 1;
        let Some(fault) = self.faults.remove(&self.moment) else { return };
        let n = self.view.members.len();
        let is_leader = |evidence: &ClusterEvidence, i: usize| evidence.leader == evidence.members[i].id;
        match fault {
            SimFault::Crash(i) | SimFault::Hang(i) => {
                let state = if matches!(fault, SimFault::Crash(_)) {
                    MemberState::Refused
                } else {
                    MemberState::Hung
                };
                let was_leader = is_leader(&self.view, i % n);
                self.view.members[i % n].state = state;
                if was_leader {
                    self.elect();
                }
            }
            // A suspended member continues at its own time, which decides when it reads the call.
            SimFault::Recover(i) if self.suspended.is_some_and(|(member, _)| member == i % n) => {}
            SimFault::Recover(i) => {
                self.view.members[i % n].state = MemberState::Ok;
                if self.view.leader.is_none() && self.elected_at.is_none() {
                    self.elect();
                }
            }
            SimFault::Lag(i) => self.view.members[i % n].lag = Some(9_999),
            SimFault::ShrinkingLag(i, until) => self.shrinking_lag = Some((i, until)),
            SimFault::CatchUp(i) => self.view.members[i % n].lag = Some(0),
            SimFault::NewLeader(i)
                if self.view.members[i % n].is_voter() && self.view.members[i % n].state.is_healthy() =>
            {
                self.set_leader(Some(i % n));
            }
            SimFault::NewLeader(_) => {}
            SimFault::Corrupt => {
                let member = self.view.members[0].id.unwrap();
                self.view.alarms.push(Alarm { member, kind: AlarmKind::Corrupt });
            }
            SimFault::Election(seconds) => {
                self.elected_at = Some(self.clock + Duration::from_secs(seconds));
                self.set_leader(None);
            }
            SimFault::SlowStatus(ms) => self.status_latency = Duration::from_millis(ms),
            SimFault::SlowMetrics(ms) => self.metrics_latency = Duration::from_millis(ms),
            SimFault::StopRequested(mode) => self.request_stop(mode),
            SimFault::OtherClientDefragments(i) => self.defragment(self.view.members[i % n].id.unwrap()),
            SimFault::OtherClientSaves(i, seconds) => {
                let (i, _) = *self.saved.get_or_insert((i % n, self.clock + Duration::from_secs(seconds)));
                self.view.members[i].metrics_mut().snapshots_started = Some(1);
            }
            SimFault::ClientHasLease => self.has_lease = true,
            SimFault::RefusedMoves(count) => self.refused_moves = count,
            call => self.next_call = Some(call),
        }
    }

    fn set_leader(&mut self, index: Option<usize>) {
        self.view.leader = index.and_then(|i| self.view.members[i].id);
        self.last_leader = index.unwrap_or(self.last_leader);
        let leader = self.view.leader;
        for m in &mut self.view.members {
            m.role = match () {
                () if m.learner => Role::Learner,
                () if m.id == leader => Role::Leader,
                () => Role::Follower,
            };
            if let Some(s) = &mut m.status {
                s.leader = leader;
            }
            if m.state.is_responding() {
                m.state = if leader.is_some() { MemberState::Ok } else { MemberState::NoLeader };
            }
        }
    }

    fn index(&self, id: MemberId) -> usize {
        self.view.members.iter().position(|m| m.id == Some(id)).unwrap()
    }

    fn defragment(&mut self, member: MemberId) {
        let i = self.index(member);
        self.log.lock().unwrap().defragmented.push(i);
        let m = &mut self.view.members[i];
        if let Some(s) = &mut m.status {
            s.db_size = s.db_size_in_use;
        }
        let metrics = m.metrics_mut();
        metrics.defragmentations = Some(metrics.defragmentations.unwrap_or_default() + 1);
    }

    /// Records a violation if this defragmentation is not allowed now.
    fn check_defragmentation(&self, member: MemberId) {
        let i = self.index(member);
        let view = &self.view;
        let others = view.members.iter().filter(|m| m.is_voter() && m.id != Some(member));
        let mut log = self.log.lock().unwrap();
        let healthy = others.clone().filter(|m| m.state.is_healthy() || m.is_hidden()).count();
        // Under NOSPACE the member itself counts, because it still votes.
        let itself = usize::from(view.alarms.iter().any(|a| a.kind == AlarmKind::NoSpace));
        if healthy + itself < others.clone().count().min(view.quorum().unwrap()) {
            log.violations.push(format!("m{} while only {healthy} others were healthy", i + 1));
        }
        if let Some(bad) = others.clone().find(|m| m.state == MemberState::Defragmenting) {
            log.violations.push(format!("m{} while {} was defragmented", i + 1, bad.label()));
        }
        if view.members[i].learner || !view.alarms.iter().all(|a| a.kind == AlarmKind::NoSpace) {
            log.violations.push(format!("m{} is a learner, or CORRUPT is raised", i + 1));
        }
        // A member that was skipped does not come before the leader any more.
        let is_skipped = |t: &MemberId| {
            let id = format!("{t:?}");
            log.journal.iter().any(|l| l.starts_with("ended") && l.contains(&id))
        };
        let has_pending = self.targets.iter().any(|t| {
            *t != member
                && !is_skipped(t)
                && !log.calls.contains(&(view.members.iter().position(|m| m.id == Some(*t)).unwrap()))
        });
        if view.leader == Some(member) && has_pending {
            log.violations.push(format!("the leader m{} before others", i + 1));
        }
        let needs_move = !self.as_leader && !view.has_no_space();
        if view.leader == Some(member) && needs_move {
            log.violations.push(format!("the leader m{} without moving it", i + 1));
        }
        if self.pending_defrag.is_some() {
            log.violations.push(format!("m{} while another defragmentation is running", i + 1));
        }
        if log.calls.contains(&i) {
            log.violations.push(format!("m{} twice", i + 1));
        }
        log.calls.push(i);
        let is_announced = log.journal.last().is_some_and(|l| l.starts_with("begins"));
        if !is_announced {
            log.violations.push(format!("m{} before its journal entry", i + 1));
        }
    }
}

impl ClusterApi for SimCluster {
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
        Err(if self.has_lease { LateMoveObstacle::Authentication } else { LateMoveObstacle::NoLease })
    }

    async fn connect(&mut self, action: &StepAction) -> Result<(), EtcdError> {
        self.next_moment();
        self.pass_time(Duration::from_millis(20));
        if let Some(SimFault::WrongServer) = self.next_call {
            return Err(EtcdError::PermissionDenied.not_sent());
        }
        if let Some(SimFault::NoConnection) = self.next_call {
            self.next_call = None;
            return Err(EtcdError::Hung { after: Duration::from_secs(2) }.not_sent());
        }
        match action {
            StepAction::Defragment { member }
                if !self.view.members[self.index(*member)].state.is_responding() =>
            {
                Err(EtcdError::Hung { after: Duration::from_secs(2) }.not_sent())
            }
            _ => Ok(()),
        }
    }

    async fn refresh_view(&mut self, scope: PollScope) -> Arc<StepInput> {
        self.next_moment();
        self.pass_time(self.status_latency.max(if scope == PollScope::StatusAndMetrics {
            self.metrics_latency
        } else {
            Duration::ZERO
        }));
        self.view.at = self.now();
        let now = Some(self.view.at);
        for m in self.view.members.iter_mut().filter(|m| m.state.is_responding()) {
            m.status_requested_at = now;
            m.status_at = now;
            m.metrics_requested_at = now;
            m.scrape_requested_at = now;
            m.latency = Some(self.status_latency);
        }
        let hidden = self.view.members.iter().filter(|m| m.is_hidden()).filter_map(|m| m.id).collect();
        Arc::new(StepInput::new(Arc::new(self.view.clone()), hidden))
    }

    async fn execute(
        &mut self,
        (): (),
        permit: &Permit,
        action: &StepAction,
        _: Duration,
        _: &watch::Sender<Progress>,
        _: &watch::Receiver<Option<crate::ops::StopRequest>>,
    ) -> CallResult {
        assert!(permit.covers(self.view.cluster_id));
        let is_raised = |kind| self.view.alarm_member_ids(kind).next().is_some();
        if let StepAction::Disarm { alarm: AlarmKind::NoSpace, .. } = action
            && is_raised(AlarmKind::NoSpace)
            && is_raised(AlarmKind::Corrupt)
        {
            self.log.lock().unwrap().violations.push("writes were allowed although CORRUPT is raised".into());
        }
        if let StepAction::Defragment { member } = action {
            self.check_defragmentation(*member);
        }
        self.next_moment();
        self.pass_time(Duration::from_secs(2));
        let timeout = Err(EtcdError::Timeout { after: Duration::from_secs(600) });
        let via = match action {
            StepAction::MoveLeader { .. } => self.view.leader,
            other => other.member(),
        };
        if let Some(SimFault::EndlessCall) = self.next_call {
            self.request_stop(StopMode::Abandon);
            std::future::pending::<()>().await;
        }
        if matches!(action, StepAction::MoveLeader { .. }) && self.refused_moves > 0 {
            self.refused_moves -= 1;
            self.next_call = Some(SimFault::RefusedCall);
        }
        let outcome = match (self.next_call.take(), action) {
            (Some(SimFault::LostResponse), StepAction::Defragment { member }) => {
                self.defragment(*member);
                timeout
            }
            (Some(SimFault::LostResponse), StepAction::Compact { .. }) => timeout,
            (Some(SimFault::LateFinish(seconds)), StepAction::Defragment { member }) => {
                let i = self.index(*member);
                self.pending_defrag = Some((i, self.clock, self.clock + Duration::from_secs(seconds)));
                self.pass_time(Duration::ZERO);
                timeout
            }
            (Some(SimFault::LateStart(away, later)), StepAction::Defragment { member }) => {
                let i = self.index(*member);
                let back = self.clock + Duration::from_secs(away);
                self.view.members[i].state = MemberState::Hung;
                self.suspended = Some((i, back));
                // TCP sends it again within the time for which the member was away.
                let from = back + Duration::from_secs(later.min(away).max(1));
                self.pending_defrag = Some((i, from, from + Duration::from_secs(3)));
                timeout
            }
            (Some(SimFault::CrashInCall), StepAction::Defragment { member }) => {
                let i = self.index(*member);
                self.view.members[i].state = MemberState::Refused;
                timeout
            }
            (Some(SimFault::RestartInCall(seconds)), StepAction::Defragment { member }) => {
                self.defragment(*member);
                self.pass_time(Duration::from_secs(seconds));
                let (i, now) = (self.index(*member), self.now());
                self.view.members[i].metrics_mut().started_at = Some(now);
                timeout
            }
            (Some(SimFault::RefusedCall), _) => {
                Err(EtcdError::Rpc { code: tonic::Code::Internal, message: "no".into() })
            }
            (Some(SimFault::AlreadyCompacted), _) => {
                let message = "etcdserver: mvcc: required revision has been compacted".into();
                Err(EtcdError::Rpc { code: tonic::Code::OutOfRange, message })
            }
            (Some(SimFault::Error(i)), _) => {
                let (code, message) = ERRORS[i % ERRORS.len()];
                Err(EtcdError::from_grpc(code, message))
            }
            (_, StepAction::Defragment { member }) => {
                let i = self.index(*member);
                if self.view.members[i].state.is_responding() {
                    self.defragment(*member);
                    Ok(StepStats::default())
                } else {
                    timeout
                }
            }
            (_, StepAction::MoveLeader { to, .. }) => {
                let i = self.index(*to);
                if self.view.members[i].state.is_healthy() || self.view.members[i].is_hidden() {
                    self.set_leader(Some(i));
                }
                Ok(StepStats::default())
            }
            (_, StepAction::Disarm { alarm, .. }) => {
                self.view.alarms.retain(|a| a.kind != *alarm);
                Ok(StepStats::default())
            }
            _ => Ok(StepStats::default()),
        };
        CallResult { via, duration: Duration::from_secs(2), outcome }
    }

    async fn cause_commit(&mut self) -> bool {
        self.view.alarms.is_empty()
    }

    async fn sleep(&mut self, time: Duration) {
        self.pass_time(time);
    }

    fn now(&self) -> Timestamp {
        test_time().checked_add(self.clock).unwrap()
    }

    fn clock(&self) -> Duration {
        self.clock
    }
}

/// With NOSPACE and old revisions.
pub(super) fn full_cluster() -> ClusterEvidence {
    let mut view = healthy(3);
    view.alarms = vec![Alarm { member: view.members[0].id.unwrap(), kind: AlarmKind::NoSpace }];
    view
}

/// Runs a rolling defragmentation of all members.
pub(super) fn defragment_all(
    members: usize,
    move_leader: impl Into<Option<bool>>,
    faults: Vec<(u32, SimFault)>,
) -> (OperationOutcome, SimLog, Vec<OperationEvent>) {
    run_plan(
        &PlanRequest::Defragment(DefragOptions {
            move_leader: move_leader.into(),
            ..DefragOptions::default()
        }),
        healthy(members),
        faults,
    )
}

pub(super) fn run_plan(
    request: &PlanRequest,
    evidence: ClusterEvidence,
    faults: Vec<(u32, SimFault)>,
) -> (OperationOutcome, SimLog, Vec<OperationEvent>) {
    run_plan_with(&RunOptions::default(), None, request, evidence, faults)
}

pub(super) fn run_plan_with(
    options: &RunOptions,
    all: Option<Duration>,
    request: &PlanRequest,
    evidence: ClusterEvidence,
    faults: Vec<(u32, SimFault)>,
) -> (OperationOutcome, SimLog, Vec<OperationEvent>) {
    try_run_plan(options, all, request, evidence, faults).unwrap()
}

/// Fails if there is no plan, or a check blocks it.
pub(super) fn try_run_plan(
    options: &RunOptions,
    all: Option<Duration>,
    request: &PlanRequest,
    mut evidence: ClusterEvidence,
    faults: Vec<(u32, SimFault)>,
) -> Result<(OperationOutcome, SimLog, Vec<OperationEvent>), String> {
    for m in &mut evidence.members {
        m.metrics_mut().defragmentations = Some(0);
    }
    let mut input = PlanInput {
        last_snapshot: Some(test_time()),
        options: options.clone(),
        ..PlanInput::new(&evidence, "prod", "k")
    };
    // A member defragments 1 GiB a second.
    for id in evidence.members.iter().filter_map(|m| m.id) {
        let last =
            Defragmentation::new(id, test_time() - Duration::from_secs(2), test_time(), StallSource::Journal);
        input.defragmentations.journal.push(Defragmentation { after: Some(Bytes(2 << 30)), ..last });
    }
    let plan = planner::plan(request, &input).map_err(|e| e.to_string())?;
    let targets: Vec<_> = plan
        .steps
        .iter()
        .filter(|s| matches!(s.action, StepAction::Defragment { .. }))
        .filter_map(|s| s.action.member())
        .collect();
    let has_lease = faults.iter().any(|(_, fault)| matches!(fault, SimFault::ClientHasLease));
    let as_leader = !request.leader_move().unwrap_or(has_lease) || evidence.voter_count() < 2;
    let name = plan.confirm_name.clone();
    let confirmed = confirm(plan, &AccessMode::ReadWrite, &name).map_err(|e| e.to_string())?;
    let log = Arc::new(Mutex::new(SimLog::default()));
    let max_entries =
        faults.iter().find(|(_, m)| matches!(m, SimFault::JournalFull)).map(|(at, _)| *at as usize);
    let (stop_sender, stop) = watch::channel(None);
    let sim = SimCluster {
        view: evidence,
        faults: faults.into_iter().filter(|(_, m)| !matches!(m, SimFault::JournalFull)).collect(),
        status_latency: Duration::from_millis(60),
        metrics_latency: Duration::from_millis(60),
        targets,
        as_leader,
        log: Arc::clone(&log),
        stop: stop_sender,
        ..SimCluster::default()
    };
    let mut events = Vec::new();
    let engine = Engine::new(
        confirmed,
        sim,
        SimJournal { log: Arc::clone(&log), max_entries },
        |e| events.push(e),
        EngineTimeouts { total_timeout: all, ..EngineTimeouts::default() },
        stop,
        watch::Sender::new(Progress::default()),
    );
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let end = runtime.block_on(engine.run("me"));
    let log = std::mem::take(&mut *log.lock().unwrap());
    Ok((end, log, events))
}
