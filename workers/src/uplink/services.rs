//! The interfaces that runners use on every node, as a worker provides them.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use actors::gateway::{self, Outcome, Rejection, WorkerHeartbeat};
use attempt::{PeerAnswer, PeerError, PeerServices, TokenAnswer};
use cluster_state::{ClusterState, JobView};
use domain::limits::MAX_COMMAND_BYTES;
use domain::{AttemptId, Fence, LogIndex, NodeId, Reply, RepoId};
use futures::future::BoxFuture;
use git::{Relay, RelayRequest, RelayStream};
use job_context::identity::Issuer;
use job_context::job_secrets::JobSecrets;
use job_context::run_api::{RunAnswer, RunRequest};
use raft_store::replica::Replica;
use raft_store::{Leadership, ProposeError};
use replication::bulk::{self, BulkRequest, FetchError, Peers};
use state_machine::{Command, Effect};
use storage::blobs::ByteStream;
use tokio::sync::{broadcast, watch};
use tokio::time::Instant;

use super::{BACKOFF, LINK_TIMEOUT, LinkStatus, Uplink};
use crate::protocol::Purpose;
use crate::requests::{self, Call};

/// How long a job waits for a peer with a leader.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

impl Uplink {
    /// Answers the runners' requests to the leader, which are all heartbeats.
    pub async fn heartbeat(self: Arc<Self>, request: gateway::Request) -> Outcome {
        let gateway::Request::Heartbeat { boot, holdings, slots, .. } = request else {
            return Err(Rejection::Unavailable);
        };
        let obstacles =
            self.local.get().map(|local| local.fitness.report(self.state().release)).unwrap_or_default();
        if *self.obstacles.borrow() != obstacles {
            self.obstacles.send_replace(obstacles.clone());
        }

        self.unanswered_since.lock().get_or_insert_with(Instant::now);
        let heartbeat = WorkerHeartbeat { boot, holdings, slots };
        let answer = self.call(requests::Heartbeat { heartbeat, obstacles }).await;
        let answer = answer.unwrap_or(Err(Rejection::Unavailable));
        let is_renewal = answer.as_ref().is_ok_and(|lease| self.patience.lock().is_renewal(*lease));
        if is_renewal || matches!(answer, Err(Rejection::NotRegistered)) {
            *self.unanswered_since.lock() = None;
        }
        answer.map(gateway::Answer::Lease)
    }

    /// Sets how long the leader's leases last, and how long jobs without a mark go on without one.
    pub fn set_lease_millis(&self, millis: u64, safe_job_millis: u64) {
        self.patience.lock().set_lease(Duration::from_millis(millis));
        *self.safe_job_time.lock() = Duration::from_millis(safe_job_millis);
    }

    /// Waits for a link for as long as a job may go on without one, so that a step does not fail for lack of a peer.
    /// Returns true if there was no link, and that has changed.
    async fn wait_for_peer(&self) -> bool {
        let limit = *self.safe_job_time.lock();
        let mut status = self.status();
        let is_unlinked = |status: &LinkStatus| matches!(status, LinkStatus::Unlinked(_));
        let was_unlinked = is_unlinked(&status.borrow());
        let changed = status.wait_for(|status| !is_unlinked(status));
        was_unlinked && tokio::time::timeout(limit, changed).await.is_ok_and(|status| status.is_ok())
    }

    /// Like [`Self::insist`], for a job that cannot go on without the answer.
    fn insist_for_job<C: Call>(&self, request: C) -> PeerAnswer<'_, C::Answer> {
        Box::pin(async move {
            let give_up_at = Instant::now() + *self.safe_job_time.lock();
            loop {
                self.wait_for_peer().await;
                let mut status = self.status();
                let link_ends = status.wait_for(|status| matches!(status, LinkStatus::Unlinked(_)));
                tokio::select! {
                    answer = self.insist(request.clone()) => return answer,
                    _ = async { drop(link_ends.await) }, if Instant::now() < give_up_at => {}
                }
            }
        })
    }

    /// Repeats a request while this worker changes its peer, or the peers their leader.
    pub fn insist<C: Call>(&self, request: C) -> PeerAnswer<'_, C::Answer> {
        let repeat = async move {
            while !self.status.borrow().is_final() {
                match self.call(request.clone()).await {
                    Err(ProposeError::Unavailable | ProposeError::Unknown) => {
                        tokio::time::sleep(BACKOFF.first).await
                    }
                    Err(ProposeError::Denied { why }) => return Err(PeerError::Denied { why }),
                    answer => return answer.map_err(PeerError::Link),
                }
            }
            Err(PeerError::WorkerRemoved)
        };
        Box::pin(async move {
            tokio::time::timeout(REQUEST_TIMEOUT, repeat).await.map_err(|_| PeerError::TimedOut)?
        })
    }
}

impl Replica for Uplink {
    fn propose(&self, command: Command) -> BoxFuture<'_, Result<Reply, ProposeError>> {
        Box::pin(async move {
            match codec::size_of(&command) as usize {
                size if size > MAX_COMMAND_BYTES => {
                    Err(ProposeError::TooLarge { size, limit: MAX_COMMAND_BYTES })
                }
                // No heartbeat is sent before this has succeeded, so it must find a silent peer too.
                _ if matches!(command, Command::RegisterNode(_)) => {
                    self.unanswered_since.lock().get_or_insert_with(Instant::now);
                    self.call(requests::Propose { command: command.into() })
                        .await
                        .inspect(|_| *self.unanswered_since.lock() = None)
                }
                _ => self.call(requests::Propose { command: command.into() }).await,
            }
        })
    }

    fn state(&self) -> Arc<ClusterState> {
        Arc::clone(&self.state.lock())
    }

    fn applied(&self) -> watch::Receiver<LogIndex> {
        self.applied.subscribe()
    }

    /// Effects are for the leader.
    fn effects(&self) -> broadcast::Receiver<(LogIndex, Effect)> {
        broadcast::channel(1).1
    }

    fn confirm(&self) -> BoxFuture<'_, Result<(), ProposeError>> {
        Box::pin(std::future::ready(Err(ProposeError::Unavailable)))
    }

    fn current(&self) -> BoxFuture<'_, Result<(), ProposeError>> {
        Box::pin(self.call(requests::CatchUp {}))
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.subscribe()
    }
}

impl Peers for Uplink {
    fn fetch(&self, node: NodeId, wanted: BulkRequest) -> BoxFuture<'_, Result<ByteStream, FetchError>> {
        Box::pin(async move {
            self.wait_for_peer().await;
            let addr = self.state().nodes.get(&node).ok_or(FetchError::UnknownNode)?.cluster_addr.clone();
            let link = self.open_at(&addr, &Purpose::Blobs, LINK_TIMEOUT).await.map_err(io::Error::other)?;
            bulk::fetch_once(link.stream, wanted, LINK_TIMEOUT).await
        })
    }
}

impl Relay for Uplink {
    fn open(&self, request: RelayRequest) -> BoxFuture<'_, io::Result<Box<dyn RelayStream>>> {
        Box::pin(async move {
            self.wait_for_peer().await;
            Ok(Box::new(self.open(&Purpose::Sources(request)).await?.stream) as _)
        })
    }

    fn wait_out_absence(&self) -> BoxFuture<'_, bool> {
        Box::pin(self.wait_for_peer())
    }
}

impl PeerServices for Uplink {
    fn secrets(&self, attempt: AttemptId) -> PeerAnswer<'_, JobSecrets> {
        self.insist_for_job(requests::Secrets { attempt })
    }

    /// The peer has written the record before it gave this worker the secrets.
    fn audit_secrets(&self, _: AttemptId, _: Vec<String>) -> PeerAnswer<'_, ()> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn may_have_forge_token(&self, attempt: AttemptId) -> bool {
        self.state().repo_of(attempt.job.run).is_some()
    }

    fn forge_token(&self, attempt: AttemptId) -> PeerAnswer<'_, TokenAnswer> {
        self.insist_for_job(requests::JobToken { attempt })
    }

    fn revoke_forge_token(&self, repo: RepoId, token: String) -> PeerAnswer<'_, ()> {
        self.insist(requests::RevokeJobToken { repo, token })
    }

    fn issuer_url(&self, view: &JobView) -> Result<String, &'static str> {
        Issuer::default().url(view)
    }

    /// The peer looks the fence up itself.
    fn identity_token(
        &self,
        attempt: AttemptId,
        _: Fence,
        audience: Option<String>,
    ) -> PeerAnswer<'_, String> {
        self.insist_for_job(requests::IdentityToken { attempt, audience })
    }

    fn include_run(&self, attempt: AttemptId, run: String) -> PeerAnswer<'_, ()> {
        self.insist_for_job(requests::IncludeRun { attempt, run })
    }

    fn read_runs(&self, attempt: AttemptId, request: RunRequest) -> PeerAnswer<'_, RunAnswer> {
        self.insist_for_job(requests::ReadRuns { attempt, request })
    }

    fn repositories(&self) -> PeerAnswer<'_, BTreeSet<RepoId>> {
        self.insist(requests::Repositories {})
    }

    fn may_run_engine_elsewhere(&self) -> bool {
        true
    }
}
