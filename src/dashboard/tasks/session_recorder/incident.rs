//! Saves the last hour at the end of the dashboard, if the cluster has been critical.

use std::time::Duration;

use color_eyre::eyre::{Result, eyre};

use super::file::new_path;
use crate::dashboard::state::State;
use crate::model::text::shell_quoted;
use crate::model::{Severity, VerdictKind};
use crate::os::blocking::run_with_timeout;
use crate::recording::autosave::IncidentCoverage;
use crate::recording::encoder::Encoder;
use crate::recording::{RecentRecording, RecordingEntry, autosave, frame};

/// The program waits this long for the file. Its process goes on after that.
const AUTOSAVE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct IncidentWatch {
    /// A typo in an endpoint is no incident, and must not replace the recording of one.
    has_had_response: bool,
    was_critical: bool,
    /// The cluster has had a verdict that is not critical.
    has_worked: bool,
    coverage: IncidentCoverage,
}

impl IncidentWatch {
    pub fn note_verdict(&mut self, state: &State, recent: &mut RecentRecording) {
        let newest = state.newest();
        self.has_had_response |= newest.evidence().has_ever_responded();
        let is_critical = newest.verdict().kind.severity() == Severity::Critical && !state.session.lab;
        self.has_worked |= !is_critical && newest.verdict().kind != VerdictKind::Connecting;
        self.coverage.has_start |= is_critical && self.has_worked;
        self.coverage.has_end = !is_critical;
        // The hours of a long outage must not displace its start.
        if is_critical != std::mem::replace(&mut self.was_critical, is_critical) {
            recent.mark_incident(newest.recorded_time(newest.evidence().at));
        }
    }

    /// Returns the line for the user, or `None` if there was no incident.
    pub async fn save(&self, state: &State, recent: &RecentRecording) -> Option<String> {
        if !recent.has_incident() || !self.has_had_response {
            return None;
        }
        let saved = self.save_last_hour(state, recent).await;
        Some(saved.unwrap_or_else(|error| format!("the incident was not saved: {error}")))
    }

    async fn save_last_hour(&self, state: &State, recent: &RecentRecording) -> Result<String> {
        let at = state.newest().recorded_time(state.newest().data_time);
        let end = Encoder::default().encode(at, &RecordingEntry::End)?.unwrap_or_default();
        let recording = [frame::first_line(), recent.records(), end].concat();
        let path = autosave::marked_path(&new_path(state)?, self.coverage, &recording);
        let name = path.display().to_string();
        let command = format!("etcdtop replay {} --events", shell_quoted(&name));
        match run_with_timeout(AUTOSAVE_TIMEOUT, move || autosave::save(&path, &recording)).await {
            Some(Ok(())) => Ok(format!("the incident was saved. Print its timeline: {command}")),
            Some(Err(reason)) => Err(eyre!("{name} cannot be written: {reason}")),
            None => Ok(format!(
                "the incident is saved when its disk responds. Then print its timeline: {command}"
            )),
        }
    }
}
