//! Compares what a rollback's job gets from other jobs with what it got in its deployment (docs/adr/0103).

use std::collections::BTreeSet;

use domain::{
    GroupSpec, Job, JobForm, JobId, JobRecord, JobSpec, LostArtifact, Material, SpecText, UnusableArtifact,
};

use crate::rollbacks::uploader;
use crate::{ClusterState, JobView};

impl JobView {
    /// Returns None unless the job is part of a rollback, and its deployment had it too.
    #[must_use]
    pub fn job_record(&self, id: JobId) -> Option<&JobRecord> {
        self.rollback_of(id.run)?.record_of(&self.jobs().get(&id)?.key)
    }

    /// Returns whether a rollback hides an artifact from a job, because the job did not download it then.
    #[must_use]
    pub fn is_unrecorded_download(&self, id: JobId, artifact: &Material) -> bool {
        let Some(record) = self.job_record(id).filter(|record| record.is_complete) else { return false };
        !self.may_be_new(id, record, artifact) && record.artifacts.iter().all(|one| one.name != artifact.name)
    }

    /// Fails if the job is part of a rollback, and its deployment did not have these files.
    pub fn check_download(&self, id: JobId, artifact: &Material) -> Result<(), UnusableArtifact> {
        let Some(rollback) = self.rollback_of(id.run) else { return Ok(()) };
        if self.is_unrecorded_download(id, artifact) {
            return Err(UnusableArtifact::NotRecorded(artifact.name.clone()));
        }

        if let Some(record) = self.job_record(id).filter(|record| !self.may_be_new(id, record, artifact)) {
            LostArtifact::find_replaced(&record.artifacts, artifact)?;
        }
        let all = rollback.own_artifacts.iter().chain(&rollback.foreign_artifacts);
        Ok(LostArtifact::find_replaced(all, artifact)?)
    }

    /// A job may read back its own upload, and a check may read what the rollback has made, such as a log.
    fn may_be_new(&self, id: JobId, record: &JobRecord, artifact: &Material) -> bool {
        let is_of_rollback = |by: JobId| self.rollback_of(by.run).is_some();
        uploader(artifact).is_some_and(|by| by == id || !record.has_deployed && is_of_rollback(by))
    }
}

impl ClusterState {
    /// Returns whether skipping a job would let a rollback succeed without a part of its deployment.
    #[must_use]
    pub fn must_deploy_again(&self, id: JobId) -> bool {
        self.job_record(id).is_some_and(|record| record.has_deployed) && self.can_still_succeed(id.run)
    }

    /// Names an output or artifact that a rollback's job has deployed, and that a repeated job has now made otherwise.
    #[must_use]
    pub fn changed_rollback_input(&self, id: JobId) -> Option<String> {
        let record = self.job_record(id).filter(|record| record.has_deployed)?;
        let job = self.jobs.get(&id).filter(|job| job.form == JobForm::Job)?;
        self.changed_output(id, job).or_else(|| self.changed_artifact(id, record))
    }

    fn changed_artifact(&self, id: JobId, record: &JobRecord) -> Option<String> {
        let needed = self.needed_jobs(id);
        let is_needed = |by: JobId| self.job_and_enclosing_groups(by).any(|one| needed.contains(&one));
        let has_changed = |new: &Material| {
            uploader(new).is_some_and(is_needed)
                && LostArtifact::find_replaced(&record.artifacts, new).is_err()
        };

        let changed = self.artifact_materials(id.run).into_iter().find(has_changed)?;
        Some(format!("the artifact {:?}", changed.name))
    }

    /// The needs of enclosing groups reach a job through its inputs, which its decision has compared. A matrix is the
    /// exception: its members read those needs themselves.
    fn changed_output(&self, id: JobId, job: &Job) -> Option<String> {
        let spec = self.job_spec::<JobSpec>(id).ok().flatten()?;
        let reads = BTreeSet::from_iter(spec.texts().into_iter().flat_map(paths_into_needs));
        let matrix = job.group.map(|index| JobId { index, ..id }).filter(|group| !self.is_call(*group));
        let of_matrix = matrix.and_then(|group| self.jobs.get(&group)).map_or(&[][..], |group| &group.needs);

        for (other, producer) in self.jobs_of(id.run).filter(|(other, _)| !self.reused.contains(other)) {
            let is_need = |one: &JobId| job.needs.contains(&one.index) || of_matrix.contains(&one.index);
            let Some(need) = self.job_and_enclosing_groups(other).find(is_need) else { continue };
            let need_key = self.jobs.get(&need)?.key.to_lowercase();
            // A called workflow gives the outputs of its jobs other names.
            let inside = self.job_and_enclosing_groups(other).take_while(|group| *group != need);
            let is_renamed = inside.chain([need]).any(|group| self.is_call(group));

            for name in self.changed_output_names(other) {
                let known_name = (!is_renamed).then(|| name.to_lowercase());
                if reads.iter().any(|path| may_read(path, &need_key, known_name.as_deref())) {
                    return Some(format!("the output {name:?} of the job {:?}", producer.key));
                }
            }
        }
        None
    }

    fn changed_output_names(&self, id: JobId) -> Vec<&str> {
        let Some(record) = self.job_record(id) else { return Vec::new() };
        let then = BTreeSet::from_iter(&record.outputs);
        let now = BTreeSet::from_iter(self.outputs.get(&id).into_iter().flat_map(|outputs| outputs.iter()));
        then.symmetric_difference(&now).map(|&(name, _)| name.as_str()).collect()
    }

    fn is_call(&self, id: JobId) -> bool {
        self.jobs.get(&id).is_some_and(|job| matches!(job.form, JobForm::Group { .. }))
            && self.job_spec::<GroupSpec>(id).ok().flatten().is_some_and(|spec| spec.is_call)
    }
}

/// Returns what follows each `needs` in a text's expressions, such as `.build.outputs.digest`, in lower case.
pub fn paths_into_needs(text: SpecText<'_>) -> Vec<String> {
    let expressions = match text {
        SpecText::Template(text) => {
            let starts = text.split("${{").skip(1);
            Vec::from_iter(starts.map(|rest| rest.rsplit_once("}}").map_or(rest, |(inner, _)| inner)))
        }
        SpecText::Condition(text) => vec![text],
        SpecText::Literal(_) => Vec::new(),
    };

    let is_outside_path = |letter: char| !letter.is_alphanumeric() && !"._-*".contains(letter);
    let words = expressions.into_iter().flat_map(|expression| expression.split(is_outside_path));
    let paths = words.filter_map(|word| Some(word.to_lowercase().strip_prefix("needs")?.to_owned()));
    paths.filter(|path| path.is_empty() || path.starts_with('.')).collect()
}

/// A path that ends early, as in `toJSON(needs)` or `needs[name]`, may read everything below it.
pub fn may_read(path: &str, job_key: &str, output: Option<&str>) -> bool {
    let mut parts = path.split('.').skip(1).map(|part| Some(part).filter(|part| !["", "*"].contains(part)));
    let mut next = || parts.next().flatten();

    // The key of a called workflow's job begins with that of its caller.
    next().is_none_or(|job| job_key.ends_with(job))
        && next().is_none_or(|field| field == "outputs")
        && next().zip(output).is_none_or(|(read, output)| read == output)
}
