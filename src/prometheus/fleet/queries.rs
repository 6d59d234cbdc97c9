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
///
/// Prometheus has no function for the scrape interval, so the expression measures it.
fn max_age_of(series: &str) -> String {
    let step = MIN_INTERVAL.as_secs();
    let default = DEFAULT_INTERVAL.as_secs();
    // The time between two samples. `> 0` drops the steps in which no new sample arrived.
    let distance = format!("timestamp({series}) - timestamp({series} offset {step}s) > 0");
    // The median of 5 min. Without a measurement, `series * 0 + default` gives the default, with the same labels.
    let interval = format!("quantile_over_time(0.5, ({distance})[5m:{step}s]) or {series} * 0 + {default}");
    // `max_sample_age` only multiplies, so its result for 1 s is the factor.
    let factor = max_sample_age(Duration::from_secs(1)).as_secs_f64();
    format!("clamp_min({interval}, {step}) * {factor}")
}

pub(super) fn queries(settings: &PrometheusSettings) -> Vec<(FleetQuery, String)> {
    let cluster = settings.cluster_labels.join(",");
    let member = format!("{cluster},instance");
    let build = QueryBuilder { cluster: &cluster, member: &member, matchers: settings.matchers() };
    let has_leader = build.series(HAS_LEADER);
    let failed_writes = build.series_with("grpc_server_handled_total", FAILED_WRITES);
    vec![
        (FleetQuery::MixedProcesses, build.mixed_processes()),
        (FleetQuery::Stale, build.stale_members()),
        (FleetQuery::Replicas, format!("count by ({member},pod) ({has_leader})")),
        (FleetQuery::NoLeader, format!("{} == 0", build.per_member(HAS_LEADER))),
        (FleetQuery::Leader, format!("{} == 1", build.per_member("etcd_server_is_leader"))),
        (FleetQuery::Learner, format!("{} == 1", build.per_member("etcd_server_is_learner"))),
        (FleetQuery::Id, build.per_member_and("server_id", "etcd_server_id")),
        (
            FleetQuery::StartTime,
            format!("{} and on ({member}) {has_leader}", build.per_member("process_start_time_seconds")),
        ),
        (FleetQuery::Version, build.per_member_and("server_version", "etcd_server_version")),
        (FleetQuery::DbSize, build.per_member("etcd_mvcc_db_total_size_in_bytes")),
        (FleetQuery::InUse, build.per_member("etcd_mvcc_db_total_size_in_use_in_bytes")),
        (FleetQuery::Quota, build.per_member("etcd_server_quota_backend_bytes")),
        (FleetQuery::ScrapeTime, format!("min by ({cluster}) ({})", build.scrape_times())),
        (FleetQuery::WriteRate, rate(&cluster, &build.series("etcd_debugging_mvcc_current_revision"))),
        (FleetQuery::NoPuts, format!("{} == 0", rate(&cluster, &build.series("etcd_mvcc_put_total")))),
        (FleetQuery::FailedCalls, format!("{} > 0", rate(&format!("{cluster},grpc_code"), &failed_writes))),
        (FleetQuery::ConnectedPeer, build.connected_peers()),
        (FleetQuery::SendingPeer, build.sending_peers()),
        (FleetQuery::LostPeer, build.lost_peers()),
        // Last, so that they have a member that fails while the other queries run.
        (FleetQuery::Down, build.down_members()),
        (FleetQuery::MissingMetrics, build.members_without_metrics()),
    ]
}

/// Returns the highest rate of `series` for each combination of `labels`.
fn rate(labels: &str, series: &str) -> String {
    // Without `and`, a member that is down would keep its last rate for 5 min.
    format!("max by ({labels}) (irate({series}[5m]) and {series})")
}

/// Every member exports [`HAS_LEADER`], so the queries also use it to tell members from other targets.
struct QueryBuilder<'a> {
    /// The labels that identify a cluster, joined by commas.
    cluster: &'a str,
    /// The labels that identify a member, joined by commas.
    member: &'a str,
    /// The selector of the user.
    matchers: &'a str,
}

impl QueryBuilder<'_> {
    fn series(&self, metric: &str) -> String {
        self.series_with(metric, "")
    }

    fn series_with(&self, metric: &str, matchers: &str) -> String {
        select(metric, &[matchers, self.matchers])
    }

    fn per_member(&self, metric: &str) -> String {
        format!("max by ({}) ({})", self.member, self.series(metric))
    }

    fn per_member_and(&self, label: &str, metric: &str) -> String {
        format!("max by ({},{label}) ({})", self.member, self.series(metric))
    }

    fn scrape_times(&self) -> String {
        format!("max by ({}) (timestamp({}))", self.member, self.series(HAS_LEADER))
    }

    fn mixed_processes(&self) -> String {
        let member = self.member;
        let has_leader = self.series(HAS_LEADER);
        let started = self.series("process_start_time_seconds");
        let tolerance = START_TOLERANCE.as_secs_f64();
        format!(
            "max by ({member}) ({started}) - min by ({member}) ({started}) > {tolerance} and on \
             ({member}) {has_leader}"
        )
    }

    fn stale_members(&self) -> String {
        let member = self.member;
        let has_leader = self.series(HAS_LEADER);
        let max_age = max_age_of(&has_leader);
        format!("min by ({member}) (time() - timestamp({has_leader}) - {max_age}) > {}", MAX_DELAY.as_secs())
    }

    fn members_of_last_hour(&self) -> String {
        format!("count_over_time({}[1h])", self.series(HAS_LEADER))
    }

    fn members_without_metrics(&self) -> String {
        let member = self.member;
        let has_leader = self.series(HAS_LEADER);
        let was_member = self.members_of_last_hour();
        format!("count by ({member}) ({was_member}) unless on ({member}) {has_leader}")
    }

    /// Selects the members of the last hour, and the targets of jobs with "etcd" in their name.
    fn etcd_targets(&self) -> String {
        let cluster = self.cluster;
        let has_leader = self.series(HAS_LEADER);
        // etcd's mixin finds its targets by this name too.
        let named = self.series_with("up", r#"job=~".*etcd.*""#);
        // A job of another program has targets that are up, and no etcd metric.
        let other_programs = format!("{named} == 1 unless on ({cluster}) {has_leader}");
        let was_member = self.members_of_last_hour();
        format!("({was_member} or ({named} unless on ({cluster}) ({other_programs})))")
    }

    fn down_members(&self) -> String {
        let member = self.member;
        let up = self.series("up");
        let is_down = format!("({} == 0) and on ({member}) {}", self.per_member("up"), self.etcd_targets());
        format!("max by ({member},pod) (timestamp({up})) and on ({member}) ({is_down})")
    }

    fn connected_peers(&self) -> String {
        self.unscraped_peers(&self.per_member_and("Remote", "etcd_network_active_peers"), "Remote")
    }

    fn sending_peers(&self) -> String {
        let member = self.member;
        let received = self.series("etcd_network_peer_received_bytes_total");
        let scraped_at = self.scrape_times();
        // After a restart, a member has no series for a peer that is down.
        // The old series must not prove that the peer runs.
        let is_in_last_scrape = format!(
            "timestamp({received}) + {} > on ({member}) group_left () {scraped_at}",
            MIN_INTERVAL.as_secs()
        );
        let rates = format!("max by ({member},From) (irate({received}[5m]) and {is_in_last_scrape})");
        self.unscraped_peers(&rates, "From")
    }

    fn lost_peers(&self) -> String {
        let failures = self.series("etcd_network_peer_sent_failures_total");
        self.unscraped_peers(&rate(&format!("{},To", self.member), &failures), "To")
    }

    /// Keeps the positive `values` of peers without recent metrics of their own. `label` has the peer's ID.
    fn unscraped_peers(&self, values: &str, label: &str) -> String {
        let cluster = self.cluster;
        let ids = self.series("etcd_server_id");
        let recent_ids = format!("time() - timestamp({ids}) < {}", max_sample_age(MIN_INTERVAL).as_secs());
        // `label_replace` copies `server_id` into `label`, so that both sides can be matched.
        format!(
            r#"{values} > 0 unless on ({cluster},{label}) label_replace({recent_ids},"{label}","$1","server_id","(.+)")"#
        )
    }
}

/// Returns the queries of one update of the fleet. The benchmark sends the same ones with curl.
pub fn fleet_queries(settings: &PrometheusSettings) -> Vec<String> {
    queries(settings).into_iter().map(|(_, query)| query).collect()
}
