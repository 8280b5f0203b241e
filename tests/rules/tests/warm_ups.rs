//! When a job that has started cold causes a warm-up of its base, and what that run is.

use std::sync::Arc;

use cluster_state::HoldReason;
use domain::{
    AttemptDetails, DeliveryId, Event, EventKind, JobState, NewJob, Outcome, Resource, Reuse, RunId,
    RunPurpose, SetupReport, TrustLevel, VerifiedFacts, WarmUpWork,
};
use state_machine::{Command, DisplaceHiddenWork, Displacement, MAX_HIDDEN_ATTEMPTS, Progress};

use crate::support::{Cluster, MAIN, REPO, expanded, job, run, submit};

const HOUR: u64 = 3600 * 1000;
const NEXT: &str = "refs/heads/next";

pub fn missed(why: &str) -> AttemptDetails {
    let reuse = Reuse::Miss { why: why.to_owned(), builder: None };
    AttemptDetails {
        setup: Some(SetupReport { lost_millis: 0.into(), steps: 2, millis: 1, reuse }),
        ..AttemptDetails::default()
    }
}

pub fn compiled() -> AttemptDetails {
    let mut details = AttemptDetails::default();
    details.build_cache.stored = 1;
    details
}

/// A branch names the run that is to build its own snapshot.
fn missed_with_builder(builder: u128) -> AttemptDetails {
    let mut used = missed("none");
    let setup = used.setup.as_mut().expect("a miss has a set-up");
    setup.reuse = Reuse::Miss { why: String::new(), builder: Some(RunId(builder)) };
    used
}

/// Runs the job of a new pull request into `next`. Returns the warm-up that it causes.
pub fn pull_request(
    cluster: &mut Cluster,
    id: u128,
    level: TrustLevel,
    used: AttemptDetails,
) -> Option<DeliveryId> {
    let git_ref = format!("refs/pull/{id}/head");
    let event = Event {
        git_ref: git_ref.clone(),
        base_ref: NEXT.to_owned(),
        sender: "mallory".to_owned(),
        title: "mallory".to_owned(),
        ..Event::new(EventKind::PullRequest)
    };
    let delivery = cluster.accept(id, event);
    let mut command =
        expanded(cluster.assign(delivery), vec![run(id, vec![NewJob::named("test")])], None, None);
    if let Command::ExpandDelivery(expansion) = &mut command {
        let facts = VerifiedFacts { level, default_ref: MAIN.to_owned(), ..VerifiedFacts::none() };
        expansion.git_ref = git_ref;
        *expansion.verified = Some(Arc::new(facts));
    }
    cluster.done(command);
    cluster.start(job(id, 0));
    let mut finished = Progress::finished(Outcome::Succeeded, "");
    if let Progress::Finished { details, .. } = &mut finished {
        **details = Some(Arc::new(used));
    }
    cluster.report(job(id, 0), finished);
    cluster.state.pending_deliveries.iter().map(|(id, ())| *id).next()
}

/// Expands the delivery as a node does that finds the base protected.
fn expand_on_base(cluster: &mut Cluster, delivery: DeliveryId, id: u128) {
    let mut command =
        expanded(cluster.assign(delivery), vec![run(id, vec![NewJob::named("test")])], None, None);
    if let Command::ExpandDelivery(expansion) = &mut command {
        let facts =
            VerifiedFacts { level: TrustLevel::ProtectedRef, is_protected: true, ..VerifiedFacts::none() };
        *expansion.verified = Some(Arc::new(facts));
    }
    cluster.done(command);
}

fn warm_up(cluster: &mut Cluster, delivery: DeliveryId, id: u128, outcome: Outcome) {
    let jobs = vec![NewJob::named("lint"), NewJob { needs: vec![0], ..NewJob::named("test") }];
    cluster.expand(delivery, vec![run(id, jobs)], None);
    cluster.finish(job(id, 0), outcome);
}

#[test]
fn warm_up_takes_nothing_from_the_pull_request_and_runs_once() {
    let mut cluster = Cluster::new();
    let delivery = pull_request(&mut cluster, 1, TrustLevel::Fork, missed("mallory")).unwrap();
    warm_up(&mut cluster, delivery, 100, Outcome::Succeeded);
    let record = cluster.state.runs.get(&RunId(100)).unwrap();
    assert_eq!(record.event.git_ref, NEXT);
    assert!(!format!("{:?}", record.event).contains("mallory"));
    assert_eq!(cluster.state.purpose(RunId(100)), RunPurpose::WarmUp(WarmUpWork::Setup));
    assert_eq!(
        cluster.state.jobs.get(&job(100, 0)).map(|job| (&*job.key, job.priority)),
        Some(("test", -100))
    );
    assert_eq!(pull_request(&mut cluster, 2, TrustLevel::Fork, missed("mallory")), None);
    assert_eq!(cluster.state.runs.get(&RunId(2)).unwrap().number, 2);
}

#[test]
fn hourly_requests_are_limited_and_failures_double_the_wait() {
    for (outcome, wanted) in
        [(Outcome::Succeeded, Vec::from_iter(1..=12)), (Outcome::Failed, vec![1, 2, 4, 8, 16])]
    {
        let mut cluster = Cluster::new();
        let mut hours = Vec::new();
        for hour in 1..=20_u128 {
            cluster.now += HOUR;
            if let Some(delivery) =
                pull_request(&mut cluster, hour, TrustLevel::Fork, missed(&hour.to_string()))
            {
                warm_up(&mut cluster, delivery, 100 + hour, outcome);
                hours.push(hour);
            }
        }
        assert_eq!(hours, wanted);
    }
}

#[test]
fn job_that_has_compiled_or_built_layers_is_not_repeated() {
    let layers = domain::LayerUse { has_restored: false, has_saved: true }.into();
    for used in [compiled(), AttemptDetails { layers, ..AttemptDetails::default() }] {
        assert_eq!(pull_request(&mut Cluster::new(), 1, TrustLevel::Branch, used), None);
    }
}

#[test]
fn warm_up_has_the_rights_of_those_it_serves() {
    for (level, used, sources) in [
        (TrustLevel::Fork, missed("none"), &[][..]),
        (TrustLevel::Branch, missed_with_builder(50), &["o/r"][..]),
    ] {
        let mut cluster = Cluster::new();
        let delivery = pull_request(&mut cluster, 1, level, used).unwrap();
        expand_on_base(&mut cluster, delivery, 100);

        let state = &cluster.state;
        let event = &state.runs.get(&RunId(100)).unwrap().event;
        assert_eq!(event.trust(), TrustLevel::ProtectedRef, "it needs a machine that may build the base");
        assert_eq!(state.network_rules(job(100, 0)), state.network_rules(job(1, 0)));
        assert_eq!(state.network_rules(job(100, 0)).blocks(), level == TrustLevel::Fork);
        assert_eq!(state.repos.get(&REPO).unwrap().credential_scope(event, "o/r"), sources);
        assert_eq!(event.may_use(Resource::SharedActions), level != TrustLevel::Fork);

        let needed = *state.jobs.get(&job(100, 0)).unwrap().needed_release;
        assert_eq!(needed.is_some(), level == TrustLevel::Fork, "an older worker ignores a fork's rights");
    }
}

#[test]
fn warm_up_for_forks_does_not_stand_in_for_that_of_branches() {
    let mut cluster = Cluster::new();
    let for_forks = pull_request(&mut cluster, 1, TrustLevel::Fork, missed("")).unwrap();
    expand_on_base(&mut cluster, for_forks, 100);

    let for_branches = pull_request(&mut cluster, 2, TrustLevel::Branch, missed_with_builder(50)).unwrap();
    warm_up(&mut cluster, for_branches, 101, Outcome::Succeeded);
    assert_eq!([cluster.states(50), cluster.states(100)], [[JobState::Queued]; 2]);
}

#[test]
fn warm_up_that_has_given_way_too_often_is_requested_again_at_once() {
    let mut cluster = Cluster::new();
    let delivery = pull_request(&mut cluster, 1, TrustLevel::Fork, missed("none")).unwrap();
    expand_on_base(&mut cluster, delivery, 100);
    cluster.reply(submit(run(200, vec![NewJob::named("waiting")])));

    for _ in 0..MAX_HIDDEN_ATTEMPTS {
        cluster.start(job(100, 0));
        let displacements = vec![Displacement { hidden: job(100, 0), by: job(200, 0) }];
        cluster.done(DisplaceHiddenWork { displacements });
        cluster.finish(job(100, 0), Outcome::Cancelled);
    }
    assert_eq!(cluster.outcome(100), Some(Outcome::Cancelled));
    assert!(pull_request(&mut cluster, 2, TrustLevel::Fork, missed("none")).is_some());
}

#[test]
fn job_that_the_base_lacks_or_deploys_with_gets_no_run() {
    let deployment = NewJob { environment: Some("live".to_owned()), ..NewJob::named("test") };
    for of_base in [NewJob::named("other"), deployment] {
        let mut cluster = Cluster::new();
        let delivery = pull_request(&mut cluster, 1, TrustLevel::Fork, missed("none")).unwrap();
        cluster.expand(delivery, vec![run(100, vec![of_base])], None);
        assert!(!cluster.state.runs.contains(&RunId(100)) && cluster.state.pending_deliveries.is_empty());
    }
}

#[test]
fn own_snapshot_waits_until_the_warm_up_has_ended_or_cannot_run() {
    let elsewhere =
        NewJob { labels: std::iter::once("absent".to_owned()).collect(), ..NewJob::named("test") };
    for (of_base, can_run) in
        [(NewJob::named("test"), true), (NewJob::named("other"), false), (elsewhere, false)]
    {
        let mut cluster = Cluster::new();
        let delivery = pull_request(&mut cluster, 1, TrustLevel::Branch, missed_with_builder(50)).unwrap();
        assert_eq!(cluster.state.hold_reason(job(50, 0)), Some(HoldReason::WarmUp));
        cluster.expand(delivery, vec![run(100, vec![of_base])], None);
        if can_run {
            assert_eq!(cluster.states(50), [JobState::Held]);
            cluster.finish(job(100, 0), Outcome::Failed);
        }
        assert_eq!(cluster.states(50), [JobState::Queued]);
    }
}
