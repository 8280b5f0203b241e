//! `troupe cluster restore`: makes a new cluster from a backup. Runs offline, on the machine that becomes the
//! first node. Logs, artifacts and caches on its disk are kept.

use std::collections::BTreeSet;
use std::path::PathBuf;

use actors::secrets::kept;
use domain::ClusterState;
use domain::settings::{RETENTION_HOURS, Value};
use raft_store::NodeAddress;
use raft_store::backup::{Backup, BackupError};
use serde_json::json;
use vault::Vault;

use super::backup::{fields, view};
use super::{Failure, join, lost_output, reseed, table};
use crate::api::dto::LostOutputView;
use crate::backup::{Beside, surviving, unpack};
use crate::config::Config;
use crate::server::{self, Error};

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

/// Makes a new cluster from a backup. Refuses a truncated or changed backup before anything is written.
pub async fn run(args: &Args, json: bool) -> Result<u8, Failure> {
    let (file, config) = (&args.file, Config::load(Some(&args.config))?);
    let me = NodeAddress { name: config.node.name.clone(), cluster_addr: join::address(&config)? };
    let unusable = |source| Failure::Backup { path: file.clone(), source };
    let backup = Backup::open(file).map_err(unusable)?;
    let (contents, beside) = (backup.contents(), Beside::of(backup.contents()));
    check_retention(backup.state(), &config)?;
    let sealed = unopened(backup.state(), &vault(&config)?);
    let data = &config.node.data_dir;
    let in_data = |source| Error::DataDir { path: data.clone(), source };
    let mut has = surviving(&backup).map_err(|error| unusable(BackupError::Read(error)))?;
    let complete = has.blobs.clone();
    has.add_disk(backup.state(), data).map_err(in_data)?;
    let lost = LostOutputView::new(&has.lost(backup.state()), usize::MAX);
    let mut all = view(file, contents, beside.as_ref());
    (all["lost"], all["unopened_repositories"]) = (json!(lost), json!(sealed));
    if args.dry_run {
        if json {
            table::pretty(&all)?;
        } else {
            table::fields(&fields(contents, beside.as_ref()))?;
            lost_output::list(&lost)?;
        }
        warn(&lost, &sealed);
        table::say("nothing was changed");
        return Ok(0);
    }
    let _lock = server::lock(data)?;
    if args.replace && Backup::check_empty(data).is_err() {
        let aside = reseed::set_aside(data, &[])?;
        table::say(&format!("moved the state of the old node to {}", aside.display()));
    }
    Backup::check_empty(data)?;
    warn(&lost, &sealed);
    let node = Backup::claim(data)?;
    let files = unpack(&backup, &complete, data).map_err(in_data)?;
    let made = backup.restore(data, (node, me), crate::api::now(), |digest| files.contains(digest)).await?;
    if json {
        all["node"] = json!(node.to_string());
        all["new_cluster"] = json!(made.cluster.to_string());
        all["interrupted_jobs"] = json!(made.interrupted);
        all["dropped_statuses"] = json!(made.dropped);
        table::pretty(&all)?;
    } else {
        let mut all = fields(contents, beside.as_ref());
        all.push(("interrupted jobs", made.interrupted.to_string()));
        all.push(("statuses not sent", made.dropped.to_string()));
        all.push(("new cluster", made.cluster.to_string()));
        table::fields(&all)?;
        lost_output::list(&lost)?;
        table::say(
            "start this node; the tokens of the old cluster still work. Other machines join as new nodes, \
             each with a token from `troupe token create NAME --right join`",
        );
    }
    Ok(0)
}

/// A cluster of one node follows its own configuration at once, so a shorter retention would delete the runs that
/// are being saved.
pub(super) fn check_retention(state: &ClusterState, config: &Config) -> Result<(), Failure> {
    let own = config.queue.retention_hours;
    match state.settings.get(&RETENTION_HOURS.name.into()) {
        Some(&Value::Number(hours)) if own < hours => Err(Failure::ShorterRetention { own, hours }),
        _ => Ok(()),
    }
}

fn warn(lost: &LostOutputView, sealed: &[String]) {
    lost_output::advise(lost);
    if !sealed.is_empty() {
        table::say(&format!(
            "cannot decrypt the secrets of {}. Before you start this node, set \
             secrets.key_file to the key file of the old cluster",
            sealed.join(", ")
        ));
    }
}

fn vault(config: &Config) -> Result<Vault, Error> {
    let file = &config.secrets.key_file;
    if file.as_os_str().is_empty() { Ok(Vault::default()) } else { Ok(Vault::read(file)?) }
}

/// Returns the repositories with secrets that this node has no key for.
fn unopened(state: &ClusterState, vault: &Vault) -> Vec<String> {
    let closed = kept(state).filter(|one| vault.open(one.name, one.purpose, &one.sealed.0).is_err());
    let names: BTreeSet<_> = closed.map(|one| one.name.to_owned()).collect();
    names.into_iter().collect()
}
