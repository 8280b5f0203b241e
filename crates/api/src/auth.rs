//! Checks bearer tokens, which are looked up by the hash of their secret.

use std::time::Duration;

use domain::{ClusterState, Right, Timestamp, TokenId};
use expansion::clock::now;
use raft_store::{Bearer, Store};
use sha2::{Digest, Sha256};

use super::problem::{Code, Problem};
use super::request::Request;

/// The authenticated token of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Caller {
    pub token: TokenId,
    pub right: Right,
    /// True if the right applies only to the repositories of a grant.
    pub is_limited: bool,
    /// The token's secret. When this node forwards a change, the leader checks it again.
    pub bearer: Bearer,
}

impl Caller {
    /// Returns `token:ID`, which runs record as their sender.
    #[must_use]
    pub fn sender(&self) -> String {
        format!("token:{}", self.token)
    }

    /// Fails with 403 if the token is limited to some repositories.
    pub fn require_whole_cluster(&self) -> Result<(), Problem> {
        if !self.is_limited {
            return Ok(());
        }
        let why = "the token is limited to some repositories, but this needs one for the whole cluster";
        Err(Problem::new(Code::Forbidden, why))
    }
}

/// Returns the SHA-256 digest of a secret. The cluster stores only this digest.
#[must_use]
pub fn hash(secret: &str) -> [u8; 32] {
    Sha256::digest(secret.as_bytes()).into()
}

/// Returns the secret from the request's `Authorization` header. `what` names the operation in the log.
pub(crate) fn bearer_secret<'a>(request: &'a Request, what: &str) -> Result<&'a str, Problem> {
    let header = request
        .header("authorization")
        .ok_or_else(|| unauthorized(what, "no token: send Authorization: Bearer TOKEN"))?;
    // The name of the scheme is case-insensitive (RFC 9110, section 11.1).
    let bearer = header.split_once(' ').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
    let (_, secret) =
        bearer.ok_or_else(|| unauthorized(what, "the Authorization header is not Bearer TOKEN"))?;
    Ok(secret)
}

fn unauthorized(what: &str, why: &str) -> Problem {
    tracing::info!(what, why, "refused a request without a valid token");
    Problem::new(Code::Unauthorized, why)
}

pub(crate) fn check_secret(
    state: &ClusterState,
    secret: &str,
    needed: Right,
    what: &str,
    now: Timestamp,
) -> Result<Caller, Problem> {
    let bearer = Bearer::new(secret.trim());
    let (token, record) =
        state.find_token(&hash(secret.trim())).ok_or_else(|| unauthorized(what, "unknown token"))?;
    if record.expires_at.is_some_and(|end| end <= now) {
        return Err(unauthorized(what, "the token has expired"));
    }
    if record.right < needed {
        tracing::warn!(what, %token, ?needed, "refused a request that needs a higher right than its token has");
        let (has, takes) = (record.right.as_str(), needed.as_str());
        let detail = format!("the token has the right {has}, but this request needs {takes}");
        return Err(Problem::new(Code::Forbidden, detail));
    }
    Ok(Caller { token, right: record.right, is_limited: record.grant.is_some(), bearer })
}

/// Resolves when the token is revoked or expires.
pub async fn token_ended(store: Store, token: TokenId) {
    let mut applied = store.applied();
    loop {
        applied.mark_unchanged();
        let left = match store.state().tokens.get(&token) {
            None => return,
            Some(record) => record.expires_at.map(|end| end.millis_since(now())),
        };
        let expired = async {
            match left {
                Some(millis) => tokio::time::sleep(Duration::from_millis(millis)).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = expired => return,
            changed = applied.changed() => if changed.is_err() { return },
        }
    }
}
