//! Fair shares: the next job comes from the share with the lowest usage relative to its weight.
//!
//! A share is ranked mainly by its current usage, so it gets idle capacity back from other shares quickly.
//! Its recent average adjusts that value. The average can raise it by at most one job, so that even a single
//! slot is divided by weight over time. It can lower it by at most a tenth, which compensates for the time
//! that large jobs wait for room.

use std::collections::BTreeSet;

use domain::{Capability, Limits, Meter, RepoId, Scope, ShareHistory, Timestamp, to_fixed_point};

use super::JobCount;
use crate::ClusterState;

/// A fair share's current usage and its recent average.
#[derive(Debug, Clone, Copy)]
pub struct Usage {
    pub size: u64,
    average: u64,
}

impl Usage {
    /// Returns the share's rank. The share with the lowest rank is served next. `next` is the size of its
    /// next job.
    pub fn rank(self, weight: u32, next: u64) -> u64 {
        self.average.clamp(to_fixed_point(self.size - self.size / 10), to_fixed_point(self.size + next))
            / u64::from(weight)
    }
}

/// A scope's current usage, together with its weight and limits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScopeUsage {
    pub scope: Scope,
    /// None if the scope is not a share.
    pub weight: Option<u32>,
    pub limits: Limits,
    pub count: JobCount,
    /// Number of placements in the last minute. None if the scope has no start rate limit.
    pub recent_starts: Option<u32>,
}

impl ClusterState {
    pub fn usage(&self, share: &Scope, now: Timestamp) -> Usage {
        let size = self.tally.count(share).size;
        Usage { size, average: self.accounts.get(share).map_or(0, |account| account.average_at(now, size)) }
    }

    /// Updates a share's average usage to the current time. Must be called before the share's usage changes.
    pub fn update_account(&mut self, share: &Scope) {
        let account = self.accounts.get(share).copied();
        if self.release.has(Capability::QueuePolicy) && account.is_none_or(|account| account.at < self.now) {
            let average = self.usage(share, self.now).average;
            self.accounts
                .insert(share.clone(), ShareHistory { average, at: self.now, ..account.unwrap_or_default() });
        }
    }

    /// Returns the fair share that a repository belongs to. `repo` is None for ad hoc jobs.
    #[must_use]
    pub fn share_of(&self, repo: Option<RepoId>) -> Scope {
        self.tenant(repo).share.clone()
    }

    #[must_use]
    pub fn scope_usage(&self, scope: Scope, now: Timestamp) -> ScopeUsage {
        let allowance = self.allowance(&scope);
        let is_share = match scope {
            Scope::Repo(repo) => self.share_of(repo) == scope,
            Scope::Group(_) => true,
            Scope::Cluster | Scope::Label(_) => false,
        };
        let starts = |_| self.recent_events(&Meter::Starts(scope.clone()), now);
        ScopeUsage {
            weight: is_share.then_some(allowance.weight.unwrap_or(1)),
            limits: allowance.limits,
            count: self.tally.count(&scope),
            recent_starts: allowance.limits.starts_per_minute.map(starts),
            scope,
        }
    }

    /// Returns the usage of the cluster, and of each scope that has open jobs or appears in the policy.
    #[must_use]
    pub fn scope_usages(&self, now: Timestamp) -> Vec<ScopeUsage> {
        let policy = self.policy();
        let mut scopes = BTreeSet::from([Scope::Cluster]);
        scopes.extend(
            self.tally.scopes.iter().filter(|(_, count)| count.open > 0).map(|(scope, _)| scope.clone()),
        );
        scopes.extend(policy.groups.keys().cloned().map(Scope::Group));
        scopes.extend(policy.labels.keys().cloned().map(Scope::Label));
        scopes.extend(
            policy.repos.keys().filter_map(|name| self.repo_names.get(name)).map(|id| Scope::Repo(Some(*id))),
        );
        scopes.extend((policy.ad_hoc != domain::Allowance::default()).then_some(Scope::Repo(None)));
        scopes.into_iter().map(|scope| self.scope_usage(scope, now)).collect()
    }
}
