//! How a worker fetches a private repository: it asks a peer, which adds the stored credentials (docs/adr/0049).

use std::fmt::Debug;
use std::io;
use std::sync::Arc;

use domain::RepoName;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncWrite};

/// A fetch starts again if its peer fails. A cluster of seven may lose three.
pub(crate) const MAX_RELAY_TRIES: u32 = 4;

pub trait RelayStream: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> RelayStream for T {}

pub trait Relay: Debug + Send + Sync {
    /// Connects to [`crate::Mirrors::relay`] on a peer. Fails with `PermissionDenied` if the request is not allowed.
    fn open(&self, request: RelayRequest) -> BoxFuture<'_, io::Result<Box<dyn RelayStream>>>;

    /// Waits for a peer for as long as a job may go on without one. Returns true if none was there, and one has come.
    fn wait_out_absence(&self) -> BoxFuture<'_, bool>;
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RelayRequest {
    /// Whose credentials to use.
    pub repo: RepoName,
    /// That repository, or one of its submodules.
    pub url: String,
    /// None for git's own protocol.
    pub object: Option<RelayedObject>,
}

/// A large file. The answer is one line, and then the file if that line is empty. Otherwise the line is an error.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RelayedObject {
    pub endpoint: String,
    pub oid: String,
    pub size: u64,
}

#[derive(Clone)]
pub struct RelayAccess {
    pub(crate) relay: Arc<dyn Relay>,
    pub(crate) repo: RepoName,
}

impl RelayAccess {
    pub(crate) fn request(&self, url: &str, object: Option<RelayedObject>) -> RelayRequest {
        RelayRequest { repo: self.repo.clone(), url: url.to_owned(), object }
    }
}

impl PartialEq for RelayAccess {
    fn eq(&self, other: &Self) -> bool {
        self.repo == other.repo
    }
}

impl Eq for RelayAccess {}
