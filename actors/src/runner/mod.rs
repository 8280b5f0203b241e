//! Runs this node's attempts: slots, runners, adoption after a restart, results, the node's lease, and
//! expansions.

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

use std::sync::Arc;

use ractor::ActorProcessingErr;

use crate::gateway::Gateway;
use crate::supervisor::Child;
use context::RunnerContext;
use supervisor::RunnerSupervisor;

pub use expansion::delivery::WorkflowSources;
pub use handle::{RunnerStatus, Runners};
pub use options::Options;

/// Builds the supervised actors and tasks that run attempts. The heartbeat task starts before the runners,
/// because they need its lease.
pub(crate) fn children(runners: &Runners, gateway: &Gateway, sources: &WorkflowSources) -> Vec<Child> {
    let heartbeat_arguments = (runners.clone(), gateway.clone());
    let supervisor_arguments = (runners.clone(), sources.clone());
    let watched_runners = runners.clone();
    let work = Arc::clone(&runners.context.work);
    let reaped_runners = runners.clone();
    let margin = runners.context.margin.clone();
    let preparing = Arc::clone(&work);
    vec![
        Child::task("stalls", move |stop| Box::pin(margin::measure_stalls(margin.clone(), stop))),
        Child::task("heed", move |stop| Box::pin(state_watcher::run(watched_runners.clone(), stop))),
        Child::task("heart", move |stop| {
            Box::pin(heartbeat::run(heartbeat_arguments.0.clone(), heartbeat_arguments.1.clone(), stop))
        }),
        Child::with_mailbox("runners", move |backlog| {
            let (runners, sources) = supervisor_arguments.clone();
            (RunnerSupervisor, supervisor::Arguments { runners, sources, backlog })
        }),
        Child::task("reaper", move |stop| Box::pin(reaper::run(reaped_runners.clone(), stop))),
        Child::task("disk space", move |stop| {
            let work = Arc::clone(&work);
            Box::pin(async move {
                work.free_space(stop).await;
                Ok(())
            })
        }),
        Child::task("preparation", move |stop| {
            let work = Arc::clone(&preparing);
            Box::pin(async move {
                work.prepare_for_jobs(stop).await;
                Ok(())
            })
        }),
        announcer(runners, "traits", properties::announce),
        announcer(runners, "contents", contents::announce),
    ]
}

fn announcer<F>(runners: &Runners, name: &'static str, announce: fn(RunnerContext) -> F) -> Child
where
    F: Future<Output = Result<(), ActorProcessingErr>> + Send + 'static,
{
    let context = runners.context.clone();
    Child::task(name, move |stop| {
        let announcing = announce(context.clone());
        Box::pin(async move { stop.run_until_cancelled(announcing).await.unwrap_or(Ok(())) })
    })
}
