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
        let members = shown.lines().filter(|line| line.contains(" 4,000,000,000")).collect_vec();
        assert_eq!(members.len(), count, "{shown}");
        for (line, m) in members.iter().zip(&s.shown.evidence().members) {
            let has_alarm = m.state.is_healthy() && !s.shown.evidence().alarms.is_empty();
            assert!(line.contains(if has_alarm { "✖ " } else { m.state.label() }), "{shown}");
            assert_eq!(line.contains('★'), m.role == Role::Leader, "{shown}");
        }
        assert_eq!([shown.matches("45 MiB  150 MiB").count(), bars(&shown).len()], [count; 2], "{shown}");
        let alarms = pane_words(&shown, "Alarms");
        assert!(
            s.shown.evidence().alarms.iter().all(|alarm| alarms.contains(alarm.kind.as_str())),
            "{shown}"
        );
        for key in ["c compact", "d defrag", "D defrag all"] {
            assert_eq!(
                shown.lines().last().unwrap().contains(key),
                activity != "operation" && !s.shown.verdict().kind.is_incident(),
                "{key}:\n{shown}"
            );
        }
    }
}

#[test]
fn leader_and_hung_member_of_a_large_cluster_are_visible() {
    let shown = text(&mut state(&[with_last_hung(healthy(9))]), 80, 14);
    assert!(shown.contains("m1 ★") && shown.contains("✖ timeout") && shown.contains(" Alarms "), "{shown}");
}

#[test]
fn alarms_pane_says_none_only_with_evidence() {
    for (views, expected) in [
        (vec![healthy(3)], "✓ none"),
        (vec![quorum_lost()], "none reported by the responding members"),
        (vec![healthy(1), with_last_hung(healthy(1))], "unknown: no member responds"),
        (vec![healthy(3), no_space(), no_space(), no_space()], "✖ NOSPACE m2 R recover seen for 2 s"),
        (vec![with_last_hung(with_alarms(healthy(1)))], "✖ CORRUPT m1 ✖ NOSPACE m1"),
    ] {
        let mut s = state(&views);
        let shown = text(&mut s, 120, 40);
        assert_eq!(pane_words(&shown, "Alarms"), expected);
        assert_eq!(pane_words(&text(&mut s, 80, 24), "Alarms").contains('✓'), expected == "✓ none");
    }
}

#[test]
fn bars_have_a_round_scale_with_labels_and_mark_a_quota_within_it() {
    for (sizes, expected, labels, gauge) in [
        ([(1, 1), (1, 1)], [(0, 0), (0, 0)], "0 32 MiB 64 MiB", "■·········  <1%"),
        ([(64, 64), (16, 32)], [(23, 0), (6, 5)], "0 48 MiB 96 MiB", "■·········   3%"),
        ([(45, 1_485), (90, 90)], [(1, 31), (2, 0)], "0 768 MiB 1.5 GiB", "■■■■■■■···  73%"),
        ([(1_024, 4_300), (900, 900)], [(5, 16), (5, 0)], "quota 6 GiB", "■■■■■■■■■■ 210%"),
    ] {
        let shown = text(&mut state(&[sized(&sizes)]), 80, 24);
        assert!(pane_words(&shown, "Storage").starts_with(labels), "{shown}");
        let rows = &pane(&shown, "Storage")[1..];
        let lengths = rows.iter().map(|row| (row.matches('▆').count(), row.matches('▂').count()));
        assert_eq!(lengths.collect_vec(), expected, "{shown}");
        assert!(rows[0].ends_with(gauge), "{shown}");
        assert!(rows.iter().all(|row| row.contains('┃') == labels.contains("quota")), "{shown}");
    }
}

#[test]
fn scale_shrinks_only_for_another_cluster() {
    let other =
        ClusterEvidence::from(ClusterView { cluster_id: Some(ClusterId(1)), ..sized(&[(45, 45)]).view });
    for (view, length) in [(sized(&[(45, 45)]), 1), (other, 24)] {
        let mut s = state(&[sized(&[(45, 900)]), view]);
        let shown = text(&mut s, 80, 24);
        assert_eq!(bars(&shown), [(length, 0)], "{shown}");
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
fn frames_stay_in_place_unless_there_is_an_outage() {
    let frames = |s: &mut State, (width, height)| {
        let shown = text(s, width, height);
        // The steps and the recovery plan take the place of the lowest charts.
        let corners = shown.lines().enumerate().flat_map(|(y, row)| {
            row.chars().enumerate().filter(|(_, c)| "╭╮╰╯├┤".contains(*c)).map(move |(x, _)| (x, y))
        });
        corners.collect_vec()
    };
    for size in [(80, 24), (100, 30), (120, 40), (200, 50)] {
        let expected = frames(&mut aws_state(&[healthy(3)]), size);
        let mut states = vec![latency::slow_disk(), operation::rolling(4_800), operation::rolling(9_000)];
        states.extend([hung(), out_of_reach()].map(|view| aws_state(&[view])));
        for mut s in states {
            assert_eq!(frames(&mut s, size), expected, "{}", text(&mut s, size.0, size.1));
        }
        let with_plan = frames(&mut aws_state(&[healthy(3), no_space()]), size);
        assert!(with_plan.iter().all(|corner| expected.contains(corner)), "{size:?}");
    }
}

#[test]
fn slow_disk_is_in_the_state_and_the_strip_of_its_member_and_in_the_frame_of_its_chart() {
    let mut s = latency::slow_disk();
    let shown = text(&mut s, 120, 40);
    let members = &pane(&shown, "Members")[1..];
    for sign in ["✖ slow disk", "1.0 s ✖", "▇"] {
        assert_eq!(members.iter().positions(|row| row.contains(sign)).collect_vec(), [1], "{shown}");
    }
    let buffer = buffer(&s, 120, 40);
    let color_at = |wanted: &str| {
        let (y, row) = shown.lines().find_position(|row| row.contains(wanted)).unwrap();
        buffer.content[y * 120 + row[..row.find(wanted).unwrap()].chars().count()].fg
    };
    assert_eq!(color_at("╭ WAL fsync"), color_at("✖ slow disk"));
    assert_ne!(color_at("╭ Writes"), color_at("✖ slow disk"));
    let names = ["ip-10-0-143-217  ★", "ip-10-0-161-48     f", "ip-10-0-209-112    f"].map(color_at);
    assert!(names.iter().all_unique() && !names.contains(&color_at("✖ slow disk")), "{names:?}");
    assert_eq!(color_at("ip-10-0-161-48"), names[1], "the sentence in row 2");
}

#[test]
fn full_member_without_the_alarm_has_a_critical_strip_too() {
    let shown = text(&mut state(&[no_space()]), 120, 40);
    let members = &pane(&shown, "Members")[1..];
    assert_eq!(members.iter().positions(|row| row.contains('▇')).collect_vec(), [0, 1, 2], "{shown}");
}

#[test]
fn finding_that_compares_members_changes_no_state() {
    let mut view = sized(&[(45, 45); 3]);
    view.members[2].status.as_mut().unwrap().db_quota = Some(Bytes(1 << 30));
    let mut s = state(&[view]);
    let shown = text(&mut s, 80, 24);
    assert_eq!(s.shown.findings()[0].key.rule, crate::diagnose::RuleId::QuotaSetting);
    assert_eq!(pane_words(&shown, "Members").matches("● ok").count(), 3, "{shown}");
}

#[test]
fn selected_row_of_a_mono_screen_is_bold_and_no_bar_is_reversed() {
    let mut s = state(&[healthy(5)]);
    s.display.style.theme = ThemeName::Mono;
    s.display.size = (80, 24);
    let buffer = buffer(&s, 80, 24);
    let has = |symbol, modifier| {
        buffer.content.iter().any(|c| c.symbol() == symbol && c.modifier.contains(modifier))
    };
    assert_eq!(["▸", "▆"].map(|symbol| has(symbol, Modifier::BOLD)), [true; 2]);
    assert_eq!(["▆", "▂"].map(|symbol| has(symbol, Modifier::REVERSED)), [false; 2]);
}

#[test]
fn history_fills_three_quarters_of_a_chart_after_the_first_minute() {
    let mut s = state(&[]);
    for second in 0..1_000 {
        send_view(&mut s, sized(&[(45, 45)]), second);
        if second >= 60 && second % 31 == 0 {
            let shown = text(&mut s, 80, 24);
            let axis = pane(&shown, "Writes").pop().unwrap();
            assert!(axis.matches('⣀').count() >= 31 * 3 / 4 - 1, "{second}:\n{shown}");
        }
    }
    assert!(text(&mut s, 80, 24).contains("LAST 15 MIN"));
}

#[test]
fn time_axis_stays_where_z_chose_and_grows_again_after_a_full_round() {
    for (keys, title) in [("z z", "LAST 5 MIN"), ("z z z z z z", "LAST 100 S")] {
        let mut s = state(&[healthy(3)]);
        press(&mut s, keys);
        s.shown.diagnoser = state(&vec![healthy(3); 90]).shown.diagnoser;
        assert!(text(&mut s, 120, 40).contains(title), "{keys}:\n{}", text(&mut s, 120, 40));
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
    assert!(shown.contains("0 writes/s") && shown.contains("Writes  0/s"), "{shown}");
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
    for ((name, start), keys) in iproduct!(
        &states,
        ["1", "2", "3", "4", "5", "6", "7", "8", "enter", "c", "d", "D", "s", "R", "?", ":"]
    ) {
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
        let not_after = view.at + Duration::from_hours(100 * 24);
        let certificate = PeerCertificate {
            of_client: None,
            subject: "m1".into(),
            not_before: jiff::Timestamp::UNIX_EPOCH,
            not_after,
            authority: None,
        };
        view.members[0].certificate = Some(certificate);
        let mut s = state(&[view]);
        press(&mut s, "2 enter");
        let screen = text(&mut s, 120, 40);
        assert_eq!(screen.contains("valid for"), is_valid, "{screen}");
    }
}
