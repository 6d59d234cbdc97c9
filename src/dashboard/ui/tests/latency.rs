//! Latencies on the Members screen and on the Overview, and their explanation.

use std::sync::LazyLock;
use std::time::Duration;

use super::{pane, pane_words, press, state, text};
use crate::dashboard::state::{Message, State, update};
use crate::diagnose::Finding;
use crate::model::metrics::{GrpcMethod, Histogram, MethodStats};
use crate::model::{ClusterEvidence, Part};
use crate::recording::RecordingEntry;
use crate::testing::{aws_cluster, test_time};

pub(super) fn took(ms: u64, count: u64) -> Histogram {
    let bounds =
        [0.001, 0.002, 0.004, 0.008, 0.016, 0.032, 0.064, 0.128, 0.256, 0.512, 1.024, 2.048, f64::INFINITY];
    #[allow(clippy::cast_precision_loss)]
    let seconds = ms as f64 / 1e3;
    let buckets = bounds.map(|le| (le, if seconds <= le { count } else { 0 })).to_vec();
    Histogram { buckets }
}

/// Ten minutes of three members.
/// From the sixth minute on, the disk of the second one and its connection to the third are slow.
pub(super) fn slow_disk() -> State {
    static STATE: LazyLock<State> = LazyLock::new(|| measured(3, 10, |_| {}));
    STATE.clone()
}

/// The last `minutes` of those ten. `change` modifies each view.
pub(super) fn measured(members: usize, minutes: u64, change: impl Fn(&mut ClusterEvidence)) -> State {
    let mut s = state(&[]);
    for i in 120 - minutes * 12..120 {
        let mut view = aws_cluster(members);
        view.at = test_time().checked_add(Duration::from_secs(i * 5)).unwrap();
        let ids: Vec<_> = view.members.iter().filter_map(|m| m.id).collect();
        let fsyncs = [(i + 1).min(72) * 100, (i + 1).saturating_sub(72) * 100];
        let now = view.at;
        for (n, m) in view.members.iter_mut().enumerate() {
            m.status_at = Some(now);
            m.metrics_at = Some(now);
            let is_slow_member = n == 1;
            let mut fsync = took(2, fsyncs[0]);
            fsync.add(&took(if is_slow_member { 700 } else { 3 }, fsyncs[1]));
            let metrics = m.metrics_mut();
            metrics.wal_fsync = Some(fsync);
            metrics.backend_commit = Some(took(if is_slow_member { 30 } else { 6 }, i * 40));
            metrics.peer_rtt = ids
                .iter()
                .enumerate()
                .filter(|(peer, _)| *peer != n)
                .map(|(peer, id)| (*id, took(if is_slow_member && peer == 2 { 200 } else { 1 }, i / 6)))
                .collect();
            if is_slow_member {
                let handling = Some(took(720, i * 9));
                metrics.methods = vec![(
                    GrpcMethod("KV/Put".into()),
                    MethodStats { handled: i * 9, failed: 0, handling, stream: false, errors: Vec::new() },
                )];
            }
        }
        change(&mut view);
        update(&mut s, Message::Recorded(RecordingEntry::View(std::sync::Arc::new(view))));
    }
    s
}

#[test]
fn latency_matches_stored_screens() {
    let mut s = slow_disk();
    for (width, height) in [(80, 24), (120, 40), (200, 50)] {
        let overview = text(&mut s, width, height);
        insta::assert_snapshot!(format!("overview_slow_disk_{width}x{height}"), overview);
        press(&mut s, "2");
        insta::assert_snapshot!(format!("latency_{width}x{height}"), text(&mut s, width, height));
        press(&mut s, "e");
        insta::assert_snapshot!(format!("latency_explain_{width}x{height}"), text(&mut s, width, height));
        press(&mut s, "esc 1");
    }
}

#[test]
fn slow_disk_is_shown_with_its_latency_and_next_step() {
    let s = slow_disk();
    let worst = &s.shown.findings()[0];
    assert_eq!(name_of(worst), "fsync", "{:#?}", s.shown.findings());
    let names: Vec<_> = s.shown.findings().iter().flat_map(Finding::parts).map(name_of).collect();
    assert!(names.contains(&"call_time KV/Put"), "{names:?}");
    let fsync = s.shown.findings().iter().find(|f| name_of(f) == "fsync").unwrap();
    assert!(fsync.line().starts_with("fsync takes about 1.0 s on ip-10-0-161-48"), "{fsync:?}");
}

#[test]
fn member_keeps_its_place_in_the_sentence_of_a_finding() {
    let mut s = measured(3, 5, |view| view.leader = view.members[1].id);
    let line = s.shown.findings()[0].line_without_times();
    assert!(matches!(line.parts(), [.., Part::Place(_), Part::Detail(_), Part::Words(_)]), "{line:?}");
    let shown = text(&mut s, 200, 50);
    assert!(pane_words(&shown, "Findings").contains(&line.to_string()), "{shown}");
}

#[test]
fn slow_member_of_seven_follows_the_leader_and_keeps_its_column() {
    let mut s = measured(7, 5, |view| {
        let [fast, slow] = [5, 1].map(|index| view.members[index].metrics.clone());
        (view.members[1].metrics, view.members[5].metrics) = (fast, slow);
    });
    let slow = s.shown.evidence().members[5].label();
    assert_eq!(s.members().rows[1].label(), slow);
    for keys in ["2", "n n n n n n"] {
        press(&mut s, keys);
        let shown = text(&mut s, 100, 30);
        let signals = pane_words(&shown, "Signals");
        let selected = s.members().selected().unwrap().label();
        assert!(signals.contains("1.0 s ✖") && signals.contains(&format!("▸{selected}")), "{shown}");
    }
}

#[test]
fn explanation_of_a_plan_returns_to_the_plan() {
    let mut s = slow_disk();
    press(&mut s, "D f1 G");
    let explained = text(&mut s, 120, 40);
    assert!(explained.contains("step: defragment"), "{explained}");
    assert!(!explained.contains("step: snapshot"), "{explained}");
    press(&mut s, "esc");
    assert!(text(&mut s, 120, 40).contains("f1 details"));
    press(&mut s, "esc");
    assert!(s.overlay.is_none());
}

#[test]
fn evidence_of_a_finding_has_its_limit_on_a_small_terminal() {
    let mut s = slow_disk();
    for (rule, parts) in
        [("fsync", ["WAL fsync p99", "┈ critical 1.0 s"]), ("fragmented", ["DB size", "┈ 50% of db"])]
    {
        let is_shown = (0..s.shown.findings().len()).any(|_| {
            press(&mut s, "f");
            name_of(&s.charts.evidence.as_ref().unwrap().finding) == rule
        });
        let screen = text(&mut s, 80, 24);
        assert!(
            is_shown && screen.lines().any(|l| parts.iter().all(|part| l.contains(part))),
            "{rule}:\n{screen}"
        );
    }
}

#[test]
fn narrow_overview_has_no_cut_value_and_no_empty_pane() {
    let mut s = slow_disk();
    let mut has_events = false;
    for shown in (16..60).map(|rows| text(&mut s, 80, rows)) {
        assert!(pane(&shown, "Members").iter().all(|row| !row.contains('…')), "{shown}");
        for title in
            ["Alarms", "Findings", "Events", "Writes"].into_iter().filter(|title| shown.contains(title))
        {
            assert!(pane(&shown, title).iter().any(|row| !row.is_empty()), "{title}:\n{shown}");
        }
        has_events |= shown.contains("Events");
    }
    assert!(has_events);
}

fn name_of(finding: &Finding) -> &str {
    finding.key.subject.as_deref().unwrap_or(finding.key.rule.as_str())
}
