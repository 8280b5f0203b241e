//! Lets a request see what the cluster had acknowledged when it arrived (docs/adr/0099).

use warp::http::Method;

use crate::request::Request;
use crate::services::Api;

/// Marks the answer of a node that could not catch up.
pub const STALE_HEADER: &str = "troupe-stale";

impl Api {
    /// Catches up with the leader, if the request needs that. Sets `may_be_stale` if that fails. Call this once
    /// for a request from outside, before anything reads the state.
    pub async fn catch_up_for(&self, request: &mut Request) {
        let can_skip = match request.segments.as_slice() {
            [probe] if probe == "healthz" || probe == "readyz" => true,
            [root, _] if root == "assets" => true,
            // The leader checks a submit's token again, so only a refusal by this node could be wrong.
            [root, runs] if root == "v1" && runs == "runs" && request.method == Method::POST => {
                self.may_submit(request)
            }
            _ => false,
        };

        request.may_be_stale = !can_skip && !self.store.catch_up().await;
    }
}
