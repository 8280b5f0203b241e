//! Adds each attempt that ends to its workflow's usage in that month.

use std::sync::Arc;

use cluster_state::ClusterState;
use domain::{AttemptId, Capability, Outcome, Usage, UsageKey};

/// Beyond this, the oldest month loses its records.
const MAX_RECORDS: usize = 100_000;
/// A fork can bring any number of workflow files.
const MAX_WORKFLOWS_PER_MONTH: usize = 200;

pub(super) fn count_usage(state: &mut ClusterState, id: AttemptId) {
    let records = state.attempts.get(&id).zip(state.jobs.get(&id.job)).zip(state.runs.get(&id.job.run));
    let Some(((attempt, job), run)) = records.filter(|_| state.release.has(Capability::ResourceUsage)) else {
        return;
    };
    let month = common::text::rfc3339(state.now.0).chars().take("2026-03".len()).collect::<String>().into();
    let mut key = UsageKey { month, repo: run.repo, path: Arc::clone(&run.path) };
    if !state.usage.contains(&key) && workflows_with_usage(state, &key) >= MAX_WORKFLOWS_PER_MONTH {
        key.path = Arc::default();
    }
    let used = attempt.resource_use();
    let repo = run.repo.and_then(|repo| state.repos.get(&repo));
    let old = state.usage.get(&key).cloned().unwrap_or_default();
    let outcome = attempt.outcome.filter(|_| state.release.has(Capability::UsageOutcomes));
    let usage = Usage {
        repo_name: repo.map_or(old.repo_name, |repo| repo.name.to_string()),
        attempts: old.attempts + 1,
        machine_millis: old.machine_millis.saturating_add(state.now.millis_since(attempt.placed_at)),
        waiting_millis: old.waiting_millis.saturating_add(attempt.placed_at.millis_since(job.queued_at)),
        processor_millis: old.processor_millis.saturating_add(used.map_or(0, |used| used.processor_millis)),
        succeeded: (*old.succeeded + u64::from(outcome == Some(Outcome::Succeeded))).into(),
        failed: (*old.failed + u64::from(outcome.is_some_and(Outcome::is_failure))).into(),
    };
    state.usage.insert(key, usage);
    if let Some(oldest) =
        state.usage.first().filter(|_| state.usage.len() > MAX_RECORDS).map(|(key, _)| key.clone())
    {
        state.usage.remove(&oldest);
    }
}

fn workflows_with_usage(state: &ClusterState, key: &UsageKey) -> usize {
    let all = state.usage.range(UsageKey { path: Arc::default(), ..key.clone() }..);
    all.take_while(|(other, _)| other.month == key.month && other.repo == key.repo).count()
}
