//! Stores the snapshot of a set-up that has just run in an attempt of its own.

use std::collections::{BTreeSet, HashSet};
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cluster_state::JobView;
use containers::ContainerId;
use containers::prepared::ContainerChanges;
use domain::{Blob, CacheEntry, JobSpec, MaterialKind, Outcome, RunId, StepResult};
use futures::TryStreamExt;
use job_context::contexts;
use job_protocol::trace;
use safe_fs::Folder;
use storage::caches::CacheAccess;
use storage::snapshots::{self, FileIndex, Rules, Tree, TreeWriter};
use tokio::time::Instant;
use tokio_util::io::{StreamReader, SyncIoBridge};
use traced::blocking;

use super::error::{BuildError, SnapshotError};
use super::lookup::{container_facts, image_id, snapshot_key};
use super::{files, resolutions};
use crate::control::SERVICES_PORT;
use crate::machine::ContainerMachine;
use attempt::attempt_state::RunningAttempt;
use attempt::disk::checked_out::CheckedOut;
use attempt::error::AttemptError;
use attempt::inputs::listing::list_commit;
use attempt::job_files::cache_lookup;
use attempt::steps::outcome::Conclusion;
use shortcuts::Rights;
use shortcuts::resolutions::{Resolutions, Resolver};
use shortcuts::setup::error::Obstacle;
use shortcuts::setup::evidence::{self, Circumstances, Evidence};
use shortcuts::setup::left_files;
use shortcuts::setup::manifest::{HEADER, MAX_MANIFEST_BYTES, Manifest};
use shortcuts::setup::recording::{Recorder, Recording};
use shortcuts::setup::tracked::TrackedInputs;
use spares::Recipe;

const MAX_TRACE_BYTES: u64 = 256 << 20;

/// Returns the attempt's outcome. The container must have ended, and its steps must have succeeded.
pub(crate) async fn store(
    machine: &ContainerMachine,
    running: &mut RunningAttempt,
    id: &ContainerId,
) -> Conclusion {
    let stored = async { Box::pin(build(machine, running, id)).await.map_err(AttemptError::job) };
    let deadline = Instant::now() + running.time_limit();
    let (outcome, reason, line) = match running.with_deadline(deadline, "storing the snapshot", stored).await
    {
        Ok(bytes) => (Outcome::Succeeded, String::new(), format!("stored the snapshot ({bytes} bytes)")),
        Err(error) => {
            let why = running.log.masked(&error.to_string());
            (error.outcome(), why.clone(), format!("no snapshot: {}", common::text::one_line(&why)))
        }
    };
    running.log.write_message(running.inputs.spec.steps.len() as u16 - 1, &line).await;
    Conclusion::new(outcome, reason)
}

/// Returns the size of the stored files.
async fn build(
    machine: &ContainerMachine,
    running: &RunningAttempt,
    id: &ContainerId,
) -> Result<u64, BuildError> {
    let ContainerMachine { executor, folders, .. } = machine;
    let RunningAttempt { node, inputs, task, .. } = running;
    let state = node.replica.view();
    let job = task.attempt.job;
    let access = contexts::cache_access(&state, job).ok_or(BuildError::RepositoryGone)?;
    let driver = running.log.driver().ok_or(BuildError::LogDamaged)?;
    let recording = complete_recording(running, &access, driver.recorder.clone().unwrap_or_default())?;
    let head_millis = head_millis(&recording, &driver.progress.steps).unwrap_or(0);
    let checked_out = CheckedOut::read(&running.directories).await?;
    let (checkout, index) = checked_out.map(|CheckedOut { path, index }| (path, index)).unzip();
    let listing = Arc::new(match checkout {
        Some(_) => list_commit(node, inputs).await?.1,
        None => git::Listing::new(),
    });
    let mut evidence =
        read_trace(running, folders.workspace.clone(), checkout, &recording, Arc::clone(&listing)).await?;
    let engine = executor.engine.preparing().ok_or(SnapshotError::PlainProcesses)?;
    let changes = engine
        .changes(id, machine.upper_layer.get().map(PathBuf::as_path))
        .await
        .map_err(SnapshotError::Engine)?;
    if let Some(volume) = changes.volumes.first() {
        return Err(BuildError::Volume(volume.clone()));
    }
    // The image's name may have moved to another image while the steps ran.
    let base_image = changes.image_id.clone();
    if base_image != image_id(executor, running).await? {
        return Err(BuildError::ImageReplaced);
    }
    let has_corepack_defaults =
        changes.added.iter().any(|path| path.ends_with(left_files::COREPACK_DEFAULTS));
    let (files, layer_offset, changed) = pack(running, machine, index.unwrap_or_default(), changes).await?;
    evidence.add_changes(&changed, &listing)?;
    if has_corepack_defaults && let Some(package_files) = evidence.package_files.take() {
        let workspace = folders.workspace.clone();
        blocking(move || Ok(left_files::check_corepack(&workspace, &package_files))).await??;
    }
    let resolutions =
        resolve(machine, running, files, layer_offset, &base_image, &evidence.resolvers).await?;
    let caches = restored_caches(running).await?;

    let manifest = Manifest {
        run_number: state.runs().get(&job.run).map_or(0, |run| run.number),
        millis: origin_millis(&state, job.run).unwrap_or(0).saturating_add(head_millis),
        rights: used_rights(running, &recording),
        container: container_facts(machine, running, &base_image),
        recording,
        tracked: evidence.tracked,
        caches,
        resolutions,
        files,
        layer_offset,
    };
    let manifest = store_manifest(running, &manifest).await?;
    let key = snapshot_key(&state, job).ok_or(BuildError::RunGone)?.to_string();
    // The files come first, so that no job finds a manifest without them.
    for (version, blob) in [(CacheEntry::SNAPSHOT_FILES, files), (CacheEntry::SNAPSHOT_MANIFEST, manifest)] {
        let entry = access.entry(key.clone(), version, blob, node.options.node);
        node.storage.add_cache(access.repo(), entry, node.caches_quota()).await?;
    }
    executor.spares.expect(Recipe::Snapshot {
        repo: access.repo(),
        origin: state.purpose(job.run).snapshot_origin(),
        blob: files,
        layer_offset,
        base_image,
    });
    Ok(files.size)
}

/// Asks the package managers that have used the network what they resolve in the snapshot's image.
async fn resolve(
    machine: &ContainerMachine,
    running: &RunningAttempt,
    blob: Blob,
    layer_offset: u64,
    base_image: &str,
    resolvers: &BTreeSet<Resolver>,
) -> Result<Resolutions, BuildError> {
    if resolvers.is_empty() {
        return Ok(Resolutions::default());
    }
    let image = files::ensure_image(&machine.executor, blob, layer_offset, base_image).await?;
    let _pinned = machine.executor.pinned_images.pin(&image);
    Ok(Box::pin(resolutions::record(machine, running, &image, resolvers)).await?)
}

async fn restored_caches(running: &RunningAttempt) -> io::Result<Vec<String>> {
    let materials = running.node.material_log(running.task.attempt).read().await?;
    let caches = materials.into_iter().filter(|material| material.kind == MaterialKind::Cache);
    Ok(caches.map(|cache| cache.digest).collect())
}

/// The right to private sources counts only if the checkout has asked for such files.
fn used_rights(running: &RunningAttempt, recording: &Recording) -> Rights {
    let rights = running.shortcuts.rights.clone();
    if recording.has_other_sources() { rights } else { rights.without_sources() }
}

/// Returns how long the set-up took in the job that asked for the snapshot. A traced one is slower.
fn origin_millis(state: &JobView, builder: RunId) -> Option<u32> {
    if let Some(warm_up) = state.runs().get(&builder)?.event.warm_up.as_deref() {
        return Some(warm_up.setup_millis);
    }
    let (_, attempt) = state.attempts_of(state.purpose(builder).snapshot_origin()?).last()?;
    Some(attempt.details.as_ref()?.setup.as_ref()?.millis)
}

/// Only a builder can time the head of a split script, because the job that asked ran the whole script.
fn head_millis(recording: &Recording, steps: &[StepResult]) -> Option<u32> {
    let head = recording.orders.last().filter(|order| order.is_head())?;
    let step = steps.get(usize::from(head.step))?;
    u32::try_from(step.finished_at.millis_since(step.started_at)).ok()
}

fn token_variables(running: &RunningAttempt) -> &[String] {
    running.inputs.setup.as_ref().map_or(&[], |setup| &setup.token_variables)
}

/// Adds the caches that were restored.
fn complete_recording(
    running: &RunningAttempt,
    access: &CacheAccess,
    recorder: Recorder,
) -> Result<Recording, BuildError> {
    let Recorder { mut recording, cache_inputs, obstacle, .. } = recorder;
    obstacle.map_or(Ok(()), Err)?;
    if recording.whole_orders().is_empty() {
        return Err(Obstacle::NoSteps.into());
    }
    // `actions/setup-node` does that with `NODE_AUTH_TOKEN`. Later steps would get the empty value of this attempt.
    if token_variables(running)
        .iter()
        .any(|name| recording.orders.iter().any(|order| order.sets_variable(name)))
    {
        return Err(Obstacle::PassesToken.into());
    }
    // Pull requests would skip that step for a day, and so never restore the cache that they save themselves.
    if running.inputs.event.warm_up.is_some()
        && let Some(step) = find_missed_compiler_cache(&running.inputs.spec, &recording)
    {
        return Err(BuildError::CacheMissing(step));
    }
    let state = running.node.replica.view();
    for (index, with) in cache_inputs {
        let order = &mut recording.orders[index];
        let found = cache_lookup::best_match(&state, access, &running.inputs.workspace, &with);
        if found.map(|entry| entry.key.as_str()) != order.output("cache-matched-key") {
            return Err(BuildError::CacheChanged(order.step));
        }
        order.cache = found.map(|entry| entry.digest);
    }
    Ok(recording)
}

/// Returns the index of a step such as `setup-go` that has not found its cache.
fn find_missed_compiler_cache(spec: &JobSpec, recording: &Recording) -> Option<u16> {
    let missed = recording.orders.iter().filter(|order| order.has_missed_cache());
    let caches_tools = |index: &u16| {
        spec.steps.get(usize::from(*index)).is_some_and(|step| !step.action.cached_tools().is_empty())
    };
    missed.map(|order| order.step).find(caches_tools)
}

/// Judges what the set-up has used. `checkout` is the path of its checkout.
async fn read_trace(
    running: &RunningAttempt,
    files: Folder,
    checkout: Option<String>,
    recording: &Recording,
    listing: Arc<git::Listing>,
) -> Result<Evidence, BuildError> {
    let directories = running.directories.clone();
    let workspace = running.inputs.workspace.clone();
    let token_variables = token_variables(running).to_vec();
    let hashed = Vec::from_iter(recording.hashes.iter().map(|hash| hash.patterns.clone()));
    let are_actions = recording.are_actions();
    let is_stated = running.inputs.spec.setup_steps.is_some();
    let read = move || {
        let file = directories.open_control_file(trace::FILE)?;
        let mut bytes = Vec::new();
        if file.take(MAX_TRACE_BYTES).read_to_end(&mut bytes)? as u64 == MAX_TRACE_BYTES {
            return Err(Obstacle::TooManyPaths.into());
        }

        let mut tracked = checkout.map(|path| TrackedInputs::new(workspace.path, path, &listing));
        if let Some(tracked) = &mut tracked {
            hashed.iter().for_each(|patterns| tracked.add_hash(patterns, &listing));
        }
        let circumstances = Circumstances {
            are_actions: &are_actions,
            is_stated,
            token_variables: &token_variables,
            services: SocketAddr::from((Ipv4Addr::LOCALHOST, SERVICES_PORT)),
            listing: &listing,
        };
        let evidence = evidence::examine(&bytes, tracked, &circumstances)?;
        left_files::check(&files, &evidence)?;
        Ok(evidence)
    };
    blocking(move || Ok(read())).await?
}

/// Returns the blob, where its layer begins, and the checked-out paths that the set-up has changed or removed.
async fn pack(
    running: &RunningAttempt,
    machine: &ContainerMachine,
    mut index: FileIndex,
    changes: ContainerChanges,
) -> io::Result<(Blob, u64, Vec<PathBuf>)> {
    let node = Arc::clone(&running.node);
    let directories = running.directories.clone();
    let token = running.inputs.runtime_token().to_owned();
    let all_trees = machine.folders.trees();
    let mut of_container = machine.folders.of_container();
    // Where the node must copy its trees, a store costs less in the layer.
    let root = machine.passage().await.map(|_| machine.folders.root.clone());
    let workspace_name = running.inputs.workspace.github_folder.clone().map(PathBuf::from);
    let ContainerChanges { added, changed, removed, export, .. } = changes;
    let export = SyncIoBridge::new(StreamReader::new(export.map_err(io::Error::other)));
    blocking(move || {
        let rules = Rules { limits: node.options.cache, token: &token };
        let mut trees =
            TreeWriter::new(CountingWriter(node.blobs.begin()?, 0), rules, CheckedOut::time(&directories))?;
        let mut rewritten = Vec::new();
        for (tree, directory) in all_trees {
            let tracked =
                if tree == Tree::Workspace { std::mem::take(&mut index) } else { FileIndex::default() };
            let inner = workspace_name.as_deref().filter(|_| tree == Tree::WorkspaceParent);
            rewritten.extend(trees.add(tree, &directory, tracked, inner)?);
        }
        if let Some(root) = root {
            let mut stores = find_stores(&root, &added, &of_container)?;
            trees.add_stores(&root, &mut stores)?;
            of_container.extend(stores.iter().map(|store| (Path::new("/").join(store), root.below(store))));
        }
        let CountingWriter(blob, layer_offset) = trees.finish()?;
        Ok((
            snapshots::pack_layer(blob, export, &changed, &removed, &of_container, rules)?.finish()?,
            layer_offset,
            rewritten,
        ))
    })
    .await
}

/// Returns the new stores of package managers outside the job's own `folders`. Blocking.
fn find_stores(
    root: &Folder,
    added: &HashSet<PathBuf>,
    folders: &[(PathBuf, Folder)],
) -> io::Result<Vec<PathBuf>> {
    // Only the engine knows how the users of a container are numbered whose root is not the node's.
    if rustix::fs::fstat(root.open()?)?.st_uid != 0 {
        return Ok(Vec::new());
    }

    let is_outside = |path: &Path| folders.iter().all(|(own, _)| !Path::new("/").join(path).starts_with(own));
    let stores = added.iter().filter(|path| snapshots::is_store(path, added) && is_outside(path));
    Ok(stores.cloned().collect())
}

struct CountingWriter<W>(W, u64);

impl<W: Write> Write for CountingWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes).inspect(|count| self.1 += *count as u64)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

async fn store_manifest(running: &RunningAttempt, manifest: &Manifest) -> Result<Blob, BuildError> {
    let bytes = [HEADER, &codec::encode(manifest).map_err(io::Error::from)?].concat();
    if bytes.len() > MAX_MANIFEST_BYTES {
        return Err(Obstacle::ManifestTooLarge.into());
    }
    let token = running.inputs.runtime_token();
    if !token.is_empty() && String::from_utf8_lossy(&bytes).contains(token) {
        return Err(Obstacle::PassesToken.into());
    }
    let blobs = running.node.blobs.clone();
    Ok(blocking(move || blobs.put(&bytes[..])).await?)
}
