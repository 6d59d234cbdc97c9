//! The Internals screen: every zone of the revisions, changes of pages, and the log.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use super::{buffer, press, state, text};
use crate::config::ThemeName;
use crate::dashboard::state::dashboard_state::SymbolSet;
use crate::dashboard::state::{Message, State, update};
use crate::lab::view::{CoachView, WatcherView};
use crate::model::{Bytes, ClusterEvidence, MemberState, RaftIndex, Revision, Role};
use crate::recording::RecordingEntry;
use crate::testing::{aws_cluster, sample_coach_view, test_time};

const SIZES: [(u16, u16); 3] = [(80, 24), (120, 40), (200, 50)];
const MIB: u64 = 1 << 20;

/// 90 seconds of writes. `change` modifies the view of each second.
fn fed(members: usize, seconds: u64, change: impl Fn(u64, &mut ClusterEvidence)) -> State {
    let mut s = state(&[]);
    for second in 0..seconds {
        let mut view = aws_cluster(members);
        view.at = test_time().checked_add(Duration::from_secs(second)).unwrap();
        view.revision = Some(Revision(1_284_000 + i64::try_from(second * 12).unwrap()));
        let now = view.at;
        let revision = view.revision;
        for m in &mut view.members {
            m.status_at = Some(now);
            m.metrics_at = Some(now);
            if let Some(status) = &mut m.status {
                status.raft_index = RaftIndex(17_000 + second * 9);
                status.raft_applied_index = status.raft_index;
                status.revision = revision.unwrap();
                status.db_size = Some(Bytes(60 * MIB));
                status.db_size_in_use = Some(Bytes(20 * MIB + second * MIB / 6));
                status.db_quota = Some(Bytes(96 * MIB));
            }
            m.metrics_mut().compactions = Some(4);
        }
        change(second, &mut view);
        update(&mut s, Message::Recorded(RecordingEntry::View(Arc::new(view))));
    }
    s
}

/// A compaction after a minute, then a defragmentation of the second member.
fn busy() -> State {
    static STATE: LazyLock<State> = LazyLock::new(|| {
        fed(3, 90, |second, view| {
            if second < 60 {
                view.compact_revision = Some(Revision(1_270_000));
                return;
            }
            for (i, m) in (0..).zip(&mut view.members) {
                m.metrics_mut().compactions = Some(5);
                m.metrics_mut().defragmentations = Some(u64::from(i == 1 && second >= 75));
                let status = m.status.as_mut().unwrap();
                status.db_size_in_use = Some(Bytes(12 * MIB));
                if i == 1 && second >= 75 {
                    status.db_size = Some(Bytes(13 * MIB));
                }
            }
        })
    });
    STATE.clone()
}

/// The third member stopped half a minute ago.
fn fallen_behind() -> State {
    static STATE: LazyLock<State> = LazyLock::new(|| {
        fed(3, 90, |second, view| {
            if second >= 60 {
                let m = &mut view.members[2];
                m.state = MemberState::Hung;
                m.lag = None;
                m.latency = None;
                m.detail = Some("accepts TCP, no response for 30 s".into());
                m.status_at = test_time().checked_add(Duration::from_secs(59)).ok();
                let status = m.status.as_mut().unwrap();
                status.raft_index = RaftIndex(17_000 + 59 * 9);
                status.raft_applied_index = RaftIndex(17_000 + 57 * 9);
            }
        })
    });
    STATE.clone()
}

fn learner() -> State {
    fed(4, 90, |second, view| {
        let m = &mut view.members[3];
        m.name = "learner-4".into();
        m.learner = true;
        m.role = Role::Learner;
        m.lag = Some(400 - second);
        let status = m.status.as_mut().unwrap();
        status.is_learner = true;
        status.raft_applied_index = RaftIndex(status.raft_index.0 - 400 + second);
    })
}

fn no_metrics() -> State {
    fed(3, 30, |_, view| {
        view.compact_revision = None;
        for m in &mut view.members {
            m.metrics = None;
            if let Some(status) = &mut m.status {
                status.db_quota = None;
                status.db_size_in_use = None;
            }
        }
    })
}

fn shows(name: &str, s: &mut State) {
    press(s, "7");
    for (width, height) in SIZES {
        insta::assert_snapshot!(format!("internals_{name}_{width}x{height}"), text(s, width, height));
    }
}

#[test]
fn internals_match_stored_screens() {
    shows("busy", &mut busy());
    shows("hung", &mut fallen_behind());
}

#[test]
fn internals_with_a_learner_match_stored_screens() {
    shows("learner", &mut learner());
}

#[test]
fn internals_of_unusual_clusters_match_stored_screens() {
    shows("no_metrics", &mut no_metrics());
    shows(
        "nothing_compacted",
        &mut fed(3, 30, |_, view| {
            view.compact_revision = None;
            view.members[0].metrics_mut().compact_revision = Some(Revision(0));
        }),
    );
    shows("one", &mut fed(1, 30, |_, _| {}));
    shows("nine", &mut fed(9, 30, |_, _| {}));
    shows("connecting", &mut state(&[super::connecting()]));
}

/// Each zone of the line, and each edge.
#[test]
fn key_r_shows_results_of_a_watch_and_a_read() {
    let mut s = busy();
    press(&mut s, "7");
    let said = |s: &mut State| {
        let shown = text(s, 120, 40);
        let rows = super::pane(&shown, "Revisions").into_iter().filter(|row| row.contains("↑ A "));
        rows.collect::<Vec<_>>().join(";").trim().to_owned()
    };
    assert!(said(&mut s).starts_with("↑ A watch from 1,285,068 gets the last change, then"));
    press(&mut s, "j");
    insta::assert_snapshot!("internals_r_to_come", text(&mut s, 80, 24));
    assert!(said(&mut s).contains("waits until that revision is written"), "{}", said(&mut s));
    assert!(said(&mut s).contains("is a future revision"));
    press(&mut s, "k pgup pgup");
    insta::assert_snapshot!("internals_r_readable", text(&mut s, 80, 24));
    assert!(said(&mut s).contains("returns the keys as they were then"), "{}", said(&mut s));
    press(&mut s, "pgup pgup pgup pgup pgup");
    assert!(
        said(&mut s).starts_with("↑ A watch from 1,280,000 gets the last 5,069 changes"),
        "{}",
        said(&mut s)
    );
    press(&mut s, "k");
    insta::assert_snapshot!("internals_r_gone", text(&mut s, 80, 24));
    assert!(said(&mut s).contains("is cancelled: its first changes are gone"), "{}", said(&mut s));
    press(&mut s, "g");
    assert!(said(&mut s).starts_with("↑ A watch from 1 is cancelled"), "{}", said(&mut s));
    // A selected revision stands still. At the current revision, the selection moves.
    let before = s.mark;
    let mut view = aws_cluster(3);
    view.revision = Some(Revision(1_300_000));
    update(&mut s, Message::Recorded(RecordingEntry::View(Arc::new(view))));
    assert_eq!((s.mark, before), (Some(Revision(1)), Some(Revision(1))));
    press(&mut s, "G pgup");
    assert_eq!(s.mark, None, "a page back from the end stops at the head");
    assert!(said(&mut s).starts_with("↑ A watch from 1,300,000 "), "{}", said(&mut s));
}

#[test]
fn watcher_of_the_lab_is_on_the_revision_line() {
    let watcher = |next, paused, cancelled_at| WatcherView { next_revision: next, paused, cancelled_at };
    for (name, watcher) in [
        ("live", watcher(1_285_069, false, None)),
        ("paused", watcher(1_281_500, true, None)),
        ("cancelled", watcher(1_275_000, false, Some(1_280_000))),
    ] {
        let mut s = busy();
        let coach = CoachView { watcher: Some(watcher), ..sample_coach_view() };
        update(&mut s, Message::Recorded(RecordingEntry::Coach(Box::new(coach))));
        press(&mut s, "7 k k k");
        insta::assert_snapshot!(format!("internals_watcher_{name}_120x40"), text(&mut s, 120, 40));
        insta::assert_snapshot!(format!("internals_watcher_{name}_80x24"), text(&mut s, 80, 24));
    }
}

#[test]
fn idle_cluster_changes_only_the_chart() {
    let quiet = |seconds| {
        let mut s = fed(3, seconds, |_, view| {
            for m in &mut view.members {
                m.status.clone_from(&aws_cluster(1).members[0].status);
            }
            view.revision = Some(Revision(1_285_023));
        });
        press(&mut s, "7");
        let (small, large) = (text(&mut s, 80, 24), text(&mut s, 120, 40));
        let above = large.lines().skip(1).take_while(|line| !line.contains(" DB size "));
        let below = large.lines().skip_while(|line| !line.contains("Leases"));
        small.lines().skip(1).chain(above).chain(below).map(str::to_owned).collect::<Vec<_>>()
    };
    let first = quiet(25);
    assert!(first.iter().any(|l| l.contains("no change above 6.6 MiB yet")), "{first:#?}");
    for seconds in [26, 55] {
        assert_eq!(quiet(seconds), first, "{seconds}");
    }
}

#[test]
fn internals_have_the_same_text_in_ascii_and_mono() {
    for (name, mut s) in [("busy", busy()), ("hung", fallen_behind())] {
        let coach = CoachView {
            watcher: Some(WatcherView { next_revision: 1_281_500, paused: true, cancelled_at: None }),
            ..sample_coach_view()
        };
        update(&mut s, Message::Recorded(RecordingEntry::Coach(Box::new(coach))));
        s.display.style.symbols = SymbolSet::Ascii;
        s.display.style.theme = ThemeName::Mono;
        press(&mut s, "7 k k");
        for (width, height) in [(80, 24), (120, 40)] {
            let shown = text(&mut s, width, height);
            assert!(shown.is_ascii(), "{shown}");
            insta::assert_snapshot!(format!("internals_ascii_{name}_{width}x{height}"), shown);
            let buffer = buffer(&s, width, height);
            let plain = ratatui::style::Color::Reset;
            assert!(buffer.content.iter().all(|c| c.fg == plain && c.bg == plain));
        }
    }
}

#[test]
fn each_value_of_internals_is_explained() {
    let mut s = busy();
    s.shown.diagnosis.findings_mut().clear();
    press(&mut s, "7 e V");
    let shown = text(&mut s, 120, 200);
    for term in [
        "revisions: compact, current, selected",
        "pages: what happened",
        "the log on each member",
        "quota",
        "role: leader",
    ] {
        assert!(shown.contains(term), "{term}:\n{shown}");
    }
}

#[test]
fn values_that_were_read_at_different_times_are_drawn_in_a_possible_order() {
    // Each of these is ahead by `skew`: a follower, its applied index, a scrape, and the watcher.
    let screens = |skew: u32| {
        let mut s = fed(3, 1, |_, view| {
            view.compact_revision = Some(Revision(1_284_000 + i64::from(skew)));
            let follower = view.members.iter_mut().find(|m| m.role == Role::Follower).unwrap();
            let status = follower.status.as_mut().unwrap();
            status.raft_index.0 += u64::from(skew);
            status.raft_applied_index.0 += u64::from(2 * skew);
        });
        let watcher =
            WatcherView { next_revision: 1_284_001 + i64::from(skew), paused: false, cancelled_at: None };
        let coach = CoachView { watcher: Some(watcher), ..sample_coach_view() };
        update(&mut s, Message::Recorded(RecordingEntry::Coach(Box::new(coach))));
        let members = super::pane(&text(&mut s, 200, 50), "Members");
        press(&mut s, "7");
        let shown = text(&mut s, 200, 50);
        [members, super::pane(&shown, "Raft log"), super::pane(&shown, "Revisions")]
    };
    assert_eq!(screens(20), screens(0));
}

#[test]
fn member_of_another_term_keeps_its_higher_index() {
    let mut view = aws_cluster(3);
    let index = view.members.iter().position(|m| m.role == Role::Follower).unwrap();
    let status = view.members[index].status.as_mut().unwrap();
    status.raft_term.0 += 1;
    status.raft_index.0 += 500;
    let expected = [status.raft_index, status.raft_applied_index];
    assert_eq!(view.ordered_indexes(&view.members[index]), Some(expected));
}
