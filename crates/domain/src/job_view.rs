//! The part of the state that a running job may read. It is the same on peers and workers.

use std::ops::Deref;
use std::sync::Arc;

use crate::{ClusterState, Release, Table, Timestamp};

/// Calls a macro with the tables of the [`JobView`], each as `name: Row(Key => Value),`.
///
/// No other table can reach a worker. Add one only at the end, because their order is their encoding on a worker's link.
/// Then choose its records in `crates/workers/src/view/select.rs`.
#[macro_export]
macro_rules! job_view_tables {
    ($call:ident) => {
        $call! {
            workers: Worker($crate::NodeId => $crate::Worker),
            nodes: Node($crate::NodeId => $crate::Node),
            peer_index: Peer($crate::NodeId => ()),
            traits: Traits($crate::NodeId => ::std::sync::Arc<$crate::NodeProperties>),
            contents: Contents($crate::NodeId => ::std::sync::Arc<$crate::NodeContents>),
            settings: Setting(::std::sync::Arc<str> => $crate::settings::Value),
            stored_policy: Policy(() => ::std::sync::Arc<$crate::Policy>),
            repos: Repo($crate::RepoId => $crate::Repo),
            triggers: Triggers($crate::RepoId => $crate::Triggers),
            workflow_policies: WorkflowPolicy(::std::sync::Arc<str> => ::std::sync::Arc<$crate::WorkflowPolicy>),
            variables: Variable(($crate::RepoId, ::std::sync::Arc<str>) => ::std::sync::Arc<str>),
            environment_variables: EnvironmentVariable(($crate::RepoId, ::std::sync::Arc<str>, ::std::sync::Arc<str>) => ::std::sync::Arc<str>),
            tool_generations: ToolGeneration(($crate::RepoId, $crate::NodeId) => u32),
            tokens: Token($crate::TokenId => $crate::Token),
            runs: Run($crate::RunId => $crate::Run),
            first_runs: FirstRun($crate::RunId => $crate::FirstRun),
            paused_runs: Pause($crate::RunId => $crate::Pause),
            fresh_runs: FreshRun($crate::RunId => ()),
            debug_runs: DebugRun($crate::RunId => u32),
            snapshot_builders: SnapshotBuilder($crate::RunId => $crate::JobId),
            rebuild_origins: RebuildOrigin($crate::RunId => $crate::AttemptId),
            rebuilds: Rebuild(($crate::AttemptId, $crate::RunId) => $crate::Rebuild),
            trial_packs: TrialPack($crate::DeliveryId => ::std::sync::Arc<[u8]>),
            jobs: Job($crate::JobId => $crate::Job),
            held: Held(($crate::NodeId, $crate::JobId) => ()),
            specs: Spec($crate::JobId => $crate::SpecBytes),
            contexts: Contexts($crate::JobId => ::std::sync::Arc<str>),
            outputs: Outputs($crate::JobId => $crate::Outputs),
            devices: Devices($crate::JobId => $crate::Devices),
            preempted: Preempted($crate::JobId => $crate::JobId),
            attempts: Attempt($crate::AttemptId => $crate::Attempt),
            paused_attempts: PausedAttempt($crate::AttemptId => $crate::Timestamp),
            kept_attempts: KeptAttempt($crate::AttemptId => $crate::KeptAttempt),
            shells: Shell(($crate::AttemptId, $crate::ShellId) => ::std::sync::Arc<$crate::Shell>),
            artifacts: Artifact($crate::ArtifactKey => $crate::ArtifactEntry),
            artifact_bytes: ArtifactBytes(::std::option::Option<$crate::RepoId> => u64),
            caches: Cache($crate::CacheId => $crate::CacheEntry),
            copies: Copies($crate::Digest => $crate::Copies),
            runner_images: RunnerImage($crate::ImageKey => $crate::RunnerImage),
            recorded_edition: RecordedEdition(() => $crate::Edition),
            prefix_variables: PrefixVariable((::std::sync::Arc<str>, ::std::sync::Arc<str>) => ::std::sync::Arc<str>),
            influences: Influences($crate::AttemptId => ::std::sync::Arc<[$crate::Influence]>),
            volume_generations: VolumeGeneration(($crate::RepoId, $crate::NodeId, $crate::VolumeScope) => u32),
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
