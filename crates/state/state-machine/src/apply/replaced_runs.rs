//! Puts the runs of replaced commits behind current work, and cancels them if the repository asks for that
//! (docs/adr/0088).

use std::collections::BTreeSet;

use cluster_state::ClusterState;
use cluster_state::options::CANCEL_REPLACED;
use domain::{Condition, EventKind, RefClass, RefHistory, RepoId, Run, RunId, TrustLevel, Urgency};

use super::ApplyContext;
use super::run_order::set_urgency;

/// A run that a move of its ref has started.
#[derive(Clone, Copy)]
struct RefRun<'a> {
    id: RunId,
    run: &'a Run,
}

impl ApplyContext<'_> {
    /// Judges a ref's open runs again. Only the `new_runs` of its head can cancel others, because a list of refs or the
    /// guessed order of a webhook may be wrong.
    pub(super) fn rank_runs_of_ref(&mut self, repo: RepoId, git_ref: &str, new_runs: &[RunId]) {
        if self.state.run_orders.is_empty() || RefClass::from_name(git_ref) == RefClass::Tag {
            return;
        }
        let state = &*self.state;
        let Some(history) = state.ref_history(repo, git_ref) else { return };
        let runs = runs_of_moves(state, repo, git_ref, history);
        let mut changed = Vec::new();
        let mut cancelled = Vec::new();
        for (index, old) in runs.iter().enumerate().filter(|(_, old)| old.run.outcome.is_none()) {
            let Some(order) = state.run_orders.get(&old.id) else { continue };
            if order.keeps_order() || order.urgency == Urgency::Prioritized || old.run.cancel_requested {
                continue;
            }
            let successor = runs[..index].iter().find(|new| replaces(new.run, old.run));
            let (urgency, from) = match successor {
                Some(_) => (Urgency::Replaced, state.now),
                None if history.is_gone() => (Urgency::Abandoned, state.now),
                None => (state.own_urgency(old.id, old.run), old.run.created_at),
            };
            changed.extend((urgency != order.urgency).then_some((old.id, urgency, from)));
            if let Some(new) =
                successor.filter(|new| new_runs.contains(&new.id) && may_cancel(state, repo, **new, *old))
            {
                cancelled.push((
                    old.id,
                    format!("run #{} of a newer commit has replaced its run", new.run.number),
                ));
            }
        }
        for (id, urgency, from) in changed {
            set_urgency(self.state, id, urgency, from);
        }
        for (id, why) in cancelled {
            // A run that has not begun leaves nothing to clean up.
            let force = self.state.jobs_of(id).all(|(_, job)| job.attempts == 0);
            self.cancel_jobs(id, force, &why);
            self.runs_to_settle.push(id);
            // Its clean-up must not wait for hours.
            if let Some(run) = self.state.runs.get(&id).cloned() {
                let urgency = self.state.own_urgency(id, &run);
                set_urgency(self.state, id, urgency, run.created_at);
            }
        }
    }
}

/// Returns the runs of the ref's head first, and those of late webhooks last. Leaves out reruns, because a person has
/// asked for exactly their commit.
fn runs_of_moves<'a>(
    state: &'a ClusterState,
    repo: RepoId,
    git_ref: &str,
    history: &'a RefHistory,
) -> Vec<RefRun<'a>> {
    let mut steps = Vec::from_iter(history.steps.iter().rev());
    steps.sort_by_key(|step| step.is_late());
    let mut seen = BTreeSet::new();
    let mut all = Vec::new();
    for step in steps {
        if !seen.insert(&*step.commit) {
            continue;
        }
        let mut runs =
            Vec::from_iter(state.runs_reporting_on(Some(repo), &step.commit).filter(|(_, run)| {
                matches!(run.event.kind, EventKind::Push | EventKind::PullRequest)
                    && run.event.git_ref == git_ref
                    && run.event.moves_ref()
                    && run.rerun_of.is_none()
            }));
        runs.sort_by_key(|(_, run)| run.number);
        all.extend(runs.into_iter().rev().map(|(id, run)| RefRun { id, run }));
    }
    all
}

/// A commit for which a filter has skipped the workflow replaces nothing: its verdict carries the older run's result.
fn replaces(new: &Run, old: &Run) -> bool {
    new.path == old.path
        && new.event.kind == old.event.kind
        && new.event.commit != old.event.commit
        && new.error.is_none()
        && !new.cancel_requested
}

fn may_cancel(state: &ClusterState, repo: RepoId, new: RefRun<'_>, old: RefRun<'_>) -> bool {
    let event = &old.run.event;
    let is_head_of_another = || {
        state.branches_and_pull_requests(repo).any(|(name, history)| {
            RefClass::from_name(name) == RefClass::from_name(&event.git_ref)
                && history.head().is_some_and(|head| **head == *event.commit)
        })
    };
    state.repos.get(&repo).is_some_and(|repo| CANCEL_REPLACED.get(repo))
        && event.trust() < TrustLevel::ProtectedRef
        && event.trust() <= new.run.event.trust()
        && !state.paused_runs.contains(&old.id)
        && state
            .jobs_of(old.id)
            .all(|(_, job)| job.environment.is_none() || job.condition == Condition::Never)
        && skipped_keys(state, new.id).is_subset(&skipped_keys(state, old.id))
        && !is_head_of_another()
}

fn skipped_keys(state: &ClusterState, run: RunId) -> BTreeSet<&str> {
    state
        .jobs_of(run)
        .filter(|(_, job)| job.condition == Condition::Never)
        .map(|(_, job)| &*job.key)
        .collect()
}
