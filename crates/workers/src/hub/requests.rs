//! Answers a worker's requests, as far as its own attempts allow.

use std::sync::atomic::Ordering;

use actors::fitness::Obstacle;
use domain::{AttemptId, ClusterState, Fence, NodeId, RecordJobSecrets, Resource};
use raft_store::ProposeError;
use serde::Serialize;

use super::{Hub, LinkedWorker, denied};
use crate::lock;
use crate::protocol::{Answer, Request};

const MAX_OBSTACLES: usize = 3;
const MAX_OBSTACLE_CHARS: usize = 300;
const MAX_OTHER_RUNS: usize = 256;

/// Returns the fence of an attempt that is open on this worker.
pub(super) fn own_fence(state: &ClusterState, worker: NodeId, id: AttemptId) -> Result<Fence, ProposeError> {
    let own = state.attempts.get(&id).filter(|attempt| attempt.node == worker && attempt.outcome.is_none());
    own.map(|attempt| attempt.fence)
        .ok_or_else(|| denied(format!("attempt {id} does not run on this worker")))
}

fn encode(answer: &impl Serialize) -> Answer {
    codec::encode(answer).map_err(denied)
}

impl Hub {
    pub(super) async fn answer(&self, worker: &LinkedWorker, request: Request) -> Answer {
        let (store, work) = (&self.parts.store, &self.parts.work);
        match request {
            Request::Heartbeat(heartbeat, obstacles) => {
                let shorten = |obstacle| match obstacle {
                    Obstacle::Firewall(why) => Obstacle::Firewall(common::text::one_line(
                        &common::text::shorten(&why, MAX_OBSTACLE_CHARS),
                    )),
                    other => other,
                };
                *lock(&worker.obstacles) = obstacles.into_iter().take(MAX_OBSTACLES).map(shorten).collect();
                encode(&self.renew_lease(worker.id, heartbeat).await)
            }
            Request::Propose(command) => encode(&Box::pin(self.propose(worker.id, *command)).await?),
            Request::CatchUp => encode(&Box::pin(store.linearizable()).await.map(drop)?),
            Request::Secrets(attempt) => Box::pin(self.secrets(worker.id, attempt)).await,
            Request::ForgeToken(attempt) => {
                self.confirm_fence(worker.id, attempt)?;
                encode(&Box::pin(work.forge_token(attempt)).await)
            }
            // Whoever has a token may revoke it.
            Request::RevokeForgeToken(token) => {
                work.revoke_forge_token(&token);
                encode(&())
            }
            Request::IdentityToken(attempt, audience) => {
                let fence = self.confirm_fence(worker.id, attempt)?;
                encode(&Box::pin(work.identity_token(attempt, fence, audience)).await.map_err(denied)?)
            }
            Request::IncludeRun(attempt, run) => encode(&include_run(&store.state(), worker, attempt, &run)?),
            Request::Repositories => encode(&Vec::from_iter(store.state().repos.iter().map(|(id, _)| *id))),
            Request::Time { clock_error_millis } => {
                worker.clock_error_millis.store(clock_error_millis, Ordering::Relaxed);
                encode(&store.clock().confirmed_time())
            }
            Request::Certificate(request) => {
                encode(&Box::pin(store.renew_certificate(worker.id, &request)).await.map_err(denied)?)
            }
        }
    }

    /// A peer that is cut off does not learn that an attempt has ended, and must not go on giving it tokens.
    fn confirm_fence(&self, worker: NodeId, attempt: AttemptId) -> Result<Fence, ProposeError> {
        self.parts.store.live_leader().ok_or(ProposeError::Unavailable)?;
        own_fence(&self.parts.store.state(), worker, attempt)
    }

    /// The audit log has the names before the worker has the values.
    async fn secrets(&self, node: NodeId, attempt: AttemptId) -> Answer {
        own_fence(&self.parts.store.state(), node, attempt)?;
        let secrets = self.parts.work.secrets(attempt.job);
        let names = Vec::from_iter(secrets.all().into_keys());
        if !names.is_empty() {
            self.commit(RecordJobSecrets { node, attempt, names }.into()).await?;
            own_fence(&self.parts.store.state(), node, attempt)?;
        }
        encode(&secrets)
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
        .filter(|run| run.event.may_use(Resource::OtherArtifacts))
        .and_then(|run| run.repo);
    let run = run
        .parse()
        .ok()
        .and_then(|key| state.find_run(key))
        .filter(|run| own.is_some() && state.repo_of(*run) == own);
    let mut runs = lock(&worker.other_runs);
    runs.retain(|(by, _)| own_fence(state, worker.id, *by).is_ok());
    if runs.len() >= MAX_OTHER_RUNS {
        return Err(denied(format!("the jobs of one worker can read at most {MAX_OTHER_RUNS} other runs")));
    }
    runs.extend(run.map(|run| (attempt, run)));
    Ok(())
}
