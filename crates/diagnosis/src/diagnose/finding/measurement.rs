//! The value of a finding, and its unit.

use std::time::Duration;

use crate::model::host::cores;
use crate::model::metrics::quantity::{Accuracy, Quantity};
use crate::model::units::{age, bytes, latency, percent, thousands};

/// The value that a rule has judged.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Measurement {
    pub value: f64,
    /// The worst value since the start of the finding.
    pub peak: f64,
    /// The limit that the value has crossed. `None` if no single limit decides.
    pub limit: Option<f64>,
    pub unit: Unit,
    pub direction: Direction,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    HigherIsWorse,
    LowerIsWorse,
}

impl Measurement {
    /// Returns a measurement for which a higher value is worse.
    pub fn new(value: f64, limit: impl Into<Option<f64>>, unit: Unit) -> Self {
        Self { value, peak: value, limit: limit.into(), unit, direction: Direction::HigherIsWorse }
    }

    /// The same as [`Self::new`], for whole numbers.
    #[allow(clippy::cast_precision_loss)] // values for people
    pub(crate) fn from_count(value: u64, limit: impl Into<Option<u64>>, unit: Unit) -> Self {
        Self::new(value as f64, limit.into().map(|limit| limit as f64), unit)
    }

    #[must_use]
    pub(crate) const fn lower_is_worse(self) -> Self {
        Self { direction: Direction::LowerIsWorse, ..self }
    }

    /// Compares the peaks.
    pub(crate) fn is_worse_than(&self, other: &Self) -> bool {
        match self.direction {
            Direction::HigherIsWorse => self.peak > other.peak,
            Direction::LowerIsWorse => self.peak < other.peak,
        }
    }

    /// Returns a number that is higher for a worse value.
    pub fn rank(self) -> f64 {
        match self.direction {
            Direction::HigherIsWorse => self.value,
            Direction::LowerIsWorse => -self.value,
        }
    }
}

/// The name is that in JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum Unit {
    Number,
    /// 1 for yes, 0 for no.
    Boolean,
    Events,
    PerSecond,
    Seconds,
    AgeSeconds,
    Bytes,
    BytesPerSecond,
    /// From 0 to 1.
    Share,
    Cores,
}

impl Unit {
    /// Like [`Self::format`], with `<` or `>` before a bound.
    pub fn format_quantity(self, value: Quantity) -> String {
        let number = self.format(value.number);
        match value.accuracy {
            // The first bucket has a round bound.
            Accuracy::Below if value.number < 0.01 => format!("<{} ms", (value.number * 1e4).round() / 10.0),
            Accuracy::Below => format!("<{number}"),
            Accuracy::Exact => number,
            // 128 ms must not become 130 ms.
            Accuracy::Above if (0.1..1.0).contains(&value.number) => format!(">{:.0} ms", value.number * 1e3),
            Accuracy::Above => format!(">{number}"),
        }
    }

    /// Returns a text such as `8.2 s` or `41`.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // the cast saturates
    pub fn format(self, value: f64) -> String {
        let whole = value.round() as u64;
        let time = Duration::try_from_secs_f64(value).unwrap_or_default();
        match self {
            Self::Number if value <= -0.5 => format!("-{}", self.format(-value)),
            Self::Number | Self::Events => thousands(whole),
            Self::Boolean => if whole == 0 { "no" } else { "yes" }.into(),
            Self::PerSecond if value < 10.0 => format!("{value:.1}/s"),
            Self::PerSecond => format!("{}/s", thousands(whole)),
            Self::Seconds => latency(time),
            Self::AgeSeconds => age(time),
            Self::Bytes => bytes(whole),
            Self::BytesPerSecond => format!("{}/s", bytes(whole)),
            Self::Share => percent(value),
            Self::Cores => cores(value),
        }
    }
}
