//! `troupe cluster`: manages the cluster's members, backups and recovery.

use std::path::PathBuf;

use clap::Subcommand;
use common::duration;

use super::failure::EXIT_REFUSED;
use super::host::{BackupArgs, RestoreArgs};
use super::pagination::ListFormat;
use super::{Client, Failure, Host, backup_list, confirm_removal, lost_output, output, storage, table};
use api_model::dto::{self, MemberView};
use api_model::operations::members::{ListMembers, RemoveMember, TransferLeader};
use api_model::operations::storage::GetNodeStorage;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List all members, as the leader knows them.
    Members,
    /// Remove a member permanently; its id is never used again, its name can be.
    Remove(RemoveArgs),
    /// List the settings that concern all nodes, and where each value comes from.
    Config,
    /// Store settings for all nodes. They apply without a restart, and override the nodes' files.
    Set(crate::cluster_config::SetArgs),
    /// Remove stored settings, so that the nodes' files apply again.
    Unset {
        /// Name of the setting, such as mail.url.
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
    },
    /// Make another voter the leader.
    TransferLeader {
        /// Name or id of the new leader; by default the most up-to-date voter.
        to: Option<String>,
    },
    /// Replace a stopped node whose data is damaged: remove it, and join as a new node of the same name,
    /// which gets all data from the others. Run this on the node's machine.
    Reseed {
        /// Configuration file of the node.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
    },
    /// Back up the state of the running cluster at one log entry, with everything acknowledged before it.
    Backup(BackupArgs),
    /// List the scheduled backups of the cluster, or those in a folder or a bucket.
    Backups(backup_list::Args),
    /// Create a new cluster from a backup, with this machine as its first node.
    Restore(RestoreArgs),
    /// Create a new cluster from the data of one stopped node, after a majority was lost for good. Without
    /// --yes, only show what that node has, and what would be lost.
    Recover {
        /// Configuration file of the node.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// Create the new cluster.
        #[arg(long)]
        yes: bool,
    },
    /// Forget the logs, artifacts and caches that no member has a copy of. Without --yes, only list them.
    ForgetLost {
        /// Forget the lost logs, artifacts and caches; their runs are kept.
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Debug, clap::Args)]
pub struct RemoveArgs {
    /// Name or id of the member.
    member: String,
    /// Remove nothing; only say which logs, artifacts and caches would be lost.
    #[arg(long)]
    dry_run: bool,
    /// Remove it without asking, even if logs or artifacts are lost.
    #[arg(long, short)]
    yes: bool,
}

pub async fn remove(
    client: &Client,
    RemoveArgs { member, dry_run, yes }: RemoveArgs,
    json: bool,
) -> Result<u8, Failure> {
    if dry_run {
        let answer = client.call(&GetNodeStorage { node: member.clone() }).await?;
        let words = match storage::describe_sole_copies(&answer.parse()?) {
            Some(only) => confirm_removal::describe_loss(&member, &only),
            None => format!("removing {member} would lose no log, artifact or cache"),
        };
        return output::print_result(&answer, &words, json).map(|()| 0);
    }
    if !yes && !confirm_removal::confirm_member(client, &member, json).await? {
        return Ok(EXIT_REFUSED);
    }
    let answer = client.call(&RemoveMember { member }).await?;
    let removed = answer.parse()?;
    let words = format!(
        "removed {} (id {}); if it is still running, it stops by itself",
        removed.name, removed.removed
    );
    output::print_result(&answer, &words, json)?;
    if let Some(only) = storage::describe_sole_copies(&removed.storage) {
        output::notice(&format!("{} had the only copy of {only}", removed.name));
    }
    Ok(0)
}

pub async fn run<H: Host>(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::Members => {
            let list = client.call(&ListMembers {}).await?;
            let columns = ["name", "id", "role", "heard", "behind", "address"];
            ListFormat { noun: "members", columns: &columns, row: &row }.print(&list, json)?;
        }
        Command::Remove(args) => return remove(client, args, json).await,
        Command::TransferLeader { to } => {
            let answer = client.call_with(&TransferLeader {}, &dto::TransferLeader { to }).await?;
            let leads = answer.parse()?;
            let name = if leads.name.is_empty() { &leads.leader } else { &leads.name };
            output::print_result(&answer, &format!("{name} is the leader"), json)?;
        }
        Command::Backup(args) => return H::back_up(client, &args, json).await,
        Command::Backups(args) => return backup_list::run::<H>(client, &args, json).await,
        Command::Restore(args) => return H::restore(&args, json).await,
        Command::Config => return crate::cluster_config::list(client, json).await,
        Command::Set(args) => return crate::cluster_config::set(client, args, json).await,
        Command::Unset { names } => {
            let changes = api_model::dto::ConfigChanges { unset: names, ..Default::default() };
            return crate::cluster_config::change(client, &changes, json).await;
        }
        Command::ForgetLost { yes } => return lost_output::run(client, yes, json).await,
        Command::Reseed { config } => return H::reseed(client, &config, json).await,
        Command::Recover { config, yes } => return H::recover(&config, yes, json).await,
    }
    Ok(0)
}

fn row(member: MemberView) -> Vec<String> {
    let role = member.role.as_str();
    let role = if member.leaving { format!("{role}, leaving") } else { role.to_owned() };
    let heard = member.silent_ms.map(|silent| format!("{} ago", duration::format(silent)));
    let behind = member.behind.map(|behind| behind.to_string());
    vec![
        member.name,
        member.id,
        role,
        table::or_dash(heard.as_deref()),
        table::or_dash(behind.as_deref()),
        member.cluster_addr,
    ]
}
