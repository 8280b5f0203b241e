//! The requests that clients send to a store, and how their answers are read.

use std::sync::Arc;

use cluster_state::ClusterState;
use domain::{
    AttemptId, BootId, Capacity, Condition, Fence, JobId, Labels, NewJob, NewRun, NodeId, Outcome, Release,
    Reply, RepoId, Resources, RunId, Sealed, SpecBytes, Timestamp,
};
use raft_store::{Committed, ProposeError, Store};
use state_machine::{AttemptReport, Command, NodeRegistration, Placement, Progress};

use crate::history::JobState;
use crate::node::ADMIN;

/// The node that jobs are placed on. It exists only in the replicated state, not in the simulated cluster.
const WORKER: NodeId = NodeId(1);

/// One request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Request {
    /// Registers the worker.
    Register,
    /// Writes a register.
    Write { key: u64, value: u64 },
    /// Reads a register.
    ReadRegister { key: u64 },
    /// Submits a run with an idempotency key.
    Submit { key: u64, run: u64 },
    /// Reads the run of an idempotency key.
    ReadOnce { key: u64 },
    /// Places a job.
    Place { run: u64, number: u16 },
    /// Reports that an attempt has started.
    Start { run: u64, number: u16, fence: u64 },
    /// Reports that an attempt has ended.
    Finish { run: u64, number: u16, fence: u64 },
    /// Takes an attempt back before it starts.
    Unplace { run: u64, number: u16, fence: u64 },
    /// Reads a job.
    ReadJob { run: u64 },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Observation {
    Register(u64),
    /// The run of an idempotency key.
    Once(u64),
    Job(JobState),
}

/// The result of a request.
#[derive(Debug, Clone)]
pub enum RequestOutcome {
    Committed(Committed),
    Observation(Observation),
    Failed(ProposeError),
}

fn job(run: u64) -> JobId {
    JobId { run: RunId(u128::from(run)), index: 0 }
}

fn repo_name(key: u64) -> String {
    format!("r{key}")
}

impl Request {
    /// Sends the request to a store.
    pub async fn perform(self, store: Store) -> RequestOutcome {
        let Some(command) = self.command() else {
            return match store.linearizable().await {
                Ok(_) => self
                    .look(&store.state())
                    .map_or(RequestOutcome::Failed(ProposeError::Unavailable), RequestOutcome::Observation),
                Err(error) => RequestOutcome::Failed(error),
            };
        };
        match store.on_behalf_of(&ADMIN).propose(command).await {
            Ok(committed) => RequestOutcome::Committed(committed),
            Err(error) => RequestOutcome::Failed(error),
        }
    }

    /// Returns whether only the leader accepts this request from a client.
    #[must_use]
    pub fn needs_leader(&self) -> bool {
        matches!(self, Self::Place { .. } | Self::Start { .. } | Self::Finish { .. } | Self::Unplace { .. })
    }

    /// Reads the requested value from a state.
    #[must_use]
    pub fn look(&self, state: &ClusterState) -> Option<Observation> {
        match *self {
            Self::ReadRegister { key } => {
                let repo = repo_name(key).parse().ok().and_then(|name| state.find_repo(&name));
                let value = repo.and_then(|(_, repo)| repo.clone_url.strip_prefix("v:")?.parse().ok());
                Some(Observation::Register(value.unwrap_or(0)))
            }
            Self::ReadOnce { key } => {
                let record = state.keys.get(&format!("submit:k{key}").into());
                let run = record.and_then(|record| match record.target {
                    domain::KeyTarget::Run(run) => Some(run.0 as u64),
                    domain::KeyTarget::Delivery(_) => None,
                });
                Some(Observation::Once(run.unwrap_or(0)))
            }
            Self::ReadJob { run } => {
                let job = state.jobs.get(&job(run))?;
                let phase = match job.state {
                    domain::JobState::Placed => 1,
                    domain::JobState::Running => 2,
                    domain::JobState::Finished(_) => 3,
                    _ => 0,
                };
                let fence = if phase == 0 { 0 } else { job.fence.0 };
                Some(Observation::Job(JobState { phase, attempts: job.attempts, fence }))
            }
            _ => None,
        }
    }

    fn command(&self) -> Option<Command> {
        let report = |run, number, fence, what| {
            let attempt = AttemptId { job: job(run), number };
            Command::Report(AttemptReport { attempt, fence: Fence(fence), node: WORKER, what })
        };
        Some(match *self {
            Self::Register => Command::RegisterNode(worker()?),
            Self::Write { key, value } => Command::from(state_machine::PutRepo::new(
                RepoId(u128::from(value)),
                repo_name(key).parse().ok()?,
                format!("v:{value}"),
                Sealed(Arc::from(&b"a sealed secret"[..])),
            )),
            Self::Submit { key, run } => Command::from(state_machine::SubmitRun {
                key: format!("k{key}"),
                digest: [7; 32],
                sender: "client".to_owned(),
                run: new_run(run),
                max_open_jobs: u32::MAX,
            }),
            Self::Place { run, number } => Command::from(state_machine::Place {
                placements: vec![Placement { job: job(run), number, node: WORKER }],
            }),
            Self::Start { run, number, fence } => {
                report(run, number, fence, Progress::Started { at: Timestamp(1) })
            }
            Self::Finish { run, number, fence } => {
                let reason = String::new();
                let steps = Vec::new();
                let artifacts = Vec::new();
                let outcome = Outcome::Succeeded;
                report(
                    run,
                    number,
                    fence,
                    Progress::Finished {
                        outcome,
                        reason,
                        steps,
                        artifacts,
                        log_bytes: 0,
                        outputs: vec![],
                        annotations: vec![],
                        details: None.into(),
                    },
                )
            }
            Self::Unplace { run, number, fence } => Command::from(state_machine::Unplace {
                attempt: AttemptId { job: job(run), number },
                fence: Fence(fence),
                reason: "taken back".to_owned(),
            }),
            _ => return None,
        })
    }
}

/// Returns the fence of an attempt in this state.
#[must_use]
pub fn placed_fence(state: &ClusterState, run: u64, number: u16) -> Option<u64> {
    state.attempts.get(&AttemptId { job: job(run), number }).map(|attempt| attempt.fence.0)
}

/// Whether the reply says that the command succeeded.
#[must_use]
pub fn is_done(reply: &Reply) -> bool {
    match reply {
        Reply::Refused(_) => false,
        Reply::Placed { placed, .. } => *placed == 1,
        _ => true,
    }
}

fn worker() -> Option<NodeRegistration> {
    Some(NodeRegistration {
        node: WORKER,
        name: "worker".parse().ok()?,
        boot: BootId(1),
        cluster_addr: "worker:1".to_owned(),
        http_addr: "worker:2".to_owned(),
        labels: Labels::default(),
        capacity: Capacity {
            resources: Resources { cpu_millis: u32::MAX, memory_mib: u32::MAX },
            slots: u16::MAX,
        },
        version: Release::current().to_string(),
    })
}

fn new_run(run: u64) -> NewRun {
    let job = NewJob {
        key: "job".to_owned(),
        needs: Vec::new(),
        condition: Condition::Success,
        labels: Labels::default(),
        resources: Resources::default(),
        priority: 0,
        retry: domain::Retry::only_on_loss(5),
        ..NewJob::named("job")
    };
    let spec = SpecBytes(Arc::from(&[run as u8; 200][..]));
    NewRun::new(RunId(u128::from(run)), &format!("run {run}"), vec![job], vec![spec])
}
