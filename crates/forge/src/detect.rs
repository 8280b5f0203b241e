//! Recognises the forge by the headers of a webhook. The order matters: Forgejo also sends the headers of
//! Gitea, Gogs and GitHub, Gitea those of Gogs and GitHub, and Gogs those of GitHub.

use crate::Headers;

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

    /// The name used in keys and metrics.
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
}

/// Returns the forge and its name for the event.
pub(crate) fn detect(headers: &dyn Headers) -> Option<(Forge, String)> {
    let by_event = [
        ("x-forgejo-event", Forge::Forgejo),
        ("x-gitea-event", Forge::Gitea),
        ("x-gogs-event", Forge::Gogs),
        ("x-github-event", Forge::GitHub),
        ("x-gitlab-event", Forge::GitLab),
        ("x-event-key", detect_bitbucket_edition(headers)),
    ];
    for (header, forge) in by_event {
        if let Some(event) = headers.get(header) {
            return Some((forge, event.chars().take(100).collect()));
        }
    }
    headers.get("webhook-id").map(|_| (Forge::Generic, "push".to_owned()))
}

/// Tells Bitbucket Cloud from Data Center. Data Center sends `X-Request-Id`, but a proxy may add that header
/// to webhooks of Cloud as well. So Cloud's own headers are checked first. If a proxy removed them, the names
/// of the events still differ.
fn detect_bitbucket_edition(headers: &dyn Headers) -> Forge {
    let header = ["x-hook-uuid", "x-request-uuid"].iter().any(|name| headers.get(name).is_some());
    let event = headers.get("x-event-key").unwrap_or_default();
    let cloud = header || event == "repo:push" || event.starts_with("pullrequest:");
    if cloud { Forge::Bitbucket } else { Forge::BitbucketDataCenter }
}

/// The id by which repeated posts of the same webhook are recognised, if the forge sends one.
pub(crate) fn delivery_id(forge: Forge, headers: &dyn Headers, digest: &[u8; 32]) -> Option<String> {
    let header = match forge {
        Forge::Forgejo => "x-forgejo-delivery",
        Forge::Gitea => "x-gitea-delivery",
        Forge::Gogs => "x-gogs-delivery",
        Forge::GitHub => "x-github-delivery",
        Forge::GitLab => return gitlab_id(headers, digest),
        Forge::Bitbucket => "x-request-uuid",
        Forge::BitbucketDataCenter => "x-request-id",
        Forge::Generic => "webhook-id",
    };
    valid_delivery_id(headers.get(header)?)
}

/// GitLab's `Idempotency-Key` (since 17.4) is the same for all attempts to send one delivery.
/// `X-Gitlab-Event-UUID` alone is not enough: events that trigger each other through GitLab's API share it.
/// Together with the digest of the body it is unique.
fn gitlab_id(headers: &dyn Headers, digest: &[u8; 32]) -> Option<String> {
    if let Some(id) = headers.get("idempotency-key").and_then(valid_delivery_id) {
        return Some(id);
    }
    let event = valid_delivery_id(headers.get("x-gitlab-event-uuid")?)?;
    valid_delivery_id(&format!("{event}/{}", hex::encode(&digest[..16])))
}

/// Returns a valid id. Without one, the digest of the body still identifies the webhook.
pub(crate) fn valid_delivery_id(id: &str) -> Option<String> {
    let id = id.trim();
    let usable = (1..=200).contains(&id.len()) && id.bytes().all(|b| b.is_ascii_graphic());
    usable.then(|| id.to_owned())
}
