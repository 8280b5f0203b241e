//! Records the moves of refs, and what their expansions find out (docs/adr/0064).

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::{ClusterState, found_key};
use domain::limits::{DAY_MILLIS, MAX_IDLE_REFS, MAX_REF_HISTORIES};
use domain::replay::OldRule;
use domain::{
    Delivery, DeliveryId, DeliveryState, EventKind, KeyTarget, MAX_REF_STEPS, MoveFinding, MoveOrder,
    MoveSource, RefClass, RefHistory, RefPresence, RefStep, RepoId,
};

use super::ApplyContext;

/// Tags that are reported within this time count as pushed at once. Some forges send a webhook for each.
const TAG_BURST_MILLIS: u64 = 10_000;

impl ApplyContext<'_> {
    /// Changes a ref's history, which begins empty.
    pub(super) fn update_ref(&mut self, repo: RepoId, git_ref: &str, change: impl FnOnce(&mut RefHistory)) {
        let key = (repo, Arc::<str>::from(git_ref));
        let old = self.state.ref_histories.get(&key).cloned().unwrap_or_default();
        let mut history = RefHistory::clone(&old);
        change(&mut history);
        let has_moved = history.head() != old.head();
        if has_moved {
            history.changed_at = self.state.now;
        }
        self.state.ref_histories.insert(key, Arc::new(history));
        self.queue_statuses_of_ref(repo, git_ref, &old);
        if has_moved {
            self.rank_runs_of_ref(repo, git_ref, &[]);
        }
    }

    /// Adds the move of a new delivery to its ref.
    pub(super) fn record_move(&mut self, id: DeliveryId, delivery: &Delivery, source: MoveSource) {
        let Delivery { repo, ref event, .. } = *delivery;
        let class = RefClass::from_name(&event.git_ref);
        let is_new_ref = self.state.ref_history(repo, &event.git_ref).is_none();
        // A branch that no list has had is new, whichever of its pushes is reported first.
        let start = if self.state.has_seen_all_refs(repo) { "" } else { event.before.as_str() };
        self.update_ref(repo, &event.git_ref, |history| {
            // A branch that a list has lacked may never have been deleted, so its filters go on where they were.
            let is_created =
                history.head().is_none() && event.before.is_empty() && source != MoveSource::List;
            if class == RefClass::Branch && (is_created || history.filtered.is_none()) {
                let known = history.newest().map_or(start, |step| &*step.commit);
                history.filtered = Some(if is_created { "" } else { known }.into());
            }
            if let Some(facts) = &*event.ref_move {
                history.branch = facts.branch.as_str().into();
            }
            let step = new_step(history, id, delivery, source);
            history.push(step);
        });
        if class == RefClass::Tag && !event.is_among_many_tags() {
            self.hold_burst_of_tags(repo);
        }
        if is_new_ref {
            forget_oldest_refs(self.state, repo);
        }
    }

    /// Marks the recent tags that are not expanded yet, if there are too many recent ones.
    fn hold_burst_of_tags(&mut self, repo: RepoId) {
        let state = self.state.clone();
        let recent = Vec::from_iter(state.ref_histories_of(repo).filter_map(|(name, history)| {
            let is_recent =
                (history.changed_at..history.changed_at.plus_millis(TAG_BURST_MILLIS)).contains(&state.now);
            let step =
                history.newest().filter(|_| is_recent && RefClass::from_name(name) == RefClass::Tag)?;
            let delivery =
                step.delivery.filter(|_| step.presence == RefPresence::Present && !step.is_by_job)?;
            Some((&**name, delivery))
        }));
        if !state.are_many_tags(repo, recent.iter().map(|(name, _)| *name)) {
            return;
        }
        for (_, id) in recent.iter().filter(|(_, id)| state.pending_deliveries.contains(id)) {
            if state.deliveries.get(id).is_some_and(|one| !one.event.is_among_many_tags()) {
                self.state
                    .deliveries
                    .update(id, |one| Arc::make_mut(&mut one.event).mark_as_among_many_tags());
            }
        }
    }

    /// Settles the order of a delivery's move, and records how far its branch's filters have seen. `commit` is what git
    /// has resolved the event's commit to.
    pub(super) fn record_finding(
        &mut self,
        id: DeliveryId,
        delivery: &Delivery,
        finding: MoveFinding,
        commit: &str,
        has_runs: bool,
    ) {
        let Delivery { repo, ref event, .. } = *delivery;
        if !delivery.moves_ref() || self.state.ref_history(repo, &event.git_ref).is_none() {
            return;
        }
        let class = RefClass::from_name(&event.git_ref);
        let is_filtered = match finding {
            MoveFinding::Filtered => true,
            // The old rule forgets the changes of a skipped push, as GitHub does, but not those of a lost one.
            MoveFinding::Skipped => {
                self.state.repo_follows(repo, OldRule::ForgottenSkippedPushes)
                    && self.state.filter_base(delivery).is_none()
            }
            MoveFinding::Unread | MoveFinding::Late => false,
        };
        let moves_filters =
            class == RefClass::Branch && is_filtered && !self.state.is_behind_filters(delivery);
        self.update_ref(repo, &event.git_ref, |history| {
            if moves_filters {
                history.filtered = Some(event.commit.as_str().into());
            }
            let Some(index) = history.steps.iter().position(|step| step.delivery == Some(id)) else { return };
            let step = &mut history.steps[index];
            step.is_built = has_runs && finding != MoveFinding::Unread;
            // Bitbucket shortens the commits of pull requests, and a webhook may name a tag's object.
            let is_resolved = class == RefClass::Tag && !step.is_found || commit.starts_with(&*step.commit);
            if is_resolved && finding != MoveFinding::Unread {
                step.commit = commit.into();
            }
            settle_step(history, index, finding, has_runs);
        });
    }
}

fn new_step(history: &RefHistory, id: DeliveryId, delivery: &Delivery, source: MoveSource) -> RefStep {
    let event = &delivery.event;
    RefStep {
        before: event.before.as_str().into(),
        commit: event.commit.as_str().into(),
        pusher: event.sender.as_str().into(),
        delivery: Some(id),
        accepted: *delivery.accepted,
        webhook: source.webhook(),
        is_found: source.webhook().is_none(),
        is_by_job: !delivery.only_path.is_empty(),
        is_built: matches!(&delivery.state, DeliveryState::Expanded { runs, .. } if !runs.is_empty()),
        order: history.guess_order(event, source),
        presence: RefPresence::Present,
    }
}

fn settle_step(history: &mut RefHistory, index: usize, finding: MoveFinding, has_runs: bool) {
    let step = history.steps[index].clone();
    let went_at_this_step = history.newest() == Some(&step) && step.presence == RefPresence::Gone;
    match finding {
        MoveFinding::Filtered | MoveFinding::Skipped => history.steps[index].order = MoveOrder::InOrder,
        MoveFinding::Late => {
            history.steps[index].order = MoveOrder::Late;
            // Filters have seen nothing from before the first report, so the branch's next push makes up for it.
            let is_before_all = history.steps.len() < MAX_REF_STEPS && history.steps[0].before == step.commit;
            if is_before_all && !has_runs && history.filtered.is_some() {
                history.filtered = Some(step.before);
            }
        }
        // Nobody has seen a result, so a comparison may try once more. Its own move stays, or it would never stop.
        MoveFinding::Unread if !has_runs && !step.is_found => drop(history.steps.remove(index)),
        MoveFinding::Unread => {}
    }
    if went_at_this_step {
        history.set_presence(RefPresence::Gone);
    }
}

/// Keeps a repository's histories within their limits. Cost: O(its refs), so call it only when refs come or go.
pub(super) fn forget_oldest_refs(state: &mut ClusterState, repo: RepoId) {
    if state.ref_histories.len() <= MAX_IDLE_REFS {
        return;
    }
    let before = state.clone();
    let is_compared = before.has_seen_all_refs(repo);
    let lists_pull_requests = before.repo_status(repo).link.is_some();
    let default_ref = before.triggers.get(&repo).map_or("", |triggers| triggers.git_ref.as_str());
    // Without lists, a lost webhook can hide that a ref is gone.
    let idle = before.branches_and_pull_requests(repo).filter(|(name, history)| {
        let is_listed = is_compared && (lists_pull_requests || RefClass::from_name(name) == RefClass::Branch);
        (!is_listed || history.head().is_none())
            && ***name != *default_ref
            && before.now.millis_since(history.changed_at) > DAY_MILLIS
    });
    forget_beyond(state, repo, idle.collect(), MAX_IDLE_REFS);
    if state.ref_histories.len() > MAX_REF_HISTORIES {
        let rest = state.clone();
        forget_beyond(state, repo, rest.ref_histories_of(repo).collect(), MAX_REF_HISTORIES);
    }
}

/// Forgets the refs that are gone first, then tags, and of each the oldest.
fn forget_beyond(
    state: &mut ClusterState,
    repo: RepoId,
    mut refs: Vec<(&Arc<str>, &RefHistory)>,
    limit: usize,
) {
    let excess = refs.len().saturating_sub(limit);
    if excess == 0 {
        return;
    }
    refs.select_nth_unstable_by_key(excess, |&(name, history)| {
        (history.head().is_some(), RefClass::from_name(name) != RefClass::Tag, history.changed_at, name)
    });
    for (name, _) in &refs[..excess] {
        state.ref_histories.remove(&(repo, Arc::clone(name)));
    }
}

/// Builds the histories from what release 0.4 has kept: the last list, the deliveries and their keys.
pub(super) fn start_ref_histories(state: &mut ClusterState) {
    let old = state.clone();
    let digests = BTreeMap::from_iter(old.keys.iter().filter_map(|(_, key)| match key.target {
        KeyTarget::Delivery(id) => Some((id, key.digest)),
        KeyTarget::Run(_) => None,
    }));
    let listed = old.seen_refs.iter().filter(|((_, name), _)| name.starts_with("refs/"));
    let mut refs =
        BTreeMap::from_iter(listed.map(|(key, _)| (key.clone(), Vec::<(DeliveryId, &Delivery)>::new())));
    for (id, one) in old.deliveries.iter().filter(|(_, one)| old.repos.contains(&one.repo)) {
        // Only the payload has a pull request's action, but a label rarely starts runs.
        let is_built = !matches!(&one.state, DeliveryState::Expanded { runs, .. } if runs.is_empty());
        if one.moves_ref() || one.event.kind == EventKind::PullRequest && is_built && !one.event.is_trial() {
            refs.entry((one.repo, one.event.git_ref.as_str().into())).or_default().push((*id, one));
        }
    }
    for (key, mut deliveries) in refs {
        deliveries.sort_by_key(|(_, one)| *one.accepted);
        let latest = &deliveries[deliveries.len().saturating_sub(MAX_REF_STEPS - 1)..];
        let changed_at = latest.last().map_or(old.now, |(_, one)| one.accepted_at);
        let mut history = RefHistory { changed_at, ..RefHistory::default() };
        // A push that still waits may never be expanded, and the filters of the next one must then see its changes.
        let waiting = latest.iter().find(|(id, _)| old.pending_deliveries.contains(id));
        if RefClass::from_name(&key.1) == RefClass::Branch {
            history.filtered = waiting
                .filter(|(_, one)| !one.event.before.is_empty())
                .map(|(_, one)| one.event.before.as_str().into());
        }
        for (id, one) in latest {
            let source = match old.keys.contains(&found_key(one.repo, &one.event.git_ref, &one.event.commit))
            {
                true => MoveSource::List,
                false => MoveSource::from_digest(digests.get(id).unwrap_or(&[0; 32])),
            };
            let mut step = new_step(&history, *id, one, source);
            // Deliveries may be missing. With all moves in doubt, the next list picks the head without a build.
            if step.order == MoveOrder::InOrder {
                step.order = MoveOrder::ProbablyInOrder;
            }
            history.push(step);
        }
        let seen = if key.1.starts_with("refs/") { state.seen_refs.remove(&key) } else { None };
        if let Some(commit) = seen.filter(|commit| history.steps_to(commit).next().is_none()) {
            history.steps.insert(0, RefStep::without_delivery(commit));
        }
        state.ref_histories.insert(key, Arc::new(history));
    }
    old.repos.iter().for_each(|(repo, _)| forget_oldest_refs(state, *repo));
}
