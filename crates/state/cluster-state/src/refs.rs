//! Answers where refs are and how they got there, and compares a forge's list with that (docs/adr/0064).

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use domain::limits::KEY_WINDOW_MILLIS;
use domain::planted_bugs::{Rule, is_lifted};
use domain::replay::OldRule;
use domain::{
    Capability, Delivery, DeliveryId, Event, EventKind, MAX_TAGS_AT_ONCE, MoveNews, MoveOrder, MoveSource,
    RefClass, RefHistory, RefStep, RepoId, Timestamp,
};

use crate::ownership::owned_records;
use crate::{ClusterState, RefMove};

/// How a list of refs differs from what the cluster knows.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct RefComparison {
    /// The moves that need no build: those of a first list, and of refs that are back at a known commit.
    pub known: Vec<RefMove>,
    /// The refs that are gone, and then the moves that nothing has reported.
    pub missed: Vec<RefMove>,
}

impl ClusterState {
    #[must_use]
    pub fn ref_history(&self, repo: RepoId, git_ref: &str) -> Option<&RefHistory> {
        self.ref_histories.get(&(repo, git_ref.into())).map(|history| &**history)
    }

    /// Returns the refs of a repository, sorted by name. Some may be gone.
    pub fn ref_histories_of(&self, repo: RepoId) -> impl Iterator<Item = (&Arc<str>, &RefHistory)> {
        owned_records(&self.ref_histories, repo).map(|((_, name), history)| (name, &**history))
    }

    /// Leaves out the tags, which sort last and may be many.
    pub fn branches_and_pull_requests(&self, repo: RepoId) -> impl Iterator<Item = (&Arc<str>, &RefHistory)> {
        self.ref_histories_of(repo).take_while(|(name, _)| RefClass::from_name(name) != RefClass::Tag)
    }

    /// Returns None for a ref that is unknown or deleted, and for a closed pull request.
    #[must_use]
    pub fn head_of(&self, repo: RepoId, git_ref: &str) -> Option<&str> {
        self.ref_history(repo, git_ref)?.head().map(|commit| &**commit)
    }

    /// Returns the commits of all branches and open pull requests.
    pub fn live_heads(&self, repo: RepoId) -> impl Iterator<Item = &str> {
        self.branches_and_pull_requests(repo)
            .filter_map(|(_, history)| history.head().map(|commit| &**commit))
    }

    /// Returns the last heads of a ref, newest first.
    pub fn commits_of_ref<'a>(
        &'a self,
        repo: RepoId,
        git_ref: &str,
    ) -> impl Iterator<Item = &'a str> + use<'a> {
        let steps =
            self.ref_history(repo, git_ref).into_iter().flat_map(|history| history.steps.iter().rev());
        steps.filter(|step| !step.is_late()).map(|step| &*step.commit)
    }

    /// Returns `Less` if `one` was last the ref's head before `other`, and None unless both are remembered.
    #[must_use]
    pub fn order_in_ref(&self, repo: RepoId, git_ref: &str, one: &str, other: &str) -> Option<Ordering> {
        let age = |commit: &str| self.commits_of_ref(repo, git_ref).position(|known| known == commit);
        Some(age(other)?.cmp(&age(one)?))
    }

    /// Returns the last move of a ref to this commit whose pusher is known.
    #[must_use]
    pub fn push_of(&self, repo: RepoId, git_ref: &str, commit: &str) -> Option<&RefStep> {
        let steps = &self.ref_history(repo, git_ref)?.steps;
        steps.iter().rfind(|step| *step.commit == *commit && !step.pusher.is_empty())
    }

    /// Returns whether a comparison or a feed has delivered this commit of a ref.
    #[must_use]
    pub fn was_found(&self, repo: RepoId, git_ref: &str, commit: &str) -> bool {
        if !self.release.has(Capability::RefHistory) {
            return self.keys.contains(&crate::found_key(repo, git_ref, commit));
        }
        self.ref_history(repo, git_ref)
            .is_some_and(|history| history.steps_to(commit).any(|step| step.is_found))
    }

    /// Compares a list of refs and their commits with their histories. A repository's first list builds nothing.
    #[must_use]
    pub fn compare_refs(&self, repo: RepoId, listed: &BTreeMap<String, String>) -> RefComparison {
        // Git lists no pull requests, and most forges are not asked for tags.
        let is_linked = self.repo_status(repo).link.is_some();
        let has_any = |class: RefClass| listed.keys().any(|name| RefClass::from_name(name) == class);
        let covers_tags = !is_linked || has_any(RefClass::Tag);
        let is_covered = |name: &str| match RefClass::from_name(name) {
            RefClass::Branch => true,
            RefClass::Tag => covers_tags,
            RefClass::PullRequest => is_linked,
        };
        let gone = self
            .ref_histories_of(repo)
            .filter(|(name, _)| is_covered(name) && !listed.contains_key(&***name));
        let mut missed = Vec::from_iter(gone.filter_map(|(name, _)| self.end_of_ref(repo, name, "")));
        let mut known = Vec::new();
        for (name, commit) in listed {
            let history = self.ref_history(repo, name).filter(|history| !self.has_planted_loss(history));
            if history.and_then(RefHistory::head).is_some_and(|head| **head == **commit) {
                continue;
            }
            let from = self.head_of(repo, name).map(Arc::from);
            let change = RefMove { git_ref: name.as_str().into(), from, to: Some(commit.as_str().into()) };
            match history.filter(|history| history.find_possible_head(commit).is_some()) {
                // An expansion is about to say where the ref is.
                Some(history) if history.steps.iter().any(|step| self.awaits_order(step)) => {}
                Some(_) => known.push(change),
                None => missed.push(change),
            }
        }
        if !self.has_seen_all_refs(repo) {
            known.append(&mut missed);
            known.push(RefMove::end_of_first_list());
        }
        RefComparison { known, missed }
    }

    fn awaits_order(&self, step: &RefStep) -> bool {
        step.is_in_doubt() && step.delivery.is_some_and(|id| self.pending_deliveries.contains(&id))
    }

    /// Returns whether a planted bug makes the comparison forget this ref.
    fn has_planted_loss(&self, history: &RefHistory) -> bool {
        let is_deleted =
            |step: &RefStep| !step.is_found && step.delivery.is_some_and(|id| !self.deliveries.contains(&id));
        is_lifted(Rule::ReturningRefs) && history.head().is_none()
            || is_lifted(Rule::MovesOutliveRuns) && history.newest().is_some_and(is_deleted)
    }

    /// Returns the move that ends a ref, whose last `commit` may be unknown and empty. Returns None if the ref is already
    /// gone, or has moved on from that commit.
    #[must_use]
    pub fn end_of_ref(&self, repo: RepoId, git_ref: &str, commit: &str) -> Option<RefMove> {
        let history = self.ref_history(repo, git_ref)?;
        let head = history.head()?;
        let is_late = **head != *commit && history.steps_to(commit).next().is_some();
        (!is_late).then(|| RefMove { git_ref: git_ref.into(), from: Some(Arc::clone(head)), to: None })
    }

    /// Returns whether the tags among these moved refs must wait for a person.
    pub fn are_many_tags<'a>(&self, repo: RepoId, moved: impl IntoIterator<Item = &'a str>) -> bool {
        let tags = moved.into_iter().filter(|name| RefClass::from_name(name) == RefClass::Tag);
        !self.repo_follows(repo, OldRule::UnlimitedTags) && tags.count() > MAX_TAGS_AT_ONCE
    }

    /// Returns whether a report creates a deleted tag again. Its body may equal that of the first creation.
    #[must_use]
    pub fn recreates_tag(&self, repo: RepoId, event: &Event, source: MoveSource, now: Timestamp) -> bool {
        let history = self.ref_history(repo, &event.git_ref);
        let is_recognized = |delivery| self.is_in_key_window(delivery, now);
        self.release.has(Capability::RecreatedTags)
            && history.is_some_and(|history| history.is_tag_recreated_by(event, source, is_recognized))
    }

    /// The delivery may be gone, but its id tells its time.
    fn is_in_key_window(&self, delivery: DeliveryId, now: Timestamp) -> bool {
        !self.has_passed(delivery.timestamp().plus_millis(KEY_WINDOW_MILLIS), now)
    }

    /// Decides whether the report of a move is news for its ref.
    #[must_use]
    pub fn classify_move(&self, repo: RepoId, event: &Event, source: MoveSource, now: Timestamp) -> MoveNews {
        let Some(history) = self.ref_history(repo, &event.git_ref) else { return MoveNews::Move };
        if self.recreates_tag(repo, event, source, now) {
            return MoveNews::Move;
        }

        let builds_once = !self.repo_follows(repo, OldRule::RepeatedPushes);
        let bodies_expire = !builds_once && self.release.has(Capability::BodiesExpire);
        let remembers_body = |delivery| !bodies_expire || self.is_in_key_window(delivery, now);

        history
            .match_newest_move(event)
            .filter(|_| builds_once && source.webhook().is_some())
            .unwrap_or_else(|| history.classify(event, source, remembers_body))
    }

    /// Returns the moves that may have happened after a delivery's, but were reported or built before it. The last
    /// report comes first. Returns None if the ref's history cannot tell, because it lacks the delivery.
    #[must_use]
    pub fn possibly_newer_steps(&self, delivery: &Delivery) -> Option<Vec<&RefStep>> {
        let event = &delivery.event;
        let steps = &self.ref_history(delivery.repo, &event.git_ref).filter(|_| delivery.moves_ref())?.steps;
        let own =
            steps.iter().rposition(|step| step.delivery.is_some() && step.accepted == *delivery.accepted);
        let doubted = own.filter(|index| steps[*index].is_in_doubt());
        let mut newer = Vec::new();
        for (index, step) in steps.iter().enumerate().rev() {
            // A delivery that waits for a retry does not block later ones.
            let has_overtaken = step.is_built && step.accepted > *delivery.accepted;
            let came_first = doubted.is_some_and(|doubted| index < doubted)
                && (step.is_built || step.order != MoveOrder::Late);
            if (has_overtaken || came_first) && *step.commit != *event.commit {
                newer.push(step);
            }
        }
        (own.is_some() || !newer.is_empty()).then_some(newer)
    }

    /// Returns whether git has already shown that a list with this move was stale.
    #[must_use]
    pub fn was_stale(&self, repo: RepoId, change: &RefMove) -> bool {
        let last = self.ref_history(repo, &change.git_ref).and_then(|history| history.steps.last());
        last.is_some_and(|step| step.is_stale_listing() && change.to.as_ref() == Some(&step.commit))
    }

    /// Returns whether filters were already asked for a move that came after this delivery's.
    #[must_use]
    pub fn is_behind_filters(&self, delivery: &Delivery) -> bool {
        let Some(history) = self.ref_history(delivery.repo, &delivery.event.git_ref) else { return false };
        let is_later_and_expanded = |step: &RefStep| {
            step.accepted > *delivery.accepted
                && step.delivery.is_some_and(|id| !self.pending_deliveries.contains(&id))
        };
        history.filtered.as_ref().is_some_and(|commit| history.steps_to(commit).any(is_later_and_expanded))
    }

    /// Returns the commit for which a branch's filters were last asked, unless the push begins or ends there. They must
    /// then see the changes since that commit too. It is empty if they were never asked for a new branch.
    #[must_use]
    pub fn filter_base(&self, delivery: &Delivery) -> Option<&str> {
        let event = &delivery.event;
        let base = self.ref_history(delivery.repo, &event.git_ref)?.filtered.as_deref()?;
        let has_gap = event.kind == EventKind::Push
            && delivery.moves_ref()
            && base != event.before
            && base != event.commit
            && !self.is_behind_filters(delivery);
        (has_gap && !is_lifted(Rule::FiltersSeeGaps)).then_some(base)
    }
}
