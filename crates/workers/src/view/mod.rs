//! The part of the state that a worker sees. Its runners read it like a peer's whole state. Pure.

mod select;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use domain::{
    ArtifactEntry, ArtifactKey, Attempt, AttemptId, CacheEntry, CacheId, ClusterState, Copies, DeliveryId,
    Devices, Digest, Edition, FirstRun, ImageKey, Job, JobId, KeptAttempt, Node, NodeContents, NodeId,
    NodeProperties, Outputs, Pause, Policy, Rebuild, Repo, RepoId, Run, RunId, RunnerImage, Shell, ShellId,
    SpecBytes, Timestamp, Token, TokenId, Triggers, Worker, WorkflowPolicy, settings,
};
use serde::{Deserialize, Serialize};

/// Runs whose artifacts an attempt has asked for.
pub type OtherRuns = BTreeSet<(AttemptId, RunId)>;

macro_rules! view {
    ($($table:ident: $row:ident($key:ty => $value:ty),)*) => {
        #[derive(Debug, Default)]
        pub struct View {
            $($table: BTreeMap<$key, $value>,)*
            /// The blobs that the worker may read.
            readable: BTreeSet<Digest>,
        }

        /// A new record, or None for one that has left the view.
        #[derive(Debug, Serialize, Deserialize)]
        pub enum Row {
            $($row($key, Option<$value>),)*
        }

        impl View {
            #[must_use]
            pub fn changes_since(&self, old: &Self) -> Vec<Row> {
                let mut rows = Vec::new();
                $(rows.extend(changes(&old.$table, &self.$table).map(|(key, value)| Row::$row(key, value)));)*
                rows
            }
        }

        impl Row {
            pub fn apply(self, state: &mut ClusterState) {
                match self {
                    $(Self::$row(key, Some(value)) => drop(state.$table.insert(key, value)),
                    Self::$row(key, None) => drop(state.$table.remove(&key)),)*
                }
            }
        }
    };
}

// No other table can reach a worker. Add one only at the end.
view! {
    workers: Worker(NodeId => Worker),
    nodes: Node(NodeId => Node),
    peer_index: Peer(NodeId => ()),
    traits: Traits(NodeId => Arc<NodeProperties>),
    contents: Contents(NodeId => Arc<NodeContents>),
    settings: Setting(Arc<str> => settings::Value),
    stored_policy: Policy(() => Arc<Policy>),
    repos: Repo(RepoId => Repo),
    triggers: Triggers(RepoId => Triggers),
    workflow_policies: WorkflowPolicy(Arc<str> => Arc<WorkflowPolicy>),
    variables: Variable((RepoId, Arc<str>) => Arc<str>),
    environment_variables: EnvironmentVariable((RepoId, Arc<str>, Arc<str>) => Arc<str>),
    tool_generations: ToolGeneration((RepoId, NodeId) => u32),
    tokens: Token(TokenId => Token),
    runs: Run(RunId => Run),
    first_runs: FirstRun(RunId => FirstRun),
    paused_runs: Pause(RunId => Pause),
    fresh_runs: FreshRun(RunId => ()),
    debug_runs: DebugRun(RunId => u32),
    snapshot_builders: SnapshotBuilder(RunId => JobId),
    rebuild_origins: RebuildOrigin(RunId => AttemptId),
    rebuilds: Rebuild((AttemptId, RunId) => Rebuild),
    trial_packs: TrialPack(DeliveryId => Arc<[u8]>),
    jobs: Job(JobId => Job),
    held: Held((NodeId, JobId) => ()),
    specs: Spec(JobId => SpecBytes),
    contexts: Contexts(JobId => Arc<str>),
    outputs: Outputs(JobId => Outputs),
    devices: Devices(JobId => Devices),
    preempted: Preempted(JobId => JobId),
    attempts: Attempt(AttemptId => Attempt),
    paused_attempts: PausedAttempt(AttemptId => Timestamp),
    kept_attempts: KeptAttempt(AttemptId => KeptAttempt),
    shells: Shell((AttemptId, ShellId) => Arc<Shell>),
    artifacts: Artifact(ArtifactKey => ArtifactEntry),
    artifact_bytes: ArtifactBytes(Option<RepoId> => u64),
    caches: Cache(CacheId => CacheEntry),
    copies: Copies(Digest => Copies),
    runner_images: RunnerImage(ImageKey => RunnerImage),
    recorded_edition: RecordedEdition(() => Edition),
}

impl View {
    #[must_use]
    pub fn may_read(&self, blob: &Digest) -> bool {
        self.readable.contains(blob)
    }
}

fn changes<'a, K: Ord + Clone, V: PartialEq + Clone>(
    old: &'a BTreeMap<K, V>,
    new: &'a BTreeMap<K, V>,
) -> impl Iterator<Item = (K, Option<V>)> {
    let gone = old.keys().filter(|key| !new.contains_key(key)).map(|key| (key.clone(), None));
    let changed = new.iter().filter(|(key, value)| old.get(key) != Some(value));
    gone.chain(changed.map(|(key, value)| (key.clone(), Some(value.clone()))))
}
