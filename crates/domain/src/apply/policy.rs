//! Replaces the queue's policy.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult, invalid};
use crate::{
    Authority, ClusterState, Meter, Policy, Release, Reply, Right, Scope, SinceFormat, Subject, Table,
};

/// Replaces the queue's policy. Lowering a limit does not stop running jobs, but delays further jobs until
/// usage is below the limit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutPolicy {
    pub policy: Arc<Policy>,
}

impl ApplyCommand for PutPolicy {
    fn since(&self) -> Release {
        let Policy { machines, missing_labels, pool_repos, .. } = &*self.policy;
        let is_plain = *machines == SinceFormat::default()
            && *missing_labels == SinceFormat::default()
            && pool_repos.is_empty();
        if is_plain { Release::SECOND } else { Release::THIRD }
    }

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
        if context.has_release_0_4()
            && !context.is_by_administrator()
            && !context.state.policy().chooses_same_images(&self.policy)
        {
            let why = "only an administrator can change an image, or the repositories of groups while a group has one";
            return Err(invalid("image", why));
        }
        let state = &mut *context.state;
        if *state.policy() != *self.policy {
            state.stored_policy.insert((), Arc::clone(&self.policy));
            state.refresh_scopes();
            if changes_pools {
                state.refresh_closed_pools();
            }
            context.end_queued_with_missing_labels();
        }
        Ok(Reply::Done)
    }
}

impl ClusterState {
    /// Rebuilds the counters, and drops the history of shares and rates that no longer exist.
    pub(super) fn refresh_scopes(&mut self) {
        for (share, _) in self.accounts.clone().iter() {
            if self.scope_exists(share) {
                self.update_account(share);
            } else {
                self.accounts.remove(share);
            }
        }
        for (key @ (meter, _), _) in self.metered.clone().iter() {
            if self.rate_limit(meter).is_none()
                || matches!(meter, Meter::Starts(scope) if !self.scope_exists(scope))
            {
                self.metered.remove(key);
            }
        }
        // The new limits may block jobs with reservations, whose capacity would then stay unused.
        self.reservations = Table::default();
        self.recount_scopes();
    }

    fn scope_exists(&self, scope: &Scope) -> bool {
        match scope {
            Scope::Group(name) => self.policy().groups.contains_key(name),
            Scope::Repo(Some(repo)) => self.repos.contains(repo) || self.tally.count(scope).open > 0,
            Scope::Cluster | Scope::Repo(None) | Scope::Label(_) => true,
        }
    }
}
