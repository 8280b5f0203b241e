//! Finds runs by their numbers, the runs that belong together, and facts about their jobs.

use std::sync::Arc;

use domain::{
    AttemptId, Capability, Event, Job, JobDefinition, JobId, JobSpec, JobState, MappedLabels, NewJob,
    Outcome, Refusal, RepoId, Run, RunId, RunKey, Sizing, Timestamp, limits, not_found, shared_list,
    shared_str, wrong_state,
};
use serde::de::DeserializeOwned;

use crate::{ClusterState, JobView, RerunScope};

impl ClusterState {
    /// Returns a run, its reruns and the run that they repeat, and the side runs of all these. They print the same.
    #[must_use]
    pub fn runs_deleted_with(&self, id: RunId) -> Vec<RunId> {
        // Reruns of ad hoc runs, and of runs from before release 0.3, have no family.
        let repeated = |id: &RunId| self.runs.get(id)?.rerun_of.filter(|of| self.runs.contains(of));
        let first = std::iter::successors(Some(id), repeated).last().unwrap_or(id);
        let mut runs = Vec::from_iter(self.run_family(first).into_iter().map(|(run, _)| run));
        for (later, run) in self.runs.range(first..) {
            if run.rerun_of.is_some_and(|of| runs.contains(&of)) && !runs.contains(later) {
                runs.push(*later);
            }
        }
        runs.extend(Some(id).filter(|id| !runs.contains(id)));
        let side_runs = Vec::from_iter(self.side_runs_of(|job| runs.contains(&job.run)));
        runs.extend(side_runs);
        runs
    }

    /// Returns whether a run has not ended, but can no longer succeed.
    #[must_use]
    pub fn is_failing(&self, id: RunId) -> bool {
        self.runs.get(&id).is_some_and(|run| run.outcome.is_none()) && !self.can_still_succeed(id)
    }

    pub fn attempts_of_run(&self, run: RunId) -> impl Iterator<Item = AttemptId> {
        self.jobs_of(run).flat_map(|(job, _)| self.attempts_of(job)).map(|(id, _)| *id)
    }

    pub fn side_runs_of(&self, is_repeated: impl Fn(JobId) -> bool) -> impl Iterator<Item = RunId> {
        let builders = self.snapshot_builders.iter().map(|(run, job)| (*run, *job));
        let rebuilds = self.rebuild_origins.iter().map(|(run, attempt)| (*run, attempt.job));
        builders.chain(rebuilds).filter(move |(_, job)| is_repeated(*job)).map(|(run, _)| run)
    }

    /// Returns the runs of a run's family that are still kept, oldest first. Cost: O(reruns).
    #[must_use]
    pub fn run_family(&self, id: RunId) -> Vec<(RunId, &Run)> {
        let first = self.first_run_id(id);
        let reruns = self.first_runs.iter().filter(|(_, other)| other.id == first).map(|(id, _)| *id);
        let mut all = Vec::from_iter(reruns.chain([first]).filter_map(|id| Some((id, self.runs.get(&id)?))));
        // Ids come from the clocks of different nodes.
        all.sort_by_key(|(_, run)| run.number);
        all
    }

    /// Moves a partial rerun to the newest run of the family, so that the results of several add up. Rollbacks stand
    /// apart.
    pub fn on_newest_run(&self, of: RunId, scope: RerunScope) -> Result<(RunId, RerunScope), Refusal> {
        if self.rollback_of(of).is_some() {
            return Ok((of, scope));
        }
        let newest = self.run_attempts(of).pop();
        let Some((id, run)) =
            newest.filter(|(id, _)| *id != of && self.release.has(Capability::RerunFamilies))
        else {
            return Ok((of, scope));
        };
        if run.outcome.is_none() {
            let state = format!("being run again as {id} (wait for its end, or cancel it)");
            return Err(wrong_state(format!("run {of}"), state, "another partial rerun"));
        }
        let RerunScope::Job(index) = scope else { return Ok((id, scope)) };
        let job = JobId { run: of, index };
        let key = &self.jobs.get(&job).ok_or_else(|| not_found("job", job))?.key;
        // A matrix that was decided again may have other members, or another order.
        match self.jobs_of(id).find(|(_, other)| other.key == *key) {
            Some((same, _)) => Ok((id, RerunScope::Job(same.index))),
            None => {
                let state = format!("not a part of the newest rerun, {id}");
                Err(wrong_state(format!("job {key:?}"), state, "running it again alone"))
            }
        }
    }

    /// Returns the `github.run_number` that the workflow's next run will get.
    #[must_use]
    pub fn next_workflow_run_number(&self, repo: RepoId, path: &str) -> u64 {
        let last = |path| self.workflow_runs.get(&(repo, shared_str(path))).copied();
        last(path).or_else(|| last("")).unwrap_or(0) + 1
    }

    /// Builds a new job's record. Maps its labels, adds the repository's, and takes the size from the policy if the job
    /// requests none.
    pub fn new_job_record(&self, new: &NewJob, repo: Option<RepoId>) -> Job {
        let environment = new.environment.as_deref().map(|name| self.meant_environment(repo, name));
        let repo = repo.and_then(|repo| self.repos.get(&repo));
        let MappedLabels { labels, size, mapping } = self.map_labels(&new.labels, repo);
        let (resources, sizing) = match *new.is_unsized {
            true => self.size_of_unsized_job(&size, repo),
            false => (new.resources, Sizing::default()),
        };
        let kind = JobDefinition {
            key: shared_str(&new.key),
            name: shared_str(&new.name),
            group: new.group,
            form: new.form,
            may_fail: new.may_fail,
            concurrency: new.concurrency.clone().map(Arc::new),
            priority: new.priority,
            condition: new.condition,
            survives_cancel: new.survives_cancel,
            retry: new.retry,
            spread: new.spread,
            environment,
            labels,
            requirements: new.requirements.clone(),
            image: new.image.clone(),
            resources,
            sizing: sizing.into(),
            closed_pools: self.policy().closed_pools(repo.map(|repo| &repo.name)).into(),
            needs: shared_list(&new.needs),
            is_of_fork: false.into(),
            needed_release: None.into(),
            network: new.network.clone(),
            needs_network_guard: false.into(),
            effects: new.effects,
            has_empty_environment: new.has_empty_environment,
            mapping: mapping.map(Arc::new).into(),
            is_hidden: false.into(),
        };
        let before = new.needs.len() as u16 + u16::from(new.group.is_some());
        // A millisecond for each second orders the jobs of one run, and hardly lets them overtake those of another.
        let path = u64::from(*new.path_seconds);
        let waits_since = Timestamp(if path == 0 { 0 } else { self.now.0.saturating_sub(path) }).into();
        Job { state: JobState::Waiting(before), waits_since, ..Job::new(kind) }
    }

    /// Returns the first failed test of an attempt.
    #[must_use]
    pub fn failed_test(&self, id: AttemptId) -> Option<&str> {
        Some(self.attempts.get(&id)?.test_summary()?.first_failed.as_str()).filter(|name| !name.is_empty())
    }

    /// Returns whether no step had a secret until the attempt had failed. Only then may a line of its log leave the
    /// cluster, because masks know only some of the forms that a secret can take.
    #[must_use]
    pub fn has_failed_without_secrets(&self, attempt: &domain::Attempt) -> bool {
        let failed = attempt.steps.iter().filter(|step| step.outcome.is_some_and(Outcome::is_failure));
        // The messages of tests can come from any step, so only other failures can precede the mark.
        let is_of_step = attempt.test_summary().is_none_or(|tests| tests.first_failed.is_empty());
        let end = failed.map(|step| step.finished_at).max().filter(|_| is_of_step);
        self.had_no_secret_until(attempt, end)
    }

    /// Returns whether no step of the attempt had a secret until `end`. None stands for the whole attempt.
    #[must_use]
    pub fn had_no_secret_until(&self, attempt: &domain::Attempt, end: Option<domain::Timestamp>) -> bool {
        use domain::MarkCause::{Environment, Group, Words};

        let is_credential = |one: &domain::Material| one.kind == domain::MaterialKind::Credential;
        let materials = attempt.details.as_ref().map(|details| &details.materials);
        let may_have_secrets =
            materials.is_none_or(|all| all.is_incomplete || all.list.iter().any(is_credential));
        let Some(mark) = attempt.mark.as_deref() else {
            return !may_have_secrets || self.release.has(domain::Capability::Marks);
        };

        !may_have_secrets && matches!(mark.cause, Environment | Group | Words)
            || end.is_some_and(|end| end <= mark.at)
    }

    /// Returns the first failed test of the earliest job that has failed the run and names one.
    #[must_use]
    pub fn first_failed_test(&self, run: RunId) -> Option<&str> {
        let failed = self.jobs_of(run).filter(|(_, job)| job.result().is_some_and(Outcome::is_failure));
        let with_test =
            |(id, job): (JobId, &Job)| Some((job.finished_at, self.failed_test(job.attempt_id(id))?));
        failed.filter_map(with_test).min_by_key(|(at, _)| *at).map(|(_, name)| name)
    }
}

impl JobView {
    /// Decodes a job's specification. `T` must match the job's [`domain::JobForm`]. Returns None if the state has
    /// no specification for the job.
    pub fn job_spec<T: DeserializeOwned>(&self, job: JobId) -> Result<Option<T>, codec::Error> {
        self.specs().get(&job).map(|spec| codec::decode(&spec.0, limits::MAX_SPEC_BYTES)).transpose()
    }

    /// Returns whether a job uses its environment without deploying to it.
    #[must_use]
    pub fn skips_deployment(&self, job: JobId) -> bool {
        self.job_spec::<JobSpec>(job).ok().flatten().is_some_and(|spec| *spec.skips_deployment)
    }

    /// Returns whether a job's attempt must stop, because the job was cancelled or preempted.
    #[must_use]
    pub fn must_stop(&self, id: JobId) -> bool {
        self.preempted().contains(&id) || self.jobs().get(&id).is_some_and(|job| job.cancel_requested)
    }

    /// Returns whether a run was cancelled by force, so that its jobs must not stay to clean up.
    #[must_use]
    pub fn is_cancel_forced(&self, id: RunId) -> bool {
        self.runs().get(&id).is_some_and(|run| *run.is_cancel_forced)
    }

    /// Returns the git pack with a trial's changes, if the event is a trial and its pack is still kept.
    #[must_use]
    pub fn trial_pack(&self, event: &Event) -> Option<&[u8]> {
        self.trial_packs().get(&event.trial.as_ref()?.delivery).map(|pack| &**pack)
    }

    /// Resolves a run key to a run id. A numeric key resolves to the run's latest rerun, if there is one.
    #[must_use]
    pub fn find_run(&self, key: RunKey) -> Option<RunId> {
        let number = match key {
            RunKey::Id(id) => return Some(id),
            RunKey::Number(number) => number,
        };
        let reruns = self.first_runs().iter().filter(|(_, first)| first.id.numeric() == Some(number));
        let reruns = reruns.filter(|(id, _)| self.rollback_of(**id).is_none());
        let latest = reruns.max_by_key(|(_, first)| first.attempts).map(|(id, _)| *id);
        latest.or_else(|| self.find_by_numeric_id(number))
    }

    /// Finds the workflow run whose own id has this numeric form. Ignores reruns and ad hoc runs.
    pub fn find_by_numeric_id(&self, number: u64) -> Option<RunId> {
        let same = self
            .runs()
            .range(RunId::lowest_with_number(number)..)
            .take_while(|(id, _)| id.numeric() == Some(number));
        same.filter(|(_, run)| run.repo.is_some() && run.rerun_of.is_none()).map(|(id, _)| *id).next()
    }
}
