//! Names and descriptions of the metrics that actors record. No metric has a job or a run as a label.

use attempt::metrics::{ENGINE_BUDGET, ENGINE_USED, EVICTIONS, REPORTS_REFUSED};
use cluster_state::{ClusterState, JobCounts};
use containers::eviction::{Kind, Reason};
use domain::{Outcome, Timestamp};
use forge::Forge;
use metrics::{Unit, counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram};
use spares::metrics::{PREPARED_READY, PREPARED_REQUESTS};
use storage::trash::{TRASH_DELETED, TRASH_WAITING};

pub const PLACEMENTS: &str = "troupe_placements_total";
pub const ATTEMPTS: &str = "troupe_attempts_total";
pub const SLOTS: &str = "troupe_runner_slots";
pub const QUEUE_DEPTH: &str = "troupe_queue_jobs";
pub const QUEUE_OLDEST: &str = "troupe_queue_oldest_seconds";
pub const QUEUE_BOUND: &str = "troupe_queue_wait_bound_seconds";
pub const QUEUE_OVERDUE: &str = "troupe_queue_overdue_seconds";

pub const POOL_UNMET_JOBS: &str = "troupe_pool_unmet_jobs";
pub const POOL_WANTED_NODES: &str = "troupe_pool_wanted_nodes";
pub const POOL_NODES: &str = "troupe_pool_nodes";
pub const POOL_MACHINES_ADDED: &str = "troupe_pool_machines_added_total";
pub const POOL_MACHINES_UNUSED: &str = "troupe_pool_machines_unused_total";
pub const POOL_PROVIDER_FAILURES: &str = "troupe_pool_provider_failures_total";

pub const PLAN_SECONDS: &str = "troupe_plan_seconds";
pub const RESERVATIONS: &str = "troupe_reservations_total";
pub const PREEMPTIONS: &str = "troupe_preemptions_total";

pub const INTENT_SECONDS: &str = "troupe_intent_seconds";
pub const QUEUED_SECONDS: &str = "troupe_job_queued_seconds";
pub const PLACED_SECONDS: &str = "troupe_job_placed_seconds";
pub const RUN_SECONDS: &str = "troupe_job_run_seconds";

pub const PEERS_UP: &str = "troupe_peers_up";
pub const GATEWAY_REFUSED: &str = "troupe_gateway_refused_total";

pub const NODES_LOST: &str = "troupe_nodes_lost_total";
pub const SELF_FENCED: &str = "troupe_self_fenced_total";
pub const LEASE_MARGIN: &str = "troupe_lease_margin_seconds";
pub const STALL: &str = "troupe_stall_seconds";
pub const CLOCK_LAG: &str = "troupe_clock_lag_ratio";

pub const ACTOR_RESTARTS: &str = "troupe_actor_restarts_total";
pub const ACTOR_STALLS: &str = "troupe_actor_stalls_total";
pub const ACTOR_MAILBOX: &str = "troupe_actor_mailbox_messages";
pub const ACTOR_PROGRESS: &str = "troupe_actor_progress_timestamp_seconds";
pub const ACTORS_DOWN: &str = "troupe_actors_down";

pub const OUTBOX_NOTICES: &str = "troupe_outbox_notices";
pub const OUTBOX_OLDEST: &str = "troupe_outbox_oldest_seconds";
pub const OUTBOX_SENT: &str = "troupe_outbox_sent_total";
pub const NOTIFICATIONS_PENDING: &str = "troupe_notifications_pending";
pub const NOTIFICATIONS_OLDEST: &str = "troupe_notifications_oldest_seconds";
pub const NOTIFICATIONS_SENT: &str = "troupe_notifications_sent_total";

// The values of the label `outcome` of `OUTBOX_SENT` and `NOTIFICATIONS_SENT`.
pub(crate) const SENT_ACCEPTED: &str = "told";
pub(crate) const SENT_TO_RETRY: &str = "again";
pub(crate) const SENT_GIVEN_UP: &str = "never";

/// Returns the age of the oldest timestamp, or 0 if there is none.
pub(crate) fn age_seconds(state: &ClusterState, times: impl Iterator<Item = Timestamp>) -> f64 {
    times.min().map_or(0.0, |oldest| seconds_between(oldest, clock::now().max(state.now)))
}

pub(crate) fn seconds_between(start: Timestamp, end: Timestamp) -> f64 {
    end.millis_since(start) as f64 / 1000.0
}

pub(crate) fn record_job_counts(counts: &JobCounts) {
    let by_state = [
        ("waiting", counts.waiting),
        ("queued", counts.queued),
        ("held", counts.held),
        ("placed", counts.placed),
        ("running", counts.running),
    ];
    for (state, jobs) in by_state {
        gauge!(QUEUE_DEPTH, "state" => state).set(jobs as f64);
    }
}

/// Registers the descriptions of all metrics, and exports their initial zero values.
pub fn describe() {
    describe_counter!(PLACEMENTS, "Placements accepted by the state machine");
    describe_counter!(ATTEMPTS, "Attempts that ended on this node, by outcome");
    describe_gauge!(SLOTS, "Slots of this node, by state: idle, busy, offline");
    describe_gauge!(QUEUE_DEPTH, "Open jobs, by state. Recorded by the leader");
    describe_gauge!(
        QUEUE_OLDEST,
        Unit::Seconds,
        "How long the oldest queued job has been waiting. Recorded by the leader"
    );

    describe_histogram!(
        INTENT_SECONDS,
        Unit::Seconds,
        "Time from a committed intent until the attempt has carried it out, by intent: cancel, pause, resume"
    );
    describe_histogram!(QUEUED_SECONDS, Unit::Seconds, "Time from queued to placed");
    describe_histogram!(PLACED_SECONDS, Unit::Seconds, "Time from placed to started");
    describe_histogram!(RUN_SECONDS, Unit::Seconds, "Time from started to finished");

    describe_gauge!(PEERS_UP, "Ready sessions with other nodes");
    describe_counter!(
        GATEWAY_REFUSED,
        "Requests and sessions refused because a peer claimed to be another node than its certificate names"
    );

    describe_counter!(NODES_LOST, "Nodes lost because their lease expired. Recorded by the leader");
    describe_counter!(
        REPORTS_REFUSED,
        "Reports of this node's attempts that were refused because the attempt was taken from it or had ended"
    );
    describe_counter!(
        SELF_FENCED,
        "Times this node stopped its attempts because it could not renew its lease"
    );
    describe_gauge!(
        LEASE_MARGIN,
        Unit::Seconds,
        "Safety margin: how much earlier than the leader this node treats its lease as expired"
    );
    describe_gauge!(
        STALL,
        Unit::Seconds,
        "How long this process was suspended or stalled. Older stalls count less and less"
    );
    describe_gauge!(
        CLOCK_LAG,
        "Lower bound of how much faster the leader's clock runs than this node's, as a ratio"
    );

    describe_counter!(ACTOR_RESTARTS, "Restarts of this node's supervised actors, by actor");
    describe_counter!(
        ACTOR_STALLS,
        "Times that an actor of this node had work and made no progress, by actor"
    );
    describe_gauge!(ACTOR_MAILBOX, "Messages that wait for an actor of this node, by actor");
    describe_gauge!(
        ACTOR_PROGRESS,
        "When an actor of this node last made progress, in seconds since 1970; 0 if it does not run"
    );
    describe_gauge!(ACTORS_DOWN, "Supervised actors of this node that are not running");

    describe_disk_space();
    describe_pools();
    describe_plans();
    describe_messages();
    start_at_zero();
}

/// Describes the disk space metrics and exports their initial zero values.
fn describe_disk_space() {
    describe_counter!(
        EVICTIONS,
        "Images, volumes and mirrors that this node brought and removed again, by kind and reason: over_budget, disk_low"
    );
    describe_gauge!(
        ENGINE_USED,
        Unit::Bytes,
        "Size of the images, volumes and mirrors that this node brought"
    );
    describe_gauge!(
        ENGINE_BUDGET,
        Unit::Bytes,
        "Limit for the images, volumes and mirrors that this node brought"
    );

    describe_gauge!(TRASH_WAITING, "Directories of ended attempts that are still to be deleted");
    describe_counter!(TRASH_DELETED, "Directories of ended attempts that were deleted in the background");
    describe_gauge!(PREPARED_READY, "Spares and warm containers that wait for a job");
    describe_counter!(PREPARED_REQUESTS, "Times that a job asked for a spare or a warm container");

    for kind in ["checkout", "cache", "snapshot", "container"] {
        gauge!(PREPARED_READY, "kind" => kind).increment(0);
        for result in ["hit", "miss"] {
            counter!(PREPARED_REQUESTS, "kind" => kind, "result" => result).increment(0);
        }
    }
    for kind in Kind::ALL.map(Kind::as_str).into_iter().chain([attempt::metrics::MIRROR_KIND]) {
        for reason in Reason::ALL {
            counter!(EVICTIONS, "kind" => kind, "reason" => reason.as_str()).increment(0);
        }
    }

    for name in [ENGINE_USED, ENGINE_BUDGET, TRASH_WAITING] {
        gauge!(name).increment(0);
    }
    counter!(TRASH_DELETED).increment(0);
}

/// Exports a pool's counters, so that Prometheus sees their first increase.
pub(crate) fn start_pool_at_zero(pool: &str) {
    for name in [POOL_MACHINES_ADDED, POOL_MACHINES_UNUSED, POOL_PROVIDER_FAILURES] {
        counter!(name, "pool" => pool.to_owned()).increment(0);
    }
}

/// Describes the metrics of pools, and exports the initial zero values of the default pool.
fn describe_pools() {
    describe_gauge!(
        POOL_UNMET_JOBS,
        "Queued jobs that would start if the pool had more nodes. Recorded by the leader"
    );
    describe_gauge!(
        POOL_WANTED_NODES,
        "Nodes that the pool's running and queued jobs need. Recorded by the leader"
    );
    describe_gauge!(POOL_NODES, "The pool's nodes that are not lost. Recorded by the leader");
    for name in [POOL_UNMET_JOBS, POOL_WANTED_NODES, POOL_NODES] {
        gauge!(name, "pool" => domain::DEFAULT_POOL).set(0.0);
    }

    describe_counter!(POOL_MACHINES_ADDED, "Machines that the pool has asked for. Recorded by the leader");
    describe_counter!(
        POOL_MACHINES_UNUSED,
        "Machines that the pool has handed back before they started any job. Recorded by the leader"
    );
    describe_counter!(POOL_PROVIDER_FAILURES, "Failed calls of the pool's provider. Recorded by the leader");
    start_pool_at_zero(domain::DEFAULT_POOL);
}

fn describe_plans() {
    describe_gauge!(
        QUEUE_BOUND,
        Unit::Seconds,
        "Time until all queued jobs are due, and later jobs cannot overtake them. Recorded by the leader"
    );
    describe_gauge!(
        QUEUE_OVERDUE,
        Unit::Seconds,
        "Longest time for which a queued job has been due. Recorded by the leader"
    );
    describe_histogram!(PLAN_SECONDS, Unit::Seconds, "Time to make a plan. Recorded by the leader");
    describe_counter!(RESERVATIONS, "Times room was reserved for a queued job. Recorded by the leader");
    describe_counter!(
        PREEMPTIONS,
        "Jobs told to stop for one with a higher priority. Recorded by the leader"
    );
}

fn describe_messages() {
    describe_gauge!(OUTBOX_NOTICES, "Runs whose commit status is still to be sent. Recorded by the leader");
    describe_gauge!(
        OUTBOX_OLDEST,
        Unit::Seconds,
        "How long the oldest unsent commit status has been waiting. Recorded by the leader"
    );
    describe_counter!(
        OUTBOX_SENT,
        "Commit statuses sent, by forge and outcome: told (accepted), again (to be retried), never (refused)"
    );

    describe_gauge!(NOTIFICATIONS_PENDING, "Notifications that are still to be sent. Recorded by the leader");
    describe_gauge!(
        NOTIFICATIONS_OLDEST,
        Unit::Seconds,
        "How long the oldest unsent notification has been waiting. Recorded by the leader"
    );
    describe_counter!(
        NOTIFICATIONS_SENT,
        "Notifications, by channel and outcome: told (accepted), again (to be retried), never (given up)"
    );
}

/// Exports zero for events that never happened, so that monitoring sees the first one as a change.
fn start_at_zero() {
    record_job_counts(&JobCounts::default());

    let attempt_outcomes =
        [Outcome::Succeeded, Outcome::Failed, Outcome::Cancelled, Outcome::TimedOut, Outcome::Lost];
    for outcome in attempt_outcomes {
        counter!(ATTEMPTS, "outcome" => outcome.as_str()).increment(0);
    }

    for outcome in [SENT_ACCEPTED, SENT_TO_RETRY, SENT_GIVEN_UP] {
        for forge in Forge::ALL {
            counter!(OUTBOX_SENT, "forge" => forge.as_str(), "outcome" => outcome).increment(0);
        }
        for channel in ["webhook", "mail"] {
            counter!(NOTIFICATIONS_SENT, "channel" => channel, "outcome" => outcome).increment(0);
        }
    }

    for name in [
        QUEUE_OLDEST,
        QUEUE_BOUND,
        QUEUE_OVERDUE,
        OUTBOX_NOTICES,
        OUTBOX_OLDEST,
        NOTIFICATIONS_PENDING,
        NOTIFICATIONS_OLDEST,
    ] {
        gauge!(name).increment(0);
    }

    for name in [PLAN_SECONDS, QUEUED_SECONDS, PLACED_SECONDS, RUN_SECONDS] {
        // Creating the handle registers the histogram.
        drop(histogram!(name));
    }
    for name in
        [PLACEMENTS, RESERVATIONS, PREEMPTIONS, NODES_LOST, SELF_FENCED, GATEWAY_REFUSED, REPORTS_REFUSED]
    {
        counter!(name).increment(0);
    }
}
