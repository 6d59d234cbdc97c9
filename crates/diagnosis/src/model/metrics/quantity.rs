//! A measured number, which can be only a bound.

use serde::Serialize;

/// Where the true value lies. A histogram knows only the bounds of its first and its last bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Accuracy {
    Below,
    Exact,
    Above,
}

/// A value in the unit of its signal.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub struct Quantity {
    pub number: f64,
    pub accuracy: Accuracy,
}

impl Quantity {
    pub const fn exact(number: f64) -> Self {
        Self { number, accuracy: Accuracy::Exact }
    }

    #[must_use]
    pub fn max(self, other: Self) -> Self {
        if other > self { other } else { self }
    }
}
