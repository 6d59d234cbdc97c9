//! The defragmentations that another tool runs now, or has just finished.

use std::net::IpAddr;
use std::time::Duration;

use jiff::Timestamp;

use crate::dashboard::state::{Observation, Screen, State};
use crate::diagnose::FindingKind;
use crate::diagnose::history::defragmentations::MAX_MEMBER_PAUSE;
use crate::model::Severity;
use crate::model::cluster::defragmentation::Defragmentation;
use crate::model::units::time_between;

/// The polls can need this long to show that the next member stalls.
const DETECTION_TIME: Duration = Duration::from_secs(4);

/// Defragmentations that follow each other, each of another member.
#[derive(Clone, Debug)]
pub struct WatchedRun {
    /// In the order of their starts.
    pub steps: Vec<Defragmentation>,
    pub started_at: Timestamp,
    /// `None` while it runs.
    pub finished_at: Option<Timestamp>,
}

impl WatchedRun {
    /// Returns the newest run, unless it is old, its stalls are too short to notice, or etcdtop has defragmented since.
    pub fn find(observation: &Observation) -> Option<Self> {
        let view = &observation.view;
        let mut steps = Vec::<Defragmentation>::new();
        let mut started_at = view.at;
        for known in observation.defragmentations.iter().rev().filter(|known| known.is_dated()) {
            let is_repeated = steps.iter().any(|step| step.member == known.member);
            if known.is_planned || is_repeated || time_between(known.to, started_at) > MAX_MEMBER_PAUSE {
                break;
            }
            started_at = started_at.min(known.started_at());
            steps.push(*known);
        }
        if !steps.iter().any(Defragmentation::is_noticeable) {
            return None;
        }
        let newest = *steps.first()?;
        // A run that was over before the start of etcdtop must not cover the first screen.
        let history = observation.history();
        if history.defragmentations.watched(newest.member).next().is_none()
            && Some(newest.from) < history.started_at()
        {
            return None;
        }
        let may_continue =
            steps.len() < view.voter_count() && time_between(newest.to, view.at) < DETECTION_TIME;
        let is_running = may_continue || steps.iter().any(Defragmentation::is_running);
        steps.sort_by_key(Defragmentation::started_at);
        Some(Self { steps, started_at, finished_at: (!is_running).then_some(newest.to) })
    }

    /// Returns the run that the header shows. An operation of etcdtop and a critical finding come first.
    pub fn on_screen(state: &State) -> Option<Self> {
        let shown = &state.shown;
        let run = Self::find(shown)?;
        let operations = &shown.operations;
        if operations.on_screen(state.screen).is_some()
            || operations.elsewhere().is_some()
            || shown
                .findings
                .iter()
                .any(|f| f.severity == Severity::Critical && f.kind != FindingKind::Defragmentation)
        {
            return None;
        }
        let is_unread = state.screen == Screen::Overview && run.finished_at > operations.run_closed_at;
        (run.finished_at.is_none() || is_unread).then_some(run)
    }

    /// Returns the address of the tool, if a log has it.
    pub fn client(&self) -> Option<IpAddr> {
        self.steps.iter().find_map(|step| step.client)
    }
}
