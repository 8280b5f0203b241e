//! Binary formats of the plan and orders, which the node writes, and of the spool's frames, which the init
//! writes.
//!
//! A container keeps its init while the node is upgraded or downgraded, so these formats must never change.
//! The last byte of the magic is the version. A later version may be used only with an init whose plan has
//! that version too. New kinds of orders may be added for jobs that no earlier release could have started.

mod command_files;
mod encoding;
mod frame;
mod order;

pub use command_files::{COMMAND_FILES, MAX_FILE, command_file_variables};
pub use encoding::{Error, Reader};
pub(crate) use encoding::{put, text};
pub use frame::{Frame, FrameKind, MAX_BODY, MAX_CHUNK, Outcome};
pub use order::{MAX_ORDER, Order, Plan, Run, Work};

/// The file in [`TOOLKIT`] that lists the service ports to forward to the job's `localhost`. Each line is
/// `PORT ADDRESS:PORT`. The node replaces the file when a service starts again.
pub const FORWARDS_FILE: &str = "forwards";
/// The control directory's subdirectory for the cache and artifact services. Holds the node's socket and a
/// file with the `ADDRESS:PORT` to forward to it. Empty if the job has no such services.
pub const TOOLKIT: &str = "toolkit";
pub const TOOLKIT_SOCKET: &str = "socket";
pub const TOOLKIT_ADDRESS: &str = "address";

/// The file in the control directory with the job's variables, for a container that was started before its job was
/// known. Each is `NAME=VALUE` and a zero byte.
pub const ENVIRONMENT_FILE: &str = "environment";
/// The line in the control FIFO that gives such a container its job.
pub const START_LINE: &str = "start";
/// The control directory's subdirectory with installed tools, which the job may copy but not change.
pub const TOOLS: &str = "tools";
/// Lists the compilers that the init connects to the build cache: `go`, `cargo` and `cc`, with commas between them.
pub const COMPILER_CACHES_VARIABLE: &str = "TROUPE_COMPILER_CACHES";
/// The file at the root of a snapshot's layer that lists the paths to remove, each followed by a zero byte.
pub const REMOVED_PATHS_FILE: &str = "troupe-removed";

/// Parses a line of [`FORWARDS_FILE`].
#[must_use]
pub fn parse_forward(line: &str) -> Option<(u16, std::net::SocketAddr)> {
    let (port, address) = line.split_once(' ')?;
    port.parse().ok().zip(address.parse().ok())
}

/// The name in the build cache at which the init asks its node for a tree, instead of unpacking or copying it.
pub const TREE_REQUEST: &str = "troupe-tree";
/// The name of that tree in the folder that the init has made for it.
pub const LENT_TREE: &str = "tree";
