//! Says in a few words what an entry of the Raft log does.
//! The numbers are fields in `raft_internal.proto` and `rpc.proto` of etcd, and in `raft.proto`.

use super::records::NORMAL_ENTRY;
use crate::model::MemberId;
use crate::protobuf::{WireValue, fields, find_bytes};

/// `raftpb.EntryConfChange`.
pub(super) const MEMBER_CHANGE: u64 = 1;
const MAX_KEY_SIZE: usize = 60;
const MAX_VALUE_SIZE: usize = 16;
const UNKNOWN: &str = "unknown request";

/// Requests whose contents are not shown. Some contain a password or a token.
const NAMES: &[(u64, &str)] = &[
    (11, "lease checkpoint"),
    (1000, "auth enable"),
    (1011, "auth disable"),
    (1012, "authenticate"),
    (1013, "auth status"),
    (1100, "user add"),
    (1101, "user delete"),
    (1102, "user get"),
    (1103, "user passwd"),
    (1104, "user grant-role"),
    (1105, "user revoke-role"),
    (1106, "user list"),
    (1107, "role list"),
    (1200, "role add"),
    (1201, "role delete"),
    (1202, "role get"),
    (1203, "role grant-permission"),
    (1204, "role revoke-permission"),
    (1300, "cluster version"),
    (1301, "member started"),
    (1302, "downgrade"),
    (9900, "downgrade test"),
];

/// The caller must escape the text, because it contains keys.
pub(super) fn describe_entry(kind: u64, data: &[u8]) -> String {
    match kind {
        // The leader also writes an empty entry in place of a second member change at the same time.
        NORMAL_ENTRY if data.is_empty() => "new leader".into(),
        NORMAL_ENTRY => describe_request(data).unwrap_or_else(|| UNKNOWN.into()),
        MEMBER_CHANGE => describe_member_change(data),
        _ => UNKNOWN.into(),
    }
}

fn describe_request(request: &[u8]) -> Option<String> {
    const HEADER: u64 = 100;
    if let Some(request) = v2_request(request) {
        return Some(describe_v2(request));
    }
    let (number, body) = messages(request).find(|(number, _)| *number != HEADER)?;
    Some(match number {
        3 => format!("get {}", key_range(body)),
        4 => describe_put(body),
        5 => format!("del {}", key_range(body)),
        6 => describe_txn(body),
        7 => format!("compact {}", integer(body, 1)),
        8 => format!("lease grant {} s", integer(body, 1)),
        9 => "lease revoke".into(),
        10 => describe_alarm(body),
        _ => NAMES.iter().find(|(known, _)| *known == number)?.1.into(),
    })
}

/// Returns the `etcdserverpb.Request` of the v2 API, which is the entry itself or its field 2.
pub(super) fn v2_request(entry: &[u8]) -> Option<&[u8]> {
    let field = find_bytes(entry, 2)?;
    let is_method = field.iter().all(u8::is_ascii_uppercase);
    Some(if is_method { entry } else { field })
}

fn describe_put(put: &[u8]) -> String {
    let key = short_key(put, 1);
    let value = find_bytes(put, 2).unwrap_or_default();
    match str::from_utf8(value) {
        Ok(text) if (1..=MAX_VALUE_SIZE).contains(&text.len()) && !text.contains(char::is_control) => {
            format!("put {key}={text}")
        }
        _ => format!("put {key}"),
    }
}

/// Names the first operation. The entry does not say whether the comparison will succeed.
fn describe_txn(txn: &[u8]) -> String {
    let first = find_bytes(txn, 2).or_else(|| find_bytes(txn, 3)).unwrap_or_default();
    match messages(first).next() {
        Some((1, range)) => format!("txn get {}", key_range(range)),
        Some((2, put)) => format!("txn {}", describe_put(put)),
        Some((3, range)) => format!("txn del {}", key_range(range)),
        _ => "txn".into(),
    }
}

fn describe_alarm(alarm: &[u8]) -> String {
    let kind = match integer(alarm, 3) {
        1 => "NOSPACE",
        2 => "CORRUPT",
        _ => "alarm",
    };
    match integer(alarm, 1) {
        0 => "alarm list".into(),
        1 => format!("raise {kind}"),
        _ => format!("disarm {kind}"),
    }
}

/// Up to 3.5, etcd stores its version and the client URLs of members with v2 requests.
fn describe_v2(request: &[u8]) -> String {
    match find_bytes(request, 3).unwrap_or_default() {
        b"/0/version" => "cluster version".into(),
        path if path.starts_with(b"/0/members/") => "member started".into(),
        _ => format!("v2 {} {}", short_key(request, 2), short_key(request, 3)),
    }
}

fn describe_member_change(change: &[u8]) -> String {
    let context: serde_json::Value =
        serde_json::from_slice(find_bytes(change, 4).unwrap_or_default()).unwrap_or_default();
    let action = match integer(change, 2) {
        0 if context["isPromote"] == true => "promote",
        0 => "add voter",
        1 => "remove",
        2 => "update",
        3 => "add learner",
        _ => return UNKNOWN.into(),
    };
    // Only the first members of a cluster have a name here.
    match context["name"].as_str() {
        Some(name) if !name.is_empty() => format!("{action} {}", shorten(name.as_bytes())),
        _ => format!("{action} {}", MemberId(integer(change, 3))),
    }
}

fn key_range(request: &[u8]) -> String {
    let more = if find_bytes(request, 2).is_some() { " (range)" } else { "" };
    format!("{}{more}", short_key(request, 1))
}

fn short_key(message: &[u8], number: u64) -> String {
    shorten(find_bytes(message, number).unwrap_or_default())
}

/// Cuts the middle, because long keys often differ only at their ends.
fn shorten(key: &[u8]) -> String {
    if key.len() <= MAX_KEY_SIZE {
        return String::from_utf8_lossy(key).into_owned();
    }
    format!("{}...{}", shorten(&key[..MAX_KEY_SIZE / 2]), shorten(&key[key.len() - MAX_KEY_SIZE / 2..]))
}

pub(super) fn messages(message: &[u8]) -> impl Iterator<Item = (u64, &[u8])> {
    fields(message).filter_map(|field| match field? {
        (number, WireValue::Bytes(bytes)) => Some((number, bytes)),
        _ => None,
    })
}

/// A missing field is 0.
pub(super) fn integer(message: &[u8], wanted: u64) -> u64 {
    for field in fields(message) {
        if let Some((number, WireValue::Varint(value))) = field
            && number == wanted
        {
            return value;
        }
    }
    0
}

/// Returns false only for entries that surely change no key, lease, user or role.
/// The entry of a new leader is empty.
pub(super) fn can_change_data(entry_kind: u64, request: &[u8]) -> bool {
    // Fields of `InternalRaftRequest` in `raft_internal.proto`.
    const HEADER: &[u64] = &[1, 100];
    const RANGE_AND_ALARM: &[u64] = &[3, 10];
    const LOGIN_AND_AUTH_READS: &[u64] = &[1012, 1013, 1102, 1106, 1107, 1202];
    const VERSION_AND_MEMBER_URLS: &[u64] = &[1300, 1301];
    let harmless = [HEADER, RANGE_AND_ALARM, LOGIN_AND_AUTH_READS, VERSION_AND_MEMBER_URLS];
    match entry_kind {
        // Up to 3.5, version and URLs are v2 requests below `/0`. The v2 keys of clients are below `/1`.
        NORMAL_ENTRY if find_bytes(request, 2) == Some(b"PUT") => {
            !find_bytes(request, 3).is_some_and(|path| path.starts_with(b"/0/"))
        }
        NORMAL_ENTRY => !fields(request)
            .all(|field| field.is_some_and(|(number, _)| harmless.iter().any(|list| list.contains(&number)))),
        // Changes of the member list.
        1 | 2 => false,
        _ => true,
    }
}
