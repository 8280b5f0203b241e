//! One attempt's directories and an executor on the real engine, with the image that scripts/base-image.sh
//! builds.
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;

use containers::{
    BuildLayers, ContainerExtras, ContainerSpec, DockerEngine, DockerOptions, Freshness, ImageBuild, Lease,
};
use domain::{AttemptId, Fence, JobId, NodeId, Resources, RunId};
use job_protocol::wire::{Order, Plan, Run, Work};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

pub const IMAGE: &str = "troupe/busybox:local";

/// One attempt's directories and its executor. Removes its containers, networks, volumes and images on drop.
pub struct Bench {
    pub dir: tempfile::TempDir,
    pub node: NodeId,
    pub attempt: AttemptId,
    pub executor: DockerEngine,
    pub images: Vec<String>,
}

pub fn docker(args: &[&str]) -> Result<Output> {
    Ok(Command::new("docker").args(args).output()?)
}

pub fn said(args: &[&str]) -> Result<String> {
    let out = docker(args)?;
    let words = String::from_utf8_lossy(&out.stderr).into_owned();
    out.status.success().then_some(()).ok_or(words)?;
    Ok(String::from_utf8(out.stdout)?.trim().to_owned())
}

impl Drop for Bench {
    fn drop(&mut self) {
        let label = format!("label=troupe.node={}", self.node);
        for (list, remove) in [
            (&["ps", "-aq", "--no-trunc"][..], &["rm", "-f"][..]),
            (&["network", "ls", "-q"], &["network", "rm"]),
            (&["volume", "ls", "-q"], &["volume", "rm"]),
            (&["images", "-q", "--no-trunc"], &["rmi", "-f"]),
        ] {
            let ids = said(&[list, &["--filter", &label]].concat()).unwrap_or_default();
            for id in ids.split_whitespace() {
                drop(docker(&[remove, &[id]].concat()));
            }
        }
        for image in &self.images {
            drop(docker(&["rmi", "-f", image]));
        }
    }
}

impl Bench {
    pub fn new(node: u64, options: DockerOptions) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        // Use unique ids, so that concurrent runs of these tests do not interfere.
        let node = NodeId(node << 48 | u64::from(std::process::id()));
        let attempt = AttemptId { job: JobId { run: RunId(u128::from(node.0)), index: 0 }, number: 1 };
        for sub in ["control", "workspace"] {
            fs::create_dir(dir.path().join(sub))?;
        }
        let fifo = Command::new("mkfifo").arg(dir.path().join("control/control")).status()?;
        assert!(fifo.success());
        let executor = DockerEngine::connect_with(node, init_binary::install(dir.path())?, options)?;
        Ok(Self { dir, node, attempt, executor, images: Vec::new() })
    }

    /// Builds an image from the usual one with one more Dockerfile instruction.
    pub fn image(&mut self, instruction: &str) -> Result<String> {
        let name = format!("troupe/test-{}:local", self.node);
        let from = said(&["create", IMAGE, "true"])?;
        let made = said(&["commit", "--change", instruction, &from, &name]);
        said(&["rm", &from])?;
        made?;
        self.images.push(name.clone());
        Ok(name)
    }

    pub fn spec(&self, image: &str, slot: u16) -> ContainerSpec {
        ContainerSpec {
            attempt: self.attempt,
            fence: Fence(7),
            node: self.node,
            image: image.to_owned(),
            control_dir: self.dir.path().join("control"),
            mounts: vec![containers::Mount::writable(self.dir.path().join("workspace"), "/workspace")],
            env: BTreeMap::from([("GREETING".to_owned(), "hello $(x)".to_owned())]),
            resources: Resources { cpu_millis: 500, memory_mib: 64 },
            pids: 64,
            slot,
            engine: None,
            extras: ContainerExtras::default(),
            lease: lease(),
        }
    }

    /// Writes a plan and a single order, which runs a script.
    pub fn plan(&self, script: &str, grace_ms: u64) -> Result {
        let run = Run {
            argv: ["sh", "-e", "{0}"].map(str::to_owned).to_vec(),
            script: script.as_bytes().to_vec(),
            last: true,
            ..Run::default()
        };
        let order = Order { step: 0, stopping: false, timeout_ms: 0, work: Work::Run(run) };
        let workspace = "/workspace".to_owned();
        let plan = Plan { workspace, timeout_ms: 60_000, grace_ms, drain_ms: 200 };
        let control = self.dir.path().join("control");
        fs::write(control.join("plan"), plan.encode())?;
        fs::write(control.join(Order::file_name(1)), order.encode())?;
        Ok(())
    }
}

/// A build that shares its layers with the other builds of this process.
pub fn build_of<'a>(
    attempt: AttemptId,
    directory: &'a Path,
    dockerfile: &'a str,
    resources: Resources,
) -> ImageBuild<'a> {
    let layers = BuildLayers::Shared(std::process::id().to_string());
    ImageBuild { attempt, directory, dockerfile, resources, freshness: Freshness::Recent, layers }
}

/// A lease for one hour.
pub fn lease() -> Lease {
    let until = Instant::now() + Duration::from_secs(3600);
    Lease { until: watch::channel(Some(until)).1, kill: CancellationToken::new() }
}

pub fn is_podman() -> Result<bool> {
    Ok(said(&["version", "--format", "{{range .Server.Components}}{{.Name}} {{end}}"])?.contains("Podman"))
}

/// Asserts that a container's `HostConfig` has these values and drops all capabilities.
pub fn assert_confined(host: &serde_json::Value, expected: &serde_json::Value) -> Result {
    for (name, value) in expected.as_object().ok_or("not a map")? {
        let shown = match name.as_str() {
            // Podman spells out what Docker leaves empty.
            "PidMode" | "UTSMode" if host[name] == "private" => &"".into(),
            _ => &host[name],
        };
        assert_eq!(shown, value, "{name}");
    }
    // Podman shows the difference to its own defaults.
    let dropped: &[&str] = match is_podman()? {
        true => &["FSETID", "NET_BIND_SERVICE", "SETFCAP", "SETPCAP", "SYS_CHROOT"],
        false => &["ALL"],
    };
    assert_eq!(host["CapDrop"], serde_json::json!(dropped));
    Ok(())
}

/// The names of the networks of an inspected container.
pub fn networks(seen: &serde_json::Value) -> Vec<String> {
    seen["NetworkSettings"]["Networks"].as_object().into_iter().flat_map(|all| all.keys().cloned()).collect()
}
