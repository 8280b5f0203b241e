//! The first process in the container of a job's Docker engine.

mod builders;
mod control_groups;
mod daemon;
mod dns;
mod folders;
mod fuse;
mod large_layers;
mod layer_archives;
mod layers;
mod listeners;
mod network;
mod ports;
mod root;
pub mod rootful;
mod rootful_layers;
pub mod rootless;
mod tree_archive;
mod users;

use std::io;

pub use daemon::{SUBCOMMAND as DAEMON_SUBCOMMAND, run_as_first_process};
pub use fuse::{SUBCOMMAND as FOLDERS_SUBCOMMAND, serve_folders};
use job_protocol::docker_wire::Report;

/// Says what was tried, because an error number alone does not tell which of many calls has failed.
trait Context<T> {
    fn context(self, action: &str) -> io::Result<T>;
}

impl<T> Context<T> for io::Result<T> {
    fn context(self, action: &str) -> io::Result<T> {
        self.map_err(|error| io::Error::new(error.kind(), format!("cannot {action}: {error}")))
    }
}

/// Tells the node.
fn report(report: &Report) {
    println!("{report}");
}

fn note(text: impl Into<String>) {
    report(&Report::Note(text.into()));
}

/// Runs a program, and fails with its message unless it succeeds.
fn run_program(command: &mut std::process::Command) -> io::Result<Vec<u8>> {
    let program = command.get_program().display().to_string();
    let output = command.output().context(&format!("run {program}"))?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    let message = String::from_utf8_lossy(&output.stderr);
    Err(io::Error::other(format!("{program} has failed: {}", message.lines().next().unwrap_or_default())))
}
