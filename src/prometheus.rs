//! Cluster views from the HTTP API of Prometheus, Thanos, Mimir or `VictoriaMetrics`.
//!
//! etcdtop stores nothing and has no rules of its own for metrics: the views go through the same rules and
//! screens as those of a poll. They have
//! [`ClusterView::is_from_prometheus`](crate::model::ClusterView::is_from_prometheus), and no plan uses them.

mod client;
mod cluster;
mod error;
mod fleet;
mod member_rows;
mod past;
mod range;
mod response;
mod scrape_rules;
mod search;
mod secret_filter;
mod targets;
#[cfg(test)]
mod tests;
mod views;

pub use client::PrometheusClient;
pub use cluster::ScrapedCluster;
pub use error::PrometheusError;
pub use fleet::{FleetDiagnosis, PARALLEL_QUERIES, ScrapedFleet, fleet_queries};
pub use past::{PAST_SPANS, PastReader, PastRecording};
pub use search::{find_cluster, find_only_cluster};
pub use targets::METRICS;
