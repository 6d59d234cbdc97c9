//! Estimates the sizes of the live keys from their counts and a few values.
//! It needs no snapshot, so the db can have any size.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::count::count_keys;
use super::reader::MemberReader;
use crate::host::log::own_calls::SIZES_PAGE;
use crate::model::Bytes;
use crate::model::keys::{KeyGroup, SizeEstimate};

const MAX_TIME: Duration = Duration::from_secs(10);
/// No further values are read after this many bytes.
const MAX_BYTES: u64 = 64 << 20;
/// Only so many groups of a level are read, those with the most keys.
const MAX_GROUPS: usize = 50;
/// So many Kubernetes resources are read by namespace, because their first namespace is often not typical.
const MAX_RESOURCES: usize = 5;
/// The db needs about this many bytes for the revisions and the header of each key.
const KEY_OVERHEAD: u64 = 48;

/// Returns `None` if the user may not read all keys, or if the count takes too long.
pub async fn estimate_sizes(member: &MemberReader) -> Option<SizeEstimate> {
    let mut sampler = Sampler { member, deadline: Instant::now() + MAX_TIME, bytes_read: 0 };
    let mut estimate = sampler.estimate_below(b"").await?;
    let resources = estimate.groups.iter_mut().filter(|(group, _)| group.resource().is_some());
    for (resource, size) in resources.take(MAX_RESOURCES) {
        let Some(namespaces) = sampler.estimate_below(&resource.path).await else { break };
        *size = namespaces.total();
    }
    Some(estimate)
}

struct Sampler<'a> {
    member: &'a MemberReader,
    deadline: Instant,
    bytes_read: u64,
}

impl Sampler<'_> {
    async fn estimate_below(&mut self, parent: &[u8]) -> Option<SizeEstimate> {
        let counts = timeout_at(self.deadline, Box::pin(count_keys(self.member, parent))).await.ok()?.ok()?;
        let mut groups = Vec::new();
        let mut averages = Vec::new();
        let mut other_keys = counts.total;
        for (group, keys) in counts.level.rows(&counts.groups).take(MAX_GROUPS) {
            let Some(average) = self.average_size(group).await else { break };
            groups.push((group.clone(), Bytes(average.saturating_mul(*keys))));
            averages.push(average);
            other_keys = other_keys.saturating_sub(*keys);
        }
        averages.sort_unstable();
        let median = averages.get(averages.len() / 2)?;
        Some(SizeEstimate { groups, others: Bytes(median.saturating_mul(other_keys)) })
    }

    /// Returns `None` at a limit, or if the call fails.
    async fn average_size(&mut self, group: &KeyGroup) -> Option<u64> {
        if self.bytes_read >= MAX_BYTES {
            return None;
        }
        let limit = self.deadline.checked_duration_since(Instant::now())?;
        let range = group.path.clone()..group.end();
        let sizes = self.member.connection.first_sizes(range, SIZES_PAGE, limit).await.ok()?;
        let sum: u64 = sizes.iter().map(|size| size.0).sum();
        self.bytes_read += sum;
        Some(sum / sizes.len().max(1) as u64 + KEY_OVERHEAD)
    }
}
