//! The replicated state, on which all nodes agree. Only `apply` changes it.

use std::hash::{Hash, Hasher};

use domain::{ClusterId, NodeId, Release, Timestamp};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use siphasher::sip::SipHasher13;

use crate::{RunIndex, Table, Tally, TokenIndex};

/// Calls a macro with all tables of the state, each as `/// documentation`, `name: Record(Key => Value) of Owner,`.
///
/// Add new tables only at the end. Their order determines the encoding of snapshots and the hash of the
/// state. `Record` is the name of the table's records in snapshots.
///
/// `Owner` is `Node`, `Repo`, `Delivery` or `Run`. The table's keys must then begin with that owner's id, and its
/// records are removed with their owner. A table `of Cluster` has no such owner, and needs code that removes its records.
///
/// Add `naming repos` after the owner if the values contain names of repositories. They then follow a rename.
#[macro_export]
macro_rules! tables {
    ($call:ident) => {
        $call! {
            /// Nodes that have registered and were not removed.
            nodes: Node(::domain::NodeId => ::domain::Node) of Node,
            repos: Repo(::domain::RepoId => ::domain::Repo) of Repo naming repos,
            /// Repositories by name.
            repo_names: RepoName(::domain::RepoName => ::domain::RepoId) of Cluster,
            tokens: Token(::domain::TokenId => ::domain::Token) of Cluster naming repos,
            deliveries: Delivery(::domain::DeliveryId => ::domain::Delivery) of Delivery,
            /// Deliveries that are not expanded, in order of acceptance.
            pending_deliveries: PendingDelivery(::domain::DeliveryId => ()) of Delivery,
            runs: Run(::domain::RunId => ::domain::Run) of Run,
            /// Jobs, without their specifications.
            jobs: Job(::domain::JobId => ::domain::Job) of Run,
            /// Encoded specifications of the jobs.
            specs: Spec(::domain::JobId => ::domain::SpecBytes) of Run,
            attempts: Attempt(::domain::AttemptId => ::domain::Attempt) of Run,
            /// Jobs in state `Queued`. For the order in which they start, use `ClusterState::turns`.
            queue: Queued(::domain::QueueKey => ()) of Cluster,
            /// Jobs in state `Placed` or `Running`, by node.
            held: Held((::domain::NodeId, ::domain::JobId) => ()) of Node,
            /// Delivery and idempotency keys. Forgotten after [`domain::limits::KEY_WINDOW_MILLIS`].
            keys: Key(::std::sync::Arc<str> => ::domain::KeyRecord) of Cluster,
            /// The entries of `keys`, ordered by age so that they can be expired.
            key_ages: KeyAge((::domain::Timestamp, ::std::sync::Arc<str>) => ()) of Cluster,
            /// Commit statuses waiting to be sent. Only the latest status of each run is kept.
            outbox: Notice(::domain::RunId => ::domain::PendingStatus) of Run,
            /// Tokens with which nodes may join. Remembered for a day after they expire.
            join_tokens: JoinToken(::domain::TokenId => ::domain::JoinToken) of Cluster,
            /// Peers that joined with a token and were not removed.
            admitted: Admission(::domain::NodeId => ::domain::Admission) of Node,
            /// Nodes that were removed for good.
            removed: Removed(::domain::NodeId => ::domain::RemovedNode) of Cluster,
            /// Runs that someone paused.
            paused_runs: Pause(::domain::RunId => ::domain::Pause) of Run,
            /// Paused attempts, each with the time it was paused according to its node's clock.
            paused_attempts: Standstill(::domain::AttemptId => ::domain::Timestamp) of Run,
            /// Each job's `matrix`, `strategy` and `inputs` contexts as JSON. Jobs that share a specification
            /// differ only in these.
            contexts: Contexts(::domain::JobId => ::std::sync::Arc<str>) of Run,
            /// Outputs of finished jobs.
            outputs: Output(::domain::JobId => ::domain::Outputs) of Run,
            /// Why jobs were skipped or cancelled, or failed without an attempt.
            reasons: Reason(::domain::JobId => ::std::sync::Arc<str>) of Run,
            /// Jobs in state `Deciding`.
            undecided: Undecided(::domain::JobId => ()) of Run,
            /// Original specifications and contexts of jobs that were undecided. A rerun decides these jobs
            /// again.
            once_undecided: OnceUndecided(::domain::JobId => (::domain::SpecBytes, ::std::sync::Arc<str>)) of Run,
            /// Runs that wait for an approval.
            unapproved: Unapproved(::domain::RunId => ()) of Run,
            /// Who approved each run. Kept until the run is removed.
            approved: Approved(::domain::RunId => ::std::sync::Arc<str>) of Run,
            /// Concurrency groups. One run or job of each group runs at a time. Like the runs, they outlive their repository.
            groups: Group(::domain::GroupId => ::domain::ConcurrencyGroup) of Cluster,
            /// The triggers found in the workflows on each repository's default branch.
            triggers: Trigger(::domain::RepoId => ::domain::Triggers) of Repo,
            /// Secrets of repositories, by name.
            secrets: Secret((::domain::RepoId, ::std::sync::Arc<str>) => ::domain::Sealed) of Repo,
            caches: Cache(::domain::CacheId => ::domain::CacheEntry) of Repo,
            /// Variables of repositories, by name.
            variables: Variable((::domain::RepoId, ::std::sync::Arc<str>) => ::std::sync::Arc<str>) of Repo,
            /// Environments of repositories, by name in lower case.
            environments: Environment((::domain::RepoId, ::std::sync::Arc<str>) => ::domain::Environment) of Repo,
            /// Reviews of jobs whose environment requires approval. Kept until the run is removed. A job with
            /// an open review is in state `Held`.
            reviews: Review(::domain::JobId => ::domain::Review) of Run,
            /// The time until which each job is held by a retry backoff or by its environment's wait timer.
            backoffs: Backoff(::domain::JobId => ::domain::Timestamp) of Run,
            /// The ids of the encryption keys that each node has announced. A node encrypts with its first
            /// key.
            secret_keys: SecretKeys(::domain::NodeId => ::std::sync::Arc<[::domain::KeyId]>) of Node,
            /// The last run number of each workflow, by path. The entry with the empty path is the starting
            /// value for workflows that have no entry yet.
            workflow_runs: WorkflowRuns((::domain::RepoId, ::std::sync::Arc<str>) => u64) of Repo,
            /// Secrets of environments, by the environment's name in lower case and the secret's name.
            environment_secrets: EnvironmentSecret((::domain::RepoId, ::std::sync::Arc<str>, ::std::sync::Arc<str>) => ::domain::Sealed) of Repo,
            /// The API token that requested each run, for runs that a person started.
            askers: RunAsker(::domain::RunId => ::domain::TokenId) of Run,
            /// Each run's non-fatal warnings.
            warnings: RunWarnings(::domain::RunId => ::std::sync::Arc<[::std::sync::Arc<str>]>) of Run,
            /// The actions of other repositories that a run uses.
            actions: RunActions(::domain::RunId => ::std::sync::Arc<[::domain::PinnedAction]>) of Run,
            /// The blobs that are in use, and where their copies are.
            copies: BlobCopies(::domain::Digest => ::domain::Copies) of Cluster,
            /// Logs that the attempt's own node has not sealed yet. The value is the node that keeps a live
            /// copy.
            open_logs: OpenLog(::domain::AttemptId => ::std::option::Option<::domain::NodeId>) of Run,
            /// Sealed logs. A log that is also in `open_logs` was sealed from a copy, and may lack its last
            /// lines.
            logs: Log(::domain::AttemptId => ::domain::SealedLog) of Run,
            /// Uploaded artifacts. Step summaries and artifacts from release 0.1 are in the attempt's record
            /// instead.
            artifacts: Upload(::domain::ArtifactKey => ::domain::ArtifactEntry) of Run,
            /// The total stored size of each repository's artifacts. The key None stands for all ad hoc jobs.
            artifact_bytes: ArtifactBytes(::std::option::Option<::domain::RepoId> => u64) of Cluster,
            /// Placed or running jobs that have freed their slot and only wait for their output to be
            /// replicated.
            copying: Copying(::domain::JobId => ()) of Run,
            /// Browsers that are signed in, and sign-in links, by the hash of the cookie or code.
            sessions: Session(::domain::Digest => ::domain::Session) of Cluster,
            /// Maps each job that a partial rerun reused to the original job. Retention may have removed the
            /// original.
            reused: Reused(::domain::JobId => ::domain::JobId) of Run,
            /// Maps each rerun to the original run, whose id and number its jobs see.
            first_runs: FirstRun(::domain::RunId => ::domain::FirstRun) of Run,
            /// For each artifact id, the number of additional runs that share the artifact. Its size counts
            /// only once.
            artifact_shares: ArtifactShares(::domain::LogIndex => u32) of Cluster,
            /// Notification rules, by name.
            rules: Rule(::std::sync::Arc<str> => ::domain::RuleRecord) of Cluster naming repos,
            /// Notifications waiting to be sent.
            notifications: Notification(::domain::NotificationId => ::std::sync::Arc<::domain::Notification>) of Cluster,
            /// The last result of each workflow on each ref. Used to detect recoveries.
            latest_results: LatestResult(::domain::RunSeries => ::domain::LatestResult) of Repo,
            /// The queue's policy, once someone has set one.
            stored_policy: Policy(() => ::std::sync::Arc<::domain::Policy>) of Cluster naming repos,
            /// Each fair share's recent average usage.
            accounts: Account(::domain::Scope => ::domain::ShareHistory) of Cluster,
            /// The times of recent rate-limited events, by meter and sequence number.
            metered: Metered((::domain::Meter, u64) => ::domain::Timestamp) of Cluster,
            /// Pools, attributes, taints, disks and devices of nodes.
            traits: Traits(::domain::NodeId => ::std::sync::Arc<::domain::NodeProperties>) of Node,
            /// The images and repositories that each node has on its disk.
            contents: Contents(::domain::NodeId => ::std::sync::Arc<::domain::NodeContents>) of Node,
            /// The devices of placed and running jobs.
            devices: Devices(::domain::JobId => ::domain::Devices) of Run,
            /// Maps a queued job to the node on which capacity is reserved for it.
            reservations: Reservation(::domain::JobId => ::domain::NodeId) of Run,
            /// Maps each job that is being preempted to the job that needs its capacity.
            preempted: Preempted(::domain::JobId => ::domain::JobId) of Run,
            /// The values that each node has configured for the cluster-wide settings.
            announced_settings: AnnouncedSettings(::domain::NodeId => ::std::sync::Arc<::domain::settings::Values>) of Node,
            /// For each cluster-wide setting, the last value on which all voters agreed.
            settings: Setting(::std::sync::Arc<str> => ::domain::settings::Value) of Cluster,
            /// Repositories whose forge refused their last commit status.
            refused_statuses: RefusedStatus(::domain::RepoId => ::domain::RefusedStatus) of Repo,
            /// When a node last delivered a complete backup.
            last_backup: LastBackup(() => ::domain::Timestamp) of Cluster,
            /// Jobs whose commit status must be sent, each with the index of the entry that changed it.
            job_outbox: JobNotice(::domain::JobId => ::domain::Fence) of Run,
            /// Variables of environments, by the environment's name in lower case and the variable's name.
            environment_variables: EnvironmentVariable((::domain::RepoId, ::std::sync::Arc<str>, ::std::sync::Arc<str>) => ::std::sync::Arc<str>) of Repo,
            /// Unfinished jobs whose wait timer has started.
            wait_timers: WaitTimer(::domain::JobId => ()) of Run,
            /// Restrictions on which runs get a secret. The key holds the environment's name in lower case
            /// (empty for a repository secret) and the secret's name.
            secret_limits: SecretLimits((::domain::RepoId, ::std::sync::Arc<str>, ::std::sync::Arc<str>) => ::domain::SecretLimits) of Repo,
            /// Forges and identity providers, by name.
            connections: Connection(::std::sync::Arc<str> => ::domain::Connection) of Cluster,
            people: Person(::domain::PersonId => ::domain::Person) of Cluster,
            /// The roles that administrators have given, each with the repositories that it is for.
            roles: Role((::domain::Principal, ::domain::Role) => ::std::sync::Arc<::domain::Grant>) of Cluster naming repos,
            /// The repositories that were enabled through a connection.
            repo_links: RepoLink(::domain::RepoId => ::domain::RepoLink) of Repo,
            /// The same repositories by connection and the forge's id. None for one that somebody has disabled, so
            /// that no rule enables it again.
            linked_repos: LinkedRepo((::std::sync::Arc<str>, u64) => ::std::option::Option<::domain::RepoId>) of Cluster,
            /// Repositories whose runs anyone may read.
            public_repos: PublicRepo(::domain::RepoId => ()) of Repo,
            contacts: Contact((::domain::RepoId, ::domain::ContactKind) => ::domain::Contact) of Repo,
            /// Runs whose commit status is sent again once the repository's token works.
            unsent_statuses: UnsentStatus((::domain::RepoId, ::domain::RunId) => ()) of Repo,
            /// Secrets by name prefix, without its `*`, and by name.
            prefix_secrets: PrefixSecret((::std::sync::Arc<str>, ::std::sync::Arc<str>) => ::domain::PrefixSecret) of Cluster,
            /// Variables by name prefix, without its `*`, and by name.
            prefix_variables: PrefixVariable((::std::sync::Arc<str>, ::std::sync::Arc<str>) => ::std::sync::Arc<str>) of Cluster,
            /// The latest audit records, by the index of their entry.
            audit: Audit(::domain::LogIndex => ::std::sync::Arc<::domain::AuditRecord>) of Cluster,
            /// Older audit records, by the index of each archive's last record.
            audit_archives: AuditArchive(::domain::LogIndex => ::domain::AuditArchive) of Cluster,
            /// The runs that build snapshots, each with the job whose set-up it repeats.
            snapshot_builders: SnapshotBuilder(::domain::RunId => ::domain::JobId) of Run,
            /// Reruns that ignore snapshots.
            fresh_runs: FreshRun(::domain::RunId => ()) of Run,
            /// Reruns for debugging, each with the seconds for which it keeps a failed attempt.
            debug_runs: DebugRun(::domain::RunId => u32) of Run,
            /// The attempts that such runs keep now.
            kept_attempts: KeptAttempt(::domain::AttemptId => ::domain::KeptAttempt) of Run,
            /// The shells that were allowed in each attempt. Kept until the run is removed.
            shells: Shell((::domain::AttemptId, ::domain::ShellId) => ::std::sync::Arc<::domain::Shell>) of Run,
            /// Jobs that use a secret that is limited to some refs, events or workflows.
            jobs_with_limited_secrets: JobWithLimitedSecrets(::domain::JobId => ()) of Run,
            /// How often a repository's installed tools on a node were abandoned, because a shell could change them.
            tool_generations: ToolGeneration((::domain::RepoId, ::domain::NodeId) => u32) of Repo,
            /// The git objects of the latest trials.
            trial_packs: TrialPack(::domain::DeliveryId => ::std::sync::Arc<[u8]>) of Delivery,
            /// The keys of the jobs' identity tokens, numbered from 0 in the order in which they sign.
            identity_keys: IdentityKey(u32 => ::domain::ScheduledKey) of Cluster,
            /// By a repository's name, or a prefix followed by `*`.
            workflow_policies: WorkflowPolicy(::std::sync::Arc<str> => ::std::sync::Arc<::domain::WorkflowPolicy>) of Cluster,
            /// The keys that have signed statements, numbered from 0. The last one signs.
            provenance_keys: ProvenanceKey(u32 => ::domain::ProvenanceKey) of Cluster,
            /// Attempts that have ended and wait for their statements, each with the time of its end.
            unsigned: Unsigned(::domain::AttemptId => ::domain::Timestamp) of Run,
            /// The blobs that hold statements, by the index of the entry that added their newest.
            statement_segments: StatementSegment(::domain::LogIndex => ::domain::StatementSegment) of Cluster,
            /// The runs that are rebuilds, each with the attempt that it repeats.
            rebuild_origins: RebuildOrigin(::domain::RunId => ::domain::AttemptId) of Run,
            /// The same runs, by that attempt. A record goes with its rebuild, which is not the start of its key.
            rebuilds: Rebuild((::domain::AttemptId, ::domain::RunId) => ::domain::Rebuild) of Cluster,
            /// Workers that have joined and were not removed.
            workers: Worker(::domain::NodeId => ::domain::Worker) of Node,
            /// The workers in `removed`, oldest first.
            removed_workers: RemovedWorker((::domain::LogIndex, ::domain::NodeId) => ()) of Cluster,
            /// Pools that follow the demand, by name.
            pools: Pool(::std::string::String => ::domain::Pool) of Cluster,
            machines: Machine(::domain::NodeName => ::domain::PoolMachine) of Cluster,
            /// Only for `replay`: the defaults that new repositories get.
            recorded_defaults: RecordedDefaults(() => ::domain::replay::Preset) of Cluster,
            runner_images: RunnerImage(::domain::ImageKey => ::domain::RunnerImage) of Cluster,
            /// The scheduled backups on each peer's disk and in the bucket.
            backups: Backups(::domain::CopyLocation => ::std::sync::Arc<::domain::BackupFolder>) of Cluster,
            /// The jumps of replicated time that still matter, by the index of their entry.
            time_jumps: TimeJump(::domain::LogIndex => ::domain::TimeJump) of Cluster,
            /// Jobs that were skipped because no node has their labels.
            unserved_jobs: UnservedJob(::domain::JobId => ()) of Run,
            /// What has reached each attempt beyond its run's own code. Most attempts have no record.
            influences: Influences(::domain::AttemptId => ::std::sync::Arc<[::domain::Influence]>) of Run,
            /// Environments with rules that were removed while a run was open, by name in lower case. Its jobs that are decided
            /// later must not start without those rules.
            removed_environments: RemovedEnvironment((::domain::RunId, ::std::sync::Arc<str>) => ()) of Run,
            /// Repositories that somebody has switched off.
            disabled_repos: DisabledRepo(::domain::RepoId => ()) of Repo,
            /// Workflow files that somebody has switched off, by path.
            disabled_workflows: DisabledWorkflow((::domain::RepoId, ::std::sync::Arc<str>) => ()) of Repo,
            /// Repositories that have left the organisations of their connection, each with that connection and the forge's id.
            moved_repos: MovedRepo(::domain::RepoId => (::std::sync::Arc<str>, u64)) of Repo,
            /// The named volumes of each attempt that shares some with other jobs.
            mounted_volumes: MountedVolumes(::domain::AttemptId => ::std::sync::Arc<::domain::MountedVolumes>) of Run,
            /// How often a repository's named volumes on a node were abandoned, because a less trusted job could change them.
            volume_generations: VolumeGeneration((::domain::RepoId, ::domain::NodeId, ::domain::VolumeScope) => u32) of Repo,
            /// The forge's id behind each group that lets people sign in or has a role, by connection and name.
            group_ids: ForgeGroup((::std::sync::Arc<str>, ::std::string::String) => u64) of Cluster,
            /// Marks a complete first list with the empty name, and a comparison that a restore has made due with
            /// `CATCHING_UP_MARKER`. Before `Capability::RefHistory`, it also has the commit of each ref in the last list.
            seen_refs: SeenRef((::domain::RepoId, ::std::sync::Arc<str>) => ::std::sync::Arc<str>) of Repo,
            shadow_repos: ShadowRepo(::domain::RepoId => ::domain::Shadow) of Repo,
            /// Attempts whose log is gone. No node may serve or seal a copy that it still has.
            deleted_logs: DeletedLog(::domain::AttemptId => ::domain::LogRemoval) of Run,
            /// Which mail each person has chosen to get. Most people have no record.
            personal_mail: PersonalMail(::domain::PersonId => ::domain::PersonalMail) of Cluster,
            /// What each workflow has cost in each month. It outlives runs and repositories.
            usage: Usage(::domain::UsageKey => ::domain::Usage) of Cluster,
            /// Jobs whose deployment is still to be reported to the forge, with the entry that last changed each.
            deployment_outbox: DeploymentNotice(::domain::JobId => ::domain::Fence) of Run,
            /// When the newest success of a deleted run ended, by environment in lower case. No earlier one is current.
            deleted_deployments: DeletedDeployment((::domain::RepoId, ::std::sync::Arc<str>) => ::domain::Timestamp) of Repo,
            /// The runs that have left the state, by the index of the entry that moved them.
            history: HistorySegment(::domain::LogIndex => ::std::sync::Arc<::domain::HistorySegment>) of Cluster,
            /// When each run last came back from `history`.
            restored_runs: RestoredRun(::domain::RunId => ::domain::Timestamp) of Run,
            /// Blobs that only backups may still name.
            replaced_blobs: ReplacedBlob(::domain::Digest => ::domain::ReplacedBlob) of Cluster,
            /// Fetched backups and those of earlier clusters, by their last entry. Each has the time from which it
            /// counts as kept.
            unlisted_backups: UnlistedBackup(::domain::LogIndex => ::domain::Timestamp) of Cluster,
            disk_pressure: DiskPressure(::domain::NodeId => ::domain::DiskPressure) of Node,
            restore: Restore(() => ::domain::Restore) of Cluster,
            /// Open runs that the old cluster may have run before a restore or a recovery. The values are those of
            /// `RepeatApproval`.
            possible_repeats: PossibleRepeat(::domain::RunId => bool) of Run,
            /// Statements that somebody has deleted, and that segments may still hold. No segment before this entry does.
            deleted_statements: DeletedStatement(::domain::StatementScope => ::domain::LogIndex) of Cluster,
            /// Only for `replay`: the cluster's last release before 0.5, if that was newer than its preset.
            recorded_kept_release: RecordedKeptRelease(() => ::domain::Release) of Cluster,
            /// The last moves of each ref, by its full name. A repository has at most [`domain::limits::MAX_REF_HISTORIES`].
            ref_histories: RefHistory((::domain::RepoId, ::std::sync::Arc<str>) => ::std::sync::Arc<::domain::RefHistory>) of Repo,
            /// What each commit's verdict needs beyond its runs in the state. `verdict/records.rs` has the bounds.
            commits: Commit((::domain::RepoId, ::std::sync::Arc<str>) => ::std::sync::Arc<::domain::CommitRecord>) of Repo,
            /// Combined statuses, and those of removed runs, that wait to be sent.
            commit_outbox: CommitNotice(::domain::StatusKey => ::domain::CommitNotice) of Repo,
            /// Open runs whose failure is already reported.
            failing_runs: FailingRun(::domain::RunId => ()) of Run,
            /// The last flakes of each test, oldest first, by the hash of its name. [`domain::Flake`] has the limits.
            flaky_tests: FlakyTest((::domain::RepoId, u64) => ::std::vec::Vec<::domain::Flake>) of Repo,
            /// Each run's place among those of its repository. It stays after the run's end, because a rerun needs its targets.
            run_orders: RunOrder(::domain::RunId => ::domain::RunOrder) of Run,
            /// Where jobs may connect. Like a workflow policy, a list outlives the repositories that it names.
            network_lists: NetworkList(::domain::ListTarget => ::std::sync::Arc<::domain::StoredList>) of Cluster,
            /// Copies of what jobs need from other servers.
            kept_downloads: KeptDownload(::domain::DownloadKey => ::domain::KeptDownload) of Cluster,
            /// The schedules of ad hoc jobs, by name.
            job_schedules: JobSchedule(::std::sync::Arc<str> => ::domain::JobSchedule) of Cluster,
            /// The settings that override the nodes' files. Plain values are in `settings` too, where workers get them.
            stored_config: StoredConfig(::std::sync::Arc<str> => ::domain::settings::StoredValue) of Cluster,
        }
    };
}

macro_rules! cluster_state {
    ($($(#[$doc:meta])* $table:ident: $record:ident($key:ty => $value:ty) of $owner:ident $(naming $named:ident)?,)*) => {
        /// Everything that is replicated. Cloning is O(1).
        #[derive(Debug, Clone, Default, Serialize, Deserialize)]
        #[serde(remote = "Self")]
        pub struct ClusterState {
            /// Set by the first command.
            pub cluster: Option<ClusterId>,
            /// Replicated time: the greatest time applied since it was last set back.
            pub now: Timestamp,
            /// The number of the last ad hoc run.
            pub ad_hoc_number: u64,
            /// Number of unfinished jobs.
            pub open_jobs: u32,
            /// The release that all nodes have agreed on. Never decreases.
            pub release: Release,
            /// Derived from the tables.
            #[serde(skip)]
            pub tally: Tally,
            #[serde(skip)]
            pub token_index: TokenIndex,
            #[serde(skip)]
            pub run_index: RunIndex,
            /// The nodes that are not workers.
            #[serde(skip)]
            pub peer_index: Table<NodeId, ()>,
            $($(#[$doc])* pub $table: Table<$key, $value>,)*
        }

        impl ClusterState {
            /// Returns the content hashes of all tables, in order.
            fn table_hashes(&self) -> impl Iterator<Item = u64> {
                [$(self.$table.content_hash()),*].into_iter()
            }
        }
    };
}
tables!(cluster_state);

impl Serialize for ClusterState {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, serializer)
    }
}

impl<'de> Deserialize<'de> for ClusterState {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut state = Self::deserialize(deserializer)?;
        state.recount();
        Ok(state)
    }
}

/// The number of tables that always enter the state hash. Later tables enter it only if they are not empty.
const ALWAYS_HASHED_TABLES: usize = 15;

impl ClusterState {
    /// Returns the hash of the whole state, which is equal on all nodes at the same log index. Cheap, because
    /// each table keeps its own hash.
    #[must_use]
    pub fn hash(&self) -> u64 {
        let mut hasher = SipHasher13::new();
        if let Some(cluster) = self.cluster {
            hasher.write_u128(cluster.0);
        }
        hasher.write_u64(self.now.0);
        self.table_hashes().take(ALWAYS_HASHED_TABLES).for_each(|part| hasher.write_u64(part));
        hasher.write_u64(self.ad_hoc_number);
        hasher.write_u64(u64::from(self.open_jobs));
        for (number, part) in
            self.table_hashes().skip(ALWAYS_HASHED_TABLES).enumerate().filter(|(_, part)| *part != 0)
        {
            hasher.write_u64(number as u64);
            hasher.write_u64(part);
        }
        if self.release != Release::default() {
            self.release.hash(&mut hasher);
        }
        hasher.finish()
    }
}
