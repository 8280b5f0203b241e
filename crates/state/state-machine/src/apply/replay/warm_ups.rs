//! The warm-ups of whole jobs, which releases 0.5 and 0.6 have run.

use std::sync::Arc;

use domain::{NewJob, NewRun, Refusal, RunPurpose, WarmUpWork, invalid, shared_str};

use crate::apply::ApplyContext;

const REMOVED: &str = "warm-ups of whole jobs no longer run";

/// Returns the title of the run, or why the job may not run whole.
pub(in crate::apply) fn whole_job_title(run: &NewRun, job: &NewJob) -> Result<String, Refusal> {
    if run.hints.as_ref().is_some_and(|hints| !hints.targets.is_empty()) {
        return Err(invalid("job", "it may deploy or publish"));
    }
    if !job.retry.lost {
        return Err(invalid("job", "its retry setting forbids running it twice"));
    }
    Ok(format!("Warm-up of {:.150}", job.name))
}

/// Ends those that are requested or queued, and stops those that run.
pub(super) fn end_warm_ups_of_whole_jobs(context: &mut ApplyContext<'_>) {
    let before = context.state.clone();

    for (id, ()) in before.pending_deliveries.iter() {
        if let Some(delivery) = before.deliveries.get(id)
            && delivery.event.warm_up_work() == Some(WarmUpWork::Job)
        {
            context.end_delivery(*id, delivery, Arc::new([]), shared_str(REMOVED));
        }
    }

    for (id, _) in before.runs.iter().filter(|(_, run)| run.outcome.is_none()) {
        if before.purpose(*id) == RunPurpose::WarmUp(WarmUpWork::Job) {
            context.state.runs.update(id, |run| run.is_cancel_forced = true.into());
            context.cancel_jobs(*id, true, REMOVED);
            context.settle(*id);
        }
    }
}
