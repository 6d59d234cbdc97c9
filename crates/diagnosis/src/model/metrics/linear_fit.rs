//! Fits a line through points by least squares, for rates and forecasts.

/// The line `at_zero + slope * x`.
pub struct LinearFit {
    pub slope: f64,
    pub at_zero: f64,
    /// Standard error of the slope. Infinite for two points.
    pub error: f64,
    /// Explained share of the variance, 0 to 1.
    pub fit: f64,
}

impl LinearFit {
    /// Returns `None` unless at least two points differ in x.
    #[allow(clippy::cast_precision_loss)] // some hundred points
    pub fn through(points: &[(f64, f64)]) -> Option<Self> {
        let n = points.len() as f64;
        let mean_x = points.iter().map(|(x, _)| x).sum::<f64>() / n;
        let mean_y = points.iter().map(|(_, y)| y).sum::<f64>() / n;
        let (mut xx, mut xy, mut yy) = (0.0, 0.0, 0.0);
        for (x, y) in points {
            xx += (x - mean_x).powi(2);
            xy += (x - mean_x) * (y - mean_y);
            yy += (y - mean_y).powi(2);
        }
        if xx <= 0.0 {
            return None;
        }
        let slope = xy / xx;
        let unexplained = (yy - slope * xy).max(0.0);
        Some(Self {
            slope,
            at_zero: mean_y - slope * mean_x,
            error: if n > 2.0 { (unexplained / (n - 2.0) / xx).sqrt() } else { f64::INFINITY },
            fit: if yy > 0.0 { 1.0 - unexplained / yy } else { 1.0 },
        })
    }
}
