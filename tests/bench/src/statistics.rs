//! Calculates latency percentiles, rates and ratios. Does no I/O.
//!
//! Keeps every latency, so that percentiles are exact (nearest rank) and not interpolated between buckets.

use std::time::Duration;

use serde::Serialize;

#[derive(Debug, Clone, Default)]
pub struct Latencies {
    nanos: Vec<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Summary {
    pub count: usize,
    pub mean_ms: f64,
    pub p50_ms: f64,
    pub p95_ms: f64,
    pub p99_ms: f64,
    pub max_ms: f64,
}

impl Latencies {
    pub fn push(&mut self, latency: Duration) {
        self.nanos.push(latency.as_nanos() as u64);
    }

    pub fn merge(&mut self, other: Self) {
        self.nanos.extend(other.nanos);
    }

    #[must_use]
    pub fn count(&self) -> usize {
        self.nanos.len()
    }

    /// Returns `None` if there are no latencies.
    #[must_use]
    pub fn summary(mut self) -> Option<Summary> {
        self.nanos.sort_unstable();
        let millis = |nanos: u64| nanos as f64 / 1e6;
        let sum: u64 = self.nanos.iter().sum();
        Some(Summary {
            count: self.nanos.len(),
            mean_ms: millis(sum) / self.nanos.len() as f64,
            p50_ms: millis(percentile(&self.nanos, 50)?),
            p95_ms: millis(percentile(&self.nanos, 95)?),
            p99_ms: millis(percentile(&self.nanos, 99)?),
            max_ms: millis(*self.nanos.last()?),
        })
    }
}

impl FromIterator<Duration> for Latencies {
    fn from_iter<T: IntoIterator<Item = Duration>>(latencies: T) -> Self {
        Self { nanos: latencies.into_iter().map(|latency| latency.as_nanos() as u64).collect() }
    }
}

/// Returns the nearest-rank percentile of sorted values, or `None` if there are none. `percent` is 1 to 100.
#[must_use]
pub fn percentile(sorted: &[u64], percent: usize) -> Option<u64> {
    let rank = (sorted.len() * percent).div_ceil(100);
    sorted.get(rank.max(1) - 1).copied()
}

/// Returns the rate per second; 0 if no time has passed.
#[must_use]
pub fn per_second(count: usize, elapsed: Duration) -> f64 {
    ratio(count as f64, elapsed.as_secs_f64()).unwrap_or(0.0)
}

/// Divides `value` by `of`. Returns `None` if `of` is not positive or `value` is not finite.
#[must_use]
pub fn ratio(value: f64, of: f64) -> Option<f64> {
    (of > 0.0 && value.is_finite()).then(|| value / of)
}

/// Formats a figure for a table with about three significant digits.
#[must_use]
pub fn format_figure(value: Option<f64>) -> String {
    match value {
        None => "-".to_owned(),
        Some(value) if value.abs() >= 100.0 => format!("{value:.0}"),
        Some(value) if value.abs() >= 10.0 => format!("{value:.1}"),
        Some(value) => format!("{value:.2}"),
    }
}
