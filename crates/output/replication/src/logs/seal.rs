//! Seals logs that were left unsealed when their attempts ended, and removes log files once a sealed blob
//! replaces them.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::io;
use std::time::Duration;

use cluster_state::{ClusterState, ReplicaPolicy};
use common::tasks::Task;
use domain::{AttemptId, CopyLocation, SealedLog};
use state_machine::{AddCopies, SealLogs};
use storage::logs::{LogFile, LogStore};
use tokio::time::{Instant, sleep};
use traced::blocking;

use super::pull::ActivePulls;
use crate::ClusterStorage;

/// Shortest pause between two sweeps.
const SWEEP_INTERVAL: Duration = Duration::from_millis(500);
/// Extra pause between sweeps for each log, because every sweep examines all logs.
const PAUSE_PER_LOG: Duration = Duration::from_micros(50);
/// Retry delay after sealing or removing a log file has failed.
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// How long a worker waits for room to seal a log. Its job cannot end meanwhile, not even by a cancel.
const ROOM_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of logs sealed in one batch. `BATCH_TIME` limits the batch's duration.
const BATCH_SIZE: usize = 256;
const BATCH_TIME: Duration = Duration::from_secs(1);
/// Time limit for one sweep, so that a new log does not have to wait for all older ones.
const SWEEP_TIME: Duration = Duration::from_secs(20);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    /// The log was written on this node's disk, or restored to it from a backup.
    Original,
    Copy,
}

type Key = (AttemptId, Kind);
type Files = BTreeMap<Key, LogFile>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LogTask {
    Seal,
    Remove,
}

/// Remembers which log files earlier sweeps have sealed or failed on.
#[derive(Clone, Default)]
struct SweepHistory {
    /// For each sealed file: its size, and the resulting sealed log. The log is shorter than the file if the
    /// last frame was incomplete.
    sealed: BTreeMap<Key, (u64, SealedLog)>,
    failed_at: BTreeMap<Key, Instant>,
}

impl ClusterStorage {
    /// Seals the log of an attempt that ran on this node. Returns None if the attempt has no log.
    pub(crate) async fn seal_own_log(&self, attempt: AttemptId) -> io::Result<Option<SealedLog>> {
        if !self.is_worker() {
            return self.seal_file((attempt, Kind::Original)).await;
        }
        // A worker gets no second chance. It has no Raft log to keep room for, and removing the workspace makes more.
        let deadline = Instant::now() + self.copy_timeout().min(ROOM_TIMEOUT);
        loop {
            let logs = self.parts.logs.clone();
            let blobs = self.parts.blobs.clone().with_reserve(0);
            match blocking(move || logs.seal(attempt, &blobs)).await {
                Err(error) if error.kind() == io::ErrorKind::StorageFull && Instant::now() < deadline => {
                    sleep(SWEEP_INTERVAL).await
                }
                sealed => return sealed,
            }
        }
    }

    pub(super) fn is_safely_sealed(&self, state: &ClusterState, attempt: AttemptId) -> bool {
        let places = state.logs.get(&attempt).map(|log| state.copy_locations(&log.blob.digest));
        places.is_some_and(|places| ReplicaPolicy::new(state, self.replicas(state)).has_enough_copies(places))
    }

    pub(super) async fn seal_logs(&self, pulling: &ActivePulls) -> Infallible {
        let mut history = SweepHistory::default();
        loop {
            let swept = self.parts.tasks.watch(Task::LogSealing, self.sweep(pulling, &mut history)).await;
            self.parts.tasks.record(Task::LogSealing, &swept);
            let logs = swept.unwrap_or(0);
            sleep(SWEEP_INTERVAL + PAUSE_PER_LOG * logs as u32).await;
        }
    }

    /// Seals or removes the local log files that need it. Returns the number of logs examined.
    async fn sweep(&self, pulling: &ActivePulls, history: &mut SweepHistory) -> io::Result<usize> {
        if !self.parts.replica.state().replicates_blobs() {
            return Ok(0);
        }
        history.failed_at.retain(|_, at| at.elapsed() < RETRY_AFTER);
        let storage = self.clone();
        let pulling = pulling.lock().clone();
        let known = history.clone();
        let (files, mut duties) = blocking(move || {
            // Read the state before listing the files, so that the list covers every attempt that has ended
            // in that state.
            let state = storage.parts.replica.state();
            let files = storage.log_files(&pulling)?;
            let duties = storage.plan_log_tasks(&state, &files, &known);
            Ok((files, duties))
        })
        .await?;
        history.sealed.retain(|key, _| files.contains_key(key));
        if !duties.is_empty() {
            // Catch up with the leader first: a stale state lacks new attempts and lists copies that are
            // gone.
            self.parts.replica.current().await.map_err(io::Error::other)?;
        }
        let began = Instant::now();
        while !duties.is_empty() && began.elapsed() < SWEEP_TIME {
            self.process_batch(&mut duties, &files, history).await?;
        }
        Ok(files.len().max(self.parts.replica.state().open_logs.len()))
    }

    /// Seals or removes one batch of log files, newest first.
    async fn process_batch(
        &self,
        duties: &mut BTreeMap<Key, LogTask>,
        files: &Files,
        history: &mut SweepHistory,
    ) -> io::Result<()> {
        let began = Instant::now();
        let mut logs = Vec::new();
        while logs.len() < BATCH_SIZE
            && began.elapsed() < BATCH_TIME
            && let Some((key @ (attempt, kind), duty)) = duties.pop_last()
        {
            let file = files.get(&key);
            let store = self.store(kind).clone();
            if file
                .is_some_and(|file| self.duty(&self.parts.replica.state(), kind, file, history) != Some(duty))
            {
                continue;
            }
            let done = match duty {
                LogTask::Remove => blocking(move || store.remove(attempt)).await,
                LogTask::Seal => self.seal_file(key).await.map(|log| {
                    history.sealed.extend(file.zip(log).map(|(file, log)| (key, (file.bytes, log))));
                    logs.push((attempt, log));
                }),
            };
            self.parts.tasks.record_for(Task::LogSealing, attempt, &done);
            if let Err(error) = done {
                history.failed_at.insert(key, Instant::now());
                if error.kind() == io::ErrorKind::StorageFull {
                    let waiting = duties.extract_if(.., |_, duty| *duty == LogTask::Seal);
                    history.failed_at.extend(waiting.map(|(key, _)| (key, Instant::now())));
                }
            }
        }
        if logs.is_empty() { Ok(()) } else { self.report_sealed(logs).await }
    }

    async fn report_sealed(&self, logs: Vec<(AttemptId, Option<SealedLog>)>) -> io::Result<()> {
        let blobs: Vec<_> = logs.iter().filter_map(|(_, log)| log.map(|log| log.blob)).collect();
        self.propose_and_apply(SealLogs { node: self.parts.node, logs }.into())
            .await
            .map_err(io::Error::other)?;
        // If another node sealed the same frames first, record this node's identical blob as an additional
        // copy.
        let state = self.parts.replica.state();
        let local_place = self.local_place();
        let mut copies: Vec<_> = blobs.iter().map(|blob| (blob.digest, local_place)).collect();
        copies.retain(|(digest, _)| {
            state.copies.get(digest).is_some_and(|known| !known.places.contains(&local_place))
        });
        if !copies.is_empty() {
            self.propose_and_apply(AddCopies { copies }.into()).await.map_err(io::Error::other)?;
        }
        blobs.into_iter().for_each(|blob| self.activity.fresh.add(blob));
        Ok(())
    }

    fn plan_log_tasks(
        &self,
        state: &ClusterState,
        files: &Files,
        history: &SweepHistory,
    ) -> BTreeMap<Key, LogTask> {
        let ended_here = |id: &AttemptId| {
            // The node that follows a worker's log also closes it.
            let follows = || {
                state.open_logs.get(id) == Some(&Some(self.parts.node))
                    && !files.contains_key(&(*id, Kind::Copy))
            };
            let ended = state.attempts.get(id).filter(|one| one.outcome.is_some());
            ended.is_some_and(|one| one.node == self.parts.node || state.was_worker(one.node) && follows())
        };
        let open = state.open_logs.iter().map(|(id, _)| (*id, Kind::Original));
        let absent =
            open.filter(|key| ended_here(&key.0) && !files.contains_key(key)).map(|key| (key, LogTask::Seal));
        let present =
            files.iter().filter_map(|(key, file)| Some((*key, self.duty(state, key.1, file, history)?)));
        present.chain(absent).filter(|(key, _)| !history.failed_at.contains_key(key)).collect()
    }

    fn duty(
        &self,
        state: &ClusterState,
        kind: Kind,
        file: &LogFile,
        history: &SweepHistory,
    ) -> Option<LogTask> {
        let id = file.attempt;
        let first = match state.attempt_with_log(id) {
            _ if file.is_growing => return None,
            // The log was deleted. Remove only a replica; the reaper removes the original with the
            // attempt's directory.
            None => return (kind == Kind::Copy).then_some(LogTask::Remove),
            Some(attempt) => attempt.outcome.map(|_| attempt.node)?,
        };
        let is_open = state.open_logs.contains(&id);
        if is_open && (first == self.parts.node || !state.is_peer(first)) {
            return Some(LogTask::Seal);
        }
        if is_open && state.is_live(CopyLocation::Node(first)) {
            return None;
        }
        let sealed_as =
            history.sealed.get(&(id, kind)).filter(|(size, _)| *size == file.bytes).map(|(_, log)| log);
        let frame_bytes = sealed_as.map_or(file.bytes, |log| log.frame_bytes);
        let Some(sealed) = state.logs.get(&id).filter(|sealed| sealed.frame_bytes >= frame_bytes) else {
            return Some(LogTask::Seal);
        };
        if self.is_safely_sealed(state, id) {
            return (!file.has_replay_log).then_some(LogTask::Remove);
        }
        // If the sealed blob has no live copy, seal the file again: the same frames produce the same blob.
        let is_gone = !state.copy_locations(&sealed.blob.digest).iter().any(|place| state.is_live(*place));
        (is_gone && sealed_as.is_none() && sealed.frame_bytes == frame_bytes).then_some(LogTask::Seal)
    }

    /// Lists this node's original logs and log replicas. Blocking.
    fn log_files(&self, pulling: &BTreeSet<AttemptId>) -> io::Result<Files> {
        let mut files = Files::new();
        for kind in [Kind::Original, Kind::Copy] {
            for mut file in self.store(kind).list()? {
                file.is_growing |= pulling.contains(&file.attempt);
                files.insert((file.attempt, kind), file);
            }
        }
        Ok(files)
    }

    async fn seal_file(&self, (attempt, kind): Key) -> io::Result<Option<SealedLog>> {
        let storage = self.clone();
        blocking(move || storage.store(kind).seal(attempt, &storage.parts.blobs)).await
    }

    fn store(&self, kind: Kind) -> &LogStore {
        match kind {
            Kind::Original => &self.parts.logs,
            Kind::Copy => &self.parts.log_copies,
        }
    }
}
