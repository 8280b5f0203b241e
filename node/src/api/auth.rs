//! Checks bearer tokens: they are looked up by the hash of their secret and compared in constant time.
//!
//! Must not depend on operations, only on the right that they require.

use std::time::Duration;

use domain::{ClusterState, Right, Timestamp, TokenId};
use raft_store::{Bearer, Store};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use super::now;
use super::problem::{Code, Problem};
use super::request::Request;

/// The token of a request, after it was checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Caller {
    pub token: TokenId,
    pub right: Right,
    /// The token's secret. When this node forwards a change, the leader checks it again.
    pub bearer: Bearer,
}

impl Caller {
    /// The name under which runs record who asked for them.
    #[must_use]
    pub fn sender(&self) -> String {
        format!("token:{}", self.token)
    }
}

/// SHA-256 of a secret, as it is stored.
#[must_use]
pub fn hash(secret: &str) -> [u8; 32] {
    Sha256::digest(secret.as_bytes()).into()
}

/// Checks that the request's token has the needed right. `what` names the operation in the log, which must
/// not contain text from strangers.
///
/// # Errors
/// 401 without a valid token, 403 if its right is not enough.
pub fn check(
    state: &ClusterState,
    request: &Request,
    needed: Right,
    what: &'static str,
    now: Timestamp,
) -> Result<Caller, Problem> {
    let header = request
        .header("authorization")
        .ok_or_else(|| denied(what, "no token: send Authorization: Bearer TOKEN"))?;
    // The name of the scheme is case-insensitive (RFC 9110, section 11.1).
    let bearer = header.split_once(' ').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
    let (_, secret) = bearer.ok_or_else(|| denied(what, "the Authorization header is not Bearer TOKEN"))?;
    check_secret(state, secret, needed, what, now)
}

fn denied(what: &'static str, why: &str) -> Problem {
    tracing::info!(what, why, "refused a request without a valid token");
    Problem::new(Code::Unauthorized, why)
}

/// Like [`check`], for a secret that came another way.
pub fn check_secret(
    state: &ClusterState,
    secret: &str,
    needed: Right,
    what: &'static str,
    now: Timestamp,
) -> Result<Caller, Problem> {
    let bearer = Bearer::new(secret.trim());
    let given = hash(secret.trim());
    let mut found = None;
    // Compare every token, so that the time taken does not reveal a near match.
    for (id, token) in state.tokens.iter() {
        if bool::from(token.hash.ct_eq(&given)) {
            found = Some((*id, token));
        }
    }
    let (token, record) = found.ok_or_else(|| denied(what, "unknown token"))?;
    if record.expires_at.is_some_and(|end| end <= now) {
        return Err(denied(what, "the token has expired"));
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
pub async fn ended(store: Store, token: TokenId) {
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
