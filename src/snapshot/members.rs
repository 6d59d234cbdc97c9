//! Reads the `members` bucket. A key is a member id in hex, and its value is JSON.

use super::damage::{Damage, IntegrityCheck};
use super::file::Snapshot;
use super::lookup::entries_from_end;
use crate::model::upgrade::MemberRecord;

/// Returns the member list that etcd 3.6 would start with.
pub fn stored_members(snapshot: &Snapshot) -> Result<Vec<MemberRecord>, Damage> {
    let invalid = || Damage::new(IntegrityCheck::Format, "the members bucket has an invalid entry");
    let mut members = Vec::new();
    for entry in entries_from_end(snapshot, b"members", vec![u8::MAX]) {
        members.push(serde_json::from_slice(&entry?.1).map_err(|_| invalid())?);
    }
    members.reverse();
    Ok(members)
}
