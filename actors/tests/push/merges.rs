//! Pull requests of a repository that builds merges.

use domain::CheckSettings;

use super::*;

const WORKFLOW: &str = "
on:
  pull_request:
    types: [opened, closed]
    paths: [topic]
jobs:
  build:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - run: test $(git rev-parse HEAD) = $GITHUB_SHA; echo $GITHUB_REF *
      - uses: actions/checkout@v4
        with: {ref: '${{ github.event.pull_request.head.sha }}'}
      - run: echo *
";

/// A pull request that adds the file `topic`, and whose base has gained the file `of_base` since.
struct PullRequest {
    server: GitServer,
    head: String,
}

impl PullRequest {
    async fn open(node: &Node, of_base: &str, builds_merge: bool) -> Self {
        let server = GitServer::start(WORKFLOW).unwrap();
        let head = server.commit("topic", "of the pull request").unwrap();
        git(&server.repo(), &["update-ref", "refs/pull/7/head", &head]).unwrap();
        git(&server.repo(), &["branch", "topic"]).unwrap();
        git(&server.repo(), &["reset", "-q", "--hard", "HEAD^"]).unwrap();
        server.commit(of_base, "of the base").unwrap();
        register_with(node, server.url(), CheckSettings { builds_merge, ..CheckSettings::default() });
        Self { server, head }
    }

    /// Returns the run once it has ended.
    async fn build(&self, node: &Node, action: &str, merged_as: Option<&str>) -> (RunId, domain::Run) {
        let head = serde_json::json!({ "sha": self.head });
        let merged = merged_as.is_some();
        let about =
            serde_json::json!({ "number": 7, "head": head, "merged": merged, "merge_commit_sha": merged_as });
        let event = Event {
            git_ref: "refs/pull/7/head".to_owned(),
            base_ref: "refs/heads/main".to_owned(),
            commit: self.head.clone(),
            payload: serde_json::json!({ "action": action, "pull_request": about }).to_string(),
            ..Event::new(EventKind::PullRequest)
        };
        let (runs, why) = expanded(node, 1, event, "").await;
        let id = *runs.first().unwrap_or_else(|| panic!("{why}"));
        let state = node
            .copy
            .until("its end", |state| state.runs.get(&id).is_some_and(|run| run.outcome.is_some()))
            .await;
        (id, state.runs.get(&id).unwrap().clone())
    }
}

fn first_attempt(run: RunId) -> AttemptId {
    AttemptId { job: JobId { run, index: 0 }, number: 1 }
}

#[tokio::test]
async fn jobs_build_the_merge_unless_the_repository_builds_heads() {
    for (builds_merge, output) in
        [(true, "refs/pull/7/merge base topic\ntopic\n"), (false, "refs/pull/7/head topic\ntopic\n")]
    {
        let dir = tempfile::tempdir().unwrap();
        let node = start(dir.path(), false).await;
        let request = PullRequest::open(&node, "base", builds_merge).await;
        let (id, run) = request.build(&node, "opened", None).await;
        assert_eq!(node.output(first_attempt(id)).await, output);
        assert_eq!((run.outcome, &run.event.commit), (Some(Outcome::Succeeded), &request.head));
        if let Some(merge) = &*run.event.merge {
            // Another node makes the same commit, although the base has moved on.
            request.server.commit("later", "").unwrap();
            let mirrors = Mirrors::new(dir.path().join("other"), Duration::from_secs(20));
            let url = request.server.url();
            let git_ref = run.event.git_ref.clone();
            let commit = request.head.clone();
            let head = git::Source { repo: REPO, url: git::CloneUrl::parse(&url).unwrap(), git_ref, commit };
            mirrors.ensure_merge(&head, merge).await.unwrap();
            assert_eq!(git(&mirrors.dir(REPO), &["cat-file", "-t", &merge.commit]).unwrap().trim(), "commit");
        }
        node.end().await;
    }
}

#[tokio::test]
async fn conflict_fails_the_run_and_names_the_file() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path(), false).await;
    let (_, run) = PullRequest::open(&node, "topic", true).await.build(&node, "opened", None).await;
    let why = run.error.as_deref().unwrap_or_default();
    assert!(why.contains("cannot merge the pull request into main: it has conflicts in topic"), "{run:?}");
    assert_eq!(run.outcome, Some(Outcome::Failed));
    node.end().await;
}

#[tokio::test]
async fn merged_pull_request_builds_its_commit_on_the_base_and_has_its_paths() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path(), false).await;
    let request = PullRequest::open(&node, "base", true).await;
    let merge =
        ["-c", "user.name=t", "-c", "user.email=t@example.com", "merge", "-q", "-m", "Merge", &request.head];
    git(&request.server.repo(), &merge).unwrap();
    let merged = request.server.head().unwrap();
    request.server.commit("later", "").unwrap();
    let (id, _) = request.build(&node, "closed", Some(&merged)).await;
    assert_eq!(node.output(first_attempt(id)).await, "refs/heads/main base topic\ntopic\n");
    node.end().await;
}
