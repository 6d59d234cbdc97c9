//! What the dashboard shows: a live cluster, an earlier time of it, a recording, or the fleet.

use crate::dashboard::state::observation::Observation;
use crate::dashboard::state::panes::fleet::Fleet;
use crate::dashboard::state::panes::replay::Replay;

/// A live cluster moves between the first three modes. A replay and the fleet keep their mode.
/// A cluster that the user opens from the fleet has a state of its own.
#[derive(Clone, Debug)]
pub enum DashboardMode {
    /// The screen shows the newest observation. The user can start an operation only in this mode.
    Live,
    /// The user has paused the display of a live cluster. Polls keep `newest` current.
    Paused { newest: Box<Observation> },
    /// The screen shows a time of the last hour of a live cluster, or of its past in Prometheus.
    /// Polls keep `newest` current.
    LookingBack { newest: Box<Observation>, replay: Box<Replay> },
    /// A recording from a file or from Prometheus. No cluster is connected.
    Replay(Box<Replay>),
    /// The screen shows all contexts instead of a cluster.
    Fleet(Box<Fleet>),
}

impl DashboardMode {
    /// Returns whether the screen follows the polls.
    pub(crate) const fn is_current_time(&self) -> bool {
        matches!(self, Self::Live | Self::Fleet(_))
    }

    /// Returns whether the live cluster is ahead of the screen.
    pub(crate) const fn can_return_to_live(&self) -> bool {
        matches!(self, Self::Paused { .. } | Self::LookingBack { .. })
    }

    /// Returns whether the data on screen is recorded: in a replay, and while the user looks back.
    pub(crate) const fn has_recorded_data(&self) -> bool {
        self.replay().is_some()
    }

    pub(crate) const fn is_replay(&self) -> bool {
        matches!(self, Self::Replay(_))
    }

    pub(crate) const fn is_single_cluster(&self) -> bool {
        !matches!(self, Self::Fleet(_))
    }

    /// Returns the times that the user can seek, and the position in them.
    pub(crate) const fn replay(&self) -> Option<&Replay> {
        match self {
            Self::LookingBack { replay, .. } | Self::Replay(replay) => Some(replay),
            Self::Live | Self::Paused { .. } | Self::Fleet(_) => None,
        }
    }

    pub(crate) const fn replay_mut(&mut self) -> Option<&mut Replay> {
        match self {
            Self::LookingBack { replay, .. } | Self::Replay(replay) => Some(replay),
            Self::Live | Self::Paused { .. } | Self::Fleet(_) => None,
        }
    }
}
