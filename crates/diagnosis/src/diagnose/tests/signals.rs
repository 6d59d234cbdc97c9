//! The table of signals: how each kind of row is measured, and which signal leads a finding.

mod lives;
mod load;
mod stalls;
mod stories;

use std::sync::Arc;

use itertools::Itertools;

use super::history::{always, at, found, history_of, ms, severities};
use super::log::{group, log};
use super::read_signals;
use crate::advice::next_step::{Action, Basis};
use crate::diagnose::history::ClusterHistory;
use crate::diagnose::readings::{Aggregate, Reading, ReadingCache};
use crate::diagnose::signals::all_signals;
use crate::diagnose::{Diagnoser, Finding, Sources, Timeline, list_recent_events};
use crate::model::Severity::{Critical, Note, Warning};
use crate::model::host::settings::MemberSettings;
use crate::model::host::{CpuWait, MemberHost, ProcessState};
use crate::model::installation::InstallationKind;
use crate::model::log::Cause;
use crate::model::metrics::totals::ClusterTotals;
use crate::model::metrics::{GrpcMethod, Histogram, MethodStats};
use crate::model::{Bytes, ClusterEvidence, MemberState, MetricsSample};
use crate::testing::{usage_with_writer, with_host, with_time};

const DAY: i64 = 86_400;
type Cluster = (ClusterEvidence, ClusterHistory);

/// Like `history_of`, for processes that have run for `uptime` seconds.
/// `change` gets the seconds since the first scrape.
fn observed(uptime: i64, seconds: i64, mut change: impl FnMut(u64, &mut ClusterEvidence)) -> Cluster {
    history_of(seconds, 5, |s, view| {
        for m in &mut view.members {
            m.metrics_mut().started_at = Some(at(-uptime));
        }
        change(s.unsigned_abs(), view);
    })
}

fn m2(evidence: &mut ClusterEvidence) -> &mut MetricsSample {
    evidence.members[1].metrics_mut()
}

/// Returns the signal, the members and the value of a finding, such as `commit m2 600 ms`.
/// The value is the peak unless the problem lasts.
fn values(f: &Finding) -> String {
    let subject = f.key.subject.as_deref().unwrap_or(f.key.rule.as_str());
    let value = f.measurement.map(|m| m.unit.format(if f.life.is_lasting() { m.value } else { m.peak }));
    [subject.to_owned()].into_iter().chain(f.line().member_names()).chain(value).join(" ")
}

fn problems(cluster: &Cluster) -> Vec<String> {
    found(cluster).iter().filter(|f| f.is_problem()).map(values).collect()
}

fn reading((view, history): &Cluster, name: &str) -> Reading {
    read_signals(view, history)
        .into_iter()
        .filter(|r| r.signal.name == name)
        .max_by(|a, b| a.number().total_cmp(&b.number()))
        .unwrap()
}

fn recent_events((view, history): &Cluster) -> Vec<crate::model::Event> {
    let mut diagnoser = Diagnoser::default();
    diagnoser.history = history.clone();
    list_recent_events(&diagnoser.check(view, &Sources::default()), history)
}

/// The stalls take more than 8 s.
fn fsyncs(fast: u64, stalls: u64) -> Histogram {
    Histogram { buckets: vec![(0.002, fast), (1.024, fast), (8.192, fast), (f64::INFINITY, fast + stalls)] }
}

fn method(name: &str, handled: u64, failed: u64) -> (GrpcMethod, MethodStats) {
    (
        GrpcMethod(name.into()),
        MethodStats {
            handled,
            failed,
            stream: name.ends_with("KeepAlive"),
            handling: None,
            errors: Vec::new(),
        },
    )
}

fn change_host(evidence: &mut ClusterEvidence, index: usize, change: fn(&mut MemberHost)) {
    *evidence = with_host(evidence.clone(), index, change);
}

#[test]
fn rows_are_in_order_and_each_that_can_be_unusual_has_its_texts() {
    assert!(
        all_signals().is_sorted_by_key(|signal| signal.layer)
            && all_signals().map(|signal| signal.name).all_unique()
    );
    for signal in
        all_signals().filter(|signal| !signal.describe_limits().is_empty() || signal.stall.is_some())
    {
        assert_eq!(signal.past_text.is_empty(), signal.limits.note.is_infinite(), "{}", signal.name);
        assert!(!signal.text.is_empty() && !(signal.next)().steps().is_empty(), "{}", signal.name);
        (signal.next)().assert_short_steps();
    }
}

#[test]
fn latency_needs_three_slow_calls() {
    for (took, count, expected) in [
        (4, 60, None),
        (18, 60, Some(Note)),
        (590, 60, Some(Warning)),
        (1_190, 60, Some(Critical)),
        (1_190, 2, None),
    ] {
        let cluster = observed(DAY, 60, |s, view| {
            let mut all = always(ms(4), 10_000 + s / 10);
            all.add(&always(ms(took), s * count / 60));
            m2(view).wal_fsync = Some(all);
        });
        assert_eq!(reading(&cluster, "fsync").severity(), expected, "{count} of {took} ms");
    }
}

#[test]
fn first_scrape_has_the_usual_value_and_the_slowest_call() {
    let cluster = observed(30 * DAY, 0, |_, view| m2(view).wal_fsync = Some(fsyncs(9_000, 1)));
    let fsync = reading(&cluster, "fsync");
    assert!(fsync.is_since_start && fsync.number() <= 0.002 && fsync.severity().is_none(), "{fsync:?}");
    assert_eq!(
        (reading(&cluster, "slowest_fsync").past_peak().map(|peak| peak.number), found(&cluster)),
        (Some(8.192), vec![])
    );
    let slow = observed(DAY, 0, |_, view| m2(view).wal_fsync = Some(always(ms(590), 900)));
    assert_eq!(reading(&slow, "fsync_median").severity(), Some(Warning));
}

#[test]
fn stall_that_is_over_is_a_recent_event_with_its_time() {
    let cluster =
        observed(DAY, 300, |s, view| m2(view).wal_fsync = Some(fsyncs(s * 100, u64::from(s >= 100) * 3)));
    assert_eq!(found(&cluster), []);
    let event = recent_events(&cluster).into_iter().exactly_one().unwrap();
    assert_eq!(event.at, at(100));
    insta::assert_snapshot!(event.line);
    assert_eq!(reading(&cluster, "slowest_fsync").format(Aggregate::Worst).unwrap(), ">8.2 s");
}

#[test]
fn stalls_that_keep_coming_back_are_one_steady_warning_until_they_end() {
    let mut diagnoser = Diagnoser::default();
    history_of(2_400, 10, |s, view| {
        let s = s.unsigned_abs();
        for m in &mut view.members {
            m.metrics_mut().started_at = Some(at(-DAY));
        }
        // Each stall is too short for a warning of its own.
        let (fast, all) = (s * 100, s * 100 + s.min(900) / 300 + u64::from(s >= 10));
        let buckets = vec![(0.002, fast), (1.024, fast), (2.048, all), (f64::INFINITY, all)];
        m2(view).wal_fsync = Some(Histogram { buckets });
        let count =
            diagnoser.follow(view, &Sources::default()).findings.iter().filter(|f| f.is_problem()).count();
        match s {
            ..600 | 2_000.. => assert_eq!(count, 0, "at {s}"),
            620..1_300 => assert_eq!(count, 1, "at {s}"),
            _ => {}
        }
    });
}

#[test]
fn totals_count_by_the_uptime() {
    for (uptime, changes, expected) in [
        (600, 4, None),
        (600, 6, Some(Note)),
        (600, 30, Some(Warning)),
        (7 * DAY, 69, Some(Note)),
        (365 * DAY, 69, None),
    ] {
        let cluster = observed(uptime, 0, |_, view| m2(view).leader_changes = Some(changes));
        assert_eq!(reading(&cluster, "leader_changes").severity(), expected, "{changes} in {uptime} s");
    }
}

#[test]
fn earlier_run_dates_the_totals() {
    let run = |earlier: u64| {
        let (first, _) = observed(365 * DAY, 0, |_, view| m2(view).leader_changes = Some(earlier));
        let mut stored = ClusterTotals::default();
        first.add_scrapes_to(&mut stored);
        let mut view = first;
        view.stored_totals =
            Some(Arc::new(serde_json::from_str(&serde_json::to_string(&stored).unwrap()).unwrap()));
        view.at = at(300);
        view.members[1].metrics_at = Some(at(300));
        m2(&mut view).leader_changes = Some(50);
        severities(&Diagnoser::once(&view, &Sources::default()).findings, "leader_changes")
    };
    assert_eq!((run(45), run(50)), (vec![Warning], vec![]));
}

#[test]
fn month_needs_few_scrapes() {
    let mut stored = ClusterTotals::default();
    let (mut view, _) = history_of(0, 1, |_, view| m2(view).started_at = Some(at(0)));
    for second in (0..=30 * DAY).step_by(1_200) {
        view.members[1].metrics_at = Some(at(second));
        view.add_scrapes_to(&mut stored);
    }
    let count = stored.of(view.members[1].id.unwrap()).len();
    assert!((8..25).contains(&count), "{count}");
}

#[test]
fn lost_connections_name_the_member_that_all_links_have_in_common() {
    let lost = |own_count: u64| {
        observed(600, 0, |_, view| {
            let ids = view.members.iter().map(|m| m.id.unwrap()).collect_vec();
            view.members[2].metrics_mut().lost_connections = vec![(ids[0], own_count), (ids[1], own_count)];
            for m in &mut view.members[..2] {
                m.metrics_mut().lost_connections = vec![(ids[2], 12)];
            }
        })
    };
    assert_eq!(problems(&lost(12)), ["lost_connections m1 m2 m3 12"]);
    assert_eq!(found(&lost(0)), [], "m3 was only restarted");
}

#[test]
fn rolling_restart_has_its_starts_and_is_no_finding() {
    let cluster = history_of(300, 5, |s, view| {
        let ids = view.members.iter().map(|m| m.id.unwrap()).collect_vec();
        let restarts = [60, 120, 180];
        for (m, own) in view.members.iter_mut().zip(restarts) {
            let start = if s >= own { own } else { -DAY };
            let later = ids
                .iter()
                .zip(restarts)
                .filter(|(_, other)| start < *other && *other <= s)
                .map(|(id, _)| (*id, 1))
                .collect_vec();
            let sample = m.metrics_mut();
            sample.started_at = Some(at(start));
            sample.leader_changes = Some(1 + later.len() as u64);
            sample.lost_connections = later;
        }
    });
    assert_eq!(found(&cluster), []);
    let rows = recent_events(&cluster)
        .into_iter()
        .map(|row| (row.subject(&cluster.0), row.at, row.count))
        .collect_vec();
    assert_eq!(rows, [("m1".into(), at(60), 1), ("m2".into(), at(120), 1), ("m3".into(), at(180), 1)]);
}

/// The members restart in turn, twice. Each is down for `downtime` seconds, and its peers count `losses`.
/// `extra` are the losses of the link between m1 and m2 after the last restart.
fn restarted_twice(downtime: i64, losses: u64, extra: u64) -> Cluster {
    let turn = downtime + 30;
    let stops = (0..6).map(|number| (number % 3, 30 + turn * number)).collect_vec();
    let end = 30 + turn * 6;
    history_of(end + 10, 5, |s, view| {
        let ids = view.members.iter().map(|m| m.id.unwrap()).collect_vec();
        for (index, m) in (0..).zip(&mut view.members) {
            let starts = stops.iter().filter(|(member, _)| *member == index).map(|(_, stop)| stop + downtime);
            let start = starts.rev().find(|start| *start <= s).unwrap_or(-DAY);
            m.metrics_mut().started_at = Some(at(start));
            for (peer, id) in (0..).zip(&ids).filter(|(peer, _)| *peer != index) {
                let seen =
                    stops.iter().filter(|(member, stop)| *member == peer && (start..=s).contains(stop));
                let broken = if s > end && peer + index == 1 { extra } else { 0 };
                m.metrics_mut().lost_connections.push((*id, losses * seen.count() as u64 + broken));
            }
        }
    })
}

#[test]
fn restart_of_a_peer_explains_the_lost_connections_to_it() {
    for (downtime, losses, extra, expected) in [
        (5, 1, 0, vec![]),
        (5, 2, 0, vec![]),
        (300, 1, 0, vec![]),
        (300, 2, 0, vec![]),
        (5, 1, 8, vec![Warning]),
    ] {
        let found = found(&restarted_twice(downtime, losses, extra));
        assert_eq!(severities(&found, "lost_connections"), expected, "{downtime}, {losses}, {extra}");
    }
}

/// The members of a new cluster restart in turn, one every 20 s. Each restart comes with `elections`.
/// `clock_error` is added to the start times that they report.
fn restarted_in_turn(rounds: i64, elections: u64, clock_error: i64) -> Cluster {
    let restarts = (0..3 * rounds).map(|turn| (turn % 3, 30 + 20 * turn)).collect_vec();
    history_of(40 + 60 * rounds, 5, |s, view| {
        let past = restarts.iter().filter(|(_, time)| *time < s).collect_vec();
        for (index, m) in (0..).zip(&mut view.members) {
            let start = past.iter().rfind(|(member, _)| *member == index).map_or(-10, |(_, time)| *time);
            let later = past.iter().filter(|(_, time)| *time > start).count() as u64;
            m.metrics_mut().started_at = Some(at(start + clock_error));
            m.metrics_mut().leader_changes = Some(1 + elections * later);
        }
    })
}

#[test]
fn quick_restarts_explain_one_election_each_unless_they_are_a_loop() {
    for (rounds, elections, clock_error, expected) in [
        (2, 1, 0, vec![]),
        (3, 1, 0, vec![]),
        (2, 1, -1, vec![]),
        (2, 3, 0, vec![Warning]),
        (4, 1, 0, vec![Warning]),
        (5, 1, 0, vec![Warning]),
    ] {
        let found = found(&restarted_in_turn(rounds, elections, clock_error));
        assert_eq!(severities(&found, "leader_changes"), expected, "{rounds}, {elections}, {clock_error}");
    }
}

#[test]
fn symptom_counts_only_outside_of_an_operation_or_a_defragmentation() {
    type Symptom = fn(&mut ClusterEvidence, u64);
    let symptoms: [Symptom; 5] = [
        |view, n| m2(view).methods = vec![method("KV/Range", n * 4, n)],
        |view, n| m2(view).wal_fsync = Some(fsyncs(1_000, n / 10)),
        |view, n| m2(view).leader_changes = Some(n),
        |view, n| m2(view).proposals_failed = Some(n * 100),
        |view, n| {
            m2(view).slow_applies = Some(n);
            m2(view).proposals_applied = Some(n);
        },
    ];
    for (index, symptom) in symptoms.into_iter().enumerate() {
        let cluster = |end: u64, defragmentations: u64| {
            observed(DAY, end.cast_signed(), |s, view| {
                symptom(view, s.saturating_sub(100));
                view.members[0].metrics_mut().defragmentations =
                    Some(s.saturating_sub(100) * defragmentations);
            })
        };
        let with_operation = |end| {
            let mut cluster = cluster(end, 0);
            cluster.1.watched.add_operation(crate::model::TimeSpan::new(at(100), at(130)));
            problems(&cluster).len()
        };
        let counts = [
            problems(&cluster(130, 0)).len(),
            problems(&cluster(130, 1)).len(),
            with_operation(130),
            with_operation(200),
        ];
        assert_eq!(counts, [1, 0, 0, 1], "symptom {index}");
    }
}

#[test]
fn second_slow_follower_delays_every_write() {
    let observations = [1, 2].map(|count| {
        let cluster = observed(DAY, 120, |s, view| {
            for m in &mut view.members[1..=count] {
                m.metrics_mut().wal_fsync = Some(always(ms(700), s * 10));
            }
        });
        found(&cluster)[0].observations.len()
    });
    assert_eq!(observations, [0, 1]);
}

#[test]
fn own_save_explains_the_bytes_sent_and_nothing_else() {
    let mut cluster = observed(DAY, 130, |s, view| {
        let n = s.saturating_sub(100);
        m2(view).client_sent = Some(n << 26);
        m2(view).slow_applies = Some(n);
        m2(view).proposals_applied = Some(n);
    });
    let before = found(&cluster).iter().map(values).collect::<Vec<_>>();
    cluster.1.watched.set_saves(&[crate::model::TimeSpan::new(at(100), at(130))]);
    let after = found(&cluster).iter().map(values).collect::<Vec<_>>();
    let (reads, others): (Vec<_>, Vec<_>) = before.into_iter().partition(|f| f.starts_with("client_reads"));
    assert_eq!((reads.len(), others.len()), (1, 1));
    assert_eq!(after, others);
    assert!(!cluster.1.watched.timeline.has_operation_at(at(120)));
}

/// Returns the findings of a command, 60 s after the last one. m1 has a short defragmentation between them.
fn after_defragmentation(change: impl Fn(&mut ClusterEvidence, u64)) -> Vec<Finding> {
    let mut stored = ClusterTotals::default();
    let (mut view, _) = history_of(60, 60, |s, view| {
        let s = s.unsigned_abs();
        for m in &mut view.members {
            m.metrics_mut().started_at = Some(at(-DAY));
        }
        view.members[0].metrics_mut().defragmentations = Some(s / 60);
        view.members[0].metrics_mut().defragmentation_millis = Some(s * 10);
        change(view, s);
        view.add_scrapes_to(&mut stored);
    });
    view.stored_totals = Some(Arc::new(stored));
    Diagnoser::once(&view, &Sources::default()).findings
}

#[test]
fn defragmentation_does_not_hide_the_whole_time_between_two_commands() {
    let failing = after_defragmentation(|view, s| m2(view).methods = vec![method("KV/Put", s * 10, s * 4)]);
    assert_eq!(severities(&failing, "failed_calls"), [Note]);
    for (elections, expected) in [(4, vec![]), (5, vec![Warning])] {
        let found = after_defragmentation(|view, s| m2(view).leader_changes = Some(1 + s / 60 * elections));
        assert_eq!(severities(&found, "leader_changes"), expected, "{elections}");
    }
}

#[test]
fn leader_moves_only_from_a_slow_disk_to_one_that_is_measured_as_good() {
    let first_action = |change: fn(&mut ClusterEvidence, u64)| {
        found(&observed(DAY, 60, |s, view| change(view, s)))[0].next.action().cloned()
    };
    let others_unknown = first_action(|view, s| view.members[0].metrics_mut().wal_fsync = Some(fsyncs(9, s)));
    let only_m3_known = first_action(|view, s| {
        view.members[0].metrics_mut().wal_fsync = Some(fsyncs(9, s));
        view.members[2].metrics_mut().wal_fsync = Some(fsyncs(s, 0));
    });
    let no_inodes = first_action(|view, s| {
        change_host(view, 0, |host| host.disk.as_mut().unwrap().inode_use = Some(1.0));
        m2(view).wal_fsync = Some(fsyncs(s, 0));
    });
    assert_eq!(
        [others_unknown, only_m3_known, no_inodes],
        [None, Some(Action::MoveLeader("m3".into())), None]
    );
}

#[test]
fn failed_calls_count_while_they_go_on_and_not_for_streams() {
    for (name, until, expected) in [
        ("KV/Put", 300, vec![Critical]),
        ("KV/Put", 290, vec![Critical]),
        ("KV/Put", 275, vec![Warning]),
        ("KV/Put", 270, vec![]),
        ("KV/Put", 100, vec![]),
        ("Lease/LeaseKeepAlive", 300, vec![]),
        ("Cluster/MemberPromote", 300, vec![]),
    ] {
        let cluster =
            observed(DAY, 300, |s, view| m2(view).methods = vec![method(name, s * 10, s.min(until) * 10)]);
        assert_eq!(severities(&found(&cluster), "failed_calls"), expected, "{name} until {until}");
    }
}

#[test]
fn one_burst_of_slow_requests_is_no_finding() {
    let cluster = observed(DAY, 60, |s, view| {
        m2(view).slow_applies = Some(s.saturating_sub(50) * 20);
        m2(view).proposals_applied = Some(s);
    });
    assert_eq!(severities(&found(&cluster), "slow_applies"), []);
}

#[test]
fn busy_cpu_shows_the_busiest_calls() {
    let busy = |evidence: &mut ClusterEvidence, s| {
        m2(evidence).cpu_millis = Some(s * 1_800);
        m2(evidence).max_cores = Some(2);
        m2(evidence).methods = vec![method("Auth/Authenticate", s * 21, 0), method("KV/Put", s * 20, 0)];
    };
    let found = found(&observed(DAY, 5, |s, evidence| busy(evidence, s)));
    assert_eq!(found.iter().map(values).collect_vec(), ["cpu_use m2 90%"]);
    assert!(found[0].all_observations()[0].ends_with("Auth/Authenticate 21/s, KV/Put 20/s"), "{found:?}");
    let mut in_k3s = observed(DAY, 5, |s, evidence| busy(evidence, s));
    in_k3s.0.connection.installation = InstallationKind::K3s;
    assert_eq!(problems(&in_k3s), [""; 0]);
}

#[test]
fn saturation_is_the_cause_of_slow_requests_and_another_note_is_only_evidence() {
    type SetCause = fn(&mut ClusterEvidence, u64);
    let causes: [(&str, SetCause); 5] = [
        ("cpu_limit", |view, _| {
            change_host(view, 1, |host| {
                host.cpu_wait = Ok(CpuWait { throttled: Some(0.5), ..CpuWait::default() });
            });
        }),
        ("swap", |view, _| {
            change_host(view, 1, |host| host.memory.as_mut().unwrap().swapped = Bytes(1 << 30));
        }),
        ("client_reads", |view, s| m2(view).client_sent = Some(s << 26)),
        ("client_writes", |view, s| m2(view).client_received = Some(s << 26)),
        ("fsync", |view, s| m2(view).wal_fsync = Some(always(ms(18), s))),
    ];
    for (name, set_cause) in causes {
        let with_slow_requests = |rate| {
            observed(DAY, 60, |s, view| {
                set_cause(view, s);
                m2(view).slow_applies = Some(s * rate);
                m2(view).proposals_applied = Some(s * 10);
            })
        };
        assert_eq!(problems(&with_slow_requests(0)), [""; 0], "{name}");
        let cluster = with_slow_requests(2);
        if ["cpu_limit", "swap"].contains(&name) {
            let problems = problems(&cluster);
            assert!(problems.len() == 1 && problems[0].starts_with(name), "{problems:?}");
            assert!(!found(&cluster)[0].all_observations().contains(&"cause unknown".into()), "{name}");
            continue;
        }
        assert_eq!(problems(&cluster), ["slow_applies m2 20%"]);
        let observations = found(&cluster)[0].all_observations();
        assert_eq!(observations[1], reading(&cluster, name).describe_with_member(&cluster.0));
    }
}

#[test]
fn note_that_names_a_program_is_the_possible_cause_of_slow_requests() {
    for (mib, is_named) in [(118, true), (0, false)] {
        let cluster = observed(DAY, 60, |s, view| {
            *view = with_host(view.clone(), 1, |_| {});
            view.host_usage = Some(Arc::new(Ok(usage_with_writer(1, mib))));
            let log = log(&[group(Cause::SlowDisk, &[5], 2_000)], &[]);
            view.of_mut(1).log = Some(Arc::new(Ok(log)));
            m2(view).slow_applies = Some(s * 2);
            m2(view).proposals_applied = Some(s * 10);
        });
        let findings = found(&cluster);
        let named = findings.iter().map(|f| f.culprit().is_some()).collect_vec();
        assert_eq!(named, [false, is_named], "{findings:#?}");
        let first = findings[0].all_observations()[0].to_string();
        assert_eq!((first.contains("loki-0"), first == "cause unknown"), (is_named, !is_named), "{first}");
    }
}

/// Old pages in swap, a normal load, an import and an export look like the causes of these signals.
#[test]
fn only_a_signal_that_is_its_own_cause_has_a_change_without_a_condition() {
    let measured =
        all_signals().filter(|signal| (signal.next)().steps().iter().any(|s| s.basis == Basis::Measured));
    let names = measured.map(|signal| signal.name).collect_vec();
    assert_eq!(names, ["cpu_limit", "memory_high", "io_limit", "cpu_steal", "memory_limit", "clock"]);
}

#[test]
fn link_is_tested_from_the_member_that_has_measured_it() {
    let (mut view, history) = observed(DAY, 60, |_, _| {});
    view.members[1].peer_urls = vec!["https://10.0.0.2:2380".into()];
    let commands = ["failed_messages", "lost_connections"].map(|name| {
        let mut readings = read_signals(&view, &history).into_iter();
        let next = readings.find(|r| r.signal.name == name).unwrap().next_step(&view);
        assert_eq!(next.member_names(), ["m1"]);
        next.commands().remove(0)
    });
    assert_eq!(commands, ["nc -zv -w 3 10.0.0.2 2380", "ping -c 20 10.0.0.2"]);
}

#[test]
fn slow_disk_explains_the_requests_of_others_only_on_the_leader() {
    for (slow, count) in [(0, 1), (2, 2)] {
        let cluster = observed(DAY, 60, |s, view| {
            for (i, m) in view.members.iter_mut().enumerate() {
                m.metrics_mut().wal_fsync = Some(always(ms(if i == slow { 590 } else { 4 }), s));
            }
            m2(view).methods = vec![method("KV/Put", s * 10, s)];
        });
        assert_eq!(problems(&cluster).len(), count, "{:#?}", found(&cluster));
        assert_eq!(found(&cluster)[0].next.action() == Some(&Action::MoveLeader("m2".into())), slow == 0);
    }
}

#[test]
fn hung_member_gets_its_stall_as_the_cause_but_no_old_one() {
    let hung = |change: fn(&mut ClusterEvidence, u64)| {
        let cluster = observed(DAY, 200, |s, view| {
            change(view, s);
            view.members[1].state = if s > 190 { MemberState::Hung } else { MemberState::Ok };
        });
        found(&cluster).remove(0)
    };
    let suspended = hung(|view, _| change_host(view, 1, |host| host.state = ProcessState::Suspended));
    assert!(suspended.next.commands()[0].starts_with("kill -CONT "), "{suspended:?}");
    let stalled = hung(|view, s| m2(view).wal_fsync = Some(fsyncs(s, u64::from(s > 195))));
    assert_eq!((stalled.cause, stalled.all_observations().len()), (Some(Cause::SlowDisk), 0));
    assert!(stalled.line().contains("8.2 s"), "{stalled:?}");
    let earlier = hung(|view, s| m2(view).wal_fsync = Some(fsyncs(s, u64::from(s > 155))));
    assert_eq!((earlier.cause, earlier.all_observations().len()), (None, 1));
}

#[test]
fn value_far_above_its_peers_or_its_past_is_a_note() {
    let watchers = |count: fn(u64, usize) -> u64| {
        let cluster = observed(DAY, 600, |s, view| {
            for (i, m) in view.members.iter_mut().enumerate() {
                m.metrics_mut().watchers = Some(count(s, i));
            }
        });
        found(&cluster).iter().map(values).join("")
    };
    assert_eq!(watchers(|_, i| if i == 1 { 9_000 } else { 200 }), "watchers m2 9,000");
    assert_eq!(watchers(|s, _| 200 + s * 10), "watchers m1 m2 m3 6,200");
    assert_eq!(watchers(|_, i| if i == 1 { 900 } else { 2 }), "");
    assert_eq!(watchers(|s, _| 20_000 + s.saturating_sub(560) * 475), "watchers m1 m2 m3 39,000");
    assert_eq!(watchers(|s, _| 20_000 + s * 10), "");
    assert_eq!(watchers(|s, _| 200 + s % 400 * 50), "");
}

#[test]
fn open_streams_are_compared_with_the_limit_of_one_connection() {
    for (open, expected) in [(100, vec![]), (250, vec![Note]), (900, vec![])] {
        let cluster = observed(DAY, 0, |_, view| {
            change_host(view, 1, |host| {
                let values = [("max-concurrent-streams", "250".into())].into();
                host.settings = Some(Arc::new(MemberSettings { values, ..MemberSettings::default() }));
            });
            m2(view).streams_started = Some(open);
        });
        assert_eq!(severities(&found(&cluster), "stream_limit"), expected, "{open}");
    }
}

#[test]
fn trouble_between_two_commands_is_not_reported_as_going_on() {
    let failing = |pause| {
        history_of(pause, pause, |s, view| {
            m2(view).started_at = Some(at(-DAY));
            m2(view).methods = vec![method("KV/Put", s.unsigned_abs() * 10, s.unsigned_abs() * 4)];
        })
    };
    insta::assert_snapshot!(super::describe(found(&failing(60))));
    assert_eq!(problems(&failing(600)), [""; 0]);
}

#[test]
fn slow_disk_of_the_leader_stays_critical_when_another_member_fails() {
    let (view, history) =
        observed(DAY, 60, |s, view| view.members[0].metrics_mut().wal_fsync = Some(fsyncs(100, s)));
    let mut diagnoser = Diagnoser::default();
    diagnoser.history = history;
    let view = crate::testing::with_state(view, 2, MemberState::Refused, "why");
    assert_eq!(diagnoser.check(&view, &Sources::default()).verdict.kind, crate::model::VerdictKind::Critical);
}

#[test]
fn one_broken_link_is_not_blamed_on_the_leader() {
    let cluster = observed(600, 0, |_, view| {
        let [leader, follower] = [0, 2].map(|i| view.members[i].id.unwrap());
        view.members[0].metrics_mut().lost_connections = vec![(follower, 13)];
        view.members[2].metrics_mut().lost_connections = vec![(leader, 12)];
    });
    assert_eq!(problems(&cluster), ["lost_connections m1 m3 13"]);
}

#[test]
fn signals_of_scrapes_are_measured_again_only_after_a_change() {
    let (first, history) = observed(DAY, 20, |_, view| m2(view).watchers = Some(7));
    let is_measured_again = |change: fn(&mut ClusterEvidence)| {
        let mut cache = ReadingCache::default();
        cache.read(&first, &history, &Timeline::default());
        let mut view = with_time(first.clone(), at(21));
        change(&mut view);
        // Without a history, only the cache can know the time of the worst value.
        let readings = cache.read(&view, &ClusterHistory::default(), &Timeline::default());
        !readings
            .iter()
            .any(|r| r.signal.name == "watchers" && r.worst.is_some_and(|(_, time)| time == at(20)))
    };
    assert!(!is_measured_again(|_| {}));
    assert!(is_measured_again(|view| view.members[2].metrics_at = Some(at(21))));
    assert!(is_measured_again(|view| view.members[2].state = MemberState::Refused));
    assert!(is_measured_again(|view| view.stored_totals = Some(Arc::default())));
    assert!(is_measured_again(|view| view.at = at(25)));
    assert!(is_measured_again(|view| view.at = at(19)), "the clock was set back");
}

#[test]
fn signals_of_polls_are_current_between_two_scrapes() {
    let (mut view, mut history) = observed(DAY, 20, |_, view| m2(view).watchers = Some(7));
    let mut cache = ReadingCache::default();
    for second in 21..25 {
        view.at = at(second);
        view.members[1].status_at = Some(view.at);
        view.members[1].lag = Some(second.unsigned_abs() * 1_000);
        history.push(&view);
        let [cached, measured] =
            [cache.read(&view, &history, &Timeline::new(&view, &history)), read_signals(&view, &history)]
                .map(|readings| readings.iter().map(|r| (r.signal.name, r.now, r.severity())).collect_vec());
        assert_eq!(cached, measured);
    }
}
