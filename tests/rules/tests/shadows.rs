//! Runs in shadow: what they skip, what follows them, and what they leave alone.

use domain::{
    AttemptId, Concurrency, Condition, JobForm, JobState, NewJob, NewRun, Outcome, RunId, RunPurpose, Shadow,
    Triggers, TrustLevel, VerifiedFacts, VolumeSet, WorkflowRunTrigger,
};
use state_machine::SetShadow;

use crate::support::{Cluster, NODE, REPO, job, push_to_main, run};

const SKIPPED: JobState = JobState::Finished(Outcome::Skipped);
const MOVE: SetShadow = SetShadow { repo: REPO, shadow: None };

fn in_shadow() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.done(SetShadow { repo: REPO, shadow: Some(Shadow { has_secrets: true }) });
    cluster
}

fn of_branch() -> VerifiedFacts {
    VerifiedFacts { level: TrustLevel::Branch, ..VerifiedFacts::none() }
}

fn deployment() -> NewJob {
    NewJob { environment: Some("production".to_owned()), ..NewJob::named("deploy") }
}

fn always_after(need: u16, key: &str) -> NewJob {
    NewJob { needs: vec![need], condition: Condition::Always, ..NewJob::named(key) }
}

fn grouped(id: u128) -> NewRun {
    let concurrency = Concurrency {
        group: "main".into(),
        cancel_in_progress: true,
        queue_all: false,
        may_cancel: false.into(),
    };
    NewRun { concurrency: Some(concurrency), ..run(id, vec![NewJob::named("a")]) }
}

#[test]
fn jobs_behind_a_called_deployment_are_skipped_whatever_their_condition() {
    let mut cluster = in_shadow();
    let jobs = vec![
        NewJob { form: JobForm::Group { fail_fast: false, max_parallel: 0 }, ..NewJob::named("stage") },
        NewJob { group: Some(0), ..NewJob::named("build") },
        NewJob { group: Some(0), needs: vec![1], ..deployment() },
        NewJob { needs: vec![0], ..NewJob::named("publish") },
        always_after(3, "announce"),
        NewJob { form: JobForm::Undecided, ..always_after(0, "computed") },
    ];
    cluster.push(vec![run(1, jobs)]);
    cluster.finish(job(1, 1), Outcome::Succeeded);
    assert_eq!(cluster.states(1)[3..], [SKIPPED; 3]);
    assert!(cluster.state.has_uncompared_jobs(RunId(1)));
}

#[test]
fn deployment_that_its_condition_skips_holds_nothing_back() {
    let mut cluster = in_shadow();
    let never = NewJob { condition: Condition::Never, ..deployment() };
    cluster.push(vec![run(1, vec![never, always_after(0, "report")])]);
    assert_eq!(cluster.states(1), [SKIPPED, JobState::Queued]);
    assert!(!cluster.state.has_uncompared_jobs(RunId(1)));
}

#[test]
fn follower_stays_in_shadow_and_is_skipped_only_if_it_awaits_a_deployment() {
    for (deploys, completed, expected) in
        [(false, true, JobState::Queued), (true, true, SKIPPED), (true, false, JobState::Queued)]
    {
        let mut cluster = in_shadow();
        let follow = WorkflowRunTrigger {
            path: "f".into(),
            workflows: vec!["ci".into()],
            requested: !completed,
            completed,
        };
        let triggers = Triggers { follows: [follow].into(), ..Triggers::default() };
        let jobs = std::iter::once(NewJob::named("build")).chain(deploys.then(deployment)).collect();
        cluster.event(push_to_main(), vec![run(1000, jobs)], Some(triggers));
        cluster.done(MOVE);
        cluster.finish(job(1000, 0), Outcome::Succeeded);
        let delivery = *cluster.state.pending_deliveries.iter().next().expect("a follower waits").0;
        cluster.expand(delivery, vec![run(2000, vec![NewJob::named("publish")])], None);
        assert_eq!(cluster.state.purpose(RunId(2000)), RunPurpose::Shadow);
        assert_eq!(cluster.states(2000), [expected], "deploys: {deploys}, completed: {completed}");
    }
}

#[test]
fn concurrency_group_keeps_shadows_and_real_runs_apart() {
    let mut cluster = in_shadow();
    cluster.push(vec![grouped(1)]);
    cluster.push(vec![grouped(2)]);
    assert_eq!(cluster.outcome(1), Some(Outcome::Cancelled));
    cluster.done(MOVE);
    cluster.push(vec![grouped(3)]);
    assert_eq!([cluster.states(2), cluster.states(3)], [[JobState::Queued]; 2]);
}

#[test]
fn named_volumes_of_a_shadow_end_with_its_job() {
    let mut cluster = in_shadow();
    cluster.push_with_facts(vec![run(1, vec![NewJob::named("a")])], of_branch());
    let volumes = |cluster: &Cluster, id: u128| {
        cluster.state.volumes_for(AttemptId { job: job(id, 0), number: 1 }, NODE)
    };
    cluster.done(MOVE);
    cluster.push_with_facts(vec![run(2, vec![NewJob::named("a")])], of_branch());
    assert_eq!(volumes(&cluster, 1), VolumeSet::OF_JOB);
    assert_ne!(volumes(&cluster, 2), VolumeSet::OF_JOB);
}
