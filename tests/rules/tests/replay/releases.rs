//! What early releases did differently, and the steps from one release to the next.

use cluster_state::options::FAILURE_COMMENT;
use domain::{
    BootId, ClusterId, DeliveryId, Event, JobState, NewJob, Outcome, Release, Reply, Shadow, TokenId,
};
use state_machine::{Command, NodeRegistration, PutPool, PutRepo, SetRepoOptions, SetShadow, check_release};

use super::node_of;
use crate::members::create_join_token;
use crate::order::{accept, defer, grouped, numbers_of_push, reason};
use crate::pools::fail;
use crate::support::workers::{job_for, pool};
use crate::support::{Cluster, NODE, REPO, job, push_to_main, put_environment, run};

#[test]
fn first_release_ignores_the_order_of_deliveries() {
    let mut cluster = Cluster::founded_with(Release::FIRST);
    accept(&mut cluster, 1);
    assert_eq!(*cluster.state.deliveries.get(&DeliveryId(1)).expect("it is there").accepted, 0);
    defer(&mut cluster, 1);
    let early = Command::from(state_machine::AssignExpansion { delivery: DeliveryId(1), node: NODE });
    assert!(matches!(cluster.apply(early), Reply::Refused(_)));
    accept(&mut cluster, 2);
    cluster.expand(DeliveryId(2), vec![grouped(2, false)], None);
    cluster.now += 400_000;
    cluster.expand(DeliveryId(1), vec![grouped(1, false)], None);
    // The run that is created last gets its turn, whatever came first. No reason is recorded for the other.
    assert_eq!((cluster.outcome(2), reason(&cluster, 2)), (Some(Outcome::Cancelled), String::new()));
}

#[test]
fn second_release_numbers_runs_for_each_workflow_without_reusing_numbers() {
    let mut cluster = Cluster::founded_with(Release::FIRST);
    assert_eq!(numbers_of_push(&mut cluster, 1, &["a.yml", "b.yml"]), [(1, 1), (2, 2)]);
    cluster.upgrade_to(Release::SECOND);
    assert_eq!(numbers_of_push(&mut cluster, 2, &["a.yml", "b.yml"]), [(3, 3), (4, 3)]);
    assert_eq!(numbers_of_push(&mut cluster, 3, &["b.yml"]), [(5, 4)]);
}

#[test]
fn a_state_without_members_has_the_hash_it_had_before_there_were_any() {
    let mut cluster = Cluster { now: 0, ..Cluster::before_agreement() };
    let init = Command::from(state_machine::InitCluster {
        cluster: ClusterId(1),
        token: TokenId(9),
        token_hash: [9; 32],
        old_defaults: None.into(),
    });
    cluster.done(init);
    // The version before join tokens computed this hash, and its snapshots must stay readable.
    let hash = 8_201_974_212_515_348_757;
    assert_eq!(cluster.state.hash(), hash);
    create_join_token(&mut cluster);
    assert_ne!(cluster.state.hash(), hash);
}

#[test]
fn labels_match_in_any_case_from_the_fourth_release_on() {
    let mut cluster = Cluster::founded_with(Release::THIRD);
    cluster.push(vec![run(1, vec![job_for("LINUX")])]);
    assert!(!cluster.try_place(job(1, 0)));
    cluster.upgrade_to(Release::FOURTH);
    assert!(cluster.try_place(job(1, 0)));
}

#[test]
fn node_of_the_third_release_keeps_its_jobs_although_its_earlier_id_was_random() {
    let mut cluster = Cluster::founded_with(Release::THIRD);
    cluster.push(vec![run(1, vec![NewJob::named("job")])]);
    cluster.place(job(1, 0));
    cluster.register(NodeRegistration { boot: BootId::new(1, 2), ..node_of(NODE.0, Release::FOURTH) });
}

#[test]
fn shadow_leaves_the_group_that_it_joined_in_the_fourth_release() {
    let mut cluster = Cluster::founded_with(Release::FOURTH);
    cluster.done(SetShadow { repo: REPO, shadow: Some(Shadow { has_secrets: true }) });
    cluster.push(vec![grouped(1, false)]);
    cluster.upgrade_to(Release::FIFTH);
    cluster.finish(job(1, 0), Outcome::Succeeded);
    assert!(cluster.state.groups.is_empty());
}

#[test]
fn option_without_a_field_waits_for_the_sixth_release() {
    let cluster = Cluster::founded_with(Release::FIFTH);
    let set = |key: &str| SetRepoOptions::new(REPO, [(key.to_owned(), Some("true".to_owned()))].into());
    let mut repo = cluster.repo().clone();
    FAILURE_COMMENT.row.set(&mut repo, &true.into());

    assert_eq!(check_release(&cluster.state, &set("retry_flaky").into()), Ok(()));
    for command in [set("failure_comment").into(), PutRepo::from_record(REPO, repo).into()] {
        assert_eq!(check_release(&cluster.state, &command), Err((Release::SIXTH, Release::FIFTH)));
    }
}

#[test]
fn third_release_lets_a_held_job_begin_when_its_rule_goes() {
    let mut cluster = Cluster::founded_with(Release::THIRD);
    cluster.done(put_environment("live", true, None));
    cluster
        .push(vec![run(1, vec![NewJob { environment: Some("live".to_owned()), ..NewJob::named("deploy") }])]);
    cluster.done(put_environment("live", false, None));
    assert_eq!(cluster.states(1), [JobState::Queued]);
}

#[test]
fn third_release_counts_no_wasted_machines() {
    let mut cluster = Cluster::founded_with(Release::THIRD);
    cluster.done(PutPool(pool("a", 1).into()));
    cluster.add_machines("a", &[2]);
    cluster.boot(2);
    fail(&mut cluster, 2);

    let stored = cluster.state.pools.get(&"a".to_owned()).unwrap();
    assert_eq!((stored.failed_rounds, *stored.wasted_rounds, stored.samples.len()), (1, 0, 0));
}

#[test]
fn fourth_release_recognises_a_found_push_by_its_keys() {
    let mut cluster = Cluster::founded_with(Release::FOURTH);
    let accept = |id: u8, key: &str, only_path: &str| state_machine::AcceptDelivery {
        id: domain::DeliveryId(id.into()),
        repo: REPO,
        key: key.to_owned(),
        digest: [id; 32],
        event: Event { sender: String::new(), ..push_to_main() },
        only_path: only_path.to_owned(),
    };
    cluster.apply(accept(1, "", domain::ONLY_TRIGGERS));
    for (id, is_duplicate) in [(2, false), (3, true)] {
        let reply = cluster.apply(accept(id, &format!("git:{}{id}", domain::RECOVERED_PUSH), ""));
        assert_eq!(reply, Reply::Delivery { id: domain::DeliveryId(2), duplicate: is_duplicate });
    }
}
