//! Looks for a snapshot of the job's set-up before its container starts. Whatever goes wrong here is a miss.

use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::JobView;
use cluster_state::options::REUSE_SETUP;
use domain::limits::MAX_NAME_BYTES;
use domain::{
    CacheEntry, JobId, Material, MaterialKind, RepoId, Reuse, RunId, SetupReport, SnapshotKey, Timestamp,
};
use git::Listing;
use job_context::contexts;
use storage::caches::CacheAccess;
use tokio::sync::OnceCell;
use traced::blocking;
use workflow::setup::{NoSetup, Setup};

use super::machine::ContainerMachine;
use super::snapshot_error::{Miss, SnapshotError};
use super::{ContainerExecutor, snapshot_files};
use attempt::attempt_state::RunningAttempt;
use attempt::error::AttemptError;
use attempt::inputs::job::JobInputs;
use attempt::inputs::listing::list_commit;
use attempt::job_files::cache_lookup;
use attempt::node::services::NodeServices;
use attempt::steps::replay::{ReplayEntry, SetupDecision};
use shortcuts::setup::error::Difference;
use shortcuts::setup::facts::Facts;
use shortcuts::setup::manifest::{DryRun, MAX_MANIFEST_BYTES, Manifest};
use shortcuts::{ChangedFiles, Denial, Shortcut};
use spares::Recipe;

/// After this time the job runs its set-up itself.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(300);
/// A set-up whose snapshot has failed probably fails again, so it is not tried after every push.
const RETRY_MILLIS: u64 = 3600 * 1000;
const MAX_REASON_CHARS: usize = 300;

struct Hit {
    builder: RunId,
    manifest: Manifest,
    image: String,
    created_at: Timestamp,
    /// Whether half of the snapshot's life is over, so that a busy job should get the next one.
    is_aged: bool,
}

/// Decides whether the job reuses its set-up, and records that. Returns the snapshot's image for a hit.
pub(super) async fn decide(
    machine: &ContainerMachine,
    running: &mut RunningAttempt,
) -> Result<Option<String>, AttemptError> {
    if running.inputs.is_builder && running.inputs.event.takes_warm_ups() {
        return Box::pin(check_builder(machine, running)).await.map(|()| None);
    }
    let reuses = running.inputs.repo.as_ref().is_some_and(|(_, repo)| REUSE_SETUP.get(repo));
    let was_decided = running.log.driver().is_some_and(|driver| driver.setup.is_some());
    if !(reuses || was_decided) || running.inputs.is_builder || running.inputs.is_rebuild {
        return Ok(None);
    }
    let state = running.node.replica.view();
    let job = running.task.attempt.job;
    let checked = running.inputs.setup.as_ref().map_err(|why| Miss::from(why.clone()));
    let checked = checked.and_then(|setup| check_eligible(machine, running, &state).map(|()| setup));
    let found = match (checked, shortcuts::check(&state, job, Shortcut::Setup)) {
        (Err(miss), _) => Err((miss.to_string(), None)),
        (_, Err(denial @ Denial::FreshRerun)) => Err((denial.to_string(), builder_id(&state, job))),
        (Ok(setup), allowed) => {
            let found = match allowed {
                Ok(()) => {
                    let lookup = tokio::time::timeout(LOOKUP_TIMEOUT, find(machine, running, &state, setup));
                    running.unless_ended(lookup).await?.unwrap_or(Err(Miss::TimedOut))
                }
                Err(denial) => Err(denial.into()),
            };
            found.map_err(|miss| plan_next_snapshot(running, &state, &miss))
        }
    };
    let steps = running.inputs.setup.as_ref().map_or(0, |setup| setup.steps as u16);
    let mut image = None;
    let decision = match found {
        Ok(Hit {
            builder,
            manifest: Manifest { run_number, millis, recording, .. },
            image: name,
            is_aged,
            ..
        }) => {
            image = Some(name);
            running.payoffs.record_snapshot_hit();
            let is_renewed = is_aged && recent_failure(&state, job).is_none();
            let renewal = builder_id(&state, job).filter(|_| is_renewed).into();
            let report = SetupReport {
                lost_millis: 0.into(),
                steps,
                millis,
                reuse: Reuse::Hit { builder, run_number, renewal },
            };
            SetupDecision { report, recording: Some(recording) }
        }
        Err((why, builder)) => {
            let why: String = running.log.masked(&why).chars().take(MAX_REASON_CHARS).collect();
            if has_work_to_reuse(machine, &running.inputs) {
                running
                    .log
                    .write_message(0, &format!("the set-up is not reused: {}", why.escape_debug()))
                    .await;
            }
            SetupDecision {
                report: SetupReport {
                    lost_millis: 0.into(),
                    steps,
                    millis: 0,
                    reuse: Reuse::Miss { why, builder },
                },
                recording: None,
            }
        }
    };
    let recorded = running.log.record(ReplayEntry::Setup(Box::new(decision))).await;
    recorded.map(|()| image).map_err(AttemptError::node)
}

/// Ends the build of a snapshot that nobody needs. The job that has caused a warm-up may have missed only through its own
/// changes. If it has not, the warm-up's snapshot makes its own needless.
async fn check_builder(machine: &ContainerMachine, running: &RunningAttempt) -> Result<(), AttemptError> {
    let state = running.node.replica.view();
    let job = running.task.attempt.job;
    let origin = state.purpose(job.run).snapshot_origin();
    if origin.is_none() {
        check_container(machine, running, &state).map_err(AttemptError::job)?;
        if let Some(access) = contexts::cache_access(&state, job) {
            access.check_save().map_err(AttemptError::job)?;
        }
    }
    // The job that has asked could not use an earlier snapshot, or was rerun to replace it.
    let asked_at = origin.and_then(|origin| state.jobs().get(&origin)).map(|origin| origin.placed_at);
    let Ok(setup) = &running.inputs.setup else { return Ok(()) };
    let lookup = tokio::time::timeout(LOOKUP_TIMEOUT, find(machine, running, &state, setup));
    match running.unless_ended(lookup).await? {
        Ok(Ok(hit)) if !hit.is_aged && asked_at.is_none_or(|at| at < hit.created_at) => {
            Err(AttemptError::AlreadyWarm)
        }
        _ => Ok(()),
    }
}

fn check_eligible(machine: &ContainerMachine, running: &RunningAttempt, state: &JobView) -> Result<(), Miss> {
    shortcuts::check_may_keep(state, running.task.attempt.job, Shortcut::Setup)?;
    running.payoffs.check(Shortcut::Setup)?;
    check_container(machine, running, state)
}

fn check_container(
    machine: &ContainerMachine,
    running: &RunningAttempt,
    state: &JobView,
) -> Result<(), Miss> {
    let executor = &*machine.executor;
    let containers = &running.inputs.containers;
    let options = &containers.extras.options;
    let key = snapshot_key(state, running.task.attempt.job);
    let miss = match key {
        _ if executor.engine.preparing().is_none() => SnapshotError::PlainProcesses.into(),
        _ if !containers.extras.volumes.is_empty()
            || !containers.folders.is_empty()
            // A builder has no services, so its workspace would be no mount.
            || !containers.service_folders().is_empty() && machine.folders.has_github_temp()
            || !options.tmpfs.is_empty() =>
        {
            Miss::Volumes
        }
        Some(key) if key.to_string().len() <= MAX_NAME_BYTES => return Ok(()),
        _ => Miss::IdTooLong,
    };
    Err(miss)
}

/// Returns the key for a snapshot that the job's own run builds.
pub(super) fn snapshot_key(state: &JobView, job: JobId) -> Option<SnapshotKey<'_>> {
    Some(SnapshotKey::new(&state.runs().get(&job.run)?.path, &state.jobs().get(&job)?.key, job.run))
}

/// Returns None if the job may not save caches, or is a warm-up.
fn builder_id(state: &JobView, job: JobId) -> Option<RunId> {
    contexts::cache_access(state, job)?.check_save().ok()?;
    (!state.purpose(job.run).is_side_run()).then(|| RunId::from_parts(clock::now(), rand::random()))
}

fn recent_failure(state: &JobView, job: JobId) -> Option<String> {
    let (run, record) = state.latest_snapshot_builder(job)?;
    let is_recent =
        record.outcome?.is_failure() && state.now().millis_since(record.finished_at) < RETRY_MILLIS;
    let (_, attempt) = state.attempts_of(JobId { run, index: 0 }).last().filter(|_| is_recent)?;
    Some(format!(
        "the next snapshot waits an hour or for `rerun --fresh`, because run {run} failed: {}",
        domain::without_refusal(&attempt.reason)
    ))
}

/// Reuse is on by default, so a job that has nothing to gain gets no line about it in its log.
fn has_work_to_reuse(machine: &ContainerMachine, inputs: &JobInputs) -> bool {
    machine.executor.engine.preparing().is_some()
        && !matches!(inputs.setup, Err(NoSetup::InstallsNothing { .. } | NoSetup::OnlySetup))
}

/// Returns the explanation of a miss, and the id of the run that is to build the next snapshot. Records changed files.
fn plan_next_snapshot(running: &RunningAttempt, state: &JobView, miss: &Miss) -> (String, Option<RunId>) {
    let job = running.task.attempt.job;
    if let Some(failure) = recent_failure(state, job) {
        return (format!("{miss}; {failure}"), None);
    }
    if is_being_built(state, job) {
        return (format!("{miss}; a snapshot is being built"), builder_id(state, job));
    }
    if let Miss::DifferentFiles { files, .. } = miss {
        let is_worth_building = running.payoffs.record_changed_files(files.clone());
        if !is_worth_building {
            let wait = "the next snapshot waits until two commits agree on the files of the set-up";
            return (format!("{miss}; {wait}"), None);
        }
    }
    (miss.to_string(), builder_id(state, job))
}

fn is_being_built(state: &JobView, job: JobId) -> bool {
    state.latest_snapshot_builder(job).is_some_and(|(_, run)| run.outcome.is_none())
}

/// Returns what the container of a set-up must have in common with that of its snapshot.
pub(super) fn container_facts(machine: &ContainerMachine, running: &RunningAttempt, image_id: &str) -> Facts {
    let inputs = &running.inputs;
    let executor = &*machine.executor;
    let mut facts = Facts::default();
    let options = &inputs.containers.extras.options;
    let default_user = executor.engine.preparing().and_then(|engine| engine.default_user());
    // No snapshot of an earlier release has this fact. Those of 0.6 have a link or a mount point at `/workspace`.
    facts.add("the layout of the container", &running.directories.has_second_paths());
    facts.add("the image", &image_id);
    facts.add("the architecture", &std::env::consts::ARCH);
    facts.add("the user", &options.user.as_deref().or(default_user));
    facts.add("the workspace's path", &inputs.workspace.path);
    facts.add(
        "the place of the workspace",
        &(machine.folders.temp_path(), machine.folders.are_in_container()),
    );
    facts.add("container.options", options);
    if let Some(hosts) = shortcuts::allowed_hosts(&running.network.rules) {
        facts.add("the allow-list", &hosts);
    }
    facts.add_variables(&inputs.container_env);
    facts
}

pub(super) async fn image_id(
    executor: &ContainerExecutor,
    running: &RunningAttempt,
) -> Result<String, SnapshotError> {
    let engine = executor.engine.sidecars().ok_or(SnapshotError::PlainProcesses)?;
    Ok(engine.image_id(&running.inputs.image).await?)
}

/// Tries the snapshots from the nearest ref and newest on. A miss says what differs from the first.
async fn find(
    machine: &ContainerMachine,
    running: &RunningAttempt,
    state: &JobView,
    setup: &Setup,
) -> Result<Hit, Miss> {
    let executor = &*machine.executor;
    let job = running.task.attempt.job;
    let access = contexts::cache_access(state, job).ok_or(Denial::NoRepository)?;
    let mut entries = access.restorable(state);
    let own = snapshot_key(state, job).map(SnapshotKey::job);
    entries.retain(|entry| entry.snapshot_key().map(SnapshotKey::job) == own);
    let image_id = image_id(executor, running).await?;
    let lookup =
        Lookup { machine, running, state, access: &access, setup, image_id, listing: OnceCell::new() };
    let mut first_miss = None;
    for entry in entries.iter().filter(|entry| entry.version == CacheEntry::SNAPSHOT_MANIFEST) {
        let is_its_files =
            |files: &&&CacheEntry| files.key == entry.key && files.version == CacheEntry::SNAPSHOT_FILES;
        match lookup.try_snapshot(entry, entries.iter().find(is_its_files).copied()).await {
            Ok(hit) => return Ok(hit),
            Err(why) => first_miss = first_miss.or(Some(why)),
        }
    }
    Err(first_miss.unwrap_or(Miss::NoSnapshot))
}

struct Lookup<'a> {
    machine: &'a ContainerMachine,
    running: &'a RunningAttempt,
    state: &'a JobView,
    access: &'a CacheAccess,
    setup: &'a Setup,
    image_id: String,
    /// The job's commit and its files. Read for the first snapshot that needs them.
    listing: OnceCell<(String, Listing)>,
}

impl Lookup<'_> {
    async fn try_snapshot(&self, entry: &CacheEntry, files: Option<&CacheEntry>) -> Result<Hit, Miss> {
        let RunningAttempt { node, inputs, .. } = self.running;
        let age = Duration::from_millis(clock::now().millis_since(entry.created_at));
        if shortcuts::is_expired(entry.created_at, clock::now(), node.options.snapshot_lifetime) {
            return Err(Miss::Expired);
        }
        let manifest = read_manifest(node, entry).await.map_err(|error| Miss::Unusable(error.into()))?;
        // Only a warm-up has no number. An action may have restored a cache of another warm-up into its snapshot, so the
        // rule for those caches applies.
        if manifest.run_number == 0 && !inputs.event.takes_warm_ups() {
            return Err(Miss::NoSnapshot);
        }
        manifest.container.check_same(&container_facts(self.machine, self.running, &self.image_id))?;
        let mut checkout = Vec::new();
        if let Some(tracked) = &manifest.tracked {
            let (commit, listing) = self.listing.get_or_try_init(|| list_commit(node, inputs)).await?;
            tracked.check_same(listing).map_err(|difference| Miss::DifferentFiles {
                difference,
                files: ChangedFiles {
                    commit: inputs.event.commit.clone(),
                    digest: tracked.digest_of(listing),
                },
            })?;
            let outputs = [("ref", inputs.event.ref_and_commit().0), ("commit", commit)];
            checkout.extend(outputs.map(|(name, value)| (name.to_owned(), value.to_owned())));
        }
        self.check_steps(&manifest, &checkout)?;
        let (files, key) = files
            .filter(|files| files.blob() == manifest.files)
            .zip(entry.snapshot_key())
            .ok_or(Miss::Unusable(SnapshotError::FilesGone))?;
        let is_aged = age >= node.options.snapshot_lifetime / 2;
        let created_at = entry.created_at;
        // A builder only asks whether the snapshot fits, and never starts from it.
        if inputs.is_builder {
            return Ok(Hit {
                builder: key.builder,
                manifest,
                image: self.image_id.clone(),
                created_at,
                is_aged,
            });
        }
        let repo = self.access.repo();
        let (image, ..) = tokio::join!(
            self.prepare_files(repo, key.builder, &manifest),
            cache_lookup::record_use(node, repo, entry),
            cache_lookup::record_use(node, repo, files)
        );
        let image = image.map_err(Miss::Unusable)?;
        node.record(
            self.running.task.attempt,
            Material::hashed(MaterialKind::Snapshot, "set-up", &files.digest),
        )
        .await
        .map_err(SnapshotError::Io)?;
        Ok(Hit { builder: key.builder, manifest, image, created_at, is_aged })
    }

    fn check_steps(&self, manifest: &Manifest, checkout: &[(String, String)]) -> Result<(), Difference> {
        let inputs = &self.running.inputs;
        let find_cache = |with: &_| {
            Some(cache_lookup::best_match(self.state, self.access, &inputs.workspace, with)?.digest)
        };
        DryRun { sequencer: self.setup.sequencer(inputs.setup_inputs()), checkout, find_cache: &find_cache }
            .check_same(&manifest.recording)
    }

    async fn prepare_files(
        &self,
        repo: RepoId,
        builder: RunId,
        manifest: &Manifest,
    ) -> Result<String, SnapshotError> {
        let executor = &*self.machine.executor;
        let node = &self.running.node;
        let trees = self.running.directories.snapshot_trees();
        let Manifest { files: blob, layer_offset, .. } = manifest;
        let base_image = self.image_id.clone();
        let image = snapshot_files::ensure_image(executor, *blob, *layer_offset, &base_image).await?;
        let _pinned = executor.pinned_images.pin(&image);
        let trash = Arc::clone(&node.trash);
        let earlier = trees.clone();
        blocking(move || trash.discard([&earlier])).await?;
        let origin = node.replica.view().purpose(builder).snapshot_origin();
        let recipe = Recipe::Snapshot { repo, origin, blob: *blob, layer_offset: *layer_offset, base_image };
        let unpack = |_, to| snapshot_files::unpack_trees(node, *blob, to);
        let spare = Box::pin(executor.spares.obtain(recipe, trees, unpack)).await?;
        *self.machine.snapshot.lock() = Some(spare.recipe);
        Ok(image)
    }
}

async fn read_manifest(node: &NodeServices, entry: &CacheEntry) -> std::io::Result<Manifest> {
    let file = node.storage.fetch_and_open(entry.blob()).await?;
    let mut bytes = Vec::new();
    blocking(move || {
        file.take(MAX_MANIFEST_BYTES as u64).read_to_end(&mut bytes)?;
        Ok(codec::decode(&bytes, MAX_MANIFEST_BYTES)?)
    })
    .await
}
