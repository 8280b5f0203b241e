//! The actor that owns one attempt on this node, from its start or adoption until its result is reported and
//! its resources are removed.

use std::sync::Arc;

use attempt::work::{AttemptProgress, AttemptResult, Task};
use domain::{AttemptId, Fence};
use ractor::{Actor, ActorProcessingErr, ActorRef};
use state_machine::AttemptReport;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{Instrument, Span, error_span};

use super::clearance::ClusterClearance;
use super::context::RunnerContext;
use super::execution;
use super::messages::RunnerMessage;
use crate::mailbox::{Address, Backlog, Mail, Tasks};

/// Runs one attempt. If this actor stops before the attempt ends, the container keeps running and the next
/// runner adopts it.
pub(super) struct Runner;

/// The work that a runner is started for.
pub(super) enum Duty {
    /// Runs the attempt. An adopted attempt has started before a restart.
    Run { slot: u16, adopted: bool },
    /// Reports this result without running the attempt.
    EndWithoutRunning(AttemptResult),
    /// Reports a result that was stored on disk before a restart.
    ReportStored(AttemptReport),
    /// Removes the attempt's leftover containers and files.
    Clean,
}

pub(super) struct Arguments {
    pub context: RunnerContext,
    pub attempt: AttemptId,
    pub fence: Fence,
    pub paused: bool,
    /// When the attempt must stop, unless the node's lease is renewed.
    pub deadline: watch::Receiver<Option<Instant>>,
    pub kill: CancellationToken,
    pub duty: Duty,
    pub backlog: Backlog,
}

pub(super) struct State {
    tasks: Tasks<RunnerMessage>,
    /// A tracing span at error level, so that log lines carry the attempt's id at every log level.
    span: Span,
    paused: watch::Sender<bool>,
    cancel: CancellationToken,
}

impl Actor for Runner {
    type Msg = Mail<RunnerMessage>;
    type State = State;
    type Arguments = Arguments;

    async fn pre_start(
        &self,
        myself: ActorRef<Self::Msg>,
        arguments: Arguments,
    ) -> Result<State, ActorProcessingErr> {
        let Arguments { context, attempt, fence, paused, deadline, kill, duty, backlog } = arguments;
        let mut state = State {
            tasks: Tasks::new("runner", Address::new(myself, backlog)),
            span: error_span!(parent: None, "attempt", id = %attempt),
            paused: watch::Sender::new(paused),
            cancel: CancellationToken::new(),
        };

        match duty {
            Duty::Run { slot, adopted } => {
                let (progress, progress_updates) = watch::channel(AttemptProgress::default());
                let task = Task {
                    attempt,
                    fence,
                    slot,
                    adopted,
                    start: Arc::new(ClusterClearance { context: context.clone(), attempt, fence }),
                    lease: deadline,
                    paused: state.paused.subscribe(),
                    cancel: state.cancel.clone(),
                    kill,
                    progress,
                };
                state.run(execution::run_attempt(context, task, progress_updates));
            }
            Duty::EndWithoutRunning(finished) => {
                state.run(execution::store_and_report(context, attempt, fence, finished))
            }
            Duty::ReportStored(end) => state.run(execution::report_and_clean(context, end)),
            Duty::Clean => state.run(async move { context.work.clean(attempt, fence).await }),
        }
        Ok(state)
    }

    async fn handle(
        &self,
        myself: ActorRef<Self::Msg>,
        mail: Self::Msg,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        match mail.open() {
            RunnerMessage::Cancel => state.cancel.cancel(),
            RunnerMessage::Pause(paused) => drop(state.paused.send_replace(paused)),
            RunnerMessage::Done => myself.stop(None),
        }
        Ok(())
    }

    async fn post_stop(&self, _: ActorRef<Self::Msg>, state: &mut State) -> Result<(), ActorProcessingErr> {
        state.tasks.cancel().await;
        Ok(())
    }
}

impl State {
    /// Spawns the runner's only task. The runner stops when that task has ended.
    fn run(&mut self, duty: impl Future<Output = ()> + Send + 'static) {
        let duty = duty.instrument(self.span.clone());
        self.tasks.spawn(async move {
            duty.await;
            Ok(RunnerMessage::Done)
        });
    }
}
