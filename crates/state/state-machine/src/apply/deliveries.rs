//! Accepts and deduplicates deliveries, and removes deliveries that started no run.

use std::fmt::Write as _;
use std::sync::Arc;

use cluster_state::{Owner, found_key};
use domain::{
    Capability, ContactKind, Coverage, Delivery, DeliveryId, DeliveryState, Event, EventKind,
    ExpansionSummary, KeyTarget, MoveNews, MoveSource, NewDefault, RefPresence, Refusal, Release, Reply,
    RepoId, Right, SinceFormat, Subject, TokenId, announces_commit, invalid, is_recovered_delivery, limits,
    not_found, shared_str,
};
use serde::{Deserialize, Serialize};

use super::repeats::mark_as_possible_repeat;
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::{Authority, Effect};

/// How long after a push was recovered its late webhook counts as a duplicate, before release 0.4.
const LATE_WEBHOOK_MILLIS: u64 = 10 * 60 * 1000;

const RETURNED: &str =
    "the ref is back at the commit where it was deleted; rerun or dispatch a workflow to build it again";

/// Accepts a verified webhook or a dispatch. If `key` or `digest` is known, the reply names the earlier
/// delivery.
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
    /// For a dispatch, run only the workflow at this path. Otherwise empty.
    pub only_path: String,
}

impl ApplyCommand for AcceptDelivery {
    const ADDS_WORK: bool = true;

    fn since(&self) -> Release {
        if self.event.ref_move.is_some() {
            Capability::RefHistory.release()
        } else if *self.event.is_from_member {
            Capability::EventOrigins.release()
        } else if self.event.whole.is_empty() {
            self.event.kind.since()
        } else {
            Capability::FullEvents.release()
        }
    }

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

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let source = if is_recovered_delivery(&self.key) {
            MoveSource::Feed
        } else {
            MoveSource::from_digest(&self.digest)
        };
        self.accept(context, source)
    }
}

impl AcceptDelivery {
    fn check_event(&self) -> Result<(), Refusal> {
        let Self { key, event, .. } = self;
        if event.is_trial() {
            return Err(invalid("event", "a trial needs its changes"));
        }
        if key.len() > limits::MAX_KEY_BYTES {
            return Err(invalid(
                "delivery key",
                format!("{} bytes, the limit is {}", key.len(), limits::MAX_KEY_BYTES),
            ));
        }
        if event.payload.len() > limits::MAX_PAYLOAD_BYTES {
            let found = event.payload.len();
            return Err(invalid(
                "payload",
                format!("{found} bytes, the limit is {}", limits::MAX_PAYLOAD_BYTES),
            ));
        }
        if event.whole.len() > limits::MAX_COMPRESSED_PAYLOAD_BYTES {
            let found = event.whole.len();
            let why = format!(
                "{found} bytes when compressed, the limit is {}",
                limits::MAX_COMPRESSED_PAYLOAD_BYTES
            );
            return Err(invalid("payload", why));
        }
        Ok(())
    }

    pub(super) fn accept(&self, context: &mut ApplyContext<'_>, source: MoveSource) -> ApplyResult {
        let Self { id, repo, ref key, digest, ref event, ref only_path } = *self;
        if !context.state.repos.contains(&repo) {
            return Err(not_found("repository", repo));
        }
        context.state.check_active(Some(repo), "a new run")?;
        self.check_event()?;
        let by_id: Arc<str> = format!("delivery:{repo}:{key}").into();
        let by_body: Arc<str> = format!("body:{repo}:{}", hex(&digest)).into();
        let by_ref: Arc<str> = format!("ref:{repo}:{}", event.git_ref).into();
        if let Some((known, of)) = context.find_delivery_by_key(&by_id).filter(|_| !key.is_empty()) {
            // An API client that reuses a key claims to repeat the same request.
            if event.kind.is_dispatch() && of != digest {
                return Err(Refusal::KeyConflict { key: key.to_owned() });
            }
            return Ok(Reply::Delivery { id: known, duplicate: true });
        }
        let has_histories = context.has(Capability::RefHistory);
        if let Some((known, _)) = context.find_delivery_by_key(&by_body) {
            let is_new = match has_histories {
                true => {
                    source == MoveSource::List
                        || context
                            .state
                            .ref_history(repo, &event.git_ref)
                            .is_some_and(|one| event.kind == EventKind::Push && one.is_continued_by(event))
                }
                false => context.continues_last_push(known, &by_ref, event),
            };
            if !is_new {
                return Ok(Reply::Delivery { id: known, duplicate: true });
            }
            context.release_key(&by_body, known);
        }
        let is_recovered = is_recovered_delivery(&self.key);
        let news = (has_histories && event.moves_ref() && announces_commit(event, only_path))
            .then(|| context.state.classify_move(repo, event, source));
        if let Some(MoveNews::Repeat { step, delivery }) = news {
            context.record_repeat(repo, event, step, source);
            return Ok(Reply::Delivery { id: delivery, duplicate: true });
        }
        let by_commit = found_key(repo, &event.git_ref, &event.commit);
        if !has_histories && let Some(known) = context.find_push_by_keys(self, &by_ref, &by_commit) {
            return Ok(Reply::Delivery { id: known, duplicate: true });
        }
        if context.state.deliveries.contains(&id) {
            return Err(Refusal::AlreadyDone { what: format!("accepting the delivery {id}") });
        }
        let by_id = Some(by_id).filter(|_| !key.is_empty());
        let by_ref = Some(by_ref).filter(|_| !has_histories && event.kind == EventKind::Push);
        let by_commit = Some(by_commit)
            .filter(|_| !has_histories && is_recovered && context.has(Capability::RecoveredPushes));
        for key in [Some(by_body), by_id, by_ref, by_commit].into_iter().flatten() {
            context.remember_key(key, KeyTarget::Delivery(id), digest);
        }
        context.put_delivery(id, repo, context.token, event.clone(), only_path);
        if is_recovered && context.state.is_catching_up(repo) {
            mark_as_possible_repeat(context.state, id);
        }
        if let Some(news) = news {
            context.record_news(id, news, source);
        }
        let is_webhook = self.authority() == Authority::Member
            && !(is_recovered && context.has(Capability::RefComparison));
        if is_webhook && only_path.is_empty() {
            context.record_contact(repo, ContactKind::Webhook, None);
        }
        Ok(Reply::Delivery { id, duplicate: false })
    }
}

/// Accepts a dispatch that a verified webhook has brought. The forge has checked that its sender may dispatch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptForgeDispatch(pub Box<AcceptDelivery>);

impl ApplyCommand for AcceptForgeDispatch {
    const ADDS_WORK: bool = true;

    fn authority(&self) -> Authority {
        Authority::Member
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if !self.0.event.kind.is_dispatch() {
            return Err(invalid("event", "expected a dispatch"));
        }
        self.0.apply(context)
    }
}

impl ApplyContext<'_> {
    /// Takes from another report of a known move what the first one has lacked.
    fn record_repeat(&mut self, repo: RepoId, event: &Event, index: usize, source: MoveSource) {
        self.update_ref(repo, &event.git_ref, |history| {
            let step = &mut history.steps[index];
            step.webhook = step.webhook.or(source.webhook());
        });
        self.learn_pusher(repo, &event.git_ref, index, &event.sender);
        self.share_pusher(repo, event);
    }

    fn record_news(&mut self, id: DeliveryId, news: MoveNews, source: MoveSource) {
        let Some(delivery) = self.state.deliveries.get(&id).cloned() else { return };
        let Delivery { repo, ref event, .. } = delivery;
        if news == MoveNews::Return && self.state.repo_has(repo, NewDefault::QuietReturningRefs) {
            self.update_ref(repo, &event.git_ref, |history| history.set_presence(RefPresence::Returned));
            self.end_delivery(id, &delivery, Arc::new([]), shared_str(RETURNED));
        } else {
            self.record_move(id, &delivery, source);
            self.share_pusher(repo, event);
        }
    }

    /// Finds the delivery of the same push as releases without [`Capability::RefHistory`] do.
    fn find_push_by_keys(
        &self,
        new: &AcceptDelivery,
        by_ref: &Arc<str>,
        by_commit: &Arc<str>,
    ) -> Option<DeliveryId> {
        let event = &new.event;
        // The webhook may have arrived since the proposer looked.
        let arrived = self
            .last_push_if_same(by_ref, event)
            .filter(|_| is_recovered_delivery(&new.key) && self.has(Capability::RefComparison));
        let is_same = |known: &DeliveryId| {
            event.kind == EventKind::Push && !self.continues_last_push(*known, by_ref, event)
        };
        arrived.or_else(|| self.find_recovered_push(by_commit).filter(is_same))
    }

    fn find_recovered_push(&self, by_commit: &Arc<str>) -> Option<DeliveryId> {
        let at = self.state.keys.get(by_commit)?.at;
        self.find_delivery_by_key(by_commit)
            .filter(|_| {
                self.has(Capability::RefComparison) || self.state.now.millis_since(at) < LATE_WEBHOOK_MILLIS
            })
            .map(|(id, _)| id)
    }

    /// Returns the ref's last push, if the event is a push of the same commit.
    fn last_push_if_same(&self, by_ref: &Arc<str>, event: &Event) -> Option<DeliveryId> {
        let (last, _) = self.find_delivery_by_key(by_ref).filter(|_| event.kind == EventKind::Push)?;
        let known = self.state.deliveries.get(&last)?;
        (known.announces_commit() && known.event.commit == event.commit).then_some(last)
    }

    /// Returns whether a push whose body was seen before is still a new push. It is new if it starts at the
    /// commit where the ref's last push ended, as when someone moves a branch back and forth.
    fn continues_last_push(&self, known: DeliveryId, by_ref: &Arc<str>, event: &Event) -> bool {
        let last = self.find_delivery_by_key(by_ref).filter(|(last, _)| *last != known);
        let ended = last.and_then(|(last, _)| Some(&self.state.deliveries.get(&last)?.event.commit));
        event.kind == EventKind::Push
            && !event.before.is_empty()
            && ended.is_some_and(|commit| *commit == event.before)
    }

    /// Removes the pending deliveries of a removed or disabled repository, because they cannot be expanded any more.
    pub(super) fn forget_pending_deliveries(&mut self, repo: RepoId) {
        let of_repo = |id: &DeliveryId| self.state.deliveries.get(id).is_some_and(|one| one.repo == repo);
        let gone: Vec<DeliveryId> =
            self.state.pending_deliveries.iter().map(|(id, ())| *id).filter(of_repo).collect();
        for id in gone {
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
        let delivery = Delivery {
            may_repeat: event.cause.is_some_and(|cause| self.state.possible_repeats.contains(&cause)).into(),
            repo,
            event: Arc::new(event),
            only_path: shared_str(only_path),
            accepted_at: self.state.now,
            tries: 0,
            state: DeliveryState::Pending { not_before: self.state.now, reason: shared_str("") },
            accepted: if self.has(Capability::DeliveryOrder) {
                self.fence.0.into()
            } else {
                SinceFormat::default()
            },
            by: by.filter(|_| self.has(Capability::ForwardedTokens)).into(),
        };
        self.state.deliveries.insert(id, delivery);
        self.state.pending_deliveries.insert(id, ());
        self.queue_status_of_delivery(id);
        self.effects.push(Effect::WakeExpansion);
    }

    /// Removes a delivery if its expansion created no runs. Other deliveries are removed with their last run.
    pub(super) fn forget_delivery_without_runs(&mut self, id: DeliveryId) {
        let delivery = self.state.deliveries.get(&id);
        if delivery
            .is_some_and(|d| matches!(&d.state, DeliveryState::Expanded { runs, .. } if runs.is_empty()))
        {
            self.state.remove_records_of(Owner::Delivery(id));
        }
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::with_capacity(bytes.len() * 2), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}
