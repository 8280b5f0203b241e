//! The health check of accepted work that is open, but that nothing moves on. Does no I/O.
//!
//! It reads the runs, the backoffs and the jobs that nodes hold. It never reads the jobs that wait for their turn or for
//! a person: they have a reason, and may be many. Deliveries have a check of their own.

use std::fmt::Display;

use actors::checkup::TaskReport;
use common::tasks::Task;
use common::text::count;
use domain::{JobId, JobState, NodeId, Timestamp};

use super::assessment::Severity::Warning;
use super::assessment::{Facts, Finding};

const MINUTE: u64 = 60_000;
/// A placed job may wait two hours for the build of a runner image, and one more for its transfer.
const MAX_PLACED_HOURS: u64 = 4;
/// The leader needs moments to decide a job or to end its wait. This also covers a backlog after an outage.
const MAX_LEADER_MINUTES: u64 = 5;
/// Longer than the default lease, for which a node with a moved data directory must wait.
const MAX_UNREGISTERED_MILLIS: u64 = 2 * MINUTE;
/// The leader decides the oldest jobs first, so one that it leaves behind is soon among these.
const MAX_EXAMINED_UNDECIDED: usize = 1000;
const MAX_NAMED_IDS: usize = 3;

const ASK_ANOTHER_LEADER: &str = "see the leader's errors with `troupe health --tasks`; `troupe cluster transfer-leader` \
                                  lets another peer try";

pub(super) fn stuck(facts: &Facts) -> Vec<Finding> {
    // Nothing moves without a leader, and the check `quorum` says so.
    if !facts.has_leader {
        return Vec::new();
    }

    let findings = [
        jobs_of_absent_nodes(facts),
        jobs_of_unregistered_nodes(facts),
        unstarted_jobs(facts),
        undecided_jobs(facts),
        overdue_waits(facts),
        runs_without_open_jobs(facts),
    ];
    findings.into_iter().flatten().collect()
}

/// The loss or removal of a node requeues its jobs in the same entry, so only a bug leaves any.
fn jobs_of_absent_nodes(Facts { state, .. }: &Facts) -> Option<Finding> {
    let is_absent = |node: &NodeId| state.nodes.get(node).is_none_or(|node| node.lost);
    let jobs = state.held.iter().filter(|((node, _), ())| is_absent(node)).map(|((_, job), ())| job);

    let advice = "cancel and rerun their runs, and report this as a bug";
    finding("job", jobs, "on a node that is lost or no member", advice)
}

/// A process that has not registered neither adopts nor reports the jobs of the process before it.
fn jobs_of_unregistered_nodes(facts: &Facts) -> Option<Finding> {
    let cannot_register = |task: &TaskReport| {
        task.name == Task::Registration.rules().name
            && task.failing_since.is_some_and(|since| age(facts, since) > MAX_UNREGISTERED_MILLIS)
    };
    let mut nodes = Vec::new();
    for member in &facts.members {
        let Some(checkup) = &member.checkup else { continue };
        nodes.extend(checkup.tasks.iter().any(cannot_register).then_some(member.id));
        nodes.extend(
            checkup.workers.tasks.iter().filter(|(_, task)| cannot_register(task)).map(|(id, _)| *id),
        );
    }
    nodes.sort();
    nodes.dedup();
    nodes.retain(|node| facts.state.held_jobs(*node).next().is_some());

    let jobs = nodes.iter().flat_map(|node| facts.state.held_jobs(*node)).map(|(id, _)| id);
    let names =
        Vec::from_iter(nodes.iter().filter_map(|node| Some(facts.state.member_name(*node)?.as_str())));
    let advice = "see why with `troupe health --tasks`; the leader may wait for such a node for leases.safe_job_ms, \
                  unless you cancel its jobs";
    Some(finding("job", jobs, "on a node that cannot register", advice)?.with_nodes(&names))
}

fn unstarted_jobs(facts: &Facts) -> Option<Finding> {
    let state = &facts.state;
    let is_late = |id: &&JobId| {
        let placed = state.jobs.get(id).filter(|job| job.state == JobState::Placed);
        placed.is_some_and(|job| age(facts, job.placed_at) > MAX_PLACED_HOURS * 60 * MINUTE)
            && !state.paused_runs.contains(&id.run)
    };
    let jobs = state.held.iter().map(|((_, job), ())| job).filter(is_late);

    let problem = format!("placed for more than {MAX_PLACED_HOURS} hours without a start");
    let advice = "see how far they have come with `troupe logs`, and check the engine of their node; or cancel and \
                  rerun their runs";
    finding("job", jobs, &problem, advice)
}

fn undecided_jobs(facts: &Facts) -> Option<Finding> {
    let is_late =
        |id: &&JobId| ready_since(facts, **id).is_some_and(|at| age(facts, at) > MAX_LEADER_MINUTES * MINUTE);
    let jobs = facts.state.undecided.iter().take(MAX_EXAMINED_UNDECIDED).map(|(id, ())| id).filter(is_late);

    let problem = format!("ready for more than {MAX_LEADER_MINUTES} minutes, but not decided");
    finding("job", jobs, &problem, ASK_ANOTHER_LEADER)
}

/// Returns when the last job that this one needs has finished. None if the job has waited only for its group, because
/// the state does not tell when that was opened.
fn ready_since(Facts { state, .. }: &Facts, id: JobId) -> Option<Timestamp> {
    let job = state.jobs.get(&id).filter(|job| job.group.is_none() || !job.needs.is_empty())?;
    let needed = job.needs.iter().filter_map(|index| state.jobs.get(&JobId { index: *index, ..id }));
    needed.map(|job| job.finished_at).chain([state.runs.get(&id.run)?.created_at]).max()
}

/// A backoff is the wait for a retry, or for the timer of an environment.
fn overdue_waits(facts: &Facts) -> Option<Finding> {
    let overdue =
        facts.state.backoffs.iter().filter(|(_, until)| age(facts, **until) > MAX_LEADER_MINUTES * MINUTE);

    let problem = format!("held by a wait that ended more than {MAX_LEADER_MINUTES} minutes ago");
    finding("job", overdue.map(|(id, _)| id), &problem, ASK_ANOTHER_LEADER)
}

/// A run ends in the same entry as its last job, so only a bug leaves one open.
fn runs_without_open_jobs(Facts { state, .. }: &Facts) -> Option<Finding> {
    let runs = state.runs.iter().filter(|(_, run)| run.outcome.is_none() && run.open_jobs == 0);

    let advice = "cancel and rerun them, and report this as a bug";
    finding("run", runs.map(|(id, _)| id), "open without an open job", advice)
}

/// The time that a jump of the clock has skipped does not count.
fn age(facts: &Facts, since: Timestamp) -> u64 {
    facts.state.without_jumps(since, facts.now).millis_since(since)
}

/// Counts the ids, and names the first few. `problem` completes the words "2 jobs are".
fn finding(
    noun: &str,
    mut ids: impl Iterator<Item: Display>,
    problem: &str,
    advice: &str,
) -> Option<Finding> {
    let named = Vec::from_iter(ids.by_ref().take(MAX_NAMED_IDS).map(|id| id.to_string()));
    if named.is_empty() {
        return None;
    }

    let total = named.len() + ids.count();
    let verb = if total == 1 { "is" } else { "are" };
    let more = if total > named.len() { ", and others" } else { "" };
    let problem = format!("{} {verb} {problem}: {}{more}", count(total, noun), named.join(", "));
    Some(Finding::new(Warning, problem, advice))
}
