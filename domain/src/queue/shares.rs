//! Fair shares: the next job comes from the share that uses the least for its weight.
//!
//! What a share uses now decides, so lent nodes come back at once. Its recent average can move that up by one job,
//! which divides even a single slot by weight, over time. It can also move it down by a tenth, which makes up for
//! the time that large jobs spend waiting for room.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Count, Limits, Meter, Scope};
use crate::{ClusterState, JobDefinition, Release, RepoId, Timestamp};

/// Binary digits after the point in averages. They are integers, because every node must compute the same bits.
const FRACTION: u32 = 24;
/// What is left of an average after a millisecond, with 48 binary digits after the point. The half-life is
/// four hours, which is long compared with most jobs.
const DECAY: u128 = (1 << 48) - 13_548_860;

/// The history of a share.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Account {
    /// The decaying average of [`Count::size`] at the time `at`.
    average: u64,
    at: Timestamp,
    /// When a job of this share last went ahead of all shares.
    pub out_of_turn_at: Timestamp,
}

/// What a job takes of its share, in thousandths of a CPU. Small jobs count as one CPU, because they take a slot.
pub(crate) fn size_of_job(job: &JobDefinition) -> u64 {
    job.resources.cpu_millis.max(1000).into()
}

fn scaled(size: u64) -> u64 {
    size.saturating_mul(1 << FRACTION)
}

impl Account {
    /// The average at a later time, if the share has had this size since.
    fn average_at(&self, now: Timestamp, size: u64) -> u64 {
        let (mut left, mut factor, mut millis) = (1_u128 << 48, DECAY, now.millis_since(self.at));
        while millis > 0 {
            if millis & 1 == 1 {
                left = (left * factor) >> 48;
            }
            (factor, millis) = ((factor * factor) >> 48, millis >> 1);
        }
        ((u128::from(self.average) * left + u128::from(scaled(size)) * ((1 << 48) - left)) >> 48) as u64
    }
}

/// What a share uses.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Usage {
    pub(crate) size: u64,
    average: u64,
}

impl Usage {
    /// The share with the lowest rank goes next. `next` is the size of its next job.
    pub(crate) fn rank(self, weight: u32, next: u64) -> u64 {
        self.average.clamp(scaled(self.size - self.size / 10), scaled(self.size + next)) / u64::from(weight)
    }
}

/// What a scope uses, and what it may use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Standing {
    pub scope: Scope,
    /// None if the scope is not a share.
    pub weight: Option<u32>,
    pub limits: Limits,
    pub count: Count,
    /// Placements in the last minute. None if they are not limited.
    pub recent_starts: Option<u32>,
}

impl ClusterState {
    pub(crate) fn usage(&self, share: &Scope, now: Timestamp) -> Usage {
        let size = self.tally.of(share).size;
        Usage { size, average: self.accounts.get(share).map_or(0, |account| account.average_at(now, size)) }
    }

    /// Brings a share's average up to date. Must be called before its size changes.
    pub(crate) fn update_account(&mut self, share: &Scope) {
        let account = self.accounts.get(share).copied();
        if self.release >= Release::SECOND && account.is_none_or(|account| account.at < self.now) {
            let average = self.usage(share, self.now).average;
            self.accounts
                .insert(share.clone(), Account { average, at: self.now, ..account.unwrap_or_default() });
        }
    }

    /// The share of a repository's jobs, or of ad hoc jobs.
    #[must_use]
    pub fn share_of(&self, repo: Option<RepoId>) -> Scope {
        self.tenant(repo).share.clone()
    }

    #[must_use]
    pub fn standing(&self, scope: Scope, now: Timestamp) -> Standing {
        let allowance = self.allowance(&scope);
        let is_share = match scope {
            Scope::Repo(repo) => self.share_of(repo) == scope,
            Scope::Group(_) => true,
            Scope::Cluster | Scope::Label(_) => false,
        };
        let starts = |_| self.recent_events(&Meter::Starts(scope.clone()), now);
        Standing {
            weight: is_share.then_some(allowance.weight.unwrap_or(1)),
            limits: allowance.limits,
            count: self.tally.of(&scope),
            recent_starts: allowance.limits.starts_per_minute.map(starts),
            scope,
        }
    }

    /// The cluster, and each scope that has open jobs or that the policy names.
    #[must_use]
    pub fn standings(&self, now: Timestamp) -> Vec<Standing> {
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
        scopes.into_iter().map(|scope| self.standing(scope, now)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_average_moves_halfway_in_four_hours() {
        let account = Account { average: scaled(8000), ..Account::default() };
        let after = |hours: u64, size| {
            (account.average_at(Timestamp(hours * 3_600_000), size) + scaled(1) / 2) >> FRACTION
        };
        assert_eq!([after(0, 0), after(4, 0), after(8, 0), after(4, 10_000)], [8000, 4000, 2000, 9000]);
        assert_eq!(after(1_000_000, 5), 5);
    }
}
