//! Answers a worker's requests, as far as its own attempts allow.

use std::sync::atomic::Ordering;

use actors::fitness::Obstacle;
use actors::gateway::LeaseAnswer;
use attempt::PeerServices;
use cluster_state::ClusterState;
use domain::{AttemptId, Fence, NodeId, Resource};
use job_context::job_secrets::JobSecrets;
use raft_store::ProposeError;
use state_machine::RecordJobSecrets;

use super::{Hub, LinkedWorker, denied};
use crate::protocol::{Answer, Reader};
use crate::requests::{Call, Certificate, Heartbeat, IdentityToken, Request};

const MAX_OBSTACLES: usize = 3;
const MAX_OBSTACLE_CHARS: usize = 300;
const MAX_OTHER_RUNS: usize = 256;

/// Returns the fence of an attempt that is open on this worker.
pub(super) fn own_fence(state: &ClusterState, worker: NodeId, id: AttemptId) -> Result<Fence, ProposeError> {
    let own = state.attempts.get(&id).filter(|attempt| attempt.node == worker && attempt.outcome.is_none());
    own.map(|attempt| attempt.fence)
        .ok_or_else(|| denied(format!("attempt {id} does not run on this worker")))
}

/// Runs the handler of a call and encodes its answer, which must have the type that the worker decodes.
async fn respond<C: Call>(
    reader: Reader,
    call: C,
    handle: impl AsyncFnOnce(C) -> Result<C::Answer, ProposeError>,
) -> Answer {
    let answer = Box::pin(handle(call)).await?;
    reader.with_known_fields(|| codec::encode(&answer)).map_err(denied)
}

impl Hub {
    pub(super) async fn answer(&self, worker: &LinkedWorker, reader: Reader, request: Request) -> Answer {
        let store = &self.parts.store;
        let peer = &self.parts.peer;
        match request {
            Request::Heartbeat(call) => {
                respond(reader, call, async |call| Ok(self.heartbeat(worker, call).await)).await
            }
            Request::Propose(call) => {
                respond(reader, call, async |call| self.propose(worker.id, *call.command).await).await
            }
            Request::CatchUp(call) => {
                respond(reader, call, async |_| store.linearizable().await.map(drop)).await
            }
            Request::Secrets(call) => {
                respond(reader, call, async |call| self.secrets(worker.id, call.attempt).await).await
            }
            Request::ForgeToken(_) | Request::RevokeForgeToken(_) => {
                Err(denied("this request is no longer supported"))
            }
            Request::JobToken(call) => {
                self.confirm_fence(worker.id, call.attempt)?;
                respond(reader, call, async |call| peer.forge_token(call.attempt).await.map_err(denied)).await
            }
            // Whoever has a token may revoke it.
            Request::RevokeJobToken(call) => {
                respond(reader, call, async |call| {
                    peer.revoke_forge_token(call.repo, call.token).await.map_err(denied)
                })
                .await
            }
            Request::IdentityToken(call) => {
                let fence = self.confirm_fence(worker.id, call.attempt)?;
                let sign = async |IdentityToken { attempt, audience }| {
                    peer.identity_token(attempt, fence, audience).await.map_err(denied)
                };
                respond(reader, call, sign).await
            }
            Request::IncludeRun(call) => {
                own_fence(&store.state(), worker.id, call.attempt)?;
                peer.include_run(call.attempt, call.run.clone()).await.map_err(denied)?;
                respond(reader, call, async |call| {
                    include_run(&store.state(), worker, call.attempt, &call.run)
                })
                .await
            }
            Request::ReadRuns(call) => {
                own_fence(&store.state(), worker.id, call.attempt)?;
                respond(reader, call, async |call| {
                    peer.read_runs(call.attempt, call.request).await.map_err(denied)
                })
                .await
            }
            Request::Repositories(call) => {
                respond(reader, call, async |_| peer.repositories().await.map_err(denied)).await
            }
            Request::Certificate(call) => {
                let sign = async |Certificate { signing_request }| {
                    store.renew_certificate(worker.id, &signing_request).await.map_err(denied)
                };
                respond(reader, call, sign).await
            }
            Request::Time(call) => {
                worker.clock_error_millis.store(call.clock_error_millis, Ordering::Relaxed);
                respond(reader, call, async |_| Ok(store.clock().confirmed_time())).await
            }
        }
    }

    async fn heartbeat(&self, worker: &LinkedWorker, call: Heartbeat) -> LeaseAnswer {
        let line = |why: String| common::text::one_line(&common::text::shorten(&why, MAX_OBSTACLE_CHARS));
        let shorten = |obstacle| match obstacle {
            Obstacle::Firewall(why) => Obstacle::Firewall(line(why)),
            Obstacle::Driver(why) => Obstacle::Driver(line(why)),
            Obstacle::Leftovers(folders) => Obstacle::Leftovers(line(folders)),
            Obstacle::Stalled { proof, is_hung } => Obstacle::Stalled { proof: line(proof), is_hung },
            Obstacle::Actor(problem) => Obstacle::Actor(line(problem)),
            other => other,
        };
        *worker.obstacles.lock() = call.obstacles.into_iter().take(MAX_OBSTACLES).map(shorten).collect();
        self.renew_lease(worker.id, call.heartbeat).await
    }

    /// A peer that is cut off does not learn that an attempt has ended, and must not go on giving it tokens.
    fn confirm_fence(&self, worker: NodeId, attempt: AttemptId) -> Result<Fence, ProposeError> {
        self.parts.store.live_leader().ok_or(ProposeError::Unavailable)?;
        own_fence(&self.parts.store.state(), worker, attempt)
    }

    /// The audit log has the names before the worker has the values.
    async fn secrets(&self, node: NodeId, attempt: AttemptId) -> Result<JobSecrets, ProposeError> {
        own_fence(&self.parts.store.state(), node, attempt)?;
        let secrets = self.parts.peer.secrets_for_worker(attempt.job);
        let names = Vec::from_iter(secrets.all().into_keys());
        if !names.is_empty() {
            self.commit(RecordJobSecrets { node, attempt, names }.into()).await?;
            own_fence(&self.parts.store.state(), node, attempt)?;
        }
        Ok(secrets)
    }
}

/// Does nothing for a run that the attempt may not read. The worker then reports that it finds none.
fn include_run(
    state: &ClusterState,
    worker: &LinkedWorker,
    attempt: AttemptId,
    run: &str,
) -> Result<(), ProposeError> {
    own_fence(state, worker.id, attempt)?;
    let own = state
        .runs
        .get(&attempt.job.run)
        .filter(|run| run.event.may_use(Resource::OtherArtifacts) && run.repo.is_some())
        .filter(|_| state.policy_against_run_reads(attempt.job).is_none());
    let is_readable = |other: &domain::Run| {
        own.is_some_and(|own| own.repo == other.repo && own.event.may_read_run(&other.event))
    };
    let run = run
        .parse()
        .ok()
        .and_then(|key| state.find_run(key))
        .filter(|run| state.runs.get(run).is_some_and(is_readable));
    let mut runs = worker.other_runs.lock();
    runs.retain(|(by, _)| own_fence(state, worker.id, *by).is_ok());
    if runs.len() >= MAX_OTHER_RUNS {
        return Err(denied(format!("the jobs of one worker can read at most {MAX_OTHER_RUNS} other runs")));
    }
    runs.extend(run.map(|run| (attempt, run)));
    Ok(())
}
