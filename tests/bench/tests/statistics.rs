//! The percentiles, rates and ratios of `troupe bench`.

use std::time::Duration;

use bench::statistics::{Latencies, Summary, format_figure, per_second, percentile, ratio};

#[test]
fn percentiles_are_values_that_were_measured() {
    let hundred: Vec<u64> = (1..=100).collect();
    assert_eq!([1, 50, 95, 99, 100].map(|p| percentile(&hundred, p)), [1, 50, 95, 99, 100].map(Some));
    // With few values the high percentiles are the largest value, never more.
    assert_eq!([50, 95, 99].map(|p| percentile(&[1, 2, 3], p)), [Some(2), Some(3), Some(3)]);
    assert_eq!([1, 50, 99].map(|p| percentile(&[7], p)), [Some(7); 3]);
    assert_eq!(percentile(&[], 50), None);
}

#[test]
fn a_summary_does_not_depend_on_the_order() {
    let mut one: Latencies = [5, 1].map(Duration::from_millis).into_iter().collect();
    one.push(Duration::from_millis(3));
    one.merge([2, 9].map(Duration::from_millis).into_iter().collect());
    let expected = Summary { count: 5, mean_ms: 4.0, p50_ms: 3.0, p95_ms: 9.0, p99_ms: 9.0, max_ms: 9.0 };
    assert_eq!(one.summary(), Some(expected));
    assert_eq!(Latencies::default().summary(), None);
}

#[test]
fn rates_and_ratios_do_not_divide_by_zero() {
    assert_eq!(per_second(30, Duration::from_millis(1500)), 20.0);
    assert_eq!(per_second(0, Duration::ZERO), 0.0);
    assert_eq!(ratio(3.0, 2.0), Some(1.5));
    assert_eq!((ratio(1.0, 0.0), ratio(f64::NAN, 1.0)), (None, None));
    assert_eq!(
        [None, Some(0.123), Some(12.34), Some(1234.5)].map(format_figure),
        ["-", "0.12", "12.3", "1234"]
    );
}
