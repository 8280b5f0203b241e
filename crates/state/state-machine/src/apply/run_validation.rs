//! Checks new runs against the limits.

use std::collections::BTreeSet;

use domain::{Concurrency, JobForm, NewJob, NewRun, Refusal, invalid, limits};

use super::ApplyContext;
use super::environments::check_name as check_environment;

impl ApplyContext<'_> {
    /// Checks a run against the limits. A run that fails these checks would break an invariant.
    pub(super) fn validate(&self, run: &NewRun) -> Result<(), Refusal> {
        let max_jobs = limits::jobs_per_run(self.state.release);
        let most_bytes = limits::spec_bytes(self.state.release);
        if run.jobs.len() > max_jobs {
            return Err(invalid("jobs", format!("{} jobs, the limit is {max_jobs}", run.jobs.len())));
        }
        if run.jobs.is_empty() && run.error.is_none() {
            return Err(invalid("jobs", "a run needs at least one job"));
        }
        let specs: usize = run.specs.iter().map(|spec| spec.0.len()).sum();
        let bytes = specs + run.jobs.iter().map(NewJob::own_bytes).sum::<usize>();
        if bytes > most_bytes {
            return Err(invalid(
                "jobs",
                format!("{bytes} bytes of specification, the limit is {most_bytes}"),
            ));
        }
        let mut keys = BTreeSet::new();
        for (index, job) in run.jobs.iter().enumerate() {
            let field = |name: &str| format!("jobs.{}.{name}", job.key);
            if !keys.insert(&job.key) {
                return Err(invalid(&field("key"), "is used twice"));
            }
            if !(-100..=100).contains(&job.priority) {
                return Err(invalid(
                    &field("priority"),
                    format!("{}, -100 to 100 are allowed", job.priority),
                ));
            }
            if !(1..=limits::MAX_ATTEMPTS).contains(&job.retry.attempts) {
                let why = format!("{}, 1 to {} are allowed", job.retry.attempts, limits::MAX_ATTEMPTS);
                return Err(invalid(&field("retry.attempts"), why));
            }
            if let Some(requirements) = &*job.requirements {
                requirements.check().map_err(|why| invalid(&field("requirements"), why))?;
            }
            if job.image.as_ref().is_some_and(|image| image.len() > limits::MAX_NAME_BYTES) {
                return Err(invalid(
                    &field("image"),
                    format!("its name has more than {} bytes", limits::MAX_NAME_BYTES),
                ));
            }
            if let Some(name) = &job.environment {
                check_environment(&field("environment"), name)?;
            }
            if job.needs.iter().any(|need| usize::from(*need) >= run.jobs.len()) {
                return Err(invalid(&field("needs"), "names a job that is not there"));
            }
            let group = job.group.map(|group| run.jobs.get(usize::from(group)).map(|group| group.form));
            // A group must come before its members, so that no group can contain itself.
            let before = job.group.is_none_or(|group| usize::from(group) < index);
            if !before || group.is_some_and(|form| !matches!(form, Some(JobForm::Group { .. }))) {
                return Err(invalid(&field("group"), "is no group before it"));
            }
            if usize::from(job.spec) >= run.specs.len() {
                return Err(invalid(&field("spec"), "is a specification that is not there"));
            }
            check_concurrency_group(job.concurrency.as_ref())?;
        }
        check_concurrency_group(run.concurrency.as_ref())?;
        match find_cycle(&run.jobs) {
            Some(key) => Err(invalid(&format!("jobs.{key}.needs"), "is part of a cycle")),
            None => Ok(()),
        }
    }
}

fn check_concurrency_group(of: Option<&Concurrency>) -> Result<(), Refusal> {
    match of.map(|of| of.group.len()) {
        None | Some(1..=limits::MAX_NAME_BYTES) => Ok(()),
        Some(found) => {
            let why = format!("its name has {found} bytes, 1 to {} are allowed", limits::MAX_NAME_BYTES);
            Err(invalid("concurrency.group", why))
        }
    }
}

/// Returns the key of a job that is part of a `needs` cycle or depends on such a cycle. Uses Kahn's
/// algorithm.
fn find_cycle(jobs: &[NewJob]) -> Option<&str> {
    let mut done = vec![false; jobs.len()];
    loop {
        let free = |job: &NewJob| job.needs.iter().all(|need| done[usize::from(*need)]);
        let Some(next) = (0..jobs.len()).find(|i| !done[*i] && free(&jobs[*i])) else { break };
        done[next] = true;
    }
    done.iter().position(|done| !done).map(|i| jobs[i].key.as_str())
}
