//! Takes work back from nodes that do not do it: gives up a silent node's attempts, and then the node. Revokes
//! placements that a node does not acknowledge, and ends reservations on nodes that take no jobs.
//!
//! The [`planner::LeaseTable`] makes these decisions, and this task proposes them. Each round begins with a
//! quorum's confirmation that this node still leads.

use common::tasks::Task;
use domain::Reply;
use faults::Point;
use metrics::counter;
use planner::UnacknowledgedPlacements;
use ractor::ActorProcessingErr;
use state_machine::{LoseNode, Unplace};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::leader::LeaderContext;
use crate::metrics::NODES_LOST;
use crate::wakeups::ticker;

pub(crate) async fn run(leader: LeaderContext, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let mut ticker = ticker(leader.options.reconcile);
    let mut unacknowledged = UnacknowledgedPlacements::default();
    let mut last_confirmed = Instant::now();
    // Since this time, the leader has had its quorum without a gap.
    let mut steady_since = last_confirmed;
    let silence_timeout = leader.leases.with_table(|table, _| table.silence_timeout());

    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            never = faults::poll_faults_at(Point::Leases) => match never {},
            _ = ticker.tick() => {}
        }

        let check_began = Instant::now();
        let Some(confirmed) = stop.run_until_cancelled(leader.replica.confirm()).await else { return Ok(()) };
        leader.tasks().record_for(Task::Leases, "confirmation of the leadership", &confirmed);
        if confirmed.is_err() {
            continue;
        }
        leader.leases.confirm(check_began);
        leader.leases.with_table(|table, _| table.set_wall_time(clock::now()));

        // While this leader had no quorum, the nodes could not renew their leases. After a long gap, do not
        // declare them lost for that: `restart` counts the silence of each node afresh, as a new leader does.
        let time_since_confirmation = last_confirmed.elapsed();
        last_confirmed = Instant::now();
        if time_since_confirmation > leader.options.lease / 2 {
            tracing::info!("this leader has its quorum again; giving all nodes time to report");
            leader.leases.with_table(|table, _| table.restart());
        }

        // After a shorter gap, it is still the leader's own fault if nodes seem silent.
        if time_since_confirmation > leader.options.reconcile + silence_timeout / 2 {
            steady_since = last_confirmed;
        }

        mark_expired_nodes_lost(&leader, &stop).await;
        if steady_since.elapsed() >= silence_timeout {
            abandon_attempts(&leader, &stop).await;
        }
        revoke_unacknowledged(&leader, &mut unacknowledged, &stop).await;
        end_stranded_reservations(&leader, &stop).await;
    }
}

async fn mark_expired_nodes_lost(leader: &LeaderContext, stop: &CancellationToken) {
    let state = leader.replica.state();
    let expired = leader.leases.with_table(|table, now| table.expire(&state, now));

    for (node, boot) in expired {
        tracing::warn!(%node, "lease of a node expired");
        let proposal = leader.propose(Task::Leases, LoseNode { node, boot }.into());
        let Some(proposed) = stop.run_until_cancelled(proposal).await else { return };

        match proposed {
            // The node has registered again, or another leader was faster.
            Ok(Reply::Refused(refusal)) => tracing::debug!(%node, %refusal, "node not marked as lost"),
            Ok(_) => {
                counter!(NODES_LOST).increment(1);
                leader.leases.with_table(|table, _| table.forget(node, boot));
            }
            // The next round tries again.
            Err(_) => {}
        }
    }
}

/// Lets the jobs of silent nodes start again elsewhere, as far as they may run twice.
async fn abandon_attempts(leader: &LeaderContext, stop: &CancellationToken) {
    let state = leader.replica.state();
    let commands = leader.leases.with_table(|table, now| table.abandon(&state, now));

    for command in commands {
        tracing::warn!(node = %command.node, attempts = command.attempts.len(), "giving up attempts of a silent node");
        // The next round repeats a proposal that has failed.
        let proposal = leader.propose(Task::Leases, command.into());
        if stop.run_until_cancelled(proposal).await.is_none() {
            return;
        }
    }
}

/// Revokes placements that their node's heartbeats have not acknowledged in time.
async fn revoke_unacknowledged(
    leader: &LeaderContext,
    unacknowledged: &mut UnacknowledgedPlacements,
    stop: &CancellationToken,
) {
    let state = leader.replica.state();
    let time_limit = leader.options.acknowledge;
    let now = leader.leases.now();
    let overdue = unacknowledged.find_overdue(now, time_limit, &state, &leader.leases.heartbeats());

    for (node, attempt, fence) in overdue {
        let reason = format!("the node did not start it within {time_limit:?}");
        let proposal = leader.propose(Task::Leases, Unplace { attempt, fence, reason }.into());
        let Some(proposed) = stop.run_until_cancelled(proposal).await else { return };

        if let Ok(reply) = proposed {
            // Whatever prevents the node from starting this attempt would also prevent the next one.
            let cooldown = leader.leases.with_table(|table, now| table.start_cooldown(node, now));
            tracing::warn!(%attempt, %node, ?reply, rest = ?cooldown, "node did not acknowledge a placement");
        }
    }
}

/// Ends the reservations of jobs that wait for room on a node which no longer takes jobs.
async fn end_stranded_reservations(leader: &LeaderContext, stop: &CancellationToken) {
    let state = leader.replica.state();
    let commands = leader.leases.with_table(|table, now| table.stranded_reservations(&state, now));

    for command in commands {
        let job = command.job;
        let node = command.node;
        let proposal = leader.propose(Task::Leases, command.into());
        let Some(proposed) = stop.run_until_cancelled(proposal).await else { return };

        if let Ok(reply) = proposed {
            tracing::info!(%job, %node, ?reply, "ended a reservation: its node takes no jobs");
        }
    }
}
