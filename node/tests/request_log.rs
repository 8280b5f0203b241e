//! Request ids in answers and in the log, and the access log.

use fixtures::wait::until;
use serde_json::Value;
use testbed::addresses::Network;
use testbed::cluster::{Cluster, Plan};

use crate::support::{Alone, TROUPE};

const ID_HEADER: &str = "x-request-id";

/// A node in a process of its own, because a process has only one log.
struct LoggingNode {
    cluster: Cluster,
    url: String,
    http: reqwest::Client,
}

impl LoggingNode {
    /// `log` is the content of the configuration's table of that name.
    async fn start(log: &str) -> Self {
        Self::with_http(log, "").await
    }

    /// `http` has further keys of that table, each after a comma.
    async fn with_http(log: &str, http: &str) -> Self {
        let plan = Plan {
            http: http.to_owned(),
            has_secrets_key: false,
            more: format!("log = {{ {log} }}"),
            ..Plan::single("one", TROUPE)
        };
        let mut cluster =
            Cluster::create_stopped(&plan, tempfile::tempdir().unwrap(), Network::unique()).await;
        cluster.start_all();
        let node = Self { url: cluster.nodes[0].url(), cluster, http: reqwest::Client::new() };
        until("the node serves", async || node.http.get(format!("{}/healthz", node.url)).send().await.ok())
            .await;
        node
    }

    async fn get(&self, path: &str, id: &str) {
        self.http.get(format!("{}{path}", self.url)).header(ID_HEADER, id).send().await.unwrap();
    }

    /// Returns the request's line in the access log, which a thread writes a moment after the answer.
    async fn get_logged(&self, path: &str, id: &str) -> String {
        self.get(path, id).await;
        until("the node logs the request", async || {
            self.lines_with("answered a request").into_iter().find(|line| line.contains(id))
        })
        .await
    }

    /// Sends a wrong token until it is refused, and returns the line that the API logs about that.
    async fn refusal_line(&self, id: &str) -> String {
        until("the node logs a refusal", async || {
            let request = self.http.get(format!("{}/v1/runs", self.url)).bearer_auth("wrong");
            request.header(ID_HEADER, id).send().await.unwrap();
            self.lines_with("without a valid token").pop()
        })
        .await
    }

    fn log(&self) -> String {
        self.cluster.nodes[0].log()
    }

    fn lines_with(&self, part: &str) -> Vec<String> {
        self.log().lines().filter(|line| line.contains(part)).map(str::to_owned).collect()
    }
}

async fn answered_id(node: &Alone, path: &str, sent: Option<&str>) -> String {
    let mut request = node.http.get(node.url(path));
    if let Some(id) = sent {
        request = request.header(ID_HEADER, id);
    }
    request.send().await.unwrap().headers()[ID_HEADER].to_str().unwrap().to_owned()
}

#[tokio::test]
async fn every_answer_has_a_request_id_of_its_own() {
    let node = Alone::start().await;
    let mut ids = std::collections::BTreeSet::new();
    for path in ["/healthz", "/healthz", "/v1/runs", "/v1/nothing", "/%ff", "/sign-in", "/assets/none"] {
        let id = answered_id(&node, path, None).await;
        assert!(!id.is_empty() && ids.insert(id), "{path}");
    }
    node.stop().await;
}

#[tokio::test]
async fn request_id_of_the_client_is_kept_only_if_it_is_safe_to_log() {
    let node = Alone::start().await;
    for id in ["a", "3f2b8c1e-0d4a-4c6e-9b7f-5a1d2e3c4b5a", "proxy_1:42.7", &"x".repeat(128)] {
        assert_eq!(answered_id(&node, "/healthz", Some(id)).await, id);
    }
    for id in ["", "two words", "a\"b", "a\tb", "status=200", &"x".repeat(129)] {
        let answered = answered_id(&node, "/healthz", Some(id)).await;
        assert!(answered.len() == 16 && answered.bytes().all(|byte| byte.is_ascii_hexdigit()), "{id:?}");
    }
    node.stop().await;
}

#[tokio::test]
async fn access_log_has_one_line_per_request_without_secrets_even_at_level_warn() {
    let node = LoggingNode::start("access = true, format = 'json', level = 'warn'").await;
    node.get_logged("/v1/nothing?token=hunter2", "first").await;
    node.get_logged("/sign-in/hunter2", "second").await;
    node.get_logged("/v1/tokens/hunter2", "third").await;
    let entry = |id: &str| {
        let lines = node.lines_with(r#""target":"access""#);
        let entries = lines.iter().map(|line| serde_json::from_str::<Value>(line).unwrap()["fields"].take());
        let entries: Vec<_> = entries.filter(|fields| fields["request_id"] == id).collect();
        assert_eq!(entries.len(), 1, "{lines:?}");
        entries[0].clone()
    };
    let first = entry("first");
    assert!(first["method"] == "GET" && first["path"] == "/v1/nothing", "{first}");
    assert!(first["status"].as_u64().unwrap() >= 400 && first["duration_ms"].is_f64(), "{first}");
    assert!(first["peer"].as_str().unwrap().parse::<std::net::SocketAddr>().is_ok(), "{first}");
    assert_eq!(entry("second")["path"], "/sign-in/***");
    assert_eq!(entry("third")["path"], "/v1/tokens/***");
    assert!(!node.log().contains("hunter2"), "{}", node.log());
}

#[tokio::test]
async fn access_log_masks_secrets_below_a_path_prefix() {
    let node = LoggingNode::with_http("access = true", ", public_url = 'http://127.0.0.1/ci'").await;
    for (id, path, masked) in [
        ("first", "/ci/sign-in/hunter2", "/ci/sign-in/***"),
        ("second", "/ci/view/hunter2/index.html", "/ci/view/***"),
        ("third", "/ci/v1/tokens/hunter2", "/ci/v1/tokens/***"),
        ("fourth", "/view/hunter2/index.html", "/view/***"),
    ] {
        let line = node.get_logged(path, id).await;
        assert!(line.contains(masked), "{line}");
    }
    assert!(!node.log().contains("hunter2"), "{}", node.log());
}

#[tokio::test]
async fn access_log_is_off_by_default() {
    let node = LoggingNode::start("").await;
    node.get("/healthz", "first").await;
    // Lines keep their order, so that of the first request would be written by now.
    node.refusal_line("second").await;
    assert_eq!(node.lines_with("answered a request"), [""; 0]);
}

/// The span must exist although its own target is at warn.
const ONLY_API: &str = "level = 'warn,api=info'";

#[tokio::test]
async fn text_lines_of_a_request_carry_its_id() {
    let line = LoggingNode::start(ONLY_API).await.refusal_line("first").await;
    assert!(line.contains("request{request_id=first}"), "{line}");
}

#[tokio::test]
async fn json_lines_of_a_request_carry_its_id_and_keep_their_keys() {
    let line = LoggingNode::start(&format!("{ONLY_API}, format = 'json'")).await.refusal_line("second").await;
    let line: Value = serde_json::from_str(&line).unwrap();
    assert_eq!(line["span"]["request_id"], "second");
    assert!(["timestamp", "level", "target"].iter().all(|key| line[key].is_string()), "{line}");
    assert!(line["fields"]["message"].is_string(), "{line}");
}
