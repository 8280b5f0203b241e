//! Assigns each accepted delivery to a node that turns it into runs (expands it). Repeats the request until
//! the expansion ends, and takes the delivery back if the node is too slow.
//!
//! The deliveries for one repository and ref form a *line*. They are expanded one at a time, in the order of
//! their acceptance. A delivery that waits for a retry does not block later ones, but is tried once more
//! before them. While a tag waits for the server of an action, all tags of its repository form one line.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::Duration;

use cluster_state::ClusterState;
use common::tasks::Task;
use domain::{Delivery, DeliveryId, DeliveryState, EventKind, Fence, NodeId, Reply, RepoId, Timestamp};
use expansion::delivery::retry_delay;
use faults::Point;
use ractor::ActorProcessingErr;
use state_machine::{AssignExpansion, Command, DeferDelivery, Effect};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::gateway::Request;
use crate::leader::{LeaderContext, Options};
use crate::wakeups::{ticker, wait_for_effect};

/// A round stops planning requests and proposals once it has this many.
const MAX_ACTIONS: usize = 1024;
/// How long an expansion in progress may block its line. The wait is limited because the repository may be
/// large or its server may not answer.
const MAX_BLOCKING: Duration = Duration::from_secs(30);
const TAGS: &str = "refs/tags/";

pub enum Action {
    /// Ask a node to expand a delivery that is assigned to it.
    Request { node: NodeId, delivery: DeliveryId, fence: Fence },
    /// Assign a delivery, or take it back.
    Propose(Box<Command>),
}

/// A delivery that is not expanded yet.
#[derive(Clone, Copy)]
struct PendingDelivery<'a> {
    id: DeliveryId,
    delivery: &'a Delivery,
}

pub(crate) async fn run(leader: LeaderContext, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let mut effects = leader.replica.effects();
    let mut ticker = ticker(leader.options.reconcile);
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
            woken = wait_for_effect(&mut effects, concerns_expansions) => woken?,
            _ = ticker.tick() => {}
        }

        let state = leader.replica.state();
        let nodes = usable_nodes(&leader, &state);
        for action in plan_actions(&state, &nodes, &leader.options, &in_flight) {
            match action {
                Action::Request { node, delivery, fence } => {
                    if in_flight.insert(delivery) {
                        calls.spawn(request_expansion(&leader, node, delivery, fence));
                    }
                }
                Action::Propose(command) => {
                    let proposal = leader.propose(Task::Expansions, *command);
                    let Some(proposed) = stop.run_until_cancelled(proposal).await else { return Ok(()) };
                    if let Ok(Reply::Refused(refusal)) = proposed {
                        tracing::debug!(%refusal, "expansion not assigned");
                    }
                }
            }
        }
    }
}

fn concerns_expansions(effect: &Effect) -> bool {
    matches!(effect, Effect::WakeExpansion | Effect::StartExpansion { .. })
}

/// Returns the peers to which deliveries may be assigned.
fn usable_nodes(leader: &LeaderContext, state: &ClusterState) -> Vec<NodeId> {
    let peers_among = |nodes: BTreeSet<NodeId>| -> Vec<NodeId> {
        state.peers().map(|(id, _)| *id).filter(|id| nodes.contains(id)).collect()
    };

    // Prefer nodes that take jobs, because the other nodes may lack disk space or a key.
    let taking_jobs = peers_among(leader.leases.with_table(|table, now| table.candidates(state, now)));
    if taking_jobs.is_empty() { peers_among(leader.leases.live()) } else { taking_jobs }
}

/// Returns the call that asks a node to expand a delivery. The call ends with the delivery's id.
fn request_expansion(
    leader: &LeaderContext,
    node: NodeId,
    delivery: DeliveryId,
    fence: Fence,
) -> impl Future<Output = DeliveryId> + use<> {
    let gateway = leader.gateway.clone();
    let tasks = leader.tasks().clone();

    async move {
        let answer = gateway.call(node, Request::StartExpansion { delivery, fence }).await;
        tasks.record_for(Task::Expansions, node, &answer);
        delivery
    }
}

/// Returns the requests to send and the commands to propose now. `in_flight` has the deliveries whose request
/// is under way.
pub fn plan_actions(
    state: &ClusterState,
    nodes: &[NodeId],
    options: &Options,
    in_flight: &HashSet<DeliveryId>,
) -> Vec<Action> {
    // The deliveries' timestamps are in cluster time, which may be ahead of this node's clock.
    let now = clock::now().max(state.now);

    let mut actions = Vec::new();
    for line in lines(state) {
        if actions.len() >= MAX_ACTIONS {
            break;
        }

        // Follow up on the line's expansions in progress.
        // One that began at most `MAX_BLOCKING` ago keeps the line's next delivery waiting.
        let mut is_blocked = false;
        for &PendingDelivery { id, delivery } in &line {
            let DeliveryState::Expanding { node, fence, since } = delivery.state else { continue };
            let elapsed_millis = now.millis_since(since);
            is_blocked |= elapsed_millis <= MAX_BLOCKING.as_millis() as u64;

            if elapsed_millis > options.expansion.as_millis() as u64 {
                let take_back = DeferDelivery {
                    delivery: id,
                    fence,
                    reason: format!("node {node} did not expand it within {:?}", options.expansion),
                    not_before: now.plus_millis(retry_delay(delivery.tries).as_millis() as u64),
                };
                actions.push(Action::Propose(Box::new(take_back.into())));
            } else if !in_flight.contains(&id) {
                actions.push(Action::Request { node, delivery: id, fence });
            }
        }

        // Assign the line's next delivery.
        if !is_blocked
            && let Some(next) = next_delivery(&line, now)
            && let Some(node) = next.choose_node(nodes)
        {
            let assign = AssignExpansion { delivery: next.id, node };
            actions.push(Action::Propose(Box::new(assign.into())));
        }
    }
    actions
}

/// Groups the pending deliveries into lines. The oldest delivery is first in each line, and the oldest line
/// is first.
fn lines(state: &ClusterState) -> Vec<Vec<PendingDelivery<'_>>> {
    let with_waiting_tags = repos_with_waiting_tags(state);
    let mut by_ref = BTreeMap::<_, Vec<_>>::new();
    for (id, ()) in state.pending_deliveries.iter() {
        let Some(delivery) = state.deliveries.get(id) else { continue };
        let event = &delivery.event;

        // A dispatch may name a branch without `refs/heads/`.
        let git_ref = event.git_ref.strip_prefix("refs/heads/").unwrap_or(&event.git_ref);
        // Otherwise the tag whose retry is due first would be released first.
        let joins_tags = git_ref.starts_with(TAGS) && with_waiting_tags.contains(&delivery.repo);
        let git_ref = if joins_tags { TAGS } else { git_ref };
        // Deliveries created by the leader concern the default branch, but must not block pushes to it. So
        // they have a line for each workflow.
        let is_from_leader =
            matches!(event.kind, EventKind::WorkflowRun | EventKind::Schedule) || event.warm_up.is_some();
        let workflow = is_from_leader.then_some(&delivery.only_path);

        let line = by_ref.entry((delivery.repo, git_ref, workflow)).or_default();
        line.push(PendingDelivery { id: *id, delivery });
    }

    let acceptance_order = |pending: &PendingDelivery<'_>| (*pending.delivery.accepted, pending.id);
    let mut lines: Vec<_> = by_ref.into_values().collect();
    for line in &mut lines {
        line.sort_by_key(acceptance_order);
    }
    lines.sort_by_key(|line| line.first().map(acceptance_order));
    lines
}

fn repos_with_waiting_tags(state: &ClusterState) -> BTreeSet<RepoId> {
    let may_wait = |delivery: &Delivery| match delivery.state {
        // During a retry, its reason is not known.
        DeliveryState::Expanding { .. } => delivery.tries > 1,
        _ => delivery.action_wait().is_some(),
    };

    let pending = state.pending_deliveries.iter().filter_map(|(id, ())| state.deliveries.get(id));
    let tags = pending.filter(|delivery| delivery.event.git_ref.starts_with(TAGS));
    tags.filter(|delivery| may_wait(delivery)).map(|delivery| delivery.repo).collect()
}

/// Picks the delivery of a line that is to be expanded next.
fn next_delivery<'a>(line: &[PendingDelivery<'a>], now: Timestamp) -> Option<PendingDelivery<'a>> {
    let is_due = |pending: &PendingDelivery<'_>| pending.due_at().is_some_and(|due_at| due_at <= now);

    // The candidate is the first new delivery that is due, or else the first retry that is due.
    let first_new = line.iter().position(|pending| is_due(pending) && pending.delivery.tries == 0);
    let index = first_new.or_else(|| line.iter().position(is_due))?;
    let candidate = line[index];

    // Each older delivery gets one more try before the candidate overtakes it. Only a try that has ended
    // since the candidate became due counts.
    let candidate_due_at = candidate.due_at()?;
    let is_owed_try =
        |older: &PendingDelivery<'_>| older.last_tried_at().is_some_and(|at| at < candidate_due_at);

    // If the server of an action hangs, each of these tries blocks the line. A new push does not wait for them all.
    let has_waited = now.millis_since(candidate_due_at) > MAX_BLOCKING.as_millis() as u64;
    let is_hurried = first_new.is_some() && candidate.delivery.moves_ref() && has_waited;
    let mut owed = line[..index].iter().copied().filter(is_owed_try);
    let older = owed.find(|older| !(is_hurried && older.may_be_passed_over()));
    Some(older.unwrap_or(candidate))
}

impl PendingDelivery<'_> {
    /// A move of a branch or pull request is dropped once a newer one is built. Any other event would start after it.
    fn may_be_passed_over(self) -> bool {
        let delivery = self.delivery;
        delivery.action_wait().is_some() && delivery.moves_ref() && !delivery.event.git_ref.starts_with(TAGS)
    }

    /// Returns when the delivery may be assigned. None while a node expands it.
    fn due_at(self) -> Option<Timestamp> {
        match self.delivery.state {
            DeliveryState::Pending { not_before, .. } => Some(not_before),
            _ => None,
        }
    }

    /// Returns when the last try ended, which was one retry delay before the next is due. None while a node
    /// expands the delivery.
    fn last_tried_at(self) -> Option<Timestamp> {
        let delay_millis = retry_delay(self.delivery.tries).as_millis() as u64;
        Some(Timestamp(self.due_at()?.0.saturating_sub(delay_millis)))
    }

    /// Picks a node by the delivery's id. Each retry moves on by one node, so that a node with a bad disk
    /// cannot block a delivery. None if there are no nodes.
    fn choose_node(self, nodes: &[NodeId]) -> Option<NodeId> {
        let turn = (self.id.0 as usize).wrapping_add(usize::from(self.delivery.tries));
        Some(nodes[turn.checked_rem(nodes.len())?])
    }
}
