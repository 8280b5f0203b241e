//! Runs the attempts that the leader has placed on this node.
//!
//! [`Runners`] is the handle that takes the leader's requests. The [`supervisor`] gives each attempt a slot
//! and an [`attempt_runner`], whose work is in [`execution`]. The supervisor also expands deliveries, and
//! adopts the attempts that have survived a restart.
//!
//! Attempts may run only while the node has a lease, which [`heartbeat`] renews. [`children`] lists the other
//! tasks.

mod attempt_runner;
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
/// because they need its lease. The names appear in metrics.
pub(crate) fn children(runners: &Runners, gateway: &Gateway, sources: &WorkflowSources) -> Vec<Child> {
    let gateway = gateway.clone();
    vec![
        task(runners, "stalls", |runners, stop| margin::measure_stalls(runners.context.margin, stop)),
        task(runners, "heed", state_watcher::run),
        task(runners, "heart", move |runners, stop| heartbeat::run(runners, gateway.clone(), stop)),
        runner_supervisor(runners.clone(), sources.clone()),
        task(runners, "reaper", reaper::run),
        task(runners, "disk space", |runners, stop| async move {
            runners.context.work.free_space(stop).await;
            Ok(())
        }),
        task(runners, "preparation", |runners, stop| async move {
            runners.context.work.prepare_for_jobs(stop).await;
            Ok(())
        }),
        task(runners, "traits", |runners, stop| until_stopped(stop, properties::announce(runners.context))),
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
