//! Checks bearer tokens, which are looked up by the hash of their secret.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use clock::now;
use cluster_state::{ClusterState, Denial, Permissions};
use domain::{CaMark, PersonId, Right, Subject, TokenId};
use forge_sync::Renewal;
use raft_store::Bearer;
use warp::http::Method;

use super::problem::{Code, Problem};
use super::request::Request;
use crate::services::Api;
pub use api_model::tokens::{hash, new_secret};

/// No token has this id, so it has no permissions.
const NO_TOKEN: TokenId = TokenId(0);
/// How often an open stream checks whether its person's roles have changed.
const ROLE_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The authenticated token of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Caller {
    pub token: TokenId,
    /// None for a service token.
    pub person: Option<(PersonId, Arc<str>)>,
    pub permissions: Permissions,
    /// The token's secret. When this node forwards a change, the leader checks it again.
    pub bearer: Bearer,
}

impl Caller {
    /// Returns the caller of a request without a token, who sees only public repositories.
    #[must_use]
    pub fn anonymous() -> Self {
        Self { token: NO_TOKEN, person: None, permissions: Permissions::nothing(), bearer: Bearer::new("") }
    }

    #[must_use]
    pub fn is_anonymous(&self) -> bool {
        self.token == NO_TOKEN
    }

    /// Returns what runs record as their sender: a person's name, or `token:ID`.
    #[must_use]
    pub fn sender(&self) -> String {
        self.person
            .as_ref()
            .map_or_else(|| domain::Sender::Token(self.token).to_string(), |(_, name)| name.to_string())
    }
}

fn unauthorized(what: &str, why: &str) -> Problem {
    tracing::info!(what, why, "refused a request without a valid token");
    Problem::new(Code::Unauthorized, why)
}

pub(crate) fn no_token(what: &str) -> Problem {
    unauthorized(what, "no token: send Authorization: Bearer TOKEN")
}

/// Replaces a 401 on a node that could not catch up. The credential may be new, and clients give up after 401.
pub(crate) fn cannot_verify(credential: &str) -> Problem {
    let detail = format!(
        "the {credential} is wrong or new: this node does not know it, and could not catch up with a leader; \
         try again, or ask another node"
    );
    Problem::new(Code::Unavailable, detail)
}

/// Returns the token's secret from the value of an `Authorization` header.
fn bearer_secret(header: &str) -> Option<&str> {
    let (scheme, secret) = header.split_once(' ')?;
    // The name of the scheme is case-insensitive (RFC 9110, section 11.1).
    scheme.eq_ignore_ascii_case("bearer").then(|| secret.trim())
}

/// Turns a denial into a 403. `subject` is what the right was needed for.
pub(crate) fn forbidden(denial: Denial, subject: Subject) -> Problem {
    let detail = match denial {
        Denial::Beyond { has, needed } => {
            format!("the token has the right {}, but this request needs {}", has.as_str(), needed.as_str())
        }
        Denial::OutsideGrant if matches!(subject, Subject::Cluster | Subject::Operations) => {
            "the token is limited to some repositories, but this needs one for the whole cluster".to_owned()
        }
        other => other.to_string(),
    };
    Problem::new(Code::Forbidden, detail)
}

impl Api {
    #[must_use]
    pub fn ca_mark(&self) -> CaMark {
        CaMark::of(self.identity.ca_fingerprint())
    }

    /// Returns the value of [`crate::URLS_HEADER`].
    #[must_use]
    pub fn client_urls(&self) -> Option<String> {
        // A peer that was just removed would take its own URL for a load balancer's.
        self.store.state_without_old_runs().peer_url(self.storage.parts().node)?;

        let base_url = self.connector.base_url();
        let mut urls = self.connector.entrances();
        urls.sort_by_key(|url| *url != base_url);
        // A mistake in the public URL must not lock out the command that would correct it.
        let peers = self.store.state_without_old_runs().peer_urls();
        let others = Vec::from_iter(
            peers.into_iter().filter(|peer| urls.iter().all(|url| !domain::is_same_address(url, peer))),
        );
        urls.extend(others);
        Some(Vec::from_iter(urls.iter().map(|url| self.connector.encrypt(url))).join(" "))
    }

    /// Returns the URL for `troupe login`. It has the mark if the cluster's own certificate may be shown there.
    #[must_use]
    pub fn login_url(&self) -> String {
        let url = self.connector.encrypted_url();
        if self.http.is_tls() || !url.starts_with("https://") {
            url
        } else {
            format!("{url}#{}", self.ca_mark())
        }
    }

    /// Finds the token in the request's `Authorization` header. `what` names the operation in the log, so it must
    /// not come from the request.
    ///
    /// # Errors
    /// Fails with 401 without a valid token.
    pub async fn authenticate(&self, request: &Request, what: &str) -> Result<Caller, Problem> {
        let header = request.header("authorization").ok_or_else(|| no_token(what))?;
        let secret = bearer_secret(header)
            .ok_or_else(|| unauthorized(what, "the Authorization header is not Bearer TOKEN"))?;
        if request.may_be_stale && self.store.state_without_old_runs().find_token(&hash(secret)).is_none() {
            return Err(cannot_verify("token"));
        }

        self.find_caller(secret, request.address, what, !matches!(request.method, Method::GET | Method::HEAD))
            .await
    }

    /// Like [`Self::authenticate`], for a secret that is not in the `Authorization` header. Renews a person's
    /// roles first, if that is due.
    pub async fn authenticate_secret(
        &self,
        secret: &str,
        address: Option<IpAddr>,
        what: &str,
    ) -> Result<Caller, Problem> {
        self.find_caller(secret, address, what, false).await
    }

    /// A change must wait for a slow renewal. A read goes on with the stored roles.
    async fn find_caller(
        &self,
        secret: &str,
        address: Option<IpAddr>,
        what: &str,
        is_change: bool,
    ) -> Result<Caller, Problem> {
        let secret = secret.trim();
        let mut state = self.store.state_without_old_runs();
        let (token, record) =
            state.find_token(&hash(secret)).ok_or_else(|| unauthorized(what, "unknown token"))?;
        if record.expires_at.is_some_and(|end| state.credential_end(end) <= now()) {
            return Err(unauthorized(what, "the token has expired"));
        }
        if let Some(person) = record.person() {
            let why = match self.connector.renew_if_due(person, self.http.role_renewal()).await {
                Renewal::Failed(why) => Some(why),
                Renewal::Pending if is_change => Some("the provider has not answered yet".to_owned()),
                Renewal::Pending | Renewal::Settled => None,
            };
            if let Some(why) = why {
                return Err(Problem::new(Code::Unavailable, format!("cannot confirm your roles: {why}")));
            }
            state = self.store.state_without_old_runs();
        }
        let permissions =
            state.permissions(token, now()).map_err(|denial| unauthorized(what, &denial.to_string()))?;
        let person = state.person_of_token(token).map(|(id, person)| (id, Arc::clone(&person.profile.name)));
        Ok(Caller {
            token,
            person,
            permissions,
            bearer: Bearer::new(secret).with_address(address, state.release),
        })
    }

    /// Returns whether this node's state lets the request's token submit ad hoc jobs.
    pub(crate) fn may_submit(&self, request: &Request) -> bool {
        let state = self.store.state_without_old_runs();
        let secret = request.header("authorization").and_then(bearer_secret);
        let Some((token, _)) = secret.and_then(|secret| state.find_token(&hash(secret))) else {
            return false;
        };

        let permissions = state.permissions(token, now());
        permissions.is_ok_and(|has| state.allows(&has, Right::Submit, Subject::AdHocJobs).is_ok())
    }

    /// Fails with 403 unless the caller has the right for the subject.
    pub fn require(&self, caller: &Caller, needed: Right, subject: Subject) -> Result<(), Problem> {
        self.store
            .state_without_old_runs()
            .allows(&caller.permissions, needed, subject)
            .map_err(|denial| forbidden(denial, subject))
    }

    /// Resolves when the caller may see less than at the start: the token was revoked or has expired, the person's
    /// roles have changed, or a repository is no longer public.
    pub(crate) fn access_changed(&self, caller: &Caller) -> impl Future<Output = ()> + Send + use<> {
        let store = self.store.clone();
        let connector = self.connector.clone();
        let max_age = self.http.role_renewal();
        let caller = caller.clone();
        let public = store.state_without_old_runs().public_repos.clone();
        let has_changed = {
            let caller = caller.clone();
            move |state: &ClusterState| {
                let permissions = (!caller.is_anonymous()).then(|| state.permissions(caller.token, now()));
                let lost_public = || public.iter().any(|(repo, ())| !state.public_repos.contains(repo));
                permissions.is_some_and(|permissions| permissions.as_ref() != Ok(&caller.permissions))
                    || !caller.permissions.sees_everything()
                        && state.public_repos.content_hash() != public.content_hash()
                        && lost_public()
            }
        };
        async move {
            let mut applied = store.applied();
            loop {
                applied.mark_unchanged();
                if has_changed(&store.state_without_old_runs()) {
                    return;
                }
                // A person's permissions take too long to work out after every log entry.
                if let Some((person, _)) = caller.person {
                    tokio::time::sleep(ROLE_CHECK_INTERVAL.min(max_age)).await;
                    if let Renewal::Failed(_) = connector.renew_if_due(person, max_age).await {
                        return;
                    }
                    continue;
                }
                let expiry = {
                    let state = store.state_without_old_runs();
                    state
                        .tokens
                        .get(&caller.token)
                        .and_then(|token| Some(state.credential_end(token.expires_at?)))
                };
                let left = expiry.map_or(Duration::MAX, |end| Duration::from_millis(end.millis_since(now())));
                if let Ok(Err(_closed)) = tokio::time::timeout(left, applied.changed()).await {
                    return;
                }
            }
        }
    }
}
