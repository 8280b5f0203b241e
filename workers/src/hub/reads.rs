//! Lets a worker read the sources, caches and artifacts of the jobs that it has now.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::ClusterState;
use domain::{NodeId, Repo};
use futures::future::BoxFuture;
use git::{CloneUrl, RelayRequest};
use replication::bulk::{self, BulkRequest, BulkService, FetchError};
use storage::blobs::{ByteStream, Source as _};
use transport::{Link, LinkStream};

use super::links::RECHECK_INTERVAL;
use super::{Hub, LinkedWorker};
use crate::protocol::LinkRefusal;
use crate::view::View;

const KEEP_ALIVE: Duration = Duration::from_secs(20);

/// Returns the repository whose credentials the request needs, if one of the worker's jobs may use them for it.
pub(super) fn source_of<'a>(
    state: &'a ClusterState,
    worker: NodeId,
    request: &RelayRequest,
) -> Option<&'a Repo> {
    let (id, repo) = state.find_repo(&request.repo)?;
    let mut runs = state.held_jobs(worker).filter_map(|(job, _)| state.runs.get(&job.run));
    let is_allowed = runs.any(|run| match run.repo {
        Some(own) if own == id => request.is_allowed(repo, Some(&run.event)),
        own => {
            let user = own.and_then(|own| state.repos.get(&own));
            user.is_some_and(|user| repo.shares_actions_with(&user.name, &run.event))
                && request.is_allowed(repo, None)
        }
    });
    is_allowed.then_some(repo)
}

impl Hub {
    pub(super) fn source_url(&self, worker: NodeId, request: &RelayRequest) -> Result<CloneUrl, String> {
        let state = self.parts.store.state();
        self.parts
            .mirrors
            .clone_url(source_of(&state, worker, request).ok_or_else(|| LinkRefusal::Denied.to_string())?)
            .map_err(|error| error.to_string())
    }

    pub(super) async fn relay_sources(
        &self,
        worker: NodeId,
        request: &RelayRequest,
        link: LinkStream,
    ) -> io::Result<()> {
        let url = self.source_url(worker, request).map_err(io::Error::other)?;
        let job_ended = async {
            while source_of(&self.parts.store.state(), worker, request).is_some() {
                tokio::time::sleep(RECHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            relayed = self.parts.mirrors.relay(&url, request, link) => relayed,
            () = job_ended => Ok(()),
        }
    }

    pub(super) async fn serve_blobs(self: &Arc<Self>, worker: &Arc<LinkedWorker>, link: Link) {
        bulk::serve(
            link,
            Arc::new(ReadableBlobs { hub: Arc::clone(self), worker: Arc::clone(worker) }),
            KEEP_ALIVE,
        )
        .await;
    }
}

struct ReadableBlobs {
    hub: Arc<Hub>,
    worker: Arc<LinkedWorker>,
}

impl BulkService for ReadableBlobs {
    fn serve(&self, wanted: BulkRequest) -> BoxFuture<'_, Result<ByteStream, FetchError>> {
        Box::pin(async move {
            let BulkRequest::Range { blob, start, end } = wanted else { return Err(FetchError::NotFound) };
            // With a wrong size, a good copy would look damaged.
            let may_read = |state: &ClusterState| {
                state.copies.get(&blob.digest).is_some_and(|copies| copies.size == blob.size)
                    && View::of(state, self.worker.id, &self.worker.other_runs.lock()).may_read(&blob.digest)
            };
            if !self.hub.holds(may_read).await.map_err(FetchError::broken)? {
                return Err(FetchError::NotFound);
            }
            Ok(self.hub.parts.storage.read(blob, start..end).await?)
        })
    }
}
