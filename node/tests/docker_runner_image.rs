//! The image that a cluster builds for its jobs, and the machine that they find in it.
//!
//! The tests of building and sharing use a base whose `bash` stands in for all scripts of the definition.

use std::io::Write as _;
use std::process::{Command, Stdio};

use node::config::{Config, Executor};
use node::server::RunningNode as _;
use serde_json::Value;

use crate::run_support::{Checkout, done};
use crate::setup_support::{MAIN, Project, docker, line, setup, until};
use crate::trust_support::Team;

/// Built from the real definition by scripts/base-image.sh.
const SMALL_IMAGE: &str = "troupe/runner-small:local";
const WHOAMI: &str = "on: push
jobs:
  test:
    runs-on: ubuntu-latest
    defaults: {run: {shell: sh}}
    steps: [run: 'echo got $(id -un) $ImageOS $(cat /extra)']";

const WORKING_SCRIPTS: &str = r#"echo "troupe: step: $1"
case $1 in
    install-base.sh) mkdir -p /usr/local/bin /etc/troupe ;;
    install-go.sh) echo "troupe: missing: Go: no mirror" ;;
    install-extra.sh) echo "$PACKAGES" >/extra ;;
    configure.sh) echo runner:x:1001:1001::/home/runner:/bin/sh >>/etc/passwd
        mkdir -p /home/runner/work; chown -R 1001:1001 /home/runner
        printf '%s\n' 'Go: no mirror' ${FALLBACK:+"$FALLBACK"} >/etc/troupe/missing ;;
esac"#;
const LOSE_YQ: &str = "[ $1 != install-programs.sh ] || echo 'troupe: missing: yq: 503'";
const FAILING_SCRIPTS: &str = "echo 'troupe: error: cannot reach the mirror'; exit 1";

/// A base image of one test. Its name is part of the recipe, so no other test finds its builds.
struct Base {
    name: String,
    older_images: Vec<String>,
}

impl Base {
    fn new(scripts: &str) -> Self {
        let name = format!("127.0.0.1:1/base-{:x}", rand::random::<u64>());
        let base = Self { name, older_images: runner_images() };
        base.set_scripts(scripts);
        base
    }

    fn set_scripts(&self, scripts: &str) {
        let build = ["build", "--quiet", "--network=none", "--tag", &self.name, "--build-arg"];
        let mut command = Command::new("docker");
        command.args(build).arg(format!("SCRIPT=#!/bin/sh\n{scripts}")).arg("-").env("DOCKER_BUILDKIT", "0");
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
        let text =
            "FROM troupe/busybox:local\nARG SCRIPT\nRUN echo \"$SCRIPT\" >/bin/bash && chmod +x /bin/bash";
        child.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
        assert!(child.wait().unwrap().success());
    }

    fn configure(&self, config: &mut Config) {
        config.runner.executor = Executor::Docker;
        config.runner.default_image = attempt::BARE_IMAGE.to_owned();
        config.runner.warm_containers = 0;
        config.node.labels = vec!["ubuntu-latest".to_owned()];
        config.image.base.clone_from(&self.name);
        config.image.packages = vec!["graphviz".to_owned()];
        config.cluster.ca_key = config.cluster.ca.with_file_name("ca-key.pem");
    }

    fn builds(&self) -> Vec<String> {
        runner_images().into_iter().filter(|image| !self.older_images.contains(image)).collect()
    }

    fn remove_builds(&self) {
        docker(&format!("image rm --force {}", self.builds().join(" ")));
    }
}

impl Drop for Base {
    fn drop(&mut self) {
        self.remove_builds();
        docker(&format!("image rm {}", self.name));
    }
}

fn runner_images() -> Vec<String> {
    docker("image ls --format {{.Repository}}:{{.Tag}} troupe.invalid/runner")
}

/// Waits until the cluster's only image has this field.
async fn image_with(team: &Team, field: &str) -> Value {
    let has_field = |images: &Value| {
        let image = &images["items"][0];
        image[field].is_object() && (field == "build" || image["build"].is_null())
    };
    team.node.get_until("/v1/images", &format!("has the field {field}"), has_field).await["items"][0].take()
}

async fn until_health_says(team: &Team, words: &str) {
    until(&format!("`troupe health` says {words:?}"), async || {
        Vec::from_iter(team.cli("health").await.text().split_whitespace()).join(" ").contains(words)
    })
    .await;
}

#[tokio::test]
async fn new_cluster_builds_its_image_shares_it_and_keeps_it_if_a_refresh_fails_or_loses_a_tool() {
    let base = Base::new(WORKING_SCRIPTS);
    let project = Project::start(WHOAMI, |config| base.configure(config)).await;
    let team = &project.team;
    assert_eq!(image_with(team, "build").await["build"]["node"], "alone", "it begins before any job");
    let first = project.push().await;
    first.says(0, "image troupe:ubuntu-latest: waiting while this node builds it: configure.sh");
    first.says(0, "troupe: image: troupe:ubuntu-latest (built ").says(0, "troupe: user: runner, with sudo");
    assert_eq!(line(&first, "got"), "runner ubuntu24 graphviz");
    let built = image_with(team, "built").await["built"].take();
    assert!(team.set("image").await.contains("lacks Go: no mirror"));
    first.says(0, "image troupe:ubuntu-latest: lacks Go: no mirror");
    until_health_says(team, "lacks Go").await;

    // The worker shares this machine's engine, so take the image away. A build would now fail.
    base.set_scripts(FAILING_SCRIPTS);
    base.remove_builds();
    team.set("drain alone").await;
    let worker = team.node.add_worker("worker", |_| {}).await;
    project.commit("src/code", "code-2");
    project.push().await.says(0, "waiting while this node loads it from the cluster").says(0, "got runner");
    assert_eq!(base.builds(), [built["tag"].as_str().unwrap()]);

    team.set("image refresh").await;
    let image = image_with(team, "failure").await;
    assert_eq!((&image["built"], &image["failure"]["reason"]), (&built, &"cannot reach the mirror".into()));
    until_health_says(team, "so jobs get the one that was built").await;

    base.set_scripts(&format!("{WORKING_SCRIPTS}\n{LOSE_YQ}"));
    team.set("image refresh").await;
    assert_eq!(image_with(team, "failure").await["built"], built);
    until_health_says(team, "the new image has lost yq: 503").await;
    assert_eq!(base.builds(), [built["tag"].as_str().unwrap()]);
    project.commit("src/code", "code-3");
    project.push().await.says(0, "got runner");
    worker.stop().await;
    project.stop().await;
}

#[tokio::test]
async fn job_fails_with_the_cause_of_a_failed_build_and_a_worker_builds_for_its_pool() {
    let base = Base::new(FAILING_SCRIPTS);
    let project = Project::start(WHOAMI, |config| {
        base.configure(config);
        config.node.slots = 0;
    });
    let project = project.await;
    let team = &project.team;
    let worker = team.node.add_worker("worker", |config| config.node.slots = 1).await;
    let failed = team.push(MAIN).await;
    failed.is("protected_ref", "failed");
    failed.says(0, "cannot build the image troupe:ubuntu-latest: cannot reach the mirror");
    until_health_says(team, "so jobs that need it fail: cannot reach the mirror").await;

    base.set_scripts(WORKING_SCRIPTS);
    team.set("image refresh").await;
    let image = image_with(team, "built").await;
    assert_eq!(image["pool"], "default");
    let state = team.node.store().state();
    let blob = state.replaceable_blobs().next().unwrap();
    assert!(team.node.peer_dir().join("blobs").exists() && state.copies.contains(&blob.digest));
    project.commit("src/code", "code-2");
    project.push().await.says(0, "got runner");
    worker.stop().await;
    project.stop().await;
}

#[tokio::test]
async fn new_cluster_falls_back_to_another_base_until_its_own_builds() {
    let base = Base::new(FAILING_SCRIPTS);
    let fallback = Base::new(WORKING_SCRIPTS);
    let project = Project::start(WHOAMI, |config| {
        base.configure(config);
        config.image.fallback_base.clone_from(&fallback.name);
        config.image.may_lack = vec!["yq".to_owned()];
    });
    let project = project.await;
    let team = &project.team;
    let warning =
        format!("it is built on {} instead, after this failure: cannot reach the mirror", fallback.name);
    project.push().await.says(0, &warning).says(0, "got runner");
    until_health_says(team, "instead, after this failure: cannot reach the mirror").await;
    assert!(team.set("image").await.contains(&warning));

    base.set_scripts(&format!("{WORKING_SCRIPTS}\n{LOSE_YQ}"));
    team.set("image refresh").await;
    let expected = serde_json::json!(["Go: no mirror", "yq: allowed by image.may_lack: 503"]);
    let is_on_own_base = |images: &Value| images["items"][0]["built"]["missing"] == expected;
    team.node.get_until("/v1/images", "has an image on its own base", is_on_own_base).await;
    project.stop().await;
}

#[test]
fn local_runs_build_the_image_once_and_keep_it_if_a_refresh_loses_a_tool() {
    let base = Base::new(WORKING_SCRIPTS);
    let checkout = Checkout::of(&[(".github/workflows/ci.yml", WHOAMI)]);
    let run = || {
        let mut command = checkout.run(&[".github/workflows/ci.yml"]);
        command.env("TROUPE_IMAGE__BASE", &base.name);
        let run = done(command);
        assert!(run.code == Some(0) && run.stdout.contains("got runner"), "{}{}", run.stdout, run.stderr);
        assert!(run.stdout.contains("lacks Go: no mirror"), "{}", run.stdout);
        run.stdout
    };
    for builds in [true, false] {
        let output = run();
        assert_eq!(output.contains("waiting while this node builds it"), builds, "{output}");
    }

    // A tag ends with the time of its build.
    let [fresh] = &base.builds()[..] else { panic!("expected one build") };
    let outdated = format!("{}-1", fresh.rsplit_once('-').unwrap().0);
    docker(&format!("tag {fresh} {outdated}"));
    docker(&format!("image rm {fresh}"));
    base.set_scripts(&format!("{WORKING_SCRIPTS}\n{LOSE_YQ}"));
    let output = run();
    assert!(output.contains("so the last one is used: the new image has lost yq: 503; to"), "{output}");
    assert_eq!(base.builds(), [outdated]);
}

#[tokio::test]
async fn steps_have_githubs_user_and_environment() {
    let workflow = r#"on: push
jobs:
  test:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - run: |
          echo changed >src/code; chmod 444 src/code
          echo file $( (echo again >src/code) 2>/dev/null || echo refuses) $(stat -c %U src)
          echo user $USER $HOME $(id -un) $(sudo -n id -un) ${ImageOS:+os} ${{ job.container && 'set' || 'unset' }}
          echo root $(sudo grep CapEff /proc/self/status)
          mkdir -p ~/.local/bin; cp /bin/true ~/.local/bin/linter
          sudo -u nobody sh -c 'sleep 60 >/dev/null 2>&1 & echo $! >/tmp/daemon.pid'
      - run: linter && command -v systemctl && sudo kill $(cat /tmp/daemon.pid)"#;
    let project =
        Project::start(workflow, |config| config.runner.default_image = SMALL_IMAGE.to_owned()).await;
    let ended = project.push().await;
    assert_eq!(line(&ended, "file"), "refuses runner");
    assert_eq!(line(&ended, "user"), "runner /home/runner runner root os unset");
    assert_eq!(line(&ended, "root"), "CapEff: 00000000a00425fb", "the same as the root of any job");
    project.stop().await;
}

#[tokio::test]
async fn actions_own_their_files() {
    let workflow = r#"on: push
jobs:
  test:
    runs-on: linux
    steps:
      - uses: team/early@v1
      - run: |
          mkdir local; echo 'runs: {using: composite, steps: [uses: team/late@v1]}' >local/action.yml
      - uses: ./local"#;
    let project =
        Project::start(workflow, |config| config.runner.default_image = SMALL_IMAGE.to_owned()).await;
    for name in ["early", "late"] {
        let main = format!("cd ${{0%/*}} && chmod +x main && touch new && echo {name} $(stat -c %U . post)");
        project.add_action(&format!("team/{name}"), &main, "true");
        project.register_action(&format!("team/{name}")).await;
    }
    let ended = project.push().await;
    assert_eq!([line(&ended, "early"), line(&ended, "late")], ["runner runner"; 2]);
    project.stop().await;
}

#[tokio::test]
async fn set_up_with_sudo_gets_a_snapshot() {
    let workflow = "on: push
jobs:
  test:
    runs-on: linux
    x-troupe: {setup: install}
    steps:
      - uses: actions/checkout@v4
      - {id: install, run: 'sudo cp package-lock.json /usr/share/lock; touch ~/own; python3 ring.py'}
      - run: echo got $(cat /usr/share/lock) $(stat -c %U /usr/share/lock ~/own)";
    let project =
        Project::reusing(workflow, |config| config.runner.default_image = SMALL_IMAGE.to_owned()).await;
    // Node.js uses io_uring like this, wherever it can set it up.
    let ring = "import ctypes; call = ctypes.CDLL(None).syscall
if (ring := call(425, 1, ctypes.create_string_buffer(120))) >= 0: call(426, ring, 0, 0, 0, None, 0)";
    project.commit("ring.py", ring);
    let first = project.push().await;
    project.builder(&first).await.is("protected_ref", "succeeded");
    for (path, text, expected) in [("src/code", "code-2", "hit"), ("package-lock.json", "lock-2", "miss")] {
        project.commit(path, text);
        let ended = project.push().await;
        assert_eq!(setup(&ended)["reuse"], expected, "{:#}", setup(&ended));
        let lock = if expected == "hit" { "lock-1" } else { "lock-2" };
        assert_eq!(line(&ended, "got"), format!("{lock} root runner"));
    }
    project.stop().await;
}

#[tokio::test]
async fn log_begins_with_the_machine_and_a_failure_names_what_it_lacks() {
    let workflow = "on: push
jobs:
  tool: {runs-on: linux, steps: [run: mvn --version]}
  docker: {runs-on: linux, steps: [run: 'echo Cannot connect to the Docker daemon; false']}
  token: {runs-on: linux, steps: [run: 'echo \"Input required and not supplied: github-token\"; false']}
  other: {runs-on: linux, steps: [run: 'mvn || true', run: 'false']}";
    let project = Project::start(workflow, |_| {}).await;
    project.team.set("repo add team/demo --rootless-docker off").await;
    let ended = project.team.push(MAIN).await;
    assert!(ended.logs[0].starts_with("troupe: image: "), "{}", ended.logs[0]);
    ended.says(0, "hint: mvn is not on the PATH of the image troupe/busybox:local");
    ended
        .says(1, "`troupe repo add team/demo --rootless-docker trusted`")
        .says(2, "`troupe secret set team/demo GITHUB_TOKEN`");
    assert!(!ended.logs[3].contains("hint"), "{}", ended.logs[3]);
    let shown = project.team.cli(&format!("run show {}", ended.run["id"].as_str().unwrap())).await.text();
    assert!(shown.contains("mvn is not on the PATH"), "{shown}");

    let first = Vec::from_iter(ended.logs[0].lines().take(5).map(|line| line.trim_start_matches("troupe: ")));
    assert_eq!(first[..2], ["image: troupe/busybox:local", "user: root"]);
    assert!(first[2].starts_with("size: ") && first[2].contains(" of memory, 1 CPU"), "{first:?}");
    assert_eq!(first[3..], ["token: none", "Docker: none"]);
    project.stop().await;
}

#[tokio::test]
async fn stored_settings_of_images_reach_a_running_worker() {
    let [broken, working] = [FAILING_SCRIPTS, WORKING_SCRIPTS].map(Base::new);
    let project = Project::start(WHOAMI, |config| {
        broken.configure(config);
        config.node.slots = 0;
    });
    let project = project.await;
    let team = &project.team;
    let worker = team.node.add_worker("worker", |config| config.node.slots = 1).await;
    team.push(MAIN).await.says(0, "cannot reach the mirror");

    team.set(&format!("cluster set image.base={} image.packages=jq,zip", working.name)).await;
    project.commit("src/code", "code-2");
    assert_eq!(line(&project.push().await, "got"), "runner ubuntu24 jq zip");

    team.set("cluster set runner.images=ubuntu-latest=troupe/busybox:local").await;
    project.commit("src/code", "code-3");
    project.push().await.says(0, "got root");
    worker.stop().await;
    project.stop().await;
}
