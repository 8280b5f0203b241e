//! The part of the state that a running job may read. It is the same on peers and workers.

use std::ops::Deref;
use std::sync::Arc;

use domain::{Release, Timestamp};

use crate::{ClusterState, Table};

/// Calls a macro with the tables of the [`JobView`], each as `name: Row(Key => Value),`.
///
/// No other table can reach a worker. Add one only at the end, because their order is their encoding on a worker's link.
/// Then choose its records in `workers/src/view/select.rs`.
#[macro_export]
macro_rules! job_view_tables {
    ($call:ident) => {
        $call! {
            workers: Worker(::domain::NodeId => ::domain::Worker),
            nodes: Node(::domain::NodeId => ::domain::Node),
            peer_index: Peer(::domain::NodeId => ()),
            traits: Traits(::domain::NodeId => ::std::sync::Arc<::domain::NodeProperties>),
            contents: Contents(::domain::NodeId => ::std::sync::Arc<::domain::NodeContents>),
            settings: Setting(::std::sync::Arc<str> => ::domain::settings::Value),
            stored_policy: Policy(() => ::std::sync::Arc<::domain::Policy>),
            repos: Repo(::domain::RepoId => ::domain::Repo),
            triggers: Triggers(::domain::RepoId => ::domain::Triggers),
            workflow_policies: WorkflowPolicy(::std::sync::Arc<str> => ::std::sync::Arc<::domain::WorkflowPolicy>),
            variables: Variable((::domain::RepoId, ::std::sync::Arc<str>) => ::std::sync::Arc<str>),
            environment_variables: EnvironmentVariable((::domain::RepoId, ::std::sync::Arc<str>, ::std::sync::Arc<str>) => ::std::sync::Arc<str>),
            tool_generations: ToolGeneration((::domain::RepoId, ::domain::NodeId) => u32),
            tokens: Token(::domain::TokenId => ::domain::Token),
            runs: Run(::domain::RunId => ::domain::Run),
            first_runs: FirstRun(::domain::RunId => ::domain::FirstRun),
            paused_runs: Pause(::domain::RunId => ::domain::Pause),
            fresh_runs: FreshRun(::domain::RunId => ()),
            debug_runs: DebugRun(::domain::RunId => u32),
            snapshot_builders: SnapshotBuilder(::domain::RunId => ::domain::JobId),
            rebuild_origins: RebuildOrigin(::domain::RunId => ::domain::AttemptId),
            rebuilds: Rebuild((::domain::AttemptId, ::domain::RunId) => ::domain::Rebuild),
            trial_packs: TrialPack(::domain::DeliveryId => ::std::sync::Arc<[u8]>),
            jobs: Job(::domain::JobId => ::domain::Job),
            held: Held((::domain::NodeId, ::domain::JobId) => ()),
            specs: Spec(::domain::JobId => ::domain::SpecBytes),
            contexts: Contexts(::domain::JobId => ::std::sync::Arc<str>),
            outputs: Outputs(::domain::JobId => ::domain::Outputs),
            devices: Devices(::domain::JobId => ::domain::Devices),
            preempted: Preempted(::domain::JobId => ::domain::JobId),
            attempts: Attempt(::domain::AttemptId => ::domain::Attempt),
            paused_attempts: PausedAttempt(::domain::AttemptId => ::domain::Timestamp),
            kept_attempts: KeptAttempt(::domain::AttemptId => ::domain::KeptAttempt),
            shells: Shell((::domain::AttemptId, ::domain::ShellId) => ::std::sync::Arc<::domain::Shell>),
            artifacts: Artifact(::domain::ArtifactKey => ::domain::ArtifactEntry),
            artifact_bytes: ArtifactBytes(::std::option::Option<::domain::RepoId> => u64),
            caches: Cache(::domain::CacheId => ::domain::CacheEntry),
            copies: Copies(::domain::Digest => ::domain::Copies),
            runner_images: RunnerImage(::domain::ImageKey => ::domain::RunnerImage),
            recorded_defaults: RecordedDefaults(() => ::domain::replay::Preset),
            prefix_variables: PrefixVariable((::std::sync::Arc<str>, ::std::sync::Arc<str>) => ::std::sync::Arc<str>),
            influences: Influences(::domain::AttemptId => ::std::sync::Arc<[::domain::Influence]>),
            volume_generations: VolumeGeneration((::domain::RepoId, ::domain::NodeId, ::domain::VolumeScope) => u32),
            recorded_kept_release: RecordedKeptRelease(() => ::domain::Release),
            run_orders: RunOrder(::domain::RunId => ::domain::RunOrder),
            network_lists: NetworkList(::domain::ListTarget => ::std::sync::Arc<::domain::StoredList>),
            kept_downloads: KeptDownload(::domain::DownloadKey => ::domain::KeptDownload),
            stored_config: StoredConfig(::std::sync::Arc<str> => ::domain::settings::StoredValue),
        }
    };
}

/// What a job sees of the state. On a worker, each table has only the records that its jobs need.
///
/// A query that is implemented on this type cannot read any other table. [`ClusterState`] dereferences to it, and so has
/// its queries too.
pub type JobView = dyn JobTables;

macro_rules! job_tables {
    ($($table:ident: $row:ident($key:ty => $value:ty),)*) => {
        /// The tables of a [`JobView`]. Each is the field of the same name in [`ClusterState`].
        pub trait JobTables: Send + Sync {
            fn now(&self) -> Timestamp;
            fn release(&self) -> Release;
            $(fn $table(&self) -> &Table<$key, $value>;)*
        }

        impl JobTables for ClusterState {
            fn now(&self) -> Timestamp {
                self.now
            }

            fn release(&self) -> Release {
                self.release
            }

            $(fn $table(&self) -> &Table<$key, $value> {
                &self.$table
            })*
        }

        // Rust does not dereference a pointer in order to coerce it to `&JobView`.
        impl<T: JobTables + ?Sized> JobTables for Arc<T> {
            fn now(&self) -> Timestamp {
                T::now(self)
            }

            fn release(&self) -> Release {
                T::release(self)
            }

            $(fn $table(&self) -> &Table<$key, $value> {
                T::$table(self)
            })*
        }
    };
}
job_view_tables!(job_tables);

impl Deref for ClusterState {
    type Target = JobView;

    fn deref(&self) -> &JobView {
        self
    }
}
