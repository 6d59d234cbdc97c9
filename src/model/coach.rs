//! What the coach of a lab shows at one time. The dashboard draws it, a recording stores it, and a second terminal
//! that follows the lab reads it from there.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ScenarioState {
    /// The lab is causing the fault. The text says what it does now.
    #[serde(alias = "prepares")]
    Preparing(String),
    #[default]
    #[serde(alias = "runs")]
    Running,
    Solved,
    /// The goal cannot be reached any more. The text says why.
    Lost(String),
}

/// An action on the lab that has no key on the dashboard, such as starting a member on its host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActionChoice {
    /// Such as `start m2 again`.
    pub title: String,
    /// The same on a real host, such as `systemctl start etcd   (on m2)`.
    pub command: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CoachEvent {
    pub at: Timestamp,
    /// Such as `m2 is the new leader, term 3 (before: m1)`.
    pub line: String,
    /// Old recordings do not have this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    is_action: Option<bool>,
}

impl CoachEvent {
    pub(crate) const fn from_change(at: Timestamp, line: String) -> Self {
        Self { at, line, is_action: Some(false) }
    }

    pub(crate) const fn from_action(at: Timestamp, line: String) -> Self {
        Self { at, line, is_action: Some(true) }
    }

    /// Whether it is an action of the user or its refusal, and not a change in the cluster.
    pub(crate) fn is_action(&self) -> bool {
        const OLD_PREFIXES: [&str; 2] = ["you: ", "refused: "];
        self.is_action.unwrap_or_else(|| OLD_PREFIXES.iter().any(|prefix| self.line.starts_with(prefix)))
    }
}

/// All texts are safe to print.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CoachView {
    /// The name on the command line. `mystery` while the name is a secret.
    pub scenario: String,
    pub title: String,
    /// What a pager or a colleague reports.
    pub symptom: String,
    pub step: usize,
    #[serde(alias = "of")]
    pub step_count: usize,
    pub task: String,
    /// Such as `4 Raft: leader and term`.
    #[serde(alias = "look")]
    pub where_to_look: String,
    /// What is still missing for the goal. `None` when it is reached.
    pub missing: Option<String>,
    /// The hints of this step that the user has asked for.
    pub hints: Vec<String>,
    pub hints_left: usize,
    /// Changes since the start of the scenario, oldest first.
    pub changed: Vec<CoachEvent>,
    pub choices: Vec<ActionChoice>,
    #[serde(alias = "doing")]
    pub running_action: Option<String>,
    pub mistakes: Vec<String>,
    #[serde(alias = "stand")]
    pub state: ScenarioState,
    /// 100 at most. Hints, mistakes and extra time reduce it.
    pub score: u32,
    /// When the user could start to work on it.
    #[serde(alias = "began")]
    pub started_at: Option<Timestamp>,
    #[serde(alias = "ended")]
    pub finished_at: Option<Timestamp>,
    /// What etcd did internally, one paragraph each. Shown after the end.
    pub debrief: Vec<String>,
    /// A watching client of the lab, for the Internals screen.
    pub watcher: Option<WatcherView>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatcherView {
    /// The watcher has received every event before this revision.
    pub next_revision: i64,
    /// The client sleeps. It will continue at `next_revision`.
    pub paused: bool,
    /// The compact revision at which etcd cancelled the watch.
    pub cancelled_at: Option<i64>,
}
