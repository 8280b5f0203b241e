//! Real clients in jobs: GitHub's own toolkit from npm, ccache and sccache.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use fixtures::PrivateGit;
use node::config::Config;
use reqwest::{Method, StatusCode};
use serde_json::json;

use crate::support::{Alone, SECRET};

const WORKFLOW: &str = "on: push
jobs:
  toolkit:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - run: touch a.txt b.txt
      - id: toolkit
        uses: team/demo@main
        with: { greeting: good morning, token: t0ken }
      - run: |
          test \"$FILES\" = 2
          test \"$LINES\" = \"$(printf 'one\\ntwo')\"
          hello
        env: { FILES: '${{ steps.toolkit.outputs.files }}' }
";

/// Installs the packages of an input, once for all runs of the tests. Returns its directory and theirs.
fn install(name: &str) -> (PathBuf, PathBuf) {
    let own = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/inputs").join(name);
    let packages = std::fs::read(own.join("package.json")).unwrap();
    let installed = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    if std::fs::read(installed.join("installed.json")).ok().as_ref() != Some(&packages) {
        std::fs::create_dir_all(&installed).unwrap();
        std::fs::copy(own.join("package.json"), installed.join("package.json")).unwrap();
        let args = ["install", "--no-package-lock", "--no-audit", "--no-fund", "--ignore-scripts"];
        let done = Command::new("npm").args(args).current_dir(&installed).output().unwrap();
        assert!(done.status.success(), "npm install: {}", String::from_utf8_lossy(&done.stderr));
        std::fs::write(installed.join("installed.json"), &packages).unwrap();
    }
    (own, installed)
}

/// The files of the action with its packages.
fn action(into: &Path) {
    let (own, installed) = install("toolkit");
    for from in
        [own.join("action.yml"), own.join("main.js"), own.join("post.js"), installed.join("node_modules")]
    {
        assert!(Command::new("cp").arg("-r").arg(from).arg(into).status().unwrap().success());
    }
}

/// This machine's Node.js.
fn node_js() -> PathBuf {
    let found =
        Command::new("node").args(["-p", "process.execPath"]).output().expect("this test needs Node.js");
    String::from_utf8(found.stdout).unwrap().trim().into()
}

/// A directory for `actions.node_directory`.
fn runtimes(program: &Path) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let bin = dir.path().join("node20/bin");
    std::fs::create_dir_all(&bin).unwrap();
    symlink(program, bin.join("node")).unwrap();
    dir
}

/// A node that runs the jobs of this repository.
async fn start(sources: &PrivateGit, change: impl FnOnce(&mut Config)) -> Alone {
    let node = Alone::with(|config| {
        config.node.slots = 1;
        change(config);
    })
    .await;
    let body = json!({ "clone_url": sources.url(), "webhook_secret": SECRET });
    assert_eq!(node.put("/v1/repos/demo", body).await.0, StatusCode::CREATED);
    node
}

#[tokio::test(flavor = "multi_thread")]
async fn action_uses_the_whole_toolkit() {
    let program = node_js();
    let sources = PrivateGit::start(WORKFLOW, "", "").unwrap();
    let actions = PrivateGit::start("", "", "").unwrap();
    action(&actions.repo());
    actions.commit("readme", "").unwrap();
    let dir = runtimes(&program);
    let node = start(&sources, |config| {
        config.actions.node_directory = dir.path().to_owned();
        config.actions.source = actions.url().strip_suffix("/team/demo").unwrap().to_owned();
    })
    .await;
    let (run, log) = node.pushed(&sources.repo()).await;
    assert_eq!(run["outcome"], "succeeded", "{log}");
    for line in [
        "input: good morning, secret: ***",
        "event: push to team/demo, true",
        "exec: hello from a tool",
        "state: kept",
    ] {
        assert!(log.contains(line), "{line}: {log}");
    }
    let notice = &run["annotations"][0];
    assert_eq!(
        (&notice["message"], &notice["file"], &notice["line"]),
        (&"look here".into(), &"a.txt".into(), &3.into())
    );
    node.stop().await;
}

const SERVICES: &str = "on: push
jobs:
  first:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - run: echo hello > note.txt
      - uses: actions/upload-artifact@v4
        with: { name: built-in, path: note.txt }
      - uses: ./
        env: { GITHUB_SERVER_URL: 'http://troupe.localhost' }
  second:
    needs: first
    runs-on: linux
    steps:
      - uses: actions/download-artifact@v4
      - run: cat script/note.txt note.txt/note.txt; wc -c < script/large
";

/// Runs a workflow with two jobs that must succeed, and returns their logs.
async fn two_jobs(node: Alone, sources: &PrivateGit) -> [String; 2] {
    let (run, first) = node.pushed(&sources.repo()).await;
    let path = format!("/v1/attempts/{}.1/1/log", run["id"].as_str().unwrap());
    let second = node.authorized(Method::GET, &path).send().await.unwrap().text().await.unwrap();
    assert_eq!(run["outcome"], "succeeded", "{run}\n{first}\n{second}");
    node.stop().await;
    [first, second]
}

#[tokio::test(flavor = "multi_thread")]
async fn toolkit_saves_caches_and_shares_artifacts_with_built_in_actions() {
    let program = node_js();
    let (own, installed) = install("toolkit-services");
    // The job is a process of this machine, so the thousands of files of the packages need not be committed.
    let script = installed.join("main.mjs");
    std::fs::copy(own.join("main.mjs"), &script).unwrap();
    let sources = PrivateGit::start(SERVICES, "", "").unwrap();
    let dir = runtimes(&program);
    sources.commit("main.mjs", &format!("import {};", json!(script))).unwrap();
    sources.commit("action.yml", "runs: {using: node20, main: main.mjs}").unwrap();
    let node = start(&sources, |config| config.actions.node_directory = dir.path().to_owned()).await;
    node.share(&installed);
    let [_, second] = two_jobs(node, &sources).await;
    assert!(second.contains("hello\nhello\n9437184"), "{second}");
}

/// Compiles and runs the same program in two jobs. Returns their logs, with single spaces between words.
async fn compile_twice(compile: &str) -> [String; 2] {
    let steps = json!([
        { "run": "echo 'int main(void) { return 0; }' > a.c" },
        { "run": compile, "env": { "HOME": "${{ runner.temp }}" } },
        { "run": "cc a.o && ./a.out" },
    ]);
    let workflow = format!(
        "on: push\njobs:\n  a: {{runs-on: linux, steps: {steps}}}\n  b: {{needs: a, runs-on: linux, steps: {steps}}}\n"
    );
    // The path of the socket is longer than a socket's address.
    let long = tempfile::Builder::new().prefix(&"long".repeat(30)).tempdir().unwrap();
    let sources = PrivateGit::start(&workflow, "", "").unwrap();
    let node = start(&sources, |config| {
        std::fs::create_dir(&config.node.data_dir).unwrap();
        symlink(&config.node.data_dir, long.path().join("data")).unwrap();
        config.node.data_dir = long.path().join("data");
    })
    .await;
    two_jobs(node, &sources).await.map(|log| log.split_whitespace().collect::<Vec<_>>().join(" "))
}

#[tokio::test(flavor = "multi_thread")]
async fn ccache_hits_in_a_second_job() {
    Command::new("ccache").arg("--version").output().expect("this test needs ccache");
    let [first, second] = Box::pin(compile_twice(
        "CCACHE_REMOTE_STORAGE=$TROUPE_BUILD_CACHE_URL ccache cc -c a.c; ccache --print-stats",
    ))
    .await;
    assert!(first.contains(" cache_miss 1") && first.contains("remote_storage_error 0"), "{first}");
    assert!(second.contains(" cache_miss 0") && second.contains("remote_storage_hit 1"), "{second}");
}

#[tokio::test(flavor = "multi_thread")]
async fn sccache_hits_in_a_second_job() {
    let help = Command::new("sccache").arg("--help").output().map(|out| out.stdout).unwrap_or_default();
    let has_webdav = String::from_utf8_lossy(&help).replace(' ', "").contains("WebDAV:true");
    assert!(has_webdav, "this test needs an sccache with WebDAV, which scripts/test.sh installs");
    // With the second, it uses version 2 of the cache service, as after `sccache-action` on GitHub.
    for settings in [
        "SCCACHE_WEBDAV_ENDPOINT=$TROUPE_BUILD_CACHE_URL",
        "SCCACHE_GHA_ENABLED=true ACTIONS_CACHE_SERVICE_V2=on GITHUB_SERVER_URL=http://troupe.localhost",
    ] {
        let compile = format!(
            "export {settings} SCCACHE_SERVER_UDS='\\x00'troupe-$CI_RUN_ID-$GITHUB_JOB
            trap 'sccache --stop-server' EXIT
            sccache cc -c a.c"
        );
        let [first, second] = Box::pin(compile_twice(&compile)).await;
        assert!(first.contains("Cache misses 1") && first.contains("Cache write errors 0"), "{first}");
        assert!(second.contains("Cache hits 1"), "{second}");
    }
}
