//! Tests the backup of a running store and its restore as a new cluster.

use std::fs::File;
use std::io::BufWriter;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use cluster_state::ClusterState;
use cluster_state::invariants::check_state;
use domain::{
    AttemptId, BootId, CacheEntry, Capacity, ClusterId, DeliveryId, Event, EventKind, Fence, ForgeAccess,
    JobId, JobState, NewJob, NewRun, NodeId, Outcome, Reply, RepoId, Resources, RunId, Sealed, SpecBytes,
    StatusApi, Timestamp, TokenId,
};
use raft_store::backup::{Backup, BackupError, CapturedState, RestoreSummary};
use raft_store::recovery::RecoverError;
use raft_store::{AppliedState, NodeAddress};
use state_machine::{Apply, AttemptReport, Command, Entry, NodeRegistration, Placement, Progress};

use super::nodes::{Nodes, Result};

const REPO: RepoId = RepoId(1);
const PUSHED: DeliveryId = DeliveryId(1);
const WAITS: DeliveryId = DeliveryId(2);
const LATER: Timestamp = Timestamp(5_000_000);

fn job(run: u64) -> JobId {
    JobId { run: RunId(u128::from(run) << 64), index: 0 }
}

fn register(node: NodeId) -> Command {
    Command::RegisterNode(NodeRegistration {
        node,
        name: "n0".parse().expect("a good name"),
        boot: BootId(1),
        cluster_addr: "h:1".to_owned(),
        http_addr: "h:2".to_owned(),
        labels: Default::default(),
        capacity: Capacity { resources: Resources { cpu_millis: 9000, memory_mib: 9000 }, slots: 99 },
        version: "0.1.0".to_owned(),
    })
}

fn sealed() -> Sealed {
    Sealed(Arc::from(&b"a sealed secret"[..]))
}

fn submit(run: u64) -> Command {
    let id = job(run).run;
    let specs = vec![SpecBytes(Arc::from([1_u8; 512]))];
    Command::from(state_machine::SubmitRun {
        key: format!("token:{run}"),
        digest: [run as u8; 32],
        sender: "somebody".to_owned(),
        run: NewRun::new(id, "a job that was done", vec![NewJob::named("build")], specs),
        max_open_jobs: u32::MAX,
    })
}

fn place(run: u64, node: NodeId) -> Command {
    Command::from(state_machine::Place { placements: vec![Placement { job: job(run), number: 1, node }] })
}

/// Writes a backup of a cluster with `runs` finished runs.
fn write_filled(runs: u64, file: &Path) -> Result {
    let node = NodeId(1);
    let mut state = ClusterState::default();
    let mut index = 0;
    let mut apply = |command| {
        index += 1;
        match state.apply(index, &Entry::new(Timestamp(1_000_000 + index), command)).0 {
            Reply::Refused(refusal) => Err(refusal),
            _ => Ok(Fence(index)),
        }
    };
    apply(Command::from(state_machine::InitCluster {
        cluster: ClusterId(1),
        token: TokenId(1),
        token_hash: [7; 32],
        old_defaults: None.into(),
    }))?;
    apply(register(node))?;
    for run in 1..=runs {
        apply(submit(run))?;
        let attempt = AttemptId { job: job(run), number: 1 };
        let fence = apply(place(run, node))?;
        let what = Progress::finished(Outcome::Succeeded, "");
        apply(Command::Report(AttemptReport { attempt, fence, node, what }))?;
    }
    let applied = Arc::new(AppliedState { index, state: Arc::new(state) });
    let taken = CapturedState::new(applied, Default::default(), Timestamp(1_000_000 + index));
    Ok(taken.write(BufWriter::new(File::create(file)?))?.end()?)
}

/// Starts only the first of two nodes, with `runs` finished runs.
async fn filled(runs: u64) -> Result<Nodes> {
    let mut nodes = Nodes::new(2, 1)?;
    let file = tempfile::NamedTempFile::new()?;
    write_filled(runs, file.path())?;
    Box::pin(restore(&mut nodes, 0, &Backup::open(file.path())?, &[0; 32])).await?;
    Ok(nodes)
}

fn take(nodes: &Nodes, file: &Path) -> Result<Arc<ClusterState>> {
    let store = nodes.store(0);
    let taken = CapturedState::from_store(store, LATER);
    taken.write(BufWriter::new(File::create(file)?))?.end()?;
    Ok(store.state())
}

/// Restores a backup on a node, which becomes the first one of a new cluster, and starts it.
async fn restore(nodes: &mut Nodes, n: usize, backup: &Backup, has: &[u8; 32]) -> Result<RestoreSummary> {
    let data_dir = nodes.data_dir(n);
    let node = Backup::claim(&data_dir)?;
    let me = NodeAddress { name: format!("n{n}"), cluster_addr: nodes.addr(n).to_owned() };
    let options = state_machine::RestoreOptions { at: LATER, on_disk: [*has].into(), ..Default::default() };
    let restored = backup.restore(&data_dir, node, me, &options).await?;
    nodes.start(n).await?;
    nodes.sees(n, "itself lead", |store| store.leadership().borrow().is_me).await?;
    Ok(restored)
}

/// The hash of `before` with the fields that a restore resets taken from `after`.
fn but_for_the_cluster(before: &ClusterState, after: &ClusterState) -> u64 {
    let nodes = after.nodes.clone();
    let removed = after.removed.clone();
    let cluster = after.cluster;
    let now = after.now;
    let outbox = after.outbox.clone();
    ClusterState {
        cluster,
        now,
        nodes,
        removed,
        outbox,
        restore: after.restore.clone(),
        possible_repeats: after.possible_repeats.clone(),
        unlisted_backups: after.unlisted_backups.clone(),
        replaced_blobs: after.replaced_blobs.clone(),
        ..before.clone()
    }
    .hash()
}

async fn comes_back_equal(runs: u64) -> Result {
    let mut nodes = filled(runs).await?;
    let file = nodes.data_dir(0).join("backup");
    let since = Instant::now();
    let before = take(&nodes, &file)?;
    let written = since.elapsed();
    let backup = Backup::open(&file)?;
    let read = since.elapsed() - written;
    let restored = restore(&mut nodes, 1, &backup, &[0; 32]).await?;
    let all = since.elapsed();
    let size = std::fs::metadata(&file)?.len();
    println!(
        "{runs} finished runs: {size} bytes, written in {written:?}, checked in {read:?}, all in {all:?}"
    );
    assert_eq!((backup.contents().size, backup.contents().about.runs), (size, runs));
    let after = nodes.store(1).state();
    assert_eq!((after.runs.len() as u64, after.cluster), (runs, Some(restored.cluster)));
    assert_eq!(after.hash(), but_for_the_cluster(&before, &after));
    nodes.stop_all().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn finished_runs_come_back_as_they_were() -> Result {
    Box::pin(comes_back_equal(100)).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a measurement, meaningful only in an optimised build"]
async fn a_hundred_thousand_finished_runs_come_back_as_they_were() -> Result {
    Box::pin(comes_back_equal(100_000)).await
}

fn cache(key: &str, node: NodeId, digest: [u8; 32]) -> Command {
    let entry = CacheEntry {
        scope: "refs/heads/main".to_owned(),
        key: key.to_owned(),
        version: [0; 32],
        size: 1,
        digest,
        node,
        created_at: Timestamp(0),
        used_at: Timestamp(0),
        trust: None.into(),
    };
    Command::from(state_machine::PutCache { repo: REPO, entry, max_bytes: 100 })
}

/// Commands in order, for the entries from `next` on. One push has become a finished run whose status is not
/// sent yet. Another push is being expanded. One job runs and one waits. There are two caches.
fn underway(node: NodeId, next: u64) -> Vec<Command> {
    let status = StatusApi { forge: "gitea".to_owned(), api_url: "http://x".to_owned(), token: sealed() };
    let accept = |id: DeliveryId, key: &str| {
        Command::from(state_machine::AcceptDelivery {
            id,
            repo: REPO,
            key: key.to_owned(),
            digest: [id.0 as u8; 32],
            event: Event::new(EventKind::Push),
            only_path: String::new(),
        })
    };
    let failed =
        NewRun { error: Some("ci.yml:1:1: no".to_owned()), ..NewRun::new(RunId(9), "ci", vec![], vec![]) };
    vec![
        Command::from(state_machine::PutRepo {
            access: ForgeAccess { status: Some(status), ..ForgeAccess::default() },
            approve_forks: true,
            ..state_machine::PutRepo::new(
                REPO,
                "o/r".parse().expect("a good name"),
                "https://example.com/o/r".to_owned(),
                sealed(),
            )
        }),
        accept(PUSHED, "gitea:1"),
        Command::from(state_machine::AssignExpansion { delivery: PUSHED, node }),
        Command::from(state_machine::ExpandDelivery {
            delivery: PUSHED,
            fence: Fence(next + 2),
            commit: "c".to_owned(),
            git_ref: "refs/heads/main".to_owned(),
            payload: String::new(),
            runs: vec![failed],
            triggers: None,
            finding: Default::default(),
            numbers_from: None,
            summary: None.into(),
            reason: String::new(),
            merge: None.into(),
            verified: None.into(),
        }),
        accept(WAITS, "gitea:2"),
        Command::from(state_machine::AssignExpansion { delivery: WAITS, node }),
        submit(1),
        place(1, node),
        submit(2),
        cache("kept", node, [3; 32]),
        cache("gone", node, [4; 32]),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_restarts_running_work_and_drops_old_statuses() -> Result {
    let mut nodes = filled(0).await?;
    let old = nodes.id(0)?;
    let store = nodes.store(0);
    store.propose(register(old)).await?.accepted()?;
    for command in underway(old, store.linearizable().await? + 1) {
        store.propose(command).await?.accepted()?;
    }
    let file = nodes.data_dir(0).join("backup");
    let before = take(&nodes, &file)?;
    assert_eq!((before.outbox.len(), before.held.len(), before.queue.len()), (1, 1, 1));
    let restored = restore(&mut nodes, 1, &Backup::open(&file)?, &[3; 32]).await?;
    assert_eq!((restored.interrupted, restored.dropped), (1, 1));
    let after = nodes.store(1).state();
    check_state(&after)?;
    assert!(after.outbox.is_empty() && after.held.is_empty());
    let states: Vec<_> = after.jobs.iter().map(|(_, job)| job.state).collect();
    assert_eq!(states, [JobState::Queued, JobState::Queued]);
    let delivery = after.deliveries.get(&WAITS).ok_or("no delivery")?;
    assert_eq!(delivery.state.as_str(), "pending");
    assert_eq!(after.keys.content_hash(), before.keys.content_hash());
    let caches: Vec<_> = after.caches.iter().map(|(_, cache)| (&*cache.key, cache.node)).collect();
    assert_eq!(caches, [("kept", nodes.id(1)?)]);
    // The old node is not a member, and cannot become one.
    assert!(after.removed.contains(&old) && !after.nodes.contains(&old));
    assert_eq!(nodes.store(1).status().voters, [nodes.id(1)?]);
    nodes.stop_all().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn cut_or_changed_backup_and_foreign_file_are_refused() -> Result {
    let mut nodes = filled(3).await?;
    let file = nodes.data_dir(0).join("backup");
    take(&nodes, &file)?;
    nodes.stop_all().await;
    let whole = std::fs::read(&file)?;
    let refused = |bytes: &[u8]| {
        std::fs::write(&file, bytes).expect("the file is written");
        Backup::open(&file).map(drop).expect_err("a backup that is not whole")
    };
    for cut in [12, 13, 100, whole.len() / 2, whole.len() - 1] {
        let error = refused(&whole[..cut]);
        assert!(error.to_string().contains("unexpected end of file"), "{cut}: {error}");
    }
    for at in (12..whole.len()).step_by(7) {
        let mut changed = whole.clone();
        changed[at] ^= 4;
        let error = refused(&changed);
        assert!(matches!(error, BackupError::Damaged { .. }), "byte {at}: {error}");
    }
    assert!(refused(&[&whole[..], b"x"].concat()).to_string().contains("data after its end"));
    for other in [&b""[..], b"TROUPES1 is another file", b"#!/bin/sh\necho something\n"] {
        assert!(matches!(refused(other), BackupError::NotABackup));
    }
    let mut later = whole.clone();
    later[8] = 2;
    assert!(matches!(refused(&later), BackupError::NewerFormat { found: 2, known: 1 }));
    std::fs::write(&file, &whole)?;
    assert_eq!(Backup::open(&file)?.contents().about.runs, 3);
    match Backup::claim(&nodes.data_dir(0)) {
        Err(RecoverError::NotEmpty { found: "node-id", .. }) => Ok(()),
        other => Err(format!("{other:?}").into()),
    }
}
