//! The recording that the user starts and ends.

use std::future::pending;
use std::mem::take;
use std::path::{Path, PathBuf};

use color_eyre::eyre::{OptionExt, Result, eyre};
use jiff::Timestamp;

use crate::config::state_directory;
use crate::dashboard::state::State;
use crate::dashboard::state::message::RecordingEvent;
use crate::model::Bytes;
use crate::os::task::{Task, spawn_blocking};
use crate::os::{PathRule, files};
use crate::recording::recorder::RecordedSize;
use crate::recording::{RecordError, Recorder, file_name};

#[derive(Default)]
pub(super) enum RecordingFile {
    #[default]
    None,
    Starting(Task<Result<Recorder>>),
    Open(Recorder),
    Ending(PathBuf, Task<Result<RecordedSize, RecordError>>),
}

impl RecordingFile {
    pub const fn recorder(&mut self) -> Option<&mut Recorder> {
        if let Self::Open(recorder) = self { Some(recorder) } else { None }
    }

    pub const fn is_busy(&self) -> bool {
        matches!(self, Self::Starting(_) | Self::Ending(..))
    }

    /// Starts or ends the recording; [`Self::next`] returns the result.
    pub fn toggle(&mut self, state: &State) {
        *self = match take(self) {
            Self::None => {
                let path = new_path(state);
                Self::Starting(spawn_blocking(move || create_with_directory(&path?)))
            }
            Self::Open(recorder) => {
                let at = state.newest().data_time;
                Self::Ending(recorder.path().to_owned(), spawn_blocking(move || recorder.finish(at)))
            }
            busy => busy,
        };
    }

    /// Waits until the recording has started, ended or failed.
    pub async fn next(&mut self) -> RecordingEvent {
        let event = match self {
            Self::None => pending().await,
            Self::Starting(task) => match task.await {
                Ok(Ok(recorder)) => {
                    let path = recorder.path().to_owned();
                    *self = Self::Open(recorder);
                    return RecordingEvent::Started(path);
                }
                Ok(Err(reason)) => RecordingEvent::Refused(reason.to_string()),
                Err(_) => RecordingEvent::Refused("internal error".into()),
            },
            Self::Open(recorder) => {
                let reason = recorder.failed().await.to_string();
                RecordingEvent::Failed(recorder.path().to_owned(), reason)
            }
            Self::Ending(path, task) => match task.await {
                Ok(Ok(written)) => RecordingEvent::Ended(take(path), written.views, Bytes(written.bytes)),
                Ok(Err(reason)) => RecordingEvent::Failed(take(path), reason.to_string()),
                Err(_) => RecordingEvent::Failed(take(path), "internal error".into()),
            },
        };
        if let Self::Open(failed) = take(self) {
            // Its thread has ended, or waits for a disk that hangs.
            spawn_blocking(move || drop(failed));
        }
        event
    }

    /// Returns the line for the user, or `None` if no recording is open.
    pub async fn finish(self, at: Timestamp) -> Result<Option<String>> {
        let Self::Open(recorder) = self else { return Ok(None) };
        let path = recorder.path().to_owned();
        match spawn_blocking(move || recorder.finish(at)).await? {
            Ok(written) => Ok(Some(written.describe(&path).to_string())),
            Err(reason) => Err(eyre!("the recording ended: {} cannot be written: {reason}", path.display())),
        }
    }
}

/// Returns the path for a new recording in the state directory.
pub(super) fn new_path(state: &State) -> Result<PathBuf> {
    let directory = state_directory()
        .ok_or_eyre("no directory for recordings: set XDG_STATE_HOME or HOME, or use --record FILE")?;
    let cluster = state.session.cluster_name(state.newest().evidence().cluster_id);
    Ok(directory.join("recordings").join(file_name(&cluster, state.newest().data_time, &state.display.zone)))
}

/// Creates a recording that the user starts with a key.
fn create_with_directory(path: &Path) -> Result<Recorder> {
    let directory = files::directory_of(path);
    files::create_private_directory(directory, PathRule::Own)
        .map_err(|e| eyre!("{}: {e}", directory.display()))?;
    Ok(Recorder::create(path)?)
}
