use jiff::Timestamp;
use serde_json::json;

use super::*;
use crate::protobuf::{bytes_field, varint_field};

fn pod(manager: &str, size: usize) -> Vec<u8> {
    sample_object("Pod", "shop", "web-1", manager, Timestamp::UNIX_EPOCH, size)
}

/// Each manager has a name and the second of its change.
fn custom_resource(managers: &[(&str, i64)]) -> Vec<u8> {
    let entry = |(name, second): &(&str, i64)| json!({"manager": name, "time": Timestamp::from_second(*second).unwrap()});
    let metadata = json!({"name": "a", "managedFields": managers.iter().map(entry).collect::<Vec<_>>()});
    json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": metadata}).to_string().into_bytes()
}

#[test]
fn sample_object_has_its_size_and_metadata() {
    for size in [330, 900, 5_000, 100_000] {
        let value = pod("kubelet", size);
        assert_eq!(value.len(), size);
        let DecodedValue::Object(object) = decode(&value) else { panic!("{value:?}") };
        assert_eq!((object.kind.raw(), object.name.raw()), ("Pod", "web-1"));
        assert_eq!(object.namespace, Some("shop".into()));
        assert_eq!(writer(PreviousValue::Absent, &value).unwrap(), "kubelet");
    }
}

fn writer(previous: PreviousValue<'_>, value: &[u8]) -> Option<String> {
    match attribute_write(previous, value) {
        Attribution::Writer { name, .. } => Some(name.to_string()),
        _ => None,
    }
}

#[test]
fn only_one_renewed_entry_names_the_writer() {
    let before = custom_resource(&[("a", 1), ("b", 3)]);
    for (managers, expected) in [
        (&[("a", 3), ("b", 3)][..], Some("a")),
        (&[("a", 1), ("b", 3), ("c", 3)], Some("c")),
        (&[("a", 4), ("before-first-apply", 4)], Some("a")),
        (&[("a", 1), ("b", 3)], None),
        (&[("a", 4), ("b", 4)], None),
        (&[("restored", 2)], None),
        (&[("", 4)], None),
        (&[], None),
    ] {
        let name = writer(PreviousValue::Value(&before), &custom_resource(managers));
        assert_eq!(name.as_deref(), expected, "{managers:?}");
    }
}

#[test]
fn hostile_manager_is_escaped_and_cut() {
    let name = writer(PreviousValue::Absent, &pod(&"\x1b[2J".repeat(1_000), 0)).unwrap();
    assert_eq!(name, "\\x1b[2J".repeat(32));
}

#[test]
fn cut_values_are_unknown() {
    for value in [pod("kubelet", 400), custom_resource(&[("a", 1)]), b"k8s:enc:aescbc:v1:key1:".to_vec()] {
        assert_ne!(decode(&value), DecodedValue::Unknown);
        for length in 0..value.len() {
            assert_eq!(decode(&value[..length]), DecodedValue::Unknown, "{length}");
        }
    }
}

fn protobuf(kind: &str, object: &[u8]) -> Vec<u8> {
    let type_meta = [bytes_field(1, "v1"), bytes_field(2, kind)].concat();
    [b"k8s\0".to_vec(), bytes_field(1, type_meta), bytes_field(2, object)].concat()
}

#[test]
fn unknown_fields_and_kinds_are_reported() {
    let object = bytes_field(2, bytes_field(2, [bytes_field(1, "web"), varint_field(999, 0)].concat()));
    let pod = decode_object(&protobuf("Pod", &object)).unwrap();
    assert_eq!(pod.json["spec"], json!({"containers": [{"name": "web"}]}));
    assert_eq!(Vec::from_iter(pod.unknown_fields), ["spec.containers.#999"]);
    assert_eq!(decode_object(&protobuf("Route", &object)).err(), Some(ObjectError::UnknownKind));
}

#[test]
#[ignore = "make test-all: slow"]
fn nested_and_gigantic_values_are_unreadable() {
    let with_spec = |spec: String| format!(r#"{{"apiVersion":"a/v1","spec":{spec}}}"#).into_bytes();
    let nested = |depth, inner: &str| with_spec("[".repeat(depth) + inner + &"]".repeat(depth));
    let copied = json!({"validation": "x".repeat(100_000), "versions": vec![json!({}); 10_000]});
    let yaml = |value: &[u8]| to_yaml(&decode_object(value)?.json);
    assert!(yaml(&nested(120, "1")).is_ok());
    for value in [
        nested(100_000, "1"),
        nested(1, &("0,".repeat(300_000) + "0")),
        nested(120, &json!("a\n".repeat(300_000)).to_string()),
        json!({"apiVersion": "apiextensions.k8s.io/v1beta1", "spec": copied}).to_string().into_bytes(),
        protobuf("Pod", &bytes_field(2, bytes_field(2, "").repeat(300_000))),
        pod("kubelet", 17 << 20),
    ] {
        assert_eq!(yaml(&value).err(), Some(ObjectError::Unreadable));
    }
    assert_eq!(decode(&custom_resource(&vec![("a", 1); 10_001])), DecodedValue::Unknown);
    assert_eq!(
        decode(&protobuf("Pod", &bytes_field(1, bytes_field(17, "").repeat(10_001)))),
        DecodedValue::Unknown
    );
}

#[test]
fn special_key_of_serde_json_is_an_ordinary_key() {
    let object = json!({"apiVersion": "a/v1", "spec": {"$serde_json::private::RawValue": "[1]"}});
    assert_eq!(decode_object(object.to_string().as_bytes()).unwrap().json, object);
}
