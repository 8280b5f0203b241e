//! Webhooks for pushes and pull requests to the demo repository, as a forge sends them.

use fixtures::GitServer;
use hmac::{Hmac, KeyInit, Mac};
use reqwest::{Method, RequestBuilder, Response, StatusCode};
use serde_json::{Value, json};
use sha2::Sha256;

use crate::cluster::Cluster;
use crate::node::Node;
use crate::until;

pub(crate) const SECRET: &str = "the secret of a demo";

/// A webhook that can be posted to any node, repeatedly.
#[derive(Debug, Clone)]
pub struct Webhook {
    event: &'static str,
    delivery: String,
    body: String,
}

impl Webhook {
    /// A push of `commit` to `main`, with the forge's delivery id.
    #[must_use]
    pub fn push(commit: &str, delivery: &str) -> Self {
        Self::titled(commit, "main", "a push", delivery)
    }

    /// A push of `commit` to a branch, with the first line of its message.
    #[must_use]
    pub fn titled(commit: &str, branch: &str, title: &str, delivery: &str) -> Self {
        let body = json!({
            "ref": format!("refs/heads/{branch}"),
            "before": "0000000000000000000000000000000000000000",
            "after": commit,
            "repository": { "full_name": "demo" },
            "sender": { "login": "demo" },
            "head_commit": { "id": commit, "message": title },
        });
        Self { event: "push", delivery: delivery.to_owned(), body: body.to_string() }
    }

    /// A pull request for `commit` on `branch` of a fork. Its target is `main`, which is at commit `base`.
    #[must_use]
    pub fn pull_request(number: u32, (commit, branch): (&str, &str), base: &str, delivery: &str) -> Self {
        let repository = |name: &str| json!({ "full_name": name, "default_branch": "main" });
        let body = json!({
            "action": "opened", "number": number, "repository": repository("demo"), "sender": { "login": "eve" },
            "pull_request": { "number": number, "title": "Please", "user": { "login": "eve" }, "merged": false,
                "head": { "ref": branch, "sha": commit, "repo": repository("eve/demo") },
                "base": { "ref": "main", "sha": base, "repo": repository("demo") } },
        });
        Self { event: "pull_request", delivery: delivery.to_owned(), body: body.to_string() }
    }

    pub async fn post(&self, node: &Node) -> reqwest::Result<Response> {
        self.request(&reqwest::Client::new(), &node.url()).send().await
    }

    /// Creates the request for the node at `url`.
    pub fn request(&self, http: &reqwest::Client, url: &str) -> RequestBuilder {
        let mut mac = Hmac::<Sha256>::new_from_slice(SECRET.as_bytes()).unwrap();
        mac.update(self.body.as_bytes());
        let signature = hex::encode(mac.finalize().into_bytes());
        // No token: the signature authenticates the request.
        http.post(format!("{url}/v1/hooks/demo"))
            .header("content-type", "application/json")
            .header("x-github-event", self.event)
            .header("x-github-delivery", &self.delivery)
            .header("x-hub-signature-256", format!("sha256={signature}"))
            .body(self.body.clone())
    }

    /// Posts the webhook, which must be accepted, and returns the delivery's id.
    pub async fn accepted(&self, node: &Node) -> String {
        let answer = self.post(node).await.unwrap();
        assert_eq!(answer.status(), StatusCode::ACCEPTED);
        let answer: Value = answer.json().await.unwrap();
        answer["delivery"].as_str().expect("a delivery").to_owned()
    }
}

/// Registers the server's repository and waits until every node knows it.
pub async fn register(cluster: &Cluster, server: &GitServer) {
    register_url(cluster, &server.url()).await;
}

/// Like [`register`], for a server that the nodes reach at this URL.
pub async fn register_url(cluster: &Cluster, url: &str) {
    let body = json!({ "clone_url": url, "webhook_secret": SECRET });
    until("the repository is registered", async || {
        let request = cluster.nodes[0].request(Method::PUT, "/v1/repos/demo").json(&body);
        let status = request.send().await.unwrap().status();
        // A busy machine may cause an election.
        assert!(status.is_success() || status == StatusCode::SERVICE_UNAVAILABLE, "{status}");
        status.is_success().then_some(())
    })
    .await;
    for node in &cluster.nodes {
        node.get("/v1/repos/demo").await;
    }
}

/// Waits until a delivery has become a run, and returns the run's id.
pub async fn run_of(node: &Node, delivery: &str) -> String {
    until(format!("delivery {delivery} has become a run"), async || {
        let seen = node.try_get(&format!("/v1/deliveries/{delivery}")).await?;
        Some(seen["runs"].get(0)?.as_str()?.to_owned())
    })
    .await
}
