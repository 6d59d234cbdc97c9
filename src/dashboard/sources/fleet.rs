//! The fleet on the dashboard: one row for each context of the config file. The user can open the dashboard of a context and return.

use std::sync::Arc;
use std::time::Duration;

use color_eyre::Result;
use jiff::Timestamp;
use rustix::process::{Resource, getrlimit, setrlimit};

use super::live_cluster::{self, ClusterOptions, PollTarget};
use crate::config::{FleetContext, FleetContexts, Settings};
use crate::dashboard::DisplayOptions;
use crate::dashboard::display::Terminal;
use crate::dashboard::event_loop::{self, ExitReason, Source};
use crate::dashboard::state::dashboard_state::SessionInfo;
use crate::dashboard::state::fleet::{Fleet, FleetAccess};
use crate::dashboard::state::{Effect, Message, Screen, State};
use crate::dashboard::tasks::fleet_poller::FleetPoller;
use crate::etcd::{ConnectionOptions, ListedMember};
use crate::model::ClusterView;
use crate::model::fleet::{ClusterSummary, ContextRow};
use crate::model::text::printable;

/// While the dashboard of one context is open, the others are polled at most this often.
const BACKGROUND_INTERVAL: Duration = Duration::from_secs(5);

/// Shows the fleet, and each context that the user opens, until the user leaves.
pub async fn show(terminal: &mut Terminal, contexts: FleetContexts) -> Result<ExitReason> {
    let display = DisplayOptions::from_settings(&contexts.common)?;
    raise_file_limit();
    let now = Timestamp::now();
    let session = SessionInfo { name: "fleet".into(), ..SessionInfo::default() };
    let interval = contexts.common.interval.value;
    let view = Arc::new(ClusterView::empty(now));
    let mut state = State::new(view, session, display.style, display.keymap.clone(), interval);
    let file = printable(&contexts.file.display().to_string()).into_owned();
    let rows = contexts.each.iter().map(|c| first_row(c, now)).collect();
    state.fleet = Some(Box::new(Fleet::new(file, rows)));
    state.screen = Screen::Fleet;
    let mut poller = FleetPoller::start(&contexts.each);
    loop {
        let name = match event_loop::run(terminal, &mut state, &mut poller).await? {
            ExitReason::Context(name) => name,
            reason => return Ok(reason),
        };
        let found = contexts.each.iter().find(|c| printable(&c.name) == name);
        let Some(settings) = found.and_then(|c| c.settings.as_ref().ok()) else { continue };
        poller.set_min_interval(BACKGROUND_INTERVAL);
        let display =
            DisplayOptions { style: state.display.style, mouse: state.display.mouse, ..display.clone() };
        let left = show_context(terminal, display, settings, poller.members(&name)).await;
        poller.set_min_interval(Duration::ZERO);
        poller.poll_now();
        match left {
            Ok(ExitReason::Fleet(_)) => {}
            Ok(reason) => return Ok(reason),
            // For example, a certificate cannot be read any more. The other contexts still work.
            Err(error) => {
                state.wall_time = Timestamp::now();
                state.show_message(printable(&format!("{name}: {error:#}")), true);
            }
        }
    }
}

/// Returns the row of a context that has not been polled yet.
fn first_row(context: &FleetContext, now: Timestamp) -> ContextRow {
    let summary = match &context.settings {
        Ok(_) => Ok(ClusterSummary::new(&ClusterView::empty(now), None)),
        Err(error) => Err(printable(&error.to_string()).into_owned()),
    };
    ContextRow { context: printable(&context.name).into_owned(), summary }
}

/// Shows the dashboard of one context. It starts with the members that the fleet knows: the endpoint in the config file may be that
/// of a member that is hung.
async fn show_context(
    terminal: &mut Terminal,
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

impl Source for FleetPoller {
    /// A hundred clusters send a hundred rows a second: they are drawn together.
    const FRAME_INTERVAL: Duration = Duration::from_millis(250);

    async fn next(&mut self, _state: &mut State) -> Result<Vec<Message>> {
        let rows = self.next_rows().await;
        // A row is late compared with the time on screen.
        Ok(vec![Message::Tick(Timestamp::now()), Message::Fleet(rows)])
    }

    fn start(&mut self, effect: Effect, _state: &mut State) -> Option<ExitReason> {
        match effect {
            Effect::PollNow => self.poll_now(),
            Effect::SetInterval(interval) => self.set_interval(interval),
            Effect::OpenContext(name) => return Some(ExitReason::Context(name)),
            // Everything else concerns one cluster.
            _ => {}
        }
        None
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
