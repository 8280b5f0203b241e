//! `troupe cluster restore`: creates a new cluster from a backup. Runs offline, on the machine that becomes
//! the first node. Logs, artifacts and caches already on that machine are kept.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use client::host::RestoreArgs;
use cluster_state::ClusterState;
use domain::settings::{BUCKET, LOG_DAYS, RETENTION_HOURS, Value};
use domain::{Digest, NodeId};
use job_context::job_secrets::stored_secrets;
use raft_store::backup::{BackupError, RestoreSummary};
use raft_store::{NodeAddress, TOKEN_FILE};
use replication::BucketListing;
use replication::buckets::{Bucket, InvalidBucket};
use secrets::Vault;
use serde_json::json;
use state_machine::{RestoreOptions, RunNumberGaps};

use super::backup::{to_fields, to_json};
use super::backup_source::{Backup, Source};
use super::left_machines::LeftMachines;
use super::unsafe_jobs::UnsafeJobs;
use super::{Failure, NodeFailure, join, lost_output, output, reseed, table};
use crate::config::Config;
use crate::server::{self, Error};
use api::archive::{BackupBlobs, list_output, unpack};
use api::dto::LostOutputView;

/// Creates a new cluster from a backup. Rejects a truncated or corrupt backup before writing anything.
pub async fn run(args: &RestoreArgs, json: bool) -> Result<u8, Failure> {
    let config = Config::load(Some(&args.config))?;
    config.network.adopt()?;
    let source = Source::parse(&args.file, &args.bucket.added_to(config.backup.options()))?;
    let (backup, path) = source.open().await?;
    let choices = Choices { is_drill: args.drill, run_number_gap: args.run_number_gap };
    let plan = RestorePlan::new(backup, path, &config, &load_vault(&config)?, choices).await?;
    if args.dry_run {
        plan.warn();
        if json {
            output::print_json(&plan.to_json(None))?;
        } else {
            plan.print(None)?;
        }
        output::notice("nothing was changed");
        return Ok(0);
    }
    let data = &config.node.data_dir;
    let _lock = server::lock_data_dir(data)?;
    if args.replace && Backup::check_empty(data).is_err() {
        plan.set_node_aside(data, &[])?;
    }
    Backup::check_empty(data)?;
    plan.warn();
    let restored = plan.execute(data).await?;
    if json {
        output::print_json(&plan.to_json(Some(&restored)))?;
    } else {
        plan.print(Some(&restored))?;
        output::notice(&format!(
            "start this node; the tokens of the old cluster still work, and `troupe login --local --config {}` \
             gives root a new one. Other machines join as new nodes, each with a token from `troupe token create \
             NAME --right join`",
            args.config.display()
        ));
    }
    Ok(0)
}

#[derive(Clone, Copy)]
pub(super) struct Choices {
    pub(super) is_drill: bool,
    pub(super) run_number_gap: Option<u32>,
}

/// Why a restore cannot tell what the bucket for output has.
#[derive(Debug, thiserror::Error)]
enum UnlistedBucket {
    #[error("this node's storage.bucket is not {0}")]
    NotConfigured(String),
    #[error(transparent)]
    Invalid(#[from] InvalidBucket),
    #[error(transparent)]
    Failed(#[from] std::io::Error),
}

/// A verified backup, and what a restore of it on this machine would lack or leave behind.
pub(super) struct RestorePlan {
    backup: Backup,
    /// The backup's path or URL.
    path: PathBuf,
    address: NodeAddress,
    /// The blobs that the backup holds whole.
    complete: BTreeSet<Digest>,
    lost: LostOutputView,
    unopened: Vec<String>,
    other_settings: Vec<String>,
    /// None in a drill: the machines are the living cluster's.
    machines: Option<LeftMachines>,
    unsafe_jobs: UnsafeJobs,
    unlisted_bucket: Option<UnlistedBucket>,
    /// Lacks the blobs on the disk.
    options: RestoreOptions,
}

pub(super) struct RestoredNode {
    node: NodeId,
    summary: RestoreSummary,
}

impl RestorePlan {
    /// Changes nothing.
    pub(super) async fn new(
        backup: Backup,
        path: PathBuf,
        config: &Config,
        vault: &Vault,
        choices: Choices,
    ) -> Result<Self, Failure> {
        let address =
            NodeAddress { name: config.node.name.clone(), cluster_addr: join::advertised_address(config)? };
        let state = backup.state();
        check_retention(state, config)?;
        let mut survivors = list_output(&backup).map_err(|error| NodeFailure::RestoreBackup {
            path: path.clone(),
            source: BackupError::Read(error),
        })?;
        let complete = survivors.blobs.clone();
        let data = &config.node.data_dir;
        survivors.add_disk(state, data).map_err(|source| Error::DataDir { path: data.clone(), source })?;
        let unlisted_bucket = list_bucket(state, &with_stored(config, state, vault))
            .await
            .map(|found| survivors.in_bucket = found)
            .err();
        let at = api::now();
        let run_number_gaps = match choices.run_number_gap {
            Some(gap) => RunNumberGaps::fixed(gap.into()),
            None => RunNumberGaps::estimate(state, at.millis_since(backup.contents().about.at)),
        };
        Ok(Self {
            lost: LostOutputView::new(&survivors.lost(state), usize::MAX),
            unopened: undecryptable_repos(state, vault),
            other_settings: other_settings(state, config),
            machines: if choices.is_drill { None } else { Some(LeftMachines::find(state, config).await) },
            unsafe_jobs: UnsafeJobs::find(state),
            unlisted_bucket,
            options: RestoreOptions {
                at,
                is_drill: choices.is_drill,
                run_number_gaps,
                on_disk: BTreeSet::new(),
                in_bucket: survivors.in_bucket,
            },
            backup,
            path,
            address,
            complete,
        })
    }

    /// Moves the old node's state and the files in `more` away. The caller must hold the data directory's lock.
    pub(super) fn set_node_aside(&self, data: &Path, more: &[&Path]) -> Result<(), Failure> {
        let token_file = data.join(TOKEN_FILE);
        let is_unknown =
            |token: String| self.backup.state().find_token(&api::auth::hash(token.trim())).is_none();
        let stale_token = std::fs::read_to_string(&token_file).is_ok_and(is_unknown).then_some(&*token_file);
        let aside = reseed::set_aside(data, &Vec::from_iter(more.iter().copied().chain(stale_token)))?;
        output::notice(&format!("moved the state of the old node to {}", aside.display()));
        Ok(())
    }

    /// The caller must hold the data directory's lock.
    pub(super) async fn execute(&self, data: &Path) -> Result<RestoredNode, Failure> {
        let node = Backup::claim(data)?;
        let files = unpack(&self.backup, &self.complete, data)
            .map_err(|source| Error::DataDir { path: data.to_owned(), source })?;
        let options = RestoreOptions { on_disk: files, ..self.options.clone() };
        let summary = self
            .backup
            .restore(data, node, self.address.clone(), &options)
            .await
            .map_err(NodeFailure::from)?;
        Ok(RestoredNode { node, summary })
    }

    pub(super) fn warn(&self) {
        lost_output::warn_of_lost_output(&self.lost);
        if let Some(why) = &self.unlisted_bucket {
            output::notice(&format!(
                "cannot check the logs and artifacts in the bucket, so more may be missing: {why}"
            ));
        }
        if self.options.is_drill {
            output::notice("this is a drill: the node starts no job, calls no forge, and only reads buckets");
        }
        if !self.unopened.is_empty() {
            output::notice(&format!(
                "cannot decrypt the secrets of {}. Set secrets.key_file to the key file of the old cluster, or \
                 store them again",
                self.unopened.join(", ")
            ));
        }
        if !self.other_settings.is_empty() {
            output::notice(&format!(
                "the old cluster had other settings than this node; to get them back, edit its configuration:\n{}",
                self.other_settings.join("\n")
            ));
        }
    }

    pub(super) fn to_json(&self, restored: Option<&RestoredNode>) -> serde_json::Value {
        let contents = self.backup.contents();
        let mut all = to_json(&self.path, contents, BackupBlobs::from_contents(contents).as_ref());
        all["lost"] = json!(self.lost);
        all["unopened_repositories"] = json!(self.unopened);
        all["left_over"] = json!(self.machines);
        all["unsafe_jobs"] = json!(self.unsafe_jobs);
        all["unlisted_bucket"] = json!(self.unlisted_bucket.as_ref().map(ToString::to_string));
        all["run_number_gap"] = json!(self.options.run_number_gaps.largest_of_workflows());
        all["drill"] = json!(self.options.is_drill);
        if let Some(RestoredNode { node, summary }) = restored {
            all["node"] = json!(node.to_string());
            all["new_cluster"] = json!(summary.cluster.to_string());
            all["interrupted_jobs"] = json!(summary.interrupted);
            all["dropped_statuses"] = json!(summary.dropped);
        }
        all
    }

    pub(super) fn print(&self, restored: Option<&RestoredNode>) -> Result<(), Failure> {
        let contents = self.backup.contents();
        let mut all = to_fields(contents, BackupBlobs::from_contents(contents).as_ref());
        if let Some(RestoredNode { summary, .. }) = restored {
            all.push(("interrupted jobs", summary.interrupted.to_string()));
            all.push(("statuses not sent", summary.dropped.to_string()));
            all.push(("new cluster", summary.cluster.to_string()));
        }
        all.push(("run numbers skipped", self.options.run_number_gaps.largest_of_workflows().to_string()));
        table::print_fields(&all)?;
        lost_output::list(&self.lost)?;
        self.unsafe_jobs.print()?;
        self.machines.as_ref().map_or(Ok(()), LeftMachines::print)
    }
}

/// As in a running node, the file applies alone if the stored values do not fit it.
fn with_stored(config: &Config, state: &ClusterState, vault: &Vault) -> Config {
    crate::live_config::with_stored(config, state, vault).unwrap_or_else(|_| config.clone())
}

/// Lists the blobs in the old cluster's bucket for output. Returns None if there is no such bucket.
async fn list_bucket(
    state: &ClusterState,
    config: &Config,
) -> Result<Option<BTreeSet<Digest>>, UnlistedBucket> {
    let url = &config.storage.bucket;
    if let Some(old @ Value::Text(old_url)) = state.settings.get(&BUCKET.name.into())
        && !old_url.is_empty()
        && config.shared_settings().get(BUCKET.name) != Some(old)
    {
        return Err(UnlistedBucket::NotConfigured(old_url.clone()));
    }
    if url.is_empty() {
        return Ok(None);
    }
    let listing = BucketListing::read(&Bucket::connect(url, &config.storage.options())?).await?;
    Ok(Some(listing.whole_blobs(state)))
}

/// Fails if the configured retention is shorter than the old cluster's. A single node applies its settings
/// immediately, so it would delete restored runs on its first start.
pub(super) fn check_retention(state: &ClusterState, config: &Config) -> Result<(), Failure> {
    let own = with_stored(config, state, &Vault::default()).shared_values();
    // No log has outlived its run, even if the old cluster's time for logs is longer.
    let old_run_days = match state.settings.get(&RETENTION_HOURS.name.into()) {
        Some(Value::Number(hours)) => hours.div_ceil(24),
        _ => u64::MAX,
    };

    for (name, enough) in [(RETENTION_HOURS.name, u64::MAX), (LOG_DAYS.name, old_run_days)] {
        if let (Some(&Value::Number(old)), Some(&Value::Number(own))) =
            (state.settings.get(&name.into()), own.get(name))
            && own < old.min(enough)
        {
            return Err(Failure::ShorterRetention { name, own, old });
        }
    }
    Ok(())
}

/// Lists the settings that the old cluster had agreed on, and for which this node has other values.
fn other_settings(state: &ClusterState, config: &Config) -> Vec<String> {
    let own = with_stored(config, state, &Vault::default()).shared_values();
    let others = state.settings.iter().filter(|(name, old)| own.get(*name).is_some_and(|own| own != *old));
    others.map(|(name, old)| format!("{name} = {old}")).collect()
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
