//! [`ForgeApi`], which names the forge to call and the token to call it with.

use forge::Forge;

use crate::conventions::Conventions;
use crate::gitea::conventions::{FORGEJO, GITEA};
use crate::github::conventions::GITHUB;
use crate::gitlab::conventions::GITLAB;
use crate::{Error, ForgeClient};

/// A forge's API, called with one token. The forge is GitHub, Gitea, Forgejo or GitLab.
#[derive(Clone, Copy)]
pub struct ForgeApi<'a> {
    pub client: &'a ForgeClient,
    pub forge: Forge,
    pub api_url: &'a str,
    pub token: &'a str,
}

/// Returns None for a forge that only sends webhooks and takes commit statuses.
pub(crate) fn conventions(forge: Forge) -> Option<&'static Conventions> {
    match forge {
        Forge::GitHub => Some(&GITHUB),
        Forge::Gitea => Some(&GITEA),
        Forge::Forgejo => Some(&FORGEJO),
        Forge::GitLab => Some(&GITLAB),
        Forge::Gogs | Forge::Bitbucket | Forge::BitbucketDataCenter | Forge::Generic => None,
    }
}

impl ForgeApi<'_> {
    pub(crate) fn conventions(&self) -> Result<&'static Conventions, Error> {
        conventions(self.forge).ok_or_else(|| self.unsupported_forge())
    }

    pub(crate) fn unsupported_forge(&self) -> Error {
        Error::Invalid(format!("cannot call the API of {}", self.forge.as_str()))
    }

    pub(crate) fn repo_path(&self, full_name: &str) -> Result<String, Error> {
        let path_of = self.conventions()?.repo_path;
        path_of(full_name).ok_or_else(|| {
            Error::Invalid(format!("{full_name:?} is not a repository's name; expected OWNER/NAME"))
        })
    }
}
