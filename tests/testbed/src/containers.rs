//! What Docker reports about the nodes' containers. Uses Docker's own command line, so that it does not
//! depend on Troupe's code.

use std::ffi::OsString;
use std::fs;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{SystemTime, UNIX_EPOCH};

use fixtures::wait::until;
use tempfile::NamedTempFile;

/// Returns whether nodes may run their network guard. It puts itself into the path of the host's packets, so tests
/// allow that only in the namespaces of `scripts/dev/with-engine.sh`.
#[must_use]
pub fn allows_network_guard() -> bool {
    std::env::var_os("TROUPE_TEST_ENGINE").is_some()
}

/// How to reach a Docker engine. The default is the engine of this machine.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Docker {
    /// The engine's socket. None for the default of this process.
    pub socket: Option<PathBuf>,
}

impl Docker {
    /// Returns the environment variable that makes a process use this engine.
    #[must_use]
    pub fn environment(&self) -> Option<(&'static str, OsString)> {
        let socket = self.socket.as_ref()?;
        let mut host = OsString::from("unix://");
        host.push(socket);
        Some(("DOCKER_HOST", host))
    }

    /// Creates a `docker` command for this engine.
    #[must_use]
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new("docker");
        command.args(args).envs(self.environment()).stdin(Stdio::null());
        command
    }

    /// Returns the ids of these nodes' running containers.
    #[must_use]
    pub fn running(&self, nodes: &[String]) -> Vec<String> {
        let list = |node: &String| self.lines(&["ps", "-q", "--no-trunc", "--filter", &label(node)]);
        nodes.iter().flat_map(list).collect()
    }

    /// Returns the ids of these nodes' paused containers.
    #[must_use]
    pub fn paused(&self, nodes: &[String]) -> Vec<String> {
        let paused = ["ps", "-q", "--no-trunc", "--filter", "status=paused", "--filter"];
        nodes.iter().flat_map(|node| self.lines(&[paused.as_slice(), &[&label(node)]].concat())).collect()
    }

    /// Lists all containers of a node: the state, the name, and the attempt unless it was started warm.
    #[must_use]
    pub fn containers(&self, node: &str) -> Vec<String> {
        let format = r#"{{.State}} {{.Names}} {{.Label "troupe.attempt"}}"#;
        self.lines(&["ps", "-a", "--filter", &label(node), "--format", format])
    }

    /// Finds the container that sets a node's firewall rules. It has no label.
    #[must_use]
    pub fn firewall_helper(&self, node: &str) -> Option<String> {
        self.lines(&["ps", "-aq", "--filter", &format!("name=troupe-{node}-guard")]).pop()
    }

    #[must_use]
    pub fn networks(&self, node: &str) -> Vec<String> {
        self.lines(&["network", "ls", "-q", "--filter", &label(node)])
    }

    pub fn remove_all(&self, nodes: &[String]) {
        for node in nodes {
            let labelled = self.lines(&["ps", "-aq", "--filter", &label(node)]);
            let packets = self.lines(&["ps", "-aq", "--filter", &format!("name=troupe-{node}-packets")]);
            for id in labelled.into_iter().chain(self.firewall_helper(node)).chain(packets) {
                self.lines(&["rm", "-f", &id]);
            }
            for id in self.networks(node) {
                self.lines(&["network", "rm", &id]);
            }
        }
    }

    /// Checks whether the engine answers.
    pub async fn answers(&self) -> bool {
        let mut command = tokio::process::Command::from(self.command(&["version"]));
        command.stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);
        command.status().await.is_ok_and(|status| status.success())
    }

    /// Runs the command and returns its output lines. Prints errors but does not fail, so that cleaning up
    /// continues.
    pub fn lines(&self, args: &[&str]) -> Vec<String> {
        let output = self.command(args).output().expect("docker is installed");
        if !output.status.success() {
            eprintln!("docker {args:?}: {}", String::from_utf8_lossy(&output.stderr));
        }
        String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect()
    }
}

fn label(node: &str) -> String {
    format!("label=troupe.node={node}")
}

/// Records Docker's events about containers from the start of the watch. Afterwards Docker remembers only the
/// last 256 events of the whole machine.
pub struct Watch {
    events: Child,
    seen: NamedTempFile,
}

impl Watch {
    #[must_use]
    pub fn start() -> Self {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
        let seen = NamedTempFile::new().unwrap();
        let events = Command::new("docker")
            .args(["events", "--since", &now.to_string(), "--filter", "type=container"])
            .args(["--format", r#"{{.Action}} {{.ID}} {{index .Actor.Attributes "troupe.node"}}"#])
            .stdin(Stdio::null())
            .stdout(seen.reopen().unwrap())
            .spawn()
            .unwrap();
        Self { events, seen }
    }

    /// Waits until container `last` is removed. Returns all containers that these nodes have created until
    /// then, in order.
    pub async fn created(&self, nodes: &[String], last: &str) -> Vec<String> {
        let mut created = Vec::new();
        until(format!("container {last} is removed"), async || {
            let text = fs::read_to_string(self.seen.path()).unwrap();
            // The last line may be incomplete.
            let whole = text.rsplit_once('\n').map_or("", |(whole, _)| whole);
            let events: Vec<Vec<&str>> = whole.lines().map(|line| line.split(' ').collect()).collect();
            let of = |action: &str| {
                let ours =
                    |event: &&Vec<&str>| event[0] == action && nodes.iter().any(|node| event[2] == node);
                events.iter().filter(ours).map(|event| event[1].to_owned()).collect::<Vec<_>>()
            };
            created = of("create");
            of("destroy").iter().any(|id| id == last).then_some(())
        })
        .await;
        created
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let _ = self.events.kill();
        let _ = self.events.wait();
    }
}
