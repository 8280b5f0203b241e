//! Checkouts that need more than the commit of their run.

use fixtures::PrivateGit;

use super::*;

const WORKFLOW: &str = "
on: push
jobs:
  build:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
        with: {repository: team/lib, ref: v1}
      - run: git describe; git rev-list --count HEAD; touch built
      - uses: actions/checkout@v4
        with: {repository: team/lib, ref: both, clean: false}
      - run: cat which; ls built
      - uses: actions/checkout@v4
        with: {repository: team/lib, fetch-depth: 0}
      - run: git describe --abbrev=0; git rev-list --count HEAD
";

const HISTORY: &str = "
git init -q -b main; git config user.name t; git config user.email t@example.com
commit() { echo $1 >which; git add which; git commit -q -m $1; }
commit tag; git tag both
commit release; git tag -a -m release v1
commit branch; git branch both
";

/// Adds the repository `team/lib`.
fn add_library(server: &PrivateGit) {
    let library = server.repo().with_file_name("lib");
    std::fs::create_dir(&library).unwrap();
    assert!(Process::new("sh").args(["-ec", HISTORY]).current_dir(library).status().unwrap().success());
}

#[tokio::test]
async fn other_repository_has_its_tags_and_history_and_a_branch_wins_over_a_tag() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path(), false).await;
    let server = PrivateGit::start("on: push\n", "", "").unwrap();
    add_library(&server);
    register_with(&node, server.url(), domain::CheckSettings::default());
    let log = node.build(1, server.commit(".github/workflows/ci.yml", WORKFLOW).unwrap()).await;
    assert_eq!(log, "v1\n1\nbranch\nbuilt\nv1\n3\n");
    node.end().await;
}

#[tokio::test]
async fn whole_history_has_a_tag_that_was_pushed_after_the_commit_was_fetched() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path(), false).await;
    let steps = "[{uses: actions/checkout@v4, with: {fetch-depth: 0}}, {run: git tag}]";
    let (server, commit) =
        repository(&node, &format!("on: push\njobs: {{a: {{runs-on: linux, steps: {steps}}}}}"));
    assert_eq!(node.build(1, commit.clone()).await, "");
    git(&server.repo(), &["tag", "v1"]).unwrap();
    assert_eq!(node.build(2, commit).await, "v1\n");
    node.end().await;
}

#[tokio::test]
async fn submodules_are_fetched_with_the_token_of_the_step() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path(), false).await;
    let workflow = "
on: push
jobs:
  build:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
        with: {submodules: true, token: t0ken}
      - uses: actions/checkout@v4
        id: wrong
        continue-on-error: true
        with: {submodules: true, token: wr0ng, path: other}
      - run: test ${{ steps.wrong.outcome }} = failure; cat lib/which
";
    let server = PrivateGit::start(workflow, "x-access-token", "t0ken").unwrap();
    add_library(&server);
    git(&server.repo(), &["-c", "protocol.file.allow=always", "submodule", "add", "-q", "../lib"]).unwrap();
    let trust = domain::TrustSettings { submodules: Some(Vec::new()), ..Default::default() };
    register_trusting(
        &node,
        server.url().replace("//", "//x-access-token:t0ken@"),
        domain::CheckSettings::default(),
        trust,
    );
    let log = node.build(1, server.commit("README", "").unwrap()).await;
    assert!(log.ends_with("branch\n"), "{log}");
    node.end().await;
}
