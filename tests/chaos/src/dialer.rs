//! Finds which node opened a connection to a relay. All nodes connect to the same address, so the node is
//! found by the process that owns the other end of the connection (`/proc`).

use std::collections::HashMap;
use std::fs;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::sync::Mutex;

/// The node's index by process id.
pub(crate) type Processes = Arc<HashMap<u32, usize>>;

/// The node that opened a connection. It is looked up only when needed, because that reads thousands of lines
/// and links in `/proc`.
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
            let ((local, remote), processes) = (self.ends, Arc::clone(processes));
            let find = move || {
                let inode = inode(local, remote)?;
                processes.iter().find(|(process, _)| has(**process, inode)).map(|(_, number)| *number)
            };
            *found = tokio::task::spawn_blocking(find).await.unwrap_or(None);
        }
        *found
    }
}

/// Returns the inode of the socket with these addresses.
fn inode(local: SocketAddr, remote: SocketAddr) -> Option<u64> {
    let hex = |addr: SocketAddr| match addr {
        SocketAddr::V4(addr) => {
            Some(format!("{:08X}:{:04X}", u32::from_le_bytes(addr.ip().octets()), addr.port()))
        }
        SocketAddr::V6(_) => None,
    };
    let ends = format!(" {} {} ", hex(local)?, hex(remote)?);
    let table = fs::read_to_string("/proc/net/tcp").ok()?;
    // Between the addresses and the inode: state, queues, timer, retransmits, user and timeouts.
    table.split_once(&ends)?.1.split_whitespace().nth(6)?.parse().ok()
}

fn has(process: u32, inode: u64) -> bool {
    let wanted = format!("socket:[{inode}]");
    let Ok(files) = fs::read_dir(format!("/proc/{process}/fd")) else { return false };
    files.flatten().any(|file| fs::read_link(file.path()).is_ok_and(|to| to.as_os_str() == &*wanted))
}
