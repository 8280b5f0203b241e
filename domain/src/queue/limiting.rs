//! Decides whether a job may start or be added without exceeding a limit of the policy.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use super::{Limits, Scope, Tenant};
use crate::{ClusterState, JobId, Labels, Refusal, RepoId, Timestamp};

/// Events whose rate is limited. The state numbers the recent ones and keeps their times. The limit therefore
/// holds for every window, which a token bucket would not guarantee.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Meter {
    Starts(Scope),
    Preemptions,
}

impl Meter {
    fn is_recent(&self, at: Timestamp, now: Timestamp) -> bool {
        let window = match self {
            Self::Starts(_) => 60_000,
            Self::Preemptions => 3_600_000,
        };
        now.millis_since(at) < window
    }

    fn events(&self) -> RangeInclusive<(Self, u64)> {
        (self.clone(), 0)..=(self.clone(), u64::MAX)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LimitKind {
    JobsAtOnce,
    StartsPerMinute,
}

/// A limit that lets no further job start now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReachedLimit {
    pub scope: Scope,
    pub kind: LimitKind,
    pub limit: u32,
}

impl fmt::Display for ReachedLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (limit, s) = (self.limit, if self.limit == 1 { "" } else { "s" });
        match self.kind {
            LimitKind::JobsAtOnce => write!(f, "{limit} job{s} at once"),
            LimitKind::StartsPerMinute => write!(f, "{limit} start{s} per minute"),
        }
    }
}

/// What counts towards limits, but is not in the state's counters: reservations, and a plan's placements.
#[derive(Debug, Default)]
pub(crate) struct Planned(BTreeMap<Scope, (u32, u32)>);

impl Planned {
    pub(crate) fn add(&mut self, scopes: impl Iterator<Item = (Scope, Limits)>, jobs: i32, starts: u32) {
        for (scope, _) in scopes {
            let planned = self.0.entry(scope).or_default();
            *planned = (planned.0.saturating_add_signed(jobs), planned.1 + starts);
        }
    }
}

impl ClusterState {
    pub(super) fn label_limits(&self, labels: &Labels) -> impl Iterator<Item = (Scope, Limits)> {
        let limited = &self.policy().labels;
        // Looking at a job's labels is a cache miss, and most policies limit none.
        let labels = (!limited.is_empty()).then(|| labels.iter()).into_iter().flatten();
        let found = labels.filter_map(|label| limited.get_key_value(label));
        found.map(|(label, limits)| (Scope::Label(label.clone()), *limits))
    }

    /// The scopes that limit when a job starts.
    pub(crate) fn start_limits(
        &self,
        tenant: &Tenant,
        labels: &Labels,
    ) -> impl Iterator<Item = (Scope, Limits)> {
        let own = tenant
            .scopes
            .iter()
            .filter(|(_, limits)| limits.jobs_at_once.or(limits.starts_per_minute).is_some());
        own.cloned().chain(self.label_limits(labels))
    }

    /// As [`Self::reached_limit`], and counts the reservations of all other jobs.
    pub(crate) fn reached_limit_with_reservations(
        &self,
        job: JobId,
        tenant: &Tenant,
        labels: &Labels,
        now: Timestamp,
    ) -> Option<ReachedLimit> {
        // Most jobs have no limits, and need not look at the reservations.
        self.start_limits(tenant, labels).next()?;
        let mut planned = Planned::default();
        for (id, _) in self.reservations.iter().filter(|(id, _)| **id != job) {
            let Some(other) = self.jobs.get(id) else { continue };
            planned.add(self.start_limits(&self.tenant(self.repo_of(id.run)), &other.labels), 1, 0);
        }
        self.reached_limit(tenant, labels, &planned, now)
    }

    pub(crate) fn reached_limit(
        &self,
        tenant: &Tenant,
        labels: &Labels,
        planned: &Planned,
        now: Timestamp,
    ) -> Option<ReachedLimit> {
        self.start_limits(tenant, labels).find_map(|(scope, limits)| {
            let (jobs, starts) = planned.0.get(&scope).copied().unwrap_or_default();
            if let Some(limit) =
                limits.jobs_at_once.filter(|limit| self.tally.of(&scope).active + jobs >= *limit)
            {
                return Some(ReachedLimit { scope, kind: LimitKind::JobsAtOnce, limit });
            }
            let limit = limits.starts_per_minute?;
            let is_allowed = self.rate_allows(Meter::Starts(scope.clone()), limit, starts + 1, now);
            (!is_allowed).then_some(ReachedLimit { scope, kind: LimitKind::StartsPerMinute, limit })
        })
    }

    /// Refuses this many new jobs of a repository if they would exceed a limit on open jobs.
    pub fn check_open_limits(&self, repo: Option<RepoId>, jobs: usize) -> Result<(), Refusal> {
        if self.stored_policy.is_empty() || jobs == 0 {
            return Ok(());
        }
        for (scope, limits) in &self.tenant(repo).scopes {
            let (open, more) = (self.tally.of(scope).open, jobs as u32);
            if let Some(limit) = limits.open_jobs.filter(|limit| open.saturating_add(more) > *limit) {
                return Err(Refusal::TooManyOpen { scope: self.scope_in_words(scope), open, more, limit });
            }
        }
        Ok(())
    }

    /// Whether the budget allows this many more preemptions.
    pub(crate) fn may_preempt(&self, jobs: usize, now: Timestamp) -> bool {
        self.rate_allows(Meter::Preemptions, self.policy().preemptions_per_hour, jobs as u32, now)
    }

    fn rate_allows(&self, meter: Meter, limit: u32, more: u32, now: Timestamp) -> bool {
        let Some(allowed) = limit.checked_sub(more) else { return false };
        // The event before the `allowed` latest ones must have left the window.
        let number = self.last_event(&meter).saturating_sub(allowed.into());
        let key = (meter, number);
        self.metered.get(&key).is_none_or(|at| !key.0.is_recent(*at, now))
    }

    /// Events are numbered from 1.
    fn last_event(&self, meter: &Meter) -> u64 {
        self.metered.range(meter.events()).next_back().map_or(0, |((_, number), _)| *number)
    }

    /// How many events the meter's window contains. Events are recorded only while their rate is limited.
    #[must_use]
    pub fn recent_events(&self, meter: &Meter, now: Timestamp) -> u32 {
        self.metered.range(meter.events()).rev().take_while(|(_, at)| meter.is_recent(**at, now)).count()
            as u32
    }

    pub(crate) fn rate_limit(&self, meter: &Meter) -> Option<u32> {
        match meter {
            Meter::Starts(scope) => self.allowance(scope).limits.starts_per_minute,
            Meter::Preemptions => Some(self.policy().preemptions_per_hour),
        }
    }

    pub(crate) fn record_event(&mut self, meter: &Meter) {
        self.metered.insert((meter.clone(), self.last_event(meter) + 1), self.now);
        // Two at a time are enough to catch up, and keep each entry fast.
        let old =
            self.metered.range(meter.events()).take(2).filter(|(_, at)| !meter.is_recent(**at, self.now));
        for key in old.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            self.metered.remove(&key);
        }
    }
}
