//! From series to views and events. `tests/clusters/prometheus` has the same with real servers.

use std::collections::BTreeMap;
use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use super::cluster::{HAS_LEADER, ScrapedCluster};
use super::member_rows::AlarmSigns;
use super::response::{Labels, Series};
use super::targets::{TargetSeries, Targets};
use super::views::for_each_view;
use crate::diagnose::describe_changes;
use crate::diagnose::history::ClusterHistory;
use crate::diagnose::history::forecast::{Confidence, ForecastResult, forecast};
use crate::diagnose::history::past::PastHistory;
use crate::model::{Alarm, AlarmKind, Bytes, ClusterEvidence};
use crate::testing::{healthy, test_time, with_time};

fn at(second: u64) -> Timestamp {
    test_time() + Duration::from_secs(second)
}

#[derive(Default)]
struct Samples(BTreeMap<Labels, Vec<(Timestamp, f64)>>);

impl Samples {
    /// `metrics` is a text such as `up=1 etcd_server_id,server_id:a1=1`.
    fn add(&mut self, second: u64, instance: &str, metrics: &str) {
        for (series, value) in metrics.split_whitespace().filter_map(|metric| metric.split_once('=')) {
            let mut parts = series.split(',');
            let fixed = [("__name__", parts.next().unwrap()), ("job", "etcd"), ("instance", instance)];
            let labels = fixed.into_iter().chain(parts.filter_map(|label| label.split_once(':')));
            let labels = labels.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
            self.0.entry(labels).or_default().push((at(second), value.parse().unwrap()));
        }
    }

    fn add_member(&mut self, second: u64, instance: &str, id: &str, is_leader: bool, more: &str) {
        let leader = u8::from(is_leader);
        let own = format!(
            "up=1 {HAS_LEADER}=1 etcd_server_is_leader={leader} etcd_server_id,server_id:{id}=1 {more}"
        );
        self.add(second, instance, &own);
    }

    /// Returns the events of the first 100 s, each with its second.
    fn events(self) -> Vec<String> {
        let (mut response, mut targets, cluster) =
            (TargetSeries::default(), Targets::default(), ScrapedCluster::default());
        self.0.into_iter().for_each(|(labels, points)| response.add(Series { labels, points }).unwrap());
        targets.add(response, &cluster, None, [at(0), at(100)]).unwrap();
        let (mut before, mut events) = (ClusterEvidence::default(), Vec::new());
        for_each_view(&targets.members(&cluster).unwrap(), at(0), at(100), |view, _| {
            let second = view.at.duration_since(at(0)).as_secs();
            events.extend(describe_changes(&before, view).into_iter().map(|line| format!("{second} {line}")));
            before = view.clone();
        });
        events
    }
}

/// Scrapes m1, m2 and m3 every 10 s, 3 s apart. `each` gets the second, the instance and its usual id.
fn events(each: impl Fn(&mut Samples, u64, &str, &str)) -> Vec<String> {
    let mut samples = Samples::default();
    for (round, member) in (0..10).cartesian_product(1..=3) {
        each(&mut samples, round * 10 + (member - 1) * 3, &format!("m{member}"), &format!("a{member}"));
    }
    samples.events()
}

#[test]
fn leader_change_between_scrapes_is_not_a_lost_leader() {
    for (old, new, expected) in [("m1", "m3", "56 m3 leads"), ("m3", "m1", "50 m1 leads (was m3)")] {
        let found = events(|s, second, name, id| {
            s.add_member(second, name, id, name == if second < 50 { old } else { new }, "");
        });
        assert_eq!(found, ["6 HEALTHY", expected]);
    }
}

#[test]
fn member_with_a_new_address_stays_the_same_member() {
    let found = events(|s, second, name, id| {
        s.add_member(second, if name == "m2" && second > 50 { "new" } else { name }, id, name == "m1", "");
    });
    assert_eq!(found, ["6 HEALTHY"]);
}

#[test]
fn target_that_disappears_is_down_unless_it_was_removed() {
    let down =
        ["6 HEALTHY", "63 DEGRADED", "63 m3 is unreachable (before: ok): Prometheus has no samples of it"];
    let removed = ["6 HEALTHY", "63 member m3 (a3) was removed"];
    // NOW stands for a counter that grows.
    for (report, expected) in [
        ("etcd_network_known_peers,Remote:a3=1", &down[..]),
        ("etcd_network_known_peers,Remote:a3=0", &removed),
        ("etcd_network_peer_sent_failures_total,To:a3=NOW", &down),
        ("etcd_network_peer_sent_failures_total,To:a3=7", &removed),
    ] {
        let found = events(|s, second, name, id| {
            if name != "m3" || second < 40 {
                s.add_member(second, name, id, name == "m1", &report.replace("NOW", &second.to_string()));
            }
        });
        assert_eq!(found, expected);
    }
}

#[test]
fn member_without_metrics_is_down_unless_its_peers_hear_from_it() {
    let heard_until = |end: u64| {
        events(|s, second, name, id| {
            // Only the leader receives data from a follower.
            let received = format!("etcd_network_peer_received_bytes_total,From:a3={}", second.min(end));
            let peer = format!(
                "etcd_network_active_peers,Remote:a3=1 {}",
                if name == "m1" { &received } else { "" }
            );
            if name == "m3" && second > 40 {
                s.add(second, name, "up=0");
            } else {
                s.add_member(second, name, id, name == "m1", &peer);
            }
        })
    };
    // The member hangs, and its connections stay open.
    let down = ["6 HEALTHY", "46 DEGRADED", "46 m3 is unreachable (before: ok): Prometheus cannot scrape it"];
    assert_eq!(heard_until(45), down);
    let running = [
        "60 HEALTHY",
        "60 m3 is not visible (before: unreachable): it runs, but Prometheus has no metrics of it",
    ];
    assert_eq!(heard_until(100), [&down[..], &running].concat());
}

#[test]
fn peer_port_that_cannot_be_scraped_is_not_a_member() {
    let found = events(|s, second, name, id| {
        s.add_member(second, &format!("{name}:2381"), id, name == "m1", "");
        s.add(second, &format!("{name}:2380"), "up=0");
    });
    assert_eq!(found, ["6 HEALTHY"]);
}

#[test]
fn gap_removes_no_member_and_disarms_no_alarm() {
    let found = events(|s, second, name, id| {
        if !(30..80).contains(&second) {
            s.add_member(
                second,
                name,
                id,
                name == "m1",
                "etcd_server_quota_backend_bytes=9 etcd_mvcc_db_total_size_in_bytes=9",
            );
        }
    });
    let seconds = found.iter().map(|line| line.split(':').next().unwrap()).collect_vec();
    let raised = |second| {
        [format!("{second} READ-ONLY (NOSPACE)"), format!("{second} alarm NOSPACE raised by a member")]
    };
    assert_eq!(seconds, [&raised(6)[..], &["51 NO DATA".into()], &raised(86)].concat());
}

#[test]
fn corrupt_lasts_from_a_failed_write_until_a_put_succeeds() {
    let found = events(|s, second, name, id| {
        // The last put succeeds just before 30 s, and then one fails on m1. The next put succeeds at 70 s.
        let (failed, puts) =
            (u8::from(second >= 30 && name == "m1"), u8::from(second >= 30) + u8::from(second >= 70));
        let calls = "grpc_server_handled_total,grpc_method:Put,grpc_code:DataLoss";
        s.add_member(second, name, id, name == "m1", &format!("{calls}={failed} etcd_mvcc_put_total={puts}"));
    });
    let alarms = found.iter().filter(|line| line.contains(" alarm CORRUPT ")).collect_vec();
    assert_eq!(alarms, ["30 alarm CORRUPT raised by a member", "70 alarm CORRUPT of a member disarmed"]);
}

#[test]
fn alarms_are_inferred_from_size_and_calls() {
    let no_space = [Alarm { member: Alarm::WHOLE_CLUSTER, kind: AlarmKind::NoSpace }];
    for (quota_share, has_exhausted_calls, has_no_puts, was_raised, is_raised) in [
        (1.0, false, false, false, true),
        (0.95, true, false, false, true),
        // The member was defragmented and not disarmed.
        (0.2, true, true, true, true),
        // etcd refuses requests because its apply queue is long.
        (0.2, true, false, false, false),
        (0.95, false, true, true, true),
        (0.95, false, true, false, false),
        (0.95, false, false, true, false),
        (0.2, false, true, true, false),
    ] {
        let signs = AlarmSigns { quota_share, has_exhausted_calls, has_no_puts, ..AlarmSigns::default() };
        assert_eq!(
            signs.alarms(&no_space[..usize::from(was_raised)]) == no_space,
            is_raised,
            "{signs:?} {was_raised}"
        );
    }
}

#[test]
fn forecast_uses_days_from_prometheus_and_rules_do_not() {
    // The db grows by 2 MiB an hour.
    let view = |hours: u64| {
        let mut view = with_time(healthy(1), at(hours * 3_600));
        view.members[0].status_at = Some(view.at);
        view.members[0].status.as_mut().unwrap().db_size = Some(Bytes((100 + 2 * hours) << 20));
        view
    };
    let (mut past, mut history, now) = (PastHistory::default(), ClusterHistory::default(), view(144));
    (0..144).for_each(|hours| past.push(&view(hours), Duration::from_mins(90)));
    history.push(&now);
    assert!(matches!(forecast(&now.members[0], &history), ForecastResult::TooShort(_)));
    history.past = Some(past.into());
    let ForecastResult::Grows(found) = forecast(&now.members[0], &history) else { panic!("no growth") };
    assert_eq!(((found.full_in.as_secs() + 1_800) / 3_600, found.confidence), (830, Confidence::High));
    assert_eq!(
        (history.span(), history.periods(now.members[0].id.unwrap(), "db_size").len()),
        (Duration::ZERO, 1)
    );
}

#[test]
fn alarms_are_unknown_while_a_member_has_no_metrics() {
    let mut view = crate::testing::healthy(3);
    view.is_from_prometheus = true;
    assert!(view.describe_no_alarms().starts_with("probably none"));
    view.members[2].state = crate::model::MemberState::Unreachable;
    assert!(view.describe_no_alarms().starts_with("unknown"));
}
