//! The invariants of limits, counters, order, reservations and devices.

use std::collections::{BTreeMap, BTreeSet};

use domain::{Amount, JobState};

use super::{Check, is_held, violation};
use crate::{ClusterState, NodeProfile};

/// C-3: the incrementally updated counters and the indexes of tokens and runs equal a fresh recount.
pub(super) fn tally_matches_recount(state: &ClusterState) -> Check {
    let mut loaded = state.clone();
    loaded.recount();
    if state.token_index != loaded.token_index {
        return violation("C-3", "the index of tokens differs from their table".to_owned());
    }
    if state.run_index != loaded.run_index {
        return violation("C-3", "the index of runs differs from their table".to_owned());
    }
    if state.tally.agrees_with(&loaded.tally) {
        return Ok(());
    }
    violation("C-3", format!("counted {:?}, but the tables give {:?}", state.tally, loaded.tally))
}

/// a reservation belongs to a queued job, and its node suits the job and has no other reservation. Only
/// placed or running jobs can be preempted.
pub(super) fn reservations_are_usable(state: &ClusterState) -> Check {
    let mut nodes = BTreeSet::new();
    for (id, on) in state.reservations.iter() {
        let is_usable = state.jobs.get(id).zip(state.nodes.get(on)).is_some_and(|(job, node)| {
            job.state == JobState::Queued
                && NodeProfile::from_state(state, *on, node)
                    .mismatch(job, &Amount::required_by(job))
                    .is_none()
        });
        if !is_usable || !nodes.insert(on) {
            return violation("Q-5", format!("job {id} has a reservation on node {on}"));
        }
    }
    match state.preempted.iter().find(|(id, _)| !is_held(state, id)) {
        Some((id, _)) => violation("Q-5", format!("job {id} is being preempted, but no node holds it")),
        None => Ok(()),
    }
}

/// the unstarted jobs of a run stand at its place, and no open run is ahead of an earlier one with a common target.
pub(super) fn runs_keep_their_places(state: &ClusterState) -> Check {
    let orders = state.run_orders.iter().filter_map(|(id, order)| Some((*id, state.runs.get(id)?, order)));
    let mut open =
        Vec::from_iter(orders.filter(|(_, run, order)| run.outcome.is_none() && order.since.is_some()));
    open.sort_by_key(|(_, run, _)| run.number);
    let mut places = BTreeMap::new();
    for (id, run, order) in open {
        for (job, rank) in state.job_ranks(id) {
            if state.jobs.get(&job).is_none_or(|job| *job.ranks_from != rank) {
                return violation("Q-6", format!("job {job} is not at its run's place"));
            }
        }
        for target in &order.hints.targets {
            if places.insert((run.repo, *target), order.since).is_some_and(|earlier| earlier > order.since) {
                return violation("Q-6", format!("run {id} is ahead of an earlier run with the same target"));
            }
        }
    }
    Ok(())
}

/// N-4: every job that occupies a slot has the devices it requested, no other job has devices, and no device
/// is assigned twice.
pub(super) fn devices_have_one_job(state: &ClusterState) -> Check {
    let mut taken = BTreeSet::new();
    for ((node, id), ()) in state.held.iter().filter(|((_, id), ())| !state.copying.contains(id)) {
        let wanted: i64 = state.jobs.get(id).map_or(0, |job| Amount::required_by(job).devices.values().sum());
        let own = state.devices.get(id).map_or(&[][..], |own| own);
        if own.len() as i64 != wanted || !own.iter().all(|device| taken.insert((node, device))) {
            return violation(
                "N-4",
                format!("job {id} asked for {wanted} devices of its own, and has {own:?}"),
            );
        }
    }
    let assigned: usize = state.devices.iter().map(|(_, devices)| devices.len()).sum();
    if assigned == taken.len() { Ok(()) } else { violation("N-4", "a job that takes no room has devices") }
}

/// L-1: no entry raises a count or a rate above its limit. (A new policy may lower a limit below the count.)
pub(super) fn limits_are_never_exceeded(before: &ClusterState, after: &ClusterState) -> Check {
    if before.policy() != after.policy() || before.repo_names.len() != after.repo_names.len() {
        return Ok(());
    }
    let exceeds = |was: u32, is: u32, limit: Option<u32>| limit.is_some_and(|limit| is > limit && is > was);
    for (scope, is) in after.tally.scopes.iter() {
        let was = before.tally.count(scope);
        let limits = after.allowance(scope).limits;
        if exceeds(was.active, is.active, limits.jobs_at_once) || exceeds(was.open, is.open, limits.open_jobs)
        {
            return violation("L-1", format!("{scope:?} has {is:?} with {limits:?}"));
        }
    }
    for meter in after.metered.iter().map(|((meter, _), _)| meter).collect::<BTreeSet<_>>() {
        let [was, is] = [before, after].map(|state| state.recent_events(meter, after.now));
        if exceeds(was, is, after.rate_limit(meter)) {
            return violation(
                "L-1",
                format!("{meter:?} has {is} events, the limit is {:?}", after.rate_limit(meter)),
            );
        }
    }
    Ok(())
}

/// an unfinished job with an allow-list that blocks is marked, so that no node without a guard gets it.
pub(super) fn listed_jobs_need_a_guard(state: &ClusterState) -> Check {
    for (id, _) in state.jobs.iter().filter(|(_, job)| job.outcome().is_none() && !*job.needs_network_guard) {
        if let Some(rule) = state.network_rules(*id).required() {
            return violation("Q-7", format!("job {id} may run anywhere, despite {}", rule.source));
        }
    }
    Ok(())
}
