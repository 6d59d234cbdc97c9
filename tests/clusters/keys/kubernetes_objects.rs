//! Compares the decoders with what a real API server returned for the same values. `tools/scripts/record-kubernetes` makes the data.

use std::io::{BufRead, BufReader};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use etcdtop::kubernetes::{DecodedValue, decode, decode_object, make_manifest, to_yaml};
use etcdtop::model::text::printable_lines;
use flate2::read::GzDecoder;
use itertools::Itertools;
use serde_json::{Value, json};

use crate::common::clean_command;
use crate::support::tools::tool;

pub const ENCRYPTED_KIND: &str = "PodTemplate";

pub struct RealObject {
    pub key: String,
    pub value: Vec<u8>,
    manager: String,
    pub json: Value,
}

fn real_objects() -> impl Iterator<Item = RealObject> {
    let file = &include_bytes!("../../data/kubernetes/objects.jsonl.gz")[..];
    BufReader::new(GzDecoder::new(file)).lines().map(|line| {
        let record: Value = serde_json::from_str(&line.unwrap()).unwrap();
        let text = |name: &str| record[name].as_str().unwrap().to_owned();
        let (value, json) = (STANDARD.decode(text("value")).unwrap(), record["object"].clone());
        RealObject { key: text("key"), value, manager: text("manager"), json }
    })
}

pub fn real_object(kind: &str) -> RealObject {
    real_objects().find(|o| o.json["kind"] == kind).unwrap()
}

fn readable_objects() -> Vec<RealObject> {
    let objects = real_objects().filter(|o| o.json["kind"] != ENCRYPTED_KIND).collect_vec();
    assert!(objects.iter().unique_by(|o| &o.json["kind"]).count() >= 40);
    objects
}

/// The objects that kubectl reads from this YAML.
pub fn read_with_kubectl(yaml: &str) -> Vec<Value> {
    assert_eq!(printable_lines(yaml), yaml);
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, yaml).unwrap();
    let arguments = [
        "patch",
        "--kubeconfig=/dev/null",
        "--local",
        "--type=json",
        "-p=[]",
        "--show-managed-fields",
        "-ojson",
        "-f",
    ];
    let output = clean_command(tool("kubectl")).args(arguments).arg(file.path()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::Deserializer::from_slice(&output.stdout).into_iter().map(Result::unwrap).collect()
}

/// The API server prints `null` for some fields of built-in kinds that are not set.
fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, value| !value.is_null());
            fields.values_mut().for_each(remove_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        _ => {}
    }
}

#[test]
fn metadata_and_manager_match_the_api_server() {
    for real in readable_objects() {
        let DecodedValue::Object(o) = decode(&real.value) else { panic!("{}", real.key) };
        let m = &real.json["metadata"];
        assert_eq!(
            json!([o.kind, o.namespace, o.name, o.uid, o.created_at]),
            json!([real.json["kind"], m["namespace"], m["name"], m["uid"], m["creationTimestamp"]])
        );
        assert_eq!(o.managers[0].name.raw(), real.manager, "{}", real.key);
    }
    assert_eq!(decode(&real_object(ENCRYPTED_KIND).value), DecodedValue::Encrypted("aescbc:v1:key1".into()));
}

#[test]
#[ignore = "make test-all: kubectl"]
fn yaml_matches_the_api_server() {
    let objects = readable_objects();
    let mut documents = objects.iter().map(|real| {
        let object = decode_object(&real.value).unwrap();
        assert!(object.unknown_fields.is_empty(), "{}: {:?}", real.key, object.unknown_fields);
        to_yaml(&object.json).unwrap()
    });
    for (ours, mut real) in read_with_kubectl(&documents.join("---\n")).into_iter().zip_eq(objects) {
        if real.value.starts_with(b"k8s") {
            remove_nulls(&mut real.json);
        }
        // These are not stored. The API server adds them when it reads a StatefulSet.
        if let Some(Value::Object(claim)) = real.json.pointer_mut("/spec/volumeClaimTemplates/0") {
            claim.retain(|name, _| name != "apiVersion" && name != "kind");
        }
        assert!(ours == real.json, "{}:\n{ours}\n{}", real.key, real.json);
    }
}

#[test]
#[ignore = "make test-all: kubectl"]
fn kubectl_reads_each_text_unchanged() {
    let characters = "an1 \n\t:#-\"\\=\u{a0}\u{85}".chars();
    let short = (1..=3).flat_map(|n| vec![characters.clone(); n].into_iter().multi_cartesian_product());
    let texts = short.map(String::from_iter).flat_map(|text| [format!("a\n{text}\nb"), text]);
    let spec =
        texts.chain(["k".repeat(2_000)]).map(|text| json!({&text: text, "list": [text]})).collect_vec();
    let object = json!({"apiVersion": "a/v1", "kind": "A", "metadata": {"name": "a"}, "spec": spec});
    let read = read_with_kubectl(&to_yaml(&object).unwrap());
    itertools::assert_equal(read[0]["spec"].as_array().unwrap(), &spec);
}

#[test]
fn manifest_has_no_trace_of_the_old_uid() {
    for RealObject { mut json, .. } in readable_objects() {
        let uid = json["metadata"]["uid"].to_string();
        make_manifest(&mut json).unwrap();
        assert!(!json.to_string().contains(&uid), "{json}");
    }
}
