//! Learns from the kernel that a container has ended. The engine says so only after it has taken the network down.

use std::fs;

use rustix::process::{Pid, PidfdFlags, pidfd_open};
use tokio::net::unix::pipe;

use crate::ContainerId;

/// The first process of a container's namespace. The kernel ends it after all others (`pid_namespaces(7)`).
#[derive(Debug)]
pub struct FirstProcess(pipe::Receiver);

impl FirstProcess {
    /// Returns None if this process cannot see it. Must be called inside a Tokio runtime.
    pub(crate) fn open(number: i64, id: &ContainerId) -> Option<Self> {
        let handle = pidfd_open(Pid::from_raw(number.try_into().ok()?)?, PidfdFlags::empty()).ok()?;
        // The checks come second, so that the PID cannot pass to another process between them and the handle.
        visible_process(number, id)?;
        let status = fs::read_to_string(format!("/proc/{number}/status")).ok()?;
        status.lines().find(|line| line.starts_with("NSpid:") && line.ends_with("\t1"))?;
        // The handle is only polled, never read. Tokio has no other safe way to poll a descriptor.
        pipe::Receiver::from_owned_fd_unchecked(handle).ok().map(Self)
    }

    /// Waits until no process of the container is left.
    pub async fn ended(&self) {
        if self.0.readable().await.is_err() {
            // The runtime is shutting down.
            std::future::pending().await
        }
    }
}

/// If the node runs in a container, the engine's PID may belong to another process there.
pub(crate) fn visible_process(number: i64, id: &ContainerId) -> Option<Pid> {
    let groups = fs::read_to_string(format!("/proc/{number}/cgroup")).ok()?;
    Pid::from_raw(number.try_into().ok()?).filter(|_| groups.contains(&id.0))
}
