//! The defragmentations that another tool runs now, or has just finished.
//!
//! A run is the newest defragmentation, and those that came shortly before it, each of another member.
//! It is still running while a member stalls. If voters are left, it also counts as running for 4 s after that.
//! The header shows a running run on every screen, and its result on the Overview until the user closes it.
//! An operation of etcdtop and a critical finding come first.
//!
//! Example: a cron job has defragmented m1 and then m2, of three voters. 3 s after the end of m2, the run is
//! still running. After 5 s without a stall of m3, it has finished.

use std::net::IpAddr;
use std::time::Duration;

use jiff::Timestamp;

use crate::dashboard::state::{Observation, Screen, State};
use crate::diagnose::FindingKind;
use crate::diagnose::history::defragmentations::MAX_MEMBER_PAUSE;
use crate::model::cluster::defragmentation::Defragmentation;
use crate::model::units::time_between;
use crate::model::{Order, Severity};
use crate::ops::progress::OperationProgress;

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
        let evidence = observation.evidence();
        let mut steps = Vec::<Defragmentation>::new();
        let mut started_at = evidence.at;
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
            steps.len() < evidence.voter_count() && time_between(newest.to, evidence.at) < DETECTION_TIME;
        let is_running = may_continue || steps.iter().any(Defragmentation::is_running);
        steps.order_by_key(Defragmentation::started_at);
        let finished_at = if is_running { None } else { Some(newest.to) };
        Some(Self { steps, started_at, finished_at })
    }

    /// Returns the run that the header shows. An operation of etcdtop and a critical finding come first.
    pub fn on_screen(state: &State) -> Option<Self> {
        let run = Self::find(&state.shown)?;
        let operations = &state.shown.operations;
        if operations.on_screen(state.screen).is_some() || operations.elsewhere().is_some() {
            return None;
        }
        let mut critical = state.shown.findings().iter().filter(|f| f.severity == Severity::Critical);
        if critical.any(|f| f.kind != FindingKind::Defragmentation) {
            return None;
        }
        let Some(finished_at) = run.finished_at else { return Some(run) };
        let is_closed = operations.run_closed_at.is_some_and(|closed_at| closed_at >= finished_at);
        if is_closed || state.screen != Screen::Overview {
            return None;
        }
        Some(run)
    }

    pub fn progress(&self, observation: &Observation) -> OperationProgress {
        OperationProgress::of_watched(
            &self.steps,
            self.finished_at,
            observation.evidence(),
            observation.data_time,
        )
    }

    /// Returns the address of the tool, if a log has it.
    pub fn client(&self) -> Option<IpAddr> {
        self.steps.iter().find_map(|step| step.client)
    }
}
