//! The queue's shares, limits and next jobs as the API shows them.

use std::collections::BTreeMap;

use domain::{ClusterState, Meter, Scope, ScopeUsage, Timestamp, UnavailableNodes, WaitExplainer};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{JobView, QueueLimits};

/// The state of the queue.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct QueueView {
    /// Number of jobs that wait for a node.
    pub queued: usize,
    /// Seconds of waiting that are worth one point of priority.
    pub aging_seconds: u32,
    /// Most jobs to preempt within any hour; 0 if preemption is off.
    pub preemptions_per_hour: u32,
    /// Number of jobs that were preempted in the last hour.
    pub recent_preemptions: u32,
    /// The cluster, and each group, repository and label that has open jobs or that the policy names.
    pub scopes: Vec<ScopeView>,
    /// The queued jobs that are due first. This is their order within each share. Between shares, the one that
    /// uses the least for its weight goes next.
    pub next: Vec<TurnView>,
}

/// The jobs that a share or a limit applies to: what they use, and what they may use.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ScopeView {
    /// What the jobs have in common.
    #[schemars(extend("enum" = ["cluster", "group", "repo", "ad_hoc", "label"]))]
    pub kind: String,
    /// Name of the group, repository or label; null for other kinds and for a removed repository.
    pub name: Option<String>,
    /// The scope in words, such as `repository acme/web`.
    pub title: String,
    /// Size of its fair share; null if it has no share of its own.
    pub weight: Option<u32>,
    /// Its limits, including those from `defaults`.
    pub limits: QueueLimits,
    /// Number of jobs that are placed or running.
    pub active: u32,
    /// What the active jobs take of a share, in thousandths of a CPU. Each counts as at least one CPU.
    pub usage: u64,
    /// Number of jobs that are not finished; null for a label.
    pub open: Option<u32>,
    /// Number of placements in the last minute; null unless they are limited.
    pub recent_starts: Option<u32>,
}

/// A queued job with its place in its share.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct TurnView {
    /// The job.
    pub job: JobView,
    /// `title` of its share.
    pub share: String,
    /// Place among the queued jobs of its share, from 1.
    pub position: u64,
    /// No job that is submitted after this time gets ahead of it in its share. This is not a start time.
    pub due_at: u64,
}

impl QueueView {
    #[must_use]
    pub fn from_state(
        state: &ClusterState,
        now: Timestamp,
        absences: UnavailableNodes,
        limit: usize,
    ) -> Self {
        Self {
            queued: state.queue.len(),
            aging_seconds: state.policy().aging_seconds,
            preemptions_per_hour: state.policy().preemptions_per_hour,
            recent_preemptions: state.recent_events(&Meter::Preemptions, now),
            scopes: state
                .scope_usages(now)
                .iter()
                .map(|standing| ScopeView::from_state(state, standing))
                .collect(),
            next: TurnView::first(state, now, absences, limit),
        }
    }
}

impl TurnView {
    /// Cost: O(`most` × nodes + queued jobs that were tried before).
    #[must_use]
    pub fn first(
        state: &ClusterState,
        now: Timestamp,
        absences: UnavailableNodes,
        limit: usize,
    ) -> Vec<Self> {
        let (waits, mut positions) = (WaitExplainer::with_absences(state, now, absences), BTreeMap::new());
        let turns = state.turns().take(limit).filter_map(|turn| {
            let share = state.share_of(state.repo_of(turn.job.run));
            Some(Self {
                job: JobView::from_state(state, &waits, turn.job, state.jobs.get(&turn.job)?),
                share: state.describe_scope(&share),
                position: *positions.entry(share).and_modify(|last| *last += 1).or_insert(1),
                due_at: turn.due.0,
            })
        });
        turns.collect()
    }
}

impl ScopeView {
    pub(super) fn from_state(state: &ClusterState, standing: &ScopeUsage) -> Self {
        let (kind, name) = match &standing.scope {
            Scope::Cluster => ("cluster", None),
            Scope::Group(name) => ("group", Some(name.to_string())),
            Scope::Repo(Some(id)) => ("repo", state.repos.get(id).map(|repo| repo.name.to_string())),
            Scope::Repo(None) => ("ad_hoc", None),
            Scope::Label(name) => ("label", Some(name.to_string())),
        };
        Self {
            kind: kind.to_owned(),
            name,
            title: state.describe_scope(&standing.scope),
            weight: standing.weight,
            limits: QueueLimits::new(standing.limits),
            active: standing.count.active,
            usage: standing.count.size,
            open: (!matches!(standing.scope, Scope::Label(_))).then_some(standing.count.open),
            recent_starts: standing.recent_starts,
        }
    }
}
