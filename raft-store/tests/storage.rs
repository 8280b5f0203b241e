//! Tests the log store and the state machine with openraft's own suite, then crashes, damage and restarts,
//! which the suite does not cover.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use cluster_state::ClusterState;
use domain::{ClusterId, Release, Timestamp, TokenId};
use openraft::alias::{EntryOf, LogIdOf, SnapshotMetaOf, VoteOf};
use openraft::entry::RaftEntry;
use openraft::errors::ErrorSource;
use openraft::storage::{IOFlushed, RaftLogStorage, RaftLogStorageExt, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::type_config::TypeConfigExt as _;
use openraft::{EntryPayload, LogId, RaftLogReader, RaftSnapshotBuilder, StorageError};
use raft_store::disk::{LocalDisk, SharedDisk};
use raft_store::internals::snapshots::SnapshotDir;
use raft_store::{LogSizes, LogStore, Proposal, StateMachine, TypeConfig};
use state_machine::{Command, Entry};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

fn open(dir: &Path) -> std::io::Result<LogStore> {
    LogStore::open(disk(), dir, LogSizes { segment: 64 << 10, cache: 1 << 20 })
}

struct Builder;

fn disk() -> SharedDisk {
    Arc::new(LocalDisk)
}

fn failed(error: &std::io::Error) -> StorageError<TypeConfig> {
    StorageError::read(openraft::impls::BoxedErrorSource::from_error(error))
}

impl StoreBuilder<TypeConfig, LogStore, StateMachine, tempfile::TempDir> for Builder {
    async fn build(
        &self,
    ) -> std::result::Result<(tempfile::TempDir, LogStore, StateMachine), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().map_err(|e| failed(&e))?;
        let log = open(&dir.path().join("log")).map_err(|e| failed(&e))?;
        let machine = StateMachine::open(disk(), &dir.path().join("state")).map_err(|e| failed(&e))?;
        Ok((dir, log, machine))
    }
}

#[tokio::test]
async fn openrafts_suite_passes() -> Result {
    Suite::test_all(Builder).await?;
    Ok(())
}

fn entry(index: u64) -> EntryOf<TypeConfig> {
    let command = match index {
        1 => Command::from(state_machine::InitCluster {
            cluster: ClusterId(1),
            token: TokenId(1),
            token_hash: [7; 32],
            old_defaults: None.into(),
        }),
        _ => Command::from(state_machine::CreateToken {
            id: TokenId(u128::from(index)),
            name: format!("token {index}"),
            hash: [index as u8; 32],
            right: domain::Right::Read,
            expires_at: None,
            grant: None.into(),
        }),
    };
    let proposal = Proposal::new(Entry::new(Timestamp(index), command));
    EntryOf::<TypeConfig>::new(LogId::new_term_index(1, index), EntryPayload::Normal(proposal))
}

pub(crate) fn entry_of_size(index: u64, bytes: usize) -> EntryOf<TypeConfig> {
    let command = state_machine::RemoveJobSchedule { name: "x".repeat(bytes).into() };
    let proposal = Proposal::new(Entry::new(Timestamp(index), Command::from(command)));
    EntryOf::<TypeConfig>::new(LogId::new_term_index(1, index), EntryPayload::Normal(proposal))
}

fn entries(range: std::ops::RangeInclusive<u64>) -> Vec<EntryOf<TypeConfig>> {
    range.map(entry).collect()
}

async fn apply(machine: &mut StateMachine, entries: Vec<EntryOf<TypeConfig>>) -> Result {
    let stream = futures::stream::iter(entries.into_iter().map(|entry| Ok((entry, None))));
    machine.apply(Box::pin(stream)).await?;
    Ok(())
}

/// Copies the files while the store is still open, as a crash would leave them.
fn copy_dir(from: &Path, to: &Path) -> Result {
    fs::create_dir_all(to)?;
    for file in fs::read_dir(from)? {
        let file = file?;
        if file.file_type()?.is_file() {
            fs::copy(file.path(), to.join(file.file_name()))?;
        }
    }
    Ok(())
}

fn newest_chunk(dir: &Path) -> Result<std::path::PathBuf> {
    let mut chunks: Vec<_> =
        fs::read_dir(dir)?.map(|file| file.map(|f| f.path())).collect::<std::io::Result<_>>()?;
    chunks.retain(|path| {
        path.extension().is_some_and(|e| e == "log") && fs::metadata(path).is_ok_and(|m| m.len() > 0)
    });
    chunks.sort();
    chunks.pop().ok_or_else(|| "no chunk".into())
}

#[tokio::test]
async fn what_was_acknowledged_is_there_after_a_crash() -> Result {
    let dir = tempfile::tempdir()?;
    let live = dir.path().join("live");
    let mut log = open(&live)?;
    let vote = VoteOf::<TypeConfig>::new(3, 42);
    log.save_vote(&vote).await?;
    log.blocking_append(entries(0..=9)).await?;
    let committed: LogIdOf<TypeConfig> = LogId::new_term_index(1, 7);
    log.save_committed(Some(committed)).await?;
    log.blocking_append(entries(10..=19)).await?;
    let crashed = dir.path().join("crashed");
    copy_dir(&live, &crashed)?;
    let mut again = open(&crashed)?;
    assert_eq!(again.read_vote().await?, Some(vote));
    assert_eq!(again.try_get_log_entries(0..).await?, entries(0..=19));
    assert_eq!(again.read_committed().await?, Some(committed));
    Ok(())
}

#[tokio::test]
async fn appends_that_share_a_sync_are_each_told_and_all_on_disk() -> Result {
    let dir = tempfile::tempdir()?;
    let live = dir.path().join("live");
    let mut last = 0;
    // Reopen the log immediately in every round: a closed log must not keep it open.
    for round in 0..8 {
        let mut log = open(&live)?;
        let mut told = Vec::new();
        for index in last..last + 50 {
            let (sender, synced) = TypeConfig::oneshot();
            log.append(entries(index..=index), IOFlushed::signal(sender)).await?;
            told.push(synced);
        }
        // A vote among the appends is durable, and so is everything appended before it.
        let vote = VoteOf::<TypeConfig>::new(round + 1, 42);
        log.save_vote(&vote).await?;
        let crashed = dir.path().join(format!("crashed-{round}"));
        copy_dir(&live, &crashed)?;
        let mut again = open(&crashed)?;
        assert_eq!(again.read_vote().await?, Some(vote));
        last += 50;
        assert_eq!(again.try_get_log_entries(0..).await?, entries(0..=last - 1));
        for synced in told {
            synced.await??;
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_torn_tail_is_cut_off_and_writing_goes_on() -> Result {
    let dir = tempfile::tempdir()?;
    let live = dir.path().join("live");
    let mut log = open(&live)?;
    log.blocking_append(entries(0..=9)).await?;
    let whole = fs::metadata(newest_chunk(&live)?)?.len();
    log.blocking_append(entries(10..=10)).await?;
    let end = fs::metadata(newest_chunk(&live)?)?.len();
    assert!(end > whole);
    for cut in [whole + 1, (whole + end) / 2, end - 1] {
        let torn = dir.path().join(format!("torn-{cut}"));
        copy_dir(&live, &torn)?;
        fs::OpenOptions::new().write(true).open(newest_chunk(&torn)?)?.set_len(cut)?;
        let mut again = open(&torn)?;
        assert_eq!(again.try_get_log_entries(0..).await?, entries(0..=9), "cut at {cut}");
        again.blocking_append(entries(10..=12)).await?;
        assert_eq!(again.try_get_log_entries(0..).await?, entries(0..=12), "cut at {cut}");
    }
    Ok(())
}

#[tokio::test]
async fn a_flipped_byte_before_the_tail_is_refused() -> Result {
    let dir = tempfile::tempdir()?;
    let live = dir.path().join("live");
    let mut log = open(&live)?;
    log.blocking_append(entries(0..=9)).await?;
    let flipped = dir.path().join("flipped");
    copy_dir(&live, &flipped)?;
    let chunk = newest_chunk(&flipped)?;
    let mut bytes = fs::read(&chunk)?;
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&chunk, bytes)?;

    let error = open(&flipped).err().ok_or("a damaged log was opened")?;
    assert_eq!(error.kind(), std::io::ErrorKind::InvalidData, "{error}");
    let message = error.to_string();
    assert!(message.contains("is damaged") && message.contains("the checksum does not match"), "{message}");
    Ok(())
}

#[tokio::test]
async fn truncated_and_purged_entries_stay_away_after_a_crash() -> Result {
    let dir = tempfile::tempdir()?;
    let live = dir.path().join("live");
    let mut log = open(&live)?;
    log.append(entries(0..=9), IOFlushed::noop()).await?;
    log.truncate_after(Some(LogId::new_term_index(1, 6))).await?;
    log.purge(LogId::new_term_index(1, 2)).await?;
    let crashed = dir.path().join("crashed");
    copy_dir(&live, &crashed)?;
    let mut again = open(&crashed)?;
    assert_eq!(again.try_get_log_entries(0..).await?, entries(3..=6));
    assert_eq!(again.get_log_state().await?.last_purged_log_id, Some(LogId::new_term_index(1, 2)));
    Ok(())
}

#[tokio::test]
async fn a_snapshot_brings_the_state_back_and_to_another_node() -> Result {
    let dir = tempfile::tempdir()?;
    let mut machine = StateMachine::open(disk(), &dir.path().join("a"))?;
    let view = machine.view();
    apply(&mut machine, entries(1..=20)).await?;
    assert_eq!((*view.index().borrow(), view.current().state.tokens.len()), (20, 20));
    let mut builder = machine.get_snapshot_builder().await;
    // Entries applied while the snapshot is written are not in it.
    apply(&mut machine, entries(21..=30)).await?;
    let snapshot = builder.build_snapshot().await?;
    assert_eq!(snapshot.meta.last_log_id, Some(LogId::new_term_index(1, 20)));

    let mut restarted = StateMachine::open(disk(), &dir.path().join("a"))?;
    assert_eq!(restarted.applied_state().await?.0, snapshot.meta.last_log_id);
    apply(&mut restarted, entries(21..=30)).await?;
    assert_eq!(restarted.view().current().state.hash(), view.current().state.hash());

    let mut other = StateMachine::open(disk(), &dir.path().join("b"))?;
    // A snapshot that differs from the announced one is refused and replaces nothing.
    let announced = SnapshotMetaOf::<TypeConfig> {
        last_log_id: Some(LogId::new_term_index(1, 19)),
        ..snapshot.meta.clone()
    };
    let installed = other.install_snapshot(&announced, snapshot.snapshot.clone()).await;
    let error = installed.err().ok_or("another snapshot than the announced one was installed")?;
    assert!(error.to_string().ends_with("was announced"), "{error}");
    assert!(other.get_current_snapshot().await?.is_none());
    assert_eq!(other.view().current().index, 0);
    other.install_snapshot(&snapshot.meta, snapshot.snapshot).await?;
    apply(&mut other, entries(21..=30)).await?;
    assert_eq!(other.view().current().state.hash(), view.current().state.hash());
    Ok(())
}

#[tokio::test]
async fn snapshot_of_a_later_release_is_not_installed() -> Result {
    let dir = tempfile::tempdir()?;
    let own = Release::current();
    let later = Release { minor: own.minor + 1, ..own };
    let meta =
        SnapshotMetaOf::<TypeConfig> { last_log_id: Some(LogId::new_term_index(1, 9)), ..Default::default() };
    let state = ClusterState { release: later, ..ClusterState::default() };
    let received = SnapshotDir::open(disk(), &dir.path().join("leader"))?.write(&meta, &state)?;

    let mut machine = StateMachine::open(disk(), &dir.path().join("follower"))?;
    let error = machine.install_snapshot(&meta, received).await.err().ok_or("it was installed")?;
    assert!(error.to_string().starts_with(&format!("this cluster uses release {later}")), "{error}");
    assert!(machine.get_current_snapshot().await?.is_none());
    assert_eq!(machine.view().current().index, 0);
    Ok(())
}

#[tokio::test]
async fn no_byte_of_a_snapshot_can_change_unnoticed() -> Result {
    let dir = tempfile::tempdir()?;
    let mut machine = StateMachine::open(disk(), dir.path())?;
    apply(&mut machine, entries(1..=5)).await?;
    let snapshot = machine.get_snapshot_builder().await.build_snapshot().await?;
    let good = fs::read(&snapshot.snapshot.path)?;
    for at in 0..good.len() {
        let mut bad = good.clone();
        bad[at] ^= 0x10;
        fs::write(&snapshot.snapshot.path, bad)?;
        let error =
            StateMachine::open(disk(), dir.path()).err().ok_or(format!("byte {at} flipped unnoticed"))?;
        assert!(error.to_string().contains("is damaged"), "{error}");
    }
    for cut in (0..good.len()).step_by(7) {
        fs::write(&snapshot.snapshot.path, &good[..cut])?;
        let error = StateMachine::open(disk(), dir.path()).err().ok_or(format!("cut at {cut} unnoticed"))?;
        assert!(error.to_string().contains("is damaged: unexpected end of file"), "cut at {cut}: {error}");
    }
    fs::write(&snapshot.snapshot.path, [&good[..], b"x"].concat())?;
    let error = StateMachine::open(disk(), dir.path()).err().ok_or("a byte behind the end unnoticed")?;
    assert!(error.to_string().contains("is damaged: there is data after its end"), "{error}");
    fs::write(&snapshot.snapshot.path, good)?;
    StateMachine::open(disk(), dir.path())?;
    Ok(())
}

/// A snapshot must have a record for each kind of data in the state. This covers the kinds for which
/// comparing hashes alone is not enough, because an empty table does not change the hash.
#[tokio::test]
async fn settings_waits_and_reviews_are_in_a_snapshot() -> Result {
    use domain::{JobId, NewJob, NewRun, RepoId, Retry, RunId, SpecBytes};
    let dir = tempfile::tempdir()?;
    let mut machine = StateMachine::open(disk(), &dir.path().join("a"))?;
    let repo = RepoId(1);
    let node = domain::NodeId(1);
    let text = |text: &str| text.to_owned();
    let delivery = domain::DeliveryId(5);
    let retry = Retry { failed: true, backoff_seconds: 60, ..Retry::only_on_loss(2) };
    let jobs = vec![
        NewJob { retry, ..NewJob::named("flaky") },
        NewJob { environment: Some(text("live")), ..NewJob::named("deploy") },
    ];
    let run = NewRun::new(RunId(7), "ci", jobs, vec![SpecBytes(Arc::from([1u8]))]);
    let job = JobId { run: RunId(7), index: 0 };
    let commands = vec![
        Command::RegisterNode(state_machine::NodeRegistration {
            node,
            name: "n1".parse()?,
            boot: domain::BootId(1),
            cluster_addr: text("h:1"),
            http_addr: text("h:2"),
            labels: Default::default(),
            capacity: domain::Capacity {
                resources: domain::Resources { cpu_millis: 9000, memory_mib: 9000 },
                slots: 9,
            },
            version: text("0.1.0"),
        }),
        Command::from(state_machine::PutRepo {
            approve_forks: true,
            ..state_machine::PutRepo::new(
                repo,
                "o/r".parse()?,
                text("https://example.com/o/r"),
                domain::Sealed(Arc::from(&b"sealed"[..])),
            )
        }),
        Command::from(state_machine::PutVariable { repo, name: text("TEAM"), value: text("blue") }),
        Command::from(state_machine::PutEnvironment {
            repo,
            name: text("Live"),
            approval: true,
            prevent_self_review: None.into(),
            refs: None.into(),
            wait_seconds: None.into(),
            reviewers: None.into(),
        }),
        Command::from(state_machine::AcceptDelivery {
            id: delivery,
            repo,
            key: text("k"),
            digest: [1; 32],
            event: domain::Event::new(domain::EventKind::Push),
            only_path: String::new(),
        }),
        Command::from(state_machine::AssignExpansion { delivery, node }),
        Command::from(state_machine::ExpandDelivery {
            delivery,
            fence: domain::Fence(6),
            commit: text("c"),
            git_ref: text("refs/heads/main"),
            payload: String::new(),
            runs: vec![run],
            triggers: None,
            finding: Default::default(),
            numbers_from: None,
            summary: None.into(),
            reason: String::new(),
            merge: None.into(),
            verified: None.into(),
        }),
        Command::from(state_machine::Place {
            placements: vec![state_machine::Placement { job, number: 1, node }],
        }),
        Command::Report(state_machine::AttemptReport {
            attempt: domain::AttemptId { job, number: 1 },
            fence: domain::Fence(8),
            node,
            what: state_machine::Progress::finished(domain::Outcome::Failed, ""),
        }),
    ];
    let entries = commands.into_iter().zip(1_u64..).map(|(command, index)| {
        let proposal = Proposal::new(Entry::new(Timestamp(index), command));
        EntryOf::<TypeConfig>::new(LogId::new_term_index(1, index), EntryPayload::Normal(proposal))
    });
    apply(&mut machine, entries.collect()).await?;
    let before = machine.view().current().state.clone();
    assert_eq!((before.reviews.len(), before.backoffs.len()), (1, 1), "both jobs are held");
    machine.get_snapshot_builder().await.build_snapshot().await?;
    let after = StateMachine::open(disk(), &dir.path().join("a"))?.view().current().state.clone();
    let of = |state: &cluster_state::ClusterState| {
        let variables: Vec<_> = state
            .variables_in(&cluster_state::ValueScope::Repo(repo))
            .into_iter()
            .map(|(name, value)| format!("{name}={value}"))
            .collect();
        let environments: Vec<_> = state.environments_of(repo).cloned().collect();
        let reviews: Vec<_> = state.reviews.iter().map(|(id, review)| (*id, review.clone())).collect();
        let backoffs: Vec<_> = state.backoffs.iter().map(|(id, until)| (*id, *until)).collect();
        (variables, environments, reviews, backoffs)
    };
    assert_eq!(of(&after), of(&before));
    assert_eq!(after.tally.count(&domain::Scope::Repo(Some(repo))).open, 2, "counters are derived again");
    assert_eq!(after.hash(), before.hash());
    Ok(())
}
