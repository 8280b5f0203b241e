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
}

/// Identifies the forge from the headers. Returns the forge and the event name that it sent.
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

/// Distinguishes Bitbucket Cloud from Data Center by Cloud's own headers, or by the event name in case a
/// proxy stripped them. Data Center's `X-Request-Id` proves nothing, because a proxy may add it to any
/// request.
fn detect_bitbucket_edition(headers: &dyn Headers) -> Forge {
    let header = ["x-hook-uuid", "x-request-uuid"].iter().any(|name| headers.get(name).is_some());
    let event = headers.get("x-event-key").unwrap_or_default();
    let cloud = header || event == "repo:push" || event.starts_with("pullrequest:");
    if cloud { Forge::Bitbucket } else { Forge::BitbucketDataCenter }
}

/// Returns the forge's delivery id, which is used to detect a resent webhook. None if the id is missing or
/// invalid.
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

/// Returns GitLab's delivery id. Prefers `Idempotency-Key` (GitLab 17.4 and later), which stays the same
/// across retries. Otherwise combines `X-Gitlab-Event-UUID` with the body's digest, because events that
/// trigger each other through GitLab's API share one UUID.
fn gitlab_id(headers: &dyn Headers, digest: &[u8; 32]) -> Option<String> {
    if let Some(id) = headers.get("idempotency-key").and_then(valid_delivery_id) {
        return Some(id);
    }
    let event = valid_delivery_id(headers.get("x-gitlab-event-uuid")?)?;
    valid_delivery_id(&format!("{event}/{}", hex::encode(&digest[..16])))
}

/// Returns the trimmed id if it has 1 to 200 visible ASCII characters. A webhook without a valid id is
/// deduplicated by its digest alone.
pub(crate) fn valid_delivery_id(id: &str) -> Option<String> {
    let id = id.trim();
    let usable = (1..=200).contains(&id.len()) && id.bytes().all(|b| b.is_ascii_graphic());
    usable.then(|| id.to_owned())
}
