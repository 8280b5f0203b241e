//! Neither a retry nor the removal of a repository lifts the rules of an environment.

use domain::{AttemptId, JobState, NewJob, Outcome, Reply, Retry, ShellId, ShellProgram};
use state_machine::{EnterJob, RemoveRepo, ReviewJob};

use crate::support::{Cluster, REPO, create_token, job, put_environment, run};

const DEVELOPER: u128 = 21;

/// The build may be retried once, and its deployment needs somebody else's approval.
fn with_running_build() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.done(put_environment("live", true, Some(true)));
    let build =
        NewJob { retry: Retry { attempts: 2, failed: true, ..Retry::default() }, ..NewJob::named("build") };
    let deploy = NewJob { needs: vec![0], environment: Some("live".to_owned()), ..NewJob::named("deploy") };
    cluster.push(vec![run(1, vec![build, deploy])]);
    cluster.start(job(1, 0));
    cluster
}

#[test]
fn deployment_of_a_removed_repository_fails_when_its_build_ends() {
    let mut cluster = with_running_build();
    cluster.done(RemoveRepo { id: REPO });
    cluster.finish(job(1, 0), Outcome::Succeeded);
    assert_eq!(cluster.states(1)[1], JobState::Finished(Outcome::Failed));
}

#[test]
fn shell_in_an_earlier_attempt_keeps_its_user_from_approving() {
    let mut cluster = with_running_build();
    cluster.done(create_token(DEVELOPER, "developer"));
    let attempt = AttemptId { job: job(1, 0), number: 1 };
    let enter = EnterJob { id: ShellId(1), attempt, program: ShellProgram::default() };
    assert_eq!(cluster.apply_by(DEVELOPER, enter.into()), Reply::Done);
    cluster.finish(job(1, 0), Outcome::Failed);
    cluster.finish(job(1, 0), Outcome::Succeeded);
    let approve = ReviewJob::new(job(1, 1), true, "developer".to_owned());
    let reply = cluster.apply_by(DEVELOPER, approve.into());
    assert!(matches!(&reply, Reply::Refused(why) if why.to_string().contains("had a shell")), "{reply:?}");
}
