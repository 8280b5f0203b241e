//! Starts a container that has nothing of any job, to tell a fault of the engine from a fault of a job
//! (docs/adr/0101).

use std::collections::HashMap;
use std::time::Duration;

use bollard::models::{ContainerCreateBody, HostConfig, HostConfigLogConfig};
use job_protocol::packet_wire::IDLE_SUBCOMMAND;
use tokio::time::Instant;

use super::body::{INIT, bind};
use super::classify_error::start_error;
use super::engine::Engine;
use super::labels::NODE;
use crate::Error;

const ACTION: &str = "start an empty container";
/// A request on a dead connection must not hold up the next trial.
const TRIAL_TIMEOUT: Duration = Duration::from_secs(60);
/// Docker may be unable to remove a container, for example while its files are busy. Its name then stays taken.
const SPARE_NAMES: u32 = 8;

#[derive(Debug, thiserror::Error)]
enum TrialError {
    #[error(transparent)]
    Creation(Error),
    #[error(transparent)]
    Start(Error),
    #[error("timed out after {} s", TRIAL_TIMEOUT.as_secs())]
    TimedOut,
}

impl Engine {
    pub(super) async fn run_trial_if_in_doubt(&self) {
        let needs_trial = self.starts.ledger.lock().needs_trial(Instant::now());
        if needs_trial && let Err(error) = Box::pin(self.run_trial()).await {
            tracing::debug!(%error, "cannot start a trial container");
        }
    }

    /// Blames the machine for a refusal if the engine refuses an empty container too. Docker answers alike whether
    /// the job's image lacks a program or the machine lacks `runc`.
    pub(super) async fn assign_blame(&self, error: Error) -> Error {
        let Error::Refused { action, why } = error else { return error };

        let is_general = match Box::pin(self.run_trial()).await {
            Err(TrialError::Start(_)) => true,
            Err(TrialError::Creation(Error::Refused { why: of_trial, .. })) => of_trial == why,
            Ok(()) | Err(TrialError::Creation(_) | TrialError::TimedOut) => false,
        };

        if is_general { Error::Machine { action, why: why.into() } } else { Error::Refused { action, why } }
    }

    async fn run_trial(&self) -> Result<(), TrialError> {
        let _one_at_a_time = self.starts.trial.lock().await;

        // The ledger knows which request has waited, and how long that may take.
        let trial = tokio::time::timeout(TRIAL_TIMEOUT, self.start_trial_container());
        let (name, result) = trial.await.map_err(|_| TrialError::TimedOut)?;
        match &result {
            Ok(()) => {}
            // A proxy or a plug-in may forbid this container, and allow those of jobs. Only a job can show that.
            Err(TrialError::Creation(Error::Refused { .. })) => self.starts.ledger.lock().forget_failures(),
            Err(error) => self.starts.ledger.lock().record_trial_failure(error.to_string()),
        }

        if matches!(result, Ok(()) | Err(TrialError::Start(_)))
            && let Err(error) = self.remove(&name).await
        {
            tracing::debug!(%error, "cannot remove a trial container; the next trial removes it");
        }
        result
    }

    /// Also returns the container's name.
    async fn start_trial_container(&self) -> (String, Result<(), TrialError>) {
        let name = self.free_trial_name().await;
        if let Err(error) = self.create_trial_container(&name).await {
            return (name, Err(TrialError::Creation(error)));
        }

        let started = self.start_container(&name).await;
        (name, started.map_err(|error| TrialError::Start(start_error(ACTION, &error))))
    }

    /// Removes what an earlier trial has left. If no name gets free, the creation reports why.
    async fn free_trial_name(&self) -> String {
        let usual = format!("troupe-{}-trial", self.node);
        let spares = (1..=SPARE_NAMES).map(|number| format!("{usual}-{number}"));

        for name in Vec::from_iter(std::iter::once(usual.clone()).chain(spares)) {
            if self.remove_interrupted_helper(&name).await.is_ok() {
                return name;
            }
        }
        usual
    }

    /// The container has no input, so its init ends at once.
    async fn create_trial_container(&self, name: &str) -> Result<(), Error> {
        let body = ContainerCreateBody {
            entrypoint: Some([INIT, IDLE_SUBCOMMAND].map(str::to_owned).into()),
            labels: Some(HashMap::from([(NODE.to_owned(), self.node.to_string())])),
            host_config: Some(HostConfig {
                binds: Some(vec![bind(&self.init, INIT, "ro")?]),
                network_mode: Some("none".to_owned()),
                // As for jobs. The engine's default driver may need a server that is down.
                log_config: Some(HostConfigLogConfig { typ: Some("local".to_owned()), config: None }),
                cap_drop: Some(vec!["ALL".to_owned()]),
                ..Default::default()
            }),
            ..Default::default()
        };

        self.create_helper(name, ACTION, body).await
    }
}
