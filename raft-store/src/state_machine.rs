//! Connects openraft to the `ClusterState`: applies entries in batches, publishes the result, and writes
//! and installs snapshots.
//!
//! Cloning the state is O(1), so readers and the snapshot writer use clones while new entries are applied.
//!
//! Applying an entry yields a reply for its proposer, *effects*, which ask the leader to do something, and
//! *changes*, which tell watchers that a run, job or node has changed.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use cluster_state::ClusterState;
use common::tasks::{Task, TaskBoard};
use domain::{Change, LogIndex, Release, Reply};
use futures::{Stream, StreamExt};
use openraft::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::entry::EntryPayload;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{OptionalSend, RaftSnapshotBuilder, Snapshot};
use parking_lot::{Mutex, MutexGuard};
use state_machine::{Apply, Effect, Entry};
use tokio::sync::{broadcast, watch};

use crate::changes::ChangeRing;
use crate::checkpoints::{Checkpoints, StateHashes};
use crate::disk::{SharedDisk, blocking};
use crate::planted::{self, Bug};
use crate::snapshot::{Content, SnapshotFile};
use crate::snapshot_dir::SnapshotDir;
use crate::types::TypeConfig;

/// How long to wait before retrying a snapshot that failed on a full disk.
const DISK_FULL_RETRY_DELAY: Duration = Duration::from_secs(5);
/// How many effects are buffered for a slow receiver before it misses some. Missing an effect only delays
/// work, because effects are hints.
const EFFECTS_CAPACITY: usize = 4096;
/// After each batch, the change buffer shrinks to this capacity.
const MAX_RETAINED_CHANGES: usize = 4096;

pub(crate) type RaftHandle = openraft::Raft<TypeConfig, StateMachine>;

/// The state after one log entry.
#[derive(Debug, Clone, Default)]
pub struct AppliedState {
    /// The index of the last applied entry. 0 before the first one.
    pub index: LogIndex,
    /// An immutable copy of the state, shared by all readers.
    pub state: Arc<ClusterState>,
}

/// A read-only handle to the state machine's latest state, effects and changes. Cheap to clone.
#[derive(Debug, Clone)]
pub struct View {
    current: Arc<ArcSwap<AppliedState>>,
    index: watch::Sender<LogIndex>,
    effects: broadcast::Sender<(LogIndex, Effect)>,
    changes: Arc<Mutex<ChangeRing>>,
    checkpoints: Arc<Mutex<Checkpoints>>,
}

impl View {
    /// Creates a view of an empty state. Clients outside the cluster keep such a view permanently.
    pub(crate) fn empty() -> Self {
        Self {
            current: Arc::default(),
            index: watch::Sender::new(0),
            effects: broadcast::Sender::new(EFFECTS_CAPACITY),
            changes: Arc::default(),
            checkpoints: Arc::default(),
        }
    }

    /// Returns the last published state, without copying it.
    #[must_use]
    pub fn current(&self) -> Arc<AppliedState> {
        self.current.load_full()
    }

    /// Watches the index of the last applied entry.
    #[must_use]
    pub fn index(&self) -> watch::Receiver<LogIndex> {
        self.index.subscribe()
    }

    /// Subscribes to future effects, each paired with the index of the entry that caused it.
    #[must_use]
    pub fn effects(&self) -> broadcast::Receiver<(LogIndex, Effect)> {
        self.effects.subscribe()
    }

    /// Returns the hashes of the current state and of a few earlier states, by log index.
    #[must_use]
    pub fn hashes(&self) -> StateHashes {
        let current = self.current();
        let mut hashes = self.checkpoints().all();
        hashes.insert(current.index, current.state.hash());
        hashes
    }

    fn checkpoints(&self) -> MutexGuard<'_, Checkpoints> {
        self.checkpoints.lock()
    }

    pub(crate) fn changes(&self) -> MutexGuard<'_, ChangeRing> {
        self.changes.lock()
    }

    /// Publishes the state, then the changes, then the index. A reader that wakes on the index therefore sees
    /// the matching state and changes.
    fn publish(&self, applied: AppliedState, update_changes: impl FnOnce(&mut ChangeRing)) {
        let index = applied.index;
        self.current.store(Arc::new(applied));
        update_changes(&mut self.changes());
        self.index.send_replace(index);
    }
}

/// Owns the state that openraft applies entries to. Everything else reads it through a [`View`].
#[derive(Debug)]
pub struct StateMachine {
    snapshots: Arc<SnapshotDir>,
    last_applied: Option<LogIdOf<TypeConfig>>,
    membership: StoredMembershipOf<TypeConfig>,
    /// Boxed, because it is large, and the futures that open a store hold several state machines.
    state: Box<ClusterState>,
    view: View,
    /// The changes from the batch being applied. They are published when the batch ends.
    changes: Vec<Change>,
    tasks: TaskBoard,
}

impl StateMachine {
    /// Records the results of writing snapshots on `tasks`.
    pub(crate) fn report_to(&mut self, tasks: TaskBoard) {
        self.tasks = tasks;
    }

    /// Loads the current snapshot from `dir`, if there is one. Raft then replays the log on top. Blocking.
    pub fn open(disk: SharedDisk, dir: &Path) -> io::Result<Self> {
        let snapshots = Arc::new(SnapshotDir::open(disk, dir)?);
        let current = snapshots.current()?;
        let view = View::empty();
        let mut machine = Self {
            snapshots,
            last_applied: None,
            membership: StoredMembershipOf::<TypeConfig>::default(),
            state: Box::default(),
            view,
            changes: Vec::new(),
            tasks: TaskBoard::default(),
        };

        if let Some(mut current) = current {
            machine.restore(&*current.content()?);
            check_release(&machine.state)?;
        }
        Ok(machine)
    }

    #[must_use]
    pub fn view(&self) -> View {
        self.view.clone()
    }

    pub(crate) fn snapshots(&self) -> Arc<SnapshotDir> {
        Arc::clone(&self.snapshots)
    }

    /// Replaces the state with a snapshot's, and publishes it.
    fn restore(&mut self, content: &Content) {
        self.last_applied = content.meta.last_log_id;
        self.membership = content.meta.last_membership.clone();
        *self.state = content.state.clone();
        *self.view.checkpoints() = Checkpoints::default();

        if planted::is(Bug::ForgetKeys) {
            (self.state.keys, self.state.key_ages) = Default::default();
        }
        if planted::is(Bug::DoubleApply)
            && let Some(last) = &mut self.last_applied
        {
            last.index -= 1;
        }

        self.publish(|ring| *ring = ChangeRing::after_snapshot(self.index()));
    }

    /// Applies one command to the state, and returns its reply. Adds its effects to `effects`.
    fn apply_command(
        &mut self,
        index: LogIndex,
        entry: &Entry,
        effects: &mut Vec<(LogIndex, Effect)>,
    ) -> io::Result<Reply> {
        // Only a debug build keeps the earlier state, to check the invariants below.
        let before = cfg!(debug_assertions).then(|| self.state.clone());
        if planted::is(Bug::TrustClock) {
            self.state.now = domain::Timestamp(0);
        }

        let release_before = self.state.release;
        let (reply, new_effects) = self.state.apply_with_changes(index, entry, &mut self.changes);
        if self.state.release != release_before {
            check_release(&self.state)?;
        }
        debug_assert_eq!(
            before.map_or(Ok(()), |before| check_invariants(index, &before, &self.state)),
            Ok(())
        );

        effects.extend(new_effects.into_iter().map(|effect| (index, effect)));
        Ok(reply)
    }

    fn index(&self) -> LogIndex {
        self.last_applied.map_or(0, |id| id.index)
    }

    fn publish(&self, update_changes: impl FnOnce(&mut ChangeRing)) {
        let state = Arc::new(ClusterState::clone(&self.state));
        self.view.publish(AppliedState { index: self.index(), state }, update_changes);
    }
}

/// Fails if this build is older than the release that the members have agreed to use, because it would apply
/// entries differently from the other nodes.
fn check_release(state: &ClusterState) -> io::Result<()> {
    let agreed = state.release;
    let own = Release::current();
    if agreed <= own {
        return Ok(());
    }

    let why = format!(
        "this cluster uses release {agreed}, but this is release {own}; start release {agreed} or a later one"
    );
    Err(io::Error::other(why))
}

/// How many jobs a debug build checks for each entry, on average.
const CHECKED_JOBS_PER_ENTRY: u64 = 50;

/// Checks the invariants of docs/internals/invariants.md. Runs in every debug build, for example in
/// `tests/chaos`. A large state is checked as a whole only now and then, because replaying a log would
/// otherwise take quadratic time.
fn check_invariants(
    index: u64,
    before: &ClusterState,
    after: &ClusterState,
) -> Result<(), cluster_state::invariants::Violation> {
    cluster_state::invariants::check_step(before, after)?;

    let interval = after.jobs().len() as u64 / CHECKED_JOBS_PER_ENTRY + 1;
    if index.is_multiple_of(interval) {
        cluster_state::invariants::check_state(after)?;
    }
    Ok(())
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(
        &mut self,
    ) -> io::Result<(Option<LogIdOf<TypeConfig>>, StoredMembershipOf<TypeConfig>)> {
        Ok((self.last_applied, self.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let mut answers = Vec::new();
        let mut effects = Vec::new();

        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            let index = entry.log_id.index;
            let reply = match entry.payload {
                EntryPayload::Blank => Reply::Done,
                EntryPayload::Membership(membership) => {
                    self.membership = StoredMembershipOf::<TypeConfig>::new(Some(entry.log_id), membership);
                    Reply::Done
                }
                EntryPayload::Normal(proposal) => {
                    self.apply_command(index, proposal.entry(), &mut effects)?
                }
            };

            self.last_applied = Some(entry.log_id);
            if Checkpoints::is_due(index) {
                self.view.checkpoints().record(index, &self.state);
            }
            // Only the leader has responders, for the entries that it has proposed.
            answers.extend(responder.map(|responder| (responder, reply)));
        }

        // Publish before answering, so that a caller who has the answer also sees the change.
        self.publish(|ring| ring.extend(&self.changes));
        self.changes.clear();
        self.changes.shrink_to(MAX_RETAINED_CHANGES);

        for (responder, reply) in answers {
            responder.send(reply);
        }
        for effect in effects {
            // Sending fails if nobody is subscribed, which is normal on followers.
            let _ = self.view.effects.send(effect);
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder {
            snapshots: Arc::clone(&self.snapshots),
            tasks: self.tasks.clone(),
            meta: SnapshotMetaOf::<TypeConfig> {
                last_log_id: self.last_applied,
                last_membership: self.membership.clone(),
            },
            state: self.state.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<TypeConfig>,
        mut received: SnapshotFile,
    ) -> io::Result<()> {
        let snapshots = Arc::clone(&self.snapshots);
        let announced = meta.clone();
        let install = move || -> io::Result<_> {
            // Verify the checksums and the metadata before replacing the current snapshot.
            let content = received.content()?;
            if content.meta != announced {
                let found = &content.meta;
                let why = format!("received a snapshot of {found:?}, but {announced:?} was announced");
                return Err(io::Error::other(why));
            }

            // A later release writes a snapshot that this one can read, as long as it uses no later field.
            check_release(&content.state)?;

            snapshots.adopt(&received)?;
            Ok(content)
        };

        let disk = Arc::clone(self.snapshots.disk());
        let content = blocking(&*disk, install).await?;

        let old_state = self.state.clone();
        self.restore(&content);
        // Freeing a large state takes time. `old_state` has kept it alive, so that it is freed in the
        // background.
        disk.spawn_blocking(Box::new(move || drop((old_state, content))));
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<TypeConfig, SnapshotFile>>> {
        // Reopen the file each time, because a builder may have replaced it. Only the header is read here;
        // the receiving node verifies the rest.
        let Some(snapshot) = self.snapshots.current()? else { return Ok(None) };
        Ok(Some(Snapshot { meta: snapshot.meta()?, snapshot }))
    }
}

/// Writes one snapshot in the background, from the state as it was when the builder was created.
#[derive(Debug)]
pub struct SnapshotBuilder {
    tasks: TaskBoard,
    snapshots: Arc<SnapshotDir>,
    meta: SnapshotMetaOf<TypeConfig>,
    state: Box<ClusterState>,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<TypeConfig, SnapshotFile>> {
        loop {
            let snapshots = Arc::clone(&self.snapshots);
            let meta = self.meta.clone();
            let state = self.state.clone();
            let write = move || -> io::Result<_> {
                let file = snapshots.write(&meta, &state)?;
                Ok(Snapshot { meta: file.meta()?, snapshot: file })
            };

            // For the node's health: `watch` reports a write that hangs, and `record` one that fails.
            let written = self.tasks.watch(Task::Snapshots, blocking(&**self.snapshots.disk(), write)).await;
            self.tasks.record(Task::Snapshots, &written);
            match written {
                // Do not return this error: Raft would stop for good. The incomplete file is already removed,
                // and the log is not purged until a snapshot succeeds.
                Err(error) if crate::disk::is_out_of_space(&error) => {
                    tokio::time::sleep(DISK_FULL_RETRY_DELAY).await;
                }
                done => return done,
            }
        }
    }
}
