//! A separate Docker engine for one test, which can be stopped and started without affecting the machine's
//! engine. It has its own data, sockets, containerd and network namespace. Its containers cannot reach any
//! network.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal};

use crate::cluster::IMAGE;
use crate::containers::Docker;
use crate::until;

/// A Docker engine. Dropping it removes everything it created.
pub struct Engine {
    dir: tempfile::TempDir,
    /// The second number of the engine's networks, 10.N.0.0/16.
    number: u32,
    process: Option<Child>,
}

impl Engine {
    /// Checks whether this machine can run a separate engine. The error gives the reason.
    fn can_be() -> Result<(), String> {
        let is_there = Command::new("dockerd").arg("--version").stdout(Stdio::null()).status();
        if rustix::process::geteuid().is_root() && is_there.is_ok_and(|status| status.success()) {
            return Ok(());
        }
        Err("a separate Docker engine needs dockerd and root".to_owned())
    }

    /// Starts an engine and loads the base image into it. The error gives the reason.
    pub async fn start() -> Result<Self, String> {
        Self::start_in(tempfile::tempdir().map_err(|error| error.to_string())?).await
    }

    /// Like [`Self::start`], with all the engine's files in this directory.
    pub async fn start_in(dir: tempfile::TempDir) -> Result<Self, String> {
        Self::can_be()?;
        let mut engine = Self { dir, number: 64 + std::process::id() % 160, process: None };
        engine.resume().await;
        let load = format!("docker save {IMAGE} | docker --host unix://{} load", engine.socket().display());
        let loaded = Command::new("sh").args(["-c", &load]).output().map_err(|error| error.to_string())?;
        if !loaded.status.success() {
            return Err(format!("{load}: {}", String::from_utf8_lossy(&loaded.stderr)));
        }
        Ok(engine)
    }

    #[must_use]
    pub fn docker(&self) -> Docker {
        Docker { socket: Some(self.socket()) }
    }

    /// Whether the engine is started.
    #[must_use]
    pub fn runs(&self) -> bool {
        self.process.is_some()
    }

    /// Returns the path of the engine's socket for its users. The path also exists while the engine is
    /// stopped, as with a service manager that owns the socket. It is a hard link to the engine's own socket,
    /// which the engine does not know and therefore does not remove.
    fn socket(&self) -> PathBuf {
        self.dir.path().join("docker.sock")
    }

    fn own_socket(&self) -> PathBuf {
        self.dir.path().join("engine.sock")
    }

    /// Starts the engine again and waits until it answers.
    pub async fn resume(&mut self) {
        assert!(self.process.is_none(), "the engine is already running");
        let at = |name: &str| self.dir.path().join(name);
        let log = File::options().create(true).append(true).open(at("log")).unwrap();
        // In its own network namespace, the engine can change bridges freely without affecting the machine's
        // engine.
        let process = Command::new("unshare")
            .args(["--net", "dockerd", "--data-root"])
            .arg(at("data"))
            .arg("--exec-root")
            .arg(at("exec"))
            .arg("--pidfile")
            .arg(at("pid"))
            .arg(format!("--host=unix://{}", self.own_socket().display()))
            .args(["--bridge=none", "--iptables=false", "--ip-forward=false", "--ip-masq=false"])
            .arg(format!("--default-address-pool=base=10.{}.0.0/16,size=28", self.number))
            .args(["--shutdown-timeout=3", "--live-restore=false"])
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        self.process = Some(process);
        let docker = Docker { socket: Some(self.own_socket()) };
        until("the Docker engine answers", async || docker.answers().await.then_some(())).await;
        let new = self.dir.path().join("new.sock");
        fs::hard_link(self.own_socket(), &new).unwrap();
        fs::rename(new, self.socket()).unwrap();
    }

    /// Stops the engine as a service manager does. This also ends its containers.
    pub async fn stop(&mut self) {
        let Some(mut process) = self.process.take() else { return };
        let _ = rustix::process::kill_process(Pid::from_child(&process), Signal::TERM);
        until("the Docker engine exits", async || process.try_wait().unwrap()).await;
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ = rustix::process::kill_process(Pid::from_child(&process), Signal::TERM);
            let _ = process.wait();
        }
        for mount in mounts_below(self.dir.path()) {
            let _ = Command::new("umount").arg("-l").arg(mount).status();
        }
    }
}

/// Returns the mount points in the directory, innermost first.
fn mounts_below(dir: &Path) -> Vec<String> {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let points = mounts.lines().filter_map(|line| line.split(' ').nth(1));
    let mut below: Vec<String> =
        points.filter(|point| Path::new(point).starts_with(dir)).map(str::to_owned).collect();
    below.reverse();
    below
}
