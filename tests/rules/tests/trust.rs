//! Trust levels, the rules of environments, limits of secrets, and repositories whose source changes.

use std::sync::Arc;

use cluster_state::{HoldReason, RerunScope};
use domain::JobState::{Finished, Held, Queued};
use domain::TrustLevel::{Branch, Fork, OutsideEvent, ProtectedRef};
use domain::{Event, EventKind, NewJob, Outcome, Reply, RepoId, Resource, Sealed, SecretLimits, TrustLevel};
use state_machine::{Command, PutLimitedSecret};

use crate::support::{self, Cluster, REPO, START, job, put_repo, run};

#[test]
fn table_in_the_docs_has_every_resource_and_says_what_each_level_gets() {
    let docs = include_str!("../../../docs/operations/security.md");
    let table = docs
        .lines()
        .skip_while(|line| !line.starts_with("| resource |"))
        .take_while(|line| line.starts_with('|'));
    let rows =
        Vec::from_iter(table.map(|line| Vec::from_iter(line.trim_matches('|').split('|').map(str::trim))));
    assert_eq!(rows[0][1..], TrustLevel::ALL.map(|level| level.to_string()));
    assert_eq!(rows.len() - 2, Resource::ALL.len());
    for resource in Resource::ALL {
        let row = rows.iter().find(|row| row[0] == resource.as_str());
        let cells = row.unwrap_or_else(|| panic!("docs/operations/security.md has no row for {resource:?}"))
            [1..]
            .iter();
        let cells = Vec::from_iter(cells.map(|cell| cell.starts_with("yes")));
        assert_eq!(cells, TrustLevel::ALL.map(|level| level.allows(*resource)), "{resource:?}");
    }
}

#[test]
fn level_follows_from_event_sender_ref_and_cause() {
    use EventKind::{
        Create, IssueComment, PullRequest, PullRequestReview, PullRequestTarget, Push, Schedule, WorkflowRun,
    };
    const BOT: &str = "dependabot[bot]";
    for (kind, sender, is_protected, cause, wanted) in [
        (Push, "ann", true, None, ProtectedRef),
        (Push, "ann", false, None, Branch),
        (Schedule, "schedule", true, None, ProtectedRef),
        (PullRequest, "ann", false, None, Branch),
        (PullRequest, "ann", true, None, Branch),
        (PullRequestReview, "eve", false, None, OutsideEvent),
        (IssueComment, "eve", true, None, OutsideEvent),
        (Push, BOT, true, None, Fork),
        (Create, BOT, false, None, Fork),
        (PullRequest, BOT, false, None, Fork),
        (PullRequestTarget, BOT, true, None, OutsideEvent),
        (WorkflowRun, BOT, true, Some(Fork), OutsideEvent),
        (WorkflowRun, "eve", true, Some(OutsideEvent), OutsideEvent),
        (WorkflowRun, "ann", true, Some(Branch), Branch),
        (WorkflowRun, "ann", true, Some(ProtectedRef), ProtectedRef),
        (WorkflowRun, "ann", true, None, OutsideEvent),
    ] {
        let event = Event { sender: sender.to_owned(), ..Event::new(kind) };
        assert_eq!(
            TrustLevel::decide(&event, is_protected, cause),
            wanted,
            "{kind:?} of {sender} after {cause:?}"
        );
        assert_eq!(TrustLevel::decide(&Event { from_fork: true, ..event }, is_protected, cause), Fork);
    }
}

fn environment(approval: bool, refs: Option<&[&str]>, wait_seconds: Option<u32>) -> Command {
    let refs = refs.map(|refs| refs.iter().map(|one| (*one).to_owned()).collect()).into();
    let name = "live".to_owned();
    let prevent_self_review = None.into();
    let wait_seconds = wait_seconds.into();
    Command::from(state_machine::PutEnvironment {
        repo: REPO,
        name,
        approval,
        prevent_self_review,
        refs,
        wait_seconds,
        reviewers: None.into(),
    })
}

fn deploy() -> NewJob {
    NewJob { environment: Some("Live".to_owned()), ..NewJob::named("deploy") }
}

#[test]
fn job_fails_once_its_environment_does_not_list_its_ref() {
    let mut cluster = Cluster::new();
    cluster.done(environment(false, Some(&["refs/tags/v*", "main"]), None));
    cluster.push(vec![run(1, vec![deploy()])]);
    cluster.done(environment(true, None, None));
    cluster.push(vec![run(2, vec![deploy()])]);
    assert_eq!([cluster.states(1), cluster.states(2)], [[Held], [Held]]);
    cluster.done(environment(false, Some(&["refs/tags/main"]), None));
    cluster.push(vec![run(3, vec![deploy()])]);
    assert_eq!([1, 2, 3].map(|run| cluster.outcome(run)), [Some(Outcome::Failed); 3]);
    let reason = cluster.state.reasons.get(&job(3, 0)).map(ToString::to_string).unwrap_or_default();
    assert_eq!(
        reason,
        "refs/heads/main may not use the environment \"live\", which lists only refs/tags/main"
    );
    assert!(cluster.refused(environment(false, Some(&["!dev"]), None)).contains("put a pattern before it"));
}

#[test]
fn wait_timer_runs_once_and_beside_the_review() {
    let mut cluster = Cluster::new();
    cluster.done(environment(true, None, Some(60)));
    cluster.push(vec![run(1, vec![deploy()]), run(2, vec![deploy()])]);
    let id = job(1, 0);
    cluster.at(START + 59_999).done(state_machine::ReviewJob::new(id, true, "ada".to_owned()));
    assert_eq!(cluster.state.hold_reason(id), Some(HoldReason::WaitTimer));
    cluster.refused(state_machine::EndBackoff { job: id });
    cluster.at(START + 60_000).done(state_machine::EndBackoff { job: id });
    cluster.done(state_machine::PauseRun { run: id.run, sender: "ada".to_owned() });
    cluster.done(state_machine::ResumeRun { run: id.run });
    cluster.done(state_machine::EndBackoff { job: job(2, 0) });
    assert_eq!([cluster.states(1), cluster.states(2)], [[Queued], [Held]]);
    cluster.finish(id, Outcome::Succeeded);
    cluster.done(state_machine::CancelRun { run: job(2, 0).run, force: false });
    assert_eq!((cluster.states(2), cluster.state.wait_timers.len()), (vec![Finished(Outcome::Cancelled)], 0));
}

#[test]
fn shorter_wait_timer_applies_to_waiting_jobs() {
    let mut cluster = Cluster::new();
    cluster.done(environment(false, None, Some(86_400)));
    cluster.push(vec![run(1, vec![deploy()])]);
    cluster.done(environment(false, None, Some(60)));
    assert_eq!(cluster.state.backoffs.get(&job(1, 0)).map(|until| until.0), Some(START + 60_000));
    cluster.done(environment(false, None, Some(0)));
    assert_eq!(cluster.states(1), [Queued]);
}

#[test]
fn limits_outlast_a_new_value_but_not_their_secret() {
    let mut cluster = Cluster::new();
    let name = "KEY".to_owned();
    let value = Sealed(Arc::from(&b"sealed"[..]));
    let limits = SecretLimits { refs: vec!["main".to_owned()], ..SecretLimits::default() };
    let limit = PutLimitedSecret { repo: REPO, environment: None, name: name.clone(), value: None, limits };
    assert!(cluster.refused(limit.clone()).contains("KEY"));
    cluster.done(PutLimitedSecret { value: Some(value.clone()), ..limit.clone() });
    cluster.done(state_machine::PutSecret { repo: REPO, name: name.clone(), value });
    assert_eq!(
        cluster.state.secrets_in(&cluster_state::ValueScope::Repo(REPO))[0].limits,
        Some(&limit.limits)
    );
    cluster.done(state_machine::RemoveSecret { repo: REPO, name });
    assert!(cluster.state.secret_limits.is_empty());
}

#[test]
fn another_source_is_another_repository_unless_it_was_renamed() {
    let mut cluster = Cluster::new();
    cluster.done(state_machine::PutVariable { repo: REPO, name: "A".to_owned(), value: "1".to_owned() });
    cluster.done(environment(true, None, None));
    cluster.push(vec![run(1, vec![NewJob::named("a")])]);
    cluster.finish(job(1, 0), Outcome::Failed);
    let mut rename = put_repo(RepoId(2), "https://example.com/o/renamed", None);
    if let Command::PutRepo(state_machine::PutRepo { renamed, .. }) = &mut rename {
        **renamed = true;
    }
    assert_eq!(cluster.reply(rename), Reply::Repo { id: REPO, existed: true });
    assert_eq!(cluster.state.variables.len(), 1);
    let moved = cluster.reply(put_repo(RepoId(2), "https://example.com/other/r", None));
    assert_eq!((moved, cluster.state.variables.len()), (Reply::Repo { id: RepoId(2), existed: true }, 0));
    assert!(cluster.state.environments_of(RepoId(2)).any(|kept| kept.approval));
    assert!(cluster.refused(support::rerun(2, 1, RerunScope::Failed)).contains("replaced by another source"));
}
