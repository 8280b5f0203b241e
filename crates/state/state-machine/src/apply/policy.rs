//! Replaces the queue's policy.

use std::sync::Arc;

use cluster_state::{ClusterState, Table};
use domain::{Capability, Meter, Policy, Reply, Right, Scope, Subject, invalid};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Replaces the queue's policy. Lowering a limit does not stop running jobs, but delays further jobs until
/// usage is below the limit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutPolicy {
    pub policy: Arc<Policy>,
}

impl ApplyCommand for PutPolicy {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Operations)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        self.policy.check().map_err(|why| invalid("policy", why))?;
        let changes_pools = context.state.policy().pool_repos != self.policy.pool_repos;
        if changes_pools && !context.is_by_administrator() {
            return Err(invalid(
                "pools",
                "only an administrator can change which repositories a pool serves",
            ));
        }
        if context.has(Capability::MachineTrust)
            && !context.is_by_administrator()
            && !context.state.policy().chooses_same_images(&self.policy)
        {
            let why = "only an administrator can change an image, or the repositories of groups while a group has one";
            return Err(invalid("image", why));
        }
        // The table chooses the machines and images of jobs that have secrets.
        let old = context.state.policy();
        if old.runs_on != self.policy.runs_on && !context.is_by_administrator() {
            return Err(invalid("runs_on", "only an administrator can change what a label stands for"));
        }
        let changes_mapping = old.runs_on != self.policy.runs_on
            || !old.runs_on.is_empty() && old.missing_labels != self.policy.missing_labels;

        let state = &mut *context.state;
        if *state.policy() != *self.policy {
            state.stored_policy.insert((), Arc::clone(&self.policy));
            let mapped = if changes_mapping { state.map_waiting_jobs() } else { Vec::new() };
            refresh_scopes(state);
            if changes_pools {
                state.refresh_closed_pools();
            }
            mapped.into_iter().for_each(|job| context.queue_waiting_statuses(job));
            context.end_queued_with_missing_labels();
        }
        Ok(Reply::Done)
    }
}

/// Rebuilds the counters, and drops the history of shares and rates that no longer exist.
pub(super) fn refresh_scopes(state: &mut ClusterState) {
    for (share, _) in state.accounts.clone().iter() {
        if scope_exists(state, share) {
            state.update_account(share);
        } else {
            state.accounts.remove(share);
        }
    }
    for (key @ (meter, _), _) in state.metered.clone().iter() {
        if state.rate_limit(meter).is_none()
            || matches!(meter, Meter::Starts(scope) if !scope_exists(state, scope))
        {
            state.metered.remove(key);
        }
    }
    // The new limits may block jobs with reservations, whose capacity would then stay unused.
    state.reservations = Table::default();
    state.recount_scopes();
}

fn scope_exists(state: &ClusterState, scope: &Scope) -> bool {
    match scope {
        Scope::Group(name) => state.policy().groups.contains_key(name),
        Scope::Repo(Some(repo)) => state.repos.contains(repo) || state.tally.count(scope).open > 0,
        Scope::Cluster | Scope::Repo(None) | Scope::Label(_) => true,
    }
}
