//! Which member the charts follow, and what takes their place in an outage.

use std::collections::BTreeSet;

use ratatui::style::Color;

use super::*;
use crate::dashboard::state::dashboard_state::{Background, SymbolSet};
use crate::testing::cluster_without_findings;

/// Five members, of which m1 leads. Each has another db size.
fn five_members() -> State {
    let mut view = cluster_without_findings(5);
    for (mib, m) in (430..).step_by(10).zip(&mut view.members) {
        m.status.as_mut().unwrap().db_size = Some(Bytes(mib << 20));
    }
    let mut s = state(&vec![view; 12]);
    s.display.style.background = Background::Unknown;
    s
}

/// Returns the member and the size in the title of the chart.
fn db_title(s: &mut State) -> String {
    let shown = text(s, 120, 40);
    let (_, title) = shown.split_once("╭ DB size  ").unwrap();
    title.split(" ─").next().unwrap().to_owned()
}

/// Returns the colour of the name in the title, and those of the dots in the chart.
fn db_colors(s: &mut State) -> (Color, BTreeSet<String>) {
    let y =
        text(s, 120, 40).lines().position(|line| line.starts_with("╭ DB size")).unwrap().try_into().unwrap();
    let buffer = buffer(s, 120, 40);
    let cells = Rect::new(9, y + 1, 50, 4).positions().map(|position| &buffer[position]);
    let dots = cells.filter(|cell| ("⠁"..="⣿").contains(&cell.symbol()));
    (buffer[(11, y)].fg, dots.map(|cell| cell.fg.to_string()).collect())
}

#[test]
fn next_member_moves_the_line_and_its_title() {
    let mut s = five_members();
    let mut colors = BTreeSet::new();
    for (number, mib) in (1..=5).zip((430..).step_by(10)) {
        assert_eq!(db_title(&mut s), format!("m{number} {mib} MiB"));
        let (own, mut drawn) = db_colors(&mut s);
        drawn.remove(&Color::Reset.to_string());
        assert_eq!(drawn, BTreeSet::from([own.to_string()]));
        colors.insert(own.to_string());
        press(&mut s, "n");
    }
    assert_eq!(colors.len(), 5);
}

#[test]
fn charts_follow_the_worst_member_or_the_leader_until_the_user_selects_one() {
    let mut view = cluster_without_findings(5);
    let ids = [0, 1, 2, 3, 4].map(|i| view.members[i].id);
    view.leader = ids[3];
    let mut s = state(std::slice::from_ref(&view));
    assert_eq!(s.followed_member(), ids[3]);
    send_view(&mut s, with_state(view, 2, MemberState::Refused, ""), 1);
    assert_eq!(s.followed_member(), ids[2]);
    press(&mut s, "end");
    assert_eq!(s.followed_member(), ids[4]);
}

#[test]
fn title_adds_another_member_that_is_above_a_limit() {
    let mut s = five_members();
    press(&mut s, "n");
    let mut view = ClusterEvidence::clone(s.shown.evidence());
    view.members[3].status.as_mut().unwrap().db_size = Some(Bytes(2_000 << 20));
    send_view(&mut s, view, 1);
    assert_eq!(db_title(&mut s), "m2 440 MiB, m4 1.95 GiB");
}

#[test]
fn ascii_chart_names_the_highest_member() {
    let mut s = five_members();
    s.display.style.symbols = SymbolSet::Ascii;
    assert!(text(&mut s, 120, 40).contains("DB size  m5 470 MiB"));
}

#[test]
fn events_replace_the_lowest_charts_in_an_outage_and_no_other_pane_moves() {
    for (width, height, lowest) in
        [(80, 24, "Writes"), (80, 40, "DB size"), (120, 40, "DB size"), (200, 50, "DB size")]
    {
        let before = text(&mut state(&[healthy(3)]), width, height);
        let during = text(&mut state(&[healthy(3), quorum_lost()]), width, height);
        let row = |shown: &str, title| {
            shown.lines().position(|line| {
                ["╭", "├", "┬", "┼"].iter().any(|corner| line.contains(&format!("{corner} {title} ")))
            })
        };
        assert_eq!([row(&during, "Events"), row(&during, lowest)], [row(&before, lowest), None], "{during}");
        for title in ["Members", "Storage", "Alarms"] {
            assert_eq!(row(&during, title), row(&before, title), "{title}:\n{during}");
        }
    }
}

#[test]
fn bar_has_the_quota_only_if_the_scale_has_it() {
    let marks = |view| {
        pane(&text(&mut state(&[view]), 120, 40), "Storage").iter().filter(|row| row.contains('┃')).count()
    };
    assert_eq!([marks(healthy(3)), marks(no_space())], [0, 3]);
}
