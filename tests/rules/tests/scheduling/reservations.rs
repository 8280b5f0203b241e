//! Examples of reservations in situations that random histories seldom reach.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use domain::{BootId, NewJob, NodeId, Outcome, Policy, Requirements, Resources};
use planner::{Heartbeat, LeaseTable, Planner};
use state_machine::{Displacement, EndReservation, PutPolicy, Reserve};

use crate::scheduling::draw::plain_node;
use crate::support::{Cluster, NODE, job, run, submit};

const URGENT: u128 = 100;

/// Each node has one slot, and runs the job with its own number. An urgent job waits.
fn busy(preemptible: &[bool]) -> Cluster {
    let mut cluster = Cluster::new();
    for (id, &preemptible) in (1..).zip(preemptible) {
        let requirements = Requirements { preemptible, ..Requirements::default() }.stored();
        cluster.register(plain_node(id, 8, 1));
        cluster.reply(submit(run(id.into(), vec![NewJob { requirements, ..NewJob::named("job") }])));
        cluster.plan().commands().for_each(|command| drop(cluster.reply(command)));
    }
    add_urgent(&mut cluster, URGENT);
    cluster
}

fn add_urgent(cluster: &mut Cluster, id: u128) {
    cluster.reply(submit(run(id, vec![NewJob { priority: 100, ..NewJob::named("job") }])));
}

fn budget(preemptions_per_hour: u32) -> PutPolicy {
    PutPolicy { policy: Policy { preemptions_per_hour, ..Policy::default() }.into() }
}

fn reserve(node: u64, preempts: bool) -> Reserve {
    let victims = preempts.then(|| job(node.into(), 0)).into_iter().collect();
    Reserve { job: job(URGENT, 0), node: NodeId(node), victims, out_of_turn: false }
}

#[test]
fn reservation_ends_only_after_its_node_was_no_candidate_for_a_minute() {
    let mut cluster = busy(&[false, false]);
    let at = Duration::from_secs;
    cluster.done(reserve(1, false));
    assert!(Planner::default().plan(&cluster.state, &[NodeId(2)].into(), cluster.state.now).is_empty());
    let mut table = LeaseTable::new(at(600));
    assert_eq!(table.stranded_reservations(&cluster.state, at(0)), []);
    table
        .renew(Heartbeat { node: NODE, boot: BootId(1), received_at: at(59), holdings: Vec::new(), slots: 1 })
        .unwrap();
    for seconds in [60, 70, 129] {
        assert_eq!(table.stranded_reservations(&cluster.state, at(seconds)), []);
    }
    let end = EndReservation { job: job(URGENT, 0), node: NODE };
    assert_eq!(table.stranded_reservations(&cluster.state, at(130)), [end]);
    cluster.refused(EndReservation { node: NodeId(2), ..end });
    cluster.done(end);
    assert!(cluster.state.reservations.is_empty());
}

#[test]
fn new_leader_preempts_only_after_nodes_had_time_to_report() {
    let mut cluster = busy(&[true, true]);
    let at = Duration::from_secs;
    cluster.done(budget(9));
    let is_premature = |nodes, seconds| {
        let candidates: BTreeSet<_> = (1..=nodes).map(NodeId).collect();
        LeaseTable::new(at(15)).is_premature(&cluster.plan(), &cluster.state, &candidates, at(seconds))
    };
    assert_eq!([is_premature(1, 2), is_premature(2, 2), is_premature(1, 3)], [true, false, false]);
}

#[test]
fn job_that_lost_its_reservation_waits_for_its_first_victim() {
    let mut cluster = busy(&[true, true]);
    cluster.done(budget(9));
    cluster.done(reserve(2, true));
    cluster.done(budget(8));
    assert_eq!(cluster.plan().reservations, [reserve(2, false)]);
}

#[test]
fn job_with_a_reservation_preempts_once_and_tries_its_own_node_first() {
    for (preemptible, node) in [([true, true], 2), ([true, false], 1)] {
        let mut cluster = busy(&preemptible);
        cluster.done(budget(9));
        cluster.done(reserve(2, false));
        assert_eq!(cluster.plan().reservations, [reserve(node, true)]);
        cluster.done(reserve(node, true));
        assert!(cluster.plan().is_empty());
    }
}

#[test]
fn job_gets_the_room_of_a_victim_and_of_hidden_work_that_cannot_be_preempted() {
    let with_cpus = |cpus: u32| NewJob {
        resources: Resources { cpu_millis: cpus * 1000, memory_mib: 512 },
        ..NewJob::named("job")
    };
    let requirements = Requirements { preemptible: true, ..Requirements::default() }.stored();
    let hidden = job(2, 0);

    let mut cluster = Cluster::new();
    cluster.register(plain_node(1, 2, 2));
    cluster.done(budget(9));
    cluster.reply(submit(run(1, vec![NewJob { requirements, ..with_cpus(1) }])));
    cluster.reply(submit(run(2, vec![with_cpus(1)])));
    cluster.state.jobs.update(&hidden, |job| *Arc::make_mut(&mut job.kind).is_hidden = true);
    cluster.start(job(1, 0));
    cluster.start(hidden);

    cluster.reply(submit(run(URGENT, vec![NewJob { priority: 100, ..with_cpus(2) }])));
    assert_eq!(cluster.plan().reservations, [reserve(1, true)]);

    cluster.done(reserve(1, true));
    cluster.finish(job(1, 0), Outcome::Cancelled);
    assert_eq!(cluster.plan().displacements, [Displacement { hidden, by: job(URGENT, 0) }]);
}

#[test]
fn many_reservations_are_spread_over_several_plans() {
    let mut cluster = busy(&[true; 20]);
    cluster.done(budget(99));
    (1..20).for_each(|more| add_urgent(&mut cluster, URGENT + more));
    for expected in [16, 4, 0] {
        let plan = cluster.plan();
        assert_eq!(plan.reservations.len(), expected);
        plan.commands().for_each(|command| cluster.done(command));
    }
}
