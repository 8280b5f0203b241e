//! Finds which node opened a connection to a relay. All nodes connect to the same address, so the node is
//! found by the process that owns the other end of the connection.

use std::collections::HashMap;
use std::net::{SocketAddr, TcpStream};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::{fs, io};

use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, getpid, pidfd_getfd, pidfd_open};
use tokio::sync::Mutex;

/// The node's index by process id.
pub(crate) type Processes = Arc<HashMap<u32, usize>>;

/// The node that opened a connection. It is looked up only when needed, because that inspects every open
/// file of every node.
pub(crate) struct Dialer {
    /// The addresses of the connecting end and of the relay's end.
    ends: (SocketAddr, SocketAddr),
    found: Mutex<Option<usize>>,
}

impl Dialer {
    pub(crate) fn new(from: SocketAddr, here: SocketAddr) -> Self {
        Self { ends: (from, here), found: Mutex::new(None) }
    }

    /// Returns the node's index. None if the process has exited, is not known yet or is not a node.
    pub(crate) async fn number(&self, processes: &Processes) -> Option<usize> {
        let mut found = self.found.lock().await;
        if found.is_none() {
            let ends = self.ends;
            let processes = Arc::clone(processes);
            let find = move || processes.iter().find(|(process, _)| has(**process, ends)).map(|(_, at)| *at);
            *found = tokio::task::spawn_blocking(find).await.unwrap_or(None);
        }
        *found
    }
}

/// Fails unless this process may inspect sockets. Without that no link could be cut, and tests would fail later
/// for no visible reason.
pub(crate) fn check_kernel() -> io::Result<()> {
    let this = pidfd_open(getpid(), PidfdFlags::empty())?;
    pidfd_getfd(&this, this.as_raw_fd(), PidfdGetfdFlags::empty())?;
    Ok(())
}

/// Whether the process has a socket with these addresses. /proc/net/tcp would tell that too, but the kernel walks
/// its whole table for each read. On a slow machine that delays new links until nodes give up on them.
fn has(process: u32, ends: (SocketAddr, SocketAddr)) -> bool {
    let Some(id) = Pid::from_raw(process.cast_signed()) else { return false };
    let Ok(files) = fs::read_dir(format!("/proc/{process}/fd")) else { return false };
    let Ok(process) = pidfd_open(id, PidfdFlags::empty()) else { return false };
    let ends_of = |number| {
        let socket = TcpStream::from(pidfd_getfd(&process, number, PidfdGetfdFlags::empty()).ok()?);
        socket.local_addr().ok().zip(socket.peer_addr().ok())
    };
    files
        .flatten()
        .any(|file| file.file_name().to_string_lossy().parse().ok().and_then(ends_of) == Some(ends))
}
