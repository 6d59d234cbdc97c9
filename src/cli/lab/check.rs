//! `etcdtop lab --check`: plays every scenario on a real cluster without a screen, with a right and a wrong answer.
//! Plans go through the same planner, guard and engine as on the dashboard.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use color_eyre::Result;
use futures_util::StreamExt;
use futures_util::future::try_join;
use itertools::Itertools;
use jiff::Timestamp;
use serde::Serialize;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::{LabArgs, poll_options, random_seed};
use crate::cli::exit::Exit;
use crate::cli::output::{print_result, table};
use crate::config::OutputFormat;
use crate::etcd::Dialer;
use crate::lab::actions::{LabAction, MemberSlot, UPGRADE_TO};
use crate::lab::scenario::{AnswerStep, MYSTERY, Scenario};
use crate::lab::scenarios::TABLE;
use crate::lab::session::{LabSession, SessionOptions};
use crate::lab::{free_ports, snapshot_folder, state_folder};
use crate::model::coach::{CoachView, ScenarioState};
use crate::model::{ClusterView, MemberView};
use crate::ops::journal::OperationOutcome;
use crate::ops::launch::{launch, prepare};
use crate::ops::member_request::{MemberRequest, NewMember};
use crate::ops::plan::{CheckResult, DefragOptions, KeepRevisions, Plan, PlanRequest, VerifyLevel};
use crate::ops::planner::{self, PlanInput};
use crate::ops::restart::{InstructionKind, RestartGoal, RestartRequest};
use crate::ops::{AccessMode, EngineTimeouts, OperationEvent, confirm};
use crate::poll::ClusterPoller;
use crate::snapshot;

/// Timeout for a symptom or a goal. Long enough for a busy machine.
const STEP_TIMEOUT: Duration = Duration::from_secs(180);
/// How long to repeat a plan that is refused. On a busy machine a member may not respond for a moment.
const PLAN_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to check that a wrong answer does not solve the scenario.
const WRONG_ANSWER_TIME: Duration = Duration::from_secs(7);
/// How long to repeat a plan that must be refused.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Poll interval. Short, so that the check does not wait long for a state.
const INTERVAL: Duration = Duration::from_millis(250);
const METRICS_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Serialize)]
struct ScenarioResult {
    scenario: &'static str,
    etcd: String,
    answer: &'static str,
    ok: bool,
    /// The same seed assigns the same members.
    seed: u64,
    /// The last message of the coach, or why the check failed.
    #[serde(rename = "told")]
    message: String,
    score: u32,
    seconds: f64,
}

pub(super) async fn run(args: &LabArgs, format: OutputFormat, launcher: &Path) -> Result<Exit> {
    let seed = args.seed.unwrap_or_else(random_seed);
    let names = match &args.scenario {
        Some(name) => vec![name.as_str()],
        None => TABLE.iter().map(|s| s.name).chain([MYSTERY]).collect(),
    };
    let sessions: Vec<_> =
        names.iter().map(|name| args.session_options(name, seed, launcher)).try_collect()?;
    let runs = sessions.iter().cartesian_product([true, false]);
    let runs = runs.map(|(options, is_right)| Box::pin(check(options, is_right)));
    let mut checks = futures_util::stream::iter(runs).buffered(args.jobs.max(1));
    let mut all = Vec::new();
    while let Some(result) = checks.next().await {
        let ScenarioResult { scenario, answer, etcd, message, .. } = &result;
        let status = if result.ok { "ok" } else { "FAILED" };
        stderr_line!("{status:<6} {scenario} {answer} on {etcd}, --seed {seed}: {message}");
        all.push(result);
    }
    let rows = all.iter().map(|c| {
        let result = if c.ok { "as expected" } else { "FAILED" };
        let (score, seconds) = (c.score.to_string(), format!("{:.0}", c.seconds));
        [c.scenario.into(), c.etcd.clone(), c.answer.into(), result.into(), score, seconds]
    });
    let head = ["SCENARIO", "ETCD", "ANSWER", "RESULT", "SCORE", "SECONDS"];
    print_result(format, &table(&head, rows, &[4, 5]), &all)?;
    Ok(if all.iter().all(|c| c.ok) { Exit::Done } else { Exit::Failed })
}

async fn check(options: &SessionOptions, is_right: bool) -> ScenarioResult {
    let started_at = Instant::now();
    let (mut etcd, mut score) = (options.version.clone().unwrap_or_default(), 0);
    let outcome = match ScenarioPlayer::start(options).await {
        Err(reason) => Err(reason),
        Ok(mut player) => {
            player.session.version.clone_into(&mut etcd);
            let outcome = if is_right {
                player.play_right_answer(options.scenario).await
            } else {
                player.play_wrong_answer(options).await
            };
            score = player.coach.borrow().score;
            player.session.stop().await;
            outcome
        }
    };
    ScenarioResult {
        scenario: if options.mystery { MYSTERY } else { options.scenario.name },
        etcd,
        answer: if is_right { "right" } else { "wrong" },
        ok: outcome.is_ok(),
        seed: options.seed,
        message: outcome.unwrap_or_else(|reason| reason),
        score,
        seconds: started_at.elapsed().as_secs_f64(),
    }
}

struct ScenarioPlayer {
    session: LabSession,
    coach: watch::Receiver<CoachView>,
    poll: ClusterPoller,
    dialer: Dialer,
    /// Number of steps whose goals were reached.
    steps: usize,
}

impl ScenarioPlayer {
    async fn start(options: &SessionOptions) -> Result<Self, String> {
        let session = LabSession::start(options).await.map_err(|e| e.to_string())?;
        let options =
            poll_options(&session.access, session.endpoints.clone(), INTERVAL, Some(METRICS_INTERVAL))
                .map_err(|e| e.to_string())?;
        let dialer = options.dialer.clone();
        let poll = ClusterPoller::start(options);
        session.follow(poll.views());
        let coach = session.coach.clone();
        let mut this = Self { session, coach, poll, dialer, steps: 0 };
        this.wait_for_coach("the symptom shows", |c| !matches!(c.state, ScenarioState::Preparing(_))).await?;
        Ok(this)
    }

    /// Waits until `is_done` is true for the view of the coach.
    async fn wait_for_coach(
        &mut self,
        what: &str,
        is_done: impl FnMut(&CoachView) -> bool,
    ) -> Result<CoachView, String> {
        let waited = timeout(STEP_TIMEOUT, self.coach.wait_for(is_done)).await;
        match waited.map(|coach| coach.map(|c| c.clone())) {
            Ok(Ok(coach)) => Ok(coach),
            Ok(Err(_)) => Err("the lab has ended".into()),
            Err(_) => {
                Err(format!("timed out waiting until {what}: {}", describe_coach(&self.coach.borrow())))
            }
        }
    }

    /// Plays the right answer, which must solve the scenario.
    async fn play_right_answer(&mut self, scenario: &Scenario) -> Result<String, String> {
        for step in scenario.right {
            self.play_step(*step, PLAN_TIMEOUT).await.map_err(|reason| format!("{step:?}: {reason}"))?;
        }
        let is_over = |c: &CoachView| matches!(c.state, ScenarioState::Solved | ScenarioState::Lost(_));
        let coach = self.wait_for_coach("it is solved", is_over).await?;
        match coach.state {
            ScenarioState::Solved if coach.mistakes.is_empty() => {
                Ok(format!("solved, {} points", coach.score))
            }
            _ => Err(describe_coach(&coach)),
        }
    }

    /// Plays the wrong answer. It must not solve the scenario, and the coach must say why.
    async fn play_wrong_answer(&mut self, options: &SessionOptions) -> Result<String, String> {
        let scenario = options.scenario;
        for (i, step) in scenario.wrong.iter().enumerate() {
            let refused = scenario.is_wrong_refused && i + 1 == scenario.wrong.len();
            match self.play_step(*step, if refused { REFUSAL_TIMEOUT } else { PLAN_TIMEOUT }).await {
                Err(reason) if !refused => return Err(format!("{step:?}: {reason}")),
                Ok(()) if refused => return Err(format!("{step:?} was not refused")),
                Ok(()) | Err(_) => {}
            }
        }
        // A mystery does not say what is missing.
        let expected = if options.mystery { "" } else { scenario.wrong_message };
        let is_solved = |c: &CoachView| c.state == ScenarioState::Solved;
        let was_solved = timeout(WRONG_ANSWER_TIME, self.coach.wait_for(is_solved)).await.is_ok();
        let has_reacted = |c: &CoachView| is_solved(c) || describe_coach(c).contains(expected);
        let coach = self.wait_for_coach(&format!("the coach says {expected:?}"), has_reacted).await?;
        if was_solved || is_solved(&coach) {
            return Err("the wrong answer solved it".into());
        }
        Ok(describe_coach(&coach))
    }

    /// Plays a step. A refused plan is repeated until `plan_timeout` is over.
    async fn play_step(&mut self, step: AnswerStep, plan_timeout: Duration) -> Result<(), String> {
        let slots = self.session.slots.clone();
        let view = self.poll.handle().view();
        let id = |slot: MemberSlot| {
            slots.id(slot, &view).ok_or_else(|| format!("{} is not in the member list", slots.name(slot)))
        };
        let folder = snapshot_folder(&self.session.folder);
        let request = match step {
            AnswerStep::WaitForGoal => {
                self.steps += 1;
                let (steps, mut progress) = (self.steps, self.session.progress.clone());
                let waited = timeout(STEP_TIMEOUT, progress.wait_for(|p| p.finished_steps >= steps)).await;
                return waited.map(drop).map_err(|_| {
                    let coach = describe_coach(&self.coach.borrow());
                    format!("the goal of step {steps} is not reached: {coach}")
                });
            }
            AnswerStep::RunAction(action) => return self.run_action(action).await,
            AnswerStep::HashCheck => PlanRequest::HashCheck,
            AnswerStep::Compact(keep) => PlanRequest::Compact(KeepRevisions::Last(keep)),
            AnswerStep::Defragment(slot) => PlanRequest::Defragment(DefragOptions {
                members: vec![id(slot)?],
                ..DefragOptions::default()
            }),
            AnswerStep::RollingDefrag { move_leader } => {
                PlanRequest::Defragment(DefragOptions { move_leader, ..DefragOptions::default() })
            }
            AnswerStep::Snapshot => {
                PlanRequest::Snapshot { member: None, folder, name: None, verify: VerifyLevel::Full }
            }
            AnswerStep::Disarm => PlanRequest::Disarm,
            AnswerStep::MoveLeader(slot) => PlanRequest::MoveLeader { to: id(slot)? },
            AnswerStep::Recover => PlanRequest::RecoverNoSpace { folder: Some(folder), keep: 1_000 },
            AnswerStep::AddMember => {
                let port = free_ports(1).map_err(|e| e.to_string())?[0];
                let new = NewMember {
                    name: slots.name(MemberSlot::New),
                    peer_urls: vec![format!("http://127.0.0.1:{port}")],
                };
                PlanRequest::Member(MemberRequest::Add { new, stays_learner: false })
            }
            AnswerStep::RollingUpgrade => {
                PlanRequest::Restart(RestartRequest::new(&view, &[], RestartGoal::parse(UPGRADE_TO, "")?))
            }
            AnswerStep::RemoveLearner => {
                let learner = view.members.iter().find(|m| m.listed && m.learner).and_then(|m| m.id);
                PlanRequest::Member(MemberRequest::Remove {
                    member: learner.ok_or("there is no learner")?,
                    name: String::new(),
                })
            }
            AnswerStep::ReplaceMember(slot) => {
                let member = id(slot)?;
                let old = view.member(member).map(NewMember::from_view).unwrap_or_default();
                let new = NewMember { name: slots.name(MemberSlot::New), peer_urls: old.peer_urls };
                PlanRequest::Member(MemberRequest::Replace { member, name: old.name, new })
            }
        };
        let plan = Box::pin(self.run_plan(&request, plan_timeout));
        if !matches!(step, AnswerStep::AddMember | AnswerStep::ReplaceMember(_)) {
            return plan.await;
        }
        // The plan itself waits for the learner without a limit.
        let both = timeout(STEP_TIMEOUT, try_join(plan, self.start_learner())).await;
        both.map_err(|_| format!("timed out: {}", describe_coach(&self.coach.borrow())))?.map(drop)
    }

    /// Waits until the learner is in the member list.
    async fn start_learner(&self) -> Result<(), String> {
        let has_learner = |view: &Arc<ClusterView>| view.members.iter().any(|m| m.listed && m.learner);
        self.poll.views().wait_for(has_learner).await.map_err(|_| "the lab has ended")?;
        self.run_action(LabAction::StartNew).await
    }

    async fn run_action(&self, action: LabAction) -> Result<(), String> {
        let choice = self.session.actions.iter().position(|a| *a == action).ok_or("it is not in the menu")?;
        let mut progress = self.session.progress.clone();
        let before = progress.borrow().finished_actions;
        self.session.run_action(choice);
        match timeout(STEP_TIMEOUT, progress.wait_for(|p| p.finished_actions > before)).await {
            Ok(Ok(progress)) if progress.refused.is_none() => {}
            Ok(Ok(progress)) => {
                return Err(format!("refused: {}", progress.refused.as_deref().unwrap_or_default()));
            }
            Ok(Err(_)) => return Err("the lab has ended".into()),
            Err(_) => return Err("timed out".into()),
        }
        // A user would also see the member down before the next step.
        let LabAction::ShutDown(member) = action else { return Ok(()) };
        let name = self.session.slots.name(member);
        let is_down = |view: &Arc<ClusterView>| {
            view.members.iter().any(|m| m.name.raw() == name && !m.state.is_responding())
        };
        let view = self.poll.handle().refresh(false, STEP_TIMEOUT, is_down).await;
        view.map(drop).ok_or_else(|| format!("{name} was stopped and still responds"))
    }

    /// The same as confirming the plan on the dashboard.
    async fn run_plan(&self, request: &PlanRequest, plan_timeout: Duration) -> Result<(), String> {
        let deadline = Instant::now() + plan_timeout;
        let plan = loop {
            match self.plan(request).await {
                Err(_) if Instant::now() < deadline => {}
                outcome => break outcome?,
            }
        };
        let typed = plan.confirm_name.clone();
        let confirmed = confirm(plan, &AccessMode::ReadWrite, &typed).map_err(|e| e.to_string())?;
        let folder = state_folder(&self.session.folder);
        let running =
            prepare(confirmed, folder, self.dialer.clone(), self.poll.handle(), Duration::ZERO, |_| ());
        let running = launch(Box::pin(running).await?, EngineTimeouts::default());
        // If the sender of stop requests were dropped, the operation would stop.
        let (mut events, _progress, _stop) = (running.events, running.progress, running.stop);
        let mut old_members = vec![MemberSlot::A, MemberSlot::B, MemberSlot::C];
        while let Some(event) =
            timeout(STEP_TIMEOUT, events.recv()).await.map_err(|_| "the operation makes no progress")?
        {
            if let Some(comparison) = event.hashes() {
                self.session.add_hash_check(comparison.clone());
            }
            if let OperationEvent::Instructed { instruction, .. } = event
                && instruction.kind == InstructionKind::Restart
            {
                let view = self.poll.handle().view();
                let is_named =
                    |slot: &MemberSlot| self.session.slots.id(*slot, &view) == Some(instruction.member);
                // An instruction is repeated after it was withdrawn.
                if let Some(index) = old_members.iter().position(is_named) {
                    self.run_action(LabAction::Upgrade(old_members.remove(index))).await?;
                }
            }
        }
        match running.task.await {
            Ok(OperationOutcome::Done) => Ok(()),
            Ok(end) => Err(end.to_string()),
            Err(e) => Err(format!("internal error: {e}")),
        }
    }

    /// Plans from a view in which every responding member has responded after this call.
    async fn plan(&self, request: &PlanRequest) -> Result<Plan, String> {
        let mut handle = self.poll.handle();
        let now = Timestamp::now();
        let is_fresh = |view: &Arc<ClusterView>| {
            let is_fresh = |m: &MemberView| !m.state.is_responding() || m.status_requested_at > Some(now);
            view.at > now && view.members.iter().all(is_fresh)
        };
        let view = handle.refresh(true, Duration::from_secs(3), is_fresh).await;
        let view = view.unwrap_or_else(|| handle.view());
        let folder = snapshot_folder(&self.session.folder);
        let space = tokio::task::spawn_blocking(move || snapshot::check_folder(&folder)).await.ok();
        let input = PlanInput { snapshot_space: space.as_ref(), ..PlanInput::new(&view, "lab", "lab/proof") };
        let plan = planner::plan(request, input).map_err(|e| e.to_string())?;
        // A blocked plan can be shown, but not confirmed.
        match plan.checks.iter().find(|c| c.result == CheckResult::Block) {
            Some(block) => Err(block.line.clone()),
            None => Ok(plan),
        }
    }
}

/// The state of the scenario in one text, for error messages.
fn describe_coach(coach: &CoachView) -> String {
    let state = match &coach.state {
        ScenarioState::Preparing(what) => format!("preparing: {what}"),
        ScenarioState::Running => format!("step {} of {}", coach.step, coach.step_count),
        ScenarioState::Solved => "solved".into(),
        ScenarioState::Lost(reason) => format!("lost: {reason}"),
    };
    let recent: Vec<_> = coach.changed.iter().tail(8).map(|c| c.line.as_str()).collect();
    let mut parts = vec![state];
    parts.extend(coach.missing.as_ref().map(|m| format!("missing: {m}")));
    parts.extend(coach.mistakes.iter().map(|m| format!("mistake: {m}")));
    parts.extend((!recent.is_empty()).then(|| format!("last: {}", recent.join(", then "))));
    parts.join("; ")
}
