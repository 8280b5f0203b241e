//! The order of a repository's runs, and the cancelling of replaced ones.

use std::sync::Arc;

use cluster_state::{ClusterState, RerunScope};
use domain::{
    Action, Concurrency, Condition, DeliveryId, Event, EventKind, Fence, JobDecision, JobForm, JobId,
    JobSpec, MoveFinding, NewJob, NewRun, Outcome, RepoId, Resources, RunId, SpecBytes, StepSpec, Timestamp,
    TrustLevel, VerifiedFacts,
};
use state_machine::{
    AcceptDelivery, AssignExpansion, Command, DecideJob, ExpandDelivery, MoveRefs, PrioritizeRun, SetTime,
};

use crate::support::{Cluster, MAIN, NODE, REPO, START, expanded, job, rerun, run};

const HOUR: u64 = 3_600_000;
const TOPIC: &str = "refs/heads/topic";

fn cancelling_cluster() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.state.repos.update(&REPO, |repo| *repo.cancels_replaced = true);
    cluster
}

fn with_trust(level: TrustLevel, event: Event) -> Event {
    let facts =
        VerifiedFacts { level, is_protected: level == TrustLevel::ProtectedRef, ..VerifiedFacts::none() };
    Event { verified: Some(Arc::new(facts)).into(), ..event }
}

pub fn push(git_ref: &str, before: &str, commit: &str) -> Event {
    let event = Event {
        git_ref: git_ref.to_owned(),
        before: before.to_owned(),
        commit: commit.to_owned(),
        sender: "ada".to_owned(),
        ..Event::new(EventKind::Push)
    };
    with_trust(if git_ref == MAIN { TrustLevel::ProtectedRef } else { TrustLevel::Branch }, event)
}

pub fn pull(number: u64, commit: &str) -> Event {
    let event = push(&format!("refs/pull/{number}/head"), "", commit);
    Event { kind: EventKind::PullRequest, ref_move: Some(Arc::default()).into(), ..event }
}

pub fn schedule() -> Event {
    Event { kind: EventKind::Schedule, ..push(MAIN, "", "night") }
}

pub fn checks(id: u128, jobs: u64) -> NewRun {
    let jobs = (0..jobs).map(|index| NewJob::named(&format!("j{index}"))).collect();
    NewRun { path: "ci.yml".to_owned(), ..run(id, jobs) }
}

pub fn deployment(id: u128, jobs: u64) -> NewRun {
    let mut run = checks(id, jobs);
    run.jobs.iter_mut().for_each(|job| job.environment = Some("live".to_owned()));
    run
}

pub fn with_script(run: NewRun, script: &str) -> NewRun {
    let action =
        Action::Run { script: script.to_owned(), shell: String::new(), working_directory: String::new() };
    let spec = JobSpec { steps: vec![StepSpec { action, ..StepSpec::default() }], ..JobSpec::default() };
    NewRun { specs: vec![SpecBytes(codec::encode(&spec).expect("a job can be encoded").into())], ..run }
}

/// Returns the commands that turn an event into runs. `index` is that of the last entry.
pub fn delivery(
    state: &ClusterState,
    index: u64,
    repo: RepoId,
    event: Event,
    mut runs: Vec<NewRun>,
    finding: MoveFinding,
) -> [Command; 3] {
    let id = DeliveryId(index.into());
    let node = state.nodes.iter().find(|(_, node)| !node.lost).map_or(NODE, |(id, _)| *id);
    let mut digest = [1; 32];
    digest[..8].copy_from_slice(&index.to_le_bytes());
    state.estimate_runs(repo, &event, &mut runs);
    let Command::ExpandDelivery(usual) = expanded((id, Fence(index + 2)), runs, None, None) else {
        unreachable!()
    };
    let Event { commit, git_ref, verified, .. } = event.clone();
    let event = Event { verified: None.into(), ..event };
    [
        AcceptDelivery { id, repo, key: id.to_string(), digest, event, only_path: String::new() }.into(),
        AssignExpansion { delivery: id, node }.into(),
        ExpandDelivery { commit, git_ref, verified, finding: finding.into(), ..usual }.into(),
    ]
}

fn deliver(cluster: &mut Cluster, event: Event, runs: Vec<NewRun>, finding: MoveFinding) {
    cluster.now += 1000;
    for command in delivery(&cluster.state, cluster.index, REPO, event, runs, finding) {
        cluster.reply(command);
    }
}

pub fn send(cluster: &mut Cluster, event: Event, run: NewRun) {
    deliver(cluster, event, vec![run], MoveFinding::Filtered);
}

/// Returns the runs of the queued jobs. A run appears again if others are between its jobs.
pub fn queue(cluster: &Cluster) -> Vec<u128> {
    let mut runs = Vec::from_iter(cluster.state.turns().map(|turn| turn.job.run.0));
    runs.dedup();
    runs
}

fn work_off(cluster: &mut Cluster, jobs: usize) {
    for _ in 0..jobs {
        let next = cluster.plan().placements[0].job;
        cluster.finish(next, Outcome::Succeeded);
    }
}

fn reasons(cluster: &Cluster, id: JobId) -> Vec<&'static str> {
    let job = cluster.state.jobs.get(&id).expect("it is there");
    cluster.state.order_reasons(id, job).into_iter().map(|reason| reason.code()).collect()
}

#[test]
fn current_work_goes_first() {
    let cluster = &mut Cluster::new();
    send(cluster, pull(1, "a"), checks(1, 4));
    send(cluster, schedule(), checks(2, 1));
    send(cluster, with_trust(TrustLevel::Fork, pull(2, "f")), checks(3, 1));
    send(cluster, push(MAIN, "l", "m"), checks(4, 10));
    send(cluster, pull(1, "b"), checks(5, 4));
    send(cluster, pull(3, "c"), checks(6, 1));
    assert_eq!(queue(cluster), [6, 5, 4, 3, 2, 1]);
    let told = Vec::from_iter((1..=5).flat_map(|run| reasons(cluster, job(run, 0)))).join(" ");
    assert_eq!(told, "replaced scheduled fork routine keeps_order awaited");
}

#[test]
fn work_that_nobody_waits_for_yields_its_cpus_unless_it_states_a_size_or_deploys() {
    let cluster = &mut Cluster::new();
    let events =
        [pull(1, "a"), schedule(), push(MAIN, "l", "m"), pull(1, "b"), schedule(), schedule(), schedule()];
    for (id, event) in (1..).zip(events) {
        let mut run = if id == 7 { deployment(id, 1) } else { checks(id, 1) };
        run.jobs[0].resources = Resources::DEFAULT;
        *run.jobs[0].is_unsized = id != 5;
        send(cluster, event, run);
    }
    cluster.done(PrioritizeRun { run: RunId(6) });
    let weight = |id| {
        let record = cluster.state.jobs.get(&job(id, 0)).expect("it is there");
        cluster.state.cpu_weight_millis(RunId(id), record)
    };
    assert_eq!(Vec::from_iter((1..=7).map(weight)), [250, 250, 1000, 1000, 1000, 1000, 1000]);
}

#[test]
fn equal_pull_requests_end_one_after_the_other_with_all_their_workflows() {
    let cluster = &mut Cluster::new();
    for (number, first) in [(1, 1), (2, 3)] {
        let lint = NewRun { path: "lint.yml".to_owned(), ..checks(first + 1, 1) };
        deliver(
            cluster,
            pull(number, &format!("c{number}")),
            vec![checks(first, 8), lint],
            MoveFinding::Filtered,
        );
    }
    work_off(cluster, 9);
    assert_eq!(queue(cluster), [3, 4]);
}

#[test]
fn fork_overtakes_no_earlier_run_of_the_team_and_cancels_none() {
    let cluster = &mut cancelling_cluster();
    send(cluster, pull(1, "a"), checks(1, 60));
    send(cluster, push(MAIN, "l", "m"), deployment(2, 60));
    send(cluster, with_trust(TrustLevel::Fork, pull(2, "a")), checks(3, 1));
    send(cluster, with_trust(TrustLevel::Fork, pull(2, "b")), deployment(4, 1));
    assert_eq!(queue(cluster), [1, 2, 4, 3], "its replaced commit is the head of the team's pull request");
}

#[test]
fn matrix_that_has_waited_long_gets_one_turn_before_a_small_run() {
    for matrix in [checks, deployment] {
        let cluster = &mut Cluster::new();
        send(cluster, schedule(), matrix(1, 60));
        cluster.now += 10 * HOUR;
        send(cluster, pull(1, "a"), checks(2, 3));
        work_off(cluster, 11);
        assert_eq!(queue(cluster), [1, 2]);
        work_off(cluster, 1);
        assert_eq!(queue(cluster), [2, 1]);
    }
}

#[test]
fn dynamic_matrix_counts_with_its_real_size() {
    let cluster = &mut Cluster::new();
    let mut dynamic = checks(1, 1);
    dynamic.jobs[0].form = JobForm::Undecided;
    send(cluster, pull(1, "a"), dynamic);
    let NewRun { mut jobs, specs, .. } = checks(0, 21);
    jobs[0].form = JobForm::Group { fail_fast: false, max_parallel: 0 };
    jobs[1..].iter_mut().for_each(|job| job.group = Some(0));
    cluster.done(DecideJob { job: job(1, 0), decision: JobDecision::Become { jobs, specs } });
    send(cluster, pull(2, "b"), checks(2, 3));
    assert_eq!(queue(cluster), [2, 1]);
    assert_eq!(reasons(cluster, job(1, 1)), ["awaited", "takes_turns"]);
}

#[test]
fn job_that_failed_on_the_previous_push_starts_first_with_what_it_needs() {
    let cluster = &mut Cluster::new();
    let workflow = |id| {
        let mut run = checks(id, 4);
        run.jobs[3].needs = vec![2];
        run
    };
    send(cluster, pull(1, "a"), workflow(1));
    work_off(cluster, 3);
    cluster.finish(job(1, 3), Outcome::Failed);
    send(cluster, pull(1, "b"), workflow(2));
    send(cluster, pull(2, "c"), workflow(3));
    assert_eq!(reasons(cluster, job(2, 2)), ["awaited", "failed_before"]);
    assert_eq!(reasons(cluster, job(3, 2)), ["awaited"]);
    work_off(cluster, 1);
    assert_eq!(cluster.plan().placements[0].job, job(2, 3));
}

#[test]
fn push_replaces_an_unprotected_branchs_run_until_a_force_push_goes_back() {
    for (git_ref, expected) in [(TOPIC, [2, 1]), (MAIN, [1, 2])] {
        let cluster = &mut Cluster::new();
        send(cluster, push(git_ref, "z", "a"), checks(1, 2));
        send(cluster, push(git_ref, "a", "b"), checks(2, 2));
        assert_eq!(queue(cluster), expected);
        deliver(cluster, push(git_ref, "b", "a"), Vec::new(), MoveFinding::Filtered);
        assert_eq!(queue(cluster), [1, 2]);
    }
}

#[test]
fn late_webhook_and_closed_pull_request_go_back_and_cancel_nothing() {
    let cluster = &mut cancelling_cluster();
    send(cluster, pull(1, "p"), checks(1, 1));
    let moves = Vec::from_iter(cluster.state.end_of_ref(REPO, "refs/pull/1/head", "p"));
    cluster.done(MoveRefs { repo: REPO, moves, deliveries: Vec::new() });
    send(cluster, push(TOPIC, "a", "b"), checks(2, 4));
    deliver(cluster, push(TOPIC, "z", "a"), vec![checks(3, 1)], MoveFinding::Late);
    assert_eq!(queue(cluster), [2, 1, 3]);
    assert_eq!(reasons(cluster, job(1, 0)), ["abandoned"]);
}

#[test]
fn switch_cancels_a_replaced_run_but_not_its_rerun() {
    let cluster = &mut cancelling_cluster();
    send(cluster, pull(1, "a"), checks(1, 2));
    cluster.finish(job(1, 0), Outcome::Succeeded);
    send(cluster, pull(1, "b"), checks(2, 2));
    assert_eq!(cluster.outcome(1), Some(Outcome::Cancelled));
    assert!(cluster.state.reasons.get(&job(1, 1)).is_some_and(|why| why.contains("run #2")));
    cluster.reply(rerun(3, 1, RerunScope::Job(1)).into());
    send(cluster, pull(1, "c"), checks(4, 2));
    assert_eq!(queue(cluster), [3, 4]);
}

#[test]
fn run_is_not_cancelled_unless_the_newer_commit_does_its_work() {
    let mut skipping = checks(2, 2);
    skipping.jobs[1].condition = Condition::Never;
    let cases = [
        (TOPIC, NewRun { path: "docs.yml".to_owned(), ..checks(2, 2) }, "awaited"),
        (TOPIC, checks(2, 2).into_failed("invalid".to_owned()), "awaited"),
        (TOPIC, skipping, "replaced"),
        (MAIN, checks(2, 2), "routine keeps_order"),
    ];
    for (git_ref, newer, reason) in cases {
        let cluster = &mut cancelling_cluster();
        send(cluster, push(git_ref, "z", "a"), checks(1, 2));
        send(cluster, push(git_ref, "a", "b"), newer);
        assert_eq!(cluster.outcome(1), None);
        assert_eq!(reasons(cluster, job(1, 0)).join(" "), reason);
    }
}

#[test]
fn run_that_may_publish_is_neither_put_back_nor_cancelled() {
    let changed = |change: fn(&mut NewJob)| {
        let mut run = checks(1, 2);
        change(&mut run.jobs[1]);
        run
    };
    let order_after = |old: NewRun| {
        let cluster = &mut cancelling_cluster();
        send(cluster, push(TOPIC, "z", "a"), old.clone());
        send(cluster, push(TOPIC, "a", "b"), NewRun { id: RunId(2), ..old });
        queue(cluster)
    };
    let runs = [
        deployment(1, 2),
        changed(|job| job.retry.lost = false),
        changed(|job| job.name = "Release".to_owned()),
        changed(|job| job.contexts = r#"{"permissions":{"packages":"write"}}"#.to_owned()),
        changed(|job| {
            job.concurrency = Some(Concurrency {
                group: "g".to_owned(),
                cancel_in_progress: false,
                queue_all: true,
                may_cancel: false.into(),
            })
        }),
        with_script(checks(1, 2), "npm publish"),
        with_script(checks(1, 2), "./ship ${{ secrets.KEY }}"),
        with_script(checks(1, 2), "git diff ${{ github.event.before }}"),
    ];
    for (case, run) in runs.into_iter().enumerate() {
        assert_eq!(order_after(run), [1, 2], "case {case}");
    }
    assert_eq!(
        order_after(with_script(checks(1, 2), "cargo test --release ${{ secrets.GITHUB_TOKEN }}")),
        [2]
    );
}

#[test]
fn deployments_keep_their_order_across_workflows_and_turns() {
    let cluster = &mut Cluster::new();
    send(cluster, schedule(), NewRun { path: "night.yml".to_owned(), ..deployment(1, 30) });
    send(cluster, push(MAIN, "a", "b"), deployment(2, 1));
    assert_eq!(queue(cluster), [1, 2]);
    work_off(cluster, 12);
    assert_eq!(queue(cluster), [1, 2]);
}

#[test]
fn protected_branches_and_tags_keep_their_order_without_a_sign() {
    for [first, second] in [[MAIN, MAIN], ["refs/tags/v1", "refs/tags/v2"]] {
        let cluster = &mut cancelling_cluster();
        send(cluster, schedule(), checks(1, 1));
        send(cluster, push(first, "z", "a"), checks(2, 30));
        let place = cluster.state.turn_of(job(2, 0));
        send(cluster, push(second, "a", "b"), checks(3, 1));
        assert_eq!(queue(cluster), [2, 3, 1]);
        assert_eq!(cluster.state.turn_of(job(2, 0)), place, "an equally urgent run moves no other");
        let place = cluster.state.turn_of(job(3, 0));
        cluster.now += HOUR;
        work_off(cluster, 12);
        assert_eq!(queue(cluster), [2, 3, 1]);
        assert_eq!(cluster.state.turn_of(job(3, 0)), place, "a turn delays no later run");
    }
}

#[test]
fn tests_with_a_secret_are_replaced_in_a_pull_request_and_pull_no_schedule_forward() {
    let cluster = &mut Cluster::new();
    let tests = |id| NewRun {
        name: "Release build".to_owned(),
        ..with_script(checks(id, 1), "./test ${{ secrets.KEY }}")
    };
    send(cluster, schedule(), tests(1));
    send(cluster, pull(1, "a"), tests(2));
    send(cluster, pull(1, "b"), tests(3));
    send(cluster, push(TOPIC, "z", "c"), tests(4));
    send(cluster, pull(2, "d"), with_script(checks(5, 1), "netlify deploy"));
    send(cluster, pull(2, "e"), with_script(checks(6, 1), "netlify deploy"));
    assert_eq!(queue(cluster), [3, 4, 5, 6, 1, 2]);
}

#[test]
fn clean_up_of_a_cancelled_schedule_takes_the_place_of_the_push_that_waits_for_it() {
    let cluster = &mut Cluster::new();
    let workflow = |id| {
        let mut run = checks(id, 2);
        run.concurrency = Some(Concurrency {
            group: "g".to_owned(),
            cancel_in_progress: true,
            queue_all: false,
            may_cancel: false.into(),
        });
        run.jobs[1].needs = vec![0];
        run.jobs[1].condition = Condition::Always;
        run.jobs[1].survives_cancel = true;
        run
    };
    send(cluster, schedule(), workflow(1));
    work_off(cluster, 1);
    send(cluster, push(MAIN, "a", "b"), workflow(2));
    send(cluster, pull(1, "c"), checks(3, 30));
    assert_eq!(queue(cluster), [1, 3]);
}

#[test]
fn prioritized_run_passes_all_but_earlier_deployments() {
    let cluster = &mut Cluster::new();
    let mut urgent = checks(1, 1);
    urgent.jobs[0].priority = 10;
    send(cluster, pull(1, "p"), urgent);
    send(cluster, push(MAIN, "a", "b"), deployment(2, 1));
    send(cluster, push(MAIN, "b", "c"), deployment(3, 14));
    cluster.done(PrioritizeRun { run: RunId(3) });
    assert_eq!(queue(cluster), [2, 3, 1]);
    work_off(cluster, 15);
    assert_eq!(queue(cluster), [1]);
    assert!(cluster.refused(PrioritizeRun { run: RunId(3) }).contains("finished"));
}

#[test]
fn wrong_clock_leaves_no_run_behind() {
    let cluster = &mut Cluster::new();
    cluster.now += 1000 * HOUR;
    send(cluster, pull(1, "a"), checks(1, 1));
    cluster.at(START).done(SetTime { to: Timestamp(START) });
    send(cluster, pull(2, "b"), checks(2, 1));
    assert_eq!(queue(cluster), [1, 2]);
}
