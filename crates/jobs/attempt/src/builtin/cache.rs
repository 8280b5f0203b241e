//! `actions/cache`: finds caches by key and scope, restores them, and saves them at the end of a successful
//! job.

use std::sync::Arc;

use domain::{BuiltinAction, CacheEntry, Material, MaterialKind};
use futures::FutureExt;
use job_context::contexts;
use serde::{Deserialize, Serialize};
use storage::caches::{CacheAccess, Paths, key};

use super::error::CacheError;
use super::inputs::check_inputs;
use crate::job_files::cache_lookup::{input, parse_paths, record_use};
use crate::job_files::{self, JobFiles};
use crate::machine::files::FilesError;
use crate::machine::step::{RawInputs, StepContext};
use crate::steps::results::{BuiltinOutput, PostStep};

/// The cache to save at the end of the job.
#[derive(Debug, Serialize, Deserialize)]
struct PendingCacheSave {
    key: String,
    path: String,
}

/// Runs `actions/cache`: restores a cache and, unless the key matched exactly, schedules a save.
pub(super) async fn run(
    ctx: &StepContext,
    files: &Arc<JobFiles>,
    with: &RawInputs,
) -> Result<BuiltinOutput, CacheError> {
    let (mut done, hit) = find_and_restore(ctx, files, with).await?;
    if !hit {
        let input = |name| input(with, name).to_owned();
        let state = serde_json::to_string(&PendingCacheSave { key: input("key"), path: input("path") });
        done.post = Some(PostStep { on_success: true, state: state? });
    }
    Ok(done)
}

/// Runs `actions/cache/restore`.
pub(super) async fn restore(
    ctx: &StepContext,
    files: &Arc<JobFiles>,
    with: &RawInputs,
) -> Result<BuiltinOutput, CacheError> {
    Ok(find_and_restore(ctx, files, with).await?.0)
}

/// Runs `actions/cache/save`.
pub(super) async fn save(ctx: &StepContext, files: &Arc<JobFiles>, with: &RawInputs) -> BuiltinOutput {
    let inputs = check_inputs(ctx, BuiltinAction::CacheSave, with).await;
    save_or_warn(ctx, files, inputs.get("key"), inputs.get("path"), with).await
}

/// Saves the cache at the end of the job.
pub(super) async fn post(
    ctx: &StepContext,
    files: &Arc<JobFiles>,
    with: &RawInputs,
    state: &str,
) -> Result<BuiltinOutput, CacheError> {
    let PendingCacheSave { key, path } = serde_json::from_str(state)?;
    Ok(save_or_warn(ctx, files, &key, &path, with).await)
}

/// Saves a cache. A failure is logged as a warning and does not fail the step.
async fn save_or_warn(
    ctx: &StepContext,
    files: &Arc<JobFiles>,
    key: &str,
    path: &str,
    with: &RawInputs,
) -> BuiltinOutput {
    if let Err(why) = save_cache(ctx, files, key.trim(), path, with).await {
        ctx.output.warn(&format!("the cache was not saved: {why}")).await;
    }
    BuiltinOutput::default()
}

fn access(ctx: &StepContext) -> Result<CacheAccess, CacheError> {
    let access = contexts::cache_access(&ctx.node.replica.view(), ctx.attempt.job);
    access.filter(|_| ctx.repo.is_some()).ok_or(CacheError::NoRepository)
}

/// Restores the best matching cache, if any. The returned flag is true if the primary key matched exactly.
async fn find_and_restore(
    ctx: &StepContext,
    files: &Arc<JobFiles>,
    with: &RawInputs,
) -> Result<(BuiltinOutput, bool), CacheError> {
    let inputs = check_inputs(ctx, BuiltinAction::Cache, with).await;
    let lookup_only = inputs.is_true("lookup-only");
    let fail_on_miss = inputs.is_true("fail-on-cache-miss");
    let keys = key::parse_keys(inputs.get("key"), inputs.get("restore-keys"))?;
    let paths = match parse_paths(&ctx.workspace, inputs.get("path"), with) {
        Ok(paths) => Some(paths),
        Err(error) if inputs.get("path").is_empty() => return Err(error.into()),
        // The path may be valid on GitHub, and a job works without its cache, so only warn.
        Err(error) => {
            ctx.output.warn(&format!("cannot restore a cache: {error}")).await;
            None
        }
    };
    let access = access(ctx)?;
    if !access.mode().restores() {
        ctx.output
            .write_line(&format!("Cache not restored: the job's cache-mode is {}", access.mode().as_str()))
            .await;
    }
    let state = ctx.node.replica.view();
    let found = paths.and_then(|paths| {
        access.find(&state, paths.version(), &keys).map(|(entry, hit)| (entry.clone(), hit, paths))
    });
    drop(state);
    let mut done = BuiltinOutput::default();
    done.outputs.insert("cache-primary-key".to_owned(), keys[0].clone());
    let restored = match found {
        None => None,
        Some((entry, hit, _)) if lookup_only => {
            ctx.output.write_line(&format!("Cache found and can be restored from key: {}", entry.key)).await;
            Some((entry, hit))
        }
        Some((entry, hit, paths)) => match restore_files(ctx, files, &entry, paths, hit).await {
            Ok(()) => {
                record_use(&ctx.node, access.repo(), &entry).await;
                ctx.output
                    .write_line(&format!("Cache restored from key: {} ({} bytes)", entry.key, entry.size))
                    .await;
                Some((entry, hit))
            }
            Err(why) => {
                ctx.output
                    .warn(&format!("cannot restore cache {}, continuing without it: {why}", entry.key))
                    .await;
                None
            }
        },
    };
    let Some((entry, hit)) = restored else {
        if fail_on_miss {
            return Err(CacheError::Miss(keys));
        }
        ctx.output.write_line(&format!("Cache not found for input keys: {}", keys.join(", "))).await;
        done.outputs.insert("cache-hit".to_owned(), String::new());
        return Ok((done, false));
    };
    done.outputs.insert("cache-hit".to_owned(), hit.to_string());
    done.outputs.insert("cache-matched-key".to_owned(), entry.key);
    Ok((done, hit))
}

/// Fetches a cache and restores its files.
async fn restore_files(
    ctx: &StepContext,
    files: &Arc<JobFiles>,
    entry: &CacheEntry,
    paths: Paths,
    is_exact: bool,
) -> Result<(), FilesError> {
    ctx.node.record(ctx.attempt, Material::hashed(MaterialKind::Cache, &entry.key, &entry.digest)).await?;
    job_files::cache::restore(ctx, files, entry, Arc::new(paths), is_exact).boxed().await
}

/// Packs the files that match `path` and adds the cache to the cluster's index.
async fn save_cache(
    ctx: &StepContext,
    files: &Arc<JobFiles>,
    key: &str,
    path: &str,
    with: &RawInputs,
) -> Result<(), CacheError> {
    key::check(key)?;
    let paths = Arc::new(parse_paths(&ctx.workspace, path, with)?);
    let access = access(ctx)?;
    let version = paths.version();
    if !may_save(ctx, &access).await {
        return Ok(());
    }
    if access.is_saved(&ctx.node.replica.view(), key, version) {
        ctx.output.write_line(&format!("Cache with key {key} already exists, not saving.")).await;
        return Ok(());
    }
    let (blob, kept) = job_files::cache::pack(ctx, files, Arc::clone(&paths)).await?;
    let size = blob.size;
    for line in &kept.left_out {
        ctx.output.write_line(&format!("not saved: {line}")).await;
    }
    if kept.left_out_count > kept.left_out.len() as u64 {
        ctx.output.write_line(&format!("not saved in total: {}", kept.left_out_count)).await;
    }
    if kept.entries == 0 {
        return Err(CacheError::NoFiles);
    }
    let quota = ctx.node.caches_quota();
    if size > quota {
        return Err(CacheError::OverQuota { size, quota });
    }
    if !may_save(ctx, &access).await {
        return Ok(());
    }
    let entry = access.entry(key.to_owned(), version, blob, ctx.node.options.node);
    ctx.node.storage.add_cache(access.repo(), entry, quota).await?;
    job_files::cache::expect_restore(ctx, files, blob, paths).await;
    ctx.output
        .write_line(&format!("Cache saved with key: {key} ({size} bytes, {} of files)", kept.bytes))
        .await;
    Ok(())
}

/// Writes the reason to the log if the job may not save caches.
async fn may_save(ctx: &StepContext, access: &CacheAccess) -> bool {
    let allowed = access.check_save_under_own_key(&ctx.node.replica.view(), ctx.attempt);
    if let Err(denied) = &allowed {
        ctx.output.write_line(&format!("Cache not saved: {denied}")).await;
    }
    allowed.is_ok()
}
