//! Spares, warm containers and copies of tools, with real containers.

use std::collections::BTreeSet;

use serde_json::json;

use crate::docker_engines::CAPABILITIES;
use crate::docker_images::TestRegistry;
use crate::setup_support::{Project, docker, line, until};
use crate::trust_support::Ended;

const WORKFLOW: &str = r#"on: push
jobs:
  test:
    runs-on: linux
    steps:
      - run: |
          echo before $(ls -A . $RUNNER_TEMP | grep -c -v -e : -e '^$'); touch $RUNNER_TEMP/begun
      - uses: actions/checkout@v4
      - { uses: actions/cache@v4, with: { path: deps, key: near } }
      - { uses: actions/cache@v4, with: { path: ~/far, key: far } }
      - run: |
          echo container $(hostname)
          echo got $GITHUB_RUN_NUMBER $(cat src/* deps/* ~/far) $(test -s $GITHUB_EVENT_PATH && wget -S -O- $ACTIONS_CACHE_URL 2>&1 | grep -c ^..HTTP)
          echo inodes $(stat -c %i package-lock.json deps/a)
          test $RUNNER_TEMP/begun -nt package-lock.json && echo stale
          mkdir -p deps; echo dep >deps/a; echo far >~/far; echo dirty >src/dirty; mv deps moved; mv moved deps
"#;

fn spare_inode(project: &Project, file: &str) -> String {
    let mut spares = std::fs::read_dir(project.team.node.data_dir().join("attempts/spares")).unwrap();
    let found = spares.find_map(|spare| spare.unwrap().path().join(file).metadata().ok()).unwrap();
    std::os::unix::fs::MetadataExt::ino(&found).to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn next_job_gets_unused_spares_and_a_warm_container() {
    // Without this capability the workspace is a mount, which never gives its files back.
    let container = "    container: { image: 'troupe/busybox:local', options: --cap-drop DAC_OVERRIDE }";
    let project = Project::start(&format!("{WORKFLOW}{container}"), |_| {}).await;
    project.push().await;
    let warm = || project.docker("ps -q --filter label=troupe.warm");
    let mut used = Vec::new();
    for number in 2..4 {
        project.until_ready(["checkout", "cache", "container"]).await;
        let waiting = warm();
        let inodes = ["package-lock.json", "workspace/deps/a"].map(|file| spare_inode(&project, file));
        project.commit("src/code", &format!("code-{number}"));
        let ended = project.push().await;
        assert_eq!([line(&ended, "container")], waiting[..]);
        assert_eq!(line(&ended, "inodes"), inodes.join(" "));
        assert_eq!(
            [line(&ended, "before"), line(&ended, "got")],
            ["0", &format!("{number} code-{number} dep far 1")]
        );
        assert!(!ended.logs[0].lines().any(|line| line == "stale") && !used.contains(&waiting));
        used.push(waiting);
    }

    // Another repository's job gets none of them.
    project.until_ready(["checkout", "cache", "container"]).await;
    let waiting = warm();
    let script = "echo container $(hostname) $(ls -A /workspace 2>/dev/null | grep -v :)";
    let (_, run) = project.team.node.post("/v1/runs", json!({ "script": script })).await;
    let ended = project.team.ended(run["id"].as_str().unwrap()).await;
    assert!(
        line(&ended, "container").len() == 12 && !waiting.iter().any(|id| id == line(&ended, "container"))
    );
    until("two containers are warm", async || warm().len() == 2).await;
    project.stop().await;
}

/// A blocking call within `join!` would also stall the request of the other branch.
async fn docker_on_thread(words: String) -> Vec<String> {
    tokio::task::spawn_blocking(move || docker(&words)).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_job_of_a_run_finds_a_warm_container_and_leaves_no_process() {
    let workflow = "on: push
jobs:
  first:
    runs-on: linux
    steps:
      - run: echo container $(hostname); until [ -e /tmp/go ]; do sleep 0.05; done
      - run: sleep 2654435 >/dev/null 2>&1 &
  later:
    needs: first
    runs-on: linux
    strategy: { matrix: { n: [1, 2] } }
    steps: [run: echo container $(hostname)]";
    let project = Project::start(workflow, |config| config.node.slots = 2).await;
    let list = format!("ps -q --filter label=troupe.node={}", project.team.node.runner_id());
    let running = || docker_on_thread(format!("{list} --filter name=^troupe-"));
    let release_first = async || {
        until("the first job runs", async || running().await.len() == 1).await;
        let container = running().await.remove(0);
        docker_on_thread(format!("exec {container} touch /tmp/go")).await;
    };
    let containers = |ended: &Ended| {
        let lines = ended.logs.iter().flat_map(|log| log.lines());
        BTreeSet::from_iter(lines.filter_map(|line| Some(line.strip_prefix("container ")?.to_owned())))
    };
    let warm =
        async || BTreeSet::from_iter(docker_on_thread(format!("{list} --filter label=troupe.warm")).await);

    // While the first job runs, the node prepares for the next one, which it has never seen.
    let (first, guessed) = tokio::join!(project.push(), async {
        project.until_ready(["container"]).await;
        let guessed = warm().await;
        release_first().await;
        guessed
    });
    assert!(guessed.is_subset(&containers(&first)), "{guessed:?}");

    project.until_ready(["container"; 3]).await;
    until("the used containers are removed", async || warm().await.len() == 3).await;
    let waiting = warm().await;
    let (second, ()) = tokio::join!(project.push(), release_first());
    assert_eq!(containers(&second), waiting);
    let commands = std::fs::read_dir("/proc")
        .unwrap()
        .flatten()
        .flat_map(|one| std::fs::read(one.path().join("cmdline")));
    assert_eq!(commands.filter(|command| command == b"sleep\x002654435\0").count(), 0);
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn branches_get_private_copies_of_the_tools_that_they_ask_for() {
    let workflow = "on: push
jobs:
  test:
    runs-on: linux
    steps:
      - { uses: team/setup-tool@v1, with: { tool-version: 2 } }
      - run: echo got $(cd $RUNNER_TOOL_CACHE; cat */*/x64/by)
      - { if: github.run_number > 1, run: echo $GITHUB_REF_NAME >$RUNNER_TOOL_CACHE/tool/2.1/x64/by }";
    let project = Project::start(workflow, |_| {}).await;
    let main = "cd /; test -d $RUNNER_TOOL_CACHE/tool/2.1 && exit; echo downloads now
        for tool in other/2.1 tool/2.1 tool/20.0; do mkdir -p $RUNNER_TOOL_CACHE/$tool/x64; echo new >$RUNNER_TOOL_CACHE/$tool/x64/by
        touch $RUNNER_TOOL_CACHE/$tool/x64.complete; done";
    project.add_action("team/setup-tool", main, "");
    project.register_action("team/setup-tool").await;
    assert_eq!(line(&project.push().await, "downloads"), "now");
    project.team.commit_at("refs/heads/side", "");
    for _ in 0..2 {
        let side = project.team.push("refs/heads/side").await;
        assert_eq!(line(side.is("branch", "succeeded"), "got"), "new");
    }
    assert_eq!(line(&project.push().await, "got"), "new");
    // That run has changed only its own copy.
    assert_eq!(line(&project.push().await, "got"), "new");
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn next_engine_gets_the_files_of_pulled_images_and_still_asks_the_registry() {
    let mut registry = TestRegistry::start();
    let [pulled, base] = ["pulled", "base"].map(|name| format!("test-{}/{name}:1", std::process::id()));
    registry.publish(&pulled, 1).await;
    registry.publish(&base, 1).await;
    let workflow = format!(
        "on: push
jobs:
  test:
    runs-on: linux
    steps:
      - run: |
          echo has $(docker image ls --format '{{{{.Repository}}}}') end
          docker run --rm {pulled} sh -c 'echo version $VERSION'
          echo FROM {base} >Dockerfile; echo COPY . / >>Dockerfile
          DOCKER_BUILDKIT=1 docker build --tag built ."
    );
    let project = Project::start(&workflow, |config| {
        config.runner.default_image = "troupe/engine:local".to_owned();
        config.runner.engine_image = "troupe/engine:local".to_owned();
        config.runner.engine_capabilities = serde_json::from_str(CAPABILITIES).unwrap();
        // Only as a mirror can both the node and the job's engine reach a registry on loopback.
        config
            .runner
            .registries
            .entry("docker.io".to_owned())
            .or_default()
            .mirror
            .clone_from(&registry.address);
    })
    .await;
    project.team.set("repo add team/demo --docker true").await;
    assert_eq!(line(project.push().await.says(0, "Pull complete"), "has"), "end");

    registry.publish(&pulled, 2).await;
    let second = project.push().await;
    second.says(0, &format!("has the files of docker.io/{base}, {pulled} from the node"));
    assert_eq!([line(&second, "has"), line(&second, "version")], ["<none> <none> end", "2"]);
    assert!(!second.logs[0].contains("Pull complete"), "{}", second.logs[0]);
    project.stop().await;
}
