//! The messages between a node and `troupe-init packets`, which lends it rights in the network of the engine's machine.
//!
//! The helper ends with the node that has started it, so these may change between releases.

use crate::message::{Bytes, choice, record};

pub const SUBCOMMAND: &str = "packets";
/// Waits for the end of its input. Until then, its container keeps a network for an image's build.
pub const IDLE_SUBCOMMAND: &str = "idle";
/// Where the helper finds the node's Unix socket.
pub const SOCKET: &str = "/troupe-packets";
pub const MAX_MESSAGE_BYTES: usize = 1024 * 1024;

choice! {
    Request {
        /// Asks for the `resolv.conf` that the engine has given the helper.
        0 => ResolvConf,
        /// Opens a socket. Its descriptor follows a successful reply.
        1 => Open { family: u16, kind: u32, protocol: u32 },
        /// Writes to a socket of netfilter, counted from 0. The kernel checks each writer's rights. Has no reply.
        2 => Send { socket: u8, bytes: Bytes },
        /// Runs a script with the machine's own programs.
        3 => Run { script: String },
        /// Keeps a script until the node is gone. Has no reply.
        4 => RunAtExit { script: String },
    }
}

record! {
    Reply {
        is_success: bool,
        output: String,
    }
}
