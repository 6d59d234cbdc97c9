//! The recording that is included in the program.

use etcdtop::lab::view::ScenarioState;
use etcdtop::recording::{Cursor, Recording, RecordingEntry};
use serde_json::Value;

use crate::common::recordings::events;

fn recording() -> Recording {
    Recording::open(concat!(env!("CARGO_MANIFEST_DIR"), "/assets/incident.etcdtop").as_ref()).unwrap()
}

/// The recording must show what the documentation says: NOSPACE and the recovery.
#[test]
fn included_recording_shows_a_nospace_incident() {
    let recording = recording();
    assert!(recording.is_complete() && recording.meta().lab);
    let events = events(&recording);
    let mut lines = events.iter().map(|(_, line)| line);
    for words in ["HEALTHY", "READ-ONLY (NOSPACE)", "begins", "disarmed", "done"] {
        assert!(lines.any(|line| line.contains(words)), "no {words:?} at its place in {events:#?}");
    }
}

fn assert_neutral(field: &str, value: &Value) {
    match value {
        Value::String(text) if field == "by" => assert_eq!(text, "operator"),
        Value::String(text) if field == "host" => assert_eq!(text, "lab"),
        Value::String(text) => assert!(!text.contains("/home/") && !text.contains("/root/"), "{text}"),
        Value::Array(list) => list.iter().for_each(|item| assert_neutral(field, item)),
        Value::Object(map) => map.iter().for_each(|(field, value)| assert_neutral(field, value)),
        _ => {}
    }
}

#[test]
fn included_recording_has_no_lesson_and_no_names_of_a_real_host() {
    let (recording, mut cursor) = (recording(), Cursor::default());
    while let Some((_, entry)) = cursor.next(&recording) {
        if let RecordingEntry::Coach(coach) = &entry {
            assert_eq!(coach.state, ScenarioState::Sandbox);
        }
        assert_neutral("", &entry.to_json().unwrap().1);
    }
}
