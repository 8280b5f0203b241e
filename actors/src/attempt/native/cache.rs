//! `actions/cache`: finds caches by key and scope, restores them, and saves them at the end of a successful
//! job.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use domain::{Blob, CacheEntry, Command, Native, RepoId};
use serde::{Deserialize, Serialize};

use super::inputs::known;
use super::inside::Inside;
use super::{Inputs, NativeContext, NativeDone, Post};
use crate::contexts;
use storage::blobs::{Put, blocking};
use storage::caches::archive::Archive;
use storage::caches::{self, CacheAccess, Kept, Paths, Places, Root, key};

/// Timeout for telling the cluster about a cache.
const TOLD_WITHIN: Duration = Duration::from_secs(60);

/// State for the end of the job.
#[derive(Debug, Serialize, Deserialize)]
struct ToKeep {
    key: String,
    path: String,
}

/// `actions/cache`.
pub(super) async fn run(ctx: &NativeContext, with: &Inputs) -> Result<NativeDone, String> {
    let (mut done, hit) = find(ctx, with).await?;
    if !hit {
        let of = |name: &str| {
            let found = with.iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
            found.map(|(_, value)| value.clone()).unwrap_or_default()
        };
        let state = serde_json::to_string(&ToKeep { key: of("key"), path: of("path") });
        done.post = Some(Post { on_success: true, state: state.map_err(|e| e.to_string())? });
    }
    Ok(done)
}

/// `actions/cache/restore`.
pub(super) async fn restore(ctx: &NativeContext, with: &Inputs) -> Result<NativeDone, String> {
    Ok(find(ctx, with).await?.0)
}

/// `actions/cache/save`.
pub(super) async fn save(ctx: &NativeContext, with: &Inputs) -> Result<NativeDone, String> {
    let inputs = known(ctx, Native::CacheSave, with).await;
    keep_or_warn(ctx, inputs.get("key"), inputs.get("path")).await
}

/// Saves the cache at the end of the job.
pub(super) async fn post(ctx: &NativeContext, _: &Inputs, state: &str) -> Result<NativeDone, String> {
    let ToKeep { key, path } =
        serde_json::from_str(state).map_err(|e| format!("cannot read the saved state of the cache: {e}"))?;
    keep_or_warn(ctx, &key, &path).await
}

/// A cache that cannot be saved only causes a warning.
async fn keep_or_warn(ctx: &NativeContext, key: &str, path: &str) -> Result<NativeDone, String> {
    if let Err(why) = keep(ctx, key.trim(), path).await {
        ctx.lines.warn(&format!("the cache was not saved: {why}")).await;
    }
    Ok(NativeDone::default())
}

fn access(ctx: &NativeContext) -> Result<CacheAccess, String> {
    let access = contexts::cache_access(&ctx.parts.replica.state(), ctx.attempt.job);
    Ok(access
        .filter(|_| ctx.repo.is_some())
        .ok_or("this run belongs to no repository, so it has no caches")?)
}

/// Restores a cache if there is one. The flag says whether the first key matched exactly.
async fn find(ctx: &NativeContext, with: &Inputs) -> Result<(NativeDone, bool), String> {
    let inputs = known(ctx, Native::Cache, with).await;
    let (lookup_only, must) = (inputs.is_true("lookup-only"), inputs.is_true("fail-on-cache-miss"));
    let keys = key::all(inputs.get("key"), inputs.get("restore-keys")).map_err(|e| e.to_string())?;
    let paths = match Paths::parse(inputs.get("path"), &ctx.workspace.path) {
        Ok(paths) => Some(paths),
        Err(error) if inputs.get("path").is_empty() => return Err(error.to_string()),
        // It may be valid on GitHub, and a job works without its cache.
        Err(error) => {
            ctx.lines.warn(&format!("cannot restore a cache: {error}")).await;
            None
        }
    };
    let access = access(ctx)?;
    if !access.mode().restores() {
        ctx.lines
            .say(&format!("Cache not restored: the job's cache-mode is {}", access.mode().as_str()))
            .await;
    }
    let state = ctx.parts.replica.state();
    let found = paths.and_then(|paths| {
        access.find(&state, paths.version(), &keys).map(|(entry, hit)| (entry.clone(), hit, paths))
    });
    drop(state);
    let mut done = NativeDone::default();
    done.outputs.insert("cache-primary-key".to_owned(), keys[0].clone());
    let restored = match found {
        None => None,
        Some((entry, hit, _)) if lookup_only => {
            ctx.lines.say(&format!("Cache found and can be restored from key: {}", entry.key)).await;
            Some((entry, hit))
        }
        Some((entry, hit, paths)) => match bring(ctx, &entry, paths).await {
            Ok(()) => {
                used(ctx, access.repo(), &entry).await;
                ctx.lines
                    .say(&format!("Cache restored from key: {} ({} bytes)", entry.key, entry.size))
                    .await;
                Some((entry, hit))
            }
            Err(why) => {
                ctx.lines
                    .warn(&format!("cannot restore cache {}, continuing without it: {why}", entry.key))
                    .await;
                None
            }
        },
    };
    let Some((entry, hit)) = restored else {
        if must {
            return Err(format!("fail-on-cache-miss: there is no cache for the keys {}", keys.join(", ")));
        }
        ctx.lines.say(&format!("Cache not found for input keys: {}", keys.join(", "))).await;
        done.outputs.insert("cache-hit".to_owned(), String::new());
        return Ok((done, false));
    };
    done.outputs.insert("cache-hit".to_owned(), hit.to_string());
    done.outputs.insert("cache-matched-key".to_owned(), entry.key);
    Ok((done, hit))
}

/// Records the use of a cache. It decides which caches are removed first, and nothing else depends on it.
async fn used(ctx: &NativeContext, repo: RepoId, entry: &CacheEntry) {
    let CacheEntry { scope, key, version, .. } = entry.clone();
    let told = ctx.parts.replica.propose(Command::UseCache { repo, scope, key, version });
    if let Ok(Err(error)) = tokio::time::timeout(TOLD_WITHIN, told).await {
        tracing::debug!(%error, "cannot record the use of a cache");
    }
}

/// Fetches a cache and restores its files.
async fn bring(ctx: &NativeContext, entry: &CacheEntry, paths: Paths) -> Result<(), String> {
    // The whole archive is verified first, because a job would go on with half of a cache.
    let archive = ctx.parts.storage.obtain(entry.blob()).await.map_err(|e| e.to_string())?;
    let inside = container_for(ctx, &paths).await?;
    let home = inside.as_ref().map(|inside| inside.home.clone()).unwrap_or_default();
    let (workspace, limits, size) = (ctx.directories.workspace.clone(), ctx.parts.options.cache, entry.size);
    let (owner, writing) = (ctx.owner().await.map_err(|e| e.to_string())?, ctx.writing.clone());
    let unpack = move |container: &mut dyn io::Write| {
        let _writing = writing;
        let places = Places { workspace: &workspace, owner, home: &home, container };
        caches::unpack(archive, size, &paths, limits, places).map(drop).map_err(io::Error::other)
    };
    let unpacked = match inside {
        Some(inside) => inside.give(unpack).await,
        None => blocking(|| unpack(&mut io::sink())).await,
    };
    unpacked.map_err(|e| e.to_string())
}

/// Saves the files that match the paths, and tells the cluster.
async fn keep(ctx: &NativeContext, key: &str, path: &str) -> Result<(), String> {
    key::check(key).map_err(|e| e.to_string())?;
    let paths = Paths::parse(path, &ctx.workspace.path).map_err(|e| e.to_string())?;
    let (access, version) = (access(ctx)?, paths.version());
    if let Err(denied) = access.check_save() {
        ctx.lines.say(&format!("Cache not saved: {denied}")).await;
        return Ok(());
    }
    if access.is_saved(&ctx.parts.replica.state(), key, version) {
        ctx.lines.say(&format!("Cache with key {key} already exists, not saving.")).await;
        return Ok(());
    }
    let inside = container_for(ctx, &paths).await?;
    let (parts, workspace, limits) =
        (Arc::clone(&ctx.parts), ctx.directories.workspace.clone(), ctx.parts.options.cache);
    let packed = tokio::task::spawn_blocking(move || {
        let (kept, put) =
            pack(parts.blobs.begin()?, &workspace, inside, &paths, limits).map_err(io::Error::other)?;
        Ok::<_, io::Error>((put.finish()?, kept))
    });
    let (blob @ Blob { size, .. }, kept) =
        packed.await.map_err(|join| join.to_string())?.map_err(|e| e.to_string())?;
    for line in &kept.left_out {
        ctx.lines.say(&format!("not saved: {line}")).await;
    }
    if kept.left_out_count > kept.left_out.len() as u64 {
        ctx.lines.say(&format!("not saved in total: {}", kept.left_out_count)).await;
    }
    if kept.entries == 0 {
        return Err("none of the paths exists".to_owned());
    }
    if size > ctx.parts.caches_quota() {
        return Err(format!(
            "it has {size} bytes, more than the limit of {} for all caches of a repository",
            ctx.parts.caches_quota()
        ));
    }
    let entry = access.entry(key.to_owned(), version, blob, ctx.parts.options.node);
    ctx.parts
        .storage
        .add_cache(access.repo(), entry, ctx.parts.caches_quota())
        .await
        .map_err(|e| e.to_string())?;
    ctx.lines.say(&format!("Cache saved with key: {key} ({size} bytes, {} of files)", kept.bytes)).await;
    Ok(())
}

/// Blocking.
fn pack(
    to: Put,
    workspace: &Path,
    inside: Option<Inside>,
    paths: &Paths,
    limits: caches::Limits,
) -> Result<(Kept, Put), caches::Error> {
    let failed = |source| caches::Error::Io { action: "read files of the container".to_owned(), source };
    let mut archive = Archive::new(to, limits)?;
    archive.add_workspace(workspace, paths)?;
    if let Some(inside) = inside {
        for (root, base) in [(Root::Home, inside.home.as_str()), (Root::Container, "")] {
            for head in paths.heads(root) {
                if let Some(tar) = inside.take(format!("{base}/{head}").as_ref()).map_err(failed)? {
                    archive.add_container(tar, (root, &head), paths)?;
                }
            }
        }
    }
    archive.finish()
}

/// The job's container. None if all paths are in the workspace.
async fn container_for(ctx: &NativeContext, paths: &Paths) -> Result<Option<Inside>, String> {
    if paths.heads(Root::Home).is_empty() && paths.heads(Root::Container).is_empty() {
        return Ok(None);
    }
    let none = "this node runs jobs as plain processes: only paths in the workspace can be cached";
    Ok(Some(Inside::of(ctx).await?.ok_or(none)?))
}
