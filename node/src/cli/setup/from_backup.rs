//! `troupe init --restore`: turns a machine, a backup and its key into a running node.

use std::path::{Path, PathBuf};

use cluster_state::ClusterState;
use job_context::job_secrets::stored_secrets;
use secrets::Vault;

use super::config_file::ConfigFile;
use super::old_settings::{self, SourceBucket};
use super::{Args, UNFINISHED_INIT, create_keys, machine, write_key};
use crate::cli::backup_source::{Backup, BucketOptions, Source};
use crate::cli::join::{file_error, write_atomically};
use crate::cli::rejoin::Settings;
use crate::cli::restore::{Choices, RestorePlan};
use crate::cli::{Failure, input, output};
use crate::config::Config;
use crate::server;
use api::{Code, Problem};

/// Holds what `--restore` has named. A container repeats its command at every start, which must not restore again.
pub(super) const RESTORED_FROM: &str = "restored-from";
/// That file's name until the data directory is complete.
const UNFINISHED_RESTORE: &str = "unfinished-restore";

#[derive(Debug, clap::Args)]
pub struct RestoreArgs {
    /// Begin with the state in this backup: a file, or its URL in a bucket; for the newest scheduled backup, their
    /// folder or backup.bucket.
    #[arg(long, value_name = "BACKUP")]
    restore: Option<PathBuf>,
    /// The old cluster's secrets.key [default: the one in --dir].
    #[arg(long, value_name = "FILE", requires = "restore")]
    key: Option<PathBuf>,
    /// Restore although that key is lost; all secrets must then be stored again.
    #[arg(long, requires = "restore", conflicts_with = "key")]
    without_key: bool,
    /// Replace the stopped node on this machine: set its state aside, and keep its logs, artifacts and caches.
    #[arg(long, requires = "restore")]
    replace: bool,
    /// Try the backup beside the living cluster: start no job, call no forge, pool or receiver, and only read buckets.
    #[arg(long, requires = "restore", conflicts_with = "replace")]
    pub(super) drill: bool,
    /// Skip this many run numbers, which the old cluster may have given out [default: an estimate for each workflow].
    #[arg(long, requires = "restore", value_name = "COUNT")]
    run_number_gap: Option<u32>,
    #[command(flatten)]
    bucket: BucketOptions,
}

/// The key file of the old cluster.
struct OldKey {
    text: String,
    vault: Vault,
}

/// Returns what was restored as JSON, or `None` if there was nothing to do. The node is then ready to start.
pub(super) async fn restore(
    args: &Args,
    wanted: &RestoreArgs,
    json: bool,
) -> Result<Option<serde_json::Value>, Failure> {
    let Some(given) = &wanted.restore else { return Ok(None) };
    let existing = args.existing_config()?;
    existing.iter().try_for_each(|config| config.network.adopt())?;
    let is_node = existing.as_ref().is_some_and(|config| Backup::check_empty(&config.node.data_dir).is_err());
    let done = args.dir.join(RESTORED_FROM);
    let unfinished = args.dir.join(UNFINISHED_RESTORE);
    let mark = mark_of(given) + if wanted.drill { " for a drill" } else { "" };
    let is_resumed = unfinished.exists();
    if is_node && !is_resumed && std::fs::read_to_string(&done).is_ok_and(|known| known == mark) {
        output::notice(&format!(
            "this machine was restored from {mark} already; to do that again, delete {} and add --replace",
            done.display()
        ));
        return Ok(None);
    }
    let may_replace = wanted.replace || is_resumed;
    if is_node && !may_replace {
        let why =
            "this machine is a node already\nto set its state aside and restore, stop it and add --replace";
        return Err(Problem::new(Code::Conflict, why).into());
    }
    if let Some(config) = existing.as_ref().filter(|_| is_node) {
        // Says that the node still runs, before its busy ports do.
        drop(server::lock_data_dir(&config.node.data_dir)?);
    }
    let options = wanted.bucket.added_to(existing.clone().unwrap_or_default().backup.options());
    let source = Source::parse(given, &options)?;
    let (backup, path) = source.open().await?;
    let own_key = own_key_file(args, existing.as_ref());
    let key = wanted.read_key(&own_key, backup.state())?;
    let has_key = key.as_ref().is_some_and(|key| key.is_in(&own_key));
    // A CA beside the backup's key is that cluster's own.
    if !may_replace && !has_key {
        args.ensure_no_keys(existing.as_ref())?;
    }

    args.write_config(&machine::ELSEWHERE, false, Settings::Own).await?;
    let mut file = ConfigFile::read(&args.config_path())?;
    let bucket = source.bucket_url().map(|url| SourceBucket { url, options: &options });
    old_settings::suggest(&mut file, backup.state(), bucket.as_ref());
    file.write()?;
    let config = Config::load(Some(&args.config_path()))?;
    let vault = key.as_ref().map(|key| key.vault.clone()).unwrap_or_default();
    let choices = Choices { is_drill: wanted.drill, run_number_gap: wanted.run_number_gap };
    let plan = RestorePlan::new(backup, path, &config, &vault, choices).await?;

    let data = &config.node.data_dir;
    let _lock = server::lock_data_dir(data)?;
    if !may_replace {
        // Without a configuration file, the data directory was not known above.
        Backup::check_empty(data)?;
    }
    write_atomically(&unfinished, &mark, 0o600)?;
    write_atomically(&args.dir.join(UNFINISHED_INIT), "", 0o600)?;
    install_keys(&config, &plan, key.as_ref())?;
    plan.warn();
    let restored = plan.execute(data).await?;
    write_atomically(&done, &mark, 0o600)?;
    std::fs::remove_file(&unfinished).map_err(file_error("remove", &unfinished))?;
    // If a crash brought the file back, the next start would restore again.
    std::fs::File::open(&args.dir).and_then(|dir| dir.sync_all()).map_err(file_error("sync", &args.dir))?;
    if !json {
        plan.print(Some(&restored))?;
    }
    Ok(Some(plan.to_json(Some(&restored))))
}

/// Returns one text for the usual ways to write a place. The backup may be gone by now, so links are not resolved.
fn mark_of(given: &Path) -> String {
    let text = given.display().to_string();
    match std::path::absolute(given) {
        Ok(path) if !text.contains("://") => PathBuf::from_iter(path.components()).display().to_string(),
        _ => text.trim_end_matches('/').to_owned(),
    }
}

fn own_key_file(args: &Args, existing: Option<&Config>) -> PathBuf {
    let file = ConfigFile::read(&args.config_path());
    let is_chosen = file.is_ok_and(|file| file.is_changed("secrets.key_file"));
    existing
        .filter(|_| is_chosen)
        .map_or(args.dir.join("secrets.key"), |config| config.secrets.key_file.clone())
}

/// Sets aside what an earlier node has left, and writes the keys. Deletes no key: it may be the last copy.
fn install_keys(config: &Config, plan: &RestorePlan, key: Option<&OldKey>) -> Result<(), Failure> {
    let Config { node, cluster, secrets, .. } = config;
    let missing_key = key.filter(|key| !key.is_in(&secrets.key_file));
    let mut unusable = Vec::<&Path>::new();
    if missing_key.is_some() && secrets.key_file.exists() {
        unusable.push(&secrets.key_file);
    }
    if cluster.ca.exists() != cluster.ca_key.exists() {
        unusable.extend([&*cluster.ca, &*cluster.ca_key]);
    }
    if !unusable.is_empty() || Backup::check_empty(&node.data_dir).is_err() {
        plan.set_node_aside(&node.data_dir, &unusable)?;
    }
    if let Some(key) = missing_key {
        write_key(&secrets.key_file, &key.text)?;
    }
    Ok(create_keys(config)?)
}

impl RestoreArgs {
    /// Fails unless the key opens some secret of the backup, or the backup has none.
    fn read_key(&self, own_key: &Path, state: &ClusterState) -> Result<Option<OldKey>, Failure> {
        const HINT: &str = "name the old cluster's secrets.key with --key; if it is lost, use --without-key";
        if self.without_key {
            return Ok(None);
        }
        if self.key.is_none() && !own_key.exists() {
            return Err(Problem::new(Code::Invalid, format!("found no key for the secrets\n{HINT}")).into());
        }
        let path = self.key.as_deref().unwrap_or(own_key);
        let vault = Vault::read(path).map_err(server::Error::from)?;
        let opens = stored_secrets(state).any(|one| vault.open(one.name, one.purpose, &one.sealed.0).is_ok());
        if !opens && stored_secrets(state).next().is_some() {
            let why =
                format!("{} opens no secret of this backup; nothing was changed\n{HINT}", path.display());
            return Err(Problem::new(Code::Invalid, why).into());
        }
        Ok(Some(OldKey { text: input::read_text(path)?, vault }))
    }
}

impl OldKey {
    fn is_in(&self, path: &Path) -> bool {
        Vault::read(path).is_ok_and(|found| found.key_ids() == self.vault.key_ids())
    }
}
