//! Owns one attempt on this node, from its start or adoption until its end is reported and it is cleaned up.

use std::sync::Arc;

use domain::{AttemptId, AttemptReport, Fence};
use ractor::{Actor, ActorProcessingErr, ActorRef};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::work::{Finished, Start, Task, Told};
use super::{Shared, attempt};
use crate::mailbox::{Address, Backlog, Mail, Tasks};

/// Runs one attempt. If this actor stops before the attempt ends, the container keeps running and the next
/// runner adopts it.
pub(super) struct Runner;

#[derive(Debug)]
pub(super) enum Message {
    /// Ask the attempt to end, with its grace period.
    Cancel,
    /// Pause the attempt (true) or resume it (false).
    Pause(bool),
    /// The duty is done.
    Done,
}

/// What the runner does for the attempt.
pub(super) enum Duty {
    Run {
        slot: u16,
        adopted: bool,
    },
    /// Report this end without running anything.
    Conclude(Finished),
    /// Report a result that was stored before a restart.
    Report(AttemptReport),
    /// Remove what is left of the attempt.
    Clean,
}

pub(super) struct Arguments {
    pub shared: Shared,
    pub attempt: AttemptId,
    pub fence: Fence,
    pub paused: bool,
    pub kill: CancellationToken,
    pub duty: Duty,
    pub backlog: Backlog,
}

pub(super) struct State {
    tasks: Tasks<Message>,
    paused: watch::Sender<bool>,
    cancel: CancellationToken,
}

impl Actor for Runner {
    type Msg = Mail<Message>;
    type State = State;
    type Arguments = Arguments;

    async fn pre_start(
        &self,
        myself: ActorRef<Self::Msg>,
        arguments: Arguments,
    ) -> Result<State, ActorProcessingErr> {
        let Arguments { shared, attempt, fence, paused, kill, duty, backlog } = arguments;
        let mut state = State {
            tasks: Tasks::new("runner", Address::new(myself, backlog)),
            paused: watch::channel(paused).0,
            cancel: CancellationToken::new(),
        };
        let (progress, told) = watch::channel(Told::default());
        let task = |slot, adopted| Task {
            attempt,
            fence,
            slot,
            adopted,
            start: Start {
                replica: Arc::clone(&shared.replica),
                node: shared.options.facts.node,
                attempt,
                fence,
            },
            lease: shared.deadline.subscribe(),
            paused: state.paused.subscribe(),
            cancel: state.cancel.clone(),
            kill,
            progress,
        };
        match duty {
            Duty::Run { slot, adopted } => {
                let task = task(slot, adopted);
                state.run(attempt::run_attempt(shared, task, told));
            }
            Duty::Conclude(finished) => state.run(attempt::report_end(shared, attempt, fence, finished)),
            Duty::Report(end) => state.run(attempt::report_and_clean(shared, end)),
            Duty::Clean => state.run(async move { shared.work.clean(attempt, fence).await }),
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
            Message::Cancel => state.cancel.cancel(),
            Message::Pause(paused) => drop(state.paused.send_replace(paused)),
            Message::Done => myself.stop(None),
        }
        Ok(())
    }

    async fn post_stop(&self, _: ActorRef<Self::Msg>, state: &mut State) -> Result<(), ActorProcessingErr> {
        state.tasks.cancel().await;
        Ok(())
    }
}

impl State {
    fn run(&mut self, duty: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(async move {
            duty.await;
            Ok(Message::Done)
        });
    }
}
