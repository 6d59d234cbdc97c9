//! Records real clusters, and replays the recordings.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use etcdtop::dashboard::state::dashboard_state::{DisplayStyle, SessionInfo};
use etcdtop::dashboard::state::message::ReplayEvent;
use etcdtop::dashboard::state::panes::replay::Replay;
use etcdtop::dashboard::state::{DashboardMode, Key, Keymap, Message, State, update};
use etcdtop::dashboard::ui;
use etcdtop::lab::{Load, LoadKind};
use etcdtop::model::{ClusterEvidence, VerdictKind};
use etcdtop::ops::journal::OperationOutcome;
use etcdtop::ops::journal::operation::Operation;
use etcdtop::ops::plan::{DefragOptions, PlanRequest};
use etcdtop::ops::{EngineTimeouts, OperationEvent};
use etcdtop::recording::{Cursor, Playback, Recorder, Recording, RecordingEntry, RecordingMeta};
use jiff::Timestamp;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use rustix::process::Signal;

use crate::common::process::{send, wait_for_process};
use crate::common::pty::Pty;
use crate::common::recordings::{events, views};
use crate::common::run::{etcdtop, program, wait_for_exit};
use crate::common::wait_timeout;
use crate::common::watch::PollWatch;
use crate::support::cluster::TestCluster;
use crate::support::operate::{dialer, fill, plan, run_with_events};

/// Waits until a recording has at least `count` views with three healthy members.
fn wait_for_views(pid: i32, file: &Path, count: usize) -> Vec<Arc<ClusterEvidence>> {
    wait_for_process(pid, "enough views in the recording", || {
        let recorded = views(&Recording::open(file).ok()?);
        (recorded.iter().filter(|v| v.healthy_count() == 3).count() >= count).then_some(recorded)
    })
}

#[test]
fn killed_record_command_loses_no_view() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let cluster = runtime.block_on(TestCluster::shared());
    let endpoints = cluster.endpoints_text();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("killed.etcdtop");
    let name = file.to_str().unwrap();
    let child = etcdtop(&["record", name, "--endpoints", &endpoints]).spawn().unwrap();
    let views_before_kill = wait_for_views(child.id().cast_signed(), &file, 4);
    send(child.id().cast_signed(), Signal::KILL);
    wait_for_exit(child);
    let recording = Recording::open(&file).unwrap();
    let recorded = views(&recording);
    assert!(
        recorded.len() >= views_before_kill.len()
            && recorded[..views_before_kill.len()] == views_before_kill[..],
        "views are lost"
    );
    assert!(!recording.is_complete() && recording.notices().len() == 1, "{:?}", recording.notices());
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    // An existing file is never overwritten.
    let before = std::fs::read(&file).unwrap();
    let (code, stderr) =
        wait_for_exit(etcdtop(&["record", name, "--endpoints", &endpoints]).spawn().unwrap());
    assert_eq!(code, Some(2), "{stderr}");
    assert!(
        stderr.contains(name) && stderr.contains("not overwritten") && stderr.contains("another file name"),
        "{stderr}"
    );
    assert!(std::fs::read(&file).unwrap() == before);
    // A recording that ends with a signal or with --for is complete.
    for (end_reason, args) in [("signal", &[][..]), ("time", &["--for", "3s"][..])] {
        let file = directory.path().join(end_reason);
        let all = [&["record", file.to_str().unwrap(), "--endpoints", &endpoints], args].concat();
        let child = etcdtop(&all).spawn().unwrap();
        if end_reason == "signal" {
            wait_for_views(child.id().cast_signed(), &file, 2);
            send(child.id().cast_signed(), Signal::TERM);
        }
        let (code, stderr) = wait_for_exit(child);
        assert_eq!(code, Some(0), "{stderr}");
        assert!(stderr.contains(" poll") && stderr.contains("etcdtop replay"), "{stderr}");
        let recording = Recording::open(&file).unwrap();
        assert!(recording.is_complete() && recording.notices().is_empty(), "{:?}", recording.notices());
    }
    let events = events(&recording);
    for words in ["found 3 members", "HEALTHY"] {
        assert!(events.iter().any(|(_, line)| line.contains(words)), "{words}: {events:#?}");
    }
    Pty::etcdtop(120, 40, &["replay", name]).wait("etcdtop was killed");
}

#[test]
fn key_w_starts_and_stops_a_recording() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let cluster = runtime.block_on(TestCluster::shared());
    let home = tempfile::tempdir().unwrap();
    let env = [("XDG_STATE_HOME", home.path().to_str().unwrap())];
    let mut p = Pty::with_env(120, 40, &["--endpoints", &cluster.endpoints_text()], &env);
    p.wait("HEALTHY");
    // The interval has changed after the first polls, and before the recording.
    p.keys("+");
    p.wait("500 ms");
    let pressed_at = Timestamp::now();
    p.keys("w");
    p.wait(" REC ");
    p.wait("press w to stop");
    let directory = home.path().join("etcdtop/recordings");
    let file: PathBuf = std::fs::read_dir(&directory).unwrap().next().unwrap().unwrap().path();
    assert_eq!(directory.metadata().unwrap().permissions().mode() & 0o777, 0o700);
    p.wait_for("a new poll", || {
        views(&Recording::open(&file).ok()?).iter().any(|view| view.at > pressed_at).then_some(())
    });
    p.keys("w");
    p.wait("recorded ");
    p.wait_until("the badge to disappear", |s| !s.contains(" REC "));
    let recording = Recording::open(&file).unwrap();
    assert!(recording.notices().is_empty(), "{:?}", recording.notices());
    let mut cursor = Cursor::default();
    let mut entries = std::iter::from_fn(|| cursor.next(&recording));
    assert!(
        entries
            .any(|(record, entry)| record.at < pressed_at && matches!(entry, RecordingEntry::UserAction(_)))
    );
    assert!(entries.any(|(_, entry)| entry.at() > Some(pressed_at)));
    p.keys("q");
    assert!(p.exit().success());
    assert_eq!(std::fs::read_dir(&directory).unwrap().count(), 1, "a healthy cluster is not saved");
    let file = home.path().join("flag.etcdtop");
    let args = ["--endpoints", &cluster.endpoints_text(), "--record", file.to_str().unwrap()];
    let mut p = Pty::with_env(120, 40, &args, &env);
    p.wait(" REC ");
    wait_for_views(p.pid(), &file, 2);
    p.keys("q");
    assert!(p.exit().success());
    assert!(p.screen().contains("etcdtop replay"), "{}", p.screen());
    assert!(Recording::open(&file).unwrap().is_complete());
    // Other commands refuse the flag.
    let refused = etcdtop(&["status", "--record", "x"]).output().unwrap();
    let stderr = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(!refused.status.success() && stderr.contains("etcdtop record x"), "{stderr}");
}

#[test]
#[ignore = "make test-all: user namespaces"]
fn full_disk_ends_only_the_recording() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let cluster = runtime.block_on(TestCluster::new());
    let home = tempfile::tempdir().unwrap();
    let small = home.path().join("small");
    std::fs::create_dir(&small).unwrap();
    // Leave one free page on the disk.
    let script = format!(
        "cd {0} && mount -t tmpfs -o size=64k none {0} && cd {0} && head -c 61440 /dev/zero >filler && exec {1} \
            --endpoints {2} --record {0}/x.etcdtop",
        small.display(),
        program().display(),
        cluster.endpoints_text()
    );
    let env = [("XDG_STATE_HOME", home.path().to_str().unwrap())];
    let mut p = Pty::program(120, 40, "unshare", &["-Urm", "sh", "-c", &script], &env);
    p.wait(" REC ");
    p.wait("the recording ended");
    p.wait_until("the badge to disappear", |s| !s.contains(" REC "));
    p.keys("4/recording\r");
    p.wait("/recording   1 of ");
    let file = PathBuf::from(format!("/proc/{}/root{}/x.etcdtop", p.pid(), small.display()));
    let recording = Recording::open(&file).unwrap();
    assert_ne!(views(&recording), []);
    assert!(
        !recording.notices().iter().any(|n| n.contains("cut") || n.contains("damaged")),
        "{:?}",
        recording.notices()
    );
    send(cluster.members()[1].pid().unwrap().cast_signed(), Signal::STOP);
    p.wait("DEGRADED");
    send(cluster.members()[1].pid().unwrap().cast_signed(), Signal::CONT);
    p.keys("q");
    assert!(p.exit().success());
}

fn empty_state(at: Timestamp) -> State {
    let access = SessionInfo { name: "test".into(), origin: "--endpoints".into(), ..SessionInfo::default() };
    let look = DisplayStyle::default();
    let view = Arc::new(ClusterEvidence::empty(at));
    let mut state = State::new(view, access, look, Keymap::default(), Duration::from_secs(1));
    state.display.zone = jiff::tz::TimeZone::UTC;
    state
}

/// Draws all screens, without the parts that only a replay has and without messages.
fn draw_screens(state: &mut State) -> Vec<Buffer> {
    let mode = std::mem::replace(&mut state.mode, DashboardMode::Live);
    let toast = state.toasts.current.take();
    let mut buffers = Vec::new();
    state.display.size = (120, 40);
    for key in ["2", "enter", "3", "4", "5", "6", "7", "8", "1"] {
        update(state, Message::Key(Key::parse(key).unwrap()));
        let mut buffer = Buffer::empty(Rect::new(0, 0, 120, 40));
        ui::draw(state, buffer.area, &mut buffer);
        buffers.push(buffer);
    }
    state.mode = mode;
    state.toasts.current = toast;
    buffers
}

/// A dashboard that records its messages. After every `draw_interval` messages, it draws all screens.
struct RecordedDashboard {
    state: State,
    recorder: Recorder,
    draw_interval: usize,
    messages: usize,
    screens: Vec<Vec<Buffer>>,
}

impl RecordedDashboard {
    fn handle(&mut self, mut entry: RecordingEntry) {
        // The values of this host have paths and log lines, so a recording omits them.
        if let RecordingEntry::View(view) = &mut entry {
            Arc::make_mut(view).member_evidence.clear();
        }
        let at = entry.at().unwrap_or(self.state.shown.data_time);
        self.recorder.record(at, entry.clone());
        update(&mut self.state, Message::Recorded(entry));
        self.messages += 1;
        if self.messages.is_multiple_of(self.draw_interval) {
            self.screens.push(draw_screens(&mut self.state));
        }
    }

    async fn handle_next_view(&mut self, live: &mut tokio::sync::watch::Receiver<Arc<ClusterEvidence>>) {
        live.changed().await.unwrap();
        let view = live.borrow_and_update().clone();
        self.handle(RecordingEntry::View(view));
    }

    /// Runs a rolling defragmentation, and handles all its events and the views during that time.
    async fn defragment(&mut self, cluster: &TestCluster, watch: &PollWatch, journals: &Path) {
        let mut live = watch.poll().views();
        let request =
            PlanRequest::Defragment(DefragOptions { move_leader: Some(true), ..DefragOptions::default() });
        let plan = plan(&request, self.state.shown.evidence()).unwrap();
        let operation = Operation::new(plan.clone(), self.state.shown.data_time);
        self.handle(RecordingEntry::Started(Box::new(operation)));
        let (send, mut events) = tokio::sync::mpsc::unbounded_channel();
        let (handle, dialer, journals) = (watch.poll().handle(), dialer(cluster), journals.to_owned());
        let engine = tokio::spawn(async move {
            let send = move |e: &OperationEvent| send.send(e.clone()).unwrap();
            run_with_events(&dialer, handle, plan, EngineTimeouts::default(), &journals, send).await
        });
        loop {
            tokio::select! {
                biased;
                event = events.recv() => match event {
                    Some(event) => self.handle(RecordingEntry::Operation(event)),
                    None => break,
                },
                () = self.handle_next_view(&mut live) => {}
            }
        }
        let result = engine.await.unwrap();
        assert_eq!(result.outcome, OperationOutcome::Done, "{:?}", result.events);
        self.handle(RecordingEntry::Journal(Box::new(result.history)));
    }
}

/// With `ROLL_MINUTES`, the test repeats the defragmentation for this number of minutes.
fn repeat_minutes() -> Option<u64> {
    std::env::var("ROLL_MINUTES").ok()?.parse().ok()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn replay_draws_the_same_screens_as_the_live_dashboard() {
    let cluster = TestCluster::new().await;
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("roll.etcdtop");
    fill(&cluster, 3, 8, 256);
    let watch = PollWatch::start(cluster.access(), &cluster.endpoints());
    let mut live = watch.poll().views();
    let recorder = Recorder::create(&file).unwrap();
    let draw_interval = if repeat_minutes().is_some() { 20 } else { 1 };
    let mut dashboard = RecordedDashboard {
        state: empty_state(Timestamp::now()),
        recorder,
        draw_interval,
        messages: 0,
        screens: Vec::new(),
    };
    dashboard.recorder.record(
        dashboard.state.shown.data_time,
        RecordingEntry::Meta(Box::new(RecordingMeta { interval_ms: 1_000, ..RecordingMeta::default() })),
    );
    let is_complete = |v: &ClusterEvidence| {
        v.members.len() == 3 && v.members.iter().all(|m| m.metrics.is_some() && m.lag.is_some())
    };
    let deadline = Instant::now() + wait_timeout();
    while !(is_complete(dashboard.state.shown.evidence())
        && dashboard.state.shown.verdict().kind >= VerdictKind::Healthy)
    {
        assert!(Instant::now() < deadline, "timed out waiting for a healthy cluster with metrics");
        dashboard.handle_next_view(&mut live).await;
    }
    let end_time = Instant::now() + Duration::from_secs(60 * repeat_minutes().unwrap_or_default());
    let load = repeat_minutes().map(|_| Load::start(&cluster, LoadKind::Kubernetes));
    loop {
        dashboard.defragment(&cluster, &watch, directory.path()).await;
        for _ in 0..3 {
            dashboard.handle_next_view(&mut live).await;
        }
        if Instant::now() >= end_time {
            break;
        }
        for _ in 0..30 {
            dashboard.handle_next_view(&mut live).await;
        }
    }
    drop(load);
    let RecordedDashboard { state, recorder, draw_interval, messages, screens } = dashboard;
    recorder.finish(state.shown.data_time).unwrap();

    let recording = Recording::open(&file).unwrap();
    assert!(recording.is_complete() && recording.notices().is_empty(), "{:?}", recording.notices());
    let mut replayed = empty_state(recording.start_time());
    replayed.mode = DashboardMode::Replay(Box::new(Replay {
        length: recording.length(),
        player: Playback::default(),
        clock: recording.start_time(),
        marks: Vec::new(),
        gaps: Vec::new(),
        read: Duration::ZERO,
        seeking: None,
    }));
    let mut cursor = Cursor::default();
    let (mut replayed_screens, mut entries) = (Vec::new(), 0_usize);
    while let Some((record, entry)) = cursor.next(&recording) {
        if matches!(entry, RecordingEntry::Meta(_) | RecordingEntry::End) {
            continue;
        }
        update(&mut replayed, Message::Replay(ReplayEvent::Entry(record.at, Box::new(entry))));
        entries += 1;
        if entries.is_multiple_of(draw_interval) {
            replayed_screens.push(draw_screens(&mut replayed));
        }
    }
    assert_eq!((entries, replayed_screens.len()), (messages, screens.len()));
    for (i, (live, replayed)) in screens.iter().zip(&replayed_screens).enumerate() {
        for (screen, (live, replayed)) in live.iter().zip(replayed).enumerate() {
            assert!(
                live == replayed,
                "screen {screen} after message {} of {messages}: {:?}",
                (i + 1) * draw_interval,
                live.diff(replayed)
            );
        }
    }
    assert!(messages > 12, "{messages} messages are too few for a rolling defragmentation");
    let bytes = std::fs::metadata(&file).unwrap().len();
    println!(
        "{messages} messages in {:?}, {bytes} bytes, {} sets of screens compared",
        recording.length(),
        screens.len()
    );
}
