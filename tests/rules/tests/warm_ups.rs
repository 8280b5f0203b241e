//! When a job that has started cold causes a warm-up of its base, and what that run is.

use std::sync::Arc;

use cluster_state::HoldReason;
use domain::limits::SNAPSHOT_MILLIS;
use domain::{
    AttemptDetails, DeliveryId, Event, EventKind, JobState, Material, MaterialKind, Materials, NewJob,
    Outcome, Reuse, RunId, RunPurpose, SetupReport, TrustLevel, VerifiedFacts, WarmUpWork,
};
use state_machine::{Command, Progress};

use crate::run_order::with_script;
use crate::support::{Cluster, MAIN, REPO, expanded, job, run};

const HOUR: u64 = 3600 * 1000;
const NEXT: &str = "refs/heads/next";

pub fn missed(why: &str) -> AttemptDetails {
    let reuse = Reuse::Miss { why: why.to_owned(), builder: None };
    AttemptDetails {
        setup: Some(SetupReport { lost_millis: 0.into(), steps: 2, millis: 1, reuse }),
        ..AttemptDetails::default()
    }
}

fn compiled() -> AttemptDetails {
    let mut details = AttemptDetails::default();
    details.build_cache.stored = 1;
    details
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
fn whole_job_runs_once_a_day_and_only_where_it_can_save_time() {
    let mut cluster = Cluster::new();
    let materials = Materials::new(vec![Material::named(MaterialKind::Credential, "the secret KEY")]);
    assert_eq!(pull_request(&mut cluster, 1, TrustLevel::Branch, AttemptDetails::default()), None);
    assert_eq!(
        pull_request(&mut cluster, 2, TrustLevel::Branch, AttemptDetails { materials, ..compiled() }),
        None
    );
    assert_eq!(pull_request(&mut cluster, 3, TrustLevel::Fork, compiled()), None);
    let delivery = pull_request(&mut cluster, 4, TrustLevel::Branch, compiled()).unwrap();
    warm_up(&mut cluster, delivery, 100, Outcome::Succeeded);
    assert_eq!(pull_request(&mut cluster, 5, TrustLevel::Branch, compiled()), None);
    cluster.now += SNAPSHOT_MILLIS;
    let asked = [6, 7, 8].map(|id| pull_request(&mut cluster, id, TrustLevel::Branch, compiled()).is_some());
    assert_eq!(asked, [false, false, true], "a quiet repository gets none");
}

#[test]
fn job_that_the_base_lacks_or_deploys_with_gets_no_run() {
    let deployment = NewJob { environment: Some("live".to_owned()), ..NewJob::named("test") };
    for of_base in [NewJob::named("other"), deployment] {
        let mut cluster = Cluster::new();
        let delivery = pull_request(&mut cluster, 1, TrustLevel::Branch, compiled()).unwrap();
        cluster.expand(delivery, vec![run(100, vec![of_base])], None);
        assert!(!cluster.state.runs.contains(&RunId(100)) && cluster.state.pending_deliveries.is_empty());
    }
}

#[test]
fn only_layers_that_were_built_from_nothing_ask_for_a_warm_up() {
    for (has_restored, has_saved, asks) in [(false, true, true), (true, true, false), (false, false, false)] {
        let layers = domain::LayerUse { has_restored, has_saved }.into();
        let used = AttemptDetails { layers, ..AttemptDetails::default() };
        assert_eq!(pull_request(&mut Cluster::new(), 1, TrustLevel::Branch, used).is_some(), asks);
    }
}

#[test]
fn job_that_may_publish_gets_only_its_set_up_warmed() {
    for (level, used, step, has_run) in [
        (TrustLevel::Branch, compiled(), "docker build .", true),
        (TrustLevel::Branch, compiled(), "docker push app", false),
        (TrustLevel::Fork, missed("none"), "docker push app", true),
    ] {
        let mut cluster = Cluster::new();
        let delivery = pull_request(&mut cluster, 1, level, used).unwrap();
        let mut runs = vec![with_script(run(100, vec![NewJob::named("test")]), step)];
        cluster.state.estimate_runs(REPO, &cluster.state.deliveries.get(&delivery).unwrap().event, &mut runs);
        cluster.expand(delivery, runs, None);
        assert_eq!(cluster.state.runs.contains(&RunId(100)), has_run, "{step}");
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
        let mut used = missed("none");
        used.setup.as_mut().unwrap().reuse = Reuse::Miss { why: String::new(), builder: Some(RunId(50)) };
        let delivery = pull_request(&mut cluster, 1, TrustLevel::Branch, used).unwrap();
        assert_eq!(cluster.state.hold_reason(job(50, 0)), Some(HoldReason::WarmUp));
        cluster.expand(delivery, vec![run(100, vec![of_base])], None);
        if can_run {
            assert_eq!(cluster.states(50), [JobState::Held]);
            cluster.finish(job(100, 0), Outcome::Failed);
        }
        assert_eq!(cluster.states(50), [JobState::Queued]);
    }
}
