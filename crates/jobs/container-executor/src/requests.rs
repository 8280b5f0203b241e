//! Sends an attempt's requests to the engine, and repeats them while it does not answer.

use containers::Error;
use domain::{Action, Runtime};
use tokio::time::Instant;

use super::images::ImageSource;
use attempt::attempt_state::RunningAttempt;
use attempt::error::{AttemptError, EXECUTOR_RETRY_DELAY};
use attempt::inputs::plan;

/// Number of retries when the engine does not answer. After that the attempt is lost and may be placed
/// elsewhere.
pub(super) const MAX_ENGINE_TRIES: u32 = 30;

pub(crate) trait EngineRequests {
    /// Retries a request until the engine answers, the attempt is stopped, or the retries run out. Only a kill
    /// abandons a request in flight. It may still take effect, but a container that starts late finds its permit
    /// withdrawn, and is removed with the attempt's others.
    async fn retry_engine<T, F>(&self, request: impl FnMut() -> F) -> Result<T, AttemptError>
    where
        F: Future<Output = Result<T, Error>>;

    /// Pulls the image for one of the attempt's containers. Returns the name under which the engine has it.
    async fn pull(
        &mut self,
        image: ImageSource<'_>,
        container: &str,
        deadline: Instant,
        activity: &str,
    ) -> Result<String, AttemptError>;

    async fn record_image(&self, image: ImageSource<'_>, container: &str) -> Result<(), AttemptError>;

    /// Whether the attempt may have containers besides the job's own.
    fn may_have_sidecars(&self) -> bool;
}

impl EngineRequests for RunningAttempt {
    async fn retry_engine<T, F>(&self, mut request: impl FnMut() -> F) -> Result<T, AttemptError>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut tries = 0;
        loop {
            if self.task.kill.is_cancelled() {
                return Err(AttemptError::Killed);
            }
            if self.task.cancel.is_cancelled() {
                return Err(AttemptError::Cancelled);
            }
            match self.unless_killed(Box::pin(request())).await? {
                Ok(value) => return Ok(value),
                Err(error @ (Error::Unreachable(_) | Error::NoLease)) if tries < MAX_ENGINE_TRIES => {
                    tries += 1;
                    tracing::warn!(attempt = %self.task.attempt, %error, "the engine does not answer an attempt yet; retrying");
                    self.unless_ended(tokio::time::sleep(EXECUTOR_RETRY_DELAY)).await?;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    async fn pull(
        &mut self,
        image: ImageSource<'_>,
        container: &str,
        deadline: Instant,
        activity: &str,
    ) -> Result<String, AttemptError> {
        let pulled = self.retry_engine(|| image.executor.pull_image(self.task.attempt, container, image));
        let ready = self.with_deadline(deadline, activity, pulled).await?;

        if let Some(warning) = ready.warning {
            let line = self.log.masked(&format!("warning: {warning}"));
            self.log.write_message(0, &line).await;
        }
        Ok(ready.name)
    }

    async fn record_image(&self, image: ImageSource<'_>, container: &str) -> Result<(), AttemptError> {
        self.retry_engine(|| {
            image.with_repull(|| image.executor.record_image(self.task.attempt, container, image.name))
        })
        .await
    }

    fn may_have_sidecars(&self) -> bool {
        let containers = &self.inputs.containers;
        containers.has_services()
            || containers.engine.is_some()
            || plan::may_have_action(&self.inputs.spec.steps, &is_container_step)
    }
}

pub(super) fn is_container_step(action: &Action) -> bool {
    match action {
        Action::Program(program) => matches!(program.runtime, Runtime::Container { .. }),
        other => matches!(other, Action::Docker { .. }),
    }
}
