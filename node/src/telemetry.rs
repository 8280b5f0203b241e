//! Sets up the Prometheus recorder, describes this crate's metrics, and renders all metrics.

use std::time::{Duration, SystemTime};

use api::WEBHOOKS;
use common::error::Cause;
use metrics::{counter, describe_counter, describe_gauge, describe_histogram, gauge};
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};

/// Counts HTTP requests by status class, such as `2xx`.
pub const HTTP_REQUESTS: &str = "troupe_http_requests_total";
/// Seconds until the headers of an HTTP response are ready.
pub const HTTP_SECONDS: &str = "troupe_http_request_duration_seconds";
/// HTTP connections refused or closed because of the connection limits.
pub const HTTP_REFUSED: &str = "troupe_http_connections_refused_total";
const DROPPED_LOG_LINES: &str = "troupe_log_dropped_lines_total";
/// A gauge that is always 1. Its `version` and `commit` labels identify the running build.
pub const BUILD_INFO: &str = "troupe_build_info";
pub const LINKS: &str = "troupe_links_total";
/// The earlier of the expiry times of the node's certificate and its CA's certificate, in Unix seconds.
pub const CERTIFICATE_EXPIRY: &str = "troupe_certificate_expiry_timestamp_seconds";
pub const CA_EXPIRY: &str = "troupe_ca_expiry_timestamp_seconds";

/// Histogram buckets in seconds. They range from an fsync on a fast disk to a long job.
const BUCKETS: [f64; 22] = [
    0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0, 30.0,
    60.0, 180.0, 600.0, 1800.0, 3600.0, 21600.0,
];
/// Histograms with this name suffix hold counts instead of durations, and use `COUNT_BUCKETS`.
const COUNT_SUFFIX: &str = "_entries";
const COUNT_BUCKETS: [f64; 11] = [1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0, 1024.0];

/// An error in setting up logging or metrics.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("invalid log.level {level:?}: {source}")]
    InvalidLevel { level: String, source: tracing_subscriber::filter::ParseError },
    #[error("telemetry is already set up: {source}")]
    AlreadySetUp { source: Cause },
    #[error("cannot start the thread that writes the log: {source}")]
    LogThread { source: std::io::Error },
}

/// Installs the global Prometheus recorder. Fails if a recorder is already installed.
pub fn start_metrics() -> Result<PrometheusHandle, Error> {
    let already_set_up =
        |error: metrics_exporter_prometheus::BuildError| Error::AlreadySetUp { source: error.into() };
    let handle = PrometheusBuilder::new()
        .set_buckets(&BUCKETS)
        .and_then(|b| b.set_buckets_for_metric(Matcher::Suffix(COUNT_SUFFIX.to_owned()), &COUNT_BUCKETS))
        .and_then(PrometheusBuilder::install_recorder)
        .map_err(already_set_up)?;
    describe();
    zero_counters();
    gauge!(BUILD_INFO, "version" => env!("CARGO_PKG_VERSION"), "commit" => client::COMMIT).set(1.0);
    Ok(handle)
}

/// Exports this crate's counters at 0, so that monitoring sees the first event as an increase.
fn zero_counters() {
    crate::backups::zero_counters();
    crate::trace_export::zero_counters();
    counter!(HTTP_REFUSED).increment(0);
    for class in ["2xx", "3xx", "4xx", "5xx"] {
        counter!(HTTP_REQUESTS, "class" => class).increment(0);
    }
    for outcome in ["no_room", "rejected", "sealed"] {
        counter!(WEBHOOKS, "forge" => "unknown", "outcome" => outcome).increment(0);
    }
    let outcomes = [
        "accepted",
        "duplicate",
        "no_run",
        "no_space",
        "queue_full",
        "refused",
        "unavailable",
        "wrong_repository",
    ];
    for forge in forge::Forge::ALL {
        for outcome in outcomes {
            counter!(WEBHOOKS, "forge" => forge.as_str(), "outcome" => outcome).increment(0);
        }
    }
}

/// Registers the help texts of all of a node's metrics.
pub fn describe() {
    describe_counter!(HTTP_REQUESTS, "HTTP requests by class of status.");
    describe_histogram!(HTTP_SECONDS, "Seconds until the headers of an HTTP response are ready.");
    describe_counter!(HTTP_REFUSED, "HTTP connections refused or closed because of the connection limits.");
    describe_counter!(
        DROPPED_LOG_LINES,
        "Lines of the node's log that were dropped, because stderr did not take them."
    );
    describe_gauge!(BUILD_INFO, "Always 1; the labels say which build runs: version and commit.");
    describe_counter!(WEBHOOKS, "Webhooks by forge and outcome.");
    describe_counter!(LINKS, "Connections from other nodes by outcome.");
    describe_gauge!(
        CERTIFICATE_EXPIRY,
        "When this node's certificate or that of its CA expires, whichever comes first, in seconds since 1970."
    );
    describe_gauge!(
        CA_EXPIRY,
        "When the first certificate in this node's cluster.ca expires, in seconds since 1970."
    );
    api::health::describe_metrics();
    crate::backups::describe_metrics();
    crate::task_host::describe_metrics();
    crate::trace_export::describe_metrics();
    raft_store::describe_metrics();
    actors::metrics::describe();
    replication::metrics::describe();
    metrics_process::Collector::default().describe();
}

/// Collects the process metrics and renders all metrics in the Prometheus text format.
#[must_use]
pub fn render(handle: &PrometheusHandle) -> String {
    metrics_process::Collector::default().collect();
    counter!(DROPPED_LOG_LINES).absolute(crate::log_queue::dropped_lines());
    handle.render()
}

/// Records the cluster port's connection counts and the certificates' expiry times. `transport` keeps its own
/// counters, so that it does not have to depend on the `metrics` crate.
pub fn record_links(links: &transport::Counters, expiry: transport::Expiry) {
    for (name, time) in [(CERTIFICATE_EXPIRY, expiry.earliest()), (CA_EXPIRY, expiry.ca)] {
        gauge!(name).set(time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default());
    }
    let outcomes = [
        ("accepted", links.accepted),
        ("refused", links.refused),
        ("timed_out", links.timed_out),
        ("over_limit", links.over_limit),
        ("too_many_links", links.too_many_links),
        ("strangers", links.strangers),
        ("strangers_over_limit", links.strangers_over_limit),
    ];
    for (outcome, count) in outcomes {
        counter!(LINKS, "outcome" => outcome).absolute(count);
    }
}

/// Keeps the histograms small while nobody scrapes them, until the future is dropped.
pub(crate) async fn run_upkeep(handle: PrometheusHandle) {
    loop {
        tokio::time::sleep(Duration::from_secs(5)).await;
        handle.run_upkeep();
    }
}
