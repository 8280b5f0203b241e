//! Accepts trials: runs of a working tree, whose git objects the state holds (docs/adr/0044).

use std::sync::Arc;

use cluster_state::ClusterState;
use domain::limits::{MAX_PAYLOAD_BYTES, MAX_TRIAL_BYTES, MAX_TRIALS, MAX_TRIALS_BYTES};
use domain::{
    DeliveryId, DeliveryState, Event, EventKind, KeyTarget, Refusal, Reply, RepoId, Right, Subject, Trial,
    invalid, not_found,
};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptTrial {
    pub repo: RepoId,
    pub trial: Trial,
    /// A push or a dispatch. Boxed to keep the `Command` enum small.
    pub event: Box<Event>,
    /// The path of the workflow.
    pub path: String,
    /// A git pack with the event's commit, and the objects that its parent lacks.
    pub pack: Arc<[u8]>,
}

impl ApplyCommand for AcceptTrial {
    const ADDS_WORK: bool = true;

    fn authority(&self) -> Authority {
        // A token that may only start reviewed workflows must not get at their secrets with code of its own.
        let right = if self.trial.has_secrets { Right::Admin } else { Right::Submit };
        Authority::Person(right, Subject::Repo(self.repo))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let id = self.trial.delivery;
        if context.state.deliveries.contains(&id) {
            return Ok(Reply::Delivery { id, duplicate: true });
        }
        self.check(context.state)?;
        context.state.check_active(Some(self.repo), "a trial")?;
        context.state.check_trial_right(self.repo, context.token)?;
        for old in packs_to_evict(context.state, self.pack.len())? {
            context.state.trial_packs.remove(&old);
        }
        context.state.trial_packs.insert(id, Arc::clone(&self.pack));
        let event = Event { trial: Some(Arc::new(self.trial.clone())).into(), ..(*self.event).clone() };
        // A delivery without runs is removed when its key expires.
        context.remember_key(format!("trial:{id}").into(), KeyTarget::Delivery(id), [0; 32]);
        context.put_delivery(id, self.repo, context.token, event, &self.path);
        Ok(Reply::Delivery { id, duplicate: false })
    }
}

impl AcceptTrial {
    fn check(&self, state: &ClusterState) -> Result<(), Refusal> {
        if !state.repos.contains(&self.repo) {
            return Err(not_found("repository", self.repo));
        }
        if !matches!(self.event.kind, EventKind::Push | EventKind::WorkflowDispatch) || self.path.is_empty() {
            return Err(invalid("event", "a trial is a push or a dispatch of one workflow"));
        }
        let sizes = [
            ("pack", self.pack.len(), MAX_TRIAL_BYTES),
            ("inputs", self.event.payload.len(), MAX_PAYLOAD_BYTES),
        ];
        match sizes.into_iter().find(|(_, bytes, limit)| bytes > limit) {
            Some((what, bytes, limit)) => Err(invalid(what, format!("{bytes} bytes, the limit is {limit}"))),
            None => Ok(()),
        }
    }
}

/// Returns the oldest finished trials whose packs must go to make room for a new one.
fn packs_to_evict(state: &ClusterState, new_bytes: usize) -> Result<Vec<DeliveryId>, Refusal> {
    let mut bytes = new_bytes + state.trial_packs.iter().map(|(_, pack)| pack.len()).sum::<usize>();
    let mut finished = state.trial_packs.iter().filter(|(id, _)| has_trial_finished(state, **id));
    let mut evicted = Vec::new();
    while bytes > MAX_TRIALS_BYTES || state.trial_packs.len() - evicted.len() >= MAX_TRIALS {
        let full = || invalid("pack", "unfinished trials take all the room for changes; try again later");
        let (id, pack) = finished.next().ok_or_else(full)?;
        bytes -= pack.len();
        evicted.push(*id);
    }
    Ok(evicted)
}

fn has_trial_finished(state: &ClusterState, id: DeliveryId) -> bool {
    state.deliveries.get(&id).is_some_and(|delivery| match &delivery.state {
        DeliveryState::Expanded { runs, .. } => {
            runs.iter().filter_map(|run| state.runs.get(run)).all(|run| run.outcome.is_some())
        }
        _ => false,
    })
}
