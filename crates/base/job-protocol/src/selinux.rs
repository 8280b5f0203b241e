//! Lets confined containers connect to the sockets of the node and of a job's engine.
//!
//! SELinux checks the label of the listening socket as well as that of its file. A socket gets the label of its process,
//! and containers may connect only to their own kind.

use std::fs::File;
use std::io::Write;

/// Without categories, so that it admits every container that can reach the socket.
const CONTAINER_LABEL: &[u8] = b"system_u:system_r:container_t:s0";
const SOCKET_LABEL_FILE: &str = "/proc/thread-self/attr/sockcreate";

/// Runs `listen`, and labels the sockets that it creates on this thread as a container's.
///
/// The kernel refuses the label without SELinux, or if the policy knows no containers. No label is needed then.
pub fn with_sockets_for_containers<T>(listen: impl FnOnce() -> T) -> T {
    let set = |label| File::options().write(true).open(SOCKET_LABEL_FILE)?.write(label);
    let is_set = set(CONTAINER_LABEL).is_ok();
    let result = listen();
    if is_set {
        // An empty line brings back the process's own label.
        drop(set(b"\n"));
    }
    result
}
