//! The chart that shows why a finding was raised.

use jiff::Timestamp;

use super::list::RowKey;
use super::screen::Screen;
use crate::diagnose::{Chart, Finding};

/// The chart of this finding is on screen. Esc returns to the origin.
#[derive(Clone, Debug)]
pub struct ShownFinding {
    pub finding: Finding,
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

impl ShownFinding {
    /// Returns whether this screen gets a chart for the finding. For some findings, the screen itself is the evidence.
    pub fn has_chart_on(&self, screen: Screen) -> bool {
        use Chart::{Commit, Fsync, Lag, MemberStates, RaftStates, RoundTrip, Sizes};
        screen_of(&self.finding) == Some(screen)
            && matches!(
                self.finding.chart,
                MemberStates | RaftStates | Fsync | Commit | RoundTrip | Lag | Sizes(_)
            )
    }
}

/// Returns `None` for findings that no screen explains.
pub(super) const fn screen_of(finding: &Finding) -> Option<Screen> {
    Some(match finding.chart {
        Chart::None => return None,
        Chart::KeysScreen => Screen::Keys,
        Chart::MemberScreen | Chart::MemberStates => Screen::Member,
        Chart::SnapshotsScreen => Screen::Snapshots,
        Chart::StorageScreen | Chart::Sizes(_) => Screen::Storage,
        Chart::RaftScreen
        | Chart::RaftStates
        | Chart::Fsync
        | Chart::Commit
        | Chart::RoundTrip
        | Chart::Lag => Screen::Raft,
    })
}
