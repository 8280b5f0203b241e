//! The invariants that relate tables to each other, and that of replicated time.

use domain::{DeliveryState, limits};

use super::{Check, violation};
use crate::{ClusterState, Owner};

/// B-1: a ref remembers a bounded number of moves, and each of their deliveries once.
pub(super) fn ref_histories_are_bounded(state: &ClusterState) -> Check {
    for ((_, name), history) in state.ref_histories.iter() {
        let deliveries = Vec::from_iter(history.steps.iter().filter_map(|step| step.delivery));
        let has_repeat = deliveries.iter().enumerate().any(|(index, id)| deliveries[..index].contains(id));
        if has_repeat || history.steps.len() > domain::MAX_REF_STEPS {
            return violation("B-1", format!("{name} has the moves {:?}", history.steps));
        }
    }
    Ok(())
}

/// T-1: related tables are consistent. For example, every job has a specification.
pub(super) fn tables_agree(state: &ClusterState) -> Check {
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
        let found = job.losses + job.failures;
        let max = job.retry.attempts;
        return violation("T-1", format!("job {id} did not succeed {found} times of {max}"));
    }
    Ok(())
}

/// T-3: no record outlives the node, delivery or run that owns it.
pub(super) fn records_have_their_owner(state: &ClusterState) -> Check {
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
pub(super) fn pending_deliveries_are_those_not_expanded(state: &ClusterState) -> Check {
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

/// T-2: each pending notification belongs to a rule or a person, and none of them has more than `MAX_NOTIFICATIONS`.
pub(super) fn notifications_belong_to_rules(state: &ClusterState) -> Check {
    let of_rule = |name: &str| state.notifications_of(name).count().min(limits::MAX_NOTIFICATIONS);
    let people = state.people.iter().map(|(id, _)| of_rule(&domain::person_as_rule(*id)));
    let allowed: usize = state.rules.iter().map(|(name, _)| of_rule(name)).chain(people).sum();
    match state.notifications.len() - allowed {
        0 => Ok(()),
        others => violation("T-2", format!("{others} messages have no rule, or are over its limit")),
    }
}

/// T-4: outside events give a ref no verdict. Only a red verdict lists failed commits, and at most `MAX_FAILED_COMMITS`.
pub(super) fn ref_verdicts_are_consistent(state: &ClusterState) -> Check {
    for (series, latest) in state.latest_results.iter() {
        let Some(verdict) = latest.verdict.as_deref() else { continue };
        let most = if verdict.is_red() { limits::MAX_FAILED_COMMITS } else { 0 };
        if *series.is_outside || verdict.failed_commits.len() > most {
            return violation("T-4", format!("{series:?} has {verdict:?}"));
        }
    }
    Ok(())
}

/// C-2: replicated time goes back only in an entry that records this.
pub(super) fn time_never_goes_back(before: &ClusterState, after: &ClusterState) -> Check {
    let mut new_jumps = after.time_jumps.iter().filter(|(index, _)| !before.time_jumps.contains(index));
    if after.now >= before.now || new_jumps.any(|(_, jump)| jump.to < jump.from) {
        Ok(())
    } else {
        violation("C-2", format!("{:?} after {:?}", after.now, before.now))
    }
}
