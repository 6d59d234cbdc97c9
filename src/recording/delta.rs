//! The difference between two views, as a JSON merge patch (RFC 7396).
//!
//! A merge patch cannot change single elements of a list, and uses `null` to remove a field.
//! Therefore a view is packed first: fields with `null` are removed, and a list of objects becomes an object
//! with the indices as names, and its length as `[]`.

use serde_json::{Map, Value};

const LENGTH: &str = "[]";

pub fn pack(value: Value) -> Value {
    match value {
        // A patch replaces a list of plain values.
        Value::Array(list) if list.iter().all(|v| !v.is_object() && !v.is_array()) => Value::Array(list),
        Value::Array(list) => {
            let length = (LENGTH.to_owned(), list.len().into());
            list.into_iter().enumerate().map(|(i, v)| (i.to_string(), pack(v))).chain([length]).collect()
        }
        Value::Object(map) => {
            map.into_iter().filter(|(_, v)| !v.is_null()).map(|(k, v)| (k, pack(v))).collect()
        }
        plain => plain,
    }
}

/// Returns the reverse of [`pack`], except for the fields with `null`.
pub(crate) fn unpack(value: &Value) -> Value {
    match value {
        Value::Object(map) => match map.get(LENGTH).and_then(Value::as_u64) {
            // A hostile length must not allocate memory: the list ends at the first missing index.
            Some(length) => {
                let elements = (0..length.min(map.len() as u64)).map_while(|i| map.get(&i.to_string()));
                Value::Array(elements.map(unpack).collect())
            }
            None => Value::Object(map.iter().map(|(k, v)| (k.clone(), unpack(v))).collect()),
        },
        plain => plain.clone(),
    }
}

/// Returns the patch from `before` to `after`, which must be packed. The result is `None` if they are equal.
pub fn diff(before: &Value, after: &Value) -> Option<Value> {
    let (Value::Object(old), Value::Object(new)) = (before, after) else {
        return if before == after { None } else { Some(after.clone()) };
    };
    let removed = old.keys().filter(|key| !new.contains_key(*key));
    let mut patch: Map<_, _> = removed.map(|key| (key.clone(), Value::Null)).collect();
    for (key, value) in new {
        let change = match old.get(key) {
            Some(old_value) => diff(old_value, value),
            None => Some(value.clone()),
        };
        if let Some(change) = change {
            patch.insert(key.clone(), change);
        }
    }
    if patch.is_empty() { None } else { Some(Value::Object(patch)) }
}

/// Applies a patch from [`diff`]. Any JSON value is a valid patch.
pub fn apply(to: &mut Value, patch: Value) {
    let Value::Object(patch) = patch else {
        *to = patch;
        return;
    };
    if !to.is_object() {
        *to = Value::Object(Map::new());
    }
    let Value::Object(map) = to else { return };
    for (key, change) in patch {
        if change.is_null() {
            map.remove(&key);
        } else {
            apply(map.entry(key).or_insert(Value::Null), change);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;

    fn any_json() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::Bool),
            any::<u64>().prop_map(Value::from),
            (-1e12_f64..1e12).prop_map(Value::from),
            "[a-z]{0,4}".prop_map(Value::from),
        ];
        leaf.prop_recursive(4, 40, 5, |inner| {
            prop_oneof![
                // No list in a view has a `null`.
                prop::collection::vec(inner.clone(), 0..4)
                    .prop_map(|l| Value::Array(l.into_iter().filter(|v| !v.is_null()).collect())),
                prop::collection::btree_map("[a-c]", inner, 0..4)
                    .prop_map(|m| Value::Object(m.into_iter().collect())),
            ]
        })
    }

    fn without_nulls(value: &Value) -> Value {
        match value {
            Value::Array(list) => Value::Array(list.iter().map(without_nulls).collect()),
            Value::Object(map) => Value::Object(
                map.iter()
                    .filter(|(_, v)| !v.is_null())
                    .map(|(k, v)| (k.clone(), without_nulls(v)))
                    .collect(),
            ),
            plain => plain.clone(),
        }
    }

    proptest! {
        #[test]
        fn patched_view_is_equal_to_the_new_one(before in any_json(), after in any_json()) {
            let (packed, expected) = (pack(before), pack(after.clone()));
            let mut patched = packed.clone();
            if let Some(patch) = diff(&packed, &expected) {
                let text = serde_json::to_string(&patch).unwrap();
                apply(&mut patched, serde_json::from_str(&text).unwrap());
            }
            prop_assert_eq!(&patched, &expected);
            prop_assert_eq!(unpack(&patched), without_nulls(&after));
        }

        #[test]
        fn any_patch_can_be_applied(mut value in any_json(), patch in any_json()) {
            apply(&mut value, patch);
            let _ = unpack(&value);
        }
    }

    #[test]
    fn examples_of_rfc_7396() {
        for (target, patch, result) in [
            (json!({"a":"b"}), json!({"a":"c"}), json!({"a":"c"})),
            (json!({"a":"b"}), json!({"b":"c"}), json!({"a":"b","b":"c"})),
            (json!({"a":"b"}), json!({"a":null}), json!({})),
            (json!({"a":["b"]}), json!({"a":"c"}), json!({"a":"c"})),
            (json!({"a":{"b":"c"}}), json!({"a":{"b":"d","c":null}}), json!({"a":{"b":"d"}})),
            (json!(["a", "b"]), json!(["c", "d"]), json!(["c", "d"])),
            (json!({"e":null}), json!({"a":1}), json!({"e":null,"a":1})),
            (json!([1, 2]), json!({"a":"b","c":null}), json!({"a":"b"})),
            (json!({}), json!({"a":{"bb":{"ccc":null}}}), json!({"a":{"bb":{}}})),
        ] {
            let mut patched = target.clone();
            apply(&mut patched, patch.clone());
            assert_eq!(patched, result, "{target} with {patch}");
        }
    }

    #[test]
    fn patch_of_a_list_has_only_the_changed_element() {
        let list =
            |lag: u64| pack(json!({"members": [{"name": "m1", "lag": 0}, {"name": "m2", "lag": lag}]}));
        assert_eq!(diff(&list(1), &list(7)), Some(json!({"members": {"1": {"lag": 7}}})));
        assert_eq!(diff(&list(1), &list(1)), None);
    }
}
