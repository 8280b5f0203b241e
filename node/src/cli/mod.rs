//! The command line on Linux: the commands of the crate `client`, and those that need a node's code.

mod backup;
mod backup_source;
mod ca;
mod config;
pub(crate) mod doctor;
mod driver;
mod host;
pub mod join;
mod left_machines;
pub(crate) mod local_run;
mod local_token;
mod node_failure;
mod recover;
mod rejoin;
mod reseed;
mod restore;
mod serve;
pub(crate) mod setup;
mod unsafe_jobs;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Subcommand;
use client::cluster_options::ClusterOptions;
pub use client::{Client, Failure};
use client::{
    event_file, failure, input, interrupts, lint, lost_output, nodes, output, plan, saved_logins, table,
    times,
};

use node_failure::NodeFailure;

pub type Cli = client::program::Cli<Command>;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Make this machine the first node of a new cluster, start it, and print the commands for the others.
    Init {
        #[command(flatten)]
        args: setup::Args,
        #[command(flatten)]
        restore: setup::RestoreArgs,
    },
    /// Make this machine a node of a cluster, and start it.
    Join {
        /// Token from `troupe init`, or from `troupe token create NAME --right join` or `--right worker`. To keep it out
        /// of the process list, give - and send it as the standard input, or set TROUPE_JOIN.
        #[arg(value_name = "TOKEN", value_parser = join::parse_ticket, env = "TROUPE_JOIN", hide_env_values = true)]
        ticket: raft_store::JoinTicket,
        #[command(flatten)]
        args: setup::Args,
        /// Run the jobs on a driver's machines instead of containers: `-- ssh USER@HOST` for a Mac, Windows or another
        /// host, or `-- qemu`, `-- tart` or `-- jail` with their options.
        #[arg(last = true, value_name = "DRIVER")]
        driver: Vec<String>,
    },
    /// Run a node until SIGTERM or SIGINT, or list and show nodes.
    #[command(args_conflicts_with_subcommands = true)]
    Node {
        /// Configuration file; without one, only defaults and environment variables apply.
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
        /// Join a cluster first, with a token from `troupe token create NAME --right join`. To keep it out of the
        /// process list, give - and send it as the standard input, or set TROUPE_JOIN.
        #[arg(long, value_name = "TOKEN", value_parser = join::parse_ticket, env = "TROUPE_JOIN", hide_env_values = true)]
        join: Option<raft_store::JoinTicket>,
        #[command(subcommand)]
        command: Option<nodes::Command>,
    },
    /// Try this machine with a small job, and say how to mend what fails. Works before `init` too.
    Doctor(doctor::Args),
    /// Print a node's configuration, or the reference of all settings.
    #[command(subcommand)]
    Config(config::Command),
    /// Try the driver that gives a node's jobs their machines.
    #[command(subcommand)]
    Driver(driver::Command),
    /// Create the cluster's certificate authority and issue certificates.
    #[command(subcommand)]
    Ca(ca::Command),
    #[command(flatten)]
    Shared(client::Command),
}

/// Parses this process's arguments and runs the command.
#[must_use]
pub fn main() -> ExitCode {
    if std::env::args_os().skip(1).eq([expansion::isolation::CHILD_ARGUMENT]) {
        return serve_expansions();
    }

    let _flush = crate::log_queue::FlushGuard;
    client::program::main(run)
}

/// Runs this process as a node's expander, the child process that parses workflow files.
fn serve_expansions() -> ExitCode {
    match expansion::isolation::serve() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("troupe: cannot read workflow files for a node: {error}");
            ExitCode::from(6)
        }
    }
}

/// Dispatches to the selected command and returns its exit code.
async fn run(command: Command, options: ClusterOptions<'_>, json: bool) -> Result<u8, Failure> {
    match command {
        Command::Node { config, join, command: None } => serve::run(config.as_deref(), join.as_ref()).await?,
        Command::Node { command: Some(command), .. } => {
            return nodes::run(&options.client()?, command, json).await;
        }
        Command::Init { args, restore } => {
            doctor::warn_before_setup(args.config_path(), &[]).await;
            Box::pin(setup::init(&args, &restore, json)).await?
        }
        Command::Join { ticket, args, driver } => {
            doctor::warn_before_setup(args.config_path(), &driver).await;
            Box::pin(setup::join(&args, &driver, &ticket, json)).await?
        }
        Command::Doctor(args) => return Box::pin(doctor::run(&args, options, json)).await,
        Command::Driver(command) => Box::pin(driver::run(&command, json)).await?,
        Command::Config(command) => config::run(&command, json)?,
        Command::Ca(command) => ca::run(&command, json)?,
        Command::Shared(command) => return Box::pin(command.run::<Cli, host::WithNode>(options, json)).await,
    }
    Ok(0)
}
