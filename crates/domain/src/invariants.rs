//! The invariants of the replicated state, numbered as in docs/internals/invariants.md. Unit tests, the
//! simulation and the chaos tests check them.

mod queue;
mod storage;
mod teams;
mod workers;

use std::collections::BTreeMap;

use crate::ownership::Owner;
use crate::queue::NodeProfile;
use crate::{AttemptId, ClusterState, DeliveryState, JobId, JobState, NodeId, QueueKey, limits};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invariant {number} is broken: {found}")]
pub struct Violation {
    /// The number in docs/internals/invariants.md.
    pub number: &'static str,
    pub found: String,
}

type Check = Result<(), Violation>;

fn violation(number: &'static str, found: impl Into<String>) -> Check {
    Err(Violation { number, found: found.into() })
}

fn is_held(state: &ClusterState, id: &JobId) -> bool {
    state.jobs.get(id).is_some_and(|job| state.held.contains(&(job.node, *id)))
}

/// Checks all invariants that concern a single state. Returns the first violation. Cost: O(state).
pub fn check_state(state: &ClusterState) -> Check {
    queue_is_the_queued_jobs(state)?;
    held_is_the_placed_and_running_jobs(state)?;
    at_most_one_open_attempt(state)?;
    no_job_before_its_needs(state)?;
    cancelled_runs_stop_their_jobs(state)?;
    open_job_counts_match(state)?;
    finished_runs_are_finished(state)?;
    nothing_is_held_by_a_lost_node(state)?;
    drain_records_are_consistent(state)?;
    tables_agree(state)?;
    records_have_their_owner(state)?;
    member_names_are_unique(state)?;
    paused_runs_queue_no_jobs(state)?;
    undecided_is_the_deciding_jobs(state)?;
    concurrency_members_are_unfinished(state)?;
    waiting_jobs_are_held(state)?;
    reused_jobs_need_only_reused_jobs(state)?;
    notifications_belong_to_rules(state)?;
    queue::tally_matches_recount(state)?;
    queue::reservations_are_usable(state)?;
    queue::devices_have_one_job(state)?;
    teams::people_and_links_are_consistent(state)?;
    workers::workers_have_no_duties_of_peers(state)?;
    workers::machines_match_workers(state)?;
    storage::copies_match_used_blobs(state)?;
    storage::output_belongs_to_attempts(state)?;
    storage::open_logs_have_a_follower(state)?;
    storage::provenance_follows_ended_attempts(state)?;
    pending_deliveries_are_those_not_expanded(state)
}

/// Checks all invariants that concern a change from one state to the next. Returns the first violation.
pub fn check_step(before: &ClusterState, after: &ClusterState) -> Check {
    finished_never_changes(before, after)?;
    fences_only_grow(before, after)?;
    capacity_is_never_exceeded(before, after)?;
    jobs_stay_on_their_machine(before, after)?;
    queue::limits_are_never_exceeded(before, after)?;
    time_never_goes_back(before, after)?;
    lost_deployments_end(before, after)?;
    storage::sealed_logs_never_shrink(before, after)?;
    teams::audit_records_never_change(before, after)?;
    removal_is_permanent(before, after)
}

/// the queue holds exactly the jobs in state `Queued`, each under its current key.
pub fn queue_is_the_queued_jobs(state: &ClusterState) -> Check {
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
pub fn held_is_the_placed_and_running_jobs(state: &ClusterState) -> Check {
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
pub fn at_most_one_open_attempt(state: &ClusterState) -> Check {
    let mut last: Option<(AttemptId, crate::Fence)> = None;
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

/// N-5: a node that has jobs does not register from another machine or data directory.
pub fn jobs_stay_on_their_machine(before: &ClusterState, after: &ClusterState) -> Check {
    let has_moved = |id: &NodeId| {
        let both = before.nodes.get(id).zip(after.nodes.get(id));
        both.is_some_and(|(old, new)| !old.boot.has_home_of(new.boot))
    };
    match after
        .held
        .iter()
        .find(|((node, _), ())| before.release >= crate::Release::FOURTH && has_moved(node))
    {
        Some(((node, job), ())) => violation("N-5", format!("node {node} has moved with the job {job}")),
        None => Ok(()),
    }
}

/// N-1: a node is never given more jobs than it has capacity for. (A node that comes back with less capacity
/// may be over the limit until jobs end.)
pub fn capacity_is_never_exceeded(before: &ClusterState, after: &ClusterState) -> Check {
    for (id, node) in after.nodes.iter() {
        let (was, is) = (before.tally.used(*id), after.tally.used(*id));
        if is.slots > was.slots {
            let total = NodeProfile::from_state(after, *id, node).total;
            if !total.minus(was).covers(&is.minus(was)) {
                return violation("N-1", format!("node {id}: its jobs take {is:?} of {total:?}"));
            }
        }
    }
    Ok(())
}

/// J-1: a job leaves `Waiting` only when all jobs it needs are finished and its group is open or finished.
/// `Waiting(n)` counts the unmet dependencies. Cancelled and reused jobs may finish earlier.
pub fn no_job_before_its_needs(state: &ClusterState) -> Check {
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
pub fn cancelled_runs_stop_their_jobs(state: &ClusterState) -> Check {
    let cancelled = |id: &JobId| state.runs.get(&id.run).is_some_and(|run| run.cancel_requested);
    for (id, job) in state.jobs.iter().filter(|(id, job)| job.outcome().is_none() && cancelled(id)) {
        if !job.cancel_requested && !state.runs_after_cancel(*id) {
            return violation("J-3", format!("job {id} is {:?} in a run that was cancelled", job.state));
        }
    }
    Ok(())
}

/// C-1: the open job counters of the cluster and of each run match the jobs table.
pub fn open_job_counts_match(state: &ClusterState) -> Check {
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
pub fn finished_runs_are_finished(state: &ClusterState) -> Check {
    match state.runs.iter().find(|(_, run)| run.outcome.is_some() != (run.open_jobs == 0)) {
        Some((id, run)) => {
            violation("R-1", format!("run {id}: {} open jobs, outcome {:?}", run.open_jobs, run.outcome))
        }
        None => Ok(()),
    }
}

/// N-2: a lost node holds no jobs and expands no deliveries.
pub fn nothing_is_held_by_a_lost_node(state: &ClusterState) -> Check {
    let lost = |id: &NodeId| state.nodes.get(id).is_none_or(|node| node.lost);
    if let Some(((node, job), ())) = state.held.iter().find(|((node, _), ())| lost(node)) {
        return violation("N-2", format!("job {job} is held by the lost node {node}"));
    }
    for (id, delivery) in state.deliveries.iter() {
        if let DeliveryState::Expanding { node, .. } = &delivery.state
            && lost(node)
        {
            return violation("N-2", format!("delivery {id} is expanded by the lost node {node}"));
        }
    }
    Ok(())
}

/// N-3: only a draining node has a drain deadline. A node's shutdown drain (`leave`) has its current boot id.
pub fn drain_records_are_consistent(state: &ClusterState) -> Check {
    for (id, node) in state.nodes.iter() {
        if node.drain_until.is_some() && !node.drain {
            return violation("N-3", format!("node {id} does not drain, until {:?}", node.drain_until));
        }
        if node.leave.is_some_and(|leave| leave.boot != node.boot) {
            return violation("N-3", format!("node {id} of life {:?} has {:?}", node.boot, node.leave));
        }
    }
    Ok(())
}

/// T-1: related tables are consistent. For example, every job has a specification.
pub fn tables_agree(state: &ClusterState) -> Check {
    let attempts: usize = state.jobs.iter().map(|(_, job)| usize::from(job.attempts)).sum();
    let jobs: usize = state.runs.iter().map(|(_, run)| usize::from(run.jobs)).sum();
    let pairs = [
        ("jobs and runs", state.jobs.len(), jobs),
        ("specifications and jobs", state.specs.len(), state.jobs.len()),
        ("attempts and jobs", state.attempts.len(), attempts),
        ("keys and their ages", state.keys.len(), state.key_ages.len()),
        ("repositories and names", state.repos.len(), state.repo_names.len()),
    ];
    if let Some((what, a, b)) = pairs.into_iter().find(|(_, a, b)| a != b) {
        return violation("T-1", format!("{what}: {a} and {b}"));
    }
    let secrets = state.environment_secrets.iter().map(|(key, _)| key);
    let keys = secrets.chain(state.environment_variables.iter().map(|(key, _)| key));
    let mut of_environments = keys.map(|(repo, name, _)| (*repo, name.clone()));
    if let Some((repo, name)) = of_environments.find(|id| !state.environments.contains(id)) {
        return violation(
            "T-1",
            format!("a secret or variable is of {name} of {repo}, which is no environment"),
        );
    }
    if let Some((id, job)) = state
        .jobs
        .iter()
        .find(|(_, job)| job.losses + job.failures > job.retry.attempts.min(limits::MAX_ATTEMPTS))
    {
        let (found, max) = (job.losses + job.failures, job.retry.attempts);
        return violation("T-1", format!("job {id} did not succeed {found} times of {max}"));
    }
    Ok(())
}

/// T-3: no record outlives the node, delivery or run that owns it.
pub fn records_have_their_owner(state: &ClusterState) -> Check {
    let is_gone = |owner| match owner {
        // A node is admitted before it registers.
        Owner::Node(id) => state.removed.contains(&id),
        // The jobs of a removed repository run to their end, and may still add to its records.
        Owner::Repo(_) => false,
        Owner::Delivery(id) => !state.deliveries.contains(&id),
        Owner::Run(id) => !state.runs.contains(&id),
    };
    match state.find_record_of(is_gone) {
        Some((table, owner)) => violation("T-3", format!("{table} has a record of {owner:?}, which is gone")),
        None => Ok(()),
    }
}

/// D-1: `pending_deliveries` lists exactly the deliveries that are not expanded.
pub fn pending_deliveries_are_those_not_expanded(state: &ClusterState) -> Check {
    let open: Vec<_> = state
        .deliveries
        .iter()
        .filter(|(_, delivery)| !matches!(delivery.state, DeliveryState::Expanded { .. }))
        .map(|(id, _)| *id)
        .collect();
    let pending: Vec<_> = state.pending_deliveries.iter().map(|(id, ())| *id).collect();
    if open == pending {
        Ok(())
    } else {
        violation("D-1", format!("pending {pending:?}, not expanded {open:?}"))
    }
}

/// M-1: a removed node is neither registered nor admitted, and no two members have the same name.
pub fn member_names_are_unique(state: &ClusterState) -> Check {
    let mut owners = BTreeMap::new();
    let registered = state.nodes.iter().map(|(id, node)| (*id, &node.name));
    let workers = state.workers.iter().map(|(id, worker)| (*id, &worker.name));
    for (id, name) in
        registered.chain(workers).chain(state.admitted.iter().map(|(id, node)| (*id, &node.name)))
    {
        if state.removed.contains(&id) {
            return violation("M-1", format!("node {id} was removed and is known as {name}"));
        }
        let owner = *owners.entry(name).or_insert(id);
        if owner != id {
            return violation("M-1", format!("the name {name} belongs to {owner} and to {id}"));
        }
    }
    Ok(())
}

/// M-2: a removed node stays removed, and the record of a used join token never changes.
pub fn removal_is_permanent(before: &ClusterState, after: &ClusterState) -> Check {
    let is_full = after.removed_workers.len() == crate::limits::MAX_REMOVED_WORKERS;
    let may_go = |id: NodeId, index| is_full && before.removed_workers.contains(&(index, id));
    if let Some((id, _)) =
        before.removed.iter().find(|(id, node)| !after.removed.contains(id) && !may_go(**id, node.index))
    {
        return violation("M-2", format!("node {id} had been removed"));
    }
    for (id, token) in before.join_tokens.iter().filter(|(_, token)| token.used.is_some()) {
        if after.join_tokens.get(id).is_some_and(|now| now != token) {
            return violation("M-2", format!("join token {id} had been used as {:?}", token.used));
        }
    }
    Ok(())
}

/// P-1: no job of a paused run is queued, and every held job has a reason to be held. Only open runs and open
/// attempts are recorded as paused.
pub fn paused_runs_queue_no_jobs(state: &ClusterState) -> Check {
    let wrong = |(id, job): &(&JobId, &crate::Job)| match job.state {
        JobState::Queued => state.paused_runs.contains(&id.run),
        JobState::Held => state.hold_reason(**id).is_none(),
        _ => false,
    };
    if let Some((id, job)) = state.jobs.iter().find(wrong) {
        let paused = state.paused_runs.get(&id.run);
        return violation("P-1", format!("job {id} is {:?}, its run: {paused:?}", job.state));
    }
    let open = |id: &crate::RunId| state.runs.get(id).is_some_and(|run| run.outcome.is_none());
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
pub fn undecided_is_the_deciding_jobs(state: &ClusterState) -> Check {
    let deciding: Vec<_> =
        state.jobs.iter().filter(|(_, job)| job.state == JobState::Deciding).map(|(id, _)| *id).collect();
    let undecided: Vec<_> = state.undecided.iter().map(|(id, ())| *id).collect();
    if undecided != deciding {
        return violation("Q-4", format!("undecided {undecided:?}, deciding {deciding:?}"));
    }
    for (id, job) in state.jobs.iter().filter(|(_, job)| job.state == JobState::Open) {
        if !matches!(job.form, crate::JobForm::Group { .. }) {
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
pub fn concurrency_members_are_unfinished(state: &ClusterState) -> Check {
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
pub fn waiting_jobs_are_held(state: &ClusterState) -> Check {
    let held = |id: &JobId| state.jobs.get(id).is_some_and(|job| job.state == JobState::Held);
    if let Some((id, until)) = state.backoffs.iter().find(|(id, _)| !held(id)) {
        return violation("H-1", format!("job {id} is tried again at {until:?} and not held"));
    }
    match state.reviews.iter().find(|(id, review)| review.is_open() && !held(id)) {
        Some((id, _)) => violation("H-1", format!("job {id} waits for a review and is not held")),
        None => Ok(()),
    }
}

/// a reused job is finished, and the jobs that it needs and its members are reused, too.
fn reused_jobs_need_only_reused_jobs(state: &ClusterState) -> Check {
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

/// T-2: each pending notification belongs to a rule, and no rule has more than `MAX_NOTIFICATIONS`.
fn notifications_belong_to_rules(state: &ClusterState) -> Check {
    let of_rule = |name: &str| state.notifications_of(name).count().min(limits::MAX_NOTIFICATIONS);
    let allowed: usize = state.rules.iter().map(|(name, _)| of_rule(name)).sum();
    match state.notifications.len() - allowed {
        0 => Ok(()),
        others => violation("T-2", format!("{others} messages have no rule, or are over its limit")),
    }
}

/// J-2: a finished job, attempt or run never changes, although it may be removed.
pub fn finished_never_changes(before: &ClusterState, after: &ClusterState) -> Check {
    for (id, job) in before.jobs.iter().filter(|(_, job)| job.outcome().is_some()) {
        if after.jobs.get(id).is_some_and(|now| now != job) {
            return violation("J-2", format!("job {id} was {:?}", job.state));
        }
    }
    for (id, attempt) in before.attempts.iter().filter(|(_, attempt)| attempt.outcome.is_some()) {
        if after.attempts.get(id).is_some_and(|now| now != attempt) {
            return violation("J-2", format!("attempt {id} had ended {:?}", attempt.outcome));
        }
    }
    for (id, run) in before.runs.iter().filter(|(_, run)| run.outcome.is_some()) {
        if after.runs.get(id).is_some_and(|now| now != run) {
            return violation("J-2", format!("run {id} had ended {:?}", run.outcome));
        }
    }
    Ok(())
}

/// F-1: a job's fence and its number of attempts never shrink.
pub fn fences_only_grow(before: &ClusterState, after: &ClusterState) -> Check {
    for (id, job) in before.jobs.iter() {
        if after.jobs.get(id).is_some_and(|now| now.fence < job.fence || now.attempts < job.attempts) {
            return violation("F-1", format!("job {id} had fence {} at attempt {}", job.fence, job.attempts));
        }
    }
    Ok(())
}

/// J-4: a deployment that has started is not tried again after a loss, unless its retry setting asks for that.
pub fn lost_deployments_end(before: &ClusterState, after: &ClusterState) -> Check {
    for ((_, id), ()) in before.held.iter() {
        let Some(job) = before.jobs.get(id).filter(|job| before.ends_if_lost(*id, job)) else { continue };
        let ended = after.attempts.get(&job.attempt_id(*id)).and_then(|attempt| attempt.outcome);
        if ended == Some(crate::Outcome::Lost)
            && after.jobs.get(id).is_some_and(|job| job.outcome().is_none())
        {
            return violation("J-4", format!("the deployment {id} was lost, and is open again"));
        }
    }
    Ok(())
}

/// C-2: replicated time goes back only in an entry that records this.
pub fn time_never_goes_back(before: &ClusterState, after: &ClusterState) -> Check {
    let mut new_jumps = after.time_jumps.iter().filter(|(index, _)| !before.time_jumps.contains(index));
    if after.now >= before.now || new_jumps.any(|(_, jump)| jump.to < jump.from) {
        Ok(())
    } else {
        violation("C-2", format!("{:?} after {:?}", after.now, before.now))
    }
}
