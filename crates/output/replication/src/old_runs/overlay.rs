//! Adds old runs to a copy of the state, so that whatever reads the state reads them too.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::ClusterState;
use common::error::ErrorMessage;
use domain::{AttemptId, Blob, HistorySegment, LogIndex, LogRemoval, Timestamp};
use history::RunQuery;
use history::segment::ArchivedGroup;
use tokio::time::{Instant, timeout_at};
use traced::blocking;

use crate::indexes::Progress;
use crate::{ClusterStorage, IndexKind};

/// How long an answer waits for the index if it is wrong without the old runs, and if they only add to it.
const NEEDED_TIMEOUT: Duration = Duration::from_secs(10);
const OPTIONAL_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, thiserror::Error)]
pub enum HistoryError {
    #[error(
        "this node is still indexing old runs, with {segments} segments to go; try again, or ask another node"
    )]
    Behind { segments: usize },
    #[error("cannot use this node's index of old runs: {why}; ask another node")]
    Index {
        #[source]
        why: ErrorMessage,
    },
    #[error(
        "cannot read {runs} old runs: {why}; if their copies are gone for good, run `troupe cluster forget-lost`"
    )]
    Unreadable {
        runs: u64,
        #[source]
        why: ErrorMessage,
    },
    #[error("cannot bring back an old run: {why}")]
    Restore {
        #[source]
        why: ErrorMessage,
    },
}

/// The bundle and the offset of each small blob of some old runs.
type Bundled = Arc<BTreeMap<Blob, (Blob, u64)>>;

/// What it takes to read the output of runs that the current state lacks. It holds no state, because a download can
/// take long.
#[derive(Clone, Default)]
pub(crate) struct OldOutput {
    bundled: Option<Bundled>,
    pub(crate) log: Option<EndedLog>,
}

#[derive(Clone, Copy)]
pub(crate) struct EndedLog {
    pub(crate) attempt: AttemptId,
    pub(crate) sealed: Option<Blob>,
    pub(crate) removal: Option<LogRemoval>,
    pub(crate) log_bytes: u64,
}

impl OldOutput {
    pub(crate) fn find_in_bundle(&self, blob: Blob) -> Option<(Blob, u64)> {
        self.bundled.as_ref()?.get(&blob).copied()
    }
}

/// A state, and some old runs in it. Cheap to clone.
#[derive(Clone)]
pub struct Overlay {
    pub state: Arc<ClusterState>,
    bundled: Option<Bundled>,
    /// Set if the index lacks segments, which may have further runs.
    gap: Option<HistoryError>,
}

pub(super) struct FoundGroup {
    pub(super) key: LogIndex,
    pub(super) segment: Arc<HistorySegment>,
    pub(super) archived: ArchivedGroup,
}

/// The answer of the index, and the state that it belongs to.
pub(super) struct Found {
    pub(super) state: Arc<ClusterState>,
    pub(super) groups: Vec<FoundGroup>,
    pub(super) gap: Option<HistoryError>,
}

impl From<Arc<ClusterState>> for Overlay {
    fn from(state: Arc<ClusterState>) -> Self {
        Self { state, bundled: None, gap: None }
    }
}

impl Overlay {
    /// Fails if runs that were asked for may be missing.
    pub fn complete(self) -> Result<Self, HistoryError> {
        self.gap.clone().map_or(Ok(self), Err)
    }

    async fn add(mut self, groups: Vec<FoundGroup>, now: Timestamp) -> io::Result<Self> {
        if groups.is_empty() {
            return Ok(self);
        }
        blocking(move || {
            let state = Arc::make_mut(&mut self.state);
            let bundled = Arc::make_mut(self.bundled.get_or_insert_default());
            for FoundGroup { segment, archived, .. } in groups {
                let runs = state.show_group(archived.group);
                state.remove_expired_output(&runs, &segment, now);
                for one in archived.bundled {
                    let bundle = segment.outputs.get(&one.kind).and_then(|output| output.bundle);
                    bundled.extend(bundle.map(|bundle| (one.blob, (bundle, one.offset))));
                }
            }
            Ok(self)
        })
        .await
    }
}

fn index_error(error: io::Error) -> HistoryError {
    HistoryError::Index { why: ErrorMessage::from_error(error) }
}

impl Progress {
    fn gap(&self, state: &ClusterState) -> Option<HistoryError> {
        let runs =
            self.missing.keys().filter_map(|key| state.history.get(key)).map(|one| u64::from(one.runs)).sum();
        self.missing
            .values()
            .next()
            .map(|why| HistoryError::Unreadable { runs, why: ErrorMessage::from_error(why.clone()) })
    }
}

impl ClusterStorage {
    /// Returns the current state with the old runs that answer the queries.
    pub async fn overlay(&self, queries: Vec<RunQuery>, now: Timestamp) -> Result<Overlay, HistoryError> {
        let Found { state, groups, gap } = self.find_groups(queries).await?;
        Overlay { gap, ..state.into() }.add(groups, now).await.map_err(index_error)
    }

    /// Adds old runs to an overlay, as far as they can be found at once. For answers that are right without them.
    pub async fn extend_overlay(&self, overlay: Overlay, queries: Vec<RunQuery>, now: Timestamp) -> Overlay {
        let found = self.find_groups_within(OPTIONAL_TIMEOUT, queries).await.map(|found| found.groups);
        overlay.clone().add(found.unwrap_or_default(), now).await.unwrap_or(overlay)
    }

    /// Returns a storage that also reads the blobs of the overlay's runs, and the log of one of its ended attempts.
    #[must_use]
    pub fn reading(&self, Overlay { state, bundled, .. }: &Overlay, log_of: Option<AttemptId>) -> Self {
        let log = log_of.and_then(|attempt| {
            let log_bytes = state.attempts.get(&attempt).filter(|one| one.outcome.is_some())?.log_bytes;
            let sealed = state.logs.get(&attempt).map(|log| log.blob);
            let removal = state.deleted_logs.get(&attempt).copied();
            Some(EndedLog { attempt, sealed, removal, log_bytes })
        });
        Self { old_output: Some(Arc::new(OldOutput { bundled: bundled.clone(), log })), ..self.clone() }
    }

    pub(super) async fn find_groups(&self, queries: Vec<RunQuery>) -> Result<Found, HistoryError> {
        self.find_groups_within(NEEDED_TIMEOUT, queries).await
    }

    /// Each run is either in the state or in a segment. So an answer counts only if the index had exactly the state's
    /// segments all the while.
    async fn find_groups_within(
        &self,
        limit: Duration,
        queries: Vec<RunQuery>,
    ) -> Result<Found, HistoryError> {
        let index = self.index(IndexKind::Runs);
        let deadline = Instant::now() + limit;
        let mut changes = index.progress.subscribe();
        let queries = Arc::new(queries);
        loop {
            let state = self.parts.replica.state();
            let newest = state.newest_archived_run();
            if !newest.is_some_and(|newest| queries.iter().any(|query| query.may_find_run_up_to(newest))) {
                return Ok(Found { state, groups: Vec::new(), gap: None });
            }
            let progress = changes.borrow_and_update().clone();
            if let Some(why) = progress.failure {
                return Err(HistoryError::Index { why });
            }
            if progress.version == Some(IndexKind::Runs.version(&state)) {
                let queries = Arc::clone(&queries);
                let answer = index.read(move |file| file.find_groups(&queries)).await;
                if !index.file.is_broken() && changes.has_changed().is_ok_and(|has_changed| !has_changed) {
                    let with_segment = |(key, archived)| {
                        Some(FoundGroup { key, segment: state.history.get(&key)?.clone(), archived })
                    };
                    let groups = answer.map_err(index_error)?.into_iter().filter_map(with_segment).collect();
                    return Ok(Found { gap: progress.gap(&state), state, groups });
                }
            }
            index.wake.notify_one();
            if timeout_at(deadline, changes.changed()).await.is_err() || Instant::now() >= deadline {
                return Err(HistoryError::Behind { segments: self.count_unindexed_segments().max(1) });
            }
        }
    }
}
