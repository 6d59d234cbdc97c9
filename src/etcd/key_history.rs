//! Reads the history of one key from a member's own copy, so no quorum is needed.
//!
//! Each put leads to the put before it, back to the creation of the key. For a delete, etcdtop searches for a
//! revision at which the key still existed. It uses no watch: for a watch from an old revision, a member
//! loads the changes of all keys while its writes wait.

use std::time::Duration;

use etcd_client::KeyValue;
use futures_util::future::try_join_all;

use super::connection::{Connection, marked_read};
use super::error::EtcdError;
use super::ranges::MAX_MESSAGE;
use crate::model::keys::history::{KeyChange, KeyHistory, KeyVersion};
use crate::model::{Bytes, PutSample, Revision, WriteSample};

/// The history has at most this many changes, the newest ones.
const MAX_CHANGES: usize = 200;
/// The search reads this many of the newest revisions, and this many samples of all revisions.
const SEARCHED_REVISIONS: i64 = 2_000;
/// The search also reads this many revisions before each creation, because clients often delete a key and
/// create it again.
const NEAR_REVISIONS: i64 = 32;
const PARALLEL_READS: usize = 32;
/// Longer values are not kept. The limit is in bytes.
const MAX_VALUE: usize = 60;

impl Connection {
    /// Returns whether the history of this member contradicts a write. The member must have reached the
    /// revision of that write. The result is `None` if a compaction has removed the proof.
    pub(crate) async fn contradicts_write(
        &self,
        write: &WriteSample,
        limit: Duration,
    ) -> Result<Option<bool>, EtcdError> {
        let reader = PastReader { connection: self, key: &write.key, limit };
        let found = match reader.read(write.revision.0).await {
            Ok(None) => return Ok(Some(write.put.is_some())),
            Err(error) if error.is_compacted() => reader.read(0).await?,
            other => other?,
        };
        let Some(kv) = found else { return Ok(None) };
        let put = Some(PutSample::new(Revision(kv.create_revision()), kv.value()));
        let theirs = WriteSample { key: kv.key().into(), revision: Revision(kv.mod_revision()), put };
        if theirs == *write {
            return Ok(Some(false));
        }
        if write.contradicts(&theirs) {
            return Ok(Some(true));
        }
        Ok(None)
    }

    /// `limit` applies to each call.
    ///
    /// # Errors
    /// Fails if a call fails, also if a compaction removes a revision while it is read.
    pub(crate) async fn key_history(&self, key: &[u8], limit: Duration) -> Result<KeyHistory, EtcdError> {
        let current = self.status(limit).await?.revision.0.max(1);
        let reader = PastReader { connection: self, key, limit };
        let oldest = reader.oldest_revision(current).await?;
        let mut changes = Vec::new();
        let mut incomplete_before = None;
        let mut at = current;
        while at >= oldest && changes.len() < MAX_CHANGES {
            let (revision, put) = if let Some(found) = reader.read(at).await? {
                (found.mod_revision().clamp(1, at), Some(key_version(&found)))
            } else {
                let searched = revisions_to_search(oldest, at, current);
                let delete = reader.find_delete(&searched).await?;
                let first_gap = searched.windows(2).find(|pair| pair[0] > pair[1] + 1).map(|pair| pair[0]);
                incomplete_before = incomplete_before.or(first_gap.filter(|gap| Some(*gap) > delete));
                let Some(delete) = delete else { break };
                (delete, None)
            };
            changes.push(KeyChange { revision: Revision(revision), put });
            at = revision - 1;
        }
        if changes.len() == MAX_CHANGES {
            incomplete_before.get_or_insert(at + 1);
        }
        changes.reverse();
        Ok(KeyHistory {
            key: String::from_utf8_lossy(key).into_owned().into(),
            current_revision: Revision(current),
            compact_revision: Revision(if oldest > 1 { oldest } else { 0 }),
            incomplete_before: incomplete_before.map(Revision),
            changes,
        })
    }
}

/// Returns revisions from `absent_at` down to `oldest`, both included.
fn revisions_to_search(oldest: i64, absent_at: i64, current: i64) -> Vec<i64> {
    let all_from = (current - SEARCHED_REVISIONS).min(absent_at - NEAR_REVISIONS).max(oldest);
    let step = usize::try_from((current - oldest) / SEARCHED_REVISIONS + 1).unwrap_or(usize::MAX);
    let mut revisions: Vec<_> = (oldest..all_from).step_by(step).chain(all_from..=absent_at).collect();
    revisions.reverse();
    revisions
}

struct PastReader<'a> {
    connection: &'a Connection,
    key: &'a [u8],
    limit: Duration,
}

impl PastReader<'_> {
    async fn read(&self, revision: i64) -> Result<Option<KeyValue>, EtcdError> {
        let kv = self.connection.client.kv().max_decoding_message_size(MAX_MESSAGE);
        let options = marked_read().with_serializable().with_revision(revision);
        Ok(self
            .connection
            .call(self.limit, || async { kv.clone().get(self.key, Some(options.clone())).await })
            .await?
            .take_kvs()
            .pop())
    }

    /// The member answers from its index in memory.
    async fn has_key_at(&self, revision: i64) -> Result<bool, EtcdError> {
        let kv = self.connection.client.kv();
        let options = marked_read().with_serializable().with_count_only().with_revision(revision);
        Ok(self
            .connection
            .call(self.limit, || async { kv.clone().get(self.key, Some(options.clone())).await })
            .await?
            .count()
            > 0)
    }

    /// Finds the oldest revision that can be read. Only `/metrics` reports it, which may be out of reach.
    async fn oldest_revision(&self, current: i64) -> Result<i64, EtcdError> {
        let mut low = 1;
        let mut high = current;
        while low < high {
            let middle = i64::midpoint(low, high);
            match self.has_key_at(middle).await {
                Ok(_) => high = middle,
                Err(error) if error.is_compacted() => low = middle + 1,
                Err(error) => return Err(error),
            }
        }
        Ok(low)
    }

    /// Returns the revision of the newest delete that it finds.
    /// The key must not exist at the first revision of `searched`.
    async fn find_delete(&self, searched: &[i64]) -> Result<Option<i64>, EtcdError> {
        let pairs: Vec<_> = searched.windows(2).map(|pair| (pair[1], pair[0])).collect();
        for batch in pairs.chunks(PARALLEL_READS) {
            let answers = try_join_all(batch.iter().map(|pair| self.has_key_at(pair.0))).await?;
            let Some(found) = answers.iter().position(|has_key| *has_key) else { continue };
            let (mut present_at, mut absent_at) = batch[found];
            while present_at + 1 < absent_at {
                let middle = i64::midpoint(present_at, absent_at);
                if self.has_key_at(middle).await? {
                    present_at = middle;
                } else {
                    absent_at = middle;
                }
            }
            return Ok(Some(absent_at));
        }
        Ok(None)
    }
}

fn key_version(kv: &KeyValue) -> KeyVersion {
    let text = str::from_utf8(kv.value()).ok().filter(|text| text.len() <= MAX_VALUE && !text.contains('\0'));
    KeyVersion {
        version: kv.version(),
        create_revision: Revision(kv.create_revision()),
        value_size: Bytes(kv.value().len() as u64),
        value: text.map(Into::into),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_is_bounded_and_has_both_ends() {
        assert_eq!(revisions_to_search(3, 6, 9), [6, 5, 4, 3]);
        for (oldest, absent_at, current) in [(1, 1, 1), (7, 50_000, 9_000_000), (1, i64::MAX, i64::MAX)] {
            let searched = revisions_to_search(oldest, absent_at, current);
            assert_eq!((searched[0], searched[searched.len() - 1]), (absent_at, oldest));
            assert!(searched.len() <= 4_001 && searched.is_sorted_by(|a, b| a > b));
        }
    }
}
