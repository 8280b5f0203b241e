//! Compares the sizes of jobs with what their last runs have used.

use std::collections::BTreeMap;

use domain::{Job, JobId, RepoId, RepoName, ResourceUse, Right, SizeMismatch, Subject};
use history::{Repos, RunQuery, RunSearch};

use super::{RunQueries, Runs};
use crate::dto::SizeAdvice;
use crate::problem::Problem;

/// How many of each repository's newest runs are searched for the needs of its jobs.
const SEARCHED_RUNS: usize = 100;
/// Limits the old runs that one request reads, for all repositories together.
const MAX_OLD_RUNS: usize = 500;
const COMPARED_RUNS: usize = 10;

type Needs<'a> = ((JobId, &'a Job), Vec<&'a ResourceUse>);

impl Runs<'_> {
    /// Takes the available old runs of the repositories that have too few in memory.
    pub(crate) async fn size_advice(&self, only: Option<RepoId>) -> Result<Vec<SizeAdvice>, Problem> {
        let old = self.known.scan(move |queries| queries.old_runs_for_advice(only)).await?;
        self.load_available(Vec::from_iter(old)).await.scan(move |queries| queries.size_advice(only)).await
    }
}

impl RunQueries {
    fn advised_repos(&self, only: Option<RepoId>) -> impl Iterator<Item = (&RepoName, &RepoId)> {
        self.repo_names().filter(move |(_, id)| {
            only.is_none_or(|only| only == **id) && self.has_right(Right::Read, Subject::Repo(**id))
        })
    }

    fn old_runs_for_advice(&self, only: Option<RepoId>) -> Option<RunQuery> {
        let mut repos = Vec::new();
        let mut lacking = 0;
        for (_, repo) in self.advised_repos(only) {
            let known = self.loaded_runs(Some(*repo)).take(SEARCHED_RUNS).count();
            if known < SEARCHED_RUNS {
                repos.push(Some(*repo));
                lacking += SEARCHED_RUNS - known;
            }
        }
        (lacking > 0).then(|| RunSearch::new(Repos::Only(repos), MAX_OLD_RUNS.min(lacking)).into())
    }

    fn size_advice(&self, only: Option<RepoId>) -> Vec<SizeAdvice> {
        let mut all = Vec::new();
        for (name, repo) in self.advised_repos(only) {
            for ((path, key), ((id, job), runs)) in self.last_needs(*repo) {
                all.extend(SizeMismatch::find(job.resources, *job.sizing, &runs).into_iter().map(
                    |mismatch| SizeAdvice {
                        repo: name.to_string(),
                        workflow: path.to_owned(),
                        key: key.to_owned(),
                        job: id.to_string(),
                        advice: mismatch.to_string(),
                    },
                ));
            }
        }
        all
    }

    /// Returns, by workflow and key, the newest measured job and what the jobs of its size have used.
    fn last_needs(&self, repo: RepoId) -> BTreeMap<(&str, &str), Needs<'_>> {
        let mut all = BTreeMap::<_, Needs<'_>>::new();
        for (run_id, run) in self.loaded_runs(Some(repo)).take(SEARCHED_RUNS) {
            for (id, job) in self.jobs_of(run_id).filter(|(id, _)| self.reused_from(*id).is_none()) {
                let Some(used) = self.attempt(job.attempt_id(id)).and_then(domain::Attempt::resource_use)
                else {
                    continue;
                };
                let ((_, newest), runs) =
                    all.entry((&*run.path, &*job.key)).or_insert(((id, job), Vec::new()));
                // A job that ends early says little about its need, unless it ran out of memory.
                let counts = job.outcome() == Some(domain::Outcome::Succeeded) || used.is_near_memory_limit();
                if counts && newest.resources == job.resources && runs.len() < COMPARED_RUNS {
                    runs.push(used);
                }
            }
        }
        all
    }
}
