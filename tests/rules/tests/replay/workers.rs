//! Workers of release 0.4 in a cluster that has agreed on 0.5.

use domain::replay::Preset;
use domain::{JobState, NodeId, Release, Shadow};
use state_machine::{NodeRegistration, PutPool, RaiseRelease, SetShadow, SwitchPreset};

use super::node_of;
use crate::support::workers::{announcement, job_for, join, pool, registration, worker_token};
use crate::support::{Cluster, NODE, REPO, job, push_to_main, run};

pub fn worker(number: u64, release: Release) -> NodeRegistration {
    NodeRegistration { version: release.to_string(), ..registration(number, &pool("a", 1)) }
}

pub fn boot(cluster: &mut Cluster, number: u64, release: Release) {
    cluster.add_machines("a", &[number]);
    cluster.done(join(number, number));
    cluster.register(worker(number, release));
    cluster.done(announcement(number, &pool("a", 1)));
}

fn with_upgraded_peer() -> Cluster {
    let mut cluster = Cluster::founded_with(Release::FOURTH);
    cluster.done(PutPool(pool("a", 1).into()));
    cluster.register(node_of(NODE.0, Release::FIFTH));
    cluster
}

/// The worker 2 joins after the agreement.
fn with_older_worker() -> Cluster {
    let mut cluster = with_upgraded_peer();
    cluster.done(RaiseRelease { to: Release::FIFTH });
    boot(&mut cluster, 2, Release::FOURTH);
    cluster
}

fn switch(to: Preset) -> SwitchPreset {
    SwitchPreset { to, includes_cluster: false, repos: vec![REPO] }
}

#[test]
fn only_a_permanent_worker_delays_the_agreement() {
    let mut cluster = with_upgraded_peer();
    boot(&mut cluster, 2, Release::FOURTH);
    assert_eq!(cluster.state.next_release(), Some(Release::FIFTH));
    assert!(cluster.state.nodes_that_delay_upgrade().is_empty());
    cluster.done(worker_token(9, "own", false));
    cluster.done(join(3, 9));
    cluster.register(node_of(3, Release::FOURTH));
    assert_eq!(cluster.state.next_release(), None);
    assert_eq!(cluster.state.nodes_that_delay_upgrade(), [node_of(3, Release::FOURTH).name.as_str()]);
}

#[test]
fn older_peer_and_worker_of_the_third_release_are_refused() {
    let mut cluster = with_older_worker();
    for node in [node_of(NODE.0, Release::FOURTH), worker(2, Release::THIRD)] {
        assert!(cluster.refused(node).contains("agreed on release 0.5"));
    }
}

#[test]
fn queued_job_follows_the_edition_of_its_repository() {
    let mut cluster = with_older_worker();
    cluster.push(vec![run(1, vec![job_for("cloud")])]);
    cluster.done(switch(Preset::V0_5));
    cluster.place_all();
    assert_eq!(cluster.states(1), [JobState::Queued]);
    let why = cluster.why(job(1, 0)).expect("it waits").to_string();
    assert!(why.contains("a release before 0.5"), "{why}");

    cluster.done(switch(Preset::V0_4));
    cluster.place_all();
    assert_eq!(cluster.state.held_jobs(NodeId(2)).count(), 1);
    // The worker can restart with its job, also after another switch.
    cluster.done(switch(Preset::V0_5));
    cluster.register(worker(2, Release::FOURTH));
}

#[test]
fn shadow_run_waits_for_a_newer_worker_even_if_it_was_queued_before_the_agreement() {
    let mut cluster = with_upgraded_peer();
    cluster.done(SetShadow { repo: REPO, shadow: Some(Shadow { has_secrets: false }) });
    cluster.push(vec![run(1, vec![job_for("cloud")])]);
    cluster.done(RaiseRelease { to: Release::FIFTH });
    boot(&mut cluster, 2, Release::FOURTH);
    cluster.push(vec![run(2, vec![job_for("cloud")])]);
    cluster.place_all();
    assert_eq!([cluster.states(1), cluster.states(2)], [[JobState::Queued]; 2]);
    cluster.register(worker(2, Release::FIFTH));
    cluster.place_all();
    assert_eq!(cluster.states(1), [JobState::Placed]);
}

#[test]
fn commit_with_sha256_waits_for_a_newer_worker() {
    let mut cluster = with_older_worker();
    let delivery = cluster.accept(1, push_to_main());
    let mut command =
        crate::support::expanded(cluster.assign(delivery), vec![run(1, vec![job_for("cloud")])], None, None);
    if let state_machine::Command::ExpandDelivery(expansion) = &mut command {
        expansion.commit = "a".repeat(64);
    }
    cluster.done(command);
    cluster.place_all();
    assert_eq!(cluster.states(1), [JobState::Queued]);
    cluster.register(worker(2, Release::FIFTH));
    cluster.place_all();
    assert_eq!(cluster.state.held_jobs(NodeId(2)).count(), 1);
    assert!(cluster.refused(worker(2, Release::FOURTH)).contains("agreed on release 0.5"));
}
