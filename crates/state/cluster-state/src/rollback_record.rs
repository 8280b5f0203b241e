//! Reads the checkouts, inputs and matrix values that a rollback must repeat (docs/adr/0103).

use std::collections::{BTreeMap, BTreeSet};

use domain::{
    JobForm, JobId, JobRecord, Material, MaterialKind, NewJob, Outcome, RecordedDecision, RecordedMember,
    Refusal, RunId, invalid,
};
use serde_json::{Value, json};

use crate::{ClusterState, RerunAction};

impl ClusterState {
    /// Returns what a job's last attempt has checked out.
    pub fn checkouts(&self, id: JobId) -> impl Iterator<Item = &Material> {
        self.materials_of_job(id).into_iter().flat_map(|all| all.of_kind(MaterialKind::Source))
    }

    /// Returns the records of `jobs`, and of the groups around those of `deploying` that have succeeded.
    pub(crate) fn job_records(&self, jobs: &[JobId], deploying: &[JobId]) -> Vec<JobRecord> {
        let has_succeeded =
            |id: JobId| self.jobs.get(&id).is_some_and(|job| job.outcome() == Some(Outcome::Succeeded));
        let succeeded = deploying.iter().copied().filter(|id| has_succeeded(*id));
        let deployed = BTreeSet::from_iter(succeeded.flat_map(|id| self.job_and_enclosing_groups(id)));

        let record = |&id: &JobId| {
            Some(JobRecord {
                key: self.jobs.get(&id)?.key.to_string(),
                has_deployed: deployed.contains(&id),
                is_complete: has_succeeded(id) && self.materials_of_job(id).is_some(),
                checkouts: self.checkouts(id).cloned().collect(),
                artifacts: self.downloaded_artifacts(id).cloned().collect(),
                outputs: self.outputs.get(&id).map(|outputs| outputs.to_vec()).unwrap_or_default(),
            })
        };
        BTreeSet::from_iter(jobs.iter().chain(&deployed)).into_iter().filter_map(record).collect()
    }

    /// Returns a name under which a job has got two commits. The record does not say which step got which.
    pub(crate) fn ambiguous_checkout(&self, id: JobId) -> Option<&str> {
        let mut commits = BTreeMap::new();
        let has_moved =
            |one: &&Material| *commits.entry(one.name.clone()).or_insert(one.digest.clone()) != one.digest;
        self.checkouts(id).find(has_moved).map(|one| one.name.as_str())
    }

    /// Returns what the jobs around `deploying` were decided to be, as far as `actions` have them decided again.
    pub(crate) fn recorded_decisions(
        &self,
        run: RunId,
        actions: &[RerunAction],
        deploying: impl Iterator<Item = JobId>,
    ) -> Vec<RecordedDecision> {
        let mut members = BTreeMap::new();
        for group in deploying.flat_map(|id| self.job_and_enclosing_groups(id).skip(1)) {
            let action = actions.get(usize::from(group.index));
            if matches!(action, Some(RerunAction::Fresh | RerunAction::Dropped))
                && self.once_undecided.contains(&group)
            {
                members.insert(group, Vec::new());
            }
        }

        for (id, job) in self.jobs_of(run) {
            // A member that was undecided itself counts as it was then.
            let contexts = match self.once_undecided.get(&id) {
                Some((_, contexts)) => Some(contexts),
                None if matches!(job.form, JobForm::Group { .. }) => continue,
                None => self.contexts.get(&id),
            };
            let decided =
                self.job_and_enclosing_groups(id).skip(1).find(|group| self.once_undecided.contains(group));
            if let Some(list) = decided.and_then(|group| members.get_mut(&group)) {
                list.push(recorded_member(&job.key, contexts.map_or("", |text| text)));
            }
        }

        let mut decisions = Vec::new();
        for (group, mut members) in members {
            members.sort();
            decisions.extend(
                self.jobs.get(&group).map(|job| RecordedDecision { key: job.key.to_string(), members }),
            );
        }
        decisions
    }

    /// Fails if a rollback's job would become other jobs than in its deployment. A decision reads today's variables,
    /// and the new outputs of jobs that have run again. The first of `jobs` stands for the job itself.
    pub fn check_rollback_decision(&self, id: JobId, jobs: &[NewJob]) -> Result<(), Refusal> {
        let Some((rollback, job)) = self.rollback_of(id.run).zip(self.jobs.get(&id)) else { return Ok(()) };
        let Some(recorded) = rollback.decisions.iter().find(|one| *one.key == *job.key) else {
            return Ok(());
        };

        let members = jobs.iter().skip(1).filter(|job| !matches!(job.form, JobForm::Group { .. }));
        let members = Vec::from_iter(members.map(|job| recorded_member(&job.key, &job.contexts)));
        if let Some(new) = members.iter().find(|one| recorded.members.binary_search(one).is_err()) {
            let why = format!(
                "the deployment did not have the job {:?} with these inputs and matrix values",
                new.key
            );
            return Err(invalid("rollback", why));
        }
        match recorded.members.iter().find(|one| !members.contains(one)) {
            Some(lost) => {
                Err(invalid("rollback", format!("it would lack the deployment's job {:?}", lost.key)))
            }
            None => Ok(()),
        }
    }
}

fn recorded_member(key: &str, contexts: &str) -> RecordedMember {
    let contexts: Value = serde_json::from_str(contexts).unwrap_or_default();
    RecordedMember {
        key: key.to_owned(),
        values: json!([contexts["inputs"], contexts["matrix"]]).to_string(),
    }
}
