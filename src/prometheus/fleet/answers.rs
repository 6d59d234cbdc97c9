//! Collects the answers to the queries of the fleet, and makes a view of each cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use itertools::Itertools;
use jiff::Timestamp;

use super::queries::FleetQuery;
use crate::config::PrometheusSettings;
use crate::model::text::shortened;
use crate::model::{Bytes, ClusterEvidence, ClusterView, MemberId, MemberView, MetricsSample, Ordered};
use crate::prometheus::cluster::{
    LabelValues, MAX_MEMBERS, is_same_host, label_values, literal, member_name, parse_id,
};
use crate::prometheus::error::PrometheusError;
use crate::prometheus::member_rows::{
    Absence, AlarmSigns, TargetSample, add_peers, cluster_view, is_running, leader_count, row_from_sample,
    row_without_metrics,
};
use crate::prometheus::response::{Series, unix_time};
use crate::prometheus::scrape_rules::has_two_processes;
use crate::prometheus::search::is_other_process;

/// Limits that stop a hostile response. 5,000 clusters stay well below them.
const MAX_CLUSTERS: usize = 20_000;
const MAX_ROWS: usize = 100_000;
const MAX_LABEL_BYTES: usize = 6 << 20;

#[derive(Debug, Default)]
#[allow(clippy::struct_excessive_bools)] // independent answers
pub(super) struct MemberAnswers {
    pod: String,
    /// `false` if only other metrics than `etcd_server_has_leader` have this instance.
    is_scraped: bool,
    has_earlier_samples: bool,
    has_mixed_processes: bool,
    is_stale: bool,
    /// Peers that this member reports, each with the query that has returned it.
    peers: Vec<(FleetQuery, MemberId)>,
    pub(super) failed_at: Option<Timestamp>,
    has_no_leader: bool,
    is_leader: bool,
    is_learner: bool,
    pub(super) ids: Vec<MemberId>,
    pub(super) started_at: Option<Timestamp>,
    version: String,
    db_size: Option<f64>,
    in_use: Option<f64>,
    quota: Option<f64>,
}

#[derive(Debug, Default)]
pub(super) struct ClusterAnswers {
    /// Each member has its `instance`. A map would need 2 KiB for three members.
    pub(super) members: Vec<(String, MemberAnswers)>,
    pub(super) scraped_at: Option<Timestamp>,
    pub(super) write_rate: Option<f64>,
    alarm_signs: AlarmSigns,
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
            return Err(PrometheusError::TooMuch("more clusters than etcdtop can show".into()));
        }
        let cluster = self.clusters.entry(label_values(settings, series)).or_insert_with_key(|values| {
            self.label_bytes += values.iter().map(|value| literal(value).len()).sum::<usize>();
            ClusterAnswers::default()
        });
        match kind {
            FleetQuery::ScrapeTime => cluster.scraped_at = unix_time(value),
            FleetQuery::WriteRate => cluster.write_rate = Some(value),
            FleetQuery::NoPuts => cluster.alarm_signs.has_no_puts = true,
            FleetQuery::FailedCalls if series.label("grpc_code") == "DataLoss" => {
                cluster.alarm_signs.has_data_loss_calls = true;
            }
            FleetQuery::FailedCalls => cluster.alarm_signs.has_exhausted_calls = true,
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
                    self.rows += 1;
                    self.label_bytes += instance.len();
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
            FleetQuery::Replicas => {
                self.is_scraped = true;
                self.pod = shortened(series.label("pod"), 100);
            }
            FleetQuery::Down => {
                self.failed_at = unix_time(value);
                self.pod = shortened(series.label("pod"), 100);
            }
            FleetQuery::MissingMetrics => self.has_earlier_samples = true,
            FleetQuery::MixedProcesses => self.has_mixed_processes = true,
            FleetQuery::Stale => self.is_stale = true,
            FleetQuery::ConnectedPeer => self.add_peer(kind, series.label("Remote")),
            FleetQuery::SendingPeer => self.add_peer(kind, series.label("From")),
            FleetQuery::LostPeer => self.add_peer(kind, series.label("To")),
            FleetQuery::NoLeader => self.has_no_leader = true,
            FleetQuery::Leader => self.is_leader = true,
            FleetQuery::Learner => self.is_learner = true,
            FleetQuery::Id if self.ids.len() < 2 => self.ids.extend(parse_id(series.label("server_id"))),
            FleetQuery::StartTime => self.started_at = unix_time(value),
            FleetQuery::Version => self.version = shortened(series.label("server_version"), 40),
            FleetQuery::DbSize => self.db_size = Some(value),
            FleetQuery::InUse => self.in_use = Some(value),
            FleetQuery::Quota => self.quota = Some(value),
            _ => {}
        }
    }

    fn add_peer(&mut self, kind: FleetQuery, id: &str) {
        if self.peers.len() < 3 * MAX_MEMBERS {
            self.peers.extend(parse_id(id).map(|id| (kind, id)));
        }
    }

    const fn is_current(&self) -> bool {
        self.failed_at.is_none() && !self.is_stale
    }

    /// Returns whether its samples have ended without a failed scrape.
    const fn has_disappeared(&self) -> bool {
        self.failed_at.is_none() && self.is_stale
    }

    fn sample(&self) -> TargetSample {
        TargetSample {
            metrics: Arc::new(MetricsSample {
                quota: bytes(self.quota),
                has_unlimited_quota: self.quota.is_some_and(|quota| quota < 0.0),
                db_size: bytes(self.db_size),
                db_size_in_use: bytes(self.in_use),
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

#[allow(clippy::cast_possible_truncation)] // the cast saturates
fn bytes(size: Option<f64>) -> Option<Bytes> {
    Bytes::non_zero(size? as i64)
}

impl ClusterAnswers {
    /// Removes the targets that are not members now. Returns whether this is or was a cluster of etcd.
    pub(super) fn keep_members(&mut self) -> bool {
        let of_etcd = self.members.iter().filter(|(_, m)| m.is_scraped || m.has_earlier_samples);
        let known = of_etcd.map(|(instance, m)| (m.pod.clone(), instance.clone())).collect_vec();
        self.members.retain(|(instance, member)| {
            if member.is_scraped {
                return true;
            }
            if member.failed_at.is_none() {
                return false;
            }
            // Service discovery also finds the peer port of a member, and the ports of its sidecars.
            let is_other_port =
                known.iter().any(|(pod, other)| is_same_host([&member.pod, instance], [pod, other]));
            member.has_earlier_samples || !is_other_port
        });
        !known.is_empty() || !self.members.is_empty()
    }

    fn current_members(&self) -> impl Iterator<Item = &MemberAnswers> + Clone {
        self.members.iter().map(|(_, member)| member).filter(|member| member.is_current())
    }

    /// Returns whether the samples of the whole cluster have ended.
    pub(super) fn is_stale(&self) -> bool {
        self.current_members().next().is_none() && self.members.iter().any(|(_, m)| m.has_disappeared())
    }

    pub(super) fn has_other_process_than(&self, live: &ClusterView) -> bool {
        let Some(scraped_at) = self.scraped_at else { return false };
        self.members.iter().any(|(_, member)| {
            let Some(started_at) = member.started_at else { return false };
            let row = member.ids.first().and_then(|id| live.member(*id));
            row.is_some_and(|row| is_other_process(row, started_at, scraped_at))
        })
    }

    /// Adds the members without a row that the members with current samples report.
    fn add_reported_peers(&self, rows: &mut Vec<MemberView>, at: Timestamp) {
        let reports = self.current_members().flat_map(|member| &member.peers).copied().collect_vec();
        let peers: BTreeSet<_> = reports
            .iter()
            .map(|(_, id)| *id)
            .filter(|id| rows.iter().all(|row| row.id != Some(*id)))
            .collect();
        let mut others = Vec::new();
        if !peers.is_empty() {
            others.extend(self.current_members().map(MemberAnswers::sample));
        }
        let (running, lost): (Vec<_>, Vec<_>) = peers.into_iter().take(MAX_MEMBERS).partition(|id| {
            let is_sending = reports.contains(&(FleetQuery::SendingPeer, *id));
            let is_connected = reports.contains(&(FleetQuery::ConnectedPeer, *id));
            is_running(is_sending, is_connected, others.iter())
        });
        add_peers(rows, &running, &lost, at);
        for row in rows.iter_mut().filter(|row| row.name.is_empty()) {
            if let Some((instance, member)) =
                self.members.iter().find(|(_, m)| m.ids.first() == row.id.as_ref())
            {
                row.name = member_name(&member.pod, instance).into();
            }
        }
    }

    /// Returns whether one id or one instance has two processes.
    /// Clusters with the same peer URLs have the same ids.
    fn has_mixed_processes(&self) -> bool {
        if self.current_members().any(|member| member.has_mixed_processes || member.ids.len() > 1) {
            return true;
        }
        self.current_members().array_combinations().any(|[a, b]| {
            !a.ids.is_empty() && a.ids == b.ids && has_two_processes(a.started_at, b.started_at)
        })
    }

    /// Also returns a line if the labels seem to mix clusters or members.
    pub(super) fn view(&self, at: Timestamp, scraped_at: Timestamp) -> (ClusterEvidence, Option<String>) {
        if self.is_stale() {
            return (cluster_view(at, Vec::new(), Vec::new()), None);
        }
        let mut signs = self.alarm_signs;
        let targets = self.members.iter().filter(|(_, member)| !member.has_disappeared());
        let mut rows = Vec::new();
        // Failed scrapes come last. Among the others, targets without a leader come first.
        for (instance, member) in targets.ordered_by_key(|(_, m)| (m.failed_at.is_some(), !m.has_no_leader)) {
            let id = member.ids.first().copied();
            let name = member_name(&member.pod, instance);
            // Without marks for stale series, the last values of a member stay for 5 min after its scrape has
            // failed.
            if member.failed_at.is_some() {
                rows.push(row_without_metrics(id, &name, scraped_at, Absence::ScrapeFails));
                continue;
            }
            let sample = member.sample();
            signs.quota_share = signs.quota_share.max(sample.quota_share());
            rows.push(row_from_sample(id, &name, scraped_at, &sample));
        }
        // Two jobs or addresses can lead to the same member.
        // The first row with its id, or else with its name, stays.
        let mut rows = rows.into_iter().unique_by(|m| m.id.ok_or_else(|| m.name.clone())).collect_vec();
        self.add_reported_peers(&mut rows, scraped_at);
        // A responding member needs an id. Without `etcd_server_id`, it gets the number of its row.
        for (number, row) in (1..).zip(&mut rows).filter(|(_, row)| row.state.is_responding()) {
            row.id.get_or_insert(MemberId(number));
        }
        let problem = self.find_label_problem(&rows);
        (cluster_view(at, rows, signs.alarms(&[])), problem)
    }

    fn find_label_problem(&self, rows: &[MemberView]) -> Option<String> {
        if self.has_too_many_members {
            return Some(format!("more than {MAX_MEMBERS} members: the labels mix several clusters"));
        }
        let leaders = leader_count(rows);
        if leaders > 1 {
            return Some(format!(
                "{leaders} members are the leader: if this continues, the labels mix several clusters"
            ));
        }
        if self.has_mixed_processes() {
            return Some(
                "two processes have the same member id or instance: if this continues, the labels mix \
                 several clusters"
                    .into(),
            );
        }
        None
    }
}
