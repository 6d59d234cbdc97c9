//! `etcdtop lab SCENARIO`: shows a scenario and its coach on the dashboard.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use color_eyre::Result;
use color_eyre::eyre::bail;
use jiff::Timestamp;
use tokio::sync::watch;

use super::options::LabArgs;
use super::prometheus::PrometheusOfLab;
use crate::cli::exit::Exit;
use crate::cli::global_args::GlobalArgs;
use crate::cli::output::print;
use crate::cli::runtime::wait_for_end;
use crate::cli::screen;
use crate::config::{Origin, Settings};
use crate::dashboard::state::panes::demo::DemoGuide;
use crate::dashboard::tasks::session_recorder::SessionRecorder;
use crate::dashboard::{ClusterOptions, DisplayOptions, show_cluster};
use crate::lab::course::CourseProgress;
use crate::lab::session::{LabSession, SessionOptions};
use crate::lab::view::{CoachView, ScenarioState};
use crate::os::signals::Signals;
use crate::os::task::spawn;
use crate::poll::PollOptions;

const MAX_INTERVAL: Duration = Duration::from_secs(1);
const MAX_METRICS_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct ScenarioRunner<'a> {
    pub(super) global: &'a GlobalArgs,
    settings: Settings,
    args: &'a LabArgs,
    launcher: PathBuf,
}

impl<'a> ScenarioRunner<'a> {
    pub(super) fn new(
        global: &'a GlobalArgs,
        mut settings: Settings,
        args: &'a LabArgs,
        launcher: PathBuf,
    ) -> Self {
        // Read-only mode from a context or a file is for another cluster.
        // A flag or a variable is for this one.
        if !matches!(settings.read_only.origin, Origin::Flag(_) | Origin::Env(_)) {
            settings.read_only.value = false;
        }
        // Goals are checked with the polled data, so settings for another cluster must not turn scrapes off.
        let metrics_interval = settings.metrics_interval.value.unwrap_or(Duration::MAX);
        settings.metrics_interval.value = Some(metrics_interval.min(MAX_METRICS_INTERVAL));
        settings.interval.value = settings.interval.value.min(MAX_INTERVAL);
        Self { global, settings, args, launcher }
    }

    /// Runs a scenario until the user quits, and also returns whether it was solved.
    /// A restart assigns new members. The scenario is added to the file `progress` as soon as it is solved.
    pub(super) async fn play(
        &self,
        name: &str,
        progress: Option<&Path>,
        signals: &mut Signals,
    ) -> Result<(Exit, bool)> {
        let mut is_solved = false;
        let mut round = 0;
        let mut first_seed = self.args.seed;
        loop {
            round += 1;
            let seed = first_seed.take().unwrap_or_else(random_seed);
            let options = self.args.session_options(name, seed, &self.launcher)?;
            screen::require_terminal()?;
            // Before the lab starts, because this may fail.
            let file = self.global.record.as_ref().map(|file| file_for_round(file, round));
            let recorder = screen::recorder(file)?;
            note!("starting {} members of etcd ...", options.scenario.cluster.members);
            let (session, prometheus) = tokio::select! {
                started = Box::pin(self.start(&options)) => started?,
                number = wait_for_end(signals) => return Ok((Exit::Signal(number), is_solved)),
            };
            let saved = progress.map(|file| spawn(save_progress(session.coach.clone(), file.to_owned())));
            let exit =
                Box::pin(show(&self.settings, &session, None, recorder, prometheus.as_ref(), signals)).await;
            drop(prometheus);
            let coach = session.coach.borrow().clone();
            let is_restart_requested = session.is_restart_requested();
            session.stop().await;
            is_solved |= coach.state == ScenarioState::Solved;
            if let Some((task, file)) = saved.zip(progress)
                && let Err(error) = task.await?
            {
                bail!(
                    "your progress was not saved in {}: {error}. To use another directory, set \
                     XDG_STATE_HOME",
                    file.display()
                );
            }
            if exit.is_err() || !is_restart_requested {
                print(&format!("{}\n", format_coach(&coach)))?;
                return Ok((exit?, is_solved));
            }
        }
    }

    async fn start(&self, options: &SessionOptions) -> Result<(LabSession, Option<PrometheusOfLab>)> {
        let session = LabSession::start(options).await?;
        let LabSession { endpoints, access, directory, .. } = &session;
        match PrometheusOfLab::start(self.args, endpoints, access, directory, &self.launcher).await {
            Ok(prometheus) => Ok((session, prometheus)),
            Err(error) => {
                session.stop().await;
                Err(error)
            }
        }
    }
}

/// Does nothing if the scenario ends unsolved.
async fn save_progress(mut coach: watch::Receiver<CoachView>, file: PathBuf) -> io::Result<()> {
    let name = match coach.wait_for(|coach| coach.state == ScenarioState::Solved).await {
        Ok(solved) => solved.scenario.clone(),
        Err(_) => return Ok(()),
    };
    CourseProgress::add(&file, &name)
}

/// The file for each restart: `lab.etcdtop`, `lab-2.etcdtop`.
fn file_for_round(file: &Path, round: u32) -> PathBuf {
    if round == 1 {
        return file.to_owned();
    }
    let stem = file.file_stem().unwrap_or_default().to_string_lossy();
    let extension = file.extension().map_or_default(|e| format!(".{}", e.to_string_lossy()));
    file.with_file_name(format!("{stem}-{round}{extension}"))
}

/// Shows a lab, with or without a scenario, until the user quits.
pub(super) async fn show(
    settings: &Settings,
    session: &LabSession,
    demo: Option<DemoGuide>,
    recorder: SessionRecorder,
    prometheus: Option<&PrometheusOfLab>,
    signals: &mut Signals,
) -> Result<Exit> {
    let poll = PollOptions::of_lab(settings, session.access.clone(), &session.endpoints)?;
    let mut options = ClusterOptions::of_lab(settings, poll, session.describe_origin(), &session.directory);
    options.scenario = Some(session);
    options.session.demo = demo;
    options.session.notices.extend(prometheus.map(PrometheusOfLab::notice));
    options.recorder = recorder;
    let display = DisplayOptions::from_settings(settings)?;
    screen::show(show_cluster(display, options, signals, screen::print_last_line)).await
}

/// The result, printed after the dashboard was closed.
fn format_coach(coach: &CoachView) -> String {
    match &coach.state {
        ScenarioState::Solved => format!("{}: solved", coach.scenario),
        ScenarioState::Lost(reason) => format!("{}: lost: {reason}", coach.scenario),
        ScenarioState::Preparing(_) | ScenarioState::Running | ScenarioState::Sandbox => {
            format!("{}: not solved", coach.scenario)
        }
    }
}

fn random_seed() -> u64 {
    u64::from(Timestamp::now().subsec_nanosecond().unsigned_abs()) / 7
}
