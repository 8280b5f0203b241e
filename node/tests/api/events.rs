//! The stream of changes, on one node. `tests/chaos` resumes it at other nodes.

use api::dto::names::EVENT_TYPES;
use reqwest::{Method, RequestBuilder, Response};
use serde_json::{Value, json};

use crate::openapi_support::Description;
use crate::support::Alone;

pub(super) struct Stream {
    response: Response,
    unread: Vec<u8>,
}

impl Stream {
    pub(super) async fn open(node: &Alone, query: &str) -> Self {
        Self::of(node.authorized(Method::GET, &format!("/v1/events?{query}"))).await
    }

    async fn of(request: RequestBuilder) -> Self {
        Self { response: request.send().await.unwrap().error_for_status().unwrap(), unread: Vec::new() }
    }

    /// None at the end of the stream.
    async fn frame(&mut self) -> Option<String> {
        loop {
            if let Some(end) = self.unread.windows(2).position(|two| two == b"\n\n") {
                return Some(String::from_utf8(self.unread.drain(..end + 2).collect()).unwrap());
            }
            self.unread.extend(self.response.chunk().await.unwrap()?);
        }
    }

    /// The events up to the next one of this type.
    pub(super) async fn until(&mut self, last: &str) -> Vec<Value> {
        let mut events = Vec::<Value>::new();
        while events.last().is_none_or(|event| event["type"] != last) {
            let frame = self.frame().await.unwrap();
            if let Some(data) = frame.lines().find_map(|line| line.strip_prefix("data:")) {
                let event: Value = serde_json::from_str(data).unwrap();
                let [kind, id] = ["type", "id"].map(|field| event[field].as_str().unwrap());
                assert_eq!(frame, format!("event:{kind}\ndata:{data}\nid:{id}\n\n"));
                events.push(event);
            }
        }
        events
    }
}

fn types(events: &[Value]) -> String {
    let all = events.iter().map(|event| event["type"].as_str().unwrap());
    all.filter(|kind| *kind != "job.steps").collect::<Vec<_>>().join(" ")
}

async fn submit(node: &Alone) -> String {
    let body = json!({ "script": "false", "cpu_millis": 100, "memory_mib": 16 });
    node.post("/v1/runs", body).await.1["id"].as_str().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn events_arrive_live_and_are_replayed_with_filters() {
    let node = Alone::with(|config| config.node.slots = 1).await;
    let mut live = Stream::open(&node, "types=run,job.*").await;
    assert_eq!(live.response.headers()["x-accel-buffering"], "no");
    let start = live.frame().await.unwrap().trim().strip_prefix("id:").unwrap().to_owned();
    submit(&node).await;
    let first = live.until("run.finished").await;
    assert_eq!(
        types(&first),
        "run.created job.waiting job.queued job.placed job.running job.finished run.finished"
    );
    assert_eq!(first.last().unwrap()["outcome"], "failed");
    let run = submit(&node).await;
    let second = live.until("run.finished").await;
    node.post("/v1/nodes/alone/drain", json!({ "drain": true })).await;

    let replay = async |filter: &str, last| {
        Stream::open(&node, &format!("after={start}&{filter}")).await.until(last).await
    };
    assert_eq!(replay("types=run,job", "run.finished").await, first);
    assert_eq!(replay(&format!("run={run}"), "run.finished").await, second);
    let of_node = replay("node=alone&types=run,job.queued,job.finished,node.drain", "node.drain").await;
    assert_eq!(types(&of_node), "job.finished job.finished node.drain");
    assert!(of_node[2]["drain"] == true && of_node[2]["node_name"] == "alone");
    let resumed = node.authorized(Method::GET, "/v1/events?types=run,job&after=0-0");
    let resumed = resumed.header("last-event-id", second[0]["id"].as_str().unwrap());
    assert_eq!(Stream::of(resumed).await.until("run.finished").await, second[1..]);

    let schema = json!({ "items": { "$ref": "#/components/schemas/EventView" } });
    Description::of(&node).await.check("events", &schema, &[first, of_node].concat().into());
    for (query, status) in [("types=run.done", 400), ("after=7", 400), ("repo=none", 404), ("node=none", 404)]
    {
        assert_eq!(node.get(&format!("/v1/events?{query}")).await.0, status, "{query}");
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_continues_after_a_foreign_id_and_ends_with_its_token() {
    let node = Alone::start().await;
    let (_, made) = node.post("/v1/tokens", json!({ "name": "watcher", "right": "read" })).await;
    let request = node.http.get(node.url("/v1/events?types=run&after=999999-0"));
    let mut stream = Stream::of(request.bearer_auth(made["token"].as_str().unwrap())).await;
    submit(&node).await;
    assert_eq!(types(&stream.until("run.created").await), "gap run.created");
    node.delete(&format!("/v1/tokens/{}", made["id"].as_str().unwrap())).await;
    submit(&node).await;
    while let Some(frame) = stream.frame().await {
        assert!(frame.starts_with("id:"), "{frame}");
    }
    node.stop().await;
}

#[test]
fn every_type_is_documented() {
    for kind in EVENT_TYPES {
        assert!(include_str!("../../../docs/reference/events.md").contains(&format!("`{kind}`")), "{kind}");
    }
}
