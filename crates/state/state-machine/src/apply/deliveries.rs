//! Accepts deliveries, and removes those that started no run.
//!
//! A delivery is an event that waits to be expanded into runs. The same event can arrive several times, so a new
//! delivery is compared with the earlier ones by its id, by its body, and by its *move*: the change of a ref to
//! another commit. Troupe learns of a move from three sources (`MoveSource`):
//!
//! - a *webhook*, which the forge may send more than once;
//! - the *feed*, the forge's record of past pushes, from which Troupe *recovers* a push whose webhook is missing;
//! - a *list* of the repository's refs as they are now, which Troupe compares with the refs that it knows.
//!
//! There are two rules for comparing moves. A cluster with `Capability::RefHistory` keeps a *history* of each ref's
//! moves, which it calls *steps*, and looks the new move up there. The *older rule* has no history, and compares two
//! of the `DeliveryKeys` instead. It must stay, because old log entries must give the same state when they are replayed.

use std::sync::Arc;

use cluster_state::{Owner, found_key};
use domain::replay::OldRule;
use domain::{
    Capability, ContactKind, Coverage, Delivery, DeliveryId, DeliveryState, Event, EventKind,
    ExpansionSummary, KeyTarget, MoveNews, MoveSource, RefPresence, Refusal, Reply, RepoId, Right,
    SinceFormat, Subject, TokenId, announces_commit, invalid, is_recovered_delivery, limits, not_found,
    shared_str,
};
use serde::{Deserialize, Serialize};

use super::repeats::mark_as_possible_repeat;
use super::{ApplyCommand, ApplyContext, ApplyResult, check_limit};
use crate::{Authority, Effect};

/// Why a push gets no runs if it restores a deleted ref.
const RETURNED_REF_REASON: &str =
    "the ref is back at the commit where it was deleted; rerun or dispatch a workflow to build it again";

/// Accepts a verified webhook or a dispatch. If `key` or `digest` was seen before, the reply names the
/// earlier delivery.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptDelivery {
    /// Used only if the delivery is new.
    pub id: DeliveryId,
    pub repo: RepoId,
    /// The forge's delivery id, prefixed by the proposer (`github:<id>`). Empty if there is none.
    pub key: String,
    /// SHA-256 over repository, event name and body. Serves as a second key.
    pub digest: [u8; 32],
    pub event: Event,
    /// Usually empty, which means that all workflows are considered. A dispatch gives the path of the one workflow to
    /// run. The special value `domain::ONLY_TRIGGERS` runs none: the delivery only reads the workflows' triggers.
    pub only_path: String,
}

impl ApplyCommand for AcceptDelivery {
    const ADDS_WORK: bool = true;

    fn authority(&self) -> Authority {
        match self.event.kind {
            EventKind::WorkflowDispatch | EventKind::RepositoryDispatch => {
                Authority::Person(Right::Dispatch, Subject::Repo(self.repo))
            }
            EventKind::AdHoc => Authority::Person(Right::Submit, Subject::Repo(self.repo)),
            EventKind::Schedule | EventKind::WorkflowRun => Authority::Leader,
            // The node that received a webhook has already verified its signature.
            _ => Authority::Member,
        }
    }

    fn target_if_repeatable(&self) -> Option<KeyTarget> {
        // Without a key, the digest still finds the first copy. A new leader refuses an old one's own events.
        (self.authority() != Authority::Leader).then_some(KeyTarget::Delivery(self.id))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let source =
            if self.is_recovered() { MoveSource::Feed } else { MoveSource::from_digest(&self.digest) };
        self.accept(context, source)
    }
}

/// The keys under which the state remembers a delivery, in order to recognise its duplicates.
pub(super) struct DeliveryKeys {
    /// From the forge's id of the delivery. None if the forge sent no id.
    by_id: Option<Arc<str>>,
    by_body: Arc<str>,
    /// Leads to the ref's last push. Only the older rule uses it.
    pub(super) by_ref: Arc<str>,
    /// Leads to a recovered push of the commit. Only the older rule uses it.
    pub(super) by_commit: Arc<str>,
}

impl AcceptDelivery {
    /// Stores the delivery, unless it is a duplicate.
    pub(super) fn accept(&self, context: &mut ApplyContext<'_>, source: MoveSource) -> ApplyResult {
        let Self { id, repo, ref event, ref only_path, .. } = *self;
        if !context.state.repos.contains(&repo) {
            return Err(not_found("repository", repo));
        }
        context.state.check_active(Some(repo), "a new run")?;
        self.check_event()?;

        let keys = self.keys();
        let duplicate_of = |earlier| Ok(Reply::Delivery { id: earlier, duplicate: true });

        // The same id.
        if let Some(by_id) = &keys.by_id
            && let Some((earlier, earlier_digest)) = context.find_delivery_by_key(by_id)
        {
            // An API client that reuses a key claims to repeat the same request.
            if event.kind.is_dispatch() && earlier_digest != self.digest {
                return Err(Refusal::KeyConflict { key: self.key.clone() });
            }
            return duplicate_of(earlier);
        }

        // The same body.
        if let Some((earlier, _)) = context.find_delivery_by_key(&keys.by_body) {
            if !self.moves_ref_again(context, earlier, &keys, source) {
                return duplicate_of(earlier);
            }
            // The body stands for a new move, so its key passes from the earlier delivery to this one.
            context.release_key(&keys.by_body, earlier);
        }

        // The same move of the ref, reported by another source or with another body.
        let uses_older_rule = !context.has(Capability::RefHistory);
        if uses_older_rule && let Some(earlier) = context.find_push_by_keys(self, &keys) {
            return duplicate_of(earlier);
        }
        let move_news = if uses_older_rule { None } else { self.compare_with_history(context, source) };
        if let Some(MoveNews::Repeat { step, delivery: earlier }) = move_news {
            context.complete_known_move(repo, event, step, source);
            return duplicate_of(earlier);
        }

        // The delivery is no duplicate, so store it.
        if context.state.deliveries.contains(&id) {
            return Err(Refusal::AlreadyDone { what: format!("accepting the delivery {id}") });
        }
        self.remember_keys(context, keys);
        context.put_delivery(id, repo, context.token, event.clone(), only_path);

        if self.may_have_run_before_restore(context) {
            mark_as_possible_repeat(context.state, id);
        }
        if let Some(news) = move_news {
            context.record_new_move(id, news, source);
        }
        if self.shows_that_webhooks_arrive(context) {
            context.record_contact(repo, ContactKind::Webhook, None);
        }
        Ok(Reply::Delivery { id, duplicate: false })
    }

    /// A cluster that was restored from a backup *catches up*: it recovers the pushes that its state lacks. The cluster
    /// that it replaces may have built them already. So their jobs that are unsafe to run twice wait for a person's
    /// approval (see `repeats.rs`).
    fn may_have_run_before_restore(&self, context: &ApplyContext<'_>) -> bool {
        self.is_recovered() && context.state.is_catching_up(self.repo)
    }

    /// Asks the ref's history whether it has this move already. Returns None if the delivery reports no new commit of
    /// a ref, and so belongs in no history.
    fn compare_with_history(&self, context: &ApplyContext<'_>, source: MoveSource) -> Option<MoveNews> {
        let event = &self.event;
        let belongs_in_history = event.moves_ref() && announces_commit(event, &self.only_path);
        belongs_in_history.then(|| context.state.classify_move(self.repo, event, source, context.state.now))
    }

    fn check_event(&self) -> Result<(), Refusal> {
        // A trial is a run of somebody's local changes. It has a command of its own, which carries them.
        if self.event.is_trial() {
            return Err(invalid("event", "a trial needs its changes"));
        }

        check_limit("delivery key", self.key.len(), "bytes", limits::MAX_KEY_BYTES)?;
        check_limit("payload", self.event.payload.len(), "bytes", limits::MAX_PAYLOAD_BYTES)?;

        // `whole` is the complete payload in compressed form.
        let compressed_bytes = self.event.whole.len();
        check_limit(
            "payload",
            compressed_bytes,
            "bytes when compressed",
            limits::MAX_COMPRESSED_PAYLOAD_BYTES,
        )
    }

    fn keys(&self) -> DeliveryKeys {
        let Self { repo, key, digest, event, .. } = self;
        DeliveryKeys {
            by_id: (!key.is_empty()).then(|| format!("delivery:{repo}:{key}").into()),
            by_body: format!("body:{repo}:{}", hex::encode(digest)).into(),
            by_ref: format!("ref:{repo}:{}", event.git_ref).into(),
            by_commit: found_key(*repo, &event.git_ref, &event.commit),
        }
    }

    fn remember_keys(&self, context: &mut ApplyContext<'_>, keys: DeliveryKeys) {
        let mut wanted = vec![keys.by_body];
        wanted.extend(keys.by_id);

        if !context.has(Capability::RefHistory) {
            if self.event.kind == EventKind::Push {
                wanted.push(keys.by_ref);
            }
            if self.is_recovered() && context.has(Capability::RecoveredPushes) {
                wanted.push(keys.by_commit);
            }
        }

        for key in wanted {
            context.remember_key(key, KeyTarget::Delivery(self.id), self.digest);
        }
    }

    /// Returns whether this is a new move of the ref, although the delivery `earlier` had the same body. That
    /// happens when someone moves a branch back and forth, or pushes a deleted tag again.
    fn moves_ref_again(
        &self,
        context: &ApplyContext<'_>,
        earlier: DeliveryId,
        keys: &DeliveryKeys,
        source: MoveSource,
    ) -> bool {
        let event = &self.event;
        if !context.has(Capability::RefHistory) {
            return context.continues_last_push(earlier, keys, event);
        }
        // A list shows where the ref is now. Unlike a webhook, it cannot be an old report that was sent again.
        if source == MoveSource::List {
            return true;
        }
        if context.state.recreates_tag(self.repo, event, source, context.state.now) {
            return true;
        }

        // A push is new if it starts at the commit where the ref is now.
        let history = context.state.ref_history(self.repo, &event.git_ref);
        history.is_some_and(|history| event.kind == EventKind::Push && history.is_continued_by(event))
    }

    /// Returns whether Troupe built this delivery itself, for a push whose webhook was missing.
    pub(super) fn is_recovered(&self) -> bool {
        is_recovered_delivery(&self.key)
    }

    fn shows_that_webhooks_arrive(&self, context: &ApplyContext<'_>) -> bool {
        // The kinds of events that only a forge sends are exactly those that any member may propose.
        let is_forge_event = self.authority() == Authority::Member;
        // A recovered push shows that its webhook did not arrive. Before `RefComparison`, it counted as a webhook.
        let replaces_webhook = self.is_recovered() && context.has(Capability::RefComparison);
        // A delivery that only reads the triggers does not count either.
        let is_for_all_workflows = self.only_path.is_empty();

        is_forge_event && !replaces_webhook && is_for_all_workflows
    }
}

/// Accepts a dispatch that arrived as a verified webhook. The forge has checked that its sender may dispatch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptForgeDispatch(pub Box<AcceptDelivery>);

impl ApplyCommand for AcceptForgeDispatch {
    const ADDS_WORK: bool = true;

    fn authority(&self) -> Authority {
        Authority::Member
    }

    fn target_if_repeatable(&self) -> Option<KeyTarget> {
        self.0.target_if_repeatable()
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if !self.0.event.kind.is_dispatch() {
            return Err(invalid("event", "expected a dispatch"));
        }
        self.0.apply(context)
    }
}

impl ApplyContext<'_> {
    /// Adds what a second report tells about a move that is already in the ref's history: its webhook and its
    /// pusher. `index` is the move's position in the history.
    fn complete_known_move(&mut self, repo: RepoId, event: &Event, index: usize, source: MoveSource) {
        self.update_ref(repo, &event.git_ref, |history| {
            let step = &mut history.steps[index];
            step.webhook = step.webhook.or(source.webhook());
        });

        self.learn_pusher(repo, &event.git_ref, index, &event.sender);
        // A branch and its pull requests have separate histories, but the same person has pushed to both.
        self.share_pusher(repo, event);
    }

    /// Adds a delivery's move to its ref's history. If the move only restores a deleted ref, the delivery ends
    /// without runs.
    fn record_new_move(&mut self, id: DeliveryId, news: MoveNews, source: MoveSource) {
        let Some(delivery) = self.state.deliveries.get(&id).cloned() else { return };
        let Delivery { repo, ref event, .. } = delivery;

        if news == MoveNews::Return && !self.state.repo_follows(repo, OldRule::RunsForReturningRefs) {
            self.update_ref(repo, &event.git_ref, |history| history.set_presence(RefPresence::Returned));
            self.end_delivery(id, &delivery, Arc::new([]), shared_str(RETURNED_REF_REASON));
        } else {
            self.record_move(id, &delivery, source);
            self.share_pusher(repo, event);
        }
    }

    /// Removes the pending deliveries of a removed or disabled repository, because they cannot be expanded any more.
    pub(super) fn forget_pending_deliveries(&mut self, repo: RepoId) {
        let is_of_repo = |id: &DeliveryId| self.state.deliveries.get(id).is_some_and(|one| one.repo == repo);
        let pending: Vec<DeliveryId> =
            self.state.pending_deliveries.iter().map(|(id, ())| *id).filter(is_of_repo).collect();

        for id in pending {
            // The commit's combined status would otherwise wait for this delivery forever.
            if let Some(delivery) = self.state.deliveries.get(&id).cloned() {
                self.add_to_verdict(&delivery, &delivery.event, ExpansionSummary::new(Coverage::Cancelled));
            }
            self.state.remove_records_of(Owner::Delivery(id));
        }
    }

    /// Stores a delivery for expansion. `by` is the API token that asked for it, if any.
    pub(super) fn put_delivery(
        &mut self,
        id: DeliveryId,
        repo: RepoId,
        by: Option<TokenId>,
        event: Event,
        only_path: &str,
    ) {
        // An event's `cause` is the run that has triggered it. If that run may be a repeat, so may the event's runs.
        let may_repeat = event.cause.is_some_and(|run| self.state.possible_repeats.contains(&run));
        // `self.fence` is the index of the log entry that is being applied.
        let log_index =
            if self.has(Capability::DeliveryOrder) { self.fence.0.into() } else { SinceFormat::default() };
        let delivery = Delivery {
            may_repeat: may_repeat.into(),
            repo,
            event: Arc::new(event),
            only_path: shared_str(only_path),
            accepted_at: self.state.now,
            tries: 0,
            state: DeliveryState::Pending { not_before: self.state.now, reason: shared_str("") },
            accepted: log_index,
            by: by.filter(|_| self.has(Capability::ForwardedTokens)).into(),
        };
        self.state.deliveries.insert(id, delivery);
        self.state.pending_deliveries.insert(id, ());

        self.queue_status_of_delivery(id);
        self.effects.push(Effect::WakeExpansion);
    }

    /// Removes a delivery if its expansion created no runs. Other deliveries are removed with their last run.
    pub(super) fn forget_delivery_without_runs(&mut self, id: DeliveryId) {
        let Some(delivery) = self.state.deliveries.get(&id) else { return };
        if matches!(&delivery.state, DeliveryState::Expanded { runs, .. } if runs.is_empty()) {
            self.state.remove_records_of(Owner::Delivery(id));
        }
    }
}
