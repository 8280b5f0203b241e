//! A job in a real container reports its processor time and its memory.

use crate::project_support::{assert_has, id};
use crate::setup_support::Project;
use crate::web::Browser;

/// Holds 40 MiB in a variable and fills the page cache, then computes until it has used a second of processor time.
const SCRIPT: &str = r#"text=$(head -c 41943040 /dev/zero | tr '\0' x); head -c 200000000 /dev/zero >cached
until [ "$(cut -d' ' -f14 /proc/$$/stat)" -ge 100 ]; do i=0; while [ $((i += 1)) -lt 50000 ]; do :; done; done; sleep 2"#;

#[tokio::test(flavor = "multi_thread")]
async fn job_reports_its_processor_time_and_its_memory_without_cached_files() {
    let project = Project::start("on: push\njobs: {}", |_| {}).await;
    let node = &project.team.node;
    let job = serde_json::json!({ "script": SCRIPT, "memory_mib": 512 });
    let run = node.finished(id(&node.post("/v1/runs", job).await.1)).await;
    let job = &run["jobs"][0];
    let used = &run["jobs"][0]["used"];
    assert_eq!(job["outcome"], "succeeded", "{job:#}");
    assert!(used["processor_millis"].as_u64() >= Some(1000), "{used}");
    assert!((40..200).contains(&used["peak_memory_mib"].as_u64().unwrap()), "{used}");
    let page = Browser::with_token(node, &node.token).await.page(&format!("/jobs/{}", id(job))).await;
    assert_has(&page, &["of processor time", "the limit is 512", "<rect"]);

    let greedy = serde_json::json!({ "script": "sleep 1; dd if=/dev/zero of=/dev/null bs=200M count=1", "memory_mib": 64 });
    let run = node.finished(id(&node.post("/v1/runs", greedy).await.1)).await;
    assert_eq!(run["jobs"][0]["used"]["peak_memory_mib"], 64, "{run:#}");
    project.stop().await;
}
