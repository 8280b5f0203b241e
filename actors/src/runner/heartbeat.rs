//! Registers this process with the cluster, then sends heartbeats to the leader that name the attempts it
//! holds.
//!
//! The leader answers each heartbeat with a *lease*: the right to run attempts for a limited time. The lease
//! starts when the heartbeat is sent and is shortened by a safety margin ([`super::margin`]), so it expires
//! on this node before it expires on the leader. Before each heartbeat, the node kills any attempts that are
//! no longer placed on it, whatever lease the leader then grants.

use std::time::Duration;

use common::tasks::Task;
use domain::{NodeId, Reply};
use faults::Point;
use ractor::ActorProcessingErr;
use state_machine::Command;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::context::RunnerContext;
use super::handle::{Offer, Runners};
use super::margin::ClockReading;
use crate::gateway::{Answer, CallError, Gateway, GrantedLease, Rejection, Request};
use crate::replica::{Leadership, ProposeError};
use crate::wakeups::ticker;

/// Shortens the heartbeat interval by this factor after [`HeartbeatOutcome::RetrySoon`] or
/// [`HeartbeatOutcome::NotRegistered`].
const RETRY_DIVISOR: u32 = 8;

/// Tells the heartbeat loop what to do next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum HeartbeatOutcome {
    /// Hurrying would not help: for example, the lease was renewed, there is no leader, or the registration
    /// has failed.
    WaitAsUsual,
    /// Send the next heartbeat early: the leader did not answer or has changed, or the node has just regained
    /// its lease and can offer slots again.
    RetrySoon,
    /// The leader does not know this process, which must register again.
    NotRegistered,
}

/// What the heartbeat task knows about this process's registration.
#[derive(Default)]
struct Registration {
    /// Begins as false after each restart of the task. Registering again is harmless.
    is_done: bool,
    /// When the first registration with an unknown result was sent. It may have been applied, so the first
    /// lease counts from then.
    pending_since: Option<Instant>,
}

pub(super) async fn run(
    runners: Runners,
    gateway: Gateway,
    stop: CancellationToken,
) -> Result<(), ActorProcessingErr> {
    let context = &runners.context;
    let mut ticker = ticker(context.options.heartbeat);
    let mut leadership = context.replica.leadership();
    let mut registration = Registration::default();

    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            never = faults::poll_faults_at(Point::Heart) => match never {},
            _ = ticker.tick() => {}
            // Send a heartbeat to a new leader at once.
            changed = leadership.changed() => changed?,
            () = context.properties_announced.notified() => {}
        }

        match stop.run_until_cancelled(beat(&runners, &gateway, &mut registration)).await {
            None => return Ok(()),
            Some(HeartbeatOutcome::WaitAsUsual) => {}
            Some(HeartbeatOutcome::RetrySoon | HeartbeatOutcome::NotRegistered) => {
                ticker.reset_after(context.options.heartbeat / RETRY_DIVISOR);
            }
        }
    }
}

/// Runs one round: registers if necessary, ends the attempts that must end, and sends a heartbeat.
async fn beat(runners: &Runners, gateway: &Gateway, registration: &mut Registration) -> HeartbeatOutcome {
    if !registration.is_done {
        registration.is_done = register(&runners.context, gateway, &mut registration.pending_since).await;
        if !registration.is_done {
            return HeartbeatOutcome::WaitAsUsual;
        }
    }

    runners.sync_with_state();
    runners.cancel_if_drained();

    let outcome = send_heartbeat(runners, gateway).await;
    if outcome == HeartbeatOutcome::NotRegistered {
        registration.is_done = false;
    }
    outcome
}

/// Registers this node with the cluster if it is able to work, and returns whether that succeeded.
async fn register(context: &RunnerContext, gateway: &Gateway, pending_since: &mut Option<Instant>) -> bool {
    let record_failure = |why: &str| context.tasks().record_failure(Task::Registration, "", why);

    // The list of attempts is not needed here. Asking for it only shows whether the executor works.
    if let Err(error) = context.work.survivors().await {
        record_failure(&format!("the executor does not answer: {error}"));
        register_for_agreement(context).await;
        return false;
    }
    if !context.margin.leaves_half_of_lease(context.options.first_lease, Instant::now()) {
        record_failure("this machine was stalled recently, or its clock is slow");
        return false;
    }

    let sent = pending_since.unwrap_or_else(Instant::now);
    match context.replica.propose(Command::RegisterNode(context.options.facts.clone())).await {
        Ok(Reply::Refused(refusal)) => {
            record_failure(&format!("the cluster refused to register this node: {refusal}"));
            announce_as_successor(context, gateway).await;
            false
        }
        Ok(_) => {
            *pending_since = None;
            complete_registration(context, sent);
            true
        }
        Err(error) => {
            if error == ProposeError::Unknown {
                *pending_since = Some(sent);
            }
            tracing::debug!(%error, "cannot register this node yet");
            false
        }
    }
}

/// Tells the leader that this process waits until the node's earlier one is declared lost. Otherwise the leader may
/// wait for that one for `leases.safe_job_ms`. It rejects the heartbeat, so there is no lease in the answer.
async fn announce_as_successor(context: &RunnerContext, gateway: &Gateway) {
    let facts = &context.options.facts;
    if context.replica.state().check_takeover(facts.node, facts.boot).is_ok() {
        return;
    }
    let Some(leader) = leader_id(&context.replica.leadership().borrow()) else { return };

    let request = Request::Heartbeat { node: facts.node, boot: facts.boot, holdings: Vec::new(), slots: 0 };
    let answer = gateway.call(leader, request).await;
    tracing::debug!(%leader, ?answer, "told the leader that this process waits for the node's place");
}

/// Tells the cluster this node's release although it cannot run jobs, because no node works before the agreement.
/// The node sends no heartbeats, so it gets no work.
async fn register_for_agreement(context: &RunnerContext) {
    let state = context.replica.state();
    let facts = &context.options.facts;
    if state.release.is_supported() || state.is_registered(facts.node, facts.boot) {
        return;
    }

    let registered = context.replica.propose(Command::RegisterNode(facts.clone())).await;
    tracing::debug!(?registered, "tried to register for the agreement on the release");
}

fn complete_registration(context: &RunnerContext, sent: Instant) {
    context.tasks().record_success(Task::Registration, "");
    context.margin.restart_comparison();

    // Only a process's first registration grants a lease. Adopted attempts run on that lease until a
    // heartbeat renews it.
    let is_first = !*context.registered.borrow();
    if is_first {
        extend_lease(context, sent, context.options.first_lease);
    }
    context.registered.send_replace(true);
}

/// Extends the deadline for attempts with a lease that was requested at `sent`. Never shortens the deadline,
/// because earlier leases stay valid.
fn extend_lease(context: &RunnerContext, sent: Instant, lease: Duration) {
    let margin = context.margin.for_lease(lease, Instant::now());
    let usable = lease.saturating_sub(margin);
    if usable.is_zero() {
        // Either the lease is very short, because the leader may have lost its leadership, or the margin is
        // too large.
        tracing::warn!(
            ?lease,
            ?margin,
            "ignoring a lease shorter than its margin: the leader may lack a majority, or this machine may be stalled"
        );
        return;
    }

    // `perceived_lease` returns its argument, unless a test has planted a fault.
    let deadline = sent + faults::perceived_lease(usable);
    let safe_job_deadline = deadline.max(sent + context.options.safe_job_time);
    // Set `deadline` last, because its change wakes the runner supervisor, which then reads both.
    context.safe_job_deadline.send_modify(|old| *old = Some(safe_job_deadline).max(*old));
    context.deadline.send_modify(|old| *old = Some(deadline).max(*old));
    context.refresh_deadlines();
}

/// Sends one heartbeat to the current leader. Gives up when the leader changes.
async fn send_heartbeat(runners: &Runners, gateway: &Gateway) -> HeartbeatOutcome {
    let context = &runners.context;
    let mut leadership = context.replica.leadership();
    let leader = leader_id(&leadership.borrow_and_update());
    let Some(leader) = leader else { return HeartbeatOutcome::WaitAsUsual };

    // A hung node lets its lease run out, so that its jobs and deliveries go to other nodes. If it still leads,
    // no other peer was fit to take over.
    if leader != context.options.facts.node && context.options.fitness.is_hung() {
        return HeartbeatOutcome::WaitAsUsual;
    }

    let Offer { holdings, free_slots } = runners.offer();
    let sent = Instant::now();
    // Without a lease this node cannot start attempts, so it offers no slots.
    let had_lease = has_lease_at(context, sent);
    let can_work = context.may_offer_slots() && context.options.fitness.obstacles().is_empty();
    let slots = if had_lease && can_work { free_slots } else { 0 };

    let facts = &context.options.facts;
    let request = Request::Heartbeat { node: facts.node, boot: facts.boot, holdings, slots };
    let answer = tokio::select! {
        answer = gateway.call(leader, request) => answer,
        _ = leadership.wait_for(|new| leader_id(new) != Some(leader)) => return HeartbeatOutcome::RetrySoon,
    };

    match answer {
        Ok(Answer::Lease(GrantedLease { granted_millis, term, clock_micros })) => {
            let leader_clock = Duration::from_micros(clock_micros);
            context.margin.record_reading(ClockReading {
                term,
                leader: leader_clock,
                sent,
                received: Instant::now(),
            });
            extend_lease(context, sent, Duration::from_millis(granted_millis));

            // After a time without a lease, send another heartbeat soon to offer the slots again.
            let has_regained_lease = !had_lease && has_lease_at(context, sent);
            if has_regained_lease { HeartbeatOutcome::RetrySoon } else { HeartbeatOutcome::WaitAsUsual }
        }
        Ok(answer) => {
            tracing::warn!(?answer, "unexpected answer to a heartbeat");
            HeartbeatOutcome::WaitAsUsual
        }
        Err(CallError::Rejected { rejection: Rejection::NotRegistered, .. }) => {
            tracing::warn!("the leader does not know this process: registering again");
            HeartbeatOutcome::NotRegistered
        }
        Err(error) => {
            tracing::debug!(%leader, %error, "heartbeat failed");
            HeartbeatOutcome::RetrySoon
        }
    }
}

fn leader_id(leadership: &Leadership) -> Option<NodeId> {
    leadership.leader.as_ref().map(|(id, _)| NodeId(*id))
}

fn has_lease_at(context: &RunnerContext, time: Instant) -> bool {
    context.deadline.borrow().is_some_and(|deadline| deadline > time)
}
