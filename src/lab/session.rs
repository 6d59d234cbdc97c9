//! A running lab: the cluster, the controller and the coach.
//! Controller and coach are separate tasks, so that the coach observes while an action runs.

mod host_observer;
pub mod shell;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use jiff::Timestamp;
use tokio::sync::{Notify, mpsc, watch};

use super::actions::{DiagramKind, InjectedFault, LabAction, SlotAssignment};
use super::clients::write_probe::WriteProbeStates;
use super::coach::{Coach, LabObservation};
use super::controller::LabController;
use super::controller::state::LabState;
use super::error::ActionError;
use super::scenario::Scenario;
use super::view::diagram::Diagram;
use super::view::{ActionChoice, CoachView, WatcherView};
use crate::etcd::ConnectionOptions;
use crate::model::{ClusterEvidence, Endpoint};
use crate::os::task::{TaskGroup, spawn_blocking};
use crate::sandbox::{SandboxError, SandboxMember};
use host_observer::HostObserver;

/// Which scenario runs, and on which etcd.
#[derive(Clone, Debug)]
pub struct SessionOptions {
    pub scenario: &'static Scenario,
    /// The coach hides the name of the scenario.
    pub mystery: bool,
    /// The seed decides which member gets which slot.
    pub seed: u64,
    /// A minor version such as `3.6`. `None` means the newest installed release.
    pub version: Option<String>,
    /// Program that starts the members: etcdtop itself (see `host::child`).
    /// With `None`, etcd is started directly.
    pub launcher: Option<PathBuf>,
}

#[derive(Debug)]
enum SessionMessage {
    Follow(watch::Receiver<Arc<ClusterEvidence>>),
    ShowHint,
    RunAction(ActionChoice),
    // From the controller.
    StateChanged(LabState),
    FaultsInjected(Result<(), ActionError>),
    ActionFinished(LabAction, Result<String, ActionError>),
    MemberExited(SandboxError),
}

/// The progress is known even if the coach hides it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionProgress {
    pub finished_steps: usize,
    pub finished_actions: usize,
    pub refused: Option<String>,
}

/// Dropping it stops the cluster. After [`Self::stop`], all ports and files are free.
#[derive(Debug)]
pub struct LabSession {
    pub endpoints: Vec<Endpoint>,
    pub access: ConnectionOptions,
    pub version: String,
    /// Snapshots, journal and recording of the dashboard go here and are removed with the lab.
    pub directory: PathBuf,
    pub slots: SlotAssignment,
    /// Newest texts of the coach.
    pub coach: watch::Receiver<CoachView>,
    pub progress: watch::Receiver<SessionProgress>,
    commands: mpsc::UnboundedSender<SessionMessage>,
    tasks: TaskGroup,
    needs_restart: AtomicBool,
    internals_opened: Arc<Notify>,
}

impl LabSession {
    /// Starts the cluster and then injects the faults.
    pub async fn start(options: &SessionOptions) -> Result<Self, SandboxError> {
        let scenario = options.scenario;
        let slots = SlotAssignment::assign(scenario.cluster.members, options.seed);
        let version = options.version.clone();
        let launcher = options.launcher.clone();
        let mut controller =
            LabController::start(&scenario.cluster, version, launcher, slots.clone()).await?;
        let mut faults = scenario.faults;
        // If the dashboard saw these writes, it would show them as the load of an idle cluster.
        if let [InjectedFault::Seed, later @ ..] = faults {
            let seeded = Box::pin(controller.inject_fault(InjectedFault::Seed)).await;
            seeded.map_err(SandboxError::host("cannot write the first keys"))?;
            faults = later;
        }
        let coach = Coach::new(scenario, slots, options.mystery);
        Self::spawn(controller, coach, faults)
    }

    /// Makes a sandbox of a running cluster.
    pub fn without_lesson(controller: LabController) -> Result<Self, SandboxError> {
        let coach = Coach::without_lesson(controller.slots.clone());
        Self::spawn(controller, coach, &[])
    }

    fn spawn(
        controller: LabController,
        coach: Coach,
        faults: &'static [InjectedFault],
    ) -> Result<Self, SandboxError> {
        let internals_opened = Arc::new(Notify::new());
        let cluster = &controller.cluster;
        shell::write_shell_files(&controller)
            .map_err(SandboxError::host("cannot write the files for the shell"))?;
        let (commands, incoming_commands) = mpsc::unbounded_channel();
        let (requests, incoming_requests) = mpsc::unbounded_channel();
        let (coach_view, coach_views) = watch::channel(coach.current_view());
        let (progress, progress_updates) = watch::channel(SessionProgress::default());
        let sources = ObservationSources {
            write_probes: controller.write_probes.as_ref().map(|probes| probes.states.clone()),
            consumer: controller.consumer.as_ref().map(|consumer| consumer.view.clone()),
            newest_view: controller.view.clone(),
            diagram: controller.diagrams.subscribe(),
            host: HostObserver::new(cluster),
        };
        let mut session = Self {
            endpoints: controller.endpoints.clone(),
            access: cluster.access().clone(),
            version: cluster.binaries().version.clone(),
            directory: cluster.directory().to_owned(),
            slots: controller.slots.clone(),
            internals_opened: Arc::clone(&internals_opened),
            coach: coach_views,
            progress: progress_updates,
            commands: commands.clone(),
            tasks: TaskGroup::default(),
            needs_restart: AtomicBool::new(false),
        };
        let tasks =
            shell::write_tasks(session.coach.clone(), session.slots.clone(), session.directory.clone());
        session.tasks.spawn(tasks);
        session.tasks.spawn(run_coach(coach, incoming_commands, requests, sources, coach_view, progress));
        session.tasks.spawn(run_controller(
            controller,
            faults,
            incoming_requests,
            commands,
            internals_opened,
        ));
        Ok(session)
    }

    /// Returns a text for the header. It stays true when members or their versions change.
    pub(crate) fn describe_origin(&self) -> String {
        format!("started on this machine with etcd {}", self.version)
    }

    /// Restarts the scenario. The caller of the session checks [`Self::is_restart_requested`].
    pub(crate) fn request_restart(&self) {
        self.needs_restart.store(true, Ordering::Relaxed);
    }

    /// Returns whether the caller must stop this session and start a new one.
    pub(crate) fn is_restart_requested(&self) -> bool {
        self.needs_restart.load(Ordering::Relaxed)
    }

    /// The coach observes these views from now on.
    pub fn follow(&self, views: watch::Receiver<Arc<ClusterEvidence>>) {
        self.send(SessionMessage::Follow(views));
    }

    /// Shows the next hint of the current step.
    pub(crate) fn show_hint(&self) {
        self.send(SessionMessage::ShowHint);
    }

    /// A lab without another diagram starts to read the Raft log only now, because a large WAL costs time.
    pub(crate) fn open_internals(&self) {
        self.internals_opened.notify_one();
    }

    /// The lab refuses `choice` while another action runs, or if it is not in [`CoachView::all_choices`].
    pub fn run_action(&self, choice: ActionChoice) {
        self.send(SessionMessage::RunAction(choice));
    }

    fn send(&self, command: SessionMessage) {
        // The scenario may have ended.
        let _ = self.commands.send(command);
    }

    /// Stops the cluster and removes all files before it returns.
    pub async fn stop(mut self) {
        self.tasks.shutdown().await;
    }
}

struct ObservationSources {
    /// The controller reads what the coach has observed.
    newest_view: watch::Sender<Option<Arc<ClusterEvidence>>>,
    write_probes: Option<watch::Receiver<WriteProbeStates>>,
    consumer: Option<watch::Receiver<WatcherView>>,
    diagram: watch::Receiver<Option<Diagram>>,
    host: HostObserver,
}

impl ObservationSources {
    async fn observe(&self) -> LabObservation {
        let host = self.host.clone();
        LabObservation {
            write_probes: self.write_probes.as_ref().map_or_default(|f| f.borrow().clone()),
            consumer: self.consumer.as_ref().map(|c| c.borrow().clone()),
            // A slow disk must not block the coach.
            host: spawn_blocking(move || host.observe()).await.unwrap_or_default(),
        }
    }
}

async fn run_controller(
    mut controller: LabController,
    faults: &[InjectedFault],
    mut requests: mpsc::UnboundedReceiver<LabAction>,
    events: mpsc::UnboundedSender<SessionMessage>,
    internals_opened: Arc<Notify>,
) {
    let mut injected = Ok(());
    for fault in faults {
        if injected.is_ok() {
            injected = Box::pin(controller.inject_fault(*fault)).await;
        }
    }
    let _ = events.send(SessionMessage::FaultsInjected(injected));
    let mut views = controller.view.subscribe();
    let mut is_diagram_chosen = faults.iter().any(|fault| matches!(fault, InjectedFault::ShowDiagram(_)));
    // The exit of a member can be the fault of a lesson.
    let mut known_exits = exited_pids(&controller);
    loop {
        for member in controller.cluster.exited_members() {
            if known_exits.insert(member.pid()) {
                let _ = events.send(SessionMessage::MemberExited(member.exit_error()));
            }
        }
        // After an error, the next round tries again.
        let _ = shell::write_members(&controller);
        controller.diagrams.set_lab_state(&controller.cluster, &controller.state());
        let _ = events.send(SessionMessage::StateChanged(controller.state()));
        tokio::select! {
            Some(action) = requests.recv() => {
                is_diagram_chosen |= matches!(action, LabAction::Show(_));
                let result = controller.run_action(action).await;
                if matches!(result, Err(ActionError::MemberExited { .. } | ActionError::Sandbox(SandboxError::Exited { .. }))) {
                    known_exits = exited_pids(&controller);
                }
                // The menu must be current when the user reads the result.
                let _ = events.send(SessionMessage::StateChanged(controller.state()));
                let _ = events.send(SessionMessage::ActionFinished(action, result));
            }
            () = internals_opened.notified(), if !is_diagram_chosen => {
                is_diagram_chosen = true;
                controller.replace_diagram(Some(DiagramKind::Logs)).await;
            }
            // A member can also stop without an action.
            _ = views.changed() => {}
        }
    }
}

fn exited_pids(controller: &LabController) -> BTreeSet<Option<u32>> {
    controller.cluster.exited_members().map(SandboxMember::pid).collect()
}

async fn run_coach(
    mut coach: Coach,
    mut commands: mpsc::UnboundedReceiver<SessionMessage>,
    requests: mpsc::UnboundedSender<LabAction>,
    sources: ObservationSources,
    coach_view: watch::Sender<CoachView>,
    progress: watch::Sender<SessionProgress>,
) {
    let mut views: Option<watch::Receiver<Arc<ClusterEvidence>>> = None;
    let mut diagram = sources.diagram.clone();
    loop {
        tokio::select! {
            Ok(()) = diagram.changed() => coach.set_diagram(diagram.borrow_and_update().clone()),
            view = next_view(&mut views) => {
                coach.observe(&view, sources.observe().await);
                sources.newest_view.send_replace(Some(view));
            }
            Some(command) = commands.recv() => match command {
                SessionMessage::Follow(new_views) => views = Some(new_views),
                SessionMessage::StateChanged(lab_state) => coach.set_lab_state(lab_state),
                SessionMessage::MemberExited(exit) => coach.report_exit(&exit.to_string(), Timestamp::now()),
                SessionMessage::ShowHint => coach.show_hint(),
                SessionMessage::RunAction(choice) => {
                    if coach.can_start_action() && let Some(action) = coach.find_action(&choice) {
                        coach.start_action(action, Timestamp::now());
                        // The controller lives as long as the coach.
                        let _ = requests.send(action);
                    } else {
                        // The cluster has changed since the user read the menu.
                        let reason = coach.refuse(&choice, Timestamp::now());
                        progress.send_modify(|progress| {
                            progress.finished_actions += 1;
                            progress.refused = Some(reason);
                        });
                    }
                }
                SessionMessage::FaultsInjected(Ok(())) => coach.faults_injected(Timestamp::now()),
                SessionMessage::FaultsInjected(Err(reason)) => coach.fail(&reason.to_string()),
                SessionMessage::ActionFinished(action, result) => {
                    progress.send_modify(|progress| {
                        progress.finished_actions += 1;
                        progress.refused = result.as_ref().err().map(ToString::to_string);
                    });
                    coach.finish_action(action, result, Timestamp::now());
                }
            },
        }
        progress.send_modify(|progress| progress.finished_steps = coach.finished_steps());
        coach_view.send_if_modified(|view| std::mem::replace(view, coach.current_view()) != *view);
    }
}

/// Never returns if there is no poller, or if it has ended.
async fn next_view(views: &mut Option<watch::Receiver<Arc<ClusterEvidence>>>) -> Arc<ClusterEvidence> {
    if let Some(views) = views
        && views.changed().await.is_ok()
    {
        return Arc::clone(&views.borrow_and_update());
    }
    std::future::pending().await
}
