//! Finds a cluster among those that Prometheus scrapes. If there is a doubt, the result is an error.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use super::client::PrometheusClient;
use super::cluster::{HAS_LEADER, ScrapedCluster, clusters, label_values, literal, parse_id, select};
use super::error::PrometheusError;
use super::response::Series;
use crate::config::PrometheusSettings;
use crate::model::endpoint::{Address, DEFAULT_CLIENT_PORT};
use crate::model::metrics::SAME_START;
use crate::model::text::{list_first, printable, shell_quoted, shortened};
use crate::model::units::time_between;
use crate::model::{ClusterView, Endpoint, MemberId, MemberView};

/// The newest samples are searched first, because labels may have changed.
const RECENT: Duration = Duration::from_mins(10);
/// A member that is down for longer than this has no id.
const ID_SPAN: Duration = Duration::from_hours(7 * 24);
/// kubeadm and etcd's documentation use this port for `--listen-metrics-urls`.
const METRICS_PORT: u16 = 2381;
/// A start time is in hundredths of a second, and a server may round its last digit.
const MAX_ROUNDING_MS: u32 = 15;
/// The clocks of a member and of Prometheus may differ by this much.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(30);

/// Returns the cluster of a view: by the ids of its members, or else by their addresses.
/// It must have samples in `span` before `at`. Fails if no cluster or several match.
pub async fn find_cluster(
    client: &PrometheusClient,
    view: &ClusterView,
    at: Timestamp,
    span: Duration,
) -> Result<ScrapedCluster, PrometheusError> {
    let own_ids: BTreeSet<_> = view.members.iter().filter_map(|m| m.id).collect();
    let instances: BTreeMap<_, _> =
        view.members.iter().flat_map(|m| instances_of(client.settings(), m).map(|i| (i, m.id))).collect();
    let mut searches = Vec::new();
    if !own_ids.is_empty() {
        searches.push(("etcd_server_id", "server_id", own_ids.iter().join("|")));
    }
    if !instances.is_empty() {
        let mut escaped =
            instances.keys().map(|i| i.replace('.', r"\.").replace('[', r"\[").replace(']', r"\]"));
        searches.push((HAS_LEADER, "instance", escaped.join("|")));
    }
    for (metric, label, pattern) in searches {
        for span in [RECENT.min(span), span].into_iter().dedup() {
            let found = list(client, metric, &format!("{label}=~{}", literal(&pattern)), at, span).await?;
            let Some(mut cluster) = only(found, "with these members")? else { continue };
            cluster.ids = member_ids(client, &cluster, at).await?;
            let has_own_id = cluster.ids.values().any(|id| own_ids.contains(id));
            if label == "instance" && !own_ids.is_empty() && !cluster.ids.is_empty() && !has_own_id {
                return Err(other_cluster(&cluster, "the addresses of these members, but other member ids"));
            }
            if cluster.ids.is_empty() {
                cluster.ids =
                    instances.into_iter().filter_map(|(instance, id)| Some((instance, id?))).collect();
            }
            return Ok(cluster);
        }
    }
    if list(client, HAS_LEADER, "", at, RECENT.min(span)).await?.is_empty() {
        return Err(no_metrics(client.settings(), QueryTime::Default));
    }
    let what = if own_ids.is_empty() { "address" } else { "id or address" };
    Err(PrometheusError::NoCluster { what, address: shell_quoted(&client.settings().address()) })
}

/// Returns the only cluster that has samples in `span` before `at`. Fails if there are none or several.
pub async fn find_only_cluster(
    client: &PrometheusClient,
    at: Timestamp,
    span: Duration,
) -> Result<ScrapedCluster, PrometheusError> {
    let found = only(list(client, HAS_LEADER, "", at, span).await?, "in that time")?;
    let mut cluster = found.ok_or_else(|| no_metrics(client.settings(), QueryTime::ChosenByUser))?;
    cluster.ids = member_ids(client, &cluster, at).await?;
    Ok(cluster)
}

/// Returns the values of `instance` that mean this member.
pub(super) fn instances_of(
    settings: &PrometheusSettings,
    m: &MemberView,
) -> impl Iterator<Item = String> + use<> {
    let advertised = m.client_urls.iter().filter_map(|url| Endpoint::parse(url.raw()).ok());
    let mut instances = Vec::new();
    for endpoint in m.endpoint.iter().cloned().chain(advertised) {
        let Address::Tcp { host, port } = endpoint.address() else { continue };
        // Loopback of another host is another etcd.
        let is_usable = !endpoint.is_loopback() || settings.is_loopback();
        if !is_usable || !host.chars().all(|c| c.is_ascii_alphanumeric() || ".-_:".contains(c)) {
            continue;
        }
        let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
        instances.push(format!("{host}:{port}"));
        // A second etcd on the same host has other ports.
        if *port == DEFAULT_CLIENT_PORT {
            instances.extend([format!("{host}:{METRICS_PORT}"), host]);
        }
    }
    instances.into_iter()
}

/// Returns whether Prometheus has scraped another process than the member that runs now.
/// Clusters with the same peer URLs have the same member ids, so the ids are not enough.
/// `started_at` is `process_start_time_seconds` in the scrape at `scraped_at`.
pub(super) fn is_other_process(live: &MemberView, started_at: Timestamp, scraped_at: Timestamp) -> bool {
    if !live.state.is_responding() {
        return false;
    }
    let Some(own) = live.metrics.as_ref().and_then(|metrics| metrics.started_at) else { return false };
    let distance = own.duration_since(started_at).unsigned_abs();
    // Linux has its boot time in whole seconds, so a change of the clock keeps the hundredths.
    let fraction_ms = distance.subsec_millis();
    let is_whole_seconds = !(MAX_ROUNDING_MS..1_000 - MAX_ROUNDING_MS).contains(&fraction_ms);
    let is_same = distance <= SAME_START && is_whole_seconds;
    !is_same && (started_at > own || time_between(own, scraped_at) > CLOCK_TOLERANCE)
}

pub(super) fn other_cluster(cluster: &ScrapedCluster, evidence: &'static str) -> PrometheusError {
    PrometheusError::OtherCluster { name: cluster.name.clone(), evidence }
}

#[derive(Clone, Copy)]
pub(super) enum QueryTime {
    Default,
    ChosenByUser,
}

pub(super) fn no_metrics(settings: &PrometheusSettings, time: QueryTime) -> PrometheusError {
    let others = match (&settings.selector, time) {
        (Some(_), QueryTime::ChosenByUser) => ", the selector, and the time",
        (Some(_), QueryTime::Default) => ", and the selector",
        (None, QueryTime::ChosenByUser) => ", and the time",
        (None, QueryTime::Default) => "",
    };
    let series = match &settings.selector {
        Some(selector) => printable(&select(HAS_LEADER, &[&selector.value])).into_owned(),
        None => HAS_LEADER.to_owned(),
    };
    PrometheusError::NoMetrics { address: settings.address(), series, others }
}

fn only(found: Vec<ScrapedCluster>, which: &'static str) -> Result<Option<ScrapedCluster>, PrometheusError> {
    if found.len() < 2 {
        return Ok(found.into_iter().next());
    }
    let names = list_first(&found.iter().map(|cluster| &cluster.name).collect_vec());
    let selector = shell_quoted(&shortened(&found[0].selector, 300));
    Err(PrometheusError::SeveralClusters { count: found.len(), which, names, selector })
}

/// Returns the clusters that have a metric in `span` before `at`.
async fn list(
    client: &PrometheusClient,
    metric: &str,
    matcher: &str,
    at: Timestamp,
    span: Duration,
) -> Result<Vec<ScrapedCluster>, PrometheusError> {
    let settings = client.settings();
    let labels = settings.cluster_labels.join(",");
    let series = select(metric, &[settings.matchers(), matcher]);
    let query = format!("count by ({labels}) (count_over_time({series}[{}s]))", span.as_secs().max(1));
    let mut found = BTreeSet::new();
    let add = |series: Series| {
        found.insert(label_values(settings, &series));
        Ok(())
    };
    client.query(&query, Some(at), add).await?;
    Ok(clusters(settings, found.iter()))
}

/// Returns the id of each instance that had only one.
async fn member_ids(
    client: &PrometheusClient,
    cluster: &ScrapedCluster,
    at: Timestamp,
) -> Result<BTreeMap<String, MemberId>, PrometheusError> {
    let series = select("etcd_server_id", &[&cluster.selector]);
    let query = format!("count by (instance,server_id) (count_over_time({series}[{}s]))", ID_SPAN.as_secs());
    let mut ids: BTreeMap<String, Vec<MemberId>> = BTreeMap::new();
    let add = |series: Series| {
        ids.entry(series.label("instance").to_owned())
            .or_default()
            .extend(parse_id(series.label("server_id")));
        Ok(())
    };
    client.query(&query, Some(at), add).await?;
    ids.retain(|_, ids| ids.len() == 1);
    Ok(ids.into_iter().map(|(instance, ids)| (instance, ids[0])).collect())
}
