//! Stores what is switched for a repository: polling, its workflows, and the repository itself.

use reqwest::Method;
use serde_json::{Value, json};

use super::{Fill, SECRET, TOKEN};

impl Fill {
    pub(super) async fn switches(&self, round: u32) {
        let put = async |path: &str, body: Value| self.change(Method::PUT, path, &body).await;
        let repo = format!("retired-{round}");
        let polled = json!({ "clone_url": self.project.git.url(), "webhook_secret": SECRET, "token": TOKEN,
            "poll_seconds": 86_400 });
        put(&format!("/v1/repos/{repo}"), polled).await;
        self.ended(&self.dispatch_in(&repo, "shipped").await, "succeeded").await;
        let switch = format!("/v1/switches/{repo}");
        put(&switch, json!({ "enabled": false, "workflow": "shipped.yml" })).await;
        put(&switch, json!({ "enabled": false })).await;
    }
}
