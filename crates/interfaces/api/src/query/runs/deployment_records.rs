//! Reads what a deployment has recorded, and compares it with other deployments and with the present.

use std::collections::{BTreeMap, BTreeSet};

use cluster_state::RerunScope;
use domain::{Job, JobId, Material, MaterialKind, Run, RunId};
use job_context::contexts::needs::job_variables;
use sha2::{Digest, Sha256};

use super::RunQueries;
use crate::dto::{CheckoutView, DeploymentRecord, dispatch_inputs};

impl RunQueries {
    /// Returns what a job has deployed. Of a job that has not ended, only a rollback knows the checkouts.
    pub fn deployment_record(&self, id: JobId) -> DeploymentRecord {
        let Some((job, run)) = self.job(id).zip(self.run(id.run)) else { return DeploymentRecord::default() };
        let (checkouts, has_artifacts) = self.checkouts_and_artifacts(id, job, run);
        let is_of_run = |one: &Material| is_own(one) && one.digest == run.event.ref_and_commit().1;
        let own_commits =
            BTreeSet::from_iter(checkouts.iter().filter(|one| is_own(one)).map(|one| &one.digest));
        let only_commit = own_commits.first().filter(|_| own_commits.len() == 1 && !has_artifacts);
        let other_commit = only_commit.filter(|_| !checkouts.iter().any(|one| is_of_run(one)));

        let mut inputs = dispatch_inputs(&run.event);
        inputs.extend(self.context_values(id, "inputs"));
        DeploymentRecord {
            full_name: self.full_job_name(id),
            build: self.state.github_run_number(id.run, run).unwrap_or(run.number),
            attempt: self.state.github_run_attempt(self.origin_of(id.run)),
            inputs,
            matrix: self.matrix_with_callers(id),
            checkouts: checkouts.iter().filter(|one| !is_of_run(one)).map(|one| checkout_view(one)).collect(),
            commit: other_commit.map(|commit| commit.to_string()),
        }
    }

    /// Returns a job's checkouts, and whether it has artifacts.
    fn checkouts_and_artifacts<'a>(
        &'a self,
        id: JobId,
        job: &Job,
        run: &'a Run,
    ) -> (Vec<&'a Material>, bool) {
        match run.rollback.as_deref().filter(|_| job.outcome().is_none()) {
            Some(rollback) => (
                rollback.record_of(&job.key).into_iter().flat_map(|own| &own.checkouts).collect(),
                !rollback.own_artifacts.is_empty() || !rollback.foreign_artifacts.is_empty(),
            ),
            None => {
                (self.state.checkouts(id).collect(), self.state.downloaded_artifacts(id).next().is_some())
            }
        }
    }

    /// Returns a job's display name after those of the jobs that call its workflow.
    pub fn full_job_name(&self, id: JobId) -> String {
        let Some(own) = self.job(id) else { return String::new() };
        let is_caller =
            |job: &&Job| own.key.strip_prefix(&*job.key).is_some_and(|rest| rest.starts_with('/'));
        let callers = self.state.job_and_enclosing_groups(id).filter_map(|id| self.job(id)).filter(is_caller);

        let jobs = std::iter::once(own).chain(callers);
        let mut names =
            Vec::from_iter(jobs.map(|job| if job.name.trim().is_empty() { &*job.key } else { &*job.name }));
        names.reverse();
        names.join(" / ")
    }

    /// A caller's value gets a longer key, if a job inside has another value under the same one.
    pub(super) fn matrix_with_callers(&self, id: JobId) -> BTreeMap<String, String> {
        let mut all = self.matrix_values(id);
        for group in self.state.job_and_enclosing_groups(id).skip(1) {
            for (mut key, value) in self.context_values(group, "caller_matrix") {
                while all.get(&key).is_some_and(|other| *other != value) {
                    key.insert_str(0, "caller.");
                }
                all.insert(key, value);
            }
        }
        all
    }

    /// Returns the run that a rollback repeats, and any other run itself.
    pub(super) fn origin_of(&self, run: RunId) -> RunId {
        self.state.rollback_of(run).map_or(run, |rollback| rollback.to.run)
    }

    /// Returns whether a job deploys just what its counterpart in another run does. That needs the same first run, so
    /// two deployments of one commit are two. The jobs of one run are parts of one deployment.
    pub(super) fn is_repeated_in(&self, id: JobId, run: RunId) -> bool {
        if id.run == run {
            return true;
        }
        if self.first_run_id(id.run) != self.first_run_id(run) {
            return false;
        }

        let key = self.job(id).map(|job| &job.key);
        let Some((other, _)) = self.jobs_of(run).find(|(_, job)| Some(&job.key) == key) else { return false };
        let record = |id: JobId| {
            let used = self.state.checkouts(id).chain(self.state.downloaded_artifacts(id));
            let used = BTreeSet::from_iter(used.map(|one| (one.kind, &one.name, &one.digest)));
            (used, self.needed_outputs(id), self.context_values(id, "inputs"))
        };
        record(id) == record(other)
    }

    /// Returns whether running a job again would be a rollback, also without asking for one.
    pub(crate) fn reruns_as_rollback(&self, id: JobId) -> bool {
        self.state.rollback_of(id.run).is_some()
            || self.state.implied_rollback(id.run, RerunScope::Job(id.index)).is_some()
    }

    /// Returns the refs that a job has checked out, and that a rerun would look up again.
    pub(crate) fn checked_out_refs(&self, id: JobId) -> BTreeSet<String> {
        let named = self.state.checkouts(id).filter(|one| one.name != Material::OWN_REPOSITORY);
        let name = |one: &Material| {
            if is_own(one) { one.repository_and_ref().1.to_owned() } else { one.name.clone() }
        };
        named.filter(|one| !one.resolved_ref().is_empty()).map(name).collect()
    }

    /// Returns the names of the variables that a job has read, and that have another value today or none.
    pub(crate) fn changed_variables(&self, id: JobId) -> Vec<String> {
        let Some(used) = self.job(id).and_then(|job| self.state.materials(job.attempt_id(id))) else {
            return Vec::new();
        };
        let today = BTreeMap::from_iter(job_variables(&self.state, id));
        let has_changed = |one: &&Material| {
            today.get(&one.name).is_none_or(|value| hex::encode(Sha256::digest(value)) != one.digest)
        };
        used.of_kind(MaterialKind::Variable).filter(has_changed).map(|one| one.name.clone()).collect()
    }
}

fn is_own(source: &Material) -> bool {
    source.repository_and_ref().0 == Material::OWN_REPOSITORY
}

fn checkout_view(source: &Material) -> CheckoutView {
    let (repository, git_ref) = source.repository_and_ref();
    CheckoutView {
        repository: (!is_own(source)).then(|| repository.to_owned()),
        git_ref: git_ref.to_owned(),
        commit: source.digest.clone(),
    }
}
