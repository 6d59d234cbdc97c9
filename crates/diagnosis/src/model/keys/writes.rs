//! Sums of writes, and what is known about their writers.

use std::cmp::Reverse;

use itertools::Itertools;
use serde::{Deserialize, Serialize};

use super::group::KeyGroup;
use super::sums::Summable;
use crate::model::{Bytes, Order, UntrustedText};

/// Number of writers that are counted for each group.
const WRITERS_PER_GROUP: usize = 8;
/// Number of possible writers that are named for writes without evidence.
pub const MAX_CANDIDATES: usize = 4;
/// Placeholder for the name of a writer.
pub const UNKNOWN_WRITER: &str = "unknown";
/// A client that takes a field once or twice is not in a fight: a user may have corrected a value.
const MIN_TAKEOVERS: u64 = 3;

/// A writer is a Kubernetes client and a resource that it writes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct WriterName {
    /// With a `cause`, this is [`UNKNOWN_WRITER`].
    pub manager: UntrustedText,
    pub resource: KeyGroup,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<UnknownCause>,
}

/// Reason why writes have no known writer.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, strum::Display,
)]
#[serde(rename_all = "snake_case")]
pub enum UnknownCause {
    #[strum(to_string = "no evidence")]
    NoEvidence,
    #[strum(to_string = "encrypted")]
    Encrypted,
    #[strum(to_string = "deletes")]
    Delete,
}

/// Writes of one group or one writer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteCounts {
    pub creates: u64,
    pub updates: u64,
    pub deletes: u64,
    /// Size of keys and values.
    pub bytes: Bytes,
    /// Most active writers with their writes, the largest number first.
    pub managers: Vec<(UntrustedText, u64)>,
    /// As `managers`, but with bytes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub manager_bytes: Vec<(UntrustedText, u64)>,
    /// As `managers`, but only the writes that took a field from another manager.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub takeovers: Vec<(UntrustedText, u64)>,
    /// Managers of the objects whose writes have no evidence, with the number of such writes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub candidates: Vec<(UntrustedText, u64)>,
    /// Number of puts that the API server has encrypted.
    pub encrypted: u64,
}

impl WriterName {
    pub fn unknown(resource: KeyGroup, cause: UnknownCause) -> Self {
        Self { manager: UNKNOWN_WRITER.into(), resource, cause: Some(cause) }
    }

    /// Returns `None` instead of the placeholder [`UNKNOWN_WRITER`].
    pub fn known_manager(&self) -> Option<&UntrustedText> {
        if self.cause.is_some() { None } else { Some(&self.manager) }
    }

    /// Returns a text such as `kubelet` or `unknown (encrypted)`. It is safe to print.
    pub fn label(&self) -> String {
        match self.cause {
            Some(cause) => format!("{UNKNOWN_WRITER} ({cause})"),
            None => self.manager.to_string(),
        }
    }
}

impl UnknownCause {
    /// `counts` are the writes with this cause. The result is safe to print.
    pub fn explain(self, counts: &WriteCounts) -> String {
        match self {
            Self::Encrypted => "the API server encrypts these values".into(),
            Self::Delete => "a delete stores no name".into(),
            Self::NoEvidence if counts.candidates.is_empty() => {
                "etcdtop has found no name for these writes".into()
            }
            Self::NoEvidence => {
                format!(
                    "the client left no name, as with kubectl scale. It may be an earlier writer: {}",
                    counts.main_candidates().join(", ")
                )
            }
        }
    }
}

impl WriteCounts {
    /// Returns the sum of creates, updates and deletes.
    pub const fn writes(&self) -> u64 {
        self.creates.saturating_add(self.updates).saturating_add(self.deletes)
    }

    /// Counts the writes that `managers` does not have.
    /// In a group with very many writers, that includes the least active ones.
    pub fn unknown_writes(&self) -> u64 {
        self.managers.iter().fold(self.writes(), |rest, (_, puts)| rest.saturating_sub(*puts))
    }

    fn unknown_puts(&self) -> u64 {
        self.unknown_writes().saturating_sub(self.deletes)
    }

    /// Returns the most active writer. It needs a quarter of the writes, and at least as many puts as the
    /// unknown writers. Otherwise its name would mislead.
    pub fn main_writer(&self) -> Option<&UntrustedText> {
        let (name, puts) = self.managers.first()?;
        if *puts < self.writes().div_ceil(4) || *puts < self.unknown_puts() {
            return None;
        }
        Some(name)
    }

    /// Returns why a large part has no known writer: a quarter of the writes, or half of the bytes.
    pub(crate) fn unknown_cause(&self) -> Option<UnknownCause> {
        if self.encrypted == 0 && self.candidates.is_empty() && self.managers.is_empty() {
            return None;
        }
        let puts = self.unknown_puts();
        let bytes = self.manager_bytes.iter().fold(self.bytes.0, |rest, (_, n)| rest.saturating_sub(*n));
        // The bytes decide only if some of them have a known writer.
        let has_most_bytes = !self.manager_bytes.is_empty() && puts > 0 && bytes > self.bytes.0 / 2;
        if puts < self.writes().div_ceil(4) && !has_most_bytes {
            return None;
        }
        Some(if self.encrypted > puts / 2 { UnknownCause::Encrypted } else { UnknownCause::NoEvidence })
    }

    /// Returns the [`MAX_CANDIDATES`] most frequent candidates.
    pub fn main_candidates(&self) -> impl Iterator<Item = &UntrustedText> {
        self.candidates.iter().map(|(name, _)| name).take(MAX_CANDIDATES)
    }

    /// Returns the writer of more than half of the bytes, then the writers with at least a quarter of the
    /// writes.
    pub(crate) fn main_writers(&self) -> impl Iterator<Item = &UntrustedText> {
        let by_bytes = self.manager_bytes.iter().filter(|(_, bytes)| *bytes > self.bytes.0 / 2);
        let by_count = self.managers.iter().filter(|(_, puts)| *puts >= self.writes().div_ceil(4));
        by_bytes.chain(by_count).map(|(name, _)| name).unique()
    }

    /// Returns a text such as `blue, green` or `unknown (encrypted)`, or `None` if no writer stands out.
    /// `unknown` comes first, so that a narrow column does not cut it off.
    pub fn describe_writers(&self) -> Option<String> {
        let names = self.main_writers().join(", ");
        match self.unknown_cause() {
            Some(cause) if names.is_empty() => Some(format!("{UNKNOWN_WRITER} ({cause})")),
            Some(_) => Some(format!("{UNKNOWN_WRITER}, {names}")),
            None => Some(names).filter(|names| !names.is_empty()),
        }
    }

    /// Returns the clients that take fields from each other again and again, if these are the writes of one
    /// key.
    pub fn rivals(&self) -> Vec<&UntrustedText> {
        let rivals = self.takeovers.iter().filter(|(_, puts)| *puts >= MIN_TAKEOVERS);
        let names = rivals.map(|(name, _)| name).sorted().collect_vec();
        if names.len() > 1 { names } else { Vec::new() }
    }
}

fn add_by_name(sums: &mut Vec<(UntrustedText, u64)>, other: &[(UntrustedText, u64)]) {
    for (name, puts) in other {
        if let Some((_, sum)) = sums.iter_mut().find(|(known, _)| known == name) {
            sum.add(puts);
        } else {
            // The newest writer always gets a place, so that it can overtake the others.
            sums.truncate(WRITERS_PER_GROUP - 1);
            sums.push((name.clone(), *puts));
        }
        sums.order_by_key(|(_, puts)| Reverse(*puts));
    }
}

impl Summable for WriteCounts {
    const GROWS_OVER_TIME: bool = true;

    /// The result says nothing about writers, because the lists of names are not complete.
    fn without(self, part: &Self) -> Self {
        Self {
            creates: self.creates.saturating_sub(part.creates),
            updates: self.updates.saturating_sub(part.updates),
            deletes: self.deletes.saturating_sub(part.deletes),
            bytes: self.bytes.saturating_sub(part.bytes),
            ..Self::default()
        }
    }

    fn add(&mut self, other: &Self) {
        self.creates.add(&other.creates);
        self.updates.add(&other.updates);
        self.deletes.add(&other.deletes);
        self.bytes.0.add(&other.bytes.0);
        self.encrypted.add(&other.encrypted);
        add_by_name(&mut self.managers, &other.managers);
        add_by_name(&mut self.takeovers, &other.takeovers);
        add_by_name(&mut self.manager_bytes, &other.manager_bytes);
        add_by_name(&mut self.candidates, &other.candidates);
    }

    /// Each KiB counts as one more write, so that both many small writes and a few large ones get a high
    /// rank.
    fn weight(&self) -> u64 {
        self.writes().saturating_add(self.bytes.0 >> 10)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn creates_by(name: &str, creates: u64) -> WriteCounts {
        WriteCounts { creates, managers: vec![(name.into(), creates)], ..WriteCounts::default() }
    }

    #[test]
    fn unknown_puts_hide_the_main_writer_and_deletes_do_not() {
        let counts = WriteCounts { deletes: 51, ..creates_by("runner", 50) };
        assert_eq!(counts.main_writer().map(UntrustedText::raw), Some("runner"));
        assert_eq!(WriteCounts { updates: 51, ..creates_by("helm", 50) }.main_writer(), None);
    }

    #[test]
    fn row_of_others_does_not_call_known_writers_unknown() {
        let total = WriteCounts { updates: 1, encrypted: 1, ..creates_by("kubelet", 100) };
        assert_eq!(total.without(&creates_by("kubelet", 10)).describe_writers(), None);
    }
}
