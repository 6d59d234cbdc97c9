//! The latencies of a member: their thresholds, and charts over time.

use std::time::Duration;

use ratatui::layout::Rect;
use ratatui::style::Style;

use super::time_chart::{TimeAxis, Values, draw_values};
use crate::dashboard::state::State;
use crate::dashboard::ui::canvas::ThemedBuffer;
use crate::dashboard::ui::theme::Theme;
use crate::diagnose::signals::{names, thresholds};
use crate::model::MemberId;
use crate::model::member::SLOW_AFTER;

/// Usual scrape interval.
const STEP: Duration = Duration::from_secs(5);
/// etcd measures round trips twice a minute, and the next scrape contains them.
/// Until the next one, the value stays.
const RTT_MAX_AGE: Duration = Duration::from_secs(40);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LatencyKind {
    Fsync,
    Commit,
    /// etcd measures this between two members.
    RoundTrip,
    /// etcdtop measures this from this host.
    Ping,
}

impl LatencyKind {
    /// Above these values, a latency is a note, a warning, and critical.
    pub const fn thresholds(self) -> [Duration; 3] {
        let of_rule = match self {
            Self::Fsync => thresholds::FSYNC,
            Self::Commit => thresholds::COMMIT,
            Self::RoundTrip => thresholds::RTT,
            Self::Ping => return [thresholds::RTT.note, SLOW_AFTER, Duration::MAX],
        };
        [of_rule.note, of_rule.warning, of_rule.critical]
    }

    pub const fn style(self, theme: &Theme, p99: Duration) -> Style {
        let [note, warning, critical] = self.thresholds();
        match p99.as_nanos() {
            n if n > critical.as_nanos() => theme.critical,
            n if n > warning.as_nanos() => theme.warning,
            n if n > note.as_nanos() => theme.accent,
            _ => theme.ok,
        }
    }

    /// Returns the name of its signal.
    pub const fn signal(self) -> &'static str {
        match self {
            Self::Fsync => names::FSYNC,
            Self::Commit => names::COMMIT,
            Self::RoundTrip => names::ROUND_TRIP,
            Self::Ping => names::RESPONSE_TIME,
        }
    }

    /// Draws latencies in seconds, in the colours of their thresholds.
    pub fn draw(self, canvas: &mut ThemedBuffer<'_>, plot: Rect, values: &[Option<f64>]) {
        let theme = canvas.theme;
        draw_values(
            canvas,
            plot,
            values,
            &|seconds| self.height(Duration::try_from_secs_f64(seconds).unwrap_or_default()),
            &|height| self.style(theme, self.at_height(height)),
        );
    }

    /// Returns a height between 0 and 1, on a logarithmic scale from a tenth of the good value to the
    /// warning.
    fn height(self, p99: Duration) -> f64 {
        let [lowest, warning] = self.scale();
        (p99.as_secs_f64().max(lowest) / lowest).ln() / (warning / lowest).ln()
    }

    fn at_height(self, height: f64) -> Duration {
        let [lowest, warning] = self.scale();
        // The result is a little lower, so that it does not count as above the warning.
        Duration::from_secs_f64(lowest * (warning / lowest).powf(height.clamp(0.0, 1.0)) * 0.999)
    }

    fn scale(self) -> [f64; 2] {
        let [note, warning, _] = self.thresholds();
        [note.as_secs_f64() / 10.0, warning.as_secs_f64()]
    }
}

/// Returns the highest value of a signal in each half cell. A value stays until the next scrape is due.
pub fn signal_values(state: &State, axis: &TimeAxis<'_>, id: MemberId, signal: &str) -> Values {
    let step = if signal == names::ROUND_TRIP { RTT_MAX_AGE } else { STEP };
    // A scrape that comes one poll later than usual leaves no gap.
    axis.values(id, signal, step.max(axis.history.scrape_interval(id)) + state.shown.interval * 2)
}
