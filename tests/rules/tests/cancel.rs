//! What a cancelled run ends, and which jobs still run: `if: always()` and `if: cancelled()`, as in GitHub's
//! "Workflow cancellation".

use std::sync::Arc;

use cluster_state::HoldReason;
use domain::JobState::{Deciding, Finished, Held, Open, Placed, Queued, Running, Waiting};
use domain::{
    Concurrency, Condition, Event, EventKind, JobDecision, JobForm, JobId, NewJob, NewRun, Outcome, Reply,
    RunId, SpecBytes, limits,
};
use state_machine::Command;

use crate::support::{Cluster, job, run};

fn cancel(cluster: &mut Cluster, run: u128, force: bool) {
    cluster.done(state_machine::CancelRun { run: RunId(run), force });
}

/// A job with `if: always()`.
fn always(key: &str, needs: &[u16]) -> NewJob {
    NewJob {
        needs: needs.to_vec(),
        condition: Condition::Always,
        survives_cancel: true,
        ..NewJob::named(key)
    }
}

fn after(key: &str, needs: &[u16]) -> NewJob {
    NewJob { needs: needs.to_vec(), ..NewJob::named(key) }
}

fn decide(cluster: &mut Cluster, job: JobId, decision: JobDecision) {
    cluster.done(state_machine::DecideJob { job, decision });
}

fn becomes(jobs: Vec<NewJob>) -> JobDecision {
    JobDecision::Become { jobs, specs: vec![SpecBytes(Arc::from([9u8]))] }
}

#[test]
fn job_with_always_runs_after_its_run_was_cancelled() {
    let mut cluster = Cluster::new();
    cluster.push(vec![run(1, vec![NewJob::named("deploy"), after("test", &[0]), always("clean", &[0, 1])])]);
    cancel(&mut cluster, 1, false);
    assert_eq!(cluster.states(1), [Finished(Outcome::Cancelled), Finished(Outcome::Cancelled), Queued]);
    // Cancelling again changes nothing. A client may repeat a request that got no answer.
    cancel(&mut cluster, 1, false);
    assert_eq!(cluster.states(1)[2], Queued);
    cluster.finish(job(1, 2), Outcome::Succeeded);
    assert_eq!(cluster.outcome(1), Some(Outcome::Cancelled));
}

#[test]
fn run_records_that_a_later_cancel_was_forced() {
    let mut cluster = Cluster::new();
    cluster.push(vec![run(1, vec![NewJob::named("build")])]);
    cluster.start(job(1, 0));

    for (force, is_forced) in [(false, false), (true, true), (false, true)] {
        cancel(&mut cluster, 1, force);
        assert_eq!(cluster.state.is_cancel_forced(RunId(1)), is_forced);
    }
}

#[test]
fn a_job_that_always_runs_is_not_told_to_end_and_is_tried_again_when_its_node_is_lost() {
    let mut cluster = Cluster::new();
    cluster.push(vec![run(1, vec![NewJob::named("build"), always("clean", &[])])]);
    cluster.start(job(1, 0));
    cluster.start(job(1, 1));
    cancel(&mut cluster, 1, false);
    let cancel_requested: Vec<_> =
        cluster.state.jobs_of(RunId(1)).map(|(_, job)| job.cancel_requested).collect();
    assert_eq!((cancel_requested, cluster.states(1)), (vec![true, false], vec![Running, Running]));
    cluster.finish(job(1, 1), Outcome::Lost);
    cluster.finish(job(1, 0), Outcome::Cancelled);
    assert_eq!(cluster.states(1)[1], Queued);
    cancel(&mut cluster, 1, true);
    assert_eq!(cluster.outcome(1), Some(Outcome::Cancelled), "by force");
}

#[test]
fn forced_cancel_also_ends_lasting_jobs() {
    let mut cluster = Cluster::new();
    let undecided = NewJob { form: JobForm::Undecided, ..after("notify", &[0]) };
    cluster.push(vec![run(1, vec![NewJob::named("build"), always("clean", &[0]), undecided])]);
    cluster.start(job(1, 0));
    cancel(&mut cluster, 1, true);
    assert_eq!(cluster.states(1), [Running, Finished(Outcome::Cancelled), Finished(Outcome::Cancelled)]);
}

#[test]
fn what_is_undecided_is_decided_when_what_it_needs_has_ended() {
    let mut cluster = Cluster::new();
    let undecided = |key: &str| NewJob { form: JobForm::Undecided, ..after(key, &[0]) };
    let jobs = vec![NewJob::named("build"), undecided("notify"), undecided("deploy"), undecided("late")];
    cluster.push(vec![run(1, jobs)]);
    cancel(&mut cluster, 1, false);
    assert_eq!(cluster.states(1)[1..], [Deciding, Deciding, Deciding]);
    assert!(
        cluster.state.runs.get(&RunId(1)).is_some_and(|run| run.cancel_requested),
        "which its decisions ask"
    );
    decide(
        &mut cluster,
        job(1, 1),
        becomes(vec![NewJob { survives_cancel: true, ..NewJob::named("notify") }]),
    );
    decide(&mut cluster, job(1, 2), JobDecision::Skip);
    // This was decided before the leader knew of the cancellation.
    decide(&mut cluster, job(1, 3), becomes(vec![NewJob::named("late")]));
    assert_eq!(cluster.states(1)[1..], [Queued, Finished(Outcome::Cancelled), Finished(Outcome::Cancelled)]);
    cancel(&mut cluster, 1, false);
    cluster.finish(job(1, 1), Outcome::Succeeded);
    assert_eq!(cluster.outcome(1), Some(Outcome::Cancelled));
}

#[test]
fn members_last_through_their_group_or_by_themselves() {
    let mut cluster = Cluster::new();
    let form = JobForm::Group { fail_fast: true, max_parallel: 0 };
    let member = |group: u16, one: NewJob| NewJob { group: Some(group), ..one };
    let jobs = vec![
        NewJob { form, ..always("matrix", &[]) },
        member(0, NewJob::named("matrix (a)")),
        NewJob { form, ..NewJob::named("call") },
        member(2, NewJob::named("call/build")),
        member(2, always("call/clean", &[3])),
    ];
    cluster.push(vec![run(1, jobs)]);
    assert_eq!(cluster.states(1), [Open, Queued, Open, Queued, Waiting(1)]);
    cancel(&mut cluster, 1, false);
    assert_eq!(cluster.states(1), [Open, Queued, Open, Finished(Outcome::Cancelled), Queued]);
    cluster.finish(job(1, 4), Outcome::Succeeded);
    assert_eq!(cluster.states(1)[2], Finished(Outcome::Cancelled));
    cluster.finish(job(1, 1), Outcome::Succeeded);
    assert_eq!(cluster.outcome(1), Some(Outcome::Cancelled));
}

fn in_group(id: u128, cancel_in_progress: bool) -> NewRun {
    let concurrency = Some(Concurrency {
        group: "live".to_owned(),
        cancel_in_progress,
        queue_all: false,
        may_cancel: false.into(),
    });
    NewRun { concurrency, ..run(id, vec![NewJob::named("deploy"), always("clean", &[0])]) }
}

#[test]
fn newer_run_waits_for_lasting_jobs_of_the_run_it_cancelled() {
    let mut cluster = Cluster::new();
    cluster.push(vec![in_group(1, true)]);
    cluster.push(vec![in_group(2, true)]);
    assert_eq!(cluster.states(1), [Finished(Outcome::Cancelled), Queued]);
    assert_eq!(cluster.states(2), [Held, Waiting(1)]);
    cluster.push(vec![in_group(3, true)]);
    assert_eq!(
        cluster.outcome(2),
        Some(Outcome::Cancelled),
        "of what never began nothing is to be cleaned up"
    );
    cluster.finish(job(1, 1), Outcome::Succeeded);
    assert_eq!((cluster.outcome(1), cluster.states(3)), (Some(Outcome::Cancelled), vec![Queued, Waiting(1)]));
}

#[test]
fn waiting_run_is_cancelled_completely() {
    let mut cluster = Cluster::new();
    cluster.push(vec![in_group(1, false)]);
    cluster.push(vec![in_group(2, false)]);
    cancel(&mut cluster, 2, false);
    assert_eq!(cluster.outcome(2), Some(Outcome::Cancelled));
}

/// The job would cancel its own run to get its turn, and then wait for its own end.
#[test]
fn a_job_that_lasts_does_not_wait_for_its_own_end() {
    let mut cluster = Cluster::new();
    let mut own = in_group(1, true);
    own.jobs[1].concurrency.clone_from(&own.concurrency);
    cluster.push(vec![own]);
    cluster.finish(job(1, 0), Outcome::Succeeded);
    assert_eq!(cluster.outcome(1), Some(Outcome::Cancelled));
    assert!(cluster.state.groups.is_empty());
}

#[test]
fn unapproved_run_is_cancelled_completely() {
    let mut cluster = Cluster::new();
    let event = Event { from_fork: true, ..Event::new(EventKind::PullRequest) };
    cluster.event(event, vec![run(1, vec![NewJob::named("build"), always("clean", &[0])])], None);
    assert_eq!(cluster.state.hold_reason(job(1, 0)), Some(HoldReason::Approval));
    cancel(&mut cluster, 1, false);
    assert_eq!(cluster.outcome(1), Some(Outcome::Cancelled));
}

#[test]
fn a_job_that_lasts_keeps_its_place() {
    let mut cluster = Cluster::new();
    cluster.push(vec![run(1, vec![always("clean", &[])])]);
    cluster.place(job(1, 0));
    cancel(&mut cluster, 1, false);
    assert_eq!(cluster.states(1), [Placed]);
    cluster.finish(job(1, 0), Outcome::Succeeded);
    assert_eq!(cluster.outcome(1), Some(Outcome::Succeeded), "nothing of it was cancelled");
}

#[test]
fn jobs_from_decisions_count_towards_the_limits_of_the_run() {
    let mut cluster = Cluster::new();
    let undecided = |key: &str| NewJob { form: JobForm::Undecided, ..after(key, &[0]) };
    cluster.push(vec![run(1, vec![NewJob::named("a"), undecided("b"), undecided("c"), undecided("d")])]);
    cluster.finish(job(1, 0), Outcome::Succeeded);
    let large =
        |byte: u8| vec![SpecBytes(vec![byte; limits::spec_bytes(domain::Release::current()) * 2 / 3].into())];
    let one = |specs| JobDecision::Become { jobs: vec![NewJob::named("x")], specs };
    decide(&mut cluster, job(1, 1), one(large(1)));
    decide(&mut cluster, job(1, 2), one(large(1)));
    decide(&mut cluster, job(1, 3), one(large(2)));
    assert_eq!(cluster.states(1)[1..], [Queued, Queued, Finished(Outcome::Failed)]);
    let reason = cluster.state.reasons.get(&job(1, 3)).map(|reason| reason.to_string()).unwrap_or_default();
    assert!(reason.contains("the run's other jobs, the limit is 2097152"), "{reason}");
    let kept: Vec<_> = [1, 2].iter().filter_map(|index| cluster.state.specs.get(&job(1, *index))).collect();
    assert!(Arc::ptr_eq(&kept[0].0, &kept[1].0), "kept once");
}

#[test]
fn rerun_keeps_the_event_and_records_who_asked() {
    let mut cluster = Cluster::new();
    let event = Event { sender: "ada".to_owned(), ..Event::new(EventKind::Push) };
    cluster.event(event, vec![run(1, vec![NewJob::named("a")])], None);
    cluster.finish(job(1, 0), Outcome::Failed);
    let id = RunId(2);
    let of = RunId(1);
    let sender = "token:bob".to_owned();
    let again = Command::from(state_machine::Rerun { id, of, sender, key: String::new() });
    assert!(matches!(cluster.apply(again), Reply::Run { .. }));
    let run = cluster.state.runs.get(&RunId(2)).cloned();
    let senders = run.map(|run| (run.event.sender.clone(), run.rerun_by.as_deref().map(str::to_owned)));
    assert_eq!(senders, Some(("ada".to_owned(), Some("token:bob".to_owned()))));
}
