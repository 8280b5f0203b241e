//! The tokens of workers, which jobs they get, and what only peers do.

use cluster_state::invariants::check_state;
use cluster_state::{ReplicaPolicy, RerunScope, WaitReason};
use domain::limits::MISSING_LABELS_MILLIS;
use domain::{
    AttemptDetails, Blob, BootId, ClusterId, CopyLocation, Event, EventKind, FORKS_LABEL, JobDecision,
    JobForm, JobId, JobState, KeyId, Labels, NewJob, NodeId, Outcome, Pack, Policy, PoolSettings, RunId,
    Timestamp, TokenId, WorkerKind,
};
use state_machine::{
    AddCopies, AnnounceKeys, Command, DecideJob, Join, LinkWorker, LoseNode, Progress, PutArtifact,
    PutPolicy, PutPool, RebuildJob, RemovePool, RemoveWorker, Rerun, RetireMachine, RevokeToken,
};

use crate::support::workers::{announcement, job_for, join, name, pool, registration, worker_token};
use crate::support::{Cluster, NODE, REPO, START, job, node_facts, rerun, run};

const BLOB: Blob = Blob { digest: [1; 32], size: 10 };

/// The command must be refused for this reason, and change nothing.
#[track_caller]
fn assert_refused(cluster: &mut Cluster, command: impl Into<Command>, why: &str) {
    let mut before = cluster.state.clone();
    let message = cluster.refused(command);
    assert!(message.contains(why), "{message}");
    before.now = cluster.state.now;
    before.audit = cluster.state.audit.clone();
    assert_eq!(before.hash(), cluster.state.hash());
}

fn kinds(cluster: &Cluster) -> Vec<WorkerKind> {
    cluster.state.workers.iter().map(|(_, worker)| worker.kind).collect()
}

#[test]
fn token_admits_one_worker_to_its_pool() {
    let mut cluster = Cluster::with_pools([pool("a", 1)]);
    assert_refused(&mut cluster, worker_token(9, "a", false), "its provider creates");
    cluster.done(worker_token(9, "own", false));
    assert_refused(&mut cluster, Join { name: name(1), ..join(2, 9) }, "removed first");
    assert_refused(&mut cluster, Join { node: NODE, ..join(2, 9) }, "a member");
    (0..2).for_each(|_| cluster.done(join(2, 9)));
    assert_eq!(kinds(&cluster), [WorkerKind::Permanent]);
    assert_refused(&mut cluster, join(3, 9), "used already");
    assert_refused(&mut cluster, Join { request: [7; 32], ..join(2, 9) }, "used already");
    cluster.register(registration(2, &pool("own", 1)));
    assert_refused(&mut cluster, announcement(2, &pool("a", 1)), "for the pool own");
    cluster.done(RemoveWorker { node: NodeId(2) });
    assert_refused(&mut cluster, join(2, 9), "removed");
    assert_refused(&mut cluster, RemoveWorker { node: NODE }, "worker");
}

#[test]
fn reusable_token_admits_workers_until_it_is_revoked_or_expires() {
    let mut cluster = Cluster::new();
    (8..=9).for_each(|token| cluster.done(worker_token(token, "own", true)));
    (2..=3).for_each(|node| cluster.done(join(node, 9)));
    assert_refused(&mut cluster, Join { name: name(2), ..join(4, 9) }, "removed first");
    cluster.done(RevokeToken { id: TokenId(9) });
    assert_refused(&mut cluster, join(4, 9), "join token");
    assert_refused(cluster.at(START + 3_600_000), join(4, 8), "expired");
    assert_eq!(kinds(&cluster), [WorkerKind::Ephemeral; 2]);
}

#[test]
fn token_of_a_machine_admits_only_that_machine_once() {
    let mut cluster = Cluster::with_pools([pool("a", 1)]);
    cluster.add_machines("a", &[2, 3]);
    assert_refused(&mut cluster, join(3, 2), "--name n2");
    (0..2).for_each(|_| cluster.done(join(2, 2)));
    assert_refused(&mut cluster, Join { node: NodeId(4), ..join(2, 2) }, "joined already");
    cluster.done(RetireMachine { name: name(3), failure: None });
    assert_refused(&mut cluster, join(3, 3), "being deleted");
    assert_refused(
        &mut cluster,
        PutPool(PoolSettings { provider: None, ..pool("a", 1) }.into()),
        "has machines",
    );
    assert_eq!(kinds(&cluster), [WorkerKind::Elastic]);
}

fn upload(cluster: &mut Cluster, id: JobId) {
    let job = cluster.state.jobs.get(&id).expect("it is there");
    cluster.done(PutArtifact {
        attempt: job.attempt_id(id),
        fence: job.fence,
        node: job.node,
        name: "dist".into(),
        upload: 1,
        pack: Box::new(Pack { manifest: BLOB, data: BLOB, files: 1, bytes: 10 }),
        overwrite: false,
        retention_days: None,
        quota: None,
    });
}

/// The worker 2 has a job, and the worker 3 has none.
fn with_busy_worker() -> Cluster {
    let mut cluster = Cluster::with_pools([pool("a", 1)]);
    cluster.add_machines("a", &[2, 3]);
    cluster.boot(2);
    cluster.push(vec![run(1, vec![job_for("cloud")])]);
    cluster.place_all();
    cluster.boot(3);
    cluster
}

#[test]
fn worker_keeps_no_copy() {
    let mut cluster = with_busy_worker();
    upload(&mut cluster, job(1, 0));
    assert_eq!(ReplicaPolicy::new(&cluster.state, 3).candidates(&BLOB.digest, &[]), [NODE]);
    cluster.done(AddCopies {
        copies: (1..=3).map(|node| (BLOB.digest, CopyLocation::Node(NodeId(node)))).collect(),
    });
    assert_eq!(cluster.state.copy_locations(&BLOB.digest), [CopyLocation::Node(NODE)]);
}

#[test]
fn worker_follows_no_log() {
    let mut cluster = with_busy_worker();
    (4..=5).for_each(|peer| cluster.register(node_facts(peer)));
    cluster.done(LinkWorker { worker: NodeId(2), peer: NodeId(5), claim: None.into() });
    assert_refused(
        &mut cluster,
        LinkWorker { worker: NodeId(2), peer: NodeId(3), claim: None.into() },
        "a worker",
    );
    for (lost, follower) in [(1, Some(5)), (5, Some(4)), (4, None)] {
        cluster.done(LoseNode { node: NodeId(lost), boot: BootId(1) });
        assert_eq!(*cluster.state.open_logs.first().unwrap().1, follower.map(NodeId));
    }
}

#[test]
fn recovery_removes_workers_and_machines_and_keeps_pools() {
    let mut cluster = with_busy_worker();
    cluster.add_machines("a", &[4, 5]);
    cluster.done(join(4, 4));
    cluster.index += 1;
    state_machine::recover(&mut cluster.state, cluster.index, Timestamp(START), ClusterId(2), NODE, &[]);
    let state = &cluster.state;
    assert_eq!(check_state(state), Ok(()));
    assert_eq!([state.workers.len(), state.machines.len(), state.pools.len()], [0, 0, 1]);
    assert!((2..=4).all(|node| state.was_worker(NodeId(node))));
    assert_eq!(cluster.states(1), [JobState::Queued]);
    assert_refused(&mut cluster, join(5, 5), "join token");
}

#[test]
fn labels_of_an_empty_pool_are_not_missing() {
    let mut cluster = Cluster::with_pools([pool("a", 1)]);
    let mut policy = Policy::default();
    policy.missing_labels.fail = ["a", "b"].map(str::to_owned).into();
    cluster.done(PutPolicy { policy: policy.into() });
    cluster.push(vec![run(1, vec![job_for("a")]), run(2, vec![job_for("b")])]);
    assert_eq!(cluster.why(job(1, 0)), Some(WaitReason::NoWorker { pool: "a".to_owned(), obstacle: None }));
    assert_eq!(cluster.outcome(2), Some(Outcome::Failed));
    let later = Timestamp(START + MISSING_LABELS_MILLIS);
    assert_eq!(cluster.state.expired_jobs(later), []);
    cluster.done(RemovePool { name: "a".to_owned(), is_forced: false });
    assert_eq!(cluster.state.expired_jobs(later), [job(1, 0)]);
}

/// Has the run 1, which is from a fork and needs no approval.
fn with_fork(pools: Option<PoolSettings>, jobs: Vec<NewJob>) -> Cluster {
    let mut cluster = Cluster::with_pools(pools);
    cluster.state.repos.update(&REPO, |repo| repo.approve_forks = false);
    cluster.event(Event { from_fork: true, ..Event::new(EventKind::PullRequest) }, vec![run(1, jobs)], None);
    cluster
}

fn pool_for_forks() -> PoolSettings {
    PoolSettings { labels: Labels::from_iter(["linux", FORKS_LABEL]), ..pool("forks", 9) }
}

/// The peer must not get these jobs, and a new worker of the pool must.
#[track_caller]
fn assert_confined(cluster: &mut Cluster, jobs: &[JobId]) {
    assert!(!jobs.iter().any(|job| cluster.try_place(*job)));
    cluster.add_machines("forks", &[2]);
    cluster.boot(2);
    cluster.place_all();
    assert_eq!(Vec::from_iter(cluster.state.held_jobs(NodeId(2)).map(|(id, _)| id)), jobs);
}

#[test]
fn jobs_of_forks_run_only_in_their_pools() {
    let deferred = |key| NewJob { form: JobForm::Undecided, ..NewJob::named(key) };
    let mut cluster =
        with_fork(Some(pool_for_forks()), vec![job_for("linux"), deferred("one"), deferred("matrix")]);
    let group =
        NewJob { form: JobForm::Group { fail_fast: false, max_parallel: 0 }, ..NewJob::named("matrix") };
    for (index, jobs) in [(1, vec![NewJob::named("one")]), (2, vec![group, NewJob::named("member")])] {
        let decision = JobDecision::Become { jobs, specs: run(1, Vec::new()).specs };
        cluster.done(DecideJob { job: job(1, index), decision });
    }
    cluster.push(vec![run(2, vec![job_for("linux")])]);
    cluster.place(job(2, 0));
    assert_confined(&mut cluster, &[job(1, 0), job(1, 1), job(1, 3)]);
}

#[test]
fn reruns_and_rebuilds_of_an_older_fork_are_confined() {
    let id = RunId(2);
    let key = String::new;
    let repeats: [Command; 3] = [
        Rerun { id, of: RunId(1), sender: "ada".to_owned(), key: key() }.into(),
        rerun(2, 1, RerunScope::Job(0)).into(),
        RebuildJob { id, job: job(1, 0), with_secrets: false, on_any_node: true, sender: None, key: key() }
            .into(),
    ];
    for repeat in repeats {
        let mut cluster = with_fork(None, vec![job_for("linux")]);
        cluster.done(AnnounceKeys { node: NODE, keys: [KeyId(Default::default())].into() });
        cluster.start(job(1, 0));
        upload(&mut cluster, job(1, 0));
        let mut end = Progress::finished(Outcome::Succeeded, "");
        if let Progress::Finished { details, .. } = &mut end {
            **details = Some(AttemptDetails::default().into());
        }
        cluster.report(job(1, 0), end);
        cluster.done(PutPool(pool_for_forks().into()));
        cluster.reply(repeat);
        assert_confined(&mut cluster, &[job(2, 0)]);
    }
}

#[test]
fn worker_that_somebody_has_removed_cannot_join_again_with_its_token() {
    let mut cluster = Cluster::new();
    cluster.done(state_machine::CreateToken {
        id: TokenId(1),
        name: "admin".to_owned(),
        hash: [1; 32],
        right: domain::Right::Admin,
        expires_at: None,
        grant: None.into(),
    });
    cluster.done(worker_token(9, "own", true));
    cluster.done(join(2, 9));
    let remove = state_machine::RemoveMember { node: NodeId(2), name: name(2) };
    assert_eq!(cluster.apply_by(1, remove.into()), domain::Reply::Done);
    assert_refused(&mut cluster, Join { name: name(2), ..join(3, 9) }, "somebody has removed");
    cluster.done(worker_token(10, "own", true));
    cluster.done(Join { name: name(2), ..join(3, 10) });
}
