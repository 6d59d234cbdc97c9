//! Slow members: one steady finding that names the cause.

use itertools::iproduct;

use super::history::{found, history_of};
use crate::diagnose::{DiagnosisInput, Finding, FlapFilter, RuleId, findings};
use crate::model::cpu::CpuWait;
use crate::model::host::MemberHost;
use crate::model::metrics::{GrpcMethod, Histogram, MethodStats};
use crate::model::{Bytes, MemberState, MemberView, Severity};
use crate::poll::history::ClusterHistory;
use crate::testing::{healthy, with_host};

/// The slow ones take 400 ms.
fn observations(fast: u64, slow: u64) -> Histogram {
    let all = fast + slow;
    Histogram { buckets: vec![(0.002, fast), (0.256, fast), (0.512, all), (f64::INFINITY, all)] }
}

fn problems(found: &[Finding]) -> Vec<RuleId> {
    found.iter().filter(|f| f.severity > Severity::Note).map(|f| f.key.rule).collect()
}

/// The stalls are far less than 1% of the fsyncs.
#[test]
fn bursts_of_stalls_are_one_steady_warning_until_the_disk_is_fast() {
    for slow_members in [0..1, 1..2, 0..3] {
        let (mut history, mut filter, mut stalls) = (ClusterHistory::default(), FlapFilter::default(), 0);
        history_of(900, 5, |s, view| {
            let is_burst = s < 500 && s % 100 >= 80;
            stalls += u64::from(is_burst) * 10;
            for m in &mut view.members[slow_members.clone()] {
                m.state = if is_burst && s % 10 == 5 { MemberState::Hung } else { MemberState::Ok };
                m.metrics_mut().wal_fsync = Some(observations(s.unsigned_abs() * 500, stalls));
            }
            for m in &mut view.members {
                m.metrics_mut().leader_changes = Some(stalls / 20);
            }
            history.push(view);
            let shown = filter.settle(findings(&DiagnosisInput::new(view, &history)), view);
            let expected = Vec::from_iter((85..610).contains(&s).then_some(RuleId::FsyncSlow));
            assert_eq!(problems(&shown), expected, "{slow_members:?} at {s}: {shown:#?}");
        });
    }
}

#[test]
fn slow_disk_does_not_hide_a_member_that_has_stopped() {
    let (mut history, mut filter, mut shown) = (ClusterHistory::default(), FlapFilter::default(), Vec::new());
    history_of(60, 5, |s, view| {
        for m in &mut view.members {
            m.metrics_mut().wal_fsync = Some(observations(0, s.unsigned_abs()));
        }
        if s == 60 {
            view.members[2].state = MemberState::Refused;
        }
        history.push(view);
        shown = filter.settle(findings(&DiagnosisInput::new(view, &history)), view);
    });
    assert_eq!(problems(&shown), [RuleId::MemberNotServing, RuleId::FsyncSlow]);
}

#[test]
fn short_run_needs_repeated_stalls_or_an_idle_disk_that_was_mostly_slow() {
    for (before, after, is_warning) in [
        ((900, 0), (905, 5), true),
        ((900, 0), (905, 2), false),
        ((30, 30), (30, 30), true),
        ((30, 30), (40, 30), false),
        ((900, 30), (900, 30), false),
    ] {
        let found = found(&history_of(5, 5, |s, view| {
            let (fast, slow) = if s == 0 { before } else { after };
            view.members[1].metrics_mut().wal_fsync = Some(observations(fast, slow));
        }));
        assert_eq!(problems(&found) == [RuleId::FsyncSlow], is_warning, "{before:?} {after:?}");
    }
}

#[test]
fn disk_that_finishes_few_writes_explains_the_members_that_wait_for_it() {
    use RuleId::{FsyncSlow, MemberNotServing};
    for (hung, new_writes, uptime, expected) in [
        (0..2, 1, 90_000, vec![FsyncSlow]),
        (0..2, 0, 60, vec![FsyncSlow]),
        (0..1, 1, 90_000, vec![FsyncSlow]),
        (1..2, 1, 90_000, vec![MemberNotServing, FsyncSlow]),
        (1..2, 0, 90_000, vec![MemberNotServing, MemberNotServing]),
    ] {
        let found = found(&history_of(5, 5, |s, view| {
            let all = 904 + u64::from(s > 0) * new_writes;
            for m in &mut view.members[hung.clone()] {
                let buckets = vec![(0.002, 900), (4.096, 900), (8.192, all), (f64::INFINITY, all)];
                m.state = MemberState::Hung;
                m.metrics_mut().wal_fsync = Some(Histogram { buckets });
                m.metrics_mut().started_at = Some(view.at - jiff::SignedDuration::from_secs(uptime + s));
            }
            view.members[2].state = MemberState::NoLeader;
        }));
        assert_eq!(problems(&found), expected, "{hung:?} {new_writes} {uptime}: {found:#?}");
    }
}

fn change_host(m: &mut MemberView, change: fn(&mut MemberHost)) {
    m.host = with_host(healthy(1), 0, change).members.remove(0).host;
}

#[test]
fn cause_is_named_only_if_clients_wait() {
    type SetCause = fn(&mut MemberView, u64);
    let causes: [(&str, SetCause); 7] = [
        ("raise or remove the CPU limit", |m, _| {
            change_host(m, |host| host.cpu_wait = Ok(CpuWait { throttled: Some(0.9), ..CpuWait::default() }));
        }),
        ("turn off swap", |m, _| {
            change_host(m, |host| host.memory.as_mut().unwrap().swapped = Bytes(1 << 30));
        }),
        ("packet loss", |m, s| {
            let buckets = vec![(0.06, 0), (0.1, s), (f64::INFINITY, s)];
            m.metrics_mut().peer_rtt = vec![(healthy(1).leader.unwrap(), Histogram { buckets })];
        }),
        ("read less", |m, s| m.metrics_mut().client_sent = Some(s << 26)),
        ("see who writes", |m, s| m.metrics_mut().client_received = Some(s << 26)),
        ("see who writes", |m, s| m.metrics_mut().proposals_committed = Some(s * 5_000)),
        ("usual values: CPU 0.25 cores", |m, s| m.metrics_mut().cpu_millis = Some(s * 250)),
    ];
    for (next, set_cause) in causes {
        let with_slow_requests = |rate| {
            found(&history_of(60, 5, |s, view| {
                let (m, s) = (&mut view.members[1], s.unsigned_abs());
                set_cause(m, s);
                m.metrics_mut().slow_applies = Some(s * rate);
                m.metrics_mut().proposals_applied = Some(s * 10);
            }))
        };
        assert_eq!(problems(&with_slow_requests(0)), [], "{next}");
        let found = with_slow_requests(2);
        assert_eq!(problems(&found), [RuleId::MemberSlow], "{next}");
        assert!(found[0].next.to_string().contains(next), "{found:#?}");
    }
}

#[test]
fn cpu_limit_is_named_before_the_fsyncs_that_it_delays() {
    let found = found(&history_of(60, 5, |s, view| {
        let m = &mut view.members[1];
        change_host(m, |host| host.cpu_wait = Ok(CpuWait { throttled: Some(0.9), ..CpuWait::default() }));
        m.metrics_mut().wal_fsync = Some(observations(0, s.unsigned_abs()));
    }));
    assert_eq!(found[0].line, "m2 is slow: it is at its CPU limit 90% of the time");
}

#[test]
fn stalls_during_a_defragmentation_by_another_tool_do_not_count() {
    for (defragmentations, expected) in [(0, vec![RuleId::FsyncSlow]), (1, vec![])] {
        let found = found(&history_of(60, 5, |s, view| {
            let (sample, after) = (view.members[1].metrics_mut(), u64::from(s >= 30));
            sample.wal_fsync = Some(observations(s.unsigned_abs() * 50, after * 25));
            sample.defragmentations = Some(after * defragmentations);
        }));
        assert_eq!(problems(&found), expected);
    }
}

#[test]
fn one_burst_of_large_reads_is_a_note() {
    let found = found(&history_of(60, 5, |s, view| {
        let (sample, seconds) = (view.members[1].metrics_mut(), s.unsigned_abs().saturating_sub(50));
        (sample.client_sent, sample.slow_applies) = (Some(seconds << 27), Some(seconds * 20));
    }));
    assert_eq!(problems(&found), []);
    assert!(found.iter().any(|f| f.key.rule == RuleId::LargeReads), "{found:#?}");
}

#[test]
fn long_stall_warns_if_it_is_frequent_and_names_only_its_member() {
    for (before, new, uptime, is_warning) in
        [(2, 1, 27, true), (1, 1, 27, false), (2, 1, 600, false), (3, 0, 27, false)]
    {
        let found = found(&history_of(5, 5, |s, view| {
            for (i, m) in view.members.iter_mut().enumerate() {
                let fast = 300 + s.unsigned_abs() * 4;
                let all = fast + if i == 1 { before + u64::from(s > 0) * new } else { 0 };
                let buckets =
                    vec![(0.008, 0), (0.016, fast), (2.048, fast), (4.096, all), (f64::INFINITY, all)];
                m.metrics_mut().wal_fsync = Some(Histogram { buckets });
                m.metrics_mut().started_at = Some(view.at - jiff::SignedDuration::from_secs(uptime + s));
            }
        }));
        let f = found.iter().find(|f| f.key.rule == RuleId::FsyncSlow).unwrap();
        assert_eq!((f.severity > Severity::Note, f.line.ends_with("too")), (is_warning, new == 0), "{f:?}");
    }
}

#[test]
fn large_writes_are_a_note_and_the_first_suspect_for_slow_disks() {
    for (kib, writes, reads, is_named) in [
        (1_024, 1, 0, true),
        (600, 4, 50, true),
        (20_000, 900, 0, true),
        (4_000, 500, 0, false),
        (1_024, 1, 9_000, false),
        (120, 1, 0, false),
    ] {
        let with_stalls = |stalls: u64| {
            found(&history_of(30, 5, |s, view| {
                let s = s.unsigned_abs();
                let calls = |name: &str, rate: u64| {
                    (GrpcMethod(name.into()), MethodStats { handled: s * rate, ..MethodStats::default() })
                };
                let sample = view.members[1].metrics_mut();
                sample.methods = vec![calls("KV/Range", reads), calls("KV/Txn", writes)];
                sample.client_received = Some(s * kib * 1_024);
                view.members[2].metrics_mut().wal_fsync = Some(observations(s, s * stalls));
            }))
        };
        let found = with_stalls(0);
        assert_eq!(problems(&found), []);
        assert_eq!(found.iter().any(|f| f.key.rule == RuleId::LargeWrites), is_named, "{kib} {writes}");
        assert_eq!(with_stalls(2)[0].next.to_string().starts_with("see who writes"), is_named);
    }
}

#[test]
fn earlier_stalls_are_a_guess_that_keeps_the_general_advice() {
    for (stalls, start) in [(3, "check the disk of m2"), (1, "check its network")] {
        let found = found(&history_of(5, 5, |s, view| {
            let (m, fast) = (&mut view.members[1], 300 + s.unsigned_abs());
            let buckets = vec![(0.002, fast), (1.024, fast), (f64::INFINITY, fast + stalls)];
            m.state = MemberState::NoLeader;
            m.status.as_mut().unwrap().leader = None;
            m.metrics_mut().wal_fsync = Some(Histogram { buckets });
            m.metrics_mut().started_at = Some(view.at - jiff::SignedDuration::from_secs(600 + s));
        }));
        let next = found[0].next.to_string();
        assert!(next.starts_with(start) && next.contains("network"), "{found:#?}");
        assert_eq!(found[0].clues[0].contains("a guess"), stalls == 3);
    }
}

/// The fsyncs take 30 ms, but `stalls` of them took 2 s, ten seconds after the start.
fn fsyncs_with_stalls(second: i64, stalls: u64) -> Histogram {
    let fast = second.unsigned_abs() * 20;
    let all = fast + if second >= 10 { stalls } else { 0 };
    Histogram { buckets: vec![(0.016, 0), (0.032, fast), (1.024, fast), (2.048, all), (f64::INFINITY, all)] }
}

#[test]
fn disk_of_a_hung_member_is_never_called_fast() {
    let cases = [
        (0, 60, "not urgent", None),
        (1, 60, "not urgent", Some("took up to")),
        (40, 90, "it has been fast", Some("takes")),
        (40, 160, "is fast again", Some("took up to")),
    ];
    for ((stalls, seconds, if_responding, if_hung), slow_members) in iproduct!(cases, [1..2, 0..3]) {
        let text = |is_hung: bool| {
            let found = found(&history_of(seconds, 5, |s, view| {
                for m in &mut view.members[slow_members.clone()] {
                    m.metrics_mut().wal_fsync = Some(fsyncs_with_stalls(s, stalls));
                }
                if is_hung && s > seconds - 10 {
                    view.members[1].state = MemberState::Hung;
                }
            }));
            let finding = found.iter().find(|f| f.key.rule == RuleId::FsyncSlow);
            finding.map(|f| format!("{}; {}", f.line, f.next)).filter(|text| text.contains("m2"))
        };
        let (responding, hung) = (text(false).unwrap(), text(true));
        assert!(responding.contains(if_responding), "{responding}");
        assert_eq!(hung.is_some(), if_hung.is_some(), "{hung:?}");
        if let Some((hung, expected)) = hung.zip(if_hung) {
            assert!(hung.contains(expected) && !hung.contains(if_responding), "{hung}");
        }
    }
}

#[test]
fn stall_of_a_hung_member_is_not_attributed_to_other_members() {
    let found = found(&history_of(60, 5, |s, view| {
        for (m, stalls) in view.members.iter_mut().zip([0, 1, 0]) {
            m.metrics_mut().wal_fsync = Some(fsyncs_with_stalls(s, stalls));
        }
        if s > 50 {
            view.members[1].state = MemberState::Hung;
        }
    }));
    let finding = found.iter().find(|f| f.key.rule == RuleId::FsyncSlow).unwrap();
    assert!(finding.line.starts_with("m2: ") && finding.members.len() == 1, "{finding:#?}");
}

#[test]
fn leader_changes_are_not_over_while_a_member_with_stalls_is_hung() {
    for (slow_members, is_over) in [(0..1, true), (1..2, false), (0..3, false)] {
        let found = found(&history_of(160, 5, |s, view| {
            for m in &mut view.members[slow_members.clone()] {
                m.metrics_mut().wal_fsync = Some(fsyncs_with_stalls(s, 40));
                m.metrics_mut().leader_changes = Some(if s >= 10 { 4 } else { 0 });
            }
            if s > 150 {
                view.members[1].state = MemberState::Hung;
            }
        }));
        let finding = found.iter().find(|f| f.line.contains("4 leader changes")).unwrap();
        assert_eq!(finding.is_over, is_over, "{slow_members:?}: {finding:#?}");
    }
}
