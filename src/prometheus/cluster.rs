//! The labels of a cluster.
//! etcd has no metric with its cluster id, so only the labels of its targets identify it.

use std::collections::BTreeMap;

use itertools::Itertools;

use super::response::Series;
use crate::config::PrometheusSettings;
use crate::model::MemberId;
use crate::model::text::{printable, shortened};

/// Every etcd exports this metric, and lists of allowed metrics usually have it.
/// A target with it is a member.
pub(super) const HAS_LEADER: &str = "etcd_server_has_leader";
/// Matchers that select the writes that fail because of NOSPACE or CORRUPT.
pub(super) const FAILED_WRITES: &str = r#"grpc_service=~"etcdserverpb.+",grpc_method=~"Put|Txn|LeaseGrant",grpc_code=~"ResourceExhausted|DataLoss""#;
/// A cluster has at most this many members, because some rules compare all pairs of members.
pub(super) const MAX_MEMBERS: usize = 50;

/// Values of [`PrometheusSettings::cluster_labels`], in the same order.
pub(super) type LabelValues = Vec<String>;

/// The targets in Prometheus that have the same cluster labels.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScrapedCluster {
    /// The name is made of the labels that differ between the clusters. It is safe to print.
    pub name: String,
    /// Label matchers, without braces, that select only this cluster.
    pub selector: String,
    /// Each `instance` has the id of its member.
    /// The id is needed while the member is down, or if `etcd_server_id` is missing.
    pub(super) ids: BTreeMap<String, MemberId>,
}

impl ScrapedCluster {
    /// Creates a cluster without known member ids.
    pub fn new(name: String, selector: String) -> Self {
        Self { name, selector, ids: BTreeMap::new() }
    }
}

/// Identifies a member by its id, or else by its label `instance`.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) enum TargetKey {
    Id(MemberId),
    Instance(String),
}

impl TargetKey {
    pub(super) fn new(id: Option<MemberId>, instance: &str) -> Self {
        match id {
            Some(id) => Self::Id(id),
            None => Self::Instance(instance.into()),
        }
    }
}

pub(super) fn label_values(settings: &PrometheusSettings, series: &Series) -> LabelValues {
    settings.cluster_labels.iter().map(|name| series.label(name).to_owned()).collect()
}

/// Returns a string literal of `PromQL`. Its escapes include those of JSON.
pub(super) fn literal(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// Returns `metric{a,b}`. Matchers may be empty.
pub(super) fn select(metric: &str, matchers: &[&str]) -> String {
    format!("{metric}{{{}}}", matchers.iter().filter(|matcher| !matcher.is_empty()).join(","))
}

/// Returns the name of a target for the screen: its pod, or else its instance.
pub(super) fn member_name(pod: &str, instance: &str) -> String {
    shortened(if pod.is_empty() { instance } else { pod }, 100)
}

/// Returns whether two targets, each with its pod and instance, are ports of the same pod or host.
pub(super) fn is_same_host([pod, instance]: [&str; 2], [other_pod, other_instance]: [&str; 2]) -> bool {
    !pod.is_empty() && pod == other_pod || host(instance).is_some_and(|own| Some(own) == host(other_instance))
}

fn host(instance: &str) -> Option<&str> {
    instance.rsplit_once(':').map(|(host, _)| host)
}

pub(super) fn parse_id(text: &str) -> Option<MemberId> {
    MemberId::non_zero(u64::from_str_radix(text, 16).ok()?)
}

/// Returns the clusters with these labels, in the same order.
pub(super) fn clusters<'a>(
    settings: &PrometheusSettings,
    all: impl Iterator<Item = &'a LabelValues> + Clone,
) -> Vec<ScrapedCluster> {
    let differs: Vec<_> = (0..settings.cluster_labels.len())
        .map(|i| !all.clone().map(|values| &values[i]).all_equal())
        .collect();
    all.map(|values| named_cluster(settings, values, &differs)).collect()
}

fn named_cluster(settings: &PrometheusSettings, values: &[String], differs: &[bool]) -> ScrapedCluster {
    let own = values.iter().zip(differs).filter(|(value, differs)| **differs && !value.is_empty());
    let mut name = own.map(|(value, _)| value).join("/");
    if name.is_empty() {
        name = values.iter().find(|value| !value.is_empty()).map_or("etcd", String::as_str).into();
    }
    // An empty value is needed too: another cluster may differ only in that label.
    let labels = settings.cluster_labels.iter().zip(values);
    let matchers = labels.map(|(label, value)| format!("{label}={}", literal(value)));
    let selector = settings.selector.iter().map(|own| own.value.clone()).chain(matchers).unique().join(",");
    ScrapedCluster::new(printable(&shortened(&name, 100)).into_owned(), selector)
}
