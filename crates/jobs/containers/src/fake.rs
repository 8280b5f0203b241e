//! Runs attempts as plain processes of this machine, without isolation or limits. For tests and for machines
//! without an engine. Never use it for untrusted code.
//!
//! A process ends with the node that started it, so a restarted node has nothing to adopt.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use domain::{AttemptId, Fence};
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tokio::process::Command;
use tokio::sync::watch;
use tokio_util::task::TaskTracker;

use super::footprint::{Footprint, children};
use super::{
    ContainerEngine, ContainerId, ContainerRole, ContainerSpec, Error, Exit, ListedContainer, ListedState,
};

/// The control directory's path in a container.
const CONTROL: &str = "/troupe/";

#[derive(Debug)]
pub struct FakeEngine {
    init: PathBuf,
    processes: Mutex<HashMap<String, Process>>,
    reapers: TaskTracker,
}

#[derive(Debug)]
struct Process {
    attempt: AttemptId,
    fence: Fence,
    pid: Option<Pid>,
    exit: watch::Receiver<Option<Exit>>,
}

impl FakeEngine {
    /// `init` is the path of the installed init.
    #[must_use]
    pub fn new(init: PathBuf) -> Self {
        Self { init, processes: Mutex::default(), reapers: TaskTracker::new() }
    }

    fn spawn(&self, spec: &ContainerSpec) -> Result<ContainerId, Error> {
        let id = format!("{}-{}", spec.attempt, spec.fence);
        if self.processes.lock().contains_key(&id) {
            return Ok(ContainerId(id));
        }
        if !spec.lease.holds() {
            return Err(Error::NoLease);
        }
        symlink_mounts(spec).map_err(|error| Error::Machine { action: "link a file", why: error.into() })?;
        let mut child = Command::new(&self.init)
            .arg("run")
            .arg(&spec.control_dir)
            .current_dir(&spec.control_dir)
            .env_clear()
            .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
            .envs(&spec.env)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| Error::Refused { action: "start a process", why: error.to_string() })?;
        let pid = child.id().and_then(|pid| Pid::from_raw(pid as i32));
        let (exit_sender, exit) = watch::channel(None);
        self.reapers.spawn(async move {
            use std::os::unix::process::ExitStatusExt;
            let ended = child.wait().await;
            let code = ended.map_or(-1, |s| s.code().unwrap_or_else(|| 128 + s.signal().unwrap_or_default()));
            exit_sender.send_replace(Some(Exit { code: i64::from(code), oom_killed: false, error: None }));
        });
        let process = Process { attempt: spec.attempt, fence: spec.fence, pid, exit };
        self.processes.lock().insert(id.clone(), process);
        Ok(ContainerId(id))
    }

    fn exit(&self, id: &ContainerId) -> Option<watch::Receiver<Option<Exit>>> {
        self.processes.lock().get(&id.0).map(|process| process.exit.clone())
    }

    /// Signals a process and all its descendants. Parents come first: a stopped process cannot start more
    /// children.
    fn signal_all(&self, id: &ContainerId, signal: Signal) {
        let processes = self.processes.lock();
        let running = processes.get(&id.0).filter(|process| process.exit.borrow().is_none());
        let mut found: Vec<Pid> = running.and_then(|process| process.pid).into_iter().collect();
        let mut next = 0;
        while let Some(pid) = found.get(next).copied() {
            if let Err(error) = kill_process(pid, signal) {
                tracing::debug!(%error, id = id.0, "cannot signal a process");
            }
            found.extend(children(pid));
            next += 1;
        }
    }

    /// Signals the process group. Skipped once the process has been reaped: its id may belong to another
    /// process by now.
    fn signal(&self, id: &ContainerId, signal: Signal) {
        let processes = self.processes.lock();
        let running = processes.get(&id.0).filter(|process| process.exit.borrow().is_none());
        if let Some(pid) = running.and_then(|process| process.pid)
            && let Err(error) = kill_process_group(pid, signal)
        {
            tracing::debug!(%error, id = id.0, "cannot signal a process");
        }
    }
}

/// Emulates the mounts below the control directory with symlinks, because plain processes have no mounts of
/// their own.
fn symlink_mounts(spec: &ContainerSpec) -> io::Result<()> {
    for mount in &spec.mounts {
        let Some(link_path) = mount.to.strip_prefix(CONTROL).map(|name| spec.control_dir.join(name)) else {
            continue;
        };
        safe_fs::remove_tree(&link_path)?;
        std::os::unix::fs::symlink(&mount.from, link_path)?;
    }
    Ok(())
}

impl ContainerEngine for FakeEngine {
    fn path_in_job(&self, directory: &Path, _: &str) -> PathBuf {
        directory.to_owned()
    }

    fn ensure_image(&self, _: &str) -> BoxFuture<'_, Result<(), Error>> {
        futures::future::ready(Ok(())).boxed()
    }

    fn start(&self, spec: ContainerSpec) -> BoxFuture<'_, Result<ContainerId, Error>> {
        async move { self.spawn(&spec) }.boxed()
    }

    fn wait(&self, id: &ContainerId) -> BoxFuture<'_, Result<Exit, Error>> {
        let exit = self.exit(id);
        let id = id.clone();
        async move {
            let mut exit = exit.ok_or_else(|| Error::Gone(id.0.clone()))?;
            let ended = exit.wait_for(Option::is_some).await.map_err(|_| Error::Gone(id.0.clone()))?;
            ended.clone().ok_or(Error::Gone(id.0))
        }
        .boxed()
    }

    fn pause(&self, id: &ContainerId) -> BoxFuture<'_, Result<(), Error>> {
        self.signal_all(id, Signal::STOP);
        futures::future::ready(Ok(())).boxed()
    }

    fn unpause(&self, id: &ContainerId) -> BoxFuture<'_, Result<(), Error>> {
        self.signal_all(id, Signal::CONT);
        futures::future::ready(Ok(())).boxed()
    }

    fn stop(&self, id: &ContainerId, grace: Duration) -> BoxFuture<'_, Result<(), Error>> {
        let id = id.clone();
        async move {
            let Some(mut exit) = self.exit(&id) else { return Ok(()) };
            self.signal(&id, Signal::TERM);
            if tokio::time::timeout(grace, exit.wait_for(Option::is_some)).await.is_err() {
                self.signal(&id, Signal::KILL);
            }
            Ok(())
        }
        .boxed()
    }

    fn remove(&self, id: &ContainerId) -> BoxFuture<'_, Result<(), Error>> {
        self.signal(id, Signal::KILL);
        self.processes.lock().remove(&id.0);
        futures::future::ready(Ok(())).boxed()
    }

    fn list(&self) -> BoxFuture<'_, Result<Vec<ListedContainer>, Error>> {
        let state = |process: &Process| match *process.exit.borrow() {
            Some(_) => ListedState::Ended,
            None => ListedState::Running,
        };
        let processes = self.processes.lock();
        let found = processes.iter().map(|(id, process)| ListedContainer {
            id: ContainerId(id.clone()),
            attempt: process.attempt,
            fence: process.fence,
            part: ContainerRole::Job,
            slot: None,
            state: state(process),
        });
        let found = found.collect();
        futures::future::ready(Ok(found)).boxed()
    }

    fn footprint(&self, id: &ContainerId) -> BoxFuture<'_, Result<Footprint, Error>> {
        let processes = self.processes.lock();
        let process = processes.get(&id.0).filter(|one| one.exit.borrow().is_none()).and_then(|one| one.pid);
        futures::future::ready(Ok(Footprint { process, ..Footprint::default() })).boxed()
    }

    fn forget_slots(&self, _: u16) -> BoxFuture<'_, Result<(), Error>> {
        futures::future::ready(Ok(())).boxed()
    }
}
