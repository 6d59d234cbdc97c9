//! The chart that shows why a finding was raised.

use jiff::Timestamp;

use super::list::RowKey;
use super::screen::Screen;
use crate::diagnose::{Chart, Finding, SizeThreshold};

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

/// Returns `None` for findings that no screen explains.
pub(super) const fn evidence_of(finding: &Finding) -> Option<(Screen, EvidenceChart)> {
    Some(match finding.chart {
        Chart::None => return None,
        Chart::KeysScreen => (Screen::Keys, EvidenceChart::None),
        Chart::MemberScreen => (Screen::Member, EvidenceChart::None),
        Chart::RaftScreen => (Screen::Raft, EvidenceChart::None),
        Chart::SnapshotsScreen => (Screen::Snapshots, EvidenceChart::None),
        Chart::StorageScreen => (Screen::Storage, EvidenceChart::None),
        Chart::MemberStates => (Screen::Member, EvidenceChart::MemberStates),
        Chart::RaftStates => (Screen::Raft, EvidenceChart::MemberStates),
        Chart::Fsync => (Screen::Raft, EvidenceChart::Fsync),
        Chart::Commit => (Screen::Raft, EvidenceChart::Commit),
        Chart::RoundTrip => (Screen::Raft, EvidenceChart::RoundTrip),
        Chart::Lag => (Screen::Raft, EvidenceChart::Lag),
        Chart::Sizes(threshold) => (Screen::Storage, EvidenceChart::Sizes(threshold)),
    })
}
