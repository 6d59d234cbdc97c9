//! A defragmentation of one member, whichever tool has started it.

use std::net::IpAddr;
use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::model::member::SLOW_AFTER;
use crate::model::units::{latency, time_between};
use crate::model::{Bytes, MemberId};

/// A lease of 5 s can expire if the leader stalls for longer. See `docs/runbooks/rolling-defragmentation.md`.
pub const LONG_STALL: Duration = Duration::from_secs(3);
/// Three scrapes at the default interval.
const MAX_UNCERTAINTY: Duration = Duration::from_secs(15);

/// Where the length of a stall comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StallSource {
    /// The time without a response. etcd has not reported its own measurement yet.
    Polls,
    /// `etcd_disk_backend_defrag_duration_seconds`.
    Metrics,
    Log,
    Journal,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DefragmentationState {
    Running,
    Done,
    /// etcd has given up, or the member has stopped.
    Unfinished,
}

/// One defragmentation, or all that a member has counted between two scrapes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Defragmentation {
    pub member: MemberId,
    /// The earliest possible start.
    pub from: Timestamp,
    /// The latest possible end. During the defragmentation, this is the time of the newest view.
    pub to: Timestamp,
    pub count: u32,
    /// For how long the member did not respond. For several, this is the mean.
    pub stall: Duration,
    pub source: StallSource,
    pub state: DefragmentationState,
    /// The db size before it.
    pub before: Option<Bytes>,
    /// The db size after it, which is about the size in use.
    pub after: Option<Bytes>,
    /// Only the log has the address, and only for a call of more than 300 ms.
    #[serde(skip)]
    pub client: Option<IpAddr>,
    /// Whether it is known to be a step of etcdtop, in this process or another.
    pub is_planned: bool,
}

impl Defragmentation {
    /// Returns a finished defragmentation whose start and end are known.
    pub fn new(member: MemberId, from: Timestamp, to: Timestamp, source: StallSource) -> Self {
        Self {
            member,
            from,
            to,
            count: 1,
            stall: time_between(from, to),
            source,
            state: DefragmentationState::Done,
            before: None,
            after: None,
            client: None,
            is_planned: source == StallSource::Journal,
        }
    }

    pub fn is_running(&self) -> bool {
        self.state == DefragmentationState::Running
    }

    /// Returns whether its time is known well enough for a chart.
    pub fn is_dated(&self) -> bool {
        time_between(self.from, self.to).saturating_sub(self.stall) <= MAX_UNCERTAINTY
    }

    /// Returns whether it has made its member slow, or worse.
    pub fn is_noticeable(&self) -> bool {
        self.is_running() || self.stall > SLOW_AFTER
    }

    /// Returns the latest possible start.
    pub fn started_at(&self) -> Timestamp {
        self.to.checked_sub(self.stall).unwrap_or(self.from)
    }

    pub fn reclaimed(&self) -> Option<Bytes> {
        Some(self.before?.saturating_sub(self.after?))
    }

    /// Returns the words after the name of the member, such as `defragmented in 13 s: 514 MiB to 167 MiB`.
    pub fn describe(&self) -> String {
        let stall = latency(self.stall);
        let mut text = match self.state {
            DefragmentationState::Running => format!("is being defragmented, {stall} so far"),
            DefragmentationState::Unfinished => {
                format!("stalled for {stall} in an unfinished defragmentation")
            }
            DefragmentationState::Done if self.count > 1 => {
                format!("defragmented {} times, in {stall} on average", self.count)
            }
            DefragmentationState::Done => format!("defragmented in {stall}"),
        };
        if let (DefragmentationState::Done, Some(before), Some(after)) = (self.state, self.before, self.after)
        {
            text += &format!(": {before} to {after}");
        }
        if self.is_planned {
            text += " (planned)";
        } else if let Some(client) = self.client {
            text += &format!(", by {client}");
        }
        text
    }
}
