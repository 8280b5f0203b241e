//! The program without a node. It knows the names of a node's commands, so that it can say where they run.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::Subcommand;

use super::cluster_options::ClusterOptions;
use super::host::WithoutNode;
use super::{Failure, nodes, program, system};

pub type Cli = program::Cli<Command>;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Start a new cluster; this needs Linux.
    Init(AnyArguments),
    /// Make a machine a node of a cluster; this needs Linux.
    Join(AnyArguments),
    /// List and show nodes; running one needs Linux.
    Node {
        #[arg(long, hide = true)]
        config: Option<OsString>,
        #[arg(long, hide = true)]
        join: Option<OsString>,
        #[command(subcommand)]
        command: Option<nodes::Command>,
    },
    /// Try a machine with a small job; this needs Linux.
    Doctor(AnyArguments),
    /// Print a node's configuration; this needs Linux.
    Config(AnyArguments),
    /// Try a node's driver; this needs Linux.
    Driver(AnyArguments),
    /// Create the cluster's certificates; this needs Linux.
    Ca(AnyArguments),
    #[command(flatten)]
    Shared(super::Command),
}

#[derive(Debug, clap::Args)]
pub struct AnyArguments {
    #[arg(hide = true, allow_hyphen_values = true, trailing_var_arg = true)]
    _ignored: Vec<OsString>,
}

#[must_use]
pub fn main() -> ExitCode {
    // Also for the output that moves the cursor without asking for colours.
    system::enable_ansi();
    program::main(run)
}

async fn run(command: Command, options: ClusterOptions<'_>, json: bool) -> Result<u8, Failure> {
    let what = match command {
        Command::Shared(command) => return Box::pin(command.run::<Cli, WithoutNode>(options, json)).await,
        Command::Node { command: Some(command), .. } => {
            return nodes::run(&options.client()?, command, json).await;
        }
        Command::Node { command: None, .. } => "running a node",
        Command::Init(_) => "`troupe init`",
        Command::Join(_) => "`troupe join`",
        Command::Doctor(_) => "`troupe doctor`",
        Command::Config(_) => "`troupe config`",
        Command::Driver(_) => "`troupe driver`",
        Command::Ca(_) => "`troupe ca`",
    };
    Err(Failure::NeedsLinux { what })
}
