//! The one way from a handler or a page to runs, and to their jobs, attempts and deliveries (docs/adr/0081).
//!
//! [`Runs`] looks in the state and in the index of old runs. It answers with a finished list or view, or with a
//! [`RunQueries`], which reads the records that were asked for.

mod base_results;
mod commits;
mod comparisons;
mod default_branch;
mod deploying_jobs;
mod deployment_records;
mod deployments;
mod flaky_tests;
mod gates;
mod last_results;
mod matrices;
pub(crate) mod network;
mod origins;
mod pages;
mod planned_checkouts;
mod records;
mod ref_heads;
mod rereading;
mod samples;
mod search;
mod size_advice;
mod usual_times;
mod verdicts;
mod waste;

use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::Arc;

use clock::now;
use domain::{DeliveryId, JobId, Reply, RunId, RunKey, Subject};
use history::RunQuery;
use replication::Overlay;
use state_machine::{Authority, Command};

use super::Queries;
use crate::problem::{OrProblem as _, Problem};
use crate::services::Api;
pub use default_branch::DefaultBranch;
pub(crate) use deploying_jobs::{Checks, awaits_own_result};
pub use deployments::EnvironmentState;
pub use last_results::{RedWorkflow, WorkflowStatus};
pub(crate) use network::HostSearch;
pub(crate) use origins::WantedArtifact;
pub use ref_heads::{PullRequestHistory, RefHead};
pub use search::RunList;

/// A record that a path names.
#[derive(Debug, Clone, Copy)]
pub enum Named {
    Run(RunKey),
    Delivery(DeliveryId),
}

impl Named {
    /// Parses the key of a run, or the id of one of its jobs.
    #[must_use]
    pub fn run_or_job(text: &str) -> Option<Self> {
        text.split('.').next()?.parse().ok().map(Self::Run)
    }
}

impl From<RunId> for Named {
    fn from(id: RunId) -> Self {
        Self::Run(RunKey::Id(id))
    }
}

impl From<Named> for RunQuery {
    fn from(named: Named) -> Self {
        match named {
            Named::Run(key) => Self::Run(key),
            Named::Delivery(id) => Self::Delivery(id),
        }
    }
}

/// Finds runs, recent and old, for one caller.
///
/// A method fails with 503 while the index is incomplete, unless its name or comment says that it takes the old runs that
/// are *available*. Such a method waits at most a second, and is for answers that old runs only add to.
pub struct Runs<'a> {
    api: &'a Api,
    known: RunQueries,
}

/// A snapshot that has the runs which [`Runs`] was asked for, with their deliveries, reruns and rebuilds. It reads
/// records by id and lists no runs, because it may lack any others. Cheap to clone.
#[derive(Clone)]
pub struct RunQueries {
    queries: Queries,
    /// Has the same state.
    overlay: Overlay,
    /// The runs for which [`Runs::for_comparisons`] has made this snapshot.
    compared: Arc<[RunId]>,
}

impl Deref for RunQueries {
    type Target = Queries;

    fn deref(&self) -> &Queries {
        &self.queries
    }
}

impl Queries {
    pub fn runs<'a>(&self, api: &'a Api) -> Runs<'a> {
        Runs { api, known: self.open_work() }
    }

    /// Reads runs and deliveries that are open, or were open during this request. Any other may be missing.
    pub fn open_work(&self) -> RunQueries {
        RunQueries {
            queries: self.clone(),
            overlay: Arc::clone(&self.state).into(),
            compared: Arc::default(),
        }
    }
}

impl RunQueries {
    /// Finds further runs, starting from those of this snapshot.
    pub fn runs<'a>(&self, api: &'a Api) -> Runs<'a> {
        Runs { api, known: self.clone() }
    }

    /// See [`Queries::scan`].
    pub async fn scan<T: Send + 'static>(
        &self,
        search: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Result<T, Problem> {
        let own = self.clone();
        self.queries.scan(move |_| search(&own)).await
    }
}

impl Runs<'_> {
    /// Returns a snapshot that has the record, unless it is nowhere.
    pub async fn find(&self, named: Named) -> Result<RunQueries, Problem> {
        self.find_all(&[named]).await
    }

    pub(crate) async fn find_all(&self, all: &[Named]) -> Result<RunQueries, Problem> {
        let has_all = |queries: &RunQueries| all.iter().all(|named| queries.has(*named));
        if has_all(&self.known) {
            return Ok(self.known.clone());
        }
        let queries = Vec::from_iter(all.iter().copied().map(RunQuery::from));
        let found = self.snapshot(Box::pin(self.api.storage.overlay(queries, now())).await.or_problem()?);
        if !has_all(&found) {
            found.overlay.clone().complete().or_problem()?;
        }
        Ok(found)
    }

    pub async fn find_available(&self, ids: &[RunId]) -> RunQueries {
        let lacking =
            BTreeSet::from_iter(ids.iter().copied().filter(|id| !self.known.state.runs.contains(id)));
        let queries = Vec::from_iter(lacking.into_iter().map(RunQuery::from));
        self.load_available(queries).await
    }

    /// Like [`Self::find`], but catches up with the leader if `is_current` returns false. The record may have been
    /// created or changed through another node a moment ago.
    pub async fn find_catching_up(
        &self,
        named: Named,
        is_current: impl Fn(&RunQueries) -> bool,
    ) -> Result<RunQueries, Problem> {
        let found = self.find(named).await?;
        let is_final = match named {
            Named::Run(RunKey::Id(id)) => found.state.runs.get(&id).is_some_and(|run| run.outcome.is_some()),
            // A number means the latest rerun. Only the leader is sure to know it, unless the run is old.
            Named::Run(RunKey::Number(_)) => found.has(named) && !self.known.has(named),
            Named::Delivery(id) => found.has(named) && !found.state.pending_deliveries.contains(&id),
        };
        if is_final || is_current(&found) {
            return Ok(found);
        }
        Box::pin(self.api.store.linearizable()).await.or_problem()?;
        let known = self.snapshot(self.api.store.state_without_old_runs().into());
        Runs { api: self.api, known }.find(named).await
    }

    /// Resolves a run id or a `github.run_id`. A caller who sees everything may name an id that no run has.
    pub async fn resolve_run(&self, key: RunKey) -> Result<(RunId, RunQueries), Problem> {
        let is_known = |queries: &RunQueries| matches!(key, RunKey::Id(_)) && queries.find_run(key).is_some();
        let found = self.find_catching_up(Named::Run(key), is_known).await?;
        let id = found.find_run(key).ok_or_else(|| Problem::not_found("run", &key))?;
        Ok((id, found))
    }

    /// Parses a job id, `RUN.INDEX`. `RUN` may also be the run's `github.run_id`. The job need not exist.
    pub(crate) async fn resolve_job(&self, text: &str) -> Result<(JobId, RunQueries), Problem> {
        if let Some((run, index)) = text.split_once('.')
            && let Ok(key @ RunKey::Number(_)) = run.parse()
            && let Ok(index) = index.parse()
        {
            let found = self.find(Named::Run(key)).await?;
            let run = found.find_run(key).ok_or_else(|| Problem::not_found("job", &text))?;
            return Ok((JobId { run, index }, found));
        }
        let id: JobId = text.parse().map_err(|error| Problem::invalid("job", error))?;
        Ok((id, self.find(id.run.into()).await?))
    }

    /// Tries a command about an old run or delivery on a copy of the state. Returns the reply if that is a refusal.
    pub(crate) async fn refusal_if_old(&self, command: &Command) -> Result<Option<Reply>, Problem> {
        let Authority::Person(right, subject) = command.authority() else { return Ok(None) };
        let named = match subject {
            Subject::Run(id) => id.into(),
            Subject::Delivery(id) => Named::Delivery(id),
            _ => return Ok(None),
        };
        let found = self.find(named).await?;
        if self.known.has(named) || !found.has(named) {
            return Ok(None);
        }
        found.require(right, subject)?;
        let (reply, _) = found.try_command(self.api.store.applied_index() + 1, command.clone());
        Ok(matches!(reply, Reply::Refused(_)).then_some(reply))
    }

    fn has_old_runs(&self) -> bool {
        !self.known.state.history.is_empty()
    }

    fn snapshot(&self, overlay: Overlay) -> RunQueries {
        let queries = Queries { state: Arc::clone(&overlay.state), ..self.known.queries.clone() };
        RunQueries { queries, overlay, compared: Arc::default() }
    }

    /// Returns the current state with all old runs that the queries find.
    async fn load(&self, queries: Vec<RunQuery>) -> Result<RunQueries, Problem> {
        let overlay = Box::pin(self.api.storage.overlay(queries, now())).await.or_problem()?;
        Ok(self.snapshot(overlay.complete().or_problem()?))
    }

    /// Returns the known snapshot with the available old runs that the queries find.
    async fn load_available(&self, queries: Vec<RunQuery>) -> RunQueries {
        if queries.is_empty() || !self.has_old_runs() {
            return self.known.clone();
        }
        self.snapshot(
            Box::pin(self.api.storage.extend_overlay(self.known.overlay.clone(), queries, now())).await,
        )
    }
}
