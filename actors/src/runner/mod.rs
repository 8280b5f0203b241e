//! Runs this node's attempts: slots, runners, adoption after a restart, results, the node's lease, and
//! expansions.
//!
//! Must not depend on containers (see [`work::Work`]) or on how the queue decides.

mod attempt;
mod contents;
mod ending;
pub(crate) mod expander;
mod heart;
mod heed;
mod margin;
pub mod reaper;
mod report;
#[allow(clippy::module_inception, reason = "the actor's own name")]
mod runner;
mod start;
mod supervisor;
mod traits;
pub mod work;

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use domain::{
    AttemptId, ClusterState, DeliveryId, Fence, Holding, JobState, NodeFacts, NodeId, NodeTraits, Timestamp,
};
use ractor::ActorProcessingErr;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::fitness::Fitness;
use crate::gateway::{Answer, Gateway, Outcome as Reply, Rejection};
use crate::mailbox::{Address, Directory};
use crate::replica::SharedReplica;
use crate::supervisor::Child;
use attempt::SharedWork;
pub use expander::Sources;
pub(crate) use expander::pause as expansion_pause;
use margin::Margin;
use supervisor::{Message, RunnerSupervisor};

/// The runner supervisor refuses new orders while this many messages wait for it.
const MAX_WAITING: usize = 1024;

/// How this node runs attempts.
#[derive(Debug, Clone)]
pub struct Options {
    /// What this node tells the cluster about itself when it registers.
    pub facts: NodeFacts,
    /// What it announces after that.
    pub traits: Arc<NodeTraits>,
    pub fitness: Fitness,
    /// Directory with one subdirectory per attempt.
    pub attempts: PathBuf,
    /// Time between two heartbeats to the leader.
    pub heartbeat: Duration,
    /// How long attempts may run after registration before the first heartbeat is answered. At most the lease
    /// that the leader grants (`queue::Options::lease`).
    pub first_lease: Duration,
    /// This node's lease ends at least this much earlier than the leader's record of it.
    pub margin: Duration,
    pub storage: copies::ClusterStorage,
    pub reaper: reaper::Options,
}

/// State shared by all actors and tasks of this module.
#[derive(Clone)]
struct Shared {
    replica: SharedReplica,
    work: SharedWork,
    options: Arc<Options>,
    held: Arc<Mutex<HashMap<AttemptId, Held>>>,
    /// Attempts must stop at this time. None until the first lease is granted, and after a lease has expired.
    deadline: watch::Sender<Option<Instant>>,
    /// How much earlier `deadline` is than the end of the lease that the leader granted.
    margin: Margin,
    /// Whether this process has registered. The local state then includes the registration.
    registered: watch::Sender<bool>,
    /// Whether this process has ended attempts at its drain deadline.
    drained: Arc<AtomicBool>,
    /// Wakes the heart, which can then offer slots.
    traits_announced: Arc<Notify>,
    /// The attempt may have pulled an image or fetched sources.
    attempt_ended: Arc<Notify>,
    supervisor: Directory<Message>,
}

/// An attempt that has a runner here, and what the runner was told. It is told each thing once.
#[derive(Debug)]
struct Held {
    fence: Fence,
    /// None if the attempt has ended and has no containers.
    slot: Option<u16>,
    since: Timestamp,
    runner: Address<runner::Message>,
    paused: bool,
    cancelled: bool,
    /// Kills the attempt at once. A message could arrive after this node has a new lease, which must not let the attempt go on.
    kill: CancellationToken,
}

impl Held {
    fn cancel(&mut self) {
        if !std::mem::replace(&mut self.cancelled, true) {
            self.runner.send(runner::Message::Cancel);
        }
    }

    fn pause(&mut self, paused: bool) {
        if std::mem::replace(&mut self.paused, paused) != paused {
            self.runner.send(runner::Message::Pause(paused));
        }
    }
}

/// A runner as operators see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunnerStatus {
    pub attempt: AttemptId,
    pub since: Timestamp,
    /// Messages in its mailbox.
    pub waiting: usize,
}

/// Sends orders to this node's runner supervisor. Clones share their state.
#[derive(Clone)]
pub struct Runners {
    shared: Shared,
    ready: watch::Sender<bool>,
    busy: watch::Sender<usize>,
}

impl std::fmt::Debug for Runners {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Runners").field("holds", &self.holdings()).finish_non_exhaustive()
    }
}

impl Runners {
    #[must_use]
    pub fn new(replica: SharedReplica, work: Arc<dyn work::Work>, options: Options) -> Self {
        let shared = Shared {
            replica,
            work,
            margin: Margin::new(options.margin),
            options: Arc::new(options),
            held: Arc::default(),
            deadline: watch::channel(None).0,
            registered: watch::channel(false).0,
            drained: Arc::default(),
            traits_announced: Arc::default(),
            attempt_ended: Arc::default(),
            supervisor: Directory::default(),
        };
        Self { shared, ready: watch::channel(false).0, busy: watch::channel(0).0 }
    }

    /// Attempts that have a runner here, including those that have ended but are not reported yet.
    #[must_use]
    pub fn holdings(&self) -> Vec<Holding> {
        let held = lock(&self.shared);
        held.iter().map(|(id, h)| Holding { job: id.job, number: id.number, fence: h.fence }).collect()
    }

    #[must_use]
    pub fn statuses(&self) -> Vec<RunnerStatus> {
        let status = |(attempt, held): (&AttemptId, &Held)| RunnerStatus {
            attempt: *attempt,
            since: held.since,
            waiting: held.runner.backlog().count(),
        };
        let mut all: Vec<_> = lock(&self.shared).iter().map(status).collect();
        all.sort_by_key(|runner| runner.attempt);
        all
    }

    /// Orders the start of an attempt. Returns when the order is accepted, not when it is carried out.
    ///
    /// # Errors
    /// [`Rejection::Unavailable`] while this node starts, [`Rejection::Busy`] while too many orders wait.
    pub async fn start(&self, attempt: AttemptId, fence: Fence) -> Reply {
        self.order(fence, Message::Start(attempt, fence)).await
    }

    /// Orders the end of an attempt. Returns when the order is accepted.
    ///
    /// # Errors
    /// As [`Runners::start`].
    pub async fn cancel(&self, attempt: AttemptId, fence: Fence) -> Reply {
        self.order(fence, Message::Cancel(attempt, fence)).await
    }

    /// Orders the expansion of a delivery. Returns when the order is accepted.
    ///
    /// # Errors
    /// As [`Runners::start`].
    pub async fn expand(&self, delivery: DeliveryId, fence: Fence) -> Reply {
        self.order(fence, Message::Expand(delivery, fence)).await
    }

    /// Waits until the entry at the fence (a log index) is applied here, because only then does the local
    /// state contain what the order refers to.
    async fn order(&self, fence: Fence, order: Message) -> Reply {
        if !*self.ready.borrow() {
            return Err(Rejection::Unavailable);
        }
        let mut applied = self.shared.replica.applied();
        applied.wait_for(|index| *index >= fence.0).await.map_err(|_| Rejection::Unavailable)?;
        self.send(order)?;
        Ok(Answer::Done)
    }

    fn send(&self, order: Message) -> Result<(), Rejection> {
        let supervisor = self.shared.supervisor.find().ok_or(Rejection::Unavailable)?;
        if supervisor.backlog().count() >= MAX_WAITING {
            return Err(Rejection::Busy);
        }
        supervisor.send(order).then_some(()).ok_or(Rejection::Unavailable)
    }

    /// The children for this node's supervisor. The heart starts before the runners, which need its lease.
    #[must_use]
    pub fn children(&self, gateway: &Gateway, sources: &Sources) -> Vec<Child> {
        let (heart, of_runners) = ((self.clone(), gateway.clone()), (self.clone(), sources.clone()));
        let (of_heed, work) = (self.clone(), Arc::clone(&self.shared.work));
        let (of_reaper, margin) = (self.clone(), self.shared.margin.clone());
        vec![
            Child::task("stalls", move |stop| Box::pin(margin::watch(margin.clone(), stop))),
            Child::task("heed", move |stop| Box::pin(heed::run(of_heed.clone(), stop))),
            Child::task("heart", move |stop| Box::pin(heart::run(heart.0.clone(), heart.1.clone(), stop))),
            Child::with_mailbox("runners", move |backlog| {
                let (runners, sources) = of_runners.clone();
                (RunnerSupervisor, supervisor::Arguments { runners, sources, backlog })
            }),
            Child::task("reaper", move |stop| Box::pin(reaper::run(of_reaper.clone(), stop))),
            Child::task("disk space", move |stop| {
                let work = Arc::clone(&work);
                Box::pin(async move {
                    work.free_space(stop).await;
                    Ok(())
                })
            }),
            self.announcer("traits", traits::announce),
            self.announcer("contents", contents::announce),
        ]
    }

    fn announcer<F>(&self, name: &'static str, announce: fn(Shared) -> F) -> Child
    where
        F: Future<Output = Result<(), ActorProcessingErr>> + Send + 'static,
    {
        let shared = self.shared.clone();
        Child::task(name, move |stop| {
            let announcing = announce(shared.clone());
            Box::pin(async move { stop.run_until_cancelled(announcing).await.unwrap_or(Ok(())) })
        })
    }
}

fn lock(shared: &Shared) -> std::sync::MutexGuard<'_, HashMap<AttemptId, Held>> {
    shared.held.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The state of the attempt's job, if the job's current attempt is this one, on this node, with this fence.
fn present(state: &ClusterState, node: NodeId, attempt: AttemptId, fence: Fence) -> Option<JobState> {
    let job = state.jobs.get(&attempt.job)?;
    let mine = job.node == node && job.fence == fence && job.attempts == attempt.number;
    (mine && matches!(job.state, JobState::Placed | JobState::Running)).then_some(job.state)
}
