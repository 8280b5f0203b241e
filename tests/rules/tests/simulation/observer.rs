//! A client that knows the cluster only from its changes.

use std::collections::BTreeMap;

use cluster_state::ClusterState;
use domain::{
    Change, ChangeId, ChangeSubject, JobChange, JobId, JobState, NodeChange, NodeId, Outcome, RepoId,
    RunChange, RunId,
};

#[derive(Debug, Default, PartialEq)]
pub struct Observer {
    runs: BTreeMap<RunId, Run>,
    jobs: BTreeMap<JobId, Job>,
    /// Whether each drains, and whether it is lost.
    nodes: BTreeMap<NodeId, (bool, bool)>,
}

#[derive(Debug, Default, PartialEq)]
struct Run {
    repo: Option<RepoId>,
    unapproved: bool,
    paused: bool,
    cancelled: bool,
    outcome: Option<Outcome>,
}

#[derive(Debug, Default, PartialEq)]
struct Job {
    at: (JobState, u16, NodeId),
    reused: bool,
    cancelling: bool,
    paused: bool,
}

/// The number of jobs that a job waits for changes without an event.
fn plain(state: JobState) -> JobState {
    if matches!(state, JobState::Waiting(_)) { JobState::Waiting(0) } else { state }
}

impl Observer {
    /// Folds the changes of one entry, and compares the result with the state.
    pub fn follow(&mut self, index: u64, changes: &[Change], state: &ClusterState) -> Result<(), String> {
        for (ordinal, change) in (0..).zip(changes) {
            let folded = self.fold(change.subject).filter(|()| change.id == ChangeId { index, ordinal });
            folded.ok_or_else(|| format!("{change:?} is out of order"))?;
        }
        let real = Self::of(state);
        if *self == real { Ok(()) } else { Err(format!("the changes give {self:?}, the state is {real:?}")) }
    }

    fn fold(&mut self, subject: ChangeSubject) -> Option<()> {
        match subject {
            ChangeSubject::Run { run, repo, how } => match how {
                RunChange::Created => drop(self.runs.insert(run, Run { repo, ..Run::default() })),
                RunChange::AwaitsApproval => self.open(run)?.unapproved = true,
                RunChange::Approved => self.open(run)?.unapproved = false,
                RunChange::Paused => self.open(run)?.paused = true,
                RunChange::Resumed => self.open(run)?.paused = false,
                RunChange::CancelRequested => self.open(run)?.cancelled = true,
                RunChange::Finished(outcome) => {
                    let run = self.open(run)?;
                    run.outcome = Some(outcome);
                    run.paused = false;
                    run.unapproved = false;
                }
                RunChange::Removed => {
                    self.runs.remove(&run)?;
                    self.jobs.retain(|job, _| job.run != run);
                }
            },
            ChangeSubject::Job { job, state, attempt, node, how } => {
                self.open(job.run)?;
                let job = self.jobs.entry(job).or_default();
                let at = (plain(state), attempt, node);
                match how {
                    JobChange::State => {
                        job.at = at;
                        job.paused &= state == JobState::Running;
                        job.cancelling &= !matches!(state, JobState::Finished(_));
                    }
                    JobChange::Reused => {
                        job.at = at;
                        job.reused = true;
                    }
                    JobChange::CancelRequested => job.cancelling = true,
                    JobChange::Paused => job.paused = true,
                    JobChange::Resumed => job.paused = false,
                    JobChange::AwaitsReview | JobChange::Approved | JobChange::Steps => {}
                }
                return (job.at == at).then_some(());
            }
            ChangeSubject::Node { node, drains, how } => match how {
                NodeChange::Registered => drop(self.nodes.insert(node, (drains, false))),
                NodeChange::Drain => self.nodes.get_mut(&node)?.0 = drains,
                NodeChange::Lost => self.nodes.get_mut(&node)?.1 = true,
                NodeChange::Removed => drop(self.nodes.remove(&node)?),
            },
        }
        Some(())
    }

    fn open(&mut self, run: RunId) -> Option<&mut Run> {
        self.runs.get_mut(&run).filter(|run| run.outcome.is_none())
    }

    fn of(state: &ClusterState) -> Self {
        let run = |id, run: &domain::Run| Run {
            repo: run.repo,
            unapproved: state.unapproved.contains(id),
            paused: state.paused_runs.contains(id),
            cancelled: run.cancel_requested,
            outcome: run.outcome,
        };
        let job = |id, job: &domain::Job| Job {
            at: (plain(job.state), job.attempts, job.node),
            reused: state.reused.contains(id),
            cancelling: job.cancel_requested && job.outcome().is_none(),
            paused: state.paused_attempts.contains(&job.attempt_id(*id)),
        };
        Self {
            runs: state.runs.iter().map(|(id, one)| (*id, run(id, one))).collect(),
            jobs: state.jobs.iter().map(|(id, one)| (*id, job(id, one))).collect(),
            nodes: state.nodes.iter().map(|(id, node)| (*id, (node.drains(), node.lost))).collect(),
        }
    }
}
