//! Machines that share no files with their node (docs/adr/0069). A [`Driver`] creates and deletes them, and a
//! [`Connection`] talks to the agent on one. Nothing that an agent sends is trusted.

mod archive;
mod connection;
mod driver;
mod facts;
mod files;
mod host;
mod program;
mod restrictions;
pub mod self_test;
mod stream;
mod tree;

pub use connection::{Connection, ConnectionOptions, JobEnd, Notice, ShellStream};
pub use driver::{Driver, DriverError, MachineSize};
pub use facts::Facts;
pub use files::{ChangeSender, Files, RemoteFile, WriteSummary};
pub use host::{DiskBlame, HostStatus};
pub use job_protocol::agent_wire::{Change, FileKind, Instruction, JobStatus};
pub use program::{Program, ProgramError};
pub use restrictions::LoginRestriction;
pub use tree::{SentTree, local_paths};

/// Converts a portable path for a message.
#[must_use]
pub fn path_bytes(path: &std::path::Path) -> job_protocol::message::Bytes {
    job_protocol::message::Bytes(path.as_os_str().as_encoded_bytes().to_vec())
}
