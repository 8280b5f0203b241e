//! Scrapes the nodes' Prometheus metrics and computes the differences between two scrapes.
//!
//! No metric names are hard-coded, so adding a metric needs no change here.

use std::collections::BTreeMap;

use serde::Serialize;

use client::api_client::ApiRequest;
use client::{Client, Failure};

/// The result of scraping one node's metrics once.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Samples {
    /// Each metric's type by metric name: `counter`, `gauge` or `histogram`.
    kinds: BTreeMap<String, String>,
    /// Sample values, keyed by metric name and the unparsed label string.
    values: BTreeMap<(String, String), f64>,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct MetricChange {
    /// The metric name with its labels, as in `name{label="value"}`.
    pub series: String,
    /// The increase of a counter, or the number of new values in a histogram.
    pub count: f64,
    /// For a histogram: the mean of the new values.
    pub mean: Option<f64>,
    /// For a histogram: the upper bound of the bucket with the median.
    pub p50_at_most: Option<f64>,
    /// For a histogram: the upper bound of the bucket with the 99th percentile.
    pub p99_at_most: Option<f64>,
}

pub async fn fetch(url: &str) -> Result<Samples, Failure> {
    let client = Client::new(&[url.to_owned()], "")?;
    let answer = client.send(&ApiRequest::get_base_url()).await?;
    let text = answer.text().await.map_err(|error| client.broken_connection(error))?;
    Ok(Samples::parse(&text))
}

impl Samples {
    /// Parses the Prometheus text format, skipping lines that cannot be parsed.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        let mut samples = Self::default();
        for line in text.lines() {
            if let Some(kind) = line.strip_prefix("# TYPE ") {
                if let Some((name, kind)) = kind.split_once(' ') {
                    samples.kinds.insert(name.to_owned(), kind.to_owned());
                }
            } else if let Some((series, value)) = line.rsplit_once(' ').filter(|_| !line.starts_with('#')) {
                let (name, labels) = series.split_once('{').unwrap_or((series, ""));
                if let Ok(value) = value.parse() {
                    let labels = labels.strip_suffix('}').unwrap_or(labels);
                    samples.values.insert((name.to_owned(), labels.to_owned()), value);
                }
            }
        }
        samples
    }

    /// Returns the counters and histograms that changed since `before`, ordered by name.
    #[must_use]
    pub fn since(&self, before: &Self) -> Vec<MetricChange> {
        let mut changes = Vec::new();
        for (name, labels) in self.values.keys() {
            let histogram = name.strip_suffix("_count").filter(|base| self.has_kind(base, "histogram"));
            let count = self.increase(before, name, labels);
            if count <= 0.0 {
                continue;
            }
            if let Some(base) = histogram {
                changes.push(self.histogram(before, base, labels, count));
            } else if self.has_kind(name, "counter") {
                let series = series_name(name, labels);
                changes.push(MetricChange {
                    series,
                    count,
                    mean: None,
                    p50_at_most: None,
                    p99_at_most: None,
                });
            }
        }
        changes
    }

    fn has_kind(&self, name: &str, kind: &str) -> bool {
        self.kinds.get(name).is_some_and(|found| found == kind)
    }

    fn value(&self, name: &str, labels: &str) -> f64 {
        self.values.get(&(name.to_owned(), labels.to_owned())).copied().unwrap_or(0.0)
    }

    fn increase(&self, before: &Self, name: &str, labels: &str) -> f64 {
        self.value(name, labels) - before.value(name, labels)
    }

    fn histogram(&self, before: &Self, base: &str, labels: &str, count: f64) -> MetricChange {
        let bucket = format!("{base}_bucket");
        let of_bucket = self.values.keys().filter(|(name, _)| *name == bucket);
        let mut buckets: Vec<(f64, f64)> = of_bucket
            .filter_map(|(name, all)| {
                let (bound, rest) = split_bucket_bound(all)?;
                (rest == labels).then(|| (bound, self.increase(before, name, all)))
            })
            .collect();
        buckets.sort_by(|one, other| one.0.total_cmp(&other.0));
        let at_most = |share: f64| {
            buckets.iter().find(|(_, increase)| *increase >= count * share).map(|(bound, _)| *bound)
        };
        MetricChange {
            series: series_name(base, labels),
            count,
            mean: Some(self.increase(before, &format!("{base}_sum"), labels) / count),
            // Omit the last bucket's bound, `+Inf`, because JSON cannot represent infinity.
            p50_at_most: at_most(0.5).filter(|bound| bound.is_finite()),
            p99_at_most: at_most(0.99).filter(|bound| bound.is_finite()),
        }
    }
}

fn series_name(name: &str, labels: &str) -> String {
    if labels.is_empty() { name.to_owned() } else { format!("{name}{{{labels}}}") }
}

/// Splits a histogram bucket's labels into the `le` bound and the rest. `le` must be the last label.
fn split_bucket_bound(labels: &str) -> Option<(f64, &str)> {
    let (rest, bound) = labels.rsplit_once("le=\"")?;
    let bound = bound.strip_suffix('"')?.parse().ok()?;
    Some((bound, rest.strip_suffix(',').unwrap_or(rest)))
}
