//! `troupe network`: shows where jobs connect, and limits that.

pub(crate) mod host_file;
mod hosts;
mod lists;
mod propose;
mod search;

use clap::Subcommand;

use crate::resolve::TargetArgs;
use crate::{Client, Failure};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the hosts that a job or the jobs of a run have contacted.
    Hosts(TargetArgs),
    /// Find the jobs that have ever contacted a host; exits with 1 if there are none.
    Search(search::Args),
    /// Print an allow-list from the recent green runs of protected refs.
    Propose(propose::Args),
    /// Add hosts to an allow-list; a new list blocks all others, unless you add --mode warn.
    Allow(lists::AllowArgs),
    /// Take hosts out of an allow-list, or remove the whole list.
    Remove(lists::RemoveArgs),
    /// Choose whether an allow-list blocks, only warns, or is off.
    Mode(lists::ModeArgs),
    /// Show the allow-lists.
    #[command(visible_alias = "list")]
    Show {
        /// Show only the lists that concern this repository or prefix.
        repos: Option<String>,
    },
}

pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::Hosts(args) => hosts::run(client, &args, json).await,
        Command::Search(args) => search::run(client, args, json).await,
        Command::Propose(args) => propose::run(client, args, json).await,
        Command::Allow(args) => lists::allow(client, args, json).await,
        Command::Remove(args) => lists::remove(client, args, json).await,
        Command::Mode(args) => lists::set_mode(client, args, json).await,
        Command::Show { repos } => lists::show(client, repos, json).await,
    }
}
