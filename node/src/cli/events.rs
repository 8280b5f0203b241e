//! The events of a run. Each is the whole run: first as it is, then after each change.
//!
//! Must not depend on what callers do with them.

use domain::{JobId, RunId};

use super::follow::{Follow, Patience, Say};
use super::{Client, Failure, target};
use crate::api::dto::RunView;

pub struct Events {
    client: Client,
    follow: Follow,
}

impl Events {
    /// Follows an existing run.
    #[must_use]
    pub fn of(client: &Client, run: RunId, patience: Patience, say: Say) -> Self {
        let follow = Follow::new(client, format!("/v1/runs/{run}/events"), patience, say);
        Self { client: client.clone(), follow }
    }

    /// Follows a run that was just created, which the answering node may not know yet.
    #[must_use]
    pub fn of_new(client: &Client, run: RunId, patience: Patience, say: Say) -> Self {
        let this = Self::of(client, run, patience, say);
        Self { follow: this.follow.may_be_absent(), ..this }
    }

    /// Returns the run as it is, then after each change. A connection that broke starts again with the
    /// current run.
    pub async fn next(&mut self) -> Result<RunView, Failure> {
        let event = self.follow.next().await?;
        serde_json::from_str(&event.data).map_err(|error| self.client.bad(error.to_string()))
    }

    /// Waits until one job of the run is finished.
    pub async fn job_finished(&mut self, job: JobId) -> Result<RunView, Failure> {
        loop {
            let run = self.next().await?;
            if target::view(job, &run)?.outcome.is_some() {
                return Ok(run);
            }
        }
    }

    /// Waits until the run is finished.
    pub async fn finished(&mut self) -> Result<RunView, Failure> {
        loop {
            let run = self.next().await?;
            if run.outcome.is_some() {
                return Ok(run);
            }
        }
    }
}
