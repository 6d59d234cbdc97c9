//! Groups the series of a cluster into the original scrapes of each member.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use super::cluster::{HAS_LEADER, MAX_MEMBERS, ScrapedCluster, is_same_host, member_name, parse_id, select};
use super::error::PrometheusError;
use super::member_rows::TargetSample;
use super::response::{Labels, Series};
use super::scrape_rules::{DEFAULT_INTERVAL, has_two_processes, max_sample_age};
use crate::etcd::metrics;
use crate::model::text::shortened;
use crate::model::units::time_between;
use crate::model::{MemberId, Order, Revision};

/// Names that [`metrics::parse`] and `read_sample` know.
pub const METRICS: &str = "up|grpc_server_handled_total|process_(start_time_seconds|resident_memory_bytes|open_fds|max_fds|cpu_seconds_total)\
    |go_goroutines|etcd_debugging_lease_(granted|revoked)_total|etcd_server_(health_failures|slow_read_indexes_total)\
    |etcd_debugging_server_lease_expired_total\
    |etcd_cluster_version|etcd_server_(has_leader|is_leader|is_learner|id|version|quota_backend_bytes\
    |leader_changes_seen_total|proposals_(committed_total|applied_total|pending|failed_total)|slow_apply_total|heartbeat_send_failures_total)\
    |etcd_mvcc_(put_total|db_total_size_in_bytes|db_total_size_in_use_in_bytes)\
    |etcd_debugging_mvcc_(current_revision|compact_revision|keys_total|watcher_total|slow_watcher_total|db_compaction_last\
    |pending_events_total|db_compaction_total_duration_milliseconds_count)\
    |etcd_disk_(wal_fsync_duration_seconds_bucket|backend_commit_duration_seconds_bucket|backend_defrag_duration_seconds_count)\
    |etcd_network_(active_peers|known_peers|peer_sent_failures_total|peer_received_bytes_total|peer_round_trip_time_seconds_bucket\
    |client_grpc_(received|sent)_bytes_total|disconnected_peers_total|snapshot_(send_failures|receive_failures|receive_success))";
/// etcd exports 700 counters of calls. The empty alternatives keep all other metrics.
const CALLS: &str = r#"grpc_method=~"|Range|RangeStream|Put|Txn|LeaseGrant|MoveLeader",grpc_code=~"|OK|Unknown|FailedPrecondition|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded""#;
/// etcd sets these labels. All others belong to the target.
const OWN_LABELS: [&str; 13] = [
    "__name__",
    "le",
    "To",
    "From",
    "Local",
    "Remote",
    "server_id",
    "server_version",
    "cluster_version",
    "grpc_code",
    "grpc_method",
    "grpc_service",
    "grpc_type",
];

/// One cluster with two replicas and many replaced pods stays below these limits. A scrape needs 2 KiB.
const MAX_TARGETS: usize = 200;
const MAX_SCRAPES: usize = 100_000;
const MAX_SERIES_OF_TARGET: usize = 1_000;

#[derive(Clone, Debug)]
pub(super) struct TargetScrape {
    pub(super) at: Timestamp,
    /// The next scrape is expected after this time.
    pub(super) interval: Duration,
    /// After this time without a newer scrape, nothing is known about the target.
    pub(super) max_age: Duration,
    /// `None` if the scrape has failed.
    pub(super) sample: Option<Arc<TargetSample>>,
}

/// Scrapes of one member, from all replicas and addresses, oldest first.
#[derive(Debug)]
pub(super) struct MemberScrapes {
    pub(super) id: Option<MemberId>,
    pub(super) name: String,
    pub(super) scrapes: Vec<TargetScrape>,
    pub(super) duplicates: Duplicates,
}

/// Whether several targets had the id of a member at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Duplicates {
    None,
    /// The targets have scraped the same process, as the replicas of Prometheus do.
    Replicas,
    /// Their processes have different start times, so they belong to two clusters with the same ids.
    OtherProcesses,
}

/// The values of one target that decide the verdict.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TargetState {
    NoScrape,
    ScrapeFailed,
    Scraped { has_leader: bool, is_leader: bool, is_learner: bool, is_full: bool },
}

/// Series of one response, by the labels of their target. Each series keeps only etcd's own labels.
#[derive(Debug, Default)]
pub(super) struct TargetSeries(BTreeMap<Labels, Vec<Series>>);

/// Consecutive scrapes of one target that had the same member.
type ScrapeRun<'a> = (&'a Labels, Vec<&'a TargetScrape>);

#[derive(Debug, Default)]
pub(super) struct Targets {
    scrapes: BTreeMap<Labels, BTreeMap<Timestamp, TargetScrape>>,
}

/// Returns the selector for all series of a cluster that views need.
pub(super) fn all_series(cluster: &ScrapedCluster) -> String {
    select("", &[&format!("__name__=~\"{METRICS}\""), CALLS, &cluster.selector])
}

impl TargetSeries {
    pub(super) fn add(&mut self, Series { labels, mut points }: Series) -> Result<(), PrometheusError> {
        let (own, target) = labels.into_iter().partition(|(name, _)| OWN_LABELS.contains(&name.as_str()));
        let series = self.0.entry(target).or_default();
        points.order_by_key(|(at, _)| *at);
        series.push(Series { labels: own, points });
        // Other programs with the labels of the cluster have `up` and `process_...` too.
        if series.len() > MAX_SERIES_OF_TARGET || self.0.len() > 50 * MAX_TARGETS {
            return Err(PrometheusError::TooMuch("too many series for one cluster".into()));
        }
        Ok(())
    }
}

impl Targets {
    /// Adds the scrapes between two times. `step` is that of a range query, and `None` for raw samples.
    pub(super) fn add(
        &mut self,
        response: TargetSeries,
        cluster: &ScrapedCluster,
        step: Option<Duration>,
        [from, to]: [Timestamp; 2],
    ) -> Result<(), PrometheusError> {
        for (target, mut series) in response.0 {
            let good: BTreeSet<_> = points(&series, HAS_LEADER).map(|(at, _)| *at).collect();
            let failed: BTreeSet<_> =
                points(&series, "up").filter(|(_, up)| *up < 1.0).map(|(at, _)| *at).collect();
            let is_member = !good.is_empty()
                || self.scrapes.contains_key(&target)
                || cluster.ids.contains_key(label(&target, "instance"))
                || (label(&target, "job").contains("etcd") && !failed.is_empty());
            if !is_member {
                continue;
            }
            if label(&target, "instance").is_empty() {
                return Err(PrometheusError::NoInstance);
            }
            if self.scrapes.len() >= MAX_TARGETS || self.count() + good.len() + failed.len() > MAX_SCRAPES {
                return Err(PrometheusError::TooMuch("too many targets or samples for one cluster".into()));
            }
            let distances =
                good.union(&failed).tuple_windows().map(|(a, b)| time_between(*a, *b)).sorted().collect_vec();
            let interval = step.or(distances.get(distances.len() / 2).copied()).unwrap_or(DEFAULT_INTERVAL);
            let max_age = if step.is_some() { interval * 3 / 2 } else { max_sample_age(interval) };
            let lines = exposition_lines(&mut series);
            let scrapes = self.scrapes.entry(target).or_default();
            for &at in good.union(&failed).filter(|at| from <= **at && **at <= to) {
                let sample = if failed.contains(&at) {
                    None
                } else {
                    Some(Arc::new(read_sample(&series, &lines, at)))
                };
                scrapes.insert(at, TargetScrape { at, interval, max_age, sample });
            }
        }
        Ok(())
    }

    pub(super) fn count(&self) -> usize {
        self.scrapes.values().map(BTreeMap::len).sum()
    }

    pub(super) fn start(&self) -> Option<Timestamp> {
        self.scrapes.values().filter_map(|scrapes| scrapes.keys().next().copied()).min()
    }

    /// Returns what decides the verdict at one step of a range query.
    /// If two steps differ, something happened between them.
    pub(super) fn states_at(&self, at: Timestamp) -> Vec<TargetState> {
        self.scrapes.values().map(|scrapes| state(scrapes.get(&at))).collect()
    }

    /// Removes the values of one step of a range query, because raw samples replace them.
    pub(super) fn remove(&mut self, at: Timestamp) {
        for scrapes in self.scrapes.values_mut() {
            scrapes.remove(&at);
        }
    }

    pub(super) fn members(&self, cluster: &ScrapedCluster) -> Result<Vec<MemberScrapes>, PrometheusError> {
        // A member can change its address, and an address its member.
        // The key is the id of the member, or else its instance.
        let mut members: BTreeMap<Result<MemberId, &str>, Vec<ScrapeRun<'_>>> = BTreeMap::new();
        let mut ids: BTreeMap<_, _> =
            cluster.ids.iter().map(|(instance, id)| (instance.as_str(), *id)).collect();
        for (target, scrapes) in &self.scrapes {
            if let Some(id) = scrapes.values().find_map(id_of) {
                ids.insert(label(target, "instance"), id);
            }
        }
        let with_samples = self.scrapes.iter().filter(|(_, scrapes)| has_samples(scrapes));
        let places = with_samples.map(|(target, _)| place(target)).collect_vec();
        for (target, scrapes) in &self.scrapes {
            let instance = label(target, "instance");
            // Service discovery also finds the peer port of a member, and the ports of its sidecars.
            let is_other_port =
                places.iter().any(|other| other[1] != instance && is_same_host(place(target), *other));
            if !has_samples(scrapes) && !ids.contains_key(instance) && is_other_port {
                continue;
            }
            // A scrape without an id, such as a failed one, belongs to the member of the scrape before it.
            let mut id = scrapes.values().find_map(id_of).or_else(|| ids.get(instance).copied());
            let runs = scrapes.values().chunk_by(|scrape| {
                id = id_of(scrape).or(id);
                id
            });
            for (id, run) in &runs {
                members.entry(id.ok_or(instance)).or_default().push((target, run.collect()));
            }
        }
        if members.len() > MAX_MEMBERS {
            return Err(PrometheusError::TooMuch("too many members for one cluster".into()));
        }
        Ok(members.into_iter().filter_map(|(id, targets)| member_scrapes(id.ok(), targets)).collect())
    }
}

fn member_scrapes(id: Option<MemberId>, mut targets: Vec<ScrapeRun<'_>>) -> Option<MemberScrapes> {
    let (newest, _) = targets.iter().max_by_key(|(_, scrapes)| scrapes.last().map(|s| s.at))?;
    let name = member_name(label(newest, "pod"), label(newest, "instance"));
    targets.order_by_key(|(_, scrapes)| std::cmp::Reverse(scrapes.len()));
    let (scrapes, duplicates) = merge(&targets);
    Some(MemberScrapes { id, name, scrapes, duplicates })
}

fn has_samples(scrapes: &BTreeMap<Timestamp, TargetScrape>) -> bool {
    scrapes.values().any(|s| s.sample.is_some())
}

fn place(target: &Labels) -> [&str; 2] {
    [label(target, "pod"), label(target, "instance")]
}

fn id_of(scrape: &TargetScrape) -> Option<MemberId> {
    scrape.sample.as_ref()?.metrics.server_id
}

fn state(scrape: Option<&TargetScrape>) -> TargetState {
    let Some(scrape) = scrape else { return TargetState::NoScrape };
    let Some(sample) = &scrape.sample else { return TargetState::ScrapeFailed };
    TargetState::Scraped {
        has_leader: sample.has_leader,
        is_leader: sample.is_leader,
        is_learner: sample.is_learner,
        is_full: sample.quota_share() >= 1.0,
    }
}

fn points<'a>(series: &'a [Series], name: &str) -> impl Iterator<Item = &'a (Timestamp, f64)> {
    series.iter().filter(move |s| s.label("__name__") == name).flat_map(|s| &s.points)
}

fn label<'a>(labels: &'a Labels, name: &str) -> &'a str {
    labels.get(name).map_or("", String::as_str)
}

/// Uses the first target, and the others where it has no successful scrape.
/// Replicas have different clocks, so a counter could go back if their scrapes were mixed.
fn merge(targets: &[ScrapeRun<'_>]) -> (Vec<TargetScrape>, Duplicates) {
    let mut merged: BTreeMap<Timestamp, (usize, &TargetScrape)> = BTreeMap::new();
    let mut same_process = 0;
    let mut other_process = 0;
    // Successful scrapes come first, so that a failed one only fills a gap.
    for is_good in [true, false] {
        for (i, (_, scrapes)) in targets.iter().enumerate() {
            for scrape in scrapes.iter().filter(|scrape| scrape.sample.is_some() == is_good) {
                let Some(other) = find_simultaneous(&merged, i, scrape) else {
                    merged.insert(scrape.at, (i, *scrape));
                    continue;
                };
                let (Some(own), Some(other)) = (&scrape.sample, &other.sample) else { continue };
                if has_two_processes(own.metrics.started_at, other.metrics.started_at) {
                    other_process += 1;
                } else {
                    same_process += 1;
                }
            }
        }
    }
    // After a restart, the old and the new process or address overlap for a moment.
    let duplicates =
        if other_process >= 3 && other_process > same_process && other_process * 10 > merged.len() {
            Duplicates::OtherProcesses
        } else if same_process >= 2 {
            Duplicates::Replicas
        } else {
            Duplicates::None
        };
    let mut scrapes = merged.into_values().map(|(_, scrape)| scrape.clone()).collect_vec();
    // The last raw sample before the steps of a range query is valid until the first step.
    for i in 1..scrapes.len() {
        if time_between(scrapes[i - 1].at, scrapes[i].at) <= scrapes[i].max_age {
            scrapes[i - 1].max_age = scrapes[i - 1].max_age.max(scrapes[i].max_age);
        }
    }
    (scrapes, duplicates)
}

/// Returns a scrape of another target at about the same time. Each scrape has the index of its target.
fn find_simultaneous<'a>(
    merged: &BTreeMap<Timestamp, (usize, &'a TargetScrape)>,
    own_target: usize,
    scrape: &TargetScrape,
) -> Option<&'a TargetScrape> {
    let near = scrape.interval * 3 / 4;
    let from = scrape.at.checked_sub(near).unwrap_or(scrape.at);
    let to = scrape.at.checked_add(near).unwrap_or(scrape.at);
    for (_, &(target, other)) in merged.range(from..=to) {
        if target != own_target {
            return Some(other);
        }
    }
    None
}

/// Returns the start of the line of each series in `/metrics`, so that the parser for live members can read
/// it.
fn exposition_lines(series: &mut [Series]) -> Vec<String> {
    series.order_by(|a, b| bucket_bound(a).total_cmp(&bucket_bound(b)));
    series.iter().map(exposition_line).collect()
}

fn exposition_line(s: &Series) -> String {
    let labels = s.labels.iter().filter(|(name, value)| *name != "__name__" && is_plain(value));
    let name = Some(s.label("__name__")).filter(|name| is_plain(name)).unwrap_or_default();
    format!("{name}{{{}}}", labels.map(|(name, value)| format!("{name}=\"{value}\"")).join(","))
}

/// A hostile value must not add a line or a label.
fn is_plain(text: &str) -> bool {
    text.chars().all(|c| c.is_ascii_alphanumeric() || "_.+-".contains(c))
}

fn bucket_bound(s: &Series) -> f64 {
    s.label("le").parse().unwrap_or(0.0_f64)
}

#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // the casts saturate
fn read_sample(series: &[Series], lines: &[String], at: Timestamp) -> TargetSample {
    let mut sample = TargetSample::default();
    let mut text = String::new();
    for (series, line) in series.iter().zip(lines) {
        let Ok(i) = series.points.binary_search_by_key(&at, |(at, _)| *at) else { continue };
        let value = series.points[i].1;
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{line} {value:e}");
        match (series.label("__name__"), series.label("grpc_code")) {
            (HAS_LEADER, _) => sample.has_leader = value > 0.0,
            ("etcd_server_is_leader", _) => sample.is_leader = value > 0.0,
            ("etcd_server_is_learner", _) => sample.is_learner = value > 0.0,
            ("etcd_server_version", _) => {
                sample.version = shortened(series.label("server_version"), 40).into();
            }
            ("etcd_debugging_mvcc_current_revision", _) => sample.revision = Some(Revision(value as i64)),
            ("etcd_mvcc_put_total", _) => sample.puts = Some(value as u64),
            ("etcd_network_known_peers", _) => {
                sample.known_peers.extend(parse_id(series.label("Remote")).map(|id| (id, value > 0.0)));
            }
            ("etcd_network_peer_received_bytes_total", _) => {
                sample.received_bytes.extend(parse_id(series.label("From")).map(|id| (id, value as u64)));
            }
            (_, "ResourceExhausted") if !series.label("grpc_method").starts_with("Range") => {
                sample.exhausted_calls = sample.exhausted_calls.saturating_add(value as u64);
            }
            (_, "DataLoss") => sample.data_loss_calls = sample.data_loss_calls.saturating_add(value as u64),
            _ => {}
        }
    }
    TargetSample { metrics: Arc::new(metrics::parse(text.as_bytes()).unwrap_or_default()), ..sample }
}
