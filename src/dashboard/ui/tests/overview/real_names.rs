//! Every screen and dialog with the names of real clusters, and with few and many findings.

use itertools::{Itertools, iproduct};

use super::super::{no_space, pane, press, state, text};
use crate::advice::change::Change;
use crate::dashboard::state::State;
use crate::diagnose::{Finding, RuleId};
use crate::model::{ClusterEvidence, Severity, VerdictKind};
use crate::model::{Part, Sentence};
use crate::testing::{AWS_NAMES, cluster_without_findings, healthy, with_names};

const SIZES: [(u16, u16); 3] = [(80, 24), (120, 40), (200, 50)];

/// The full and the short names on AWS, with Cluster API, with k3s, and in a `StatefulSet`.
const CLUSTERS: [(&[&str], [&str; 3]); 4] = [
    (&AWS_NAMES, ["ip-10-0-143-217", "ip-10-0-161-48", "ip-10-0-209-112"]),
    (
        &["prod-eu1-control-plane-7xk2p", "prod-eu1-control-plane-b9q4z", "prod-eu1-control-plane-w5m8d"],
        ["plane-7xk2p", "plane-b9q4z", "plane-w5m8d"],
    ),
    (
        &["k3s-server-1-1a2b3c4d", "k3s-server-2-5e6f7a8b", "k3s-server-3-9c0d1e2f"],
        ["server-1-1a2b3c4d", "server-2-5e6f7a8b", "server-3-9c0d1e2f"],
    ),
    (
        &["milvus-production-etcd-0", "milvus-production-etcd-1", "milvus-production-etcd-2"],
        ["etcd-0", "etcd-1", "etcd-2"],
    ),
];

/// The keys of each screen and dialog, and the members that it must name.
const SCREENS: [(&str, &[usize]); 21] = [
    ("1", &[0, 1, 2]),
    ("2", &[0, 1, 2]),
    ("3", &[0, 1, 2]),
    ("4", &[0]),
    ("5", &[]),
    ("6", &[]),
    ("7", &[0, 1, 2]),
    ("e", &[]),
    ("?", &[]),
    (":", &[]),
    ("6 c", &[]),
    ("6 d", &[0]),
    ("6 D", &[0, 1, 2]),
    ("6 s", &[]),
    ("j 6 L", &[1]),
    ("j 6 m", &[1]),
    ("j 6 m 4 enter", &[1]),
    ("j 6 m 5 enter", &[1]),
    ("6 H", &[0, 1, 2]),
    ("6 a", &[]),
    ("6 R", &[]),
];

fn with_findings(evidence: &ClusterEvidence, count: usize, severity: Severity) -> State {
    let mut s = state(&[evidence.clone(), evidence.clone()]);
    for number in 0..count {
        let place = Part::place(s.shown.evidence(), &s.shown.evidence().members[..=number % 3]);
        let line = Sentence::from(format!("problem {number:02} lasts")).with(place);
        let mut finding = Finding::example(severity, line, Change::new("repair it").measured(), &[]);
        finding.key.rule = RuleId::UnusualSignal;
        finding.key.subject = Some(number.to_string());
        s.shown.diagnosis.findings_mut().push(finding);
    }
    if count > 0 && severity == Severity::Warning && !s.shown.verdict().kind.is_incident() {
        *s.shown.diagnosis.verdict_mut() =
            crate::testing::test_verdict(VerdictKind::Warning, s.shown.findings()[0].line());
    }
    s
}

#[test]
fn each_screen_has_whole_short_names_and_no_other_form() {
    // Names are cut first on a small terminal. Larger ones have more panes.
    let cases = [(0, SIZES[0]), (12, SIZES[0]), (1, SIZES[1]), (12, SIZES[2])];
    for ((full, short), (count, (width, height))) in iproduct!(CLUSTERS, cases) {
        let [with_alarm, without_alarm] = [no_space(), cluster_without_findings(3)]
            .map(|view| with_findings(&with_names(view, full), count, Severity::Warning));
        for (keys, named) in SCREENS {
            let mut s = if keys.ends_with(['R', 'a']) { with_alarm.clone() } else { without_alarm.clone() };
            press(&mut s, keys);
            assert_eq!(s.overlay.is_some(), keys.parse::<u8>().is_err(), "{keys}");
            let shown = text(&mut s, width, height);
            let words = shown.split(|c: char| !c.is_ascii_alphanumeric() && c != '-').collect_vec();
            // A heading can take two rows.
            let is_wrapped = |name: &str| {
                let parts = name.split_at(name.rfind('-').unwrap() + 1);
                matches!(keys, "2" | "3") && words.contains(&parts.0) && words.contains(&parts.1)
            };
            let is_named = |i: &usize| words.contains(&short[*i]) || is_wrapped(short[*i]);
            assert!(named.iter().all(is_named), "{keys}:\n{shown}");
            // A change of the members needs the full name.
            assert!(keys.contains("m ") || !full.iter().any(|name| shown.contains(name)), "{keys}:\n{shown}");
            let mut cut_words = shown.split_whitespace().filter(|word| word.contains('…'));
            assert!(!cut_words.any(|word| word.starts_with(&short[0][..5])), "{keys}:\n{shown}");
        }
    }
}

#[test]
fn findings_move_no_table_and_fill_their_pane() {
    for ((full, _), (width, height)) in iproduct!(CLUSTERS, SIZES) {
        let view = with_names(cluster_without_findings(3), full);
        let [none, one, many] =
            [0, 1, 12].map(|count| text(&mut with_findings(&view, count, Severity::Warning), width, height));
        for shown in [&one, &many] {
            for title in ["Storage", "Alarms"] {
                assert_eq!(pane(shown, title), pane(&none, title));
            }
            assert!(shown.lines().nth(1).unwrap().contains("problem 00"), "{shown}");
            assert_eq!(shown.matches("repair it").count(), 1, "{shown}");
            assert!(shown.contains(" Writes ") && shown.contains(" WAL fsync "), "{shown}");
        }
        assert!(pane(&many, "Findings").iter().all(|row| row.contains(" lasts on ")), "{many}");
        assert!(many.contains("e all 12"), "{many}");
        if full == AWS_NAMES {
            insta::assert_snapshot!(format!("many_findings_{width}x{height}"), many);
        }
    }
}

#[test]
fn notes_push_out_no_chart() {
    for members in [3, 5] {
        let view = with_names(cluster_without_findings(members), &AWS_NAMES);
        let mut states = [0, 12].map(|count| with_findings(&view, count, Severity::Note));
        for height in 20..=50 {
            let [none, many] = states.each_mut().map(|s| text(s, 120, height));
            for chart in [" Writes ", " WAL fsync ", " DB size ", "━"] {
                assert_eq!(many.contains(chart), none.contains(chart), "{none}{many}");
            }
        }
    }
}

#[test]
fn storage_has_whole_names_and_the_quota_at_each_width() {
    for name in ["default", "etcd-server-1"] {
        let mut s = state(&[with_names(healthy(1), &[name])]);
        for (width, height) in iproduct!(80..=125, [30, 40]) {
            let rows = pane(&text(&mut s, width, height), "Storage");
            assert!(rows[1].contains(name) && rows[1].contains('%'), "{width}x{height}: {rows:#?}");
        }
    }
}
