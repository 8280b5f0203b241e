//! Applies the leader's decisions on undecided jobs, whose definitions depend on the results of the jobs they
//! need.

use std::collections::BTreeSet;
use std::sync::Arc;

use domain::{
    Condition, Job, JobChange, JobDecision, JobDefinition, JobId, JobState, NewJob, NewRun, Outcome, Refusal,
    Reply, SpecBytes, invalid, limits, not_found, shared_str, wrong_state,
};
use serde::{Deserialize, Serialize};

use super::jobs::add_open_jobs;
use super::{ApplyCommand, ApplyContext, ApplyResult, truncate_reason};
use crate::Authority;

/// Applies the leader's decision on a job in state `Deciding`: skips it, fails it, or replaces it with
/// concrete jobs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DecideJob {
    pub job: JobId,
    // The frozen formats know it by its released name.
    #[serde(rename = "verdict")]
    pub decision: JobDecision,
}

impl ApplyCommand for DecideJob {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { job: id, ref decision } = *self;
        let job = context.state.jobs.get(&id).ok_or_else(|| not_found("job", id))?;
        if job.state != JobState::Deciding {
            return Err(wrong_state(format!("job {id}"), job.state.as_str(), "deciding it"));
        }
        let cancelled = context.state.runs.get(&id.run).is_some_and(|run| run.cancel_requested);
        let lasts = matches!(decision, JobDecision::Become { jobs, .. } if jobs.first().is_some_and(|job| job.survives_cancel));
        match decision {
            // The decision either predates the run's cancellation or is a skip caused by it. Cancel the job in
            // both cases.
            JobDecision::Skip | JobDecision::SkipBecause { .. } | JobDecision::Become { .. }
                if cancelled && !lasts =>
            {
                context.cancel_job(id, "its run was cancelled")
            }
            JobDecision::Skip | JobDecision::SkipBecause { .. } if context.state.must_deploy_again(id) => {
                context.fail_skipped_deployment(id);
            }
            JobDecision::Skip => context.move_job(id, JobState::Finished(Outcome::Skipped)),
            JobDecision::SkipBecause { reason } => {
                context.record_reason(id, reason);
                context.move_job(id, JobState::Finished(Outcome::Skipped));
            }
            JobDecision::Fail { reason } => context.fail_unstarted(id, reason),
            JobDecision::Become { jobs, specs } => match context.check_replacement_jobs(id, jobs, specs) {
                Ok(()) => context.replace_with_jobs(id, jobs, specs),
                // Fail the job instead of refusing. The leader would retry a refusal forever, and no user
                // would see the reason.
                Err(refusal) => context.fail_unstarted(id, &refusal.to_string()),
            },
        }
        context.settle(id.run);
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    pub(super) fn fail_unstarted(&mut self, id: JobId, reason: &str) {
        self.state.reasons.insert(id, truncate_reason(reason));
        self.move_job(id, JobState::Finished(Outcome::Failed));
    }

    fn check_replacement_jobs(&self, id: JobId, jobs: &[NewJob], specs: &[SpecBytes]) -> Result<(), Refusal> {
        let run = self.state.runs.get(&id.run).ok_or_else(|| not_found("run", id.run))?;
        let total = usize::from(run.jobs) + jobs.len().saturating_sub(1);
        let max = limits::jobs_per_run(self.state.release);
        if total > max {
            return Err(invalid("jobs", format!("{total} jobs with those of this one, the limit is {max}")));
        }
        self.validate(&NewRun::new(id.run, "", jobs.to_vec(), specs.to_vec()))?;
        self.state.check_rollback_decision(id, jobs)?;
        self.state.check_open_limits(run.repo, jobs.len().saturating_sub(1))?;
        let contexts = jobs.iter().map(NewJob::own_bytes).sum::<usize>();
        let bytes = contexts + self.spec_bytes(id, specs);
        let max = limits::spec_bytes(self.state.release);
        if bytes > max {
            let why = format!(
                "{bytes} bytes of specification with those of the run's other jobs, the limit is {max}"
            );
            return Err(invalid("jobs", why));
        }
        Ok(())
    }

    /// Returns the total size of a run's specifications if `new` replaces that of the job `of`. Includes the
    /// other jobs' contexts and allow-lists. Equal specifications count once.
    fn spec_bytes(&self, of: JobId, new: &[SpecBytes]) -> usize {
        let mut specs: BTreeSet<_> = new.iter().collect();
        let mut contexts = 0;
        for (id, job) in self.state.jobs_of(of.run).filter(|(id, _)| *id != of) {
            specs.extend(self.state.specs.get(&id));
            contexts += self.state.contexts.get(&id).map_or(0, |text| text.len());
            contexts += job.network.as_deref().map_or(0, domain::NetworkRules::host_bytes);
        }
        contexts + specs.iter().map(|spec| spec.0.len()).sum::<usize>()
    }

    fn replace_with_jobs(&mut self, id: JobId, jobs: &[NewJob], specs: &[SpecBytes]) {
        let Some((first, others)) = jobs.split_first() else { return };
        let Some(run) = self.state.runs.get(&id.run) else { return };
        let base = run.jobs;
        let repo = run.repo;
        let known: BTreeSet<_> =
            self.state.jobs_of(id.run).filter_map(|(id, _)| self.state.specs.get(&id)).collect();
        let specs: Vec<_> = specs.iter().map(|spec| (*known.get(spec).unwrap_or(&spec)).clone()).collect();
        // Indices in `jobs` refer to that list. The first job takes this job's index. The others follow after
        // all existing jobs of the run.
        let place = |index: u16| if index == 0 { id.index } else { base + index - 1 };
        if let Some(was) = self.state.specs.get(&id).cloned() {
            let contexts = self.state.contexts.get(&id).cloned().unwrap_or_else(|| shared_str(""));
            self.state.once_undecided.insert(id, (was, contexts));
        }
        let Some(undecided) = self.state.jobs.get(&id) else { return };
        // The job keeps the allow-lists that it has, and those of its groups.
        let first = &NewJob { group: undecided.group, network: undecided.network.clone(), ..first.clone() };
        let made = self.state.limit_pools(id.run, self.state.new_job_record(first, repo));
        let waits_since = self.state.jobs.get(&id).map(|job| job.waits_since).unwrap_or_default();
        self.state.jobs.update(&id, |job| {
            let kind = JobDefinition {
                key: Arc::clone(&job.kind.key),
                needs: Arc::clone(&job.kind.needs),
                condition: Condition::Always,
                ..(*made.kind).clone()
            };
            job.kind = Arc::new(kind);
        });
        self.put_spec(id, first, &specs);
        let added = others.len() as u16;
        add_open_jobs(self.state, repo, added);
        self.state.runs.update(&id.run, |run| {
            run.open_jobs += added;
            Arc::make_mut(&mut run.kind).jobs += added;
        });
        for (offset, job) in others.iter().enumerate() {
            let new = JobId { run: id.run, index: base + offset as u16 };
            let moved = NewJob {
                needs: job.needs.iter().map(|need| place(*need)).collect(),
                group: Some(job.group.map_or(id.index, place)),
                ..job.clone()
            };
            self.put_spec(new, job, &specs);
            let record = self.state.limit_pools(id.run, self.state.new_job_record(&moved, repo));
            self.add_job(new, Job { waits_since, ..record }, JobChange::State);
            self.record_reason(new, &job.skipped);
        }
        self.move_job(id, JobState::Waiting(0));
        super::run_order::rank_decided_jobs(self.state, id.run, added);
    }
}
