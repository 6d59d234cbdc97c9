//! A finding stays as long as its cause, and a normal cluster has none.

use super::history::{at, found, history_of, severities};
use crate::model::metrics::{GrpcMethod, MethodStats};
use crate::model::{Alarm, AlarmKind, Bytes, MemberState, Revision, Severity};

const HOUR: i64 = 3_600;

/// Kubernetes compacts every 5 min. After that less of the file is in use, and then more with every write.
#[test]
fn fragmentation_does_not_flap_with_compactions_and_ends_with_the_defragmentation() {
    let cluster = |seconds: i64, defragmented: bool| {
        history_of(seconds, 10, move |s, view| {
            let in_use = 470 + (s % 300).unsigned_abs() / 5;
            let size = if defragmented && s == seconds { in_use + 10 } else { 1_000 };
            for m in &mut view.members {
                let status = m.status.as_mut().unwrap();
                status.db_size = Some(Bytes(size << 20));
                status.db_size_in_use = Some(Bytes(in_use << 20));
            }
        })
    };
    for seconds in (600..900).step_by(50) {
        let found = found(&cluster(seconds, false));
        assert_eq!(severities(&found, "fragmented"), [Severity::Warning], "after {seconds} s: {found:#?}");
    }
    assert_eq!(severities(&found(&cluster(850, true)), "fragmented"), []);
}

#[test]
fn file_that_grows_is_not_fragmented() {
    let grows = history_of(600, 10, |s, view| {
        for m in &mut view.members {
            let status = m.status.as_mut().unwrap();
            let size = 200 + s.unsigned_abs();
            status.db_size = Some(Bytes(size << 20));
            status.db_size_in_use = Some(Bytes((size - 5) << 20));
        }
    });
    assert_eq!(severities(&found(&grows), "fragmented"), []);
}

/// With `--auto-compaction-retention=24h`, etcd compacts 24 h after its start, and then every hour.
#[test]
fn members_that_started_lately_may_wait_for_their_first_compaction() {
    let uptime = |hours: i64, compactions: u64| {
        history_of(0, 1, move |_, view| {
            view.revision = Some(Revision(500_000));
            for m in &mut view.members {
                let metrics = m.metrics_mut();
                metrics.compact_revision = Some(Revision(5_000));
                metrics.compactions = Some(compactions);
                metrics.started_at = Some(at(-hours * HOUR));
                metrics.compacted_at = (compactions > 0).then(|| at(-2 * HOUR));
            }
        })
    };
    assert_eq!(severities(&found(&uptime(3, 0)), "revisions_pile_up"), [Severity::Note]);
    assert_eq!(severities(&found(&uptime(26, 0)), "revisions_pile_up"), [Severity::Warning]);
    assert_eq!(severities(&found(&uptime(3, 1)), "revisions_pile_up"), [Severity::Warning], "it stopped");
}

/// etcdtop's own lock fails under NOSPACE, and clients stop failing when the alarm ends.
#[test]
fn failures_under_nospace_end_with_the_alarm() {
    let cluster = |seconds: i64, method: &'static str| {
        history_of(seconds, 5, move |s, view| {
            if s < 200 {
                view.alarms = vec![Alarm { member: view.members[0].id.unwrap(), kind: AlarmKind::NoSpace }];
            }
            let failed = s.clamp(0, 200).unsigned_abs();
            let stats = MethodStats {
                handled: s.unsigned_abs(),
                failed,
                handling: None,
                stream: false,
                errors: Vec::new(),
            };
            view.members[1].metrics_mut().methods = vec![(GrpcMethod(method.into()), stats)];
        })
    };
    for (seconds, method, expected) in [
        (190, "KV/Put", vec![]),
        (205, "KV/Put", vec![]),
        (190, "Lease/LeaseGrant", vec![]),
        (300, "Lease/LeaseGrant", vec![]),
    ] {
        let found = found(&cluster(seconds, method));
        assert_eq!(severities(&found, "failed_calls"), expected, "{method} after {seconds} s: {found:#?}");
    }
}

#[test]
fn failed_calls_are_part_of_the_finding_that_explains_them() {
    for (alarm, method, cause) in [
        (Some(AlarmKind::NoSpace), "KV/Put", "alarm_nospace"),
        (Some(AlarmKind::Corrupt), "KV/DeleteRange", "alarm_corrupt"),
        (None, "KV/Range", "no_leader"),
    ] {
        let found = found(&history_of(60, 5, |s, view| {
            if let Some(kind) = alarm {
                view.alarms = vec![Alarm { member: view.members[0].id.unwrap(), kind }];
            } else {
                view.leader = None;
                for m in &mut view.members {
                    m.state = MemberState::NoLeader;
                    m.status.as_mut().unwrap().leader = None;
                }
            }
            let failed = s.unsigned_abs();
            let stats =
                MethodStats { handled: failed, failed, handling: None, stream: false, errors: Vec::new() };
            view.members[1].metrics_mut().methods = vec![(GrpcMethod(method.into()), stats)];
        }));
        let finding = found.iter().find(|f| f.parts().iter().any(|part| part.line().contains(method)));
        assert_eq!(finding.unwrap().key.rule.as_str(), cause, "{method}: {found:#?}");
    }
}
