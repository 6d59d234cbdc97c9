//! Rules that need a history.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use super::findings_after;
use crate::advice::next_step::Action;
use crate::diagnose::history::ClusterHistory;
use crate::diagnose::{Finding, LatestSnapshot, Sources};
use crate::model::cluster::hashes::{HashCheck, MemberHash};
use crate::model::metrics::Histogram;
use crate::model::{Alarm, AlarmKind, Bytes, ClusterEvidence, MemberState, RaftIndex, Revision, Severity};
use crate::testing::{healthy, test_time, with_state, with_time};

pub(super) fn at(seconds: i64) -> Timestamp {
    test_time().checked_add(SignedDuration::from_secs(seconds)).unwrap()
}

/// Three healthy members, seen every `step` seconds. `change` modifies the view at each time.
pub(super) fn history_of(
    seconds: i64,
    step: i64,
    change: impl FnMut(i64, &mut ClusterEvidence),
) -> (ClusterEvidence, ClusterHistory) {
    let mut history = ClusterHistory::default();
    let view = extend_history(&mut history, (0..=seconds).step_by(usize::try_from(step).unwrap()), change);
    (view, history)
}

/// Adds a view for each of the seconds, and returns the last one.
pub(super) fn extend_history(
    history: &mut ClusterHistory,
    seconds: impl Iterator<Item = i64>,
    mut change: impl FnMut(i64, &mut ClusterEvidence),
) -> ClusterEvidence {
    let unchanged = healthy(3);
    let mut view = unchanged.clone();
    for s in seconds {
        view.clone_from(&unchanged);
        view.at = at(s);
        for m in &mut view.members {
            m.status_at = Some(at(s));
            m.metrics_at = Some(at(s));
            m.metrics = None;
            m.metrics_mut().compact_revision = Some(Revision(1_280_000));
            let status = m.status.as_mut().unwrap();
            status.db_size = Some(Bytes(300 << 20));
            status.db_size_in_use = Some(Bytes(281 << 20));
        }
        change(s, &mut view);
        history.push(&view);
    }
    view
}

pub(super) fn found((view, history): &(ClusterEvidence, ClusterHistory)) -> Vec<Finding> {
    findings_after(view, history, Sources::default())
}

/// `rule` can also be the name of a signal.
pub(super) fn severities(found: &[Finding], rule: &str) -> Vec<Severity> {
    let has_name = |f: &&Finding| {
        f.key.rule.as_str() == rule
            || f.key.subject.as_deref().and_then(|s| s.split(' ').next()) == Some(rule)
    };
    found.iter().filter(has_name).map(|f| f.severity).collect()
}

/// A histogram with `count` equal observations.
pub(super) fn always(took: Duration, count: u64) -> Histogram {
    let bounds = [0.005, 0.02, 0.1, 0.3, 0.6, 1.2, f64::INFINITY];
    let buckets = bounds.map(|le| (le, if took.as_secs_f64() <= le { count } else { 0 })).to_vec();
    Histogram { buckets }
}

pub(super) const fn ms(n: u64) -> Duration {
    Duration::from_millis(n)
}

#[test]
fn healthy_history_has_no_finding() {
    let calm = history_of(900, 5, |s, view| {
        let first = view.members[0].id.unwrap();
        let m = view.members[1].metrics_mut();
        let count = s.unsigned_abs() * 10;
        m.wal_fsync = Some(always(ms(4), count));
        m.backend_commit = Some(always(ms(15), count));
        m.peer_rtt = vec![(first, always(ms(4), count / 300))];
        m.proposals_failed = Some(3);
        m.send_failures = vec![(first, 90)];
    });
    assert_eq!(found(&calm), []);
}

#[test]
fn failed_proposals_are_reported_above_a_rate_and_until_they_stop() {
    for (rate, failing_for, now, expected) in [
        (5, 900, 900, vec![]),
        (6, 900, 900, vec![Severity::Warning]),
        (100, 120, 120, vec![Severity::Warning]),
        (100, 120, 145, vec![Severity::Warning]),
        (100, 120, 150, vec![]),
    ] {
        let history = history_of(now, 5, |s, view| {
            view.members[0].metrics_mut().proposals_failed = Some(rate * s.min(failing_for).unsigned_abs());
        });
        assert_eq!(severities(&found(&history), "failed_proposals"), expected, "{rate}/s, at {now} s");
    }
}

#[test]
fn four_leader_changes_are_a_warning() {
    for (changes, expected) in [(1, vec![]), (3, vec![]), (4, vec![Severity::Warning])] {
        let counted = history_of(450, 5, |s, view| {
            let m = view.members[2].metrics_mut();
            m.leader_changes = Some(7 + u64::try_from(s / 100).unwrap().min(changes));
        });
        assert_eq!(severities(&found(&counted), "leader_changes"), expected, "counted {changes}");
    }
}

#[test]
fn quota_forecast_needs_ten_minutes_of_data() {
    // Quota 2 GiB, 300 MiB used, 10 MiB more per minute: full in about three hours.
    let rule = "quota_soon";
    assert_eq!(severities(&found(&growing(9, 10 << 20)), rule), []);
    let found_at_20 = found(&growing(20, 10 << 20));
    assert_eq!(severities(&found_at_20, rule), [Severity::Warning], "{found_at_20:#?}");
    let line = found_at_20.iter().find(|f| f.key.rule.as_str() == rule).unwrap().line();
    assert!(line.contains("2 h") && line.contains("10 MiB"), "{line}");
    assert_eq!(severities(&found(&growing(20, 1 << 20)), rule), [], "full in a day is not soon");
    assert_eq!(severities(&found(&growing(20, 0)), rule), []);
    let ((mut view, mut history), jump) = (growing(20, 10 << 20), jiff::SignedDuration::from_hours(2));
    history.set_clock(jump);
    view.at += jump;
    assert_eq!(severities(&found(&(view, history)), rule), [Severity::Warning], "the clock was set");
}

pub(super) fn growing(minutes: i64, per_minute: u64) -> (ClusterEvidence, ClusterHistory) {
    history_of(minutes * 60, 15, move |s, view| {
        for m in &mut view.members {
            let status = m.status.as_mut().unwrap();
            let size = (300 << 20) + per_minute * s.unsigned_abs() / 60;
            status.db_size = Some(Bytes(size));
            status.db_size_in_use = Some(Bytes(size - (9 << 20)));
        }
    })
}

#[test]
fn defragmentation_restarts_the_forecast() {
    let history = history_of(40 * 60, 15, |s, view| {
        for m in &mut view.members {
            // 30 MiB more per minute for 35 min, then a defragmentation. Older samples do not count.
            let size = if s < 35 * 60 { (300 << 20) + (s.unsigned_abs() << 19) } else { 200 << 20 };
            m.status.as_mut().unwrap().db_size = Some(Bytes(size));
        }
    });
    assert_eq!(severities(&found(&history), "quota_soon"), []);
}

#[test]
fn trend_and_forecast_start_again_after_a_defragmentation() {
    const MIB: u64 = 1 << 20;
    // 1,500 MiB for half an hour, then 300 MiB, then 50 MiB more per minute.
    let regrows = |minutes: i64| {
        history_of(minutes * 60, 15, |s, view| {
            for m in &mut view.members {
                let after = (s - 30 * 60).unsigned_abs() * 50 * MIB / 60;
                let size = if s < 30 * 60 { 1_500 * MIB } else { 300 * MIB + after };
                let status = m.status.as_mut().unwrap();
                status.db_size = Some(Bytes(size));
                status.db_quota = Some(Bytes(8 << 30));
                status.db_size_in_use = Some(Bytes(size - MIB));
            }
        })
    };
    for (minutes, expected, mib_per_minute) in
        [(33, &[][..], None), (38, &[], Some(50.0)), (50, &[Severity::Warning], Some(50.0))]
    {
        let cluster = regrows(minutes);
        assert_eq!(severities(&found(&cluster), "quota_soon"), expected, "{minutes}");
        let trend =
            cluster.1.trend(cluster.0.members[0].id.unwrap(), crate::diagnose::signals::names::DB_SIZE);
        assert_eq!(
            trend.map(|rate| (rate * 60.0 / Bytes(MIB).as_f64()).round()),
            mib_per_minute,
            "{minutes}"
        );
    }
}

#[test]
fn many_revisions_without_compaction_are_a_warning() {
    let piling = |minutes: i64| {
        history_of(minutes * 60, 15, |s, view| {
            view.revision = Some(Revision(200_000 + s));
            for m in &mut view.members {
                m.status.as_mut().unwrap().revision = Revision(200_000 + s);
                m.metrics_mut().compact_revision = Some(Revision(5_000));
            }
        })
    };
    assert_eq!(severities(&found(&piling(9)), "revisions_pile_up"), [Severity::Note]);
    let long = found(&piling(90));
    assert_eq!(severities(&long, "revisions_pile_up"), [Severity::Warning]);
    assert!(long[0].all_evidence().iter().any(|e| e.contains("1 h 30 min")), "{long:#?}");
    // Kubernetes compacts every 5 min. With many writes, many revisions are normal.
    let compacted = history_of(15 * 60, 15, |s, view| {
        let compacted = 50_000 * (1 + s / 300);
        view.revision = Some(Revision(compacted + 150_000));
        for m in &mut view.members {
            m.metrics_mut().compact_revision = Some(Revision(compacted));
        }
    });
    assert_eq!(found(&compacted), []);
    // Without `/metrics`, compactions are unknown.
    let (mut view, history) = piling(9);
    view.at = at(3 * 3600);
    assert_eq!(severities(&findings_after(&view, &history, Sources::default()), "revisions_pile_up"), []);
}

/// With `--auto-compaction-retention=1h`, etcd compacts every hour.
#[test]
fn hourly_compaction_gives_no_revision_finding() {
    let hourly = |seconds: i64, tell: bool| {
        history_of(seconds, 30, move |s, view| {
            // The last compaction was 50 min before the end.
            let last = seconds - 50 * 60;
            view.revision = Some(Revision(500_000 + s));
            for m in &mut view.members {
                let metrics = m.metrics_mut();
                metrics.compact_revision = Some(Revision(if s < last { 5_000 } else { 200_000 }));
                metrics.compacted_at = tell.then(|| at(last));
            }
        })
    };
    assert_eq!(found(&hourly(110 * 60, false)), [], "it was seen");
    assert_eq!(found(&hourly(0, true)), [], "the members tell it at the first look");
}

#[test]
fn current_snapshot_without_a_recent_drill_is_a_finding() {
    let (view, history) = history_of(0, 1, |_, _| {});
    let days = |n: u64| Duration::from_secs(n * 86_400);
    for (age, drill_age, count) in [(0, None, 1), (0, Some(31), 1), (0, Some(29), 0), (2, None, 0)] {
        let backup = LatestSnapshot::Taken { age: days(age), verified: true, drill_age: drill_age.map(days) };
        let found = findings_after(&view, &history, Sources { backup, ..Sources::default() });
        assert_eq!(severities(&found, "drill").len(), count, "{backup:?}");
    }
}

#[test]
fn chosen_age_and_a_damaged_snapshot_give_warnings() {
    let (view, history) = history_of(0, 1, |_, _| {});
    let hours = |n: u64| Duration::from_secs(n * 3_600);
    let taken = |age| LatestSnapshot::Taken { age: hours(age), verified: true, drill_age: Some(hours(1)) };
    for (backup, limit, damaged, warnings) in [
        (taken(3), Some(2), None, 1),
        (taken(1), Some(2), None, 0),
        (taken(100), Some(200), None, 0),
        (LatestSnapshot::AgeOnly { age: hours(3) }, Some(2), None, 1),
        (LatestSnapshot::None, Some(2), None, 1),
        (LatestSnapshot::Unknown, Some(2), None, 1),
        (taken(1), None, Some("a.db"), 1),
    ] {
        let damaged_backup = damaged.map(std::path::Path::new);
        let sources =
            Sources { backup, max_backup_age: limit.map(hours), damaged_backup, ..Sources::default() };
        let found = findings_after(&view, &history, sources);
        let severities: Vec<_> = found.iter().map(|f| f.severity).collect();
        assert_eq!(severities, vec![Severity::Warning; warnings], "{sources:?}");
    }
}

#[test]
fn old_unverified_and_missing_snapshots_are_findings() {
    let (view, history) = history_of(0, 1, |_, _| {});
    let hours = |n: u64| Duration::from_secs(n * 3_600);
    for (backup, action) in [
        (LatestSnapshot::Unknown, None),
        (LatestSnapshot::None, Some(Action::SaveSnapshot)),
        (LatestSnapshot::Taken { age: hours(25), verified: true, drill_age: Some(hours(1)) }, None),
        (
            LatestSnapshot::Taken { age: hours(27), verified: true, drill_age: None },
            Some(Action::SaveSnapshot),
        ),
        (
            LatestSnapshot::Taken { age: hours(1), verified: false, drill_age: None },
            Some(Action::VerifySnapshot(None)),
        ),
    ] {
        let found = findings_after(&view, &history, Sources { backup, ..Sources::default() });
        let expected = Vec::from_iter(action.as_ref().map(|_| Severity::Note));
        assert_eq!(severities(&found, "no_backup"), expected, "{backup:?}");
        assert_eq!(found.first().and_then(|f| f.next.action()), action.as_ref());
    }
}

#[test]
fn different_data_is_critical_and_names_the_member() {
    let (evidence, history) = history_of(0, 1, |_, _| {});
    let answer = |i: usize, hash| MemberHash {
        member: evidence.members[i].id.unwrap(),
        name: evidence.members[i].label(),
        hash: Some(hash),
        compact_revision: Some(Revision(3)),
        problem: None,
    };
    let check = |evidence: &ClusterEvidence, hashes: [u32; 3]| {
        let answers = hashes.into_iter().enumerate().map(|(i, hash)| answer(i, hash)).collect();
        let hashes = HashCheck { revision: Revision(9), at: test_time(), answers };
        findings_after(evidence, &history, Sources { hashes: Some(&hashes), ..Sources::default() })
    };
    assert_eq!(check(&evidence, [7, 7, 7]), []);
    let found = check(&evidence, [7, 8, 7]);
    assert_eq!(severities(&found, "data_differs"), [Severity::Critical]);
    assert_eq!(
        (found[0].key.member, found[0].all_evidence().len()),
        (evidence.members[1].id, 4),
        "{found:#?}"
    );
    assert!(found[0].line().contains("m2"), "{found:#?}");
    let mut corrupt = evidence.clone();
    corrupt.alarms.push(Alarm { member: evidence.members[1].id.unwrap(), kind: AlarmKind::Corrupt });
    let advises_disarm = |revision, seconds, hashes| {
        let mut evidence = with_time(corrupt.clone(), at(seconds));
        evidence.revision = Some(Revision(revision));
        check(&evidence, hashes).iter().any(|f| f.next.action() == Some(&Action::Disarm))
    };
    assert!(advises_disarm(9, 1, [7, 7, 7]) && !advises_disarm(9, 1, [7, 8, 7]));
    assert!(!advises_disarm(10, 1, [7, 7, 7]) && !advises_disarm(9, 600, [7, 7, 7]), "the check is old");
    // The finding disappears only if the member with different data is replaced.
    for (replaced, expected) in [(1, vec![]), (2, vec![Severity::Critical])] {
        let mut later = evidence.clone();
        later.members[replaced].id = Some(crate::model::MemberId(77));
        assert_eq!(severities(&check(&later, [7, 8, 7]), "data_differs"), expected, "replaced: {replaced}");
    }
}

#[test]
fn idle_applied_index_is_not_a_lag() {
    let history = history_of(60, 1, |_, view| {
        for m in &mut view.members {
            let s = m.status.as_mut().unwrap();
            s.raft_index = RaftIndex(9);
            s.raft_applied_index = RaftIndex(9);
        }
    });
    assert_eq!(severities(&found(&history), "lag"), []);
}

#[test]
fn repeated_slow_responses_are_a_finding_and_a_single_one_is_not() {
    let late = |every: i64| {
        history_of(60, 1, move |s, view| {
            let took = if s > 0 && s % every == 0 { ms(700) } else { ms(2) };
            view.members[0].latency = Some(took);
        })
    };
    let slow = found(&late(6));
    assert_eq!(severities(&slow, "response_time"), [Severity::Warning], "{slow:#?}");

    assert_eq!(severities(&found(&late(50)), "response_time"), []);
}

#[test]
fn another_failed_member_does_not_change_existing_findings() {
    let (view, history) = history_of(1, 1, |_, _| {});
    let dead = |count: usize| {
        let refused =
            |view, i| with_state(view, i, MemberState::Refused, &format!("nothing listens on 10.0.0.{i}"));
        let view = (0..count).fold(view.clone(), refused);
        let found = findings_after(&view, &history, Sources::default());
        let of = found
            .iter()
            .flat_map(crate::diagnose::Finding::parts)
            .filter(|f| f.key.rule.as_str() == "member_not_serving");
        of.map(|f| (f.key.member, f.line())).collect::<Vec<_>>()
    };
    let (two, three) = (dead(2), dead(3));
    assert_eq!(two[..], three[..2], "a third one changes nothing of the two");
    assert!(three[2].1.ends_with("10.0.0.2"), "{three:?}");
}
