//! The phases of an attempt in containers.

use domain::Outcome;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::adopt::adopt;
use super::machine::ContainerMachine;
use super::prepare::prepare;
use super::{docker_server, job_engine, reuse, rootless_engine, services};
use crate::requests::EngineRequests;
use attempt::attempt_state::RunningAttempt;
use attempt::error::AttemptError;
use attempt::executor::{MachineEvents, MachineLifecycle, PreparedMachine};
use attempt::machine::MachineState;
use attempt::steps::outcome::Conclusion;
use attempt::work::Task;

impl MachineLifecycle for ContainerMachine {
    fn open<'a>(&'a self, _: &'a Task) -> BoxFuture<'a, Result<(), AttemptError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn prepare<'m: 'r, 'r>(
        &'m self,
        running: &'r mut RunningAttempt,
    ) -> BoxFuture<'r, Result<Box<dyn PreparedMachine + 'm>, AttemptError>> {
        Box::pin(async move { Ok(Box::new(prepare(self, running).await?) as _) })
    }

    fn adopt<'a>(
        &'a self,
        running: &'a RunningAttempt,
    ) -> BoxFuture<'a, Result<Option<MachineState>, AttemptError>> {
        adopt(self, running).boxed()
    }

    fn serve(&self, running: &RunningAttempt) -> MachineEvents<'_> {
        let (sender, notices) = mpsc::unbounded_channel();
        let mut tasks = JoinSet::new();
        self.memory_guard.start(&self.executor, running);
        if let Some(id) = self.container.get() {
            docker_server::start(&self.executor, running, id, sender, &mut tasks);
        }
        let processes_ended = match self.first_process.get() {
            Some(process) => process.ended().boxed(),
            None => std::future::pending().boxed(),
        };
        MachineEvents {
            ended: self.wait().boxed(),
            processes_ended,
            wakeups: wakeups(self.directories.open_wakeup_fifo().ok()),
            notices,
            tasks,
        }
    }

    fn finish<'a>(
        &'a self,
        running: &'a mut RunningAttempt,
        mut conclusion: Conclusion,
    ) -> BoxFuture<'a, Conclusion> {
        let executor = &self.executor;
        Box::pin(async move {
            if let Some(verdict) = self.memory_guard.finish()
                && matches!(conclusion.outcome, Outcome::Failed | Outcome::Lost)
            {
                conclusion = Conclusion::new(verdict.outcome(), verdict.reason);
            }
            let conclusion = reuse::conclude(self, running, conclusion).await;
            let outcome = conclusion.outcome;
            self.expect_similar_job(running);
            if outcome == Outcome::Failed && running.has_files {
                job_engine::log_early_exit(executor, running).await;
                services::log_early_exits(executor, running).await;
            }
            Box::pin(rootless_engine::finish(executor, running, outcome)).await;
            if running.may_have_sidecars() || self.directories.has_rootless_engine() {
                executor.remove_sidecars(self.attempt, self.fence).await;
            }
            // A lost job may have been given up without an answer of the engine.
            if outcome != Outcome::Lost {
                executor.spares.loans.end(self.attempt, self.fence);
            }
            conclusion
        })
    }
}

impl ContainerMachine {
    /// Asks for warm containers for the next run of this job.
    fn expect_similar_job(&self, running: &RunningAttempt) {
        let Some(template) = self.template.get() else { return };
        let setup = running.log.driver().and_then(|driver| driver.setup.as_ref());
        if setup.is_some_and(|setup| setup.report.reuse.next_builder().is_some()) {
            // A job that may get a snapshot has no volume but that of its tools.
            let for_snapshot = template.clone().with_volumes(reuse::tools::for_copying);
            self.executor.warm.expect_snapshot(self.attempt.job, for_snapshot);
        }
        self.executor.warm.expect(self.attempt.job, template.clone());
    }
}

/// Yields whenever the init writes to the FIFO. The job can damage the FIFO, and then the node only polls the spool.
fn wakeups(fifo: Option<pipe::Receiver>) -> BoxStream<'static, ()> {
    let rings = stream::unfold(fifo, async |fifo| {
        let mut fifo = fifo?;
        let mut bytes = [0; 256];
        let is_readable = fifo.read(&mut bytes).await.is_ok();
        Some(((), is_readable.then_some(fifo)))
    });
    rings.chain(stream::pending()).boxed()
}
