//! Nobody gets secrets or approvals by changing a workflow file or a clone URL, or by approving their own
//! run.

use std::sync::Arc;

use domain::JobState::{Held, Queued};
use domain::{
    Concurrency, DeliveryId, Event, EventKind, JobId, NewJob, Refusal, Reply, RepoId, RunId, Sealed,
};
use state_machine::{Command, PutEnvironmentSecret, RemoveEnvironmentSecret};

use crate::support;
use crate::support::{Cluster, REPO, accept, create_token, job, put_repo, run};

fn put_environment(cluster: &mut Cluster, approval: bool, alone: bool) {
    cluster.done(support::put_environment("Live", approval, Some(alone)));
}

fn put_secret(environment: &str, name: &str) -> Command {
    let environment = environment.to_owned();
    let name = name.to_owned();
    PutEnvironmentSecret { repo: REPO, environment, name, value: Sealed(Arc::from([1])) }.into()
}

fn deploy() -> NewJob {
    NewJob { environment: Some("live".to_owned()), ..NewJob::named("deploy") }
}

fn names(cluster: &Cluster) -> Vec<String> {
    cluster
        .state
        .secrets_in(&cluster_state::ValueScope::Environment(REPO, "LIVE".to_owned()))
        .iter()
        .map(|secret| secret.name.to_owned())
        .collect()
}

#[test]
fn secrets_of_an_environment_are_for_its_jobs_once_they_are_approved() {
    let mut cluster = Cluster::new();
    let unknown = cluster.apply(put_secret("live", "KEY"));
    assert!(matches!(unknown, Reply::Refused(Refusal::NotFound { .. })), "{unknown:?}");
    put_environment(&mut cluster, true, false);
    cluster.done(put_secret("live", "KEY"));
    cluster.done(put_secret("LIVE", "OTHER"));
    assert_eq!(names(&cluster), ["KEY", "OTHER"]);
    cluster.push(vec![run(1, vec![deploy(), NewJob::named("test")])]);
    let granted =
        |cluster: &Cluster, index| cluster.state.granted_environment(job(1, index)).map(str::to_owned);
    assert_eq!((cluster.states(1), granted(&cluster, 0)), (vec![Held, Queued], None));
    assert_eq!(granted(&cluster, 1), None, "a job that is for no environment has none of its secrets");
    cluster.done(state_machine::ReviewJob::new(job(1, 0), true, "ada".to_owned()));
    assert_eq!(granted(&cluster, 0).as_deref(), Some("live"));
    let environment = "live".to_owned();
    let name = "OTHER".to_owned();
    cluster.done(RemoveEnvironmentSecret { repo: REPO, environment, name });
    assert_eq!(names(&cluster), ["KEY"]);
    cluster.done(state_machine::RemoveEnvironment { repo: REPO, name: "live".to_owned() });
    assert!(cluster.state.environment_secrets.is_empty());
}

fn approve(job: JobId) -> Command {
    Command::from(state_machine::ReviewJob::new(job, true, "token".to_owned()))
}

#[test]
fn own_run_cannot_be_approved_if_the_environment_forbids_it() {
    let mut cluster = Cluster::new();
    for id in [1, 2, 3] {
        cluster.done(create_token(id, &format!("t{id}")));
    }
    put_environment(&mut cluster, true, true);
    let dispatch = accept(7, "", 7, Event::new(EventKind::WorkflowDispatch));
    assert!(matches!(cluster.apply_by(1, dispatch), Reply::Delivery { .. }));
    cluster.expand(DeliveryId(7), vec![run(1, vec![deploy()])], None);
    let own = cluster.apply_by(1, approve(job(1, 0)));
    assert!(matches!(own, Reply::Refused(Refusal::WrongState { .. })), "{own:?}");
    assert_eq!(cluster.apply_by(2, approve(job(1, 0))), Reply::Done);
    // Whoever reruns a run has asked for the new run, and so has whoever chose the inputs of the first.
    cluster.finish(job(1, 0), domain::Outcome::Succeeded);
    let rerun = Command::from(state_machine::Rerun {
        id: RunId(2),
        of: RunId(1),
        sender: "t2".to_owned(),
        key: String::new(),
    });
    assert!(matches!(cluster.apply_by(2, rerun), Reply::Run { .. }));
    for asker in [1, 2] {
        let own = cluster.apply_by(asker, approve(job(2, 0)));
        assert!(matches!(own, Reply::Refused(Refusal::WrongState { .. })), "{own:?}");
    }
    assert_eq!(cluster.apply_by(3, approve(job(2, 0))), Reply::Done);
    // Without this setting, they may approve their own run.
    put_environment(&mut cluster, true, false);
    cluster.finish(job(2, 0), domain::Outcome::Succeeded);
    let rerun = Command::from(state_machine::Rerun {
        id: RunId(3),
        of: RunId(1),
        sender: "t2".to_owned(),
        key: String::new(),
    });
    cluster.apply_by(2, rerun);
    assert_eq!(cluster.apply_by(2, approve(job(3, 0))), Reply::Done);
}

#[test]
fn secrets_are_removed_if_the_clone_url_leads_elsewhere() {
    let mut cluster = Cluster::new();
    put_environment(&mut cluster, false, false);
    let put = |clone_url: &str| put_repo(RepoId(9), clone_url, None);
    let value = Sealed(Arc::from([1]));
    cluster.done(state_machine::PutSecret { repo: REPO, name: "KEY".to_owned(), value });
    cluster.done(put_secret("live", "KEY"));
    cluster.reply(put("ssh://git@example.com/o/r.git"));
    assert_eq!((cluster.state.secrets.len(), names(&cluster).len()), (1, 1), "it is the same repository");
    cluster.reply(put("https://example.com/evil/r"));
    assert_eq!((cluster.state.secrets.len(), names(&cluster).len()), (0, 0));
}

#[test]
fn new_approval_rule_also_holds_queued_jobs() {
    let mut cluster = Cluster::new();
    put_environment(&mut cluster, false, false);
    cluster.push(vec![run(1, vec![deploy(), deploy_too(), NewJob::named("test")])]);
    cluster.place(job(1, 1));
    put_environment(&mut cluster, true, false);
    assert_eq!(cluster.states(1), [Held, domain::JobState::Placed, Queued]);
    assert_eq!(cluster.state.granted_environment(job(1, 0)), None);
    assert_eq!(cluster.state.granted_environment(job(1, 1)), Some("live"), "it was placed before that");
    assert_eq!(cluster.apply(approve(job(1, 0))), Reply::Done);
    assert_eq!(cluster.states(1)[0], Queued);
}

#[test]
fn a_job_that_is_held_again_leaves_its_group_to_others() {
    let mut cluster = Cluster::new();
    put_environment(&mut cluster, false, false);
    let concurrency = Concurrency {
        group: "deploys".to_owned(),
        cancel_in_progress: false,
        queue_all: false,
        may_cancel: false.into(),
    };
    let grouped = |job: NewJob| NewJob { concurrency: Some(concurrency.clone()), ..job };
    cluster.push(vec![run(1, vec![grouped(deploy())])]);
    cluster.push(vec![run(2, vec![grouped(NewJob::named("other"))])]);
    assert_eq!((cluster.states(1), cluster.states(2)), (vec![Queued], vec![Held]));
    put_environment(&mut cluster, true, false);
    assert_eq!((cluster.states(1), cluster.states(2)), (vec![Held], vec![Queued]));
    assert_eq!(cluster.apply(approve(job(1, 0))), Reply::Done);
    assert_eq!(
        (cluster.states(1), cluster.states(2)),
        (vec![Held], vec![Queued]),
        "now it is its turn to wait"
    );
}

fn deploy_too() -> NewJob {
    NewJob { key: "too".to_owned(), ..deploy() }
}
