//! Tokens of jobs: those that a GitHub App makes, and what steps can do with them.

use std::path::Path;
use std::process::Command;

use fixtures::{GitServer, MockForge, PrivateGit, SshGit, git};
use reqwest::StatusCode;
use serde_json::{Value, json};

use crate::support::{Alone, SECRET};

const APP: &str = "Iv23liTest";
/// The token is shown reversed, because the log hides it.
const WORKFLOW: &str = "on: push
permissions: { contents: write, issues: write, pull-requests: write }
jobs:
  tell:
    runs-on: linux
    steps:
      - run: |
          echo \"reversed: $(printf %s \"$TOKEN\" | rev), the same: $SAME\"
          echo \"plain: $TOKEN\"
        env:
          TOKEN: ${{ github.token }}
          SAME: ${{ github.token == secrets.GITHUB_TOKEN }}
";

#[tokio::test(flavor = "multi_thread")]
async fn job_gets_a_token_of_its_own_which_ends_with_it() {
    let dir = tempfile::tempdir().unwrap();
    let key = dir.path().join("app.pem");
    let args = ["-q", "-t", "rsa", "-b", "2048", "-m", "PEM", "-N", "", "-f"];
    assert!(Command::new("ssh-keygen").args(args).arg(&key).status().unwrap().success());
    let git = GitServer::start(WORKFLOW).unwrap();
    let granted = json!({ "contents": "write", "issues": "read", "metadata": "read" });
    let github = MockForge::with_github_app(APP, "demo", granted).unwrap();
    let node = Alone::with(|config| {
        config.node.slots = 1;
        config.github_app.id = APP.to_owned();
        config.github_app.key_file = key.clone();
        config.github_app.api_url = github.api_url();
    })
    .await;
    // The git server has another address than the API.
    let statuses = json!({ "forge": "github", "api_url": github.api_url(), "token": "t" });
    let body = json!({ "clone_url": git.url(), "webhook_secret": SECRET, "statuses": statuses });
    assert_eq!(node.put("/v1/repos/demo", body).await.0, StatusCode::CREATED);
    let (_, log) = node.pushed(&git.repo()).await;
    assert!(log.contains("reversed: 1_shg, the same: true\n") && log.contains("plain: ***\n"), "{log}");
    let permissions = json!({ "contents": "write", "issues": "read", "metadata": "read" });
    assert_eq!(github.token_requests(), [json!({ "repositories": ["demo"], "permissions": permissions })]);
    assert_eq!(github.wait_for_revoked_tokens(1).unwrap(), ["ghs_1"]);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn step_pushes_a_tag_with_the_token() {
    let tags = "on: push
jobs:
  tag:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - run: git tag from-a-job && git push --quiet origin from-a-job && git config --get-regexp extraheader
      - uses: actions/checkout@v4
        with: { persist-credentials: false, path: other }
      - run: cd other && ! git config --get-regexp extraheader
      - uses: actions/checkout@v6
      - run: git push --quiet origin HEAD:refs/notes/second && ! grep -ri extraheader .git
      - uses: actions/checkout@v6
        with: { persist-credentials: false }
      - run: '! git config --get-regexp extraheader'
";
    let server = PrivateGit::start(tags, "x-access-token", "t0ken").unwrap();
    let body = json!({ "clone_url": server.url(), "webhook_secret": SECRET, "token": "t0ken" });
    let log = tag_is_pushed(body, ("GITHUB_TOKEN", "t0ken"), &server.repo()).await;
    // The configuration has the token in base64.
    assert!(log.contains("extraheader Authorization: Basic ***\n"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn step_pushes_a_tag_with_an_ssh_key() {
    let tags = "on: push
jobs:
  tag:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
        with: { ssh-key: '${{ secrets.DEPLOY_KEY }}' }
      - run: git tag from-a-job && git push --quiet origin from-a-job
      - run: |
          : >\"$(ls \"$RUNNER_TEMP\"/git-credentials-*.hosts)\"
          git ls-remote origin 2>&1 | grep 'Host key verification failed'
";
    let server = SshGit::start(tags).unwrap();
    let key = server.key("right").unwrap();
    let body = json!({ "clone_url": server.url(), "webhook_secret": SECRET, "ssh_key": key });
    tag_is_pushed(body, ("DEPLOY_KEY", &key), &server.repo()).await;
}

/// Registers a repository with a secret, and checks that its job pushes a tag. Returns the job's log.
async fn tag_is_pushed(registration: Value, (name, secret): (&str, &str), repo: &Path) -> String {
    let node = Alone::with(|config| config.node.slots = 1).await;
    assert_eq!(node.put("/v1/repos/demo", registration).await.0, StatusCode::CREATED);
    let put = node.put(&format!("/v1/repos/demo/secrets/{name}"), json!({ "value": secret })).await;
    assert_eq!(put.0, StatusCode::CREATED);
    let (run, log) = node.pushed(repo).await;
    assert_eq!(run["outcome"], "succeeded", "{log}");
    assert_eq!(git(repo, &["tag"]).unwrap(), "from-a-job\n");
    node.stop().await;
    log
}
