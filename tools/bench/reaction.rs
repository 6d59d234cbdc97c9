//! Measures how fast the dashboard shows each fault of the lab's menu, and its repair.
//!
//! Each case has its own lab, with the poller and the state of the dashboard. `BENCH_VERBOSE=1` prints each change.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use color_eyre::Result;
use color_eyre::eyre::{OptionExt, WrapErr, bail, ensure};
use etcdtop::config::{Flags, HostFiles, Inputs, load_without_cluster};
use etcdtop::dashboard::state::dashboard_state::{DisplayStyle, SessionInfo};
use etcdtop::dashboard::state::{Keymap, Message, State, update};
use etcdtop::diagnose::{Finding, FindingKind, Layer, Unit, member_problem, worst_problem_of};
use etcdtop::lab::actions::{LabAction, MemberSlot, SlotAssignment};
use etcdtop::lab::scenario::ScenarioCluster;
use etcdtop::lab::session::LabSession;
use etcdtop::lab::{LabController, Load, LoadKind};
use etcdtop::model::{AlarmKind, Bytes, ClusterEvidence, MemberState, MemberView, Role, Severity};
use etcdtop::poll::{ClusterPoller, HostDemand, PollOptions};
use etcdtop::recording::RecordingEntry;
use futures_util::future::join_all;
use itertools::Itertools;
use tokio::sync::watch;

use crate::run::program;

const MARK_GOAL: Duration = Duration::from_secs(15);
const CLEAR_GOAL: Duration = Duration::from_secs(40);
/// A rate or a latency covers 30 s, and a real fault follows a time with good values.
const WARM_UP: Duration = Duration::from_secs(35);
/// etcd measures its round trips every 30 s, so they contain a fault of this length.
const FAULT_TIME: Duration = Duration::from_secs(60);
/// A finding can come back a minute after the repair.
const TIME_AFTER_REPAIR: Duration = Duration::from_secs(100);
const ACTION_TIMEOUT: Duration = Duration::from_secs(120);
/// All members are really without a leader during an election.
const MAX_ELECTION_TIME: Duration = Duration::from_secs(3);
/// These labs are nearly idle, so they do not disturb each other.
const PARALLEL_LABS: usize = 5;
/// The lab would restart its members to lower a large quota.
const SMALL_QUOTA: Bytes = Bytes(32 << 20);

/// What the dashboard must show.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Symptom {
    State(MemberState),
    /// The state of the member is a finding in this layer.
    Slow(Layer),
    NoSpace,
}

#[derive(Clone, Copy)]
struct Fault {
    name: &'static str,
    cause: fn(MemberSlot) -> LabAction,
    repair: fn(MemberSlot) -> LabAction,
    symptom: Symptom,
    roles: &'static [&'static str],
}

const KILL: Fault = Fault {
    name: "kill",
    cause: LabAction::Kill,
    repair: LabAction::Start,
    symptom: Symptom::State(MemberState::Refused),
    roles: &["leader", "follower"],
};
const CUT_OFF: Fault = Fault {
    name: "cut-off",
    cause: LabAction::CutOff,
    repair: LabAction::RepairNetwork,
    symptom: Symptom::State(MemberState::NoLeader),
    ..KILL
};
const FAULTS: [Fault; 8] = [
    KILL,
    Fault { name: "stop", cause: LabAction::ShutDown, ..KILL },
    Fault {
        name: "hang",
        cause: LabAction::Hang,
        repair: LabAction::Resume,
        symptom: Symptom::State(MemberState::Hung),
        ..KILL
    },
    CUT_OFF,
    Fault { name: "cut-off-put", cause: LabAction::CutOffAndPut, roles: &["leader"], ..CUT_OFF },
    Fault {
        name: "slow-network",
        cause: LabAction::SlowNetwork,
        symptom: Symptom::Slow(Layer::Network),
        ..CUT_OFF
    },
    Fault {
        name: "slow-disk",
        cause: LabAction::SlowDisk,
        repair: LabAction::RepairDisk,
        symptom: Symptom::Slow(Layer::Disk),
        ..KILL
    },
    Fault {
        name: "quota",
        cause: |_| LabAction::FillQuota,
        repair: |_| LabAction::FreeSpace,
        symptom: Symptom::NoSpace,
        roles: &["cluster"],
    },
];

/// A dashboard without a terminal, and what it has shown since the fault.
struct Observer<'a> {
    case: String,
    symptom: Symptom,
    session: &'a LabSession,
    views: watch::Receiver<Arc<ClusterEvidence>>,
    state: State,
    /// `None` before the fault.
    faulty_member: Option<String>,
    marked_at: Option<Instant>,
    /// The first view after the last one with a row in the present tense.
    cleared_at: Option<Instant>,
    last_rows: Vec<String>,
    wrong_members: BTreeSet<String>,
}

impl Observer<'_> {
    fn has_symptom(&self, m: &MemberView) -> bool {
        let findings = self.state.shown.findings();
        match self.symptom {
            Symptom::State(state) => m.state == state,
            Symptom::Slow(layer) => {
                m.state.is_healthy() && worst_problem_of(findings, m).is_some_and(|f| f.layer == Some(layer))
            }
            Symptom::NoSpace => findings
                .iter()
                .any(|f| f.kind == FindingKind::Alarm(AlarmKind::NoSpace) && f.life.is_lasting()),
        }
    }

    /// A count of events is about the past. A note can be about any load on this machine, so only one in the
    /// layer of the fault counts.
    fn is_present_tense(&self, finding: &Finding) -> bool {
        let layer = if let Symptom::Slow(layer) = self.symptom { layer } else { Layer::Network };
        finding.life.is_lasting()
            && finding.measurement.is_none_or(|measurement| measurement.unit != Unit::Events)
            && (finding.severity > Severity::Note || finding.layer == Some(layer))
    }

    fn rows_in_present_tense(&self) -> Vec<String> {
        let shown = &self.state.shown;
        let mut rows = Vec::new();
        for m in shown.evidence().members.iter().filter(|m| m.state != MemberState::Ok) {
            rows.push(format!("{}: {}", m.label(), m.state.label()));
        }
        rows.extend(
            shown.findings().iter().filter(|f| self.is_present_tense(f)).map(|f| f.line().to_string()),
        );
        rows
    }

    fn member_states(&self) -> String {
        let shown = &self.state.shown;
        let label = |m| member_problem(shown.evidence(), shown.findings(), m).map(|(_, label)| label);
        shown.evidence().members.iter().map(|m| label(m).unwrap_or(m.state.label())).join(", ")
    }

    async fn next_view(&mut self) -> Result<()> {
        self.views.changed().await?;
        let view = Arc::clone(&self.views.borrow_and_update());
        let before = (self.member_states(), self.rows_in_present_tense());
        update(&mut self.state, Message::Recorded(RecordingEntry::View(Arc::clone(&view))));
        let now = (self.member_states(), self.rows_in_present_tense());
        if now != before {
            self.trace(&format!("[{}] {}", now.0, now.1.join("; ")));
        }
        if now.1.is_empty() {
            self.cleared_at.get_or_insert_with(Instant::now);
        } else {
            self.cleared_at = None;
            self.last_rows = now.1;
        }
        self.record_marks();
        Ok(())
    }

    fn record_marks(&mut self) {
        let Some(faulty) = self.faulty_member.clone() else { return };
        let evidence = Arc::clone(self.state.shown.evidence());
        for m in &evidence.members {
            if !self.has_symptom(m) {
                continue;
            }
            let is_electing = m.state == MemberState::NoLeader
                && evidence.at.duration_since(m.since).unsigned_abs() <= MAX_ELECTION_TIME;
            if m.label() == faulty || self.symptom == Symptom::NoSpace {
                self.marked_at.get_or_insert_with(Instant::now);
            } else if !is_electing {
                self.wrong_members.insert(m.label());
            }
        }
    }

    fn trace(&self, text: &str) {
        if std::env::var_os("BENCH_VERBOSE").is_some() {
            eprintln!("{} {}: {text}", self.state.shown.evidence().at.strftime("%T"), self.case);
        }
    }

    async fn watch_for(&mut self, time: Duration) -> Result<()> {
        let started_at = Instant::now();
        while started_at.elapsed() < time {
            self.next_view().await?;
        }
        Ok(())
    }

    /// Chooses an action from the menu, and watches until it is done. Returns the time from which it counts.
    async fn run(&mut self, action: LabAction) -> Result<Instant> {
        let session = self.session;
        let choice = action.choice(&session.slots);
        let deadline = Instant::now() + ACTION_TIMEOUT;
        while !session.coach.borrow().all_choices().contains(&choice) {
            ensure!(Instant::now() < deadline, "the menu does not offer: {}", choice.title);
            self.next_view().await?;
        }
        self.trace(&choice.title);
        let finished_before = session.progress.borrow().finished_actions;
        let started_at = Instant::now();
        session.run_action(choice.clone());
        while session.progress.borrow().finished_actions == finished_before {
            ensure!(Instant::now() < deadline, "the action does not finish: {}", choice.title);
            self.next_view().await?;
        }
        if let Some(reason) = &session.progress.borrow().refused {
            bail!("{reason}");
        }
        // The alarm is raised and disarmed at the end of a longer action.
        Ok(if self.symptom == Symptom::NoSpace { Instant::now() } else { started_at })
    }

    /// Returns the cells of the results.
    async fn measure(&mut self, fault: Fault, role: Role) -> Result<[String; 3]> {
        self.watch_for(WARM_UP).await?;
        let evidence = Arc::clone(self.state.shown.evidence());
        let member = evidence.members.iter().find(|m| m.role == role).ok_or_eyre("the lab has no leader")?;
        ensure!(!self.has_symptom(member), "the member is marked before the fault: use an idle machine");
        let mut slots = (0..evidence.members.len()).map(MemberSlot::At);
        let slot =
            slots.find(|slot| self.session.slots.id(*slot, &evidence) == member.id).ok_or_eyre("no slot")?;

        self.faulty_member = Some(member.label());
        let caused_at = self.run((fault.cause)(slot)).await?;
        self.watch_for(FAULT_TIME).await?;
        let marked = format_time(caused_at, self.marked_at, MARK_GOAL, FAULT_TIME);

        let repaired_at = self.run((fault.repair)(slot)).await?;
        self.watch_for(TIME_AFTER_REPAIR).await?;
        let mut cleared = format_time(repaired_at, self.cleared_at, CLEAR_GOAL, TIME_AFTER_REPAIR);
        if self.cleared_at.is_none_or(|at| at > repaired_at + CLEAR_GOAL) {
            cleared += &format!(": {}", self.last_rows.join("; "));
        }
        let wrong = self.wrong_members.iter().join(", ");
        let wrong =
            if wrong.is_empty() { "none".into() } else { format!("**{wrong}**, for {}", member.label()) };
        Ok([marked, cleared, wrong])
    }
}

/// A time that misses its goal is bold.
fn format_time(from: Instant, to: Option<Instant>, goal: Duration, watched: Duration) -> String {
    let Some(to) = to else { return format!("**over {} s**", watched.as_secs()) };
    let time = to.saturating_duration_since(from);
    let bold = if time > goal { "**" } else { "" };
    format!("{bold}{:.1} s{bold}", time.as_secs_f64())
}

/// Returns the row of a case.
async fn run_case(fault: Fault, role: &str) -> Result<String> {
    let quota = (fault.symptom == Symptom::NoSpace).then_some(SMALL_QUOTA);
    let cluster = ScenarioCluster { quota, ..ScenarioCluster::SANDBOX };
    let slots = SlotAssignment::assign(cluster.members, 0);
    let mut lab = LabController::start(&cluster, None, Some(program()?.into()), slots).await?;
    lab.load = Load::start(&lab.cluster, LoadKind::Light);
    let session = LabSession::without_lesson(lab)?;

    let defaults = Inputs {
        flags: Flags::default(),
        context: None,
        config: None,
        env: &|_| None,
        host: HostFiles::this(),
    };
    let options =
        PollOptions::of_lab(&load_without_cluster(&defaults)?, session.access.clone(), &session.endpoints)?;
    let interval = options.interval;
    let poller = ClusterPoller::start(options);
    poller.handle().use_lab_logs(&session.directory);
    let _host_tasks = poller.handle().follow_host(HostDemand::Findings);
    let _lease_path_task = poller.handle().follow_lease_path();
    session.follow(poller.views());
    let views = poller.views();
    let first = Arc::clone(&views.borrow());
    let info = SessionInfo { lab: true, ..SessionInfo::default() };

    let case = format!("{} | {role}", fault.name);
    let mut observer = Observer {
        case: case.clone(),
        symptom: fault.symptom,
        session: &session,
        views,
        state: State::new(first, info, DisplayStyle::default(), Keymap::default(), interval),
        faulty_member: None,
        marked_at: None,
        cleared_at: None,
        last_rows: Vec::new(),
        wrong_members: BTreeSet::new(),
    };
    let cells = observer.measure(fault, if role == "follower" { Role::Follower } else { Role::Leader }).await;
    session.stop().await;
    Ok(format!("| {case} | {} |", cells.wrap_err(case.clone())?.join(" | ")))
}

/// A filter is the name of a fault, or a role.
#[tokio::main]
pub async fn measure_all(filters: &[&str]) -> Result<()> {
    let (roles, names): (Vec<&str>, Vec<&str>) = filters.iter().partition(|word| KILL.roles.contains(word));
    if let Some(name) = names.iter().find(|name| FAULTS.iter().all(|fault| fault.name != **name)) {
        bail!("{name} is not a fault: use {}", FAULTS.iter().map(|fault| fault.name).join(", "));
    }
    let mut cases = Vec::new();
    for fault in FAULTS.into_iter().filter(|fault| names.is_empty() || names.contains(&fault.name)) {
        let chosen = fault.roles.iter().filter(|role| roles.is_empty() || roles.contains(role));
        cases.extend(chosen.map(|role| (fault, *role)));
    }
    ensure!(!cases.is_empty(), "these faults have no case for this role");

    println!("| fault | on | until it is marked | from the repair | other members with that state |");
    println!("|---|---|---|---|---|");
    // The writes that fill a quota would slow down the disk of other labs.
    let (alone, together): (Vec<_>, Vec<_>) =
        cases.into_iter().partition(|(fault, _)| fault.symptom == Symptom::NoSpace);
    for group in together.chunks(PARALLEL_LABS).chain(alone.chunks(1)) {
        for row in join_all(group.iter().map(|(fault, role)| run_case(*fault, role))).await {
            println!("{}", row?);
        }
    }
    println!("| goal | | {} s | {} s | none |", MARK_GOAL.as_secs(), CLEAR_GOAL.as_secs());
    Ok(())
}
