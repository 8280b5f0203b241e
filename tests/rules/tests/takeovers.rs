//! When a restarted, moved or copied process may take the place of a node's earlier one.

use domain::{BootId, NewJob, NodeId, Outcome};
use state_machine::{Command, LinkWorker, LoseNode, NodeRegistration};

use crate::support::workers::{join, worker_token};
use crate::support::{Cluster, NODE, job, node_facts, run, submit};

const WORKER: NodeId = NodeId(2);

fn register(node: NodeId, boot: BootId) -> Command {
    Command::RegisterNode(NodeRegistration { boot, ..node_facts(node.0) })
}

fn with_busy_node() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.reply(submit(run(1, vec![NewJob::named("job")])));
    cluster.place(job(1, 0));
    cluster
}

fn with_worker() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.done(worker_token(1, "own", false));
    cluster.done(join(WORKER.0, 1));
    cluster
}

fn link(cluster: &Cluster, boot: BootId, peer: NodeId) -> LinkWorker {
    LinkWorker { worker: WORKER, peer, claim: cluster.state.claim_of(WORKER, boot).into() }
}

#[test]
fn restart_keeps_the_jobs_and_a_copy_waits_for_the_lease() {
    let mut cluster = with_busy_node();
    let restarted = BootId::new(0, 2);
    cluster.done(register(NODE, restarted));
    assert_eq!(cluster.state.held_jobs(NODE).count(), 1);
    let copy = register(NODE, BootId::new(1, 2));
    assert!(cluster.refused(copy.clone()).contains("another machine"));
    cluster.done(LoseNode { node: NODE, boot: restarted });
    cluster.done(copy);
}

#[test]
fn node_without_jobs_moves_at_once() {
    let mut cluster = with_busy_node();
    cluster.finish(job(1, 0), Outcome::Succeeded);
    cluster.done(register(NODE, BootId::new(1, 2)));
}

#[test]
fn only_one_of_two_copies_that_link_at_once_is_the_worker() {
    let mut cluster = with_worker();
    let [first, second] = [1, 2].map(|home| BootId::new(home, 1));
    let late = link(&cluster, second, NODE);
    cluster.done(link(&cluster, first, NODE));
    assert!(cluster.refused(late).contains("linked anew"));
    assert!(cluster.refused(register(WORKER, second)).contains("another process"));
    cluster.done(register(WORKER, first));
}

#[test]
fn worker_that_changes_its_peer_during_the_ping_stays() {
    let mut cluster = with_worker();
    let [first, copy] = [1, 2].map(|home| BootId::new(home, 1));
    cluster.done(link(&cluster, first, NODE));
    let late = link(&cluster, copy, NODE);
    cluster.done(link(&cluster, first, NodeId(3)));
    assert!(cluster.refused(late).contains("linked anew"));
}
