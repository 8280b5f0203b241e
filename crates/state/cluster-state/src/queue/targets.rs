//! Finds what a run may deploy or publish to. Runs with a common target keep their order.

use std::collections::BTreeSet;

use domain::{
    ANY_WORKFLOW, Condition, Effects, Event, EventKind, NewJob, NewRun, RefClass, RepoId, TrustLevel,
};

use super::hints::text_hash;
use crate::ClusterState;
use crate::effects::filters_own_changes;

impl ClusterState {
    /// Returns the hashes of a run's environments and concurrency groups, and of its workflow.
    fn possible_targets(&self, repo: RepoId, event: &Event, run: &NewRun, has_sign: bool) -> Vec<u64> {
        let jobs = Vec::from_iter(jobs_that_may_run(run));
        // A run that cancels the others of its group waits for none of them.
        let of_run = run.concurrency.iter().filter(|group| !group.cancel_in_progress);
        let groups = jobs.iter().filter_map(|job| job.concurrency.as_ref()).chain(of_run);
        let mut targets = BTreeSet::from_iter(groups.map(|of| format!("group {}", of.group.to_lowercase())));
        let environments = jobs.iter().filter_map(|job| job.environment.as_ref());
        targets.extend(environments.map(|name| format!("environment {}", name.to_lowercase())));
        let keeps_order = !targets.is_empty()
            || jobs.iter().any(|job| !job.retry.lost)
            || self.is_followed(repo, &run.name)
            || has_sign;
        if !keeps_order {
            return Vec::new();
        }
        // Runs with a common target move each other, so a fork has none in common with anybody else.
        if event.trust() == TrustLevel::Fork {
            return vec![text_hash(&format!("fork {} {}", event.git_ref, run.path))];
        }
        let pull_request = if event.kind.builds_pull_request() { event.git_ref.as_str() } else { "" };
        targets.insert(format!("workflow {pull_request} {}", run.path));
        targets.iter().map(|target| text_hash(target)).collect()
    }

    /// A follower may deploy, in the order in which the runs of this workflow end.
    fn is_followed(&self, repo: RepoId, workflow: &str) -> bool {
        let followers = self.triggers.get(&repo).into_iter().flat_map(|triggers| triggers.follows.iter());
        let mut names = followers.filter(|one| one.completed).flat_map(|one| &one.workflows);
        names.any(|name| name == ANY_WORKFLOW || name.eq_ignore_ascii_case(workflow))
    }

    /// Returns [`domain::QueueHints::targets`]. A protected branch or a tag needs no sign, and a pull request needs a clear one.
    pub(super) fn order_targets(&self, repo: RepoId, event: &Event, run: &NewRun) -> Vec<u64> {
        let effects = run.jobs.iter().map(|job| *job.effects).max().unwrap_or_default();
        let has_sign = effects != Effects::None || filters_own_changes(event, run);
        // A warm-up runs only a set-up, joins no group and has no follower.
        if event.warm_up.is_some() {
            return Vec::new();
        }
        let mut targets = self.possible_targets(repo, event, run, has_sign);
        let is_clear = effects == Effects::Likely || has_deployment_settings(run);
        let is_tag = RefClass::from_name(&event.git_ref) == RefClass::Tag;
        let is_protected = event.verified.as_ref().is_some_and(|facts| facts.is_protected);
        // Schedules and other branches lack this target, so a push does not pull them forward.
        let of_ref =
            text_hash(&format!("ref {} {}", if is_tag { "tags" } else { event.git_ref.as_str() }, run.path));
        match event.kind {
            EventKind::Push | EventKind::Release if is_tag || is_protected => targets.push(of_ref),
            EventKind::Push if !targets.is_empty() => {
                if !is_clear {
                    targets.clear();
                }
                targets.push(of_ref);
            }
            EventKind::PullRequest if !is_clear => targets.clear(),
            _ => {}
        }
        targets
    }
}

fn jobs_that_may_run(run: &NewRun) -> impl Iterator<Item = &NewJob> {
    run.jobs.iter().filter(|job| job.condition != Condition::Never)
}

/// A concurrency group counts, because a run that is put back would hold up its successor there, or cancel that one's job.
fn has_deployment_settings(run: &NewRun) -> bool {
    run.concurrency.as_ref().is_some_and(|group| !group.cancel_in_progress)
        || jobs_that_may_run(run)
            .any(|job| job.environment.is_some() || job.concurrency.is_some() || !job.retry.lost)
}
