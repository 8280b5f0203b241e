//! Decides whether a job may start or be added without exceeding a limit of the policy.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::LazyLock;

use domain::{Allowance, JobId, Labels, Limits, Meter, Policy, Refusal, RepoId, Scope, Timestamp};

use super::Tenant;
use crate::{ClusterState, JobView};

impl JobView {
    #[must_use]
    pub fn policy(&self) -> &Policy {
        static DEFAULT: LazyLock<Policy> = LazyLock::new(Policy::default);
        self.stored_policy().get(&()).map_or(&DEFAULT, |policy| policy)
    }
}

impl ClusterState {
    /// Returns a scope's weight and limits, with the policy's defaults filled in.
    #[must_use]
    pub fn allowance(&self, scope: &Scope) -> Allowance {
        let policy = self.policy();
        let only = |limits: &Limits| Allowance { weight: None, limits: *limits };
        match scope {
            Scope::Cluster => only(&policy.cluster),
            Scope::Label(label) => policy.labels.get(label).map(only).unwrap_or_default(),
            Scope::Group(name) => policy.groups.get(name).map(|group| group.allowance).unwrap_or_default(),
            Scope::Repo(None) => policy.ad_hoc.or(policy.defaults),
            Scope::Repo(Some(id)) => {
                let own = self.repos.get(id).and_then(|repo| policy.repos.get(&repo.name));
                own.map_or(policy.defaults, |own| own.or(policy.defaults))
            }
        }
    }

    /// Describes a scope for messages, such as "repository acme/web".
    #[must_use]
    pub fn describe_scope(&self, scope: &Scope) -> String {
        match scope {
            Scope::Cluster => "the cluster".to_owned(),
            Scope::Label(label) => format!("label {label:?}"),
            Scope::Group(name) => format!("group {name}"),
            Scope::Repo(None) => "ad hoc jobs".to_owned(),
            Scope::Repo(Some(id)) => match self.repos.get(id) {
                Some(repo) => format!("repository {}", repo.name),
                None => "a removed repository".to_owned(),
            },
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LimitKind {
    JobsAtOnce,
    StartsPerMinute,
}

/// A limit that currently prevents further jobs from starting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReachedLimit {
    pub scope: Scope,
    pub kind: LimitKind,
    pub limit: u32,
}

impl fmt::Display for ReachedLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let limit = self.limit;
        let s = if self.limit == 1 { "" } else { "s" };
        match self.kind {
            LimitKind::JobsAtOnce => write!(f, "{limit} job{s} at once"),
            LimitKind::StartsPerMinute => write!(f, "{limit} start{s} per minute"),
        }
    }
}

/// Usage that counts towards limits but is not in the state's counters yet: reservations and planned
/// placements. Holds the numbers of jobs and of starts for each scope. Jobs that are about to stop count negatively.
#[derive(Debug, Clone, Default)]
pub struct PlannedUsage(BTreeMap<Scope, (i32, u32)>);

impl PlannedUsage {
    pub fn add(&mut self, scopes: impl Iterator<Item = (Scope, Limits)>, jobs: i32, starts: u32) {
        for (scope, _) in scopes {
            let planned = self.0.entry(scope).or_default();
            *planned = (planned.0 + jobs, planned.1 + starts);
        }
    }
}

impl ClusterState {
    pub(super) fn label_limits(&self, labels: &Labels) -> impl Iterator<Item = (Scope, Limits)> {
        let limited = &self.policy().labels;
        // Most policies limit no labels. Avoid reading the job's labels then, which costs a CPU cache miss.
        let labels = (!limited.is_empty()).then(|| labels.iter()).into_iter().flatten();
        let found = labels.filter_map(|label| limited.get_key_value(label));
        found.map(|(label, limits)| (Scope::Label(label.clone()), *limits))
    }

    /// Returns the scopes whose concurrency or start rate limits apply to a job, each with its limits.
    pub fn start_limits(&self, tenant: &Tenant, labels: &Labels) -> impl Iterator<Item = (Scope, Limits)> {
        let own = tenant
            .scopes
            .iter()
            .filter(|(_, limits)| limits.jobs_at_once.or(limits.starts_per_minute).is_some());
        own.cloned().chain(self.label_limits(labels))
    }

    /// Returns the usage with which limits are judged as if no hidden work ran.
    #[must_use]
    pub fn discount_for_hidden_work(&self) -> PlannedUsage {
        let mut usage = PlannedUsage::default();
        for ((.., id), _) in self.tally.hidden.iter() {
            let Some(job) = self.jobs.get(id) else { continue };
            usage.add(self.start_limits(&self.tenant(self.repo_of(id.run)), &job.labels), -1, 0);
        }
        usage
    }

    /// Like [`Self::reached_limit`], but counts other jobs that have a reservation as running.
    pub fn reached_limit_with_reservations(
        &self,
        job: JobId,
        tenant: &Tenant,
        labels: &Labels,
        now: Timestamp,
    ) -> Option<ReachedLimit> {
        self.reached_limit_beside(|other| other != job, tenant, labels, now)
    }

    /// Counts the reservations of the jobs that pass `counts` as running jobs.
    pub(super) fn reached_limit_beside(
        &self,
        counts: impl Fn(JobId) -> bool,
        tenant: &Tenant,
        labels: &Labels,
        now: Timestamp,
    ) -> Option<ReachedLimit> {
        // Most jobs have no limits, so return before scanning the reservations.
        self.start_limits(tenant, labels).next()?;
        let mut planned = PlannedUsage::default();
        for (id, _) in self.reservations.iter().filter(|(id, _)| counts(**id)) {
            let Some(other) = self.jobs.get(id) else { continue };
            planned.add(self.start_limits(&self.tenant(self.repo_of(id.run)), &other.labels), 1, 0);
        }
        self.reached_limit(tenant, labels, &planned, now)
    }

    pub fn reached_limit(
        &self,
        tenant: &Tenant,
        labels: &Labels,
        planned: &PlannedUsage,
        now: Timestamp,
    ) -> Option<ReachedLimit> {
        self.start_limits(tenant, labels).find_map(|(scope, limits)| {
            let (jobs, starts) = planned.0.get(&scope).copied().unwrap_or_default();
            let is_reached =
                |limit: &u32| self.tally.count(&scope).active.saturating_add_signed(jobs) >= *limit;
            if let Some(limit) = limits.jobs_at_once.filter(is_reached) {
                return Some(ReachedLimit { scope, kind: LimitKind::JobsAtOnce, limit });
            }
            let limit = limits.starts_per_minute?;
            let is_allowed = self.rate_allows(Meter::Starts(scope.clone()), limit, starts + 1, now);
            (!is_allowed).then_some(ReachedLimit { scope, kind: LimitKind::StartsPerMinute, limit })
        })
    }

    /// Fails if adding `jobs` jobs to a repository would exceed a limit on open jobs.
    pub fn check_open_limits(&self, repo: Option<RepoId>, jobs: usize) -> Result<(), Refusal> {
        if self.stored_policy.is_empty() || jobs == 0 {
            return Ok(());
        }
        for (scope, limits) in &self.tenant(repo).scopes {
            let open = self.tally.count(scope).open;
            let more = jobs as u32;
            if let Some(limit) = limits.open_jobs.filter(|limit| open.saturating_add(more) > *limit) {
                return Err(Refusal::TooManyOpen { scope: self.describe_scope(scope), open, more, limit });
            }
        }
        Ok(())
    }

    /// Returns whether one more job leaves half of each limit on open jobs free. Jobs that nobody asked for must not
    /// get a push refused.
    pub fn is_far_from_open_limits(&self, repo: Option<RepoId>) -> bool {
        self.tenant(repo).scopes.iter().all(|(scope, limits)| {
            limits.open_jobs.is_none_or(|limit| self.tally.count(scope).open < limit / 2)
        })
    }

    /// Returns whether `jobs` more preemptions stay within the hourly limit.
    pub fn may_preempt(&self, jobs: usize, now: Timestamp) -> bool {
        self.rate_allows(Meter::Preemptions, self.policy().preemptions_per_hour, jobs as u32, now)
    }

    fn rate_allows(&self, meter: Meter, limit: u32, more: u32, now: Timestamp) -> bool {
        let Some(allowed) = limit.checked_sub(more) else { return false };
        // The window may hold at most `allowed` earlier events, so the event before those must have left it.
        let number = self.last_event_number(&meter).saturating_sub(allowed.into());
        let key = (meter, number);
        self.metered.get(&key).is_none_or(|at| !key.0.is_recent(*at, now))
    }

    /// Returns the sequence number of the meter's latest event, or 0 if it has none.
    fn last_event_number(&self, meter: &Meter) -> u64 {
        self.metered.range(meter.events()).next_back().map_or(0, |((_, number), _)| *number)
    }

    /// Counts the events in the meter's time window. Events are recorded only while their rate is limited.
    #[must_use]
    pub fn recent_events(&self, meter: &Meter, now: Timestamp) -> u32 {
        self.metered.range(meter.events()).rev().take_while(|(_, at)| meter.is_recent(**at, now)).count()
            as u32
    }

    pub fn rate_limit(&self, meter: &Meter) -> Option<u32> {
        match meter {
            Meter::Starts(scope) => self.allowance(scope).limits.starts_per_minute,
            Meter::Preemptions => Some(self.policy().preemptions_per_hour),
        }
    }

    pub fn record_event(&mut self, meter: &Meter) {
        self.metered.insert((meter.clone(), self.last_event_number(meter) + 1), self.now);
        // Remove at most two expired events per new event. That clears any backlog and bounds the time of one
        // apply.
        let old =
            self.metered.range(meter.events()).take(2).filter(|(_, at)| !meter.is_recent(**at, self.now));
        for key in old.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            self.metered.remove(&key);
        }
    }
}
