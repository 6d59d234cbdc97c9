//! The types that all files of the state share: actions, messages and effects.

use std::path::PathBuf;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use super::key::Key;
use super::keys::KeysEvent;
use super::screen::Screen;
use crate::model::fleet::ContextRow;
use crate::model::{Bytes, Severity};
use crate::ops::Plan;
use crate::ops::delete::{DeleteSize, DeleteTarget};
use crate::ops::other_operation::LockStatus;
use crate::recording::RecordingEntry;
use crate::snapshot::{SavedSnapshot, SnapshotContents};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum ActionId {
    Show(Screen),
    NextScreen,
    PreviousScreen,
    Up,
    Down,
    PageUp,
    PageDown,
    First,
    Last,
    NextMember,
    PreviousMember,
    Open,
    Back,
    Filter,
    Sort,
    Zoom,
    Latency,
    ReadSizes,
    Delete,
    Palette,
    Help,
    Explain,
    Freeze,
    ShowChart,
    PollNow,
    Slower,
    Faster,
    Copy,
    HashCheck,
    Compact,
    Defragment,
    RollingDefrag,
    Snapshot,
    Verify,
    Prune,
    Disarm,
    MoveLeader,
    AddMember,
    PromoteMember,
    UpdateMember,
    RemoveMember,
    ReplaceMember,
    RollingRestart,
    Recover,
    Resume,
    Stop,
    Hint,
    LabMenu,
    Coach,
    Record,
    PlayPause,
    Back10s,
    Forward10s,
    Back1min,
    Forward1min,
    PreviousEvent,
    NextEvent,
    GoToTime,
    Mouse,
    Theme,
    Redraw,
    Suspend,
    Quit,
}

#[derive(Clone, Debug)]
pub enum Message {
    Key(Key),
    /// Pasted text. It never acts as keys.
    Paste(String),
    /// Rows down (negative: up).
    Wheel(i16),
    /// The left button was pressed in this column and row.
    Click(u16, u16),
    Resize(u16, u16),
    Tick(Timestamp),
    /// The clock of this host was set ahead (negative: back).
    ClockSet(SignedDuration),
    /// What a live cluster or a recording sends.
    Recorded(RecordingEntry),
    /// The contents of a snapshot, or why they cannot be read.
    Inspected(PathBuf, ContentsResult),
    /// A snapshot could not be read, for this reason. That says nothing about its contents.
    NotVerified(String),
    /// The number of removed snapshots, and a line for each failure.
    Removed(usize, Vec<String>),
    DeletionMeasured(DeleteTarget, Result<DeleteSize, String>),
    /// Events of the recording that is being written.
    Recording(RecordingEvent),
    /// Events of the recording on screen, or of the last hour of a live cluster.
    Replay(ReplayEvent),
    /// The cluster lock has changed.
    Lock(LockStatus),
    Fleet(Vec<ContextRow>),
    Keys(KeysEvent),
}

/// The contents, or why they cannot be read.
pub type ContentsResult = Result<Box<SnapshotContents>, String>;

#[derive(Clone, Debug)]
pub enum RecordingEvent {
    Started(PathBuf),
    Refused(String),
    /// With the number of views and the size of the file.
    Ended(PathBuf, u64, Bytes),
    Failed(PathBuf, String),
}

#[derive(Clone, Debug)]
pub enum ReplayEvent {
    /// The next entry, with its time.
    Entry(Timestamp, Box<RecordingEntry>),
    /// The position and the time of the recording.
    Time(Duration, Timestamp),
    /// The recording was read ahead to this position. The events up to there.
    Read(Duration, Vec<ReplayMarker>),
    /// The new length and the gaps of a recording that is still being written.
    Grown(Duration, Vec<(Duration, Duration)>),
}

/// An event on the time bar.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplayMarker {
    /// From the start of the recording.
    pub at: Duration,
    pub severity: Severity,
    pub line: String,
}

/// What the event loop must do.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    PollNow,
    SetInterval(Duration),
    Copy(String),
    SetMouse(bool),
    /// Let the terminal notify the user.
    Notify(String),
    Redraw,
    /// Start a plan. The text is what the user typed to confirm it.
    Start(Box<Plan>, String),
    StopOperation,
    MeasureDeletion(DeleteTarget),
    ReadJournal,
    ReadSizes,
    CancelSizes,
    Snapshots(SnapshotTask),
    Lab(LabRequest),
    /// Start a recording, or stop the running one.
    Record,
    /// Show another time of the recording, or of the last hour of the live cluster.
    Seek(Duration),
    Fleet,
    OpenContext(String),
    /// Suspend the program until SIGCONT.
    Suspend,
    Quit,
}

/// Work on files, done in the background.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotTask {
    List,
    Inspect(PathBuf),
    /// Verify every byte.
    Verify(PathBuf),
    /// The snapshots of one cluster, each with the reason to keep it. `None`: remove it.
    Remove(Vec<(SavedSnapshot, Option<String>)>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LabRequest {
    Hint,
    /// Run the action with this index in the list that the coach sent last.
    RunAction(usize),
    Restart,
}
