//! The forges that Troupe knows, and the module of each.

use domain::ConnectionKind;

use crate::dialect::Dialect;
use crate::{bitbucket, bitbucket_server, generic, gitea, github, gitlab, gogs};

/// The software that sends a webhook.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Forge {
    Forgejo,
    Gitea,
    Gogs,
    /// GitHub and compatible services.
    GitHub,
    GitLab,
    Bitbucket,
    /// Formerly Bitbucket Server and Stash.
    BitbucketDataCenter,
    /// Any sender that signs its webhooks according to <https://www.standardwebhooks.com>.
    Generic,
}

impl Forge {
    /// The order is that in which webhooks are recognised. Forgejo also sends the headers of Gitea, Gogs and GitHub,
    /// Gitea those of Gogs and GitHub, and Gogs those of GitHub.
    pub const ALL: [Self; 8] = [
        Self::Forgejo,
        Self::Gitea,
        Self::Gogs,
        Self::GitHub,
        Self::GitLab,
        Self::Bitbucket,
        Self::BitbucketDataCenter,
        Self::Generic,
    ];

    /// Returns the name used in delivery keys and metrics.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Forgejo => "forgejo",
            Self::Gitea => "gitea",
            Self::Gogs => "gogs",
            Self::GitHub => "github",
            Self::GitLab => "gitlab",
            Self::Bitbucket => "bitbucket",
            Self::BitbucketDataCenter => "bitbucket-data-center",
            Self::Generic => "generic",
        }
    }

    /// The reverse of [`Self::as_str`].
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|forge| forge.as_str() == name)
    }

    /// Returns None for an identity provider.
    #[must_use]
    pub fn from_connection(kind: ConnectionKind) -> Option<Self> {
        match kind {
            ConnectionKind::GitHub => Some(Self::GitHub),
            ConnectionKind::Gitea => Some(Self::Gitea),
            ConnectionKind::Forgejo => Some(Self::Forgejo),
            ConnectionKind::GitLab => Some(Self::GitLab),
            ConnectionKind::Oidc => None,
        }
    }

    /// Whether a connection to this forge is an App. An App has a key in place of a token, has one webhook for all
    /// its repositories, and reports checks in place of commit statuses.
    #[must_use]
    pub fn connects_as_app(self) -> bool {
        self.dialect().connects_as_app()
    }

    /// Whether its webhooks carry the secret itself, instead of a signature.
    #[must_use]
    pub fn sends_webhook_secret(self) -> bool {
        self.dialect().sends_webhook_secret()
    }

    /// Whether the forge's commit statuses tell a running build from a waiting one.
    #[must_use]
    pub fn has_running_status(self) -> bool {
        self.dialect().has_running_status()
    }

    /// Whether a repository's name can have more parts than `owner/name`.
    #[must_use]
    pub fn has_subgroups(self) -> bool {
        self.dialect().has_subgroups()
    }

    pub(crate) fn dialect(self) -> &'static dyn Dialect {
        match self {
            Self::Forgejo => &gitea::FORGEJO,
            Self::Gitea => &gitea::GITEA,
            Self::Gogs => &gogs::Gogs,
            Self::GitHub => &github::GitHub,
            Self::GitLab => &gitlab::GitLab,
            Self::Bitbucket => &bitbucket::Bitbucket,
            Self::BitbucketDataCenter => &bitbucket_server::BitbucketDataCenter,
            Self::Generic => &generic::Generic,
        }
    }
}
