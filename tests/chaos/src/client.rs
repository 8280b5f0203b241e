//! A client of one node's API. It classifies answers by what they prove: after a failed request the outcome
//! is unknown, unless the node was not reached or says that nothing changed.

use std::time::Duration;

use fixtures::wait::saw;
use reqwest::{Method, RequestBuilder, StatusCode};
use serde_json::Value;

use crate::history::Answer;
use crate::node::Node;

const TIME_LIMIT: Duration = Duration::from_secs(6);

/// Sends requests to one node.
#[derive(Debug, Clone)]
pub struct Client {
    http: reqwest::Client,
    url: String,
    metrics: String,
    token: String,
}

impl Client {
    /// Creates a client of this node. The node need not be running.
    #[must_use]
    pub fn of(node: &Node) -> Self {
        let http = reqwest::Client::builder().pool_max_idle_per_host(0).timeout(TIME_LIMIT).build().unwrap();
        Self { http, url: node.url(), metrics: node.metrics(), token: node.token.clone() }
    }

    pub fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.http.request(method, format!("{}{path}", self.url)).bearer_auth(&self.token)
    }

    /// Creates a request that is authenticated by its signature, not by a token.
    pub fn webhook(&self, webhook: &crate::push::Webhook) -> RequestBuilder {
        webhook.request(&self.http, &self.url)
    }

    /// Sends a GET request. Returns `None` if there is no answer.
    pub async fn get(&self, path: &str) -> Option<(StatusCode, Value)> {
        let answer = self.request(Method::GET, path).send().await.ok()?;
        Some((answer.status(), answer.json().await.ok()?))
    }

    /// Sends a GET request. Returns `None` unless the status is 200.
    pub async fn found(&self, path: &str) -> Option<Value> {
        self.get(path).await.filter(|(status, _)| *status == StatusCode::OK).map(|(_, value)| value)
    }

    /// Returns all items of a list, page by page, or `None` if a page is not answered with 200. `filter` is
    /// empty or `&name=value`.
    pub async fn all(&self, path: &str, filter: &str) -> Option<Vec<Value>> {
        let mut items = Vec::new();
        let mut cursor = String::new();
        loop {
            let page = self.found(&format!("{path}?limit=500{filter}{cursor}")).await?;
            items.extend(page["items"].as_array()?.iter().cloned());
            match page["next"].as_str() {
                Some(next) => cursor = format!("&cursor={next}"),
                None => return Some(items),
            }
        }
    }

    /// Returns the bytes of a path, or `None` if the status is not 200 or the connection breaks.
    pub async fn bytes(&self, path: &str) -> Option<Vec<u8>> {
        let answer = self.request(Method::GET, path).send().await.ok()?;
        let is_ok = answer.status() == StatusCode::OK;
        answer.bytes().await.ok().filter(|_| is_ok).map(Vec::from)
    }

    /// Returns the node's assessment of the cluster's health, or `None` if there is no answer.
    pub async fn health(&self) -> Option<Value> {
        self.get("/v1/health").await.map(|(_, health)| health)
    }

    /// Returns the status of `/readyz`, or `None` if there is no answer.
    pub async fn readiness(&self) -> Option<StatusCode> {
        let answer = self.request(Method::GET, "/readyz").send().await.ok()?;
        let status = answer.status();
        saw(format_args!("/readyz at {}: {status} {}", self.url, answer.text().await.unwrap_or_default()));
        Some(status)
    }

    pub async fn metrics(&self) -> Option<String> {
        self.http.get(format!("http://{}/metrics", self.metrics)).send().await.ok()?.text().await.ok()
    }
}

/// Sends a request that changes something.
pub async fn change(request: RequestBuilder) -> Answer {
    let answer = match request.send().await {
        Ok(answer) => answer,
        Err(error) if error.is_connect() => return Answer::Refused("not reached".to_owned()),
        Err(error) => return Answer::Uncertain(format!("{error:?}")),
    };
    let status = answer.status();
    match answer.json::<Value>().await {
        Ok(body) => judge(status, &body),
        // The status says that it succeeded, but the id is missing.
        Err(error) => Answer::Uncertain(format!("{status}, {error:?}")),
    }
}

/// Classifies an answer. Pure.
fn judge(status: StatusCode, body: &Value) -> Answer {
    let id = ["id", "delivery", "cancelling"].into_iter().find_map(|name| body[name].as_str());
    let code = body["code"].as_str().unwrap_or_default();
    match (status.as_u16(), id) {
        (200..300, Some(id)) => Answer::Done(id.to_owned()),
        (200..300, None) => Answer::Done(String::new()),
        (_, _) if matches!(code, "outcome_unknown" | "internal" | "") => {
            Answer::Uncertain(format!("{status}, {body}"))
        }
        _ => Answer::Refused(code.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn answer_without_a_definite_outcome_is_unknown() {
        let of = |status: u16, body| judge(StatusCode::from_u16(status).expect("a status"), &body);
        assert_eq!(of(201, json!({ "id": "R" })), Answer::Done("R".to_owned()));
        assert_eq!(of(202, json!({ "delivery": "D", "duplicate": true })), Answer::Done("D".to_owned()));
        assert_eq!(of(503, json!({ "code": "unavailable" })), Answer::Refused("unavailable".to_owned()));
        assert_eq!(of(507, json!({ "code": "no_space" })), Answer::Refused("no_space".to_owned()));
        for (status, body) in [
            (503, json!({ "code": "outcome_unknown" })),
            (500, json!({ "code": "internal" })),
            (502, json!({})),
        ] {
            assert!(matches!(of(status, body), Answer::Uncertain(_)), "{status}");
        }
    }
}
