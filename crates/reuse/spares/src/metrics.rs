//! The metrics of spares and warm containers.

use metrics::{counter, gauge};

pub const PREPARED_READY: &str = "troupe_prepared_ready";
pub const PREPARED_REQUESTS: &str = "troupe_prepared_requests_total";

pub fn count_request(kind: &'static str, is_hit: bool) {
    counter!(PREPARED_REQUESTS, "kind" => kind, "result" => if is_hit { "hit" } else { "miss" }).increment(1);
}

pub fn set_ready(kind: &'static str, count: usize) {
    gauge!(PREPARED_READY, "kind" => kind).set(count as f64);
}
