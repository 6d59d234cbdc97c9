//! Other times on screen, of a recording or of the last hour of a live cluster: the keys that move to them,
//! and the entries of a recording. A recording that is written has the same entries.

use std::mem::{replace, swap};
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;

use crate::dashboard::state::dashboard_state::{DisplayStyle, SessionInfo};
use crate::dashboard::state::message::{RecordingEvent, SnapshotTask};
use crate::dashboard::state::panes::replay::{Replay, ReplayMarker};
use crate::dashboard::state::{ActionId, DashboardMode, Effect, Keymap, Observation, State};
use crate::diagnose::Notice;
use crate::model::cluster::event::EventKind;
use crate::model::keys::{KeyGroup, KeyReport};
use crate::model::units::{quantity, time_between};
use crate::model::{ClusterEvidence, Severity};
use crate::ops::journal::history::OperationHistory;
use crate::recording::playback::SeekTarget;
use crate::recording::{Cursor, Playback, Recording, RecordingEntry, RecordingMeta, UserAction, recent};

const SHORT_STEP: Duration = Duration::from_secs(10);
const LONG_STEP: Duration = Duration::from_secs(60);

/// Returns the state at the start of a recording.
pub fn new_state(
    meta: &RecordingMeta,
    from: Timestamp,
    notices: Vec<String>,
    style: DisplayStyle,
    keymap: Keymap,
) -> State {
    let session = SessionInfo::of_recording(meta);
    let mut state =
        State::new(Arc::new(ClusterEvidence::empty(from)), session, style, keymap, meta.interval());
    apply_settings(&mut state, meta, notices);
    state
}

/// Applies the settings from the start of the recording, and notices about the file.
pub(crate) fn apply_settings(state: &mut State, meta: &RecordingMeta, lines: Vec<String>) {
    state.session.snapshot_path.clone_from(&meta.snapshots);
    state.session.proof_key.clone_from(&meta.proof_key);
    for line in &meta.notices {
        state.add_notice(line);
    }
    let notice = if meta.prometheus.is_some() { Notice::Prometheus } else { Notice::DamagedRecording };
    state.session.notices.extend(lines.into_iter().map(notice));
    state.renew_notices();
}

/// Returns the state at the start of the last hour of a live cluster, or of a part of its past.
/// The charts already show the time before it.
pub(crate) fn start_of_last_hour(state: &State, recording: &Recording) -> State {
    let live = state.newest();
    let meta = recording.meta();
    let mut start =
        new_state(meta, recording.start_time(), Vec::new(), state.display.style, (*state.keymap).clone());
    if meta.prometheus.is_some() {
        start.shown.diagnoser.set_past(live.history().past.clone());
        return start;
    }
    let mut cursor = Cursor::default();
    let mut entries = std::iter::from_fn(|| cursor.next(recording));
    if let Some((at, view_at)) = entries.find_map(|(record, entry)| Some((record.at, entry.at()?))) {
        start.shown.clock_ahead = view_at.duration_since(at);
        let history = live.history().before(view_at, live.clock_ahead - start.shown.clock_ahead);
        start.shown.diagnoser.set_history(history);
    }
    start
}

/// Shows the state at another position of the recording.
pub(crate) fn finish_seek(state: &mut State, found: Observation, at: Duration, clock: Timestamp) {
    // The user may have returned to the current time of a live cluster.
    let Some(replay) = state.mode.replay_mut() else { return };
    replay.player.at = at;
    replay.clock = clock;
    replay.seeking = None;
    state.shown = found;
    state.update_key_table();
    set_time(state, clock);
    // The newest observation also has the events from before the last hour.
    if let DashboardMode::LookingBack { newest, .. } = &state.mode {
        let until = state.shown.display_time;
        state.shown.events = newest.events.iter().filter(|e| e.at <= until).cloned().collect();
    }
}

/// Returns the last hour of a live cluster, at the time on screen.
fn last_hour(state: &State) -> Replay {
    let live = state.newest();
    let clock = state.shown.recorded_time(state.shown.evidence().at);
    let end = live.recorded_time(live.evidence().at);
    // Prometheus also has the time between its past and the last hour.
    let history = live.history();
    let span = if history.past.is_some() { history.chart_span() } else { history.span().min(recent::SPAN) };
    let start = end.checked_sub(span).unwrap_or(end).min(clock);
    let at = time_between(start, clock);
    let mut replay = Replay { player: Playback::paused_at(at), clock, ..Replay::default() };
    extend(&mut replay, live);
    replay
}

/// Extends the last hour to the newest data of the live cluster.
fn extend(replay: &mut Replay, live: &Observation) {
    // More of the past may have arrived from Prometheus.
    let past_start = live.history().past.as_ref().and_then(|past| past.start());
    let earlier = past_start.map_or(Duration::ZERO, |at| time_between(at, replay.start()));
    for position in [&mut replay.player.at, &mut replay.read].into_iter().chain(&mut replay.seeking) {
        *position += earlier;
    }
    let start = replay.start();
    replay.length = position_after(start, live.recorded_time(live.evidence().at)).unwrap_or_default();
    replay.marks.clear();
    for (time, event) in live.recorded_events() {
        if let Some(at) = position_after(start, time) {
            replay.marks.push(ReplayMarker { at, severity: event.severity, line: event.line.to_string() });
        }
    }
    replay.marks.reverse();
}

/// Pauses the display of a live cluster, and opens its last hour.
fn open_last_hour(state: &mut State) {
    if state.mode.has_recorded_data() {
        return;
    }
    let replay = Box::new(last_hour(state));
    pause(state);
    state.mode = match replace(&mut state.mode, DashboardMode::Live) {
        DashboardMode::Paused { newest } => DashboardMode::LookingBack { newest, replay },
        other => other,
    };
}

pub(super) fn pause(state: &mut State) {
    if matches!(state.mode, DashboardMode::Live) {
        state.mode = DashboardMode::Paused { newest: Box::new(state.shown.clone()) };
    }
}

/// Shows the current time of a live cluster again.
pub(super) fn back_to_live(state: &mut State) {
    if let DashboardMode::Paused { newest } | DashboardMode::LookingBack { newest, .. } = &mut state.mode {
        swap(&mut state.shown, newest);
        state.mode = DashboardMode::Live;
        state.update_key_table();
        state.charts.evidence = None;
    }
}

/// The last hour of a live cluster ends now.
pub(super) fn extend_to_now(state: &mut State) {
    if let DashboardMode::LookingBack { newest, replay } = &mut state.mode {
        extend(replay, newest);
    }
}

fn earliest_time(state: &State) -> Timestamp {
    match state.mode.replay() {
        Some(replay) => replay.start(),
        None => last_hour(state).start(),
    }
}

/// `at` is on the clock of recordings.
/// Returns false and changes nothing if the recording or the last hour has nothing before it.
pub(super) fn show_time(state: &mut State, at: Timestamp) -> bool {
    let start = earliest_time(state);
    let position = time_between(start, at);
    if !position.is_zero() {
        open_last_hour(state);
        seek(state, position);
    }
    !position.is_zero()
}

pub(super) fn show_time_or_explain(state: &mut State, at: Timestamp) -> bool {
    let is_shown = show_time(state, at);
    if !is_shown {
        let start = earliest_time(state);
        let start = state.format_event_time(start);
        state.show_error(format!("only times after {start} can be shown"));
    }
    is_shown
}

/// Sets the time that the host showed.
/// The clock of a recording never jumps, so changes of the host's clock are added.
pub(super) fn set_time(state: &mut State, clock: Timestamp) {
    state.shown.data_time = clock.checked_add(state.shown.clock_ahead).unwrap_or(clock);
    state.shown.display_time = state.shown.data_time;
}

/// Returns the entry for an effect that a viewer of the recording should see.
pub(crate) fn recorded_action(effect: &Effect) -> Option<RecordingEntry> {
    Some(RecordingEntry::UserAction(match effect {
        Effect::StopOperation => UserAction::Stop,
        Effect::Snapshots(SnapshotTask::Verify(path)) => UserAction::Verify(path.clone()),
        Effect::SetInterval(pause) => {
            UserAction::PollInterval(u64::try_from(pause.as_millis()).unwrap_or(u64::MAX))
        }
        _ => return None,
    }))
}

/// Returns the entries for data that exists when a recording starts.
/// The result is empty before the first view.
pub(crate) fn initial_entries(newest: &Observation) -> Vec<RecordingEntry> {
    let mut entries = Vec::new();
    if let (Some(listing), Some(place)) = (&newest.snapshots.listing, &newest.snapshots.free_space) {
        entries.push(RecordingEntry::Listed(listing.clone(), place.clone()));
    }
    if newest.operations.history != OperationHistory::default() {
        entries.push(RecordingEntry::Journal(Box::new(newest.operations.history.clone())));
    }
    let counts = newest.keys.counts_of(&KeyGroup::prefix("")).cloned().map(KeyReport::Counts);
    let reports = counts.into_iter().chain(newest.keys.sizes.clone().map(KeyReport::Sizes));
    entries.extend(reports.map(|report| RecordingEntry::Keys(report.by_resource())));
    entries.extend(newest.coach.clone().map(RecordingEntry::Coach));
    entries.extend(newest.operations.operation.clone().map(|o| RecordingEntry::Started(Box::new(o))));
    entries.extend(newest.hashes.clone().map(|h| RecordingEntry::Compared(Ok(h))));
    if newest.evidence().member_count() > 0 || newest.evidence().has_ever_responded() {
        entries.push(RecordingEntry::View(Arc::clone(newest.evidence())));
    }
    entries
}

pub(super) fn perform(state: &mut State, id: ActionId) {
    if id == ActionId::PlayPause && state.mode.can_return_to_live() {
        // The message may be about the earlier time.
        state.toasts.current = None;
        return back_to_live(state);
    }
    open_last_hour(state);
    // After another jump, `f` starts again with the findings of that time.
    if state.mode.is_replay() {
        state.charts.evidence = None;
    }
    let is_looking_back = matches!(state.mode, DashboardMode::LookingBack { .. });
    let Some(replay) = state.mode.replay_mut() else { return };
    let to = match id {
        ActionId::PlayPause => {
            replay.player.playing = !replay.player.playing;
            // At the end there is nothing to play.
            if !(replay.player.playing && replay.at_end()) {
                return;
            }
            Duration::ZERO
        }
        ActionId::Faster | ActionId::Slower => {
            let changed = replay.player.change_speed(id == ActionId::Faster);
            let shown = replay.player.speed_label();
            if changed {
                return state.show_message(format!("plays at {shown}"));
            }
            return state.show_error(format!("the speed is at its limit: {shown}"));
        }
        ActionId::Back10s => replay.target().saturating_sub(SHORT_STEP),
        ActionId::Forward10s => replay.target().saturating_add(SHORT_STEP),
        ActionId::Back1min => replay.target().saturating_sub(LONG_STEP),
        ActionId::Forward1min => replay.target().saturating_add(LONG_STEP),
        ActionId::PreviousEvent => replay.previous_event().map_or(Duration::ZERO, |m| m.at),
        ActionId::NextEvent => match replay.next_event() {
            Some(mark) => mark.at,
            None if replay.read < replay.length && !is_looking_back => {
                let text = "the recording is still being read: try again in a moment";
                return state.show_error(text);
            }
            None => replay.length,
        },
        _ => return,
    };
    seek(state, to);
}

fn seek(state: &mut State, to: Duration) {
    let is_looking_back = matches!(state.mode, DashboardMode::LookingBack { .. });
    let Some(replay) = state.mode.replay_mut() else { return };
    if is_looking_back && to >= replay.length {
        return back_to_live(state);
    }
    let to = to.min(replay.length);
    replay.seeking = Some(to);
    state.effects.push(Effect::Seek(to));
}

/// Seeks to a typed time, such as `14:02:30` or `+5m`, or says why that is not possible.
pub(super) fn go_to(state: &mut State, target: SeekTarget, typed: &str) {
    let replay = state.mode.replay().cloned().unwrap_or_else(|| last_hour(state));
    if let Some(position) = position_of(state, &replay, target) {
        open_last_hour(state);
        seek(state, position);
    } else if state.mode.is_replay() {
        state.show_error(format!("the recording has no {typed}"));
    } else if state.newest().history().past.is_some() {
        let start = state.format_event_time(replay.start());
        state.show_error(format!("no data for {typed}: it starts at {start}"));
    } else {
        state.show_error(format!("no data for {typed}: only the last hour is kept"));
    }
}

/// Returns `None` if the data does not include the time. A time of day can match several days.
/// A recording uses the first match. The live dashboard uses the last match.
fn position_of(state: &State, replay: &Replay, target: SeekTarget) -> Option<Duration> {
    let zone = &state.display.zone;
    let first_day = replay.start().to_zoned_datetime(zone.clone()).date();
    match target {
        SeekTarget::Percent(percent) => Some(replay.length.saturating_mul(percent) / 100),
        SeekTarget::Forward(by) => Some(replay.target().saturating_add(by)),
        SeekTarget::Back(by) => Some(replay.target().saturating_sub(by)),
        SeekTarget::Date(time) => position_of_date(replay, time, zone),
        SeekTarget::Clock(hour, minute, second) => {
            let days = std::iter::successors(Some(first_day), |day| day.tomorrow().ok());
            let days = days.zip(0..=replay.length.as_secs() / 86_400 + 1);
            let mut positions =
                days.filter_map(|(day, _)| position_of_date(replay, day.at(hour, minute, second, 0), zone));
            if state.mode.is_replay() { positions.next() } else { positions.last() }
        }
    }
}

fn position_of_date(replay: &Replay, time: DateTime, zone: &TimeZone) -> Option<Duration> {
    let at = time.to_zoned_datetime(zone.clone()).ok()?.timestamp();
    position_after(replay.start(), at).filter(|position| *position <= replay.length)
}

/// Returns `None` for a time before the start.
fn position_after(start: Timestamp, at: Timestamp) -> Option<Duration> {
    Duration::try_from(at.duration_since(start)).ok()
}

/// Handles an event of the recording that this dashboard writes.
pub(super) fn on_recording_event(state: &mut State, event: RecordingEvent) {
    match event {
        RecordingEvent::Started(path) => {
            let key = state.keymap.first(ActionId::Record);
            state.show_message(format!("saving the last hour to {}; press {key} to stop", path.display()));
            state.recording = Some(path);
        }
        RecordingEvent::Refused(reason) => state.show_error(reason),
        RecordingEvent::Ended(path, views, size) => {
            state.recording = None;
            let path = path.display();
            match views {
                0 => state.show_message(format!("the recording was empty: {path} was removed")),
                _ => state.show_message(format!("recorded {}, {size}: {path}", quantity(views, "poll"))),
            }
        }
        RecordingEvent::Failed(path, reason) => {
            state.recording = None;
            let line = format!("the recording ended: {} cannot be written: {reason}", path.display());
            state.session.notices.retain(|notice| !matches!(notice, Notice::FailedRecording(_)));
            state.session.notices.push(Notice::FailedRecording(line.clone()));
            state.renew_notices();
            state.announce(Severity::Warning, EventKind::Operation, line);
        }
    }
}
