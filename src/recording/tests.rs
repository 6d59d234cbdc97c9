//! Reads recordings that are complete, incomplete, damaged, hostile, or of other versions.

use std::sync::{Arc, LazyLock};

use jiff::Timestamp;
use proptest::prelude::*;

use super::encoder::Encoder;
use super::frame::{self, MAX_FIRST_LINE, kind};
use super::{Cursor, Recording, RecordingEntry, RecordingError};
use crate::model::text::is_dangerous;
use crate::ops::OperationEvent;
use crate::ops::journal::OperationOutcome;
use crate::testing::{sample_recording, test_time};

static SAMPLE: LazyLock<Vec<(Timestamp, RecordingEntry)>> = LazyLock::new(sample_recording);
static SAMPLE_FILE: LazyLock<Arc<[u8]>> = LazyLock::new(|| encode(&SAMPLE));

fn read(recording: &Recording) -> Vec<(Timestamp, RecordingEntry)> {
    let mut cursor = Cursor::default();
    std::iter::from_fn(|| cursor.next(recording)).map(|(record, entry)| (record.at, entry)).collect()
}

fn encode(entries: &[(Timestamp, RecordingEntry)]) -> Arc<[u8]> {
    Encoder::default().file(entries).unwrap()
}

fn open(bytes: impl Into<Arc<[u8]>>) -> Result<Recording, RecordingError> {
    Recording::from_bytes("test", bytes.into())
}

#[test]
fn read_entries_are_equal_to_written_ones() {
    let entries = &SAMPLE[..];
    let recording = open(Arc::clone(&SAMPLE_FILE)).unwrap();
    let read_entries = read(&recording);
    assert_eq!(read_entries.len(), entries.len());
    for (written, read) in entries.iter().zip(&read_entries) {
        assert_eq!(written, read);
    }
    assert!(recording.is_complete() && recording.notices().is_empty(), "{:?}", recording.notices());
    assert_eq!(
        recording.records().iter().filter(|r| r.kind == kind::FULL_VIEW).count(),
        3,
        "one full view each minute"
    );
    assert_eq!(recording.meta().name, "prod-eu1");
}

#[test]
fn cursor_can_seek_to_any_record() {
    let entries = &SAMPLE[..];
    let recording = open(Arc::clone(&SAMPLE_FILE)).unwrap();
    let mut cursor = Cursor::default();
    for start in [150, 3, 0, 75, 76, 74, 10, 182, 1, 120] {
        cursor.seek(&recording, start);
        assert_eq!(cursor.at(), start);
        let (record, entry) = cursor.next(&recording).unwrap();
        assert_eq!((record.at, entry), entries[start], "{start}");
    }
    assert!(cursor.next_before(&recording, 121).is_none());
    cursor.seek(&recording, recording.records().len());
    assert!(cursor.next(&recording).is_none());
}

#[test]
fn incomplete_file_is_read_to_its_end() {
    let entries = &SAMPLE[..12];
    let bytes = encode(entries);
    let mut cuts = (0..frame::first_line().len()).collect::<Vec<_>>();
    let mut start = cuts.len();
    // All cuts inside a payload are alike.
    while let Some(header) = frame::RecordHeader::read(&bytes[start..]) {
        let (payload, end) = (start + frame::HEADER_SIZE, start + header.total_size());
        cuts.extend([start, start + 1, payload - 1, payload, end - 5, end - 4, end - 1]);
        start = end;
    }
    let mut longest = 0;
    for cut in cuts {
        match open(&bytes[..cut]) {
            Ok(recording) => {
                let read_entries = read(&recording);
                assert_eq!(read_entries, entries[..read_entries.len()], "cut at {cut}");
                assert!(read_entries.len() >= longest, "cut at {cut}");
                longest = read_entries.len();
                assert!(
                    !recording.is_complete() && recording.notices().len() == 1,
                    "cut at {cut}: {:?}",
                    recording.notices()
                );
            }
            Err(e) => {
                assert!(
                    longest == 0 && matches!(e, RecordingError::Foreign(_) | RecordingError::Empty(_)),
                    "{e}"
                );
            }
        }
    }
    assert_eq!(longest, entries.len() - 1);
}

proptest! {
    #![proptest_config(crate::testing::stored_cases(400))]
    /// Each entry that can be read must be one that was written.
    #[test]
    #[ignore = "make test-all: slow"]
    fn damage_creates_no_false_entries(at in any::<prop::sample::Index>(), bit in 0..8_u8, more in prop::option::of(any::<prop::sample::Index>())) {
        let entries: Vec<_> = SAMPLE.iter().skip(60).step_by(7).cloned().collect();
        let mut bytes = encode(&entries).to_vec();
        for at in [Some(at), more].into_iter().flatten() {
            let at = at.index(bytes.len());
            bytes[at] ^= 1 << bit;
        }
        if let Ok(recording) = open(bytes.clone()) {
            let read_entries = read(&recording);
            let mut rest = entries.iter();
            for entry in &read_entries {
                prop_assert!(rest.any(|t| t == entry), "not written: {entry:?}");
            }
            prop_assert!(read_entries.len() == entries.len() || !recording.notices().is_empty());
        }
    }

    #[test]
    fn random_bytes_are_an_error(mut bytes in prop::collection::vec(any::<u8>(), 0..300), head: bool) {
        if head {
            bytes.splice(0..0, frame::first_line());
        }
        prop_assert!(open(bytes).is_err());
    }
}

#[test]
fn reading_continues_at_the_next_full_view_after_damage() {
    let entries = &SAMPLE[..];
    let mut bytes = SAMPLE_FILE.to_vec();
    let recording = open(bytes.clone()).unwrap();
    let full_views: Vec<_> =
        (0..recording.records().len()).filter(|i| recording.records()[*i].kind == kind::FULL_VIEW).collect();
    // Damage a record in the first minute.
    let at = bytes.len() / 6;
    bytes[at] ^= 0x10;
    let damaged = open(bytes).unwrap();
    let read_entries = read(&damaged);
    let rest = &entries[full_views[1]..];
    assert_eq!(&read_entries[read_entries.len() - rest.len()..], rest);
    assert!(damaged.notices()[0].contains("are damaged"), "{:?}", damaged.notices());
}

#[test]
fn later_major_version_is_an_error() {
    let bytes = SAMPLE_FILE.to_vec();
    let as_version = |text: &str| {
        let end = bytes.iter().position(|b| *b == b'\n').unwrap();
        [format!("etcdtop-recording {text}").as_bytes(), &bytes[end..]].concat()
    };
    let newer = open(as_version("1.7")).unwrap();
    assert_eq!(read(&newer).len(), SAMPLE.len());
    assert!(newer.notices()[0].contains("1.7"), "{:?}", newer.notices());
    let error = open(as_version("2.0")).unwrap_err().to_string();
    assert!(error.contains("test") && error.contains("2.0"), "{error}");
    for foreign in ["x", "", "1", "a.b", &"1".repeat(MAX_FIRST_LINE)] {
        assert!(matches!(open(as_version(foreign)), Err(RecordingError::Foreign(_))), "{foreign}");
    }
    assert!(matches!(open(frame::first_line()), Err(RecordingError::Empty(_))));
    let error = open(&b"\x7fELF"[..]).unwrap_err().to_string();
    assert!(error.contains("etcdtop record FILE"), "{error}");
}

/// A later minor version can add kinds of records and fields.
#[test]
fn unknown_records_and_fields_are_skipped() {
    let entries = sample_recording();
    let mut encoder = Encoder::default();
    let mut bytes = frame::first_line();
    for (i, (at, entry)) in entries.iter().enumerate() {
        if i % 20 == 10 {
            let payload = encoder.compress(br#"{"what":"nobody knows yet"}"#).unwrap();
            bytes.extend(frame::record(200, *at, &payload).unwrap());
        }
        if i == 41 {
            let payload = encoder.compress(br#"{"verifies_deeply":{"page":7}}"#).unwrap();
            bytes.extend(frame::record(kind::PROGRESS, *at, &payload).unwrap());
        }
        bytes.extend(encoder.encode(*at, entry).unwrap().unwrap());
    }
    assert_eq!(read(&open(bytes).unwrap()), entries);
    let (_, mut view) = entries[3].1.to_json().unwrap();
    assert!(view["members"].is_array(), "{view}");
    view["members"][0]["mood"] = "good".into();
    view["weather"] = serde_json::json!([1, null, {"a": 2}]);
    assert_eq!(RecordingEntry::from_json(kind::FULL_VIEW, view).unwrap().unwrap(), entries[3].1);
}

/// Do not write this file again: it proves that a stored file can still be read.
#[test]
fn stored_file_is_read() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/recordings/lab.etcdtop");
    let recording = Recording::open(path.as_ref()).unwrap();
    let read_entries = read(&recording);
    let views: Vec<_> = read_entries
        .iter()
        .filter_map(|(_, e)| if let RecordingEntry::View(v) = e { Some(v) } else { None })
        .collect();
    let kinds: std::collections::BTreeSet<_> = recording.records().iter().map(|r| r.kind).collect();
    assert_eq!(read_entries.len(), recording.records().len(), "an entry can no longer be read");
    assert!(recording.meta().lab && kinds.len() >= 9, "{kinds:?}");
    let last = views.last().unwrap();
    assert_eq!((last.member_count(), last.healthy_count()), (3, 3));
    assert!(
        last.members.iter().all(|m| m.metrics.as_ref().unwrap().wal_fsync.as_ref().unwrap().is_complete())
    );
}

#[test]
fn time_since_start_does_not_go_back_with_the_clock() {
    let at = |s: i64| test_time().checked_add(jiff::SignedDuration::from_secs(s)).unwrap();
    let view = |s: i64| {
        let mut view = crate::testing::healthy(1);
        view.at = at(s);
        (at(s), RecordingEntry::View(Arc::new(view)))
    };
    let entries = [view(100), view(101), view(-3_600), view(-3_599)];
    let recording = open(encode(&entries)).unwrap();
    assert_eq!(read(&recording), entries);
    let far: Vec<_> = recording.records().iter().map(|r| r.from_start.as_secs()).collect();
    assert_eq!(far, [0, 1, 1, 2]);
    assert_eq!(recording.time_at(recording.length()), at(-3_599));
}

#[test]
fn gap_between_views_is_found() {
    let entries: Vec<_> = sample_recording()
        .into_iter()
        .filter(|(at, _)| {
            let s = at.duration_since(test_time()).as_secs();
            !(50..110).contains(&s)
        })
        .collect();
    let recording = open(encode(&entries)).unwrap();
    let gaps: Vec<_> = recording.gaps().map(|(from, long)| (from.as_secs(), long.as_secs())).collect();
    assert_eq!(gaps, [(49, 60)]);
    assert_eq!(open(Arc::clone(&SAMPLE_FILE)).unwrap().gaps().count(), 0);
}

/// A hostile file can have any number of deltas without a full view.
#[test]
fn deltas_without_a_full_view_are_skipped() {
    let entries = &SAMPLE[..];
    let mut bytes = frame::first_line();
    let mut encoder = Encoder::default();
    for (at, entry) in &entries[..1] {
        bytes.extend(encoder.encode(*at, entry).unwrap().unwrap());
    }
    let empty = frame::record(kind::DELTA, test_time(), b"").unwrap();
    let many = 200_000;
    bytes.extend(empty.repeat(many));
    for (at, entry) in &entries[2..4] {
        bytes.extend(Encoder::default().encode(*at, entry).unwrap().unwrap());
    }
    let recording = open(bytes).unwrap();
    let read_entries = read(&recording);
    assert_eq!(read_entries, [&entries[..1], &entries[2..4]].concat());
    // The limit also holds while records are skipped.
    let mut cursor = Cursor::default();
    assert!(matches!(cursor.next_before(&recording, 1_000), Some((_, RecordingEntry::Meta(_)))));
    assert!(cursor.next_before(&recording, 1_000).is_none());
    assert_eq!(cursor.at(), 1_000);
    cursor.seek(&recording, 5_000);
    assert_eq!(cursor.at(), 5_000);
}

#[test]
fn control_characters_of_a_hostile_recording_are_escaped() {
    const EVIL: &str = "\x1b]52;c;ZXZpbA==\x07\u{9b}2J\u{202e}";
    fn add_control_characters(value: &mut serde_json::Value) {
        match value {
            serde_json::Value::String(text) => text.push_str(EVIL),
            serde_json::Value::Array(list) => list.iter_mut().for_each(add_control_characters),
            serde_json::Value::Object(map) => map.values_mut().for_each(add_control_characters),
            _ => {}
        }
    }
    fn is_safe(value: &serde_json::Value) -> bool {
        match value {
            serde_json::Value::String(text) => !text.contains(is_dangerous),
            serde_json::Value::Array(list) => list.iter().all(is_safe),
            serde_json::Value::Object(map) => {
                map.iter().all(|(name, v)| !name.contains(is_dangerous) && is_safe(v))
            }
            _ => true,
        }
    }
    let mut entries = sample_recording();
    for (_, entry) in &mut entries {
        let (kind, mut value) = entry.to_json().unwrap();
        add_control_characters(&mut value);
        match RecordingEntry::from_json(kind, value) {
            Ok(Some(hostile)) => *entry = hostile,
            // The entry also has ids, times or enums, which are no longer valid: change only some of its
            // texts.
            _ => match entry {
                RecordingEntry::Started(operation) => {
                    operation.plan.title.push(EVIL);
                    operation.plan.cluster_name.push_str(EVIL);
                    operation.steps[0].0.title.push(EVIL);
                }
                RecordingEntry::Coach(view) => {
                    for text in [&mut view.title, &mut view.task, &mut view.choices[0].command] {
                        text.push_str(EVIL);
                    }
                }
                RecordingEntry::Operation(OperationEvent::Ended(end)) => {
                    *end = OperationOutcome::Failed(EVIL.into());
                }
                RecordingEntry::View(view) => {
                    let view = Arc::make_mut(view);
                    view.members[0].name = EVIL.into();
                    view.members[1].detail = Some(EVIL.into());
                }
                _ => {}
            },
        }
    }
    let recording = open(encode(&entries)).unwrap();
    assert!(
        recording.meta().name.contains("x1b]52") && !recording.meta().name.contains('\x1b'),
        "{}",
        recording.meta().name
    );
    let mut count = 0;
    for (_, entry) in read(&recording) {
        let value = entry.to_json().unwrap().1;
        count += value.to_string().matches("x1b]52").count();
        assert!(is_safe(&value), "{value}");
    }
    assert!(count > 300, "{count}");
}

/// JSON that needs much more memory than its length: objects with one field each.
fn objects(n: usize) -> Vec<u8> {
    format!("{{\"x\":[{}{{}}]}}", "{\"\":0},".repeat(n)).into_bytes()
}

/// Without the limit, a replay needed 3.1 GB for a file of 24 KB.
#[test]
fn record_above_the_memory_limit_is_skipped() {
    let entries = &SAMPLE[..];
    for n in [100_000, 3_000_000] {
        let mut bytes = encode(&entries[..1]).to_vec();
        let huge = Encoder::default().compress(&objects(n)).unwrap();
        assert!(huge.len() < 40_000, "{}", huge.len());
        bytes.extend(frame::record(kind::FULL_VIEW, entries[0].0, &huge).unwrap());
        bytes.extend(Encoder::default().encode(entries[2].0, &entries[2].1).unwrap().unwrap());
        assert_eq!(read(&open(bytes).unwrap()), [&entries[..1], &entries[2..3]].concat(), "{n}");
    }
}

/// Each delta is small, but the view becomes larger with each of them.
#[test]
fn view_above_the_memory_limit_is_skipped() {
    let entries = &SAMPLE[..];
    let mut encoder = Encoder::default();
    let mut bytes = frame::first_line();
    for (at, entry) in &entries[..3] {
        bytes.extend(encoder.encode(*at, entry).unwrap().unwrap());
    }
    let before = read(&open(bytes.clone()).unwrap()).len();
    for _ in 0..30 {
        let more = encoder.compress(&objects(10_000)).unwrap();
        bytes.extend(frame::record(kind::DELTA, entries[2].0, &more).unwrap());
    }
    let more = read(&open(bytes).unwrap()).len() - before;
    assert!((1..10).contains(&more), "{more}");
}

/// Without the limit, a replay needed 4.4 GB for forty texts of 30 MB each, in a file of 1.2 MB.
#[test]
fn text_much_longer_than_its_payload_is_skipped() {
    let entries = &SAMPLE[..];
    let mut encoder = Encoder::default();
    let mut bytes = frame::first_line();
    for (at, entry) in &entries[..3] {
        bytes.extend(encoder.encode(*at, entry).unwrap().unwrap());
    }
    for length in [5_000, 1_000_000, 6_000] {
        let refused = RecordingEntry::Refused("x".repeat(length));
        bytes.extend(encoder.encode(test_time(), &refused).unwrap().unwrap());
    }
    let lengths: Vec<_> = read(&open(bytes).unwrap())
        .iter()
        .filter_map(|(_, entry)| match entry {
            RecordingEntry::Refused(reason) => Some(reason.len()),
            _ => None,
        })
        .collect();
    assert_eq!(lengths, [5_000, 6_000]);
}

#[test]
fn view_with_too_many_members_is_skipped() {
    let (at, view) = (test_time(), |n| RecordingEntry::View(Arc::new(crate::testing::healthy(n))));
    let entries = read(&open(encode(&[(at, view(3)), (at, view(101)), (at, view(5))])).unwrap());
    assert_eq!(entries, [(at, view(3)), (at, view(5))]);
}

/// Without the limit, opening such a file takes minutes to hours.
#[test]
fn search_for_a_full_view_ends_in_a_hostile_file() {
    let entries = &SAMPLE[..];
    let mut bytes = encode(&entries[..3]).to_vec();
    let header =
        &frame::record(kind::FULL_VIEW, test_time(), &vec![0; 500_000]).unwrap()[..frame::HEADER_SIZE];
    bytes.push(0);
    bytes.extend(header.repeat(80_000));
    bytes.extend(Encoder::default().encode(entries[3].0, &entries[3].1).unwrap().unwrap());
    assert_eq!(read(&open(bytes).unwrap()), entries[..3]);
}

#[test]
fn record_with_bytes_after_the_end_of_its_stream_is_skipped() {
    let entries = &SAMPLE[..3];
    let mut bytes = encode(entries).to_vec();
    // The first two bytes are an empty last block of deflate.
    let payload = [&[3, 0][..], &[0xff; 64]].concat();
    bytes.extend(frame::record(kind::FULL_VIEW, entries[2].0, &payload).unwrap());
    let (sender, result) = std::sync::mpsc::channel();
    std::thread::spawn(move || sender.send(read(&open(bytes).unwrap())));
    assert_eq!(result.recv_timeout(std::time::Duration::from_secs(20)).unwrap(), entries);
}
