//! How a workflow stands on a branch, and who hears of a failure when.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::sync::Arc;

use cluster_state::{ClusterState, RerunScope};
use domain::Outcome::{Cancelled, Failed, Succeeded};
use domain::{
    Condition, ConnectionKind, ConnectionSettings, DeliveryId, Event, EventKind, Fence, NewJob, NewRun,
    NotificationRule, NotificationTarget, Outcome, PersonId, Profile, Right, RunId, Sealed, Shadow, TokenId,
    Trial, limits, person_as_rule,
};
use state_machine::{AcceptTrial, Command, DeleteRun, ForgetRuns, PutConnection, PutRule, SetShadow, SignIn};

use crate::support::{Cluster, MAIN, REPO, accept, expanded, job, put_environment, rerun, run};

pub const PATH: &str = "ci.yml";

/// Adds the rule `all`.
pub fn with_rule(mut cluster: Cluster) -> Cluster {
    let rule = NotificationRule {
        repos: Vec::new(),
        branches: Vec::new(),
        pull_requests: false,
        on_failure: true,
        on_recovery: true,
        on_approval: true.into(),
        target: NotificationTarget::Mail { to: vec!["team@example.com".to_owned()] },
    };
    cluster.done(PutRule { name: "all".into(), rule });
    cluster
}

pub fn commit(number: u128) -> String {
    format!("{number:040}")
}

fn event(kind: EventKind, number: u128) -> Event {
    Event { git_ref: MAIN.to_owned(), commit: commit(number), ..Event::new(kind) }
}

pub fn push(number: u128) -> Event {
    Event { before: commit(number - 1), ..event(EventKind::Push, number) }
}

pub fn begin(cluster: &mut Cluster, id: u128, event: Event, jobs: Vec<NewJob>) {
    cluster.accept(id, event.clone());
    expand(cluster, id, event.commit, jobs);
}

pub fn expand(cluster: &mut Cluster, id: u128, commit: String, jobs: Vec<NewJob>) {
    let new = NewRun { path: PATH.to_owned(), ..run(id, jobs) };
    let mut command = expanded(cluster.assign(DeliveryId(id)), vec![new], None, None);
    if let Command::ExpandDelivery(expansion) = &mut command {
        expansion.commit = commit;
    }
    cluster.done(command);
}

pub fn build(cluster: &mut Cluster, id: u128, event: Event, outcome: Outcome) {
    begin(cluster, id, event, vec![NewJob::named("test")]);
    cluster.finish(job(id, 0), outcome);
}

pub fn build_again(cluster: &mut Cluster, id: u128, of: u128, outcome: Outcome) {
    cluster.reply(rerun(id, of, RerunScope::Job(0)).into());
    cluster.finish(job(id, 0), outcome);
}

pub fn red_since(cluster: &Cluster) -> Option<u128> {
    let verdict = cluster.state.ref_verdict(REPO, PATH, MAIN).unwrap();
    verdict.red_since().map(|commit| commit.parse().unwrap())
}

/// Returns the run of each pending message, and whether it is an early failure.
pub fn told(cluster: &Cluster, rule: &str) -> Vec<(u128, bool)> {
    cluster.state.notifications_of(rule).map(|(id, _)| (id.run.0, *id.is_early)).collect()
}

#[test]
fn failure_stands_until_a_later_commit_passes() {
    let mut cluster = with_rule(Cluster::new());
    for (id, outcome) in (1..).zip([Succeeded, Failed, Failed, Cancelled]) {
        build(&mut cluster, id, push(id), outcome);
    }
    cluster.done(ForgetRuns { runs: vec![RunId(2)] });
    cluster.done(DeleteRun { run: RunId(3) });
    begin(&mut cluster, 5, push(5), vec![NewJob { condition: Condition::Never, ..NewJob::named("test") }]);
    build_again(&mut cluster, 11, 1, Succeeded);
    build(&mut cluster, 12, event(EventKind::IssueComment, 5), Succeeded);
    assert_eq!(red_since(&cluster), Some(2));
    build(&mut cluster, 13, push(6), Succeeded);
    assert_eq!(red_since(&cluster), None);
    assert_eq!(told(&cluster, "all"), [(2, false), (3, false), (13, false)]);
}

#[test]
fn first_red_commit_follows_late_results_and_reruns() {
    let mut cluster = with_rule(Cluster::new());
    (1..=4).for_each(|id| begin(&mut cluster, id, push(id), vec![NewJob::named("test")]));
    for (id, outcome, since) in [(4, Failed, 4), (1, Failed, 1), (2, Succeeded, 4), (3, Failed, 3)] {
        cluster.finish(job(id, 0), outcome);
        assert_eq!(red_since(&cluster), Some(since), "after run {id}");
    }
    build_again(&mut cluster, 99, 3, Succeeded);
    for id in (5..).take(limits::MAX_FAILED_COMMITS) {
        build(&mut cluster, id, push(id), Failed);
    }
    assert_eq!(red_since(&cluster), Some(4));
}

#[test]
fn dispatch_does_not_hide_the_failed_push_of_its_commit() {
    let mut cluster = with_rule(Cluster::new());
    build(&mut cluster, 1, push(1), Failed);
    build(&mut cluster, 2, event(EventKind::WorkflowDispatch, 1), Succeeded);
    assert_eq!(red_since(&cluster), Some(1));
    assert!(has_failed_push(&cluster, 2));
    cluster.reply(rerun(3, 1, RerunScope::Job(0)).into());
    assert!(has_failed_push(&cluster, 2));
    cluster.finish(job(3, 0), Succeeded);
    assert_eq!(red_since(&cluster), None);
    assert!(!has_failed_push(&cluster, 2));
    build(&mut cluster, 4, push(2), Succeeded);
    assert_eq!(told(&cluster, "all"), [(1, false), (3, false)]);
}

fn has_failed_push(cluster: &Cluster, id: u128) -> bool {
    cluster.state.has_failed_push(cluster.state.runs.get(&RunId(id)).unwrap())
}

#[test]
fn failed_dispatch_or_schedule_turns_the_ref_red_but_not_the_push() {
    for kind in [EventKind::WorkflowDispatch, EventKind::Schedule] {
        let mut cluster = with_rule(Cluster::new());
        build(&mut cluster, 1, push(1), Succeeded);
        build(&mut cluster, 2, event(kind, 1), Failed);
        assert_eq!(red_since(&cluster), Some(1));
        assert!(!has_failed_push(&cluster, 1), "{kind:?}");
    }
}

#[test]
fn trials_and_shadows_change_nothing_and_tell_nobody() {
    for (real, other) in [(Failed, Succeeded), (Succeeded, Failed)] {
        let mut cluster = with_rule(Cluster::new());
        build(&mut cluster, 1, push(1), real);
        let messages = told(&cluster, "all");
        let trial = AcceptTrial {
            repo: REPO,
            trial: Trial { delivery: DeliveryId(2), base: commit(1), has_secrets: false },
            event: event(EventKind::Push, 9).into(),
            path: PATH.to_owned(),
            pack: vec![0].into(),
        };
        cluster.reply(trial.into());
        let jobs = || Vec::from(["lint", "test"].map(NewJob::named));
        expand(&mut cluster, 2, commit(9), jobs());
        cluster.done(SetShadow { repo: REPO, shadow: Some(Shadow { has_secrets: false }) });
        begin(&mut cluster, 3, push(2), jobs());
        for id in [job(2, 0), job(2, 1), job(3, 0), job(3, 1)] {
            cluster.finish(id, other);
        }
        assert_eq!(shown_runs(&cluster.state), [RunId(1)]);
        assert_eq!(told(&cluster, "all"), messages);
    }
}

pub fn shown_runs(state: &ClusterState) -> Vec<RunId> {
    state.ref_verdicts_with_unrecorded(REPO, MAIN).values().map(|verdict| verdict.run).collect()
}

#[test]
fn failure_is_told_once_and_early() {
    let mut cluster = with_rule(Cluster::new());
    begin(&mut cluster, 1, push(1), ["lint", "test", "docs"].map(NewJob::named).into());
    cluster.finish(job(1, 0), Failed);
    assert_eq!(told(&cluster, "all").len(), 1);
    cluster.finish(job(1, 1), Failed);
    cluster.finish(job(1, 2), Succeeded);
    build(&mut cluster, 2, push(2), Succeeded);
    assert_eq!(told(&cluster, "all"), [(1, true), (2, false)]);
}

#[test]
fn early_failure_and_the_review_that_it_causes_are_both_told() {
    let mut cluster = with_rule(Cluster::new());
    cluster.reply(put_environment("live", true, None));
    let undo = NewJob {
        needs: vec![0],
        condition: Condition::Failure,
        environment: Some("live".to_owned()),
        ..NewJob::named("undo")
    };
    begin(&mut cluster, 1, push(1), vec![NewJob::named("test"), undo]);
    cluster.finish(job(1, 0), Failed);
    assert_eq!(told(&cluster, "all"), [(1, false), (1, true)]);
}

/// Signs in the maintainer `ada` and the developer `bob`. Returns the names under which their mail waits.
pub fn add_people(cluster: &mut Cluster) -> [Arc<str>; 2] {
    let settings = ConnectionSettings {
        kind: ConnectionKind::Gitea,
        url: "https://example.com".to_owned(),
        api_url: String::new(),
        client_id: String::new(),
        secrets: Sealed([1].into()),
        groups: vec!["o".to_owned()],
        enable_all: Vec::new(),
        groups_claim: String::new(),
        scopes: Vec::new(),
        app_url: String::new(),
        has_forge_names: false.into(),
        sign_in_urls: Vec::new().into(),
    };
    cluster.done(PutConnection { name: "forge".into(), settings: settings.into(), expected_version: None });
    [(21, "ada", Right::Admin), (22, "bob", Right::Submit)].map(|(id, name, right)| {
        let mail = format!("{name}@example.com").into();
        let profile =
            Profile { name: name.into(), groups: ["o".to_owned()].into(), roles: vec![(REPO, right)], mail };
        cluster.done(SignIn {
            person: PersonId(id),
            connection: "forge".into(),
            subject: name.into(),
            profile: Arc::new(profile),
            repos_version: Fence(0),
            credentials: Sealed([1].into()),
            token: TokenId(id),
            hash: [id as u8; 32],
            address: None,
        });
        person_as_rule(PersonId(id))
    })
}

#[test]
fn maintainers_stand_in_for_an_unknown_pusher_who_is_told_once_known() {
    let mut cluster = with_rule(Cluster::new());
    let [ada, bob] = add_people(&mut cluster);
    let by = |sender: &str, number| Event { sender: sender.to_owned(), ..push(number) };
    begin(&mut cluster, 1, by("bob", 1), ["lint", "test"].map(NewJob::named).into());
    cluster.finish(job(1, 0), Failed);
    for (id, pusher) in [(2, "bob"), (3, "ada")] {
        let found = accept(id, &format!("git:feed-{id}"), id as u8, push(id));
        cluster.reply(found);
        expand(&mut cluster, id, commit(id), vec![NewJob::named("test")]);
        cluster.finish(job(id, 0), Failed);
        cluster.reply(accept(10 + id, &format!("gitea:{id}"), 10 + id as u8, by(pusher, id)));
    }
    assert_eq!(told(&cluster, &ada), [(2, false), (3, false)]);
    assert_eq!(told(&cluster, &bob), [(1, true), (2, false)]);
    assert_eq!(told(&cluster, "all").len(), 3);
}
