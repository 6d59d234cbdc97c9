//! The metadata of an object. It has the same form in all kinds, so this needs no schema.

use std::fmt;
use std::marker::PhantomData;

use crc32c::crc32c;
use itertools::Itertools;
use jiff::Timestamp;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

use super::envelope::{Envelope, read_time, select_fields};
use crate::model::{Order, UntrustedText};
use crate::protobuf::{WireValue, fields};

/// Longer texts are cut to this many bytes. The longest valid ones are names (253) and finalizers (317).
const MAX_TEXT: usize = 320;
/// The limit is in bytes. The API server has the same limit for the name of a manager.
const MAX_MANAGER: usize = 128;
/// A value with more managers, owners or finalizers counts as unknown.
const MAX_ITEMS: usize = 10_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DecodedValue {
    Object(Box<ObjectMetadata>),
    /// The API server has encrypted it. The text names the provider and its key, as in `aescbc:v1:key1`.
    Encrypted(UntrustedText),
    Unknown,
}

/// The annotations are left out, because `kubectl apply` copies the data of a Secret into one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ObjectMetadata {
    pub api_version: UntrustedText,
    pub kind: UntrustedText,
    pub namespace: Option<UntrustedText>,
    pub name: UntrustedText,
    pub uid: Option<UntrustedText>,
    pub created_at: Option<Timestamp>,
    /// Set while the object waits for its grace period or its finalizers.
    pub deletion_timestamp: Option<Timestamp>,
    /// Each owner has the form `Kind/name`.
    pub owners: Vec<UntrustedText>,
    pub finalizers: Vec<UntrustedText>,
    /// The newest entry comes first.
    pub managers: Vec<FieldManager>,
}

/// An entry of `managedFields`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FieldManager {
    pub name: UntrustedText,
    /// Time at which the client last changed a field, in whole seconds.
    /// Entries of the scale subresource have none.
    pub time: Option<Timestamp>,
    /// Checksum that tells the entries of one client apart.
    #[serde(skip)]
    identity: u32,
    /// A checksum of the names of the fields that the entry owns.
    #[serde(skip)]
    pub(super) fields: u32,
    /// Index in `managedFields`.
    #[serde(skip)]
    pub(super) position: usize,
}

/// Reads the metadata of a stored value, in protobuf or JSON. A damaged value is `Unknown`.
pub fn decode(value: &[u8]) -> DecodedValue {
    if let Some(rest) = value.strip_prefix(b"k8s:enc:") {
        let end = rest.iter().take(MAX_TEXT).positions(|byte| *byte == b':').nth(2);
        return end.map_or(DecodedValue::Unknown, |end| DecodedValue::Encrypted(text(&rest[..end])));
    }
    let object = if value.starts_with(b"{") { from_json(value) } else { from_protobuf(value) };
    let Some(mut object) = object else { return DecodedValue::Unknown };
    object.managers.order_by(|a, b| (b.time, &a.name).cmp(&(a.time, &b.name)));
    DecodedValue::Object(Box::new(object))
}

impl FieldManager {
    /// `identity` is the operation, the API version and the subresource.
    fn new(
        name: &[u8],
        time: Option<Timestamp>,
        identity: [&[u8]; 3],
        fields: &[u8],
        position: usize,
    ) -> Self {
        let identity = crc32c(&identity.join(&0));
        let name = text(&name[..name.len().min(MAX_MANAGER)]);
        Self { name, time, identity, fields: crc32c(fields), position }
    }

    pub(super) fn is_same_entry(&self, other: &Self) -> bool {
        self.name == other.name && self.identity == other.identity
    }
}

fn from_protobuf(value: &[u8]) -> Option<ObjectMetadata> {
    let envelope = Envelope::read(value)?;
    let [metadata] = select_fields(envelope.object, [1])?;
    let api_version = text(envelope.api_version);
    let mut object = ObjectMetadata { api_version, kind: text(envelope.kind), ..ObjectMetadata::default() };
    for field in fields(metadata) {
        let (number, WireValue::Bytes(bytes)) = field? else { continue };
        match number {
            1 => object.name = text(bytes),
            3 => object.namespace = optional_text(bytes),
            5 => object.uid = optional_text(bytes),
            8 => object.created_at = read_time(bytes),
            9 => object.deletion_timestamp = read_time(bytes),
            13 => {
                let [kind, name] = select_fields(bytes, [1, 3])?;
                object.owners.push(text([kind, name].join(&b'/')));
            }
            14 => object.finalizers.push(text(bytes)),
            17 => {
                let [name, operation, version, time, owned, part] = select_fields(bytes, [1, 2, 3, 4, 7, 8])?;
                let identity = [operation, version, part];
                let position = object.managers.len();
                object.managers.push(FieldManager::new(name, read_time(time), identity, owned, position));
            }
            _ => {}
        }
        if object.owners.len().max(object.finalizers.len()).max(object.managers.len()) > MAX_ITEMS {
            return None;
        }
    }
    Some(object)
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct JsonObject {
    api_version: String,
    kind: String,
    metadata: JsonMetadata,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct JsonMetadata {
    name: String,
    namespace: String,
    uid: String,
    creation_timestamp: Option<Timestamp>,
    deletion_timestamp: Option<Timestamp>,
    #[serde(deserialize_with = "limited_list")]
    owner_references: Vec<JsonOwner>,
    #[serde(deserialize_with = "limited_list")]
    finalizers: Vec<String>,
    #[serde(deserialize_with = "limited_list")]
    managed_fields: Vec<JsonManager>,
}

#[derive(Deserialize)]
struct JsonOwner {
    kind: String,
    name: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct JsonManager {
    manager: String,
    operation: String,
    api_version: String,
    subresource: String,
    time: Option<Timestamp>,
    fields_v1: Option<Box<RawValue>>,
}

fn from_json(value: &[u8]) -> Option<ObjectMetadata> {
    let JsonObject { api_version, kind, metadata } = serde_json::from_slice(value).ok()?;
    let managers = metadata.managed_fields.iter().enumerate().map(|(position, m)| {
        let identity = [&m.operation, &m.api_version, &m.subresource].map(String::as_bytes);
        let owned = m.fields_v1.as_deref().map_or("", RawValue::get);
        FieldManager::new(m.manager.as_bytes(), m.time, identity, owned.as_bytes(), position)
    });
    Some(ObjectMetadata {
        api_version: optional_text(api_version)?,
        kind: optional_text(kind)?,
        namespace: optional_text(metadata.namespace),
        name: text(metadata.name),
        uid: optional_text(metadata.uid),
        created_at: metadata.creation_timestamp,
        deletion_timestamp: metadata.deletion_timestamp,
        owners: metadata.owner_references.iter().map(|o| text(format!("{}/{}", o.kind, o.name))).collect(),
        finalizers: metadata.finalizers.iter().map(text).collect(),
        managers: managers.collect(),
    })
}

/// Without a limit, a list of `{}` would take 16 times its size in memory.
fn limited_list<'de, D: Deserializer<'de>, T: Deserialize<'de>>(json: D) -> Result<Vec<T>, D::Error> {
    struct ListVisitor<T>(PhantomData<T>);

    impl<'de, T: Deserialize<'de>> Visitor<'de> for ListVisitor<T> {
        type Value = Vec<T>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(f, "at most {MAX_ITEMS} items")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Vec<T>, A::Error> {
            let mut items = Vec::new();
            while let Some(item) = list.next_element()? {
                items.push(item);
                if items.len() > MAX_ITEMS {
                    return Err(A::Error::invalid_length(items.len(), &self));
                }
            }
            Ok(items)
        }
    }

    json.deserialize_seq(ListVisitor(PhantomData))
}

fn text(bytes: impl AsRef<[u8]>) -> UntrustedText {
    let bytes = bytes.as_ref();
    UntrustedText::new(String::from_utf8_lossy(&bytes[..bytes.len().min(MAX_TEXT)]))
}

fn optional_text(bytes: impl AsRef<[u8]>) -> Option<UntrustedText> {
    Some(text(bytes)).filter(|text| !text.is_empty())
}
