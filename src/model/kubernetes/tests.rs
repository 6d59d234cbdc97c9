use jiff::Timestamp;
use serde_json::json;

use super::*;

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
        assert_eq!(manager(&value).unwrap(), "kubelet");
    }
}

#[test]
fn manager_names_all_clients_of_the_newest_second() {
    for (managers, expected) in [
        (&[("a", 1), ("b", 3), ("c", 2)][..], Some("b")),
        (&[("c", 3), ("b", 1), ("a", 3)], Some("a or c")),
        (&[("a", 3), ("a", 3)], Some("a")),
        (&[("a", 1), ("", 3)], None),
        (&[], None),
    ] {
        assert_eq!(manager(&custom_resource(managers)).as_deref(), expected);
    }
}

#[test]
fn hostile_manager_is_escaped_and_cut() {
    let name = manager(&pod(&"\x1b[2J".repeat(1_000), 0)).unwrap();
    assert!(name.len() == 128 && !name.contains('\x1b'), "{name:?}");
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
