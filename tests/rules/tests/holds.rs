//! Jobs that could begin but are held, for their next try or for a review. Also how much strangers can queue.

use cluster_state::HoldReason;
use domain::JobState::{Finished, Held, Queued};
use domain::{
    Event, EventKind, JobForm, JobId, NewJob, NodeId, Outcome, Refusal, Reply, Resources, Retry, RunId,
    Timestamp,
};
use state_machine::{Command, Placement};

use crate::support;
use crate::support::{Cluster, NODE, REPO, job, run};

const RETRY: Retry = Retry {
    attempts: 3,
    backoff_seconds: 10,
    lost: true,
    failed: true,
    timed_out: false,
    is_explicit: domain::SinceFormat(false),
};

fn with_retry(retry: Retry) -> NewJob {
    NewJob { retry, ..NewJob::named("a") }
}

fn end_backoff(cluster: &mut Cluster, job: JobId) -> Reply {
    cluster.apply(state_machine::EndBackoff { job })
}

#[test]
fn failed_job_is_retried_with_doubling_backoff_up_to_its_limit() {
    let mut cluster = Cluster::new();
    let after = NewJob { needs: vec![0], ..NewJob::named("b") };
    cluster.push(vec![run(1, vec![with_retry(RETRY), after])]);
    let id = job(1, 0);
    for wait in [10_000, 20_000] {
        cluster.finish(id, Outcome::Failed);
        assert_eq!((cluster.states(1)[0], cluster.state.hold_reason(id)), (Held, Some(HoldReason::Backoff)));
        assert_eq!(cluster.state.backoffs.get(&id), Some(&Timestamp(cluster.now + wait)));
        cluster.now += wait - 1;
        let early = end_backoff(&mut cluster, id);
        assert!(
            matches!(&early, Reply::Refused(Refusal::Invalid { field, .. }) if field == "job"),
            "{early:?}"
        );
        cluster.now += 1;
        assert_eq!(end_backoff(&mut cluster, id), Reply::Done);
        assert_eq!(cluster.states(1)[0], Queued);
    }
    cluster.finish(id, Outcome::Failed);
    assert_eq!(cluster.states(1), [Finished(Outcome::Failed), Finished(Outcome::Skipped)]);
    let outcomes = cluster.state.attempts.iter().filter(|(of, _)| of.job == id).map(|(_, one)| one.outcome);
    assert_eq!(outcomes.collect::<Vec<_>>(), [Some(Outcome::Failed); 3]);
}

#[test]
fn a_job_that_succeeds_at_the_second_try_has_succeeded() {
    let mut cluster = Cluster::new();
    cluster.push(vec![run(1, vec![with_retry(Retry { backoff_seconds: 0, ..RETRY })])]);
    cluster.finish(job(1, 0), Outcome::Failed);
    assert_eq!(cluster.states(1), [Queued], "without a backoff it goes again at once");
    cluster.finish(job(1, 0), Outcome::Succeeded);
    assert_eq!(cluster.outcome(1), Some(Outcome::Succeeded));
}

#[test]
fn outcomes_that_were_not_named_are_not_tried_again() {
    let mut cluster = Cluster::new();
    cluster.push(vec![run(1, vec![with_retry(RETRY)])]);
    cluster.finish(job(1, 0), Outcome::TimedOut);
    assert_eq!(cluster.outcome(1), Some(Outcome::TimedOut));
    cluster.push(vec![run(2, vec![with_retry(Retry { lost: false, ..RETRY })])]);
    cluster.finish(job(2, 0), Outcome::Lost);
    assert_eq!(cluster.outcome(2), Some(Outcome::Lost));
}

#[test]
fn losses_and_failures_count_together() {
    let mut cluster = Cluster::new();
    cluster.push(vec![run(1, vec![with_retry(Retry { backoff_seconds: 0, ..RETRY })])]);
    cluster.finish(job(1, 0), Outcome::Failed);
    cluster.finish(job(1, 0), Outcome::Lost);
    assert_eq!(cluster.states(1), [Queued]);
    cluster.finish(job(1, 0), Outcome::Lost);
    assert_eq!(cluster.outcome(1), Some(Outcome::Lost));
}

#[test]
fn a_cancel_ends_a_job_that_waits_for_its_next_try() {
    let mut cluster = Cluster::new();
    cluster.push(vec![run(1, vec![with_retry(RETRY)])]);
    cluster.finish(job(1, 0), Outcome::Failed);
    cluster.done(state_machine::CancelRun { run: RunId(1), force: false });
    assert_eq!(cluster.outcome(1), Some(Outcome::Cancelled));
    assert!(cluster.state.backoffs.is_empty());
    assert!(matches!(end_backoff(&mut cluster, job(1, 0)), Reply::Refused(Refusal::NotFound { .. })));
}

#[test]
fn a_paused_run_stays_paused_when_a_wait_is_over() {
    let mut cluster = Cluster::new();
    cluster.push(vec![run(1, vec![with_retry(RETRY)])]);
    cluster.finish(job(1, 0), Outcome::Failed);
    cluster.done(state_machine::PauseRun { run: RunId(1), sender: "ada".to_owned() });
    cluster.now += 10_000;
    cluster.done(state_machine::EndBackoff { job: job(1, 0) });
    assert_eq!(cluster.states(1), [Held]);
    cluster.done(state_machine::ResumeRun { run: RunId(1) });
    assert_eq!(cluster.states(1), [Queued]);
}

fn deploy() -> NewJob {
    NewJob { environment: Some("Live".to_owned()), ..NewJob::named("deploy") }
}

fn put_environment(cluster: &mut Cluster, name: &str, approval: bool) {
    cluster.done(support::put_environment(name, approval, None));
}

fn review(cluster: &mut Cluster, job: JobId, approve: bool) -> Reply {
    cluster.apply(state_machine::ReviewJob::new(job, approve, "ada".to_owned()))
}

#[test]
fn a_job_for_an_environment_with_approval_waits_for_it_and_no_other_does() {
    let mut cluster = Cluster::new();
    cluster.push(vec![run(1, vec![deploy()])]);
    assert_eq!(cluster.states(1), [Queued], "an environment that nobody registered asks for nothing");
    put_environment(&mut cluster, "LIVE", true);
    cluster.push(vec![run(2, vec![deploy(), NewJob::named("b")])]);
    assert_eq!(cluster.states(2), [Held, Queued]);
    assert_eq!(cluster.state.hold_reason(job(2, 0)), Some(HoldReason::Review));
    assert_eq!(review(&mut cluster, job(2, 0), true), Reply::Done);
    assert_eq!(cluster.states(2), [Queued, Queued]);
    // An approval also covers further attempts after a loss.
    cluster.finish(job(2, 0), Outcome::Lost);
    assert_eq!(cluster.states(2)[0], Queued);
    let again = review(&mut cluster, job(2, 0), true);
    assert!(matches!(again, Reply::Refused(Refusal::WrongState { .. })), "{again:?}");
}

#[test]
fn rejected_job_fails_and_names_the_reviewer() {
    let mut cluster = Cluster::new();
    put_environment(&mut cluster, "live", true);
    let after = NewJob { needs: vec![0], ..NewJob::named("after") };
    cluster.push(vec![run(1, vec![deploy(), after])]);
    assert_eq!(review(&mut cluster, job(1, 0), false), Reply::Done);
    assert_eq!(cluster.states(1), [Finished(Outcome::Failed), Finished(Outcome::Skipped)]);
    let reason = cluster.state.reasons.get(&job(1, 0)).map(|reason| reason.to_string());
    assert_eq!(reason.as_deref(), Some("ada did not approve it for the environment \"Live\""));
}

#[test]
fn held_job_outlasts_the_rule_that_holds_it_and_fails_with_its_environment() {
    let mut cluster = Cluster::new();
    put_environment(&mut cluster, "live", true);
    cluster.push(vec![run(1, vec![deploy()])]);

    put_environment(&mut cluster, "live", false);
    cluster.push(vec![run(2, vec![deploy()])]);
    assert_eq!([cluster.states(1), cluster.states(2)], [[Held], [Queued]]);

    cluster.done(state_machine::RemoveEnvironment { repo: REPO, name: "Live".to_owned() });
    assert_eq!(cluster.outcome(1), Some(Outcome::Failed));
}

#[test]
fn job_that_waits_for_a_review_is_cancelled_with_its_repository() {
    let mut cluster = Cluster::new();
    put_environment(&mut cluster, "live", true);
    cluster.push(vec![run(1, vec![deploy(), NewJob::named("b")])]);
    cluster.done(state_machine::RemoveRepo { id: REPO });
    assert_eq!(cluster.states(1), [Finished(Outcome::Cancelled), Queued]);
    let reason = cluster.state.reasons.get(&job(1, 0)).map(|reason| reason.to_string());
    assert!(reason.is_some_and(|reason| reason.contains("repository was removed")));
    assert!(cluster.state.reviews.is_empty());
}

#[test]
fn variables_and_environments_have_limits_that_are_named() {
    let mut cluster = Cluster::new();
    let variable = |name: &str, bytes: usize| {
        Command::from(state_machine::PutVariable {
            repo: REPO,
            name: name.to_owned(),
            value: "x".repeat(bytes),
        })
    };
    let environment = |name: &str| support::put_environment(name, true, None);
    for (bad, field) in [
        (variable("lower", 1), "name"),
        (variable("1A", 1), "name"),
        (variable("A", 48 * 1024 + 1), "value"),
        (environment(""), "name"),
        (environment("a\nb"), "name"),
        (environment(&"x".repeat(256)), "name"),
        (environment(".."), "name"),
    ] {
        let reply = cluster.apply(bad);
        assert!(
            matches!(&reply, Reply::Refused(Refusal::Invalid { field: f, .. }) if f == field),
            "{reply:?}"
        );
    }
    for name in ["A", "B", "C", "D", "E"] {
        cluster.done(variable(name, 48 * 1024));
    }
    let over = cluster.apply(variable("F", 17 * 1024));
    assert!(
        matches!(&over, Reply::Refused(Refusal::Invalid { why, .. }) if why.contains("262144")),
        "{over:?}"
    );
    cluster.done(variable("A", 1));
    cluster.done(variable("F", 17 * 1024));
    assert_eq!(cluster.state.variables_in(&cluster_state::ValueScope::Repo(REPO)).len(), 6);
    cluster.done(state_machine::RemoveVariable { repo: REPO, name: "F".to_owned() });
    cluster.done(state_machine::RemoveRepo { id: REPO });
    assert!(cluster.state.variables.is_empty() && cluster.state.environments.is_empty());
}

#[test]
fn unapproved_runs_from_forks_are_limited() {
    let mut cluster = Cluster::new();
    let fork = Event { from_fork: true, ..Event::new(EventKind::Push) };
    for id in 1..=102 {
        cluster.now += 1;
        cluster.event(fork.clone(), vec![run(id, vec![NewJob::named("a")])], None);
    }
    assert_eq!(cluster.state.unapproved.len(), 100);
    let gone: Vec<_> = (1..=3).map(|id| cluster.outcome(id)).collect();
    assert_eq!(gone, [Some(Outcome::Cancelled), Some(Outcome::Cancelled), None]);
}

#[test]
fn a_spread_run_takes_another_node_for_each_of_its_jobs() {
    for (spread, expected) in [(true, [1, 1]), (false, [2, 0])] {
        let mut cluster = Cluster::new();
        cluster.register(support::node_facts(2));
        // The second node has less room left. Without `spread`, the first node gets both jobs.
        let resources = |cpu_millis| Resources { cpu_millis, memory_mib: 10 };
        cluster.push(vec![run(1, vec![NewJob { resources: resources(500), ..NewJob::named("other") }])]);
        let placement = Placement { job: job(1, 0), number: 1, node: NodeId(2) };
        let placed = Reply::Placed { placed: 1, refused: Vec::new() };
        assert_eq!(cluster.apply(state_machine::Place { placements: vec![placement] }), placed);
        let jobs = ["a", "b"].map(|key| NewJob { spread, resources: resources(100), ..NewJob::named(key) });
        cluster.push(vec![run(2, jobs.into())]);
        let plan = cluster.plan();
        let on = |node| plan.placements.iter().filter(|one| one.node == node).count();
        assert_eq!([on(NODE), on(NodeId(2))], expected, "spread: {spread}");
    }
}

/// The matrix runs one member at a time. Its second member has its turn in a concurrency group, but waits for
/// the first member. So no job of the first member may wait for that group.
#[test]
fn wait_cycle_through_a_matrix_is_found() {
    let mut cluster = Cluster::new();
    let group = |name: &str| {
        Some(domain::Concurrency {
            group: name.to_owned(),
            cancel_in_progress: false,
            queue_all: true,
            may_cancel: false.into(),
        })
    };
    // Another run holds group B. The second member joins the line for B before it may run.
    cluster.push(vec![run(1, vec![NewJob { concurrency: group("B"), ..NewJob::named("b") }])]);
    let open = |fail_fast, max_parallel| JobForm::Group { fail_fast, max_parallel };
    let jobs = vec![
        NewJob { form: open(false, 1), ..NewJob::named("matrix") },
        NewJob { form: open(false, 0), group: Some(0), concurrency: group("B"), ..NewJob::named("m2") },
        NewJob { form: open(false, 0), group: Some(0), ..NewJob::named("m1") },
        NewJob { group: Some(1), ..NewJob::named("m2-a") },
        NewJob { group: Some(2), ..NewJob::named("m1-a") },
        NewJob { group: Some(2), needs: vec![4], concurrency: group("B"), ..NewJob::named("m1-b") },
    ];
    cluster.push(vec![run(2, jobs)]);
    // m2 waits for B, and m1 runs meanwhile.
    assert_eq!(cluster.states(2)[1..3], [Held, domain::JobState::Open]);
    cluster.finish(job(1, 0), Outcome::Succeeded);
    assert_eq!(cluster.states(2)[1], Held, "m2 holds B, and m1 runs");
    cluster.finish(job(2, 4), Outcome::Succeeded);
    let reason = cluster.state.reasons.get(&job(2, 5)).map(|reason| reason.to_string());
    assert_eq!(reason.as_deref(), Some("it would wait for itself in the concurrency group \"B\""));
    assert_eq!(cluster.states(2)[1], domain::JobState::Open, "and m2 goes on");
}

#[test]
fn job_held_for_another_reason_can_be_approved() {
    let mut cluster = Cluster::new();
    cluster.push(vec![run(1, vec![NewJob { retry: RETRY, ..deploy() }])]);
    cluster.finish(job(1, 0), Outcome::Failed);
    assert_eq!(cluster.state.hold_reason(job(1, 0)), Some(HoldReason::Backoff));
    put_environment(&mut cluster, "live", true);
    assert_eq!(review(&mut cluster, job(1, 0), true), Reply::Done);
    assert_eq!(cluster.state.hold_reason(job(1, 0)), Some(HoldReason::Backoff), "and waits for its time");
    cluster.now += 10_000;
    assert_eq!(end_backoff(&mut cluster, job(1, 0)), Reply::Done);
    assert_eq!(cluster.states(1), [Queued]);
}
