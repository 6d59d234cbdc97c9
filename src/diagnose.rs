//! Rules that turn the cluster view and its history into findings. Each rule is a pure function of a
//! [`DiagnosisInput`].
//!
//! A rule is an entry in `RULES` of its file and a variant of [`RuleId`]. The dashboard and `docs/reference/findings.md` use the
//! texts and the chart of that entry.

mod backup;
mod clues;
mod disk;
mod explains;
mod finding;
mod flap_filter;
pub(crate) mod forecast;
mod growth;
mod hashes;
mod host;
mod keys;
mod large_writes;
mod live_keys;
mod local_member;
mod local_risks;
mod log;
mod lost_data;
mod membership;
mod metrics;
mod missing_voters;
mod network;
mod outage;
mod peer_ports;
mod process;
mod quorum_recovery;
mod raft;
mod reclaimable;
pub(crate) mod repair;
mod requests;
mod retention;
mod revisions;
mod settings;
mod slowness;
mod space;
mod stalled_voters;
mod start_advice;
pub(crate) mod thresholds;
mod totals;
pub(crate) mod upgrade;
mod versions;
mod writers;

pub use finding::{Chart, Finding, FindingKey, MemberKey, SizeThreshold};
pub use flap_filter::FlapFilter;
pub use reclaimable::ReclaimablePeaks;
pub use revisions::kept_revisions;

use std::path::Path;
use std::time::Duration;

use crate::model::fleet::ClusterSummary;
use crate::model::hashes::HashCheck;
use crate::model::keys::{KeySizes, SizeEstimate, WriteReport};
use crate::model::metrics::LatencySummary;
use crate::model::next_step::{Means, NextStep};
use crate::model::totals::ProcessTotals;
use crate::model::units::{age, latency, thousands};
use crate::model::verdict::assess_cluster;
use crate::model::{ClusterView, MemberId, MemberView, MetricsSample, Revision, Severity, Verdict};
use crate::poll::history::ClusterHistory;
use crate::poll::scrapes::{MIN_SCRAPE_AGE, ScrapeHistory, ScrapeWindow};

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
    /// Another tool has saved it. It has no metadata file that could record a verification or a drill.
    OfOtherTool { age: Duration },
}

/// Everything that the rules can read.
#[derive(Clone, Copy, Debug)]
pub struct DiagnosisInput<'a> {
    pub view: &'a ClusterView,
    /// The history must contain the view too.
    pub history: &'a ClusterHistory,
    pub backup: LatestSnapshot,
    /// The file of that snapshot.
    pub backup_file: Option<&'a Path>,
    /// The revision of that snapshot, if it was verified.
    pub backup_revision: Option<Revision>,
    /// The last hash check, if there was one.
    pub hashes: Option<&'a HashCheck>,
    pub key_sizes: Option<&'a KeySizes>,
    pub size_estimate: Option<&'a SizeEstimate>,
    pub writes: Option<&'a WriteReport>,
    /// The writes in a snapshot, if they were read without `key_sizes`.
    pub kept_writes: Option<&'a WriteReport>,
    /// The member that etcdtop defragments now, in this process or another. It is expected not to respond.
    pub defragmented_by_us: Option<MemberId>,
    /// An older scrape does not count as current. Where the history has scrapes, their interval decides instead.
    pub max_scrape_age: Duration,
    /// Callers that keep no history pass these peaks instead.
    pub reclaimable_peaks: Option<&'a ReclaimablePeaks>,
    pub judges_logs: bool,
    /// A recording lacks the totals of earlier runs, which can show that old trouble has ended.
    pub is_replay: bool,
}

impl<'a> DiagnosisInput<'a> {
    /// Returns an input without snapshots, hash check and keys.
    pub const fn new(view: &'a ClusterView, history: &'a ClusterHistory) -> Self {
        Self {
            view,
            history,
            backup: LatestSnapshot::Unknown,
            backup_file: None,
            backup_revision: None,
            hashes: None,
            key_sizes: None,
            size_estimate: None,
            writes: None,
            kept_writes: None,
            defragmented_by_us: None,
            max_scrape_age: MIN_SCRAPE_AGE,
            reclaimable_peaks: None,
            judges_logs: true,
            is_replay: false,
        }
    }

    /// The scrapes of a member within the last `span`.
    fn window(&self, m: &MemberView, span: Duration) -> Option<ScrapeWindow<'a>> {
        self.history.window(m.id?, span)
    }

    /// The same without operations and defragmentations, which are expected to slow the members. Rules about speed use this.
    fn undisturbed_window(&self, m: &MemberView, span: Duration) -> Option<ScrapeWindow<'a>> {
        self.history.undisturbed_window(m.id?, span)
    }

    /// The readings of this run and of earlier ones, if the metrics of the member are current.
    fn totals(&self, m: &'a MemberView) -> Option<&'a ProcessTotals> {
        self.fresh(m).and(self.history.totals(m.id?))
    }

    /// The metrics of a member if they are current. Screens keep showing old ones.
    fn fresh(&self, m: &'a MemberView) -> Option<&'a MetricsSample> {
        let scrapes = m.id.and_then(|id| self.history.scrapes(id));
        let max_age = scrapes.map_or(self.max_scrape_age, ScrapeHistory::max_age);
        let age = self.view.at.duration_since(m.metrics_at?).unsigned_abs();
        m.metrics.as_deref().filter(|_| m.state.is_responding() && age <= max_age)
    }
}

/// When a finding appears and disappears.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlapPolicy {
    /// Appears and disappears at once.
    Immediate,
    /// Appears after it lasted a while, and disappears at once.
    DelayShow,
    /// Appears and disappears with a delay, because its value may cross the threshold often. See [`FlapFilter`].
    DelayShowAndHide,
}

/// Names the kind of a finding. JSON and the documentation use these names in snake case, so they must not change.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, strum::EnumString, strum::IntoStaticStr,
)]
#[strum(serialize_all = "snake_case")]
pub enum RuleId {
    AlarmCorrupt,
    AlarmNospace,
    CertificateExpires,
    CertificateFileExpires,
    ClientLimit,
    ClocksDiffer,
    ClusterChanged,
    CommitSlow,
    CompactionOff,
    DataDeleted,
    DiskNearlyFull,
    DominantWriter,
    Downgrade,
    EvenVoters,
    FilledByWriter,
    Fragmented,
    FsyncSlow,
    Growth,
    GrpcProxy,
    HandshakeFails,
    HashDiffers,
    Interrupted,
    Lag,
    LargeReads,
    LargeResource,
    LargeWrites,
    LeaderChanges,
    LeadersDiffer,
    Learner,
    LeasesWithoutKeys,
    LocalMemberDown,
    LogUnknown,
    LogWarning,
    ManyEvents,
    ManyWrites,
    MemberDefragmented,
    MemberListsDiffer,
    MemberNotServing,
    MemberOutOfReach,
    MemberSlow,
    Memory,
    MemoryNearLimit,
    MetricsMissing,
    NeverRestored,
    NoBackup,
    NoLeader,
    NotRestored,
    OpenFiles,
    OtherCluster,
    PastTrouble,
    PeerCertificateWrong,
    PeerCut,
    PeerPortClosed,
    PeerUrlDiffers,
    Prometheus,
    ProposalsFailed,
    ProposalsPending,
    QuorumLost,
    QuorumRecovery,
    QuotaLarge,
    QuotaNearlyFull,
    QuotaSoon,
    QuotasDiffer,
    Recording,
    RequestsFailed,
    RequestsSlow,
    RestartLoop,
    Restored,
    RetentionTooLong,
    RevisionsDiffer,
    RevisionsPileUp,
    RttSlow,
    SeparateCluster,
    SettingUnfit,
    ApiServerSetting,
    SettingUnused,
    Settings,
    SingleVoter,
    SizesContradict,
    SizesDiffer,
    SlowApplies,
    SlowWatchers,
    StartedAlone,
    StrayEndpoint,
    TlsSetting,
    Unreachable,
    UnsafeSetting,
    UrlUnusable,
    VersionKnownBad,
    VersionsDiffer,
    WritersFight,
}

impl RuleId {
    /// Returns the name in JSON, such as `alarm_nospace`.
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    /// `None` for `Interrupted`, `Prometheus`, `Recording` and `Settings`. These are about etcdtop itself and its sources.
    pub fn rule(self) -> Option<&'static Rule> {
        RULE_GROUPS.iter().flat_map(|group| group.rules).find(|rule| rule.id == self)
    }
}

/// One kind of problem: the function that finds it, and its explanation.
#[derive(Debug)]
pub struct Rule {
    pub id: RuleId,
    /// What it means, and what etcd does internally.
    pub meaning: &'static str,
    pub flap_policy: FlapPolicy,
    chart: Chart,
    find: fn(&DiagnosisInput<'_>, &mut FindingCollector),
}

struct FindingCollector {
    rule: &'static Rule,
    list: Vec<Finding>,
}

impl FindingCollector {
    /// Returns the new finding, so that the rule can add more to it.
    fn add(
        &mut self,
        severity: Severity,
        id: Option<MemberId>,
        line: String,
        next: impl Into<NextStep>,
    ) -> &mut Finding {
        // `each_rule_is_triggered_by_a_test` reads this line.
        #[cfg(test)]
        println!("triggered {:?};", self.rule.id);
        let finding = Finding::new(self.rule.id, id, severity, line, next, self.rule.meaning);
        #[cfg(test)]
        tests::rule_table::assert_key_matches_text(&finding.next);
        #[cfg(test)]
        finding.next.assert_short_steps();
        self.list.push(Finding { chart: self.rule.chart, ..finding });
        let last = self.list.len() - 1;
        &mut self.list[last]
    }
}

/// The rules of one file, and their heading in `docs/reference/findings.md`.
#[derive(Debug)]
pub struct RuleGroup {
    pub title: &'static str,
    pub rules: &'static [Rule],
}

/// Findings of the same severity are sorted by this order. Neighbours with the same title share a section of the documentation.
pub static RULE_GROUPS: &[RuleGroup] = &[
    RuleGroup { title: "Lost data and split clusters", rules: lost_data::RULES },
    RuleGroup { title: "The member of this host", rules: log::RESTART_RULES },
    RuleGroup { title: "The member of this host", rules: local_member::RULES },
    RuleGroup { title: "The member of this host", rules: local_risks::RULES },
    RuleGroup { title: "Outage", rules: peer_ports::RULES },
    RuleGroup { title: "Outage", rules: outage::RULES },
    RuleGroup { title: "Data that differs", rules: hashes::RULES },
    RuleGroup { title: "Alarms and space", rules: space::RULES },
    RuleGroup { title: "Settings of etcd", rules: settings::RULES },
    RuleGroup { title: "Membership", rules: membership::RULES },
    RuleGroup { title: "Raft", rules: raft::RULES },
    RuleGroup { title: "Load of clients", rules: large_writes::RULES },
    RuleGroup { title: "Disk", rules: disk::RULES },
    RuleGroup { title: "Network and clocks", rules: network::RULES },
    RuleGroup { title: "Requests", rules: requests::RULES },
    RuleGroup { title: "Process", rules: process::RULES },
    RuleGroup { title: "Members on this host", rules: host::RULES },
    RuleGroup { title: "Logs", rules: log::RULES },
    RuleGroup { title: "Revisions", rules: revisions::RULES },
    RuleGroup { title: "Keys and writers", rules: writers::RULES },
    RuleGroup { title: "Keys and writers", rules: keys::RULES },
    RuleGroup { title: "Totals and growth", rules: totals::RULES },
    RuleGroup { title: "Totals and growth", rules: growth::RULES },
    RuleGroup { title: "Versions", rules: versions::RULES },
    RuleGroup { title: "Backup", rules: backup::RULES },
    RuleGroup { title: "Metrics", rules: metrics::RULES },
];

/// Runs all rules. The worst finding is first.
pub fn findings(input: &DiagnosisInput<'_>) -> Vec<Finding> {
    let mut list = Vec::new();
    for rule in RULE_GROUPS.iter().flat_map(|group| group.rules) {
        let mut found = FindingCollector { rule, list: Vec::new() };
        (rule.find)(input, &mut found);
        #[cfg(test)]
        tests::installations::repeat_for_each_kind(input, &found);
        list.extend(found.list);
    }
    for finding in &mut list {
        clues::add_to(finding, input);
        stalled_voters::add_to(finding, input);
        #[cfg(test)]
        finding.next.assert_short_steps();
    }
    explains::merge(list)
}

fn worst_problem(findings: &[Finding]) -> Option<&Finding> {
    findings.first().filter(|f| f.severity > Severity::Note)
}

/// The verdict for a view and its findings, of which the worst is first.
pub fn verdict(view: &ClusterView, findings: &[Finding]) -> Verdict {
    assess_cluster(view, worst_problem(findings).map(|f| f.line.as_str()))
}
/// The row of a cluster in the fleet. Keys do not work there, so the next step has none.
pub fn summary(view: &ClusterView, findings: &[Finding]) -> ClusterSummary {
    let advice = worst_problem(findings).and_then(|f| {
        let (first, rest) = f.next.steps().split_first()?;
        let count = if rest.is_empty() { String::new() } else { format!(" (step 1 of {})", rest.len() + 1) };
        Some((f.line.clone(), first.sentence() + &count))
    });
    ClusterSummary::new(view, advice)
}

/// Whether a finding belongs to the Keys screen.
pub(crate) fn is_about_keys(finding: &Finding) -> bool {
    finding.chart == Chart::KeysScreen
}

fn worst_first(list: &mut [Finding]) {
    list.sort_by_key(|f| std::cmp::Reverse(f.severity));
}

/// Returns a text such as `p50 1.2 ms, p99 14 ms (1,204 samples in 5 min)`.
fn describe_latency(spread: &LatencySummary) -> String {
    let (p50, p99) = (latency(spread.p50), latency(spread.p99));
    format!("p50 {p50}, p99 {p99} ({} samples in {})", thousands(spread.count), age(spread.span))
}

/// Returns a command such as `member remove m2`.
fn member_command(verb: &str, m: &MemberView) -> Means {
    m.id.map_or(Means::Advice, |_| Means::Etcdtop(format!("member {verb} {}", m.argument())))
}

/// The reason for the state of each member, as evidence.
fn details<'a>(members: impl IntoIterator<Item = &'a MemberView>) -> Vec<String> {
    members.into_iter().filter_map(|m| Some(format!("{}: {}", m.label(), m.detail.as_ref()?))).collect()
}

/// Returns a text such as `; m2, m3 too`, which follows the line about the worst member.
fn others<T>(over: &[T], label: impl Fn(&T) -> String) -> String {
    match over.iter().skip(1).map(label).collect::<Vec<_>>() {
        names if names.is_empty() => String::new(),
        names if names.len() > 3 => format!("; {} other members too", names.len()),
        names => format!("; {} too", names.join(", ")),
    }
}

#[cfg(test)]
mod tests;
