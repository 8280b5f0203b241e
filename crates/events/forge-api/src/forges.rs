//! Chooses the [`Platform`] of a forge, and answers what callers may ask about a forge without a token.

use forge::Forge;

use crate::api::conventions;
use crate::platform::Platform;
use crate::{Error, ForgeApi, OAuthEndpoints, gitea, github, gitlab};

/// Returns None for a forge that only sends webhooks and takes commit statuses.
pub(crate) fn platform(forge: Forge) -> Option<&'static dyn Platform> {
    match forge {
        Forge::GitHub => Some(&github::GitHub),
        Forge::Gitea | Forge::Forgejo => Some(&gitea::Gitea),
        Forge::GitLab => Some(&gitlab::GitLab),
        Forge::Gogs | Forge::Bitbucket | Forge::BitbucketDataCenter | Forge::Generic => None,
    }
}

impl ForgeApi<'_> {
    pub(crate) fn platform(&self) -> Result<&'static dyn Platform, Error> {
        platform(self.forge).ok_or_else(|| self.unsupported_forge())
    }
}

/// Returns the address that a connection to this forge has unless it names one.
#[must_use]
pub fn default_web_url(forge: Forge) -> Option<&'static str> {
    conventions(forge)?.default_web_url
}

/// Returns where a forge with this address serves its API, unless it was set up otherwise. None for a forge that
/// cannot be connected.
#[must_use]
pub fn default_api_url(forge: Forge, web_url: &str) -> Option<String> {
    let web_url = web_url.trim_end_matches('/');
    let api_path = conventions(forge)?.api_path;

    let separate = platform(forge)?.separate_api_url(web_url);
    Some(separate.unwrap_or_else(|| format!("{web_url}{api_path}")))
}

/// Whether a URL ends like that of any forge's API.
#[must_use]
pub fn ends_with_api_path(url: &str) -> bool {
    Forge::ALL.into_iter().filter_map(conventions).any(|known| url.ends_with(known.api_path))
}

/// Returns None if people cannot sign in with this forge.
#[must_use]
pub fn oauth_endpoints(forge: Forge) -> Option<OAuthEndpoints> {
    Some(conventions(forge)?.oauth)
}

#[must_use]
pub fn can_resend_webhooks(forge: Forge) -> bool {
    conventions(forge).is_some_and(|known| known.deliveries.is_some())
}
