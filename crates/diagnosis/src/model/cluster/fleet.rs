//! A summary row for each cluster of the config file and of Prometheus.

use std::fmt;
use std::time::Duration;

use itertools::Itertools;
use jiff::Timestamp;

use super::verdict::{NO_DATA, Verdict, VerdictKind};
use crate::model::units::time_between;
use crate::model::{Bytes, ClusterView, MemberView, Order, Ordered, Revision, Sentence};

/// Verdict of a cluster in the fleet, or why it has none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ContextStatus {
    /// The settings cannot be used, so the cluster was not polled.
    ConfigError,
    /// Prometheus had samples of the cluster within the last hour, and has none now.
    NoData,
    Polled(VerdictKind),
}

impl ContextStatus {
    /// A higher rank is worse.
    /// A context without usable settings comes after all clusters with a known problem.
    pub const fn rank(self) -> u8 {
        match self {
            Self::Polled(VerdictKind::Healthy) => 0,
            Self::Polled(VerdictKind::Connecting) => 1,
            Self::ConfigError | Self::NoData => 2,
            Self::Polled(problem) => 1 + problem as u8,
        }
    }

    /// Returns the headline, such as `CONFIG ERROR`.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::ConfigError => "CONFIG ERROR",
            Self::NoData => NO_DATA,
            Self::Polled(kind) => kind.as_str(),
        }
    }
}

/// Numbers of clusters by status.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FleetSummary {
    pub total: usize,
    /// Number of contexts with each status, the worst first.
    pub counts: Vec<(ContextStatus, usize)>,
}

impl FleetSummary {
    pub fn from_statuses(statuses: impl Iterator<Item = ContextStatus>) -> Self {
        let counts = statuses.counts();
        let total = counts.values().sum();
        Self { total, counts: counts.into_iter().ordered_by_key(|(s, _)| (s.rank(), *s)).rev().collect() }
    }

    /// Returns a text such as `12 clusters`.
    pub fn describe_total(&self) -> String {
        format!("{} {}", self.total, if self.total == 1 { "cluster" } else { "clusters" })
    }
}

/// Returns a text such as `2 degraded`.
pub fn describe_count(status: ContextStatus, n: usize) -> String {
    let word = match status {
        ContextStatus::Polled(VerdictKind::ReadOnly) => "READ-ONLY",
        other => other.as_str(),
    };
    format!("{n} {}", word.to_lowercase())
}

/// Writes a text such as `12 clusters: 1 quorum lost, 2 degraded, 9 healthy`.
impl fmt::Display for FleetSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts = self.counts.iter().map(|(status, n)| describe_count(*status, *n)).join(", ");
        let separator = if counts.is_empty() { "" } else { ": " };
        write!(f, "{}{separator}{counts}", self.describe_total())
    }
}

/// The values of one cluster that the fleet shows.
#[derive(Clone, Debug, PartialEq)]
pub struct ClusterSummary {
    pub verdict: Verdict,
    /// Worst finding and its next step, if it is more than a note. Only the step if the verdict has the line.
    pub advice: Option<(Option<Sentence>, Sentence)>,
    pub healthy_count: usize,
    /// `None` while the member list is unknown.
    pub members: Option<usize>,
    /// Number of further voters that may fail.
    pub tolerated_failures: Option<usize>,
    pub leader: Option<String>,
    /// The versions in use are safe to print. During an upgrade there is more than one.
    pub versions: String,
    /// The db size of the member with the highest share of its quota in use, or without a known quota the
    /// largest.
    pub db: Option<Bytes>,
    pub quota: Option<Bytes>,
    pub revision: Option<Revision>,
    /// Revisions per second, measured over the last polls.
    pub rate: Option<f64>,
    /// The age of the newest snapshot that this host knows.
    pub snapshot_age: Option<Duration>,
    /// Time of the last response of any member.
    pub answered: Option<Timestamp>,
    pub interval: Duration,
    /// Label matchers that select the cluster in Prometheus. Set if the row comes from there.
    pub selector: Option<String>,
}

/// A response is late if it is older than this and older than two polls.
const MAX_RESPONSE_AGE: Duration = Duration::from_secs(3);
/// Enough for a scrape interval of 1 min, the 30 s that `VictoriaMetrics` waits, and the time until the next
/// query.
const MAX_PROMETHEUS_SAMPLE_AGE: Duration = Duration::from_secs(150);
/// A row from Prometheus says nothing about these.
pub const NOT_IN_METRICS: &str = "latency, lag, hashes of the data, certificates, snapshots";

impl ClusterSummary {
    /// Summarises a view. The caller sets `rate`, `snapshot_age`, `interval` and `selector`.
    pub fn new(view: &ClusterView, verdict: Verdict, advice: Option<(Option<Sentence>, Sentence)>) -> Self {
        let known = view.members.iter().filter(|m| m.db_size().is_some());
        let fullest = known
            .max_by(|a, b| quota_share(a).total_cmp(&quota_share(b)).then(a.db_size().cmp(&b.db_size())));

        Self {
            verdict,
            advice,
            healthy_count: view.healthy_count(),
            members: Some(view.member_count()).filter(|n| *n > 0),
            tolerated_failures: view.tolerated_failures(),
            leader: view.leader.map(|id| view.name_of(id)),
            versions: view.versions().iter().join(", "),
            db: fullest.and_then(MemberView::db_size),
            quota: fullest.and_then(|m| m.quota().bytes()),
            revision: view.revision,
            rate: None,
            snapshot_age: None,
            answered: view.members.iter().filter_map(|m| m.status_at).max(),
            interval: Duration::ZERO,
            selector: None,
        }
    }

    pub const fn status(&self) -> ContextStatus {
        match self.verdict.kind {
            VerdictKind::Connecting if self.selector.is_some() => ContextStatus::NoData,
            kind => ContextStatus::Polled(kind),
        }
    }

    /// Returns the age of the last response, if the next one is late.
    pub fn late(&self, now: Timestamp) -> Option<Duration> {
        let old = time_between(self.answered?, now);
        let max_age = if self.selector.is_some() {
            MAX_PROMETHEUS_SAMPLE_AGE
        } else {
            MAX_RESPONSE_AGE.max(self.interval * 2)
        };
        Some(old).filter(|old| *old > max_age)
    }
}

fn quota_share(m: &MemberView) -> f64 {
    m.db_size().unwrap_or_default().share_of(m.quota().bytes().unwrap_or_default())
}

/// One row of the fleet: a context, or a cluster in Prometheus.
#[derive(Clone, Debug, PartialEq)]
pub struct ContextRow {
    /// The name is safe to print.
    pub context: String,
    /// The error explains why the cluster cannot be polled.
    pub summary: Result<ClusterSummary, String>,
}

impl ContextRow {
    pub const fn status(&self) -> ContextStatus {
        match &self.summary {
            Ok(summary) => summary.status(),
            Err(_) => ContextStatus::ConfigError,
        }
    }

    /// Returns the label matchers of a row from Prometheus, and `None` for a context.
    pub fn selector(&self) -> Option<&str> {
        self.summary.as_ref().ok()?.selector.as_deref()
    }

    /// Returns a text such as `QUORUM LOST`.
    pub fn headline(&self) -> &str {
        self.summary.as_ref().map_or(self.status().as_str(), |summary| &summary.verdict.headline)
    }

    /// Returns the reason of the verdict, which can be empty, or why the cluster cannot be polled.
    pub fn reason(&self) -> Sentence {
        match &self.summary {
            Ok(summary) => summary.verdict.reason.clone(),
            Err(reason) => reason.into(),
        }
    }
}

/// Sorts by the rank of the status, then by name.
pub fn worst_first(rows: &mut [ContextRow]) {
    rows.order_by(|a, b| b.status().rank().cmp(&a.status().rank()).then_with(|| a.context.cmp(&b.context)));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::cluster::verdict::assess_cluster;
    use crate::model::{ClusterEvidence, MemberState};

    use crate::testing::{healthy, with_state};

    fn row(context: &str, evidence: &ClusterEvidence) -> ContextRow {
        ContextRow {
            context: context.into(),
            summary: Ok(ClusterSummary::new(evidence, assess_cluster(evidence), None)),
        }
    }

    #[test]
    fn contexts_are_sorted_by_severity_and_name() {
        let hung = with_state(healthy(3), 1, MemberState::Hung, "accepts TCP");
        let gone = (0..3).fold(healthy(3), |v, i| with_state(v, i, MemberState::Refused, "nothing listens"));
        let lost = "cacert /no/such: no such file".to_owned();
        let mut rows = vec![
            row("c", &healthy(3)),
            row("a", &healthy(3)),
            ContextRow { context: "d".into(), summary: Err(lost) },
            row("e", &hung),
            row("b", &gone),
        ];
        worst_first(&mut rows);
        let order: String = rows.iter().map(|r| r.context.as_str()).collect();
        assert_eq!(order, "bedac");
        let summary = FleetSummary::from_statuses(rows.iter().map(ContextRow::status));
        assert_eq!(summary.to_string(), "5 clusters: 1 unreachable, 1 degraded, 1 config error, 2 healthy");
        let Ok(summary) = &rows[1].summary else { panic!("{rows:?}") };
        assert_eq!(
            (summary.healthy_count, summary.members, summary.leader.as_deref()),
            (2, Some(3), Some("m1"))
        );
        assert_eq!((summary.db, summary.quota), (Some(Bytes(1_377_964_032)), Some(Bytes(2 << 30))));
    }
}
