//! What old editions did to jobs. Those about refs and verdicts have files of their own.

use domain::ListedJobs::Outsiders;
use domain::limits::MISSING_LABELS_MILLIS;
use domain::replay::Preset;
use domain::{
    BootId, Event, EventKind, JobState, NewJob, Outcome, Release, Reply, RunId, Timestamp, TrustLevel,
};
use state_machine::{LoseNode, PrioritizeRun, ReviewJob};

use crate::network_lists::{allow, blocking};
use crate::run_order::{checks, pull, queue, schedule, send};
use crate::snapshots::gets_builder_after_failure;
use crate::support::workers::job_for;
use crate::support::{Cluster, NODE, START, job, push_to_main, put_environment, run};
use crate::teams::{ADA, with_people};
use crate::warm_ups::{missed, pull_request};

#[test]
fn job_waits_for_its_labels_for_ever_unless_its_cluster_has_had_the_fourth_release() {
    let due = Timestamp(START + MISSING_LABELS_MILLIS);
    for (before, expired) in [(Release::SECOND, 0), (Release::FOURTH, 1)] {
        let mut cluster = Cluster::founded_with(Release::SECOND);
        cluster.push(vec![run(1, vec![job_for("windows")])]);
        cluster.upgrade_to(before);
        cluster.upgrade_to(Release::FIFTH);
        assert_eq!(cluster.state.expired_jobs(due).len(), expired, "{before}");

        cluster.switch_to(Preset::V0_3);
        assert_eq!(cluster.state.expired_jobs(due), [job(1, 0)]);
    }
}

#[test]
fn job_without_a_size_and_the_queue_stay_as_in_the_last_release() {
    for (release, has_fair_memory, groups) in
        [(Release::FIRST, false, 1), (Release::SECOND, false, 0), (Release::THIRD, true, 0)]
    {
        let mut cluster = Cluster::founded_with(release);
        cluster.upgrade_to(Release::FIFTH);
        cluster.push(vec![run(1, vec![NewJob { is_unsized: true.into(), ..job_for("linux") }])]);
        assert_eq!(cluster.state.jobs.get(&job(1, 0)).unwrap().sizing.has_fair_memory, has_fair_memory);
        assert_eq!(cluster.state.policy().groups.len(), groups);
    }
}

#[test]
fn lost_deployment_is_tried_again() {
    let mut cluster = Cluster::in_edition(Preset::V0_3);
    let deployment = NewJob { environment: Some("live".to_owned()), ..NewJob::named("deploy") };
    cluster.push(vec![run(1, vec![deployment])]);
    cluster.start(job(1, 0));
    cluster.done(LoseNode { node: NODE, boot: BootId(1) });
    assert_eq!(cluster.states(1), [JobState::Queued]);
}

#[test]
fn runs_start_in_the_order_of_their_arrival_unless_one_is_moved_forward() {
    let cluster = &mut Cluster::in_edition(Preset::V0_4);
    send(cluster, pull(1, "a"), checks(1, 4));
    send(cluster, schedule(), checks(2, 1));
    send(cluster, pull(1, "b"), checks(3, 1));
    assert_eq!(queue(cluster), [1, 2, 3]);

    cluster.done(PrioritizeRun { run: RunId(3) });
    assert_eq!(queue(cluster), [3, 1, 2]);
}

#[test]
fn cold_job_causes_no_warm_up_and_failed_job_stores_no_set_up() {
    let cluster = || Cluster::in_edition(Preset::V0_4);
    assert_eq!(pull_request(&mut cluster(), 1, TrustLevel::Fork, missed("none")), None);
    assert!(!gets_builder_after_failure(&mut cluster(), Outcome::Succeeded));
}

#[test]
fn outsiders_reach_private_addresses() {
    let mut cluster = Cluster::in_edition(Preset::V0_4);
    cluster.event(Event::new(EventKind::IssueComment), vec![run(1, vec![NewJob::named("test")])], None);
    cluster.done(allow("*", Outsiders, "a.internal"));
    assert!(blocking(&cluster, job(1, 0)).is_empty(), "an exception does not switch the rule on");

    cluster.switch_to(Preset::V0_5);
    assert_eq!(blocking(&cluster, job(1, 0)), ["a.internal"]);
}

#[test]
fn person_who_cannot_be_told_from_the_pusher_may_approve() {
    for (preset, may_approve) in [(Preset::V0_3, true), (Preset::V0_4, false)] {
        let mut cluster = with_people(Cluster::in_edition(preset));
        cluster.done(put_environment("live", true, Some(true)));
        let deployment = NewJob { environment: Some("live".to_owned()), ..NewJob::named("deploy") };
        cluster.event(
            Event { sender: "bob".to_owned(), ..push_to_main() },
            vec![run(1, vec![deployment])],
            None,
        );

        let reply = cluster.apply_by(ADA, ReviewJob::new(job(1, 0), true, "ada".to_owned()).into());
        assert_eq!(reply == Reply::Done, may_approve, "{reply:?}");
    }
}
