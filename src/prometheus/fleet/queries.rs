//! The queries of the fleet. The server merges replicas and computes rates.
//! For many queries it returns only the exceptions, such as the members without a leader.

use std::time::Duration;

use crate::config::PrometheusSettings;
use crate::prometheus::cluster::{FAILED_WRITES, HAS_LEADER, select};
use crate::prometheus::scrape_rules::{DEFAULT_INTERVAL, START_TOLERANCE, max_sample_age};

/// Shortest scrape interval that the queries measure. A finer measurement would cost the server more.
const MIN_INTERVAL: Duration = Duration::from_secs(15);
/// Federation and remote write deliver the newest samples up to this much later.
const MAX_DELAY: Duration = Duration::from_secs(30);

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
    /// Members that had metrics within the last hour, and have none now.
    MissingMetrics,
    /// The series of one member are from several processes.
    MixedProcesses,
    /// Members whose samples are all too old.
    /// Federation has no `up` and no marks for stale series, so the server returns the last values for 5 min.
    Stale,
    ScrapeTime,
    WriteRate,
    NoPuts,
    FailedCalls,
    /// The queries about peers return only those without recent metrics of their own.
    ConnectedPeer,
    SendingPeer,
    LostPeer,
}

/// Returns an expression for the [`max_sample_age`] of each series, in seconds.
fn max_age_of(series: &str) -> String {
    let step = MIN_INTERVAL.as_secs();
    let default = DEFAULT_INTERVAL.as_secs();
    let distance = format!("timestamp({series}) - timestamp({series} offset {step}s) > 0");
    let interval = format!("quantile_over_time(0.5, ({distance})[5m:{step}s]) or {series} * 0 + {default}");
    format!("clamp_min({interval}, {step}) * {}", max_sample_age(Duration::from_secs(1)).as_secs_f64())
}

pub(super) fn queries(settings: &PrometheusSettings) -> Vec<(FleetQuery, String)> {
    let cluster = settings.cluster_labels.join(",");
    let member = format!("{cluster},instance");
    let with = |metric, matchers| select(metric, &[matchers, settings.matchers()]);
    let all = |metric| with(metric, "");
    let of_member = |metric| format!("max by ({member}) ({})", all(metric));
    let has_leader = all(HAS_LEADER);
    let ids = all("etcd_server_id");
    let up = all("up");
    let was_member = format!("count_over_time({has_leader}[1h])");
    // etcd's mixin finds its targets by this name too.
    // A job of another program has targets that are up, and no etcd metric.
    let named = with("up", r#"job=~".*etcd.*""#);
    let is_etcd = format!(
        "({was_member} or ({named} unless on ({cluster}) ({named} == 1 unless on ({cluster}) {has_leader})))"
    );
    let tolerance = START_TOLERANCE.as_secs_f64();
    let recent_ids = format!("time() - timestamp({ids}) < {}", max_sample_age(MIN_INTERVAL).as_secs());
    let started = all("process_start_time_seconds");
    let is_down = format!("({} == 0) and on ({member}) {is_etcd}", of_member("up"));
    // Without `and`, a member that is down would keep its last rate for 5 min.
    let rate =
        |by: &str, series: String| format!("max by ({cluster}{by}) (irate({series}[5m]) and {series})");
    let unless_scraped = |values: String, label| {
        format!(
            r#"{values} > 0 unless on ({cluster},{label}) label_replace({recent_ids},"{label}","$1","server_id","(.+)")"#
        )
    };
    let active_peers = format!("max by ({member},Remote) ({})", all("etcd_network_active_peers"));
    // After a restart, a member has no series for a peer that is down.
    // The old series must not prove that the peer runs.
    let received = all("etcd_network_peer_received_bytes_total");
    let scraped_at = format!("max by ({member}) (timestamp({has_leader}))");
    let is_in_last_scrape = format!(
        "timestamp({received}) + {} > on ({member}) group_left () {scraped_at}",
        MIN_INTERVAL.as_secs()
    );
    let sending_peers = format!("max by ({member},From) (irate({received}[5m]) and {is_in_last_scrape})");
    vec![
        (
            FleetQuery::MixedProcesses,
            format!(
                "max by ({member}) ({started}) - min by ({member}) ({started}) > {tolerance} and on \
                 ({member}) {has_leader}"
            ),
        ),
        (
            FleetQuery::Stale,
            format!(
                "min by ({member}) (time() - timestamp({has_leader}) - {}) > {}",
                max_age_of(&has_leader),
                MAX_DELAY.as_secs()
            ),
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
        (FleetQuery::ScrapeTime, format!("min by ({cluster}) ({scraped_at})")),
        (FleetQuery::WriteRate, rate("", all("etcd_debugging_mvcc_current_revision"))),
        (FleetQuery::NoPuts, format!("{} == 0", rate("", all("etcd_mvcc_put_total")))),
        (
            FleetQuery::FailedCalls,
            format!("{} > 0", rate(",grpc_code", with("grpc_server_handled_total", FAILED_WRITES))),
        ),
        (FleetQuery::ConnectedPeer, unless_scraped(active_peers, "Remote")),
        (FleetQuery::SendingPeer, unless_scraped(sending_peers, "From")),
        (
            FleetQuery::LostPeer,
            unless_scraped(rate(",instance,To", all("etcd_network_peer_sent_failures_total")), "To"),
        ),
        // Last, so that they have a member that fails while the other queries run.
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
