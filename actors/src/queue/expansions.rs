//! Assigns each accepted delivery to a node that turns it into runs (expands it). Repeats the request until
//! the expansion ends, and takes the delivery back if the node is too slow.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use cluster_state::ClusterState;
use common::tasks::Task;
use domain::{
    Capability, Delivery, DeliveryId, DeliveryState, EventKind, Fence, NodeId, Release, Reply, Timestamp,
};
use ractor::ActorProcessingErr;
use state_machine::{Command, Effect};
use tokio::sync::broadcast::error::RecvError;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

use crate::gateway::Request;
use crate::leader::LeaderContext;
use expansion::delivery::retry_delay;
use faults::Point;

/// A round stops planning requests and proposals once it has this many.
const MAX_ACTIONS: usize = 1024;
/// How long an expansion in progress may block later deliveries for the same ref. The wait is limited because
/// the repository may be large or its server may not answer.
const MAX_BLOCKING: Duration = Duration::from_secs(30);

pub(crate) async fn run(queue: LeaderContext, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let mut effects = queue.replica.effects();
    let mut tick = tokio::time::interval(queue.options.reconcile);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut calls = JoinSet::new();
    let mut in_flight = HashSet::new();
    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            never = faults::poll_faults_at(Point::Expansions) => match never {},
            Some(delivery) = calls.join_next() => {
                in_flight.remove(&delivery?);
                continue;
            }
            effect = effects.recv() => match effect {
                Ok((_, Effect::WakeExpansion | Effect::StartExpansion { .. }))
                | Err(RecvError::Lagged(_)) => {}
                Ok(_) => continue,
                Err(RecvError::Closed) => return Err("the store has closed".into()),
            },
            _ = tick.tick() => {}
        }
        let state = queue.replica.state();
        // Prefer nodes that take jobs, because the other nodes may lack disk space or a key.
        let peers = |nodes: std::collections::BTreeSet<NodeId>| {
            Vec::from_iter(state.peers().map(|(id, _)| *id).filter(|id| nodes.contains(id)))
        };
        let fit = peers(queue.leases.with_table(|table, now| table.candidates(&state, now)));
        let live = if fit.is_empty() { peers(queue.leases.live()) } else { fit };
        for action in plan_actions(&state, &live, &queue.options, &in_flight) {
            match action {
                Action::Request { node, delivery, fence } => {
                    if in_flight.insert(delivery) {
                        let gateway = queue.gateway.clone();
                        let tasks = queue.tasks().clone();
                        calls.spawn(async move {
                            let answer =
                                gateway.call(node, Request::StartExpansion { delivery, fence }).await;
                            tasks.record_for(Task::Expansions, node, &answer);
                            delivery
                        });
                    }
                }
                Action::Propose(command) => {
                    match stop.run_until_cancelled(queue.propose(Task::Expansions, *command)).await {
                        None => return Ok(()),
                        Some(Ok(Reply::Refused(refusal))) => {
                            tracing::debug!(%refusal, "expansion not assigned")
                        }
                        Some(_) => {}
                    }
                }
            }
        }
    }
}

pub enum Action {
    Request { node: NodeId, delivery: DeliveryId, fence: Fence },
    Propose(Box<Command>),
}

/// Returns the requests to send and the commands to propose now. Deliveries for the same repository and ref
/// are expanded one at a time, in the order of acceptance. A delivery that waits for a retry does not block
/// later ones, but is tried once more before them.
pub fn plan_actions(
    state: &ClusterState,
    live: &[NodeId],
    options: &crate::leader::Options,
    in_flight: &HashSet<DeliveryId>,
) -> Vec<Action> {
    // The deliveries' timestamps are in cluster time, which may be ahead of this node's clock.
    let now = clock::now().max(state.now);
    let pending =
        state.pending_deliveries.iter().filter_map(|(id, ())| Some((*id, state.deliveries.get(id)?)));
    let mut rows = BTreeMap::<_, Vec<_>>::new();
    for (id, delivery) in pending {
        let git_ref = &delivery.event.git_ref;
        // A dispatch may name a branch without `refs/heads/`.
        let name = git_ref.strip_prefix("refs/heads/").unwrap_or(git_ref);
        // Deliveries created by the leader concern the default branch, but must not block pushes to it.
        let is_from_leader = matches!(delivery.event.kind, EventKind::WorkflowRun | EventKind::Schedule)
            || delivery.event.warm_up.is_some();
        let workflow = is_from_leader.then_some(&delivery.only_path);
        rows.entry((delivery.repo, name, workflow)).or_default().push((id, delivery));
    }
    let age = |(id, delivery): &(DeliveryId, &Delivery)| (*delivery.accepted, *id);
    let mut rows: Vec<_> = rows.into_values().collect();
    rows.iter_mut().for_each(|row| row.sort_by_key(age));
    rows.sort_by_key(|row| row.first().map(age));
    let mut actions = Vec::new();
    for row in rows {
        if actions.len() >= MAX_ACTIONS {
            break;
        }
        let mut is_busy = false;
        for (id, delivery) in &row {
            let DeliveryState::Expanding { node, fence, since } = &delivery.state else { continue };
            let elapsed = now.millis_since(*since);
            is_busy |= elapsed <= MAX_BLOCKING.as_millis() as u64;
            if elapsed > options.expansion.as_millis() as u64 {
                actions.push(Action::Propose(Box::new(Command::from(state_machine::DeferDelivery {
                    delivery: *id,
                    fence: *fence,
                    reason: format!("node {node} did not expand it within {:?}", options.expansion),
                    not_before: now.plus_millis(retry_delay(delivery.tries).as_millis() as u64),
                }))));
            } else if !in_flight.contains(id) {
                actions.push(Action::Request { node: *node, delivery: *id, fence: *fence });
            }
        }
        if let Some((id, delivery)) =
            next_delivery(&row, now, state.release).filter(|_| !is_busy && !live.is_empty())
        {
            // Pick a node by the delivery's id and move to the next node on each retry, so that one node with
            // a bad disk cannot block a delivery.
            let node = live[(id.0 as usize).wrapping_add(usize::from(delivery.tries)) % live.len()];
            actions.push(Action::Propose(Box::new(Command::from(state_machine::AssignExpansion {
                delivery: id,
                node,
            }))));
        }
    }
    actions
}

/// Picks the next delivery to expand among those for one ref: the first untried delivery, or else the first
/// whose retry is due. An older delivery goes first if it has not been tried since the picked delivery became
/// due.
fn next_delivery<'a>(
    row: &[(DeliveryId, &'a Delivery)],
    now: Timestamp,
    release: Release,
) -> Option<(DeliveryId, &'a Delivery)> {
    let not_before = |delivery: &Delivery| match delivery.state {
        DeliveryState::Pending { not_before, .. } => Some(not_before),
        _ => None,
    };
    let due = |is_new: bool| {
        row.iter().enumerate().find_map(|(index, (_, delivery))| {
            let due = not_before(delivery).filter(|due| *due <= now && (!is_new || delivery.tries == 0));
            Some((index, due?))
        })
    };
    let (index, due) = due(true).or_else(|| due(false))?;
    let was_tried = |delivery: &Delivery| {
        let pause = retry_delay(delivery.tries).as_millis() as u64;
        not_before(delivery).is_none_or(|next| next.0.saturating_sub(pause) >= due.0)
    };
    let before = row[..index]
        .iter()
        .find(|(_, delivery)| release.has(Capability::DeliveryOrder) && !was_tried(delivery));
    before.or(row.get(index)).copied()
}
