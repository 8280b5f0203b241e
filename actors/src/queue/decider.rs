//! Evaluates jobs that depend on the results of the jobs they need, and commits each decision to the Raft log.
//! A new leader either finds the decision committed or computes the same one again.
//!
//! A repository's jobs are evaluated one at a time, and different repositories concurrently. Slow expressions
//! therefore delay only their own repository.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use cluster_state::ClusterState;
use common::tasks::Task;
use domain::{JobDecision, JobId, Reply, RepoId};
use expansion::isolation;
use expansion::isolation::tasks::Decide;
use faults::Point;
use job_context::contexts::needs::{self, Needs};
use job_context::contexts::{self};
use ractor::ActorProcessingErr;
use tokio::sync::broadcast::error::RecvError;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;
use workflow::NoFiles;
use workflow::contexts::RunFacts;

use crate::leader::LeaderContext;
use crate::replica::ProposeError;

/// Maximum number of a repository's jobs that are decided in one round.
const MAX_BATCH: usize = 64;
/// Maximum number of repositories whose jobs are evaluated concurrently.
const MAX_REPOS: usize = 16;

pub(crate) async fn run(queue: LeaderContext, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let mut effects = queue.replica.effects();
    let mut tick = tokio::time::interval(queue.options.reconcile);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut rounds = JoinSet::new();
    let mut busy = HashSet::new();
    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            never = faults::poll_faults_at(Point::Decider) => match never {},
            Some(ended) = rounds.join_next() => {
                let (repo, is_done): (_, bool) = ended?;
                busy.remove(&repo);
                // Retry failed jobs at the next tick, not immediately.
                if !is_done {
                    continue;
                }
            }
            effect = effects.recv() => match effect {
                Ok((_, state_machine::Effect::WakeDecider)) | Err(RecvError::Lagged(_)) => {}
                Ok(_) => continue,
                Err(RecvError::Closed) => return Err("the store has closed".into()),
            },
            _ = tick.tick() => {}
        }
        for (repo, jobs) in batches(&queue.replica.state(), &busy) {
            busy.insert(repo);
            let queue = queue.clone();
            rounds.spawn(async move {
                let mut is_done = true;
                for job in jobs {
                    is_done &= decide(&queue, job).await;
                }
                (repo, is_done)
            });
        }
    }
}

/// Returns the oldest undecided jobs of each repository that has no batch in progress.
fn batches(state: &ClusterState, busy: &HashSet<Option<RepoId>>) -> BTreeMap<Option<RepoId>, Vec<JobId>> {
    let mut batches = BTreeMap::<_, Vec<_>>::new();
    for (job, ()) in state.undecided.iter() {
        let repo = state.runs.get(&job.run).and_then(|run| run.repo);
        let has_room = batches.contains_key(&repo) || busy.len() + batches.len() < MAX_REPOS;
        if has_room && !busy.contains(&repo) {
            let batch = batches.entry(repo).or_default();
            batch.extend((batch.len() < MAX_BATCH).then_some(*job));
        }
    }
    batches
}

/// Evaluates a job and proposes the decision. Returns whether the cluster accepted the decision.
async fn decide(queue: &LeaderContext, job: JobId) -> bool {
    let decision = match build_decide_task(&queue.replica.state(), job) {
        Ok(task) => queue.options.isolation.run(task, Arc::new(NoFiles)).await,
        Err(error) => Ok(JobDecision::Fail { reason: error.to_string() }),
    };
    let decision = match decision {
        Ok(decision) => decision,
        Err(error @ isolation::Error::Start(_)) => {
            queue.tasks().record_failure(Task::Decisions, "", &format!("{job}: {error}"));
            return false;
        }
        // Fail the job. Otherwise its evaluation would crash again and again without anybody noticing.
        Err(error) => JobDecision::Fail { reason: format!("failed to decide the job: {error}") },
    };
    let mut proposed =
        queue.propose(Task::Decisions, state_machine::DecideJob { job, decision }.into()).await;
    if let Err(error @ ProposeError::TooLarge { .. }) = &proposed {
        // Retrying cannot shrink the decision, so fail the job with a reason that users can see.
        let decision = JobDecision::Fail { reason: format!("the decided job is too large: {error}") };
        proposed = queue.propose(Task::Decisions, state_machine::DecideJob { job, decision }.into()).await;
    }
    match proposed {
        Ok(Reply::Refused(refusal)) => tracing::debug!(%job, %refusal, "job was already decided"),
        Ok(_) => return true,
        Err(_) => {}
    }
    false
}

#[derive(Debug, thiserror::Error)]
enum UnreadableJob {
    #[error("job {id} is not in the state")]
    Unknown { id: JobId },
    #[error("cannot read the specification of job {id}: {error}")]
    Spec { id: JobId, error: codec::Error },
}

fn build_decide_task(state: &ClusterState, id: JobId) -> Result<Decide, UnreadableJob> {
    let unknown = || UnreadableJob::Unknown { id };
    let job = state.jobs.get(&id).ok_or_else(unknown)?;
    let run = state.runs.get(&id.run).ok_or_else(unknown)?;

    let undecided =
        state.job_spec(id).map_err(|error| UnreadableJob::Spec { id, error })?.ok_or_else(unknown)?;
    let repo = run.repo.and_then(|repo| state.repos.get(&repo));
    let facts = RunFacts {
        variables: needs::variables(state, run.repo),
        labels: contexts::cluster_labels(state),
        ..contexts::run_facts(state, repo, id.run, run, state.first_runs.get(&id.run))
    };
    Ok(Decide {
        undecided,
        key: job.key.to_string(),
        contexts: state.contexts.get(&id).map(ToString::to_string).unwrap_or_default(),
        event: Arc::clone(&run.event),
        facts,
        before: needs::ancestor_results(state, id),
        cancelled: run.cancel_requested,
        needs: Needs::from_state(state, id),
        release: state.release,
    })
}
