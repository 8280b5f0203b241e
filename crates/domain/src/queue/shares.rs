//! Fair shares: the next job comes from the share that uses the least for its weight.
//!
//! What a share uses now decides, so lent nodes come back at once. Its recent average can move that up by one job,
//! which divides even a single slot by weight, over time. It can also move it down by a tenth, which makes up for
//! the time that large jobs spend waiting for room.

use std::collections::BTreeSet;

use super::account::to_fixed_point;
use super::{JobCount, Limits, Meter, Scope};
use crate::{ClusterState, Release, RepoId, ShareHistory, Timestamp};

/// What a share uses.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Usage {
    pub(crate) size: u64,
    average: u64,
}

impl Usage {
    /// The share with the lowest rank goes next. `next` is the size of its next job.
    pub(crate) fn rank(self, weight: u32, next: u64) -> u64 {
        self.average.clamp(to_fixed_point(self.size - self.size / 10), to_fixed_point(self.size + next))
            / u64::from(weight)
    }
}

/// What a scope uses, and what it may use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScopeUsage {
    pub scope: Scope,
    /// None if the scope is not a share.
    pub weight: Option<u32>,
    pub limits: Limits,
    pub count: JobCount,
    /// Placements in the last minute. None if they are not limited.
    pub recent_starts: Option<u32>,
}

impl ClusterState {
    pub(crate) fn usage(&self, share: &Scope, now: Timestamp) -> Usage {
        let size = self.tally.count(share).size;
        Usage { size, average: self.accounts.get(share).map_or(0, |account| account.average_at(now, size)) }
    }

    /// Brings a share's average up to date. Must be called before its size changes.
    pub(crate) fn update_account(&mut self, share: &Scope) {
        let account = self.accounts.get(share).copied();
        if self.release >= Release::SECOND && account.is_none_or(|account| account.at < self.now) {
            let average = self.usage(share, self.now).average;
            self.accounts
                .insert(share.clone(), ShareHistory { average, at: self.now, ..account.unwrap_or_default() });
        }
    }

    /// The share of a repository's jobs, or of ad hoc jobs.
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

    /// The cluster, and each scope that has open jobs or that the policy names.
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
        scopes.extend((policy.ad_hoc != super::Allowance::default()).then_some(Scope::Repo(None)));
        scopes.into_iter().map(|scope| self.scope_usage(scope, now)).collect()
    }
}
