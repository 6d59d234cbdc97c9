//! The fleet on the dashboard: one row for each context of the config file, and for each other cluster in
//! Prometheus. The user can open a cluster and return.

use std::sync::Arc;
use std::time::Duration;

use color_eyre::Result;
use color_eyre::eyre::WrapErr;
use jiff::Timestamp;
use rustix::process::{Resource, getrlimit, setrlimit};

use super::live_cluster::{self, ClusterOptions, PollTarget};
use super::replay::{self, ReplayOptions};
use crate::config::{FleetContext, FleetContexts, Settings};
use crate::dashboard::display::{DisplayOptions, Terminal};
use crate::dashboard::event_loop::{self, ExitReason, Reply, Source, error_toast};
use crate::dashboard::state::dashboard_state::SessionInfo;
use crate::dashboard::state::panes::fleet::{Fleet, FleetAccess, PrometheusStatus};
use crate::dashboard::state::{DashboardMode, Effect, Message, Screen, State, update};
use crate::dashboard::tasks::fleet_poller::FleetPoller;
use crate::dashboard::tasks::prometheus_fleet::PrometheusFleet;
use crate::diagnose::Diagnosis;
use crate::etcd::ConnectionOptions;
use crate::model::cluster::fleet::ContextRow;
use crate::model::text::printable;
use crate::model::{ClusterEvidence, ListedMember};

/// While the dashboard of one context is open, the others are polled at most this often.
const BACKGROUND_INTERVAL: Duration = Duration::from_secs(5);

/// Shows the fleet, and each context that the user opens, until the user leaves.
pub async fn show(terminal: &mut Terminal<'_>, contexts: FleetContexts) -> Result<ExitReason> {
    let display = DisplayOptions::from_settings(&contexts.common)?;
    raise_file_limit();
    let mut state = first_state(&contexts, &display);
    let mut source = FleetSource {
        poller: FleetPoller::start(&contexts.each),
        prometheus: contexts.common.prometheus.clone().map(PrometheusFleet::new),
    };
    loop {
        let reason = event_loop::run(terminal, &mut state, &mut source).await?;
        let metrics = source.prometheus.as_mut().and_then(PrometheusFleet::take_opened);
        source.poller.set_min_interval(BACKGROUND_INTERVAL);
        let display =
            DisplayOptions { style: state.display.style, mouse: state.display.mouse, ..display.clone() };
        let left = match (reason, metrics) {
            (ExitReason::Context(name), _) => {
                let found = contexts.each.iter().find(|c| printable(&c.name) == name);
                let Some(settings) = found.and_then(|c| c.settings.as_ref().ok()) else { continue };
                show_context(terminal, display, settings, source.poller.members(&name)).await.wrap_err(name)
            }
            (ExitReason::Metrics, Some(past)) => {
                let options = ReplayOptions { is_from_fleet: true, ..ReplayOptions::from_prometheus(past) };
                Box::pin(replay::show(terminal, display, options)).await
            }
            (reason, _) => return Ok(reason),
        };
        source.poller.set_min_interval(Duration::ZERO);
        source.poller.poll_now();
        match left {
            Ok(ExitReason::Fleet(_)) => {}
            Ok(reason) => return Ok(reason),
            // For example, a certificate cannot be read any more. The other contexts still work.
            Err(error) => {
                update(&mut state, Message::Tick(Timestamp::now()));
                update(&mut state, error_toast(&error));
            }
        }
    }
}

fn first_state(contexts: &FleetContexts, display: &DisplayOptions) -> State {
    let now = Timestamp::now();
    let session = SessionInfo { name: "fleet".into(), ..SessionInfo::default() };
    let interval = contexts.common.interval.value;
    let view = Arc::new(ClusterEvidence::empty(now));
    let mut state = State::new(view, session, display.style, display.keymap.clone(), interval);
    let file = printable(&contexts.file.display().to_string()).into_owned();
    let rows = contexts.each.iter().map(|c| first_row(c, now)).collect();
    let mut fleet = Fleet::new(file, rows);
    let prometheus = contexts.common.prometheus.as_ref();
    fleet.prometheus = prometheus.map(|settings| PrometheusStatus::Waiting(settings.address()));
    for warning in &contexts.common.warnings {
        state.show_error(printable(warning));
    }
    state.mode = DashboardMode::Fleet(Box::new(fleet));
    state.screen = Screen::Fleet;
    state
}

/// Returns the row of a context that has not been polled yet.
fn first_row(context: &FleetContext, now: Timestamp) -> ContextRow {
    let summary = match &context.settings {
        Ok(_) => Ok(Diagnosis::before_first_poll(ClusterEvidence::empty(now).into()).summary()),
        Err(error) => Err(printable(&error.to_string()).into_owned()),
    };
    ContextRow { context: printable(&context.name).into_owned(), summary }
}

/// Shows the dashboard of one context. It starts with the members that the fleet knows: the endpoint in the
/// config file may be that of a member that is hung.
async fn show_context(
    terminal: &mut Terminal<'_>,
    display: DisplayOptions,
    settings: &Settings,
    known_members: Vec<ListedMember>,
) -> Result<ExitReason> {
    let access = ConnectionOptions::from_settings(settings)?;
    let mut options = ClusterOptions::new(settings, access)?;
    if let PollTarget::Ready(poll) = &mut options.target {
        poll.known_members = known_members;
    }
    options.fleet_access = FleetAccess::OpenedFromFleet;
    Box::pin(live_cluster::show(terminal, display, options)).await
}

struct FleetSource {
    poller: FleetPoller,
    prometheus: Option<PrometheusFleet>,
}

impl Source for FleetSource {
    /// A hundred clusters send a hundred rows a second: they are drawn together.
    const FRAME_INTERVAL: Duration = Duration::from_millis(250);

    async fn next(&mut self, _state: &State) -> Result<Vec<Message>> {
        let Self { poller, prometheus } = self;
        let (rows, events) = tokio::select! {
            rows = poller.next_rows() => {
                let events = prometheus.as_mut().map(|p| p.follow_contexts(&poller.views()));
                (Some(rows), events.unwrap_or_default())
            }
            Some(events) = async { Some(prometheus.as_mut()?.next(poller).await) } => (None, events),
        };
        // A row is late compared with the time on screen.
        let mut messages = vec![Message::Tick(Timestamp::now())];
        messages.extend(rows.map(Message::Fleet));
        messages.extend(events.into_iter().map(Message::Prometheus));
        Ok(messages)
    }

    fn start(&mut self, effect: Effect, _state: &State) -> Reply {
        match effect {
            Effect::PollNow => {
                self.poller.poll_now();
                if let Some(prometheus) = &mut self.prometheus {
                    prometheus.read_now();
                }
            }
            Effect::SetInterval(interval) => self.poller.set_interval(interval),
            Effect::OpenContext(name) => return Reply::Exit(ExitReason::Context(name)),
            Effect::ReadMetrics(name, selector) => {
                if let Some(prometheus) = &mut self.prometheus {
                    prometheus.open(name, selector);
                }
            }
            Effect::OpenMetrics => return Reply::Exit(ExitReason::Metrics),
            // Everything else concerns one cluster.
            _ => {}
        }
        Reply::Nothing
    }
}

/// Each connection is an open file, and many systems allow 1,024 unless a program asks for more.
fn raise_file_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    // macOS reports no maximum, but can refuse more than its `OPEN_MAX`. Linux always has a maximum.
    limit.current = limit.maximum.or(limit.current.map(|current| current.max(10_240)));
    // A system that refuses this keeps its own limit.
    let _ = setrlimit(Resource::Nofile, limit);
}
