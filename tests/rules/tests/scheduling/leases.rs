//! Examples of the leader's decisions about leases.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::Unavailability;
use domain::{AttemptId, BootId, Fence, HeldAttempt, NewJob, NodeId, Outcome, RunId};
use planner::{Correction, Heartbeat, LeaseTable, RenewError, UnacknowledgedPlacements};
use state_machine::{Effect, NodeRegistration};

use crate::support::{Cluster, NODE, job, node_facts, run, submit};

const BOOT: BootId = BootId(1);
const LEASE: Duration = at(30);

const fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Of an idle node.
fn heartbeat(seconds: u64) -> Heartbeat {
    Heartbeat { node: NODE, boot: BOOT, received_at: at(seconds), holdings: Vec::new(), slots: 99 }
}

/// One node with one job placed on it.
fn placed() -> (Cluster, AttemptId, HeldAttempt) {
    let mut cluster = Cluster::new();
    let job = job(1, 0);
    cluster.reply(submit(run(1, vec![NewJob::named("a")])));
    cluster.place(job);
    let fence = Fence(cluster.index);
    (cluster, AttemptId { job, number: 1 }, HeldAttempt { job, number: 1, fence })
}

#[test]
fn expired_lease_is_renewed_only_after_the_loss_is_in_the_state() {
    let mut table = LeaseTable::new(LEASE);
    let state = Cluster::new().state;
    assert_eq!(table.renew(heartbeat(0)), Ok(LEASE));
    assert_eq!(table.live(at(29)), BTreeSet::from([NODE]));
    assert_eq!(table.expire(&state, at(29)), []);
    table.confirm(at(29));
    // A node that was suspended comes back while its loss is on its way into the log.
    assert_eq!(table.expire(&state, at(30)), [(NODE, BOOT)]);
    assert_eq!(table.renew(heartbeat(30)), Err(RenewError::Expired));
    assert!(table.live(at(30)).is_empty());
    table.forget(NODE, BootId(4));
    assert_eq!(table.renew(heartbeat(30)), Err(RenewError::Expired));
    table.forget(NODE, BOOT);
    assert_eq!(table.renew(heartbeat(30)), Ok(at(29)));
    assert_eq!(table.renew(heartbeat(59)), Err(RenewError::NotLeader));
    // A restarted node gets a new lease.
    table.confirm(at(60));
    assert_eq!(table.renew(Heartbeat { boot: BootId(2), ..heartbeat(60) }), Ok(LEASE));
}

#[test]
fn node_without_a_heartbeat_has_a_lease_and_is_not_live() {
    let mut table = LeaseTable::new(LEASE);
    let mut cluster = Cluster::new();
    assert_eq!(table.expire(&cluster.state, at(0)), []);
    assert!(table.live(at(0)).is_empty() && table.heartbeats().is_empty());
    assert_eq!(table.expire(&cluster.state, LEASE), [(NODE, BOOT)]);
    cluster.register(NodeRegistration { boot: BootId(2), ..node_facts(NODE.0) });
    assert_eq!(table.expire(&cluster.state, LEASE), []);
}

#[test]
fn candidates_have_a_recent_heartbeat_of_their_present_boot_and_offer_all_slots() {
    let (cluster, _, holding) = placed();
    let absence = |heartbeat| {
        let mut table = LeaseTable::new(LEASE);
        table.renew(heartbeat).unwrap();
        let absence = table.unavailable_nodes(&cluster.state, at(5)).remove(&NODE);
        assert_eq!(table.candidates(&cluster.state, at(5)).is_empty(), absence.is_some());
        absence
    };
    assert_eq!(absence(heartbeat(1)), None);
    assert_eq!(absence(Heartbeat { slots: 98, holdings: vec![holding], ..heartbeat(1) }), None);
    assert_eq!(absence(heartbeat(0)), Some(Unavailability::Silent));
    assert_eq!(absence(Heartbeat { slots: 0, ..heartbeat(5) }), Some(Unavailability::NoOffer));
    assert_eq!(absence(Heartbeat { node: NodeId(9), ..heartbeat(5) }), Some(Unavailability::Silent));
    assert_eq!(absence(Heartbeat { boot: BootId(0), ..heartbeat(5) }), Some(Unavailability::Silent));
}

#[test]
fn rest_of_a_node_doubles_until_an_attempt_goes_well() {
    let mut table = LeaseTable::new(LEASE);
    let state = placed().0.state;
    let mut now = 0;
    for seconds in [1, 2, 4, 8] {
        table.renew(heartbeat(now)).unwrap();
        assert!(table.candidates(&state, at(now)).contains(&NODE));
        assert_eq!(
            table.observe_effect(&state, &Effect::AttemptLost { node: NODE }, at(now)),
            Some((NODE, at(seconds)))
        );
        assert_eq!(table.start_cooldown(NODE, at(now)), at(seconds), "losses at the same time count once");
        assert!(table.candidates(&state, at(now)).is_empty());
        assert_eq!(table.unavailable_nodes(&state, at(now))[&NODE], Unavailability::Resting);
        now += seconds;
    }
    let now = (0..40).fold(at(now), |now, _| now + table.start_cooldown(NODE, now));
    for (outcome, seconds) in [(Outcome::Lost, 300), (Outcome::Failed, 1)] {
        table.observe_effect(&state, &Effect::JobFinished { job: job(1, 0), outcome }, now);
        assert_eq!(table.start_cooldown(NODE, now), at(seconds));
    }
}

#[test]
fn placement_is_taken_back_by_a_heartbeat_after_the_time_to_acknowledge() {
    let (cluster, attempt, holding) = placed();
    let mut unheld = UnacknowledgedPlacements::default();
    let mut look =
        |now, heartbeat| unheld.find_overdue(at(now), at(10), &cluster.state, &[Arc::new(heartbeat)]);
    let late = [(NODE, attempt, holding.fence)];
    assert_eq!(look(1, heartbeat(0)), [], "the last heartbeat is older than the placement");
    assert_eq!(look(100, heartbeat(0)), [], "silent since: the node may have started it");
    assert_eq!(look(100, heartbeat(10)), [], "the heartbeat came too early");
    assert_eq!(look(12, heartbeat(11)), late);
    // A restarted node gets the full time again: what it adopts is not known yet.
    let restarted = |seconds| Heartbeat { boot: BootId(2), ..heartbeat(seconds) };
    assert_eq!(look(13, restarted(13)), []);
    assert_eq!(look(23, restarted(22)), []);
    assert_eq!(look(24, restarted(23)), late);
    assert_eq!(look(50, Heartbeat { holdings: vec![holding], ..restarted(50) }), []);
    assert_eq!(look(51, restarted(51)), [], "the node held it in between, so the time starts again");
}

#[test]
fn corrections_start_what_is_missing_and_cancel_what_is_not_wanted() {
    let (mut cluster, attempt, holding) = placed();
    let holds = |holding| Heartbeat { holdings: vec![holding], ..heartbeat(0) };
    assert_eq!(holds(holding).corrections(&cluster.state), []);
    assert_eq!(
        holds(HeldAttempt { fence: Fence(1), ..holding }).corrections(&cluster.state),
        [Correction::Start(attempt, holding.fence), Correction::Cancel(attempt, Fence(1))]
    );
    cluster.done(state_machine::CancelRun { run: RunId(1), force: false });
    for heartbeat in [holds(holding), heartbeat(0)] {
        assert_eq!(heartbeat.corrections(&cluster.state), [Correction::Cancel(attempt, holding.fence)]);
    }
}
