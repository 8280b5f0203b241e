//! Gives deliveries to nodes for expansion, and creates their runs once.

use std::sync::Arc;

use super::runs::Origin;
use super::{Answer, Applying, clipped, not_found, wrong_state};
use crate::{
    Delivery, DeliveryId, DeliveryState, Effect, Event, EventKind, Fence, Merge, NewRun, NodeId, Refusal,
    Reply, RunId, Timestamp, Triggers, Verified, limits,
};

/// The fields of an event that its expansion completes.
#[derive(Clone, Copy)]
pub(super) struct Found<'a> {
    pub(super) commit: &'a str,
    pub(super) git_ref: &'a str,
    pub(super) payload: &'a str,
    pub(super) merge: &'a Option<Arc<Merge>>,
    pub(super) verified: &'a Option<Arc<Verified>>,
}

impl Applying<'_> {
    pub(super) fn assign_expansion(&mut self, id: DeliveryId, node: NodeId) -> Answer {
        let delivery = self.state.deliveries.get(&id).ok_or_else(|| not_found("delivery", id))?;
        let DeliveryState::Pending { not_before, .. } = delivery.state else {
            return Err(wrong_state(
                format!("delivery {id}"),
                delivery.state.as_str(),
                "giving it to a node",
            ));
        };
        // Since the second release, the leader may retry a delivery early, before it expands a later one of
        // the same ref.
        if not_before > self.state.now && !self.is_second() {
            return Err(wrong_state(
                format!("delivery {id}"),
                "waiting for its next try",
                "giving it to a node",
            ));
        }
        let fit = self.state.nodes.get(&node).filter(|n| !n.lost);
        if fit.is_none() {
            return Err(Refusal::NodeUnfit { node, why: "it is unknown or lost".to_owned() });
        }
        let (fence, since) = (self.fence, self.state.now);
        self.state.deliveries.update(&id, |d| {
            d.tries = d.tries.saturating_add(1);
            d.state = DeliveryState::Expanding { node, fence, since };
        });
        self.effects.push(Effect::StartExpansion { node, delivery: id, fence });
        Ok(Reply::Done)
    }

    /// Creates the runs of a delivery. A run that breaks a limit is created as failed, with the reason, so
    /// that the person who pushed sees it.
    pub(super) fn expand_delivery(
        &mut self,
        id: DeliveryId,
        fence: Fence,
        Found { commit, git_ref, payload, merge, verified }: Found<'_>,
        (runs, reason, numbers_from): (&[NewRun], &str, Option<u64>),
        triggers: Option<&Triggers>,
    ) -> Answer {
        let delivery = self.checked_expansion(id, fence)?;
        let present = self.next_number(Some(delivery.repo));
        if let Some(given) = numbers_from.filter(|given| *given != present) {
            return Err(Refusal::NumbersTaken { given, present });
        }
        let is_taken = |id: RunId| {
            let has_twin = || id.numeric().is_some_and(|number| self.state.first_run_with(number).is_some());
            self.state.runs.contains(&id) || self.is_third() && has_twin()
        };
        if let Some(run) = runs.iter().find(|run| is_taken(run.id)) {
            return Err(Refusal::AlreadyDone { what: format!("making the run {}", run.id) });
        }
        if let Some(triggers) = triggers.filter(|_| self.state.repos.contains(&delivery.repo)) {
            self.set_triggers(delivery.repo, triggers, fence);
        }
        let mut event = (*delivery.event).clone();
        for (field, found) in
            [(&mut event.commit, commit), (&mut event.git_ref, git_ref), (&mut event.payload, payload)]
        {
            found.clone_into(field);
        }
        let event =
            Arc::new(Event { merge: merge.clone().into(), verified: verified.clone().into(), ..event });
        for run in runs {
            let number = self.take_number(Some(delivery.repo));
            let origin = Origin {
                repo: Some(delivery.repo),
                number,
                delivery: Some(id),
                rerun_of: None,
                event: Arc::clone(&event),
                by: *delivery.by,
            };
            if let Err(refusal) =
                self.validate(run).and_then(|()| self.create_within_limits(run, origin.clone()))
            {
                let mut failed = NewRun::failed(run.id, run.path.clone(), refusal.to_string());
                failed.name.clone_from(&run.name);
                self.create_run(&failed, origin);
            }
        }
        self.end_delivery(id, &delivery, runs.iter().map(|run| run.id).collect(), clipped(reason));
        Ok(Reply::Done)
    }

    /// `reason` says why there are no runs.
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
        // The next delivery of the same ref may have waited for this one.
        self.effects.push(Effect::WakeExpansion);
        // These deliveries have no keys, because no request from outside caused them. Nothing else would
        // remove them.
        let from_within = matches!(delivery.event.kind, EventKind::WorkflowRun | EventKind::Schedule);
        if from_within && !has_runs {
            self.state.deliveries.remove(&id);
        }
        // The delivery's keys may already be gone, for example after its git server was down for a long time.
        if self.state.now.millis_since(delivery.accepted_at) > limits::KEY_WINDOW_MILLIS {
            self.forget_without_runs(id);
        }
    }

    pub(super) fn defer_delivery(
        &mut self,
        id: DeliveryId,
        fence: Fence,
        reason: &str,
        not_before: Timestamp,
    ) -> Answer {
        self.checked_expansion(id, fence)?;
        let state = DeliveryState::Pending { not_before, reason: clipped(reason) };
        self.state.deliveries.update(&id, |d| d.state = state);
        self.effects.push(Effect::WakeExpansion);
        Ok(Reply::Done)
    }

    fn checked_expansion(&self, id: DeliveryId, given: Fence) -> Result<Delivery, Refusal> {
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
