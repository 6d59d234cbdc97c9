//! Everything that the rules can read, and the sources that were not read. Without those, no finding does not
//! mean no problem.

use std::path::Path;
use std::time::Duration;

use serde::Serialize;

use super::finding::{Finding, MemberKey};
use super::readings::Reading;
use super::signals::Signal;
use super::timeline::entries::Timeline;
use crate::diagnose::history::ClusterHistory;
use crate::model::cluster::hashes::HashCheck;
use crate::model::host::repair::DataCopy;
use crate::model::keys::{KeySizes, SizeEstimate, WriteReport};
use crate::model::units::time_between;
use crate::model::{
    ClusterEvidence, ClusterView, MemberState, MemberView, MetricsSample, Revision, Sentence,
};

/// Backup practice is one snapshot every 1 to 24 h. A nightly job can start late, and a day can have 25 h.
pub const MAX_SNAPSHOT_AGE: Duration = Duration::from_hours(26);

/// The newest snapshot of the cluster, as far as it is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LatestSnapshot {
    #[default]
    Unknown,
    /// The snapshot directory has no snapshot of this cluster.
    None,
    Taken {
        age: Duration,
        verified: bool,
        /// The time since any snapshot of the cluster passed a restore drill.
        drill_age: Option<Duration>,
    },
    /// No metadata file was read, so a verification or a drill is unknown.
    /// For example, another tool has saved it.
    AgeOnly { age: Duration },
}

/// The evidence that does not come from the poller. By default, no source was read.
/// A rule never treats an unread source as healthy.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sources<'a> {
    pub backup: LatestSnapshot,
    /// The file of that snapshot.
    pub backup_file: Option<&'a Path>,
    /// The revision of that snapshot, if it was verified.
    pub backup_revision: Option<Revision>,
    /// The newest snapshot of all, if it is damaged.
    pub damaged_backup: Option<&'a Path>,
    /// The setting `max_snapshot_age`. `None` also if etcdtop has not tried to read the snapshots.
    pub max_backup_age: Option<Duration>,
    /// The snapshots that can restore a cluster that has lost its data, the newest first.
    pub restore_candidates: &'a [DataCopy],
    /// The last hash check, if there was one.
    pub hashes: Option<&'a HashCheck>,
    pub key_sizes: Option<&'a KeySizes>,
    pub size_estimate: Option<&'a SizeEstimate>,
    pub writes: Option<&'a WriteReport>,
    /// The newest revisions, however old they are. They have no rates.
    pub last_writes: Option<&'a WriteReport>,
    /// The writes in a snapshot, if they were read without `key_sizes`.
    pub kept_writes: Option<&'a WriteReport>,
    /// The lab injects its faults with signals, and its logs outlast their repair. So neither counts there.
    pub is_lab: bool,
    /// Whether a lesson of the lab runs, or is replayed.
    pub has_coach: bool,
    /// Why the labels of Prometheus may not identify this cluster.
    pub label_problem: Option<&'a Sentence>,
    /// Whether the guide of the demo asks for a compaction before the defragmentation.
    pub compacts_first: bool,
}

/// The input of a rule.
#[derive(Clone, Copy, Debug)]
pub struct RuleInput<'a> {
    pub evidence: &'a ClusterEvidence,
    /// It contains the view too.
    pub history: &'a ClusterHistory,
    pub timeline: &'a Timeline,
    pub sources: &'a Sources<'a>,
    /// In the order from cause to effect.
    pub signals: &'a [Reading],
}

impl<'a> RuleInput<'a> {
    /// Returns the metrics of a member if they are current. Screens keep showing old ones.
    pub fn fresh(&self, m: &'a MemberView) -> Option<&'a MetricsSample> {
        current_metrics(self.evidence, self.history, m)
    }

    /// Returns the current metrics of all members.
    pub(crate) fn fresh_metrics(&self) -> impl Iterator<Item = &'a MetricsSample> {
        self.evidence.members.iter().filter_map(|m| self.fresh(m))
    }

    /// Returns the writes of keys, if the user has measured them lately.
    pub fn current_writes(&self) -> Option<&'a WriteReport> {
        self.sources.writes.filter(|writes| time_between(writes.at, self.evidence.at) <= WriteReport::MAX_AGE)
    }

    /// Returns the sizes of keys, if the user has measured them lately.
    pub(crate) fn current_sizes(&self) -> Option<&'a KeySizes> {
        const MAX_KEY_SIZES_AGE: Duration = Duration::from_mins(15);
        self.sources.key_sizes.filter(|sizes| time_between(sizes.at, self.evidence.at) <= MAX_KEY_SIZES_AGE)
    }

    /// Returns the signal that a finding reports.
    pub fn signal_of(&self, finding: &Finding) -> Option<&'static Signal> {
        let (name, _) = finding.signal.as_ref()?;
        self.signals.iter().map(|reading| reading.signal).find(|signal| signal.name == *name)
    }

    /// Returns the first signal that explains why a member does not respond, or has no leader.
    pub fn stall_of(&self, m: &MemberView) -> Option<&'a Reading> {
        if self.sources.is_lab {
            return None;
        }
        self.signals.iter().find(|reading| reading.stall.is_some() && reading.member == MemberKey::of(m))
    }

    pub fn kept_revisions(&self) -> Option<(u64, Revision)> {
        kept_revisions(self.evidence, self.history)
    }
}

fn current_metrics<'a>(
    view: &ClusterView,
    history: &ClusterHistory,
    m: &'a MemberView,
) -> Option<&'a MetricsSample> {
    if !m.state.is_responding() || !history.has_current_scrape(m, view.at) {
        return None;
    }
    m.metrics.as_deref()
}

/// Returns the number of revisions above the compact revision, and that revision.
/// `None` without current metrics.
pub fn kept_revisions(view: &ClusterView, history: &ClusterHistory) -> Option<(u64, Revision)> {
    let metrics = view.members.iter().filter_map(|m| current_metrics(view, history, m));
    let compact_revision = metrics.filter_map(|sample| sample.compact_revision).max()?;
    let kept = view.revision?.0.saturating_sub(compact_revision.0);
    Some((u64::try_from(kept).unwrap_or_default(), compact_revision))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, strum::Display)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
pub enum UnreadSource {
    Metrics,
    Host,
    Log,
    /// The files of this host.
    Files,
}

/// A source that was not read on some members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NotRead {
    pub source: UnreadSource,
    pub members: Vec<String>,
    pub reason: String,
    /// Whether it only follows from members that are down, or on another host.
    #[serde(skip)]
    pub is_expected: bool,
}

impl NotRead {
    pub const fn files(reason: String) -> Self {
        Self { source: UnreadSource::Files, members: Vec::new(), reason, is_expected: false }
    }
}

const NOT_ON_HOST: &str = "not found on this host";

/// Returns the unread sources of the members that have a state. Members with the same reason share an entry.
pub fn list_not_read(evidence: &ClusterEvidence) -> Vec<NotRead> {
    let mut list = Vec::new();
    list.extend(group_by_reason(evidence, UnreadSource::Metrics, why_no_metrics));
    list.extend(group_by_reason(evidence, UnreadSource::Host, |m| why_no_host(evidence, m)));
    list.extend(group_by_reason(evidence, UnreadSource::Log, |m| why_no_log(evidence, m)));
    list.extend(evidence.hung_mounts.iter().map(|hung| NotRead::files(hung.to_string())));
    list
}

/// `reason_of` returns `None` if the source was read on that member.
fn group_by_reason(
    evidence: &ClusterEvidence,
    source: UnreadSource,
    reason_of: impl Fn(&MemberView) -> Option<String>,
) -> Vec<NotRead> {
    let mut list = Vec::<NotRead>::new();
    for m in &evidence.members {
        if evidence.is_unmatched_endpoint(m) {
            continue;
        }
        let Some(reason) = reason_of(m) else { continue };
        let is_in_reach = source == UnreadSource::Metrics || evidence.of(m).host.is_some();
        let is_expected = !m.state.is_responding() || !is_in_reach;
        match list.iter_mut().find(|entry| entry.reason == reason) {
            Some(entry) => {
                entry.members.push(m.label());
                entry.is_expected &= is_expected;
            }
            None => list.push(NotRead { source, members: vec![m.label()], reason, is_expected }),
        }
    }
    list
}

fn why_no_metrics(m: &MemberView) -> Option<String> {
    if !m.state.is_responding() {
        return Some(m.state.label().into());
    }
    if let Some(error) = &m.metrics_error {
        return Some(error.to_string());
    }
    if m.metrics.is_none() {
        return Some("not scraped".into());
    }
    None
}

fn why_no_host(evidence: &ClusterEvidence, m: &MemberView) -> Option<String> {
    match evidence.of(m).host.as_deref() {
        Some(Err(reason)) => Some((*reason).into()),
        None if evidence.local_etcd_of(m).is_none() => Some(NOT_ON_HOST.into()),
        _ => None,
    }
}

fn why_no_log(evidence: &ClusterEvidence, m: &MemberView) -> Option<String> {
    if evidence.log_of(m).is_some() {
        return None;
    }
    let own = evidence.of(m);
    if let Some(Err(reason)) = own.log.as_deref() {
        return Some((*reason).into());
    }
    if let Some(Err(reason)) = own.host.as_deref() {
        return Some((*reason).into());
    }
    if evidence.local_etcd_of(m).is_some_and(|etcd| etcd.obstacles.has_slow_journal) {
        return Some("journalctl has not answered in time".into());
    }
    if own.host.is_some() || evidence.local_etcd_of(m).is_some() {
        return Some("no log was found".into());
    }
    Some(NOT_ON_HOST.into())
}

/// Returns one line that names the members whose clients cannot be read, and what helps.
pub fn describe_unread_clients(evidence: &ClusterEvidence) -> Option<String> {
    let mut elsewhere = 0;
    for m in &evidence.members {
        match (evidence.of(m).host.as_deref(), evidence.of(m).clients.as_deref()) {
            (Some(Err(reason)), _) | (_, Some(Err(reason))) => {
                return Some(format!("{}: {reason}", m.label()));
            }
            (None, _) if m.state != MemberState::Refused => elsewhere += 1,
            _ => {}
        }
    }
    if elsewhere > 0 && elsewhere == evidence.members.len() {
        return Some("no member was found on this host. For clients, run etcdtop on a member's host".into());
    }
    if elsewhere > 0 || evidence.has_peer_quorum() {
        return Some("run etcdtop on the other hosts to see their clients".into());
    }
    if evidence.members.iter().all(|m| evidence.of(m).host.is_none()) {
        return Some("unknown: no member responds".into());
    }
    None
}
