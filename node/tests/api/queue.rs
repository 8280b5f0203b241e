//! The queue's policy, its order, and explanations. Answers are checked against the API description.

use serde_json::{Value, json};

use crate::openapi_support::Description;
use crate::support::Alone;

const POLICY: &str = "/v1/queue/policy";

#[tokio::test(flavor = "multi_thread")]
async fn invalid_policies_and_requirements_are_refused_by_name() {
    let node = Alone::start().await;
    let policy = json!({ "aging_seconds": 5, "preemptions_per_hour": 1, "cluster": { "open_jobs": 9 } });
    assert_eq!(node.put(POLICY, policy.clone()).await.1, json!({ "warnings": [] }));
    for (body, expected) in [
        (json!([]), "expected a JSON object"),
        (json!({ "ad_hoc": { "wieght": 1 } }), "unknown field `wieght`, expected one of `weight`"),
        (json!({ "cluster": { "weight": 1 } }), "unknown field `weight`"),
        (json!({ "repos": { "a/b": { "weight": 0 } } }), "repos.\"a/b\".weight is 0"),
        (json!({ "repos": { "a/*": {} } }), "only the repos of a group can have patterns"),
        (json!({ "labels": { "a b": {} } }), "invalid label \"a b\""),
        (json!({ "pools": { "a": { "strategy": "binpack" } } }), "expected `spread` or `pack`"),
    ] {
        let (status, problem) = node.put(POLICY, body).await;
        assert!(status == 400 && problem["detail"].as_str().unwrap().contains(expected), "{problem}");
    }
    assert_eq!(node.get(POLICY).await.1, policy);
    for (field, value) in [
        ("require", json!("arch = arm64")),
        ("prefer", json!(vec!["ssd"; 9])),
        ("tolerate", json!(["a b"])),
        ("devices", json!({ "gpu": 0 })),
    ] {
        for path in ["/v1/runs", "/v1/queue/plan"] {
            let (status, problem) = node.post(path, json!({ "script": "true", field: value })).await;
            assert!(status == 400 && problem["field"] == field, "{path}: {problem}");
        }
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn queue_why_and_plan_agree_on_order_and_limits() {
    let node = Alone::with(|config| config.node.slots = 1).await;
    node.until_available().await;
    let description = Description::of(&node).await;
    let call = async |method, path: &str, body| description.call(&node, method, path, body).await.body;
    let why = async |run: &str| call("GET", &format!("/v1/jobs/{run}.0/why"), None).await;
    node.add_repo("acme/web").await;
    let policy = json!({
        "aging_seconds": 600, "preemptions_per_hour": 0,
        "ad_hoc": { "weight": 3, "jobs_at_once": 0, "open_jobs": 2 },
        "groups": { "acme": { "repos": ["acme/*", "acne/*"] } },
        "labels": { "linux": { "starts_per_minute": 5 }, "Linux": {} },
        "pools": { "default": { "strategy": "pack" } },
    });
    let warnings = json!([
        "groups.acme.repos: no repository matches \"acne/*\"",
        "labels: no node has the label \"Linux\"",
        "ad_hoc.jobs_at_once is 0, which allows no job; for no limit, leave it out",
    ]);
    assert_eq!(call("PUT", POLICY, Some(policy.clone())).await["warnings"], warnings);
    assert_eq!(call("GET", POLICY, None).await, policy);

    let submit = async |body| call("POST", "/v1/runs", Some(body)).await["id"].as_str().unwrap().to_owned();
    let plain = submit(json!({ "script": "true", "image": "alpine" })).await;
    let urgent = submit(json!({ "script": "true", "priority": 90, "require": "zone == a" })).await;
    let first = why(&urgent).await;
    let second = why(&plain).await;
    let alone = json!({ "count": 1, "names": ["alone"] });
    let rejected =
        json!([{ "code": "expression", "reason": "it does not match `zone == a`", "nodes": alone }]);
    assert_eq!(pick(&first, "code queue/position queue/rejected"), json!(["expression", 1, rejected]));
    let due = first["job"]["queued_at"].as_u64().unwrap() + 6_000_000;
    assert_eq!(pick(&first["queue"], "wait_bound_seconds due_at share/weight"), json!([6000, due, 3]));
    assert_eq!(pick(&second, "code queue/position queue/fitting"), json!(["limit", 2, alone]));
    assert!(node.store().state().jobs.iter().any(|(_, job)| job.image.is_some()));

    let job = || Some(json!({ "script": "true", "priority": 50 }));
    let refusal = call("POST", "/v1/runs", job()).await;
    assert_eq!(refusal["code"], "queue_full");
    let plan = call("POST", "/v1/queue/plan", job()).await;
    assert_eq!(pick(&plan, "refusal code queue/position"), json!([refusal["detail"], "limit", 2]));
    let plan = call("POST", "/v1/queue/plan?repo=acme/web", job()).await;
    assert_eq!(
        pick(&plan, "refusal code queue/position queue/share/name"),
        json!([null, "ready", 1, "acme"])
    );
    assert_eq!(call("POST", "/v1/queue/plan?repo=other", job()).await["code"], "not_found");

    let queue = call("GET", "/v1/queue?limit=1", None).await;
    let next =
        json!([{ "job": first["job"], "share": "ad hoc jobs", "position": 1, "order": [], "due_at": due }]);
    assert_eq!(pick(&queue, "queued next scopes/0/open"), json!([2, next, 2]));
    for (verb, code) in [("pause", "paused"), ("cancel", "finished")] {
        call("POST", &format!("/v1/runs/{plain}/{verb}"), None).await;
        assert_eq!(pick(&why(&plain).await, "code queue"), json!([code, null]));
    }
    node.stop().await;
}

/// The values at these paths, which are separated by spaces.
fn pick(answer: &Value, paths: &str) -> Value {
    let at = |path| answer.pointer(&format!("/{path}")).unwrap_or_else(|| panic!("no {path} in {answer}"));
    paths.split(' ').map(at).cloned().collect()
}

#[test]
fn submit_without_requirements_has_the_bytes_of_the_first_release() {
    let body = r#"{"name":"","image":"","script":"","env":{},"labels":[],"cpu_millis":1000,"memory_mib":512,"priority":0,"timeout_seconds":3600,"artifacts":[]}"#;
    assert_eq!(serde_json::to_string(&api::dto::Submit::default()).unwrap(), body);
}
