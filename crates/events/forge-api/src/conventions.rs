//! The constants of a forge's API. They are all that sending a request needs to know about the forge.

use forge::status::encode_path;

/// How many entries are asked for in one page of a list.
pub(crate) const PAGE_SIZE: usize = 100;

pub(crate) struct Conventions {
    /// The forge's name in messages.
    pub title: &'static str,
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
    /// Returns the path of the repository with this full name. None if the forge has no such names.
    pub repo_path: fn(&str) -> Option<String>,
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

/// How a forge names the deliveries of a webhook.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DeliveryEndpoints {
    /// The segment after the webhook's path.
    pub list: &'static str,
    pub page_size: usize,
    /// The segment after a delivery's path.
    pub resend: &'static str,
}

/// The [`Conventions::repo_path`] of GitHub, Gitea and Forgejo.
pub(crate) fn owner_and_name_path(full_name: &str) -> Option<String> {
    (full_name.matches('/').count() == 1).then(|| format!("/repos/{}", encode_path(full_name)))
}
