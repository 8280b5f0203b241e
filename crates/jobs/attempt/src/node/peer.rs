//! What attempts ask a peer for, because it takes the cluster's keys or more of the state than a job may see. A peer
//! answers its own attempts ([`crate::local_peer`]), and a worker asks the peer to which it is linked.

use std::collections::BTreeSet;

use cluster_state::JobView;
use domain::{AttemptId, Fence, RepoId};
use futures::future::BoxFuture;
use job_context::identity::IssueError;
use job_context::job_secrets::JobSecrets;
use job_context::run_api::{RunAnswer, RunRequest};
use raft_store::ProposeError;
use replication::{HistoryError, IndexError};
use serde::{Deserialize, Serialize};

/// The token created for one job, or the reason why creating it failed. `None` if this cluster gets no forge
/// tokens for the repository. Attempts' directories have it in this form.
pub type ForgeToken = Option<Result<String, String>>;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssuedToken {
    pub token: String,
    pub lifetime_seconds: u64,
    /// What the job's `permissions` would write, but the token may not.
    pub denied_writes: Vec<String>,
}

/// The result of one try to get a token for a job. The variant order is part of the format of workers' links.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TokenAnswer {
    /// No App or connection serves the repository.
    NoApp,
    Issued(IssuedToken),
    /// The forge is down or limits its rate. `seconds` is the least time to wait.
    Later {
        why: String,
        seconds: u64,
    },
    Refused {
        why: String,
    },
    /// The connection may not create tokens. The job goes on as if there were no connection.
    NotAllowed {
        why: String,
    },
}

impl From<TokenAnswer> for ForgeToken {
    fn from(answer: TokenAnswer) -> Self {
        match answer {
            TokenAnswer::NoApp | TokenAnswer::NotAllowed { .. } => None,
            TokenAnswer::Issued(issued) => Some(Ok(issued.token)),
            TokenAnswer::Later { why, .. } | TokenAnswer::Refused { why } => Some(Err(why)),
        }
    }
}

pub type PeerAnswer<'a, T> = BoxFuture<'a, Result<T, PeerError>>;

#[derive(Debug, thiserror::Error)]
pub enum PeerError {
    /// The peer has refused a worker's request, and has sent this reason.
    #[error("{why}")]
    Denied { why: String },
    #[error(transparent)]
    Link(ProposeError),
    #[error("this worker was removed from the cluster, or replaced")]
    WorkerRemoved,
    #[error("timed out waiting for a peer")]
    TimedOut,
    #[error(transparent)]
    Identity(#[from] IssueError),
    #[error("cannot write the job's secrets to the audit log: {0}")]
    Audit(#[source] IndexError),
    #[error(transparent)]
    History(#[from] HistoryError),
}

pub trait PeerServices: Send + Sync {
    fn secrets(&self, attempt: AttemptId) -> PeerAnswer<'_, JobSecrets>;
    /// Makes sure that the audit log has the names of the secrets that a job uses. Call before the job starts.
    fn audit_secrets(&self, attempt: AttemptId, names: Vec<String>) -> PeerAnswer<'_, ()>;
    /// Returns false if [`Self::forge_token`] is known to have no token for the attempt.
    fn may_have_forge_token(&self, attempt: AttemptId) -> bool;
    fn forge_token(&self, attempt: AttemptId) -> PeerAnswer<'_, TokenAnswer>;
    fn revoke_forge_token(&self, repo: RepoId, token: String) -> PeerAnswer<'_, ()>;
    /// Returns the URL that identity tokens name as their issuer, or why the cluster issues none.
    fn issuer_url(&self, view: &JobView) -> Result<String, &'static str>;
    fn identity_token(
        &self,
        attempt: AttemptId,
        fence: Fence,
        audience: Option<String>,
    ) -> PeerAnswer<'_, String>;
    /// Makes sure that the view has the artifacts of another run, if the attempt may read them.
    fn include_run(&self, attempt: AttemptId, run: String) -> PeerAnswer<'_, ()>;
    /// Answers what the attempt asks the forge's API about runs.
    fn read_runs(&self, attempt: AttemptId, request: RunRequest) -> PeerAnswer<'_, RunAnswer>;
    fn repositories(&self) -> PeerAnswer<'_, BTreeSet<RepoId>>;
    /// Returns false if no other node can run a rootless engine. A worker knows no other node, and returns true.
    fn may_run_engine_elsewhere(&self) -> bool;
}
