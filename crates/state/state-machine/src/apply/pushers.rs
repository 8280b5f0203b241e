//! Fills in who has pushed, when that is learned after the move was found (docs/adr/0064).

use std::ops::Bound;
use std::sync::Arc;

use domain::planted_bugs::{Rule, is_lifted};
use domain::{DeliveryId, Event, EventKind, RefClass, RepoId};

use super::ApplyContext;

/// How many of a repository's latest runs are searched for those of a move.
const MAX_SEARCHED_RUNS: usize = 1000;

impl ApplyContext<'_> {
    /// Passes the pusher of an event's commit between a branch and its pull requests. Either may be reported first.
    pub(super) fn share_pusher(&mut self, repo: RepoId, event: &Event) {
        let state = &*self.state;
        let branch = match RefClass::from_name(&event.git_ref) {
            RefClass::Branch => event.git_ref.as_str(),
            RefClass::PullRequest => event.ref_move.as_ref().map_or("", |facts| facts.branch.as_str()),
            RefClass::Tag => return,
        };
        // Only a comparison finds a pull request without its pusher.
        let push = state.push_of(repo, branch, &event.commit).filter(|_| state.has_seen_all_refs(repo));
        let Some(push) = push else { return };
        let pusher = Arc::clone(&push.pusher);
        let requests = state.branches_and_pull_requests(repo).filter(|(_, one)| *one.branch == *branch);
        let steps = Vec::from_iter(requests.filter_map(|(name, history)| {
            Some((Arc::clone(name), history.steps.iter().rposition(|step| step.commit == push.commit)?))
        }));
        for (name, step) in steps {
            self.learn_pusher(repo, &name, step, &pusher);
        }
    }

    /// Names the pusher of the step with this index, and of all that it has started. A known pusher never changes.
    pub(super) fn learn_pusher(&mut self, repo: RepoId, git_ref: &str, index: usize, pusher: &str) {
        let before = self.state.clone();
        let Some(step) = before.ref_history(repo, git_ref).and_then(|history| history.steps.get(index))
        else {
            return;
        };
        if pusher.is_empty() || !step.pusher.is_empty() || is_lifted(Rule::LatePushers) {
            return;
        }
        self.update_ref(repo, git_ref, |history| history.steps[index].pusher = pusher.into());
        // One entry accepts all deliveries of a found move, such as its `pull_request_target`.
        let is_of_move = |id: DeliveryId| {
            let other =
                before.deliveries.get(&id).filter(|one| one.event.kind == EventKind::PullRequestTarget);
            step.delivery
                .is_some_and(|own| own == id || other.is_some_and(|one| *one.accepted == step.accepted))
        };
        let follows_move =
            |run| before.run_and_causes(run).any(|(_, run)| run.delivery.is_some_and(is_of_move));
        let latest = before.runs_of([repo], Bound::Unbounded).take(MAX_SEARCHED_RUNS);
        let runs =
            Vec::from_iter(latest.filter(|(id, run)| run.event.sender.is_empty() && follows_move(*id)));
        let pending = before.pending_deliveries.iter().map(|(id, ())| *id).filter(|id| {
            is_of_move(*id)
                || before.deliveries.get(id).and_then(|one| one.event.cause).is_some_and(follows_move)
        });
        let name = |event: &mut Arc<Event>| pusher.clone_into(&mut Arc::make_mut(event).sender);
        for id in pending.chain(step.delivery) {
            self.state.deliveries.update(&id, |one| name(&mut one.event));
        }
        for (id, _) in &runs {
            self.state.runs.update(id, |run| name(&mut Arc::make_mut(&mut run.kind).event));
        }
        for (id, _) in runs.iter().rev().filter(|(_, run)| run.rerun_of.is_none()) {
            self.tell_pusher_of_failure(*id);
        }
    }
}
