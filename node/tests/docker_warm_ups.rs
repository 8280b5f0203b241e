//! A new pull request starts with what a warm-up of its base has built. Such hidden work stays out of the way.

use crate::docker_setup::{assert_hit, assert_miss};
use crate::setup_support::{MAIN, Project, WORKFLOW, line, setup, until};
use crate::trust_support::Ended;

/// Opens a pull request that changes one file, and waits for its run and all that this causes.
async fn open_pull_request(project: &Project, number: u32, from: &str, path: &str) -> Ended {
    let team = &project.team;
    team.in_git(&["checkout", "-q", "-b", &format!("topic-{number}")]);
    project.commit(path, &format!("change-{number}"));
    team.in_git(&["update-ref", &format!("refs/pull/{number}/head"), "HEAD"]);
    team.in_git(&["checkout", "-q", "main"]);
    let ended = team.run("pull_request", &team.pull_request(number, from)).await;
    project.until_idle().await;
    ended
}

#[tokio::test(flavor = "multi_thread")]
async fn forks_and_branches_each_get_their_own_set_up_of_the_base() {
    let of_head = "checkout@v4\n        with: { ref: '${{ github.event.pull_request.head.sha }}' }";
    let workflow = WORKFLOW.replace("on: push", "on: pull_request").replace("checkout@v4", of_head);
    let project = Project::reusing(&workflow, |_| {}).await;
    project.team.set("repo add team/demo --build-merge true").await;
    let first = open_pull_request(&project, 1, "eve/demo", "package-lock.json").await;
    assert_miss(first.is("fork", "succeeded"), "there is no snapshot yet");
    let second = open_pull_request(&project, 2, "eve/demo", "src/code").await;
    assert_hit(second.is("fork", "succeeded"));
    assert!(line(&second, "got").starts_with("change-2 lock-1 "), "{}", second.logs[0]);
    let for_forks = project.builder(&second).await;
    assert!(for_forks.logs[0].contains("gets only the rights of a fork"), "{}", for_forks.logs[0]);

    // This miss is the pull request's own, so the base keeps its one snapshot for forks.
    let third = open_pull_request(&project, 3, "eve/demo", "package-lock.json").await;
    assert_miss(&third, "package-lock.json has changed");

    let fourth = open_pull_request(&project, 4, "team/demo", "src/code").await;
    assert_miss(fourth.is("branch", "succeeded"), "there is no snapshot yet");
    let fifth = open_pull_request(&project, 5, "team/demo", "src/code").await;
    assert_hit(fifth.is("branch", "succeeded"));
    let shown = project.team.set(&format!("run show {}", fifth.run["id"].as_str().unwrap())).await;
    assert!(shown.contains("The set-up was reused from the base branch"), "{shown}");
    assert_eq!(project.builder(&fifth).await.is("protected_ref", "succeeded").run["warm_up"], "setup");

    let state = project.team.node.store().state();
    let snapshots = state.caches.iter().filter(|(_, entry)| entry.snapshot_key().is_some());
    let scopes: Vec<_> = snapshots.map(|(_, entry)| entry.scope.as_str()).collect();
    assert_eq!(scopes, ["forks/refs/heads/main", "forks/refs/heads/main", MAIN, MAIN]);
    assert!(state.runs.iter().all(|(_, run)| run.outcome == Some(domain::Outcome::Succeeded)));
    let listed = project.team.node.get("/v1/runs").await.1;
    assert_eq!(listed["items"].as_array().unwrap().len(), 5);
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn warm_up_leaves_the_jobs_own_cache_empty_and_freezes_no_miss() {
    let workflow = "on: pull_request
jobs:
  test:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - uses: Swatinem/rust-cache@v1
      - run: make || true
      - { uses: actions/cache@v4, with: { path: target, key: k } }
      - run: echo got $(cat target/code || echo nothing); mkdir -p target; cp src/code target";
    let project = Project::reusing(workflow, |_| {}).await;
    project.add_action("Swatinem/rust-cache", r"printf 'cache-hit<<E\nfalse\nE\n' >>$GITHUB_OUTPUT", "true");
    project.register_action("Swatinem/rust-cache").await;
    for number in [1, 2] {
        let ended = open_pull_request(&project, number, "team/demo", "src/code").await;
        assert_eq!(setup(ended.is("branch", "succeeded"))["why"], "there is no snapshot yet");
        assert_eq!(line(&ended, "got"), "nothing");
    }
    let state = project.team.node.store().state();
    let is_refused = |attempt: &domain::Attempt| attempt.reason.contains("has no cache for step 2");
    assert!(state.attempts.iter().any(|(_, attempt)| is_refused(attempt)));
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn job_that_has_compiled_is_not_repeated_on_its_base() {
    // This `wget` cannot upload. The pipe keeps the connection open until the answer has come.
    let workflow = r#"on: pull_request
jobs:
  test:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - run: |
          if wget -qO object $TROUPE_BUILD_CACHE_URL/troupe-compiled/object; then echo got $(cat object); exit; fi
          echo got nothing; url=${TROUPE_BUILD_CACHE_URL#http://}; host=${url%%/*}; mkfifo answer
          {
            printf '%s\r\n' "PUT /${url#*/}/troupe-compiled/object HTTP/1.0" "Host: $host" "Content-Length: $(wc -c <src/code)" ''
            cat src/code; head -1 answer >&2
          } | nc ${host%:*} ${host##*:} >answer
"#;
    let project = Project::reusing(workflow, |_| {}).await;
    let ended = open_pull_request(&project, 1, "team/demo", "src/code").await;
    assert_eq!(line(ended.is("branch", "succeeded"), "got"), "nothing");

    let state = project.team.node.store().state();
    assert_eq!(state.runs.len(), 1);
    assert!(state.deliveries.iter().all(|(_, delivery)| delivery.event.warm_up.is_none()));
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn build_of_a_snapshot_gives_the_only_slot_to_a_push() {
    // A node that gave the build time to stop would let the test time out.
    let project = Project::reusing(WORKFLOW, |config| config.runner.grace_ms = 600_000).await;
    // Only the build of a snapshot is traced.
    project.commit("more", "grep -q 'TracerPid:.0' /proc/self/status || { trap '' INT TERM; sleep 3600; }");
    let first = project.push().await;
    let run = setup(&first)["builder"].as_str().unwrap().to_owned();
    let builder = domain::JobId { run: run.parse().unwrap(), index: 0 };
    let state = || project.team.node.store().state();
    let is_installing =
        |attempt: &domain::Attempt| attempt.steps.get(1).is_some_and(|step| step.started_at.0 > 0);
    until("the build installs", async || {
        state().attempts_of(builder).any(|(_, attempt)| is_installing(attempt))
    })
    .await;

    project.commit("src/code", "code-2");
    project.push().await;
    until("the build starts again", async || state().attempts_of(builder).count() == 2).await;
    let outcome = state().attempts_of(builder).next().and_then(|(_, attempt)| attempt.outcome);
    assert_eq!(outcome, Some(domain::Outcome::Cancelled));

    project.team.set(&format!("run cancel {run}")).await;
    project.stop().await;
}
