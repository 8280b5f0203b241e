//! The commands: every possible change of the replicated state.
//!
//! These are the commands of the first release. Later ones are in `apply/later.rs`. Tests in raft-store
//! compare their encoding with golden bytes.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{
    Access, Added, Annotation, Artifact, AttemptId, BootId, CacheEntry, Capacity, Checks, ClusterId,
    DeliveryId, Event, Fence, JobId, Labels, LaterCommand, Merge, NewRun, NodeId, NodeName, Outcome, RepoId,
    RepoName, Right, RunId, Sealed, StepResult, Timestamp, TokenId, Triggers, TrustSettings, Verdict,
    Verified,
};

/// A command with its proposer's time. Replicated time never goes back: `apply` uses this time or the last
/// one, whichever is later.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The proposer's clock.
    pub at: Timestamp,
    /// The API token of the person who asked for the command. Written only once all nodes can read it. It
    /// comes before the command, which is long, so that the writer learns early which format version the
    /// entry needs.
    pub by: Added<2, Option<TokenId>>,
    /// Shared with its proposer, which may have to send it again.
    pub command: Arc<Command>,
}

impl Entry {
    /// An entry that a node proposes by itself, not for a person.
    #[must_use]
    pub fn new(at: Timestamp, command: Command) -> Self {
        Self { at, command: Arc::new(command), by: Added::default() }
    }
}

/// A change of the state. Changes that must happen together are one command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// The first command of a cluster, proposed by the node that initialises it. Refused if it was applied
    /// before.
    InitCluster {
        cluster: ClusterId,
        /// Id of the first admin token.
        token: TokenId,
        /// SHA-256 of the admin token's secret.
        token_hash: [u8; 32],
    },
    /// Registers a node. Proposed at every start, and again after the node was lost.
    RegisterNode(NodeFacts),
    /// Stops or allows new placements on a node.
    SetDrain {
        node: NodeId,
        /// True stops new placements. False allows them again.
        drain: bool,
        /// When the node ends the jobs that it still runs. None lets them finish. Allowed only with `drain`.
        until: Option<Timestamp>,
        /// If set, the drain ends with this process, and other drains of the node stay as they are. Refused
        /// if the node has registered again since.
        life: Option<BootId>,
    },
    /// The leader saw the node's lease expire. The node's attempts end as `Lost`, and their jobs return to
    /// the front of the queue.
    LoseNode {
        node: NodeId,
        /// The process that was lost. Refused if the node has registered again since.
        boot: BootId,
    },
    /// Registers a repository, or changes the one with this name.
    PutRepo {
        /// Used only if the repository is new, or replaces one with another source.
        id: RepoId,
        name: RepoName,
        clone_url: String,
        /// HMAC key of the webhooks.
        webhook_secret: Sealed,
        /// Added to the labels of each job.
        labels: Labels,
        /// Credentials for the forge and the git server.
        access: Access,
        /// If true, runs of pull requests from forks wait for an approval.
        approve_forks: bool,
        /// If true, each job of the repository gets a Docker engine of its own, and can become root on its node.
        docker: Added<2, bool>,
        /// If true, workflows of other repositories may use its actions and workflows.
        shares_actions: Added<2, bool>,
        /// If true, badges can be read without a token.
        public_badges: Added<2, bool>,
        checks: Added<3, Checks>,
        trust: Added<3, TrustSettings>,
        /// If true, the repository stays the same, even if its URL seems to lead to another one.
        renamed: Added<3, bool>,
        /// The version that some of these values were copied from. Refused if the repository has changed
        /// since. None if nothing was copied.
        over: Option<Fence>,
    },
    /// Removes a repository. Its runs stay.
    RemoveRepo {
        id: RepoId,
    },
    CreateToken {
        id: TokenId,
        /// What the token is for.
        name: String,
        /// SHA-256 of the token's secret.
        hash: [u8; 32],
        right: Right,
        /// None if the token never expires.
        expires_at: Option<Timestamp>,
    },
    RevokeToken {
        id: TokenId,
    },
    /// Accepts a verified webhook or a dispatch. If `key` or `digest` is known, the reply names the earlier
    /// delivery.
    AcceptDelivery {
        /// Used only if the delivery is new.
        id: DeliveryId,
        repo: RepoId,
        /// The forge's delivery id, prefixed by the proposer (`github:<id>`). Empty if there is none.
        key: String,
        /// SHA-256 over repository, event name and body. Serves as a second key.
        digest: [u8; 32],
        event: Event,
        /// For a dispatch, run only the workflow at this path. Otherwise empty.
        only_path: String,
    },
    /// The leader gives a pending delivery to a node. The entry's index becomes the fence.
    AssignExpansion {
        delivery: DeliveryId,
        node: NodeId,
    },
    /// The node's result of an expansion. All runs are in one entry, which is applied once.
    ExpandDelivery {
        delivery: DeliveryId,
        /// The fence under which the node received the delivery.
        fence: Fence,
        /// The commit that was read. For a dispatch, the commit that its ref resolved to.
        commit: String,
        /// The event's ref. Looked up if the event named none.
        git_ref: String,
        /// The event's payload. Generated if the event had none.
        payload: String,
        runs: Vec<NewRun>,
        /// Why there are no runs. Must not contain secrets. Empty if there are some.
        reason: String,
        /// The triggers on the default branch, if the event is about that branch.
        triggers: Option<Triggers>,
        /// The number of the first run, if the runs contain something computed from it. Refused if another
        /// number is next.
        numbers_from: Option<u64>,
        /// See [`Event::merge`].
        merge: Added<3, Option<Arc<Merge>>>,
        /// See [`Event::verified`].
        verified: Added<3, Option<Arc<Verified>>>,
    },
    /// The node could not expand the delivery, which now waits for its next try.
    DeferDelivery {
        delivery: DeliveryId,
        /// The fence under which the node received the delivery.
        fence: Fence,
        /// Why the expansion failed. Must not contain secrets.
        reason: String,
        /// Earliest time of the next try.
        not_before: Timestamp,
    },
    /// Submits an ad hoc run.
    SubmitRun {
        /// `Idempotency-Key`, scoped by the token's id. Empty if there is none.
        key: String,
        /// SHA-256 of the request.
        digest: [u8; 32],
        sender: String,
        /// Must have exactly one job.
        run: NewRun,
        /// Refused with `QueueFull` if at least this many jobs are open.
        max_open_jobs: u32,
    },
    /// Runs the same jobs again as a new run.
    Rerun {
        /// Id of the new run.
        id: RunId,
        /// The run to repeat. Must be finished.
        of: RunId,
        sender: String,
        /// `Idempotency-Key`, scoped by the token's id. Empty if there is none.
        key: String,
    },
    /// Cancels a run. Jobs that have not started finish as cancelled, and running jobs are told to stop. Jobs
    /// that are `lasting` continue.
    CancelRun {
        run: RunId,
        /// Also cancels `lasting` jobs.
        force: bool,
    },
    /// Places the jobs of a plan. Each placement is verified again. The entry's index becomes the fence of
    /// the new attempts.
    Place {
        /// At most [`crate::limits::MAX_BATCH`].
        placements: Vec<Placement>,
    },
    /// Takes back a placement that the node refused or did not acknowledge in time. The job is queued again.
    Unplace {
        attempt: AttemptId,
        fence: Fence,
        reason: String,
    },
    /// A runner's report about its attempt.
    Report(AttemptReport),
    /// A commit status was sent to the forge.
    NoticeSent {
        run: RunId,
        /// Index of the entry that caused this status. If the status has changed since, the new one must
        /// still be sent.
        fence: Fence,
    },
    /// Removes finished runs that are past retention, with their jobs, attempts, specifications and keys.
    ForgetRuns {
        /// Unfinished runs are skipped.
        runs: Vec<RunId>,
    },
    /// Creates a token that lets one node join, once.
    CreateJoinToken {
        id: TokenId,
        /// What the token is for.
        name: String,
        /// SHA-256 of the token's secret.
        hash: [u8; 32],
        /// At most [`crate::limits::MAX_JOIN_TOKEN_MILLIS`] from now.
        expires_at: Timestamp,
    },
    /// A node joins and uses up its token. Repeating the same request gives the same answer.
    Join {
        /// SHA-256 of the token's secret.
        token_hash: [u8; 32],
        /// Must never have been used before.
        node: NodeId,
        /// Must not belong to another node.
        name: NodeName,
        /// Address of the cluster port, `host:port`.
        cluster_addr: String,
        /// SHA-256 of the node's certificate request.
        request: [u8; 32],
    },
    /// Removes a node for good. Its id is never used again, and its name becomes free. Succeeds if the node
    /// was already removed. Refused while the node has jobs and is not lost.
    RemoveMember {
        node: NodeId,
        /// Needed for nodes that never registered.
        name: NodeName,
    },
    /// Pauses a run: its jobs are not placed, and its running containers are paused. Succeeds if the run is
    /// already paused. Refused if it is finished.
    PauseRun {
        run: RunId,
        sender: String,
    },
    /// Resumes a paused run. Succeeds if the run is not paused. Refused if it is finished.
    ResumeRun {
        run: RunId,
    },
    /// The leader decides what an undecided job becomes, now that all jobs it needs are finished.
    DecideJob {
        job: JobId,
        verdict: Verdict,
    },
    /// Approves a run, which can then begin. Succeeds if the run does not wait for an approval. Refused if it
    /// is finished.
    ApproveRun {
        run: RunId,
        sender: String,
    },
    /// Adds a secret to a repository, or changes its value.
    PutSecret {
        repo: RepoId,
        /// Upper-case letters, digits and `_`. Must not start with a digit.
        name: String,
        value: Sealed,
    },
    RemoveSecret {
        repo: RepoId,
        name: String,
    },
    /// Records a cache that a job saved. An existing cache with the same key stays, unless its node is lost.
    /// If the repository's caches become too large, the least recently used ones are removed.
    PutCache {
        repo: RepoId,
        /// `apply` replaces its times with the replicated time.
        entry: CacheEntry,
        /// Limit for the size of all caches of the repository.
        most_bytes: u64,
    },
    /// Records that a job used a cache.
    UseCache {
        repo: RepoId,
        scope: String,
        key: String,
        version: [u8; 32],
    },
    RemoveCaches {
        repo: RepoId,
        /// Removes only caches of this scope. Empty for all scopes.
        scope: String,
        /// Removes only caches whose key starts with this prefix.
        key_prefix: String,
    },
    /// A scheduled time has come. Accepts one delivery for it.
    Tick {
        /// Id of the new delivery.
        id: DeliveryId,
        repo: RepoId,
        /// Path of the workflow file.
        path: String,
        /// The cron expression as written in the workflow.
        cron: String,
        /// Time zone of the cron expression. Empty for UTC.
        zone: String,
        /// The scheduled time.
        due: Timestamp,
    },
    /// Adds a variable to a repository, or changes its value.
    PutVariable {
        repo: RepoId,
        /// Follows the rules for names of secrets.
        name: String,
        value: String,
    },
    RemoveVariable {
        repo: RepoId,
        name: String,
    },
    /// Registers an environment, or changes the one with this name.
    PutEnvironment {
        repo: RepoId,
        name: String,
        /// If true, jobs for this environment wait for an approval.
        approval: bool,
        /// If true, nobody can approve the jobs of a run that they asked for. None keeps the current setting.
        prevent_self_review: Added<2, Option<bool>>,
        /// See [`crate::Environment::refs`]. None keeps the current ones.
        refs: Added<3, Option<Vec<String>>>,
        /// None keeps the current time.
        wait_seconds: Added<3, Option<u32>>,
    },
    /// Removes an environment and its secrets. Jobs that wait for its approval begin.
    RemoveEnvironment {
        repo: RepoId,
        name: String,
    },
    /// Approves or rejects a job that waits for a review. A rejected job fails. Refused if the job does not
    /// wait for a review.
    ReviewJob {
        job: JobId,
        approve: bool,
        sender: String,
    },
    /// A job has waited long enough for its next try, or for its environment. Refused before that time.
    EndBackoff {
        job: JobId,
    },
    /// A command added after the first release.
    Later(LaterCommand),
}

impl Command {
    /// Whether the command asks for new work. All other commands continue or end work that was accepted
    /// before.
    #[must_use]
    pub fn brings_work(&self) -> bool {
        matches!(
            self,
            Self::AcceptDelivery { .. }
                | Self::SubmitRun { .. }
                | Self::Rerun { .. }
                | Self::PutRepo { .. }
                | Self::PutSecret { .. }
                | Self::PutCache { .. }
                | Self::PutVariable { .. }
                | Self::PutEnvironment { .. }
                | Self::Tick { .. }
                | Self::Later(
                    LaterCommand::PutEnvironmentSecret(_)
                        | LaterCommand::PutEnvironmentVariable(_)
                        | LaterCommand::RerunJobs(_)
                        | LaterCommand::PutRule(_)
                        | LaterCommand::PutLimitedSecret(_)
                )
        )
    }
}

/// What a node reports about itself when it registers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeFacts {
    pub node: NodeId,
    /// Bound to the node id at the first registration.
    pub name: NodeName,
    /// Identifies this start of the node's process.
    pub boot: BootId,
    /// Address of the cluster port, `host:port`.
    pub cluster_addr: String,
    /// Address of the HTTP API, `host:port`.
    pub http_addr: String,
    pub labels: Labels,
    pub capacity: Capacity,
    /// The version of the node's binary.
    pub version: String,
}

/// Gives one job to one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Placement {
    pub job: JobId,
    /// The number of the new attempt: one more than the job's attempts so far. Any other number is stale.
    pub number: u16,
    pub node: NodeId,
}

/// A runner's report about its attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttemptReport {
    pub attempt: AttemptId,
    /// The report is refused if this is not the job's current fence.
    pub fence: Fence,
    pub node: NodeId,
    pub what: Progress,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Progress {
    Started {
        /// The node's clock.
        at: Timestamp,
    },
    /// All steps so far. Accepted only while the attempt runs.
    Steps {
        steps: Vec<StepResult>,
    },
    Finished {
        outcome: Outcome,
        /// Why the attempt did not succeed.
        reason: String,
        /// All steps, in order.
        steps: Vec<StepResult>,
        artifacts: Vec<Artifact>,
        /// Size of the logged output in bytes.
        log_bytes: u64,
        /// Names and values that later jobs can read.
        outputs: Vec<(String, String)>,
        annotations: Vec<Annotation>,
    },
    /// The container is paused, because its run is paused.
    Paused {
        /// The node's clock.
        at: Timestamp,
    },
    Resumed,
}

impl Progress {
    /// The end of an attempt, with nothing but an outcome and a reason.
    #[must_use]
    pub fn finished(outcome: Outcome, reason: impl Into<String>) -> Self {
        Self::Finished {
            outcome,
            reason: reason.into(),
            steps: Vec::new(),
            artifacts: Vec::new(),
            log_bytes: 0,
            outputs: Vec::new(),
            annotations: Vec::new(),
        }
    }
}
