//! Expands one delivery and proposes the result to the cluster: its runs, a failure, or a later retry.

use std::sync::Arc;

use cluster_state::ClusterState;
use domain::{Delivery, DeliveryId, DeliveryState, Fence, LogIndex, Refusal, Reply, Timestamp};
use raft_store::replica::{ProposeError, SharedReplica};
use state_machine::Command;
use tracing::{Instrument, error_span};

use super::commands::{expansion_command, failure_command, single_run_fallback};
use super::failure::{self, ExpansionError, failed_run};
use super::reader;
use super::retry::retry_delay;
use super::runs::ExpansionInputs;
use super::sources::WorkflowSources;

/// Maximum number of tries to create a delivery's runs when other deliveries keep taking their run numbers.
const MAX_TRIES: usize = 5;

pub async fn expand(replica: &SharedReplica, sources: &WorkflowSources, id: DeliveryId, fence: Fence) {
    let state = replica.state();
    let Some(delivery) = state.deliveries.get(&id).cloned() else { return };
    if !matches!(delivery.state, DeliveryState::Expanding { fence: present, .. } if present == fence) {
        return;
    }
    let repo = state.repos.get(&delivery.repo);
    let name = repo.map(|repo| repo.name.to_string());
    // Use an error-level span, so that the ids appear in the log at every log level.
    let span = error_span!(parent: None, "delivery", %id, repo = name.as_deref());
    let expansion = async {
        loop {
            let state = replica.state();
            let read = sources.mirrors.run_operation(|| reader::read(&state, sources, &delivery)).await;
            match propose_runs(replica, state, id, fence, &delivery, &read, name.as_deref()).await {
                TryEnd::Done => return,
                TryEnd::Overtaken => {}
            }
        }
    };
    expansion.instrument(span).await;
}

enum TryEnd {
    Done,
    /// A later move of the ref was built since the delivery was read, so it must be read again.
    Overtaken,
}

/// Returns when the last of the later moves that are built already was accepted.
fn overtaken_at(state: &ClusterState, delivery: &Delivery) -> Option<LogIndex> {
    let steps = state.possibly_newer_steps(delivery)?;
    steps.iter().map(|step| step.accepted).filter(|accepted| *accepted > *delivery.accepted).max()
}

/// Creates and proposes the runs. Retries if another delivery has taken their run numbers in the meantime.
async fn propose_runs(
    replica: &SharedReplica,
    mut state: Arc<ClusterState>,
    id: DeliveryId,
    fence: Fence,
    delivery: &Delivery,
    read: &Result<ExpansionInputs, ExpansionError>,
    name: Option<&str>,
) -> TryEnd {
    let known_overtaking = overtaken_at(&state, delivery);
    for _ in 0..MAX_TRIES {
        let command = match expansion_command(id, fence, read, &state, delivery.repo).await.or_else(|error| {
            let now = replica.state().without_jumps(delivery.accepted_at, now(replica));
            failure_command(error, id, fence, delivery, now)
        }) {
            Ok(command) => command,
            Err(reason) => {
                defer(replica, delivery, id, fence, reason).await;
                return TryEnd::Done;
            }
        };

        // A slow server, of the repository or of an action, stops blocking the ref's later deliveries.
        if read.is_ok() && overtaken_at(&replica.state(), delivery) > known_overtaking {
            return TryEnd::Overtaken;
        }

        let run_ids: Vec<_> = match &command {
            Command::ExpandDelivery(expanded) => expanded.runs.iter().map(|run| run.id.to_string()).collect(),
            _ => Vec::new(),
        };
        let build_fallback = single_run_fallback(&command);
        match replica.propose(command).await {
            // `AlreadyDone` means that another run has the same numeric id.
            Ok(Reply::Refused(Refusal::NumbersTaken { .. } | Refusal::AlreadyDone { .. })) => {
                if let Err(error) = replica.current().await {
                    tracing::debug!(delivery = %id, %error, "cannot read the current run numbers");
                }
                state = replica.state();
                continue;
            }
            Ok(Reply::Refused(refusal)) => {
                tracing::warn!(delivery = %id, %refusal, "the expansion of a delivery was refused")
            }
            Ok(_) => {
                let runs = run_ids.len();
                let run_ids = run_ids.join(",");
                tracing::info!(delivery = %id, repo = name, runs, run_ids, "expanded a delivery");
            }
            // The command is too large, so retrying cannot help. Propose a single failed run instead.
            Err(error @ ProposeError::TooLarge { .. }) => {
                let why = failure::too_large_reason(error);
                if let Some(fallback) =
                    build_fallback.map(|record| record(failed_run(domain::ALL_WORKFLOWS, &why)))
                    && let Err(error) = replica.propose(fallback).await
                {
                    tracing::warn!(delivery = %id, %error, "cannot report that an expansion failed");
                }
            }
            // No retry is needed here, because the leader will request the expansion again.
            Err(error) => tracing::debug!(delivery = %id, %error, "cannot report an expansion yet"),
        }
        return TryEnd::Done;
    }
    let reason = "other deliveries of the repository took the numbers of its runs".to_owned();
    defer(replica, delivery, id, fence, reason).await;
    TryEnd::Done
}

/// Returns the node's time, but never earlier than the cluster's time, which the result is compared with.
fn now(replica: &SharedReplica) -> Timestamp {
    clock::now().max(replica.state().now)
}

async fn defer(
    replica: &SharedReplica,
    record: &Delivery,
    delivery: DeliveryId,
    fence: Fence,
    reason: String,
) {
    tracing::warn!(%delivery, reason, "a delivery cannot be expanded now");
    let not_before = now(replica).plus_millis(retry_delay(record.tries).as_millis() as u64);
    let command = Command::from(state_machine::DeferDelivery { delivery, fence, reason, not_before });
    match replica.propose(command).await {
        Ok(Reply::Refused(refusal)) => {
            tracing::warn!(%delivery, %refusal, "the deferral of a delivery was refused")
        }
        Ok(_) => {}
        // No retry is needed here, because the leader will request the expansion again.
        Err(error) => tracing::debug!(%delivery, %error, "cannot defer a delivery"),
    }
}
