//! The queries of the fleet. The server merges replicas and computes rates. For many queries it returns only the exceptions, such
//! as the members without a leader.

use crate::config::PrometheusSettings;
use crate::model::metrics::SAME_START;
use crate::prometheus::cluster::{FAILED_WRITES, HAS_LEADER, select};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FleetQuery {
    Replicas,
    NoLeader,
    Leader,
    Learner,
    Id,
    StartTime,
    Version,
    DbSize,
    InUse,
    Quota,
    Down,
    /// These members had metrics within the last hour, and have none now.
    MissingMetrics,
    /// The series of one member are from several processes.
    MixedProcesses,
    ScrapeTime,
    WriteRate,
    NoPuts,
    FailedCalls,
    /// The queries about peers return only those without metrics of their own.
    ConnectedPeer,
    SendingPeer,
    LostPeer,
}

pub(super) fn queries(settings: &PrometheusSettings) -> Vec<(FleetQuery, String)> {
    let cluster = settings.cluster_labels.join(",");
    let member = format!("{cluster},instance");
    let with = |metric, matchers| select(metric, &[matchers, settings.matchers()]);
    let all = |metric| with(metric, "");
    let of_member = |metric| format!("max by ({member}) ({})", all(metric));
    let (has_leader, ids, up) = (all(HAS_LEADER), all("etcd_server_id"), all("up"));
    let was_member = format!("count_over_time({has_leader}[1h])");
    // etcd's mixin finds its targets by this name too. A job of another program has targets that are up, and no etcd metric.
    let named = with("up", r#"job=~".*etcd.*""#);
    let is_etcd = format!(
        "({was_member} or ({named} unless on ({cluster}) ({named} == 1 unless on ({cluster}) {has_leader})))"
    );
    let max_deviation = SAME_START.as_secs_f64() / 2.0;
    let started = all("process_start_time_seconds");
    let is_down = format!("({} == 0) and on ({member}) {is_etcd}", of_member("up"));
    // Without `and`, a member that is down would keep its last rate for 5 min.
    let rate =
        |by: &str, series: String| format!("max by ({cluster}{by}) (irate({series}[5m]) and {series})");
    let unless_scraped = |values: String, label| {
        format!(
            r#"{values} > 0 unless on ({cluster},{label}) label_replace({ids},"{label}","$1","server_id","(.+)")"#
        )
    };
    let active_peers = format!("max by ({cluster},Remote) ({})", all("etcd_network_active_peers"));
    vec![
        (
            FleetQuery::MixedProcesses,
            format!("stddev by ({member}) ({started} and on ({member}) {has_leader}) > {max_deviation}"),
        ),
        (FleetQuery::Replicas, format!("count by ({member},pod) ({has_leader})")),
        (FleetQuery::NoLeader, format!("{} == 0", of_member(HAS_LEADER))),
        (FleetQuery::Leader, format!("{} == 1", of_member("etcd_server_is_leader"))),
        (FleetQuery::Learner, format!("{} == 1", of_member("etcd_server_is_learner"))),
        (FleetQuery::Id, format!("max by ({member},server_id) ({ids})")),
        (
            FleetQuery::StartTime,
            format!("{} and on ({member}) {has_leader}", of_member("process_start_time_seconds")),
        ),
        (FleetQuery::Version, format!("max by ({member},server_version) ({})", all("etcd_server_version"))),
        (FleetQuery::DbSize, of_member("etcd_mvcc_db_total_size_in_bytes")),
        (FleetQuery::InUse, of_member("etcd_mvcc_db_total_size_in_use_in_bytes")),
        (FleetQuery::Quota, of_member("etcd_server_quota_backend_bytes")),
        (FleetQuery::ScrapeTime, format!("min by ({cluster}) (max by ({member}) (timestamp({has_leader})))")),
        (FleetQuery::WriteRate, rate("", all("etcd_debugging_mvcc_current_revision"))),
        (FleetQuery::NoPuts, format!("{} == 0", rate("", all("etcd_mvcc_put_total")))),
        (
            FleetQuery::FailedCalls,
            format!("{} > 0", rate(",grpc_code", with("grpc_server_handled_total", FAILED_WRITES))),
        ),
        (FleetQuery::ConnectedPeer, unless_scraped(active_peers, "Remote")),
        (
            FleetQuery::SendingPeer,
            unless_scraped(rate(",From", all("etcd_network_peer_received_bytes_total")), "From"),
        ),
        (
            FleetQuery::LostPeer,
            unless_scraped(rate(",To", all("etcd_network_peer_sent_failures_total")), "To"),
        ),
        // These come last, so that they have a member that fails while the other queries run.
        (FleetQuery::Down, format!("max by ({member},pod) (timestamp({up})) and on ({member}) ({is_down})")),
        (
            FleetQuery::MissingMetrics,
            format!("count by ({member}) ({was_member}) unless on ({member}) {has_leader}"),
        ),
    ]
}

/// Returns the queries of one update of the fleet. The benchmark sends the same ones with curl.
pub fn fleet_queries(settings: &PrometheusSettings) -> Vec<String> {
    queries(settings).into_iter().map(|(_, query)| query).collect()
}
