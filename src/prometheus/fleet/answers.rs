//! Collects the answers to the queries of the fleet, and makes a view of each cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use itertools::Itertools;
use jiff::Timestamp;

use super::queries::FleetQuery;
use crate::config::PrometheusSettings;
use crate::model::metrics::SAME_START;
use crate::model::text::shortened;
use crate::model::{Bytes, ClusterView, MemberId, MetricsSample};
use crate::prometheus::cluster::{
    LabelValues, MAX_MEMBERS, is_same_host, label_values, literal, member_name, parse_id,
};
use crate::prometheus::error::PrometheusError;
use crate::prometheus::member_rows::{
    AlarmSigns, TargetSample, add_peers, cluster_view, is_running, leader_count, row_from_sample,
    row_without_metrics,
};
use crate::prometheus::response::{Series, unix_time};

/// These limits stop a hostile response. 5,000 clusters stay well below them.
const MAX_CLUSTERS: usize = 20_000;
const MAX_ROWS: usize = 100_000;
const MAX_LABEL_BYTES: usize = 6 << 20;

#[derive(Debug, Default)]
#[allow(clippy::struct_excessive_bools)] // independent answers
pub(super) struct MemberAnswers {
    pod: String,
    /// This is false if only other metrics than `etcd_server_has_leader` have this instance.
    is_scraped: bool,
    has_earlier_samples: bool,
    has_mixed_processes: bool,
    pub(super) failed_at: Option<Timestamp>,
    has_no_leader: bool,
    is_leader: bool,
    is_learner: bool,
    pub(super) ids: Vec<MemberId>,
    pub(super) started_at: Option<Timestamp>,
    version: String,
    /// These are the db size, the size in use and the quota.
    sizes: [Option<f64>; 3],
}

#[derive(Debug, Default)]
pub(super) struct ClusterAnswers {
    /// Each member has its `instance`. A map would need 2 KiB for three members.
    pub(super) members: Vec<(String, MemberAnswers)>,
    pub(super) scraped_at: Option<Timestamp>,
    pub(super) write_rate: Option<f64>,
    alarm_signs: AlarmSigns,
    connected_peers: BTreeSet<MemberId>,
    sending_peers: BTreeSet<MemberId>,
    lost_peers: BTreeSet<MemberId>,
    has_too_many_members: bool,
}

#[derive(Default)]
pub(super) struct FleetAnswers {
    pub(super) clusters: BTreeMap<LabelValues, ClusterAnswers>,
    rows: usize,
    label_bytes: usize,
    pub(super) has_replicas: bool,
    pub(super) has_series_without_instance: bool,
}

impl FleetAnswers {
    pub(super) fn add(
        &mut self,
        settings: &PrometheusSettings,
        kind: FleetQuery,
        series: &Series,
    ) -> Result<(), PrometheusError> {
        let Some(value) = series.value() else { return Ok(()) };
        if self.clusters.len() > MAX_CLUSTERS || self.rows > MAX_ROWS || self.label_bytes > MAX_LABEL_BYTES {
            return Err(PrometheusError::too_much("more clusters than etcdtop can show"));
        }
        let cluster = self.clusters.entry(label_values(settings, series)).or_insert_with_key(|values| {
            self.label_bytes += values.iter().map(|value| literal(value).len()).sum::<usize>();
            ClusterAnswers::default()
        });
        let mut add_peer = |peers: &mut BTreeSet<MemberId>, label| {
            self.rows += 1;
            peers.extend(parse_id(series.label(label)).filter(|_| peers.len() < MAX_MEMBERS));
        };
        match kind {
            FleetQuery::ScrapeTime => cluster.scraped_at = unix_time(value),
            FleetQuery::WriteRate => cluster.write_rate = Some(value),
            FleetQuery::NoPuts => cluster.alarm_signs.has_no_puts = true,
            FleetQuery::FailedCalls if series.label("grpc_code") == "DataLoss" => {
                cluster.alarm_signs.has_data_loss_calls = true;
            }
            FleetQuery::FailedCalls => cluster.alarm_signs.has_exhausted_calls = true,
            FleetQuery::ConnectedPeer => add_peer(&mut cluster.connected_peers, "Remote"),
            FleetQuery::SendingPeer => add_peer(&mut cluster.sending_peers, "From"),
            FleetQuery::LostPeer => add_peer(&mut cluster.lost_peers, "To"),
            _ => {
                let instance = series.label("instance");
                if instance.is_empty() {
                    self.has_series_without_instance |= kind == FleetQuery::Replicas;
                    return Ok(());
                }
                if cluster.members.iter().all(|(known, _)| known != instance) {
                    cluster.has_too_many_members |= cluster.members.len() >= MAX_MEMBERS;
                    if cluster.has_too_many_members {
                        return Ok(());
                    }
                    (self.rows, self.label_bytes) = (self.rows + 1, self.label_bytes + instance.len());
                    cluster.members.push((instance.to_owned(), MemberAnswers::default()));
                }
                self.has_replicas |= kind == FleetQuery::Replicas && value > 1.0;
                if let Some((_, member)) = cluster.members.iter_mut().find(|(known, _)| known == instance) {
                    member.add(kind, series, value);
                }
            }
        }
        Ok(())
    }
}

impl MemberAnswers {
    fn add(&mut self, kind: FleetQuery, series: &Series, value: f64) {
        match kind {
            FleetQuery::Replicas => (self.is_scraped, self.pod) = (true, shortened(series.label("pod"), 100)),
            FleetQuery::Down => {
                (self.failed_at, self.pod) = (unix_time(value), shortened(series.label("pod"), 100));
            }
            FleetQuery::MissingMetrics => self.has_earlier_samples = true,
            FleetQuery::MixedProcesses => self.has_mixed_processes = true,
            FleetQuery::NoLeader => self.has_no_leader = true,
            FleetQuery::Leader => self.is_leader = true,
            FleetQuery::Learner => self.is_learner = true,
            FleetQuery::Id if self.ids.len() < 2 => self.ids.extend(parse_id(series.label("server_id"))),
            FleetQuery::StartTime => self.started_at = unix_time(value),
            FleetQuery::Version => self.version = shortened(series.label("server_version"), 40),
            FleetQuery::DbSize => self.sizes[0] = Some(value),
            FleetQuery::InUse => self.sizes[1] = Some(value),
            FleetQuery::Quota => self.sizes[2] = Some(value),
            _ => {}
        }
    }

    #[allow(clippy::cast_possible_truncation)] // the cast saturates
    fn sample(&self) -> TargetSample {
        let [db_size, db_size_in_use, quota] = self.sizes.map(|size| Bytes::non_zero(size? as i64));
        let has_unlimited_quota = self.sizes[2].is_some_and(|quota| quota < 0.0);
        TargetSample {
            metrics: Arc::new(MetricsSample {
                quota,
                has_unlimited_quota,
                db_size,
                db_size_in_use,
                ..MetricsSample::default()
            }),
            has_leader: !self.has_no_leader,
            is_leader: self.is_leader,
            is_learner: self.is_learner,
            version: self.version.as_str().into(),
            ..TargetSample::default()
        }
    }
}

impl ClusterAnswers {
    /// Removes the targets that are not members now. Returns whether this is or was a cluster of etcd.
    pub(super) fn keep_members(&mut self) -> bool {
        let is_etcd = |member: &MemberAnswers| member.is_scraped || member.has_earlier_samples;
        let known = self
            .members
            .iter()
            .filter(|(_, m)| is_etcd(m))
            .map(|(i, m)| (m.pod.clone(), i.clone()))
            .collect_vec();
        self.members.retain(|(instance, member)| {
            // Service discovery also finds the peer port of a member, and the ports of its sidecars.
            let is_other_port =
                || known.iter().any(|(pod, other)| is_same_host([&member.pod, instance], [pod, other]));
            member.is_scraped
                || member.failed_at.is_some() && (member.has_earlier_samples || !is_other_port())
        });
        !known.is_empty() || !self.members.is_empty()
    }

    /// Returns whether one id or one instance has two processes. Clusters with the same peer URLs have the same ids.
    fn has_mixed_processes(&self) -> bool {
        let up = self.members.iter().map(|(_, member)| member).filter(|member| member.failed_at.is_none());
        let differs = |(a, b): (&MemberAnswers, &MemberAnswers)| {
            let distance = a.started_at.zip(b.started_at).map(|(a, b)| a.duration_since(b).unsigned_abs());
            !a.ids.is_empty() && a.ids == b.ids && distance.is_some_and(|distance| distance > SAME_START)
        };
        up.clone().any(|member| member.has_mixed_processes || member.ids.len() > 1)
            || up.tuple_combinations().any(differs)
    }

    /// Also returns a line if the labels seem to mix clusters or members.
    pub(super) fn view(&self, at: Timestamp, scraped_at: Timestamp) -> (ClusterView, Option<String>) {
        let mut signs = self.alarm_signs;
        let row = |(instance, member): &(String, MemberAnswers)| {
            let (id, name) = (member.ids.first().copied(), member_name(&member.pod, instance));
            // Without marks for stale series, the last values of a member stay for 5 min after its scrape has failed.
            if member.failed_at.is_some() {
                return row_without_metrics(id, &name, scraped_at, true, false);
            }
            let sample = member.sample();
            signs.quota_share = signs.quota_share.max(sample.quota_share());
            row_from_sample(id, &name, scraped_at, &sample)
        };
        // Two jobs or addresses can lead to the same member.
        let rows =
            self.members.iter().sorted_by_key(|(_, m)| (m.failed_at.is_some(), !m.has_no_leader)).map(row);
        let mut rows = rows.unique_by(|m| m.id.ok_or_else(|| m.name.clone())).collect_vec();
        if !rows.is_empty() {
            let peers: BTreeSet<_> = [&self.connected_peers, &self.sending_peers, &self.lost_peers]
                .into_iter()
                .flatten()
                .collect();
            let up = self.members.iter().filter(|(_, m)| m.failed_at.is_none() && !peers.is_empty());
            let others = up.map(|(_, member)| member.sample()).collect_vec();
            let runs = |id: &MemberId| {
                is_running(self.sending_peers.contains(id), self.connected_peers.contains(id), others.iter())
            };
            let (running, lost): (Vec<_>, Vec<_>) = peers.into_iter().copied().partition(runs);
            add_peers(&mut rows, &running, &lost, scraped_at);
        }
        for (number, row) in (1..).zip(&mut rows).filter(|(_, row)| row.state.is_responding()) {
            row.id.get_or_insert(MemberId(number));
        }
        let problem = match leader_count(&rows) {
            _ if self.has_too_many_members => {
                Some(format!("more than {MAX_MEMBERS} members: the labels mix several clusters"))
            }
            leaders @ 2.. => {
                Some(format!("{leaders} members are the leader: if this continues, the labels mix several clusters"))
            }
            _ if self.has_mixed_processes() => {
                Some("two processes have the same member id or instance: if this continues, the labels mix several clusters".into())
            }
            _ => None,
        };
        (cluster_view(at, rows, signs.alarms(&[])), problem)
    }
}
