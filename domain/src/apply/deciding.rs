//! Turns undecided jobs into what the leader decides, once all jobs they need are finished.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Answer, Applying, clipped, invalid, not_found, wrong_state};
use crate::{
    Condition, JobChange, JobDefinition, JobId, JobState, NewJob, NewRun, Outcome, Refusal, Reply, SpecBytes,
    Verdict, limits, shared,
};

impl Applying<'_> {
    pub(super) fn decide_job(&mut self, id: JobId, verdict: &Verdict) -> Answer {
        let job = self.state.jobs.get(&id).ok_or_else(|| not_found("job", id))?;
        if job.state != JobState::Deciding {
            return Err(wrong_state(format!("job {id}"), job.state.as_str(), "deciding it"));
        }
        let cancelled = self.state.runs.get(&id.run).is_some_and(|run| run.cancel_requested);
        let lasts =
            matches!(verdict, Verdict::Become { jobs, .. } if jobs.first().is_some_and(|job| job.lasting));
        match verdict {
            // The leader decided this before the run was cancelled, or skips the job because the run was
            // cancelled.
            Verdict::Skip | Verdict::SkipBecause { .. } | Verdict::Become { .. } if cancelled && !lasts => {
                self.cancel_job(id, "its run was cancelled")
            }
            Verdict::Skip => self.move_job(id, JobState::Finished(Outcome::Skipped)),
            Verdict::SkipBecause { reason } => {
                self.because(id, reason);
                self.move_job(id, JobState::Finished(Outcome::Skipped));
            }
            Verdict::Fail { reason } => self.fail_undecided(id, reason),
            Verdict::Become { jobs, specs } => match self.check_become(id, jobs, specs) {
                Ok(()) => self.become_jobs(id, jobs, specs),
                // A refusal would repeat forever, and nobody would see the reason.
                Err(refusal) => self.fail_undecided(id, &refusal.to_string()),
            },
        }
        self.settle(id.run);
        Ok(Reply::Done)
    }

    fn fail_undecided(&mut self, id: JobId, reason: &str) {
        self.state.reasons.insert(id, clipped(reason));
        self.move_job(id, JobState::Finished(Outcome::Failed));
    }

    fn check_become(&self, id: JobId, jobs: &[NewJob], specs: &[SpecBytes]) -> Result<(), Refusal> {
        let run = self.state.runs.get(&id.run).ok_or_else(|| not_found("run", id.run))?;
        let total = usize::from(run.jobs) + jobs.len().saturating_sub(1);
        let most = limits::jobs_per_run(self.state.release);
        if total > most {
            return Err(invalid("jobs", format!("{total} jobs with those of this one, the limit is {most}")));
        }
        self.validate(&NewRun::of(id.run, "", jobs.to_vec(), specs.to_vec()))?;
        self.state.check_open_limits(run.repo, jobs.len().saturating_sub(1))?;
        let contexts = jobs.iter().map(|job| job.contexts.len()).sum::<usize>();
        let bytes = contexts + self.spec_bytes(id, specs);
        let most = limits::spec_bytes(self.state.release);
        if bytes > most {
            let why = format!(
                "{bytes} bytes of specification with those of the run's other jobs, the limit is {most}"
            );
            return Err(invalid("jobs", why));
        }
        Ok(())
    }

    /// The size of all specifications of a run if `new` replaces the one of job `of`. Equal ones count once.
    fn spec_bytes(&self, of: JobId, new: &[SpecBytes]) -> usize {
        let mut specs: BTreeSet<_> = new.iter().collect();
        let mut contexts = 0;
        for (id, _) in self.state.jobs_of(of.run).filter(|(id, _)| *id != of) {
            specs.extend(self.state.specs.get(&id));
            contexts += self.state.contexts.get(&id).map_or(0, |text| text.len());
        }
        contexts + specs.iter().map(|spec| spec.0.len()).sum::<usize>()
    }

    fn become_jobs(&mut self, id: JobId, jobs: &[NewJob], specs: &[SpecBytes]) {
        let Some((first, others)) = jobs.split_first() else { return };
        let Some(run) = self.state.runs.get(&id.run) else { return };
        let (base, repo) = (run.jobs, run.repo);
        let known: BTreeSet<_> =
            self.state.jobs_of(id.run).filter_map(|(id, _)| self.state.specs.get(&id)).collect();
        let specs: Vec<_> = specs.iter().map(|spec| (*known.get(spec).unwrap_or(&spec)).clone()).collect();
        // Indices in `jobs` refer to that list. The first job takes this job's index. The others follow after
        // all existing jobs of the run.
        let place = |index: u16| if index == 0 { id.index } else { base + index - 1 };
        if let Some(was) = self.state.specs.get(&id).cloned() {
            let contexts = self.state.contexts.get(&id).cloned().unwrap_or_else(|| shared(""));
            self.state.once_undecided.insert(id, (was, contexts));
        }
        let made = self.state.record_of(first, repo);
        self.state.jobs.update(&id, |job| {
            let kind = JobDefinition {
                key: Arc::clone(&job.kind.key),
                needs: Arc::clone(&job.kind.needs),
                group: job.kind.group,
                condition: Condition::Always,
                ..(*made.kind).clone()
            };
            job.kind = Arc::new(kind);
        });
        self.put_spec(id, first, &specs);
        let added = others.len() as u16;
        self.state.add_open_jobs(repo, added);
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
            let record = self.state.record_of(&moved, repo);
            self.add_job(new, record, JobChange::State);
            self.because(new, &job.skipped);
        }
        self.move_job(id, JobState::Waiting(0));
    }
}
