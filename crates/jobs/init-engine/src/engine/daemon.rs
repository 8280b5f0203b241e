//! Runs the daemon of a rootless engine in a PID namespace of its own, so that all its processes can be ended at once.

use std::ffi::OsString;
use std::fs::{self, File, Permissions};
use std::io::{self, BufRead, BufReader, PipeReader, Read};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use init_system::sys::namespaces::{self, CGROUP, HOST_NAME, IPC, PID, Tree};
use init_system::{relay, sys};
use job_protocol::docker_wire::{Report, SOCKET};

use super::root::{self, in_engine};
use super::{Context, layers, note};
use crate::docker::http::{self, Response};

/// The subcommand of the namespace's first process.
pub const SUBCOMMAND: &str = "engine-daemon";
/// The socket that containers mount. The job reaches it only through the helper, which passes on nothing but bytes.
const OWN_SOCKET: &str = "/run/docker.sock";
const CONTAINERD_SOCKET: &str = "/run/containerd/containerd.sock";
const LOG_FILE: &str = "/var/log/dockerd.log";
/// The version whose answers the helper knows. A daemon before Docker 25 is asked in its own, older one.
const API_VERSION: &str = "/v1.44";
const VERSION_REFUSED: u16 = 400;
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const START_TIMEOUT: Duration = Duration::from_secs(300);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
const MAX_NOTES_BYTES: u64 = 2048;

/// What it takes to start the daemon.
pub struct DaemonSpec {
    pub options: Vec<OsString>,
    /// The `cgroup.procs` files of the engine's control groups.
    pub groups: Arc<Vec<File>>,
    /// A pipe that ends with the job. A socket would let the engine send descriptors.
    pub job: PipeReader,
}

/// The first process of the namespace. Dropping it ends all others.
pub struct Daemon(Child);

impl Daemon {
    /// Returns once the daemon answers. The calling thread must be in the engine's network.
    pub fn start(spec: &DaemonSpec) -> io::Result<Self> {
        let mut command = Command::new("/troupe-init");
        command.args([SUBCOMMAND, "dockerd"]).arg(format!("--host=unix://{OWN_SOCKET}"));
        command.arg(format!("--containerd={CONTAINERD_SOCKET}"));
        // With containerd's image store, the default of Docker 29, BuildKit forgets its layers when anything is pruned.
        command.arg("--storage-driver=overlay2");
        command.args(&spec.options).stdin(spec.job.try_clone()?).stderr(File::create(in_engine(LOG_FILE))?);
        command.stdout(Stdio::piped());
        // Docker 28 would drop the job's packets to the addresses of containers.
        command.env("DOCKER_INSECURE_NO_IPTABLES_RAW", "1");
        // Docker then leaves AppArmor alone, whose profiles only the node's root can load.
        command.env("container", "troupe");
        namespaces::start_in_groups(&mut command, Arc::clone(&spec.groups));
        // A thread that has made a PID namespace can start no other thread, and only one such process.
        let spawn = || {
            namespaces::unshare(PID)?;
            command.spawn()
        };
        let spawned = thread::scope(|scope| scope.spawn(spawn).join());
        let spawned = spawned.unwrap_or_else(|_| Err(io::Error::other("a thread has panicked")));
        let mut daemon = Self(spawned.context("start a process in the job's control group")?);
        if let Some(output) = daemon.0.stdout.take() {
            relay::spawn(move || pass_on_notes(output))?;
        }
        let began = Instant::now();
        while daemon.request("GET", "/_ping").is_err() {
            if daemon.has_ended() || began.elapsed() > START_TIMEOUT {
                return Err(io::Error::other(format!("dockerd did not start: {}", last_log_line())));
            }
            thread::park_timeout(POLL_INTERVAL);
        }
        // Containers may run as any user.
        fs::set_permissions(in_engine(OWN_SOCKET), Permissions::from_mode(0o666))?;
        Ok(daemon)
    }

    /// Fails unless the daemon reports success.
    pub fn request(&self, method: &str, target: &str) -> io::Result<Response> {
        let send = |version: &str| {
            let socket = connect()?;
            socket.set_read_timeout(Some(REQUEST_TIMEOUT))?;
            http::request(socket, method, &format!("{version}{target}"), "")
        };
        let mut response = send(API_VERSION)?;
        if response.status == VERSION_REFUSED {
            response = send("")?;
        }
        if response.is_success() { Ok(response) } else { Err(io::Error::other(response.body)) }
    }

    pub fn has_ended(&mut self) -> bool {
        !matches!(self.0.try_wait(), Ok(None))
    }

    /// Lets the daemon close its databases.
    pub fn shut_down(mut self) -> io::Result<()> {
        sys::signal_process(self.0.id(), libc::SIGTERM);
        let began = Instant::now();
        while !self.has_ended() {
            if began.elapsed() > STOP_TIMEOUT {
                return Err(io::Error::other("timed out stopping dockerd"));
            }
            thread::park_timeout(POLL_INTERVAL);
        }
        Ok(())
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        let _ended = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Passes on no other report, because the job can write to the output of the namespace's first process.
fn pass_on_notes(mut output: ChildStdout) {
    for line in BufReader::new((&mut output).take(MAX_NOTES_BYTES)).lines().map_while(Result::ok) {
        if let Some(Report::Note(text)) = Report::parse(&line) {
            note(text);
        }
    }
    // The process would panic if it wrote to a closed pipe.
    let _drained = io::copy(&mut output, &mut io::sink());
}

pub fn connect() -> io::Result<UnixStream> {
    UnixStream::connect(in_engine(OWN_SOCKET))
}

pub fn last_log_line() -> String {
    let log = fs::read(in_engine(LOG_FILE)).unwrap_or_default();
    String::from_utf8_lossy(&log).lines().next_back().unwrap_or_default().chars().take(500).collect()
}

/// The daemon could start containerd itself, but would then wait a second before its next try to connect.
fn start_containerd() -> io::Result<Child> {
    const CONFIG_FILE: &str = "/run/containerd.toml";
    let config = format!(
        "version = 2\nroot = '{}/containerd/daemon'\ndisabled_plugins = ['io.containerd.grpc.v1.cri']\n",
        layers::DATA
    );
    fs::write(CONFIG_FILE, config)?;
    // A start that has failed leaves its socket.
    let _removed = fs::remove_file(CONTAINERD_SOCKET);
    let mut command = Command::new("containerd");
    command
        .args(["--config", CONFIG_FILE])
        .stdin(Stdio::null())
        .stdout(io::stderr())
        .spawn()
        .context("run containerd")
}

/// Makes the path in the job's `DOCKER_HOST` lead to the daemon. Testcontainers mounts that path into a container.
fn cover_socket_of_job() -> io::Result<()> {
    let link = Path::new("/run/docker.link");
    if !link.is_symlink() {
        symlink(OWN_SOCKET, link)?;
    }
    Tree::copy_link(link)?.attach(&Path::new("/troupe").join(SOCKET))
}

/// Runs the daemon's command line and reaps orphans, until the daemon ends or the standard input does.
pub fn run_as_first_process(mut argv: impl Iterator<Item = OsString>) -> io::Result<i32> {
    namespaces::unshare(CGROUP | HOST_NAME | IPC)?;
    root::enter_as_daemon().context("enter the engine's root directory")?;
    cover_socket_of_job().context("link the job's socket")?;
    // Emulators that a container registers last only while this file system is mounted. Before Linux 6.7, a user
    // namespace cannot mount it, and has the node's emulators.
    let _mounted = namespaces::mount_new("binfmt_misc", Path::new("/proc/sys/fs/binfmt_misc"), "");
    let mut containerd = start_containerd()?;
    while !Path::new(CONTAINERD_SOCKET).exists() {
        if containerd.try_wait()?.is_some() {
            return Ok(1);
        }
        thread::park_timeout(POLL_INTERVAL);
    }
    let mut command = Command::new(argv.next().ok_or(io::ErrorKind::InvalidInput)?);
    let daemon =
        sys::spawn_and_forward_term(command.args(argv).stdin(Stdio::null()).stdout(io::stderr()))?.id();
    relay::spawn(move || {
        let _ended = io::stdin().read(&mut [0]);
        sys::signal_process(daemon, libc::SIGKILL);
    })?;
    while namespaces::reap_child()? != daemon {}
    Ok(0)
}
