//! The screens Members, Load and Log, the way to them from a finding, and the header above them.

mod host;

use std::sync::LazyLock;

use itertools::{Itertools, iproduct};

use super::*;
use crate::dashboard::state::Screen;
use crate::dashboard::state::list::SortColumn;
use crate::dashboard::ui::panes::no_cluster;
use crate::diagnose::{Pane, SizeThreshold};
use crate::model::host::clients::{ClientDetails, ClientLoad, ClientName, ClientOrder};
use crate::model::log::entry::{RequestKind, SlowRequests};
use crate::model::member::MemberLog;
use crate::model::metrics::{GrpcMethod, MethodStats};
use crate::ops::OperationEvent;
use crate::ops::journal::OperationOutcome;
use crate::ops::journal::history::PastOperation;
use crate::testing::{running_defrag, sample_log, test_time, with_host};

/// The first member runs on this host, and one of its clients lists all pods in a loop.
pub(super) fn add_load(evidence: &mut ClusterEvidence) {
    *evidence = with_host(evidence.clone(), 0, |_| {});
    let seconds = evidence.at.duration_since(test_time()).as_secs().unsigned_abs();
    for (i, m) in evidence.members.iter_mut().enumerate() {
        let metrics = m.metrics_mut();
        metrics.client_sent = Some(seconds * if i == 0 { 66 << 20 } else { 300 << 10 });
        metrics.client_received = Some(seconds * 50_000);
        metrics.cpu_millis = Some(seconds * 300);
        metrics.resident_memory = Some(Bytes(410 << 20));
        for (name, rate) in [("KV/Range", if i == 0 { 212 } else { 40 }), ("KV/Txn", 22)] {
            let mut stats = MethodStats { handled: seconds * rate, ..MethodStats::default() };
            if name == "KV/Txn" {
                stats.errors = vec![("Unavailable".into(), 9_000), ("InvalidArgument".into(), seconds * 11)];
            }
            metrics.methods.push((GrpcMethod(name.into()), stats));
        }
    }
    let m = &evidence.members[0];
    let clients = [
        (ClientName::Address([10, 0, 4, 17].into()), 4, 66 << 20, 2 << 10),
        (
            ClientName::Process { name: "kube-apiserver".into(), pid: Some(812), parent: None },
            71,
            310 << 10,
            48 << 10,
        ),
        (ClientName::Etcdtop, 2, 34 << 10, 1 << 10),
    ];
    let loads = clients.map(|(name, connections, reads, writes)| ClientLoad {
        name,
        member: m.label(),
        connections,
        reads: Some(Bytes(reads)),
        writes: Some(Bytes(writes)),
        total: Bytes(reads * seconds),
        unsent: Bytes(0),
        details: ClientDetails::default(),
    });
    evidence.of_mut(0).clients = Some(Arc::new(Ok(loads.into())));
    evidence.of_mut(0).log = Some(Arc::new(Ok(sample_log(evidence.at))));
}

fn send_next_view(s: &mut State, change: impl FnOnce(&mut ClusterEvidence)) {
    let mut view = ClusterEvidence::clone(s.shown.evidence());
    view.at += Duration::from_secs(1);
    change(&mut view);
    update(s, Message::Recorded(RecordingEntry::View(Arc::new(view))));
}

fn loaded() -> State {
    static STATE: LazyLock<State> = LazyLock::new(|| latency::measured(3, 10, add_load));
    STATE.clone()
}

fn assert_stored_screens(mut s: State, width: u16, height: u16) {
    let members = s.shown.evidence().members.len();
    for (name, keys) in [("members", "2"), ("load", "3"), ("log", "4"), ("line", "enter")] {
        press(&mut s, keys);
        insta::assert_snapshot!(format!("{name}_of_{members}_{width}x{height}"), text(&mut s, width, height));
    }
}

#[test]
fn screens_under_load_match_stored_screens() {
    assert_stored_screens(loaded(), 80, 24);
    assert_stored_screens(loaded(), 120, 40);
}

#[test]
#[ignore = "make test-all: slow"]
fn seven_members_under_load_match_stored_screens() {
    assert_stored_screens(latency::measured(7, 10, add_load), 80, 24);
}

#[test]
fn finding_about_load_names_a_busy_client_and_the_key_range_outside_its_line() {
    let mut s = loaded();
    let finding = |s: &State| {
        s.shown
            .findings()
            .iter()
            .find(|f| f.shown_pane() == Pane::Clients(ClientOrder::Reads))
            .unwrap()
            .clone()
    };
    let busy = finding(&s);
    assert_eq!(busy.line_details(), ["top client: 10.0.4.17", "slow: list /registry/pods/"]);
    for name in ["10.0.4.17", "/registry/pods/"] {
        assert!(
            !busy.line().contains(name) && busy.all_observations().iter().any(|line| line.contains(name)),
            "{busy:?}"
        );
        assert!(s.shown.events.iter().all(|event| !event.line.contains(name)));
    }
    send_next_view(&mut s, |view| {
        let others = view.known_clients(&view.members[0])[1..].to_vec();
        view.of_mut(0).clients = Some(Arc::new(Ok(others)));
    });
    assert_eq!(finding(&s).line_details(), ["slow: list /registry/pods/"]);
}

#[test]
fn each_list_of_load_has_three_rows_or_comes_with_a_key() {
    for (width, height) in [(80, 20), (80, 24), (100, 30), (200, 50)] {
        let mut s = loaded();
        press(&mut s, "3");
        let first = text(&mut s, width, height);
        assert!(!first.contains('┃') && pane(&first, "Clients").len() > 3, "{first}");
        assert!(first.contains("V Calls") || pane(&first, "Calls").len() > 3, "{first}");
        for (title, last_row) in [("Writes by", "reading"), ("Calls", "Put"), ("Slow requests", "/pods/")] {
            press(&mut s, "V");
            let shown = text(&mut s, width, height);
            assert!(pane(&shown, title).concat().contains(last_row), "{shown}");
        }
        press(&mut s, "V");
        assert_eq!(text(&mut s, width, height), first);
    }
}

#[test]
fn order_of_signals_does_not_change_under_the_cursor() {
    let order = |s: &State| s.signal_rows().rows.iter().map(|signal| signal.name).collect_vec();
    for (keys, is_kept) in [("2", false), ("2 j", true)] {
        let mut s = state(&[aws_cluster(3)]);
        press(&mut s, keys);
        let before = order(&s);
        send_next_view(&mut s, |view| *view = with_host(view.clone(), 0, |_| {}));
        assert_eq!(order(&s) == before, is_kept, "{keys}");
    }
}

#[test]
fn log_follows_until_it_is_scrolled() {
    for (keys, is_following) in [("4", true), ("4 k", false), ("4 k j", true), ("4 g G", true)] {
        let mut s = state(&[aws_cluster(3), hung()]);
        press(&mut s, keys);
        let (position, total) = (s.log_rows().position, s.log_rows().total);
        send_next_view(&mut s, |view| view.members[2].state = MemberState::Refused);
        let log = s.log_rows();
        assert!(log.total > total);
        assert_eq!(log.position, if is_following { log.total - 1 } else { position }, "{keys}");
        assert_eq!(text(&mut s, 80, 24).contains("following"), is_following, "{keys}");
    }
}

#[test]
fn outcome_of_an_operation_is_listed_at_its_end() {
    let mut s = state(&[aws_cluster(3)]);
    let [at, ended_at] = [90, 30].map(|seconds| Some(test_time() - Duration::from_secs(seconds)));
    let past = PastOperation { at, ended_at, end: Some(OperationOutcome::Done), ..PastOperation::default() };
    s.shown.operations.history.operations.push(past);
    press(&mut s, "4");
    assert_eq!(Some(s.log.rows[0].at), ended_at);
}

#[test]
fn switch_key_changes_the_level_of_the_log() {
    let mut view = aws_cluster(3);
    add_load(&mut view);
    let mut s = state(&[view]);
    for (key, expected) in [("4", [true, true, false]), ("V", [true; 3]), ("V", [true, false, false])] {
        press(&mut s, key);
        let shown = text(&mut s, 120, 40);
        let found =
            ["found 3 members", "ip-10-0-143-217 became leader", "new hash"].map(|line| shown.contains(line));
        assert_eq!(found, expected, "{shown}");
    }
}

#[test]
fn evidence_key_opens_each_pane_and_esc_returns() {
    for (pane, screen) in [
        (Pane::Explanation, Screen::Overview),
        (Pane::MemberDetails, Screen::Members),
        (Pane::Signals, Screen::Members),
        (Pane::Clients(ClientOrder::Writes), Screen::Load),
        (Pane::Log, Screen::Log),
        (Pane::Keys, Screen::Keys),
        (Pane::Snapshots, Screen::Snapshots),
        (Pane::Sizes(SizeThreshold::None), Screen::Internals),
    ] {
        let mut view = hung();
        add_load(&mut view);
        let mut s = state(&[view]);
        press(&mut s, "G");
        let finding = &mut s.shown.diagnosis.findings_mut()[0];
        finding.set_pane(pane);
        finding.signal = Some(("round_trip", None));
        let place = |s: &State| (s.screen, s.overlay.is_some(), s.details.is_some());
        press(&mut s, "f");
        assert_eq!(place(&s), (screen, pane == Pane::Explanation, pane == Pane::MemberDetails));
        match pane {
            Pane::Signals => assert_eq!(s.signal_rows().selected().unwrap().name, "round_trip"),
            Pane::Clients(order) => assert_eq!(s.sort_column(), Some(SortColumn::Client(order))),
            _ => assert_eq!(s.members().position, 1),
        }
        press(&mut s, "esc");
        assert_eq!(place(&s), (Screen::Overview, false, false), "{pane:?}");
        assert_eq!(s.members().position, 2, "{pane:?}");
    }
}

#[test]
fn step_to_read_a_log_is_a_key_only_for_a_log_that_was_read() {
    for (index, next) in [(1, "next  press 4: see etcd's log"), (0, "read etcd's log")] {
        let mut view = with_state(aws_cluster(3), 1, MemberState::Failing, "internal error");
        view.of_mut(index).log = Some(Arc::new(Ok(MemberLog::default())));
        let shown = text(&mut state(&[view]), 80, 24);
        assert!(shown.contains(next), "{shown}");
    }
}

/// Each fixture with a table of members: without an operation, during one, and with its result.
static STATES_OF_THE_HEADER: LazyLock<Vec<State>> = LazyLock::new(|| {
    let mut states = vec![operation::rolling(4_800), operation::rolling(9_000), latency::slow_disk()];
    states.push(state(&[crate::testing::cluster_without_findings(3)]));
    for ((_, views), count) in iproduct!(FIXTURES, 0..=2) {
        let mut s = state(&views());
        let end =
            OperationEvent::Ended(OperationOutcome::Failed("no response within 30 s; ".repeat(6).into()));
        let entries = [RecordingEntry::Started(Box::new(running_defrag())), RecordingEntry::Operation(end)];
        for entry in entries.into_iter().take(count) {
            update(&mut s, Message::Recorded(entry));
        }
        states.push(s);
    }
    states.retain(|s| !no_cluster::is_shown(s));
    states
});

#[test]
fn member_table_keeps_its_row() {
    for mut s in STATES_OF_THE_HEADER.iter().cloned() {
        for (width, height) in [(80, 24), (120, 40)] {
            let shown = text(&mut s, width, height);
            assert_eq!(shown.lines().position(|line| line.starts_with("│ NAME ")), Some(4), "{shown}");
        }
    }
}

#[test]
fn endpoint_is_shown_once_in_each_state() {
    for mut s in STATES_OF_THE_HEADER.iter().cloned() {
        s.session.endpoints = "etcd.example:2379".into();
        let shown = text(&mut s, 80, 24);
        assert_eq!(shown.matches(&s.session.endpoints).count(), 1, "{shown}");
    }
}

#[test]
fn selected_event_is_whole_below_the_log_at_80_columns() {
    let mut rows = 0;
    for (_, views) in FIXTURES {
        let mut s = state(&views());
        press(&mut s, "4");
        for row in s.log.rows.clone().iter().rev() {
            let shown = text(&mut s, 80, 24);
            assert!(super::pane_words(&shown, "Message").contains(&row.text.to_string()), "{shown}");
            press(&mut s, "k");
            rows += 1;
        }
    }
    assert!(rows > 0);
}

#[test]
fn finding_about_load_blames_no_small_client_and_no_other_requests() {
    let changes: [fn(&mut SlowRequests); 2] =
        [|part| part.kind = RequestKind::Write, |part| part.last_at -= Duration::from_secs(90)];
    for change in changes {
        let mut s = loaded();
        send_next_view(&mut s, |view| {
            let mut log = sample_log(view.at);
            log.report.slow_requests.iter_mut().for_each(change);
            let m = &view.members[0];
            let small = ClientLoad { reads: Some(Bytes(5 << 20)), ..view.known_clients(m)[0].clone() };
            view.of_mut(0).clients = Some(Arc::new(Ok(vec![small])));
            view.of_mut(0).log = Some(Arc::new(Ok(log)));
        });
        let finding =
            s.shown.findings().iter().find(|f| f.shown_pane() == Pane::Clients(ClientOrder::Reads)).unwrap();
        assert_eq!(finding.full_line(), finding.line());
    }
}

#[test]
fn esc_keeps_the_member_that_was_selected_after_the_evidence() {
    let mut view = hung();
    add_load(&mut view);
    let mut s = state(&[view]);
    press(&mut s, "G f / m enter esc");
    assert_eq!((s.screen, s.filter()), (Screen::Log, ""));
    press(&mut s, "1 g 2 enter esc esc");
    assert_eq!((s.screen, s.members().position), (Screen::Overview, 0));
}

#[test]
fn filter_of_the_overview_hides_no_column_of_a_member() {
    let mut s = state(&[aws_cluster(3)]);
    press(&mut s, "/ 1 6 1 enter 2");
    assert_eq!((s.members().rows.len(), s.members().position), (3, 1));
}

#[test]
fn load_shows_the_code_of_recent_errors() {
    let mut s = loaded();
    press(&mut s, "3");
    let shown = text(&mut s, 80, 24);
    assert!(shown.contains("50% InvalidArgument") && !shown.contains("Unavailable"), "{shown}");
}

fn loaded_with_names(start: &str) -> State {
    latency::measured(3, 2, |view| {
        for (i, m) in (1..).zip(&mut view.members) {
            m.name = format!("{start}{i}").into();
        }
        view.shorten_names();
        add_load(view);
    })
}

#[test]
fn three_long_names_are_not_cut_at_80_columns() {
    let states = ["plane-7xk2", "ip-10-10-143-21", "k8scontrolplanenode"]
        .map(|start| (start, loaded_with_names(start)));
    for ((start, loaded), key) in iproduct!(&states, ["2", "3"]) {
        let mut s = loaded.clone();
        press(&mut s, key);
        let shown = text(&mut s, 80, 24);
        let panes = shown.lines().skip(4).take(16).join("\n");
        assert!(!panes.contains('…') && !panes.contains(" more"), "{shown}");
        if key == "3" {
            let own = panes.lines().find(|line| line.contains("this etcdtop")).unwrap();
            assert!(own.contains(*start) && panes.contains("50% InvalidArgument"), "{shown}");
        }
    }
}

#[test]
fn cut_rows_of_the_log_keep_their_counts() {
    let mut view = aws_cluster(3);
    add_load(&mut view);
    let mut s = state(&[view]);
    press(&mut s, "4");
    let shown = text(&mut s, 80, 24);
    let has_counts = |row: &String| row.contains('…') && row.ends_with("  12 times, max 1.2 s");
    assert!(super::pane(&shown, "Log").iter().any(has_counts), "{shown}");
}

#[test]
fn members_has_each_group_once_and_no_row_that_says_no() {
    let mut s = loaded();
    press(&mut s, "2");
    let rows = s.signal_rows().rows;
    let groups = rows.iter().map(|signal| s.signals.group_title(signal)).dedup().collect_vec();
    assert!(groups.starts_with(&["unusual", "main"]) && groups.iter().all_unique(), "{groups:?}");
    assert!(rows.iter().all(|signal| signal.name != "suspended"));
}
