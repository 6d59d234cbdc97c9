//! Reads the `members` bucket. A key is a member id in hex, and its value is JSON.

use super::damage::{Damage, IntegrityCheck};
use super::file::Snapshot;
use super::lookup::last_entry;
use crate::model::upgrade::MemberRecord;

/// Returns the member list that etcd 3.6 would start with.
pub fn stored_members(snapshot: &Snapshot) -> Result<Vec<MemberRecord>, Damage> {
    let invalid = || Damage::new(IntegrityCheck::Format, "the members bucket has an invalid entry");
    let (mut members, mut max_key) = (Vec::new(), vec![u8::MAX]);
    while let Some((mut key, value)) = last_entry(snapshot, b"members", &max_key)? {
        members.push(serde_json::from_slice(&value).map_err(|_| invalid())?);
        // No hex string lies between the new `max_key` and this key.
        let last_digit = key.pop().filter(u8::is_ascii_hexdigit).ok_or_else(invalid)?;
        key.extend([last_digit - 1, u8::MAX]);
        max_key = key;
    }
    members.reverse();
    Ok(members)
}
