//! Partial reruns, and the queries that announce a rerun or a cancel.

use cluster_state::{HoldReason, RerunScope};
use domain::JobState::{Deciding, Finished, Held, Open, Queued, Waiting};
use domain::Outcome::{Cancelled, Failed, Succeeded, TimedOut};
use domain::{
    Concurrency, Condition, Event, JobDecision, JobForm, JobId, JobState, NewJob, NewRun, Reply, RunId,
};
use state_machine::RerunJobs;

use crate::support::{Cluster, job, push_to_main, put_environment, rerun, run};

const GREEN: JobState = Finished(Succeeded);

fn needing(key: &str, needs: &[u16]) -> NewJob {
    NewJob { needs: needs.to_vec(), ..NewJob::named(key) }
}

/// A matrix with fail-fast, followed by its members.
fn matrix(members: &[&str]) -> Vec<NewJob> {
    let group =
        NewJob { form: JobForm::Group { fail_fast: true, max_parallel: 0 }, ..NewJob::named("matrix") };
    let members = members.iter().map(|key| NewJob { group: Some(0), ..NewJob::named(key) });
    std::iter::once(group).chain(members).collect()
}

fn become_matrix(cluster: &mut Cluster, job: JobId, members: &[&str]) {
    let NewRun { jobs, specs, .. } = run(0, matrix(members));
    cluster.done(state_machine::DecideJob { job, decision: JobDecision::Become { jobs, specs } });
}

fn pushed(jobs: Vec<NewJob>) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.push(vec![run(1, jobs)]);
    cluster
}

#[test]
fn failed_jobs_and_their_dependents_run_again() {
    let report = NewJob { condition: Condition::Always, ..needing("report", &[2]) };
    let mut cluster =
        pushed(vec![needing("build", &[]), needing("test", &[0]), needing("ship", &[1]), report]);
    assert!(cluster.refused(rerun(2, 1, RerunScope::Failed)).contains("not finished"));
    for (index, outcome) in [(0, Succeeded), (1, TimedOut), (3, Succeeded)] {
        cluster.finish(job(1, index), outcome);
    }
    assert!(cluster.refused(rerun(2, 1, RerunScope::Job(2))).contains("the jobs that it needs"));
    assert!(cluster.refused(rerun(2, 1, RerunScope::Job(4))).contains("no job"));
    assert_eq!(
        cluster.state.jobs_to_rerun(RunId(1), RerunScope::Failed),
        Ok(vec![job(1, 1), job(1, 2), job(1, 3)])
    );
    cluster.reply(rerun(2, 1, RerunScope::Failed).into());
    assert_eq!(cluster.states(2), [GREEN, Queued, Waiting(1), Waiting(1)]);
    (1..4).for_each(|index| cluster.finish(job(2, index), Succeeded));
    assert_eq!(cluster.outcome(2), Some(Succeeded));
    assert!(cluster.refused(rerun(3, 2, RerunScope::Failed)).contains("has no failed jobs"));
    cluster.reply(rerun(3, 2, RerunScope::Job(2)).into());
    let originals = [0, 1, 2].map(|index| cluster.state.reused.get(&job(3, index)).copied());
    assert_eq!(originals, [Some(job(1, 0)), Some(job(2, 1)), None]);
}

#[test]
fn reused_failure_does_not_cancel_the_member_that_runs_again() {
    for (scope, states, outcome) in [
        (RerunScope::Failed, [Open, GREEN, Queued, Queued], None),
        (RerunScope::Job(0), [Open, Queued, Queued, Queued], None),
        (RerunScope::Job(3), [Open, GREEN, Finished(Failed), Queued], Some(Failed)),
    ] {
        let mut cluster = pushed(matrix(&["a", "b", "c"]));
        cluster.finish(job(1, 1), Succeeded);
        cluster.finish(job(1, 2), Failed);

        cluster.reply(rerun(2, 1, scope).into());
        assert_eq!(cluster.states(2), states, "{scope:?}");
        cluster.finish(job(2, 3), Succeeded);
        assert_eq!(cluster.outcome(2), outcome, "{scope:?}");
    }
}

#[test]
fn dynamic_matrix_is_decided_again_only_if_its_needs_run_again() {
    let undecided = |key, needs| NewJob { form: JobForm::Undecided, ..needing(key, needs) };
    let mut cluster = pushed(vec![needing("plan", &[]), undecided("x", &[0]), undecided("y", &[])]);
    cluster.finish(job(1, 0), Succeeded);
    become_matrix(&mut cluster, job(1, 1), &["x1", "x2"]);
    become_matrix(&mut cluster, job(1, 2), &["y1"]);
    for (index, outcome) in [(3, Succeeded), (4, Failed), (5, Succeeded)] {
        cluster.finish(job(1, index), outcome);
    }
    cluster.reply(rerun(2, 1, RerunScope::Failed).into());
    assert_eq!(cluster.states(2), [GREEN, Open, GREEN, GREEN, Queued, GREEN]);
    cluster.finish(job(2, 4), Succeeded);
    cluster.reply(rerun(3, 2, RerunScope::Job(0)).into());
    cluster.finish(job(3, 0), Succeeded);
    assert_eq!(cluster.states(3), [GREEN, Deciding, GREEN, GREEN]);
    assert_eq!(cluster.state.reused.get(&job(3, 3)), Some(&job(1, 5)));
    cluster.reply(
        state_machine::Rerun { id: RunId(4), of: RunId(2), sender: "s".to_owned(), key: String::new() }
            .into(),
    );
    assert_eq!(cluster.states(4), [Queued, Waiting(1), Deciding]);
    assert_eq!(cluster.state.first_runs.get(&RunId(4)).map(|first| first.id), Some(RunId(1)));
}

#[test]
fn rerun_of_a_fork_needs_no_approval_but_its_review_and_its_turn() {
    let mut cluster = Cluster::new();
    cluster.done(put_environment("live", true, None));
    let ship = NewJob { environment: Some("live".to_owned()), ..needing("ship", &[0]) };
    let concurrency = Some(Concurrency {
        group: "g".to_owned(),
        cancel_in_progress: false,
        queue_all: true,
        may_cancel: false.into(),
    });
    let new = NewRun { concurrency: concurrency.clone(), ..run(1, vec![needing("build", &[]), ship]) };
    cluster.event(Event { from_fork: true, ..push_to_main() }, vec![new], None);
    cluster.done(state_machine::ApproveRun { run: RunId(1), sender: "s".to_owned() });
    cluster.finish(job(1, 0), Succeeded);
    cluster.done(state_machine::ReviewJob::new(job(1, 1), true, "s".to_owned()));
    cluster.finish(job(1, 1), Failed);

    cluster.push(vec![NewRun { concurrency, ..run(2, vec![needing("other", &[])]) }]);
    cluster.reply(rerun(3, 1, RerunScope::Failed).into());
    let waiting = |cluster: &Cluster| (cluster.states(3), cluster.state.hold_reason(job(3, 1)));
    assert_eq!(waiting(&cluster), (vec![GREEN, Held], Some(HoldReason::RunGroup)));
    cluster.finish(job(2, 0), Succeeded);
    assert_eq!(waiting(&cluster), (vec![GREEN, Held], Some(HoldReason::Review)));
}

#[test]
fn attempts_count_on_after_a_loss_even_if_nothing_is_reused() {
    let mut cluster = pushed(vec![NewJob { retry: domain::Retry::only_on_loss(3), ..needing("a", &[]) }]);
    cluster.finish(job(1, 0), domain::Outcome::Lost);
    for (of, attempts) in [(1, 2), (2, 3)] {
        cluster.finish(job(of, 0), Failed);
        cluster.reply(rerun(of + 1, of, RerunScope::Failed).into());
        let first = domain::FirstRun { id: RunId(1), number: 1, attempts, full_rerun: None.into() };
        assert_eq!(cluster.state.first_runs.get(&RunId(of + 1)), Some(&first));
    }
}

#[test]
fn full_rerun_is_recorded_and_its_partial_reruns_inherit_it() {
    let mut cluster = Cluster::new();
    cluster.push(vec![run(1, vec![needing("a", &[])])]);
    cluster.finish(job(1, 0), Failed);
    let full =
        state_machine::Rerun { id: RunId(2), of: RunId(1), sender: "s".to_owned(), key: String::new() };
    cluster.reply(full.into());
    cluster.finish(job(2, 0), Failed);
    cluster.reply(rerun(3, 2, RerunScope::Failed).into());
    for id in [2, 3] {
        let first = cluster.state.first_runs.get(&RunId(id)).unwrap();
        assert_eq!((first.id, *first.full_rerun), (RunId(1), Some(RunId(2))), "run {id}");
    }
}

#[test]
fn idempotency_key_is_bound_to_the_chosen_jobs() {
    let mut cluster = pushed(vec![needing("a", &[])]);
    cluster.finish(job(1, 0), Cancelled);
    let keyed = |id, scope| RerunJobs { key: "k".to_owned(), ..rerun(id, 1, scope) };
    for (id, duplicate) in [(2, false), (3, true)] {
        assert_eq!(
            cluster.apply(keyed(id, RerunScope::Failed)),
            Reply::Run { id: RunId(2), number: 2, duplicate }
        );
    }
    assert!(cluster.refused(keyed(4, RerunScope::Job(0))).contains("another request"));
}

#[test]
fn only_lasting_jobs_of_a_begun_run_are_announced_to_outlive_a_cancel() {
    let jobs = vec![
        needing("a", &[]),
        NewJob { survives_cancel: true, condition: Condition::Always, ..needing("clean", &[0]) },
    ];
    let mut cluster = pushed(jobs.clone());
    cluster.start(job(1, 0));
    assert_eq!(state_machine::jobs_surviving_cancel(&cluster.state, RunId(1)), [job(1, 1)]);
    cluster.event(Event { from_fork: true, ..push_to_main() }, vec![run(2, jobs)], None);
    assert_eq!(state_machine::jobs_surviving_cancel(&cluster.state, RunId(2)), []);
}

#[test]
fn partial_reruns_add_up_and_the_newest_run_sets_the_status() {
    let mut cluster = Cluster::new();
    cluster.push(vec![run(1, vec![needing("a", &[]), needing("b", &[])])]);
    (0..2).for_each(|index| cluster.finish(job(1, index), Failed));
    cluster.reply(rerun(2, 1, RerunScope::Job(0)).into());
    let refusal = cluster.refused(rerun(3, 1, RerunScope::Job(1)));
    assert!(refusal.contains(&format!("being run again as {}", RunId(2))), "{refusal}");
    cluster.finish(job(2, 0), Succeeded);
    assert_eq!(cluster.state.jobs_to_rerun(RunId(1), RerunScope::Failed), Ok(vec![job(2, 1)]));
    cluster.reply(rerun(3, 1, RerunScope::Job(1)).into());
    cluster.finish(job(3, 1), Succeeded);
    assert_eq!([1, 2, 3].map(|run| cluster.outcome(run)), [Some(Failed), Some(Failed), Some(Succeeded)]);

    for id in [5, 4] {
        cluster.reply(
            state_machine::Rerun { id: RunId(id), of: RunId(1), sender: String::new(), key: String::new() }
                .into(),
        );
    }
    let family = Vec::from_iter(cluster.state.run_family(RunId(3)).into_iter().map(|(id, _)| id.0));
    assert_eq!(family, [1, 2, 3, 5, 4]);
}
