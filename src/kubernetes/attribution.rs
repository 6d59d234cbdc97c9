//! Finds the client that made one write, from the values before and after it.
//!
//! The newest entry of `managedFields` is not evidence. Entries of the scale subresource have no time, times
//! have whole seconds, and a write that only removes fields updates no entry. There are two kinds of
//! evidence:
//!
//! 1. The write has added an entry, or has given it a later time.
//! 2. The write has changed a field that an entry owns afterwards.
//!    The API server gives each changed field to the writer.

use itertools::Itertools;
use serde_json::{Map, Value};

use super::limited_json::read_json;
use super::manifest::items;
use super::metadata::{DecodedValue, FieldManager, decode};
use super::object::decode_object;
use crate::model::keys::MAX_CANDIDATES;
use crate::model::{Ordered, UntrustedText};

/// The API server makes these entries by itself, during the write of any client.
const SERVER_ENTRIES: [&str; 2] = ["before-first-apply", "ancient-changes"];
/// The work grows with the square of both numbers. The API server keeps ten entries of updates.
const MAX_ENTRIES: usize = 64;
const MAX_LIST_ITEMS: usize = 500;

/// The value of a key before a write.
#[derive(Clone, Copy, Debug)]
pub enum PreviousValue<'a> {
    /// The write has created the key.
    Absent,
    /// A compaction has removed the value, or it was not read.
    Unknown,
    Value(&'a [u8]),
}

/// What a write shows about its client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Attribution {
    Writer {
        name: UntrustedText,
        /// The write has taken a field from another manager.
        is_takeover: bool,
    },
    /// The list has managers of the object, the most likely first.
    /// The writer can also be a client without an entry.
    Candidates(Vec<UntrustedText>),
    Encrypted,
    NotKubernetes,
}

/// Names the client of a put only if the two values show it.
pub fn attribute_write(previous: PreviousValue<'_>, value: &[u8]) -> Attribution {
    let after = match decode(value) {
        DecodedValue::Object(object) => object.managers,
        DecodedValue::Encrypted(_) => return Attribution::Encrypted,
        DecodedValue::Unknown => return Attribution::NotKubernetes,
    };
    proven_writer(previous, value, &after).unwrap_or_else(|| {
        // An entry without a time can be the newest one.
        let entries = after.iter().filter(|m| is_client(m)).ordered_by_key(|m| m.time.is_some());
        Attribution::Candidates(entries.map(|m| &m.name).unique().take(MAX_CANDIDATES).cloned().collect())
    })
}

fn proven_writer(previous: PreviousValue<'_>, value: &[u8], after: &[FieldManager]) -> Option<Attribution> {
    let old_value = match previous {
        PreviousValue::Absent => None,
        PreviousValue::Value(old) => Some(old),
        PreviousValue::Unknown => return None,
    };
    let before = match old_value.map(decode) {
        None => Vec::new(),
        Some(DecodedValue::Object(object)) => object.managers,
        Some(_) => return None,
    };
    if before.len().max(after.len()) > MAX_ENTRIES {
        return None;
    }
    let mut entries = after.iter().filter(|m| is_client(m) && is_renewed(m, &before)).collect_vec();
    if entries.is_empty() {
        // This decodes both objects, so it comes second.
        let owners = owners_of_changes(old_value?, value)?;
        entries = after.iter().filter(|m| owners.contains(&m.position)).collect();
    }
    // An older entry was copied, as in a restore, or a webhook has changed its field.
    let newest = before.iter().chain(after).filter_map(|m| m.time).max();
    if !entries.iter().any(|m| is_client(m) && (m.time.is_none() || m.time == newest)) {
        return None;
    }
    let name = entries.iter().map(|m| &m.name).all_equal_value().ok().cloned()?;
    let is_takeover = before.iter().any(|old| old.name != name && !has_same_fields(old, after));
    Some(Attribution::Writer { name, is_takeover })
}

fn is_client(entry: &FieldManager) -> bool {
    !entry.name.is_empty() && !SERVER_ENTRIES.contains(&entry.name.raw())
}

/// Returns whether the write has added the entry, or has given it a later time.
fn is_renewed(entry: &FieldManager, before: &[FieldManager]) -> bool {
    !before.iter().any(|old| old.is_same_entry(entry) && old.time >= entry.time)
}

/// Returns whether the entry still exists after the write, and owns the same fields.
fn has_same_fields(old: &FieldManager, after: &[FieldManager]) -> bool {
    after.iter().any(|entry| entry.is_same_entry(old) && entry.fields == old.fields)
}

/// Returns the positions of the entries that own a changed field, or `None` if etcdtop cannot read the
/// objects.
fn owners_of_changes(old: &[u8], new: &[u8]) -> Option<Vec<usize>> {
    fn field_sets(object: &Value) -> impl Iterator<Item = &Value> {
        items(&object["metadata"]["managedFields"]).map(|entry| &entry["fieldsV1"])
    }
    let old = decode_object(old).ok()?.json;
    let new = decode_object(new).ok()?.json;
    let all = field_sets(&old).chain(field_sets(&new)).collect_vec();
    Some(field_sets(&new).positions(|fields| owns_change(fields, &all, &old, &new)).collect())
}

/// `fields` is the part of one `FieldsV1` for the values `old` and `new`, and `all` has that part of every
/// entry.
fn owns_change(fields: &Value, all: &[&Value], old: &Value, new: &Value) -> bool {
    if new.is_null() || old == new {
        return false;
    }
    if parts(fields).next().is_none() {
        // An entry can own a map or a list without its items.
        // Then a change of an item says nothing about that entry.
        return !new.is_object() && all.iter().all(|fields| parts(fields).next().is_none());
    }
    for (step, inner_fields) in parts(fields) {
        let Some(inner_old) = select(old, step) else { continue };
        let Some(inner_new) = select(new, step) else { continue };
        let inner_all = all.iter().filter_map(|fields| fields.get(step)).collect_vec();
        if owns_change(inner_fields, &inner_all, inner_old, inner_new) {
            return true;
        }
    }
    false
}

/// The name `.` stands for the map or the item itself.
fn parts(fields: &Value) -> impl Iterator<Item = (&String, &Value)> {
    fields.as_object().into_iter().flatten().filter(|(step, _)| *step != ".")
}

/// Follows one step of a `FieldsV1`: `f:NAME`, or `k:KEYS` for an item of a list. A missing value is null.
/// The result is `None` for other steps and for long lists.
fn select<'a>(parent: &'a Value, step: &str) -> Option<&'a Value> {
    if let Some(name) = step.strip_prefix("f:") {
        return Some(&parent[name]);
    }
    let keys = read_json(step.strip_prefix("k:")?.as_bytes(), &mut 16)?;
    let keys: &Map<_, _> = keys.as_object()?;
    let items = parent.as_array().map_or(&[][..], Vec::as_slice);
    if items.len() > MAX_LIST_ITEMS {
        return None;
    }
    let selected = items.iter().find(|item| keys.iter().all(|(name, value)| item[name] == *value));
    Some(selected.unwrap_or(&Value::Null))
}
