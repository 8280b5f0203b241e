//! Sums up what the builds have cost that the caller may see.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use domain::{Job, JobId, RepoId, ResourceUse, Right, SizeMismatch, Subject};

use super::Queries;
use crate::dto::{SizeAdvice, UsageRow};

/// How many of each repository's newest runs are searched for the needs of its jobs.
const SEARCHED_RUNS: usize = 100;
const COMPARED_RUNS: usize = 10;

impl Queries {
    /// `month` is a month, or a year.
    pub(crate) fn usage_rows(&self, repo: Option<RepoId>, month: &str) -> Vec<UsageRow> {
        let rows = self.state.usage.iter().filter(|(key, _)| {
            key.month.starts_with(month)
                && repo.is_none_or(|repo| key.repo == Some(repo))
                && self.has_right(Right::Read, Subject::owner(key.repo))
        });
        let seconds = |millis: u64| millis.saturating_add(500) / 1000;
        let mut rows = Vec::from_iter(rows.map(|(key, usage)| {
            UsageRow {
                month: key.month.to_string(),
                repo: key
                    .repo
                    .and_then(|id| self.repo(id))
                    .map_or_else(|| usage.repo_name.clone(), |repo| repo.name.to_string()),
                workflow: key.path.to_string(),
                attempts: usage.attempts,
                machine_seconds: seconds(usage.machine_millis),
                waiting_seconds: seconds(usage.waiting_millis),
                processor_seconds: seconds(usage.processor_millis),
            }
        }));
        rows.sort_by_cached_key(|row| Reverse((row.month.clone(), row.machine_seconds)));
        rows
    }

    pub(crate) fn size_advice(&self, only: Option<RepoId>) -> Vec<SizeAdvice> {
        let repos = self.repo_names().filter(|(_, id)| only.is_none_or(|only| only == **id));
        let mut all = Vec::new();
        for (name, repo) in repos.filter(|(_, id)| self.has_right(Right::Read, Subject::Repo(**id))) {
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
        for (run_id, run) in self.runs(Some(repo)).take(SEARCHED_RUNS) {
            for (id, job) in self.jobs_of(run_id).filter(|(id, _)| self.reused_from(*id).is_none()) {
                let details = self.attempt(job.attempt_id(id)).and_then(|attempt| attempt.details.as_ref());
                let Some(used) = details.and_then(|details| details.resources.as_deref()) else { continue };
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

type Needs<'a> = ((JobId, &'a Job), Vec<&'a ResourceUse>);
