//! Decides the jobs that depend on how other jobs ended: evaluates their expressions, and commits each
//! decision to the Raft log. A new leader either finds the decision committed or computes the same one again.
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
use job_context::contexts;
use job_context::contexts::needs::{self, Needs};
use ractor::ActorProcessingErr;
use state_machine::{DecideJob, Effect};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use workflow::NoFiles;
use workflow::contexts::RunFacts;

use crate::leader::LeaderContext;
use crate::replica::ProposeError;
use crate::wakeups::{ticker, wait_for_effect};

/// Maximum number of a repository's jobs that are decided in one batch.
const MAX_BATCH: usize = 64;
/// Maximum number of repositories whose jobs are evaluated concurrently.
const MAX_REPOS: usize = 16;

struct EndedBatch {
    /// None for the jobs that belong to no repository.
    repo: Option<RepoId>,
    are_all_decided: bool,
}

pub(crate) async fn run(leader: LeaderContext, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let mut effects = leader.replica.effects();
    let mut ticker = ticker(leader.options.reconcile);
    let mut batches = JoinSet::<EndedBatch>::new();
    let mut busy_repos = HashSet::new();

    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            never = faults::poll_faults_at(Point::Decider) => match never {},
            Some(ended) = batches.join_next() => {
                let batch = ended?;
                busy_repos.remove(&batch.repo);
                // Retry failed jobs at the next tick, not immediately.
                if !batch.are_all_decided {
                    continue;
                }
            }
            woken = wait_for_effect(&mut effects, |effect| matches!(effect, Effect::WakeDecider)) => woken?,
            _ = ticker.tick() => {}
        }

        for (repo, jobs) in next_batches(&leader.replica.state(), &busy_repos) {
            busy_repos.insert(repo);
            batches.spawn(decide_batch(leader.clone(), repo, jobs));
        }
    }
}

/// Returns the oldest undecided jobs of each repository that has no batch in progress.
fn next_batches(
    state: &ClusterState,
    busy_repos: &HashSet<Option<RepoId>>,
) -> BTreeMap<Option<RepoId>, Vec<JobId>> {
    let mut batches = BTreeMap::<_, Vec<_>>::new();
    for (job, ()) in state.undecided.iter() {
        let repo = state.runs.get(&job.run).and_then(|run| run.repo);
        let has_room = batches.contains_key(&repo) || busy_repos.len() + batches.len() < MAX_REPOS;
        if !has_room || busy_repos.contains(&repo) {
            continue;
        }

        let batch = batches.entry(repo).or_default();
        if batch.len() < MAX_BATCH {
            batch.push(*job);
        }
    }
    batches
}

async fn decide_batch(leader: LeaderContext, repo: Option<RepoId>, jobs: Vec<JobId>) -> EndedBatch {
    let mut are_all_decided = true;
    for job in jobs {
        are_all_decided &= match evaluate(&leader, job).await {
            Some(decision) => commit_decision(&leader, job, decision).await,
            None => false,
        };
    }
    EndedBatch { repo, are_all_decided }
}

/// Evaluates a job's expressions. Returns None if the evaluation could not start, and is to be tried again.
async fn evaluate(leader: &LeaderContext, job: JobId) -> Option<JobDecision> {
    let evaluated = match build_decide_task(&leader.replica.state(), job) {
        Ok(task) => leader.options.isolation.run(task, Arc::new(NoFiles)).await,
        Err(error) => return Some(JobDecision::Fail { reason: error.to_string() }),
    };

    match evaluated {
        Ok(mut decision) => {
            leader.replica.state().mark_decided_effects(job, &mut decision);
            Some(decision)
        }
        Err(error @ isolation::Error::Start(_)) => {
            leader.tasks().record_failure(Task::Decisions, "", &format!("{job}: {error}"));
            None
        }
        // Fail the job. Otherwise its evaluation would crash again and again without anybody noticing.
        Err(error) => Some(JobDecision::Fail { reason: format!("failed to decide the job: {error}") }),
    }
}

/// Proposes a decision, and returns whether the cluster accepted it.
async fn commit_decision(leader: &LeaderContext, job: JobId, decision: JobDecision) -> bool {
    let propose = |decision| leader.propose(Task::Decisions, DecideJob { job, decision }.into());

    let mut proposed = propose(decision).await;
    if let Err(error @ ProposeError::TooLarge { .. }) = &proposed {
        // Retrying cannot shrink the decision, so fail the job with a reason that users can see.
        let reason = format!("the decided job is too large: {error}");
        proposed = propose(JobDecision::Fail { reason }).await;
    }

    match proposed {
        Ok(Reply::Refused(refusal)) => {
            tracing::debug!(%job, %refusal, "job was already decided");
            false
        }
        Ok(_) => true,
        Err(_) => false,
    }
}

#[derive(Debug, thiserror::Error)]
enum UnreadableJob {
    #[error("job {id} is not in the state")]
    Unknown { id: JobId },
    #[error("cannot read the specification of job {id}: {error}")]
    Spec { id: JobId, error: codec::Error },
}

/// Collects from the state all that the evaluation needs, because it may run in another process.
fn build_decide_task(state: &ClusterState, id: JobId) -> Result<Decide, UnreadableJob> {
    let unknown = || UnreadableJob::Unknown { id };
    let job = state.jobs.get(&id).ok_or_else(unknown)?;
    let run = state.runs.get(&id.run).ok_or_else(unknown)?;
    let spec = state.job_spec(id).map_err(|error| UnreadableJob::Spec { id, error })?;
    let undecided = spec.ok_or_else(unknown)?;

    let repo = run.repo.and_then(|repo| state.repos.get(&repo));
    let facts = RunFacts {
        variables: needs::variables(state, run.repo, &run.event),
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
    })
}
