//! Benchmarks for functions that run every second: parse a scrape, merge the responses, draw a frame and encode it.

use std::hint::black_box;
use std::sync::Arc;
use std::time::Duration;

use criterion::{Criterion, criterion_group, criterion_main};
use etcdtop::dashboard::state::dashboard_state::{DisplayStyle, SessionInfo};
use etcdtop::dashboard::state::replay_seeker::ReplaySeeker;
use etcdtop::dashboard::state::{Keymap, State};
use etcdtop::dashboard::terminal::Painter;
use etcdtop::dashboard::ui;
use etcdtop::etcd::metrics;
use etcdtop::model::{ClusterView, Endpoint};
use etcdtop::poll::merge::Merger;
use etcdtop::recording::encoder::Encoder;
use etcdtop::recording::{Cursor, Recording, RecordingEntry};
use jiff::Timestamp;

/// Metrics with the size of a real scrape: 170 KiB, most of which etcdtop does not use.
fn scrape() -> Vec<u8> {
    let mut text =
        String::from("etcd_server_quota_backend_bytes 2.147483648e+09\netcd_debugging_mvcc_keys_total 350\n");
    for i in 0..1_700 {
        text.push_str(&format!("grpc_server_handled_total{{grpc_code=\"OK\",grpc_method=\"M{i}\",grpc_service=\"etcdserverpb.KV\"}} {i}\n"));
    }
    text.into_bytes()
}

fn every_second(c: &mut Criterion) {
    let body = scrape();
    c.bench_function("parse a scrape of 170 KiB", |b| b.iter(|| metrics::parse(black_box(&body))));

    let endpoints: Vec<_> =
        (0..9).filter_map(|i| Endpoint::parse(&format!("https://10.0.0.{i}:2379")).ok()).collect();
    let merger = Merger::new(&endpoints);
    let now = Timestamp::now();
    c.bench_function("merge a view of 9 endpoints", |b| b.iter(|| merger.view(black_box(now))));

    let look = DisplayStyle::default();
    let mut state = State::new(
        Arc::new(merger.view(now)),
        SessionInfo::default(),
        look,
        Keymap::default(),
        Duration::from_secs(1),
    );
    state.display.size = (120, 40);
    let frame = |state: &State| {
        let mut frame = Painter::blank(120, 40);
        ui::draw(state, frame.area, &mut frame);
        frame
    };
    c.bench_function("draw 120x40", |b| b.iter(|| frame(black_box(&state))));
    let drawn = frame(&state);
    let mut painter = Painter::default();
    c.bench_function("encode an unchanged frame", |b| {
        b.iter(|| painter.encode(black_box(drawn.clone())).len());
    });
}

/// The entries of an hour with three members and one poll per second: a stored recording, repeated with later times.
fn hour() -> Vec<(Timestamp, RecordingEntry)> {
    let stored = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/recordings/v1.0.etcdtop");
    let Ok(recording) = Recording::open(stored.as_ref()) else { return Vec::new() };
    let mut cursor = Cursor::default();
    let entries: Vec<_> = std::iter::from_fn(|| cursor.next(&recording)).collect();
    let mut hour = Vec::new();
    let mut offset = Duration::ZERO;
    while offset < Duration::from_secs(3_600) {
        for (record, entry) in &entries {
            let shift = |at: &mut Timestamp| *at = at.checked_add(offset).unwrap_or(*at);
            let mut entry = entry.clone();
            let mut at = record.at;
            shift(&mut at);
            match &mut entry {
                RecordingEntry::Meta(_) if !hour.is_empty() => continue,
                RecordingEntry::End => continue,
                RecordingEntry::View(view) => {
                    let view = Arc::make_mut(view);
                    shift(&mut view.at);
                    for m in &mut view.members {
                        let times = [
                            &mut m.status_at,
                            &mut m.status_requested_at,
                            &mut m.metrics_at,
                            &mut m.metrics_requested_at,
                            &mut m.scrape_requested_at,
                        ];
                        times.into_iter().flatten().for_each(shift);
                    }
                }
                _ => {}
            }
            hour.push((at, entry));
        }
        offset += recording.length() + Duration::from_secs(1);
    }
    hour
}

fn recordings(c: &mut Criterion) {
    let hour = hour();
    let Ok(bytes) = Encoder::new(None).file(&hour) else { return };
    println!("an hour of {} entries: {} bytes", hour.len(), bytes.len());
    let mut encoder = Encoder::new(None);
    let mut entries = hour.iter().cycle();
    c.bench_function("record an entry", |b| {
        b.iter(|| entries.next().map(|(at, entry)| encoder.encode(*at, black_box(entry))));
    });
    let Ok(recording) = Recording::from_bytes("hour", bytes) else { return };
    let blank = || {
        let view = Arc::new(ClusterView::empty(recording.start_time()));
        let look = DisplayStyle::default();
        State::new(view, SessionInfo::default(), look, Keymap::default(), Duration::from_secs(1))
    };
    let mut seeker = ReplaySeeker::new(&recording, blank);
    let started_at = std::time::Instant::now();
    while seeker.step(&recording).is_some() {}
    println!("read the whole recording once: {:?}", started_at.elapsed());
    let mut times = (0..3_600).step_by(787).cycle();
    c.bench_function("go to a time in a recording of an hour", |b| {
        b.iter(|| {
            seeker.state_at(&recording, Duration::from_secs(times.next().unwrap_or(0)), || true).is_some()
        });
    });
    let mut times = (0..3_600).step_by(787).cycle();
    let mut cursor = Cursor::default();
    c.bench_function("read one view at any position", |b| {
        b.iter(|| {
            cursor.seek(
                &recording,
                recording.index_at(Duration::from_secs(times.next().unwrap_or(0))).saturating_sub(1),
            );
            cursor.next(&recording).is_some()
        });
    });
}

criterion_group!(benches, every_second, recordings);
criterion_main!(benches);
