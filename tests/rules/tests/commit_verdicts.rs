//! A commit's verdict outlives its runs, covers what has not run, and turns red at once.

use std::sync::Arc;

use cluster_state::{COMBINED_STATUS, RECENT_COMMITS, RerunScope, VerdictGap};
use domain::StatusResult::{Cancelled, Failed, Skipped, Succeeded, Unfinished};
use domain::{
    ALL_WORKFLOWS, Coverage, Event, EventKind, ExpansionSummary, JobForm, MoveFacts, MoveFinding, NewJob,
    NewRun, Outcome, Retry, RunId, Sealed, Shadow, SkipCause, SkippedWorkflow, StatusApi, StatusResult,
};
use state_machine::{
    CancelDelivery, Command, CommitStatusSent, DeleteRun, ForgetRuns, ReportStatus, SetShadow,
};

use crate::support::{Cluster, MAIN, REPO, expanded, job, push_to_main, rerun, run};

const PATH: &str = "ci.yml";

fn with_statuses() -> Cluster {
    let mut cluster = Cluster::new();
    let api = StatusApi {
        forge: "gitea".to_owned(),
        api_url: "https://example.com".to_owned(),
        token: Sealed(Arc::from([1u8])),
    };
    cluster.state.repos.update(&REPO, |repo| repo.access.status = Some(api));
    cluster
}

fn push(before: &str, commit: &str) -> Event {
    Event { before: before.to_owned(), commit: commit.to_owned(), ..push_to_main() }
}

fn pull_request(commit: &str, base: &str) -> Event {
    Event {
        git_ref: "refs/pull/1/head".to_owned(),
        commit: commit.to_owned(),
        base_ref: format!("refs/heads/{base}"),
        ..Event::new(EventKind::PullRequest)
    }
}

fn ci(id: u128) -> Vec<NewRun> {
    vec![NewRun { path: PATH.to_owned(), ..run(id, vec![NewJob::named("test")]) }]
}

fn complete() -> ExpansionSummary {
    ExpansionSummary::new(Coverage::Complete)
}

fn skipping(cause: SkipCause) -> ExpansionSummary {
    let workflow = SkippedWorkflow::new(PATH, "ci", cause);
    ExpansionSummary { skipped: vec![workflow], ..complete() }
}

fn deliver(cluster: &mut Cluster, event: Event, runs: Vec<NewRun>, summary: ExpansionSummary) {
    let delivery = cluster.accept(cluster.index.into(), event.clone());
    assert!(!result(cluster, event.status_commit()).passes(), "a delivery is pending");
    let mut command = expanded(cluster.assign(delivery), runs, None, None);
    if let Command::ExpandDelivery(expansion) = &mut command {
        expansion.commit = event.commit;
        expansion.git_ref = event.git_ref;
        expansion.verified = event.verified;
        expansion.finding = match summary.coverage {
            Coverage::Complete | Coverage::Partial => MoveFinding::Filtered,
            Coverage::NotBuilt => MoveFinding::Skipped,
            Coverage::Cancelled | Coverage::GivenUp => MoveFinding::Unread,
        }
        .into();
        expansion.summary = Some(Arc::new(summary)).into();
    }
    cluster.done(command);
}

fn result(cluster: &Cluster, commit: &str) -> StatusResult {
    cluster.state.verdict(REPO, commit).result
}

/// Empties the outbox of commits. Returns the commits whose combined status was in it.
fn send(cluster: &mut Cluster) -> Vec<String> {
    let mut commits = Vec::new();
    for (key, notice) in cluster.state.commit_outbox.clone().iter() {
        commits.extend((*key.2 == *COMBINED_STATUS).then(|| key.1.to_string()));
        cluster.done(CommitStatusSent { key: key.clone(), fence: notice.fence, should_resend: false });
    }
    commits
}

#[test]
fn removed_failure_is_sent_and_stands_until_the_same_work_runs() {
    for removal in [Command::from(DeleteRun { run: RunId(1) }), ForgetRuns { runs: vec![RunId(1)] }.into()] {
        let mut cluster = with_statuses();
        deliver(&mut cluster, pull_request("a", "main"), ci(1), complete());
        cluster.finish(job(1, 0), Outcome::Failed);
        cluster.done(removal);
        for name in ["troupe / ci (pull_request)", "troupe / ci / test (pull_request)"] {
            let status = cluster.state.queued_status(&(REPO, "a".into(), name.into())).unwrap();
            assert!(status.result == Failed && status.is_gone, "{status:?}");
        }
        assert_eq!(result(&cluster, "a"), Failed);
        deliver(&mut cluster, pull_request("a", "main"), ci(2), complete());
        cluster.finish(job(2, 0), Outcome::Succeeded);
        assert_eq!(result(&cluster, "a"), Succeeded);
    }
}

#[test]
fn filtered_push_follows_the_last_result_of_its_branch() {
    let mut cluster = with_statuses();
    deliver(&mut cluster, push("", "a"), ci(1), complete());
    deliver(&mut cluster, push("a", "b"), Vec::new(), ExpansionSummary::new(Coverage::NotBuilt));
    deliver(&mut cluster, push("b", "c"), Vec::new(), skipping(SkipCause::Disabled));
    deliver(&mut cluster, push("c", "d"), Vec::new(), skipping(SkipCause::Paths));
    assert_eq!(result(&cluster, "d"), Unfinished);
    cluster.finish(job(1, 0), Outcome::Failed);
    assert_eq!(["b", "c", "d"].map(|commit| result(&cluster, commit)), [Unfinished, Skipped, Failed]);

    // The workflow's file is deleted, and added again.
    deliver(&mut cluster, push("d", "e"), Vec::new(), complete());
    deliver(&mut cluster, push("e", "f"), Vec::new(), skipping(SkipCause::Paths));
    assert_eq!(result(&cluster, "f"), Skipped);

    cluster.reply(rerun(2, 1, RerunScope::Job(0)).into());
    send(&mut cluster);
    cluster.finish(job(2, 0), Outcome::Succeeded);
    assert_eq!(result(&cluster, "d"), Succeeded);
    assert_eq!(send(&mut cluster), ["a", "c", "d"]);
}

fn skipping_file(path: &str) -> ExpansionSummary {
    let mut summary = skipping(SkipCause::Paths);
    summary.skipped[0].path = path.into();
    summary.skipped[0].name = path.into();
    summary
}

#[test]
fn renamed_workflow_keeps_its_result() {
    let mut cluster = with_statuses();
    deliver(&mut cluster, push("", "a"), ci(1), complete());
    cluster.finish(job(1, 0), Outcome::Failed);
    for (before, commit, path) in [("a", "b", "test.yml"), ("b", "c", "test.yml"), ("c", "d", "check.yml")] {
        deliver(&mut cluster, push(before, commit), Vec::new(), skipping_file(path));
        assert_eq!(result(&cluster, commit), Failed, "{commit}");
    }
    cluster.reply(rerun(2, 1, RerunScope::Job(0)).into());
    cluster.finish(job(2, 0), Outcome::Succeeded);
    assert_eq!(result(&cluster, "d"), Succeeded);
}

#[test]
fn new_workflow_takes_no_result_from_one_that_stays() {
    let mut cluster = with_statuses();
    deliver(&mut cluster, push("", "a"), ci(1), complete());
    cluster.finish(job(1, 0), Outcome::Failed);
    deliver(&mut cluster, push("a", "b"), ci(2), skipping_file("docs.yml"));
    cluster.finish(job(2, 0), Outcome::Succeeded);
    assert_eq!(result(&cluster, "b"), Succeeded);
}

#[test]
fn each_base_of_a_pull_request_needs_a_complete_expansion() {
    let mut cluster = with_statuses();
    let partial = || ExpansionSummary::new(Coverage::Partial);
    for (base, gap) in
        [("develop", VerdictGap::Awaited(EventKind::PullRequest)), ("main", VerdictGap::NewBase)]
    {
        deliver(&mut cluster, pull_request("a", base), Vec::new(), partial());
        assert_eq!(cluster.state.verdict(REPO, "a").gaps, [gap]);
        deliver(&mut cluster, pull_request("a", base), Vec::new(), complete());
        deliver(&mut cluster, pull_request("a", base), Vec::new(), partial());
        assert_eq!(result(&cluster, "a"), Skipped);
    }
}

#[test]
fn only_a_complete_expansion_makes_up_for_a_dropped_one() {
    let mut cluster = with_statuses();
    let event = || pull_request("a", "main");
    let delivery = cluster.accept(200, event());
    cluster.done(CancelDelivery { delivery, sender: "ada".to_owned() });
    deliver(&mut cluster, event(), Vec::new(), ExpansionSummary::new(Coverage::Partial));
    assert_eq!(result(&cluster, "a"), Cancelled);
    let given_up = NewRun::failed(RunId(1), ALL_WORKFLOWS.to_owned(), "gave up".to_owned());
    deliver(&mut cluster, event(), vec![given_up], ExpansionSummary::new(Coverage::GivenUp));
    assert_eq!(result(&cluster, "a"), Failed);
    deliver(&mut cluster, event(), Vec::new(), complete());
    assert_eq!(result(&cluster, "a"), Skipped);
}

#[test]
fn refused_combined_status_waits_for_a_better_token() {
    let mut cluster = with_statuses();
    deliver(&mut cluster, push("", "a"), Vec::new(), complete());
    let (key, fence) =
        cluster.state.commit_outbox.first().map(|(key, notice)| (key.clone(), notice.fence)).unwrap();
    cluster.done(ReportStatus { repo: REPO, refusal: Some("401".to_owned()), resend: None });
    cluster.done(CommitStatusSent { key: key.clone(), fence, should_resend: true });
    assert!(cluster.state.commit_outbox.get(&key).unwrap().is_refused);
    cluster.done(ReportStatus { repo: REPO, refusal: None, resend: None });
    assert!(!cluster.state.commit_outbox.get(&key).unwrap().is_refused);
}

fn error_run(id: u128) -> Vec<NewRun> {
    vec![NewRun::failed(RunId(id), PATH.to_owned(), "cannot start".to_owned())]
}

#[test]
fn corrected_workflow_goes_on_from_before_its_errors() {
    for (outcome, carried) in [(Outcome::Succeeded, Succeeded), (Outcome::Failed, Failed)] {
        let mut cluster = with_statuses();
        deliver(&mut cluster, push("", "a"), ci(1), complete());
        cluster.finish(job(1, 0), outcome);
        deliver(&mut cluster, push("lost", "b"), error_run(2), skipping(SkipCause::Invalid));
        deliver(&mut cluster, push("b", "c"), error_run(3), skipping(SkipCause::Invalid));
        assert_eq!(Vec::from_iter(cluster.state.own_filter_bases(REPO, &push("c", "d"))), [(PATH, "a")]);
        deliver(&mut cluster, push("c", "d"), Vec::new(), skipping(SkipCause::Paths));
        assert_eq!(["b", "c", "d"].map(|commit| result(&cluster, commit)), [Failed, Failed, carried]);
        assert!(cluster.state.own_filter_bases(REPO, &push("d", "e")).is_empty());
    }
}

#[test]
fn refused_run_and_renamed_invalid_file_keep_their_failure_and_get_no_wider_filter() {
    for (summary, next_path) in [(complete(), PATH), (skipping(SkipCause::Invalid), "new.yml")] {
        let mut cluster = with_statuses();
        deliver(&mut cluster, push("a", "b"), error_run(1), summary);
        assert!(!cluster.state.own_filter_bases(REPO, &push("b", "c")).contains_key(next_path));
        deliver(&mut cluster, push("b", "c"), Vec::new(), skipping_file(next_path));
        assert_eq!(result(&cluster, "c"), Failed);
    }
}

#[test]
fn old_commits_are_forgotten_before_failures_and_heads() {
    let mut cluster = with_statuses();
    let idle = Event { git_ref: "refs/heads/idle".to_owned(), ..push("base", "idle") };
    deliver(&mut cluster, idle, Vec::new(), complete());
    deliver(&mut cluster, push("base", "0"), ci(1), complete());
    cluster.finish(job(1, 0), Outcome::Failed);
    cluster.done(DeleteRun { run: RunId(1) });
    assert_eq!(send(&mut cluster), ["0", "idle"]);
    for number in 0..RECENT_COMMITS + 10 {
        deliver(&mut cluster, push(&number.to_string(), &(number + 1).to_string()), Vec::new(), complete());
        send(&mut cluster);
    }
    assert_eq!(cluster.state.commits.len(), RECENT_COMMITS + 3, "two heads and the failure stay");
    assert_eq!(["idle", "0", "1"].map(|commit| result(&cluster, commit)), [Skipped, Failed, Unfinished]);
}

#[test]
fn run_is_red_once_it_cannot_succeed() {
    let mut cluster = with_statuses();
    let form = JobForm::Group { fail_fast: false, max_parallel: 0 };
    let jobs = vec![
        NewJob { may_fail: true, form, ..NewJob::named("optional") },
        NewJob { group: Some(0), ..NewJob::named("member") },
        NewJob::named("lint"),
        NewJob::named("test"),
    ];
    deliver(&mut cluster, push("", "a"), vec![run(1, jobs)], complete());
    cluster.finish(job(1, 1), Outcome::Failed);
    assert!(cluster.state.can_still_succeed(RunId(1)));
    assert_eq!(result(&cluster, "a"), Unfinished);
    cluster.finish(job(1, 2), Outcome::Failed);
    assert!(!cluster.state.can_still_succeed(RunId(1)));
    assert_eq!(cluster.state.commit_status(RunId(1), None).unwrap().result, Failed);
    cluster.finish(job(1, 3), Outcome::Succeeded);
    assert_eq!(result(&cluster, "a"), Failed);
}

#[test]
fn run_is_not_red_while_a_retry_is_left() {
    let mut cluster = with_statuses();
    let retry = Retry { failed: true, backoff_seconds: 0, ..Retry::only_on_loss(2) };
    let jobs = vec![NewJob { retry, ..NewJob::named("lint") }, NewJob::named("test")];
    deliver(&mut cluster, push("", "a"), vec![run(1, jobs)], complete());
    for shown in [Unfinished, Failed] {
        cluster.finish(job(1, 0), Outcome::Failed);
        assert_eq!(result(&cluster, "a"), shown);
    }
}

#[test]
fn reopening_ends_the_wait_for_earlier_bases() {
    let mut cluster = with_statuses();
    for base in ["second", "main"] {
        deliver(&mut cluster, pull_request("a", base), Vec::new(), ExpansionSummary::new(Coverage::Partial));
    }
    // The webhook for the first base is late.
    deliver(&mut cluster, pull_request("a", "first"), Vec::new(), complete());
    assert_eq!(cluster.state.verdict(REPO, "a").gaps, [VerdictGap::NewBase]);
    let facts = MoveFacts { is_reopening: true, ..MoveFacts::default() };
    let reopened = Event { ref_move: Some(Arc::new(facts)).into(), ..pull_request("a", "main") };
    deliver(&mut cluster, reopened, Vec::new(), complete());
    assert_eq!(result(&cluster, "a"), Skipped);
}

fn opened(number: u64, base: &str) -> Event {
    Event {
        git_ref: format!("refs/pull/{number}/head"),
        ref_move: Some(Arc::new(MoveFacts::default())).into(),
        ..pull_request("a", base)
    }
}

/// Moves a ref as a list does. Returns the commits whose combined status that sends.
fn list_ref(cluster: &mut Cluster, git_ref: &str, to: Option<&str>) -> Vec<String> {
    send(cluster);
    let from = cluster.state.head_of(REPO, git_ref).map(Arc::from);
    let moves = vec![cluster_state::RefMove { git_ref: git_ref.into(), from, to: to.map(Arc::from) }];
    cluster.done(state_machine::MoveRefs { repo: REPO, moves, deliveries: Vec::new() });
    send(cluster)
}

#[test]
fn pull_request_is_pending_once_its_base_is_gone() {
    let mut cluster = with_statuses();
    list_ref(&mut cluster, "refs/heads/stack", Some("s"));
    deliver(&mut cluster, opened(1, "stack"), Vec::new(), complete());
    for (head, shown) in [(None, Unfinished), (Some("s"), Skipped), (None, Unfinished)] {
        assert_eq!(list_ref(&mut cluster, "refs/heads/stack", head), ["a"]);
        assert_eq!(result(&cluster, "a"), shown);
    }
    assert_eq!(cluster.state.verdict(REPO, "a").gaps, [VerdictGap::NewBase]);
    deliver(&mut cluster, pull_request("a", "main"), Vec::new(), complete());
    assert_eq!(result(&cluster, "a"), Skipped);
}

#[test]
fn failure_of_a_closed_pull_request_counts_until_another_runs_its_job() {
    let other_job = vec![NewRun { path: PATH.to_owned(), ..run(2, vec![NewJob::named("lint")]) }];
    let other_workflow = vec![NewRun { path: "other.yml".to_owned(), ..run(2, vec![NewJob::named("test")]) }];
    for (runs, shown) in [(ci(2), Succeeded), (other_job, Failed), (other_workflow, Failed)] {
        let mut cluster = with_statuses();
        deliver(&mut cluster, opened(1, "wrong"), ci(1), complete());
        cluster.finish(job(1, 0), Outcome::Failed);
        deliver(
            &mut cluster,
            pull_request("a", "other"),
            Vec::new(),
            ExpansionSummary::new(Coverage::Partial),
        );
        deliver(&mut cluster, opened(2, "main"), runs, complete());
        cluster.finish(job(2, 0), Outcome::Succeeded);
        assert_eq!(result(&cluster, "a"), Failed);
        for git_ref in ["refs/pull/1/head", "refs/pull/2/head"] {
            assert_eq!(list_ref(&mut cluster, git_ref, None), ["a"]);
            assert_eq!(result(&cluster, "a"), shown);
        }
        assert_eq!(list_ref(&mut cluster, "refs/pull/1/head", Some("a")), ["a"]);
        assert_eq!(result(&cluster, "a"), Failed);
    }
}

#[test]
fn declined_tags_do_not_count_beside_another_push() {
    for (is_approved, shown) in [(false, Succeeded), (true, Cancelled)] {
        let mut cluster = with_statuses();
        for id in [1, 2] {
            let mut tag = Event { git_ref: format!("refs/tags/v{id}"), ..push("", "a") };
            tag.mark_as_among_many_tags();
            deliver(&mut cluster, tag, ci(id), complete());
            if is_approved {
                cluster.done(state_machine::ApproveRun { run: RunId(id), sender: "ada".to_owned() });
            }
            cluster.done(state_machine::CancelRun { run: RunId(id), force: false });
        }
        assert_eq!(result(&cluster, "a"), Cancelled);
        deliver(&mut cluster, push("", "a"), ci(3), complete());
        cluster.finish(job(3, 0), Outcome::Succeeded);
        assert_eq!(result(&cluster, "a"), shown);
        cluster.done(ForgetRuns { runs: vec![RunId(1), RunId(2)] });
        assert_eq!(result(&cluster, "a"), shown);
    }
}

#[test]
fn each_target_event_counts_before_it_is_expanded() {
    let mut cluster = with_statuses();
    let mut target = Event::new(EventKind::PullRequestTarget);
    target.set_pull_request_head("a");
    let resolved = Event { git_ref: MAIN.to_owned(), commit: "base".to_owned(), ..target.clone() };
    deliver(&mut cluster, resolved.clone(), Vec::new(), complete());
    assert_eq!(result(&cluster, "a"), Skipped);
    send(&mut cluster);

    let delivery = cluster.accept(200, target);
    assert_eq!(result(&cluster, "a"), Unfinished);
    assert_eq!(send(&mut cluster), ["a"]);
    cluster.done(CancelDelivery { delivery, sender: "ada".to_owned() });
    assert_eq!(result(&cluster, "a"), Cancelled);
    deliver(&mut cluster, resolved, Vec::new(), complete());
    assert_eq!(result(&cluster, "a"), Skipped);
}

#[test]
fn push_of_a_merge_queue_waits_for_its_group() {
    let mut cluster = with_statuses();
    let queued = Event { git_ref: "refs/heads/gh-readonly-queue/main/pr-1".to_owned(), ..push("", "a") };
    let summary = ExpansionSummary { awaited: vec![EventKind::MergeGroup], ..complete() };
    deliver(&mut cluster, queued.clone(), Vec::new(), summary);
    assert_eq!(result(&cluster, "a"), Unfinished);
    deliver(&mut cluster, Event { kind: EventKind::MergeGroup, ..queued }, ci(1), complete());
    cluster.finish(job(1, 0), Outcome::Succeeded);
    assert_eq!(result(&cluster, "a"), Succeeded);
}

#[test]
fn shadow_leaves_neither_a_status_nor_a_result() {
    let mut cluster = with_statuses();
    cluster.done(SetShadow { repo: REPO, shadow: Some(Shadow { has_secrets: false }) });
    deliver(&mut cluster, push("", "a"), ci(1), complete());
    deliver(&mut cluster, push("a", "b"), Vec::new(), skipping(SkipCause::Paths));
    cluster.done(SetShadow { repo: REPO, shadow: None });
    cluster.finish(job(1, 0), Outcome::Failed);
    assert!(cluster.state.outbox.is_empty());
    cluster.done(DeleteRun { run: RunId(1) });
    assert!(cluster.state.commits.is_empty() && cluster.state.commit_outbox.is_empty());
}

#[test]
fn nightly_runs_do_not_displace_the_failure_of_a_push() {
    let mut cluster = with_statuses();
    deliver(&mut cluster, push("", "c"), ci(1), complete());
    cluster.finish(job(1, 0), Outcome::Failed);
    cluster.done(ForgetRuns { runs: vec![RunId(1)] });
    for id in 100..205 {
        let delivery = cluster.accept(id, Event::new(EventKind::Schedule));
        cluster.expand(delivery, ci(id), None);
        cluster.finish(job(id, 0), Outcome::Succeeded);
        cluster.done(ForgetRuns { runs: vec![RunId(id)] });
    }
    let results = &cluster.state.commits.get(&(REPO, "c".into())).unwrap().results;
    assert_eq!(results.len(), 100);
    assert!(results.iter().any(|run| run.id == RunId(204)));
    assert_eq!(result(&cluster, "c"), Failed);
}

#[test]
fn delivery_that_disabling_drops_ends_the_combined_status() {
    let mut cluster = with_statuses();
    cluster.accept(1, push("a", "b"));
    send(&mut cluster);
    cluster.done(state_machine::SwitchRepo { repo: REPO, is_enabled: false });
    assert_eq!(result(&cluster, "b"), Cancelled);
    assert_eq!(send(&mut cluster), ["b"]);
}

#[test]
fn conflict_turns_the_status_of_a_deleted_run_red() {
    let mut cluster = with_statuses();
    deliver(&mut cluster, pull_request("a", "main"), ci(1), complete());
    cluster.finish(job(1, 0), Outcome::Succeeded);
    cluster.done(DeleteRun { run: RunId(1) });
    send(&mut cluster);
    let facts = domain::VerifiedFacts { has_conflict: true.into(), ..domain::VerifiedFacts::none() };
    let event = Event { verified: Some(Arc::new(facts)).into(), ..pull_request("a", "main") };
    deliver(
        &mut cluster,
        event,
        vec![NewRun::failed(RunId(2), "label.yml".to_owned(), "conflict".to_owned())],
        complete(),
    );
    let status = cluster.state.queued_status(&(REPO, "a".into(), "troupe / ci (pull_request)".into()));
    assert_eq!(status.unwrap().result, Failed);
}

#[test]
fn replaced_failure_of_a_follower_stays_replaced_when_its_cause_is_deleted() {
    let mut cluster = with_statuses();
    for (cause, outcome) in [(1, Outcome::Failed), (3, Outcome::Succeeded)] {
        deliver(&mut cluster, pull_request("a", "main"), ci(cause), complete());
        cluster.finish(job(cause, 0), Outcome::Succeeded);
        let event = Event { kind: EventKind::WorkflowRun, cause: Some(RunId(cause)), ..push("a", "c") };
        cluster.event(event, ci(cause + 1), None);
        cluster.finish(job(cause + 1, 0), outcome);
    }
    cluster.done(DeleteRun { run: RunId(1) });
    assert_eq!(cluster.state.commit_status(RunId(4), None).unwrap().result, Succeeded);
}

#[test]
fn delivery_that_waits_for_an_action_names_the_server_in_a_few_statuses() {
    let mut cluster = with_statuses();
    let id = cluster.accept(1, push("b", "c"));
    send(&mut cluster);

    let mut sent_after = Vec::new();
    for tries in 1..=9 {
        let (delivery, fence) = cluster.assign(id);
        let reason = domain::action_wait_reason("git.example:8443", "ci.yml: timed out");
        let not_before = cluster.state.now;
        cluster.done(state_machine::DeferDelivery { delivery, fence, reason, not_before });
        if send(&mut cluster) == ["c"] {
            sent_after.push(tries);
        }
    }
    assert_eq!(sent_after, [1, 2, 4, 8]);

    let verdict = cluster.state.verdict(REPO, "c");
    assert_eq!(verdict.gaps, [VerdictGap::Expanding]);
    assert_eq!(
        verdict.describe_gap(VerdictGap::Expanding),
        "waiting for git.example:8443, the server of an action"
    );
}
