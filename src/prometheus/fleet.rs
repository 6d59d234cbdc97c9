//! All clusters that Prometheus scrapes, from a fixed number of queries.

mod answers;
mod queries;

use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::Arc;

use futures_util::stream::{self, StreamExt, TryStreamExt};
use itertools::Itertools;
use jiff::Timestamp;

use self::answers::{ClusterAnswers, FleetAnswers};
use self::queries::{FleetQuery, queries};
use super::client::PrometheusClient;
use super::cluster::{ScrapedCluster, TargetKey, clusters};
use super::error::PrometheusError;
use super::search::{QueryTime, instances_of, no_metrics};
use crate::config::PrometheusSettings;
use crate::diagnose::{Diagnoser, Diagnosis, Input, Purpose, Sources};
use crate::model::cluster::fleet::ClusterSummary;
use crate::model::{ClusterView, Sentence};

pub use self::queries::fleet_queries;

/// Each running query holds its response in memory.
pub const PARALLEL_QUERIES: usize = 2;

/// State of all clusters at one time.
#[derive(Debug)]
pub struct ScrapedFleet {
    /// Whether the diagnoses have short member names.
    pub has_short_names: bool,
    at: Timestamp,
    settings: PrometheusSettings,
    clusters: Vec<(ScrapedCluster, ClusterAnswers)>,
    /// The positions of the clusters that have this member.
    positions: HashMap<TargetKey, Vec<usize>>,
    /// Line that names a limit of the data.
    pub notice: Option<String>,
    /// Some data is missing for this reason, so a cluster may be missing or look better than it is.
    pub problem: Option<PrometheusError>,
}

/// One cluster at the time of the queries. Its findings use no history.
#[derive(Debug)]
pub struct FleetDiagnosis<'a> {
    pub cluster: &'a ScrapedCluster,
    pub diagnosis: Diagnosis,
    pub summary: ClusterSummary,
}

impl ScrapedFleet {
    /// Fails if a query fails, because a verdict from some of the answers could be wrong.
    /// Also fails if there is no etcd.
    pub async fn read(settings: &PrometheusSettings) -> Result<Self, PrometheusError> {
        let client = PrometheusClient::new(settings)?;
        let answers = RefCell::new(FleetAnswers::default());
        let ask = async |(kind, query): (FleetQuery, String)| {
            client.query(&query, None, |series| answers.borrow_mut().add(settings, kind, &series)).await
        };
        stream::iter(queries(settings))
            .map(ask)
            .buffer_unordered(PARALLEL_QUERIES)
            .try_collect::<()>()
            .await?;
        let FleetAnswers { clusters: mut found, has_replicas, has_series_without_instance, .. } =
            answers.into_inner();
        found.retain(|_, cluster| cluster.keep_members());
        let no_instance = has_series_without_instance.then_some(PrometheusError::NoInstance);
        if found.is_empty() {
            return Err(no_instance.unwrap_or_else(|| no_metrics(settings, QueryTime::Default)));
        }
        let clusters = clusters(settings, found.keys()).into_iter().zip(found.into_values()).collect_vec();
        let mut positions: HashMap<_, Vec<_>> = HashMap::new();
        for (i, (_, cluster)) in clusters.iter().enumerate() {
            for (instance, member) in &cluster.members {
                positions.entry(TargetKey::new(member.ids.first().copied(), instance)).or_default().push(i);
            }
        }
        let notice = has_replicas
            .then(|| "Prometheus has duplicate series: etcdtop counts each member once".to_owned());
        let problem = client.warning().or(no_instance);
        Ok(Self {
            has_short_names: false,
            at: Timestamp::now(),
            settings: settings.clone(),
            clusters,
            positions,
            notice,
            problem,
        })
    }

    /// Returns the position of the cluster that a live view shows.
    /// The result is `None` if no member responds, or if there is a doubt.
    pub fn position_of(&self, live: &ClusterView) -> Option<usize> {
        let ids = live.responding().filter_map(|m| m.id).map(TargetKey::Id);
        let instances =
            live.responding().flat_map(|m| instances_of(&self.settings, m)).map(TargetKey::Instance);
        let found = ids.chain(instances).filter_map(|key| self.positions.get(&key)).flatten().unique();
        found.filter(|i| !self.clusters[**i].1.has_other_process_than(live)).exactly_one().ok().copied()
    }

    /// Applies the rules to each cluster, in the order of the positions.
    pub fn diagnoses(&self) -> impl Iterator<Item = FleetDiagnosis<'_>> {
        self.clusters.iter().map(|(cluster, answers)| self.diagnose(cluster, answers))
    }

    fn diagnose<'a>(&self, cluster: &'a ScrapedCluster, answers: &ClusterAnswers) -> FleetDiagnosis<'a> {
        let failed_at = answers.members.iter().filter_map(|(_, member)| member.failed_at).min();
        let has_good_scrape = answers.members.iter().any(|(_, member)| member.failed_at.is_none());
        let scraped_at = if has_good_scrape { answers.scraped_at.or(failed_at) } else { failed_at };
        let (mut view, label_problem) = answers.view(self.at, scraped_at.unwrap_or(self.at));
        if self.has_short_names {
            view.shorten_names();
        }
        let label_problem = label_problem.map(Sentence::from);
        let sources = Sources { label_problem: label_problem.as_ref(), ..Sources::default() };
        let diagnosis =
            Diagnoser::default().observe(&Input { sources, ..Input::new(Arc::new(view), Purpose::Check) });
        let summary = ClusterSummary {
            rate: if answers.is_stale() { None } else { answers.write_rate },
            answered: scraped_at,
            selector: Some(cluster.selector.clone()),
            ..diagnosis.summary()
        };
        FleetDiagnosis { cluster, diagnosis, summary }
    }
}
