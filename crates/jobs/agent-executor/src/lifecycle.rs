//! The phases of an attempt on a driver's machine.

use std::sync::Arc;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::machine::AgentMachine;
use super::{host_disk, start};
use attempt::attempt_state::RunningAttempt;
use attempt::error::AttemptError;
use attempt::executor::{MachineEvents, MachineLifecycle, PreparedMachine};
use attempt::machine::MachineState;
use attempt::steps::outcome::Conclusion;
use attempt::work::Task;

impl MachineLifecycle for AgentMachine {
    fn open<'a>(&'a self, task: &'a Task) -> BoxFuture<'a, Result<(), AttemptError>> {
        start::open(self, task).boxed()
    }

    fn prepare<'m: 'r, 'r>(
        &'m self,
        running: &'r mut RunningAttempt,
    ) -> BoxFuture<'r, Result<Box<dyn PreparedMachine + 'm>, AttemptError>> {
        Box::pin(async move { Ok(Box::new(start::prepare(self, running).await?) as _) })
    }

    fn adopt<'a>(
        &'a self,
        _: &'a RunningAttempt,
    ) -> BoxFuture<'a, Result<Option<MachineState>, AttemptError>> {
        start::adopt(self).boxed()
    }

    fn serve(&self, _: &RunningAttempt) -> MachineEvents<'_> {
        let agent = self.agent();
        let wakeups = stream::unfold(Arc::clone(&agent.spool_has_grown), async |grown| {
            grown.notified().await;
            Some(((), grown))
        });
        let notices = agent.notices.lock().take().unwrap_or_else(|| mpsc::unbounded_channel().1);
        MachineEvents {
            ended: self.wait().boxed(),
            processes_ended: std::future::pending().boxed(),
            wakeups: wakeups.boxed(),
            notices,
            tasks: JoinSet::new(),
        }
    }

    fn finish<'a>(
        &'a self,
        running: &'a mut RunningAttempt,
        conclusion: Conclusion,
    ) -> BoxFuture<'a, Conclusion> {
        host_disk::conclude(self, running, conclusion).boxed()
    }
}
