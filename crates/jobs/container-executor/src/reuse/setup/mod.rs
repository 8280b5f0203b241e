//! Starts a job from a snapshot of its set-up (docs/adr/0040). Whatever goes wrong here is a miss.

pub(super) mod build;
mod error;
pub(crate) mod files;
mod lookup;
mod resolutions;

use std::path::Path;
use std::time::Duration;

use attempt::attempt_state::RunningAttempt;
use attempt::error::AttemptError;
use attempt::inputs::job::JobInputs;
use attempt::inputs::listing::{list_changes_since, list_commit};
use attempt::steps::replay::{ReplayEntry, SetupDecision};
use cluster_state::JobView;
use cluster_state::options::REUSE_SETUP;
use domain::limits::MAX_NAME_BYTES;
use domain::{AttemptDetails, JobId, Outcome, Phase, Reuse, Run, RunId, SetupReport, TrustLevel};
use git::Listing;
use job_context::contexts;
use shortcuts::node_payoffs::phase_millis;
use shortcuts::setup::manifest::Manifest;
use shortcuts::setup::recording::Recording;
use shortcuts::{Basis, Denial, Gauge, Stamp, Terms, Usage};
use traced::blocking;
use workflow::setup::{NoSetup, Setup};

use super::ContainerReuse;
use super::driver::{Miss, Shortcut};
use crate::machine::ContainerMachine;
use error::{NoSnapshot, SnapshotError};
use lookup::{Hit, find, snapshot_key};

/// After this time the job runs its set-up itself.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(300);
/// A set-up whose snapshot has failed probably fails again, so it is not tried after every push.
const RETRY_MILLIS: u64 = 3600 * 1000;
const MAX_REASON_CHARS: usize = 500;

/// Another run builds the snapshot, if the job's report asks for that.
pub(super) struct Snapshot<'a> {
    machine: &'a ContainerMachine,
    running: &'a mut RunningAttempt,
    reuse: &'a mut ContainerReuse,
}

impl<'a> Snapshot<'a> {
    /// Returns None if the job's report is to say nothing of snapshots.
    pub(super) fn new(
        machine: &'a ContainerMachine,
        running: &'a mut RunningAttempt,
        reuse: &'a mut ContainerReuse,
    ) -> Option<Self> {
        let is_on = running.inputs.repo.as_ref().is_some_and(|(_, repo)| REUSE_SETUP.get(repo));
        // A decision from before a restart of this node must be replaced.
        let was_decided = running.log.driver().is_some_and(|driver| driver.setup.is_some());
        ((is_on || was_decided) && !running.inputs.is_rebuild).then_some(Self { machine, running, reuse })
    }

    /// Returns the job's set-up, if a snapshot could hold it.
    fn setup(&self) -> Result<&Setup, NoSnapshot> {
        let setup = self.running.inputs.setup.as_ref().map_err(Clone::clone)?;
        check_container(self.machine, self.running, &self.running.node.replica.view())?;
        Ok(setup)
    }

    /// Ends the set-up before an install whose lock file the commit lacks. Returns the commit's listing, if that was read.
    async fn check_lock_files(&mut self) -> Result<Option<(String, Listing)>, Miss<NoSnapshot>> {
        if self.setup().map_err(Miss::Unfit)?.lock_files.is_empty() {
            return Ok(None);
        }

        let read = Box::pin(list_commit(&self.running.node, &self.running.inputs));
        let read = self
            .running
            .unless_ended(tokio::time::timeout(LOOKUP_TIMEOUT, read))
            .await
            .map_err(Miss::Fatal)?;
        let listed = read.map_err(|_| Miss::Unfit(NoSnapshot::TimedOut))?;
        let (commit, listing) = listed.map_err(|error| Miss::Unfit(NoSnapshot::Listing(error)))?;

        self.running.inputs.end_setup_at_missing_lock_file(&listing);
        Ok(Some((commit, listing)))
    }

    /// Says why the last snapshot has failed, unless the workflow or a lock file has changed since. Most remedies are
    /// such changes.
    async fn lasting_failure(&self, state: &JobView) -> Result<Option<String>, AttemptError> {
        let RunningAttempt { node, inputs, task, .. } = &*self.running;
        let Some((run, failed)) = recently_failed_builder(state, task.attempt.job) else { return Ok(None) };
        let Some(reason) = describe_failure(state, run) else { return Ok(None) };
        let Ok(setup) = &inputs.setup else { return Ok(None) };

        let listed = Box::pin(list_changes_since(node, inputs, &failed.event));
        let changed = match self.running.unless_ended(tokio::time::timeout(LOOKUP_TIMEOUT, listed)).await? {
            Ok(Ok(changed)) => changed,
            // A forced push may have removed the earlier commit.
            unknown => {
                tracing::info!(%run, ?unknown, "cannot list the changes since a failed snapshot; trying it again");
                return Ok(None);
            }
        };

        let may_mend = |path: &String| {
            **path == *failed.path || setup.lock_files.iter().any(|file| file.matches(Path::new(path)))
        };
        Ok((!changed.iter().any(may_mend)).then_some(reason))
    }

    /// Describes the install at which the set-up ends, because its versions can change.
    fn floating_install(&self) -> Option<String> {
        Some(self.running.inputs.setup.as_ref().ok()?.floating_install()?.to_string())
    }

    async fn record(
        &mut self,
        reuse: Reuse,
        millis: u32,
        recording: Option<Recording>,
    ) -> Result<(), AttemptError> {
        let steps = self.running.inputs.setup.as_ref().map_or(0, |setup| setup.steps as u16);
        let report = SetupReport { lost_millis: 0.into(), steps, millis, reuse };
        let entry = ReplayEntry::Setup(Box::new(SetupDecision { report, recording }));
        self.running.log.record(entry).await.map(drop).map_err(AttemptError::node)
    }
}

impl Shortcut for Snapshot<'_> {
    const TERMS: Terms = Terms {
        name: "set-up",
        basis: Basis::Names,
        can_be_turned_off: true,
        lowest_trust: TrustLevel::Fork,
        gauge: Some(Gauge { usage, replaces_setup: true }),
    };
    type Found = Hit;
    type Error = NoSnapshot;
    type Work = ();

    /// A snapshot needs no stamp, because its manifest lists the rights with which it was built.
    async fn find(&mut self, _: &Stamp) -> Result<Hit, Miss<NoSnapshot>> {
        let listing = self.check_lock_files().await?;
        let setup = self.setup().map_err(Miss::Unfit)?;
        let state = self.running.node.replica.view();
        let lookup =
            tokio::time::timeout(LOOKUP_TIMEOUT, find(self.machine, self.running, &state, setup, listing));
        let found = self.running.unless_ended(lookup).await.map_err(Miss::Fatal)?;
        found.unwrap_or(Err(NoSnapshot::TimedOut)).map_err(Miss::Unfit)
    }

    async fn install(&mut self, hit: Hit) -> Result<Option<String>, Miss<NoSnapshot>> {
        let Manifest { run_number, millis, recording, .. } = hit.manifest;
        self.reuse.pin = Some(self.machine.executor.pinned_images.pin(&hit.image));
        self.reuse.image = Some(hit.image);
        self.running.shortcuts.payoffs.record_snapshot_hit();

        let state = self.running.node.replica.view();
        let job = self.running.task.attempt.job;
        let is_renewed = hit.is_aged && recently_failed_builder(&state, job).is_none();
        let renewal = builder_id(&state, job).filter(|_| is_renewed).into();
        let reuse = Reuse::Hit { builder: hit.builder, run_number, renewal };
        self.record(reuse, millis, Some(recording)).await.map_err(Miss::Fatal)?;

        let floating = self.floating_install().map(|install| self.running.log.masked(&install));
        Ok(floating.map(|install| format!("only a part of the set-up is reused: {install}")))
    }

    async fn do_without(&mut self, miss: Miss<NoSnapshot>) -> Result<Option<String>, AttemptError> {
        let state = self.running.node.replica.view();
        let job = self.running.task.attempt.job;
        let (why, builder) = match (self.setup(), &miss) {
            (Err(obstacle), _) => (obstacle.to_string(), None),
            (Ok(_), Miss::Denied(Denial::FreshRerun)) => (miss.to_string(), builder_id(&state, job)),
            (Ok(_), Miss::Denied(Denial::CacheMode) | Miss::Unfit(_)) => {
                match self.lasting_failure(&state).await? {
                    Some(failure) => (format!("{miss}; {failure}"), None),
                    None => plan_next_snapshot(self.running, &state, &miss),
                }
            }
            (Ok(_), _) => (miss.to_string(), None),
        };

        let why = match self.floating_install() {
            Some(install) => format!("{why}; {install}"),
            None => why,
        };
        let why: String = self.running.log.masked(&why).chars().take(MAX_REASON_CHARS).collect();
        let line = format!("the set-up is not reused: {}", common::text::one_line(&why));
        self.record(Reuse::Miss { why, builder }, 0, None).await?;
        Ok(has_work_to_reuse(self.machine, &self.running.inputs).then_some(line))
    }
}

fn usage(details: &AttemptDetails) -> Usage {
    match details.setup.as_ref().map(|setup| &setup.reuse) {
        Some(Reuse::Hit { .. }) => Usage::Hit,
        _ => Usage::Miss { cost_millis: phase_millis(details, Phase::Snapshot) },
    }
}

/// Prepares an attempt that builds a snapshot.
pub(super) async fn prepare_build(
    machine: &ContainerMachine,
    running: &RunningAttempt,
) -> Result<(), AttemptError> {
    if running.inputs.event.takes_warm_ups() {
        check_builder(machine, running).await?;
    }

    // This file makes the init trace the steps.
    let directories = running.directories.clone();
    let created = blocking(move || directories.create_trace()).await;
    created.map_err(|error| AttemptError::cannot_prepare(&running.directories.root, error))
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
    let lookup = tokio::time::timeout(LOOKUP_TIMEOUT, find(machine, running, &state, setup, None));
    match running.unless_ended(lookup).await? {
        Ok(Ok(hit)) if !hit.is_aged && asked_at.is_none_or(|at| at < hit.created_at) => {
            Err(AttemptError::AlreadyWarm)
        }
        _ => Ok(()),
    }
}

fn check_container(
    machine: &ContainerMachine,
    running: &RunningAttempt,
    state: &JobView,
) -> Result<(), NoSnapshot> {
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
            NoSnapshot::Volumes
        }
        Some(key) if key.to_string().len() <= MAX_NAME_BYTES => return Ok(()),
        _ => NoSnapshot::IdTooLong,
    };
    Err(miss)
}

/// Returns None if the job may not save caches, or is a warm-up.
fn builder_id(state: &JobView, job: JobId) -> Option<RunId> {
    contexts::cache_access(state, job)?.check_save().ok()?;
    (!state.purpose(job.run).is_side_run()).then(|| RunId::from_parts(clock::now(), rand::random()))
}

fn recently_failed_builder(state: &JobView, job: JobId) -> Option<(RunId, &Run)> {
    state.latest_snapshot_builder(job).filter(|(_, run)| {
        run.outcome.is_some_and(Outcome::is_failure)
            && state.now().millis_since(run.finished_at) < RETRY_MILLIS
    })
}

fn describe_failure(state: &JobView, run: RunId) -> Option<String> {
    let (_, attempt) = state.attempts_of(JobId { run, index: 0 }).last()?;
    Some(format!(
        "the next snapshot waits for a change to the workflow or its lock files, for `rerun --fresh` or for an hour, \
         because the hidden run {run} failed: {}",
        domain::without_refusal(&attempt.reason)
    ))
}

/// Reuse is on by default, so a job that has nothing to gain gets no line about it in its log.
fn has_work_to_reuse(machine: &ContainerMachine, inputs: &JobInputs) -> bool {
    machine.executor.engine.preparing().is_some()
        && !matches!(inputs.setup, Err(NoSetup::InstallsNothing { .. } | NoSetup::OnlySetup))
}

/// Returns the explanation of a miss, and the id of the run that is to build the next snapshot. Records changed files.
fn plan_next_snapshot(
    running: &RunningAttempt,
    state: &JobView,
    miss: &Miss<NoSnapshot>,
) -> (String, Option<RunId>) {
    let job = running.task.attempt.job;
    if is_being_built(state, job) {
        return (format!("{miss}; a snapshot is being built"), builder_id(state, job));
    }
    if let Miss::Unfit(NoSnapshot::DifferentFiles { files, .. }) = miss {
        let is_worth_building = running.shortcuts.payoffs.record_changed_files(files.clone());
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
