//! What the metrics port answers.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use warp::http::{HeaderMap, StatusCode};
use warp::reply::Response;
use warp::{Filter as _, Reply as _};

use super::protocols::{RequestService, Site};
use crate::config;

/// Enough for many monitors, and few among the files that a node reserves for itself.
const MAX_CONNECTIONS: usize = 64;
const MAX_CONNECTIONS_PER_ADDRESS: usize = 32;

/// Answers `GET /metrics`, and nothing else.
#[derive(Clone)]
pub struct MetricsPage {
    pub render: Arc<dyn Fn() -> String + Send + Sync>,
    pub body_timeout: Duration,
}

impl MetricsPage {
    /// Returns the HTTP port's time limits, with the metrics port's limits of connections.
    pub fn limits(http: &config::Http) -> config::Http {
        config::Http {
            max_connections: MAX_CONNECTIONS,
            max_connections_per_address: MAX_CONNECTIONS_PER_ADDRESS,
            ..http.clone()
        }
    }
}

impl Site for MetricsPage {
    fn service(self, _: SocketAddr) -> impl RequestService {
        let route = warp::path!("metrics").and(warp::get()).map(move || {
            let text = (self.render)();
            warp::reply::with_header(text, "content-type", "text/plain; version=0.0.4; charset=utf-8")
        });
        warp::service(route)
    }

    fn body_timeout(&self) -> Duration {
        self.body_timeout
    }

    fn refuse_over_limit(&self, _: &HeaderMap) -> Response {
        let why = "too many requests are open on the metrics port; try again later\n";
        warp::reply::with_status(why, StatusCode::SERVICE_UNAVAILABLE).into_response()
    }
}
