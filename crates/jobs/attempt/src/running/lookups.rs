//! Computes `hashFiles` and resolves actions for the step driver, one lookup at a time.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures::FutureExt;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use traced::spawn_blocking;
use tracing::Instrument;
use workflow::steps::ActionLookup;

use crate::attempt_state::RunningAttempt;
use crate::published::lookup;
use crate::steps::driver::StepDriver;
use crate::steps::lookup::Lookup;
use crate::steps::outcome::StopCause;
use crate::steps::replay::ReplayEntry;

const PANICKED: &str = "the node's part of this panicked (see the node's log)";

/// The running lookup, if any. Dropping this value cancels the lookup.
#[derive(Default)]
pub(super) struct LookupTask(JoinSet<ReplayEntry>);

impl LookupTask {
    pub(super) fn is_idle(&self) -> bool {
        self.0.is_empty()
    }

    /// Waits for the running lookup's result. Returns `None` if no lookup is running.
    pub(super) async fn next(&mut self) -> Option<ReplayEntry> {
        self.0.join_next().await?.ok()
    }
}

pub(super) fn start(running: &RunningAttempt, lookups: &mut LookupTask, lookup: Lookup) {
    match lookup {
        Lookup::Hash(patterns) => {
            let machine = Arc::clone(&running.machine);
            let workspace = running.inputs.workspace.clone();
            let translated: Vec<_> =
                patterns.iter().map(|one| running.inputs.workspace.translate_paths(one)).collect();
            let task = async move {
                let stop = CancellationToken::new();
                let _stop_when_dropped = stop.clone().drop_guard();
                let hash = spawn_blocking(move || machine.hash(&workspace, &translated, &stop)).await;
                let hash =
                    hash.map_or(Err(PANICKED.to_owned()), |hash| hash.map_err(|error| error.to_string()));
                ReplayEntry::Hash(patterns, hash)
            };
            lookups.0.spawn(task.in_current_span());
        }
        Lookup::Action(wanted) => {
            let attempt = running.task.attempt;
            let step = wanted.step.clone();
            let provider = running.action_provider();
            let task = async move {
                let found =
                    AssertUnwindSafe(lookup::resolve_action(provider, attempt, wanted)).catch_unwind().await;
                ReplayEntry::Action(
                    step,
                    found.unwrap_or_else(|_| ActionLookup::Unusable(PANICKED.to_owned())),
                )
            };
            lookups.0.spawn(task.in_current_span());
        }
    }
}

/// Copies the rest of the spool and completes pending `hashFiles` lookups. Gives up if the attempt has filled a disk.
pub(super) async fn drain(running: &mut RunningAttempt) -> Result<(), StopCause> {
    let mut lookups = LookupTask::default();
    running.node.disk_guard.check_now().await;
    loop {
        if let Some(why) = running.disk.stop_reason() {
            return Err(StopCause::FilledDisk(why));
        }
        if running.log.pump().await.map_err(StopCause::from_log_error)? {
            running.node.disk_guard.check_log(&running.disk).await;
            continue;
        }
        // Skip action lookups, because no more steps will run.
        let lookup = running
            .log
            .driver()
            .and_then(StepDriver::pending_lookup)
            .filter(|lookup| matches!(lookup, Lookup::Hash(_)));
        let Some(lookup) = lookup.cloned() else { return Ok(()) };
        start(running, &mut lookups, lookup);
        let answer = tokio::select! {
            () = running.task.kill.cancelled() => None,
            answer = lookups.next() => answer,
        };
        let Some(answer) = answer else { return Ok(()) };
        running.log.record(answer).await.map_err(StopCause::from_log_error)?;
    }
}
