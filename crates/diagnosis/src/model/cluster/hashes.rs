//! The hash check: `HashKV` of all members at one revision.
//!
//! Only hashes with the same compact revision can be compared. A member is called different only if a
//! majority of all asked members agrees against it.
//!
//! Example: of three members, m1 and m2 have different hashes, and m3 has returned none. The data differs,
//! and no member is named.

use itertools::Itertools;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::model::{MemberId, Revision, Severity};

/// Response of one member to `HashKV`, or its `problem`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberHash {
    pub member: MemberId,
    /// The name is safe to print.
    pub name: String,
    /// A CRC-32C over keys and values up to the revision, or `None` if the member did not return it.
    pub hash: Option<u32>,
    /// Hashes with different compact revisions cannot be compared.
    pub compact_revision: Option<Revision>,
    pub problem: Option<String>,
}

/// Hashes of the members at one revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HashCheck {
    /// Every member had this revision.
    pub revision: Revision,
    pub at: Timestamp,
    pub answers: Vec<MemberHash>,
}

/// Result of [`HashCheck::agreement`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HashCheckResult {
    Same {
        members: usize,
        hash: u32,
    },
    /// Members outside the majority of all members. Empty if there is no majority. Members without a
    /// hash count as members.
    Differ {
        different_members: Vec<MemberId>,
    },
    /// Fewer than two members returned a hash with the same compact revision.
    TooFew,
}

/// Of equally frequent values, this returns the greatest one.
pub fn most_frequent<T: Ord>(values: impl Iterator<Item = T>) -> Option<T> {
    values.sorted().dedup_with_count().max().map(|(_, value)| value)
}

struct ComparableHash {
    member: MemberId,
    hash: u32,
}

impl HashCheck {
    /// Returns the hashes with the most frequent compact revision.
    fn comparable_hashes(&self) -> Vec<ComparableHash> {
        let with_hash = self.answers.iter().filter(|answer| answer.hash.is_some());
        let Some(compact_revision) = most_frequent(with_hash.filter_map(|answer| answer.compact_revision))
        else {
            return Vec::new();
        };
        let mut hashes = Vec::new();
        for answer in &self.answers {
            if let Some(hash) = answer.hash
                && answer.compact_revision == Some(compact_revision)
            {
                hashes.push(ComparableHash { member: answer.member, hash });
            }
        }
        hashes
    }

    /// Compares hashes with the most frequent compact revision, as etcd's own check does.
    pub fn agreement(&self) -> HashCheckResult {
        let hashes = self.comparable_hashes();
        let hash = match most_frequent(hashes.iter().map(|entry| entry.hash)) {
            Some(hash) if hashes.len() > 1 => hash,
            _ => return HashCheckResult::TooFew,
        };
        let different =
            hashes.iter().filter(|entry| entry.hash != hash).map(|entry| entry.member).collect_vec();
        if different.is_empty() {
            return HashCheckResult::Same { members: hashes.len(), hash };
        }
        // As in etcd's own check: a member without a hash may agree with the minority.
        let has_majority = (hashes.len() - different.len()) * 2 > self.answers.len();
        HashCheckResult::Differ { different_members: if has_majority { different } else { Vec::new() } }
    }

    /// Returns the members that contradict a majority. Also empty if the data differs and no majority agrees.
    pub fn different_members(&self) -> Vec<MemberId> {
        match self.agreement() {
            HashCheckResult::Differ { different_members } => different_members,
            HashCheckResult::Same { .. } | HashCheckResult::TooFew => Vec::new(),
        }
    }

    /// Returns critical if the data differs, a warning if a member was not compared, and else a note.
    pub fn severity(&self) -> Severity {
        if self.all_same() {
            return Severity::Note;
        }
        match self.agreement() {
            HashCheckResult::Differ { .. } => Severity::Critical,
            HashCheckResult::Same { .. } | HashCheckResult::TooFew => Severity::Warning,
        }
    }

    /// Returns the result in one line, with the members that returned no hash.
    pub fn describe(&self) -> String {
        let revision = self.revision.0;
        let missing = self.answers.iter().filter_map(|a| Some((&a.name, a.problem.as_ref()?))).collect_vec();
        let reasons = missing.iter().map(|(name, reason)| format!("{name}: {reason}")).join(", ");
        let no_hash = if missing.is_empty() { String::new() } else { format!("; no hash from {reasons}") };
        match self.agreement() {
            HashCheckResult::Same { members, hash } => {
                let others = self.answers.len() - members;
                let same =
                    format!("{members} members have the same data at revision {revision} (hash {hash:08x})");
                if missing.is_empty() {
                    return if others > 0 {
                        format!("{same}; {others} had another compact revision")
                    } else {
                        same
                    };
                }
                // The missing members come first, because the end of the line may be cut off.
                let missing: Vec<_> =
                    missing.iter().map(|(name, reason)| format!("{name} ({reason})")).collect();
                format!("not compared: {}; {same}", missing.join(", "))
            }
            HashCheckResult::Differ { different_members } if different_members.is_empty() => {
                format!("members have different data at revision {revision}, and no majority agrees{no_hash}")
            }
            HashCheckResult::Differ { different_members } => {
                let different = self.answers.iter().filter(|a| different_members.contains(&a.member));
                let names = different.map(|a| &a.name).join(", ");
                format!("{names} has different data than the majority at revision {revision}{no_hash}")
            }
            HashCheckResult::TooFew => {
                format!("fewer than two members returned a hash at revision {revision}{no_hash}")
            }
        }
    }

    /// Returns whether all members that were asked, and at least two, have the same hash.
    pub fn all_same(&self) -> bool {
        matches!(self.agreement(), HashCheckResult::Same { members, .. } if members == self.answers.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn comparison(hashes: &[(Option<u32>, i64)]) -> HashCheck {
        let answer = |(i, (hash, compacted)): (usize, &(Option<u32>, i64))| MemberHash {
            member: MemberId(i as u64 + 1),
            name: format!("m{}", i + 1),
            hash: *hash,
            compact_revision: hash.map(|_| Revision(*compacted)),
            problem: hash.is_none().then(|| "hung".to_owned()),
        };
        HashCheck {
            revision: Revision(9),
            at: Timestamp::UNIX_EPOCH,
            answers: hashes.iter().enumerate().map(answer).collect(),
        }
    }

    #[test]
    fn different_member_is_named_only_with_a_majority() {
        let id = MemberId;
        for (hashes, expected) in [
            (&[(Some(7), 1), (Some(7), 1), (Some(7), 1)][..], HashCheckResult::Same { members: 3, hash: 7 }),
            (
                &[(Some(7), 1), (Some(8), 1), (Some(7), 1)],
                HashCheckResult::Differ { different_members: vec![id(2)] },
            ),
            (&[(Some(7), 1), (Some(8), 1)], HashCheckResult::Differ { different_members: vec![] }),
            (
                &[(Some(7), 1), (Some(8), 1), (Some(9), 1)],
                HashCheckResult::Differ { different_members: vec![] },
            ),
            (&[(Some(7), 1), (Some(7), 1), (None, 1)], HashCheckResult::Same { members: 2, hash: 7 }),
            (
                &[(Some(7), 1), (Some(7), 1), (Some(8), 1), (None, 1), (None, 1)],
                HashCheckResult::Differ { different_members: vec![] },
            ),
            (
                &[(Some(7), 1), (Some(7), 1), (Some(8), 1), (Some(7), 1), (None, 1)],
                HashCheckResult::Differ { different_members: vec![id(3)] },
            ),
            // Another compact revision: the hash covers other data.
            (&[(Some(7), 1), (Some(8), 5), (Some(7), 1)], HashCheckResult::Same { members: 2, hash: 7 }),
            (&[(Some(7), 1), (None, 1), (None, 1)], HashCheckResult::TooFew),
            (&[], HashCheckResult::TooFew),
        ] {
            assert_eq!(comparison(hashes).agreement(), expected, "{hashes:?}");
        }
    }
}
