//! What attempts on a worker ask its peer for, because the worker has no keys and only a part of the state.

use std::collections::BTreeSet;

use domain::{AttemptId, RepoId};
use expansion::job_secrets::JobSecrets;
use futures::future::BoxFuture;

/// The token created for one job, or the reason why creating it failed. `None` if this cluster gets no forge
/// tokens for the repository.
pub type ForgeToken = Option<Result<String, String>>;

/// The error is a message for the user.
pub type PeerAnswer<'a, T> = BoxFuture<'a, Result<T, String>>;

pub trait PeerServices: Send + Sync {
    fn secrets(&self, attempt: AttemptId) -> PeerAnswer<'_, JobSecrets>;
    fn forge_token(&self, attempt: AttemptId) -> PeerAnswer<'_, ForgeToken>;
    fn revoke_forge_token(&self, token: String) -> PeerAnswer<'_, ()>;
    fn identity_token(&self, attempt: AttemptId, audience: Option<String>) -> PeerAnswer<'_, String>;
    /// Adds the artifacts of another run to the worker's state, if the attempt may read them.
    fn include_run(&self, attempt: AttemptId, run: String) -> PeerAnswer<'_, ()>;
    fn repositories(&self) -> PeerAnswer<'_, BTreeSet<RepoId>>;
}
