//! Sets up the logs and metrics of the process, and serves metrics on their own listener.
//!
//! Describes the metrics of this crate. Must not depend on the metrics of other crates.

use std::io::IsTerminal as _;
use std::time::{Duration, SystemTime};

use metrics::{counter, describe_counter, describe_gauge, describe_histogram, gauge};
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tracing_subscriber::EnvFilter;
use warp::Filter;

use crate::config;

/// HTTP requests by class of status.
pub const HTTP_REQUESTS: &str = "troupe_http_requests_total";
/// Seconds until the headers of an HTTP response are ready.
pub const HTTP_SECONDS: &str = "troupe_http_request_duration_seconds";
/// HTTP connections refused because of the connection limits.
pub const HTTP_REFUSED: &str = "troupe_http_connections_refused_total";
/// Always 1. The labels say which build runs: `version` and `commit`.
pub const BUILD_INFO: &str = "troupe_build_info";
pub const WEBHOOKS: &str = "troupe_webhooks_total";
pub const LINKS: &str = "troupe_links_total";
/// When this node's certificate or that of its CA expires, whichever comes first, in seconds since 1970.
pub const CERTIFICATE_EXPIRY: &str = "troupe_certificate_expiry_timestamp_seconds";
pub const CA_EXPIRY: &str = "troupe_ca_expiry_timestamp_seconds";

/// In seconds: from a sync on a fast disk to a whole job.
const BUCKETS: [f64; 22] = [
    0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0, 30.0,
    60.0, 180.0, 600.0, 1800.0, 3600.0, 21600.0,
];
/// Suffix of histograms that count things instead of measuring time.
const COUNT_SUFFIX: &str = "_entries";
const COUNT_BUCKETS: [f64; 11] = [1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0, 1024.0];

/// Why telemetry cannot be set up.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("invalid log.level {level:?}: {why}")]
    Level { level: String, why: String },
    /// Telemetry was already set up in this process.
    #[error("telemetry is already set up: {why}")]
    Twice { why: String },
}

/// Starts logging to stderr.
pub fn log(log: &config::Log) -> Result<(), Error> {
    let level = |why: tracing_subscriber::filter::ParseError| Error::Level {
        level: log.level.clone(),
        why: why.to_string(),
    };
    // At info, openraft logs each step of an election and dumps its state, and ractor identifies actors only
    // by number, so both are limited to warnings unless log.level names them. Below info, ractor_cluster logs
    // whole payloads, so log.level cannot lower its level. If a member is unreachable, openraft warns several
    // times a second; raft-store logs it once.
    let filter = format!(
        "openraft=warn,openraft::core::heartbeat=error,openraft::replication=error,openraft::engine::handler=error,\
         ractor=warn,{},ractor_cluster=warn",
        log.level
    );
    let filter = EnvFilter::try_new(filter).map_err(level)?;
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).with_ansi(
        std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty()),
    );
    let started = match log.format {
        config::LogFormat::Text => builder.try_init(),
        config::LogFormat::Json => builder.json().try_init(),
    };
    started.map_err(|why| Error::Twice { why: why.to_string() })
}

/// Starts collecting metrics.
pub fn metrics() -> Result<PrometheusHandle, Error> {
    let twice = |why: metrics_exporter_prometheus::BuildError| Error::Twice { why: why.to_string() };
    let handle = PrometheusBuilder::new()
        .set_buckets(&BUCKETS)
        .and_then(|b| b.set_buckets_for_metric(Matcher::Suffix(COUNT_SUFFIX.to_owned()), &COUNT_BUCKETS))
        .and_then(PrometheusBuilder::install_recorder)
        .map_err(twice)?;
    describe();
    start_counters();
    gauge!(BUILD_INFO, "version" => env!("CARGO_PKG_VERSION"), "commit" => env!("TROUPE_COMMIT")).set(1.0);
    Ok(handle)
}

/// Exports this crate's counters at 0, so that monitoring sees the first event as an increase.
fn start_counters() {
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

/// Describes all metrics of a node to the recorder.
pub fn describe() {
    describe_counter!(HTTP_REQUESTS, "HTTP requests by class of status.");
    describe_histogram!(HTTP_SECONDS, "Seconds until the headers of an HTTP response are ready.");
    describe_counter!(HTTP_REFUSED, "HTTP connections refused because of the connection limits.");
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
    crate::health::describe_metrics();
    raft_store::describe_metrics();
    actors::metrics::describe();
    copies::metrics::describe();
    metrics_process::Collector::default().describe();
}

/// All metrics in Prometheus' text format.
#[must_use]
pub fn render(handle: &PrometheusHandle) -> String {
    metrics_process::Collector::default().collect();
    handle.render()
}

/// Records the connections to the cluster port by outcome, and when this node's certificates expire. The
/// crate links counts them itself and does not depend on metrics.
pub fn record_links(links: &links::Counters, expiry: links::Expiry) {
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

/// Serves `/metrics` until `shutdown`; calls `collect` before each answer.
pub async fn serve(
    listener: TcpListener,
    handle: PrometheusHandle,
    collect: impl Fn() + Clone + Send + Sync + 'static,
    shutdown: CancellationToken,
) {
    let upkeep = {
        let (handle, shutdown) = (handle.clone(), shutdown.clone());
        async move {
            while tokio::time::timeout(Duration::from_secs(5), shutdown.cancelled()).await.is_err() {
                handle.run_upkeep();
            }
        }
    };
    let route = warp::path!("metrics").and(warp::get()).map(move || {
        collect();
        let text = render(&handle);
        warp::reply::with_header(text, "content-type", "text/plain; version=0.0.4; charset=utf-8")
    });
    let served = warp::serve(route).incoming(listener).graceful(shutdown.cancelled_owned()).run();
    tokio::join!(upkeep, served);
}
