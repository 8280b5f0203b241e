//! Checks bearer tokens: they are looked up by the hash of their secret and compared in constant time.

use std::time::Duration;

use domain::{ClusterState, Right, Timestamp, TokenId};
use expansion::clock::now;
use raft_store::{Bearer, Store};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use super::problem::{Code, Problem};
use super::request::Request;

/// The authenticated token of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Caller {
    pub token: TokenId,
    pub right: Right,
    /// The token's secret. When this node forwards a change, the leader checks it again.
    pub bearer: Bearer,
}

impl Caller {
    /// Returns `token:ID`, which runs record as their sender.
    #[must_use]
    pub fn sender(&self) -> String {
        format!("token:{}", self.token)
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
    let digest = hash(secret.trim());
    let mut found = None;
    // Compare every token, so that the time taken does not reveal a near match.
    for (id, token) in state.tokens.iter() {
        if bool::from(token.hash.ct_eq(&digest)) {
            found = Some((*id, token));
        }
    }
    let (token, record) = found.ok_or_else(|| unauthorized(what, "unknown token"))?;
    if record.expires_at.is_some_and(|end| end <= now) {
        return Err(unauthorized(what, "the token has expired"));
    }
    if record.right < needed {
        tracing::warn!(what, %token, ?needed, "refused a request that needs a higher right than its token has");
        let (has, takes) = (record.right.as_str(), needed.as_str());
        let detail = format!("the token has the right {has}, but this request needs {takes}");
        return Err(Problem::new(Code::Forbidden, detail));
    }
    Ok(Caller { token, right: record.right, bearer })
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
