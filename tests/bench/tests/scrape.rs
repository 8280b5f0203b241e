//! The differences between two scrapes of metrics.

use bench::scrape::{MetricChange, Samples};

const BEFORE: &str = "# HELP a_seconds x\n# TYPE a_seconds histogram\na_seconds_bucket{le=\"0.1\"} 1\n\
    a_seconds_bucket{le=\"1\"} 1\na_seconds_bucket{le=\"+Inf\"} 1\na_seconds_sum 0.05\na_seconds_count 1\n\
    # TYPE n_total counter\nn_total{class=\"2xx\"} 5\n# TYPE depth gauge\ndepth 1\n";
const AFTER: &str = "# HELP a_seconds x\n# TYPE a_seconds histogram\na_seconds_bucket{le=\"0.1\"} 3\n\
    a_seconds_bucket{le=\"1\"} 4\na_seconds_bucket{le=\"+Inf\"} 5\na_seconds_sum 4.05\na_seconds_count 5\n\
    # TYPE n_total counter\nn_total{class=\"2xx\"} 5\nn_total{class=\"4xx\"} 2\n# TYPE depth gauge\ndepth 9\n\
    not a sample\n";

#[test]
fn only_what_was_counted_in_between_is_a_change() {
    let changes = Samples::parse(AFTER).since(&Samples::parse(BEFORE));
    let a = MetricChange {
        series: "a_seconds".to_owned(),
        count: 4.0,
        mean: Some(1.0),
        p50_at_most: Some(0.1),
        p99_at_most: None,
    };
    let n = MetricChange {
        series: "n_total{class=\"4xx\"}".to_owned(),
        count: 2.0,
        mean: None,
        p50_at_most: None,
        p99_at_most: None,
    };
    assert_eq!(changes, [a, n]);
}

#[test]
fn buckets_belong_to_the_series_with_their_other_labels() {
    let text = "# TYPE b histogram\nb_bucket{k=\"x\",le=\"1\"} 0\nb_bucket{k=\"x\",le=\"2\"} 2\n\
        b_bucket{k=\"y\",le=\"1\"} 1\nb_sum{k=\"x\"} 3\nb_count{k=\"x\"} 2\nb_sum{k=\"y\"} 1\nb_count{k=\"y\"} 1\n";
    let changes = Samples::parse(text).since(&Samples::default());
    let bounds: Vec<_> = changes.iter().map(|change| (change.series.as_str(), change.p50_at_most)).collect();
    assert_eq!(bounds, [("b{k=\"x\"}", Some(2.0)), ("b{k=\"y\"}", Some(1.0))]);
}

#[test]
fn malformed_text_is_ignored() {
    for text in ["", "# TYPE", "# TYPE x", "x", "x{", "x{le=\"", "x_count{le=\"} 1", "{} {} {}", "x NaN"] {
        assert_eq!(Samples::parse(text).since(&Samples::default()), []);
    }
}
