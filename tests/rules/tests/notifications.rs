//! Which ends of runs give a message, and what becomes of it.

use cluster_state::RerunScope;
use domain::Outcome::{Cancelled, Failed, Succeeded, TimedOut};
use domain::{
    Event, EventKind, NewJob, NewRun, NotificationRule, NotificationTarget, Outcome, RunId, limits,
};
use state_machine::{Command, PutRule, RemoveRule, ReportNotification, SendResult};

use crate::ref_verdicts::push;
use crate::support;
use crate::support::{Cluster, MAIN, expanded, job, push_to_main, rerun, run};

fn rule(name: &str, change: impl FnOnce(&mut NotificationRule)) -> PutRule {
    let (repos, branches) = Default::default();
    let target = NotificationTarget::Mail { to: vec!["a@example.com".to_owned()] };
    let mut rule = NotificationRule {
        on_approval: false.into(),
        repos,
        branches,
        pull_requests: false,
        on_failure: true,
        on_recovery: true,
        target,
    };
    change(&mut rule);
    PutRule { name: name.into(), rule }
}

/// A cluster with the rule `all`.
fn cluster() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.done(rule("all", |_| {}));
    cluster
}

fn on(git_ref: &str, kind: EventKind) -> Event {
    Event { git_ref: git_ref.to_owned(), ..Event::new(kind) }
}

fn scheduled(cron: &str) -> Event {
    Event { title: cron.to_owned(), ..on(MAIN, EventKind::Schedule) }
}

fn bad_file(id: u128, path: &str) -> NewRun {
    NewRun::failed(RunId(id), path.to_owned(), "1:1: no".to_owned())
}

impl Cluster {
    fn begin(&mut self, id: u128, event: Event) {
        let delivery = self.accept(self.index.into(), event.clone());
        let new = NewRun { path: "ci.yml".to_owned(), ..run(id, vec![NewJob::named("test")]) };
        let mut command = expanded(self.assign(delivery), vec![new], None, None);
        if let Command::ExpandDelivery(state_machine::ExpandDelivery { git_ref, commit, .. }) = &mut command {
            *git_ref = event.git_ref;
            if !event.commit.is_empty() {
                *commit = event.commit;
            }
        }
        self.done(command);
    }

    fn ran(&mut self, id: u128, event: Event, outcome: Outcome) {
        self.begin(id, event);
        self.finish(job(id, 0), outcome);
    }

    fn told(&self, rule: &str) -> Vec<u128> {
        self.state.notifications_of(rule).map(|(id, _)| id.run.0).collect()
    }
}

#[test]
fn each_failure_and_the_first_success_after_it_are_told() {
    let mut cluster = cluster();
    cluster.done(rule("red", |rule| rule.on_recovery = false));
    cluster.done(rule("green", |rule| rule.on_failure = false));
    for (id, outcome) in (1..).zip([Succeeded, Cancelled, Failed, TimedOut, Cancelled, Succeeded, Succeeded])
    {
        cluster.ran(id, push_to_main(), outcome);
        cluster.done(state_machine::ForgetRuns { runs: vec![RunId(id)] });
    }
    assert_eq!(["all", "red", "green"].map(|rule| cluster.told(rule)), [&[3, 4, 6][..], &[3, 4], &[6]]);
}

#[test]
fn older_run_changes_nothing_about_a_later_result() {
    let mut cluster = cluster();
    (1..=4).for_each(|id| cluster.begin(id, push(id)));
    for (id, outcome) in [(3, Failed), (1, Succeeded), (4, Succeeded), (2, Failed)] {
        cluster.finish(job(id, 0), outcome);
    }
    cluster.ran(5, push(5), Succeeded);
    cluster.ran(6, push(6), Failed);
    for (id, of) in [(7, 3), (8, 6)] {
        cluster.reply(rerun(id, of, RerunScope::Failed).into());
        cluster.done(state_machine::ForgetRuns { runs: vec![RunId(of)] });
        cluster.finish(job(id, 0), Succeeded);
    }
    let told: Vec<_> =
        cluster.state.notifications_of("all").map(|(id, one)| (id.run.0, one.outdated)).collect();
    assert_eq!(told, [(3, false), (4, false), (2, true), (6, false), (8, false)]);
}

#[test]
fn branches_schedules_and_pull_requests_recover_apart() {
    let mut cluster = cluster();
    cluster.done(rule("main", |rule| (rule.branches, rule.pull_requests) = (vec!["main".to_owned()], true)));
    let pull = Event { base_ref: MAIN.to_owned(), ..on("refs/pull/1/head", EventKind::PullRequest) };
    cluster.ran(1, scheduled("0 3 * * *"), Failed);
    cluster.ran(2, on("refs/heads/x", EventKind::Push), Failed);
    cluster.ran(3, pull.clone(), Failed);
    cluster.ran(4, on(MAIN, EventKind::PullRequestTarget), Failed);
    cluster.ran(5, push_to_main(), Succeeded);
    cluster.ran(6, pull, Succeeded);
    cluster.ran(8, scheduled("0 * * * *"), Succeeded);
    cluster.ran(7, scheduled("0 3 * * *"), Succeeded);
    assert_eq!(["all", "main"].map(|rule| cluster.told(rule)), [&[1, 2, 7][..], &[1, 3, 4, 6, 7]]);
}

#[test]
fn follower_counts_for_the_ref_of_the_run_that_it_follows() {
    let mut cluster = cluster();
    cluster.done(support::create_token(9, "ada"));
    cluster.begin(1, on("refs/pull/1/head", EventKind::PullRequest));
    cluster.begin(2, on("refs/heads/x", EventKind::Push));
    cluster.begin(3, push_to_main());
    for (cause, outcome) in [(1, Failed), (2, Failed), (3, Succeeded)] {
        let sender = format!("token:{}", domain::TokenId(9));
        cluster.ran(
            10 + cause,
            Event { cause: Some(RunId(cause)), sender, ..on(MAIN, EventKind::WorkflowRun) },
            outcome,
        );
    }
    let told: Vec<_> =
        cluster.state.notifications_of("all").map(|(_, one)| [&one.git_ref, &one.sender]).collect();
    assert_eq!(told, [["refs/heads/x", "token:ada"]]);
}

#[test]
fn bad_workflow_file_is_a_failure_of_that_workflow_alone() {
    let mut cluster = cluster();
    for (id, path) in [(1, "other.yml"), (3, "ci.yml")] {
        cluster.push(vec![bad_file(id, path)]);
        cluster.ran(id + 1, push_to_main(), Succeeded);
    }
    assert_eq!(cluster.told("all"), [1, 3, 4]);
}

#[test]
fn messages_and_results_are_bounded_and_leave_with_their_owners() {
    let mut cluster = cluster();
    let count = limits::MAX_SERIES as u128 + 1;
    cluster.push((1..=count).map(|id| bad_file(id, &id.to_string())).collect());
    let dropped = count - limits::MAX_NOTIFICATIONS as u128;
    assert_eq!(cluster.told("all"), Vec::from_iter(dropped + 1..=count));
    assert_eq!(cluster.state.latest_results.len(), limits::MAX_SERIES);
    let id = cluster.state.notifications.first().expect("a message").0.clone();
    for result in
        [SendResult::Failed("503".to_owned()), SendResult::Sent, SendResult::GivenUp("late".to_owned())]
    {
        cluster.done(ReportNotification { id: id.clone(), result });
    }
    let now = cluster.state.now;
    let record = cluster.state.rules.get(&id.rule).expect("the rule").clone();
    assert_eq!(
        (record.last_sent_at, record.last_error, record.dropped),
        (Some(now), Some((now, "503".into())), dropped as u64)
    );
    cluster.done(RemoveRule { name: id.rule });
    cluster.done(state_machine::RemoveRepo { id: support::REPO });
    assert!(cluster.state.notifications.is_empty() && cluster.state.latest_results.is_empty());
}

#[test]
fn rule_for_another_repository_gets_nothing() {
    let mut cluster = cluster();
    let mut other = support::put_repo(domain::RepoId(2), "https://example.com/other", None);
    if let Command::PutRepo(state_machine::PutRepo { name, .. }) = &mut other {
        *name = "other".parse().expect("a good name");
    }
    cluster.reply(other);
    cluster.done(rule("other", |rule| rule.repos.extend("other".parse())));
    cluster.done(rule("own", |rule| rule.repos.extend("o/r".parse())));
    cluster.ran(1, push_to_main(), Failed);
    assert_eq!((cluster.told("own"), cluster.told("other")), (vec![1], vec![]));
}

#[test]
fn wrong_rules_are_refused_with_their_cause() {
    let mut cluster = cluster();
    (1..limits::MAX_RULES).for_each(|n| cluster.done(rule(&n.to_string(), |_| {})));
    cluster.done(rule("all", |_| {}));
    for (wrong, cause) in [
        (rule("one-more", |_| {}), "the limit"),
        (rule("my rule", |_| {}), "1 to 63"),
        (rule("all", |rule| rule.repos.extend("o/typo".parse())), "no repository o/typo"),
        (rule("all", |rule| rule.branches.push("main,dev".to_owned())), "one name"),
        (rule("all", |rule| (rule.on_failure, rule.on_recovery) = (false, false)), "failure, recovery"),
        (rule("all", |rule| rule.target = NotificationTarget::Mail { to: Vec::new() }), "0 entries"),
    ] {
        assert!(cluster.refused(wrong).contains(cause), "{cause}");
    }
}
