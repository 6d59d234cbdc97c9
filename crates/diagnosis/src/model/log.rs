//! The summary of the log of one member. Its size does not depend on that of the log.

mod cause;
pub mod entry;
mod tally;

pub use cause::Cause;
pub use tally::Tally;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use super::ids::{Bytes, MemberId, Term};
use super::installation::InstallationKind;
use super::text::UntrustedText;
use super::{Part, Sentence, sentence};
use crate::model::Ordered;
use entry::{LogEntry, SlowRequests};

/// What one member has logged. Its texts are short, and have no token or password.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LogReport {
    /// A path, or `journald`.
    pub source: UntrustedText,
    /// The number of lines of etcd.
    pub lines: u64,
    /// In a log that the user has named, so many lines are cut or not understood, and may hide a fault.
    pub unread_lines: u64,
    /// Whether it has the lines of several members, and nothing in front of them tells them apart.
    pub is_mixed: bool,
    pub first_line_at: Option<Timestamp>,
    pub last_line_at: Option<Timestamp>,
    /// Whether the times of the log have a zone.
    pub has_time_zone: bool,
    /// The name that the member has logged, or else the pod or host in front of its lines.
    pub name: Option<UntrustedText>,
    pub version: Option<UntrustedText>,
    /// The distribution that has written the log, if the log shows it.
    pub distribution: Option<InstallationKind>,
    /// etcd has exited with this error, and has not been ready since.
    pub exit_error: Option<LogError>,
    /// The error of the last exit, also if etcd has been ready since.
    pub last_failure: Option<LogError>,
    /// The running etcd has logged this within a minute before its last line.
    pub join_error: Option<LogError>,
    /// The last line of the log, if the start script of an image has begun and etcd has logged nothing since.
    pub last_script_line: Option<UntrustedText>,
    /// The last etcd was stopped by a signal.
    pub is_stopped: bool,
    /// The kubelet or systemd has restarted etcd this often.
    pub restarts: Option<u64>,
    /// The state at the end of the log. `None` if raft has logged nothing since the last start.
    pub has_leader: Option<bool>,
    /// The newest events, oldest first.
    pub events: Vec<(Timestamp, LogEvent)>,
    /// The group with the newest line is first.
    pub warnings: Vec<WarningGroup>,
    /// The newest lines, oldest first. Of a log that the user has named, only the errors.
    pub entries: Vec<Arc<LogEntry>>,
    /// Each covers up to a minute.
    pub slow_requests: Vec<SlowRequests>,
    /// The newest ones, oldest first. Empty for a log that the user has named.
    pub defragmentations: Vec<LoggedDefragmentation>,
}

/// A finished defragmentation. The text log of etcd 3.4 has only its times.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LoggedDefragmentation {
    pub started_at: Timestamp,
    pub finished_at: Timestamp,
    /// The db size before it.
    pub before: Option<Bytes>,
    pub after: Option<Bytes>,
    pub client: Option<IpAddr>,
}

/// An error in etcd's log. `known` is `None` if its cause is unknown.
#[derive(Clone, Debug, PartialEq)]
pub struct LogError {
    pub known: Option<Cause>,
    pub quote: UntrustedText,
}

impl LogError {
    /// Returns the line that shows the error below a finding.
    pub fn observation(&self) -> Sentence {
        sentence!("its log says: {}", Part::Quote(self.quote.clone()))
    }

    /// Returns the words of the quote, which can be paths, addresses and flags. They are not safe to print.
    pub fn words(&self) -> impl Iterator<Item = &str> {
        let words = self.quote.raw().split([' ', '"', '\'', ',', ';', '(', ')', '=']);
        // In `--election-timeout[1000ms]`, the value follows the flag.
        let words = words
            .map(|word| if word.starts_with('-') { word.split('[').next().unwrap_or(word) } else { word });
        words.map(|word| word.trim_end_matches([':', '.'])).unique()
    }
}

/// A change in the state of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogEvent {
    Started,
    Ready,
    /// A signal has stopped it.
    Stopped,
    /// It has exited with an error.
    Failed,
    /// The leader and its term. Users often replace the ids in a log that they share.
    LeaderFound(Option<MemberId>, Option<Term>),
    LeaderLost(Option<MemberId>),
    LeaderMoved,
    DefragmentationStarted,
    DefragmentationEnded,
    DefragmentationFailed,
    /// It has a connection to this peer again, or the peer is no longer a member.
    PeerSettled(MemberId),
    AlarmDisarmed,
}

/// The warnings and errors with the same cause, message and peer.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct WarningGroup {
    /// `None` for an unknown message.
    pub cause: Option<Cause>,
    /// The message without its values.
    pub message: UntrustedText,
    pub peer: Option<MemberId>,
    /// Message and error of an example: the worst line of the newest period.
    pub quote: UntrustedText,
    /// Whether other lines have another term or member than that example.
    pub is_mixed: bool,
    /// The other end of the connection in that example.
    pub client: Option<IpAddr>,
    /// The first key of the request in that example.
    pub key: Option<UntrustedText>,
    pub total: Tally,
    /// The newest periods that have a line, oldest first. Each is at most [`WarningGroup::PERIOD`] long.
    pub periods: Vec<Tally>,
}

impl LogReport {
    /// Returns the times of an event, oldest first.
    pub fn times_of(&self, event: LogEvent) -> impl DoubleEndedIterator<Item = Timestamp> {
        self.events.iter().filter(move |(_, other)| *other == event).map(|(at, _)| *at)
    }

    /// Returns the time of the last exit with an error.
    pub fn failed_at(&self) -> Option<Timestamp> {
        self.times_of(LogEvent::Failed).next_back()
    }

    /// Returns the newest different entries that pass `filter`, oldest first.
    pub fn last_entries(&self, filter: impl Fn(&LogEntry) -> bool) -> Vec<&LogEntry> {
        const MAX_ENTRIES: usize = 4;
        let entries = self.entries.iter().map(AsRef::as_ref).filter(|entry: &&LogEntry| filter(entry));
        let newest =
            entries.ordered_by_key(|entry| entry.last_at).rev().unique_by(|entry| entry.pattern_hash);
        let mut entries = newest.take(MAX_ENTRIES).collect_vec();
        entries.reverse();
        entries
    }

    /// Returns the exit error, also if the inspection has found that it may no longer apply.
    pub fn final_error(&self) -> Option<&LogError> {
        let last_end = self.events.iter().rfind(|(_, e)| matches!(e, LogEvent::Stopped | LogEvent::Failed));
        if self.is_stopped && matches!(last_end, Some((_, LogEvent::Failed))) {
            return self.last_failure.as_ref();
        }
        self.exit_error.as_ref()
    }

    /// Returns why etcd has exited, or cannot join.
    pub fn cause(&self) -> Option<Cause> {
        self.exit_error.as_ref().or(self.join_error.as_ref())?.known
    }
}

impl WarningGroup {
    /// An event also ends a period.
    pub const PERIOD: Duration = Duration::from_secs(10);
    pub const MAX_PERIODS: usize = 90;
}
