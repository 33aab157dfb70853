//! Medians and percentiles of small samples. Nothing is interpolated, so every reported value was measured.

use serde::Serialize;

/// Summary statistics of a sample of durations or counts.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Sample {
    /// Number of values.
    pub count: usize,
    /// Minimum.
    pub min: f64,
    /// Median.
    pub median: f64,
    /// 99th percentile. Equals the maximum if there are fewer than 100 values.
    pub p99: f64,
    /// Maximum.
    pub max: f64,
}

impl Sample {
    /// Computes nearest-rank percentiles of the finite `values`. Returns `None` if there are none.
    pub fn of(values: impl IntoIterator<Item = f64>) -> Option<Self> {
        let mut values: Vec<f64> = values.into_iter().filter(|value| value.is_finite()).collect();
        values.sort_by(f64::total_cmp);
        let rank = |percent: usize| values.get((values.len() * percent).div_ceil(100).max(1) - 1).copied();
        Some(Self {
            count: values.len(),
            min: *values.first()?,
            median: rank(50)?,
            p99: rank(99)?,
            max: *values.last()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_not_interpolated() {
        let sample = Sample::of((1..=20).rev().map(f64::from)).unwrap();
        assert_eq!(sample, Sample { count: 20, min: 1.0, median: 10.0, p99: 20.0, max: 20.0 });
        let sample = Sample::of((1..=200).map(f64::from)).unwrap();
        assert_eq!((sample.median, sample.p99, sample.max), (100.0, 198.0, 200.0));
        assert_eq!(Sample::of([7.0]).map(|sample| (sample.median, sample.p99)), Some((7.0, 7.0)));
        assert_eq!(Sample::of([]), None);
    }
}
