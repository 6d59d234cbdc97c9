//! All clusters that Prometheus scrapes, from a fixed number of queries.
//!
//! The server merges replicas and computes rates. For most questions it returns only the exceptions, such as the members without a leader.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use futures_util::stream::{self, StreamExt, TryStreamExt};
use itertools::Itertools;
use jiff::Timestamp;

use super::client::PrometheusClient;
use super::cluster::{
    HAS_LEADER, LabelValues, ScrapedCluster, WRITE_CALLS, clusters, label_values, member_name, parse_id,
    select,
};
use super::error::{PrometheusError, SET_CLUSTER_LABELS};
use super::member_rows::{
    AlarmSigns, TargetSample, add_peers, cluster_view, leader_count, responding, silent,
};
use super::response::{Series, unix_time};
use super::search::{instances_of, is_other_process, no_metrics};
use crate::config::PrometheusSettings;
use crate::diagnose::{self, DiagnosisInput, Finding, RuleId};
use crate::model::fleet::ClusterSummary;
use crate::model::text::shortened;
use crate::model::{Bytes, ClusterView, MemberId, MemberView, MetricsSample, Severity};
use crate::poll::history::ClusterHistory;

/// Each running query holds its response in memory.
pub const PARALLEL_QUERIES: usize = 2;
/// These limits keep the memory below 96 MiB.
const MAX_CLUSTERS: usize = 20_000;
const MAX_ROWS: usize = 100_000;
const MAX_LABEL_BYTES: usize = 16 << 20;
/// Some rules compare all pairs of members.
const MAX_MEMBERS: usize = 50;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Question {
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
    Known,
    ScrapeTime,
    WriteRate,
    NoPuts,
    FailedCalls,
    ConnectedPeer,
    LostPeer,
}

fn questions(settings: &PrometheusSettings) -> Vec<(Question, String)> {
    let cluster = settings.cluster_labels.join(",");
    let member = format!("{cluster},instance");
    let with = |metric, matchers| select(metric, &[matchers, settings.matchers()]);
    let all = |metric| with(metric, "");
    let of_member = |metric| format!("max by ({member}) ({})", all(metric));
    let (has_leader, ids, up) = (all(HAS_LEADER), all("etcd_server_id"), all("up"));
    let was_member = format!("count_over_time({has_leader}[1h])");
    // etcd's mixin finds the targets of etcd in the same way.
    let is_etcd = format!("({was_member} or {})", with("up", r#"job=~".*etcd.*""#));
    let is_down = format!("({} == 0) and on ({member}) {is_etcd}", of_member("up"));
    let failed = format!(r#"{WRITE_CALLS},grpc_code=~"ResourceExhausted|DataLoss""#);
    let rate = |by: &str, series: String| format!("max by ({cluster}{by}) (irate({series}[5m]))");
    let unless_scraped = |values: String, label| {
        format!(
            r#"{values} > 0 unless on ({cluster},{label}) label_replace({ids},"{label}","$1","server_id","(.+)")"#
        )
    };
    let active_peers = format!("max by ({cluster},Remote) ({})", all("etcd_network_active_peers"));
    vec![
        (Question::Down, format!("max by ({member},pod) (timestamp({up})) and on ({member}) ({is_down})")),
        (Question::Known, format!("count by ({cluster}) ({was_member})")),
        (Question::Replicas, format!("count by ({member},pod) ({has_leader})")),
        (Question::NoLeader, format!("{} == 0", of_member(HAS_LEADER))),
        (Question::Leader, format!("{} == 1", of_member("etcd_server_is_leader"))),
        (Question::Learner, format!("{} == 1", of_member("etcd_server_is_learner"))),
        (Question::Id, format!("max by ({member},server_id) ({ids})")),
        (
            Question::StartTime,
            format!("{} and on ({member}) {has_leader}", of_member("process_start_time_seconds")),
        ),
        (Question::Version, format!("max by ({member},server_version) ({})", all("etcd_server_version"))),
        (Question::DbSize, of_member("etcd_mvcc_db_total_size_in_bytes")),
        (Question::InUse, of_member("etcd_mvcc_db_total_size_in_use_in_bytes")),
        (Question::Quota, of_member("etcd_server_quota_backend_bytes")),
        (Question::ScrapeTime, format!("min by ({cluster}) (max by ({member}) (timestamp({has_leader})))")),
        (Question::WriteRate, rate("", all("etcd_debugging_mvcc_current_revision"))),
        (Question::NoPuts, format!("{} == 0", rate("", all("etcd_mvcc_put_total")))),
        (
            Question::FailedCalls,
            format!("{} > 0", rate(",grpc_code", with("grpc_server_handled_total", &failed))),
        ),
        (Question::ConnectedPeer, unless_scraped(active_peers, "Remote")),
        (Question::LostPeer, unless_scraped(rate(",To", all("etcd_network_peer_sent_failures_total")), "To")),
    ]
}

/// Returns the queries of one update of the fleet. The benchmark sends the same ones with curl.
pub fn fleet_queries(settings: &PrometheusSettings) -> Vec<String> {
    questions(settings).into_iter().map(|(_, query)| query).collect()
}

#[derive(Debug, Default)]
#[allow(clippy::struct_excessive_bools)] // independent answers
struct MemberAnswers {
    pod: String,
    /// This is false if only other metrics than [`HAS_LEADER`] have this instance.
    is_scraped: bool,
    failed_at: Option<Timestamp>,
    has_no_leader: bool,
    is_leader: bool,
    is_learner: bool,
    ids: Vec<MemberId>,
    started_at: Option<Timestamp>,
    version: String,
    /// These are the db size, the size in use and the quota.
    sizes: [Option<f64>; 3],
}

#[derive(Debug, Default)]
struct ClusterAnswers {
    /// Each member has its `instance`. A map would need 2 KiB for three members.
    members: Vec<(String, MemberAnswers)>,
    is_known: bool,
    scraped_at: Option<Timestamp>,
    write_rate: Option<f64>,
    alarm_signs: AlarmSigns,
    connected_peers: BTreeSet<MemberId>,
    lost_peers: BTreeSet<MemberId>,
    has_too_many_members: bool,
}

#[derive(Default)]
struct FleetAnswers {
    clusters: BTreeMap<LabelValues, ClusterAnswers>,
    rows: usize,
    label_bytes: usize,
    has_replicas: bool,
}

impl FleetAnswers {
    fn add(
        &mut self,
        settings: &PrometheusSettings,
        question: Question,
        series: &Series,
    ) -> Result<(), PrometheusError> {
        let Some(value) = series.value() else { return Ok(()) };
        if self.clusters.len() > MAX_CLUSTERS || self.rows > MAX_ROWS || self.label_bytes > MAX_LABEL_BYTES {
            return Err(PrometheusError::too_much("more clusters than etcdtop can show"));
        }
        let cluster = self.clusters.entry(label_values(settings, series)).or_insert_with_key(|values| {
            self.label_bytes += values.iter().map(String::len).sum::<usize>();
            ClusterAnswers::default()
        });
        let mut add_peer = |peers: &mut BTreeSet<MemberId>, label| {
            self.rows += 1;
            peers.extend(parse_id(series.label(label)).filter(|_| peers.len() < MAX_MEMBERS));
        };
        match question {
            Question::Known => cluster.is_known = true,
            Question::ScrapeTime => cluster.scraped_at = unix_time(value),
            Question::WriteRate => cluster.write_rate = Some(value),
            Question::NoPuts => cluster.alarm_signs.has_no_puts = true,
            Question::FailedCalls if series.label("grpc_code") == "DataLoss" => {
                cluster.alarm_signs.has_data_loss_calls = true;
            }
            Question::FailedCalls => cluster.alarm_signs.has_exhausted_calls = true,
            Question::ConnectedPeer => add_peer(&mut cluster.connected_peers, "Remote"),
            Question::LostPeer => add_peer(&mut cluster.lost_peers, "To"),
            _ => {
                let instance = series.label("instance");
                if instance.is_empty() {
                    return Err(PrometheusError::no_instance());
                }
                if cluster.members.iter().all(|(known, _)| known != instance) {
                    cluster.has_too_many_members |= cluster.members.len() >= MAX_MEMBERS;
                    if cluster.has_too_many_members {
                        return Ok(());
                    }
                    (self.rows, self.label_bytes) = (self.rows + 1, self.label_bytes + instance.len());
                    cluster.members.push((instance.to_owned(), MemberAnswers::default()));
                }
                self.has_replicas |= question == Question::Replicas && value > 1.0;
                if let Some((_, member)) = cluster.members.iter_mut().find(|(known, _)| known == instance) {
                    member.add(question, series, value);
                }
            }
        }
        Ok(())
    }
}

impl MemberAnswers {
    fn add(&mut self, question: Question, series: &Series, value: f64) {
        match question {
            Question::Replicas => (self.is_scraped, self.pod) = (true, shortened(series.label("pod"), 100)),
            Question::Down => {
                (self.failed_at, self.pod) = (unix_time(value), shortened(series.label("pod"), 100));
            }
            Question::NoLeader => self.has_no_leader = true,
            Question::Leader => self.is_leader = true,
            Question::Learner => self.is_learner = true,
            Question::Id if self.ids.len() < 2 => self.ids.extend(parse_id(series.label("server_id"))),
            Question::StartTime => self.started_at = unix_time(value),
            Question::Version => self.version = shortened(series.label("server_version"), 40),
            Question::DbSize => self.sizes[0] = Some(value),
            Question::InUse => self.sizes[1] = Some(value),
            Question::Quota => self.sizes[2] = Some(value),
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

/// This is the state of all clusters at one time.
#[derive(Debug)]
pub struct ScrapedFleet {
    at: Timestamp,
    settings: PrometheusSettings,
    clusters: Vec<(ScrapedCluster, ClusterAnswers)>,
    /// Each member id has the positions of its clusters. A member without an id has its instance.
    positions: HashMap<Result<MemberId, String>, Vec<usize>>,
    /// This line names a limit of the data.
    pub notice: Option<String>,
}

#[derive(Debug)]
pub struct FleetDiagnosis<'a> {
    pub cluster: &'a ScrapedCluster,
    pub view: ClusterView,
    pub findings: Vec<Finding>,
    pub summary: ClusterSummary,
}

impl ScrapedFleet {
    /// Fails if a query fails, because a verdict from some of the answers could be wrong. Also fails if there is no etcd.
    pub async fn read(settings: &PrometheusSettings) -> Result<Self, PrometheusError> {
        let client = PrometheusClient::new(settings)?;
        let answers = RefCell::new(FleetAnswers::default());
        let ask = async |(question, query): (Question, String)| {
            client.query(&query, None, |series| answers.borrow_mut().add(settings, question, &series)).await
        };
        stream::iter(questions(settings))
            .map(ask)
            .buffer_unordered(PARALLEL_QUERIES)
            .try_collect::<()>()
            .await?;
        let FleetAnswers { clusters: mut found, has_replicas, .. } = answers.into_inner();
        for cluster in found.values_mut() {
            cluster.members.retain(|(_, member)| member.is_scraped || member.failed_at.is_some());
        }
        found.retain(|_, cluster| cluster.is_known || !cluster.members.is_empty());
        if found.is_empty() {
            return Err(no_metrics(settings));
        }
        let clusters = clusters(settings, found.keys()).into_iter().zip(found.into_values()).collect_vec();
        let members =
            clusters.iter().enumerate().flat_map(|(i, (_, c))| c.members.iter().map(move |m| (i, m)));
        let key = |(instance, member): &(String, MemberAnswers)| {
            member.ids.first().copied().ok_or_else(|| instance.clone())
        };
        let positions = members.map(|(i, member)| (key(member), i)).into_group_map();
        let replicas = has_replicas.then(|| "duplicate series, as from two replicas, count once".to_owned());
        let (at, notice) = (Timestamp::now(), client.warning().or(replicas));
        Ok(Self { at, settings: settings.clone(), clusters, positions, notice })
    }

    /// Returns the position of the cluster that a live view shows. The result is `None` if no member responds, or if there is a doubt.
    pub fn position_of(&self, live: &ClusterView) -> Option<usize> {
        let keys = |m: &MemberView| m.id.map(Ok).into_iter().chain(instances_of(&self.settings, m).map(Err));
        let found =
            live.responding().flat_map(keys).filter_map(|key| self.positions.get(&key)).flatten().unique();
        let is_same = |i: &&usize| {
            let (_, cluster) = &self.clusters[**i];
            !cluster.members.iter().any(|(_, member)| {
                let live = member.ids.first().and_then(|id| live.member(*id));
                let times = member.started_at.zip(cluster.scraped_at);
                live.zip(times).is_some_and(|(live, (started_at, at))| is_other_process(live, started_at, at))
            })
        };
        found.filter(is_same).exactly_one().ok().copied()
    }

    /// Applies the rules to each cluster, in the order of the positions.
    pub fn diagnoses(&self) -> impl Iterator<Item = FleetDiagnosis<'_>> {
        self.clusters.iter().map(|(cluster, answers)| {
            let failed_at = answers.members.iter().filter_map(|(_, member)| member.failed_at).min();
            let scraped_at =
                answers.scraped_at.filter(|_| answers.members.iter().any(|(_, m)| m.failed_at.is_none()));
            let scraped_at = scraped_at.or(failed_at);
            let (view, label_problem) = answers.view(self.at, scraped_at.unwrap_or(self.at));
            let mut findings = diagnose::findings(&DiagnosisInput::new(&view, &ClusterHistory::default()));
            if let Some(line) = label_problem {
                let meaning =
                    "etcd has no metric with its cluster id. Only labels tell clusters and members apart.";
                let finding = Finding::new(
                    RuleId::Prometheus,
                    None,
                    Severity::Warning,
                    line,
                    SET_CLUSTER_LABELS,
                    meaning,
                );
                findings.insert(findings.partition_point(|f| f.severity > Severity::Warning), finding);
            }
            let summary = ClusterSummary {
                rate: answers.write_rate,
                answered: scraped_at,
                selector: Some(cluster.selector.clone()),
                ..diagnose::summary(&view, &findings)
            };
            FleetDiagnosis { cluster, view, findings, summary }
        })
    }
}

impl ClusterAnswers {
    /// Also returns a line if the labels seem to mix clusters or members.
    fn view(&self, at: Timestamp, scraped_at: Timestamp) -> (ClusterView, Option<String>) {
        let mut signs = self.alarm_signs;
        let row = |(instance, member): &(String, MemberAnswers)| {
            let (id, name) = (member.ids.first().copied(), member_name(&member.pod, instance));
            // Without marks for stale series, the last values of a member stay for 5 min after its scrape has failed.
            if member.failed_at.is_some() {
                return silent(id, &name, scraped_at, true, false);
            }
            let sample = member.sample();
            signs.quota_share = signs.quota_share.max(sample.quota_share());
            responding(id, &name, scraped_at, &sample)
        };
        // Two jobs or addresses can lead to the same member.
        let rows = self.members.iter().sorted_by_key(|(_, m)| m.failed_at.is_some()).map(row);
        let mut rows = rows.unique_by(|m| m.id.ok_or_else(|| m.name.clone())).collect_vec();
        if !rows.is_empty() {
            let connected = self.connected_peers.iter().copied().collect_vec();
            let lost = self.lost_peers.difference(&self.connected_peers).copied().collect_vec();
            add_peers(&mut rows, &connected, &lost, scraped_at);
        }
        for (number, row) in (1..).zip(&mut rows).filter(|(_, row)| row.state.is_responding()) {
            row.id.get_or_insert(MemberId(number));
        }
        let problem = match leader_count(&rows) {
            _ if self.has_too_many_members => {
                Some(format!("more than {MAX_MEMBERS} members: this is several clusters"))
            }
            leaders @ 2.. => {
                Some(format!("{leaders} members say that they lead: if that lasts, this is several clusters"))
            }
            _ if self.members.iter().any(|(_, m)| m.ids.len() > 1) => {
                Some("several members have the same labels, so some are not shown".into())
            }
            _ => None,
        };
        (cluster_view(at, rows, signs.alarms(&[])), problem)
    }
}
