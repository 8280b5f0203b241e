//! How a workflow stands on a branch, and who hears of a failure when.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::sync::Arc;

use cluster_state::{ClusterState, RerunScope};
use domain::Outcome::{Cancelled, Failed, Succeeded};
use domain::{
    Condition, ConnectionKind, ConnectionSettings, DeliveryId, Edition, Event, EventKind, Fence, NewJob,
    NewRun, NotificationRule, NotificationTarget, Outcome, PersonId, Profile, Release, Right, RunId, Sealed,
    Shadow, TokenId, Trial, limits, person_as_rule,
};
use state_machine::{
    AcceptTrial, Command, DeleteRun, ForgetRuns, PutConnection, PutRule, RaiseRelease, SetShadow, SignIn,
    SwitchEdition,
};

use crate::support::{
    Cluster, MAIN, NODE, REPO, accept, expanded, job, node_facts, put_environment, rerun, run,
};

const PATH: &str = "ci.yml";

fn upgrade(cluster: &mut Cluster) {
    cluster.register(node_facts(NODE.0, "0.5.0"));
    cluster.done(RaiseRelease { to: Release::FIFTH });
}

/// A cluster of the fifth release with the rule `all`.
fn cluster(edition: Edition) -> Cluster {
    let mut cluster = Cluster::of_fourth_release();
    upgrade(&mut cluster);
    cluster.done(SwitchEdition { to: edition, includes_cluster: false, repos: vec![REPO] });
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

fn commit(number: u128) -> String {
    format!("{number:040}")
}

fn event(kind: EventKind, number: u128) -> Event {
    Event { git_ref: MAIN.to_owned(), commit: commit(number), ..Event::new(kind) }
}

fn push(number: u128) -> Event {
    Event { before: commit(number - 1), ..event(EventKind::Push, number) }
}

fn begin(cluster: &mut Cluster, id: u128, event: Event, jobs: Vec<NewJob>) {
    cluster.accept(id, event.clone());
    expand(cluster, id, event.commit, jobs);
}

fn expand(cluster: &mut Cluster, id: u128, commit: String, jobs: Vec<NewJob>) {
    let new = NewRun { path: PATH.to_owned(), ..run(id, jobs) };
    let mut command = expanded(cluster.assign(DeliveryId(id)), vec![new], None, None);
    if let Command::ExpandDelivery(expansion) = &mut command {
        expansion.commit = commit;
    }
    cluster.done(command);
}

fn build(cluster: &mut Cluster, id: u128, event: Event, outcome: Outcome) {
    begin(cluster, id, event, vec![NewJob::named("test")]);
    cluster.finish(job(id, 0), outcome);
}

fn build_again(cluster: &mut Cluster, id: u128, of: u128, outcome: Outcome) {
    cluster.reply(rerun(id, of, RerunScope::Job(0)).into());
    cluster.finish(job(id, 0), outcome);
}

fn red_since(cluster: &Cluster) -> Option<u128> {
    let verdict = cluster.state.ref_verdict(REPO, PATH, MAIN).unwrap();
    verdict.red_since().map(|commit| commit.parse().unwrap())
}

/// Returns the run of each pending message, and whether it is an early failure.
fn told(cluster: &Cluster, rule: &str) -> Vec<(u128, bool)> {
    cluster.state.notifications_of(rule).map(|(id, _)| (id.run.0, *id.is_early)).collect()
}

#[test]
fn failure_stands_until_a_later_commit_passes() {
    let mut cluster = cluster(Edition::V0_5);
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
    let mut cluster = cluster(Edition::V0_5);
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
    let mut cluster = cluster(Edition::V0_5);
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
        let mut cluster = cluster(Edition::V0_5);
        build(&mut cluster, 1, push(1), Succeeded);
        build(&mut cluster, 2, event(kind, 1), Failed);
        assert_eq!(red_since(&cluster), Some(1));
        assert!(!has_failed_push(&cluster, 1), "{kind:?}");
    }
}

#[test]
fn trials_and_shadows_change_nothing_and_tell_nobody() {
    for (real, other) in [(Failed, Succeeded), (Succeeded, Failed)] {
        let mut cluster = cluster(Edition::V0_5);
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

fn shown_runs(state: &ClusterState) -> Vec<RunId> {
    state.ref_verdicts_with_unrecorded(REPO, MAIN).values().map(|verdict| verdict.run).collect()
}

#[test]
fn failure_that_left_the_state_before_the_upgrade_is_read_from_an_overlay_and_recovers() {
    let mut cluster = Cluster::of_fourth_release();
    build(&mut cluster, 1, push(1), Failed);
    let old = cluster.state.run_group(&[RunId(1)]);
    cluster.done(ForgetRuns { runs: vec![RunId(1)] });
    upgrade(&mut cluster);
    assert!(shown_runs(&cluster.state).is_empty());
    let shown_with_old_run = |cluster: &Cluster| {
        let mut overlay = cluster.state.clone();
        assert_eq!(overlay.show_group(old.clone()), [RunId(1)]);
        shown_runs(&overlay)
    };
    assert_eq!(shown_with_old_run(&cluster), [RunId(1)]);
    build(&mut cluster, 2, push(2), Succeeded);
    assert_eq!(shown_with_old_run(&cluster), [RunId(2)]);
}

#[test]
fn result_of_the_fourth_release_becomes_a_verdict() {
    let mut cluster = Cluster::of_fourth_release();
    build(&mut cluster, 1, push(1), Succeeded);
    build(&mut cluster, 2, push(2), Failed);
    build_again(&mut cluster, 3, 1, Succeeded);
    assert_eq!(cluster.state.ref_verdict(REPO, PATH, MAIN), None);
    let shown = cluster.state.ref_verdicts_with_unrecorded(REPO, MAIN);
    upgrade(&mut cluster);
    cluster.done(ForgetRuns { runs: vec![RunId(2)] });
    assert_eq!(cluster.state.ref_verdicts_with_unrecorded(REPO, MAIN), shown);
    assert_eq!(red_since(&cluster), Some(2));
}

#[test]
fn failure_is_told_once_and_early_only_in_the_new_edition() {
    for (edition, is_early) in [(Edition::V0_4, false), (Edition::V0_5, true)] {
        let mut cluster = cluster(edition);
        begin(&mut cluster, 1, push(1), ["lint", "test", "docs"].map(NewJob::named).into());
        cluster.finish(job(1, 0), Failed);
        assert_eq!(told(&cluster, "all").len(), usize::from(is_early));
        cluster.finish(job(1, 1), Failed);
        cluster.finish(job(1, 2), Succeeded);
        build(&mut cluster, 2, push(2), Succeeded);
        assert_eq!(told(&cluster, "all"), [(1, is_early), (2, false)]);
    }
}

#[test]
fn early_failure_and_the_review_that_it_causes_are_both_told() {
    let mut cluster = cluster(Edition::V0_5);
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
fn add_people(cluster: &mut Cluster) -> [Arc<str>; 2] {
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
    let mut cluster = cluster(Edition::V0_5);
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

#[test]
fn maintainers_get_mail_in_an_older_edition_once_the_cluster_has_agreed_on_the_sixth_release() {
    let mut cluster = cluster(Edition::V0_4);
    let [ada, _] = add_people(&mut cluster);
    let fail_without_pusher = |cluster: &mut Cluster, id: u128| {
        cluster.reply(accept(id, &format!("git:feed-{id}"), id as u8, push(id)));
        expand(cluster, id, commit(id), vec![NewJob::named("test")]);
        cluster.finish(job(id, 0), Failed);
    };

    fail_without_pusher(&mut cluster, 1);
    cluster.register(node_facts(NODE.0, "0.6.0"));
    cluster.done(RaiseRelease { to: Release::SIXTH });
    fail_without_pusher(&mut cluster, 2);

    assert_eq!(told(&cluster, &ada), [(2, false)]);
}
