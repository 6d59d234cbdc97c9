//! The chart that shows why a finding was raised.

use jiff::Timestamp;

use super::list::RowKey;
use super::screen::Screen;
use crate::diagnose;
use crate::diagnose::thresholds::{IN_USE_NOTE, IN_USE_WARNING, QUOTA_CRITICAL, QUOTA_WARNING};
use crate::model::{Finding, Severity};

/// The chart of this finding is on screen. Esc returns to the origin.
#[derive(Clone, Debug)]
pub struct Evidence {
    pub finding: Finding,
    pub screen: Screen,
    pub chart: EvidenceChart,
    pub origin: EvidenceOrigin,
}

#[derive(Clone, Debug)]
pub struct EvidenceOrigin {
    pub screen: Screen,
    pub member: Option<RowKey>,
    pub time: Timestamp,
    /// Each finding has the time when it began. A replay loses later findings when it shows an earlier time.
    pub findings: Vec<(Finding, Option<Timestamp>)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvidenceChart {
    /// The screen itself is the evidence.
    None,
    MemberStates,
    Fsync,
    Commit,
    RoundTrip,
    Lag,
    Sizes(SizeThreshold),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SizeThreshold {
    None,
    PercentOfQuota(u8),
    PercentOfDbSize(u8),
}

/// Returns `None` for notes about settings and files, which no screen explains.
pub(super) fn evidence_of(finding: &Finding) -> Option<(Screen, EvidenceChart)> {
    diagnose::rule(finding.key.rule)?;
    let sizes = |threshold| (Screen::Storage, EvidenceChart::Sizes(threshold));
    Some(match finding.key.rule {
        "alarm_nospace" | "quota_soon" => sizes(SizeThreshold::PercentOfQuota(100)),
        "quota_nearly_full" if finding.severity == Severity::Critical => {
            sizes(SizeThreshold::PercentOfQuota(QUOTA_CRITICAL))
        }
        "quota_nearly_full" => sizes(SizeThreshold::PercentOfQuota(QUOTA_WARNING)),
        "fragmented" if finding.severity == Severity::Note => {
            sizes(SizeThreshold::PercentOfDbSize(IN_USE_NOTE))
        }
        "fragmented" => sizes(SizeThreshold::PercentOfDbSize(IN_USE_WARNING)),
        "sizes_differ" | "sizes_contradict" | "revisions_pile_up" => sizes(SizeThreshold::None),
        "quotas_differ" | "quota_large" => (Screen::Storage, EvidenceChart::None),
        _ if diagnose::is_about_keys(finding) => (Screen::Keys, EvidenceChart::None),
        // The values of the host are not recorded, so an earlier time does not have them.
        "disk_nearly_full" | "memory_near_limit" | "compaction_off" => return None,
        "no_backup" | "never_restored" => (Screen::Snapshots, EvidenceChart::None),
        "fsync_slow" => (Screen::Raft, EvidenceChart::Fsync),
        "commit_slow" => (Screen::Raft, EvidenceChart::Commit),
        "rtt_slow" => (Screen::Raft, EvidenceChart::RoundTrip),
        "lag" => (Screen::Raft, EvidenceChart::Lag),
        "quorum_lost" | "no_leader" | "leaders_differ" | "leader_changes" | "proposals_failed"
        | "peer_cut" => (Screen::Raft, EvidenceChart::MemberStates),
        "proposals_pending" | "slow_applies" | "requests_slow" | "requests_failed" => {
            (Screen::Raft, EvidenceChart::None)
        }
        "member_not_serving" | "unreachable" => (Screen::Member, EvidenceChart::MemberStates),
        _ => (Screen::Member, EvidenceChart::None),
    })
}
