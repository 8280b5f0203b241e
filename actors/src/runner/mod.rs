//! Runs the attempts that the leader has placed on this node.
//!
//! [`Runners`] is the handle that takes the leader's requests. The [`supervisor`] gives each attempt a slot
//! and an [`attempt_runner`], whose work is in [`execution`]. The supervisor also expands deliveries, and
//! adopts the attempts that have survived a restart.
//!
//! Attempts may run only while the node has a *lease*: a time-limited right from the leader, which
//! [`heartbeat`] renews. The node treats its lease as expired a little earlier than the leader does, and that
//! difference is the safety *margin*. [`children`] lists the other tasks.

mod attempt_runner;
mod clearance;
mod contents;
mod context;
mod execution;
mod handle;
mod heartbeat;
pub(crate) mod margin;
mod messages;
mod options;
mod properties;
pub mod reaper;
mod state_watcher;
mod supervisor;

use ractor::ActorProcessingErr;
use tokio_util::sync::CancellationToken;

use crate::gateway::Gateway;
use crate::supervisor::Child;
use supervisor::RunnerSupervisor;

pub use expansion::delivery::WorkflowSources;
pub use handle::{RunnerStatus, Runners};
pub use options::Options;

/// Builds the supervised actors and tasks that run attempts. The heartbeat task starts before the runners,
/// because they need its lease.
///
/// The names are labels of metrics, so they stay as they are, even where a module has another name.
pub(crate) fn children(runners: &Runners, gateway: &Gateway, sources: &WorkflowSources) -> Vec<Child> {
    let gateway = gateway.clone();
    vec![
        // Measures how long this process stalls, so that the lease's margin can grow to match.
        task(runners, "stalls", |runners, stop| {
            let tasks = runners.context.tasks().clone();
            until_stopped(stop, margin::measure_stalls(runners.context.margin, tasks))
        }),
        // Passes pauses and cancels from the replicated state to the runners.
        task(runners, "heed", state_watcher::run),
        // Registers the node, and renews its lease.
        task(runners, "heart", move |runners, stop| heartbeat::run(runners, gateway.clone(), stop)),
        runner_supervisor(runners.clone(), sources.clone()),
        // Removes the containers and files that no attempt owns any more.
        task(runners, "reaper", reaper::run),
        // Deletes the files of ended attempts, and whatever exceeds the disk's budget.
        task(runners, "disk space", |runners, stop| async move {
            runners.context.work.free_space(stop).await;
            Ok(())
        }),
        // Unpacks checkouts and caches, and starts containers, before jobs ask for them.
        task(runners, "preparation", |runners, stop| async move {
            runners.context.work.prepare_for_jobs(stop).await;
            Ok(())
        }),
        // Tells the cluster this node's pool, attributes, taints, disk space and devices.
        task(runners, "traits", |runners, stop| until_stopped(stop, properties::announce(runners.context))),
        // Tells the cluster which images and repositories are on this node's disk.
        task(runners, "contents", |runners, stop| until_stopped(stop, contents::announce(runners.context))),
    ]
}

fn runner_supervisor(runners: Runners, sources: WorkflowSources) -> Child {
    Child::with_mailbox("runners", move |backlog| {
        (
            RunnerSupervisor,
            supervisor::Arguments { runners: runners.clone(), sources: sources.clone(), backlog },
        )
    })
}

/// Builds a child that calls `run` on each of its starts.
fn task<F>(
    runners: &Runners,
    name: &'static str,
    run: impl Fn(Runners, CancellationToken) -> F + Send + Sync + 'static,
) -> Child
where
    F: Future<Output = Result<(), ActorProcessingErr>> + Send + 'static,
{
    let runners = runners.clone();
    Child::task(name, move |stop| Box::pin(run(runners.clone(), stop)))
}

async fn until_stopped(
    stop: CancellationToken,
    work: impl Future<Output = Result<(), ActorProcessingErr>>,
) -> Result<(), ActorProcessingErr> {
    stop.run_until_cancelled(work).await.unwrap_or(Ok(()))
}
