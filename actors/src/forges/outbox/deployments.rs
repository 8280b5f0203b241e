//! Deployments as a kind of message: tells a forge how a job that deploys to an environment stands. Each
//! repository is a *lane*: it sends its messages one at a time, independently of the others.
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
    leader: LeaderContext,
    client: ForgeClient,
}

impl Deployments {
    pub(super) async fn new(leader: LeaderContext) -> Result<Self, ActorProcessingErr> {
        Ok(Self { client: leader.connector.client().await?, leader })
    }
}

impl MessageKind for Deployments {
    type Lane = RepoId;
    type Key = JobId;
    /// The log entry that put the job into the outbox.
    type Detail = Fence;
    /// An error says why the try has failed.
    type Receipt = Result<(), String>;

    fn observe(&mut self, effect: &Effect) -> bool {
        *effect == Effect::WakeOutbox && !self.leader.replica.state().deployment_outbox.is_empty()
    }

    fn forget_obsolete(&mut self, state: &ClusterState, lanes: &mut Lanes<RepoId, JobId>) {
        lanes.retain_keys(|job| state.deployment_outbox.contains(job));
        let is_waiting =
            |job: &str| job.parse::<JobId>().is_ok_and(|job| state.deployment_outbox.contains(&job));
        self.leader.tasks().retain_subjects(Task::Deployments, is_waiting);
    }

    fn queued(&self, state: &ClusterState, is_free: impl Fn(&RepoId) -> bool) -> Vec<QueuedMessage<Self>> {
        let to_queued = |(job, fence): (&JobId, &Fence)| {
            let repo = state.repo_of(job.run).filter(&is_free)?;
            let status = state.repos.get(&repo).and_then(|repo| repo.access.status.as_ref());
            let environment = state.jobs.get(job)?.environment.as_deref()?.to_lowercase();
            let shared_server = status.map(|status| status.api_url.clone());
            Some(Queued { lane: repo, key: *job, subject: environment, shared_server, detail: *fence })
        };
        let mut queued = Vec::from_iter(state.deployment_outbox.iter().filter_map(to_queued));

        // A forge shows the last success that it hears of as the current deployment. An older run may have
        // deployed later than a newer one. So send in the order in which the jobs entered the outbox
        // (`detail` is that log index), not in the order of their ids.
        queued.sort_by_key(|message| message.detail);
        queued
    }

    fn send(&mut self, state: &ClusterState, queued: QueuedMessage<Self>) -> Option<Sending<Self::Receipt>> {
        let Queued { lane: repo, key: job, detail: fence, .. } = queued;
        let leader = self.leader.clone();
        let client = self.client.clone();
        let message = Message::build(state, job, &leader.notify_settings().base_url);

        Some(Box::pin(async move {
            let result = match message {
                None => DeploymentResult::Unneeded,
                Some(message) => match message.send(&leader, &client).await {
                    Ok(result) => result,
                    Err(retry) => {
                        report_delay(&leader, repo, ContactKind::Deployment, &retry.why).await;
                        return retry.into_outcome();
                    }
                },
            };

            match leader.replica.propose(DeploymentSent { job, fence, result }.into()).await {
                Ok(_) => SendOutcome { failure: None, receipt: Ok(()) },
                Err(error) => Retry { failure: Failure::Receiver(Duration::ZERO), why: error.to_string() }
                    .into_outcome(),
            }
        }))
    }

    fn record(&mut self, job: JobId, receipt: Result<(), String>, _: Option<Duration>) {
        self.leader.tasks().record_for(Task::Deployments, job, &receipt);
    }
}

/// Why a message is to be tried again.
struct Retry {
    failure: Failure,
    why: String,
}

impl Retry {
    fn into_outcome(self) -> SendOutcome<Result<(), String>> {
        SendOutcome { failure: Some(self.failure), receipt: Err(self.why) }
    }
}

/// A deployment's state, and the forge that is to get it.
struct Message {
    forge: Forge,
    api: StatusApi,
    /// The name that is needed to decrypt the token.
    sealing_name: String,
    deployment: Deployment,
}

impl Message {
    /// Returns None if the job's present state is not to be reported.
    fn build(state: &ClusterState, id: JobId, base_url: &str) -> Option<Self> {
        let run = state.runs.get(&id.run)?;
        let job = state.jobs.get(&id)?;
        let repo: &Repo = state.repos.get(&run.repo?)?;

        // Anybody can name any environment in a fork's workflow, so such a job counts only once it is
        // approved.
        let is_approved = state.approval_of(id).is_some();
        if run.event.trust() == TrustLevel::Fork && !is_approved {
            return None;
        }

        let api = repo.access.status.clone()?;
        let forge = Forge::from_name(&api.forge)?;
        let forge_state = forge_state(job.outcome());
        if state.skips_deployment(id) || !forge_api::takes_deployment(forge, forge_state) {
            return None;
        }

        let url = state.attempts.get(&job.attempt_id(id)).and_then(|attempt| attempt.environment_url());
        let deployment = Deployment {
            repository: name_at_forge(repo, forge),
            environment: job.environment.as_deref()?.to_owned(),
            git_ref: run.event.git_ref.clone(),
            commit: run.event.commit.clone(),
            job: id.to_string(),
            state: forge_state,
            log_url: format!("{base_url}/jobs/{id}"),
            environment_url: url.map(str::to_owned),
        };
        Some(Self { forge, api, sealing_name: repo.sealing_name().to_owned(), deployment })
    }

    /// Fails only if the message is to be tried again. A refusal for good is a result.
    async fn send(self, leader: &LeaderContext, client: &ForgeClient) -> Result<DeploymentResult, Retry> {
        let opened =
            leader.notify_settings().vault.open(&self.sealing_name, Purpose::Statuses, &self.api.token.0);
        let token = opened.map_err(|error| Retry {
            failure: Failure::Receiver(SEALED_TOKEN_DELAY),
            why: error.to_string(),
        })?;

        let api = ForgeApi { client, forge: self.forge, api_url: &self.api.api_url, token: &token };
        let Err(failed) = api.send_deployment(&self.deployment).await else {
            return Ok(DeploymentResult::Accepted);
        };

        match retry_delay(&failed) {
            Some(delay) => Err(Retry { failure: Failure::Unclear(delay), why: failed.to_string() }),
            None => {
                tracing::warn!(job = self.deployment.job, why = %failed, "forge refused a deployment; giving up");
                Ok(DeploymentResult::Refused(failed.to_string()))
            }
        }
    }
}

fn forge_state(outcome: Option<Outcome>) -> State {
    match outcome {
        None => State::Running,
        Some(Outcome::Succeeded) => State::Success,
        Some(Outcome::Failed | Outcome::TimedOut) => State::Failure,
        Some(Outcome::Cancelled | Outcome::Skipped) => State::Cancelled,
        Some(Outcome::Lost) => State::Error,
    }
}

/// Returns the least delay before the next try. None if the call is not worth repeating.
fn retry_delay(failed: &FailedCall) -> Option<Duration> {
    // A rejected token may work later: a connection replaces its token by itself, and GitHub may refuse a new
    // one for some seconds.
    let may_be_temporary = matches!(failed.error, Error::Rejected(_) | Error::Unavailable(_));
    failed.retry_after().or(may_be_temporary.then_some(Duration::ZERO))
}
