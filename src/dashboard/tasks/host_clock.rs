//! Whether the clock of this host was set while etcdtop runs.

use jiff::{SignedDuration, Timestamp};

use crate::dashboard::state::observation::MIN_CLOCK_JUMP;
use crate::os::time_since_boot;

/// Compares the host's clock with the time since the host was started, which cannot be set.
#[derive(Debug, Default)]
pub struct HostClock {
    /// The two clocks had this difference when they were read last.
    ahead: Option<SignedDuration>,
}

impl HostClock {
    /// Returns the time by which the clock was set since the last call, if it was.
    pub fn was_set(&mut self) -> Option<SignedDuration> {
        let since_boot = SignedDuration::try_from(time_since_boot()).ok()?;
        let ahead = Timestamp::now().as_duration() - since_boot;
        let by = ahead - self.ahead.replace(ahead)?;
        if by.abs() < MIN_CLOCK_JUMP {
            return None;
        }
        Some(by)
    }
}
