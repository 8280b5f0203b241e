//! The questions that the index of old runs answers. Each answer is a set of whole groups. The caller adds them to a
//! copy of the state, and then asks that as it would without an index.

use std::ops::RangeInclusive;

use cluster_state::ClusterState;
use domain::{DeliveryId, JobId, RepoId, Run, RunId, RunKey, Timestamp, TrustLevel};

use super::rows::artifact_list;
use crate::{RunFilter, Term};

#[derive(Debug, Clone)]
pub enum RunQuery {
    Run(RunKey),
    Delivery(DeliveryId),
    Search(Box<RunSearch>),
    /// The newest deliveries among `ids`.
    Deliveries {
        repos: Repos,
        ids: RangeInclusive<DeliveryId>,
        limit: usize,
    },
    /// The deployments that have ended last, up to `end`, and the last success of each one's environment. Names of
    /// environments are in lower case.
    Deployments {
        repo: RepoId,
        environment: Option<String>,
        end: Option<(Timestamp, JobId)>,
        limit: usize,
    },
    /// An environment's last successful deployment.
    CurrentDeployment {
        repo: RepoId,
        environment: String,
    },
    /// The same for the environments that had a success most recently.
    CurrentDeployments {
        repo: RepoId,
        limit: usize,
    },
    /// Each workflow's last success or failure on a ref, or else its last run there.
    LastResults {
        repo: RepoId,
        git_ref: String,
    },
}

#[derive(Debug, Clone)]
pub enum Repos {
    All,
    /// None stands for ad hoc runs.
    Only(Vec<Option<RepoId>>),
}

/// Finds the newest runs that meet all conditions.
#[derive(Debug, Clone)]
pub struct RunSearch {
    pub repos: Repos,
    pub ids: RangeInclusive<RunId>,
    pub filter: RunFilter,
    pub conditions: Vec<Condition>,
    pub limit: Limit,
    /// Whether [`Limit::Runs`] also finds side runs, which no list shows.
    pub has_side_runs: bool,
    /// The index reads only this many of its newest runs. That bounds the cost of a search that finds little.
    pub max_scanned: Option<usize>,
}

#[derive(Debug, Clone, Copy)]
pub enum Limit {
    Runs(usize),
    /// Enough runs of any kind to have this many jobs besides those of the first.
    Jobs(usize),
}

/// What a search can ask for besides its filter.
#[derive(Debug, Clone)]
pub enum Condition {
    Path(String),
    Ref(String),
    StatusCommit(String),
    GitHubRunNumber(u64),
    Finished,
    NoTrial,
    CountsForRef,
    /// The run has that trust level.
    ProtectedRef,
    AnyArtifact,
    ArtifactNamed(String),
    ArtifactWithId(u64),
    Text(Term),
}

impl RunSearch {
    #[must_use]
    pub fn new(repos: Repos, limit: usize) -> Self {
        Self {
            repos,
            ids: RunId(0)..=RunId(u128::MAX),
            filter: RunFilter::default(),
            conditions: Vec::new(),
            limit: Limit::Runs(limit),
            has_side_runs: false,
            max_scanned: None,
        }
    }

    /// Searches one repository, or else all runs.
    #[must_use]
    pub fn newest(only: Option<RepoId>, limit: usize) -> Self {
        only.map_or_else(|| Self::new(Repos::All, limit), |repo| Self::in_repo(repo, limit))
    }

    #[must_use]
    pub fn in_repo(repo: RepoId, limit: usize) -> Self {
        Self::new(Repos::Only(vec![Some(repo)]), limit)
    }

    /// Searches the runs that report on a commit.
    #[must_use]
    pub fn of_commit(repo: RepoId, commit: &str, limit: usize) -> Self {
        Self::in_repo(repo, limit).with(Condition::StatusCommit(commit.to_owned()))
    }

    #[must_use]
    pub fn with(mut self, condition: Condition) -> Self {
        self.conditions.push(condition);
        self
    }

    #[must_use]
    pub fn before(self, id: RunId) -> Self {
        Self { ids: *self.ids.start()..=RunId(id.0.saturating_sub(1)).min(*self.ids.end()), ..self }
    }

    /// Leaves out the runs before `id`. Callers pass the last run that they need of those in the state, if it has enough.
    #[must_use]
    pub fn since(self, id: Option<RunId>) -> Self {
        Self { ids: id.unwrap_or(RunId(0)).max(*self.ids.start())..=*self.ids.end(), ..self }
    }

    /// Tests a run in the state as the index tests an old one. Ignores the limits.
    #[must_use]
    pub fn matches(&self, state: &ClusterState, id: RunId, run: &Run) -> bool {
        let is_in_repos = match &self.repos {
            Repos::All => true,
            Repos::Only(repos) => repos.contains(&run.repo),
        };
        is_in_repos
            && self.ids.contains(&id)
            && self.filter.passes(run)
            && self.conditions.iter().all(|condition| condition.holds(state, id, run))
    }
}

impl Condition {
    fn holds(&self, state: &ClusterState, id: RunId, run: &Run) -> bool {
        match self {
            Self::Path(path) => *run.path == **path,
            Self::Ref(git_ref) => run.event.git_ref == *git_ref,
            Self::StatusCommit(commit) => run.event.status_commit() == commit,
            Self::GitHubRunNumber(number) => state.github_run_number(id, run) == Some(*number),
            Self::Text(term) => term.holds(state, id, run),
            Self::Finished => run.outcome.is_some(),
            Self::NoTrial => !run.event.is_trial(),
            Self::CountsForRef => run.event.counts_for_ref(),
            Self::ProtectedRef => run.event.trust() == TrustLevel::ProtectedRef,
            Self::AnyArtifact => !artifact_list(state, id).is_empty(),
            Self::ArtifactNamed(name) => artifact_list(state, id).contains(&format!("/{name}/")),
            Self::ArtifactWithId(artifact) => artifact_list(state, id).contains(&format!("/:{artifact}/")),
        }
    }
}

impl From<RunSearch> for RunQuery {
    fn from(search: RunSearch) -> Self {
        Self::Search(Box::new(search))
    }
}

impl From<RunId> for RunQuery {
    fn from(id: RunId) -> Self {
        Self::Run(RunKey::Id(id))
    }
}

impl RunQuery {
    /// Returns false if no run up to `newest` can be in the answer.
    #[must_use]
    pub fn may_find_run_up_to(&self, newest: RunId) -> bool {
        match self {
            Self::Run(RunKey::Id(id)) => *id <= newest,
            Self::Run(RunKey::Number(number)) => Some(*number) <= newest.numeric(),
            Self::Search(search) => *search.ids.start() <= newest && search.filter.outcome != Some("open"),
            _ => true,
        }
    }
}
