//! The value of a key: its metadata, the whole object, and its YAML.
#![no_main]

use std::io::{BufRead, BufReader};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use etcdtop::kubernetes::{
    Attribution, KeyDetails, PreviousValue, attribute_write, decode_object, make_manifest, to_yaml,
};
use etcdtop::model::keys::record::StoredKey;
use etcdtop::model::text::is_dangerous;
use etcdtop_fuzz::write_seeds;
use flate2::read::GzDecoder;
use libfuzzer_sys::fuzz_target;

const OBJECTS: &[u8] = include_bytes!("../../data/kubernetes/objects.jsonl.gz");

fn seeds() -> impl Iterator<Item = Vec<u8>> {
    let real = BufReader::new(GzDecoder::new(OBJECTS)).lines().map(|line| {
        let record: serde_json::Value = serde_json::from_str(&line.unwrap()).unwrap();
        STANDARD.decode(record["value"].as_str().unwrap()).unwrap()
    });
    let nested = [120, 20_000].map(|depth| {
        let (open, close) = ("[".repeat(depth), "]".repeat(depth));
        format!(r#"{{"apiVersion":"a/v1","kind":"A","metadata":{{}},"spec":{open}"a\nb"{close}}}"#)
            .into_bytes()
    });
    real.chain(nested)
}

fuzz_target!(init: write_seeds("value", seeds()), |value: &[u8]| {
    // A value that differs in one byte usually has the same entries, so that the fields are compared.
    let mut previous = value.to_vec();
    if let Some(byte) = previous.iter_mut().rfind(|byte| byte.is_ascii_alphanumeric()) {
        *byte ^= 1;
    }
    for previous in [PreviousValue::Absent, PreviousValue::Value(&previous)] {
        let names = match attribute_write(previous, value) {
            Attribution::Writer { name, .. } => vec![name],
            Attribution::Candidates(names) => names,
            Attribution::Encrypted | Attribution::NotKubernetes => Vec::new(),
        };
        for name in names {
            assert!(name.raw().chars().count() <= 128 && !name.to_string().contains(is_dangerous));
        }
    }
    let details = KeyDetails::new(&StoredKey { value: value.to_vec(), ..StoredKey::default() });
    assert!(details.fields().iter().all(|(_, text)| !text.contains(is_dangerous)));
    serde_json::to_string(&details).unwrap();
    if let Ok(mut object) = decode_object(value) {
        let yaml = to_yaml(&object.json).unwrap_or_default();
        assert!(!yaml.contains(|c| c != '\n' && is_dangerous(c)));
        // kubectl would read what follows as a second object.
        assert!(!yaml.contains("\n---"));
        if make_manifest(&mut object.json).is_ok() {
            assert!(object.json.get("items").is_none());
        }
    }
});
