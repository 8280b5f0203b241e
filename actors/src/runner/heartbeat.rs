//! Registers this process with the cluster, then sends heartbeats to the leader that name the attempts it
//! holds.
//!
//! The lease starts when the heartbeat is sent and is shortened by a safety margin ([`super::margin`]), so it
//! expires on this node before it expires on the leader. Before each heartbeat, the node kills any attempts
//! that are no longer placed on it, whatever lease the leader then grants.

use std::time::Duration;

use common::tasks::Task;
use domain::{NodeId, Reply};
use faults::Point;
use ractor::ActorProcessingErr;
use state_machine::Command;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use super::handle::Runners;
use super::margin::ClockReading;
use crate::gateway::{Answer, CallError, Gateway, GrantedLease, Rejection, Request};
use crate::replica::{Leadership, ProposeError};

/// Shortens the heartbeat interval by this factor after [`HeartbeatOutcome::RetrySoon`] or
/// [`HeartbeatOutcome::NotRegistered`].
const RETRY_DIVISOR: u32 = 8;

/// Tells the heartbeat loop what to do next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum HeartbeatOutcome {
    /// Wait for the normal interval: the lease was renewed, or there is no leader.
    Done,
    /// Send the next heartbeat early: the leader did not answer or has changed, or the node has just regained
    /// its lease and can offer slots again.
    RetrySoon,
    /// The leader does not know this process, which must register again.
    NotRegistered,
}

pub(super) async fn run(
    runners: Runners,
    gateway: Gateway,
    stop: CancellationToken,
) -> Result<(), ActorProcessingErr> {
    let mut tick = tokio::time::interval(runners.context.options.heartbeat);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut leadership = runners.context.replica.leadership();
    // Register again after each restart of this task. Registration is idempotent.
    let mut registered = false;
    let mut pending_since = None;
    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            never = faults::poll_faults_at(Point::Heart) => match never {},
            _ = tick.tick() => {}
            // Send a heartbeat to a new leader at once.
            changed = leadership.changed() => changed?,
            () = runners.context.traits_announced.notified() => {}
        }
        let beat = async {
            if !registered {
                registered = register(&runners, &mut pending_since).await;
            }
            if !registered {
                return HeartbeatOutcome::Done;
            }
            runners.sync_with_state();
            runners.cancel_if_drained();
            let beat = send_heartbeat(&runners, &gateway).await;
            registered = beat != HeartbeatOutcome::NotRegistered;
            beat
        };
        match stop.run_until_cancelled(beat).await {
            None => return Ok(()),
            Some(HeartbeatOutcome::Done) => {}
            Some(HeartbeatOutcome::RetrySoon | HeartbeatOutcome::NotRegistered) => {
                tick.reset_after(runners.context.options.heartbeat / RETRY_DIVISOR);
            }
        }
    }
}

/// Registers this node with the cluster if its executor answers, and returns whether that succeeded.
/// `pending_since` holds the send time of the first registration whose result is unknown.
async fn register(runners: &Runners, pending_since: &mut Option<Instant>) -> bool {
    let fail = |why: &str| runners.context.tasks().record_failure(Task::Registration, "", why);
    if let Err(error) = runners.context.work.survivors().await {
        fail(&format!("the executor does not answer: {error}"));
        return false;
    }
    if !runners.context.margin.leaves_half_of_lease(runners.context.options.first_lease, Instant::now()) {
        fail("this machine was stalled recently, or its clock is slow");
        return false;
    }
    let facts = runners.context.options.facts.clone();
    let sent = pending_since.unwrap_or_else(Instant::now);
    match runners.context.replica.propose(Command::RegisterNode(facts)).await {
        Ok(Reply::Refused(refusal)) => {
            fail(&format!("the cluster refused to register this node: {refusal}"));
            false
        }
        Ok(_) => {
            runners.context.tasks().record_success(Task::Registration, "");
            *pending_since = None;
            runners.context.margin.restart_comparison();
            // Only a process's first registration grants a lease. Adopted attempts run on that lease until a
            // heartbeat renews it.
            if !*runners.context.registered.borrow() {
                extend_lease(runners, sent, runners.context.options.first_lease);
            }
            runners.context.registered.send_replace(true);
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

/// Extends the deadline for attempts with a lease that was requested at `sent`. Never shortens the deadline,
/// because earlier leases stay valid.
fn extend_lease(runners: &Runners, sent: Instant, lease: Duration) {
    let margin = runners.context.margin.for_lease(lease, Instant::now());
    let left = lease.saturating_sub(margin);
    if left.is_zero() {
        // Either the lease is very short, because the leader may have lost its leadership, or the margin is
        // too large.
        tracing::warn!(
            ?lease,
            ?margin,
            "ignoring a lease shorter than its margin: this machine may be stalled or its clock slow"
        );
        return;
    }
    let deadline = sent + faults::perceived_lease(left);
    let for_safe_jobs = deadline.max(sent + runners.context.options.safe_job_time);
    runners.context.safe_job_deadline.send_modify(|old| *old = Some(for_safe_jobs).max(*old));
    runners.context.deadline.send_modify(|old| *old = Some(deadline).max(*old));
}

/// Sends one heartbeat to the current leader. Gives up when the leader changes.
async fn send_heartbeat(runners: &Runners, gateway: &Gateway) -> HeartbeatOutcome {
    let context = &runners.context;
    let mut leadership = context.replica.leadership();
    let now = |l: &Leadership| l.leader.as_ref().map(|(id, _)| NodeId(*id));
    let leader = now(&leadership.borrow_and_update());
    let Some(leader) = leader else { return HeartbeatOutcome::Done };
    let facts = &context.options.facts;
    let (holdings, free) = runners.offer();
    let sent = Instant::now();
    let has_lease = || context.deadline.borrow().is_some_and(|until| until > sent);
    // Without a lease this node cannot start attempts, so it offers no slots.
    let offers = has_lease();
    let can_work = context.may_offer_slots() && context.options.fitness.obstacles().is_empty();
    let slots = if offers && can_work { free } else { 0 };
    let request = Request::Heartbeat { node: facts.node, boot: facts.boot, holdings, slots };
    let answer = tokio::select! {
        answer = gateway.call(leader, request) => answer,
        _ = leadership.wait_for(|l| now(l) != Some(leader)) => return HeartbeatOutcome::RetrySoon,
    };
    match answer {
        Ok(Answer::Lease(GrantedLease { granted_millis, term, clock_micros })) => {
            let leader = Duration::from_micros(clock_micros);
            context.margin.record_reading(ClockReading { term, leader, sent, received: Instant::now() });
            extend_lease(runners, sent, Duration::from_millis(granted_millis));
            // After a time without a lease, send another heartbeat soon to offer the slots again.
            if offers || !has_lease() { HeartbeatOutcome::Done } else { HeartbeatOutcome::RetrySoon }
        }
        Ok(answer) => {
            tracing::warn!(?answer, "unexpected answer to a heartbeat");
            HeartbeatOutcome::Done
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
