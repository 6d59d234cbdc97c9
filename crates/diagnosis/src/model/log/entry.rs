//! The recent lines and the slow requests in the log of a member. They have names of keys, so no recording
//! has them.

use std::cmp::Reverse;
use std::net::IpAddr;
use std::time::Duration;

use jiff::Timestamp;

use super::cause::Cause;
use super::tally::Tally;
use crate::model::units::{latency, thousands, time_between};
use crate::model::{Bytes, Order, UntrustedText};

/// A line of the log, with its repeats.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LogEntry {
    /// Similar lines have the same value. With `first_at`, it identifies the entry.
    pub pattern_hash: u64,
    pub first_at: Timestamp,
    pub last_at: Timestamp,
    /// Its place in the log. It follows the repeats in steps, so that the rows do not change places all the
    /// time.
    pub listed_at: Timestamp,
    pub count: u64,
    pub level: EntryLevel,
    pub cause: Option<Cause>,
    /// The longest duration in these lines. The texts are those of that line.
    pub worst: Option<Duration>,
    /// The message, with its error, peer, client and key.
    pub text: UntrustedText,
    /// The user of a write that etcd has denied.
    pub user: Option<UntrustedText>,
    /// Whether some repeats have another client or key than `text`.
    pub has_other_subjects: bool,
    /// The line as etcd has written it, up to the first part that can be a secret.
    pub raw: UntrustedText,
}

impl LogEntry {
    pub const fn tally(&self) -> Tally {
        Tally {
            count: self.count,
            worst: self.worst,
            first_at: Some(self.first_at),
            last_at: Some(self.last_at),
        }
    }

    /// Returns a text such as `12 times, max 1.2 s`. It is empty for one line without a duration.
    pub fn describe_counts(&self) -> String {
        match (self.count, self.worst) {
            (1, worst) => worst.map_or_default(latency),
            (count, None) => format!("{} times", thousands(count)),
            (count, Some(worst)) => format!("{} times, max {}", thousands(count), latency(worst)),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum EntryLevel {
    #[default]
    Info,
    /// A start, a stop, an election or a defragmentation.
    Event,
    Warning,
    Fatal,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display)]
#[strum(serialize_all = "lowercase")]
pub enum RequestKind {
    /// A read of one key.
    Get,
    /// A read of a range.
    List,
    Write,
    /// A request without a key. Its name, such as `lease_revoke`, stands in place of the key.
    #[strum(to_string = "request")]
    Other,
}

impl RequestKind {
    pub const fn is_read(self) -> bool {
        matches!(self, Self::Get | Self::List)
    }
}

/// The slow requests of one kind in one key range.
#[derive(Clone, Debug, PartialEq)]
pub struct SlowRequests {
    pub first_at: Timestamp,
    pub last_at: Timestamp,
    pub kind: RequestKind,
    /// The first parts of the path, by which requests are grouped.
    pub range: UntrustedText,
    /// The common start of their keys.
    pub key: UntrustedText,
    pub has_several_keys: bool,
    /// Number of lines "apply request took too long", which etcd writes above 100 ms.
    pub apply_lines: u64,
    /// Number of lines "request stats", which etcd also writes above 300 ms. Only these name the client.
    pub stats_lines: u64,
    pub slowest: Duration,
    pub largest_response: Option<Bytes>,
    /// The first few addresses.
    pub clients: Vec<IpAddr>,
}

impl SlowRequests {
    /// Older requests are not shown.
    pub const MAX_AGE: Duration = Duration::from_secs(300);
    /// A response of this size makes a request slow by itself.
    pub(crate) const LARGE: Bytes = Bytes(5 << 20);
    const MAX_CLIENTS: usize = 3;

    pub fn count(&self) -> u64 {
        self.apply_lines.max(self.stats_lines)
    }

    /// Returns a text such as `list /registry/pods/`, which is safe to print.
    pub fn label(&self) -> String {
        match (self.key.is_empty(), self.has_several_keys) {
            (true, false) => format!("{} all keys", self.kind),
            (true, true) => format!("{} various keys", self.kind),
            (false, false) => format!("{} {}", self.kind, self.key),
            (false, true) => format!("{} {}*", self.kind, self.key),
        }
    }

    pub fn is_large_read(&self) -> bool {
        self.kind.is_read() && self.largest_response > Some(Self::LARGE)
    }

    /// Returns whether the requests may still go on. A log is read every 30 s, and a rate covers 30 s more.
    pub fn is_current(&self, now: Timestamp) -> bool {
        time_between(self.last_at, now) <= Duration::from_secs(60)
    }

    /// Returns a higher value for a more likely cause. Small requests are often slow only because they wait.
    pub fn rank(&self) -> impl Ord + use<> {
        (
            self.largest_response.unwrap_or_default().0.saturating_mul(self.count()) >> 20,
            self.slowest.as_secs(),
            self.count(),
        )
    }

    pub fn has_range_of(&self, other: &Self) -> bool {
        self.kind == other.kind && self.range == other.range
    }

    pub fn add(&mut self, other: &Self) {
        if self.key != other.key {
            let pairs = self.key.raw().chars().zip(other.key.raw().chars());
            self.key = pairs.take_while(|(a, b)| a == b).map(|(a, _)| a).collect::<String>().into();
            self.has_several_keys = true;
        }
        self.has_several_keys |= other.has_several_keys;
        self.last_at = self.last_at.max(other.last_at);
        self.apply_lines += other.apply_lines;
        self.stats_lines += other.stats_lines;
        self.slowest = self.slowest.max(other.slowest);
        self.largest_response = self.largest_response.max(other.largest_response);
        for client in &other.clients {
            if self.clients.len() < Self::MAX_CLIENTS && !self.clients.contains(client) {
                self.clients.push(*client);
            }
        }
    }

    /// Returns one sum for each range with recent requests, the most likely cause first.
    pub fn sum_recent<'a>(parts: impl Iterator<Item = &'a Self>, now: Timestamp) -> Vec<Self> {
        let mut sums = Vec::<Self>::new();
        for part in parts.filter(|part| time_between(part.first_at, now) <= Self::MAX_AGE) {
            match sums.iter_mut().find(|sum| sum.has_range_of(part)) {
                Some(sum) => sum.add(part),
                None => sums.push(part.clone()),
            }
        }
        sums.order_by_key(|sum| Reverse(sum.rank()));
        sums
    }
}
