//! Deployments as a kind of message. Each repository is a lane.
//!
//! As with commit statuses, the state only names the job, and the message is built when it is sent.

use std::time::Duration;

use cluster_state::ClusterState;
use common::tasks::Task;
use domain::{ContactKind, Fence, JobId, Outcome, Repo, RepoId, StatusApi, TrustLevel};
use forge::Forge;
use forge::status::State;
use forge_api::{Deployment, Error, FailedCall, ForgeApi, ForgeClient};
use job_context::contexts::urls::name_at_forge;
use ractor::ActorProcessingErr;
use secrets::Purpose;
use state_machine::{DeploymentResult, DeploymentSent, Effect};

use super::{
    Failure, Lanes, MessageKind, Queued, QueuedMessage, SEALED_TOKEN_DELAY, SendOutcome, Sending,
    report_delay,
};
use crate::leader::LeaderContext;

pub(super) struct Deployments {
    queue: LeaderContext,
    client: ForgeClient,
}

impl Deployments {
    pub(super) async fn new(queue: LeaderContext) -> Result<Self, ActorProcessingErr> {
        Ok(Self { client: queue.connector.client().await?, queue })
    }
}

impl MessageKind for Deployments {
    type Lane = RepoId;
    type Key = JobId;
    type Detail = Fence;
    /// Why the try has failed.
    type Receipt = Option<String>;

    fn observe(&mut self, effect: &Effect) -> bool {
        *effect == Effect::WakeOutbox && !self.queue.replica.state().deployment_outbox.is_empty()
    }

    fn forget_obsolete(&mut self, state: &ClusterState, lanes: &mut Lanes<RepoId, JobId>) {
        lanes.retain_keys(|job| state.deployment_outbox.contains(job));
        let is_waiting =
            |job: &str| job.parse::<JobId>().is_ok_and(|job| state.deployment_outbox.contains(&job));
        self.queue.tasks().retain_subjects(Task::Deployments, is_waiting);
    }

    fn queued(&self, state: &ClusterState, is_free: impl Fn(&RepoId) -> bool) -> Vec<QueuedMessage<Self>> {
        let queue = |(job, fence): (&JobId, &Fence)| {
            let repo = state.repo_of(job.run).filter(&is_free)?;
            let status = state.repos.get(&repo).and_then(|repo| repo.access.status.as_ref());
            let subject = state.jobs.get(job)?.environment.as_deref()?.to_lowercase();
            let shared_server = status.map(|status| status.api_url.clone());
            Some(Queued { lane: repo, key: *job, subject, shared_server, detail: *fence })
        };
        let mut queued = Vec::from_iter(state.deployment_outbox.iter().filter_map(queue));
        // A forge takes the last success for the current deployment, and an older run may have deployed later.
        queued.sort_by_key(|message| message.detail);
        queued
    }

    fn send(&mut self, state: &ClusterState, queued: QueuedMessage<Self>) -> Option<Sending<Self::Receipt>> {
        let Queued { lane: repo, key: job, detail: fence, .. } = queued;
        let queue = self.queue.clone();
        let client = self.client.clone();
        let message = Message::build(state, job, &queue.notify_settings().base_url);
        Some(Box::pin(async move {
            let retry = |failure, why| SendOutcome { failure: Some(failure), receipt: Some(why) };
            let result = match message {
                None => DeploymentResult::Unneeded,
                Some(message) => match message.send(&queue, &client).await {
                    Ok(result) => result,
                    Err((failure, why)) => {
                        report_delay(&queue, repo, ContactKind::Deployment, &why).await;
                        return retry(failure, why);
                    }
                },
            };
            match queue.replica.propose(DeploymentSent { job, fence, result }.into()).await {
                Ok(_) => SendOutcome { failure: None, receipt: None },
                Err(error) => retry(Failure::Receiver(Duration::ZERO), error.to_string()),
            }
        }))
    }

    fn record(&mut self, job: JobId, receipt: Option<String>, _: Option<Duration>) {
        self.queue.tasks().record_for(Task::Deployments, job, &receipt.map_or(Ok(()), Err));
    }
}

struct Message {
    forge: Forge,
    api: StatusApi,
    /// The name that is needed to decrypt the token.
    sealing_name: String,
    deployment: Deployment,
}

impl Message {
    /// Returns None if the forge is not to hear of the job as it is now.
    fn build(state: &ClusterState, id: JobId, base_url: &str) -> Option<Self> {
        let run = state.runs.get(&id.run)?;
        let job = state.jobs.get(&id)?;
        let repo: &Repo = state.repos.get(&run.repo?)?;
        // Anybody can name any environment in a fork's workflow.
        let is_approved = state.approval_of(id).is_some();
        if run.event.trust() == TrustLevel::Fork && !is_approved {
            return None;
        }
        let api = repo.access.status.clone()?;
        let forge = Forge::from_name(&api.forge)?;
        let result = match job.outcome() {
            None => State::Running,
            Some(Outcome::Succeeded) => State::Success,
            Some(Outcome::Failed | Outcome::TimedOut) => State::Failure,
            Some(Outcome::Cancelled | Outcome::Skipped) => State::Cancelled,
            Some(Outcome::Lost) => State::Error,
        };
        if state.skips_deployment(id) || !forge_api::takes_deployment(forge, result) {
            return None;
        }
        let url = state.attempts.get(&job.attempt_id(id)).and_then(|attempt| attempt.environment_url());
        let deployment = Deployment {
            repository: name_at_forge(repo, forge),
            environment: job.environment.as_deref()?.to_owned(),
            git_ref: run.event.git_ref.clone(),
            commit: run.event.commit.clone(),
            job: id.to_string(),
            state: result,
            log_url: format!("{base_url}/jobs/{id}"),
            environment_url: url.map(str::to_owned),
        };
        Some(Self { forge, api, sealing_name: repo.sealing_name().to_owned(), deployment })
    }

    /// Fails only if the message is to be tried again.
    async fn send(
        self,
        queue: &LeaderContext,
        client: &ForgeClient,
    ) -> Result<DeploymentResult, (Failure, String)> {
        let opened =
            queue.notify_settings().vault.open(&self.sealing_name, Purpose::Statuses, &self.api.token.0);
        let token = opened.map_err(|error| (Failure::Receiver(SEALED_TOKEN_DELAY), error.to_string()))?;
        let api = ForgeApi { client, forge: self.forge, api_url: &self.api.api_url, token: &token };
        let Err(failed) = api.send_deployment(&self.deployment).await else {
            return Ok(DeploymentResult::Accepted);
        };
        match retry_delay(&failed) {
            Some(delay) => Err((Failure::Unclear(delay), failed.to_string())),
            None => {
                tracing::warn!(job = self.deployment.job, why = %failed, "forge refused a deployment; giving up");
                Ok(DeploymentResult::Refused(failed.to_string()))
            }
        }
    }
}

fn retry_delay(failed: &FailedCall) -> Option<Duration> {
    // A connection replaces its token by itself, and GitHub may refuse a new one for some seconds.
    let may_pass = matches!(failed.error, Error::Rejected(_) | Error::Unavailable(_));
    failed.retry_after().or(may_pass.then_some(Duration::ZERO))
}
