//! A node with Docker, and a repository whose `npm` is a script that shows what a set-up may do.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;

use fixtures::wait::{Wait, saw};
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use node::config::{Config, Executor};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::trust_support::{Ended, FILE, Team};

pub const MAIN: &str = "refs/heads/main";

/// Each test has a process of its own.
static METRICS: LazyLock<PrometheusHandle> =
    LazyLock::new(|| PrometheusBuilder::new().install_recorder().unwrap());

const NPM: &str = r#"#!/bin/sh
set -e
mkdir -p node_modules/dep /opt/tool
cat package-lock.json npm-shrinkwrap.json >node_modules/dep/lock 2>/dev/null || true
cat /proc/sys/kernel/random/uuid >/opt/tool/stamp
env | grep -v -e ^ACTIONS_RUNTIME_TOKEN -e ^TROUPE_BUILD_CACHE_URL >/opt/tool/env
ln /opt/tool/stamp /opt/tool/link; chown 7:8 /opt/tool/link; ln -s /opt/tool node_modules/tool; rm /bin/yes
echo kept >$RUNNER_TEMP/note; echo FROM_SETUP=variable >>$GITHUB_ENV; echo /opt/tool >>$GITHUB_PATH
echo one=file >>$GITHUB_OUTPUT; echo '::set-output name=two::command'
. ./more
"#;

/// Prints `stamp ID`, where the id differs whenever the set-up has really run.
pub const WORKFLOW: &str = r#"on: push
jobs:
  test:
    runs-on: linux
    env: { PATH: '/home/runner/work/demo/demo/bin:/bin:/usr/bin', FLAVOR: '${{ vars.FLAVOR }}' }
    steps:
      - uses: actions/checkout@v4
      - { id: install, run: npm ci }
      - name: Test
        run: |
          echo stamp $(cat node_modules/tool/stamp); echo container $(hostname)
          echo got $(cat src/code node_modules/dep/lock $RUNNER_TEMP/note) $FROM_SETUP ${{ join(steps.install.outputs.*) }} ${PATH%%:*}
          echo files $(stat -c '%u:%g %h' /opt/tool/link) $(ls /bin/yes 2>/dev/null) end
          grep -e ^GITHUB_SHA= -e k3y-value /opt/tool/env >/dev/null && echo knows its run || echo knows no run
"#;

pub struct Project {
    pub team: Team,
    _runtimes: TempDir,
}

impl Project {
    /// Turns reuse off, so that no build of a snapshot takes the node's only slot.
    pub async fn start(workflow: &str, change: impl FnOnce(&mut Config)) -> Self {
        let project = Self::reusing(workflow, change).await;
        project.team.set("repo add team/demo --reuse-setup false").await;
        project
    }

    /// Its Node.js is a shell, so that the programs of JavaScript actions are shell scripts.
    pub async fn reusing(workflow: &str, change: impl FnOnce(&mut Config)) -> Self {
        LazyLock::force(&METRICS);
        let runtimes = tempfile::tempdir().unwrap();
        write_program(&runtimes.path().join("node24/bin/node"), "#!/bin/sh\nexec /bin/sh \"$@\"\n");
        let team = Team::start(workflow, |config| {
            config.node.slots = 1;
            config.runner.executor = Executor::Docker;
            config.runner.default_image = "troupe/busybox:local".to_owned();
            config.actions.node_directory = runtimes.path().to_owned();
            // By default, a node with less than 20 GiB free may prepare no spares, and tests would wait for them.
            config.runner.disk_low_mib = 1;
            change(config);
        });
        let project = Self { team: team.await, _runtimes: runtimes };
        write_program(&project.team.git.repo().join("bin/npm"), NPM);
        for (path, text) in [("package-lock.json", "lock-1"), ("more", "true"), ("src/code", "code-1")] {
            project.commit(path, text);
        }
        project
    }

    pub fn commit(&self, path: &str, line: &str) {
        self.team.git.commit(path, &format!("{line}\n")).unwrap();
    }

    pub fn commit_program(&self, path: &str, line: &str) {
        write_program(&self.team.git.repo().join(path), "");
        self.commit(path, &format!("#!/bin/sh\n{line}"));
    }

    pub fn set_workflow(&self, workflow: &str) {
        self.commit(FILE, workflow);
    }

    /// Publishes a JavaScript action at the tag v1.
    pub fn add_action(&self, name: &str, main: &str, post: &str) {
        let action = self.team.git.repo().join("../..").join(name);
        std::fs::create_dir_all(&action).unwrap();
        let metadata = "inputs: {tool-version: {}}\nruns: {using: node24, main: main, post: post}";
        for (file, text) in [("action.yml", metadata), ("main", main), ("post", post)] {
            std::fs::write(action.join(file), text).unwrap();
        }
        let commit = ["-c", "user.name=t", "-c", "user.email=t@example.com", "commit", "-q", "-m", "action"];
        for args in [&["init", "-q", "-b", "main"][..], &["add", "."], &commit, &["tag", "v1"]] {
            fixtures::git(&action, args).unwrap();
        }
    }

    pub async fn register_action(&self, name: &str) {
        self.team
            .register(name, json!({ "shares_actions": true, "shares_actions_with": ["team/demo"] }))
            .await;
    }

    /// Pushes `main`, and waits for its run, which must succeed.
    pub async fn push(&self) -> Ended {
        let ended = self.team.push(MAIN).await;
        ended.is("protected_ref", "succeeded");
        ended
    }

    /// Waits for the run that builds the snapshot which a run has asked for.
    pub async fn builder(&self, of: &Ended) -> Ended {
        let id = setup(of)["builder"].as_str().unwrap_or_else(|| panic!("no builder: {:#}", of.run));
        self.team.ended(id).await
    }

    /// Waits until a spare or warm container is ready for each entry of `kinds`.
    pub async fn until_ready<const N: usize>(&self, kinds: [&str; N]) {
        let is_ready = |kind: &&str| {
            let count = kinds.iter().filter(|other| *other == kind).count();
            let metrics = METRICS.render();
            saw(Vec::from_iter(metrics.lines().filter(|line| line.starts_with("troupe_prepared"))).join("\n"));
            metrics.contains(&format!("troupe_prepared_ready{{kind=\"{kind}\"}} {count}"))
        };
        until(&format!("{kinds:?} are ready"), async || kinds.iter().all(is_ready)).await;
    }

    /// Also waits for the builds of snapshots, and for warm-ups.
    pub async fn until_idle(&self) {
        until("all runs end", async || {
            let state = self.team.node.store().state();
            state.open_jobs == 0 && state.pending_deliveries.is_empty()
        })
        .await;
    }

    pub fn docker(&self, words: &str) -> Vec<String> {
        let id = self.team.node.runner_id();
        docker(&format!("{words} --filter label=troupe.node={id}"))
    }

    /// Stops the node, checks that it leaves no warm container, and removes the rest.
    pub async fn stop(self) {
        let filter = format!("--filter label=troupe.node={}", self.team.node.runner_id());
        // The last run may have asked for a snapshot.
        self.until_idle().await;
        until("the containers of all attempts are removed", async || {
            docker(&format!("ps -a --format {{{{.Names}}}} {filter}"))
                .iter()
                .all(|name| !name.starts_with("troupe-"))
        })
        .await;
        self.team.node.stop().await;
        let left = docker(&format!("ps -q {filter}"));
        for kind in ["container", "network", "volume", "image"] {
            let all = if kind == "container" { "-aq" } else { "-q" };
            docker(
                &format!("{kind} rm -f {}", docker(&format!("{kind} ls {all} {filter}")).join(" "))
                    .replace("network rm -f", "network rm"),
            );
        }
        assert_eq!(left, [""; 0]);
    }
}

pub fn docker(words: &str) -> Vec<String> {
    let output = Command::new("docker").args(words.split_whitespace()).output().unwrap();
    saw(format_args!("docker {words}: {output:?}"));
    String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect()
}

/// Waits for something outside the replicated state.
pub async fn until(what: &str, holds: impl AsyncFn() -> bool) {
    Wait::long(what).until(async || holds().await.then_some(())).await;
}

fn write_program(path: &Path, text: &str) {
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(path, text).unwrap();
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).unwrap();
}

pub fn setup(ended: &Ended) -> &Value {
    &ended.run["jobs"][0]["setup"]
}

/// Returns the rest of the log's line that begins with `word`.
#[track_caller]
pub fn line<'a>(ended: &'a Ended, word: &str) -> &'a str {
    let found = ended.logs[0].lines().find_map(|line| line.strip_prefix(word)?.strip_prefix(' '));
    found.unwrap_or_else(|| panic!("no line {word:?} in {}", ended.logs[0]))
}
