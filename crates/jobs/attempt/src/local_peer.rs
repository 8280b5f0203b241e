//! Answers the requests of attempts on a peer, and those that the peer has checked for its workers. This is the only
//! part of the crate that has the cluster's keys and the whole state.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_state::{ClusterState, JobView};
use containers::kernel::OBSTACLE_ATTRIBUTE;
use domain::{AttemptId, Event, Fence, JobId, JobState, RepoId, Resource};
use forge_api::JobToken;
use forge_sync::{Connector, NoToken};
use futures::FutureExt;
use futures::future::ready;
use history::RunQuery;
use job_context::identity::Issuer;
use job_context::job_secrets::JobSecrets;
use job_context::run_api::{self, RunAnswer, RunRequest};
use replication::ClusterStorage;
use state_machine::RecordJobSecrets;

use crate::node::peer::{IssuedToken, PeerAnswer, PeerError, PeerServices, TokenAnswer};
use crate::node::permissions::JobPermissions;
use crate::node::secrets;

/// Returns a job's secrets, given its repository and the event that started its run.
pub type SecretSource = Arc<dyn Fn(&ClusterState, RepoId, JobId, &Event) -> JobSecrets + Send + Sync>;

#[derive(Clone)]
pub struct LocalPeer {
    pub storage: ClusterStorage,
    pub secrets: SecretSource,
    pub issuer: Issuer,
    /// Gives jobs their `github.token`.
    pub connector: Option<Connector>,
}

impl LocalPeer {
    /// Returns a peer that gives jobs no secrets and no tokens.
    #[must_use]
    pub fn without_keys(storage: ClusterStorage) -> Self {
        let secrets = Arc::new(|_: &ClusterState, _, _, _: &Event| JobSecrets::default());
        Self { storage, secrets, issuer: Issuer::default(), connector: None }
    }

    /// Returns the secrets of a job on a worker. Leaves out those that the job does not mention.
    #[must_use]
    pub fn secrets_for_worker(&self, job: JobId) -> JobSecrets {
        secrets::only_mentioned(&self.state(), job, self.open_secrets(job))
    }

    fn state(&self) -> Arc<ClusterState> {
        self.storage.parts().replica.state()
    }

    fn open_secrets(&self, job: JobId) -> JobSecrets {
        let state = self.state();
        let origin = secrets::origin(&state, job);
        origin.map(|(repo, event)| (self.secrets)(&state, repo, job, event)).unwrap_or_default()
    }

    /// Returns the attempt's repository, if its forge may have a token for it.
    fn served_repo(&self, attempt: AttemptId) -> Option<(&Connector, RepoId)> {
        let state = self.state();
        let repo = state
            .repo_of(attempt.job.run)
            .filter(|_| state.purpose(attempt.job.run).may_get_credentials())?;
        self.connector
            .as_ref()
            .filter(|connector| connector.has_job_tokens(repo))
            .map(|connector| (connector, repo))
    }

    async fn create_token(&self, attempt: AttemptId) -> TokenAnswer {
        let state = self.state();
        let Some((connector, id)) = self.served_repo(attempt) else { return TokenAnswer::NoApp };
        let wanted = JobPermissions::of(&state, attempt.job).granted;
        match connector.job_token(id, &attempt.to_string(), &wanted).await {
            Ok(JobToken { token, lifetime_seconds, denied_writes }) => {
                TokenAnswer::Issued(IssuedToken { token, lifetime_seconds, denied_writes })
            }
            Err(NoToken::NoSource) => TokenAnswer::NoApp,
            Err(NoToken::Later { why, seconds }) => TokenAnswer::Later { why, seconds },
            Err(NoToken::Refused { why }) => TokenAnswer::Refused { why },
            Err(NoToken::NotAllowed { why }) => TokenAnswer::NotAllowed { why },
        }
    }
}

impl PeerServices for LocalPeer {
    fn secrets(&self, attempt: AttemptId) -> PeerAnswer<'_, JobSecrets> {
        ready(Ok(self.open_secrets(attempt.job))).boxed()
    }

    /// An attempt that a restarted node takes over has its record already, and must not wait for a leader.
    fn audit_secrets(&self, attempt: AttemptId, names: Vec<String>) -> PeerAnswer<'_, ()> {
        let state = self.state();
        let is_new = state.jobs.get(&attempt.job).is_some_and(|job| job.state == JobState::Placed);
        if names.is_empty() || !is_new {
            return ready(Ok(())).boxed();
        }
        let record = RecordJobSecrets { node: self.storage.parts().node, attempt, names };
        async move { self.storage.propose_and_apply(record.into()).await.map_err(PeerError::Audit) }.boxed()
    }

    fn may_have_forge_token(&self, attempt: AttemptId) -> bool {
        self.served_repo(attempt).is_some()
    }

    fn forge_token(&self, attempt: AttemptId) -> PeerAnswer<'_, TokenAnswer> {
        self.create_token(attempt).map(Ok).boxed()
    }

    fn revoke_forge_token(&self, repo: RepoId, token: String) -> PeerAnswer<'_, ()> {
        self.connector.iter().for_each(|connector| connector.revoke_job_token(repo, token.clone()));
        ready(Ok(())).boxed()
    }

    fn issuer_url(&self, view: &JobView) -> Result<String, &'static str> {
        self.issuer.url(view)
    }

    /// Checks the job's permissions itself, because a worker's own check is not trusted.
    fn identity_token(
        &self,
        attempt: AttemptId,
        fence: Fence,
        audience: Option<String>,
    ) -> PeerAnswer<'_, String> {
        Box::pin(async move {
            let state = self.state();
            let allowed = JobPermissions::of(&state, attempt.job).check_identity(&state, attempt.job, self);
            allowed.map_err(job_context::identity::IssueError::Refused)?;
            Ok(self.issuer.issue(&self.storage.parts().replica, attempt, fence, audience).await?)
        })
    }

    /// A peer's view is the state, so an old run comes back into that.
    fn include_run(&self, attempt: AttemptId, run: String) -> PeerAnswer<'_, ()> {
        Box::pin(async move {
            let repo_in = |state: &ClusterState, key| state.find_run(key).and_then(|id| state.repo_of(id));
            let state = self.state();
            let reader =
                state.runs.get(&attempt.job.run).filter(|run| run.event.may_use(Resource::OtherArtifacts));
            let Some((repo, key)) = reader.and_then(|run| run.repo).zip(run.parse().ok()) else {
                return Ok(());
            };
            if repo_in(&state, key).is_some() {
                return Ok(());
            }
            let overlay = self.storage.overlay(vec![RunQuery::Run(key)], clock::now()).await?;
            match repo_in(&overlay.state, key) {
                Some(own) if own == repo => Ok(Box::pin(self.storage.restore_run(key)).await?),
                Some(_) => Ok(()),
                None => Ok(overlay.complete().map(drop)?),
            }
        })
    }

    fn read_runs(&self, attempt: AttemptId, request: RunRequest) -> PeerAnswer<'_, RunAnswer> {
        Box::pin(async move {
            let mut state = self.state();
            let reader = attempt.job.run;
            if let Some(query) = run_api::old_runs_needed(&state, reader, &request) {
                state = self.storage.overlay(vec![query], clock::now()).await?.complete()?.state;
            }
            let pages_url = self.connector.as_ref().map(Connector::base_url).unwrap_or_default();
            let answer = run_api::answer(&state, reader, &request, &pages_url);
            Ok(answer.unless_refused(state.policy_against_run_reads(attempt.job)))
        })
    }

    fn repositories(&self) -> PeerAnswer<'_, BTreeSet<RepoId>> {
        ready(Ok(self.state().repos.iter().map(|(id, _)| *id).collect())).boxed()
    }

    fn may_run_engine_elsewhere(&self) -> bool {
        let state = self.state();
        let is_able =
            |id| !state.traits.get(id).is_some_and(|one| one.attributes.contains_key(OBSTACLE_ATTRIBUTE));
        let mut others = state.nodes.iter().filter(|(id, _)| **id != self.storage.parts().node);
        others.any(|(id, node)| node.capacity.slots > 0 && is_able(id))
    }
}
