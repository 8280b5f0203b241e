//! Makes changes through one peer, and looks for each on another as soon as it is acknowledged.

use std::collections::BTreeMap;

use reqwest::{Method, RequestBuilder, StatusCode};
use serde_json::{Value, json};

use crate::node::Node;
use crate::push::{SECRET, Webhook};

/// The header of an answer from a node that could not catch up.
pub const STALE_HEADER: &str = "troupe-stale";
const KINDS_OF_CHANGES: usize = 5;
const CLONE_URL: &str = "http://127.0.0.1:1/demo";

/// What the second peer has answered.
#[derive(Debug, Default)]
pub struct Tally {
    pub seen: usize,
    /// The answers that admit that they may be stale, as on a machine that stands still.
    pub marked_stale: usize,
    /// The other answers that lacked the change, by its kind.
    pub missed: BTreeMap<&'static str, usize>,
}

impl Tally {
    /// Checks that no answer lacked its change without saying so, and that few said so.
    pub fn assert_all_seen(&self) {
        assert!(self.missed.is_empty() && self.marked_stale * 10 <= self.seen, "{self:?}");
    }

    async fn look(
        &mut self,
        kind: &'static str,
        request: RequestBuilder,
        shows_change: impl Fn(StatusCode, &str) -> bool,
    ) {
        let answer = request.send().await.unwrap();
        if answer.headers().contains_key(STALE_HEADER) {
            self.marked_stale += 1;
        } else if shows_change(answer.status(), &answer.text().await.unwrap()) {
            self.seen += 1;
        } else {
            *self.missed.entry(kind).or_default() += 1;
        }
    }
}

/// Makes `tries` changes through `writer`, and looks for each on `reader`.
pub async fn try_changes(writer: &Node, reader: &Node, tries: usize) -> Tally {
    // The connections stay open, so that no handshake gives the reader time.
    let http = reqwest::Client::new();
    let read = |path: &str, token: &str| http.get(reader.url() + path).bearer_auth(token);
    let put = async |path: &str, body: Value| change(writer.request(Method::PUT, path).json(&body)).await;
    let remove = async |path: &str| change(writer.request(Method::DELETE, path)).await;
    let repo = |secret: &str| json!({ "clone_url": CLONE_URL, "webhook_secret": secret });
    let is_success = |status: StatusCode, _: &str| status.is_success();
    let mut tally = Tally::default();

    for round in 0..tries / KINDS_OF_CHANGES {
        let wanted = json!({ "name": format!("token-{round}"), "right": "submit" });
        let made = change(writer.request(Method::POST, "/v1/tokens").json(&wanted)).await;
        let token = made["token"].as_str().unwrap();
        // Submits take a shorter way than other requests, so they get every second turn.
        let use_token = || {
            if round % 2 == 0 {
                read("/v1/repos", token)
            } else {
                let job = json!({ "script": "true", "labels": ["no-such-node"] });
                http.post(reader.url() + "/v1/runs").bearer_auth(token).json(&job)
            }
        };
        tally.look("new token", use_token(), is_success).await;

        remove(&format!("/v1/tokens/{}", made["id"].as_str().unwrap())).await;
        tally.look("revoked token", use_token(), |status, _| status == StatusCode::UNAUTHORIZED).await;

        let new_repo = format!("/v1/repos/repo-{round}");
        put(&new_repo, repo(SECRET)).await;
        tally.look("new repository", read(&new_repo, &reader.token), is_success).await;
        remove(&new_repo).await;

        put("/v1/repos/demo", repo("the secret of another day")).await;
        let value = format!("value-{round}-end");
        put("/v1/repos/demo/variables/ROUND", json!({ "value": value })).await;
        let variables = read("/v1/repos/demo/variables", &reader.token);
        tally.look("changed variable", variables, |_, body| body.contains(&value)).await;

        put("/v1/repos/demo", repo(SECRET)).await;
        let webhook = Webhook::push(&"1".repeat(40), "the-only-push").request(&http, &reader.url());
        tally.look("new webhook secret", webhook, is_success).await;
    }
    tally
}

/// Sends a change that must succeed. Returns the answer, or null if it has no body.
async fn change(request: RequestBuilder) -> Value {
    let answer = request.send().await.unwrap();
    let status = answer.status();
    let body = answer.text().await.unwrap();
    assert!(status.is_success(), "{status}: {body}");
    serde_json::from_str(&body).unwrap_or_default()
}
