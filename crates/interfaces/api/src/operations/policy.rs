//! Reads and replaces the queue's policy.

use std::collections::BTreeSet;
use std::sync::Arc;

use domain::{Machine, Policy};
use state_machine::PutPolicy;

use crate::call::Call;
use crate::dto::{PutPolicyReply, QueuePolicy};
use crate::endpoint::endpoint;
use crate::problem::Problem;
use crate::query::Queries;
pub use api_model::operations::policy::{GetQueuePolicy, PutQueuePolicy};

endpoint!(GetQueuePolicy => get_queue_policy);

async fn get_queue_policy(call: &Call<'_, GetQueuePolicy>) -> Result<QueuePolicy, Problem> {
    Ok(call.queries().policy_view())
}

endpoint!(PutQueuePolicy => put_queue_policy);

async fn put_queue_policy(call: &mut Call<'_, PutQueuePolicy>) -> Result<PutPolicyReply, Problem> {
    let body = call.unparsed_body().await?;
    // serde would take `[]` for an empty policy, which removes all limits.
    if !body.bytes.trim_ascii_start().starts_with(b"{") {
        return Err(Problem::invalid("body", "expected a JSON object"));
    }
    let input = body.parse()?;
    let policy = Arc::new(input.to_policy().map_err(|why| Problem::invalid("policy", why))?);
    let command = PutPolicy { policy: Arc::clone(&policy) };
    // Operators see no repository, but the policy names them all the same.
    let warnings = call.api.queries(None).scan(move |queries| warnings(queries, &policy)).await?;
    call.commit(command.into()).await?;
    Ok(PutPolicyReply { warnings })
}

pub(crate) fn warnings(queries: &Queries, policy: &Policy) -> Vec<String> {
    let lost = lost_mappings(queries.stored_policy(), policy);
    let idle = Vec::from_iter(policy.idle_patterns().map(idle_pattern));
    [unmatched_names(queries, policy), oversized_machines(queries, policy), zero_limits(policy), lost, idle]
        .concat()
}

fn idle_pattern(pattern: &str) -> String {
    format!(
        "runs_on: \"{pattern}\" maps nothing, because its labels are for another system, processor or device; \
         to map one of them, write its exact name"
    )
}

/// Warns if all mappings go, because `troupe queue map` and `troupe migrate` write them to no file.
fn lost_mappings(old: &Policy, new: &Policy) -> Vec<String> {
    let patterns = Vec::from_iter(old.runs_on.keys().map(String::as_str)).join(", ");
    let are_lost = new.runs_on.is_empty() && !patterns.is_empty();
    Vec::from_iter(are_lost.then(|| format!("runs_on: the policy no longer maps {patterns}")))
}

/// Warns about names that match nothing and may be misspelled. They are not errors, because the repository or
/// node may be added later.
fn unmatched_names(queries: &Queries, policy: &Policy) -> Vec<String> {
    let labels: BTreeSet<_> = queries
        .nodes()
        .flat_map(|(_, node)| node.labels.iter())
        .chain(queries.pools().flat_map(|pool| pool.labels.iter()))
        .collect();
    let pools: BTreeSet<_> = queries
        .nodes()
        .map(|(id, _)| &queries.node_properties(*id).pool)
        .chain(queries.pools().map(|pool| pool.name()))
        .collect();
    let mut warnings = Vec::new();
    for name in policy.repos.keys().filter(|name| queries.find_repo(name).is_none()) {
        warnings.push(format!("repos: no repository is named \"{name}\""));
    }
    for (name, group) in &policy.groups {
        warnings.extend(
            queries
                .unmatched_patterns(&group.repos)
                .iter()
                .map(|warning| format!("groups.{name}.repos: {warning}")),
        );
    }
    for label in policy.labels.keys().filter(|label| !labels.contains(&***label)) {
        warnings.push(format!("labels: no node has the label {label:?}"));
    }
    for (pattern, target) in policy.runs_on.iter() {
        for label in target.labels.iter().filter(|label| !queries.offers_label(label)) {
            warnings.push(format!("runs_on.{pattern:?}: no node has the label {label:?}"));
        }
        for pool in target.pool.iter().filter(|pool| !pools.contains(pool)) {
            warnings.push(format!("runs_on.{pattern:?}: no node is in the pool {pool:?}"));
        }
    }
    for (pool, repos) in policy.pool_repos.iter() {
        warnings.extend(
            queries.unmatched_patterns(repos).iter().map(|warning| format!("pools.{pool}.repos: {warning}")),
        );
    }
    for pool in policy.pools.keys().filter(|pool| !pools.contains(pool)) {
        warnings.push(format!("pools: no node is in the pool {pool:?}"));
    }
    warnings
}

/// Warns about job sizes that no current node is large enough for.
fn oversized_machines(queries: &Queries, policy: &Policy) -> Vec<String> {
    let fits = |machine: &Machine| {
        let mut all = queries
            .nodes()
            .map(|(_, node)| node.capacity.resources)
            .chain(queries.pools().map(|pool| pool.capacity.resources));
        all.any(|has| {
            machine.cpu_millis <= Some(has.cpu_millis) && machine.memory_mib <= Some(has.memory_mib)
        })
    };
    let own = policy.machines.tables().map(|(table, machine)| (table, machine.clone()));
    let mapped =
        policy.runs_on.iter().map(|(pattern, target)| (format!("runs_on.{pattern:?}"), target.size()));
    let tables = own.chain(mapped).filter(|(_, machine)| *machine != Machine::default() && !fits(machine));
    tables.map(|(table, _)| format!("{table}: no node has that many CPUs and that much memory")).collect()
}

/// Warns about limits of 0, which allow no jobs here but mean "no limit" in many other systems.
fn zero_limits(policy: &Policy) -> Vec<String> {
    let fixed =
        [("cluster", policy.cluster), ("defaults", policy.defaults.limits), ("ad_hoc", policy.ad_hoc.limits)];
    let tables = (fixed.into_iter().map(|(name, limits)| (name.to_owned(), limits)))
        .chain(policy.repos.iter().map(|(name, repo)| (format!("repos.\"{name}\""), repo.limits)))
        .chain(policy.groups.iter().map(|(name, group)| (format!("groups.{name}"), group.allowance.limits)))
        .chain(policy.labels.iter().map(|(name, limits)| (format!("labels.{name:?}"), *limits)));
    let mut warnings = Vec::new();
    for (table, limits) in tables {
        for (key, limit) in [("jobs_at_once", limits.jobs_at_once), ("open_jobs", limits.open_jobs)] {
            if limit == Some(0) {
                warnings.push(format!("{table}.{key} is 0, which allows no job; for no limit, leave it out"));
            }
        }
    }
    warnings
}
