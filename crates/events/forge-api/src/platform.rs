//! The interface that the module of each forge implements.

use std::pin::Pin;

use forge::Person;
use forge::status::{State, encode_segment};
use serde_json::Value;

use crate::request::Reply;
use crate::webhooks::NewWebhook;
use crate::{
    Deployment, Error, FailedCall, ForgeApi, ForgeRepo, JobAccount, JobToken, JobTokenRequest, MissedPush,
    OpenPullRequest, github_format,
};

pub(crate) type ApiFuture<'a, T, E = Error> = Pin<Box<dyn Future<Output = Result<T, E>> + Send + 'a>>;

/// How one forge's API is called. Paths are below the API's URL, and `purpose` completes "cannot ..." in errors.
pub(crate) trait Platform: Sync {
    /// Returns the API's URL if it is not below the web URL, which has no `/` at its end.
    fn separate_api_url(&self, _web_url: &str) -> Option<String> {
        None
    }

    fn branch_path(&self, repo_path: &str, branch: &str) -> String;

    /// Returns a path that answers an anonymous request only if the forge is public. None if repositories say so
    /// themselves.
    fn visibility_probe(&self, api_url: &str) -> Option<&'static str>;

    /// Returns the body of a status for an unknown commit, which the forge refuses only after it has checked the
    /// token's rights.
    fn status_probe(&self) -> Value;

    /// Whether the answer to the [`Self::status_probe`] shows that the token has those rights.
    fn has_passed_status_probe(&self, reply: &Reply) -> bool {
        reply.head.code == 422
    }

    /// Returns the path and the body that register an OAuth application. None if the forge needs an App instead.
    fn oauth_application(&self, name: &str, redirect_urls: &[String]) -> Option<(&'static str, Value)>;

    /// Whether the path of [`Self::oauth_application`] also lists and changes applications.
    fn edits_applications(&self) -> bool {
        false
    }

    /// Returns the body that creates a repository's webhook. None if an App's webhook serves all repositories.
    fn new_webhook(&self, webhook: &NewWebhook<'_>) -> Option<Value>;

    fn organizations<'a>(&self, api: &'a ForgeApi<'a>) -> ApiFuture<'a, Vec<(String, u64)>>;

    /// Returns whether the token sees an organization or a user of this name.
    fn has_owner<'a>(&self, api: &'a ForgeApi<'a>, purpose: &'a str, name: &'a str) -> ApiFuture<'a, bool> {
        Box::pin(async move {
            // Gitea also lists organizations under `/users`, but hides private ones there from restricted members.
            let name = encode_segment(name);
            Ok(api.exists(purpose, &format!("/orgs/{name}")).await?
                || api.exists(purpose, &format!("/users/{name}")).await?)
        })
    }

    fn own_repos<'a>(&self, api: &'a ForgeApi<'a>, purpose: &'a str) -> ApiFuture<'a, Vec<ForgeRepo>>;

    fn organization_repos<'a>(
        &self,
        api: &'a ForgeApi<'a>,
        purpose: &'a str,
        organization: &'a str,
    ) -> ApiFuture<'a, Vec<ForgeRepo>>;

    fn repo<'a>(&self, api: &'a ForgeApi<'a>, purpose: &'a str, path: &'a str) -> ApiFuture<'a, ForgeRepo>;

    /// Returns the paths of the workflow files that are switched off in the forge's own CI.
    fn disabled_workflows<'a>(
        &self,
        _api: &'a ForgeApi<'a>,
        _repo: &'a ForgeRepo,
    ) -> ApiFuture<'a, Vec<String>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    /// Returns the repository's open pull requests.
    fn pull_requests<'a>(
        &self,
        api: &'a ForgeApi<'a>,
        purpose: &'a str,
        repo: &'a ForgeRepo,
    ) -> ApiFuture<'a, Vec<OpenPullRequest>> {
        Box::pin(github_format::pull_requests(api, purpose, repo))
    }

    /// Returns who has pushed this commit to a full ref, if the forge tells.
    fn pusher<'a>(
        &self,
        _api: &'a ForgeApi<'a>,
        _repo_path: &'a str,
        _git_ref: &'a str,
        _commit: &'a str,
    ) -> ApiFuture<'a, Option<Person>> {
        Box::pin(async { Ok(None) })
    }

    fn may_push<'a>(&self, api: &'a ForgeApi<'a>, repo_path: &'a str, login: &'a str) -> ApiFuture<'a, bool> {
        Box::pin(github_format::may_push(api, repo_path, login))
    }

    /// A forge that connects as an App has no such tokens.
    fn job_token<'a>(
        &self,
        _api: &'a ForgeApi<'a>,
        _request: &'a JobTokenRequest<'a>,
    ) -> ApiFuture<'a, JobToken> {
        Box::pin(async { Err(Error::Invalid("cannot get a token for a job without an App".to_owned())) })
    }

    fn revoke_job_token<'a>(
        &self,
        _api: &'a ForgeApi<'a>,
        _account: &'a JobAccount,
        _token: &'a str,
    ) -> ApiFuture<'a, ()> {
        Box::pin(async { Ok(()) })
    }

    /// Only a forge that keeps a history of deployments takes any.
    fn takes_deployment(&self, _state: State) -> bool {
        false
    }

    fn send_deployment<'a>(
        &self,
        _api: &'a ForgeApi<'a>,
        _purpose: &'a str,
        _path: &'a str,
        _deployment: &'a Deployment,
    ) -> ApiFuture<'a, (), FailedCall> {
        Box::pin(async { Ok(()) })
    }

    /// Only a forge that cannot resend webhooks needs to list its pushes.
    fn recent_pushes<'a>(
        &self,
        _api: &'a ForgeApi<'a>,
        _repo_id: u64,
        _since_seconds: u64,
    ) -> ApiFuture<'a, Vec<MissedPush>> {
        Box::pin(async { Ok(Vec::new()) })
    }
}
