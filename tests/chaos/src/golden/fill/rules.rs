//! Stores what decides how jobs are treated: options, allow-lists, flaky tests, and the order of runs.

use reqwest::Method;
use serde_json::{Value, json};

use super::{Fill, SECRET, TOKEN, say, text};

impl Fill {
    pub(super) async fn rules(&self, round: u32) {
        say("creating options, allow-lists and flaky tests");
        let post = async |path: &str, body: Value| self.change(Method::POST, path, &body).await;

        let repo = format!("tuned-{round}");
        let source = json!({ "clone_url": self.project.git.url(), "webhook_secret": SECRET, "token": TOKEN });
        self.change(Method::PUT, &format!("/v1/repos/{repo}"), &source).await;

        // A test is known to be flaky once it has failed and passed at one commit.
        let failed = self.dispatch_in(&repo, "flaky").await;
        self.ended(&failed, "failed").await;
        let rerun = post(&format!("/v1/runs/{failed}/rerun"), json!({})).await;
        self.ended(&text(&rerun["id"]), "succeeded").await;

        let options = json!({ "retry_flaky": true, "cancel_replaced": true, "reuse_setup": false });
        self.change(Method::PUT, &format!("/v1/options/{repo}"), &options).await;

        let lists = format!("/v1/network/lists/{repo}");
        post(&lists, json!({ "add": ["*.example.com", "192.0.2.0/24"], "mode": "warn" })).await;
        post(&format!("{lists}?environment=production"), json!({ "add": ["shop.example.com:443"] })).await;
        post(&format!("{lists}?outsiders=true"), json!({ "add": ["10.0.0.7"] })).await;

        let urgent = self.submit(&json!({ "script": "true", "labels": ["later"], "name": "urgent" })).await;
        post(&format!("/v1/runs/{urgent}/prioritize"), json!({})).await;
    }
}
