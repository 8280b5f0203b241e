//! Who may enter a job, how long a failed one is kept, and what is remembered of both.

use domain::limits::MAX_SHELLS;
use domain::{AttemptId, JobId, NewJob, Outcome, Reply, RunId, ShellId, ShellProgram, Timestamp};
use state_machine::{Command, EnterJob, ForgetRuns, KeepAttempt, ReleaseJob, Rerun, RerunDebug};

use crate::support::{Cluster, NODE, create_token, job, run};

const DEVELOPER: u128 = 21;

fn enter(job: JobId, id: u128) -> Command {
    EnterJob { id: ShellId(id), attempt: AttemptId { job, number: 1 }, program: ShellProgram::default() }
        .into()
}

fn debug(id: u128, of: u128) -> Command {
    let rerun = Rerun { id: RunId(id), of: RunId(of), sender: "ada".to_owned(), key: String::new() };
    RerunDebug { rerun, scope: None, is_fresh: false, keep_seconds: 60 }.into()
}

fn refusal(cluster: &mut Cluster, command: Command) -> String {
    match cluster.apply_by(DEVELOPER, command) {
        Reply::Refused(refusal) => refusal.to_string(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn shells_are_recorded_only_for_running_jobs_and_go_with_their_run() {
    let mut cluster = Cluster::new();
    cluster.done(create_token(DEVELOPER, "developer"));
    let deploy = NewJob { environment: Some("live".to_owned()), ..NewJob::named("deploy") };
    cluster.push(vec![run(1, vec![NewJob::named("test"), deploy])]);
    assert!(refusal(&mut cluster, enter(job(1, 0), 1)).contains("is queued"));
    cluster.start(job(1, 0));
    cluster.start(job(1, 1));
    assert!(refusal(&mut cluster, enter(job(1, 1), 1)).contains("maintainer"));
    // The first comes twice, as after a change of leader.
    for id in [0].into_iter().chain(0..MAX_SHELLS as u128) {
        assert_eq!(cluster.apply_by(DEVELOPER, enter(job(1, 0), id)), Reply::Done);
    }
    assert!(refusal(&mut cluster, enter(job(1, 0), u128::MAX)).contains("limit"));
    assert!(!cluster.state.was_entered(AttemptId { job: job(1, 1), number: 1 }));
    cluster.finish(job(1, 0), Outcome::Failed);
    cluster.finish(job(1, 1), Outcome::Succeeded);
    assert_eq!(cluster.state.shells.iter().count(), MAX_SHELLS);
    cluster.done(ForgetRuns { runs: vec![RunId(1)] });
    assert!(cluster.state.shells.is_empty());
}

#[test]
fn repeated_report_does_not_keep_a_job_longer() {
    let mut cluster = Cluster::new();
    let keep = |cluster: &Cluster, job| {
        let fence = cluster.state.jobs.get(&job).expect("it is there").fence;
        KeepAttempt { attempt: AttemptId { job, number: 1 }, fence, node: NODE }
    };
    cluster.push(vec![run(1, vec![NewJob::named("test")])]);
    cluster.start(job(1, 0));
    assert!(cluster.refused(keep(&cluster, job(1, 0))).contains("debug run"));
    cluster.finish(job(1, 0), Outcome::Failed);
    cluster.reply(debug(2, 1));
    cluster.start(job(2, 0));
    assert!(cluster.refused(ReleaseJob { job: job(2, 0) }).contains("not kept"));
    let report = keep(&cluster, job(2, 0));
    let until = Timestamp(cluster.now + 60_000);
    cluster.done(report.clone());
    cluster.done(ReleaseJob { job: job(2, 0) });
    cluster.now += 1000;
    cluster.done(report.clone());
    let kept = cluster.state.kept_attempts.get(&report.attempt).expect("it is kept");
    assert_eq!((kept.until, kept.is_released), (until, true));
    cluster.finish(job(2, 0), Outcome::Failed);
    cluster.done(ForgetRuns { runs: vec![RunId(2)] });
    assert!(cluster.state.kept_attempts.is_empty() && cluster.state.debug_runs.is_empty());
}

#[test]
fn shell_marks_its_run_and_a_rerun_that_reuses_its_job() {
    let mut cluster = Cluster::new();
    cluster.done(create_token(DEVELOPER, "developer"));
    cluster.push(vec![run(1, vec![NewJob::named("build"), NewJob::named("test")])]);
    cluster.start(job(1, 0));
    cluster.start(job(1, 1));
    assert_eq!(cluster.apply_by(DEVELOPER, enter(job(1, 0), 1)), Reply::Done);
    cluster.finish(job(1, 0), Outcome::Succeeded);
    cluster.finish(job(1, 1), Outcome::Failed);
    let sender = "developer".to_owned();
    let key = String::new();
    cluster.apply_by(
        DEVELOPER,
        state_machine::RerunJobs {
            id: RunId(2),
            of: RunId(1),
            scope: cluster_state::RerunScope::Failed,
            sender,
            key,
        }
        .into(),
    );
    cluster.done(ForgetRuns { runs: vec![RunId(1)] });
    assert_eq!([1, 2, 3].map(|id| cluster.state.was_any_job_entered(RunId(id))), [false, true, false]);
}
