//! The invariants of jobs, their attempts and their runs.

use std::collections::BTreeMap;

use domain::{AttemptId, JobId, JobState, NodeId, QueueKey};

use super::{Check, check_changes, violation};
use crate::ClusterState;

/// the queue holds exactly the jobs in state `Queued`, each under its current key.
pub(super) fn queue_is_the_queued_jobs(state: &ClusterState) -> Check {
    let queued: Vec<QueueKey> = {
        let jobs = state.jobs.iter().filter(|(_, job)| job.state == JobState::Queued);
        let mut keys: Vec<_> = jobs.map(|(id, job)| job.queue_key(*id)).collect();
        keys.sort();
        keys
    };
    let queue: Vec<QueueKey> = state.queue.iter().map(|(key, ())| *key).collect();
    if queue == queued {
        Ok(())
    } else {
        violation("Q-1", format!("queue {queue:?}, queued jobs {queued:?}"))
    }
}

/// `held` lists exactly the jobs in state `Placed` or `Running`, each under its node.
pub(super) fn held_is_the_placed_and_running_jobs(state: &ClusterState) -> Check {
    let holds = |state: JobState| matches!(state, JobState::Placed | JobState::Running);
    let mut jobs: Vec<(NodeId, JobId)> =
        state.jobs.iter().filter(|(_, job)| holds(job.state)).map(|(id, job)| (job.node, *id)).collect();
    jobs.sort();
    let held: Vec<(NodeId, JobId)> = state.held.iter().map(|(key, ())| *key).collect();
    if held == jobs {
        Ok(())
    } else {
        violation("Q-2", format!("held {held:?}, placed and running {jobs:?}"))
    }
}

/// only a job's last attempt can be open, and only while the job is placed or running. Each attempt has
/// a higher fence than the previous attempt.
pub(super) fn at_most_one_open_attempt(state: &ClusterState) -> Check {
    let mut last: Option<(AttemptId, domain::Fence)> = None;
    for (id, attempt) in state.attempts.iter() {
        let Some(job) = state.jobs.get(&id.job) else { return violation("Q-3", format!("{id} has no job")) };
        let present = job.attempts == id.number && matches!(job.state, JobState::Placed | JobState::Running);
        if attempt.outcome.is_none() != present {
            return violation("Q-3", format!("{id} of a job {:?}: outcome {:?}", job.state, attempt.outcome));
        }
        if present && (job.fence, job.node) != (attempt.fence, attempt.node) {
            return violation("Q-3", format!("{id}: fence or node differ between job and attempt"));
        }
        if let Some((before, fence)) = last
            && before.job == id.job
            && fence >= attempt.fence
        {
            return violation("Q-3", format!("{id} has fence {}, {before} has {fence}", attempt.fence));
        }
        last = Some((*id, attempt.fence));
    }
    Ok(())
}

/// J-1: a job leaves `Waiting` only when all jobs it needs are finished and its group is open or finished.
/// `Waiting(n)` counts the unmet dependencies. Cancelled and reused jobs may finish earlier.
pub(super) fn no_job_before_its_needs(state: &ClusterState) -> Check {
    for (id, job) in state.jobs.iter() {
        let open = state.count_unmet_needs(*id, job);
        let right = match job.state {
            JobState::Waiting(n) => n == open && open > 0,
            JobState::Finished(_) => open == 0 || job.cancel_requested || state.reused.contains(id),
            _ => open == 0,
        };
        if !right {
            return violation(
                "J-1",
                format!("job {id} is {:?} while {open} of its needs are not finished", job.state),
            );
        }
    }
    Ok(())
}

/// J-3: in a cancelled run, every unfinished job was asked to stop, unless it is meant to run after a cancel.
pub(super) fn cancelled_runs_stop_their_jobs(state: &ClusterState) -> Check {
    let cancelled = |id: &JobId| state.runs.get(&id.run).is_some_and(|run| run.cancel_requested);
    for (id, job) in state.jobs.iter().filter(|(id, job)| job.outcome().is_none() && cancelled(id)) {
        if !job.cancel_requested && !state.runs_after_cancel(*id) {
            return violation("J-3", format!("job {id} is {:?} in a run that was cancelled", job.state));
        }
    }
    Ok(())
}

/// C-1: the open job counters of the cluster and of each run match the jobs table.
pub(super) fn open_job_counts_match(state: &ClusterState) -> Check {
    let mut per_run = BTreeMap::new();
    for (id, job) in state.jobs.iter() {
        *per_run.entry(id.run).or_insert(0_u32) += u32::from(job.outcome().is_none());
    }
    let total: u32 = per_run.values().sum();
    if total != state.open_jobs {
        return violation("C-1", format!("{} open jobs are counted, there are {total}", state.open_jobs));
    }
    for (id, run) in state.runs.iter() {
        let open = per_run.get(id).copied().unwrap_or(0);
        if u32::from(run.open_jobs) != open {
            return violation("C-1", format!("run {id} counts {} open jobs, it has {open}", run.open_jobs));
        }
    }
    Ok(())
}

/// a run is finished exactly when all its jobs are.
pub(super) fn finished_runs_are_finished(state: &ClusterState) -> Check {
    match state.runs.iter().find(|(_, run)| run.outcome.is_some() != (run.open_jobs == 0)) {
        Some((id, run)) => {
            violation("R-1", format!("run {id}: {} open jobs, outcome {:?}", run.open_jobs, run.outcome))
        }
        None => Ok(()),
    }
}

/// P-1: no job of a paused run is queued, and every held job has a reason to be held. Only open runs and open
/// attempts are recorded as paused.
pub(super) fn paused_runs_queue_no_jobs(state: &ClusterState) -> Check {
    let wrong = |(id, job): &(&JobId, &domain::Job)| match job.state {
        JobState::Queued => state.paused_runs.contains(&id.run),
        JobState::Held => state.hold_reason(**id).is_none(),
        _ => false,
    };
    if let Some((id, job)) = state.jobs.iter().find(wrong) {
        let paused = state.paused_runs.get(&id.run);
        return violation("P-1", format!("job {id} is {:?}, its run: {paused:?}", job.state));
    }
    let open = |id: &domain::RunId| state.runs.get(id).is_some_and(|run| run.outcome.is_none());
    if let Some((id, _)) = state.paused_runs.iter().find(|(id, _)| !open(id)) {
        return violation("P-1", format!("run {id} is paused and not open"));
    }
    let open = |id: &AttemptId| state.attempts.get(id).is_some_and(|attempt| attempt.outcome.is_none());
    match state.paused_attempts.iter().find(|(id, _)| !open(id)) {
        Some((id, _)) => violation("P-1", format!("attempt {id} is paused and not open")),
        None => Ok(()),
    }
}

/// `undecided` lists exactly the jobs in state `Deciding`. A group is open only while it has an
/// unfinished member.
pub(super) fn undecided_is_the_deciding_jobs(state: &ClusterState) -> Check {
    let deciding: Vec<_> =
        state.jobs.iter().filter(|(_, job)| job.state == JobState::Deciding).map(|(id, _)| *id).collect();
    let undecided: Vec<_> = state.undecided.iter().map(|(id, ())| *id).collect();
    if undecided != deciding {
        return violation("Q-4", format!("undecided {undecided:?}, deciding {deciding:?}"));
    }
    for (id, job) in state.jobs.iter().filter(|(_, job)| job.state == JobState::Open) {
        if !matches!(job.form, domain::JobForm::Group { .. }) {
            return violation("Q-4", format!("job {id} is open and no group"));
        }
        if state.members(id.run, id.index).all(|(_, member)| member.outcome().is_some()) {
            return violation("Q-4", format!("group {id} is open and all its members are finished"));
        }
    }
    Ok(())
}

/// G-1: every run or job that holds or waits for a concurrency group exists, is unfinished, and appears in
/// the group only once.
pub(super) fn concurrency_members_are_unfinished(state: &ClusterState) -> Check {
    for (id, group) in state.groups.iter() {
        let mut seen = std::collections::BTreeSet::new();
        for claimant in std::iter::once(&group.holder).chain(group.waiting.iter()) {
            let open = match claimant.job {
                Some(index) => state
                    .jobs
                    .get(&JobId { run: claimant.run, index })
                    .is_some_and(|job| job.outcome().is_none()),
                None => state.runs.get(&claimant.run).is_some_and(|run| run.outcome.is_none()),
            };
            if !open || !seen.insert(*claimant) {
                return violation(
                    "G-1",
                    format!("{claimant:?} of the group {id:?} is finished, or there twice"),
                );
            }
        }
    }
    Ok(())
}

/// H-1: only held jobs wait for their next try, for a timer or for a review.
pub(super) fn waiting_jobs_are_held(state: &ClusterState) -> Check {
    let held = |id: &JobId| state.jobs.get(id).is_some_and(|job| job.state == JobState::Held);
    if let Some((id, until)) = state.backoffs.iter().find(|(id, _)| !held(id)) {
        return violation("H-1", format!("job {id} is tried again at {until:?} and not held"));
    }
    match state.reviews.iter().find(|(id, review)| review.is_open() && !held(id)) {
        Some((id, _)) => violation("H-1", format!("job {id} waits for a review and is not held")),
        None => Ok(()),
    }
}

/// H-2: a job that may have run before a restore, and could get a mark, is queued only with an approval.
pub(super) fn risky_repeats_have_an_approval(state: &ClusterState) -> Check {
    let is_approved = |id: JobId| state.approval_of(id).is_some();
    match state
        .queue
        .iter()
        .map(|(key, ())| key.job)
        .find(|id| state.is_risky_repeat(*id) && !is_approved(*id))
    {
        Some(id) => violation("H-2", format!("job {id} may have run before the restore, and is queued")),
        None => Ok(()),
    }
}

/// H-3: no job with an environment is queued in a run in shadow.
pub(super) fn shadows_queue_no_deployments(state: &ClusterState) -> Check {
    let deploys = |id: &JobId| state.jobs.get(id).is_some_and(|job| job.environment.is_some());
    match state.queue.iter().map(|(key, ())| key.job).find(|id| deploys(id) && state.is_in_shadow(id.run)) {
        Some(id) => violation("H-3", format!("job {id} has an environment, and is queued in shadow")),
        None => Ok(()),
    }
}

/// H-4: a warm-up has one job, and no number, status, environment or concurrency group.
pub(super) fn warm_ups_stand_alone(state: &ClusterState) -> Check {
    for (id, run) in state.runs.iter().filter(|(_, run)| run.event.warm_up.is_some()) {
        if run.jobs != 1
            || run.workflow_run_number() != 0
            || run.concurrency.is_some()
            || state.outbox.contains(id)
            || state.jobs_of(*id).any(|(_, job)| job.environment.is_some() || job.concurrency.is_some())
        {
            return violation("H-4", format!("the warm-up {id} has more than its one plain job"));
        }
    }
    Ok(())
}

/// a reused job is finished, and the jobs that it needs and its members are reused, too.
pub(super) fn reused_jobs_need_only_reused_jobs(state: &ClusterState) -> Check {
    for (id, _) in state.reused.iter() {
        let Some(job) = state.jobs.get(id).filter(|job| job.outcome().is_some()) else {
            return violation("R-2", format!("the reused job {id} is unknown or not finished"));
        };
        let needs = job.needs.iter().map(|index| JobId { index: *index, ..*id });
        let mut inputs = needs.chain(state.members(id.run, id.index).map(|(id, _)| id));
        if let Some(other) = inputs.find(|other| !state.reused.contains(other)) {
            return violation("R-2", format!("job {id} is reused, but {other} runs again"));
        }
    }
    Ok(())
}

fn has_only_lost_output(before: &domain::Attempt, now: &domain::Attempt, is_log_deleted: bool) -> bool {
    let mut expected = domain::Attempt { artifacts: now.artifacts.clone(), ..before.clone() };
    if is_log_deleted {
        expected.remove_excerpts();
    }
    expected == *now && now.artifacts.iter().all(|file| before.artifacts.contains(file))
}

fn has_only_learned_pusher(before: &domain::Run, now: &domain::Run) -> bool {
    let mut without = now.clone();
    let kind = std::sync::Arc::make_mut(&mut without.kind);
    std::sync::Arc::make_mut(&mut kind.event).sender.clear();
    without == *before
}

/// J-2: a finished job, attempt or run never changes, although it or its output may be removed.
/// A run may still learn its pusher.
pub(super) fn finished_never_changes(before: &ClusterState, after: &ClusterState) -> Check {
    check_changes(&before.jobs, &after.jobs, |id, job, now| match now {
        Some(_) if job.outcome().is_some() => violation("J-2", format!("job {id} was {:?}", job.state)),
        _ => Ok(()),
    })?;
    check_changes(&before.attempts, &after.attempts, |id, attempt, now| {
        let is_log_deleted = after.deleted_logs.get(id) == Some(&domain::LogRemoval::Deleted);
        match now {
            Some(now) if attempt.outcome.is_some() && !has_only_lost_output(attempt, now, is_log_deleted) => {
                violation("J-2", format!("attempt {id} had ended {:?}", attempt.outcome))
            }
            _ => Ok(()),
        }
    })?;
    check_changes(&before.runs, &after.runs, |id, run, now| match now {
        Some(now) if run.outcome.is_some() && !has_only_learned_pusher(run, now) => {
            violation("J-2", format!("run {id} had ended {:?}", run.outcome))
        }
        _ => Ok(()),
    })
}

/// F-1: a job's fence and its number of attempts never shrink.
pub(super) fn fences_only_grow(before: &ClusterState, after: &ClusterState) -> Check {
    check_changes(&before.jobs, &after.jobs, |id, job, now| match now {
        Some(now) if now.fence < job.fence || now.attempts < job.attempts => {
            violation("F-1", format!("job {id} had fence {} at attempt {}", job.fence, job.attempts))
        }
        _ => Ok(()),
    })
}

/// J-4: an open attempt keeps its mark. A job with one is not tried again after a loss, unless its retry setting asks for
/// that.
pub(super) fn lost_deployments_end(before: &ClusterState, after: &ClusterState) -> Check {
    for ((_, id), ()) in before.held.iter() {
        let Some((job, mark)) = before.jobs.get(id).zip(before.mark_of(*id)) else { continue };
        let Some(attempt) = after.attempts.get(&job.attempt_id(*id)) else { continue };
        if attempt.mark.as_deref() != Some(mark) {
            return violation("J-4", format!("the mark of job {id} has changed"));
        }
        if attempt.outcome == Some(domain::Outcome::Lost)
            && !job.retry.asks_after_loss()
            && after.jobs.get(id).is_some_and(|job| job.outcome().is_none())
        {
            return violation("J-4", format!("job {id} was lost after its mark, and is open again"));
        }
    }
    Ok(())
}
