//! `troupe cluster restore`: creates a new cluster from a backup. Runs offline, on the machine that becomes
//! the first node. Logs, artifacts and caches already on that machine are kept.

use std::collections::BTreeSet;
use std::path::PathBuf;

use domain::ClusterState;
use domain::settings::{RETENTION_HOURS, Value};
use expansion::job_secrets::stored_secrets;
use raft_store::NodeAddress;
use raft_store::backup::{Backup, BackupError};
use secrets::Vault;
use serde_json::json;

use super::backup::{to_fields, to_json};
use super::{Failure, join, lost_output, output, reseed, table};
use crate::config::Config;
use crate::server::{self, Error};
use api::archive::{BackupBlobs, list_output, unpack};
use api::dto::LostOutputView;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Backup file.
    file: PathBuf,
    /// Configuration file of the node.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Write nothing; only say which logs, artifacts and caches would be lost.
    #[arg(long)]
    dry_run: bool,
    /// Replace the stopped node in the data directory: set its state aside, and keep its logs, artifacts and
    /// caches.
    #[arg(long)]
    replace: bool,
}

/// Creates a new cluster from a backup. Rejects a truncated or corrupt backup before writing anything.
pub async fn run(args: &Args, json: bool) -> Result<u8, Failure> {
    let (file, config) = (&args.file, Config::load(Some(&args.config))?);
    let address =
        NodeAddress { name: config.node.name.clone(), cluster_addr: join::advertised_address(&config)? };
    let unusable = |source| Failure::RestoreBackup { path: file.clone(), source };
    let backup = Backup::open(file).map_err(unusable)?;
    let (contents, blobs) = (backup.contents(), BackupBlobs::from_contents(backup.contents()));
    check_retention(backup.state(), &config)?;
    let sealed = undecryptable_repos(backup.state(), &load_vault(&config)?);
    let data = &config.node.data_dir;
    let in_data = |source| Error::DataDir { path: data.clone(), source };
    let mut survivors = list_output(&backup).map_err(|error| unusable(BackupError::Read(error)))?;
    let complete = survivors.blobs.clone();
    survivors.add_disk(backup.state(), data).map_err(in_data)?;
    let lost = LostOutputView::new(&survivors.lost(backup.state()), usize::MAX);
    let mut all = to_json(file, contents, blobs.as_ref());
    (all["lost"], all["unopened_repositories"]) = (json!(lost), json!(sealed));
    if args.dry_run {
        if json {
            output::print_json(&all)?;
        } else {
            table::print_fields(&to_fields(contents, blobs.as_ref()))?;
            lost_output::list(&lost)?;
        }
        warn_of_losses(&lost, &sealed);
        output::notice("nothing was changed");
        return Ok(0);
    }
    let _lock = server::lock_data_dir(data)?;
    if args.replace && Backup::check_empty(data).is_err() {
        let aside = reseed::set_aside(data, &[])?;
        output::notice(&format!("moved the state of the old node to {}", aside.display()));
    }
    Backup::check_empty(data)?;
    warn_of_losses(&lost, &sealed);
    let node = Backup::claim(data)?;
    let files = unpack(&backup, &complete, data).map_err(in_data)?;
    let restored = backup.restore(data, node, address, api::now(), |digest| files.contains(digest)).await?;
    if json {
        all["node"] = json!(node.to_string());
        all["new_cluster"] = json!(restored.cluster.to_string());
        all["interrupted_jobs"] = json!(restored.interrupted);
        all["dropped_statuses"] = json!(restored.dropped);
        output::print_json(&all)?;
    } else {
        let mut all = to_fields(contents, blobs.as_ref());
        all.push(("interrupted jobs", restored.interrupted.to_string()));
        all.push(("statuses not sent", restored.dropped.to_string()));
        all.push(("new cluster", restored.cluster.to_string()));
        table::print_fields(&all)?;
        lost_output::list(&lost)?;
        output::notice(
            "start this node; the tokens of the old cluster still work. Other machines join as new nodes, \
             each with a token from `troupe token create NAME --right join`",
        );
    }
    Ok(0)
}

/// Fails if the configured retention is shorter than the old cluster's. A single node applies its settings
/// immediately, so it would delete restored runs on its first start.
pub(super) fn check_retention(state: &ClusterState, config: &Config) -> Result<(), Failure> {
    let own = config.queue.retention_hours;
    match state.settings.get(&RETENTION_HOURS.name.into()) {
        Some(&Value::Number(hours)) if own < hours => Err(Failure::ShorterRetention { own, hours }),
        _ => Ok(()),
    }
}

fn warn_of_losses(lost: &LostOutputView, sealed: &[String]) {
    lost_output::warn_of_lost_output(lost);
    if !sealed.is_empty() {
        output::notice(&format!(
            "cannot decrypt the secrets of {}. Before you start this node, set \
             secrets.key_file to the key file of the old cluster",
            sealed.join(", ")
        ));
    }
}

fn load_vault(config: &Config) -> Result<Vault, Error> {
    let file = &config.secrets.key_file;
    if file.as_os_str().is_empty() { Ok(Vault::default()) } else { Ok(Vault::read(file)?) }
}

/// Returns the names of the repositories whose secrets cannot be decrypted with this node's keys.
fn undecryptable_repos(state: &ClusterState, vault: &Vault) -> Vec<String> {
    let closed =
        stored_secrets(state).filter(|one| vault.open(one.name, one.purpose, &one.sealed.0).is_err());
    let names: BTreeSet<_> = closed.map(|one| one.name.to_owned()).collect();
    names.into_iter().collect()
}
