//! Replaces the queue's policy.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::later::Later;
use super::{Answer, Applying, invalid};
use crate::{Added, Authority, ClusterState, Meter, Policy, Release, Reply, Right, Scope, Table};

/// A lower limit stops no job. It holds back new ones until enough have ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutPolicy {
    pub policy: Arc<Policy>,
}

impl Later for PutPolicy {
    fn since(&self) -> Release {
        let Policy { machines, missing_labels, .. } = &*self.policy;
        let is_plain = *machines == Added::default() && *missing_labels == Added::default();
        if is_plain { Release::SECOND } else { Release::THIRD }
    }

    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin)
    }

    fn apply(&self, applying: &mut Applying<'_>) -> Answer {
        self.policy.check().map_err(|why| invalid("policy", why))?;
        let state = &mut *applying.state;
        if *state.policy() != *self.policy {
            state.stored_policy.insert((), Arc::clone(&self.policy));
            state.scopes_changed();
            applying.end_queued_without_labels();
        }
        Ok(Reply::Done)
    }
}

impl ClusterState {
    /// Counts again, and forgets the history of shares and rates that no longer exist.
    pub(super) fn scopes_changed(&mut self) {
        for (share, _) in self.accounts.clone().iter() {
            if self.exists(share) {
                self.update_account(share);
            } else {
                self.accounts.remove(share);
            }
        }
        for (key @ (meter, _), _) in self.metered.clone().iter() {
            if self.rate_limit(meter).is_none()
                || matches!(meter, Meter::Starts(scope) if !self.exists(scope))
            {
                self.metered.remove(key);
            }
        }
        // The new limits may not let these jobs start, and their room would stay unused.
        self.reservations = Table::default();
        self.regroup();
    }

    fn exists(&self, scope: &Scope) -> bool {
        match scope {
            Scope::Group(name) => self.policy().groups.contains_key(name),
            Scope::Repo(Some(repo)) => self.repos.contains(repo) || self.tally.of(scope).open > 0,
            Scope::Cluster | Scope::Repo(None) | Scope::Label(_) => true,
        }
    }
}
