//! Builds the Debian package and the container image with scripts/package.sh, installs each into a temporary
//! directory, and runs a first job with it.
//!
//! They need root, as the installed node does.

use std::ffi::OsString;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use fixtures::GitServer;
use fixtures::wait::{saw, until};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

const WORKFLOW: &str = "on: workflow_dispatch\njobs:\n  first:\n    runs-on: ubuntu-latest\n    steps:\n      \
    - uses: actions/checkout@v4\n      - run: echo \"built $(cat file)\"\n";

/// A directory that stands for a machine's root directory, and the node installed there.
struct Machine {
    root: TempDir,
    /// A loopback address that only this node uses, so that its usual ports are free.
    ip: String,
    node: Option<Child>,
    /// The image that this test built. The node's container is named after it.
    image: Option<String>,
}

impl Machine {
    /// `number` distinguishes the machines of this process.
    fn new(number: u8) -> Self {
        let [_, _, high, low] = (std::process::id() % 64_000).to_be_bytes();
        let ip = format!("127.{}.{low}.{number}", 2 + high);
        Self { root: tempfile::tempdir().unwrap(), ip, node: None, image: None }
    }

    fn path(&self, path: &str) -> PathBuf {
        self.root.path().join(path)
    }

    /// Changes absolute paths below these directories to paths below the root of this machine.
    fn move_paths(&self, file: &str, directories: &[&str]) -> String {
        let file = self.path(file);
        let mut text = fs::read_to_string(&file).unwrap();
        for directory in directories {
            text = text.replace(directory, &format!("{}{directory}", self.root.path().display()));
        }
        fs::write(&file, &text).unwrap();
        text
    }

    /// The settings that differ from the installed configuration.
    fn settings(&self) -> Vec<(&'static str, String)> {
        vec![
            ("TROUPE_HTTP__LISTEN", format!("{}:7070", self.ip)),
            ("TROUPE_CLUSTER__LISTEN", format!("{}:7071", self.ip)),
            ("TROUPE_METRICS__LISTEN", format!("{}:7072", self.ip)),
            ("TROUPE_RUNNER__DEFAULT_IMAGE", "troupe/busybox:local".to_owned()),
            ("TROUPE_RUNNER__NETWORK_GUARD", testbed::containers::allows_network_guard().to_string()),
        ]
    }

    fn start(&mut self, command: &mut Command) {
        let log = File::create(self.path("log")).unwrap();
        let node = command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log).spawn();
        self.node = Some(node.unwrap());
    }

    /// Registers a repository with the node and runs its workflow.
    async fn run_first_job(&self) {
        let forge = GitServer::start(WORKFLOW).unwrap();
        forge.commit("file", "what was pushed").unwrap();
        // The token's file is there a moment before the token is valid.
        let log = || fs::read_to_string(self.path("log")).ok();
        until("the node names its admin token", async || {
            log()?.contains("its admin token is in").then_some(())
        })
        .await;
        let token = fs::read_to_string(self.path("var/lib/troupe/admin-token")).unwrap().trim().to_owned();
        let troupe = |args: &[&str]| {
            let mut command = Command::new(binary());
            command.args(args).env("TROUPE_ADDR", format!("{}:7070", self.ip)).env("TROUPE_TOKEN", &token);
            output(&mut command).trim().to_owned()
        };
        troupe(&["repo", "add", "app", &forge.url(), "--secret", "a secret of a test", "--no-status"]);
        let delivery = troupe(&["dispatch", "app", "ci.yml"]);
        let run = until("the delivery has a run", async || {
            let delivery: Value = serde_json::from_str(&troupe(&["--json", "delivery", &delivery])).unwrap();
            saw(&delivery);
            Some(delivery["runs"].get(0)?.as_str()?.to_owned())
        })
        .await;
        let log = troupe(&["logs", &run, "--follow"]);
        assert!(log.contains("built what was pushed"), "{log}");
    }

    /// Stops the node as systemd and Docker do. It must exit with status 0.
    fn stop(&mut self) {
        let mut node = self.node.take().unwrap();
        kill_process(Pid::from_child(&node), Signal::TERM).unwrap();
        let status = node.wait().unwrap();
        assert!(status.success(), "the node exited with {status}");
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("log of the node:\n{}", fs::read_to_string(self.path("log")).unwrap_or_default());
        }
        if let Some(mut node) = self.node.take() {
            drop(node.kill());
            drop(node.wait());
        }
        if let Some(image) = &self.image {
            docker(&format!("rm --force {}", container(image)));
            docker(&format!("image rm --force {image}"));
        }
        let Ok(node) = fs::read_to_string(self.path("var/lib/troupe/node-id")) else { return };
        for (list, remove) in [("ps -aq", "rm --force"), ("network ls -q", "network rm")] {
            for id in docker(&format!("{list} --filter label=troupe.node={}", node.trim())).lines() {
                docker(&format!("{remove} {id}"));
            }
        }
    }
}

/// Returns the output of a docker command, or nothing if it fails: what it should remove may not exist.
fn docker(command: &str) -> String {
    let output = Command::new("docker").args(command.split(' ')).output();
    output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default()
}

fn container(image: &str) -> String {
    image.replace(':', "-")
}

/// Returns the binary that the tests use.
fn binary() -> OsString {
    std::env::var_os("TROUPE_BIN").unwrap_or_else(|| env!("CARGO_BIN_EXE_troupe").into())
}

/// Runs a command, which must succeed, and returns its output.
fn output(command: &mut Command) -> String {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let out = text(&output.stdout);
    let err = text(&output.stderr);
    assert!(output.status.success(), "{command:?}: {}\n{out}{err}", output.status);
    out
}

fn package(kind: &str) -> Command {
    let mut command = Command::new("scripts/package.sh");
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    command.arg(kind).current_dir(repository).env("TROUPE_BIN", binary());
    command
}

#[tokio::test]
async fn debian_package_has_a_valid_unit_that_starts_a_working_node() {
    let mut machine = Machine::new(252);
    output(package("deb").env("TROUPE_PACKAGE_DIR", machine.path("packages")));
    let file = fs::read_dir(machine.path("packages")).unwrap().next().unwrap().unwrap().path();
    output(Command::new("dpkg-deb").arg("-x").arg(file).arg(machine.root.path()));

    let unit = "usr/lib/systemd/system/troupe.service";
    let lines = machine.move_paths(unit, &["/usr/", "/etc/"]);
    machine.move_paths("etc/troupe/troupe.toml", &["/etc/troupe", "/var/lib/troupe"]);
    output(Command::new("systemd-analyze").arg("verify").arg(machine.path(unit)));

    // The unit's scripts find `troupe` on the PATH, which must lead to the installed one.
    let path = format!("{}:{}", machine.path("usr/bin").display(), std::env::var("PATH").unwrap());
    let command = |key: &str| {
        let line = lines.lines().find_map(|line| line.strip_prefix(key)).unwrap();
        let mut words = line.split_whitespace();
        let mut command = Command::new(words.next().unwrap());
        command.args(words).env("PATH", &path).envs(machine.settings());
        command
    };
    output(&mut command("ExecStartPre="));
    let mut node = command("ExecStart=");
    machine.start(&mut node);
    machine.run_first_job().await;
    machine.stop();
}

#[tokio::test]
async fn container_image_starts_a_working_node() {
    let mut machine = Machine::new(253);
    let image = format!("troupe-test:{}", std::process::id());
    machine.image = Some(image.clone());
    output(package("image").env("TROUPE_PACKAGE_TAG", &image));

    // The checkout below uses neither ssh nor https.
    let tools = "ssh -V && git ls-remote https://127.0.0.1:1/ 2>&1 | grep 'Failed to connect'";
    output(Command::new("docker").args(["run", "--rm", "--network=none", &image, "sh", "-c", tools]));

    let mut other = Machine::new(254);
    let ip = other.ip.clone();
    run_container(&mut other, &image, &["troupe", "init", "--advertise", &ip]).await;
    run_container(&mut machine, &image, &[]).await;
}

#[test]
fn release_has_the_binary_the_package_and_the_image_with_checksums() {
    let mut machine = Machine::new(251);
    let image = format!("troupe-test:release-{}", std::process::id());
    machine.image = Some(image.clone());
    let files = machine.path("packages");
    // Any bytes will do, and compiling the real programs takes many minutes.
    let built = tempfile::tempdir().unwrap();
    let others = ["troupe-agent-windows-x64.exe", "troupe-client-macos-arm64"];
    others.iter().for_each(|name| fs::write(built.path().join(name), name).unwrap());
    output(
        package("release")
            .env("TROUPE_CROSS_DIR", built.path())
            .env("TROUPE_PACKAGE_TAG", &image)
            .env("TROUPE_PACKAGE_DIR", &files),
    );

    let checked = output(Command::new("sha256sum").args(["--check", "SHA256SUMS"]).current_dir(&files));
    let names = Vec::from_iter(checked.lines().map(|line| line.strip_suffix(": OK").unwrap()));
    let [binary, deb, archive, agent, client] = names[..] else { panic!("{checked}") };
    assert_eq!([agent, client], others);
    let version = output(Command::new(files.join(binary)).arg("--version"));
    assert!(version.contains(env!("CARGO_PKG_VERSION")), "{version}");
    output(Command::new("dpkg-deb").arg("-x").arg(files.join(deb)).arg(machine.root.path()));
    let installed_agent = format!("usr/lib/troupe/agents/{agent}");
    assert_eq!(fs::read_to_string(machine.path(&installed_agent)).unwrap(), agent);
    assert!(machine.path("usr/lib/systemd/system/troupe@.service").is_file());
    let label = if cfg!(target_arch = "aarch64") { "\"ARM64\"" } else { "\"x64\"" };
    assert!(fs::read_to_string(machine.path("etc/troupe/troupe.toml")).unwrap().contains(label));
    output(Command::new("docker").args(["image", "rm", &image]));
    output(Command::new("docker").args(["load", "--input"]).arg(files.join(archive)));
    let run = ["run", "--rm", "--network=none", "--pull=never", &image];
    assert_eq!(output(Command::new("docker").args(run).args(["troupe", "--version"])), version);
    assert_eq!(output(Command::new("docker").args(run).args(["cat", &installed_agent])), agent);
}

async fn run_container(machine: &mut Machine, image: &str, command: &[&str]) {
    let data = machine.path("var/lib/troupe").display().to_string();
    let mut node = Command::new("docker");
    node.args(["run", "--rm", "--init", "--network=host", "--name", &container(image)])
        .arg("--volume=/var/run/docker.sock:/var/run/docker.sock")
        .arg(format!("--volume={}:/etc/troupe", machine.path("etc/troupe").display()))
        .arg(format!("--volume={data}:{data}"))
        .arg(format!("--env=TROUPE_NODE__DATA_DIR={data}"));
    node.args(machine.settings().iter().map(|(name, value)| format!("--env={name}={value}")))
        .arg(image)
        .args(command);
    machine.start(&mut node);
    machine.run_first_job().await;
    machine.stop();
}
