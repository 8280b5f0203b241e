//! Decides what a commit's status shows when several runs share its name (docs/adr/0060).
//!
//! A result is replaced only by a newer result of the same work. The status is the worst of the results that remain.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use domain::planted_bugs::{Rule, is_lifted};
use domain::{Condition, EventKind, Job, JobForm, JobId, NewDefault, Outcome, Repo, Run, RunId};

use crate::ClusterState;

/// What a job or a run adds to a status. Ordered from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum StatusResult {
    Skipped,
    Succeeded,
    /// Skipped because no node has the job's labels, or passed without such a job that it needs.
    Unserved,
    Unfinished,
    /// Did not run because a job that it needs has not succeeded.
    Blocked,
    Cancelled,
    Lost,
    Failed,
}

impl StatusResult {
    /// Returns whether the result lets a pull request be merged.
    #[must_use]
    pub fn passes(self) -> bool {
        self <= Self::Unserved
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommitStatus {
    pub name: String,
    pub result: StatusResult,
    /// The run that has this result.
    pub run: RunId,
    /// The newest run that has a status of this name.
    pub newest: RunId,
}

/// Results replace each other only within one work.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Work<'a> {
    path: &'a str,
    event: &'static str,
    git_ref: &'a str,
    /// What tells two events of one kind apart, such as the inputs of a dispatch.
    request: String,
    /// The key of the job that the status is about. None for the whole run.
    job: Option<&'a str>,
}

/// A run of one work, with its jobs by key.
struct Contender<'a> {
    id: RunId,
    run: &'a Run,
    jobs: BTreeMap<&'a str, (JobId, &'a Job)>,
    has_bad_job: bool,
}

const NAME_PREFIX: &str = "troupe / ";

/// Returns the name of a run's status, or of that of its job with this key. It depends on no other run.
#[must_use]
pub fn status_name(repo: &Repo, run: &Run, job: Option<&str>) -> String {
    let workflow = if run.name.is_empty() { &run.path } else { &run.name };
    name_with_workflow(repo, run, workflow, job)
}

fn name_with_workflow(repo: &Repo, run: &Run, workflow: &str, job: Option<&str>) -> String {
    let subject = job.map_or_else(|| workflow.to_owned(), |key| format!("{workflow} / {key}"));
    match run.event.kind {
        EventKind::Push => format!("{NAME_PREFIX}{subject}"),
        // A forge has one list of required statuses for both pull requests and the merge queue.
        EventKind::MergeGroup if job.is_some() || repo.checks.shares_status_names => {
            format!("{NAME_PREFIX}{subject} ({})", EventKind::PullRequest.as_str())
        }
        other => format!("{NAME_PREFIX}{subject} ({})", other.as_str()),
    }
}

fn is_bad(job: &Job) -> bool {
    job.result().is_some_and(|outcome| !matches!(outcome, Outcome::Succeeded | Outcome::Skipped))
}

impl Contender<'_> {
    /// Returns whether the run has done anything, or may still do so.
    fn is_active(&self) -> bool {
        self.run.error.is_none() && self.run.outcome != Some(Outcome::Skipped)
    }
}

impl ClusterState {
    /// Returns what the forge must show under the name of a run's status, or of that of its job with this index. Returns
    /// None if the run reports on no commit. Cost: O(jobs of the commit's runs).
    #[must_use]
    pub fn commit_status(&self, id: RunId, job: Option<u16>) -> Option<CommitStatus> {
        let siblings = Vec::from_iter(self.runs_of_same_commit(self.runs.get(&id)?));
        if is_lifted(Rule::SameWork) {
            self.own_status(id, job)
        } else {
            self.status_among(&siblings, id, job)
        }
    }

    /// Like [`Self::commit_status`], as if the commit had no other run.
    #[must_use]
    pub fn own_status(&self, id: RunId, job: Option<u16>) -> Option<CommitStatus> {
        let own = self.runs_of_same_commit(self.runs.get(&id)?).filter(|(other, _)| *other == id);
        self.status_among(&Vec::from_iter(own), id, job)
    }

    /// Returns the further status that a workflow has under its path, if the same event has started another workflow of its
    /// name. Only editions before 0.4 have it, and their branches may require it.
    #[must_use]
    pub fn path_status(&self, id: RunId, job: Option<u16>) -> Option<CommitStatus> {
        let run = self.runs.get(&id).filter(|run| !run.name.is_empty())?;
        let repo =
            self.repos.get(&run.repo?).filter(|repo| !repo.edition().has(NewDefault::OneStatusPerName))?;
        let (of_file, others): (Vec<_>, Vec<_>) =
            self.runs_of_same_commit(run).partition(|(_, other)| other.path == run.path);
        others.iter().find(|(_, other)| other.name == run.name && other.delivery == run.delivery)?;
        let key = job.and_then(|index| self.jobs.get(&JobId { run: id, index })).map(|job| &*job.key);
        let name = name_with_workflow(repo, run, &run.path, key);
        Some(CommitStatus { name, ..self.status_among(&of_file, id, job)? })
    }

    fn status_among(&self, siblings: &[(RunId, &Run)], id: RunId, job: Option<u16>) -> Option<CommitStatus> {
        let run = self.runs.get(&id)?;
        let repo = self.repos.get(&run.repo?)?;
        let job = job.map(|index| self.jobs.get(&JobId { run: id, index }).ok_or(())).transpose().ok()?;
        let name = status_name(repo, run, job.map(|job| &*job.key));

        let mut works = BTreeMap::<Work<'_>, Vec<(RunId, &Run)>>::new();
        for (id, run) in siblings {
            for job in self.subjects_named(repo, *id, run, &name) {
                works.entry(self.work_of(run, job)).or_default();
            }
        }
        // A run without the job still counts: it may have failed before it had any.
        let jobs = BTreeSet::from_iter(works.keys().map(|work| work.job));
        for (id, run) in siblings {
            for job in &jobs {
                works.entry(self.work_of(run, *job)).and_modify(|runs| runs.push((*id, run)));
            }
        }
        let named =
            siblings.iter().filter(|(id, run)| !self.subjects_named(repo, *id, run, &name).is_empty());
        let (newest, _) = named.max_by_key(|(_, run)| run.number)?;
        let results = works.iter().flat_map(|(work, runs)| self.results_of_work(work, runs, siblings));
        let number = |id: &RunId| self.runs.get(id).map(|run| run.number);
        let (result, run) = results
            .max_by_key(|(result, id)| (*result, number(id)))
            .unwrap_or((StatusResult::Skipped, *newest));
        Some(CommitStatus { name, result, run, newest: *newest })
    }

    fn work_of<'a>(&self, run: &'a Run, job: Option<&'a str>) -> Work<'a> {
        let event = &*run.event;
        let field = |path: &str| {
            let payload = serde_json::from_str::<serde_json::Value>(&event.payload).unwrap_or_default();
            payload.pointer(path).map(ToString::to_string).unwrap_or_default()
        };
        let request = match event.kind {
            EventKind::WorkflowDispatch => field("/inputs"),
            EventKind::RepositoryDispatch => field("/action"),
            EventKind::Schedule => field("/schedule"),
            // The title is the environment.
            EventKind::Deployment | EventKind::DeploymentStatus => event.title.clone(),
            // The title is the name of the workflow that the run follows. Once that run is forgotten, its ref is unknown.
            EventKind::WorkflowRun => {
                let cause = event
                    .cause
                    .map(|id| self.runs.get(&id).map_or(id.to_string(), |run| run.event.git_ref.clone()));
                format!("{} {}", event.title, cause.unwrap_or_default())
            }
            _ => String::new(),
        };
        Work { path: &run.path, event: event.kind.as_str(), git_ref: &event.git_ref, request, job }
    }

    /// Returns those of a run's statuses that have this name: None for the run's own, and the keys of jobs. Some forges
    /// ignore the case of names.
    fn subjects_named<'a>(&'a self, repo: &Repo, id: RunId, run: &Run, name: &str) -> Vec<Option<&'a str>> {
        let name = name.to_lowercase();
        let has_name = |job: Option<&str>| status_name(repo, run, job).to_lowercase() == name;
        let workflow = if run.name.is_empty() { &run.path } else { &run.name };
        let may_name_job = name.starts_with(&format!("{NAME_PREFIX}{workflow} / ").to_lowercase());
        let keys = may_name_job.then(|| self.jobs_of(id)).into_iter().flatten().map(|(_, job)| &*job.key);
        let likely = keys.filter(|key| !key.is_ascii() || contains_ignoring_case(&name, key));
        [None].into_iter().chain(likely.map(Some)).filter(|job| has_name(*job)).collect()
    }

    /// Returns the results of a work that nothing has replaced, each with its run.
    fn results_of_work(
        &self,
        work: &Work<'_>,
        runs: &[(RunId, &Run)],
        siblings: &[(RunId, &Run)],
    ) -> Vec<(StatusResult, RunId)> {
        // A pull request that cannot be merged has no result, whichever workflow has found that out.
        let conflicts =
            siblings.iter().filter(|(_, run)| run.event.has_conflict() && run.event.git_ref == work.git_ref);
        let is_of_pull_request = runs.iter().any(|(_, run)| run.event.kind.builds_pull_request());
        let contenders = self.newest_first(runs.iter().chain(conflicts.filter(|_| is_of_pull_request)));

        let mut since_last_work = contenders.iter().take_while(|one| !one.is_active());
        if let Some(broken) = since_last_work.find(|one| one.run.error.is_some()) {
            return vec![(StatusResult::Failed, broken.id)];
        }
        let mut keys = BTreeSet::new();
        for one in &contenders {
            let within =
                |id: &JobId| work.job.is_none_or(|key| self.enclosing_keys(*id).any(|own| own == key));
            keys.extend(one.jobs.iter().filter(|(_, (id, _))| within(id)).map(|(key, _)| *key));
        }
        let results = keys.into_iter().filter_map(|key| {
            let (result, one) = self.result_of_key(&contenders, key)?;
            // A job that sums up others is often the only required status, so it must show what is missing.
            let is_incomplete = one.jobs.get(key).is_some_and(|(id, _)| self.needs_unserved_job(*id));
            Some((if is_incomplete { result.max(StatusResult::Unserved) } else { result }, one))
        });
        // Nothing is final while the run or the group that the status describes is open.
        let is_open = |one: &Contender<'_>| match work.job.and_then(|key| one.jobs.get(key)) {
            Some((_, job)) => job.outcome().is_none(),
            None => one.run.outcome.is_none(),
        };
        results
            .map(|(result, one)| (if is_open(one) { StatusResult::Unfinished } else { result }, one.id))
            .collect()
    }

    /// Orders by the code that was built first, so that a rerun of an older merge does not replace the result of a newer one.
    fn newest_first<'a>(
        &'a self,
        runs: impl Iterator<Item = &'a (RunId, &'a Run)> + Clone,
    ) -> Vec<Contender<'a>> {
        let mut last_built = BTreeMap::new();
        for (_, run) in runs.clone().filter(|(_, run)| run.rerun_of.is_none()) {
            let last = last_built.entry(run.event.ref_and_commit().1).or_insert(0);
            *last = run.number.max(*last);
        }
        let mut all = Vec::from_iter(runs.map(|&(id, run)| {
            let jobs = BTreeMap::from_iter(self.jobs_of(id).map(|(id, job)| (&*job.key, (id, job))));
            let has_bad_job = jobs.values().any(|(_, job)| is_bad(job));
            Contender { id, run, jobs, has_bad_job }
        }));
        all.sort_by_key(|one| {
            Reverse((last_built.get(one.run.event.ref_and_commit().1).copied(), one.run.number))
        });
        all
    }

    /// Returns the result that stands for one job. Returns None for a group, whose members have results of their own, and
    /// for a member that its matrix no longer has.
    fn result_of_key<'a, 'b>(
        &self,
        contenders: &'b [Contender<'a>],
        key: &str,
    ) -> Option<(StatusResult, &'b Contender<'a>)> {
        let all =
            contenders.iter().enumerate().filter_map(|(place, one)| Some((place, one, *one.jobs.get(key)?)));
        // A reused result is no news. It counts only once the run that made it is gone.
        let (own, reused): (Vec<_>, Vec<_>) = all.partition(|(_, _, (id, _))| !self.reused.contains(id));
        let mut skipped = None;
        for (place, one, (id, job)) in own.into_iter().chain(reused) {
            let is_rerun = |newer: &&Contender<'_>| {
                newer.run.rerun_of.is_some() && newer.run.delivery == one.run.delivery
            };
            if contenders[..place]
                .iter()
                .filter(is_rerun)
                .any(|rerun| self.has_dropped_member(rerun, id, key))
            {
                break;
            }
            let follows_bad_job = || one.has_bad_job && !self.bad_needs(id).is_empty();
            let is_cause_mended = || {
                let has_succeeded = |key: &str| {
                    let mut newer = contenders[..place].iter().filter_map(|newer| newer.jobs.get(key));
                    newer.any(|(_, job)| job.result() == Some(Outcome::Succeeded))
                };
                let first_causes =
                    self.bad_needs(id).into_iter().filter(|need| self.bad_needs(*need).is_empty());
                follows_bad_job()
                    && first_causes
                        .filter_map(|need| self.jobs.get(&need))
                        .all(|need| has_succeeded(&need.key))
            };
            match self.result_of_job(id, job, follows_bad_job) {
                None => break,
                Some(result @ (StatusResult::Skipped | StatusResult::Unserved)) => {
                    skipped.get_or_insert((result, one));
                }
                // The result only followed from that of another job, which has succeeded since.
                Some(result) if !result.passes() && skipped.is_some() && is_cause_mended() => {}
                Some(result) => return Some((result, one)),
            }
        }
        skipped
    }

    /// Returns None for a group that has opened.
    fn result_of_job(
        &self,
        id: JobId,
        job: &Job,
        follows_bad_job: impl Fn() -> bool,
    ) -> Option<StatusResult> {
        let enclosing = || self.job_and_enclosing_groups(id).filter_map(|id| self.jobs.get(&id));
        if enclosing().any(|job| job.condition == Condition::Never) {
            return Some(StatusResult::Skipped);
        }
        Some(match job.outcome() {
            Some(Outcome::Skipped) if self.unserved_jobs.contains(&id) => StatusResult::Unserved,
            Some(Outcome::Skipped) if follows_bad_job() => StatusResult::Blocked,
            Some(Outcome::Skipped) => StatusResult::Skipped,
            _ if matches!(job.form, JobForm::Group { .. }) && self.has_member_like(id, job) => return None,
            None => StatusResult::Unfinished,
            Some(Outcome::Succeeded) => StatusResult::Succeeded,
            Some(outcome) if outcome.is_failure() && enclosing().any(|job| job.may_fail) => {
                StatusResult::Succeeded
            }
            Some(Outcome::Cancelled) => StatusResult::Cancelled,
            Some(Outcome::Lost) => StatusResult::Lost,
            Some(Outcome::Failed | Outcome::TimedOut) => StatusResult::Failed,
        })
    }

    fn needs_unserved_job(&self, id: JobId) -> bool {
        let mut enclosing = self.job_and_enclosing_groups(id).filter_map(|id| self.jobs.get(&id));
        if self.count_unserved_jobs(id.run) == 0 || enclosing.any(|job| job.condition == Condition::Never) {
            return false;
        }
        let needed = self.needed_jobs(id);
        let mut with_groups = self.unserved_jobs_of(id.run).flat_map(|id| self.job_and_enclosing_groups(id));
        with_groups.any(|id| needed.contains(&id))
    }

    fn unserved_jobs_of(&self, run: RunId) -> impl Iterator<Item = JobId> {
        self.unserved_jobs.range(JobId { run, index: 0 }..=JobId { run, index: u16::MAX }).map(|(id, ())| *id)
    }

    /// Returns whether a member accounts for the group's outcome. None does if the group failed before it opened.
    fn has_member_like(&self, id: JobId, group: &Job) -> bool {
        self.members(id.run, id.index).any(|(_, member)| member.result() == group.outcome())
    }

    /// Returns the jobs that this one has waited for, and that have not succeeded.
    fn bad_needs(&self, id: JobId) -> Vec<JobId> {
        let is_bad_id = |id: &JobId| self.jobs.get(id).is_some_and(is_bad);
        // The members of a group that fails before it opens are skipped.
        let is_skipped = self.jobs.get(&id).is_some_and(|job| job.outcome() == Some(Outcome::Skipped));
        let has_failed_unopened = |group: &JobId| {
            is_skipped
                && self.jobs.get(group).is_some_and(|job| is_bad(job) && !self.has_member_like(*group, job))
        };
        let groups = self.job_and_enclosing_groups(id).skip(1).filter(has_failed_unopened);
        self.needed_jobs(id).into_iter().filter(is_bad_id).chain(groups).collect()
    }

    /// Returns whether a rerun has computed a matrix again, and that matrix lacks the member `old`.
    fn has_dropped_member(&self, rerun: &Contender<'_>, old: JobId, key: &str) -> bool {
        let mut groups = self.enclosing_keys(old).skip(1).filter_map(|key| rerun.jobs.get(key));
        let has_opened =
            |job: &Job| matches!(job.form, JobForm::Group { .. }) && job.outcome() != Some(Outcome::Skipped);
        !rerun.jobs.contains_key(key) && groups.next().is_some_and(|(_, group)| has_opened(group))
    }

    /// Returns the job's key, and then those of its groups.
    fn enclosing_keys(&self, id: JobId) -> impl Iterator<Item = &str> {
        self.job_and_enclosing_groups(id).filter_map(|id| Some(&*self.jobs.get(&id)?.key))
    }

    /// Returns the job of another run that has the same key, and so the same status.
    #[must_use]
    pub fn same_job_in(&self, run: RunId, job: JobId) -> Option<JobId> {
        let key = &self.jobs.get(&job)?.key;
        self.jobs_of(run).find(|(_, other)| other.key == *key).map(|(id, _)| id)
    }

    /// Counts the jobs of a run that were skipped because no node has their labels.
    #[must_use]
    pub fn count_unserved_jobs(&self, run: RunId) -> usize {
        self.unserved_jobs_of(run).count()
    }
}

fn contains_ignoring_case(text: &str, part: &str) -> bool {
    part.is_empty()
        || text.as_bytes().windows(part.len()).any(|window| window.eq_ignore_ascii_case(part.as_bytes()))
}
