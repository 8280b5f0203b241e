//! Jobs on a host that a node reaches by SSH. The chaos tests have failures, and scripts/dev/test-systems.sh other systems.

use fixtures::SshHost;
use fixtures::wait::{saw, until};
use serde_json::json;

use crate::init_and_join::Machine;
use crate::project_support::assert_has;
use crate::setup_support::MAIN;
use crate::shells::{configure, shell, start_run, token};
use crate::trust_support::Team;

async fn team_on(host: &SshHost, workflow: &str) -> Team {
    Team::start(workflow, |config| {
        configure(config);
        config.node.labels = vec!["linux".to_owned(), "board".to_owned()];
        config.driver.command = host.driver_command();
    })
    .await
}

async fn until_nothing_is_left(host: &SshHost) {
    until("the host has no process or directory of a job", async || {
        let left = host.leftovers().unwrap();
        saw(&left);
        left.is_empty().then_some(())
    })
    .await;
}

const WHOLE: &str = r#"on: push
jobs:
  first:
    runs-on: board
    steps:
      - uses: actions/checkout@v4
      - uses: team/lib@v1
      - run: git diff-index --quiet HEAD && git fsck && echo "key ${{ secrets.KEY }} of $(id -un)"
      - &cache { uses: actions/cache@v4, with: { key: "${{ hashFiles('large') }}", path: "~/kept\nsub" } }
      - run: |
          mkdir -p ~/kept sub out; echo from home >~/kept/a; echo from sub >sub/b; ln -sf b sub/link
          echo "::warning file=$PWD/sub/b::look"
          cp large 'out/ä b'
          echo '<testsuite><testcase name="adds"/></testsuite>' >report.xml
          curl -sSf -T large "$TROUPE_BUILD_CACHE_URL/entry"
      - { uses: actions/upload-artifact@v4, with: { name: out, path: out } }
  second:
    needs: first
    runs-on: board
    steps:
      - run: test ! -e large && rm -r ~/kept
      - uses: actions/checkout@v4
      - *cache
      - uses: actions/download-artifact@v4
      - run: |
          cmp large 'out/ä b'; echo $(cat ~/kept/a sub/link)
          curl -sSf "$TROUPE_BUILD_CACHE_URL/entry" | cmp - large
      - { uses: actions/checkout@v4, with: { ref: empty, clean: false } }
      - run: test -e out && test ! -e large && test ! -e gone
"#;

#[tokio::test(flavor = "multi_thread")]
async fn job_on_a_host_has_checkout_actions_caches_and_artifacts() {
    let host = SshHost::start().unwrap();
    let team = team_on(&host, WHOLE).await;
    team.add_library();
    team.register("team/lib", json!({ "shares_actions": true })).await;
    team.set("secret set team/demo KEY").await;
    team.in_git(&["branch", "empty"]);
    team.git.commit("gone/file", "").unwrap();
    // More than a channel's window.
    team.git.commit("large", &String::from_iter((0..400_000).map(|number| format!("{number}\n")))).unwrap();
    let ended = team.push(MAIN).await;
    ended.is("protected_ref", "succeeded").says(0, "from lib").says(0, "key *** of runner");
    ended.says(1, "from home from sub");
    assert_eq!(ended.run["jobs"][0]["tests"]["passed"], 1, "{:#}", ended.run);
    assert_eq!(ended.run["annotations"][0]["file"], "sub/b");
    let sent = |job: usize| ended.logs[job].split_once("Sent ").unwrap().1.split_once(" of ").unwrap().0;
    assert!(sent(0).contains('M') && !sent(1).contains('M'), "{} and then {}", sent(0), sent(1));
    until_nothing_is_left(&host).await;
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cancelled_job_leaves_no_process_or_file_on_its_host() {
    let workflow = "on: push
jobs:
  a:
    runs-on: board
    steps:
      - run: |
          (env -i setsid sleep 600 >/dev/null 2>&1 &)
          sudo -b setsid sleep 600 >/dev/null 2>&1
          sudo mkdir -p of/root
      - { run: sleep 600, timeout-minutes: 0.01, continue-on-error: true }
      - run: trap '' TERM; touch ready; sleep 600
      - { run: echo cleans up $((1 + 1)), if: always() }";
    let host = SshHost::start().unwrap();
    let team = team_on(&host, workflow).await;
    let run = start_run(&team).await;
    let script = "until test -e ready; do sleep 0.05; done; id -un";
    let done = shell(&team, &token(&team, "submit").await, &run, script).await;
    assert_eq!(done.text().lines().last(), Some("runner"), "{}", done.stderr);
    assert_has(&host.leftovers().unwrap(), &["sudo -b", "troupe/1"]);
    team.set(&format!("run cancel {run}")).await;
    team.ended(&run).await.is("protected_ref", "cancelled").says(0, "cleans up 2");
    until_nothing_is_left(&host).await;
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn host_refuses_containers_and_gets_no_job_of_a_fork() {
    let workflow = "on: [push, pull_request]
jobs:
  a: { runs-on: board, container: 'troupe/busybox:local', steps: [run: 'true'] }
  b: { runs-on: board, services: { db: { image: 'troupe/busybox:local' } }, steps: [run: 'true'] }
  c: { runs-on: board, steps: [uses: 'docker://troupe/busybox:local'] }";
    let host = SshHost::start().unwrap();
    let team = team_on(&host, workflow).await;
    let ended = team.push(MAIN).await;
    for (job, what) in ["`container`", "`services`", "this step"].into_iter().enumerate() {
        ended.is("protected_ref", "failed").says(job, &format!("{what} needs a node with Docker"));
    }
    team.commit_at("refs/pull/1/head", "");
    let of_fork = team.send("pull_request", &team.pull_request(1, "eve/demo")).await.remove(0);
    assert_has(&team.set(&format!("why {of_fork}")).await, &["it is a fork's job"]);
    assert_has(&team.cli("plan --label linux").await.text(), &["driver.takes_all_jobs"]);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_command_adds_a_host_whose_key_stays_pinned() {
    let host = SshHost::start().unwrap();
    let [mut peer, mut worker] = [1, 2].map(Machine::new);
    peer.start("init --name one").await;
    let token = peer.run("token create board --right worker --json").await.json();
    let unnamed = format!("join {}", token["token"].as_str().unwrap());
    let join = format!("{unnamed} --name board");
    let driver = host.driver_command().join(" ");
    let refused = worker.run(&format!("{join} HERE -- {driver} --host-key SHA256:other")).await;
    assert_has(&refused.stderr, &["not SHA256:other"]);
    assert_has(
        &worker.run(&format!("{unnamed} --name one HERE -- {driver}")).await.stderr,
        &["another name"],
    );

    worker.start_with(&format!("{join} HERE --json -- {driver}")).await;
    let done = peer.run("submit --follow --label board --label self-hosted whoami").await;
    assert_eq!(done.text().lines().last(), Some("runner"), "{}", done.stderr);

    assert_has(&worker.run(&format!("{unnamed} HERE -- {driver}")).await.stderr, &["its own --dir"]);

    host.run("mkdir /old; mv /etc/ssh/ssh_host_* /old; ssh-keygen -A; kill -HUP $(cat /run/sshd.pid)")
        .unwrap();
    let run = peer.run("submit --label board true").await.text();
    until("the cluster's health names the changed key", async || {
        let said = peer.run("health").await.text();
        saw(&said);
        said.contains("has changed").then_some(())
    })
    .await;
    worker.kill().await;
    worker.start_with(&format!("{join} HERE --json -- {driver}")).await;
    host.run("mv /old/* /etc/ssh; kill -HUP $(cat /run/sshd.pid)").unwrap();
    let waited = peer.run(&format!("run watch {}", run.trim())).await;
    assert_eq!(waited.code, 0, "the job must wait for its host: {}", waited.text());
}
