//! Adds the old runs that a request needs to its snapshot of the state. All other queries then treat them like any run
//! (docs/adr/0068).

use std::ops::{Bound, RangeInclusive};

use clock::now;
use domain::{AttemptId, DeliveryId, JobId, RUNS_IN_MEMORY, RepoId, Run, RunId, RunKey, Subject};
use history::{Condition, Limit, Repos, RunFilter, RunQuery, RunSearch};
use replication::{ClusterStorage, Overlay};

use super::Queries;
use crate::page::PageRequest;
use crate::problem::{OrProblem as _, Problem};
use crate::services::Api;

/// As many as usual times are taken from.
const EARLIER_RUNS: usize = 4 * domain::USUAL_TIME_SAMPLES;
/// A commit with more runs than this is the head of a branch with a schedule.
const MAX_RUNS_OF_COMMIT: usize = 100;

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

impl Queries {
    /// Returns the storage through which the blobs of this snapshot's runs are read.
    pub fn storage(&self, api: &Api) -> ClusterStorage {
        api.storage.reading(&self.overlay, None)
    }

    pub(crate) fn storage_for_log(&self, api: &Api, attempt: AttemptId) -> ClusterStorage {
        api.storage.reading(&self.overlay, Some(attempt))
    }

    fn with_overlay(&self, overlay: Overlay) -> Self {
        Self {
            state: overlay.state.clone(),
            overlay,
            viewer: self.viewer,
            permissions: self.permissions.clone(),
        }
    }

    /// Also counts what the caller may not see.
    pub(crate) fn has(&self, named: Named) -> bool {
        match named {
            Named::Run(key) => self.state.find_run(key).is_some_and(|id| self.state.runs.contains(&id)),
            Named::Delivery(id) => self.state.deliveries.contains(&id),
        }
    }

    /// Returns a snapshot that has these records, unless they are nowhere.
    pub(crate) async fn with_named(&self, api: &Api, all: &[Named]) -> Result<Self, Problem> {
        let has_all = |queries: &Self| all.iter().all(|named| queries.has(*named));
        if has_all(self) {
            return Ok(self.clone());
        }
        let found = self.with_overlay(
            api.storage.overlay(all.iter().copied().map(Into::into).collect(), now()).await.or_problem()?,
        );
        if !has_all(&found) {
            found.overlay.clone().complete().or_problem()?;
        }
        Ok(found)
    }

    /// Returns the snapshot from which a whole request about a record is to be answered. There is one if the record is old,
    /// or if it may become old while it is read.
    pub async fn pinned_to(
        &self,
        api: &Api,
        named: Named,
        only_reads: bool,
    ) -> Result<Option<Self>, Problem> {
        if !self.has(named) {
            return Ok(Some(self.with_named(api, &[named]).await?).filter(|found| found.has(named)));
        }
        let has_ended = match named {
            Named::Run(RunKey::Id(id)) => self.state.runs.get(&id).is_some_and(|run| run.outcome.is_some()),
            // A number means the latest rerun, which only the leader is sure to know.
            Named::Run(RunKey::Number(_)) => false,
            Named::Delivery(id) => !self.state.pending_deliveries.contains(&id),
        };
        Ok((only_reads && has_ended).then(|| self.clone()))
    }

    /// Returns a new snapshot with all that the queries find. For answers that would be wrong without it.
    pub(crate) async fn reload_with(&self, api: &Api, queries: Vec<RunQuery>) -> Result<Self, Problem> {
        Ok(self
            .with_overlay(api.storage.overlay(queries, now()).await.or_problem()?.complete().or_problem()?))
    }

    /// Adds what the queries find at once. For answers that old runs only add to.
    pub(crate) async fn extend_with(&self, api: &Api, queries: impl IntoIterator<Item = RunQuery>) -> Self {
        if !self.has_old_runs() {
            return self.clone();
        }
        let queries = Vec::from_iter(queries);
        self.with_overlay(api.storage.extend_overlay(self.overlay.clone(), queries, now()).await)
    }

    pub(crate) fn has_old_runs(&self) -> bool {
        !self.state.history.is_empty()
    }

    fn visible_repos(&self, only: Option<RepoId>) -> Repos {
        let all = match only {
            Some(repo) => vec![Some(repo)],
            None if self.sees_everything() => return Repos::All,
            None => self.state.repos.iter().map(|(id, _)| Some(*id)).chain([None]).collect(),
        };
        Repos::Only(all.into_iter().filter(|repo| self.can_see(Subject::owner(*repo))).collect())
    }

    pub async fn with_runs(&self, api: &Api, ids: &[RunId]) -> Self {
        let lacking = Vec::from_iter(
            ids.iter().filter(|id| !self.state.runs.contains(id)).map(|id| RunQuery::from(*id)),
        );
        self.extend_with(api, lacking).await
    }

    pub async fn with_newest_runs(&self, api: &Api, only: Option<RepoId>, count: usize) -> Self {
        let last = self.runs(only).nth(count - 1).map(|(id, _)| id);
        self.extend_with(api, [RunSearch::new(self.visible_repos(only), count).since(last).into()]).await
    }

    /// Adds each repository's last run that is no trial.
    pub async fn with_last_run_of_each_repo(&self, api: &Api) -> Self {
        let search = |repo: &RepoId| {
            let known = self.runs(Some(*repo)).find(|(_, run)| !run.event.is_trial()).map(|(id, _)| id);
            RunSearch::in_repo(*repo, 1).with(Condition::NoTrial).since(known).into()
        };
        let searches = Vec::from_iter(self.repo_names().map(|(_, repo)| repo).map(search));
        self.extend_with(api, searches).await
    }

    /// Returns a search among the runs of the same repository and workflow.
    fn search_workflow(run: &Run, limit: usize) -> Option<RunSearch> {
        Some(RunSearch::in_repo(run.repo?, limit).with(Condition::Path(run.path.to_string())))
    }

    /// Adds the runs of the same workflow that came just before a run.
    pub async fn with_earlier_runs(&self, api: &Api, id: RunId) -> Self {
        let search = self.run(id).filter(|_| self.has_old_runs()).and_then(|run| {
            let earlier = self.state.runs_of(run.repo, Bound::Excluded(id)).take(RUNS_IN_MEMORY);
            let mut same = earlier.filter(|(other, one)| one.path == run.path && !self.is_side_run(*other));
            let last = same.nth(EARLIER_RUNS - 1).map(|(id, _)| id);
            Some(Self::search_workflow(run, EARLIER_RUNS)?.before(id).since(last).into())
        });
        self.extend_with(api, search).await
    }

    /// Adds the run of the same workflow and ref that came last before a run.
    pub(crate) async fn with_previous_run(&self, api: &Api, id: RunId) -> Self {
        let search = self.run(id).and_then(|run| {
            let of_ref = Self::search_workflow(run, 1)?.with(Condition::Ref(run.event.git_ref.clone()));
            Some(of_ref.with(Condition::NoTrial).before(id).into())
        });
        self.extend_with(api, search).await
    }

    /// Adds the runs that a failed test is compared with: those of its commit, and the earlier ones of the ref `base`.
    pub(crate) async fn with_runs_to_compare(&self, api: &Api, id: RunId, base: &str, limit: usize) -> Self {
        let searches = self.run(id).and_then(|run| {
            let last = self.runs(run.repo).nth(RUNS_IN_MEMORY - 1).map(|(id, _)| id);
            let same = Self::search_workflow(run, limit)?.since(last);
            let filter = RunFilter { commit: run.event.commit.clone(), ..RunFilter::default() };
            let of_base = same.clone().with(Condition::Ref(base.to_owned())).with(Condition::CountsForRef);
            Some([RunSearch { filter, ..same }.into(), of_base.before(self.first_run_id(id)).into()])
        });
        self.extend_with(api, searches.into_iter().flatten()).await
    }

    /// Returns a new snapshot with the runs that report on a commit.
    pub(crate) async fn with_runs_of_commit(
        &self,
        api: &Api,
        repo: RepoId,
        commit: &str,
    ) -> Result<Self, Problem> {
        let search =
            RunSearch::in_repo(repo, MAX_RUNS_OF_COMMIT).with(Condition::StatusCommit(commit.to_owned()));
        self.reload_with(api, vec![search.into()]).await
    }

    /// Returns a new snapshot with each workflow's last result on a branch. An empty `branch` means the default one.
    pub async fn with_last_results(
        &self,
        api: &Api,
        only: Option<RepoId>,
        branch: &str,
    ) -> Result<Self, Problem> {
        let mut queries = Vec::new();
        for repo in self.repo_names().map(|(_, id)| *id).filter(|id| only.is_none_or(|only| only == *id)) {
            let refs = match branch {
                "" => Vec::from_iter(self.triggers(repo).map(|triggers| triggers.git_ref.clone())),
                branch => vec![branch.to_owned(), format!("refs/heads/{branch}")],
            };
            queries.extend(refs.into_iter().map(|git_ref| RunQuery::LastResults { repo, git_ref }));
        }
        self.reload_with(api, queries).await
    }

    /// Adds the last results of the default branches that are red.
    pub async fn with_red_branches(&self, api: &Api) -> Self {
        let red = self.repo_names().filter_map(|(_, repo)| {
            let git_ref = &self.triggers(*repo)?.git_ref;
            let mut results = self.state.results_of(*repo);
            let is_red = results.any(|(series, latest)| latest.failed && series.git_ref == *git_ref);
            is_red.then(|| RunQuery::LastResults { repo: *repo, git_ref: git_ref.clone() })
        });
        let queries = Vec::from_iter(red);
        self.extend_with(api, queries).await
    }

    /// Returns the search for a page of runs.
    pub(crate) fn run_search(
        &self,
        only: Option<RepoId>,
        ids: RangeInclusive<RunId>,
        filter: RunFilter,
        limit: usize,
    ) -> RunSearch {
        RunSearch { ids, filter, ..RunSearch::new(self.visible_repos(only), limit) }
    }

    /// Returns a new snapshot with enough finished jobs for a page.
    pub(crate) async fn with_job_page(&self, api: &Api, page: PageRequest<JobId>) -> Result<Self, Problem> {
        let known = self.state.jobs.range((Bound::Unbounded, page.end())).rev();
        let last =
            known.filter(|(id, job)| job.outcome().is_some() && self.can_see_run(id.run)).nth(page.limit);
        let ids = RunId(0)..=page.cursor.map_or(RunId(u128::MAX), |cursor| cursor.run);
        let search = RunSearch {
            ids,
            limit: Limit::Jobs(page.limit + 1),
            ..RunSearch::new(self.visible_repos(None), 0)
        };
        let search = search.since(last.map(|(id, _)| id.run));
        self.reload_with(api, vec![search.into()]).await
    }

    /// Returns a new snapshot with enough deliveries for a page.
    pub(crate) async fn with_delivery_page(
        &self,
        api: &Api,
        only: Option<RepoId>,
        page: PageRequest<DeliveryId>,
    ) -> Result<Self, Problem> {
        let mut known =
            self.delivery_ids(page.end(), false).filter_map(|id| Some((*id, self.delivery(*id)?)));
        let last = known.by_ref().filter(|(_, one)| only.is_none_or(|only| only == one.repo)).nth(page.limit);
        let ids = last.map_or(DeliveryId(0), |(id, _)| id)..=page.cursor.unwrap_or(DeliveryId(u128::MAX));
        drop(known);
        // The cursor's own delivery is among those found.
        self.reload_with(
            api,
            vec![RunQuery::Deliveries { repos: self.visible_repos(only), ids, limit: page.limit + 2 }],
        )
        .await
    }
}
