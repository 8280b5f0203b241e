//! Examples of the demand of pools, and of when they grow and shrink.

use std::sync::Arc;

use cluster_state::UnavailableNodes;
use domain::{BootId, NewJob, NodeId, Policy, PoolSettings, Requirements, Timestamp};
use planner::{Demand, Scaler};
use state_machine::{Command, ForgetMachine, LoseNode, PutPolicy, ReportPool, RetireMachine, SetDrain};

use crate::support::workers::{job_for, join, name, pool, registration};
use crate::support::{Cluster, NODE, START, run, submit};

pub fn queue(cluster: &mut Cluster, count: usize, job: &NewJob) {
    for _ in 0..count {
        cluster.reply(submit(run(cluster.index.into(), vec![job.clone()])));
    }
}

fn demand(cluster: &Cluster) -> Demand {
    planner::demand(&cluster.state, &UnavailableNodes::new(), Timestamp(cluster.now))
}

/// A pool's unmet jobs, missing workers and wanted workers.
fn figures(cluster: &Cluster, pool: &str) -> [u32; 3] {
    let own = demand(cluster).pools[pool];
    [own.unmet_jobs, own.missing, own.wanted]
}

pub fn growth(cluster: &Cluster) -> String {
    let all = demand(cluster).growth(&cluster.state, Timestamp(cluster.now));
    Vec::from_iter(all.iter().map(|one| format!("{}+{}", one.pool, one.machines))).join(" ")
}

/// For each machine that is retired, whether it has failed.
fn retirements(cluster: &Cluster, scaler: &mut Scaler) -> Vec<bool> {
    let all = scaler.shrink(&cluster.state, &demand(cluster), Timestamp(cluster.now));
    all.iter()
        .map(|one| matches!(one, Command::RetireMachine(RetireMachine { failure: Some(_), .. })))
        .collect()
}

pub fn fail(cluster: &mut Cluster, number: u64) {
    cluster.done(RetireMachine { name: name(number), failure: Some("no quota".to_owned()) });
    cluster.done(ForgetMachine { name: name(number) });
}

fn limit_jobs(cluster: &mut Cluster, at_once: u32) {
    let mut policy = Policy::default();
    policy.cluster.jobs_at_once = Some(at_once);
    cluster.done(PutPolicy { policy: policy.into() });
}

#[test]
fn demand_fills_nodes_then_starting_machines_then_new_ones() {
    let mut cluster = Cluster::with_pools([pool("a", 2)]);
    queue(&mut cluster, 7, &job_for("cloud"));
    assert_eq!(figures(&cluster, "a"), [7, 4, 4]);
    cluster.add_machines("a", &[2, 3]);
    cluster.done(join(3, 3));
    cluster.register(registration(3, &pool("a", 2)));
    assert_eq!(figures(&cluster, "a"), [7, 2, 4]);
    cluster.boot(2);
    assert_eq!(figures(&cluster, "a"), [5, 2, 4]);
}

#[test]
fn jobs_that_a_limit_holds_back_are_no_demand() {
    let mut cluster = Cluster::with_pools([pool("a", 1)]);
    queue(&mut cluster, 1, &job_for("linux"));
    cluster.place_all();
    queue(&mut cluster, 7, &job_for("cloud"));
    limit_jobs(&mut cluster, 3);
    assert_eq!(figures(&cluster, "a"), [2, 2, 2]);
}

#[test]
fn job_counts_for_the_first_pool_that_can_grow() {
    let mut cluster = Cluster::with_pools(["a", "b"].map(|name| PoolSettings { max: 2, ..pool(name, 1) }));
    queue(&mut cluster, 3, &job_for("cloud"));
    assert_eq!(growth(&cluster), "a+2 b+1");
    queue(&mut cluster, 3, &job_for("cloud"));
    assert_eq!(growth(&cluster), "a+2 b+2");
    assert_eq!([figures(&cluster, "a"), figures(&cluster, "b")], [[4, 4, 2], [2, 2, 2]]);
}

#[test]
fn job_of_a_pool_that_cannot_grow_hides_no_other_demand() {
    let mut cluster = Cluster::with_pools([PoolSettings { max: 0, ..pool("a", 4) }, pool("b", 1)]);
    queue(&mut cluster, 1, &job_for("a"));
    queue(&mut cluster, 2, &job_for("cloud"));
    assert_eq!(growth(&cluster), "b+2");
    limit_jobs(&mut cluster, 1);
    assert_eq!(growth(&cluster), "b+1");
}

#[test]
fn pools_without_a_provider_only_show_their_demand() {
    let mut cluster = Cluster::with_pools([PoolSettings { provider: None, ..pool("a", 1) }]);
    cluster.done(SetDrain { node: NODE, drain: true, until: None, boot: None });
    queue(&mut cluster, 2, &job_for("cloud"));
    queue(&mut cluster, 1, &job_for("linux"));
    assert_eq!([figures(&cluster, "a"), figures(&cluster, "default")], [[2; 3], [1; 3]]);
    assert_eq!(growth(&cluster), "");
}

#[test]
fn tainted_pool_grows_only_for_jobs_that_tolerate_it() {
    let mut tainted = pool("a", 1);
    Arc::make_mut(&mut tainted.properties).taints.insert("spot".to_owned());
    let mut cluster = Cluster::with_pools([tainted]);
    let requirements = Requirements { tolerate: ["spot".to_owned()].into(), ..Default::default() }.stored();
    queue(&mut cluster, 3, &job_for("cloud"));
    queue(&mut cluster, 1, &NewJob { requirements, ..job_for("cloud") });
    assert_eq!(growth(&cluster), "a+1");
}

#[test]
fn rounds_are_limited_in_size_and_a_cooldown_apart() {
    let mut cluster =
        Cluster::with_pools([PoolSettings { min: 101, max: 200, cooldown_seconds: 30, ..pool("a", 1) }]);
    assert_eq!(growth(&cluster), "a+100");
    cluster.add_machines("a", &[2, 3]);
    assert_eq!(growth(cluster.at(START + 29_999)), "");
    assert_eq!(growth(cluster.at(START + 30_000)), "a+99");
}

#[test]
fn pause_doubles_with_each_failed_round_until_a_machine_starts_a_job() {
    // A machine that fails late was paid for, so its pauses keep growing.
    for (millis_to_fail, last_pauses) in [(0, [300, 300]), (600_000, [320, 640])] {
        let mut cluster = Cluster::with_pools([pool("a", 1)]);
        queue(&mut cluster, 5, &job_for("cloud"));
        for seconds in [5, 10, 20, 40, 80, 160].into_iter().chain(last_pauses) {
            cluster.add_machines("a", &[2, 3]);
            cluster.now += millis_to_fail;
            cluster.done(ReportPool { pool: "a".to_owned(), why: "cannot list".to_owned() });
            [2, 3].into_iter().for_each(|number| fail(&mut cluster, number));
            let end = cluster.now + seconds * 1000;
            assert_eq!(growth(cluster.at(end - 1)), "", "{seconds}");
            assert_eq!(growth(cluster.at(end + 1)), "a+1", "{seconds}");
        }
        cluster.add_machines("a", &[4]);
        cluster.boot(4);
        cluster.place_all();
        let (held, _) = cluster.state.expected_attempts(NodeId(4)).next().expect("it has a job");
        let attempt = domain::AttemptId { job: held.job, number: held.number };
        let what = state_machine::Progress::Started { at: Timestamp(cluster.now) };
        cluster.done(state_machine::AttemptReport { attempt, fence: held.fence, node: NodeId(4), what });
        assert_eq!(growth(&cluster), "a+4");
    }
}

#[test]
fn failing_pool_tries_one_machine_and_leaves_the_rest_to_others() {
    let mut cluster = Cluster::with_pools([pool("a", 1), pool("b", 1)]);
    queue(&mut cluster, 3, &job_for("cloud"));
    cluster.add_machines("a", &[2]);
    fail(cluster.at(START + 600_000), 2);
    assert_eq!(growth(&cluster), "b+3");
    assert_eq!(growth(cluster.at(START + 605_000)), "a+1 b+2");
    cluster.add_machines("a", &[3]);
    assert_eq!(growth(cluster.at(START + 900_000)), "b+2");
}

#[test]
fn idle_machines_go_down_to_the_minimum() {
    let mut cluster = Cluster::with_pools([PoolSettings { min: 1, ..pool("a", 1) }]);
    let mut scaler = Scaler::default();
    cluster.add_machines("a", &[2, 3, 4]);
    (2..=4).for_each(|number| cluster.boot(number));
    let retired = [0, 299_999, 300_000].map(|millis| retirements(cluster.at(START + millis), &mut scaler));
    assert_eq!(retired, [vec![], vec![], vec![false; 2]]);
}

#[test]
fn machine_that_never_gets_ready_is_a_failure_and_not_idle() {
    let mut cluster = Cluster::with_pools([pool("a", 1)]);
    let mut scaler = Scaler::default();
    cluster.add_machines("a", &[2]);
    cluster.done(join(2, 2));
    cluster.register(registration(2, &pool("a", 1)));
    let retired = [0, 599_999, 600_000].map(|millis| retirements(cluster.at(START + millis), &mut scaler));
    assert_eq!(retired, [vec![], vec![], vec![true]]);
}

#[test]
fn new_machine_that_is_lost_before_its_first_job_is_a_failure() {
    let mut cluster = Cluster::with_pools([pool("a", 1)]);
    cluster.add_machines("a", &[2, 3]);
    cluster.done(join(2, 2));
    cluster.register(registration(2, &pool("a", 1)));
    cluster.boot(3);
    (2..=3).for_each(|number| cluster.done(LoseNode { node: NodeId(number), boot: BootId(1) }));
    assert_eq!(retirements(&cluster, &mut Scaler::default()), [true, true]);
    // Once the time to start is over, a machine that waits for jobs can be lost without a fault.
    assert_eq!(retirements(cluster.at(START + 600_000), &mut Scaler::default()), [true, false]);
}

fn with_used_machine() -> Cluster {
    let mut cluster = Cluster::with_pools([PoolSettings { min: 1, is_single_job: true, ..pool("a", 1) }]);
    cluster.add_machines("a", &[2]);
    cluster.boot(2);
    queue(&mut cluster, 1, &job_for("cloud"));
    cluster.place_all();
    cluster
}

#[test]
fn minimum_keeps_machines_for_one_job_ready() {
    let mut cluster = with_used_machine();
    cluster.refused(SetDrain { node: NodeId(2), drain: false, until: None, boot: None });
    assert_eq!(growth(&cluster), "a+1");
}

#[test]
fn retiring_a_busy_machine_keeps_its_drain_deadline() {
    let mut cluster = with_used_machine();
    let until = Some(Timestamp(START + 1000));
    cluster.done(SetDrain { node: NodeId(2), drain: true, until, boot: None });
    cluster.done(RetireMachine { name: name(2), failure: None });
    cluster.refused(ForgetMachine { name: name(2) });
    assert_eq!(cluster.state.nodes.get(&NodeId(2)).unwrap().drain_until, until);
}
