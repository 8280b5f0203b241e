//! Tests the API and the command line on the artifacts of a real node.

use std::os::unix::fs::MetadataExt;

use reqwest::Method;
use serde_json::json;
use storage::blobs::Blobs;

use crate::cli_support;
use crate::openapi_support::Description;
use crate::support::{Alone, SECRET};

/// Runs a script in the folder `out`, which is kept. Returns the run's id.
async fn keeping(script: &str) -> (Alone, Description, String) {
    let node = Alone::with(|config| config.node.slots = 1).await;
    let script = format!("mkdir out; cd out; {script}");
    let body = json!({ "script": script, "artifacts": ["out"], "cpu_millis": 100, "memory_mib": 16 });
    let id = node.post("/v1/runs", body).await.1["id"].as_str().unwrap().to_owned();
    let run = node.run_until(|run| !run["outcome"].is_null()).await;
    assert_eq!(run["outcome"], "succeeded", "{run:#}");
    let description = Description::of(&node).await;
    (node, description, id)
}

#[tokio::test(flavor = "multi_thread")]
async fn many_files_are_paged_and_downloaded_with_their_modes() {
    let (node, description, run) =
        keeping("for n in $(seq 2000); do echo $n >$n; done; : >'z +&ü'; chmod 700 7").await;
    let get = async |path: String| description.call(&node, "GET", &path, None).await;
    let attempt = get(format!("/v1/attempts/{run}.0/1")).await.body;
    let page = get(format!("/v1/attempts/{run}.0/1/artifacts")).await.body;
    assert!(attempt["artifacts_incomplete"] == true && attempt["artifacts"] == page["items"]);
    assert_eq!(page["next"], "/out/z +&ü");
    assert_eq!(get(format!("/v1/runs/{run}/artifacts")).await.body["items"][0]["files"], 2001);
    let zip = get(format!("/v1/attempts/{run}.0/1/artifacts.zip")).await;
    assert_eq!((zip.status, zip.kind.as_str()), (200, "application/zip"));

    let (_, made) = node.post("/v1/tokens", json!({ "name": "cli", "right": "read" })).await;
    let troupe = async |args: &[&str]| {
        let args = [&["artifacts", &run], args].concat();
        cli_support::troupe(&[&node.url("")], made["token"].as_str().unwrap(), &args).await
    };
    let dir = tempfile::tempdir().unwrap();
    let done = troupe(&["--download", dir.path().to_str().unwrap()]).await;
    assert_eq!((done.code, done.text().lines().count()), (0, 2001), "{}", done.stderr);
    assert_eq!(std::fs::read(dir.path().join("out/999")).unwrap(), b"999\n");
    assert_eq!(dir.path().join("out/7").metadata().unwrap().mode() & 0o777, 0o700);
    let file = dir.path().join("a.zip");
    for code in [0, 4] {
        assert_eq!(troupe(&["--zip", file.to_str().unwrap()]).await.code, code);
    }
    assert!(String::from_utf8_lossy(&std::fs::read(file).unwrap()) == zip.text);
    assert!(troupe(&["--summary"]).await.text().contains(" 2001 "));
    assert_eq!(troupe(&["--name", "typo"]).await.code, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn file_is_served_in_ranges() {
    let (node, description, run) = keeping("echo before >a; printf 0123456789 >b; echo after >c").await;
    let operation =
        description.operations().into_iter().find(|one| one.about["operationId"] == "readArtifact").unwrap();
    let get = |range| {
        node.authorized(Method::GET, &format!("/v1/attempts/{run}.0/1/artifacts/out/b"))
            .header("range", range)
    };
    for (range, status, content_range, text) in [
        ("bytes=2-4", 206, Some("bytes 2-4/10"), "234"),
        ("bytes=8-", 206, Some("bytes 8-9/10"), "89"),
        ("bytes=8-99", 206, Some("bytes 8-9/10"), "89"),
        ("bytes=-1", 206, Some("bytes 9-9/10"), "9"),
        ("bytes=4-2", 200, None, "0123456789"),
        ("bytes=0-1,4-5", 200, None, "0123456789"),
    ] {
        let response = get(range).send().await.unwrap();
        assert_eq!(
            response.headers().get("content-range").map(|value| value.to_str().unwrap()),
            content_range
        );
        let answer = description.expect(&operation, response).await;
        assert_eq!((answer.status, answer.text.as_str()), (status, text), "{range}");
    }
    assert_eq!(description.send(&operation, get("bytes=10-")).await.is(), (416, "range_not_satisfiable"));
    let tag = get("").send().await.unwrap().headers()["etag"].clone();
    for (tag, status) in [(tag.to_str().unwrap(), 206), ("\"other\"", 200)] {
        assert_eq!(
            description.send(&operation, get("bytes=1-").header("if-range", tag)).await.status,
            status
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn attempt_is_shown_without_its_manifest() {
    let (node, _, run) = keeping("echo 1 >a").await;
    let attempt = format!("/v1/attempts/{run}.0/1");
    assert_eq!(node.get(&attempt).await.1["artifacts_incomplete"], false);
    let manifest = node.store().state().artifacts.iter().next().unwrap().1.pack.manifest;
    std::fs::remove_file(Blobs::new(node.peer_dir().join("blobs")).path(&manifest.digest)).unwrap();
    let (_, view) = node.get(&attempt).await;
    assert!(view["outcome"] == "succeeded" && view["artifacts_incomplete"] == true, "{view:#}");
    let (_, problem) = node.get(&format!("{attempt}/artifacts")).await;
    assert!(problem["detail"].as_str().unwrap().contains("no node has a copy"), "{problem:#}");
}

#[tokio::test(flavor = "multi_thread")]
async fn download_of_a_run_takes_all_jobs_and_a_zip_keeps_its_name() {
    let workflow = "
on: push
jobs:
  build:
    runs-on: linux
    strategy: { matrix: { n: [a, ü] } }
    steps:
      - run: echo ${{ matrix.n }} | tee file >$GITHUB_STEP_SUMMARY
      - { uses: actions/upload-artifact@v4, with: { name: 'out-${{ matrix.n }}', path: file } }
";
    let git = fixtures::GitServer::start(workflow).unwrap();
    let node = Alone::with(|config| config.node.slots = 1).await;
    node.put("/v1/repos/demo", json!({ "clone_url": git.url(), "webhook_secret": SECRET })).await;
    let run = node.pushed(&git.repo()).await.0["id"].as_str().unwrap().to_owned();
    let (_, made) = node.post("/v1/tokens", json!({ "name": "cli", "right": "read" })).await;
    let dir = tempfile::tempdir().unwrap();
    let args = ["artifacts", &run, "--download", dir.path().to_str().unwrap()];
    let done = cli_support::troupe(&[&node.url("")], made["token"].as_str().unwrap(), &args).await;
    assert_eq!(done.code, 0, "{}", done.stderr);
    for (file, text) in [("out-a/file", "a\n"), ("out-ü/file", "ü\n"), ("job-2/.summary/step-1.md", "ü\n")]
    {
        assert_eq!(std::fs::read_to_string(dir.path().join(file)).unwrap(), text, "{}", done.text());
    }
    let zip = node.authorized(Method::GET, &format!("/v1/attempts/{run}.2/1/artifacts.zip?name=out-ü"));
    let expected = "attachment; filename=\"out-_.zip\"; filename*=UTF-8''out%2D%C3%BC.zip";
    assert_eq!(zip.send().await.unwrap().headers()["content-disposition"], expected);
}
