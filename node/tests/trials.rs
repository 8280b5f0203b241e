//! `troupe workflow run --cluster` against a real node.

use std::path::Path;

use serde_json::json;

use crate::cli_support::Done;
use crate::project_support::{Project, assert_has};

const FILE: &str = ".github/workflows/ci.yml";
const WORKFLOW: &str = r#"
on: { push: { branches: [main] } }
jobs:
  test:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - uses: actions/cache@v4
        with: { path: kept, key: "kept-${{ github.sha }}", restore-keys: kept- }
      - name: Show
        env: { KEY: "${{ secrets.KEY }}" }
        run: echo "files:" $(cat *.txt kept/x) "key:${#KEY}"; mkdir -p kept; echo cached > kept/x
"#;

async fn try_with(project: &Project, clone: &Path, token: &str, more: &[&str]) -> Done {
    project.troupe_in(clone, token, &[&["workflow", "run", FILE, "--cluster"], more].concat()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn working_tree_runs_with_the_caches_and_leaves_no_trace() {
    let project = Project::start(WORKFLOW).await;
    let node = &project.node;
    let admin = &project.node.token;
    node.put("/v1/repos/demo/secrets/KEY", json!({ "value": "s3cret-value" })).await;
    project.push("a.txt", "pushed\n").await;
    let clone = project.clone_repo();
    let git = |args: &[&str]| fixtures::git(&clone, args).unwrap();
    git(&["checkout", "-qb", "topic"]);
    std::fs::write(clone.join("b.txt"), "committed\n").unwrap();
    git(&["add", "b.txt"]);
    git(&["commit", "-qm", "Not pushed [skip ci]"]);
    for (file, text) in
        [("a.txt", "edited\n"), ("c.txt", "untracked\n"), ("d.txt", "ignored\n"), (".gitignore", "d.txt")]
    {
        std::fs::write(clone.join(file), text).unwrap();
    }
    let before = git(&["status", "--porcelain"]);
    let (_, made) = node.post("/v1/tokens", json!({ "name": "dev", "right": "submit" })).await;
    let developer = made["token"].as_str().unwrap();

    let tried = try_with(&project, &clone, developer, &[]).await;
    assert_eq!(tried.code, 0, "{}{}", tried.text(), tried.stderr);
    assert_has(&tried.text(), &["[3] Show", "files: edited committed untracked cached key:0"]);
    assert_eq!(git(&["status", "--porcelain"]), before);
    assert_has(&project.troupe_in(&clone, developer, &["run", "show"]).await.text(), &["of a working tree"]);
    assert_eq!(try_with(&project, &clone, developer, &["--with-secrets"]).await.code, 4);
    git(&["checkout", "-qB", "main"]);
    assert_has(&try_with(&project, &clone, admin, &["--with-secrets"]).await.text(), &["key:12"]);

    let count = async |path| node.get(path).await.1["items"].as_array().unwrap().len();
    assert_eq!(
        [count("/v1/runs").await, count("/v1/runs?branch=main").await, count("/v1/repos/demo/caches").await],
        [3, 1, 1]
    );
    // Statuses are sent in order, so those of the trials would be here by now.
    let last = project.push("e.txt", "").await;
    assert_eq!(project.final_statuses(2)[1].commit, last["commit"]);
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn trial_of_a_public_repository_is_not_public() {
    let project = Project::start(WORKFLOW).await;
    let node = &project.node;
    assert_eq!(node.put("/v1/visibility/demo", json!({ "public": true })).await.0, 200);
    let pushed = project.push("a.txt", "pushed\n").await;
    try_with(&project, &project.clone_repo(), &node.token, &[]).await;
    let runs = node.get("/v1/runs").await.1;
    let [trial, public] = [&runs["items"][0], &pushed].map(|run| run["id"].as_str().unwrap());

    let as_stranger = async |path: String| reqwest::get(node.url(&path)).await.unwrap();
    let listed = as_stranger("/v1/runs?repo=demo".into()).await.text().await.unwrap();
    assert!(listed.contains(public) && !listed.contains(trial), "{listed}");
    for path in [format!("/v1/runs/{trial}"), format!("/v1/attempts/{trial}.0/1/log")] {
        assert!(as_stranger(path).await.status().is_client_error());
    }
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn edits_in_a_submodule_are_refused() {
    let project = Project::start(WORKFLOW).await;
    let clone = project.clone_repo();
    fixtures::git(&clone, &["clone", "-q", ".", "library"]).unwrap();
    std::fs::write(clone.join("library").join(FILE), "edited").unwrap();

    let refused = try_with(&project, &clone, &project.node.token, &[]).await;
    assert_has(&refused.stderr, &["your edits in the submodule library"]);
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn large_changes_and_a_base_that_the_forge_lacks_are_explained() {
    let project = Project::start(WORKFLOW).await;
    let clone = project.clone_repo();
    let token = &project.node.token;
    std::fs::write(clone.join("large"), Vec::from_iter((0..1_200_000).map(|_| rand::random::<u8>())))
        .unwrap();
    let refused = try_with(&project, &clone, token, &[]).await;
    assert_eq!(refused.code, 2);
    assert_has(&refused.stderr, &["when packed, the limit is 1"]);

    std::fs::remove_file(clone.join("large")).unwrap();
    fixtures::git(&clone, &["commit", "-qm", "Gone", "--allow-empty"]).unwrap();
    fixtures::git(&clone, &["update-ref", "refs/remotes/origin/gone", "HEAD"]).unwrap();
    let failed = try_with(&project, &clone, token, &[]).await;
    assert_eq!(failed.code, 1);
    assert_has(&failed.stderr, &["git fetch --prune"]);
    project.node.stop().await;
}
