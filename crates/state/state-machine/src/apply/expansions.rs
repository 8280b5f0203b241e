//! Assigns deliveries to nodes for expansion, and creates each delivery's runs exactly once.

use std::sync::Arc;

use cluster_state::Owner;
use domain::{
    Capability, ContactKind, Delivery, DeliveryId, DeliveryState, Event, EventKind, ExpansionSummary, Fence,
    Merge, NewRun, NodeId, Refusal, Reply, RunId, SinceFormat, Timestamp, Triggers, VerifiedFacts, limits,
    not_found, wrong_state,
};
use serde::{Deserialize, Serialize};

use super::runs::RunOrigin;
use super::{ApplyCommand, ApplyContext, ApplyResult, truncate_reason};
use crate::{Authority, Effect};

/// Assigns a pending delivery to a node for expansion. The entry's log index becomes the fence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignExpansion {
    pub delivery: DeliveryId,
    pub node: NodeId,
}

impl ApplyCommand for AssignExpansion {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { delivery: id, node } = *self;
        let delivery = context.state.deliveries.get(&id).ok_or_else(|| not_found("delivery", id))?;
        let DeliveryState::Pending { not_before, .. } = delivery.state else {
            return Err(wrong_state(
                format!("delivery {id}"),
                delivery.state.as_str(),
                "giving it to a node",
            ));
        };
        // From release 0.2 on, the leader may retry a delivery early, so that it is expanded before a later
        // delivery of the same ref.
        if not_before > context.state.now && !context.has(Capability::DeliveryOrder) {
            return Err(wrong_state(
                format!("delivery {id}"),
                "waiting for its next try",
                "giving it to a node",
            ));
        }
        let fit = context.state.nodes.get(&node).filter(|n| !n.lost);
        if fit.is_none() {
            return Err(Refusal::NodeUnfit { node, why: "it is unknown or lost".to_owned() });
        }
        let fence = context.fence;
        let since = context.state.now;
        context.state.deliveries.update(&id, |d| {
            d.tries = d.tries.saturating_add(1);
            d.state = DeliveryState::Expanding { node, fence, since };
        });
        context.effects.push(Effect::StartExpansion { node, delivery: id, fence });
        Ok(Reply::Done)
    }
}

/// Reports the result of a delivery's expansion. All its runs are created atomically, and only once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpandDelivery {
    pub delivery: DeliveryId,
    /// The fence of the `AssignExpansion` that gave the delivery to the node.
    pub fence: Fence,
    /// The commit from which the workflows were read. For a dispatch, the commit that its ref resolved to.
    pub commit: String,
    /// The event's ref. Looked up if the event named none.
    pub git_ref: String,
    /// The event's payload. Generated if the event had none.
    pub payload: String,
    pub runs: Vec<NewRun>,
    /// Why no run was created, or empty if there are runs. Must not contain secrets.
    pub reason: String,
    /// The triggers on the default branch, if the event is about that branch.
    pub triggers: Option<Triggers>,
    /// The run number assumed for the first run. Set only if the runs contain values computed from it. The
    /// command is refused if the repository's next run number is different.
    pub numbers_from: Option<u64>,
    /// See [`Event::merge`].
    pub merge: SinceFormat<3, Option<Arc<Merge>>>,
    /// See [`Event::verified`].
    pub verified: SinceFormat<3, Option<Arc<VerifiedFacts>>>,
    /// What the history of the event's ref learns.
    pub finding: SinceFormat<5, domain::MoveFinding>,
    /// What the commit's verdict needs beyond the runs. None for an event that does not check a commit.
    pub summary: SinceFormat<5, Option<Arc<ExpansionSummary>>>,
}

impl ApplyCommand for ExpandDelivery {
    fn authority(&self) -> Authority {
        Authority::Expander(self.delivery)
    }

    /// Creates the runs of a delivery. A run that breaks a limit is created as failed, with the reason, so
    /// that the person who pushed sees it.
    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { delivery: id, fence, numbers_from, .. } = *self;
        let Self { commit, git_ref, payload, runs, reason, triggers, merge, verified, .. } = self;
        let delivery = context.check_expansion_fence(id, fence)?;
        let present = context.next_number(Some(delivery.repo));
        if let Some(given) = numbers_from.filter(|given| *given != present) {
            return Err(Refusal::NumbersTaken { given, present });
        }
        let is_taken = |id: RunId| {
            let has_twin =
                || id.numeric().is_some_and(|number| context.state.find_by_numeric_id(number).is_some());
            context.state.runs.contains(&id) || context.has(Capability::GitHubRunIds) && has_twin()
        };
        if let Some(run) = runs.iter().find(|run| is_taken(run.id)) {
            return Err(Refusal::AlreadyDone { what: format!("making the run {}", run.id) });
        }
        if let Some(wanted) = delivery.event.warm_up.as_deref() {
            context.expand_warm_up(self, &delivery, wanted);
            return Ok(Reply::Done);
        }
        if let Some(triggers) = triggers.as_ref().filter(|_| context.state.repos.contains(&delivery.repo)) {
            context.set_triggers(delivery.repo, triggers, fence);
        }
        let mut event = (*delivery.event).clone();
        for (field, found) in
            [(&mut event.commit, commit), (&mut event.git_ref, git_ref), (&mut event.payload, payload)]
        {
            found.clone_into(field);
        }
        let facts = context.with_shadow(&delivery, verified.as_ref());
        let event = Arc::new(Event { merge: merge.clone(), verified: facts.into(), ..event });
        let mut summary = self.summary.as_deref().cloned();
        if let Some(summary) = &mut summary {
            context.state.carry_results(&delivery, &event, runs, &mut summary.skipped);
        }
        context.record_finding(id, &delivery, *self.finding, commit, !runs.is_empty());
        if let Some(summary) = summary {
            context.add_to_verdict(&delivery, &event, summary);
        }
        for run in runs {
            let number = context.take_number(Some(delivery.repo));
            let origin = RunOrigin {
                repo: Some(delivery.repo),
                number,
                delivery: Some(id),
                rerun_of: None,
                event: Arc::clone(&event),
                by: *delivery.by,
            };
            if let Err(refusal) =
                context.validate(run).and_then(|()| context.create_within_limits(run, origin.clone()))
            {
                let mut failed = NewRun::failed(run.id, run.path.clone(), refusal.to_string());
                failed.name.clone_from(&run.name);
                context.create_run(&failed, origin);
            }
        }
        let ids: Arc<[RunId]> = runs.iter().map(|run| run.id).collect();
        let is_in_order = *self.finding == domain::MoveFinding::Filtered;
        context.rank_runs_of_ref(delivery.repo, git_ref, if is_in_order { &ids[..] } else { &[] });
        // Facts are verified only after a successful fetch.
        if verified.is_some() {
            context.record_contact(delivery.repo, ContactKind::Fetch, None);
        }
        context.end_delivery(id, &delivery, ids, truncate_reason(reason));
        Ok(Reply::Done)
    }
}

/// Reports that an expansion failed, and schedules the delivery's next try.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeferDelivery {
    pub delivery: DeliveryId,
    /// The fence of the `AssignExpansion` that gave the delivery to the node.
    pub fence: Fence,
    /// Why the expansion failed. Must not contain secrets.
    pub reason: String,
    /// Earliest time of the next try.
    pub not_before: Timestamp,
}

impl ApplyCommand for DeferDelivery {
    fn authority(&self) -> Authority {
        Authority::Expander(self.delivery)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { delivery: id, fence, ref reason, not_before } = *self;
        let repo = context.check_expansion_fence(id, fence)?.repo;
        context.record_contact(repo, ContactKind::Fetch, Some(reason));
        let state = DeliveryState::Pending { not_before, reason: truncate_reason(reason) };
        context.state.deliveries.update(&id, |d| d.state = state);

        // Not after every try, because GitHub takes only 1,000 statuses of one name for a commit.
        let is_news = |one: &Delivery| one.server_wait().is_some() && one.tries.is_power_of_two();
        if context.has(Capability::ActionWaits) && context.state.deliveries.get(&id).is_some_and(is_news) {
            context.queue_status_of_delivery(id);
        }

        context.effects.push(Effect::WakeExpansion);
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    /// Marks a delivery as expanded. If `runs` is empty, `reason` says why.
    pub(super) fn end_delivery(
        &mut self,
        id: DeliveryId,
        delivery: &Delivery,
        runs: Arc<[RunId]>,
        reason: Arc<str>,
    ) {
        let has_runs = !runs.is_empty();
        self.state.deliveries.update(&id, |d| d.state = DeliveryState::Expanded { runs, reason });
        self.state.pending_deliveries.remove(&id);
        self.queue_status_of_delivery(id);
        if delivery.event.warm_up.is_some() {
            self.release_snapshot_builders();
        }
        // The next delivery of the same ref may have waited for this one.
        self.effects.push(Effect::WakeExpansion);
        // A delivery without runs is normally removed when its keys expire. Schedule and `workflow_run`
        // deliveries have no keys, so remove them here.
        let from_within = matches!(delivery.event.kind, EventKind::WorkflowRun | EventKind::Schedule);
        if from_within && !has_runs {
            self.state.remove_records_of(Owner::Delivery(id));
        }
        // If the expansion was delayed for long, such as by a git server outage, the keys have already
        // expired and cannot trigger the removal.
        if self.state.now.millis_since(delivery.accepted_at) > limits::KEY_WINDOW_MILLIS {
            self.forget_delivery_without_runs(id);
        }
    }

    fn check_expansion_fence(&self, id: DeliveryId, given: Fence) -> Result<Delivery, Refusal> {
        let delivery = self.state.deliveries.get(&id).ok_or_else(|| not_found("delivery", id))?;
        match delivery.state {
            DeliveryState::Expanding { fence, .. } if fence == given => Ok(delivery.clone()),
            DeliveryState::Expanding { fence, .. } => Err(Refusal::StaleFence { given, present: fence }),
            _ => {
                Err(wrong_state(format!("delivery {id}"), delivery.state.as_str(), "reporting its expansion"))
            }
        }
    }
}
