//! Proposes a worker's commands for it. Takes the blobs that they name first, so no output is ever only on a worker.

use std::sync::Arc;

use cluster_state::ClusterState;
use domain::{
    AttemptDetails, AttemptId, Blob, FORKS_LABEL, NodeId, Outcome, Refusal, Reply, Reuse, RunId, SinceFormat,
};
use job_context::contexts::cache_access;
use raft_store::ProposeError;
use state_machine::{
    AddCopies, Apply, AttemptReport, Authority, Command, Entry, FinishAttempt, NodeRegistration, Progress,
    PutCache, SealLogs,
};

use super::requests::own_fence;
use super::uploads::Failure;
use super::{Hub, denied};

const MAX_REGISTRATION_BYTES: u64 = 16 * 1024;
/// Several times the size of a compressed runner image.
const MAX_IMAGE_BYTES: u64 = 16 << 30;
/// For this long, a worker that comes back can complete the log of a lost attempt.
const LATE_LOG_MILLIS: u64 = 3600 * 1000;

/// Everything else is refused, also every command that is added later.
fn may_propose(state: &ClusterState, worker: NodeId, command: &Command) -> bool {
    let is_open = |attempt: AttemptId| own_fence(state, worker, attempt).is_ok();
    let was_here = |attempt: AttemptId| state.attempts.get(&attempt).is_some_and(|one| one.node == worker);
    let is_allowed = match command {
        Command::UseCache(used) => {
            let accesses = state.held_jobs(worker).filter_map(|(job, _)| cache_access(state, job));
            let mut restorable = accesses
                .filter(|access| access.repo() == used.repo)
                .flat_map(|access| access.restorable(state));
            return restorable.any(|entry| entry.scope == used.scope && entry.key == used.key);
        }
        Command::RegisterNode(registration) => is_plain(registration),
        Command::AnnounceTraits(_) | Command::AnnounceContents(_) => true,
        // `apply` keeps a worker to the images and downloads of its own pool.
        Command::ReportImage(_) | Command::KeepDownload(_) => true,
        Command::SetDrain(set) => set.drain,
        Command::Report(report) => was_here(report.attempt) && files(report).next().is_none(),
        Command::FinishAttempt(finish) => was_here(finish.report.attempt),
        Command::FreeSlot(free) => is_open(free.attempt),
        Command::AddInfluences(add) => is_open(add.attempt),
        Command::MountVolumes(mount) => is_open(mount.attempt),
        Command::KeepAttempt(keep) => is_open(keep.attempt),
        Command::PutArtifact(put) => is_open(put.attempt),
        Command::DeleteArtifact(delete) => is_open(delete.attempt),
        Command::PutCache(put) => {
            state.held_jobs(worker).any(|(id, job)| may_save(state, job.attempt_id(id), put))
        }
        _ => false,
    };
    is_allowed && command.authority() == Authority::Node(worker)
}

/// Peers must dial no address of a worker's choice.
fn is_plain(registration: &NodeRegistration) -> bool {
    let mut texts = registration.labels.iter().chain([&*registration.http_addr, &*registration.version]);
    registration.cluster_addr.is_empty()
        && codec::size_of(registration) <= MAX_REGISTRATION_BYTES
        && !texts.any(|text| text.contains(char::is_control))
}

fn may_save(state: &ClusterState, attempt: AttemptId, PutCache { repo, entry, .. }: &PutCache) -> bool {
    let access = cache_access(state, attempt.job);
    let run = attempt.job.run;
    access.is_some_and(|access| {
        access.repo() == *repo
            && access.own_scope() == entry.scope
            && access.check_save_by(state, attempt).is_ok()
    }) && *entry.trust == state.runs.get(&run).map(|run| run.event.trust())
        && (entry.snapshot_key().is_none() || state.purpose(run).builds_snapshot())
}

fn files(report: &AttemptReport) -> impl Iterator<Item = Blob> {
    let files = if let Progress::Finished { artifacts, .. } = &report.what { &artifacts[..] } else { &[] };
    files.iter().map(|file| file.blob())
}

/// Scans of the state rely on the time in a run's id, so a worker must not choose one.
fn replace_run_ids(report: &mut AttemptReport) {
    let Progress::Finished { details: SinceFormat(Some(details)), .. } = &mut report.what else { return };
    let AttemptDetails { setup, rebuild, .. } = Arc::make_mut(details);
    let builder = setup.as_mut().and_then(|setup| match &mut setup.reuse {
        Reuse::Miss { builder, .. } => builder.as_mut(),
        Reuse::Hit { renewal, .. } => renewal.as_mut(),
        Reuse::Off => None,
    });
    builder.into_iter().chain(rebuild).for_each(|id| *id = RunId::from_parts(clock::now(), rand::random()));
}

impl Hub {
    /// Proposes a command, and waits until this peer has applied it.
    pub(super) async fn commit(&self, command: Command) -> Result<Reply, ProposeError> {
        let committed = self.parts.store.propose(command).await?;
        self.parts
            .store
            .applied()
            .wait_for(|index| *index >= committed.index)
            .await
            .map_err(|_| ProposeError::Unknown)?;
        Ok(committed.reply)
    }

    pub(super) async fn propose(&self, worker: NodeId, command: Command) -> Result<Reply, ProposeError> {
        self.check(worker, &command)?;
        let why = match self.commit_with_output(worker, command).await {
            Ok(reply) => return Ok(reply),
            Err(Failure::Propose(error)) => return Err(error),
            Err(Failure::Output(why)) => why,
            Err(Failure::DiskFull) => {
                "cannot reach a peer that has room for it (raft.min_free_mib)".to_owned()
            }
        };
        Ok(Reply::Refused(Refusal::Invalid { field: "the upload".to_owned(), why }))
    }

    fn check(&self, worker: NodeId, command: &Command) -> Result<(), ProposeError> {
        let is_allowed = may_propose(&self.parts.store.state(), worker, command);
        is_allowed
            .then_some(())
            .ok_or_else(|| denied(format!("no job of this worker allows this {}", command.name())))
    }

    /// Finds most refusals before an upload has taken time and space.
    fn try_on_copy(&self, command: Command) -> Reply {
        let current = self.parts.store.view().current();
        ClusterState::clone(&current.state)
            .apply(current.index + 1, &Entry::new(current.state.now, command))
            .0
    }

    /// Replaces what a worker must not choose, such as its limits.
    async fn commit_with_output(&self, worker: NodeId, mut command: Command) -> Result<Reply, Failure> {
        match &mut command {
            Command::Report(report) => replace_run_ids(report),
            Command::FinishAttempt(finish) => replace_run_ids(&mut finish.report),
            Command::RegisterNode(NodeRegistration { labels, .. }) => {
                let state = self.parts.store.state();
                let takes_forks = state.pool_settings_of(worker).is_some_and(|pool| pool.takes_forks());
                *labels = labels
                    .iter()
                    .filter(|label| takes_forks || !label.eq_ignore_ascii_case(FORKS_LABEL))
                    .map(str::to_owned)
                    .collect();
            }
            _ => {}
        }
        let limits = || self.parts.work.limits();
        let (copies, _) = match &mut command {
            Command::FinishAttempt(finish) => return self.finish(worker, finish.clone()).await,
            Command::PutArtifact(put) => {
                put.quota = limits().artifacts_quota;
                if let refused @ Reply::Refused(_) = self.try_on_copy(put.clone().into()) {
                    return Ok(refused);
                }
                self.take(worker, put.pack.blobs().into(), self.max_output_bytes()).await?
            }
            Command::PutCache(put) => {
                put.max_bytes = limits().caches_quota;
                self.take(worker, [put.entry.blob()].into(), put.max_bytes).await?
            }
            Command::ReportImage(report) if report.blob().is_some() => {
                if let refused @ Reply::Refused(_) = self.try_on_copy(report.clone().into()) {
                    return Ok(refused);
                }
                self.take(worker, report.blob().into_iter().collect(), MAX_IMAGE_BYTES).await?
            }
            Command::KeepDownload(keep) => {
                if let refused @ Reply::Refused(_) = self.try_on_copy(keep.clone().into()) {
                    return Ok(refused);
                }
                self.take(worker, [keep.download.blob].into(), domain::KeptDownload::MAX_BYTES).await?
            }
            _ => return Ok(self.commit(command).await?),
        };
        // A cache has no fence, and the attempt may have ended during the upload.
        self.check(worker, &command)?;
        if let Command::PutCache(put) = &mut command {
            put.entry.node = self.id();
        }
        let reply = self.commit(command).await?;
        self.commit(AddCopies { copies }.into()).await?;
        Ok(reply)
    }

    async fn finish(
        &self,
        worker: NodeId,
        FinishAttempt { report, mut log, warning, .. }: FinishAttempt,
    ) -> Result<Reply, Failure> {
        let attempt = report.attempt;
        let end = self
            .parts
            .store
            .state()
            .attempts
            .get(&attempt)
            .and_then(|one| Some((one.outcome?, one.finished_at)));
        if let Some((outcome, at)) = end {
            // A worker that was lost may have lines that the live copy lacks.
            if log.is_some() && outcome == Outcome::Lost && clock::now().millis_since(at) < LATE_LOG_MILLIS {
                let (copies, _) = self.take_log(worker, log).await?;
                self.commit(SealLogs { node: self.id(), logs: vec![(attempt, log)] }.into()).await?;
                self.commit(AddCopies { copies }.into()).await?;
            }
            return Ok(self.commit(Command::Report(*report)).await?);
        }
        let (mut copies, mut failures) =
            self.take(worker, files(&report).collect(), self.max_output_bytes()).await?;
        match self.take_log(worker, log).await {
            Ok((of_log, missing)) => {
                copies.extend(of_log);
                failures.extend(missing);
            }
            // The live copy is sealed instead.
            Err(Failure::Output(why)) => {
                failures.insert(why);
                log = None;
            }
            Err(Failure::DiskFull) => {
                let warning = self.warn_of_cut_log(attempt);
                return Ok(self.commit(FinishAttempt { report, log: None, copies, warning }.into()).await?);
            }
            Err(failure) => return Err(failure),
        }
        let warning = if failures.is_empty() {
            warning
        } else {
            self.parts.storage.warn_of_missing_copies(&report, failures)
        };
        Ok(self.commit(FinishAttempt { report, log, copies, warning }.into()).await?)
    }

    fn warn_of_cut_log(&self, attempt: AttemptId) -> String {
        let state = self.parts.store.state();
        let job = state.jobs.get(&attempt.job).map_or("", |job| &job.name);
        let peer = state.member_name(self.id()).map_or("", |name| name.as_str());
        format!(
            "the log of job {job} may lack its end: neither the disk of {peer} nor that of another peer has room for it \
             (raft.min_free_mib)"
        )
    }

    /// Only guards this peer's disk. The worker applies the exact limits, to the files before they are packed.
    fn max_output_bytes(&self) -> u64 {
        self.parts.work.limits().artifact.bytes.saturating_mul(2).max(1 << 30)
    }
}
