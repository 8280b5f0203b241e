//! Follows a run. Each event holds the whole run: first its current state, then its state after each change.

use domain::{JobId, RunId};

use super::event_stream::{EventStream, Notifier, ReconnectPolicy};
use super::{Client, Failure, target};
use api_model::dto::RunView;
use api_model::operations::runs::WatchRun;

pub struct RunStream {
    client: Client,
    stream: EventStream,
}

impl RunStream {
    #[must_use]
    pub fn new(client: &Client, run: RunId, policy: ReconnectPolicy, notify: Notifier) -> Self {
        let stream = EventStream::new(client, &WatchRun { run: run.to_string() }, policy, notify);
        Self { client: client.clone(), stream }
    }

    /// Follows a run that was just created. Retries on "not found", because the node may not have it yet.
    #[must_use]
    pub fn for_new_run(client: &Client, run: RunId, policy: ReconnectPolicy, notify: Notifier) -> Self {
        let existing = Self::new(client, run, policy, notify);
        Self { stream: existing.stream.retry_if_not_found(), ..existing }
    }

    /// Returns the run's next state. After a reconnect, the previous state may be returned again.
    pub async fn next(&mut self) -> Result<RunView, Failure> {
        let event = self.stream.next().await?;
        serde_json::from_str(&event.data).map_err(|error| self.client.bad_answer(error))
    }

    /// Waits until the given job has finished, and returns the run's state at that point.
    pub async fn job_finished(&mut self, job: JobId) -> Result<RunView, Failure> {
        loop {
            let run = self.next().await?;
            if target::find_job(job, &run)?.outcome.is_some() {
                return Ok(run);
            }
        }
    }

    /// Waits until the run has finished, and returns its final state.
    pub async fn finished(&mut self) -> Result<RunView, Failure> {
        loop {
            let run = self.next().await?;
            if run.outcome.is_some() {
                return Ok(run);
            }
        }
    }
}
