//! Finds the writers of the revisions that a snapshot has.
//!
//! A watch from the compact revision would need no snapshot. But the member reads all later revisions into
//! its memory for such a watch, and does that again for each 1,000 that it sends (`syncWatchers` in etcd). A
//! full member may not survive that.

use std::collections::HashMap;

use super::tally::WriteTally;
use crate::kubernetes::PreviousValue;
use crate::model::MemberId;
use crate::model::keys::{WriteReport, is_kubernetes_object};
use crate::snapshot::{Damage, Snapshot, visit_history};

/// The limit is in bytes. The next write of a key whose value does not fit has an unknown writer.
const MAX_PREVIOUS_VALUES: usize = 32 << 20;

/// Returns the writes to keys with this prefix.
/// The `span` of the result is zero, because etcd stores no times.
pub(super) fn kept_writes(
    snapshot: &Snapshot,
    member: MemberId,
    prefix: &[u8],
) -> Result<WriteReport, Damage> {
    let mut tally = WriteTally::default();
    tally.member = member;
    let mut values = HashMap::<Vec<u8>, Vec<u8>>::new();
    let mut size = 0;
    visit_history(snapshot, prefix, |change| {
        let old = values.remove(change.key);
        size -= old.as_ref().map_or(0, |old| change.key.len() + old.len());
        let previous = if change.is_create {
            PreviousValue::Absent
        } else if let Some(old) = &old {
            PreviousValue::Value(old)
        } else {
            PreviousValue::Unknown
        };
        tally.add(change.key, previous, change.value);
        if let Some(value) = change.value.filter(|value| !change.is_newest && is_kubernetes_object(value))
            && size + change.key.len() + value.len() <= MAX_PREVIOUS_VALUES
        {
            size += change.key.len() + value.len();
            values.insert(change.key.to_vec(), value.to_vec());
        }
    })?;
    Ok(tally.into_report())
}
