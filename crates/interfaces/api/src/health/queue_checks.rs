//! The health check of queued jobs that no node can take. Does no I/O.

use std::collections::BTreeMap;

use cluster_state::{WaitExplainer, WaitReason};
use common::text::count;

use super::assessment::Severity::{Notice, Warning};
use super::assessment::{Facts, Finding, Severity};

/// Jobs that no node takes stay at the front of the queue, while the others pass them.
const MAX_EXAMINED_JOBS: usize = 100;
/// Longer than a node needs to restart.
const PATIENCE_MILLIS: u64 = 60_000;
const MAX_FINDINGS: usize = 3;

pub(super) fn queue(facts: &Facts) -> Vec<Finding> {
    let state = &facts.state;
    let explainer = WaitExplainer::new(state, facts.now);
    let mut by_reason = BTreeMap::new();
    for (key, ()) in state.queue.iter().take(MAX_EXAMINED_JOBS) {
        let Some(job) = state.jobs.get(&key.job) else { continue };
        let Some(reason) = explainer.why(key.job, job) else { continue };
        if let Some(severity) = severity(&reason, facts.now.millis_since(job.queued_at)) {
            by_reason.entry((severity, reason.to_string())).or_insert((key.job, 0)).1 += 1;
        }
    }

    let finding = |((severity, reason), (first, jobs))| {
        let problem = format!("no node can take {}: {reason}", count(jobs, "queued job"));
        Finding::new(severity, problem, format!("see what each node lacks with `troupe why {first}`"))
    };
    by_reason.into_iter().take(MAX_FINDINGS).map(finding).collect()
}

/// Returns None if the wait ends by itself. A job that asks for what no node has is its author's matter.
fn severity(reason: &WaitReason, waited_millis: u64) -> Option<Severity> {
    use WaitReason::{Draining, Full, Limit, NoNode, NoWorker, Reserved, Unavailable};
    match reason {
        Draining => Some(Warning),
        // The check `pools` names the obstacles of new workers.
        Full | Limit { .. } | Reserved { .. } | Unavailable | NoWorker { .. } => None,
        _ if waited_millis < PATIENCE_MILLIS => None,
        NoNode => Some(Warning),
        _ => Some(Notice),
    }
}
