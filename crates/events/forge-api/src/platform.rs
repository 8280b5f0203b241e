//! The interface that the module of each forge implements, and what callers may ask of it without a token.

use std::pin::Pin;

use forge::status::State;
use forge::{Forge, Person};
use serde_json::Value;

use crate::missed_webhooks::DeliveryEndpoints;
use crate::request::Reply;
use crate::{
    Deployment, Error, FailedCall, ForgeApi, ForgeRepo, JobAccount, JobToken, JobTokenRequest, MissedPush,
    OpenPullRequest, gitea, github, github_format, gitlab,
};

pub(crate) type ApiFuture<'a, T, E = Error> = Pin<Box<dyn Future<Output = Result<T, E>> + Send + 'a>>;

/// How one forge's API is called. Paths are below the API's URL, and `purpose` completes "cannot ..." in errors.
pub(crate) trait Platform: Sync {
    /// The forge's name in messages.
    fn title(&self) -> &'static str;

    fn conventions(&self) -> &'static Conventions;

    /// `web_url` has no `/` at its end.
    fn default_api_url(&self, web_url: &str) -> String {
        format!("{web_url}{}", self.conventions().api_path)
    }

    /// Returns None if the forge has no such names.
    fn repo_path(&self, full_name: &str) -> Option<String>;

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
    fn oauth_application(&self, name: &str, redirect_url: &str) -> Option<(&'static str, Value)>;

    /// Returns the body that creates a repository's webhook. None if an App's webhook serves all repositories.
    fn new_webhook(&self, url: &str, secret: &str) -> Option<Value>;

    fn organizations<'a>(&self, api: &'a ForgeApi<'a>) -> ApiFuture<'a, Vec<(String, u64)>>;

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

/// The constants of a forge's API.
pub(crate) struct Conventions {
    /// The address that a connection has unless it names one.
    pub default_web_url: Option<&'static str>,
    /// Where an installation serves its API, below its web URL.
    pub api_path: &'static str,
    pub accept: &'static str,
    /// The word before the token in the header `Authorization`.
    pub token_scheme: &'static str,
    pub page_size_parameter: &'static str,
    /// What the query for a list's first page needs, with its `&`.
    pub first_page: &'static str,
    /// The path below which a repository is found by its id.
    pub repos_by_id: &'static str,
    /// Where a repository lists its branches, below its own path.
    pub branches: &'static str,
    /// The same for tags. None if the pushes of tags can be recovered in another way.
    pub tags: Option<&'static str>,
    /// Parts of the messages with which the forge answers 403, not 401, for an account that may not sign in.
    pub dead_account_messages: &'static [&'static str],
    pub own_ci: OwnCi,
    pub oauth: OAuthEndpoints,
    /// None if the forge cannot resend webhooks.
    pub deliveries: Option<DeliveryEndpoints>,
}

/// The CI that a forge brings, which decides what a migration can read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OwnCi {
    GitHubActions,
    /// Also those of Forgejo.
    GiteaActions,
    /// It does not read workflow files.
    Other,
}

/// Where people sign in with a forge. The paths are below its web URL.
#[derive(Debug, Clone, Copy)]
pub struct OAuthEndpoints {
    pub authorize_path: &'static str,
    pub token_path: &'static str,
    /// The least that shows the account, its organizations and its repositories. None for a GitHub App, whose
    /// permissions apply instead.
    pub scope: Option<&'static str>,
}

/// Returns None for a forge that only sends webhooks and takes commit statuses.
pub(crate) fn platform(forge: Forge) -> Option<&'static dyn Platform> {
    match forge {
        Forge::GitHub => Some(&github::GitHub),
        Forge::Gitea => Some(&gitea::GITEA),
        Forge::Forgejo => Some(&gitea::FORGEJO),
        Forge::GitLab => Some(&gitlab::GitLab),
        Forge::Gogs | Forge::Bitbucket | Forge::BitbucketDataCenter | Forge::Generic => None,
    }
}

/// Returns the address that a connection to this forge has unless it names one.
#[must_use]
pub fn default_web_url(forge: Forge) -> Option<&'static str> {
    platform(forge)?.conventions().default_web_url
}

/// Returns where a forge with this address serves its API, unless it was set up otherwise. None for a forge that
/// cannot be connected.
#[must_use]
pub fn default_api_url(forge: Forge, web_url: &str) -> Option<String> {
    Some(platform(forge)?.default_api_url(web_url.trim_end_matches('/')))
}

/// Whether a URL ends like that of any forge's API.
#[must_use]
pub fn ends_with_api_path(url: &str) -> bool {
    Forge::ALL.into_iter().filter_map(platform).any(|platform| url.ends_with(platform.conventions().api_path))
}

/// Returns None if people cannot sign in with this forge.
#[must_use]
pub fn oauth_endpoints(forge: Forge) -> Option<OAuthEndpoints> {
    Some(platform(forge)?.conventions().oauth)
}

#[must_use]
pub fn can_resend_webhooks(forge: Forge) -> bool {
    platform(forge).is_some_and(|platform| platform.conventions().deliveries.is_some())
}
