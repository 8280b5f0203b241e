//! Holds a step back until the cluster has recorded what it must know first: the attempt's start, or its mark.

use std::sync::Arc;
use std::time::Duration;

use domain::{Mark, MarkCause};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::Instrument;

use crate::attempt_state::RunningAttempt;
use crate::steps::driver::StepDriver;
use crate::steps::outcome::StopCause;
use crate::work::StartRefused;

/// The log explains a wait that is longer than this.
const LONG_WAIT: Duration = Duration::from_secs(2);

/// What the cluster has recorded, as far as this process knows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Recorded {
    #[default]
    Nothing,
    Start,
    Mark,
}

#[derive(Default)]
pub(super) struct StepGate {
    recorded: Recorded,
    /// Has at most one task.
    request: JoinSet<Result<Recorded, StartRefused>>,
    /// When to explain the wait for that request. None once that is done.
    explains_at: Option<Instant>,
}

impl StepGate {
    /// Returns whether the next order must wait, and asks the cluster if so.
    pub(super) async fn holds(&mut self, running: &mut RunningAttempt, cause: Option<&StopCause>) -> bool {
        let Some(driver) = running.log.driver().filter(|_| self.recorded < Recorded::Mark) else {
            return false;
        };
        let Some(order) = driver.unsent_order() else { return false };
        let step = order.step;
        let mark_cause = running.inputs.mark_rules.cause_for(order).filter(|_| !driver.is_replaced(order));
        if mark_cause.is_none() && self.recorded == Recorded::Start {
            return false;
        }
        if !self.request.is_empty() {
            self.explain_long_wait(running, step).await;
            return true;
        }

        // A step that will never run must not be recorded as begun.
        let will_run = cause.is_none() || cause == Some(&StopCause::Cancelled) && order.stopping;
        if will_run {
            self.ask(running, mark_cause.map(|cause| new_mark(running, driver, step, cause)));
        }
        true
    }

    fn ask(&mut self, running: &RunningAttempt, mark: Option<Mark>) {
        let clearance = Arc::clone(&running.task.start);
        let request = async move {
            match mark {
                Some(mark) => clearance.mark(mark).await.map(|()| Recorded::Mark),
                None => clearance.confirm().await.map(|()| Recorded::Start),
            }
        };
        self.request.spawn(request.in_current_span());
        self.explains_at = Some(Instant::now() + LONG_WAIT);
    }

    async fn explain_long_wait(&mut self, running: &mut RunningAttempt, step: u16) {
        if self.explains_at.take_if(|at| *at <= Instant::now()).is_some() {
            running
                .log
                .write_message(step, "waiting for the cluster's leader to record that this step begins")
                .await;
        }
    }

    /// Returns None if nothing was asked.
    pub(super) async fn next_answer(&mut self) -> Option<Result<Recorded, StopCause>> {
        let answer = match self.request.join_next().await? {
            Ok(answer) => answer.map_err(|refused| refused.to_string()),
            Err(panic) => Err(panic.to_string()),
        };
        Some(answer.map_err(StopCause::NodeFailure))
    }

    /// Lets the steps go on. A mark may have shortened the permit, and the machine must have that before its next order.
    pub(super) async fn open(
        &mut self,
        running: &RunningAttempt,
        recorded: Recorded,
    ) -> Result<(), StopCause> {
        if recorded == Recorded::Mark {
            let written = running.permits.write_now().await;
            written
                .map_err(|error| StopCause::NodeFailure(format!("cannot write the job's permit: {error}")))?;
        }
        self.recorded = recorded;
        Ok(())
    }
}

fn new_mark(running: &RunningAttempt, driver: &StepDriver, step: u16, cause: MarkCause) -> Mark {
    let index = usize::from(step);
    let computed = driver.progress.steps.get(index).map(|step| &step.name).filter(|name| !name.is_empty());
    let name =
        computed.or_else(|| Some(&running.inputs.spec.steps.get(index)?.name)).map_or("", String::as_str);

    let masked = running.log.masked(name);
    let step_name = masked.lines().next().unwrap_or_default().chars().take(Mark::MAX_NAME_CHARS).collect();
    Mark { step, step_name, cause, at: clock::now() }
}
