//! What the Overview shows in every state: members, storage, alarms, and the keys that act on them.

mod real_names;

use itertools::{Itertools, iproduct};
use ratatui::style::Modifier;

use super::*;
use crate::dashboard::state::panes::demo::DemoGuide;
use crate::model::RaftIndex;
use crate::model::member::PeerCertificate;
use crate::ops::journal::operation::Operation;
use crate::testing::{running_defrag, sample_coach_view};

/// A cluster with a quota of 2 GiB. Each member has its size in use and its db size, in MiB.
fn sized(sizes: &[(u64, u64)]) -> ClusterEvidence {
    let mut view = healthy(sizes.len());
    for (m, (in_use, size)) in view.members.iter_mut().zip(sizes) {
        let status = m.status.as_mut().unwrap();
        status.db_size_in_use = Some(Bytes(in_use << 20));
        status.db_size = Some(Bytes(size << 20));
    }
    view
}

/// The cells in use and the reclaimable cells of each bar.
fn bars(shown: &str) -> Vec<(usize, usize)> {
    let rows = shown
        .lines()
        .filter(|line| line.contains('▆') && line.contains(" MiB") && !line.contains("▆ in use"));
    rows.map(|line| (line.matches('▆').count(), line.matches('▂').count())).collect()
}

fn with_alarms(mut evidence: ClusterEvidence) -> ClusterEvidence {
    let alarms = iproduct!(&evidence.members, [AlarmKind::NoSpace, AlarmKind::Corrupt]);
    evidence.alarms = alarms.map(|(m, kind)| Alarm { member: m.id.unwrap(), kind }).collect();
    evidence
}

fn with_last_hung(evidence: ClusterEvidence) -> ClusterEvidence {
    let last = evidence.members.len() - 1;
    with_state(evidence, last, MemberState::Hung, "accepts TCP, no response for 4 s")
}

#[test]
fn members_storage_and_alarms_are_visible_at_80x24_in_every_state() {
    let faults: [fn(ClusterEvidence) -> ClusterEvidence; 4] =
        [|view| view, with_last_hung, with_alarms, |view| with_last_hung(with_alarms(view))];
    let names = ["m", "ip-10-20-130-14.eu-central-1.compute-"];
    for (count, fault, name, activity) in iproduct!([1, 3, 5], faults, names, ["none", "operation", "coach"])
    {
        let mut view = sized(&vec![(45, 150); count]);
        for (i, m) in view.members.iter_mut().enumerate() {
            m.name = format!("{name}{i}").into();
            m.status.as_mut().unwrap().raft_index = RaftIndex(4_000_000_000);
        }
        let mut s = state(&[view.clone(), fault(view)]);
        match activity {
            "operation" => {
                s.shown.operations.operation = Some(Operation::new(running_defrag().plan, s.shown.data_time));
            }
            "coach" => s.shown.coach = Some(Box::new(sample_coach_view())),
            _ => {}
        }
        let shown = text(&mut s, 80, 24);
        let members = shown.lines().filter(|line| line.contains("  4,000,000,000")).collect_vec();
        assert_eq!(members.len(), count, "{shown}");
        for (line, m) in members.iter().zip(&s.shown.view.members) {
            assert!(line.contains(m.state.label()), "{shown}");
            assert_eq!(line.contains('★'), m.role == Role::Leader, "{shown}");
        }
        assert_eq!(shown.matches("45 MiB  150 MiB  ▆").count(), count, "{shown}");
        let (_, alarms) = shown.split_once("\n ALARMS").unwrap_or_else(|| panic!("{shown}"));
        assert!(
            s.shown.view.alarms.iter().all(|alarm| alarms.contains(&format!("✖ {}  ", alarm.kind))),
            "{shown}"
        );
        for key in ["c compact", "d defrag", "D defrag all"] {
            assert_eq!(
                shown.lines().last().unwrap().contains(key),
                activity != "operation" && !s.shown.verdict.kind.is_incident(),
                "{key}:\n{shown}"
            );
        }
    }
}

#[test]
fn leader_and_hung_member_of_a_large_cluster_are_visible() {
    let shown = text(&mut state(&[with_last_hung(healthy(9))]), 80, 14);
    assert!(shown.contains("m1 ★") && shown.contains("✖ hung") && shown.contains("ALARMS"), "{shown}");
}

#[test]
fn alarms_pane_says_none_only_with_evidence() {
    for (views, expected) in [
        (vec![healthy(3)], "none"),
        (vec![quorum_lost()], "none reported by the responding members"),
        (vec![healthy(1), with_last_hung(healthy(1))], "unknown: no member responds"),
        (vec![healthy(3), no_space(), no_space(), no_space()], "✖ NOSPACE m2 seen for 2 s R recover"),
        (vec![with_last_hung(with_alarms(healthy(1)))], "✖ CORRUPT m1 last known state H hash check"),
    ] {
        let shown = text(&mut state(&views), 80, 24);
        let pane = shown.lines().find_map(|line| line.strip_prefix(" ALARMS")).unwrap();
        assert_eq!(pane.split_whitespace().join(" "), expected);
    }
}

#[test]
fn scale_is_the_quota_halved_while_the_largest_db_fits() {
    for (sizes, scale, expected, share) in [
        ([(0, 1), (0, 1)], "64 MiB", [(0, 1), (0, 1)], "············  <1%"),
        ([(64, 64), (16, 32)], "64 MiB", [(32, 0), (8, 8)], "············   3%"),
        ([(65, 65), (16, 32)], "128 MiB", [(16, 0), (4, 4)], "············   3%"),
        ([(45, 1_485), (45, 45)], "2 GiB", [(1, 21), (1, 0)], "▇▇▇▇▇▇▇▇▇···  73%"),
        ([(1_024, 4_300), (1_024, 1_024)], "2 GiB", [(15, 15), (15, 0)], "▇▇▇▇▇▇▇▇▇▇▇▇ 210%"),
    ] {
        let shown = text(&mut state(&[sized(&sizes)]), 80, 24);
        assert!(shown.contains(&format!(" {scale}  OF QUOTA 2 GiB\n")) && shown.contains(share), "{shown}");
        let rows = shown.lines().skip_while(|line| !line.starts_with(" STORAGE")).skip(1).take(2);
        let lengths = rows.map(|line| (line.matches('▆').count(), line.matches('▂').count())).collect_vec();
        assert_eq!(lengths, expected, "{shown}");
    }
}

#[test]
fn scale_shrinks_only_for_another_cluster() {
    let other =
        ClusterEvidence::from(ClusterView { cluster_id: Some(ClusterId(1)), ..sized(&[(45, 45)]).view });
    for (view, scale) in [(sized(&[(45, 45)]), " 1 GiB  OF QUOTA"), (other, " 64 MiB  OF QUOTA")] {
        let shown = text(&mut state(&[sized(&[(45, 900)]), view]), 80, 24);
        assert!(shown.contains(scale), "{shown}");
    }
}

#[test]
fn bars_keep_their_length_when_the_result_is_closed() {
    let mut s = operation::rolling(9_000);
    let with_result = bars(&text(&mut s, 80, 24));
    press(&mut s, "esc");
    assert_eq!((bars(&text(&mut s, 80, 24)), with_result.len()), (with_result, 3));
}

#[test]
fn defragmented_members_have_short_bars_and_the_scale_stays() {
    let [before, during, after] = [100, 4_800, 9_000]
        .map(|ms| bars(&text(&mut operation::rolling(ms), 80, 24)).into_iter().sorted().collect_vec());
    let short = (before[0].0, 0);
    assert!(!before.contains(&short), "{before:?}");
    assert_eq!(during, [short, before[1], before[2]]);
    assert_eq!(after, [short; 3]);
}

#[test]
fn bar_of_a_reversed_row_is_not_reversed() {
    let mut s = state(&[healthy(3)]);
    s.display.style.theme = ThemeName::Mono;
    let buffer = buffer(&s, 80, 24);
    let is_reversed = |symbol| {
        buffer.content.iter().any(|c| c.symbol() == symbol && c.modifier.contains(Modifier::REVERSED))
    };
    assert_eq!(["▸", "▆", "▂"].map(is_reversed), [true, false, false]);
}

#[test]
fn time_axis_grows_with_the_history() {
    let (mut s, mut sent) = (state(&[]), 0);
    for (seconds, title, min_columns) in
        [(30, "1 MIN", 28), (90, "2 MIN", 43), (150, "5 MIN", 28), (450, "15 MIN", 28), (1_000, "15 MIN", 55)]
    {
        for second in sent..seconds {
            send_view(&mut s, sized(&[(45, 45)]), second);
        }
        sent = seconds;
        let shown = text(&mut s, 80, 24);
        assert!(shown.contains(&format!("LAST {title}")), "{shown}");
        assert!(shown.lines().any(|line| line.matches('⣀').count() >= min_columns), "{shown}");
    }
}

#[test]
fn time_axis_stays_where_z_chose_and_grows_again_after_a_full_round() {
    for (keys, title) in [("z z", "LAST 5 MIN"), ("z z z z z z", "LAST 2 MIN")] {
        let mut s = state(&[healthy(3)]);
        press(&mut s, keys);
        s.shown.diagnoser = state(&vec![healthy(3); 90]).shown.diagnoser;
        assert!(text(&mut s, 120, 40).contains(title), "{keys}");
    }
}

#[test]
fn bars_keep_a_legend_and_their_scale_with_a_filter_and_with_long_names() {
    let mut long = healthy(3);
    long.members[0].name = "k8s-control-plane-1".into();
    for (view, keys) in [(healthy(3), "/ m 1 enter"), (long, "")] {
        let mut s = state(&[view]);
        press(&mut s, keys);
        let shown = text(&mut s, 80, 24);
        assert!(shown.contains("▂ reclaimable") && shown.contains(" 2 GiB  "), "{shown}");
    }
}

#[test]
fn writes_have_a_value_after_a_few_seconds() {
    let shown = text(&mut state(&vec![sized(&[(45, 45)]); 7]), 80, 24);
    assert!(shown.contains("0 writes/s") && shown.contains("0 now"), "{shown}");
}

#[test]
fn footer_names_the_member_that_d_defragments() {
    let mut s = state(&[healthy(3)]);
    press(&mut s, "j");
    assert!(text(&mut s, 80, 24).contains("  d defrag m2  "));
}

#[test]
fn no_sentence_is_cut_at_80_columns() {
    let mut cut = Vec::new();
    let cut_at_end = |line: &str| line.ends_with('…') || line.contains("… ");
    let states = FIXTURES.iter().map(|(name, views)| (*name, state(&views()))).collect_vec();
    for ((name, start), keys) in
        iproduct!(&states, ["1", "2", "3", "4", "5", "6", "7", "enter", "c", "d", "D", "s", "R", "?", ":"])
    {
        let mut s = start.clone();
        press(&mut s, keys);
        let shown = text(&mut s, 80, 24);
        // The Log screen has the whole text of the selected row below its list.
        let lines = shown.lines().filter(|line| keys != "4" || !line.contains("  etcdtop "));
        for line in lines.filter(|line| *name != "hostile" && cut_at_end(line)) {
            cut.push(format!("{name}, {keys}: {line}"));
        }
    }
    assert!(cut.is_empty(), "{cut:#?}");
}

#[test]
fn demo_advises_a_compaction_only_while_all_members_are_healthy() {
    let refused = with_state(healthy(3), 1, MemberState::Refused, "nothing listens on 10.0.0.2:2379");
    for (mut view, is_advised) in [(healthy(3), true), (hung(), false), (refused, false)] {
        for status in view.members.iter_mut().filter_map(|m| m.status.as_mut()) {
            status.db_size = Some(Bytes(400 << 20));
            status.db_size_in_use = Some(Bytes(40 << 20));
        }
        let mut s = state(&[]);
        s.session.demo = Some(DemoGuide::new(None));
        update(&mut s, Message::Recorded(RecordingEntry::View(Arc::new(view))));
        let screen = text(&mut s, 120, 40);
        assert!(screen.contains("of the db size is reclaimable"), "{screen}");
        assert_eq!(screen.contains("compact first"), is_advised, "{screen}");
    }
}

#[test]
fn earlier_certificate_is_not_called_valid_after_a_failed_handshake() {
    let failed = with_state(healthy(3), 0, MemberState::Tls, "the server's certificate has expired");
    for (mut view, is_valid) in [(healthy(3), true), (failed, false)] {
        let not_after = view.at + Duration::from_secs(100 * 86_400);
        let certificate =
            PeerCertificate { subject: "m1".into(), not_before: None, not_after, authority: None };
        view.members[0].certificate = Some(certificate);
        let mut s = state(&[view]);
        press(&mut s, "2 enter");
        let screen = text(&mut s, 120, 40);
        assert_eq!(screen.contains("valid for"), is_valid, "{screen}");
    }
}
