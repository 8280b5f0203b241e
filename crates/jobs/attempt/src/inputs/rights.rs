//! Reads what the rule for shortcuts needs to know of an attempt.

use domain::{NetworkRules, Timestamp};
use job_context::job_secrets::JobSecrets;
use shortcuts::node_payoffs::AttemptPayoffs;
use shortcuts::stamp::period_start;
use shortcuts::{Denial, JobShortcuts, Rights, Situation};

use super::job::JobInputs;
use crate::node::permissions::JobPermissions;
use crate::node::secrets::only_mentioned;
use crate::node::services::NodeServices;
use crate::work::Task;

/// `rules` are those that the node enforces for the attempt.
pub(crate) fn read(
    node: &NodeServices,
    task: &Task,
    inputs: &JobInputs,
    secrets: JobSecrets,
    rules: &NetworkRules,
    payoffs: AttemptPayoffs,
) -> JobShortcuts {
    let state = node.replica.view();
    let job = task.attempt.job;
    let Some((_, repo)) = &inputs.repo else {
        return JobShortcuts::new(Err(Denial::NoRepository), Rights::default(), 0, payoffs);
    };

    let mut rights = Rights::new(repo, &inputs.event, rules);
    // The steps of a snapshot's build get no credentials.
    if !inputs.is_builder {
        rights = rights.with_secrets(&only_mentioned(&state, job, secrets));
        if state.isolates_shadow(&inputs.event) {
            // A run in shadow has no identity, and real runs must not get the tools that it has installed.
            rights = rights.with_identity("shadow");
        } else if JobPermissions::of(&state, job).asks_for_identity {
            // What an identity token opens usually depends on the ref.
            rights = rights.with_identity(&inputs.event.git_ref);
        }
    }

    let situation = match Situation::read(&state, job, inputs.mark_rules.may_mark()) {
        // The job may have started with other secrets, or with what an earlier release gave it.
        Some(_) if task.adopted => Err(Denial::Adopted),
        Some(situation) => Ok(situation),
        None => Err(Denial::NoRepository),
    };
    let began = state.attempts().get(&task.attempt).map_or(state.now(), |attempt| attempt.placed_at);
    // Each local run registers its repository anew, and finds the stages of earlier builds in the machine's engine.
    let registered = if node.options.is_for_local_run { Timestamp::default() } else { repo.created_at };
    let period = period_start(registered, began, node.options.snapshot_lifetime);
    JobShortcuts::new(situation, rights, period, payoffs)
}
